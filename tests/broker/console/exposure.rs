//! What each port offers and to whom: the metrics port, the read-only console, the rate of failed
//! logins, and the names and the path under which the console is published.

use std::process::Command;
use std::time::Instant;

use serde_json::{json, Value};

use super::access::{secret_file, BASIC, PASSWORD};
use super::Api;
use crate::cluster::Cluster;
use crate::support::http::{get, request, request_with, send};
use crate::support::{eventually, output, ports, Broker};

fn start(flags: &str) -> Broker {
    Broker::start_with(&Vec::from_iter(flags.split_whitespace()))
}

/// What the start screen says about a port.
fn said_of(broker: &Broker, port: u16) -> String {
    broker.wait_for_line("  console     ");
    let (log, name) = (broker.log(), format!("  port {port} "));
    Vec::from_iter(log.lines().filter(|line| line.starts_with(&name))).join("\n")
}

#[test]
fn the_start_screen_says_what_an_unauthenticated_client_can_do_on_each_port() {
    let file = secret_file();
    let token = format!("--admin-token-file {}", file.path().display());
    for (flags, is_open) in [
        ("", true),
        ("--console false", true),
        ("--console-read-only true", true),
        ("--acls-enabled true", false),
        (&token, false),
    ] {
        let admin = ports::reserve();
        let broker = start(&format!(
            "--bind-addr 127.0.0.1 --admin-port {admin} --admin-addr 0.0.0.0 {flags}"
        ));
        for (port, who) in [(admin, "on the network"), (broker.port(), "on this machine")] {
            let (said, api) = (said_of(&broker, port), Api::at(port));
            let writes =
                api.raw("POST /topics", json!({ "name": format!("t{port}") })).status == 201;
            let reads = api.raw("GET /topics/none/records", Value::Null).body.contains("no topic");
            let administers = request(port, "POST", "/admin/rebalance?dry_run=true").status == 200;
            let claims =
                ["write and delete", "all records", "administer"].map(|it| said.contains(it));
            assert_eq!(claims, [writes, reads, administers], "{flags}: {said}");
            assert!(said.contains(&format!("HTTP: anybody {who}")), "{said}");
            assert_eq!(said.contains("NOT ENCRYPTED"), flags == token, "{said}");
        }
        assert_eq!(broker.log().contains("access      OPEN"), is_open, "{}", broker.log());
    }
}

#[test]
fn the_metrics_port_serves_only_metrics_and_health_from_the_start() {
    let (mut cluster, port) = (Cluster::new(), ports::reserve());
    let flags = ["--metrics-port", &port.to_string(), "--metrics-addr", "localhost"];
    cluster.begin_at(1, Box::new(|_| {}), tempfile::tempdir().unwrap(), &flags);
    cluster.node(1).wait_for_line("Waiting for quorum");
    let monitored = || ["/health/live", "/health/ready", "/metrics"].map(|it| get(port, it).status);
    let assert_closed = || {
        for path in ["/", "/api/v1/session", "/api/v1/topics", "/cluster/status", "/cluster/init"] {
            assert_eq!(
                ["GET", "POST"].map(|it| request(port, it, path).status),
                [404; 2],
                "{path}"
            );
        }
        assert_eq!(request(port, "POST", "/metrics").status, 405);
    };
    assert_eq!(monitored(), [200, 503, 503]);
    assert_closed();
    cluster.begin(&[2, 3]);
    cluster.wait_until_ready();
    assert_eq!(monitored(), [200; 3]);
    assert_closed();
    assert!(said_of(cluster.node(1), port).ends_with("machine may read metrics and health"));
    cluster.node(1).wait_for_line(&format!("metrics     http://localhost:{port}/metrics"));
}

