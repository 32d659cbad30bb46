//! `produce`: files as people save them, the parts of a record, and going on after a failure.

use std::io::Write;

use serde_json::{json, Value};

use super::{feed, read, run, sorted, words, write, Running};
use crate::commands::{on_both, printed, refusal, Subject};
use crate::support::{eventually, output};

#[test]
fn input_gives_the_same_records_however_it_was_saved() {
    on_both(|subject| {
        let wide = |bytes: fn(u16) -> [u8; 2]| {
            "\u{feff}k:ä\r\nl:b\r\n".encode_utf16().flat_map(bytes).collect()
        };
        let files: [Vec<u8>; 4] = [
            "\u{feff}k:ä\nl:b\n\n\n".into(),
            "k:ä\rl:b\r".into(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ];
        files.iter().for_each(|file| write(subject, "saved -k :", file));
        assert_eq!(read(subject, "saved -k ="), "k=ä\nl=b\n".repeat(4));
        write(subject, "joined -k :", "\u{feff}k:ä\r\nl:b\r\n".repeat(2));
        write(subject, "joined -k :", files[2].repeat(2));
        write(subject, "joined --input json", "\u{feff}{\"key\":\"m\",\"value\":\"c\"}".repeat(2));
        assert_eq!(read(subject, "joined -k ="), "k=ä\nl=b\n".repeat(4) + "m=c\nm=c\n");
        let (_, said) = refusal(feed(subject, "mixed", [b"a\n".as_slice(), &files[2]].concat()));
        assert!(said.contains("line 2 begins with the byte order mark of another"), "{said}");

        let odd = b"\xef\xbb\xbfa\rb\xe9\r\n\n";
        write(subject, "odd", odd);
        write(subject, "odd --raw", odd);
        let found = output(&mut subject.command(&words("consume odd --from-beginning -e"))).stdout;
        assert_eq!(found, [b"a\rb\xe9\n".as_slice(), odd].concat());

        for (topic, line) in [("lf", b"a\n"), ("cr", b"a\r")] {
            run(subject, &format!("topic create {topic}"));
            let mut typed = Running::start(subject, &format!("produce {topic}"));
            typed.child.stdin.as_mut().unwrap().write_all(line).unwrap();
            eventually("the line arrives while the pipe is open", || read(subject, topic) == "a\n");
            assert_eq!(typed.end(), (Some(0), format!("1 record written to topic {topic}\n")));
        }
    });
}

#[test]
fn records_have_headers_and_tombstones_and_are_copied_through_json() {
    on_both(|subject| {
        run(subject, "topic create from -p 3");
        run(subject, "topic create to -p 3");
        write(
            subject,
            "from -p 2 -k : -Z --null-marker NIL -H a=1 -H b -z lz4",
            b"k:\nNIL:v\n\xff:\xfe\0\n",
        );
        let line =
            r#"{"key":"","value":{"b":1, "a":2},"headers":{"h":"x"},"partition":1,"timestamp":5}"#;
        let said = printed(feed(subject, "from --input json --output json", line));
        assert_eq!(
            serde_json::from_str::<Value>(&said).unwrap(),
            json!({"topic": "from", "records": 1})
        );
        assert_eq!(
            read(subject, "from -p 2 -n 2 -k : --headers"),
            "a=1,b=null\tk:null\na=1,b=null\tnull:v\n"
        );
        assert_eq!(read(subject, "from -p 2 -f %K/%S,"), "1/-1,-1/1,1/2,");
        let expected = json!({
            "topic": "from", "partition": 1, "offset": 0, "timestamp_ms": 5,
            "key": "", "key_encoding": "utf8", "value": r#"{"b":1, "a":2}"#, "value_encoding": "utf8",
            "headers": [{"key": "h", "key_encoding": "utf8", "value": "x", "value_encoding": "utf8"}],
        });
        assert_eq!(subject.json(&words("consume from -p 1 --from-beginning -e")), expected);

        let saved = read(subject, "from --output json");
        assert!(saved.contains(r#""value":"/gA=","value_encoding":"base64""#), "{saved}");
        write(subject, "to --input json", &saved);
        let copied =
            read(subject, "to --output json").replace(r#""topic":"to""#, r#""topic":"from""#);
        assert_eq!(sorted(&copied), sorted(&saved));
        let (code, said) = refusal(feed(subject, "narrow --input json", &saved));
        assert!(code == 1 && said.contains("line 1 names partition"), "{said}");
        write(subject, "narrow --input json --ignore-partitions", &saved);
        assert_eq!(read(subject, "narrow -f %p"), "0000");
    });
}

/// The value of `--from-line` in the message of a failure.
fn way_on(said: &str) -> &str {
    said.split_once("--from-line ").and_then(|(_, rest)| rest.lines().next()).expect(said)
}

#[test]
fn a_failure_says_where_to_go_on_so_that_each_line_is_written_once() {
    on_both(|subject| {
        let (code, said) = refusal(feed(subject, "bad -k :", "a:1\nb:2\nc\nd:4\n"));
        assert!(code == 1 && said.contains("line 3 has no `:`"), "{said}");
        assert_eq!((way_on(&said), read(subject, "bad").as_str()), ("3", "1\n2\n"));
        write(subject, "bad -k : --from-line 3", "a:1\nb:2\nc:3\nd:4\n");
        assert_eq!(read(subject, "bad"), "1\n2\n3\n4\n");

        // One partition refuses its batch, and the others store theirs.
        run(subject, "topic create small -p 3 --config max.message.bytes=2000");
        let line =
            |number| format!("{number}:{}\n", "v".repeat(if number == 20 { 3000 } else { 1 }));
        let input: String = (1..=60).map(line).collect();
        let (_, said) = refusal(feed(subject, "small -k :", &input));
        assert!(
            said.contains("line 20 is too large") && way_on(&said).starts_with("20,"),
            "{said}"
        );
        run(subject, "topic alter small --set max.message.bytes=100000");
        write(subject, &format!("small -k : --from-line {}", way_on(&said)), &input);
        assert_eq!(sorted(&read(subject, "small -k :")), sorted(&input));
    });
}

#[test]
fn a_lost_response_is_reported_as_a_doubt() {
    let mut subject = Subject::open(&[]);
    run(&subject, "topic create t");
    let mut producer = Running::start(&subject, "produce t --acks 1");
    producer.child.stdin.as_mut().unwrap().write_all(b"a\n").unwrap();
    eventually("the first line arrives", || read(&subject, "t") == "a\n");
    subject.broker.kill();
    producer.child.stdin.as_mut().unwrap().write_all(b"b\n").unwrap();
    let (code, said) = producer.end();
    assert!(code == Some(1) && said.contains("going on may repeat"), "{said}");
    // The broker may have died before it acknowledged the first line.
    assert!(["1", "2"].contains(&way_on(&said)), "{said}");
}
