//! `group dead-letters`, with letters that the broker has written and with forged ones.

use kafka_protocol::messages::FindCoordinatorRequest;
use net::builder::BatchBuilder;
use net::compress::Codec;
use requests::share::{self, REJECT};
use requests::text;
use serde_json::{json, Value};

use super::{printed, refusal, Subject};
use crate::support::wire::Wire;
use crate::support::{eventually, output};

const REPLAY: &str = "group dead-letters replay workers --topic jobs";
const LIST: &str = "group dead-letters list workers";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn say(subject: &Subject, line: &str) -> String {
    subject.run(&words(line))
}

/// The exit code and the result.
fn ask(subject: &Subject, line: &str) -> (i32, Value) {
    let ended = output(subject.command(&words(line)).args(["--output", "json"]));
    let result = serde_json::from_slice(&ended.stdout)
        .unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&ended.stderr)));
    (ended.status.code().unwrap(), result)
}

fn column(result: &Value, field: &str) -> Value {
    result["letters"].as_array().unwrap().iter().map(|it| it[field].clone()).collect()
}

/// The exit code, and for each letter its origin, the letter that it repeats, or its cause.
fn replay(subject: &Subject, flags: &str) -> (i32, String) {
    let (code, result) = ask(subject, &format!("{REPLAY} {flags}"));
    let outcomes = result["letters"].as_array().unwrap().iter().map(|it| {
        ["from", "repeats", "cause"].iter().find_map(|field| it[field].as_str()).unwrap()
    });
    (code, Vec::from_iter(outcomes).join(" "))
}

fn prepare(subject: &Subject, topic_flags: &str) {
    say(subject, &format!("topic create jobs {topic_flags}"));
    say(
        subject,
        "topic create dlq.jobs --partitions 1 --config errors.deadletterqueue.group.enable=true",
    );
    say(subject, "group config workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs");
}

fn produce(subject: &Subject, topic: &str, records: impl IntoIterator<Item = Value>) {
    let lines = String::from_iter(records.into_iter().map(|it| format!("{it}\n")));
    printed(subject.feed(&["produce", topic, "--input", "json"], lines.as_bytes()));
}

/// A letter of `workers` for partition 0 of `jobs`. `changes` replace the broker's headers.
fn letter(offset: i64, value: Option<&str>, changes: &[(&str, &str)]) -> Value {
    let offset = offset.to_string();
    let usual = [("topic", "jobs"), ("partition", "0"), ("offset", &offset), ("group", "workers")];
    let kept = usual.iter().filter(|it| changes.iter().all(|change| change.0 != it.0));
    let header = |(name, value): &(&str, &str)| json!({ "key": format!("__dlq.errors.{name}"), "value": value });
    json!({ "value": value, "headers": Vec::from_iter(kept.chain(changes).map(header)) })
}

/// The partition, key, value and headers of each record of `jobs`, partition by partition.
fn records(subject: &Subject) -> Vec<Value> {
    let lines = say(subject, "consume jobs --from-beginning -e --output json");
    let mut all = Vec::from_iter(lines.lines().map(|it| it.parse::<Value>().unwrap()));
    all.sort_by_key(|it| it["partition"].as_i64());
    for record in &mut all {
        record.as_object_mut().unwrap().retain(|it, _| it != "offset" && !it.contains("time"));
    }
    all
}

fn values(subject: &Subject) -> String {
    say(subject, "consume jobs --from-beginning -e").trim().replace('\n', " ")
}

/// Rejects the records of these partitions, until the dead-letter topic has this many letters.
fn reject(subject: &Subject, partitions: &[i32], letters: usize) {
    let mut wire = Wire::connect(subject.broker.port());
    let find = FindCoordinatorRequest::default().with_key(text("workers"));
    eventually("there is a coordinator", || wire.request(2, &find).error_code == 0);
    let join = share::heartbeat("workers", "a", 0, "jobs");
    eventually("the worker joins", || wire.request(1, &join).error_code == 0);
    let topic = wire.request(12, &requests::metadata(&["jobs"])).topics[0].topic_id;
    let (mut epoch, mut held) = (0, Vec::from_iter(partitions.iter().map(|it| (*it, vec![]))));
    eventually("the letters are written", || {
        let verdicts = Vec::from_iter(held.iter().map(|(number, it)| (*number, &it[..])));
        let response = wire.request(1, &share::fetch(("workers", "a", epoch), topic, &verdicts));
        epoch += 1;
        held = Vec::from_iter(response.responses.iter().flat_map(|it| &it.partitions).map(|it| {
            let offsets =
                it.acquired_records.iter().flat_map(|it| it.first_offset..=it.last_offset);
            (it.partition_index, Vec::from_iter(offsets.map(|offset| (offset, REJECT))))
        }));
        ask(subject, LIST).1["letters"].as_array().unwrap().len() == letters
    });
}

