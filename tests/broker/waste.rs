//! A job costs what it needs. These tests count requests, batches and bytes; `perf/jobs.py` measures the times.

use std::fmt::Write as _;

use net::batch::HEADER_BYTES;
use net::builder::BatchBuilder;
use net::compress::Codec;
use shards::partition::control::Control;

use crate::bombs::offset_at;
use crate::commands::{printed, Subject};
use crate::hostile::{create, produce};
use crate::kept::create_topic;
use crate::metrics::{commit_to, scrape, value};
use crate::repair::{files, repair};
use crate::support::http::get;
use crate::support::wire::{Wire, TIMEOUT_MS};
use crate::support::{eventually, Broker};

const TIME_MS: i64 = 1_700_000_000_000;

/// By how much a metric grows during some work.
fn growth(broker: &Broker, metric: &str, work: impl FnOnce()) -> f64 {
    let now = || value(&scrape(broker), metric, &[]).unwrap_or(0.0);
    let before = now();
    work();
    now() - before
}

/// A compressed batch of records that do not shrink.
fn noise(times: impl IntoIterator<Item = i64>, value_bytes: usize) -> net::batch::Batch {
    let mut builder = BatchBuilder::new().codec(Codec::Zstd);
    for time in times {
        let byte = |at: usize| rt::crc32c_append(time as u32, &(at * at).to_le_bytes()) as u8;
        builder.push(time, None, Some(&Vec::from_iter((0..value_bytes).map(byte))), &[]);
    }
    builder.build().unwrap()
}

fn read_bytes(broker: &Broker) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{}/io", broker.process())).unwrap();
    text.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse().unwrap()
}

#[test]
fn a_search_by_time_trusts_validated_batches_until_a_leader_validates_none() {
    search_after_unvalidated_batch(|_| {});
}

#[test]
fn a_repair_that_loses_the_withdrawal_withdraws_the_record_again() {
    search_after_unvalidated_batch(|broker| {
        let withdrawal = Control::ValidatedFrom(None).encode();
        let mut flipped = 0;
        for path in files(&broker.data_dir().join("wal"), ".wal") {
            let mut bytes = std::fs::read(&path).unwrap();
            if let Some(at) = bytes.windows(withdrawal.len()).position(|it| it == withdrawal) {
                bytes[at + 3] ^= 1;
                std::fs::write(&path, bytes).unwrap();
                flipped += 1;
            }
        }
        assert!(flipped > 0);
        let (code, said) = repair(broker, &["--yes"]);
        assert_eq!(code, Some(0), "{said}");
    });
}

fn search_after_unvalidated_batch(while_down: impl FnOnce(&Broker)) {
    let flags = ["--heal-scan-rate-bytes", "0", "--shards", "1", "--wal-budget-bytes", "64MiB"];
    let mut broker = Broker::start_with(&flags);
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "t", &[("retention.ms", "-1")]);
    for nth in 0..30 {
        assert_eq!(produce(&mut wire, "t", noise([TIME_MS + nth], 100_000).bytes.into()).0, 0);
    }
    assert!(broker.terminate().success());
    broker.restart_with(&[&flags[..], &["--validate-compressed-batches", "false"]].concat());
    let (mut wire, before) = (Wire::connect(broker.port()), read_bytes(&broker));
    assert_eq!(offset_at(&mut wire, "t", TIME_MS + 29), (0, 29));
    assert!(read_bytes(&broker) - before < 1 << 20);

    let mut understated = noise([TIME_MS + 30, TIME_MS + 99], 10_000);
    understated.header.set_create_time(TIME_MS + 30);
    let bytes = [&understated.header.encode(), &understated.bytes[HEADER_BYTES..]].concat();
    assert_eq!(produce(&mut wire, "t", bytes), (0, 30));
    // A later frame shows that corruption of this one is no torn write.
    assert_eq!(produce(&mut wire, "t", noise([TIME_MS + 31], 10).bytes.into()).0, 0);
    broker.kill();
    while_down(&broker);
    broker.restart_with(&flags);
    let mut wire = Wire::connect(broker.port());
    assert_eq!(produce(&mut wire, "t", noise([TIME_MS + 100], 10).bytes.into()).0, 0);
    assert_eq!(offset_at(&mut wire, "t", TIME_MS + 50), (0, 31));
}