#[test]
fn a_read_only_console_rejects_every_change_of_the_openapi_file() {
    let mut broker = Broker::start();
    Api::at(broker.port()).create("t", 1);
    Api::at(broker.port()).write("t", json!([{ "value": "kept" }]));
    broker.kill();
    let file = secret_file();
    let token = file.path().to_str().unwrap();
    broker.restart_with(&["--console-read-only", "true", "--admin-token-file", token]);
    let (api, mut path, mut rejected) = (Api::at(broker.port()), "", 0);
    for line in include_str!("../../../console/openapi.yaml").lines() {
        path = line.strip_prefix("  /").map_or(path, |it| it.trim_end_matches(':'));
        if ["    post:", "    put:", "    patch:", "    delete:"].contains(&line) {
            let method = line.trim_matches([' ', ':']).to_uppercase();
            let line = format!("{method} /{}", path.replace("{name}", "t"));
            let response = api.raw(&line, json!({}));
            let is_rejected = response.status == 403 && response.body.contains("READ_ONLY");
            assert_eq!(is_rejected, path != "session" && !path.ends_with("/preview"), "{line}");
            rejected += usize::from(is_rejected);
        }
    }
    assert!(rejected >= 12, "{rejected}");
    assert_eq!(api.get("/session")["read_only"], true);
    assert_eq!(api.read_all("t", "from=oldest", ""), ["kept"]);
    let bearer = format!("Authorization: Bearer {PASSWORD}\r\n");
    assert_eq!(request_with(api.0, "POST", "/admin/rebalance", &bearer).status, 200);
}

