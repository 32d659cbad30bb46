//! The cache reuses its memory, but never pages that a socket may still refer to.

use bytes::{Buf, Bytes};
use kafka_protocol::messages::{ApiKey, FetchResponse};
use kafka_protocol::protocol::Decodable;

use crate::budgets::{metric, start};
use crate::hostile::batch;
use crate::kept::create_topic;
use crate::support::wire::{encode, Wire, TIMEOUT_MS};
use crate::support::{eventually, Broker};

const BATCH_BYTES: usize = 900_000;
/// Enough for slabs of 8 MiB, which alone are sent without a copy.
const BATCHES: i64 = 360;

fn fill(broker: &Broker, wire: &mut Wire, topic: &str, byte: u8) {
    let batch = Bytes::from(batch(&[&vec![byte; BATCH_BYTES]]));
    let request = requests::produce(topic, 0, batch, TIMEOUT_MS);
    (0..BATCHES).for_each(|_| assert_eq!(requests::produced(&wire.request(9, &request)).0, 0));
    eventually("all is flushed", || metric(broker, "chronik_dirty_bytes") == 0.0);
}

#[test]
#[ignore = "long: .ci/run broker-long runs it"]
fn stalled_consumers_get_their_records_after_the_cache_has_reused_its_memory() {
    let (broker, mut wire) = start(&["--shards", "1", "--cache-memory-bytes", "1GiB"], 1);
    fill(&broker, &mut wire, "orders", 1);
    // Each response fits into the socket buffers, so the broker drops its own reference to it.
    let stalled = [160, 180, 200].map(|offset| {
        let mut consumer = Wire::connect(broker.port());
        consumer.send_frame(&encode(ApiKey::Fetch, 4, 1, &requests::fetch("orders", 0, offset, 1)));
        consumer
    });
    let sent_bytes = || metric(&broker, "chronik_bytes_out_total");
    eventually("the responses are sent", || sent_bytes() > 3.0 * BATCH_BYTES as f64);
    let before = metric(&broker, "chronik_cache_bytes");
    let deleted = wire.request(5, &requests::delete_topic("orders", TIMEOUT_MS, 5));
    assert_eq!(deleted.responses[0].error_code, 0);
    eventually("the lent slabs are freed", || metric(&broker, "chronik_cache_bytes") < before);

    assert_eq!(create_topic(&mut wire, "second", 1), 0);
    fill(&broker, &mut wire, "second", 2);
    assert!(metric(&broker, "chronik_cache_bytes") < 1.3 * before, "the other slabs are reused");
    for mut consumer in stalled {
        let mut response = consumer.receive().unwrap();
        response.advance(size_of::<i32>());
        let mut response = FetchResponse::decode(&mut response, 4).unwrap();
        let records = response.responses.remove(0).partitions.remove(0).records.unwrap();
        assert!(records[100..BATCH_BYTES].iter().all(|byte| *byte == 1));
    }
}
