//! Decoded records and the subjects of the schema registry.

use serde_json::{json, Value};

use super::{column, Api};
use crate::commands::schema::Registry;
use crate::commands::{printed, Subject};
use crate::support::{ports, Broker};

#[test]
fn records_are_decoded_and_searched_and_copies_keep_their_bytes() {
    let registry = Registry::start(Subject::open, &[]);
    let api = Api::at(registry.subject.broker.port());
    registry.run("schema create t-value order.avsc");
    let json = r#"{"id":9007199254740993,"who":"Özdemir"}"#;
    printed(registry.feed("produce t --schema t-value", json));
    printed(registry.feed("produce t --raw", "\0\0\0\0\x09x\nplain\n\0\0\0\0\0\0\0\x07\n"));
    let read =
        |query: &str| api.get(&format!("/topics/t/records?from=oldest&{query}"))["records"].take();
    let expected = [
        json!({ "schema_id": 1, "json": json, "truncated": false, "error": null }),
        json!({ "schema_id": 9, "json": null, "truncated": false, "error": "Schema not found." }),
        Value::Null,
        Value::Null,
    ];
    assert_eq!(column(&read(""), "/value_decoded"), expected);
    let found = read("search=9007199254740993&max_field_bytes=31");
    let cut = json!({ "schema_id": 1, "json": &json[..30], "truncated": true, "error": null });
    assert_eq!(column(&found, "/value_decoded"), [cut]);
    assert_eq!(read("search=9007199254740993&search_in=key"), json!([]));

    api.create("copy", 1);
    api.write("copy", read(""));
    printed(registry.feed("produce copy --input json", json!({ "records": read("") }).to_string()));
    let values = |topic| api.read_all(topic, "from=oldest", "");
    assert_eq!(values("copy"), [values("t"), values("t")].concat());
}

#[test]
fn decoded_bytes_count_towards_the_budget_of_a_scan() {
    let registry = Registry::start(Subject::open, &[]);
    let api = Api::at(registry.subject.broker.port());
    let wide = json!({ "type": "enum", "name": "E", "symbols": ["A".repeat(500)] });
    let schema = json!({ "type": "array", "items": wide }).to_string();
    printed(registry.feed("schema create t-value - --type avro", schema));
    // An array of 1,024 symbols, whose JSON has half a MiB.
    let record = [&b"\0\0\0\0\x01\x80\x10"[..], &[0; 1025], b"\n"].concat();
    printed(registry.feed("produce t --raw", record.repeat(50)));
    let page = api.get("/topics/t/records?search=b");
    assert!((1..=33).contains(&page["scanned_records"].as_u64().unwrap()), "{page}");
}

#[test]
fn subjects_are_listed_and_described_within_the_acls() {
    let port = ports::reserve();
    let mut registry = Registry::start(Subject::secured, &["--admin-port", &port.to_string()]);
    registry.url = registry.url.replace("//", "//admin:a%20password%20of%20the%20test@");
    registry.run("user create alice --password alice-password");
    let api = Api(port, "Authorization: Basic YWxpY2U6YWxpY2UtcGFzc3dvcmQ=\r\n".into());
    for subject in ["a/b%", "other", "secret-value"] {
        registry.run(&format!("schema create {subject} order.avsc"));
    }
    printed(registry.feed(
        "schema create a/b% - --type avro",
        r#"{"type":"record","name":"Order","fields":[]}"#,
    ));
    registry.run("acl create --principal alice --operation describe --topic *");
    registry.run("acl create --principal alice --deny --operation describe --topic secret");
    let item = json!({ "name": "a/b%", "format": "AVRO", "version": 2, "id": 2 });
    assert_eq!(
        api.get("/subjects?per_page=1"),
        json!({ "items": [item], "total": 2, "notes": [] })
    );
    assert_eq!(column(&api.get("/subjects?filter=THE")["items"], "/name"), ["other"]);
    let first = api.get("/subjects/a%2Fb%25?version=1");
    assert_eq!(
        [&first["versions"], &first["compatibility"], &first["id"]],
        [&json!([1, 2]), &json!("BACKWARD"), &json!(1)]
    );
    let statuses = ["secret-value", "none", "other?version=2"]
        .map(|it| api.status(&format!("GET /subjects/{it}")));
    assert_eq!(statuses, [403, 404, 404]);
}

