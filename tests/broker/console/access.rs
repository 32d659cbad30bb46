//! Who may use the interface: other web pages, sessions, ACLs, quotas and the audit log.

use std::process::Command;

use serde_json::{json, Value};

use super::{column, Api};
use crate::cluster::Cluster;
use crate::support::http::request_with;
use crate::support::{chronik, eventually, output, ports, Broker};

pub const PASSWORD: &str = "open-sesame-0123456789";
/// `admin` with that password.
pub const BASIC: &str = "Authorization: Basic YWRtaW46b3Blbi1zZXNhbWUtMDEyMzQ1Njc4OQ==\r\n";

pub fn secret_file() -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, PASSWORD).unwrap();
    file
}

/// Three nodes with passwords and ACLs, and their admin ports. Topic `mine` has a leader on each.
pub(super) fn secured(raft_flags: &str) -> (Cluster, [u16; 3]) {
    let (mut cluster, file) = (Cluster::new(), secret_file());
    let admin = [(); 3].map(|()| ports::reserve());
    for node in 1..=3 {
        let flags = format!(
            "--listeners SASL_PLAINTEXT://127.0.0.1:{} --admin-port {} --super-users User:admin \
             --initial-password-file {} {raft_flags}",
            cluster.port(node),
            admin[node - 1],
            file.path().display()
        );
        let flags = Vec::from_iter(flags.split(' '));
        cluster.begin_at(node, Box::new(|_| {}), tempfile::tempdir().unwrap(), &flags);
    }
    cluster.wait_until_ready();
    let api = Api(admin[0], BASIC.into());
    eventually("all are up", || column(&api.peek("/cluster")["nodes"], "/state") == ["up"; 3]);
    api.expect(
        201,
        "POST /topics",
        json!({ "name": "mine", "partitions": 3, "replication_factor": 1 }),
    );
    eventually("all lead", || {
        column(&api.peek("/topics/mine/partitions")["items"], "/end_offset") == [0; 3]
    });
    (cluster, admin)
}

impl Api {
    pub fn signed_in(port: u16, proof: Value) -> Api {
        let response = Api::at(port).raw("POST /session", proof);
        let cookie = response
            .head
            .lines()
            .find_map(|it| it.strip_prefix("set-cookie: "))
            .expect(&response.body);
        assert!(cookie.contains("HttpOnly; SameSite=Strict"), "{cookie}");
        Api(port, format!("Cookie: a=ä; {}\r\n", cookie.split(';').next().unwrap()))
    }

    /// A record for a partition of `mine` that node 2 leads.
    fn for_node_two(&self, value: &str) -> Value {
        let leaders = column(&self.get("/topics/mine/partitions")["items"], "/leader");
        json!({ "records": [{ "partition": leaders.iter().position(|it| it == 2).unwrap(), "value": value }] })
    }
}

fn acl(kind: &str, name: &str) -> Value {
    json!({
        "principal": "User:alice", "host": "127.0.0.1", "resource_type": kind, "resource_name": name,
        "pattern": "Literal", "operation": "All", "permission": "Allow",
    })
}

#[test]
fn other_web_pages_can_neither_read_nor_change() {
    let broker = Broker::start();
    let port = broker.port();
    for header in ["Origin: http://localhost:1", "Origin: null", "Sec-Fetch-Site: cross-site"] {
        let page = Api(port, format!("{header}\r\n"));
        page.expect(403, "POST /topics", json!({ "name": "t" }));
        assert_eq!(page.status("GET /topics"), 403);
    }
    let rebound = "Host: evil.example\r\nOrigin: http://evil.example\r\n";
    assert_eq!(request_with(port, "GET", "/api/v1/topics", rebound).status, 421);
    Api(port, format!("Origin: http://localhost:{port}\r\n")).create("t", 1);
}

