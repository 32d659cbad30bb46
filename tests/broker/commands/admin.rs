//! Topics, partitions, groups and transactions.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::{json, Value};

use super::{on_both, printed, Subject};
use crate::cluster::Cluster;
use crate::metrics::open_transaction;
use crate::support::{eventually, output, run};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn json_of(subject: &Subject, line: &str) -> Value {
    subject.json(&words(line))
}

#[track_caller]
fn assert_refused(subject: &Subject, line: &str, code: i32, reason: &str) {
    let (ended, said) = subject.refused(&words(line));
    assert!(ended == code && said.contains(reason), "{line}: {ended}, {said}");
}

/// One field of all partitions.
fn column(document: &Value, field: &str) -> Value {
    document["partitions"].as_array().unwrap().iter().map(|it| it[field].clone()).collect()
}

/// The names of an object's fields, in alphabetical order.
fn fields(object: &Value) -> String {
    let mut names: Vec<_> = object.as_object().unwrap().keys().cloned().collect();
    names.sort();
    names.join(" ")
}

/// Creates the topic `t` with six records in partition 0 and one in partition 1. Returns a time between the offsets 3
/// and 4, and after the record of partition 1.
fn fill(subject: &Subject) -> u128 {
    let produce =
        |partition, lines| printed(subject.feed(&["produce", "t", "-p", partition], lines));
    subject.run(&words("topic create t -p 2"));
    produce("0", b"0\n1\n2\n3\n".as_slice());
    produce("1", b"0\n");
    std::thread::sleep(Duration::from_millis(2));
    let between = UNIX_EPOCH.elapsed().unwrap().as_millis();
    produce("0", b"4\n5\n");
    between
}

#[test]
fn topics_take_sizes_and_times_and_respond_in_json() {
    on_both(|subject| {
        let settings =
            ["--config", "retention.ms = 7 days", "--config", "segment.bytes=\"1.5 GiB\""];
        assert_eq!(
            subject.json(&[&words("topic create t -p 2")[..], &settings].concat()),
            json!({"topics": [{"name": "t", "created": true, "partition_count": 2, "replication_factor": 1}]})
        );
        assert_refused(subject, "topic alter t --config retention.ms=6M", 2, "ambiguous");
        assert_eq!(
            json_of(subject, "topic alter t -p 3 --set retention.bytes=10Gi --unset segment.ms"),
            json!({"topic": "t", "partition_count": 3, "unset": ["segment.ms"],
                   "set": [{"name": "retention.bytes", "value": "10737418240"}]})
        );
        assert_eq!(
            json_of(subject, "topic add-partitions t --num 2"),
            json!({"topic": "t", "partition_count": 5, "added": 2})
        );
        assert_eq!(
            subject.run(&words("topic add-partitions t --total 6")),
            "topic t: 6 partitions, 1 added\n"
        );
        assert_refused(subject, "topic add-partitions t --total 2", 1, "can only be added");

        let listed = &json_of(subject, "topic list")["topics"][0];
        assert_eq!(fields(listed), "id internal name partition_count replication_factor");
        let topic = &json_of(subject, "topic describe t")["topics"][0];
        assert_eq!(
            fields(topic),
            "configs id internal name partition_count partitions replication_factor"
        );
        let set = |name, value| json!({"name": name, "value": value, "set_on_topic": true});
        let configs = [
            set("retention.bytes", "10737418240"),
            set("retention.ms", "604800000"),
            set("segment.bytes", "1610612736"),
        ];
        assert_eq!(topic["configs"], json!(configs));
        assert_eq!(
            fields(&topic["partitions"][5]),
            "error first_offset isr leader leader_epoch next_offset partition replicas spare spare_in_sync"
        );

        // What has succeeded is reported beside the failure.
        let partly = output(&mut subject.command(&words("topic delete t absent --output json")));
        let document: Value = serde_json::from_slice(&partly.stdout).unwrap();
        assert_eq!(document, json!({"topics": [{"name": "t", "deleted": true}]}));
        assert_eq!(partly.status.code(), Some(1));
    });
}