/// Guesses on eight connections at once, and checks how many were checked: at most the burst, and
/// the rate for the time that it took.
fn assert_limited(burst: usize, per_second: f64, guess: impl Fn() -> u16 + Sync) {
    let began = Instant::now();
    let statuses: Vec<u16> = std::thread::scope(|scope| {
        let until_limited = || {
            let statuses = (0..100).map(|_| guess());
            Vec::from_iter(statuses.take_while(|status| *status != 429))
        };
        let threads = [(); 8].map(|()| scope.spawn(until_limited));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let allowed = burst..=burst + (began.elapsed().as_secs_f64() * per_second) as usize;
    assert!(statuses.iter().all(|status| *status == 401), "{statuses:?}");
    assert!(allowed.contains(&statuses.len()), "{} are not {allowed:?}", statuses.len());
}

/// The statuses of requests on one connection from this address.
fn statuses_from(address: &str, arguments: &[&str], url: &str) -> String {
    let mut curl = Command::new("curl");
    curl.args([
        "--noproxy",
        "*",
        "-so",
        "/dev/null",
        "-w",
        "%{http_code} ",
        "--interface",
        address,
    ]);
    String::from_utf8(output(curl.args(arguments).arg(url)).stdout).unwrap()
}

/// Uses one of the three ways to send the admin token.
fn try_token(port: u16, turn: usize, token: &str) -> u16 {
    let header = format!("Authorization: Bearer {token}\r\n");
    match turn % 3 {
        0 => request_with(port, "POST", "/admin/rebalance", &header).status,
        1 => request_with(port, "GET", "/api/v1/topics", &header).status,
        _ => Api::at(port).raw("POST /session", json!({ "token": token })).status,
    }
}

#[test]
fn a_repeated_wrong_token_is_limited_without_locking_out_its_address() {
    let file = secret_file();
    let port = ports::reserve();
    let _broker =
        start(&format!("--admin-port {port} --admin-token-file {}", file.path().display()));
    assert_limited(20, 2.0, || try_token(port, 0, "stale"));
    for turn in 0..30 {
        assert!([401, 429].contains(&try_token(port, turn, "stale")));
        assert!(![401, 429].contains(&try_token(port, turn, PASSWORD)));
    }
}

#[test]
fn wrong_admin_tokens_have_one_rate_for_each_address() {
    let (file, port) = (secret_file(), ports::reserve());
    let _broker =
        start(&format!("--admin-port {port} --admin-token-file {}", file.path().display()));
    let turns = std::sync::atomic::AtomicUsize::new(0);
    assert_limited(20, 2.0, || {
        let turn = turns.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        try_token(port, turn, &format!("guess-{turn}"))
    });
    let url = format!("http://127.0.0.1:{port}/api/v1/topics?page=[1-30]");
    assert!(statuses_from("127.0.0.1", &["--oauth2-bearer", "wrong"], &url).contains("429"));
    assert_eq!(statuses_from("127.0.0.2", &["--oauth2-bearer", PASSWORD], &url), "200 ".repeat(30));
    let right = Api(port, format!("Authorization: Bearer {PASSWORD}\r\n"));
    eventually("the address may log in again", || right.status("GET /topics") == 200);
}

#[test]
fn a_connection_quota_lowers_the_rate_of_wrong_passwords_and_spares_sessions() {
    let (file, port) = (secret_file(), ports::reserve());
    let broker = start(&format!(
        "--listeners SASL_PLAINTEXT://:0 --admin-port {port} --super-users User:admin \
         --initial-password-file {}",
        file.path().display()
    ));
    broker.wait_for_line("passwords and tokens are sent to the admin port over plain HTTP");
    let session = Api::signed_in(port, json!({ "user": "admin", "password": PASSWORD }));
    let entity = json!([{ "type": "ip", "name": "127.0.0.1" }]);
    let quota = json!({ "entity": entity, "values": { "connection_creation_rate": 1 } });
    Api(port, BASIC.into()).expect(204, "PATCH /quotas", quota);
    eventually("the quota applies", || session.get("/quotas")["total"] == 1);
    let guess = || Api::at(port).raw("POST /session", json!({ "user": "admin", "password": "no" }));
    assert_limited(1, 1.0, || guess().status);
    assert_eq!(session.status("GET /topics"), 200);
    eventually("a refusal says when to retry", || guess().head.contains("retry-after: 1"));
}

#[test]
fn the_console_accepts_every_advertised_name() {
    let (inner, outer) = (ports::reserve(), ports::reserve());
    let _broker = start(&format!(
        "--listeners IN://127.0.0.1:{inner},OUT://127.0.0.1:{outer} \
         --listener-security-protocol-map IN:PLAINTEXT,OUT:PLAINTEXT \
         --advertised-listeners IN://localhost:{inner},OUT://outer.test:{outer}"
    ));
    let status =
        |host| request_with(outer, "GET", "/api/v1/topics", &format!("Host: {host}\r\n")).status;
    assert_eq!(["outer.test:1", "localhost", "other.test"].map(status), [200, 200, 421]);
}

/// `tests/console` has nginx and a browser. This test adds proxies that remove the path or the host.
#[test]
fn the_cookie_and_the_openapi_file_have_the_path_that_the_client_sees() {
    let (file, port) = (secret_file(), ports::reserve());
    let _broker = start(&format!(
        "--admin-port {port} --admin-token-file {} --console-url https://ops.test/a/b/",
        file.path().display()
    ));
    let proof = json!({ "token": PASSWORD }).to_string();
    for (sent, headers, seen) in [
        ("/a/b", "Host: ops.test\r\n", "/a/b"),
        ("", "Host: ops.test\r\n", "/a/b"),
        ("", "Host: 127.0.0.1\r\nOrigin: https://ops.test\r\n", "/a/b"),
        ("", "Host: localhost\r\n", ""),
    ] {
        let head = send(port, "POST", &format!("{sent}/api/v1/session"), headers, &proof).head;
        assert!(head.contains(&format!("Path={seen}/api/v1;")), "{headers}{head}");
        let file = request_with(port, "GET", &format!("{sent}/api/v1/openapi.yaml"), headers);
        assert!(file.body.contains(&format!("- {{url: {seen}/api/v1}}")), "{headers}");
    }
    let statuses = ["/a/b", "/a/b/", "/a/bc", "/a/b/metrics"].map(|path| get(port, path).status);
    assert_eq!(statuses, [200, 200, 404, 404]);
    let foreign = "Host: ops.test\r\nOrigin: https://ops.test:8443\r\n";
    assert_eq!(send(port, "POST", "/a/b/api/v1/session", foreign, &proof).status, 403);
}
