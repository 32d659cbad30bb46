//! The console and the commands take no marker for a record, and no part of a lag or verdict for the whole.

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::Producer;
use rdkafka::ClientConfig;
use serde_json::{json, Value};

use super::lags::begin;
use super::{column, Api};
use crate::cluster::growing::succeeds;
use crate::commands::Subject;
use crate::support::{eventually, ports, Broker, TIMEOUT};

fn json_of(broker: &Broker, line: &str) -> Value {
    let said = succeeds(broker.port(), &format!("{line} --output json"));
    serde_json::from_str(said.lines().next().unwrap()).unwrap()
}

#[test]
fn a_search_by_time_passes_the_markers_of_older_records() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let write = |hours: &[i64], end: i64| {
        begin(&broker, 0, hours).commit_transaction(TIMEOUT).unwrap();
        let found = || api.get("/topics/t/partitions")["items"][0]["end_offset"] == end;
        eventually("the marker is written", found);
    };
    let expect = |start: i64, offsets: &[i64]| {
        let page = api.get("/topics/t/records?from=time&time=2h");
        assert_eq!(column(&page["records"], "/offset"), offsets);
        let plan = json!({ "to": "time", "value": "2h", "topic": "t" });
        let plan = api.expect(200, "POST /groups/g/offsets/preview", plan);
        assert_eq!(plan["offsets"][0]["offset"], start);
        let reset = json_of(&broker, "group reset-offsets g --topic t --to 2h --dry-run");
        assert_eq!(reset["partitions"][0]["new_offset"], start);
        let trim = json_of(&broker, "topic trim t --before-time 2h --dry-run");
        assert_eq!(trim["partitions"][0]["new_first_offset"], start);
        let said = succeeds(broker.port(), "consume t --from 2h --until-end --output json");
        assert_eq!(said.matches(r#""offset""#).count(), offsets.len(), "{said}");
    };
    write(&[72], 2);
    write(&[71], 4);
    expect(4, &[]);
    write(&[70, 1, 0], 8);
    expect(5, &[5, 6]);
}

#[test]
fn a_recent_marker_does_not_make_a_record_without_a_timestamp_old() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let open = begin(&broker, 0, &[72]);
    api.write("t", json!([{ "value": "untimed", "timestamp_ms": -1 }]));
    open.commit_transaction(TIMEOUT).unwrap();
    let found = || api.get("/topics/t/partitions")["items"][0]["end_offset"] == 3;
    eventually("the marker is written", found);
    let page = api.get("/topics/t/records?from=time&time=2h");
    assert_eq!(column(&page["records"], "/value/data"), ["untimed"]);
    assert!(page["notes"].to_string().contains("without a timestamp at offset 1"), "{page}");
}

#[test]
fn records_without_a_commit_are_possible_lag() {
    let broker = Broker::start_with(&["--group-initial-rebalance-delay-ms", "0"]);
    let api = Api::at(broker.port());
    api.create("t", 3);
    api.create("untouched", 1);
    let records = |partition| json!(vec![json!({ "value": "v", "partition": partition }); 5]);
    api.write("t", records(0));
    api.write("t", records(1));
    api.write("untouched", records(0));
    for protocol in ["classic", "consumer"] {
        succeeds(broker.port(), &format!("group reset-offsets {protocol} --topic t:0 --to latest"));
        let expect = |uncommitted: Value, sum: i64| {
            let group = || api.get(&format!("/groups/{protocol}"));
            eventually("the console counts them", || group()["uncommitted_records"] == sum);
            assert_eq!(
                (&group()["lag_records"], &group()["lag_is_partial"]),
                (&json!(0), &json!(true))
            );
            let line = format!("group describe {protocol}");
            let counts = || column(&json_of(&broker, &line)["partitions"], "/uncommitted_records");
            eventually("the command lists them", || json!(counts()) == uncommitted);
            assert!(succeeds(broker.port(), &line).contains(&format!("hold up to {sum} records")));
        };
        expect(json!([null, 5]), 5);
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", broker.address()).set("enable.auto.commit", "false");
        config.set("group.id", protocol).set("group.protocol", protocol);
        let consumer: BaseConsumer = config.create().unwrap();
        consumer.subscribe(&["t", "untouched"]).unwrap();
        eventually("it has its partitions", || {
            consumer.poll(std::time::Duration::from_millis(20));
            consumer.assignment().unwrap().count() == 4
        });
        expect(json!([null, 5, 0, 5]), 10);
    }
}

#[test]
fn a_verdict_without_a_host_holds_for_all_hosts_or_says_so() {
    let port = ports::reserve();
    let subject = Subject::secured(&["--admin-port", &port.to_string()]);
    let run = |line: &str| subject.run(&Vec::from_iter(line.split(' ')));
    for (topic, acls, verdict) in [
        ("one", &["--host 10.0.0.7"][..], "depends on the host"),
        ("but", &["--host *", "--deny --host fd00::/8"], "depends on the host"),
        ("rest", &["--host 10.0.0.0/8", "--deny --host 10.0.0.0/9"], "depends on the host"),
        ("twice", &["--host *", "--host 10.0.0.7"], "allowed"),
        ("never", &["--host 10.0.0.7", "--deny --host 10.0.0.0/8"], "denied"),
    ] {
        let what = format!("--principal alice --operation read --topic {topic}");
        acls.iter().for_each(|acl| drop(run(&format!("acl create {what} {acl}"))));
        let asked = format!("acl explain {what} -b 127.0.0.1:{port}");
        assert!(run(&asked).starts_with(verdict), "{topic}: {}", run(&asked));
        assert!(!run(&format!("{asked} --host 10.0.0.7")).starts_with("depends"));
    }
}
