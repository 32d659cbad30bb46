//! Changes that no request causes: those of a start, a restore and a link. And a log that fails.

use std::net::Ipv4Addr;

use kafka_protocol::messages::{CreateDelegationTokenRequest, DeleteTopicsRequest, TopicName};
use serde_json::{json, Value};

use super::{bearer, words, Strict};
use crate::commands::Subject;
use crate::console::access::{secret_file, PASSWORD};
use crate::support::http::{get, request_with, try_get};
use crate::support::{eventually, output};

fn logs_in(node: &Strict, user: &str, password: &str) -> bool {
    node.connect(Ipv4Addr::LOCALHOST).log_in(user, password) == Some(0)
}

fn has_initial_password(node: &Strict, user: &str) -> bool {
    let file = node.subject.directory.path().join("password");
    logs_in(node, user, &std::fs::read_to_string(file).unwrap())
}

fn count(node: &Strict, origin: &str, action: &str) -> usize {
    node.await_events(json!({ "origin": origin, "action": action })).len()
}

#[test]
fn a_start_audits_each_of_its_changes_once() {
    let settings = tempfile::NamedTempFile::new().unwrap();
    let mut node = Strict::start_with(&format!("--config {}", settings.path().display()));
    std::fs::write(&settings, "initial_user = \"rescue\"\ninitial_user_again = true\n").unwrap();
    for _ in 0..2 {
        node.subject.broker.terminate();
        node.subject.broker.restart();
    }
    assert!(has_initial_password(&node, "rescue"));
    node.await_events(json!({ "event": "login", "principal": "User:rescue" }));
    let created = node.await_at_least(2, json!({ "origin": "start", "action": "SetPassword" }));
    let created = created.iter().map(|it| json!([it["resource"], it["details"]["setting"]]));
    assert_eq!(
        Value::from_iter(created),
        json!([["admin", "initial_password_file"], ["rescue", "initial_user_again"]])
    );
    assert_eq!(["BootstrapCluster", "RegisterBroker"].map(|it| count(&node, "start", it)), [1, 1]);
    let created = node.await_events(json!({ "action": "CreateTopics", "resource": "takeover" }));
    assert_eq!(Vec::from_iter(created.iter().map(|it| &it["origin"])), ["request"]);
}

#[test]
fn a_restore_does_not_revive_the_initial_user() {
    let bucket = tempfile::tempdir().unwrap();
    let mut node = Strict::start_with(&format!(
        "--object-store-backend local --object-store-path {} --object-store-interval-ms 200",
        bucket.path().display()
    ));
    node.subject.run(&words("acl create --principal counsel --operation all --cluster"));
    node.subject.properties = Some(node.subject.properties_of("counsel", PASSWORD));
    node.subject.run(&words("user delete admin --yes --force"));
    let admin = node.admin;
    let ask = |method, path| request_with(admin, method, path, &bearer(PASSWORD));
    let point = || {
        let status: Value = serde_json::from_str(&ask("GET", "/backup/status").body).unwrap();
        status["consistent"]["number"].as_u64().unwrap_or(0)
    };
    let before = point();
    eventually("a point has the deletion", || point() > before + 1);

    node.subject.broker.kill();
    std::fs::remove_dir_all(node.subject.broker.data_dir()).unwrap();
    node.subject.broker.begin_again();
    eventually("the node listens", || try_get(admin, "/health/ready").is_ok());
    let planned = || ask("POST", "/backup/restore?dry_run=true").body;
    eventually("the plan warns", || planned().contains("deletes the users"));
    assert!(has_initial_password(&node, "admin"));
    eventually("it begins", || ask("POST", "/backup/restore?take_over=true").status == 200);
    assert_eq!(count(&node, "restore", "FinishRestore"), 1);
    eventually("the users are back", || logs_in(&node, "counsel", PASSWORD));
    assert!(!has_initial_password(&node, "admin"));
    node.await_events(
        json!({ "origin": "restore", "action": "DeletePassword", "resource": "admin" }),
    );
    let restored = node.await_at_least(2, json!({ "origin": "restore", "action": "CreateAcls" }));
    assert_eq!(restored.len(), 2);
}

