//! The JSON of the commands for operators, and progress bars.

mod backup;
mod cluster;
mod directory;
pub(super) mod terminal;

use std::process::{Command, Output};

use serde_json::Value;

use super::{printed, private, Subject, PASSWORD};
use crate::cluster::growing::reserve_pair;
use crate::support::{chronik, output, ports, Broker};

/// The nodes of one cluster, and what an operator needs for them. Commands ask the first node.
struct Site {
    subject: Subject,
    /// Of the first node. `Broker` knows it only once the node serves.
    kafka_port: u16,
    /// Only if the cluster is secured. It has TLS.
    admin_port: Option<u16>,
}

impl Site {
    /// Begins the first node, which may not serve yet.
    fn begin(is_secured: bool, flags: &str) -> Site {
        let directory = tempfile::tempdir().unwrap();
        printed(output(chronik().args(["certs", "init"]).current_dir(&directory)));
        private(&directory.path().join("password"), PASSWORD.as_bytes());
        private(&directory.path().join("token"), b"the admin token of the test\n");
        let admin_port = is_secured.then(ports::reserve);
        let admin = admin_port.map(|port| {
            format!("--admin-port {port} --admin-ssl-keystore-location certs/server.pem")
        });
        let (broker, kafka_port) = node(&directory, admin.as_deref(), flags);
        let mut subject = Subject { broker, properties: None, directory };
        subject.properties = is_secured.then(|| subject.properties_of("admin", PASSWORD));
        Site { subject, kafka_port, admin_port }
    }

    /// Begins another node, and returns its Kafka port too. Its admin port has no TLS.
    fn another(&self, flags: &str) -> (Broker, u16) {
        let admin = self.admin_port.map(|_| format!("--admin-port {}", ports::reserve()));
        node(&self.subject.directory, admin.as_deref(), flags)
    }

    /// Of a secured node, it names both the Kafka listener and the admin port.
    fn command(&self, line: &str) -> Command {
        let mut command = self.subject.command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.subject.directory);
        let admin = self.admin_port.map(|port| format!(",https://localhost:{port}"));
        let places = format!("localhost:{}{}", self.kafka_port, admin.unwrap_or_default());
        command.env("CHRONIK_BOOTSTRAP_SERVER", places).env("SSL_CERT_FILE", "certs/ca.pem");
        command.envs(self.admin_port.map(|_| ("CHRONIK_ADMIN_TOKEN_FILE", "token")));
        command
    }

    fn run(&self, line: &str) -> Output {
        output(&mut self.command(line))
    }

    /// The JSON of a command that must end with this exit code.
    fn json(&self, line: &str, code: i32) -> Value {
        document(self.run(&format!("{line} --output json")), code)
    }

    /// Writes so many records of a kilobyte, which cannot be compressed, to a new topic with one partition.
    fn fill(&self, topic: &str, records: usize) {
        self.subject.run(&[
            "topic",
            "create",
            topic,
            "--partitions",
            "1",
            "--replication-factor",
            "1",
        ]);
        let record = |_| (0..999).map(|_| fastrand::alphanumeric()).chain(['\n']);
        let input: String = (0..records).flat_map(record).collect();
        printed(self.subject.feed(&["produce", topic], input.as_bytes()));
    }
}

/// A node with its Kafka port. With the flags of an admin port, it is secured.
fn node(directory: &tempfile::TempDir, admin: Option<&str>, flags: &str) -> (Broker, u16) {
    let port = reserve_pair();
    let listener = match admin {
        None => format!("--kafka-port {port} --bind-addr 127.0.0.1"),
        Some(admin) => format!(
            "{admin} --listeners SASL_SSL://127.0.0.1:{port} --ssl-keystore-location certs/server.pem \
             --initial-password-file password --super-users User:admin --admin-token-file token \
             --raft-ssl-keystore-location certs/node.pem --raft-ssl-truststore-location certs/ca.pem"
        ),
    };
    let flags = format!("{listener} {flags} --advertised-addr localhost --shards 1");
    let flags: Vec<&str> = flags.split_whitespace().collect();
    let directory = directory.path().to_owned();
    let host = Box::new(move |command: &mut Command| {
        command.current_dir(&directory);
    });
    (Broker::begin(host, &std::env::temp_dir(), &flags), port)
}

/// The standard output of a command that has ended with this exit code: one JSON document, and nothing else.
fn document(ended: Output, code: i32) -> Value {
    let [stdout, stderr] = [&ended.stdout, &ended.stderr].map(|it| String::from_utf8_lossy(it));
    assert_eq!(ended.status.code(), Some(code), "{stdout}{stderr}");
    assert!(!stderr.contains(['\x1b', '\r']), "a pipe got a bar: {stderr:?}");
    serde_json::from_str(&stdout).unwrap_or_else(|error| panic!("{error}: {stdout}{stderr}"))
}

#[track_caller]
fn assert_fields(object: &Value, names: &str) {
    let mut names: Vec<&str> = names.split_whitespace().collect();
    names.sort_unstable();
    let fields = object.as_object().unwrap_or_else(|| panic!("no object: {object}")).keys();
    let mut fields: Vec<&str> = fields.map(String::as_str).collect();
    fields.sort_unstable();
    assert_eq!(fields, names);
}

#[test]
fn certs_init_names_its_files_and_takes_a_time() {
    let directory = tempfile::tempdir().unwrap();
    let init = |more: &[&str]| {
        let mut command = chronik();
        command.args(["certs", "init", "--dir", "~/tls", "--output", "json"]).args(more);
        output(command.env("HOME", directory.path()).current_dir(&directory))
    };
    let first = document(init(&["--days", "2 years"]), 0);
    assert_fields(&first, "files");
    assert_fields(&first["files"][0], "path created purpose");
    let key = directory.path().join("tls/ca.key");
    assert_eq!(first["files"][0]["path"], key.to_str().unwrap());
    let saved_on_windows = std::fs::read_to_string(&key).unwrap().replace('\n', "\r\n");
    std::fs::write(&key, format!("\u{feff}{saved_on_windows}")).unwrap();
    let second = document(init(&["--client", "a, b"]), 0);
    let created = second["files"].as_array().unwrap().iter().map(|it| it["created"] == true);
    assert_eq!(created.collect::<Vec<_>>(), [false, false, false, false, false, true, true]);
    assert!(directory.path().join("tls/client-b.pem").exists());
    for wrong in ["0", "36h", "6M", "11y"] {
        assert_eq!(init(&["--days", wrong]).status.code(), Some(2), "{wrong}");
    }
}
