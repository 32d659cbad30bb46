//! `repair` and `--force-bootstrap` lose a marker of a librdkafka producer, which keeps its epoch from one
//! transaction to the next. No later marker completes that transaction.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaResult;
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use crate::cluster::Cluster;
use crate::disks::Topic;
use crate::repair::{files, repair};
use crate::support::wire::Wire;
use crate::support::{eventually, http, run, Broker, TIMEOUT};

const TOPIC: &str = "payments";
const OTHER: &str = "other";

fn client(addresses: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", addresses).set("broker.address.family", "v4");
    config.set("reconnect.backoff.max.ms", "100");
    config
}

struct Application(BaseProducer);

impl Application {
    fn start(addresses: &str) -> Application {
        Application::with_id(addresses, "t")
    }

    fn with_id(addresses: &str, id: &str) -> Application {
        let mut config = client(addresses);
        config.set("transactional.id", id).set("transaction.timeout.ms", "600000");
        let producer: BaseProducer = config.create().unwrap();
        producer.init_transactions(TIMEOUT).unwrap();
        Application(producer)
    }

    fn begin(&self, topic: &str, value: &str) -> KafkaResult<()> {
        self.0.begin_transaction()?;
        let record = BaseRecord::<str, str>::to(topic).partition(0).payload(value);
        self.0.send(record).map_err(|(error, _)| error)?;
        self.0.flush(TIMEOUT)
    }

    fn end(&self, commits: bool) -> KafkaResult<()> {
        match commits {
            true => self.0.commit_transaction(TIMEOUT),
            false => self.0.abort_transaction(TIMEOUT),
        }
    }

    fn transact(&self, topic: &str, value: &str, commits: bool) {
        self.begin(topic, value).unwrap();
        self.end(commits).unwrap();
    }
}

/// A broker whose application has committed `first`.
fn started() -> (Broker, Application) {
    let broker = Broker::start_with(&["--shards", "1"]);
    for topic in [TOPIC, OTHER] {
        Topic::create(&broker, topic, &[]);
    }
    let application = Application::start(&broker.address());
    application.transact(TOPIC, "first", true);
    (broker, application)
}

/// What a read_committed consumer gets, up to the value `last`.
fn committed(addresses: &str) -> String {
    committed_until(addresses, "last")
}

fn committed_until(addresses: &str, last: &str) -> String {
    let consumer: BaseConsumer = client(addresses).set("group.id", "none").create().unwrap();
    let mut wanted = TopicPartitionList::new();
    wanted.add_partition_offset(TOPIC, 0, Offset::Beginning).unwrap();
    consumer.assign(&wanted).unwrap();
    let (mut values, deadline) = (Vec::<String>::new(), Instant::now() + TIMEOUT);
    while values.last().is_none_or(|value| value != last) {
        assert!(Instant::now() < deadline, "read {values:?}, and the last record does not come");
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
            values.push(String::from_utf8_lossy(message.payload().unwrap()).into_owned());
        }
    }
    values.join(" ")
}

/// The key of a marker's record, and the start of its value.
fn marker(commits: bool) -> [u8; 8] {
    [8, 0, 0, 0, commits.into(), 12, 0, 0]
}

/// Flips a bit of the first `target` that begins at or behind `anchor` in one of the files.
fn flip(paths: Vec<PathBuf>, anchor: &[u8], target: &[u8]) {
    let find = |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).position(|it| it == part);
    for path in paths {
        let mut bytes = fs::read(&path).unwrap();
        let Some(from) = find(&bytes, anchor) else { continue };
        let at = from + find(&bytes[from..], target).expect("it follows the anchor");
        bytes[at + 2] ^= 1;
        return fs::write(path, bytes).unwrap();
    }
    panic!("no file has {}", String::from_utf8_lossy(anchor));
}

/// Crashes the broker, corrupts its write-ahead log, and starts it after a repair. Returns that one's output.
fn lose(broker: &mut Broker, anchor: &str, target: &[u8]) -> String {
    // Corruption in the last write would count as a crash during it.
    Topic::create(broker, "afterwards", &[]);
    broker.kill();
    flip(files(&broker.data_dir().join("wal"), ".wal"), anchor.as_bytes(), target);
    repair_and_restart(broker)
}