#[test]
fn records_return_to_their_partitions_from_the_source_and_from_the_copy() {
    let subject = Subject::open(&[]);
    prepare(&subject, "--partitions 3");
    say(&subject, "group config workers errors.deadletterqueue.copy.record.enable=true");
    let headers = json!([
        { "key": "trace", "value": "1" },
        { "key": "trace", "value": null },
        { "key": "__dlq.errors.topic", "value": "earlier" },
        { "key": "__dlq.errors.omitted", "value": "earlier" },
    ]);
    let originals = [
        json!({ "partition": 0, "key": "a\u{1b}", "value": "\0\0\0\0\u{7}x", "headers": headers }),
        json!({ "partition": 1, "key": "a\u{1b}", "value": null }),
        json!({ "partition": 2, "key": null, "value": "" }),
    ];
    produce(&subject, "jobs", originals);
    let before = records(&subject);
    reject(&subject, &[0, 1, 2], 3);
    let listed = ask(&subject, &format!("{LIST} --reason rejected --from 1h")).1;
    assert_eq!(column(&listed, "copy"), json!(["whole", "whole", "whole"]));
    assert_eq!(column(&listed, "delivery_count"), json!([1, 1, 1]));
    assert!(say(&subject, LIST).contains("a\\u{1b}"));
    for flags in ["--reason exhausted", "--until 1h", "--topic other"] {
        assert_eq!(ask(&subject, &format!("{LIST} {flags}")).1["letters"], json!([]));
    }

    assert_eq!(replay(&subject, "--all --dry-run"), (0, "source source source".into()));
    assert_eq!(records(&subject), before);
    let ended = output(&mut subject.command(&words(&format!("{REPLAY} --all"))));
    assert!(String::from_utf8_lossy(&ended.stderr).contains("other groups"));
    assert!(printed(ended).ends_with("3 letters replayed to jobs, 0 repeated, 0 skipped\n"));
    assert_eq!(records(&subject), Vec::from_iter(before.iter().flat_map(|it| [it, it]).cloned()));
    say(&subject, "topic trim jobs --before-offset 2 --yes");
    assert_eq!(replay(&subject, "--all"), (0, "copy copy copy".into()));
    assert_eq!(records(&subject), before);
}

#[test]
fn letters_without_a_copy_need_their_record_in_the_same_topic() {
    let subject = Subject::open(&[]);
    prepare(&subject, "--partitions 1");
    printed(subject.feed(&["produce", "jobs"], b"a\nb\nc\n"));
    reject(&subject, &[0], 3);
    say(&subject, "topic trim jobs --before-offset 1 --yes");
    assert_eq!(replay(&subject, "--all"), (1, "gone source source".into()));
    assert_eq!(values(&subject), "b c b c");

    say(&subject, "topic delete jobs --yes");
    assert_eq!(subject.refused(&words(&format!("{REPLAY} --all"))).0, 1);
    say(&subject, "topic create jobs --partitions 1");
    printed(subject.feed(&["produce", "jobs"], b"x\ny\n"));
    assert_eq!(replay(&subject, "--all"), (1, "newer newer mismatch".into()));
    assert_eq!(replay(&subject, "--letters 0:1 --force"), (0, "source".into()));
    assert_eq!(values(&subject), "x y y");
}

