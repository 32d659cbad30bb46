//! Producing and consuming over HTTP: every record once, within limits.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use net::compress::Codec;
use serde_json::{json, Value};
use socket2::{Domain, Socket, Type};

use super::{column, Api};
use crate::support::wire::Wire;
use crate::support::{run, Broker, TIMEOUT};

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
fn a_read_from_an_offset_gives_no_earlier_record() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let first = api.get("/topics/t/records?from=offset&offset=2");
    assert!(first["notes"][0].to_string().contains("beyond the end of partition 0."), "{first}");
    api.write("t", numbers(0..4).iter().map(|value| json!({ "value": value })).collect());
    let cursor = format!("cursor={}", first["cursor"].as_str().unwrap());
    assert_eq!(api.read_all("t", &cursor, ""), numbers(2..4));
}

#[test]
fn no_note_crowds_out_the_one_about_deleted_records() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 12);
    api.write("t", json!([{ "partition": 11, "value": "a" }, { "partition": 11, "value": "b" }]));
    let trim = ["topic", "trim", "t", "--partitions", "11", "--before-offset", "1", "--yes"];
    let deleted = run(&[&trim[..], &["-b", &broker.address()]].concat());
    assert!(deleted.status.success(), "{deleted:?}");
    let ahead: String = (0..11).map(|number| format!("{number}:5,")).collect();
    let notes = api.get(&format!("/topics/t/records?cursor={ahead}11:0"))["notes"].clone();
    assert_eq!(notes[0], "Offsets 0 to 0 of partition 11 are deleted.");
    assert!(notes[1].to_string().contains("partition 0 and 10 others"), "{notes}");
}

#[test]
fn a_group_beyond_the_end_has_a_note() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    for (offset, notes) in [(0, 0), (1, 1)] {
        let offsets = json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": offset }] });
        api.expect(204, "PUT /groups/g/offsets", offsets);
        assert_eq!(column(&api.get("/groups/g/offsets")["notes"], "").len(), notes);
    }
}

#[test]
fn a_batch_that_decompresses_too_far_names_the_offset_after_it() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let bomb = crate::bombs::bomb(Codec::Zstd);
    assert_eq!(crate::hostile::produce(&mut Wire::connect(broker.port()), "t", bomb), (0, 0));
    api.write("t", json!([{ "value": "next" }]));
    let error = api.expect(409, "GET /topics/t/records?from=oldest", Value::Null);
    assert_eq!(error["error"], "RECORD_LIST_TOO_LARGE");
    for part in ["offset 0 of partition 0", "read on from offset 1 in this partition."] {
        assert!(error["message"].to_string().contains(part), "{error}");
    }
    assert_eq!(api.read_all("t", "cursor=0:1", ""), ["next"]);
}

#[test]
#[ignore = "long: .ci/run broker-long runs it"]
fn clients_that_read_nothing_stop_no_write_and_lose_their_responses() {
    let broker = Broker::start_with(&["--shards", "1"]);
    let api = Api::at(broker.port());
    api.create("t", 1);
    let long = json!([{ "value": "x".repeat(1_000_000) }]);
    (0..5).for_each(|_| drop(api.write("t", long.clone())));
    let path = "/topics/t/records?from=oldest";
    let stall = || {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_recv_buffer_size(4096).unwrap();
        socket.connect(&SocketAddrV4::new(Ipv4Addr::LOCALHOST, broker.port()).into()).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let (mut stream, mut start) = (TcpStream::from(socket), [0; 12]);
        write!(stream, "GET /api/v1{path} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        stream.read_exact(&mut start).unwrap();
        (&start == b"HTTP/1.1 200").then_some(stream)
    };
    // On a slow machine the first ones are closed before the last one is refused.
    let stalled = Vec::from_iter(std::iter::from_fn(stall).take(20));
    assert!(stalled.len() >= 10, "{}", stalled.len());
    api.write("t", long);
    // Without a deadline for sending, this would take at least the two minutes of an idle connection.
    let until = Instant::now() + Duration::from_secs(100);
    while api.status(&format!("GET {path}")) != 200 {
        assert!(Instant::now() < until, "long answers are still refused");
        thread::sleep(Duration::from_secs(2));
    }
}
