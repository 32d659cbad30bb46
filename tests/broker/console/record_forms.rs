//! Every printed form of a record, through `produce --input json` and through HTTP.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::{Command, Output};

use serde_json::{json, Value};

use super::{column, Api};
use crate::commands::{printed, refusal, Subject};
use crate::support::{output, TIMEOUT};

/// The status and the response for a body that need not be UTF-8.
fn post(subject: &Subject, path: &str, body: &[u8]) -> (u16, String) {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, subject.broker.port())).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = format!(
        "POST /api/v1/topics/{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    (response[9..12].parse().unwrap(), response)
}

fn produce(subject: &Subject, topic: &str, input: &[u8]) -> Output {
    subject.feed(&["produce", topic, "--input", "json"], input)
}

fn consumed(subject: &Subject, topic: &str) -> String {
    subject.run(&["consume", topic, "--from-beginning", "-e", "--output", "json"])
}

fn create(api: &Api, name: &str, partitions: usize) {
    let settings = json!({ "retention.ms": "-1" });
    let topic = json!({ "name": name, "partitions": partitions, "settings": settings });
    api.expect(201, "POST /topics", topic);
}

/// Writes `text` with each input, and compares the copies with the topic `t`.
fn check_copies(subject: &Subject, name: &str, text: &[u8]) {
    let records = |topic: &str| {
        let all = consumed(subject, topic).replace(&format!(r#"{{"topic":"{topic}","#), "");
        let mut lines = Vec::from_iter(all.lines().map(str::to_owned));
        lines.sort();
        lines
    };
    let (by_command, by_http) = (format!("{name}-command"), format!("{name}-http"));
    for topic in [&by_command, &by_http] {
        create(&Api::at(subject.broker.port()), topic, 2);
    }
    printed(produce(subject, &by_command, text));
    let (status, response) = post(subject, &format!("{by_http}/records"), text);
    assert_eq!(status, 200, "{name}: {response}");
    let original = records("t");
    assert!(!original.is_empty());
    assert!(records(&by_command) == original, "{by_command} differs");
    assert!(records(&by_http) == original, "{by_http} differs");
}

#[test]
fn each_input_takes_every_printed_form_unchanged() {
    let subject = &Subject::open(&[]);
    let api = Api::at(subject.broker.port());
    create(&api, "t", 2);
    let every_byte = String::from_iter((0..=255).map(|it| format!("{it:02x}")));
    let binary = json!({ "encoding": "hex", "data": every_byte });
    let headers = json!([
        { "key": "h", "value": binary }, { "key": "h", "value": null }, { "key": "", "value": "" },
    ]);
    let lookalike = r#"{"encoding":"text","data":"a","size_bytes":9,"truncated":true}"#;
    let records = json!([
        { "partition": 1, "key": binary, "value": binary, "headers": headers, "timestamp_ms": 1_500_000_000 },
        { "partition": 1, "key": "", "value": null, "timestamp_ms": -1 },
        { "partition": 0, "key": "\u{feff}records", "value": "\"ö\"\r\n\\😀", "timestamp_ms": 0 },
        { "partition": 0, "value": lookalike },
    ]);
    api.write("t", records);

    check_copies(subject, "consume", consumed(subject, "t").as_bytes());
    let get = |query: &str| api.raw(&format!("GET /topics/t/records?{query}"), Value::Null).body;
    let page: Value = get("from=oldest").parse().unwrap();
    let lines = column(&page["records"], "").into_iter().map(|it| format!("\u{feff}{it}\r\n"));
    check_copies(subject, "marked-lines", String::from_iter(lines).as_bytes());
    let responses = [get("partitions=0"), get("from=end"), get("partitions=1")].concat();
    check_copies(subject, "responses", responses.as_bytes());
    assert_eq!(post(subject, "t/records", get("from=end").as_bytes()).0, 200);
    // `cargo test` does not require kcat. A unit test of `lines` has a line in its form.
    if Command::new("kcat").arg("-V").output().is_ok() {
        let address = subject.broker.address();
        let kcat = output(Command::new("kcat").args(["-CeJq", "-t", "t", "-b", &address]));
        check_copies(subject, "kcat", &kcat.stdout);
    }

    create(&api, "narrow", 1);
    let (status, response) = post(subject, "narrow/records", responses.as_bytes());
    assert!(status == 404 && response.contains("ignore_partitions=true"), "{response}");
    assert_eq!(post(subject, "narrow/records?ignore_partitions=true", responses.as_bytes()).0, 200);
    assert_eq!(consumed(subject, "narrow").lines().count(), 4);
}

#[test]
fn a_full_response_is_written_in_several_batches() {
    let subject = &Subject::open(&[]);
    let api = Api::at(subject.broker.port());
    create(&api, "t", 2);
    create(&api, "long", 1);
    for (topic, count) in [("t", 4), ("long", 11)] {
        let record =
            |it| json!([{ "partition": 0, "value": format!("{it}{}", "x".repeat(400_000)) }]);
        (0..count).for_each(|it| drop(api.write(topic, record(it))));
    }
    let get =
        |topic| api.raw(&format!("GET /topics/{topic}/records?from=oldest"), Value::Null).body;
    // A page ends early if reading it takes a second.
    let is_whole = |page: &String| page.contains(r#""remaining":0"#);
    let page = (0..30).map(|_| get("t")).find(is_whole).expect("a page with all records");
    check_copies(subject, "copy", page.as_bytes());
    assert_eq!(post(subject, "long/records", get("long").as_bytes()).0, 200);

    // A plain request stays atomic, and printed records stop at the first batch that fails.
    let records = column(&page.parse::<Value>().unwrap()["records"], "");
    let error = api.expect(413, "POST /topics/t/records", json!({ "records": records }));
    assert_eq!(column(&error["results"], "/outcome"), ["refused"; 4]);
    let lines = ["a".into(), "x".repeat(1_100_000), "b".into()].map(|it| json!({ "value": it }));
    let (status, response) =
        post(subject, "long/records", lines.map(|it| it.to_string()).concat().as_bytes());
    let error: Value = response.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
    assert_eq!(status, 413);
    assert_eq!(column(&error["results"], "/outcome"), ["written", "refused", "refused"]);
    assert_eq!(api.read_all("long", "from=newest", "limit=1"), ["a"]);
}

#[test]
fn a_record_that_was_printed_incompletely_is_rejected() {
    let subject = &Subject::open(&[]);
    let api = Api::at(subject.broker.port());
    api.create("copy", 1);
    let many_headers = vec![json!({ "key": "h" }); 1001];
    for (topic, record, cause) in [
        ("key", json!({ "key": "long", "value": "v" }), "truncated `key`"),
        (
            "value",
            json!({ "value": { "encoding": "hex", "data": "ff00ff00" } }),
            "truncated `value`",
        ),
        ("header", json!({ "value": "v", "headers": { "h": "long" } }), "truncated `headers`"),
        ("headers", json!({ "value": "v", "headers": many_headers }), "incomplete headers"),
    ] {
        api.create(topic, 1);
        api.write(topic, json!([{ "value": "a" }, record, { "value": "b" }]));
        let page = api.get(&format!("/topics/{topic}/records?max_field_bytes=3")).to_string();
        let (status, response) = post(subject, "copy/records", page.as_bytes());
        assert!(
            status == 400 && response.contains("Record 2") && response.contains(cause),
            "{response}"
        );
        let (_, said) = refusal(produce(subject, "copy", page.as_bytes()));
        assert!(said.contains(cause) && said.contains("--from-line 2\n"), "{said}");
        let rest = ["produce", "copy", "--input", "json", "--from-line", "3"];
        printed(subject.feed(&rest, page.as_bytes()));
    }
    assert_eq!(api.read_all("copy", "from=oldest", ""), ["a", "b"].repeat(4));
}