#[test]
fn forged_shortened_and_repeated_letters_are_reported() {
    let subject = Subject::open(&[]);
    prepare(&subject, "--partitions 1");
    printed(subject.feed(&["produce", "jobs"], b"a\nb\nc\n"));
    say(&subject, "topic trim jobs --before-offset 1 --yes");
    let letters = [
        letter(1, Some("forged"), &[]),
        letter(1, Some("b"), &[]),
        letter(1, None, &[]),
        letter(2, None, &[("omitted", "too large")]),
        letter(0, Some("part"), &[("omitted", "no headers")]),
        letter(3, Some("beyond"), &[]),
        letter(1, Some("b"), &[("partition", "9")]),
        letter(1, Some("b"), &[("topic", "payments")]),
        letter(1, Some("b"), &[("group", "others")]),
        letter(-1, Some("b"), &[]),
        json!({ "value": "no letter" }),
    ];
    produce(&subject, "dlq.jobs", letters);
    let expected = "mismatch source 0:1 source gone mismatch no_partition";
    assert_eq!(replay(&subject, "--all"), (1, expected.into()));
    assert_eq!(values(&subject), "b c b c");

    let (code, result) = ask(&subject, &format!("{REPLAY} --letters 0:7,0:8,0:9-,0:99"));
    assert_eq!((code, &result["not_found"]), (1, &json!(["0:7", "0:8", "0:99"])));
    assert_eq!([&result["other_topics"], &result["malformed"], &result["replayed"]], [1, 2, 0]);
    assert_eq!(replay(&subject, "--letters 0:4,0:0 --force"), (1, "copy gone".into()));
    for flags in ["--dry-run", "--all --new", "--letters 7", "--letters 0:3-2", "--new --from 1h"] {
        assert_eq!(subject.refused(&words(&format!("{REPLAY} {flags}"))).0, 2, "{flags}");
    }
    assert_eq!(values(&subject), "b c b c forged");
}

#[test]
fn new_letters_are_replayed_once() {
    let subject = Subject::open(&[]);
    prepare(&subject, "--partitions 1");
    printed(subject.feed(&["produce", "jobs"], b"a\nb\n"));
    produce(&subject, "dlq.jobs", [letter(0, Some("a"), &[])]);
    assert_eq!(replay(&subject, "--new --dry-run"), (0, "source".into()));
    assert_eq!(replay(&subject, "--new"), (0, "source".into()));
    assert_eq!(replay(&subject, "--new"), (0, "".into()));
    produce(&subject, "dlq.jobs", [letter(0, Some("a"), &[]), letter(1, Some("b"), &[])]);
    let listed = ask(&subject, &format!("{LIST} --topic jobs --new")).1;
    assert_eq!(column(&listed, "repeats"), json!(["0:0", null]));
    assert_eq!(replay(&subject, "--new"), (0, "0:0 source".into()));
    assert_eq!(values(&subject), "a b a b");
}

#[test]
fn records_of_aborted_and_open_transactions_stay_out() {
    let subject = Subject::open(&[]);
    prepare(&subject, "--partitions 1");
    let mut wire = Wire::connect(subject.broker.port());
    let find = FindCoordinatorRequest::default().with_key(text("t")).with_key_type(1);
    eventually("there is a coordinator", || wire.request(2, &find).error_code == 0);
    let mut producer = Default::default();
    eventually("the producer has an id", || {
        producer = wire.request(2, &requests::init_producer(Some("t"), 60_000));
        producer.error_code == 0
    });
    let owner = ("t", producer.producer_id, producer.producer_epoch);
    for (sequence, commits) in [(0, Some(false)), (1, Some(true)), (2, None)] {
        eventually("the transaction begins", || {
            let added = wire.request(3, &requests::add_partitions(owner, "jobs", &[0]));
            added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code == 0
        });
        let batch = BatchBuilder::new().producer(owner.1 .0, owner.2, sequence).transactional();
        let batch = batch.record(1, None, Some(b"v")).build().unwrap().bytes;
        let request = requests::produce("jobs", 0, batch, 5000);
        let response = wire.request(9, &request.with_transactional_id(Some(text("t"))));
        assert_eq!(requests::produced(&response).0, 0);
        if let Some(commits) = commits {
            assert_eq!(wire.request(3, &requests::end_transaction(owner, commits)).error_code, 0);
        }
    }
    produce(&subject, "dlq.jobs", [0, 1, 2, 4].map(|offset| letter(offset, Some("v"), &[])));
    assert_eq!(replay(&subject, "--all"), (1, "aborted mismatch source open_transaction".into()));
    assert_eq!(replay(&subject, "--new"), (1, "aborted mismatch source".into()));
    assert!(subject.refused(&words(&format!("{REPLAY} --new"))).1.contains("letter 0:3 cannot"));
    assert_eq!(replay(&subject, "--new --force --dry-run"), (1, "open_transaction".into()));
    assert_eq!(wire.request(3, &requests::end_transaction(owner, true)).error_code, 0);
    eventually("the transaction has ended", || {
        say(&subject, "consume jobs -p 0 --offset 4 -e --read-committed").starts_with('v')
    });
    assert_eq!(replay(&subject, "--new"), (0, "source".into()));
}