fn repair_and_restart(broker: &mut Broker) -> String {
    let (code, said) = repair(broker, &["--yes"]);
    assert!(code == Some(0) && said.contains("repaired"), "{said}");
    broker.restart();
    said
}

#[test]
fn a_transaction_keeps_its_outcome_if_a_repair_cuts_off_its_marker() {
    for (commits, expected) in [(false, "first next last"), (true, "first doubt last")] {
        let (mut broker, application) = started();
        application.transact(TOPIC, "doubt", commits);
        application.transact(OTHER, "elsewhere", !commits);
        lose(&mut broker, "doubt", &marker(commits));
        application.transact(TOPIC, "next", !commits);
        application.transact(TOPIC, "last", true);
        assert_eq!(committed(&broker.address()), expected);
        broker.wait_for_line("of payments-0 has lost its marker");
    }
}

#[test]
fn a_transaction_whose_marker_is_lost_in_the_middle_is_aborted_and_reported() {
    for commits in [false, true] {
        let (mut broker, application) = started();
        application.transact(TOPIC, "doubt", commits);
        application.transact(TOPIC, "next", true);
        application.begin(TOPIC, "last").unwrap();
        let said = lose(&mut broker, "doubt", &marker(commits));
        assert!(said.contains("at offset 2 are aborted"), "{said}");
        application.end(true).unwrap();
        assert_eq!(committed(&broker.address()), "first next last");
        assert!(broker.terminate().success());
        broker.restart();
        assert_eq!(committed(&broker.address()), "first next last");
    }
}

/// Stops the broker, which then writes a last restore point, and restores that onto an empty one.
fn restored(mut broker: Broker, flags: &[&str]) -> Broker {
    eventually("the backup has begun", || {
        let status = http::get(broker.port(), "/backup/status").body;
        serde_json::from_str::<serde_json::Value>(&status)
            .is_ok_and(|it| it["consistent"].is_object())
    });
    assert!(broker.terminate().success());
    let successor = Broker::start_with(flags);
    let restored = run(&["backup", "restore", "--take-over", "-b", &successor.address()]);
    assert!(restored.status.success(), "{restored:?}");
    successor
}

#[test]
fn a_transaction_that_was_committed_again_stays_committed_after_a_restore() {
    let (mut broker, application) = started();
    let second = Application::with_id(&broker.address(), "second");
    application.transact(TOPIC, "doubt", true);
    // The lost marker must be in a write of its own.
    assert_eq!(committed_until(&broker.address(), "doubt"), "first doubt");
    second.transact(TOPIC, "last", true);
    assert_eq!(committed(&broker.address()), "first doubt last");
    let bucket = tempfile::tempdir().unwrap();
    let path = format!("--object-store-path={}", bucket.path().display());
    let flags = ["--shards=1", &path, "--object-store-interval-ms=100"];
    broker.set_arguments(&flags);
    lose(&mut broker, "doubt", &marker(true));
    broker.wait_for_line("of payments-0 has lost its marker");
    assert_eq!(committed(&restored(broker, &flags).address()), "first doubt last");
}

/// The one lost offset may have been the marker of either producer, and has space for only one.
#[test]
fn records_before_a_gap_stay_aborted_after_a_restore() {
    let (mut broker, application) = started();
    let second = Application::with_id(&broker.address(), "second");
    second.begin(TOPIC, "across").unwrap();
    application.transact(TOPIC, "doubt", false);
    application.transact(TOPIC, "next", true);
    second.end(true).unwrap();
    second.transact(TOPIC, "last", true);
    assert_eq!(committed(&broker.address()), "first across next last");
    let bucket = tempfile::tempdir().unwrap();
    let path = format!("--object-store-path={}", bucket.path().display());
    let flags = ["--shards=1", &path, "--object-store-interval-ms=100"];
    broker.set_arguments(&flags);
    let said = lose(&mut broker, "doubt", &marker(false));
    assert_eq!(said.matches("are aborted").count(), 2, "{said}");
    assert_eq!(committed(&broker.address()), "first next last");
    let successor = restored(broker, &flags);
    assert_eq!(committed(&successor.address()), "first next last");
    successor.wait_for_line("from offset 3 of payments-0 is aborted");
}

