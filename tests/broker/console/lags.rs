//! The metric, `group describe` and the console show the same lag in seconds, or none.

use std::time::UNIX_EPOCH;

use net::builder::BatchBuilder;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::ClientConfig;
use serde_json::Value;

use super::Api;
use crate::cluster::growing::succeeds;
use crate::hostile::{create, produce};
use crate::metrics::{commit_to, scrape, value};
use crate::support::wire::Wire;
use crate::support::{eventually, Broker, TIMEOUT};

fn hours_ago(hours: i64) -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 - hours * 3_600_000
}

/// Writes one batch of records with these timestamps and keys.
fn write(wire: &mut Wire, records: &[(i64, &str)]) {
    let add = |batch: BatchBuilder, (at, key): &(i64, &str)| {
        batch.record(*at, Some(key.as_bytes()), Some(b"value"))
    };
    let batch = records.iter().fold(BatchBuilder::new(), add).build().unwrap();
    assert_eq!(produce(wire, "t", batch.bytes.into()).0, 0);
}

/// Opens a transaction with one compressed batch, whose records have these ages.
pub fn begin(broker: &Broker, id: usize, hours: &[i64]) -> BaseProducer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.address()).set("transactional.id", id.to_string());
    config.set("transaction.timeout.ms", "600000").set("compression.type", "zstd");
    let producer: BaseProducer = config.create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    for hours in hours {
        let record = BaseRecord::<(), [u8]>::to("t").payload(&[7; 500]);
        producer.send(record.timestamp(hours_ago(*hours))).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
    producer
}

/// For each offset, a group that has committed it lags by this many hours.
fn expect(broker: &Broker, lags: &[(i64, Option<i64>)]) {
    let mut wire = Wire::connect(broker.port());
    lags.iter().for_each(|(offset, _)| commit_to(&mut wire, &format!("at{offset}"), "t", *offset));
    for (offset, hours) in lags {
        let label = format!(r#"group="at{offset}""#);
        let agrees = |seconds: Option<f64>| match hours {
            Some(0) => seconds == Some(0.0),
            _ => seconds.map(|it| it as i64 / 3600) == *hours,
        };
        eventually(&format!("the metric shows {hours:?} at {offset}"), || {
            let text = scrape(broker);
            let unknown = value(&text, "chronik_consumer_lag_unknown_partitions", &[&label]);
            agrees(value(&text, "chronik_consumer_lag_seconds", &[&label]))
                && unknown == Some(f64::from(hours.is_none()))
        });
        eventually(&format!("the command shows {hours:?} at {offset}"), || {
            let said = succeeds(broker.port(), &format!("group describe at{offset} --output json"));
            let group: Value = serde_json::from_str(said.lines().next().unwrap()).unwrap();
            agrees(group["partitions"][0]["lag_seconds"].as_f64())
        });
        eventually(&format!("the console shows {hours:?} at {offset}"), || {
            agrees(
                Api::at(broker.port()).get(&format!("/groups/at{offset}"))["lag_seconds"].as_f64(),
            )
        });
    }
}

#[test]
fn markers_and_aborted_records_are_no_lag_but_open_transactions_are() {
    let broker = Broker::start();
    create(&mut Wire::connect(broker.port()), "t", &[]);
    let await_end = |end| {
        let found = || value(&scrape(&broker), "chronik_partition_high_watermark", &[r#""t""#]);
        eventually("the markers are written", || found() == Some(end));
    };
    let writers = Vec::from_iter((0..5).map(|id| begin(&broker, id, &[9])));
    writers.iter().for_each(|it| it.commit_transaction(TIMEOUT).unwrap());
    await_end(10.0);
    let open = begin(&broker, 5, &[8, 7, 6]);
    begin(&broker, 6, &[5]).abort_transaction(TIMEOUT).unwrap();
    await_end(15.0);
    expect(&broker, &[(4, Some(9)), (5, Some(8)), (11, Some(7)), (13, Some(0))]);
    open.abort_transaction(TIMEOUT).unwrap();
    expect(&broker, &[(5, Some(0)), (11, Some(0))]);
}

#[test]
fn a_record_without_a_usable_timestamp_has_no_age() {
    let broker = Broker::start();
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "t", &[]);
    for timestamp in [hours_ago(2), -1, hours_ago(0) + 3_000_000] {
        write(&mut wire, &[(timestamp, "key")]);
    }
    expect(&broker, &[(0, Some(2)), (1, None), (2, None)]);
}

#[test]
fn the_lag_follows_compaction() {
    let broker = Broker::start_with(&["--log-cleaner-backoff-ms", "100"]);
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "t", &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "100")]);
    write(&mut wire, &[(hours_ago(9), "a")]);
    write(&mut wire, &[(hours_ago(8), "b"), (hours_ago(7), "kept"), (hours_ago(6), "c")]);
    expect(&broker, &[(0, Some(9))]);
    write(&mut wire, &["a", "b", "c"].map(|key| (hours_ago(5), key)));
    write(&mut wire, &[(hours_ago(4), "in the active segment")]);
    expect(&broker, &[(0, Some(7)), (3, Some(5))]);
}

#[test]
fn records_in_tiered_storage_have_their_own_age() {
    let bucket = tempfile::tempdir().unwrap();
    let flags = "--object-store-backend local --object-store-interval-ms 200 \
                 --log-retention-check-interval-ms 200 --object-store-path";
    let broker =
        Broker::start_with(&Vec::from_iter(flags.split(' ').chain(bucket.path().to_str())));
    let mut wire = Wire::connect(broker.port());
    let tiered =
        [("remote.storage.enable", "true"), ("local.retention.ms", "1"), ("segment.ms", "100")];
    create(&mut wire, "t", &tiered);
    begin(&broker, 0, &[9]).abort_transaction(TIMEOUT).unwrap();
    write(&mut wire, &[(hours_ago(3), "key")]);
    let size = || value(&scrape(&broker), "chronik_partition_size_bytes", &[r#""t""#]);
    eventually("nothing is left on the disk", || size() == Some(0.0));
    expect(&broker, &[(0, Some(3))]);
}
