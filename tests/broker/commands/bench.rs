//! `bench`: what it counts, what it writes, and that it leaves nothing behind. No test judges speed.

use std::process::{Child, Stdio};
use std::time::Duration;

use rustix::process::{kill_process, Pid, Signal};
use serde_json::Value;

use super::{on_both, refusal, Subject};
use crate::support::{eventually, output};

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn fields(object: &Value) -> String {
    let mut names = Vec::from_iter(object.as_object().unwrap().keys().map(String::as_str));
    names.sort();
    names.join(" ")
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is no count"))
}

/// Starts a run with one partition.
fn begin(subject: &Subject, flags: &str) -> Child {
    let line = format!("bench -p 1 --connections 1 --record-size 10 --max-bytes 2MiB {flags}");
    let mut command = subject.command(&words(&line));
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn await_first_record(subject: &Subject) {
    let mut topic = None;
    eventually("the topic exists", || {
        let topics = subject.run(&["topic", "list"]);
        topic = topics.lines().find(|name| name.starts_with("chronik-bench-")).map(String::from);
        topic.is_some()
    });
    // The values are random bytes, so the output is no text.
    let read = ["consume", topic.as_deref().unwrap(), "--from-beginning", "-n", "1"];
    eventually("it has records", || output(&mut subject.command(&read)).status.success());
}

#[test]
fn a_run_counts_what_is_acknowledged_and_leaves_other_topics_alone() {
    on_both(|subject| {
        subject.run(&["topic", "create", "chronik-bench-0"]);
        let report = subject.json(&words(
            "bench --duration 1s --max-bytes 2MiB --record-size 0.5KiB --batch-size 16Ki --rate 200 \
             --partitions 3 --replication-factor 1 --acks 1 --connections 2",
        ));
        assert_eq!(
            fields(&report),
            "acks batch_records complete connections consume latency leaders max_bytes notes \
             partitions produce record_bytes replication_factor topic"
        );
        let (latency, produce, consume) =
            (&report["latency"], &report["produce"], &report["consume"]);
        assert_eq!(
            fields(latency),
            "batches_bytes client_limit elapsed_ms histogram kept_up max_ms p50_ms p90_ms p999_ms \
             p99_ms records target_records_per_second throttled unsent_records warm_up_ms"
        );
        let of_throughput = "batches_bytes bytes_per_second client_limit elapsed_ms ended_early \
                             records records_per_second throttled";
        assert_eq!([fields(produce), fields(consume)], [of_throughput; 2]);
        let setup = "partitions replication_factor acks connections record_bytes batch_records";
        let setup = Vec::from_iter(words(setup).into_iter().map(|name| number(&report[name])));
        assert_eq!(setup, [3, 1, 1, 2, 512, 30]);

        // A tenth of the 100 records is the warm-up, and the others are too few for p99.
        assert_eq!(number(&latency["records"]) + number(&latency["unsent_records"]), 90);
        assert!(latency["max_ms"].is_number() && latency["p99_ms"].is_null(), "{latency}");
        let rows = latency["histogram"].as_array().unwrap().iter();
        assert_eq!(rows.map(|row| number(&row["records"])).sum::<u64>(), latency["records"]);
        assert!(number(&latency["batches_bytes"]) + number(&produce["batches_bytes"]) <= 2 << 20);
        assert!((1..=number(&produce["records"])).contains(&number(&consume["records"])));
        assert_eq!(consume["ended_early"], consume["records"] == produce["records"]);

        let text = subject.run(&words("bench --duration 1 --max-bytes 4MiB -p 2"));
        for part in ["acks=all", "\nproduce ", "\nconsume ", "p50 ", "|####", "100.00%"] {
            assert!(text.contains(part) && text.is_ascii(), "{part}: {text}");
        }
        assert_eq!(subject.run(&["topic", "list"]), "chronik-bench-0\n");
    });
}

#[test]
fn the_topic_is_deleted_after_an_error_and_after_a_signal() {
    on_both(|subject| {
        // Single records fit, and full batches do not.
        let line =
            "bench --duration 1s --rate 2 --topic-config max.message.bytes=50000 --output json";
        let ended = output(&mut subject.command(&words(line)));
        let report: Value = serde_json::from_slice(&ended.stdout).unwrap();
        assert!(report["latency"].is_object() && report["produce"].is_null(), "{report}");
        assert_eq!(report["complete"], false);
        let (code, message) = refusal(ended);
        assert!(code == 1 && message.contains("MESSAGE_TOO_LARGE"), "{code}: {message}");

        let (code, message) = subject.refused(&words("bench -r 2"));
        assert!(code == 1 && message.contains("INVALID_REPLICATION_FACTOR"), "{code}: {message}");

        let child = begin(subject, "--duration 10m --rate 20");
        await_first_record(subject);
        kill_process(Pid::from_child(&child), Signal::INT).unwrap();
        let ended = child.wait_with_output().unwrap();
        assert_eq!(ended.stdout, b"");
        let (code, message) = refusal(ended);
        assert!(code == 1 && message.contains("a signal"), "{code}: {message}");
        assert_eq!(subject.run(&["topic", "list"]), "");
    });
}

#[test]
fn a_stall_shows_in_all_records_that_were_due_in_it() {
    let subject = Subject::open(&[]);
    let mut child = begin(&subject, "--duration 8s --rate 100 --output json");
    // The stalls repeat, so the four seconds of the latency phase contain one whenever they begin.
    eventually("the run ends", || {
        subject.broker.signal(Signal::STOP);
        std::thread::sleep(Duration::from_millis(1_500));
        subject.broker.signal(Signal::CONT);
        std::thread::sleep(Duration::from_secs(1));
        child.try_wait().unwrap().is_some()
    });
    let report: Value = serde_json::from_slice(&child.wait_with_output().unwrap().stdout).unwrap();
    // Timed from the sending, only one record of each stall would be slow.
    assert!(report["latency"]["p90_ms"].as_f64().unwrap() > 500.0, "{report}");
}

#[test]
fn nothing_is_created_with_wrong_flags_or_without_the_right_to_delete() {
    let subject = Subject::secured(&["--delete-topic-enable", "false"]);
    for (flags, reason) in [
        ("--acks 0", "only acknowledged records count"),
        ("--duration 2h", "1s to 1h"),
        ("--duration 6M", "ambiguous"),
        ("--rate 0", "1 to 1000000"),
        ("--topic-config retention.ms", "NAME=VALUE"),
        ("--record-size 1MiB --max-bytes 2MiB", "less than four batches"),
        ("--partitions 1000 --batch-size 1MiB", "of memory"),
    ] {
        let (code, message) = subject.refused(&words(&format!("bench {flags}")));
        assert!(code == 2 && message.contains(reason), "{code}: {message}");
    }
    let (code, message) = subject.refused(&["bench"]);
    assert!(code == 1 && message.contains("could not delete its topic"), "{code}: {message}");
    assert_eq!(subject.run(&["topic", "list"]), "");
}