#[test]
fn the_admin_port_of_an_open_broker_asks_for_its_token() {
    let (file, port) = (secret_file(), ports::reserve());
    let token = file.path().to_str().unwrap();
    let broker =
        Broker::start_with(&["--admin-port", &port.to_string(), "--admin-token-file", token]);
    let bearer = |token| Api(port, format!("Authorization: Bearer {token}\r\n"));
    let session = Api::signed_in(port, json!({ "token": PASSWORD }));
    let callers =
        [Api::at(port), bearer("wrong"), bearer(PASSWORD), session, Api::at(broker.port())];
    assert_eq!(callers.map(|it| it.status("GET /topics")), [401, 401, 200, 200, 200]);
}

#[test]
fn a_session_over_https_is_never_sent_without_it() {
    let (file, port, directory) = (secret_file(), ports::reserve(), tempfile::tempdir().unwrap());
    let made = output(chronik().args(["certs", "init"]).current_dir(&directory));
    assert!(made.status.success(), "{made:?}");
    let keys = directory.path().join("certs/server.pem");
    let flags = format!(
        "--admin-port {port} --admin-token-file {} --admin-ssl-keystore-location {}",
        file.path().display(),
        keys.display()
    );
    let _broker = Broker::start_with(&Vec::from_iter(flags.split(' ')));
    let curl = |path: &str, more: &[&str]| {
        let mut command = Command::new("curl");
        command.args("--noproxy * -isS --cacert certs/ca.pem -b jar -c jar".split(' ')).args(more);
        command.arg(format!("https://localhost:{port}/api/v1{path}")).current_dir(&directory);
        let done = output(&mut command);
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap()
    };
    assert!(curl("/topics", &[]).starts_with("HTTP/1.1 401"));
    let signed_in = curl("/session", &["-d", &json!({ "token": PASSWORD }).to_string()]);
    assert!(signed_in.contains("SameSite=Strict; Secure"), "{signed_in}");
    assert!(curl("/topics", &[]).starts_with("HTTP/1.1 200"));
}

#[test]
fn users_have_their_acls_and_quotas_on_every_node() {
    let (mut cluster, [one, two, _]) = secured("--raft-trusted-network true");
    let admin = Api(one, BASIC.into());
    admin.create("secret", 1);
    admin.expect(204, "PUT /users/alice", json!({ "password": "first" }));
    admin.expect(204, "POST /acls", acl("Topic", "mine"));
    admin.expect(204, "POST /acls", acl("Group", "ours"));
    let offsets = json!({ "offsets": [{ "topic": "secret", "partition": 0, "offset": 0 }] });
    for group in ["ours", "theirs"] {
        eventually("it commits", || {
            admin.raw(&format!("PUT /groups/{group}/offsets"), offsets.clone()).status == 204
        });
    }
    Api::at(one).expect(401, "POST /session", json!({ "user": "alice", "password": "wrong" }));
    cluster.node(1).wait_for_line("login on the console failed");
    let alice = Api::signed_in(one, json!({ "user": "alice", "password": "first" }));
    assert_denied(&alice, offsets);
    assert_eq!(column(&alice.get("/topics?internal=true")["items"], "/name"), ["mine"]);
    eventually("it is listed", || column(&alice.get("/groups")["items"], "/id") == ["ours"]);
    for path in ["/groups/ours", "/groups/ours/offsets", "/groups", "/groups?topic=secret"] {
        assert!(!alice.peek(path).to_string().contains("secret"), "{path}");
    }
    alice.expect(204, "PATCH /topics/mine", json!({ "settings": { "retention.ms": "-1" } }));
    let is_audited =
        |line: &str| line.contains("IncrementalAlterConfigs") && line.contains("User:alice");
    eventually("it is audited", || cluster.node(1).log().lines().any(is_audited));

    let quota = |rate| json!({ "entity": [{ "type": "user", "name": "alice" }], "values": { "producer_byte_rate": rate } });
    let (record, write) = (admin.for_node_two(&"x".repeat(50_000)), "POST /topics/mine/records");
    Api(two, BASIC.into()).expect(204, "PATCH /quotas", quota(Some(100)));
    alice.expect(200, write, record.clone());
    Api(two, BASIC.into()).expect(204, "POST /acls", acl("Topic", "unrelated"));
    let throttled = alice.raw(write, record.clone());
    assert!(
        throttled.status == 429 && throttled.head.contains("retry-after: "),
        "{}",
        throttled.head
    );
    Api(two, BASIC.into()).expect(204, "PATCH /quotas", quota(None));
    alice.expect(200, write, record);
    assert_eq!(alice.read_all("mine", "from=oldest", "").len(), 2);

    let elsewhere = Api(two, alice.1.clone());
    assert_eq!(elsewhere.get("/session")["principal"], "User:alice");
    admin.expect(204, "PUT /users/alice", json!({ "password": "second" }));
    assert_eq!([&alice, &elsewhere].map(|it| it.status("GET /topics")), [401; 2]);
    let alice = Api::signed_in(one, json!({ "user": "alice", "password": "second" }));
    assert_eq!(Api(two, alice.1.clone()).status("DELETE /session"), 204);
    assert_eq!(alice.status("GET /topics"), 401);
}

