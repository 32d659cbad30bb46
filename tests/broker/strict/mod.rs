//! The strict security profile, and what lets teams share a cluster.

mod node_tls;
mod nodes;
mod origins;
mod protection;
mod setup;
mod teams;
mod ways_in;

use std::net::{Ipv4Addr, Shutdown, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use rustix::process::Signal;
use serde_json::{json, Value};

use crate::commands::{refusal, Subject};
use crate::console::access::{secret_file, PASSWORD};
use crate::support::http::request_with;
use crate::support::{chronik, eventually, output, ports, Broker};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn basic(user: &str, password: &str) -> String {
    let pair = data_encoding::BASE64.encode(format!("{user}:{password}").as_bytes());
    format!("Authorization: Basic {pair}\r\n")
}

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}\r\n")
}

/// A strict node. Its HTTP ports need no TLS, because they are on loopback.
struct Strict {
    subject: Subject,
    admin: u16,
    metrics: u16,
    audit: tempfile::NamedTempFile,
    _token: tempfile::NamedTempFile,
}

impl Strict {
    /// It has the topic `takeover`, and the users `counsel` without ACLs and `reader` with Describe.
    fn start() -> Strict {
        Strict::start_with("--log-filter info")
    }

    fn start_with(more: &str) -> Strict {
        Strict::with_profile("strict", more)
    }

    fn with_profile(profile: &str, more: &str) -> Strict {
        let ([admin, metrics], token) = ([(); 2].map(|()| ports::reserve()), secret_file());
        let audit = tempfile::NamedTempFile::new().unwrap();
        let subject = Subject::secured(&words(&format!(
            "--security-profile {profile} --admin-port {admin} --metrics-port {metrics} {more} \
             --admin-token-file {} --audit-log-file {} --sasl-enabled-mechanisms PLAIN,SCRAM-SHA-512",
            token.path().display(),
            audit.path().display()
        )));
        subject.run(&words("topic create takeover"));
        for user in ["counsel", "reader"] {
            subject.run(&["user", "create", user, "--password", PASSWORD]);
        }
        subject.run(&words("acl create --principal reader --operation describe --cluster"));
        Strict { subject, admin, metrics, audit, _token: token }
    }

    fn events(&self) -> Vec<Value> {
        let text = std::fs::read_to_string(self.audit.path()).unwrap();
        let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        whole.map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Waits for an event with these fields, and returns all such.
    fn await_events(&self, fields: Value) -> Vec<Value> {
        self.await_at_least(1, fields)
    }

    fn await_at_least(&self, count: usize, fields: Value) -> Vec<Value> {
        let has =
            |event: &Value| fields.as_object().unwrap().iter().all(|(key, it)| event[key] == *it);
        let matching = || Vec::from_iter(self.events().into_iter().filter(has));
        eventually(&format!("{count} of {fields}"), || matching().len() >= count);
        matching()
    }

    /// A connection with TLS, from this address of the machine.
    fn connect(&self, from: Ipv4Addr) -> Tls {
        Tls::connect(from, &self.subject.broker.address())
    }
}

/// Returns a plaintext port whose connections reach a `SASL_SSL` listener, logged in as `user`.
pub fn tunnel(address: String, user: &'static str) -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, ports::reserve())).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for client in listener.incoming().map(Result::unwrap) {
            client.set_nodelay(true).unwrap();
            let mut tls = Tls::connect(Ipv4Addr::LOCALHOST, &address);
            assert_eq!(tls.log_in(user, PASSWORD), Some(0), "{user} at {address}");
            let (mut responses, mut back) =
                (tls.0.stdout.take().unwrap(), client.try_clone().unwrap());
            std::thread::spawn(move || {
                relay(&mut responses, &mut back);
                back.shutdown(Shutdown::Both)
            });
            std::thread::spawn(move || relay(&mut &client, tls.0.stdin.as_mut().unwrap()));
        }
    });
    port
}

/// Copies until either side closes. The trait objects rule out `splice`, which locks a pipe while it waits.
fn relay(from: &mut dyn std::io::Read, to: &mut dyn std::io::Write) {
    let _ = std::io::copy(from, to);
}

struct Tls(std::process::Child);

