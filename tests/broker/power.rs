//! The real binary on a simulated block device (`support/device.rs`): lost power, writes that are in
//! flight when their process dies, and bad sectors. Also checks which directories are synced, since
//! today's file systems hide a missing sync.
//!
//! `tests/disks.sh` runs these tests as root and names the directory for the devices in
//! `CHRONIK_TEST_DIRECTORY`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use crate::budgets::{metric, produce_to};
use crate::disks::Topic;
use crate::kept::create_topic;
use crate::kept_files::{assert_intact, BATCH_BYTES, PARTITIONS};
use crate::load::Load;
use crate::support::device::Device;
use crate::support::wire::Wire;
use crate::support::{chronik, eventually, Broker};

const DEVICE_BYTES: usize = 2 << 30;
/// The first bytes of a frame of the write-ahead log, and of an index block.
const FRAME_MAGIC: &[u8] = b"CFRM";
const INDEX_MAGIC: &[u8] = b"CKIX";
const FILE_SYSTEMS: [&str; 2] = ["ext4", "xfs"];
const FLAGS: [&str; 4] = ["--shards", "2", "--num-partitions", "4"];
/// Each way in which a frame becomes durable.
const WAYS: [[&str; 4]; 4] = [
    ["--io-backend", "auto", "--wal-sync", "dsync"],
    ["--io-backend", "auto", "--wal-sync", "fdatasync"],
    ["--io-backend", "epoll", "--wal-sync", "dsync"],
    ["--io-backend", "epoll", "--wal-sync", "fdatasync"],
];

fn device(kind: &str) -> Device {
    let directory = std::env::var("CHRONIK_TEST_FOLDER");
    let directory = directory.expect("CHRONIK_TEST_FOLDER is not set: run tests/disks.sh");
    Device::new(Path::new(&directory), kind, DEVICE_BYTES)
}