#[test]
fn a_topic_is_trimmed_only_as_shown_and_agreed() {
    on_both(|subject| {
        let between = fill(subject);
        let firsts = || column(&json_of(subject, "topic describe t")["topics"][0], "first_offset");
        assert_refused(subject, "topic trim t --before-offset 1", 1, "--yes");
        assert_refused(subject, "topic trim t --before-offset 2 --yes", 1, "end of partition 1");
        assert_refused(subject, "topic trim t --before-offset 1 -p 0,2 --yes", 1, "no partition 2");
        assert_refused(subject, "topic trim t --before-time 6M --yes", 2, "ambiguous");
        assert_eq!(
            subject.run(&words("topic trim t --before-offset end -p 0 --dry-run --yes")),
            "PARTITION  FIRST  NEW FIRST  NEXT  OFFSETS\n0          0      6          6     6\n\
             dry run: up to 6 record(s) would be deleted\n"
        );
        assert_eq!(json_of(subject, "topic trim t --before-time 7d")["records"], 0);
        assert_eq!(firsts(), json!([0, 0]));

        assert_eq!(
            json_of(subject, "topic trim t --before-offset 2 -p 0 --yes"),
            json!({"topic": "t", "dry_run": false, "records": 2, "partitions": [
                {"partition": 0, "first_offset": 0, "new_first_offset": 2, "next_offset": 6, "records": 2}]})
        );
        assert_eq!(firsts(), json!([2, 0]));
        subject.run(&words(&format!("topic trim t --before-time {between} --yes")));
        assert_eq!(firsts(), json!([4, 1]));

        subject.run(&words("topic create keys --config cleanup.policy=compact"));
        assert_refused(
            subject,
            "topic trim keys --before-offset end --dry-run",
            1,
            "cleanup.policy",
        );
    });
}

#[test]
fn a_group_is_reset_to_a_time_and_by_a_shift() {
    on_both(|subject| {
        let between = fill(subject);
        let reset = |how: &str| {
            column(&json_of(subject, &format!("group reset-offsets g {how}")), "new_offset")
        };
        assert_refused(
            subject,
            "group reset-offsets g --topic t --shift-by 1",
            1,
            "no offset to shift",
        );
        assert_refused(
            subject,
            "group reset-offsets g --to-latest --shift-by 1",
            2,
            "cannot be used",
        );
        assert_refused(subject, "group reset-offsets g --by-duration 5", 2, "length of time");
        assert_eq!(
            json_of(subject, "group reset-offsets g --topic t:0 --to-offset 3 --execute"),
            json!({"group": "g", "dry_run": false, "partitions": [
                {"topic": "t", "partition": 0, "offset": null, "new_offset": 3}]})
        );
        assert_eq!(reset("--shift-by -2"), json!([1]));
        assert_refused(
            subject,
            "group reset-offsets g --partition 0,1 --shift-by 1",
            1,
            "partition 1",
        );
        assert_eq!(reset(&format!("--to-datetime {between}")), json!([4, 1]));
        assert_eq!(reset("--shift-by -3"), json!([1, 0]));
        assert_eq!(reset("--all-topics --shift-by 100"), json!([6, 1]));
        assert_eq!(reset("--by-duration PT1H"), json!([0, 0]));
        assert_eq!(reset("--to-datetime 2200-01-01T00:00:00.000"), json!([6, 1]));
        assert_eq!(reset("--to-earliest --partition 1"), json!([0]));
        assert_eq!(reset("--to 2001-01-01 --dry-run"), json!([0, 0]));
        assert_eq!(reset("--to-latest --dry-run"), json!([6, 1]));

        let group = json_of(subject, "group describe g");
        assert_eq!(fields(&group), "assignor coordinator members name partitions state type");
        assert_eq!(column(&group, "offset"), json!([6, 0]));
        let lag_seconds = &group["partitions"][1]["lag_seconds"];
        assert!(lag_seconds.as_f64() > Some(0.0), "{group}");
        assert_eq!(
            group["partitions"][1],
            json!({"topic": "t", "partition": 1, "offset": 0, "end_offset": 1, "lag": 1,
                   "lag_seconds": lag_seconds, "uncommitted_records": null,
                   "member_id": null, "member_ids": [], "client_id": null, "host": null})
        );
        assert_eq!(
            json_of(subject, "group list"),
            json!({"groups": [{"name": "g", "state": "Empty", "type": "classic", "protocol": null}]})
        );
        assert_eq!(
            json_of(subject, "group delete g"),
            json!({"groups": [{"name": "g", "deleted": true}]})
        );
    });
}

