//! Many partitions and many short batches stay within the node's open files, memory and series, and a
//! Fetch reads about as much as it sends.

use kafka_protocol::messages::*;
use rustix::process::{getrlimit, prlimit, Pid, Resource, Rlimit};

use crate::hostile::batch;
use crate::kept::create_topic;
use crate::metrics::{scrape, value};
use crate::support::memory::Memory;
use crate::support::wire::{Wire, TIMEOUT_MS};
use crate::support::{eventually, Broker};

pub fn start(flags: &[&str], partitions: i32) -> (Broker, Wire) {
    let broker = Broker::start_with(flags);
    let mut wire = Wire::connect(broker.port());
    assert_eq!(create_topic(&mut wire, "orders", partitions), 0);
    (broker, wire)
}

/// One batch with a value of this size for each of the first partitions.
pub fn produce_to(wire: &mut Wire, partitions: i32, bytes: usize) {
    let batch = bytes::Bytes::from(batch(&[&vec![7; bytes]]));
    let batches = (0..partitions).map(|number| (number, batch.clone()));
    let request = requests::produce_each("orders", batches, TIMEOUT_MS);
    let response = wire.request(9, &request);
    assert!(response.responses[0].partition_responses.iter().all(|it| it.error_code == 0));
}

/// The bytes that a Fetch from the beginning gets of each partition.
pub fn fetch_from(wire: &mut Wire, partitions: i32, each_bytes: i32, max_bytes: i32) -> Vec<usize> {
    let topic = requests::fetch_topic("orders", (0..partitions).map(|it| (it, 0)), each_bytes);
    let request = FetchRequest::default().with_max_bytes(max_bytes).with_topics(vec![topic]);
    let response = wire.request(11, &request);
    let partitions = response.responses[0].partitions.iter();
    partitions.map(|it| it.records.as_ref().map_or(0, |records| records.len())).collect()
}

fn limit_files(broker: &Broker, files: u64) {
    let limit = Rlimit { current: Some(files), maximum: getrlimit(Resource::Nofile).maximum };
    prlimit(Pid::from_raw(broker.process() as i32), Resource::Nofile, limit).unwrap();
}

pub fn metric(broker: &Broker, name: &str) -> f64 {
    value(&scrape(broker), name, &[]).unwrap_or_else(|| panic!("there is no {name}"))
}

#[test]
#[ignore = "long: .ci/run broker-long runs it"]
fn a_round_has_few_files_open_and_waits_if_it_gets_none() {
    let (mut broker, mut wire) = start(&["--shards", "1"], 1200);
    eventually("the log has its files", || {
        metric(&broker, "chronik_wal_file_bytes") >= f64::from(64 << 20)
    });
    limit_files(&broker, 3);
    produce_to(&mut wire, 100, 5000);
    broker.wait_for_line("too many files are open");
    broker.assert_alive();
    limit_files(&broker, 2048);
    eventually("all is flushed", || metric(&broker, "chronik_flush_bytes_total") >= 100.0 * 4096.0);
    broker.kill();
    broker.move_to(Box::new(|command: &mut std::process::Command| {
        crate::support::confined::limit_open_files(command, 1024)
    }));
    broker.restart_with(&["--shards", "1"]);
    let mut wire = Wire::connect(broker.port());
    produce_to(&mut wire, 1200, 5000);
    eventually("all is flushed", || {
        metric(&broker, "chronik_flush_bytes_total") >= 1200.0 * 4096.0
    });
    assert_eq!(broker.log().matches("too many files are open").count(), 1);
    let sizes = fetch_from(&mut wire, 1200, 1 << 20, 50 << 20);
    assert!(sizes[..100].iter().all(|it| *it > 10_000) && sizes.iter().all(|it| *it > 5000));
}

#[test]
#[ignore = "long: .ci/run broker-long runs it"]
fn short_batches_take_no_more_memory_than_the_cache_allows() {
    // The allocator keeps freed memory for ten seconds, which would add more to the peak on a faster host.
    let host = |command: &mut std::process::Command| {
        command.env("MIMALLOC_ARENA_PURGE_MULT", "0");
    };
    let broker = Broker::start_on(host, &["--shards", "1", "--cache-memory-bytes", "16MiB"]);
    let mut wire = Wire::connect(broker.port());
    assert_eq!(create_topic(&mut wire, "orders", 1000), 0);
    produce_to(&mut wire, 1000, 1);
    let before = Memory::of(broker.process()).resident_bytes;
    (0..400).for_each(|_| produce_to(&mut wire, 1000, 1));
    // 60,000 of them fill no block, and stay in memory.
    let grown = Memory::of(broker.process()).peak_resident_bytes - before;
    assert!(grown < 95 << 20, "{} MiB", grown >> 20);
}

