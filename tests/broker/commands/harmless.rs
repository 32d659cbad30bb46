//! Commands do no harm that they have not announced: `bench` spares the disks and the backup, and a
//! search by time passes no record whose age is unknown.

use rdkafka::producer::Producer;

use super::{on_both, printed, refusal, Subject};
use crate::cluster::growing::succeeds;
use crate::console::lags::begin;
use crate::support::{output, Broker, TIMEOUT};

const OLD: &str = "\"2020-01-01T01:00:00+0100\"";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Runs a command as a user who has only these operations, on all topics.
fn restricted(
    subject: &Subject,
    operations: &str,
) -> impl Fn(&Subject, &str) -> std::process::Output + use<> {
    let password = subject.file("other", b"another password");
    subject.run(&["user", "create", "other", "--password-file", password.to_str().unwrap()]);
    for operation in words(operations) {
        subject.run(&words(&format!(
            "acl create --principal other --operation {operation} --topic *"
        )));
    }
    let properties = subject.properties_of("other", "another password");
    move |subject, line| {
        output(subject.command(&words(line)).env("CHRONIK_COMMAND_CONFIG", &properties))
    }
}

/// Writes a record for each letter of the name: old, untimed or fresh.
fn fill(subject: &Subject, topic: &str) {
    subject.run(&["topic", "create", topic, "-p", "1", "--config", "retention.ms=-1"]);
    let lines = Vec::from_iter(topic.chars().map(|kind| match kind {
        'o' => format!("{{\"value\":\"o\",\"timestamp\":{OLD}}}"),
        'u' => "{\"value\":\"u\",\"timestamp\":-1}".to_owned(),
        _ => "{\"value\":\"f\"}".to_owned(),
    }));
    printed(subject.feed(&["produce", topic, "--input", "json"], lines.join("\n").as_bytes()));
}

#[test]
fn a_record_without_a_timestamp_is_not_taken_for_an_old_one() {
    let subject = Subject::open(&[]);
    for (topic, trimmed, start) in [
        ("uuu", 0, 0),
        ("ooouuuuu", 3, 3),
        ("ouufu", 1, 1),
        ("ouoouf", 1, 4),
        ("oof", 2, 2),
        ("oo", 2, 2),
    ] {
        fill(&subject, topic);
        let reset = subject
            .json(&words(&format!("group reset-offsets g --topic {topic} --to 7d --dry-run")));
        assert_eq!(reset["partitions"][0]["new_offset"], start, "{topic}");
        let read = subject.run(&["consume", topic, "--from", "7d", "--until-end"]);
        assert_eq!(read.replace('\n', ""), topic[start..]);
        let trim = subject.json(&["topic", "trim", topic, "--before-time", "7d", "--yes"]);
        assert_eq!(trim["records"], trimmed, "{topic}");
    }
}

#[test]
fn a_user_who_may_not_read_trims_no_untimed_tail() {
    let subject = Subject::secured(&[]);
    let run = restricted(&subject, "delete");
    for (topic, trimmed) in [("uu", 0), ("ouu", 1), ("oof", 2)] {
        fill(&subject, topic);
        let said = printed(run(&subject, &format!("topic trim {topic} --before-time 7d --yes")));
        assert!(said.contains(&format!("{trimmed} record(s) deleted")), "{said}");
    }
}

#[test]
fn a_recent_marker_does_not_end_a_period_of_older_records() {
    let broker = Broker::start();
    succeeds(broker.port(), "topic create t");
    for hours in [6, 5, 1] {
        begin(&broker, 0, &[hours]).commit_transaction(TIMEOUT).unwrap();
    }
    let said = succeeds(broker.port(), "consume t --from-beginning --until 2h --output json");
    assert_eq!(said.matches(r#""offset""#).count(), 2, "{said}");
}

#[test]
fn the_offset_of_a_time_needs_no_colon() {
    let subject = Subject::open(&[]);
    subject.run(&words("topic create t -p 1 --config retention.ms=-1"));
    let lines = ["01:00:00 +0100", "01:00+01", "05:30:00.000+0530"]
        .map(|time| format!("{{\"value\":\"v\",\"timestamp\":\"2020-01-01T{time}\"}}\n"));
    printed(subject.feed(&words("produce t --input json"), lines.concat().as_bytes()));
    let read =
        subject.run(&words("consume t --from 2020-01-01T01:00+01 --until-end --output json"));
    assert_eq!(read.matches("1577836800000").count(), 3, "{read}");
}

#[test]
fn a_benchmark_leaves_the_reserve_alone() {
    let subject = Subject::secured(&["--disk-reserve-bytes", "1000TiB"]);
    for line in ["bench --duration 1s", "bench report --duration 1s"] {
        let (code, message) = subject.refused(&words(line));
        assert!(code == 1 && message.contains("above its reserve"), "{message}");
    }
}

#[test]
fn a_benchmark_does_not_guess_the_free_space() {
    let subject = Subject::secured(&[]);
    let run = restricted(&subject, "create write read delete");
    let (code, message) = refusal(run(&subject, "bench report --duration 1s"));
    assert!(code == 1 && message.contains("--max-bytes"), "{message}");
    for (flags, bytes) in [("", 64 << 20), ("--max-bytes 65MiB", 65 << 20)] {
        let report = printed(run(&subject, &format!("bench --duration 1s --output json {flags}")));
        assert_eq!(serde_json::from_str::<serde_json::Value>(&report).unwrap()["max_bytes"], bytes);
    }
    assert_eq!(subject.run(&["topic", "list"]), "");
}

#[test]
fn a_benchmark_stays_out_of_the_backup() {
    on_both(|subject| {
        let report =
            subject.json(&words("bench report --duration 1s --max-bytes 8MiB --no-hardware"));
        let creation = report["series"][0]["commands"][0].as_str().unwrap();
        assert!(creation.contains("--config backup.enable=false"), "{creation}");
    });
}
