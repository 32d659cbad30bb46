//! `produce --partitioner` and its guard, `topic erase-key`, and `consume --key`.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::Output;

use kafka_protocol::messages::FindCoordinatorRequest;
use net::builder::BatchBuilder;
use serde_json::{json, Value};

use super::{feed, read, run, sorted, words, write, Running};
use crate::budgets::metric;
use crate::commands::{printed, refusal, Subject};
use crate::support::wire::Wire;
use crate::support::{eventually, output};

fn compacted(subject: &Subject, topic: &str, partitions: u32) {
    run(subject, &format!("topic create {topic} -p {partitions} --config cleanup.policy=compact"));
}

/// Lines with 30 keys and this value.
fn lines(value: &str) -> String {
    (0..30).map(|number| format!("o-{number}:{value}\n")).collect()
}

fn fill(subject: &Subject, topic: &str, partitioner: &str) {
    write(subject, &format!("{topic} -k : --partitioner {partitioner}"), lines("v"));
}

/// The number of keys that compaction would keep.
fn live_keys(subject: &Subject, topic: &str) -> usize {
    let (records, mut live) = (read(subject, &format!(r"{topic} -f %p/%k:%S\n")), BTreeSet::new());
    for (key, size) in records.lines().filter_map(|line| line.rsplit_once(':')) {
        _ = if size == "-1" { live.remove(key) } else { live.insert(key) };
    }
    live.len()
}

/// The standard error of a command that must have succeeded.
fn said(ended: Output) -> String {
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    printed(ended);
    said
}

fn erase(subject: &Subject, arguments: &str) -> Value {
    subject.json(&words(&format!("topic erase-key {arguments} --yes")))
}

/// Writes one record to partition 0 of `t` in a transaction, and returns what commits or aborts it.
fn transact(subject: &Subject, name: &str, key: &str, value: Option<&str>) -> impl FnOnce(bool) {
    let (mut wire, mut producer) = (Wire::connect(subject.broker.port()), None);
    let find = FindCoordinatorRequest::default().with_key(client::text(name)).with_key_type(1);
    eventually("the coordinator is ready", || {
        wire.request(2, &find);
        let response = wire.request(3, &requests::init_producer(Some(name), 60_000));
        producer = Some((name, response.producer_id, response.producer_epoch));
        response.error_code == 0
    });
    let producer @ (_, id, epoch) = producer.unwrap();
    wire.request(3, &requests::add_partitions(producer, "t", &[0]));
    let batch = BatchBuilder::new().producer(id.0, epoch, 0).transactional();
    let batch = batch.record(1, Some(key.as_bytes()), value.map(str::as_bytes)).build().unwrap();
    let request = requests::produce("t", 0, batch.bytes, 5000);
    let request = request.with_transactional_id(Some(client::text(name)));
    assert_eq!(requests::produced(&wire.request(9, &request)).0, 0);
    move |commits| {
        assert_eq!(wire.request(3, &requests::end_transaction(producer, commits)).error_code, 0)
    }
}

#[test]
fn tombstones_for_the_keys_of_another_library_stop_before_any_write() {
    let subject = Subject::open(&[]);
    for library in ["librdkafka", "sarama"] {
        compacted(&subject, library, 6);
        fill(&subject, library, library);
        let values = format!("new:{}\n", "v".repeat(1000)).repeat(1500);
        let late = format!("{values}o-1:\n");
        let response = r#"{"records":[{"key":"a","value":"v"},{"key":"o-1","value":null}]}"#;
        let check = |code, said: String, line| {
            let parts =
                [format!("line {line} "), format!("--partitioner {library}"), "nothing".into()];
            assert!(code == 1 && parts.iter().all(|it| said.contains(it)), "{said}");
        };
        for (flags, input, line) in [
            ("-k : -Z", &lines("")[..], 1),
            ("-k : -Z", &late, 1501),
            ("-k : --null-marker NULL", "a:v\no-1:NULL\n", 2),
            ("--input json", response, 2),
        ] {
            let (code, said) = refusal(feed(&subject, &format!("{library} {flags}"), input));
            check(code, said, line);
        }
        let mut piped = Running::start(&subject, &format!("produce {library} -k : -Z"));
        piped.child.stdin.as_mut().unwrap().write_all(late.as_bytes()).unwrap();
        let (code, said) = piped.end();
        check(code.unwrap(), said, 1501);
        assert_eq!(read(&subject, library).lines().count(), 30);
        // Tombstones that have missed their keys do not hide the library.
        write(&subject, &format!("{library} -k : -Z --partitioner java"), lines(""));
        let (code, said) = refusal(feed(&subject, &format!("{library} -k : -Z"), lines("")));
        check(code, said, 1);
        write(&subject, &format!("{library} -k : -Z --partitioner {library}"), lines(""));
        assert_eq!(live_keys(&subject, library), 0);
    }
}

