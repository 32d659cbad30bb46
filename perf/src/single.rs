//! One record, acknowledged: how a figure knows that a broker works.

use std::thread;
use std::time::{Duration, Instant};

use net::builder::BatchBuilder;

use crate::connection::Connection;
use crate::error::{accepted, PerfError};

const PRODUCE_VERSION: i16 = 9;

/// Sends one record to partition 0 with acks=all.
pub(crate) fn produce(connection: &mut Connection, topic: &str) -> Result<(), PerfError> {
    let batch = BatchBuilder::new().record(now_ms(), None, Some(b"a record")).build();
    let batch = batch.map_err(|error| PerfError::Codec(error.to_string()))?.bytes;
    let response = connection.call(&requests::produce(topic, 0, batch, 10_000), PRODUCE_VERSION)?;
    let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
    let code = partition.ok_or(PerfError::Malformed("Produce"))?.error_code;
    accepted(format_args!("a record for {topic}"), code)
}

/// The time as records carry it.
pub(crate) fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64)
}

/// Tries, with a new connection each time, until a record is acknowledged.
pub(crate) fn produce_until_acknowledged(
    broker: &str,
    topic: &str,
    deadline: Instant,
) -> Result<(), PerfError> {
    loop {
        let tried = Connection::open(broker).and_then(|mut open| produce(&mut open, topic));
        match tried {
            Ok(()) => return Ok(()),
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(_) => thread::sleep(Duration::from_millis(1)),
        }
    }
}