#[test]
fn an_unreadable_batch_holds_up_no_other_and_a_large_one_is_read() {
    let subject = Subject::open(&["--validate-compressed-batches", "false"]);
    prepare(&subject, "--partitions 1");
    let batch = |values: &[&[u8]]| {
        let builder = BatchBuilder::new().codec(Codec::Zstd);
        values.iter().fold(builder, |it, value| it.record(1, None, Some(value))).build().unwrap()
    };
    let mut corrupt = batch(&[b"b"]).bytes.to_vec();
    corrupt[net::batch::HEADER_BYTES] ^= 1;
    let crc = crc32c::crc32c(&corrupt[21..]);
    corrupt[17..21].copy_from_slice(&crc.to_be_bytes());
    let mut wire = Wire::connect(subject.broker.port());
    for bytes in [batch(&[b"a"]).bytes, corrupt.into(), batch(&[b"c", &vec![0; 33 << 20]]).bytes] {
        let request = requests::produce("jobs", 0, bytes, 5000);
        assert_eq!(requests::produced(&wire.request(9, &request)).0, 0);
    }
    let letters = [letter(0, None, &[]), letter(1, Some("b"), &[]), letter(2, None, &[])];
    produce(&subject, "dlq.jobs", letters);
    assert_eq!(replay(&subject, "--new"), (1, "source unreadable source".into()));
    assert_eq!(replay(&subject, "--new"), (0, "".into()));
    assert_eq!(replay(&subject, "--letters 0:1 --force"), (0, "copy".into()));
    assert_eq!(say(&subject, "consume jobs -p 0 --offset 4 -e"), "a\nc\nb\n");
}

#[test]
fn a_refused_record_holds_up_no_other_and_a_large_one_is_compressed() {
    let subject = Subject::open(&[]);
    prepare(&subject, "--partitions 1");
    let noise = Vec::from_iter((1..999_u32).flat_map(|it| it.wrapping_pow(9).to_le_bytes()));
    let mut batch = BatchBuilder::new().codec(Codec::Gzip);
    for offset in 0..1200 {
        let value = match offset {
            7 => &noise[..],
            8 => &[b'x'; 50_000],
            _ => b"small",
        };
        batch.push(1, None, Some(value), &[]);
    }
    let request = requests::produce("jobs", 0, batch.build().unwrap().bytes, 5000);
    assert_eq!(requests::produced(&Wire::connect(subject.broker.port()).request(9, &request)).0, 0);
    say(&subject, "topic alter jobs --set max.message.bytes=2000");
    produce(&subject, "dlq.jobs", (0..1200).map(|offset| letter(offset, None, &[])));
    let (code, result) = ask(&subject, &format!("{REPLAY} --all"));
    assert_eq!((code, &result["letters"][7]["cause"]), (1, &json!("refused")));
    assert_eq!([&result["replayed"], &result["skipped"]], [1199, 1]);
    assert_eq!(records(&subject).len(), 2399);
}

#[test]
fn a_compacted_topic_needs_consent_and_the_documented_rights_suffice() {
    let subject = Subject::secured(&[]);
    prepare(&subject, "--partitions 1 --config cleanup.policy=compact");
    printed(subject.feed(&["produce", "jobs", "-k", ":"], b"k:old\nk:new\n"));
    produce(&subject, "dlq.jobs", [letter(0, None, &[])]);
    say(&subject, "user create clerk --password secret");
    let properties = subject.properties_of("clerk", "secret");
    let as_clerk = |line: &str| {
        output(subject.command(&words(line)).env("CHRONIK_COMMAND_CONFIG", &properties))
    };
    let allow = |what| say(&subject, &format!("acl create --principal clerk --operation {what}"));
    allow("describe-configs --group workers");
    allow("read --topic dlq.jobs");
    assert!(printed(as_clerk(LIST)).contains("0:0"));

    let line = format!("{REPLAY} --new --yes");
    for right in [
        "read --operation describe-configs --topic jobs",
        "read --group workers.replay.jobs",
        "write --topic jobs",
    ] {
        assert!(refusal(as_clerk(&line)).1.contains("AUTHORIZATION_FAILED"), "{right}");
        allow(right);
    }
    let (code, errors) = refusal(as_clerk(&format!("{REPLAY} --new")));
    assert!(code == 1 && errors.contains("compacted") && errors.contains("--yes"), "{errors}");
    assert_eq!(values(&subject), "old new");
    printed(as_clerk(&line));
    assert_eq!(values(&subject), "old new old");
}
