//! Paging backwards, searching, skipping ahead, and following a changed topic over HTTP.

use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::ClientConfig;
use serde_json::{json, Value};

use super::{column, offsets_of, Api};
use crate::support::{eventually, run, Broker, TIMEOUT};

/// The values of all backward pages from `start` on, oldest first.
fn read_back(api: &Api, start: &str, query: &str) -> Vec<Value> {
    let (mut all, mut start) = (Vec::new(), start.to_owned());
    for _ in 0..1000 {
        let page = api.get(&format!("/topics/t/records?{start}&{query}"));
        all.splice(..0, column(&page["records"], "/value/data"));
        if page["remaining_before"] == 0 {
            return all;
        }
        start = format!("before={}", page["before"].as_str().unwrap());
    }
    panic!("the cursor stays at {start}");
}

fn create(api: &Api, partitions: usize, settings: Value) {
    let topic = json!({ "name": "t", "partitions": partitions, "settings": settings });
    api.expect(201, "POST /topics", topic);
}

fn numbered(numbers: impl Iterator<Item = i64>) -> Vec<Value> {
    numbers.map(|number| json!(format!("Record {number}"))).collect()
}

#[test]
fn backward_pages_have_each_record_once_despite_aborts_and_trims() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    create(&api, 4, json!({ "retention.ms": "-1" }));
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.address()).set("broker.address.family", "v4");
    let producer: BaseProducer = config.set("transactional.id", "x").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    let is_committed = |number: &i64| number / 60 % 2 == 0;
    for first in (0..240).step_by(60) {
        producer.begin_transaction().unwrap();
        for number in first..first + 60 {
            let value = format!("Record {number}");
            let record = BaseRecord::<(), _>::to("t").payload(&value).timestamp(1000 + number);
            producer.send(record.partition((number * number % 7 % 3) as i32)).unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
        match is_committed(&first) {
            true => producer.commit_transaction(TIMEOUT).unwrap(),
            false => producer.abort_transaction(TIMEOUT).unwrap(),
        }
    }
    eventually("all markers are written", || api.get("/topics/t/records")["notes"] == json!([]));
    let committed = numbered((0..240).filter(is_committed));
    for limit in [1, 7, 1000] {
        assert_eq!(read_back(&api, "from=newest", &format!("limit={limit}")), committed);
    }
    assert_eq!(read_back(&api, "", "isolation=read_uncommitted"), numbered(0..240));
    let twelves = numbered([12].into_iter().chain(120..130));
    assert_eq!(read_back(&api, "from=newest", "search=rECORD+12&limit=3"), twelves);

    // Every page joins its neighbours in both directions.
    let first = api.get("/topics/t/records?from=oldest&limit=70");
    let middle =
        api.get(&format!("/topics/t/records?limit=5&cursor={}", first["cursor"].as_str().unwrap()));
    assert_eq!(column(&middle["records"], "/value/data"), numbered(130..135));
    let before = format!("before={}", middle["before"].as_str().unwrap());
    assert_eq!(read_back(&api, &before, ""), committed[..70]);
    let older = api.get(&format!("/topics/t/records?{before}"));
    let cursor = format!("cursor={}", older["cursor"].as_str().unwrap());
    assert_eq!(api.read_all("t", &cursor, ""), committed[70..]);

    for (partition, offset) in [("0", "end"), ("1", "9")] {
        let trim = ["topic", "trim", "t", "-p", partition, "--before-offset", offset, "--yes"];
        assert!(run(&[&trim[..], &["-b", &broker.address()]].concat()).status.success());
    }
    let mut left = api.read_all("t", "from=oldest", "");
    left.retain(|value| committed[..70].contains(value));
    assert!((1..60).contains(&left.len()));
    assert_eq!(read_back(&api, &before, "limit=4"), left);

    let beyond = api.get("/topics/t/records?before=2:999,3:-1");
    assert_eq!((&beyond["records"], offsets_of(&beyond["before"])), (&json!([]), "2:999,3:0"));
    assert!(beyond["notes"][0].to_string().contains("beyond the end of partition 2"), "{beyond}");
    for wrong in ["before=0:1&cursor=0:1", "before=0:1&wait_ms=5", "from=time&time=5", "time=1h"] {
        assert_eq!(api.status(&format!("GET /topics/t/records?{wrong}")), 400, "{wrong}");
    }
}

