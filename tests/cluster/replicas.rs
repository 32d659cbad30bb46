//! Reads a partition from each of its replicas: a follower serves consumers too.

use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiKey, BrokerId, FetchRequest, FetchResponse};

use crate::hostile::name;
use crate::support::wire::Wire;
use crate::support::PATIENCE;

/// Where fields are in a record batch.
const LAST_OFFSET_DELTA: usize = 23;
const PRODUCER_EPOCH: usize = 51;

/// All batches of a partition up to the offset `end`, as the node with this port has them.
pub fn read(port: u16, topic: &str, partition: i32, end: i64) -> Vec<u8> {
    let (mut wire, mut found, mut at) = (Wire::connect(port), Vec::new(), 0);
    let deadline = Instant::now() + PATIENCE;
    while at < end {
        assert!(Instant::now() < deadline, "{topic}/{partition} on port {port} ends at {at}");
        let records = fetch(&mut wire, topic, partition, at);
        at = end_of(&records).unwrap_or(at);
        found.extend_from_slice(&records);
    }
    assert_eq!(at, end, "{topic}/{partition} on port {port}");
    found
}

fn fetch(wire: &mut Wire, topic: &str, partition: i32, offset: i64) -> Bytes {
    let partition = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(8 << 20);
    let wanted = FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_bytes(8 << 20)
        .with_min_bytes(1)
        .with_max_wait_ms(200)
        .with_session_epoch(-1)
        .with_topics(vec![wanted]);
    let answer: FetchResponse = wire.ask(ApiKey::Fetch, 12, &request);
    answer.responses[0].partitions[0].records.clone().unwrap_or_default()
}

/// The offset of the first batch whose producer has raised its epoch, if there is one.
pub fn first_with_raised_epoch(records: &[u8]) -> Option<i64> {
    let epoch_of = |batch| i16::from_be_bytes(field(batch, PRODUCER_EPOCH));
    batches(records).find(|batch| epoch_of(batch) > 0).map(base_offset)
}

/// The offset after the last of some batches; none if there are none.
fn end_of(records: &[u8]) -> Option<i64> {
    let last = batches(records).last()?;
    Some(base_offset(last) + i64::from(i32::from_be_bytes(field(last, LAST_OFFSET_DELTA))) + 1)
}

fn batches(mut records: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = (!records.is_empty()).then(|| i32::from_be_bytes(field(records, 8)))?;
        records.split_off(..12 + length as usize)
    })
}

fn base_offset(batch: &[u8]) -> i64 {
    i64::from_be_bytes(field(batch, 0))
}

fn field<const BYTES: usize>(batch: &[u8], at: usize) -> [u8; BYTES] {
    batch[at..at + BYTES].try_into().unwrap()
}
