//! An operator's way out of a corrupt data directory: a segment is cut, its partition is offline, and
//! `chronik-server repair` brings it back. A librdkafka consumer passes over the lost records.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use crate::disks::Topic;
use crate::support::http::get;
use crate::support::{chronik, output, Broker, TIMEOUT};

const KAFKA_STORAGE_ERROR: i16 = 56;
const RECORDS: i64 = 12;
/// Less than half of what the records take.
const LEFT_BYTES: u64 = 2_600_000;

/// The files below a directory whose names end so.
pub fn files(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.path() {
            path if path.is_dir() => found.extend(files(&path, suffix)),
            path if path.to_string_lossy().ends_with(suffix) => found.push(path),
            _ => {}
        }
    }
    found
}

pub fn repair(broker: &Broker, flags: &[&str]) -> (Option<i32>, String) {
    let Output { status, stdout, stderr } =
        output(chronik().arg("repair").arg("--data-dir").arg(broker.data_dir()).args(flags));
    (status.code(), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
}

fn doctor(broker: &Broker, flags: &[&str]) -> String {
    let command =
        output(chronik().arg("doctor").arg("--data-dir").arg(broker.data_dir()).args(flags));
    String::from_utf8_lossy(&command.stdout).into_owned()
}

/// The offsets of all records up to `last`.
fn read(broker: &Broker, topic: &str, last: i64) -> Vec<i64> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", broker.address())
        .set("broker.address.family", "v4")
        .set("group.id", "not-a-group")
        .create()
        .unwrap();
    let mut wanted = TopicPartitionList::new();
    wanted.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.assign(&wanted).unwrap();
    let (mut offsets, deadline) = (Vec::new(), Instant::now() + TIMEOUT);
    while offsets.last() != Some(&last) {
        assert!(Instant::now() < deadline, "read {offsets:?}, and {last} does not come");
        if let Some(message) = consumer.poll(Duration::from_millis(100)) {
            offsets.push(message.unwrap().offset());
        }
    }
    offsets
}

#[test]
fn a_cut_segment_takes_its_partition_offline_and_a_repair_brings_it_back() {
    let mut broker = Broker::start();
    let mut topic = Topic::create(&broker, "damaged", &[]);
    for _ in 0..RECORDS {
        topic.produce(&broker).unwrap();
    }
    let (code, said) = repair(&broker, &["--yes"]);
    assert!(code != Some(0) && said.contains("is in use by process"), "{said}");
    assert!(broker.terminate().success());
    let segments = files(&broker.data_dir().join("topics"), ".log");
    assert_eq!(segments.len(), 1, "{segments:?}");
    let segment = File::options().write(true).open(&segments[0]).unwrap();
    segment.set_len(LEFT_BYTES).unwrap();
    broker.restart();
    assert_eq!(topic.produce(&broker).unwrap_err().0, KAFKA_STORAGE_ERROR);
    broker.wait_for_line("chronik-server repair --data-dir");
    // One corrupt partition does not take the broker out of service, and everybody names it.
    let named = "partition 0 of topic damaged is offline";
    for path in ["/health", "/health/ready"] {
        let response = get(broker.port(), path);
        assert_eq!(response.status, 200);
        assert!(response.body.contains(named), "{path}: {}", response.body);
    }
    let corrupt = "chronik_partition_damaged{topic=\"damaged\",partition=\"0\"} 1\n";
    assert!(get(broker.port(), "/metrics").body.contains(corrupt));
    let port = broker.port().to_string();
    assert!(doctor(&broker, &["--kafka-port", &port]).contains(named));
    let topic_of = ["topic", "--bootstrap-server", &broker.address(), "describe", "damaged"];
    let described = output(chronik().args(topic_of));
    let said = String::from_utf8_lossy(&described.stdout);
    assert!(described.status.success() && said.contains("partition 0 is not available"), "{said}");
    assert!(broker.terminate().success());
    assert!(doctor(&broker, &[]).contains(named));

    let (code, said) = repair(&broker, &[]);
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("topic damaged partition 0") && said.contains("--yes"), "{said}");
    assert_eq!(segment.metadata().unwrap().len(), LEFT_BYTES, "it only lists");
    let (code, said) = repair(&broker, &["--yes"]);
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("repaired 1 partition"), "{said}");
    let aside = files(&broker.data_dir().join("damaged"), ".log");
    assert_eq!(aside.len(), 1, "{said}");
    assert_eq!(fs::metadata(&aside[0]).unwrap().len(), LEFT_BYTES);
    let (code, said) = repair(&broker, &["--yes"]);
    assert_eq!((code, said.as_str()), (Some(0), "no partition needs a repair\n"));

    broker.restart();
    topic.produce(&broker).unwrap();
    let kept = LEFT_BYTES as i64 / 500_000;
    let expected: Vec<i64> = (0..kept).chain([RECORDS]).collect();
    assert_eq!(read(&broker, "damaged", RECORDS), expected);
}

#[test]
fn aborted_records_stay_hidden_when_the_state_file_or_a_marker_is_lost() {
    // The list of this many aborted transactions does not fit into a checkpoint.
    const ROUNDS: i64 = 300;
    let mut broker = Broker::start();
    Topic::create(&broker, "mixed", &[]);
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", broker.address())
        .set("broker.address.family", "v4")
        .set("transactional.id", "t")
        .set("linger.ms", "0")
        .create()
        .unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    let commits = |round: &i64| round % 30 == 0;
    for round in 0..=ROUNDS {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::to("mixed").partition(0).key("k").payload("v")).unwrap();
        while producer.in_flight_count() > 0 {
            producer.poll(Duration::from_millis(1));
        }
        match commits(&round) {
            true => producer.commit_transaction(TIMEOUT).unwrap(),
            false => producer.abort_transaction(TIMEOUT).unwrap(),
        }
    }
    drop(producer);
    let committed: Vec<i64> = (0..=ROUNDS).filter(commits).map(|round| 2 * round).collect();
    assert_eq!(read(&broker, "mixed", 2 * ROUNDS), committed);
    let remove: fn(&Path) = |state| fs::remove_file(state).unwrap();
    // In the end, neither the state file nor the log has the outcome of one transaction.
    for corrupt in [remove, corrupt_marker, remove] {
        assert!(broker.terminate().success());
        corrupt(&files(&broker.data_dir().join("topics"), ".state")[0]);
        let (code, said) = repair(&broker, &["--yes"]);
        assert!(code == Some(0) && said.contains("repaired 1 partition"), "{said}");
        broker.restart();
        assert_eq!(read(&broker, "mixed", 2 * ROUNDS), committed);
    }
}

/// Corrupts the batch with offset 59, the abort marker just before a committed record.
fn corrupt_marker(state_file: &Path) {
    let segment = &files(state_file.parent().unwrap(), "00000.log")[0];
    let (mut bytes, mut end) = (fs::read(segment).unwrap(), 0);
    for _ in 0..60 {
        end += 12 + u32::from_be_bytes(bytes[end + 8..end + 12].try_into().unwrap()) as usize;
    }
    bytes[end - 1] ^= 1;
    fs::write(segment, bytes).unwrap();
}
