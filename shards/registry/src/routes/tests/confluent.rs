//! What clients of Confluent's registry rely on, also for schemas that another registry or an
//! older release has stored.

use md5::{Digest, Md5};

use super::*;

impl Registry {
    /// Appends a record that this release has not written.
    fn inherit(&mut self, subject: &str, version: i32, id: i32, body: Value) {
        let key = Key::Schema(subject.to_owned(), version);
        self.append(key.with(&with(body, json!({ "id": id }))));
    }

    fn post(&mut self, path: &str, body: Value) -> Value {
        self.call(&format!("POST {path}"), body).unwrap()
    }
}

fn primitive(name: &str) -> Value {
    json!({ "schema": json!(name).to_string() })
}

fn contract() -> Value {
    json!({
        "metadata": { "tags": { "a": ["Z", "PII"] }, "properties": { "n": 1 } },
        "ruleSet": { "domainRules": [{ "name": "mask", "type": "CEL", "disabled": true }] },
    })
}

fn referring(name: &str, used: &str, subject: &str) -> Value {
    let references = json!([{ "name": used, "subject": subject, "version": 1 }]);
    with(avro(name, json!([{ "name": "a", "type": used }])), json!({ "references": references }))
}

#[test]
fn a_schema_is_found_with_its_references_inlined() {
    let mut registry = Registry::default();
    registry.register("in", plain("In")).unwrap();
    let stored = registry.post("/subjects/out/versions", referring("Out", "In", "in"));
    let resolved = registry.ask("GET /schemas/ids/2?format=resolved").unwrap();
    let inlined = json!({ "schema": resolved["schema"] });
    assert_eq!(registry.post("/subjects/out?format=resolved", inlined.clone()), resolved);
    assert_eq!(registry.post("/subjects/out/versions", inlined.clone()), stored);
    assert_eq!(registry.register("other", inlined), Ok(3));
}

