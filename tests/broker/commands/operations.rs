//! What an operator uses when something is wrong: the clients' metrics, log levels, and the bug report.

use std::path::Path;

use kafka_protocol::messages::{ApiKey, GetTelemetrySubscriptionsRequest, PushTelemetryRequest};
use net::compress::{compress, Codec};
use requests::telemetry::metrics;
use serde_json::{json, Value};

use super::{on_both, printed, Subject, PASSWORD};
use crate::cluster::Cluster;
use crate::support::wire::Wire;
use crate::support::{chronik, eventually, http, output, ports};

fn run_on(address: &str, line: &str) -> String {
    printed(output(chronik().args(line.split(' ')).args(["-b", address])))
}

fn read(file: &Path) -> (String, Value) {
    let text = std::fs::read_to_string(file).unwrap();
    (text.clone(), serde_json::from_str(&text).unwrap())
}

#[test]
fn the_series_of_a_client_follow_it_to_another_node_and_its_failures_outlast_it() {
    let cluster = Cluster::start();
    let series = |node| http::get(cluster.port(node), "/metrics/clients").body;
    let ask = |node| {
        Wire::connect(cluster.port(node)).request(0, &GetTelemetrySubscriptionsRequest::default())
    };
    run_on(&cluster.address(1), "client-metrics set others --match client_id=other.*");
    assert_eq!((ask(1).requested_metrics.len(), ask(1).push_interval_ms), (0, 300_000));
    run_on(&cluster.address(1), "client-metrics set all --metrics org.apache --interval 1h");
    assert!(run_on(&cluster.address(1), "client-metrics list").contains("3600000"));
    eventually("all nodes ask", || (1..=3).all(|node| !ask(node).requested_metrics.is_empty()));

    let given = ask(1);
    let push = |node, message: &[u8], change: fn(&mut PushTelemetryRequest)| {
        let mut request = PushTelemetryRequest::default()
            .with_client_instance_id(given.client_instance_id)
            .with_subscription_id(given.subscription_id)
            .with_compression_type(Codec::Zstd as i8)
            .with_metrics(compress(Codec::Zstd, None, message).unwrap().into());
        change(&mut request);
        Wire::connect(cluster.port(node)).request(0, &request).error_code
    };
    let posing = [("user", "admin"), ("a\"b", "x\"}\nchronik_up 1")];
    let message = metrics(&[
        ("org.apache.kafka.producer.record.error.total", &[], 3.0),
        ("org.apache} 1\nchronik_up", &posing, 1.0),
        ("unwanted", &[], 1.0),
        ("org.apache.unmeasured", &[], f64::NAN),
        ("org.apache.escaped", &[("a", &"\x01".repeat(300))], 1.0),
    ]);
    assert_eq!(given.push_interval_ms, 20 * 60_000);
    assert_eq!(push(1, &vec![0; 17 << 20], |_| ()), 118);
    assert_eq!(push(1, &[0xff], |_| ()), 87);
    assert_eq!(push(1, &message, |it| it.subscription_id ^= 1), 117);
    assert_eq!([push(1, &message, |_| ()), push(1, &message, |_| ())], [0, 89]);
    let text = series(1);
    let [odd, failed] = Vec::from_iter(text.lines())[..] else { panic!("{text}") };
    let own = http::get(cluster.port(1), "/metrics").body;
    assert!(own.contains("\nchronik_telemetry_dropped_series_total 1\n"));
    assert!(failed.starts_with("kafka_client_producer_record_error_total{user=\"ANONYMOUS\","));
    assert!(odd.starts_with("kafka_client_org_apache__1_chronik_up{user=\"ANONYMOUS\","));
    assert!(odd.ends_with(r#"a_b="x\"}\nchronik_up 1",attribute_user="admin"} 1.0"#), "{odd}");

    assert_eq!(push(2, &message, |_| ()), 0);
    eventually("only the new node has them", || {
        (series(1), series(2)) == (String::new(), text.clone())
    });
    let shown = http::get(cluster.port(3), "/api/v1/cluster/client-metrics").body;
    let shown: Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(
        [&shown["clients"][0]["instances"], &shown["clients"][0]["failed_records"]],
        [1.0, 3.0]
    );
    let mut last = vec![("org.apache.kafka.producer.record.error.total", &[][..], 8.0)];
    last.resize(50_000, ("org.apache.wide", &[], 1.0));
    assert_eq!(push(2, &metrics(&last), |it| it.terminating = true), 0);
    assert_eq!(series(2), failed.replace(" 3.0", " 8.0\n"));
    // Older versions of librdkafka push null if no metric matches.
    let (id, subscription) = (given.client_instance_id, given.subscription_id.to_be_bytes());
    let null = [id.as_bytes(), &subscription[..], &[0; 4]].concat();
    let response = Wire::connect(cluster.port(3)).call_with(ApiKey::PushTelemetry, 0, &null);
    assert_eq!(response.unwrap()[4..6], [0, 0]);
    run_on(&cluster.address(2), "client-metrics delete all");
    assert_eq!(push(2, &message, |_| ()), 117);
}

#[test]
fn a_log_level_changes_for_a_time_and_never_silences_the_audit_log() {
    on_both(|subject| {
        let level = |name: &str| {
            let all = subject.json(&["broker", "log-level"])["loggers"].take();
            all.as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["level"].clone()
        };
        subject.run(&["broker", "log-level", "off"]);
        assert_eq!(["root", "chronik_wal", "audit"].map(level), ["OFF", "OFF", "INFO"]);
        subject.run(&["topic", "create", "audited"]);
        subject.broker.wait_for_line("CreateTopics");
        assert!(subject.refused(&["broker", "log-level", "audit=warn"]).1.contains("audit log"));
        assert!(subject
            .refused(&["broker", "log-level", "wal=debug"])
            .1
            .contains("does not exist"));
        subject.run(&[
            "broker",
            "log-level",
            "chronik_net=debug",
            "--reset",
            "root",
            "--for",
            "3s",
        ]);
        subject.broker.wait_for_line("DEBUG chronik_net");
        subject.broker.wait_for_line("a changed log level has ended");
        assert_eq!(["root", "chronik_net"].map(level), ["INFO", "INFO"]);
    });
}

#[test]
fn a_report_has_no_secret_or_record_at_any_log_level_and_can_hide_names() {
    let directory = tempfile::tempdir().unwrap();
    let [token, key] = ["planted-admin-token-0123456789", "planted-delegation-key-0123456789"];
    let files =
        [token, key].map(|it| super::private(&directory.path().join(&it[8..13]), it.as_bytes()));
    let [token_file, key_file] = files.each_ref().map(|it| it.to_str().unwrap());
    let port = ports::reserve().to_string();
    let mut subject = Subject::secured(
        &[
            ["--admin-port", &port],
            ["--admin-token-file", token_file],
            ["--delegation-token-secret-key-file", key_file],
        ]
        .concat(),
    );
    let password = subject.file("new", b"planted-password-of-a-user");
    subject.run(&["broker", "log-level", "trace"]);
    subject.run(&["user", "create", "zelda", "--password-file", password.to_str().unwrap()]);
    subject.run(&["topic", "create", "payroll", "merger-plans", "__takeover", "4711"]);
    assert!(subject.feed(&["produce", "payroll"], b"planted-record\n").status.success());
    subject.run(&["consume", "payroll", "--group", "quietfolk", "--from-beginning", "--until-end"]);
    subject.run(&["topic", "delete", "merger-plans", "--yes"]);

    let address = format!("127.0.0.1:{port}");
    let mut unauthenticated = subject.command(&["bug-report", "cluster", "-b", &address]);
    assert!(super::refusal(output(unauthenticated.env_remove("CHRONIK_COMMAND_CONFIG")))
        .1
        .contains("admin token"));
    let report = |name: &str, flags: &[&str]| {
        let file = directory.path().join(name);
        let mut command = subject.command(&["bug-report", "cluster", "-b", &address, "--file"]);
        printed(output(command.arg(&file).args(flags).env("CHRONIK_ADMIN_TOKEN_FILE", token_file)));
        read(&file)
    };
    let ((plain, fields), (hidden, _)) = (report("plain", &[]), report("hidden", &["--anonymize"]));
    subject.broker.wait_for_line("HTTP POST /admin/report");
    for part in ["version", "settings", "doctor", "log", "problems", "replicas", "metrics_after"] {
        assert!(!fields["nodes"][0][part].is_null(), "{part}");
    }
    let pem = std::fs::read_to_string(subject.directory.path().join("certs/server.pem")).unwrap();
    let private = pem.lines().skip_while(|it| !it.contains("PRIVATE KEY")).nth(1).unwrap();
    for secret in ["planted", PASSWORD, private] {
        assert!(!plain.contains(secret) && !subject.broker.log().contains(secret), "{secret}");
    }
    for name in [
        "payroll",
        "merger",
        "takeover",
        r#"topic=\"4711"#,
        "zelda",
        "quietfolk",
        "127.0.0.1",
        "localhost",
    ] {
        assert!(plain.contains(name) && !hidden.contains(name), "{name}");
    }
    assert!(hidden.contains("chronik_wal_bytes_total{shard=") && hidden.contains("CreateTopics"));

    subject.broker.kill();
    let (file, data) = (directory.path().join("local"), subject.broker.data_dir());
    let mut command = chronik();
    command.args(["bug-report", "local", "--data-dir"]).arg(data).arg("--file").arg(&file);
    let log = directory.path().join("log");
    let line =
        "\u{feff}WARN http://u:planted@node/planted?planted and https://node/planted \"orders\"";
    // The limit of a line is in the middle of this password.
    let line = format!("{line}\n{}http://u:planted-password@node", "7 ".repeat(491));
    std::fs::write(&log, Vec::from_iter(line.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    command.args(["--anonymize", "--log-file"]).arg(log);
    printed(output(command.env("CHRONIK_INITIAL_PASSWORD", "planted-initial-password")));
    let (text, fields) = read(&file);
    assert!(
        !text.contains("planted") && text.contains(r#""WARN http://node and https://node \"name"#),
        "{text}"
    );
    assert_eq!(fields["nodes"][0]["log"][1], "7 ".repeat(491).trim_end());
    assert!(
        ["files", "doctor", "settings"].iter().all(|it| !fields["nodes"][0][it].is_null()),
        "{text}"
    );
}

#[test]
fn a_report_needs_no_quorum_and_names_what_it_lacks() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 1);
    let (addresses, directory) = (cluster.addresses(), cluster.directory().to_owned());
    let report = |name: &str| {
        run_on(
            &addresses,
            &format!("bug-report cluster --file {}", directory.join(name).display()),
        );
        let (_, report) = read(&directory.join(name));
        let nodes = report["nodes"].as_array().unwrap().iter().map(|it| it["node_id"].clone());
        (Value::from_iter(nodes), report["missing"].to_string())
    };
    assert_eq!(report("all"), (json!([1, 2, 3]), "[]".to_owned()));
    [1, 3].into_iter().for_each(|node| cluster.node(node).kill());
    let (nodes, missing) = report("one");
    assert!(
        nodes == json!([2]) && missing.contains("Node 1") && missing.contains("Node 3"),
        "{missing}"
    );
    cluster.node(2).kill();
    cluster.begin(&[2]);
    eventually("it listens", || http::try_get(cluster.port(2), "/health").is_ok());
    assert_eq!(report("restarted").0, json!([2]));
}