#[test]
#[ignore = "long: .ci/run broker-long runs it"]
fn a_fetch_that_waits_for_min_bytes_keeps_no_records_of_others_in_memory() {
    let (broker, mut wire) = start(&["--shards", "1", "--cache-memory-bytes", "16MiB"], 4);
    let batches =
        [1, 100_000, 100_000, 100_000].map(|it| bytes::Bytes::from(batch(&[&vec![7; it]])));
    let fetch = requests::fetch("orders", 0, 0, 1 << 20).with_max_wait_ms(TIMEOUT_MS);
    let fetch = fetch.with_min_bytes(600 * batches[0].len() as i32);
    let mut consumer = Wire::connect(broker.port());
    let waiting = std::thread::spawn(move || consumer.request(11, &fetch));
    let before = Memory::of(broker.process()).resident_bytes;
    let request = requests::produce_each("orders", (0..).zip(batches), TIMEOUT_MS);
    (0..600).for_each(|_| drop(wire.request(9, &request)));
    waiting.join().unwrap();
    let grown = Memory::of(broker.process()).peak_resident_bytes - before;
    assert!(grown < 130 << 20, "{} MiB", grown >> 20);
}

#[test]
fn a_fetch_of_old_records_reads_about_as_much_as_it_sends() {
    let (mut broker, mut wire) = start(&["--shards", "8"], 64);
    (0..8).for_each(|_| produce_to(&mut wire, 64, 16_000));
    assert!(broker.terminate().success());
    broker.restart();
    let mut wire = Wire::connect(broker.port());
    let sent: usize = fetch_from(&mut wire, 64, 64 << 10, 512 << 10).iter().sum();
    let read = metric(&broker, "chronik_read_disk_bytes_total");
    assert!(sent > 480 << 10 && read <= 1.1 * sent as f64, "{read} bytes read, {sent} sent");
    // Partitions that give less than they may leave space for the next ones, in order.
    let sizes = fetch_from(&mut wire, 64, 1 << 20, 4 << 20);
    assert!(sizes[..30].iter().all(|bytes| *bytes > 128_000), "{sizes:?}");
    assert!(sizes[33..].iter().all(|bytes| *bytes < 17_000), "{sizes:?}");
}

#[test]
fn a_consumer_of_old_records_is_one_read_ahead_and_gets_each_record_once() {
    let (mut broker, mut wire) = start(&[], 1);
    (0..40).for_each(|_| produce_to(&mut wire, 1, 16_000));
    assert!(broker.terminate().success());
    broker.restart();
    let (mut wire, mut offset) = (Wire::connect(broker.port()), 0);
    let mut fetch = |max_bytes: i32| {
        let request = requests::fetch("orders", 0, offset, max_bytes).with_max_bytes(1 << 20);
        let response = wire.request(11, &request);
        let records = response.responses[0].partitions[0].records.clone().unwrap();
        assert_eq!(records[..8], offset.to_be_bytes());
        offset += records.len() as i64 / 16_000;
        records.len()
    };
    let sent: usize = (0..6).map(|_| fetch(50_000)).sum();
    eventually("the next read is made", || {
        metric(&broker, "chronik_cache_loaded_bytes_total") >= (sent + sent / 6) as f64
    });
    assert_eq!([fetch(20_000), fetch(1), fetch(1), fetch(1)], [sent / 18; 4]);
}

#[test]
fn the_partitions_of_a_topic_share_a_shard_unless_the_setting_spreads_them() {
    for (each, busy) in [("8", 1), ("3", 2), ("1", 4)] {
        let (broker, mut wire) = start(&["--shards", "4", "--partitions-per-shard", each], 6);
        produce_to(&mut wire, 6, 100_000);
        let text = scrape(&broker);
        let written = |shard: &&str| {
            value(&text, "chronik_wal_bytes_total", &[&format!("shard=\"{shard}\"")])
        };
        let has_records = |shard: &&&str| written(shard).unwrap() > 100_000.0;
        assert_eq!(["0", "1", "2", "3"].iter().filter(has_records).count(), busy);
    }
}

#[test]
fn the_cache_grows_with_the_shards_unless_it_is_set() {
    let cache = |flags: &[&str]| {
        let broker = Broker::start_with(flags);
        broker.wait_for_line("MiB for the cache");
        broker.log()
    };
    assert!(cache(&["--shards", "3"]).contains("192 MiB for the cache"));
    assert!(cache(&["--shards", "3", "--cache-memory-bytes", "128MiB"])
        .contains("128 MiB for the cache"));
}

#[test]
fn series_of_partitions_have_a_limit_and_the_sums_count_all() {
    let (broker, _wire) = start(&["--shards", "2", "--partition-series-max", "60"], 40);
    let text = scrape(&broker);
    let of_one = |line: &&str| line.contains("topic=\"orders\",partition=");
    assert_eq!(text.lines().filter(of_one).count(), 60);
    assert!(text.contains("raft_leader{topic=\"__meta\",partition=\"0\"} 1"));
    for (name, count) in [("led", 40.0), ("without_series", 35.0), ("without_leader", 0.0)] {
        assert_eq!(value(&text, &format!("chronik_partitions_{name}"), &[]), Some(count));
    }
}
