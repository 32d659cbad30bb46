//! The console's JSON interface, as a script uses it. `tests/console` has the tests in a browser.

pub mod access;
mod claims;
mod cluster;
mod connections;
mod diagnosis;
mod exposure;
mod groups;
pub mod lags;
mod record_forms;
mod record_pages;
mod records;
mod rules;
#[cfg(feature = "schema-registry")]
mod schemas;
mod transactions;

use std::process::Command;

use serde_json::{json, Value};

use crate::support::http::{get, request_with, send, Response};
use crate::support::{output, Broker};

/// A port, and the headers that say who calls.
#[derive(Clone)]
pub struct Api(pub u16, pub String);

impl Api {
    fn at(port: u16) -> Api {
        Api(port, String::new())
    }

    /// `line` is a method and a path. A null body is left out.
    fn raw(&self, line: &str, body: Value) -> Response {
        let (method, path) = line.split_once(' ').unwrap();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = format!("Host: localhost:{}\r\n{}", self.0, self.1);
        send(self.0, method, &format!("/api/v1{path}"), &headers, &body)
    }

    pub fn status(&self, line: &str) -> u16 {
        self.raw(line, Value::Null).status
    }

    #[track_caller]
    pub fn expect(&self, status: u16, line: &str, body: Value) -> Value {
        let response = self.raw(line, body);
        assert_eq!(response.status, status, "{line}: {}", response.body);
        serde_json::from_str(&response.body).unwrap_or_default()
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.expect(200, &format!("GET {path}"), Value::Null)
    }

    /// The response, which may be an error while the cluster changes.
    pub fn peek(&self, path: &str) -> Value {
        self.raw(&format!("GET {path}"), Value::Null).body.parse().unwrap()
    }

    fn create(&self, name: &str, partitions: usize) {
        self.expect(201, "POST /topics", json!({ "name": name, "partitions": partitions }));
    }

    #[track_caller]
    fn write(&self, topic: &str, records: Value) -> Value {
        self.expect(200, &format!("POST /topics/{topic}/records"), json!({ "records": records }))
    }

    /// The values of all pages.
    fn read_all(&self, topic: &str, from: &str, query: &str) -> Vec<Value> {
        let (mut all, mut from) = (Vec::new(), from.to_owned());
        for _ in 0..1000 {
            let page = self.get(&format!("/topics/{topic}/records?{from}&{query}"));
            all.extend(column(&page["records"], "/value/data"));
            if page["remaining"] == 0 {
                return all;
            }
            from = format!("cursor={}", page["cursor"].as_str().unwrap());
        }
        panic!("the cursor stays at {from}");
    }
}

/// A cursor without its last pair, which stands for the topic.
fn offsets_of(cursor: &Value) -> &str {
    cursor.as_str().unwrap().rsplit_once(',').unwrap().0
}

fn column(list: &Value, pointer: &str) -> Vec<Value> {
    let items = list.as_array().into_iter().flatten();
    items.map(|it| it.pointer(pointer).cloned().unwrap_or_default()).collect()
}

#[test]
fn the_start_screen_names_the_console_and_a_setting_switches_it_off() {
    let mut broker = Broker::start();
    broker.wait_for_line(&format!("console     http://localhost:{}/", broker.port()));
    let page = get(broker.port(), "/");
    assert!(page.head.contains("content-security-policy: default-src 'none';"), "{}", page.head);
    assert_eq!(get(broker.port(), "/console/topics/orders").body, page.body);
    let tag = page.head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    assert_eq!(
        request_with(broker.port(), "GET", "/", &format!("If-None-Match: {tag}\r\n")).status,
        304
    );
    broker.kill();
    broker.restart_with(&["--console", "false"]);
    broker.wait_for_line("console     off");
    let statuses = ["/", "/api/v1/topics", "/metrics"].map(|path| get(broker.port(), path).status);
    assert_eq!(statuses, [404, 404, 200]);
}