#[test]
fn pages_over_http_fetch_each_batch_about_once() {
    let broker = Broker::start();
    let mut wire = Wire::connect(broker.port());
    assert_eq!(create_topic(&mut wire, "t", 20), 0);
    let batch =
        |number| noise((0..100).map(|nth| TIME_MS + 20 * nth + i64::from(number)), 500).bytes;
    let batches = Vec::from_iter((0..20).map(|number| (number, batch(number))));
    let stored = batches.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() as f64;
    let response = wire.request(9, &requests::produce_each("t", batches, TIMEOUT_MS));
    assert!(response.responses[0].partition_responses.iter().all(|it| it.error_code == 0));
    for (from, cursor) in [("oldest", "cursor"), ("newest", "before")] {
        let (mut start, mut times) = (format!("from={from}"), Vec::new());
        let fetched = growth(&broker, "chronik_bytes_out_total", || {
            for _ in 0..20 {
                let page =
                    get(broker.port(), &format!("/api/v1/topics/t/records?limit=100&{start}"));
                let page: serde_json::Value = serde_json::from_str(&page.body).unwrap();
                let records = page["records"].as_array().unwrap().iter();
                let at = if from == "oldest" { times.len() } else { 0 };
                times.splice(at..at, records.map(|it| it["timestamp_ms"].as_i64().unwrap()));
                start = format!("{cursor}={}", page[cursor].as_str().unwrap());
            }
        });
        assert!(times.into_iter().eq(TIME_MS..TIME_MS + 2000), "{from}");
        assert!(fetched < 1.5 * stored, "{from}: {fetched} bytes instead of {stored}");
    }
}

#[test]
fn produce_fills_the_batches_of_many_partitions() {
    let subject = Subject::open(&["--socket-request-max-bytes", "2MiB"]);
    subject.run(&["topic", "create", "t", "--partitions", "100"]);
    let mut input = String::new();
    (0..20_000).for_each(|nth| writeln!(input, "key-{nth}\t{nth:0200}").unwrap());
    let batches = growth(&subject.broker, "chronik_batch_bytes_count", || {
        printed(subject.feed(&["produce", "t", "-k", "\t"], input.as_bytes()));
    });
    assert_eq!(batches, 100.0);
}

#[test]
fn commands_about_many_topics_take_few_requests() {
    let subject = Subject::open(&[]);
    let (broker, mut wire) = (&subject.broker, Wire::connect(subject.broker.port()));
    for nth in 0..60 {
        let topic = format!("t{nth}");
        create(&mut wire, &topic, &[("retention.ms", "-1")]);
        assert_eq!(produce(&mut wire, &topic, noise([TIME_MS], 500 * nth).bytes.into()).0, 0);
        commit_to(&mut wire, "g", &topic, 0);
    }
    let requests = growth(broker, "chronik_requests_total", || {
        let group = subject.json(&["group", "describe", "g"]);
        let partitions = group["partitions"].as_array().unwrap();
        assert_eq!(
            partitions.iter().filter(|it| it["lag_seconds"].as_f64() > Some(0.0)).count(),
            60
        );
        assert_eq!(subject.run(&["topic", "describe"]).matches("retention.ms = -1").count(), 60);
    });
    assert!(requests < 30.0, "{requests}");
    let requests = growth(broker, "chronik_requests_total", || {
        let reset = subject.json(&["group", "reset-offsets", "g", "--to-latest"]);
        let partitions = reset["partitions"].as_array().unwrap();
        assert_eq!(partitions.iter().filter(|it| it["new_offset"] == 1).count(), 60);
    });
    assert!(requests < 15.0, "{requests}");
    let requests = growth(broker, "chronik_requests_total", || {
        let refused = subject.feed(&["broker", "config", "set", "log.cleanup.policy=compact"], b"");
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(said.contains("may lose records") && !said.contains("This deletes"), "{said}");
    });
    assert!(requests < 25.0, "{requests}");
}

#[test]
fn the_first_scrape_waits_for_the_lag() {
    let mut broker = Broker::start();
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "t", &[("retention.ms", "-1")]);
    assert_eq!(produce(&mut wire, "t", noise([TIME_MS], 10).bytes.into()).0, 0);
    commit_to(&mut wire, "g", "t", 0);
    assert!(broker.terminate().success());
    broker.restart();
    let mut wire = Wire::connect(broker.port());
    let request = requests::offset_fetch("g", "t", 0, 7);
    eventually("the group is loaded", || {
        requests::committed(&wire.request(7, &request), 7) == (0, 0)
    });
    assert!(value(&scrape(&broker), "chronik_consumer_lag_seconds", &["g"]) > Some(0.0));
}