#[test]
fn a_repair_leaves_an_ongoing_transaction_alone() {
    let (mut broker, application) = started();
    application.begin(TOPIC, "ongoing").unwrap();
    let plain: BaseProducer = client(&broker.address()).create().unwrap();
    plain.send(BaseRecord::<str, str>::to(TOPIC).partition(0).payload("damaged")).unwrap();
    plain.flush(TIMEOUT).unwrap();
    lose(&mut broker, "damaged", b"damaged");
    application.end(true).unwrap();
    application.transact(TOPIC, "last", true);
    assert_eq!(committed(&broker.address()), "first ongoing last");
}

#[test]
fn offsets_keep_their_outcome_if_a_segment_loses_their_marker() {
    for (commits, expected) in [(false, Offset::Invalid), (true, Offset::Offset(7))] {
        let (mut broker, application) = started();
        let mut config = client(&broker.address());
        config.set("group.id", "group-in-doubt");
        let group = config.create::<BaseConsumer>().unwrap().group_metadata().unwrap();
        let offset_of = |topic| {
            let mut offsets = TopicPartitionList::new();
            let mut offset = offsets.add_partition(topic, 0);
            offset.set_offset(Offset::Offset(7)).unwrap();
            // Segments get only whole blocks.
            offset.set_metadata(".".repeat(3_000));
            offsets
        };
        for (topic, commits) in [(TOPIC, commits), (OTHER, !commits), (OTHER, !commits)] {
            application.0.begin_transaction().unwrap();
            application.0.send_offsets_to_transaction(&offset_of(topic), &group, TIMEOUT).unwrap();
            application.end(commits).unwrap();
        }
        application.transact(TOPIC, "last", true);
        assert!(broker.terminate().success());
        let segments = files(&broker.data_dir().join("topics"), ".log");
        flip(segments, b"group-in-doubt", &marker(commits));
        let bucket = tempfile::tempdir().unwrap();
        let path = format!("--object-store-path={}", bucket.path().display());
        let flags = ["--shards=1", &path, "--object-store-interval-ms=100"];
        broker.set_arguments(&flags);
        repair_and_restart(&mut broker);
        let mut offset_in = |broker: &Broker| {
            config.set("bootstrap.servers", broker.address());
            let consumer: BaseConsumer = config.create().unwrap();
            consumer.committed_offsets(offset_of(TOPIC), TIMEOUT).unwrap().elements()[0].offset()
        };
        assert_eq!(offset_in(&broker), expected);
        if !commits {
            assert_eq!(offset_in(&restored(broker, &flags)), expected);
        }
    }
}

#[test]
fn a_forced_bootstrap_commits_no_aborted_record() {
    let mut cluster = Cluster::start();
    cluster.create_topic(TOPIC, 1);
    let application = Application::start(&cluster.addresses());
    application.begin(TOPIC, "doubt").unwrap();
    cluster.wait_until_in_sync(TOPIC);
    cluster.wait_until_in_sync("__transaction_state");
    let request = requests::metadata(&[TOPIC]);
    let id = Wire::connect(cluster.port(3)).request(12, &request).cluster_id.unwrap();
    let typed = cluster.directory().join("typed");
    fs::write(&typed, id.as_str()).unwrap();
    assert!(cluster.node(3).terminate().success());
    application.end(false).unwrap();
    (1..=2).for_each(|node| cluster.node(node).kill());
    cluster.node(3).move_to(Box::new(move |command| {
        command.arg("--force-bootstrap").stdin(File::open(&typed).unwrap());
    }));
    // The test's relay to a dead node accepts one more connection, which counts as a response.
    eventually("it continues alone", || cluster.node(3).try_restart().is_none());
    // Its coordinator takes the aborted transaction for ongoing, and refuses to extend it.
    let _ = application.begin(TOPIC, "next").and_then(|()| application.end(true));
    Application::start(&cluster.address(3)).transact(TOPIC, "last", true);
    let read = committed(&cluster.address(3));
    assert!(!read.contains("doubt"), "{read}");
}
