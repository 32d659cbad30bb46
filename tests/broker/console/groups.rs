//! The lag of groups, and resetting their offsets.

use std::time::{Duration, SystemTime};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::ClientConfig;
use serde_json::{json, Value};

use super::{column, Api};
use crate::support::{eventually, Broker};

const HOUR_MS: u64 = 3_600_000;

/// Topic `t` has records that are 5, 4, 3, 2 and 1 hours old. Returns the present time.
fn with_old_records(api: &Api) -> u64 {
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    api.create("t", 1);
    for hours in (1..=5).rev() {
        api.write(
            "t",
            json!([{ "value": hours.to_string(), "timestamp_ms": now_ms - hours * HOUR_MS }]),
        );
    }
    now_ms
}

fn at(offset: i64) -> Value {
    json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": offset }] })
}

#[test]
fn the_slowest_group_comes_first_also_after_a_restart() {
    let mut broker = Broker::start();
    let api = Api::at(broker.port());
    with_old_records(&api);
    for (group, offset) in [("done", 5), ("slow", 1), ("=..", 3)] {
        api.expect(204, &format!("PUT /groups/{group}/offsets"), at(offset));
    }
    broker.terminate();
    broker.restart();
    let listed = |field| column(&api.get("/groups?sort=lag_seconds")["items"], field);
    let hours = |seconds: Value| Some(seconds.as_f64()? as u64 / 3600);
    eventually("the lag is known", || {
        listed("/lag_seconds").into_iter().map(hours).eq([4, 2, 0].map(Some))
    });
    assert_eq!(listed("/id"), ["slow", "..", "done"]);
    assert_eq!(listed("/lag_records"), [4, 2, 0]);
    assert_eq!(column(&api.get("/groups/slow")["lag_history"], "/records")[..2], [4, 4]);
    assert_eq!(api.status("DELETE /groups/slow?confirm=slow"), 204);
    assert_eq!(listed("/id"), ["..", "done"]);
}

#[test]
fn a_preview_changes_nothing_and_members_block_a_reset() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    let now_ms = with_old_records(&api);
    api.expect(204, "PUT /groups/g/offsets", at(3));
    let preview = |reset| api.expect(200, "POST /groups/g/offsets/preview", reset);
    for (reset, offset) in [
        (json!({ "to": "earliest" }), 0),
        (json!({ "to": "latest" }), 5),
        (json!({ "to": "offset", "value": 99 }), 5),
        (json!({ "to": "shift", "value": -1 }), 2),
        (json!({ "to": "time", "value": now_ms - 4 * HOUR_MS }), 1),
        (json!({ "to": "time", "value": now_ms }), 5),
    ] {
        assert_eq!(column(&preview(reset.clone())["offsets"], "/offset"), [offset], "{reset}");
    }
    let mut half_wrong = at(0);
    half_wrong["offsets"]
        .as_array_mut()
        .unwrap()
        .push(json!({ "topic": "u", "partition": 0, "offset": 0 }));
    api.expect(404, "PUT /groups/g/offsets", half_wrong);

    for protocol in ["classic", "consumer"] {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", broker.address()).set("group.id", "g");
        config.set("group.protocol", protocol).set("enable.auto.commit", "false");
        let consumer: BaseConsumer = config.set("client.id", protocol).create().unwrap();
        consumer.subscribe(&["t"]).unwrap();
        eventually("it reads", || matches!(consumer.poll(Duration::from_millis(50)), Some(Ok(_))));
        assert_eq!(column(&api.get("/groups/g/offsets")["items"], "/client_id"), [protocol]);
        assert!(preview(json!({ "to": "earliest" }))["blocked_by"].is_string());
        api.expect(409, "PUT /groups/g/offsets", at(0));
        drop(consumer);
        eventually("it has left", || api.get("/groups/g")["state"] == "Empty");
        let cause = &api.get("/groups/g")["rebalances"][0]["causes"][0];
        assert_eq!([&cause["kind"], &cause["client_id"]], ["left", protocol]);
    }
    assert_eq!(api.read_all("t", "from=group&group=g", ""), ["2", "1"]);
}

#[test]
fn a_group_that_never_commits_says_so() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    with_old_records(&api);
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.address()).set("group.id", "g");
    config.set("auto.offset.reset", "earliest").set("group.protocol", "consumer");
    let consumer: BaseConsumer = config.set("enable.auto.commit", "false").create().unwrap();
    consumer.subscribe(&["t"]).unwrap();
    eventually("it reads", || matches!(consumer.poll(Duration::from_millis(50)), Some(Ok(_))));
    let has_offsets = || column(&api.get("/groups")["items"], "/has_offsets");
    assert_eq!(has_offsets(), [false]);
    consumer.commit_consumer_state(CommitMode::Sync).unwrap();
    eventually("it has committed", || has_offsets() == [true]);
}
