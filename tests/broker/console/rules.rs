//! The console and the command line read the same input in the same way, and give the same results.

use std::io::Write as _;
use std::process::Stdio;

use serde_json::{json, Value};

use super::{column, Api};
use crate::support::http::get;
use crate::support::{chronik, eventually, output, Broker};

/// Standard output and standard error of a command that must succeed.
fn command(broker: &Broker, line: &str) -> String {
    let done = output(chronik().args(line.split(' ')).args(["-b", &broker.address()]));
    assert!(done.status.success(), "{line}: {done:?}");
    String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned()
}

/// Topic `t` has six records of two days ago, and then four new ones.
fn filled() -> (Broker, Api) {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let old_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 - 2 * 86_400_000;
    api.write("t", vec![json!({ "value": "old", "timestamp_ms": old_ms }); 6].into());
    api.write("t", vec![json!({ "value": "new" }); 4].into());
    (broker, api)
}

#[test]
fn a_change_that_deletes_records_says_how_many() {
    let (broker, api) = filled();
    let preview = |name: &str, value: Value| {
        api.expect(200, "POST /topics/t/preview", json!({ "settings": { name: value } }))
    };
    assert_eq!(
        preview("retention.ms", json!("3d")),
        json!({ "settings": { "retention.ms": "259200000" }, "deletes": null })
    );
    for (name, value, text) in [
        ("retention.ms", "1d", "about 6 records"),
        ("retention.ms", "0", "about 10 records"),
        ("retention.bytes", "1", "about 10 records"),
        ("cleanup.policy", "compact", "up to 9 records"),
    ] {
        assert_eq!(preview(name, json!(value))["deletes"]["text"], text, "{name}={value}");
    }
    let refused = output(chronik().args([
        "broker",
        "config",
        "set",
        "log.retention.ms=1d",
        "-b",
        &broker.address(),
    ]));
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("This deletes about 6 records."),
        "{refused:?}"
    );

    assert!(command(&broker, "broker config set log.retention.bytes=1 --yes")
        .contains("deletes about 10 records"));
    command(&broker, "broker config unset log.retention.bytes --yes");

    api.expect(204, "PATCH /topics/t", json!({ "settings": { "retention.ms": "forever" } }));
    command(&broker, "broker config set log.retention.ms=1d --yes");
    assert_eq!(preview("retention.ms", Value::Null)["deletes"]["records"], 6);

    let line = format!(
        "'{}' topic alter t --config retention.ms=1d -b {}",
        chronik().get_program().display(),
        broker.address()
    );
    let mut terminal = crate::support::command_of("script".as_ref())
        .args(["-qec", &line, "/dev/null"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    terminal.stdin.as_mut().unwrap().write_all(b"n\n").unwrap();
    let asked = terminal.wait_with_output().unwrap();
    assert!(
        String::from_utf8_lossy(&asked.stdout).contains("deletes about 6 records")
            && !asked.status.success(),
        "{asked:?}"
    );
    assert!(command(&broker, "topic describe t").contains("retention.ms = -1"));
    assert!(command(&broker, "topic alter t --config retention.ms=1d")
        .contains("deletes about 6 records"));
    assert!(command(&broker, "topic describe t").contains("retention.ms = 86400000"));
}

#[test]
fn shorter_delays_of_compaction_count_as_deletions() {
    let (broker, api) = filled();
    command(
        &broker,
        "topic alter t --config cleanup.policy=compact --config min.compaction.lag.ms=7d",
    );
    for name in ["min.compaction.lag.ms", "delete.retention.ms"] {
        let deletes = |value: &str| {
            api.expect(200, "POST /topics/t/preview", json!({ "settings": { name: value } }))
                ["deletes"]
                .clone()
        };
        assert_eq!(deletes("7")["text"], "up to 9 records", "{name}");
        assert_eq!(deletes("8d"), Value::Null, "{name}");
    }
}

#[test]
fn a_limit_in_bytes_counts_the_records_in_the_bucket() {
    let bucket = tempfile::tempdir().unwrap();
    let flags = "--object-store-backend local --object-store-interval-ms 200 --log-retention-check-interval-ms 200 --object-store-path";
    let broker =
        Broker::start_with(&Vec::from_iter(flags.split(' ').chain(bucket.path().to_str())));
    let api = Api::at(broker.port());
    command(&broker, "topic create t -p 1 --config remote.storage.enable=true --config local.retention.ms=1 --config segment.ms=100");
    api.write("t", vec![json!({ "value": "tiered" }); 6].into());
    // The disk has far less than this, so only records in the bucket can count.
    let change = json!({ "settings": { "retention.bytes": "1GB" } });
    eventually("the records in the bucket count", || {
        api.expect(200, "POST /topics/t/preview", change.clone())["deletes"]["text"]
            == "up to 6 records"
    });
}

#[test]
fn times_and_lags_are_the_same_everywhere() {
    let (broker, api) = filled();
    let seconds = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() - 86_400;
    for value in [json!(seconds), json!(seconds * 1000), json!("1d")] {
        let plan = api.expect(
            200,
            "POST /groups/g/offsets/preview",
            json!({ "to": "time", "value": value, "topic": "t" }),
        );
        assert_eq!(plan["offsets"][0]["offset"], 6, "{value}");
    }
    assert!(
        command(&broker, "group reset-offsets g --topic t --to @20261229").contains("before 2001")
    );
    command(&broker, &format!("group reset-offsets g --topic t --to @{seconds}"));
    command(&broker, "topic trim t --before-offset 9 --yes");
    let described: Value = command(&broker, "group describe g --output json").parse().unwrap();
    assert_eq!(["offset", "lag"].map(|it| described["partitions"][0][it].clone()), [6, 1]);
    eventually("the console has the lag", || {
        api.get("/groups/g/offsets")["items"][0]["lag_records"] == 1
    });
    let line = "chronik_consumer_lag_records{group=\"g\",topic=\"t\",partition=\"0\"} 1\n";
    assert!(get(broker.port(), "/metrics").body.contains(line));
}

#[test]
fn what_could_never_apply_is_corrected_or_refused() {
    let broker = Broker::start_with(&["--acls-enabled", "true", "--super-users", "User:ANONYMOUS"]);
    let api = Api::at(broker.port());
    let acl = |field: &str, value: &str| {
        let mut acl = json!({
            "principal": "User:bob", "host": "*", "resource_type": "Topic", "resource_name": "t",
            "pattern": "Literal", "operation": "Read", "permission": "Deny",
        });
        acl[field] = value.into();
        acl
    };
    for (field, value) in
        [("principal", "user:bob"), ("principal", "bob"), ("resource_name", "t "), ("host", " * ")]
    {
        api.expect(204, "POST /acls", acl(field, value));
        assert_eq!(api.get("/acls")["items"], json!([acl("host", "*")]), "{value}");
        api.expect(204, "POST /acls/delete", acl(field, value));
    }
    for (field, value) in [
        ("principal", "User:bob "),
        ("principal", "Usr:bob"),
        ("principal", "User:bo*"),
        ("principal", "User:User:bob"),
        ("resource_name", "t*"),
        ("resource_name", "t,u"),
        ("host", "db1"),
        ("operation", "ClusterAction"),
    ] {
        api.expect(400, "POST /acls", acl(field, value));
    }
    assert_eq!(api.get("/acls")["total"], 0);

    let quota = |name: &str| json!({ "entity": [{ "type": "user", "name": name }], "values": { "producer_byte_rate": "10MB" } });
    for name in ["*", "bob ", "User:bob"] {
        api.expect(400, "PATCH /quotas", quota(name));
        api.expect(
            400,
            &format!("PUT /users/{}", name.replace(' ', "%20")),
            json!({ "password": "p" }),
        );
    }
    api.expect(204, "PATCH /quotas", quota("bob"));
    assert_eq!(column(&api.get("/quotas")["items"], "/values/producer_byte_rate"), [1e7]);
}
