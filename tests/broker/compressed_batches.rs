//! Validation of compressed batches in a real broker: on the shard and on threads, in order, and its setting.

use kafka_protocol::messages::{ApiKey, ProduceResponse};
use kafka_protocol::protocol::Decodable;
use net::batch::HEADER_BYTES;
use net::builder::BatchBuilder;
use net::compress::Codec;

use crate::bombs::offset_at;
use crate::hostile::{batch_of, create, produce, produce_request, Scene};
use crate::support::wire::encode;

const TIME_MS: i64 = 1_700_000_000_000;

/// Two records, the second one a millisecond later, with -1 as the largest timestamp.
fn as_old_sarama(time_ms: i64, value_bytes: usize) -> Vec<u8> {
    let builder = BatchBuilder::new().codec(Codec::Zstd).record(time_ms, None, None);
    let mut batch = builder.record(time_ms + 1, None, Some(&vec![0; value_bytes])).build().unwrap();
    batch.header.set_create_time(-1);
    [&batch.header.encode(), &batch.bytes[HEADER_BYTES..]].concat()
}

fn truncated() -> Vec<u8> {
    let whole = as_old_sarama(TIME_MS, 10);
    batch_of(&whole[HEADER_BYTES..whole.len() - 1], Codec::Zstd as i16, 2)
}

#[test]
fn a_batch_that_is_validated_on_a_thread_is_not_overtaken() {
    let scene = Scene::new();
    let mut wire = scene.connect();
    create(&mut wire, "t", &[("retention.ms", "-1")]);
    let sizes = [40 << 20, 10, 1 << 20, 10, 200 << 10, 200 << 10, 200 << 10, 10];
    for (nth, value_bytes) in (0..).zip(sizes) {
        let batch = as_old_sarama(TIME_MS + 10 * i64::from(nth), value_bytes);
        wire.send_frame(&encode(ApiKey::Produce, 7, nth, &produce_request("t", Some(batch), -1)));
    }
    for nth in 0..sizes.len() as i64 {
        let response =
            ProduceResponse::decode(&mut wire.receive().unwrap().split_off(4), 7).unwrap();
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, 2 * nth));
    }
    assert_eq!(offset_at(&mut wire, "t", TIME_MS + 21), (0, 5));
    assert_eq!(produce(&mut wire, "t", truncated()), (2, -1), "CORRUPT_MESSAGE");
}

#[test]
fn validation_can_be_skipped_for_plausible_headers() {
    let scene = Scene::with(&["--validate-compressed-batches", "false"]);
    let mut wire = scene.connect();
    create(&mut wire, "t", &[("retention.ms", "-1")]);
    assert_eq!(produce(&mut wire, "t", truncated()), (0, 0));
    let mut implausible = as_old_sarama(TIME_MS, 10);
    implausible[HEADER_BYTES] ^= 1;
    let crc = net::batch::checksum(&implausible);
    implausible[17..21].copy_from_slice(&crc.to_be_bytes());
    assert_eq!(produce(&mut wire, "t", implausible), (2, -1));
}
