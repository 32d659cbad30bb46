//! The schema registry: what it stores in `_schemas`, and the names of its API.
//!
//! Its contents are what the API serves. The topic is compacted, so its batches may change.

use serde_json::{json, Value};

use super::setup::Setup;
use super::surface::{fields, Lines};
use crate::support::eventually;
use crate::support::http::{send, Response};

pub const TOPIC: &str = "_schemas";

const IMPORTED_ID: i64 = 50;
/// The highest id. Its schema is deleted permanently, and an import makes the ids skip 1,000.
const ERASED_ID: i64 = IMPORTED_ID + 1001;
const ADDRESS: &str = r#"{"type":"record","name":"Address","fields":[]}"#;
const MONEY: &str = r#"syntax = "proto3"; message Money { int64 cents = 1; }"#;
const PRICE: &str = r#"syntax = "proto3"; import "money.proto"; message P { Money net = 1; }"#;

/// Requests for the data of [`store`], of which some fail. The body is [`ADDRESS`], unless one is
/// given.
const REQUESTS: &str = r#"GET /
GET /contexts
GET /contexts/.staging/subjects
GET /subjects
GET /schemas?deleted=true
GET /schemas/types
GET /schemas/ids/3
GET /schemas/ids/3/schema
GET /schemas/ids/3/subjects
GET /schemas/ids/3/versions
GET /schemas/ids/999
GET /schemas/guids/dfa2b521-e46d-c42c-1d72-c8d269649c4c
GET /subjects/orders/versions
GET /subjects/orders/versions/latest
GET /subjects/orders/versions/1
GET /subjects/orders/versions/1?deleted=true
GET /subjects/orders/versions/2/schema
GET /subjects/address/versions/1/referencedby
GET /subjects/visits/metadata?key=owner&value=web
GET /subjects/unknown/versions
POST /subjects/orders
POST /subjects/address
POST /compatibility/subjects/orders/versions?verbose=true
POST /compatibility/subjects/orders/versions/latest?verbose=true
POST /subjects/orders/versions
POST /subjects/imported/versions
POST /subjects/new/versions
PUT /config {"compatibility":"FULL"}
PUT /config/new {"compatibility":"NONE","normalize":true}
PUT /mode {"mode":"READWRITE"}
PUT /mode/new {"mode":"READWRITE"}
GET /config
GET /config/new
GET /mode
GET /mode/new
DELETE /config
DELETE /config/new
DELETE /mode
DELETE /mode/new
DELETE /subjects/new/versions/1
DELETE /subjects/new?permanent=true
DELETE /subjects/address"#;