#[test]
fn a_link_audits_its_copies_and_warns_of_a_later_deny_for_a_group() {
    let token = crate::console::access::secret_file();
    let flags = format!(
        "--acls-enabled --super-users User:ANONYMOUS --admin-token-file {}",
        token.path().display()
    );
    let source = Subject::open(&words(&flags));
    source.run(&words("topic create wages"));
    source
        .run(&words("acl create --principal al --operation read --topic wages --host 10.0.0.0/8"));
    let properties = format!("bootstrap.servers={}", source.broker.address());
    source.file("main.properties", properties.as_bytes());
    let node =
        Strict::start_with(&format!("--link-sources-dir {}", source.directory.path().display()));
    let link = |line: &str| {
        let line = format!("link {line} -b 127.0.0.1:{}", node.admin);
        let ended = output(&mut node.subject.command(&words(&line)));
        String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap()
    };
    // The source is no Kafka, so the host means the same in both clusters.
    let said = link("create main --sync-acls");
    assert!(said.contains("wages") && !said.contains("allow more"), "{said}");
    let mut switch = source.command(&words("security group-acls on --yes"));
    assert!(output(switch.env("CHRONIK_ADMIN_TOKEN_FILE", token.path())).status.success());
    source.run(&words("acl create --principal Group:temps --deny --operation all --topic wages"));
    node.subject.broker.wait_for_line("link main: a Deny of the source may deny nothing here");
    assert!(link("status main").contains("Group:temps"));
    // The link may warn of an ACL before its next pass copies it.
    let copied = node.await_at_least(2, json!({ "origin": "link", "action": "CreateAcls" }));
    assert!(copied.len() == 2 && copied.iter().all(|it| it["details"]["link"] == "main"));
    assert_eq!(count(&node, "link", "CreateTopics"), 1);
    let other = Subject::open(&words(&flags));
    let file = source.directory.path().join("main.properties");
    let (_, said) = other.refused(&["link", "copy-access", file.to_str().unwrap()]);
    assert!(
        said.contains("would deny nothing") && !other.run(&words("acl list")).contains("wages")
    );
    link("promote main");
    assert_eq!(count(&node, "link", "PromoteMirror"), 1);
}

#[test]
fn refusals_without_a_message_have_a_reason_in_the_log() {
    let key = secret_file();
    let node =
        Strict::start_with(&format!("--delegation-token-secret-key-file {}", key.path().display()));
    node.subject.run(&words("topic alter takeover --set delete.protection.enable=true"));
    node.subject.run(&words("acl create --principal reader --operation delete --topic takeover"));
    let mut client = node.connect(Ipv4Addr::LOCALHOST);
    assert_eq!(client.log_in("reader", PASSWORD), Some(0));
    let names = vec![TopicName("takeover".into())];
    client.ask(3, &DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(9000));
    let refused = node.await_events(json!({ "event": "denial", "action": "DeleteTopics" }));
    assert!(refused[0]["details"]["reason"].to_string().contains("delete.protection.enable"));
    let for_admin = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some("User".into()))
        .with_owner_principal_name(Some("admin".into()));
    assert_eq!(client.ask(3, &for_admin).unwrap().error_code, 65);
    node.await_events(
        json!({ "action": "CreateDelegationToken", "event": "denial", "resource": "admin" }),
    );
}

#[test]
fn a_log_that_cannot_be_written_shows_and_the_node_stays_ready() {
    let node = Subject::open(&words("--audit-log-file /dev/full"));
    node.run(&words("topic create orders"));
    let ask = |path| get(node.broker.port(), path);
    eventually("health shows it", || ask("/health").body.contains("\"audit_log\""));
    assert_eq!([ask("/health").status, ask("/health/ready").status], [200, 200]);
    let metrics = ask("/metrics").body;
    assert!(metrics.contains("\nchronik_audit_log_failing 1\n"));
    let dropped = "chronik_audit_events_dropped_total{event=\"change\"} ";
    assert_ne!(metrics.lines().find_map(|it| it.strip_prefix(dropped)).unwrap(), "0");
}