#[test]
fn transactions_respond_in_json() {
    on_both(|subject| {
        assert_eq!(json_of(subject, "transaction list"), json!({"transactions": []}));
        assert_refused(subject, "transaction abort pay --output json", 1, "there is no");
        // The librdkafka of the tests has no TLS.
        if subject.properties.is_some() {
            return;
        }
        subject.run(&words("topic create t -p 1"));
        let _producer = open_transaction(&subject.broker, "pay", "t");
        let listed = &json_of(subject, "transaction list")["transactions"][0];
        assert_eq!(fields(listed), "coordinator producer_id state transactional_id");
        let described = json_of(subject, "transaction describe pay");
        assert_eq!(
            fields(&described),
            "coordinator open_for_ms partitions producer_epoch producer_id state timeout_ms transactional_id"
        );
        assert_eq!(described["partitions"], json!([{"topic": "t", "partition": 0}]));
        assert_eq!(
            json_of(subject, "transaction abort pay"),
            json!({"transactional_id": "pay", "aborted": true})
        );
    });
}

#[test]
fn a_single_node_checks_a_reassignment() {
    on_both(|subject| {
        subject.run(&words("topic create t -p 2"));
        let node = &json_of(subject, "topic describe t")["topics"][0]["partitions"][0]["leader"];
        assert_eq!(
            json_of(subject, &format!("partition move t 1 --to {node}")),
            json!({"topic": "t", "dry_run": false, "cancel": false, "finished": true,
                   "partitions": [{"partition": 1, "from": [node], "to": [node]}]})
        );
        let planned = json_of(subject, "partition move t --all --to 77 --dry-run");
        assert_eq!(column(&planned, "to"), json!([[77], [77]]));
        assert_refused(subject, "partition move t 0 --to 77 --no-wait", 1, "cluster status");
        assert_refused(subject, "partition move t 0 --to 1,1", 2, "twice");
        assert_refused(subject, "partition move t 2 --to 1", 1, "no partition 2");
        assert_refused(subject, "partition move t --to 1", 2, "PARTITION");
        assert!(subject.run(&words("partition move t --cancel")).starts_with("nothing to cancel"));
    });
}

#[test]
fn a_partition_moves_between_nodes_and_a_reassignment_is_cancelled() {
    let mut cluster = Cluster::start();
    let address = cluster.address(1);
    let attempt = |line: &str| run(&words(&format!("{line} --output json -b {address}")));
    let ask = |line: &str| serde_json::from_str::<Value>(&printed(attempt(line))).unwrap();
    let shown = |field| column(&ask("topic describe t")["topics"][0], field);
    ask("topic create t -p 2 --replication-factor 2");
    let mut lines = tempfile::NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut lines, b"a\nb\nc\n").unwrap();
    let mut produce = crate::support::chronik();
    printed(output(
        produce.args(["produce", "t", "-p", "0", "-b", &address]).stdin(lines.reopen().unwrap()),
    ));

    assert!(super::refusal(attempt("partition move t 0 --to 3")).1.contains("from 2 to 1"));
    assert_eq!(ask("partition move t --all --to 3 --yes")["finished"], true);
    assert_eq!(shown("replicas"), json!([[3], [3]]));
    assert_eq!(
        ask("partition move t 0 --to 2,1")["partitions"],
        json!([{"partition": 0, "from": [3], "to": [2, 1]}])
    );
    eventually("the records have moved", || shown("next_offset") == json!([3, 0]));
    assert_eq!(ask("topic trim t --before-offset end --yes")["records"], 3);

    ask("topic alter t --set spare.replica=false");
    assert_eq!(ask("partition move t 0 --to 2,1 --yes")["partitions"][0]["from"], json!([2, 1, 3]));
    cluster.node(3).terminate();
    assert_eq!(ask("partition move t 0 --to 2,1,3 --no-wait")["finished"], false);
    assert_eq!(
        ask("partition move t --cancel"),
        json!({"topic": "t", "dry_run": false, "cancel": true, "finished": true,
               "partitions": [{"partition": 0, "from": [2, 1, 3], "to": [2, 1]}]})
    );

    let found = ask("partition recover t 1 --dry-run");
    assert_eq!(fields(&found), "dry_run partitions recovered topic");
    assert_eq!(fields(&found["partitions"][0]), "may_lose_records outcome partition replicas");
    assert_eq!(
        fields(&found["partitions"][0]["replicas"][0]),
        "end_offset kept leader_epoch node size_bytes state trouble"
    );
    assert_eq!(ask("partition recover t 1 --yes")["recovered"], true);
}