#[test]
fn a_node_without_the_registry_says_so_and_decodes_nothing() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    assert_eq!(api.expect(409, "GET /subjects", Value::Null)["error"], "NO_SCHEMA_REGISTRY");
    api.create("t", 1);
    api.write("t", json!([{ "value": "\0\0\0\0\x01x" }]));
    assert!(api.get("/topics/t/records")["records"][0].get("value_decoded").is_none());
}

#[test]
fn a_write_is_validated_and_only_readers_see_the_reasons_of_violations() {
    let port = ports::reserve();
    let mut registry = Registry::start(Subject::secured, &["--admin-port", &port.to_string()]);
    registry.url = registry.url.replace("//", "//admin:a%20password%20of%20the%20test@");
    registry.run("user create alice --password alice-password");
    registry.run("acl create --principal alice --operation write --topic v");
    registry.run("schema create v-value order.avsc");
    registry.run("topic create v -p 1 --config confluent.value.schema.validation=true");
    let api = Api(port, "Authorization: Basic YWxpY2U6YWxpY2UtcGFzc3dvcmQ=\r\n".into());
    let valid = json!({ "value": "\0\0\0\0\x01\x02\x02a" });
    api.write("v", json!([valid, { "value": null }]));
    let records = json!({ "records": [valid, { "value": "plain" }] });
    let refusal = api.expect(400, "POST /topics/v/records", records);
    let reason =
        "value: there is no schema id. Use a serializer that writes Confluent's wire format.";
    assert_eq!(refusal["message"], format!("Record 2: {reason} Nothing is written."));
    assert_eq!(column(&refusal["results"], "/error"), ["INVALID_RECORD"; 2]);
    let off = json!({ "settings": { "confluent.value.schema.validation": "false" } });
    api.expect(403, "PATCH /topics/v", off);

    let violator = |pointer| column(&api.get("/topics/v/violations")["clients"], pointer);
    assert_eq!([violator("/user"), violator("/invalid_records")], [[json!("alice")], [json!(1)]]);
    assert_eq!(violator("/last_reason"), [Value::Null]);
    let all = api.get("/topics/v/violations");
    assert!(all["records"].as_u64() >= Some(1) && all["unchecked_share"] == 0.0, "{all}");
    registry.run("acl create --principal alice --operation read --topic v");
    assert_eq!(violator("/last_reason"), [reason]);
    assert_eq!(api.get("/topics/v/partitions")["items"][0]["end_offset"], 2);
    assert_eq!(api.status("GET /topics/t/violations"), 403);
}

#[test]
fn json_is_written_with_the_schema_of_a_subject() {
    let registry = Registry::start(Subject::open, &[]);
    let api = Api::at(registry.subject.broker.port());
    let messages =
        "syntax = \"proto3\"; package shop; message A { bool a = 1; } message B { int32 b = 1; }";
    printed(registry.feed("schema create t-shop.B - --type protobuf", messages));
    printed(registry.feed("schema create t-key - --type avro", r#""string""#));
    registry.run(
        "topic create t --config confluent.value.schema.validation=true \
         --config confluent.key.schema.validation=true --config schema.validation.level=contents \
         --config confluent.value.subject.name.strategy=TopicRecordNameStrategy",
    );
    let rules = json!({ "key": { "subject": "t-key" }, "value": { "subject": null } });
    assert_eq!(api.get("/topics/t")["validated"], rules);
    let write = |status, subject: &str, values: [Value; 2]| {
        let records = [r#""o-42""#, r#""o-420""#].into_iter().zip(values);
        let records =
            Value::from_iter(records.map(|(key, value)| json!({ "key": key, "value": value })));
        let line = format!("POST /topics/t/records?key_subject=t-key&value_subject={subject}");
        api.expect(status, &line, json!({ "records": records }))
    };
    let valid = json!(r#"{"b":7}"#);
    write(404, "missing", [valid.clone(), Value::Null]);
    let refused = write(400, "t-shop.B", [valid.clone(), json!(r#"{"a":true}"#)]);
    assert!(refused["message"].to_string().contains("The value of record 2 does not match"));
    write(200, "t-shop.B", [valid.clone(), Value::Null]);
    let values = |query: &str| {
        column(&api.get(&format!("/topics/t/records?{query}"))["records"], "/value_decoded/json")
    };
    assert_eq!(values("from=oldest").len(), 2);
    assert_eq!(values("search=o-42&search_in=exact_key"), [valid]);
    assert_eq!(values("search=%22o-420%22&search_in=exact_key"), [Value::Null]);
}