pub fn store(setup: &Setup) {
    let register = |subject: &str, body| {
        succeed(setup, &format!("POST /subjects/{subject}/versions"), &body);
    };
    register("address", json!({ "schema": ADDRESS }));
    register("orders", order(""));
    register("orders", order(r#",{"name":"note","type":"string","default":""}"#));
    register("money.proto", json!({ "schemaType": "PROTOBUF", "schema": MONEY }));
    register("prices", price("Money"));
    let metadata = json!({ "properties": { "owner": "web" } });
    let schema = r#"{"type":"object","properties":{"page":{"type":"string"}}}"#;
    register("visits", json!({ "schemaType": "JSON", "schema": schema, "metadata": metadata }));
    register(":.staging:orders", json!({ "schema": r#""long""# }));
    register("retired", json!({ "schema": r#""int""# }));
    let change = |request, body| _ = succeed(setup, request, &body);
    change("PUT /mode/imported", json!({ "mode": "IMPORT" }));
    register("imported", json!({ "schema": r#""bytes""#, "id": IMPORTED_ID, "version": 7 }));
    change("PUT /mode/imported", json!({ "mode": "READONLY" }));
    register("erased", json!({ "schema": r#""float""# }));
    change("PUT /config", json!({ "compatibility": "BACKWARD_TRANSITIVE" }));
    change("PUT /config/orders", json!({ "compatibility": "FULL", "normalize": true }));
    change("DELETE /subjects/orders/versions/1", Value::Null);
    change("DELETE /subjects/retired", Value::Null);
    change("DELETE /subjects/erased", Value::Null);
    change("DELETE /subjects/erased?permanent=true", Value::Null);
}

/// An Avro schema with a reference, and with these further fields.
fn order(more: &str) -> Value {
    let fields = format!(r#"[{{"name":"to","type":"Address"}}{more}]"#);
    json!({
        "schema": format!(r#"{{"type":"record","name":"Order","fields":{fields}}}"#),
        "references": [{ "name": "Address", "subject": "address", "version": 1 }],
    })
}

/// A Protobuf schema with a reference, and with a field of this type.
fn price(kind: &str) -> Value {
    json!({
        "schemaType": "PROTOBUF",
        "schema": PRICE.replace("Money", kind),
        "references": [{ "name": "money.proto", "subject": "money.proto", "version": 1 }],
    })
}

/// Only these fields are compared, because a later release may add others.
pub fn contents(setup: &Setup) -> Vec<String> {
    let read = |path: &str| succeed(setup, &format!("GET {path}"), &Value::Null);
    let mut lines = Vec::new();
    for (state, parameter) in [("live", ""), ("deleted", "&deletedOnly=true")] {
        for it in read(&format!("/schemas?subjectPrefix=:*:{parameter}")).as_array().unwrap() {
            let names =
                ["subject", "version", "id", "guid", "schemaType", "references", "metadata"];
            let values = Value::from_iter(names.map(|name| it[name].clone()));
            lines.push(format!("schema {state} {values} {}", it["schema"]));
        }
    }
    for (path, field) in [
        ("/config", "compatibilityLevel"),
        ("/config/orders", "compatibilityLevel"),
        ("/config/orders", "normalize"),
        ("/mode/imported", "mode"),
        ("/schemas/ids/2", "schema"),
    ] {
        lines.push(format!("registry {path} {field} {}", read(path)[field]));
    }
    lines
}

/// Stored schemas are recognised and parsed, their levels apply, and no id is assigned again.
pub fn go_on(setup: &Setup) {
    let register = "POST /subjects/orders/versions";
    let address = succeed(setup, "POST /subjects/address/versions", &json!({ "schema": ADDRESS }));
    assert_eq!(address["id"], 1);
    let incompatible = order(r#",{"name":"count","type":"int"}"#);
    assert_eq!(call(setup, register, &incompatible).status, 409);
    let compatible = order(r#",{"name":"count","type":"int","default":0}"#);
    let registered = succeed(setup, register, &compatible);
    assert!(registered["id"].as_i64().unwrap() > ERASED_ID, "{registered}");
    assert_eq!(succeed(setup, "GET /subjects/orders/versions", &Value::Null), json!([2, 3]));
    assert_eq!(call(setup, "POST /subjects/prices/versions", &price("int32")).status, 409);
    let changed = json!({ "schemaType": "JSON", "schema": r#"{"type":"string"}"# });
    assert_eq!(call(setup, "POST /subjects/visits/versions", &changed).status, 409);
}

/// The routes with their statuses, error codes and JSON fields. It changes the registry.
pub fn names(setup: &Setup) -> Lines {
    let mut lines = Lines::new();
    for line in REQUESTS.lines() {
        let (request, body) = match line.split_once(" {") {
            Some((request, rest)) => (request, format!("{{{rest}").parse().unwrap()),
            None => (line, json!({ "schema": ADDRESS })),
        };
        let response = call(setup, request, &body);
        let body: Value = response.body.parse().unwrap();
        lines
            .insert(format!("route registry {request} {} {}", response.status, body["error_code"]));
        fields(&body, &format!("field registry {request} "), &mut lines);
    }
    lines
}

fn succeed(setup: &Setup, request: &str, body: &Value) -> Value {
    let response = call(setup, request, body);
    assert_eq!(response.status, 200, "{request}: {}", response.body);
    response.body.parse().unwrap()
}

/// Repeats `METHOD PATH` while `_schemas` is unavailable.
fn call(setup: &Setup, request: &str, body: &Value) -> Response {
    let (method, path) = request.split_once(' ').unwrap();
    let headers = "Host: localhost\r\nContent-Type: application/json\r\n";
    let mut response = None;
    eventually(request, || {
        let sent = send(setup.registry_port, method, path, headers, &body.to_string());
        response.insert(sent).status < 500
    });
    response.unwrap()
}