fn flags(more: &[&'static str]) -> Vec<&'static str> {
    [&FLAGS[..], more].concat()
}

/// Shows that the other tests can fail: the device loses data that was not synced, and no other.
#[test]
#[ignore = "needs root and devices of its own: run tests/disks.sh"]
fn power_takes_what_was_not_synced() {
    FILE_SYSTEMS.into_iter().map(device).for_each(assert_loses_unsynced);
}

fn assert_loses_unsynced(mut device: Device) {
    let mut lost = 0;
    for seed in 0..8 {
        let path = |name: &str| device.disk().join(format!("{name}{seed}"));
        let content = vec![seed as u8 + 1; 100_000];
        for (name, is_synced) in [("synced", true), ("unsynced", false)] {
            let mut file = File::create(path(name)).unwrap();
            file.write_all(&content).unwrap();
            if is_synced {
                file.sync_all().unwrap();
                File::open(device.disk()).unwrap().sync_all().unwrap();
            }
        }
        let (synced, unsynced) = (path("synced"), path("unsynced"));
        device.cut_power();
        device.restore_power(seed);
        assert!(fs::read(synced).unwrap() == content);
        lost += usize::from(fs::read(unsynced).ok() != Some(content));
    }
    assert!(lost > 0, "nothing was ever lost");
}

/// The first power cut follows the first record of a new node, whose directories only the broker has synced.
#[test]
#[ignore = "needs root and devices of its own: run tests/disks.sh"]
fn what_was_acknowledged_survives_lost_power() {
    for (seed, kind) in (0..).zip(FILE_SYSTEMS) {
        for way in WAYS {
            let mut device = device(kind);
            let mut broker = Broker::start_in(&device.disk(), &flags(&way));
            let mut first = Topic::create(&broker, "first", &[]);
            first.produce(&broker).unwrap();
            device.cut_power();
            broker.kill();
            device.restore_power(seed);
            broker.restart();
            first.check(&broker);

            let load = Load::start(&broker.address(), "load");
            load.wait_for_group();
            for cut in 1..4 {
                load.wait_for_acknowledged(300);
                device.cut_power();
                broker.kill();
                device.restore_power(10 * cut + seed);
                broker.restart();
            }
            load.wait_for_acknowledged(300);
            load.finish().assert_sound();
            first.check(&broker);
        }
    }
}

/// The records exceed the WAL's budget, so the links are the only names of the oldest files.
#[test]
#[ignore = "needs root and devices of its own: run tests/disks.sh"]
fn kept_files_survive_lost_power_while_holes_are_made_and_filled() {
    let keeping = |mode| {
        flags(&["--wal-budget-bytes=64MiB", "--disk-reserve-bytes=64MiB", "--wal-keep-files", mode])
    };
    let kept_bytes = |broker: &Broker| metric(broker, "chronik_kept_wal_bytes");
    for mut device in FILE_SYSTEMS.into_iter().map(device) {
        let mut broker = Broker::start_in(&device.disk(), &keeping("always"));
        let mut cut = |broker: &mut Broker, seed: usize, batches: usize| {
            device.cut_power();
            broker.kill();
            device.restore_power(seed as u64);
            broker.restart_with(&keeping("always"));
            assert_intact(broker, batches);
        };
        assert_eq!(create_topic(&mut Wire::connect(broker.port()), "orders", PARTITIONS), 0);
        let mut batches = 0;
        for more in (80..130).step_by(7) {
            let mut wire = Wire::connect(broker.port());
            (0..more).for_each(|_| produce_to(&mut wire, PARTITIONS, BATCH_BYTES));
            batches += more;
            cut(&mut broker, more, batches);
        }
        let most = kept_bytes(&broker);
        assert!(most > 100e6, "{most} bytes are kept");
        for fifths in (0..5).rev() {
            broker.kill();
            broker.restart_with(&keeping("never"));
            eventually("holes are filled", || kept_bytes(&broker) <= most * fifths as f64 / 5.0);
            cut(&mut broker, fifths, batches);
        }
    }
}

/// The kernel does not wait for the writes of a killed process, so the next start has to. Otherwise
/// an old write could overwrite newer data.
#[test]
#[ignore = "needs root and devices of its own: run tests/disks.sh"]
fn a_start_waits_for_the_last_write_of_a_killed_process() {
    for (kind, way) in FILE_SYSTEMS.into_iter().flat_map(|kind| WAYS.map(|way| (kind, way))) {
        let device = device(kind);
        let mut broker = Broker::start_in(&device.disk(), &flags(&way));
        let mut topic = Topic::create(&broker, "kept", &[]);
        topic.produce(&broker).unwrap();
        device.hold_a_write(FRAME_MAGIC);
        let in_flight = chronik()
            .args(["produce", "kept", "--bootstrap-server", &broker.address()])
            .stdin(Stdio::piped())
            .spawn();
        let mut in_flight = in_flight.unwrap();
        in_flight.stdin.take().unwrap().write_all(b"never acknowledged\n").unwrap();
        eventually("a write is under way", || device.holds());
        in_flight.kill().unwrap();
        in_flight.wait().unwrap();
        let (released, ready) = thread::scope(|scope| {
            let releases = scope.spawn(|| {
                thread::sleep(Duration::from_secs(2));
                let at = Instant::now();
                device.let_go();
                at
            });
            broker.kill_and_restart_at_once();
            let ready = Instant::now();
            (releases.join().unwrap(), ready)
        });
        assert!(released < ready, "the broker served while an old write was under way");
        // On epoll the thread that writes keeps the process, and with it the lock.
        let reasons = ["has finished the last writes of the process", "is still locked by"];
        eventually("the start says why it waits", || {
            reasons.iter().any(|reason| broker.log().contains(reason))
        });
        broker.kill();
        broker.restart();
        broker.assert_alive();
    }
}

#[test]
#[ignore = "needs root and devices of its own: run tests/disks.sh"]
fn a_bad_sector_in_an_index_loses_nothing() {
    let mut device = device("ext4");
    let mut broker = Broker::start_in(&device.disk(), &flags(&[]));
    let mut topic = Topic::create(&broker, "kept", &[("segment.bytes", "2097152")]);
    for _ in 0..20 {
        topic.produce(&broker).unwrap();
    }
    broker.terminate();
    device.forget_pages();
    device.spoil(INDEX_MAGIC);
    broker.restart();
    topic.check(&broker);
    broker.wait_for_line("an index is unreadable and will be rebuilt");
    topic.check(&broker);
    broker.assert_alive();
}

/// The name of a directory is durable after a sync of its parent. Today's file systems also write it when
/// a file inside is synced, but do not promise that.
#[test]
#[ignore = "needs root and devices of its own: run tests/disks.sh"]
fn the_parent_of_every_new_directory_is_synced() {
    let directory = tempfile::tempdir().unwrap();
    let (data, trace) = (directory.path().join("new/data"), directory.path().join("trace"));
    let mut traced = crate::support::command_of("strace".as_ref());
    traced.args(["-f", "-y", "-qq", "-e", "trace=mkdir,mkdirat,fsync", "-o"]).arg(&trace);
    let command = chronik();
    traced.arg(command.get_program()).args(["standalone", "--kafka-port", "0", "--data-dir"]);
    let mut running = traced.arg(&data).stderr(Stdio::null()).spawn().unwrap();
    eventually("the broker has founded its cluster", || {
        fs::read_to_string(data.join("node")).is_ok_and(|text| text.contains("founded = true"))
    });
    // strace does not pass signals on.
    let children = format!("/proc/{0}/task/{0}/children", running.id());
    let broker = fs::read_to_string(children).unwrap();
    assert!(std::process::Command::new("kill").arg(broker.trim()).status().unwrap().success());
    assert!(running.wait().unwrap().success());
    let (mut unnamed, mut made) = (BTreeSet::new(), 0);
    for line in fs::read_to_string(&trace).unwrap().lines() {
        // Only these name a path in quotes.
        if let Some(path) = line.split('"').nth(1) {
            unnamed.insert(PathBuf::from(path));
            made += 1;
        } else if let Some((_, synced)) = line.split_once('<') {
            let synced = Path::new(synced.split('>').next().unwrap());
            unnamed.retain(|made| made.parent() != Some(synced));
        }
    }
    assert!(made >= 6, "{made} folders were made");
    assert!(unnamed.is_empty(), "the folders above these were not synced: {unnamed:?}");
}
