//! What the log shows at `debug`, and what a bug report has from before a crash.

use std::net::UdpSocket;

use serde_json::Value;

use super::{printed, Subject};
use crate::support::{chronik, output, ports, run, Broker};

/// The node's part of a report, and the warnings of the command.
fn report(arguments: &[&str]) -> (Value, String) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("report.json");
    let ended = output(chronik().arg("bug-report").args(arguments).arg("--file").arg(&file));
    assert!(ended.status.success(), "{ended:?}");
    let report: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    (report["nodes"][0].clone(), String::from_utf8(ended.stderr).unwrap())
}

#[test]
fn the_request_log_names_the_client_and_keeps_its_text_on_one_line() {
    let subject = Subject::secured(&[]);
    subject.run(&["topic", "create", "unlogged"]);
    subject.run(&["broker", "log-level", "chronik_net::requests=debug"]);
    subject.run(&["topic", "create", "orders"]);
    printed(subject.feed(&["produce", "orders"], b"planted\n"));
    subject.run(&["consume", "orders", "--group", "a\nb", "--from-beginning", "--until-end"]);
    subject.broker.wait_for_line("chronik_net::requests: LeaveGroup");

    let log = subject.broker.log();
    let line = |api: &str| {
        let start = format!("chronik_net::requests: {api} version=");
        log.lines().find(|it| it.contains(&start)).unwrap_or_else(|| panic!("no {api}: {log}"))
    };
    for part in [r#"principal="User:admin""#, r#"topics="orders""#, "client_id=", "time_us="] {
        assert!(line("CreateTopics").contains(part), "{part}: {}", line("CreateTopics"));
    }
    assert!(line("Produce").contains("topics="), "{}", line("Produce"));
    assert!(line("JoinGroup").contains("time_us="), "{}", line("JoinGroup"));
    assert!(!log.contains("planted") && !log.contains(r#"topics="unlogged""#), "{log}");
}

#[test]
fn the_dns_library_logs_its_queries_only_when_it_is_named() {
    let lines_of_library = |filter: &str| {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        server.set_read_timeout(Some(crate::support::TIMEOUT)).unwrap();
        let flags = format!(
            "--log-filter {filter} --discovery-srv chronik.test --bootstrap-expect 3 --node-id 1 \
             --advertised-addr 127.0.0.1 --kafka-port {} --dns-server {}",
            crate::cluster::growing::reserve_pair(),
            server.local_addr().unwrap()
        );
        let mut broker = Broker::begin_in(&std::env::temp_dir(), &Vec::from_iter(flags.split(' ')));
        server.recv(&mut [0; 512]).unwrap();
        broker.terminate();
        broker.log().lines().filter(|it| it.contains(" DEBUG hickory")).count()
    };
    assert_eq!(lines_of_library("debug"), 0);
    assert!(lines_of_library("debug,hickory=debug") > 0);
}

#[test]
fn a_report_has_the_lines_before_a_crash_or_says_that_it_lacks_them() {
    let mut broker = Broker::start_with(&["--kafka-port", &ports::reserve().to_string()]);
    let of_cluster = |broker: &Broker| report(&["cluster", "-b", &broker.address()]);
    printed(run(&["topic", "create", "before-the-crash", "-b", &broker.address()]));

    // A node whose data directory disappears aborts.
    let (data_dir, away) = (broker.data_dir(), broker.data_dir().with_extension("away"));
    std::fs::rename(&data_dir, &away).unwrap();
    assert!(!broker.wait_for_end().success());
    std::fs::rename(&away, &data_dir).unwrap();
    // The next start fails too.
    let (wal, hidden) = (data_dir.join("wal"), data_dir.with_extension("wal"));
    std::fs::rename(&wal, &hidden).unwrap();
    std::fs::write(&wal, "").unwrap();
    let port = ports::reserve().to_string();
    let flags = ["--kafka-port", &port, "--data-dir", data_dir.to_str().unwrap()];
    assert!(!output(chronik().arg("standalone").args(flags)).status.success());
    std::fs::remove_file(&wal).unwrap();
    std::fs::rename(&hidden, &wal).unwrap();
    let local = report(&["local", "--data-dir", data_dir.to_str().unwrap()]);
    broker.restart();
    for (node, _) in [local, of_cluster(&broker)] {
        let lines = node["last_run"]["log"].to_string();
        assert!(lines.contains("before-the-crash") && lines.contains("stops at once"), "{lines}");
        assert!(lines.contains("A later start has failed too"), "{lines}");
    }

    broker.kill();
    broker.restart();
    let (_, warnings) = of_cluster(&broker);
    assert!(warnings.contains("The log from before its crash"), "{warnings}");

    assert!(broker.terminate().success());
    broker.restart();
    let (node, warnings) = of_cluster(&broker);
    assert!(node["last_run"].is_null() && !warnings.contains("crash"), "{warnings}");
}
