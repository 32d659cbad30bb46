//! Producing and consuming over HTTP: every record once, and only those that are committed.

use std::thread;

use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::ClientConfig;
use serde_json::{json, Value};

use super::{column, Api};
use crate::support::{eventually, Broker, PATIENCE};

fn numbers(range: impl Iterator<Item = i64>) -> Vec<Value> {
    range.map(|number| json!(format!("Record {number}"))).collect()
}

#[test]
fn every_way_to_read_gives_the_records_that_were_written_before_a_kill() {
    let mut broker = Broker::start();
    let api = Api::at(broker.port());
    api.expect(
        201,
        "POST /topics",
        json!({ "name": "t", "partitions": 5, "settings": { "retention.ms": "-1" } }),
    );
    let record = |it| json!({ "key": format!("k{it}"), "value": format!("Record {it}"), "timestamp_ms": 1000 + it });
    for first in [0, 100] {
        api.write("t", (first..first + 100).map(record).collect());
    }
    broker.kill();
    broker.restart();
    assert_eq!(api.read_all("t", "from=oldest", "limit=17"), numbers(0..200));
    assert_eq!(api.read_all("t", "from=time&time_ms=1150", "limit=17"), numbers(150..200));
    assert_eq!(api.read_all("t", "from=newest", "limit=30"), numbers(170..200));
    let nineteens = numbers([19].into_iter().chain(190..200));
    assert_eq!(api.read_all("t", "", "search=rECORD+19&limit=3"), nineteens);
    assert_eq!(api.read_all("t", "", "search=k19&search_in=key"), nineteens);
    assert!(api.read_all("t", "", "search=k19&search_in=value").is_empty());

    let end =
        format!("cursor={}", api.get("/topics/t/records?from=end")["cursor"].as_str().unwrap());
    thread::scope(|scope| {
        let tail = scope.spawn(|| api.read_all("t", &end, "wait_ms=10000"));
        api.write("t", json!([record(200)]));
        assert_eq!(tail.join().unwrap(), numbers(200..201));
    });
}

#[test]
fn bytes_nulls_and_headers_come_back_as_they_were() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let headers =
        json!([{ "key": "h", "value": "äö" }, { "key": "h", "value": "" }, { "key": "" }]);
    api.write("t", json!([{ "key": { "encoding": "hex", "data": "FF 00" }, "value": null, "headers": headers }]));
    let record = &api.get("/topics/t/records?max_field_bytes=3")["records"][0];
    assert_eq!(
        record["key"],
        json!({ "encoding": "base64", "data": "/wA=", "size_bytes": 2, "truncated": false })
    );
    assert_eq!(record["value"], Value::Null);
    assert_eq!(column(&record["headers"], "/value/data"), [json!("ä"), json!(""), Value::Null]);
    assert_eq!(record["headers"][0]["value"]["truncated"], true);
    api.write("t", json!([{ "value": "\u{1}".repeat(100), "headers": [{ "key": "h", "value": "x".repeat(5000) }] }]));
    let page = api.get("/topics/t/records?limit=1");
    assert_eq!(page["records"][0]["value"]["encoding"], "base64");
    assert!(page["scanned_bytes"].as_u64() > Some(5000));
}

#[test]
fn a_search_is_bounded_and_long_batches_starve_no_partition() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 4);
    for number in 0..24 {
        api.write("t", json!([{ "partition": number % 4, "value": format!("{number:02}") + &"x".repeat(900_000) }]));
    }
    let first = api.get("/topics/t/records?search=nothing&search_in=key");
    assert!((1..24).contains(&first["remaining"].as_i64().unwrap()), "{first}");
    let mut all = api.read_all("t", "from=oldest", "max_field_bytes=2");
    all.sort_by_key(Value::to_string);
    assert_eq!(all, Vec::from_iter((0..24).map(|number| format!("{number:02}"))));
}

#[test]
fn open_and_aborted_transactions_are_hidden_and_one_can_be_aborted() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.address()).set("transactional.id", "pay/1");
    let producer: BaseProducer = config.set("compression.type", "zstd").create().unwrap();
    producer.init_transactions(PATIENCE).unwrap();
    let begin = |value: &str| {
        producer.begin_transaction().unwrap();
        for _ in 0..3 {
            producer.send(BaseRecord::<(), _>::to("t").payload(value)).unwrap();
        }
        producer.flush(PATIENCE).unwrap();
    };
    begin("kept");
    producer.commit_transaction(PATIENCE).unwrap();
    api.expect(
        204,
        "PUT /groups/g/offsets",
        json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": 3 }] }),
    );
    eventually("the marker is written", || api.get("/groups/g")["lag_records"] == 1);
    assert_eq!(api.get("/groups/g")["lag_seconds"], 0.0, "nobody waits for a marker");
    begin("dropped");
    api.write("t", json!([{ "value": "plain" }]));
    assert_eq!(api.read_all("t", "from=newest", ""), ["kept"; 3]);
    assert_eq!(api.read_all("t", "from=newest", "isolation=read_uncommitted").len(), 7);
    assert_eq!(column(&api.get("/transactions")["items"], "/transactional_id"), ["pay/1"]);

    assert_eq!(api.status("DELETE /transactions/pay%2F1?confirm=pay%2F1"), 204);
    assert!(producer.commit_transaction(PATIENCE).is_err());
    assert_eq!(api.read_all("t", "from=oldest", "limit=1"), ["kept", "kept", "kept", "plain"]);
    assert_eq!(api.read_all("t", "from=newest", "limit=2"), ["kept", "plain"]);
    assert_eq!(api.get("/transactions")["total"], 0);
}