impl Tls {
    fn connect(from: Ipv4Addr, to: &str) -> Tls {
        let mut command = std::process::Command::new("openssl");
        command.args(words(&format!("s_client -quiet -bind {from}:0 -connect {to}")));
        let (piped, null) = (std::process::Stdio::piped, std::process::Stdio::null());
        Tls(command.stdin(piped()).stdout(piped()).stderr(null).spawn().unwrap())
    }

    /// None if the broker closes the connection.
    fn ask<R: kafka_protocol::protocol::Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        use kafka_protocol::protocol::{Decodable, HeaderVersion};
        use std::io::{Read, Write};
        let body = crate::support::wire::encode(R::KEY.try_into().unwrap(), version, 1, request);
        let frame = [&(body.len() as u32).to_be_bytes()[..], &body].concat();
        self.0.stdin.as_mut()?.write_all(&frame).ok()?;
        let (from, mut size) = (self.0.stdout.as_mut()?, [0; 4]);
        from.read_exact(&mut size).ok()?;
        let mut response = vec![0; u32::from_be_bytes(size) as usize];
        from.read_exact(&mut response).ok()?;
        // The header of a flexible version ends with an empty list of tagged fields.
        let header = 4 + R::Response::header_version(version) as usize;
        Some(R::Response::decode(&mut &response[header..], version).unwrap())
    }

    fn log_in(&mut self, user: &str, password: &str) -> Option<i16> {
        self.begin_login()?;
        self.send_password(user, password)
    }

    fn begin_login(&mut self) -> Option<()> {
        self.ask(1, &SaslHandshakeRequest::default().with_mechanism("PLAIN".into())).map(drop)
    }

    fn send_password(&mut self, user: &str, password: &str) -> Option<i16> {
        let token = format!("\0{user}\0{password}").into();
        Some(self.ask(1, &SaslAuthenticateRequest::default().with_auth_bytes(token))?.error_code)
    }
}

