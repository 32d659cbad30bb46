//! What the backup keeps across a stop: the last records, and the scrub's findings. The bucket is a directory.

use std::fs;
use std::io::{Seek, Write};
use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;

use super::Cluster;
use crate::support::{chronik, eventually, http, output, run, Broker};

const TOPIC: &str = "orders";

fn produce(addresses: &str, records: usize, bytes: usize) {
    let mut input = tempfile::tempfile().unwrap();
    (0..records).for_each(|number| writeln!(input, "{number:0bytes$}").unwrap());
    input.rewind().unwrap();
    let arguments = ["produce", TOPIC, "--compression", "none", "-b", addresses];
    let produced = output(chronik().args(arguments).stdin(input));
    assert!(produced.status.success(), "{produced:?}");
}

fn status(broker: &Broker) -> Value {
    serde_json::from_str(&http::get(broker.port(), "/backup/status").body).unwrap_or_default()
}

/// A new node that has restored the last consistent restore point.
fn restored(bucket: &Path, interval: &str) -> Broker {
    let path = bucket.to_str().unwrap();
    let broker =
        Broker::start_with(&["--object-store-path", path, "--object-store-interval-ms", interval]);
    let restored = run(&["backup", "restore", "--take-over", "-b", &broker.address()]);
    assert!(restored.status.success(), "{restored:?}");
    broker
}

#[test]
fn a_restore_has_all_records_of_a_cluster_that_has_stopped() {
    let mut cluster = Cluster::new();
    let bucket = cluster.directory().join("bucket");
    // No regular restore point can have the records.
    let flags =
        ["--object-store-path", bucket.to_str().unwrap(), "--object-store-interval-ms", "10m"];
    for node in 1..=3 {
        cluster.begin_at(node, Box::new(|_| {}), tempfile::tempdir().unwrap(), &flags);
    }
    cluster.wait_until_ready();
    eventually("the backup has begun", || status(cluster.node(1))["consistent"].is_object());
    cluster.create_topic(TOPIC, 3);
    produce(&cluster.addresses(), 100, 10);
    (1..=3).for_each(|node| cluster.node(node).signal(Signal::TERM));
    (1..=3).for_each(|node| assert!(cluster.node(node).wait_for_end().success()));
    let broker = restored(&bucket, "1s");
    let consumed = run(&["consume", TOPIC, "--from-beginning", "-e", "-b", &broker.address()]);
    assert_eq!(String::from_utf8_lossy(&consumed.stdout).lines().count(), 100);
}

#[test]
fn a_restore_has_all_records_of_nodes_that_have_stopped_one_by_one() {
    let mut cluster = Cluster::new();
    let bucket = cluster.directory().join("bucket");
    let flags =
        ["--object-store-path", bucket.to_str().unwrap(), "--object-store-interval-ms", "10m"];
    for node in 1..=3 {
        cluster.begin_at(node, Box::new(|_| {}), tempfile::tempdir().unwrap(), &flags);
    }
    cluster.wait_until_ready();
    eventually("the backup has begun", || status(cluster.node(1))["consistent"].is_object());
    cluster.create_topic(TOPIC, 3);
    // Each node takes one of these partitions with it.
    let single = ["topic", "create", "single", "-p", "3", "--replication-factor", "1"];
    assert!(run(&[&single[..], &["-b", &cluster.addresses()]].concat()).status.success());
    for partition in 0..3 {
        let mut input = tempfile::tempfile().unwrap();
        writeln!(input, "record").unwrap();
        input.rewind().unwrap();
        let arguments = [
            "produce",
            "single",
            "--partition",
            &partition.to_string(),
            "-b",
            &cluster.addresses(),
        ];
        assert!(output(chronik().args(arguments).stdin(input)).status.success());
    }
    assert!(cluster.node(1).terminate().success());
    produce(&cluster.address(2), 100, 10);
    (2..=3).for_each(|node| assert!(cluster.node(node).terminate().success()));
    let broker = restored(&bucket, "1s");
    for (topic, expected) in [(TOPIC, 100), ("single", 3)] {
        let consumed = run(&["consume", topic, "--from-beginning", "-e", "-b", &broker.address()]);
        assert_eq!(String::from_utf8_lossy(&consumed.stdout).lines().count(), expected, "{topic}");
    }
}

#[test]
fn a_restart_remembers_that_the_bucket_has_lost_records() {
    let bucket = tempfile::tempdir().unwrap();
    let flags =
        ["--object-store-path", bucket.path().to_str().unwrap(), "--object-store-interval-ms"];
    let mut old = Broker::start_with(&[&flags[..], &["10m"]].concat());
    eventually("the backup has begun", || status(&old)["consistent"].is_object());
    assert!(run(&["topic", "create", TOPIC, "-b", &old.address()]).status.success());
    // Enough for a remote segment, which the restore leaves in the bucket. Only the stop uploads it.
    produce(&old.address(), 600, 10_000);
    assert!(old.terminate().success());
    let mut broker = restored(bucket.path(), "100");
    let prefix = fs::read_dir(bucket.path()).unwrap().next().unwrap().unwrap().path();
    let (segments, aside) = (prefix.join("segments"), prefix.join("aside"));
    fs::rename(&segments, &aside).unwrap();
    let is_reported =
        |broker: &Broker| status(broker)["problem"].to_string().contains("has lost the only copy");
    eventually("the scrub finds the loss", || is_reported(&broker));
    let found = status(&broker);
    broker.kill();
    broker.restart_with(&[&flags[..], &["100", "--object-store-scrub-bytes-per-s", "0"]].concat());
    let number = |status: &Value, point: &str| status[point]["number"].as_u64();
    let mut first = None;
    eventually("the restarted node writes points", || {
        let newest = number(&status(&broker), "newest");
        first = first.or(newest);
        newest > first.map(|it| it + 3) && is_reported(&broker)
    });
    assert_eq!(number(&status(&broker), "consistent"), number(&found, "consistent"));
    fs::rename(&aside, &segments).unwrap();
    eventually("the objects are back", || status(&broker)["problem"].is_null());
}
