//! Records in kept WAL files survive what operators do to a node, and reach their segments later.

use std::path::Path;

use crate::budgets::{fetch_from, metric, produce_to, start};
use crate::repair::files;
use crate::support::wire::Wire;
use crate::support::{eventually, run, Broker};

const BATCHES: usize = 500;
pub const BATCH_BYTES: usize = 50_000;
pub const PARTITIONS: i32 = 4;

/// Asserts that each partition of `orders` returns at least the given number of batches.
pub fn assert_intact(broker: &Broker, batches: usize) {
    let mut wire = Wire::connect(broker.port());
    eventually("all lead", || !fetch_from(&mut wire, PARTITIONS, 1 << 17, 1 << 20).contains(&0));
    for partition in 0..PARTITIONS {
        let mut offset = 0;
        while offset < batches {
            let request = requests::fetch("orders", partition, offset as i64, 1 << 20);
            let found = wire.request(11, &request).responses.remove(0).partitions.remove(0);
            let records = found.records.unwrap_or_default();
            assert!(records.starts_with(&offset.to_be_bytes()), "{offset}: {}", found.error_code);
            offset += records.len() / BATCH_BYTES;
        }
    }
}

/// Asserts that a stopped node keeps more than `kept_bytes`, and that all its segments verify.
pub fn assert_holes_are_readable(data: &Path, kept_bytes: u64) {
    let inspected =
        run(&["inspect", "segments", "--output", "json", "--data-dir", data.to_str().unwrap()]);
    let found: serde_json::Value = serde_json::from_slice(&inspected.stdout).unwrap();
    assert!(found["kept_wal"]["bytes"].as_u64() > Some(kept_bytes), "{found}");
    let segments = found["segments"].as_array().unwrap();
    assert!(segments.iter().all(|segment| segment["whole"] == true), "{found}");
}

#[test]
fn kept_records_outlive_the_wal_and_its_shard_and_are_copied_on_request() {
    let flags = ["--wal-keep-files", "always", "--wal-budget-bytes", "64MiB"];
    let (mut broker, mut wire) = start(&flags, PARTITIONS);
    (0..BATCHES).for_each(|_| produce_to(&mut wire, PARTITIONS, BATCH_BYTES));
    assert!(metric(&broker, "chronik_kept_wal_bytes") > 50e6);
    assert!(metric(&broker, "chronik_flush_bytes_total") < 30e6);
    broker.kill();
    let data = broker.data_dir();
    assert_holes_are_readable(&data, 50_000_000);
    let segment = files(&data, ".kept")[0].parent().unwrap().with_extension("log");
    let copy = data.with_file_name("copy.log");
    let export = ["inspect", "--export-segment", segment.to_str().unwrap(), copy.to_str().unwrap()];
    assert_eq!(
        [(); 2].map(|()| run(&export).status.success()),
        [true, false],
        "it overwrites nothing"
    );
    let is_copy =
        || std::fs::read(&segment).unwrap()[..8 << 20] == std::fs::read(&copy).unwrap()[..8 << 20];
    assert!(!is_copy());
    broker.restart_with(&[&flags[..], &["--shards", "3"]].concat());
    assert_intact(&broker, BATCHES);
    let set = run(&["broker", "config", "set", "wal.keep.files=never", "-b", &broker.address()]);
    assert!(set.status.success(), "{set:?}");
    eventually("the holes are filled", || metric(&broker, "chronik_kept_wal_bytes") == 0.0);
    broker.kill();
    assert_eq!(files(&data, ".kept").len(), 0);
    assert!(is_copy());
    broker.restart();
    assert_intact(&broker, BATCHES);
}