impl Drop for Tls {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The methods and paths in the tables of routes below a directory of the sources.
fn routes_in(path: &Path, found: &mut Vec<(String, String)>) {
    if let Ok(entries) = path.read_dir() {
        return entries.for_each(|entry| routes_in(&entry.unwrap().path(), found));
    }
    for line in std::fs::read_to_string(path).unwrap_or_default().lines() {
        let Some((method, rest)) = line.trim_start().split_once(" \"/") else { continue };
        if ["GET", "POST", "PUT", "PATCH", "DELETE"].contains(&method) {
            found.push((method.into(), format!("/{}", rest.split('"').next().unwrap())));
        }
    }
}

#[test]
fn no_route_but_a_probe_serves_an_unauthenticated_client() {
    let (node, root) = (Strict::start(), PathBuf::from(env!("CARGO_MANIFEST_DIR")));
    let [mut own, mut of_console] = [Vec::new(), Vec::new()];
    routes_in(&root.join("shards"), &mut own);
    routes_in(&root.join("console/src/api/routes.rs"), &mut of_console);
    assert!(own.len() > 40 && of_console.len() > 30, "{own:?} {of_console:?}");
    let ask = |port, method: &str, path: &str, proof: &str| {
        request_with(
            port,
            method,
            &path.replace("{name}", "1"),
            &format!("Host: localhost\r\n{proof}"),
        )
    };
    let [counsel, reader] = ["counsel", "reader"].map(|user| basic(user, PASSWORD));
    for (method, path) in &own {
        let statuses =
            ["", &counsel, &reader].map(|proof| ask(node.admin, method, path, proof).status);
        match method.as_str() {
            _ if path == "/health/port" => assert_eq!(statuses, [401, 401, 404]),
            _ if path.starts_with("/health") => {
                assert!(statuses.iter().all(|it| [200, 409, 503].contains(it)), "{path}")
            }
            "GET" => assert!(
                statuses[..2] == [401, 403] && ![401, 403].contains(&statuses[2]),
                "{path}: {statuses:?}"
            ),
            _ => assert_eq!(statuses, [401, 403, 403], "{path}"),
        }
        let unauthenticated = ask(node.metrics, method, path, "");
        assert!(unauthenticated.status >= 400 || path.starts_with("/health"), "{path}");
        assert!(!unauthenticated.body.contains("takeover"), "{path}");
    }
    for (method, path) in
        of_console.iter().filter(|it| !["/session", "/waiting"].contains(&it.1.as_str()))
    {
        assert_eq!(ask(node.admin, method, &format!("/api/v1{path}"), "").status, 401, "{path}");
    }
    assert!(ask(node.metrics, "GET", "/metrics/topics", &reader).body.contains("takeover"));
    let by_token = [node.admin, node.metrics]
        .map(|port| ask(port, "GET", "/metrics", &bearer(PASSWORD)).status);
    assert_eq!(by_token, [200, 401]);
}

#[test]
fn the_audit_log_names_people_and_topics() {
    let node = Strict::start();
    let (subject, admin) = (&node.subject, format!("127.0.0.1:{}", node.admin));
    assert!(subject.feed(&words("produce takeover"), b"a\nb\n").status.success());
    subject.run(&words("consume takeover --from-beginning --until-end"));
    subject.run(&["security", "groups", "--user", "counsel", "--add", "law", "-b", &admin]);
    let mut denied = subject.command(&words("topic delete takeover --yes"));
    refusal(output(
        denied.env("CHRONIK_COMMAND_CONFIG", subject.properties_of("counsel", PASSWORD)),
    ));
    assert_eq!(node.connect(Ipv4Addr::LOCALHOST).log_in("a\n\u{202e}", "wrong"), Some(58));
    let failed = node.await_events(json!({ "event": "failed_login", "action": "PLAIN" }));
    assert_eq!(failed[0]["details"]["user"], "a\n\u{202e}");
    assert!(failed[0]["details"]["reason"].to_string().contains("there is no such user"));
    let created = node.await_events(
        json!({ "action": "CreateTopics", "resource": "takeover", "principal": "User:admin" }),
    );
    assert_eq!(created[0]["details"]["confirmed"], true);
    for action in ["Write", "Read"] {
        assert_eq!(
            node.await_events(
                json!({ "event": "access", "action": action, "resource": "takeover" })
            )
            .len(),
            1
        );
    }
    node.await_events(
        json!({ "event": "change", "resource": "/security/groups", "principal": "User:admin" }),
    );
    node.await_events(
        json!({ "event": "denial", "resource": "takeover", "principal": "User:counsel" }),
    );
    node.await_events(
        json!({ "event": "login", "action": "SCRAM-SHA-512", "principal": "User:counsel" }),
    );
    request_with(node.admin, "POST", "/admin/rebalance", &basic("reader", PASSWORD));
    node.await_events(json!({ "resource": "/admin/rebalance", "principal": "User:reader" }));
    request_with(node.admin, "GET", "/metrics", &bearer("an-old-token"));
    let failed = node.await_events(json!({ "event": "failed_login", "action": "admin token" }));
    assert_eq!(failed[0]["details"]["reason"], "the token is wrong");
    node.await_events(json!({ "action": "SetPassword", "resource": "reader" }));
    subject.run(&words("topic alter takeover --set delete.protection.enable=true"));
    subject.refused(&words("topic delete takeover --yes"));
    let refused = node.await_events(json!({ "event": "denial", "action": "DeleteTopics" }));
    assert!(refused[0]["details"]["reason"].to_string().contains("delete.protection.enable"));
    subject.run(&words("broker config set topic.min.replication.factor=3"));
    let mut client = node.connect(Ipv4Addr::LOCALHOST);
    subject.run(&words("acl create --principal reader --operation create --cluster"));
    subject.run(&words("acl create --principal reader --operation describe --topic new"));
    assert_eq!(client.log_in("reader", PASSWORD), Some(0));
    client.ask(4, &requests::metadata(&["new"]).with_allow_auto_topic_creation(true));
    let refused = node.await_events(json!({ "event": "denial", "resource": "new" }));
    assert!(refused[0]["details"]["reason"].to_string().contains("topic.min.replication.factor"));
    assert!(!std::fs::read_to_string(node.audit.path()).unwrap().contains(PASSWORD));
}

#[test]
fn the_last_super_user_is_deleted_only_by_force() {
    let node = Strict::with_profile("default", "--log-filter info");
    let (subject, api) =
        (&node.subject, crate::console::Api(node.admin, basic("counsel", PASSWORD)));
    subject.run(&words("acl create --principal counsel --operation all --cluster"));
    let (code, said) = subject.refused(&words("user delete reader admin --yes"));
    assert!(code == 1 && said.contains("--force"), "{said}");
    assert_eq!(api.status("DELETE /users/admin?confirm=admin"), 409);
    assert_eq!(api.get("/users")["total"], 3);
    subject.run(&words("user delete reader --yes"));
    assert_eq!(api.status("DELETE /users/admin?confirm=admin&force=true"), 204);
    assert_eq!(api.get("/users")["total"], 1);
}

#[test]
fn a_short_password_is_refused() {
    let (code, said) =
        Strict::start().subject.refused(&words("user alter counsel --password short"));
    assert!(code == 2 && said.contains("12 characters"), "{said}");
}

#[test]
fn under_any_profile_guessing_is_limited_and_a_deleted_user_is_disconnected() {
    let node = Strict::with_profile("default", "--log-filter info");
    let [own, other] = [2, 3].map(|last| Ipv4Addr::new(127, 0, 0, last));
    // The quota lowers the burst of failed logins, so that a slow machine reaches it too.
    node.subject.run(&words("quota create --ip 127.0.0.3 --connection-creation-rate 8"));
    let (guesses, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let (began, address) = (Instant::now(), node.subject.broker.address());
    let logins = std::thread::scope(|all| {
        for _ in 0..4 {
            all.spawn(|| {
                while !is_over.load(Relaxed) && began.elapsed() < Duration::from_secs(120) {
                    let is_checked =
                        Tls::connect(other, &address).log_in("counsel", "old").is_some();
                    guesses.fetch_add(is_checked.into(), Relaxed);
                }
            });
        }
        eventually("the burst is used up", || guesses.load(Relaxed) >= 14);
        // The same quota may close a new connection, but a login that has begun gets its turn.
        let log_in = |user| loop {
            let mut client = node.connect(other);
            if client.begin_login().is_some() {
                break client.send_password(user, PASSWORD);
            }
        };
        let logins = ["counsel", "reader", "counsel"].map(log_in);
        is_over.store(true, Relaxed);
        logins
    });
    assert_eq!(logins, [Some(0); 3]);
    assert!(guesses.into_inner() as f64 <= 8.0 + 2.0 * began.elapsed().as_secs_f64());
    let mut counsel = node.connect(own);
    assert_eq!(counsel.log_in("counsel", PASSWORD), Some(0));
    let metadata = requests::metadata(&["takeover"]).with_allow_auto_topic_creation(true);
    assert!(counsel.ask(4, &metadata).is_some());
    node.subject.run(&words("user delete counsel --yes"));
    assert!(counsel.ask(4, &metadata).is_none());
}

#[test]
fn a_replaced_admin_token_ends_in_every_mode() {
    let (file, port) = (secret_file(), ports::reserve());
    let broker = Broker::start_with(&words(&format!(
        "--admin-port {port} --admin-token-file {}",
        file.path().display()
    )));
    let session = crate::console::Api::signed_in(port, json!({ "token": PASSWORD }));
    let status = |token| request_with(port, "POST", "/cluster/upgrade", &bearer(token)).status;
    assert_eq!((status(PASSWORD), session.status("GET /topics")), (200, 200));
    std::fs::write(&file, "another-token-0123456789").unwrap();
    broker.signal(Signal::HUP);
    broker.wait_for_line("reloaded");
    assert_eq!(
        [status(PASSWORD), status("another-token-0123456789"), session.status("GET /topics")],
        [401, 200, 401]
    );
}

#[test]
fn doctor_lists_what_the_strict_profile_refuses() {
    let directory = tempfile::tempdir().unwrap();
    let run = |line| output(chronik().args(words(line)).current_dir(&directory));
    let listed =
        String::from_utf8(run("doctor --bind-addr 0.0.0.0 --admin-port 1").stdout).unwrap();
    let (code, refused) =
        refusal(run("standalone --bind-addr 0.0.0.0 --admin-port 1 --security-profile strict"));
    for text in
        ["the admin port has no TLS", "set admin_ssl_keystore_location", "there are no ACLs"]
    {
        assert!(code == 2 && listed.contains(text) && refused.contains(text), "{listed}{refused}");
    }
}