#[test]
fn backward_pages_cross_the_gaps_of_compaction() {
    let broker = Broker::start_with(&[
        "--log-cleaner-backoff-ms",
        "50",
        "--log-retention-check-interval-ms",
        "50",
    ]);
    let api = Api::at(broker.port());
    let settings = json!({
        "cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0",
    });
    create(&api, 1, settings);
    let key = |number| if number % 300 < 3 { number } else { -1 };
    let record = |it| json!({ "key": key(it).to_string(), "value": format!("Record {it}") });
    api.write("t", (0..900).map(record).collect());
    let kept = numbered((0..900).filter(|it| key(*it) >= 0));
    eventually("the log is compacted", || {
        api.write("t", json!([{ "key": "-1", "value": "last" }]));
        api.read_all("t", "from=oldest", "search=record&limit=1000") == kept
    });
    for query in ["limit=2", "limit=2&search=record"] {
        let mut found = read_back(&api, "from=newest", query);
        found.retain(|value| value != "last");
        assert_eq!(found, kept);
    }
}

#[test]
fn a_backward_search_is_bounded_and_finds_the_newest_match_first() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    create(&api, 2, json!({ "retention.ms": "-1" }));
    let write = |partition, key, value: &str, time| {
        let record =
            json!({ "partition": partition, "key": key, "value": value, "timestamp_ms": time });
        api.write("t", json!([record]));
    };
    write(0, "match", "old", 1);
    write(1, "match", "new", 2);
    (3..25).for_each(|time| write(1, "other", &"x".repeat(900_000), time));
    let query = "search=match&search_in=key&limit=1";
    let first = api.get(&format!("/topics/t/records?from=newest&{query}"));
    assert!(first["scanned_bytes"].as_i64().unwrap() < 18 << 20, "{first}");
    assert!((3..24).contains(&first["remaining_before"].as_i64().unwrap()), "{first}");
    assert_eq!(read_back(&api, "from=newest", query), ["old", "new"]);
}

#[test]
fn a_search_ignores_case_in_any_script_and_covers_headers() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let texts =
        ["Özdemir", "Straße", "ΟΔΥΣΣΕΥΣ", "Иванов", "İstanbul IŞIK", r#"{"n":"M\u00dcLLER"}"#];
    api.write("t", texts.iter().map(|text| json!({ "value": text })).collect());
    let binary = json!({ "encoding": "hex", "data": "ff 00 c3 89 4d 49 4c 45 c3" });
    api.write(
        "t",
        json!([{ "value": binary }, { "value": "v", "headers": { "Trace": "Özdemir" } }]),
    );
    let offsets = |text: &str, query: &str| {
        let text = String::from_iter(text.bytes().map(|byte| format!("%{byte:02x}")));
        column(&api.get(&format!("/topics/t/records?search={text}&{query}"))["records"], "/offset")
    };
    let searches = ["özdemir", "STRASSE", "οδυσσευς", "иВАНОВ", "istanbul ışık", "müller", "émile"];
    for (offset, text) in searches.into_iter().enumerate() {
        assert_eq!(offsets(text, ""), [offset], "{text}");
    }
    assert_eq!(offsets("ÖZDEMIR", "search_in=headers"), [7]);
    assert_eq!(offsets("trace", "search_in=headers"), [7]);
    assert_eq!(offsets("özdemir", "search_in=all&from=newest"), [0, 7]);
    assert!(offsets("ozdemir", "search_in=all").is_empty());
}

