//! Real disks that fill up and fail: small file systems that `tests/disks.sh` makes (as root) and
//! names in the environment. `cargo test` ignores them, because they need those.
//!
//! `CHRONIK_TEST_DISK` is where the file system is mounted. Where it can fail, its device is the
//! zram device `CHRONIK_TEST_ZRAM`: with a limit of memory it fails every write with EIO, and still
//! reads.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::clients::read_all;
use crate::hostile::{batch, create};
use crate::load::Load;
use crate::support::wire::{Wire, TIMEOUT_MS};
use crate::support::{eventually, run, Broker};

const KAFKA_STORAGE_ERROR: i16 = 56;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const VALUE_BYTES: usize = 500_000;
/// How long a broker without space may try to take a record before it refuses it.
const OFFER_MS: i32 = 4_000;
/// Of the log of two shards, in files of 4 MiB.
const LOG_BYTES: u64 = 64 << 20;

fn setting(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set: run tests/disks.sh"))
}

pub fn disk() -> PathBuf {
    setting("CHRONIK_TEST_DISK").into()
}

/// A broker on the small disk, with a log that is filled ahead.
fn start(reserve: &str) -> Broker {
    let broker = Broker::start_in(&disk(), &["--shards", "2", "--disk-reserve-bytes", reserve]);
    eventually("the log is filled ahead", || size(&broker.data_dir().join("wal")) >= LOG_BYTES);
    broker
}