#[test]
fn a_slow_pipe_is_written_up_to_its_first_tombstone() {
    let subject = Subject::open(&[]);
    compacted(&subject, "t", 6);
    fill(&subject, "t", "sarama");
    let mut piped = Running::start(&subject, "produce t -k : -Z");
    piped.child.stdin.as_mut().unwrap().write_all(b"new:v\n").unwrap();
    eventually("the line is written", || live_keys(&subject, "t") == 31);
    piped.child.stdin.as_mut().unwrap().write_all(b"o-1:\n").unwrap();
    let (code, said) = piped.end();
    assert!(code == Some(1) && said.contains("--from-line 2\n"), "{said}");
    assert_eq!(read(&subject, "t").lines().count(), 31);
}

#[test]
fn all_other_input_is_written() {
    let subject = Subject::open(&[]);
    let named = r#"{"key":"o-1","value":null,"partition":0}"#;
    // The step between filling and writing, the flags and the input, and whether a warning is due.
    let cases = [
        ("librdkafka", "", "-k : -Z", "o-1:w", false),
        ("librdkafka", "", "-k :", "o-1:", false),
        ("librdkafka", "", "-k : -Z -p 0", "o-1:", false),
        ("librdkafka", "", "--input json", named, false),
        ("librdkafka", "alter T --config cleanup.policy=delete", "-k : -Z", "o-1:", false),
        ("java", "", "-k : -Z", "o-1:", false),
        ("librdkafka", "", "-k : -Z --partitioner java", "o-1:", true),
        ("librdkafka", "add-partitions T --num 1", "-k : -Z", "o-1:", true),
        ("librdkafka sarama", "", "-k : -Z", "o-1:", true),
    ];
    for (index, (libraries, step, flags, input, warns)) in cases.into_iter().enumerate() {
        let topic = format!("t{index}");
        compacted(&subject, &topic, 3);
        libraries.split(' ').for_each(|it| fill(&subject, &topic, it));
        if !step.is_empty() {
            run(&subject, &format!("topic {}", step.replace('T', &topic)));
        }
        let said = said(feed(&subject, &format!("{topic} {flags}"), input));
        assert!(said.contains("1 record written"), "case {index}: {said}");
        assert_eq!(said.contains("warning"), warns, "case {index}: {said}");
    }
    compacted(&subject, "one", 1);
    fill(&subject, "one", "sarama");
    compacted(&subject, "few", 6);
    for topic in ["one", "few"] {
        assert!(!said(feed(&subject, &format!("{topic} -k : -Z"), "o-420:")).contains("warning"));
    }
    // Both other libraries put this key into partition 5.
    compacted(&subject, "two", 6);
    write(&subject, "two -k : --partitioner sarama", "o-42:v");
    write(&subject, "two -k : -Z", "o-42:");
}

