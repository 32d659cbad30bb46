//! The producer of one partition.

use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net::builder::BatchBuilder;
use net::ErrorCode;

use super::{Shared, SILENCE_MAX};
use crate::connection::Connection;
use crate::error::PerfError;
use crate::load::clock::Schedule;
use crate::single;

const RECORD_BYTES: usize = 1_024;
/// Of one batch, when many are due after a silence.
const BATCH_RECORDS_MAX: u64 = 500;
const TRY_AGAIN: Duration = Duration::from_millis(10);
/// Longer than a broker may take to say that a request has timed out.
const ANSWER_LIMIT: Duration = Duration::from_secs(35);

/// What one producer saw.
#[derive(Default)]
pub(crate) struct Written {
    /// Numbers 0 to this one were acknowledged.
    pub records: u64,
    /// When each batch was.
    pub acknowledged_ns: Vec<u64>,
    /// For each record, when it was due and when it was acknowledged.
    pub waits_ns: Vec<(u64, u64)>,
}

pub(crate) struct Writer {
    shared: Arc<Shared>,
    partition: usize,
    producer: (i64, i16),
    /// None if the leader has to be looked for.
    connection: Option<Connection>,
    /// What is known of the leader must be newer.
    failed_ns: u64,
    written: Written,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, partition: usize, producer: (i64, i16)) -> Writer {
        let written = Written::default();
        Writer { shared, partition, producer, connection: None, failed_ns: 0, written }
    }

    /// Writes what is due until it is told to stop.
    pub(crate) fn run(mut self) -> Result<Written, PerfError> {
        let shared = self.shared.clone();
        let partitions = shared.reached_ns.len();
        let schedule = Schedule::share(0, shared.rate, None, self.partition, partitions);
        while !shared.stop.load(Ordering::Acquire) {
            let next = self.written.records;
            let due = schedule.count_due(shared.clock.now_ns()).min(next + BATCH_RECORDS_MAX);
            if due <= next {
                shared.clock.sleep_until(schedule.due_ns(next));
                continue;
            }
            self.write(next, due)?;
            let now_ns = shared.clock.now_ns();
            self.written.waits_ns.extend((next..due).map(|it| (schedule.due_ns(it), now_ns)));
            shared.next_due_ns[self.partition].store(schedule.due_ns(due), Ordering::Release);
        }
        Ok(self.written)
    }

    /// Sends some numbers until they are acknowledged.
    fn write(&mut self, first: u64, end: u64) -> Result<(), PerfError> {
        let batch = self.batch(first, end)?;
        let shared = self.shared.clone();
        let give_up_ns = shared.clock.now_ns() + SILENCE_MAX.as_nanos() as u64;
        loop {
            let sent_ns = shared.clock.now_ns();
            let code = match self.send(batch.clone()) {
                Ok(code) => code,
                Err(PerfError::Io { .. } | PerfError::Closed) => ErrorCode::NetworkException,
                Err(error) => return Err(error),
            };
            let now_ns = shared.clock.now_ns();
            if matches!(code, ErrorCode::None | ErrorCode::DuplicateSequenceNumber) {
                self.written.records = end;
                self.written.acknowledged_ns.push(now_ns);
                shared.reached_ns[self.partition].store(sent_ns, Ordering::Release);
                return Ok(());
            }
            if !is_passing(code) || now_ns > give_up_ns {
                let what = format!("records {first} to {end} of partition {}", self.partition);
                return Err(PerfError::Refused { what, code });
            }
            self.connection = None;
            self.failed_ns = now_ns;
            std::thread::sleep(TRY_AGAIN);
        }
    }

    fn send(&mut self, batch: Bytes) -> Result<ErrorCode, PerfError> {
        let shared = &self.shared;
        if self.connection.is_none() {
            let leader = shared.routes.leader(self.partition, self.failed_ns, &shared.clock);
            let Some(leader) = leader else { return Ok(ErrorCode::LeaderNotAvailable) };
            self.connection = Some(self.connect(leader)?);
        }
        let connection = self.connection.as_mut().expect("it was just opened");
        single::send(connection, &shared.topic, self.partition as i32, batch)
    }

    /// A leader that is cut off may not answer for long, so the producer leaves it once another is named.
    fn connect(&self, leader: String) -> Result<Connection, PerfError> {
        let (shared, partition, address) = (self.shared.clone(), self.partition, leader.clone());
        let still_leads = move || {
            let since_ns = shared.clock.now_ns().saturating_sub(TRY_AGAIN.as_nanos() as u64);
            shared.routes.leader(partition, since_ns, &shared.clock).is_none_or(|it| it == leader)
        };
        Connection::open_watched(&address, ANSWER_LIMIT, still_leads)
    }

    fn batch(&self, first: u64, end: u64) -> Result<Bytes, PerfError> {
        let (id, epoch) = self.producer;
        let sequence = (first % (1 << 31)) as i32;
        let mut batch = BatchBuilder::new().producer(id, epoch, sequence);
        for number in first..end {
            let mut value = [b'.'; RECORD_BYTES];
            value[..8].copy_from_slice(&number.to_be_bytes());
            batch.push(single::now_ms(), None, Some(&value), &[]);
        }
        Ok(batch.build().map_err(|error| PerfError::Codec(error.to_string()))?.bytes)
    }
}

/// Whether a producer tries again after such an answer.
fn is_passing(code: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        code,
        NetworkException
            | LeaderNotAvailable
            | NotLeaderOrFollower
            | UnknownTopicOrPartition
            | NotEnoughReplicas
            | NotEnoughReplicasAfterAppend
            | RequestTimedOut
            | KafkaStorageError
    )
}