#[test]
fn the_commands_of_the_manual_work() {
    let broker = Broker::start();
    let (_, block) = include_str!("../../../docs/console.md").split_once("```sh\n").unwrap();
    let script = block.split("```").next().unwrap().replace("localhost:9092", &broker.address());
    let script = script.replace("curl ", "curl --noproxy '*' -fsS ").replace("=5000", "=5");
    let done = output(Command::new("sh").args(["-ec", &script]));
    let printed = String::from_utf8_lossy(&done.stdout);
    assert!(done.status.success() && printed.contains(r#""cursor":"0:0,1:1,-1:-"#), "{done:?}");
}

#[test]
fn topics_are_paged_and_changed_and_only_the_meant_one_is_deleted() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    [("a", 1), ("b", 3), ("c", 2)].into_iter().for_each(|(name, count)| api.create(name, count));
    let page = api.get("/topics?sort=partitions&per_page=2&page=2");
    assert_eq!((column(&page["items"], "/name"), &page["total"]), (vec![json!("a")], &json!(3)));
    let retention = || {
        let settings = api.get("/topics/b")["settings"].as_array().unwrap().clone();
        let found = settings.into_iter().find(|it| it["name"] == "retention.ms").unwrap();
        ["value", "source", "default"].map(|name| found[name].clone())
    };
    let change = |count| json!({ "partitions": count, "settings": { "retention.ms": "5000" } });
    let before = retention();
    api.expect(400, "PATCH /topics/b", change(2));
    assert_eq!(retention(), before);
    api.expect(204, "PATCH /topics/b", change(4));
    assert_eq!(retention(), ["5000", "topic", "604800000"]);

    let deletion =
        format!("DELETE /topics/b?confirm=b&id={}", api.get("/topics/b")["id"].as_str().unwrap());
    assert_eq!(
        ["DELETE /topics/b", "DELETE /topics/b?confirm=a"].map(|it| api.status(it)),
        [400; 2]
    );
    assert_eq!(api.status(&deletion), 204);
    api.create("b", 1);
    assert_eq!(api.status(&deletion), 409);
    assert_eq!(api.get("/topics")["total"], 3);
}

#[test]
fn a_mistake_is_explained_and_changes_nothing() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let with = |bad| json!({ "records": [{ "value": "good" }, bad] });
    let write = "POST /topics/t/records";
    for (status, line, body, advice) in [
        (400, "GET /topics?limit=5", Value::Null, "takes page, per_page"),
        (400, "GET /topics?per_page=501", Value::Null, "from 1 to 500"),
        (400, "POST /topics", json!({ "name": "__consumer_offsets" }), "creates this topic itself"),
        (
            400,
            "PATCH /topics/__consumer_offsets",
            json!({ "settings": { "cleanup.policy": null } }),
            "needs cleanup.policy=compact",
        ),
        (400, "POST /groups/g/offsets/preview", json!({ "to": "offset" }), "Give a value"),
        (400, "GET /topics/t/records?offset=5", Value::Null, "from=offset"),
        (400, "GET /topics/t/records?cursor=0:1,0:2", Value::Null, "once for each"),
        (400, "GET /topics/t/records?cursor=0:0&partitions=0", Value::Null, "either cursor"),
        (409, "GET /topics/t/records?cursor=0:-1", Value::Null, "Begin again"),
        (
            400,
            "DELETE /topics/__consumer_offsets?confirm=__consumer_offsets",
            Value::Null,
            "all groups",
        ),
        (404, "GET /nothing", Value::Null, "openapi.yaml"),
        (405, "PUT /topics", Value::Null, "GET or POST"),
        (400, "POST /topics", json!({ "name": "u", "partition": 2 }), "expected one of"),
        (400, write, with(json!([0, "k", "v", [], 1])), "expected an object"),
        (400, write, with(json!({ "value": ["hex", "ff"] })), "is a string"),
        (400, write, with(json!({ "value": "v", "headers": [["k", "v"]] })), "expected an object"),
        (400, "PUT /groups/g/offsets", json!({ "offsets": [["t", 0, 0]] }), "expected an object"),
        (400, write, with(json!({ "key": "k" })), "missing field `value`"),
        (400, write, with(json!({ "value": { "a": 1 } })), "is a string"),
        (400, write, with(json!({ "value": { "encoding": "hex", "data": "f" } })), "not hex"),
        (404, write, with(json!({ "value": "v", "partition": 1 })), "partitions 0 to 0"),
        (413, write, with(json!({ "value": "v".repeat(2 << 20) })), "Nothing is written"),
        (413, write, with(json!({ "value": "v".repeat(4 << 20) })), "Send less"),
    ] {
        let error = api.expect(status, line, body);
        assert!(error["message"].as_str().unwrap().contains(advice), "{line}: {error}");
    }
    assert_eq!(offsets_of(&api.get("/topics/t/records")["cursor"]), "0:0");
}
