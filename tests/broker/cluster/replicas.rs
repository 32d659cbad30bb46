//! Reads a partition from each of its replicas: a follower serves consumers too.

use std::time::Instant;

use bytes::Bytes;
use net::batch::{BatchHeader, Batches};

use crate::support::wire::Wire;
use crate::support::TIMEOUT;

/// All batches of a partition up to the offset `end`, as the node with this port has them.
pub fn read(port: u16, topic: &str, partition: i32, end: i64) -> Vec<u8> {
    let (mut wire, mut found, mut at) = (Wire::connect(port), Vec::new(), 0);
    let deadline = Instant::now() + TIMEOUT;
    while at < end {
        assert!(Instant::now() < deadline, "{topic}/{partition} on port {port} ends at {at}");
        let records = fetch(&mut wire, topic, partition, at);
        at = headers(records.clone()).last().map_or(at, |last| last.next_offset());
        found.extend_from_slice(&records);
    }
    assert_eq!(at, end, "{topic}/{partition} on port {port}");
    found
}

fn fetch(wire: &mut Wire, topic: &str, partition: i32, offset: i64) -> Bytes {
    let request = requests::fetch(topic, partition, offset, 8 << 20);
    let request = request.with_max_bytes(8 << 20).with_min_bytes(1).with_max_wait_ms(200);
    let response = wire.request(12, &request);
    response.responses[0].partitions[0].records.clone().unwrap_or_default()
}

/// The offset of the first batch whose producer has raised its epoch, if there is one.
pub fn first_with_raised_epoch(records: Vec<u8>) -> Option<i64> {
    let raised = headers(records.into()).find(|header| header.producer_epoch > 0);
    raised.map(|header| header.base_offset)
}

fn headers(records: Bytes) -> impl Iterator<Item = BatchHeader> {
    Batches::new(records).map(|batch| batch.expect("a whole batch").header)
}