#[test]
fn stored_spellings_of_one_schema_keep_their_ids() {
    let mut registry = Registry::default();
    let outdated = json!({ "chronikFingerprint": "AAAAAAAAAAAAAAAAAAAAAA==" });
    registry.inherit("a", 1, 1, with(primitive("int"), outdated.clone()));
    let longer = json!({ "schema": r#"{ "type": "int" }"# });
    assert_eq!(registry.register("b", longer.clone()), Ok(1));
    registry.inherit("a", 2, 2, with(longer.clone(), outdated));
    for (body, id) in [(primitive("int"), 1), (longer, 2)] {
        assert_eq!(registry.register("a", body.clone()), Ok(id));
        assert_eq!(registry.register(&format!("new{id}"), body), Ok(id));
    }
}

#[test]
fn protobuf_of_an_older_release_keeps_its_message_indexes() {
    let mut registry = Registry::default();
    let text = "syntax = 'proto3'; message A { map<int32, int32> m = 1; \
                message B { int32 b = 1; } message C { int32 c = 1; } }";
    let body = json!({ "schemaType": "PROTOBUF", "schema": text });
    registry.inherit("old", 1, 1, with(body.clone(), json!({ "chronikFingerprint": "" })));
    assert_eq!(registry.register("old", body.clone()), Ok(1));
    assert_eq!(registry.register("new", body), Ok(1002));
    registry.ask("DELETE /subjects/old/versions/1").unwrap();
    let mut decoder = crate::Decoder::new(registry.compacted(), Visible::default());
    for (id, expected) in [(1, r#"{"b":7}"#), (1002, r#"{"c":7}"#)] {
        // The indexes [0, 1], and 7 in the first field.
        let record = [&[0][..], &i32::to_be_bytes(id), &[4, 0, 2, 8, 7]].concat();
        assert_eq!(decoder.decode("", &record, None).unwrap().json.unwrap(), expected);
    }
}

#[test]
fn protobuf_shares_no_id_with_text_that_java_counts_differently() {
    let mut registry = Registry::default();
    let text = "syntax = 'proto3'; message A { map<int32, int32> m = 1; message B {} }";
    let body = json!({ "schemaType": "PROTOBUF", "schema": text });
    registry.inherit("old", 1, 1, with(body.clone(), json!({ "chronikFingerprint": "" })));
    let serialized = registry.ask("GET /schemas/ids/1?format=serialized").unwrap();
    let descriptor = with(body.clone(), json!({ "schema": serialized["schema"] }));
    assert_eq!(registry.register("text", body), Ok(1002));
    let normalized = registry.post("/subjects/text/versions?normalize=true", descriptor.clone());
    assert_eq!(normalized["id"], 1003);
    assert_eq!(registry.register("new", descriptor.clone()), Ok(1003));
    assert_eq!(registry.register("old", descriptor.clone()), Ok(1));
    assert_eq!(registry.register("old", with(descriptor, json!({ "version": -1 }))), Ok(1004));

    let exported = registry.ask("GET /subjects/old/versions/1").unwrap();
    let mut other = Registry::default();
    other.call("PUT /mode", json!({ "mode": "IMPORT" })).unwrap();
    assert_eq!(other.post("/subjects/old/versions", exported.clone())["guid"], exported["guid"]);
}

#[test]
fn a_future_reference_and_an_unreadable_contract_are_refused() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("a", primitive("int")), Ok(1));
    let references = [1, 2].map(|it| json!({ "name": "A", "subject": "a", "version": it }));
    for wrong in [
        json!({ "references": references }),
        json!({ "ruleSet": [] }),
        json!({ "ruleSet": { "domainRules": [{ "kind": "condition" }] } }),
    ] {
        assert_eq!(registry.register("b", with(primitive("long"), wrong)), Err(42201));
    }
}

#[test]
fn a_stored_schema_need_not_parse() {
    let mut registry = Registry::default();
    let body =
        json!({ "schemaType": "PROTOBUF", "schema": "message A { optional Missing a = 1; }" });
    assert_eq!(registry.register("a", body.clone()), Err(42201));
    registry.call("PUT /mode/a", json!({ "mode": "IMPORT" })).unwrap();
    assert_eq!(registry.register("a", with(body.clone(), json!({ "id": 7 }))), Ok(7));
    registry.ask("DELETE /mode/a").unwrap();
    for path in ["/subjects/a", "/subjects/a/versions", "/subjects/b/versions?normalize=true"] {
        assert_eq!(registry.post(path, body.clone())["id"], 7);
    }
    let served = registry.ask("GET /schemas/ids/7?format=serialized").unwrap();
    assert_eq!(served["schema"], body["schema"]);
    assert_eq!(registry.post("/compatibility/subjects/a/versions", body)["is_compatible"], true);
}

#[test]
fn a_schema_with_a_contract_is_served_by_the_guids_of_confluent_and_of_older_releases() {
    // Computed with the classes of Confluent's Java client 8.1.5.
    let confluent = "20268a50-7b28-caa8-6525-c49024dec915";
    let body = with(primitive("int"), contract());
    let md5 = Md5::digest(format!("\"int\"{}{}", body["metadata"], body["ruleSet"]));
    let older = uuid::Uuid::from_bytes(md5.into()).to_string();
    assert_eq!(Registry::default().post("/subjects/a/versions", body.clone())["guid"], confluent);
    for (md5, own) in [(None, confluent), (Some(data_encoding::BASE64.encode(&md5)), &older)] {
        let mut registry = Registry::default();
        registry.inherit("a", 1, 1, with(body.clone(), json!({ "md5": md5 })));
        registry.ask("DELETE /subjects/a/versions/1").unwrap();
        for guid in [confluent, &older] {
            assert_eq!(registry.ask(&format!("GET /schemas/guids/{guid}")).unwrap()["guid"], own);
        }
        assert_eq!(registry.post("/subjects/b/versions", body.clone())["guid"], own);
        let ids = registry.ask(&format!("GET /schemas/guids/{own}/ids"));
        assert_eq!(ids, Ok(json!([{ "context": ".", "id": 1 }])));
    }
}

#[test]
fn a_new_version_inherits_what_its_request_omits() {
    let mut registry = Registry::default();
    let mut register = |body| registry.post("/subjects/a/versions", body);
    register(with(primitive("int"), contract()));
    let second = register(primitive("long"));
    assert_eq!(with(second.clone(), contract()), second);
    let respelled = json!({ "tags": { "a": ["PII", "Z"] }, "properties": { "n": "1" } });
    assert_eq!(register(with(primitive("long"), json!({ "metadata": respelled }))), second);
    let third = register(json!({ "ruleSet": {} }));
    assert_eq!([&third["version"], &third["ruleSet"]], [&json!(3), &json!({})]);
    assert_eq!([&third["schema"], &third["metadata"]], [&second["schema"], &second["metadata"]]);
    assert_eq!(register(primitive("long")), third);
}

#[test]
fn version_minus_one_makes_an_earlier_schema_the_latest() {
    let mut registry = Registry::default();
    let mut register = |body| registry.post("/subjects/a/versions", body);
    register(primitive("string"));
    register(primitive("bytes"));
    for (name, number) in [("string", 3), ("string", 3), ("bytes", 4)] {
        let latest = register(with(primitive(name), json!({ "version": -1 })));
        assert_eq!([&latest["version"], &latest["id"]], [number, number]);
        assert_eq!(latest["metadata"]["properties"]["confluent:version"], number.to_string());
    }
    assert_eq!(register(primitive("string"))["version"], 1);
    registry.ask("DELETE /subjects/a/versions/2").unwrap();
    let listed = registry.ask("GET /subjects/a/versions?deletedAsNegative=true");
    assert_eq!(listed, Ok(json!([1, -2, 3, 4])));
}

#[test]
fn a_valid_schema_is_compatible_with_a_new_subject() {
    let mut registry = Registry::default();
    let mut check = |rest: &str, name| {
        let line = format!("POST /compatibility/subjects/a/versions/{rest}");
        registry.call(&line, primitive(name)).map(|it| it["is_compatible"] == true)
    };
    assert_eq!(check("latest", "int"), Ok(true));
    assert_eq!(check("1", "int"), Err(40402));
    assert_eq!(check("latest", "Missing"), Err(42201));
    assert_eq!(check("latest?verbose=true", "Missing"), Ok(false));
}

#[test]
fn a_reference_makes_only_its_version_readable() {
    let mut registry = Registry::default();
    registry.inherit("secret-in", 1, 1, plain("In"));
    registry.inherit("secret-in", 2, 2, plain("Later"));
    registry.inherit("secret-mid", 1, 3, referring("Mid", "In", "secret-in"));
    assert_eq!(registry.ask("GET /subjects/secret-in/versions/1"), Err(40301));
    let outer = referring("Out", "Mid", "secret-mid");
    registry.inherit("open", 1, 4, outer.clone());
    assert_eq!(registry.ask("GET /subjects/secret-in/versions/1").unwrap()["id"], 1);
    assert_eq!(registry.post("/subjects/open", outer)["id"], 4);
    for version in ["2", "3", "latest", "2/schema"] {
        assert_eq!(
            registry.ask(&format!("GET /subjects/secret-in/versions/{version}")),
            Err(40301)
        );
    }
}

#[test]
fn a_subject_without_a_context_leads_to_the_context_that_has_it() {
    let mut registry = Registry::default();
    registry.inherit("unrelated", 1, 2, plain("Unrelated"));
    registry.inherit(":.x:in", 1, 1, plain("In"));
    registry.inherit(":.x:out", 1, 2, referring("Out", "In", "in"));
    let found = registry.ask("GET /schemas/ids/2?subject=out&referenceFormat=qualified").unwrap();
    assert_eq!(found["references"][0]["subject"], ":.x:in");
    assert_eq!(registry.ask("GET /subjects/in/versions/1").unwrap()["subject"], ":.x:in");
    assert_eq!(registry.post("/subjects/in", plain("In"))["subject"], ":.x:in");
    assert_eq!(registry.ask("GET /subjects/:.y:in/versions/1"), Err(40401));
}