/// Bytes of the files below a directory; they come and go meanwhile.
fn size(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => size(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.map(size).sum()
}

/// A file of somebody else's, which takes all space that is left.
pub struct Foreign(PathBuf);

impl Foreign {
    pub fn fill() -> Foreign {
        let foreign = Foreign(disk().join("foreign"));
        foreign.fill_up();
        foreign
    }

    fn fill_up(&self) {
        let mut file = OpenOptions::new().create(true).append(true).open(&self.0).unwrap();
        for chunk in [1 << 20, 64 << 10, 4096, 512] {
            let chunk = vec![b'f'; chunk];
            let error = loop {
                if let Err(error) = file.write_all(&chunk).and_then(|()| file.sync_all()) {
                    break error;
                }
            };
            assert_eq!(error.kind(), ErrorKind::StorageFull, "{error}");
        }
    }
}

impl Drop for Foreign {
    fn drop(&mut self) {
        fs::remove_file(&self.0).unwrap();
    }
}

/// What was acknowledged of one topic, and how to add to it.
pub struct Topic {
    name: &'static str,
    acknowledged: Vec<i64>,
    first: i64,
}

impl Topic {
    pub fn create(broker: &Broker, name: &'static str, configs: &[(&str, &str)]) -> Topic {
        create(&mut Wire::connect(broker.port()), name, configs);
        Topic { name, acknowledged: Vec::new(), first: 0 }
    }

    /// Sends one record; the error code and message, if it was refused.
    pub fn produce(&mut self, broker: &Broker) -> Result<(), (i16, String)> {
        self.send(broker, TIMEOUT_MS)
    }

    /// As [`Topic::produce`], to a broker that may have no space for it.
    fn offer(&mut self, broker: &Broker) -> Result<(), (i16, String)> {
        self.send(broker, OFFER_MS)
    }

    fn send(&mut self, broker: &Broker, timeout_ms: i32) -> Result<(), (i16, String)> {
        let value = value(self.acknowledged.len() as i64);
        let request =
            requests::produce(self.name, 0, batch(&[value.as_bytes()]).into(), timeout_ms);
        let response = Wire::connect(broker.port()).request(9, &request);
        let told = &response.responses[0].partition_responses[0];
        if told.error_code != 0 {
            let message = told.error_message.as_ref().map(|text| text.to_string());
            return Err((told.error_code, message.unwrap_or_default()));
        }
        self.acknowledged.push(told.base_offset);
        Ok(())
    }

    /// Sends until the broker takes no more.
    fn produce_until_refused(&mut self, broker: &Broker) -> (i16, String) {
        for _ in 0..2000 {
            if let Err(refused) = self.offer(broker) {
                return refused;
            }
        }
        panic!("the disk does not fill up");
    }

    fn recovers(&mut self, broker: &Broker) {
        eventually("produce is accepted again", || self.offer(broker).is_ok());
    }

    fn delete_records(&mut self, broker: &Broker, upto: i64) {
        let request = requests::delete_records(self.name, 0, upto, TIMEOUT_MS);
        let response = Wire::connect(broker.port()).request(2, &request);
        let told = &response.topics[0].partitions[0];
        assert_eq!((told.error_code, told.low_watermark), (0, upto));
        self.first = upto;
    }

    fn delete(self, broker: &Broker) {
        let request = requests::delete_topic(self.name, TIMEOUT_MS, 6);
        let response = Wire::connect(broker.port()).request(6, &request);
        assert_eq!(response.responses[0].error_code, 0, "{:?}", response.responses[0]);
    }

    /// Everything that was acknowledged and not deleted is there, once, and nothing else.
    pub fn check(&self, broker: &Broker) {
        let read = read_all(&broker.address(), self.name);
        let kept = self.acknowledged.iter().zip(0..).filter(|(offset, _)| **offset >= self.first);
        let expected: Vec<(i64, i64)> = kept.map(|(offset, number)| (*offset, number)).collect();
        let found = read[&0].iter().map(|(offset, _, found)| (*offset, number_of(found)));
        assert_eq!(found.collect::<Vec<_>>(), expected, "topic {}", self.name);
    }
}

/// Unlike any other, and not to be compressed by a device.
fn value(number: i64) -> String {
    let mut random = number as u64 + 1;
    let mut text = format!("{number}:");
    while text.len() < VALUE_BYTES {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        text.push_str(&format!("{random:016x}"));
    }
    text
}

/// Which value this is, all of it; -1 for none.
fn number_of(found: &str) -> i64 {
    let number = found.split(':').next().and_then(|number| number.parse().ok()).unwrap_or(-1);
    if found == value(number) {
        number
    } else {
        -1
    }
}

#[test]
#[ignore = "needs root and a small file system: run tests/disks.sh"]
fn a_disk_at_its_reserve_refuses_records_and_nothing_else() {
    let broker = start("40MiB");
    let mut kept = Topic::create(&broker, "kept", &[]);
    let mut gone = Topic::create(&broker, "gone", &[]);
    for _ in 0..20 {
        kept.produce(&broker).unwrap();
    }
    let (code, message) = gone.produce_until_refused(&broker);
    assert_eq!(code, KAFKA_STORAGE_ERROR, "{message}");
    assert!(message.contains("disk_reserve_bytes"), "{message}");
    broker.wait_for_line("records are refused until there is space");
    kept.check(&broker);
    gone.check(&broker);
    kept.delete_records(&broker, 10);
    kept.check(&broker);
    gone.delete(&broker);
    kept.recovers(&broker);
    kept.check(&broker);
}

#[test]
#[ignore = "needs root and a small file system: run tests/disks.sh"]
fn a_full_disk_is_served_from_started_on_and_recovered() {
    let mut broker = start("0");
    let mut kept = Topic::create(&broker, "kept", &[]);
    let mut gone = Topic::create(&broker, "gone", &[]);
    for _ in 0..20 {
        kept.produce(&broker).unwrap();
        gone.produce(&broker).unwrap();
    }
    let foreign = Foreign::fill();
    for topic in [&mut kept, &mut gone] {
        let (code, message) = topic.produce_until_refused(&broker);
        assert_eq!(code, NOT_ENOUGH_REPLICAS, "{message}");
        assert!(message.contains("no room"), "{message}");
    }
    broker.wait_for_line(
        "the disk has no space for segments; the data stays in the write-ahead \
                          log",
    );
    kept.check(&broker);
    gone.check(&broker);
    kept.delete_records(&broker, 10);

    // Each start takes one of the files that data leaves, until there is none.
    let mut starts = 0;
    let refused = loop {
        broker.kill();
        foreign.fill_up();
        if let Some(status) = broker.try_restart() {
            break status;
        }
        starts += 1;
        assert!(starts < 10, "the log does not run out of files");
        kept.check(&broker);
        gone.check(&broker);
        let outcome = kept.offer(&broker).map_err(|(code, _)| code);
        assert_eq!(outcome, Err(NOT_ENOUGH_REPLICAS));
        kept.delete_records(&broker, 10 + starts);
    };
    assert!(starts > 0, "not even one start");
    assert_eq!(refused.code(), Some(4), "{refused}");
    broker.wait_for_line("no room for a log file of 4194304 bytes");

    drop(foreign);
    broker.restart();
    kept.recovers(&broker);
    kept.check(&broker);
    gone.check(&broker);

    // Once more, and this time it is the broker's own data that makes space.
    let foreign = Foreign::fill();
    kept.produce_until_refused(&broker);
    gone.delete(&broker);
    kept.recovers(&broker);
    kept.check(&broker);
    drop(foreign);
    broker.assert_alive();
}

#[test]
#[ignore = "needs root and a small btrfs: run tests/disks.sh"]
fn copy_on_write_without_space_stops_the_broker_which_says_why() {
    let mut broker = start("0");
    let mut kept = Topic::create(&broker, "kept", &[]);
    for _ in 0..4 {
        kept.produce(&broker).unwrap();
    }
    let foreign = Foreign::fill();
    // Each new topic is a write to the log. The file system may find a few more blocks meanwhile.
    let mut topics = 0;
    eventually("the broker stops", || {
        foreign.fill_up();
        topics += 1;
        run(&["topic", "create", &format!("t{topics}"), "-b", &broker.address()]);
        broker.log().contains("hint: the disk of the data directory is full")
    });
    let status = broker.wait_for_end();
    assert_eq!(status.signal(), Some(rustix::process::Signal::ABORT.as_raw()), "{status}");
    let log = broker.log();
    assert!(log.contains("No space left on device (os error 28)"), "{log}");
    assert!(!log.contains("this is a bug") && !log.contains("panicked"), "{log}");
    drop(foreign);
    assert!(Command::new("sync").arg("--file-system").arg(disk()).status().unwrap().success());
    broker.restart();
    kept.recovers(&broker);
    kept.check(&broker);
}

/// The zram device below the disk, which fails and is mended.
struct Zram {
    name: String,
}

impl Zram {
    fn limit_memory(&self, bytes: &str) {
        let limit = format!("/sys/block/{}/mem_limit", self.name);
        File::options().write(true).open(limit).unwrap().write_all(bytes.as_bytes()).unwrap();
    }

    fn fail_writes(&self) {
        self.limit_memory("4096");
    }

    /// The file system has given up with its device, and begins anew on it.
    fn mend(&self) {
        self.limit_memory("0");
        let device = format!("/dev/{}", self.name);
        let done = |command: &mut Command| command.status().unwrap().success();
        eventually("the disk is unmounted", || done(Command::new("umount").arg(disk())));
        assert!(done(Command::new("mount").arg(device).arg(disk())), "the disk is mounted again");
    }
}

#[test]
#[ignore = "needs root and a small file system: run tests/disks.sh"]
fn a_disk_that_fails_stops_the_broker_and_loses_nothing() {
    let zram = Zram { name: setting("CHRONIK_TEST_ZRAM") };
    for flush in ["dsync", "fdatasync"] {
        let flags = ["--shards", "2", "--num-partitions", "4", "--disk-reserve-bytes", "0"];
        let flags = [&flags[..], &["--wal-sync", flush]].concat();
        let mut broker = Broker::start_in(&disk(), &flags);
        let load = Load::start(&broker.address(), "failing");
        load.wait_for_group();
        for _ in 0..3 {
            load.wait_for_acknowledged(500);
            zram.fail_writes();
            let status = broker.wait_for_end();
            assert_eq!(status.signal(), Some(rustix::process::Signal::ABORT.as_raw()), "{status}");
            broker.wait_for_line("the write-ahead log has failed and the broker stops");
            broker.wait_for_line("Input/output error (os error 5)");
            broker.wait_for_line("`dmesg` shows the reason");
            assert!(!broker.log().contains("this is a bug"));
            zram.mend();
            broker.restart();
        }
        load.wait_for_acknowledged(500);
        load.finish().assert_sound();
    }
}