#[test]
fn short_input_without_tombstones_reads_no_sample() {
    let subject = Subject::open(&[]);
    compacted(&subject, "t", 6);
    fill(&subject, "t", "java");
    write(&subject, "t -k : -Z", lines("w"));
    write(&subject, "t --input json", r#"{"key":"k","value":"v"}"#);
    assert_eq!(metric(&subject.broker, "chronik_bytes_out_total"), 0.0);
}

#[test]
fn a_key_is_erased_in_each_partition_that_holds_it() {
    let subject = Subject::open(&[
        "--log-retention-check-interval-ms",
        "100",
        "--log-cleaner-backoff-ms",
        "100",
    ]);
    compacted(&subject, "t", 4);
    write(&subject, "t -k : -p 0", "o-42:a\no-420:b\no-42:c\n");
    write(&subject, "t -k : -Z -p 1", "o-42:a\no-42:\n");
    write(&subject, "t -k : -p 3", "o-42:d\n");
    assert!(run(&subject, "topic erase-key t o-42 --dry-run").contains("2 partition(s) would"));
    assert!(subject.refused(&words("topic erase-key t o-42")).1.contains("--yes"));
    assert_eq!(live_keys(&subject, "t"), 3);
    let row = |partition, records, last_offset, tombstones| json!({ "partition": partition, "records": records, "last_offset": last_offset, "tombstones": tombstones, "erased": true });
    let erased = erase(&subject, "t o-42");
    assert_eq!(erased["partitions"], json!([row(0, 2, 3, 1), row(1, 1, 1, 0), row(3, 1, 1, 1)]));
    assert_eq!((&erased["erased"], live_keys(&subject, "t")), (&json!(true), 1));
    let again = run(&subject, "topic erase-key t o-42");
    assert!(["already", "segment.ms=", "Backups keep"].iter().all(|it| again.contains(it)));
    let (code, said) = subject.refused(&words("topic erase-key t o-4 --yes"));
    assert!(code == 1 && said.contains("no record"), "{said}");

    write(&subject, "t --input json", r#"{"key":"/wA=","key_encoding":"base64","value":"v"}"#);
    write(&subject, "t -k :", ":v");
    assert_eq!(erase(&subject, "t Ff00 --key-encoding hex")["tombstones"], 1);
    assert_eq!(subject.json(&["topic", "erase-key", "t", "", "-y"])["tombstones"], 1);
    run(&subject, "topic alter t --config max.compaction.lag.ms=1");
    (0..4).for_each(|number| write(&subject, &format!("t -k : -p {number}"), "closes:\n"));
    eventually("compaction has removed the values", || read(&subject, "t -f %s") == "b");

    write(&subject, "plain -k :", "o-42:a\n");
    assert!(subject.refused(&words("topic erase-key plain o-42 -y")).1.contains("not compacted"));
}

#[test]
fn a_mirror_is_erased_through_its_source() {
    let source = Subject::open(&[]);
    compacted(&source, "t", 2);
    write(&source, "t -k :", "k:v\n");
    let properties = format!("bootstrap.servers={}", source.broker.address());
    let file = source.file("up.properties", properties.as_bytes());
    let mirror = Subject::open(&["--link-sources-dir", file.parent().unwrap().to_str().unwrap()]);
    run(&mirror, "link create up");
    let has_key = || output(&mut mirror.command(&words("consume t --key k -e"))).stdout == b"v\n";
    eventually("the record is copied", has_key);
    let (_, said) = mirror.refused(&words("topic erase-key t k -y"));
    assert!(said.contains("in its source") && !said.contains("trying again"), "{said}");
    erase(&source, "t k");
    eventually("the tombstone is copied", || live_keys(&mirror, "t") == 0);
}

#[test]
fn only_a_committed_tombstone_counts() {
    let subject = Subject::open(&[]);
    compacted(&subject, "t", 1);
    write(&subject, "t -k :", "aborted:v\ncommitted:v\nopen:v\n");
    transact(&subject, "a", "aborted", None)(false);
    transact(&subject, "b", "committed", None)(true);
    eventually("both have ended", || read(&subject, "t --read-committed").lines().count() == 4);
    let ends = [transact(&subject, "c", "open", None), transact(&subject, "d", "new", Some("v"))];
    for (key, tombstones, warnings) in
        [("committed", 0, 0), ("aborted", 1, 1), ("open", 1, 1), ("new", 1, 1)]
    {
        let erased = erase(&subject, &format!("t {key}"));
        assert_eq!(erased["tombstones"], tombstones, "{key}");
        assert_eq!(erased["warnings"].as_array().unwrap().len(), warnings, "{key}");
    }
    ends.into_iter().zip([false, true]).for_each(|(end, commits)| end(commits));
    let sizes = |key| read(&subject, &format!("t --read-committed --key {key} -f %S,"));
    eventually("the tombstones are the last records", || {
        ["committed", "aborted", "open", "new"].into_iter().all(|key| sizes(key) == "1,-1,")
    });
}

#[test]
fn each_right_is_needed_to_erase_and_none_to_guard() {
    let subject = Subject::secured(&[]);
    compacted(&subject, "t", 6);
    fill(&subject, "t", "librdkafka");
    let password = subject.file("secret", b"a long secret");
    let tombstone = subject.file("tombstone", b"none:\n");
    for (user, rights, erases, produces) in [
        ("all", "Read,Write,DescribeConfigs", true, false),
        ("reader", "Read,DescribeConfigs", false, false),
        ("writer", "Write,DescribeConfigs", false, true),
        ("client", "Read,Write", false, true),
    ] {
        run(&subject, &format!("user create {user} --password-file {}", password.display()));
        run(
            &subject,
            &format!("acl add --allow-principal User:{user} --operation {rights} --topic t"),
        );
        let as_user = |line: &str| {
            let mut command = subject.command(&words(line));
            command.env("CHRONIK_COMMAND_CONFIG", subject.properties_of(user, "a long secret"));
            output(command.stdin(std::fs::File::open(&tombstone).unwrap())).status.success()
        };
        assert_eq!(
            as_user(&format!("topic erase-key t o-{} -y", u8::from(erases))),
            erases,
            "{user}"
        );
        assert_eq!(as_user("produce t -k : -Z"), produces, "{user}");
    }
    assert_eq!(live_keys(&subject, "t"), 29);
}

#[test]
fn consume_finds_an_exact_key_in_all_partitions() {
    let subject = Subject::open(&[]);
    run(&subject, "topic create t -p 3");
    let others = "o-420:x\no-4:x\n".repeat(20);
    write(&subject, "t -k : -p 0", format!("o-42:a\n{others}o-42:b\n{others}o-42:c\n{others}"));
    write(&subject, "t -k : -p 2", format!("{others}o-42:d\n"));
    write(&subject, "t -p 1", "o-42\n");
    for (flags, values) in [
        ("--key o-42 -e", "a b c d"),
        ("--key by00Mg== --key-encoding base64 -e", "a b c d"),
        ("--key o-42 --last 2 -e", "b c d"),
        ("--key o-42 -p 0 -n 2", "a b"),
        ("--key o-42 -p 0 --offset 1 -e --read-committed", "b c"),
        ("--key o-42 --from 1h -e", "a b c d"),
        ("--key o-42 --until 1h", ""),
        ("--key o- -e", ""),
    ] {
        assert_eq!(
            sorted(&run(&subject, &format!("consume t {flags}"))).join(" "),
            values,
            "{flags}"
        );
    }
}

#[cfg(feature = "schema-registry")]
#[test]
fn a_key_with_a_schema_is_found_and_erased_in_each_encoding() {
    let registry = crate::commands::schema::Registry::start(Subject::open, &[]);
    let subject = &registry.subject;
    compacted(subject, "t", 1);
    let produce = |flags: &str, input: &str| {
        printed(registry.feed(&format!("produce t {flags}"), input));
    };
    for (index, kind) in ["int", "long"].into_iter().enumerate() {
        let schema =
            json!({ "type": "record", "name": "K", "fields": [{ "name": "id", "type": kind }] });
        subject.file("key.avsc", schema.to_string().as_bytes());
        registry.run("schema create t-key key.avsc");
        produce("-k = --key-schema t-key", &format!("{{\"id\":42}}=v{index}\n{{\"id\":43}}=x\n"));
    }
    let header = json!({ "key": "__key_schema_id", "value": "\0\0\0\0\u{1}" });
    produce("--input json", &json!({ "key": "T", "value": "v2", "headers": [header] }).to_string());
    registry.run("topic alter t --config confluent.key.schema.validation=true");
    assert_eq!(registry.run(r#"consume t --key {"id":42} --decode -e"#), "v0\nv1\nv2\n");
    assert_eq!(registry.run(r#"consume t --key {"id":42} --decode -e --last 2"#), "v1\nv2\n");
    let erase = r#"topic erase-key t {"id":42} -y"#;
    assert!(refusal(registry.feed(erase, "")).1.contains("--decode"));
    assert!(registry.run(&format!("{erase} --decode")).contains("3 tombstone(s) written"));
    assert_eq!(live_keys(subject, "t"), 2);

    registry.run("topic alter t --config confluent.key.schema.validation=false");
    produce("--input json", &json!({ "key": "\0\0\0\0\u{9}T", "value": "v" }).to_string());
    let (code, said) = refusal(registry.feed(&format!("{erase} --decode"), ""));
    assert!(code == 1 && said.contains("1 key(s) could not be decoded"), "{said}");
}