/// An unauthenticated client gets 401 for all that `alice` is denied.
fn assert_denied(alice: &Api, offsets: Value) {
    let paths = "/cluster /cluster/traffic /nodes/1/stop /topics/secret /topics/missing /topics/secret/partitions \
                 /topics/secret/records /topics/mine/records?from=group&group=theirs /groups/theirs \
                 /groups/theirs/members /groups/theirs/offsets /users /acls /quotas";
    let reads = paths.split(' ').map(|path| format!("GET {path}"));
    let deletions = ["topics", "groups", "transactions", "users"]
        .map(|it| format!("DELETE /{it}/secret?confirm=secret"));
    let quota = json!({ "entity": [{ "type": "user", "name": null }], "values": { "producer_byte_rate": 1 } });
    let changes = [
        ("POST /topics", json!({ "name": "new" })),
        ("PATCH /topics/secret", json!({ "partitions": 2 })),
        ("PATCH /topics/secret", json!({ "settings": { "retention.ms": "1" } })),
        ("POST /topics/secret/records", json!({ "records": [{ "value": "v" }] })),
        ("PUT /groups/ours/offsets", offsets),
        ("POST /groups/ours/offsets/preview", json!({ "to": "latest", "topic": "secret" })),
        ("PUT /users/admin", json!({ "password": "mine" })),
        ("POST /acls", acl("Topic", "secret")),
        ("POST /acls/delete", acl("Topic", "mine")),
        ("PATCH /quotas", quota),
    ];
    let bare = reads.chain(deletions).map(|line| (line, Value::Null));
    for (line, body) in bare.chain(changes.map(|(line, body)| (line.to_owned(), body))) {
        Api::at(alice.0).expect(401, &line, body.clone());
        alice.expect(403, &line, body);
    }
}

#[test]
fn an_unprotected_raft_port_carries_neither_requests_nor_sessions() {
    let directory = tempfile::tempdir().unwrap();
    assert!(output(chronik().args(["certs", "init"]).current_dir(&directory)).status.success());
    let (_cluster, [one, two, _]) = secured(&format!(
        "--raft-ssl-mode allowed --raft-ssl-keystore-location {at}/node.pem --raft-ssl-truststore-location {at}/ca.pem",
        at = directory.path().join("certs").display()
    ));
    let admin = Api::signed_in(one, json!({ "user": "admin", "password": PASSWORD }));
    let refused = admin.expect(409, "POST /topics/mine/records", admin.for_node_two("v"));
    assert!(refused["message"].to_string().contains("raft.trusted_network"), "{refused}");
    assert_eq!(Api(two, admin.1).status("GET /topics"), 401);
}