#[test]
fn a_reader_that_lags_too_far_skips_ahead_and_is_told() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    create(&api, 2, json!({ "retention.ms": "-1" }));
    let record = |it: i64| json!({ "partition": i32::from(it >= 2), "value": format!("Record {it}"), "timestamp_ms": it });
    api.write("t", (0..100).map(record).collect());
    let read = |max_lag| api.get(&format!("/topics/t/records?cursor=0:0,1:0&max_lag={max_lag}"));
    let (unhurried, hasty) = (read(100), read(10));
    assert_eq!((&unhurried["skipped"], &unhurried["notes"]), (&json!(0), &json!([])));
    assert_eq!(column(&hasty["records"], "/value/data"), numbered((0..2).chain(92..100)));
    assert_eq!((&hasty["skipped"], &hasty["remaining"]), (&json!(90), &json!(0)));
    assert!(hasty["notes"][0].to_string().contains("skipped"), "{hasty}");
    let before = format!("before={}", hasty["before"].as_str().unwrap());
    assert_eq!(read_back(&api, &before, ""), numbered(2..92));
    let typed = "from=time&time=1970-01-01T01:00:00.095%2B01:00";
    assert_eq!(api.read_all("t", typed, ""), numbered(95..100));
}

/// Record N goes to partition N modulo `partitions`.
fn write_numbered(api: &Api, numbers: std::ops::Range<i64>, partitions: i64) {
    let record = |it: i64| json!({ "partition": it % partitions, "value": format!("Record {it}"), "timestamp_ms": it });
    api.write("t", numbers.map(record).collect());
}

#[test]
fn a_cursor_reads_added_partitions_unless_it_has_chosen_some() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    create(&api, 2, json!({ "retention.ms": "-1" }));
    let cursor = |start: &str| {
        let page = api.get(&format!("/topics/t/records?{start}"));
        format!("cursor={}", page["cursor"].as_str().unwrap())
    };
    let whole = ["from=end", "from=newest", "cursor=0:0,1:0"].map(cursor);
    let chosen = cursor("from=end&partitions=0-1");
    api.expect(204, "PATCH /topics/t", json!({ "partitions": 4 }));
    write_numbered(&api, 0..20, 4);
    for start in &whole {
        assert_eq!(api.read_all("t", start, "limit=7"), numbered(0..20));
    }
    for start in [&*chosen, "cursor=0:0,1:0"] {
        assert_eq!(api.read_all("t", start, "limit=7"), numbered((0..20).filter(|it| it % 4 < 2)));
    }

    let waiting = format!("/topics/t/records?wait_ms=10000&{}", cursor("from=end"));
    let page = std::thread::scope(|scope| {
        let reader = scope.spawn(|| api.get(&waiting));
        api.expect(204, "PATCH /topics/t", json!({ "partitions": 5 }));
        write_numbered(&api, 24..25, 5);
        reader.join().unwrap()
    });
    assert_eq!(column(&page["records"], "/value/data"), numbered(24..25));
}

#[test]
fn a_cursor_reads_a_topic_that_was_created_again_from_its_start() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    create(&api, 3, json!({ "retention.ms": "-1" }));
    write_numbered(&api, 100..130, 3);
    let old = api.get("/topics/t/records?limit=3");
    api.expect(204, "DELETE /topics/t?confirm=t", Value::Null);
    create(&api, 2, json!({ "retention.ms": "-1" }));
    write_numbered(&api, 0..40, 2);

    let cursor = format!("cursor={}", old["cursor"].as_str().unwrap());
    assert_eq!(api.read_all("t", &cursor, "limit=7"), numbered(0..40));
    let notes = api.get(&format!("/topics/t/records?{cursor}"))["notes"].to_string();
    assert!(notes.contains("created again"), "{notes}");
    let older = format!("GET /topics/t/records?before={}", old["before"].as_str().unwrap());
    assert_eq!(api.expect(409, &older, Value::Null)["error"], "OUTDATED_CURSOR");
}
