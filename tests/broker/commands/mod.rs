//! The commands that talk to a broker, each against an open one and a secured one.

mod access;
mod admin;
mod bench;
mod config_check;
mod dead_letters;
#[cfg(feature = "schema-registry")]
mod definitions;
mod harmless;
mod inputs;
mod kafka_settings;
mod link;
mod logs;
mod operations;
mod profiles;
mod readiness;
mod records;
mod reports;
#[cfg(feature = "schema-registry")]
pub mod schema;
mod shell;
mod wrong_port;

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::support::{chronik, output, ports, Broker};

const PASSWORD: &str = "a password of the test";

/// A broker, and what commands need to reach it.
pub struct Subject {
    pub broker: Broker,
    /// The client properties of the super user `admin`, if the broker is secured.
    pub properties: Option<PathBuf>,
    /// For the files of a test.
    pub directory: tempfile::TempDir,
}

/// Runs a test against an open broker, and then against a secured one.
pub fn on_both(test: impl Fn(&Subject)) {
    test(&Subject::open(&[]));
    test(&Subject::secured(&[]));
}

impl Subject {
    pub fn open(flags: &[&str]) -> Subject {
        let broker = Broker::start_with(&[&["--shards", "2"], flags].concat());
        Subject { broker, properties: None, directory: tempfile::tempdir().unwrap() }
    }

    /// With TLS, SCRAM and ACLs.
    pub fn secured(flags: &[&str]) -> Subject {
        let directory = tempfile::tempdir().unwrap();
        assert!(output(chronik().args(["certs", "init"]).current_dir(&directory)).status.success());
        let password = private(&directory.path().join("password"), PASSWORD.as_bytes());
        let keystore = directory.path().join("certs/server.pem");
        let port = ports::reserve().to_string();
        let listeners = format!("SASL_SSL://127.0.0.1:{port}");
        let security = [
            ["--shards", "2"],
            ["--listeners", &listeners],
            ["--advertised-addr", "localhost"],
            ["--ssl-keystore-location", keystore.to_str().unwrap()],
            ["--initial-password-file", password.to_str().unwrap()],
            ["--super-users", "User:admin"],
        ];
        let broker = Broker::start_with(&[security.as_flattened(), flags].concat());
        let mut subject = Subject { broker, properties: None, directory };
        subject.properties = Some(subject.properties_of("admin", PASSWORD));
        subject
    }

    /// Writes the client properties of a user of a secured broker.
    pub fn properties_of(&self, user: &str, password: &str) -> PathBuf {
        let text = format!(
            "security.protocol=SASL_SSL\nssl.ca.location={}\nsasl.mechanism=SCRAM-SHA-512\n\
             sasl.username={user}\nsasl.password={password}\n",
            self.directory.path().join("certs/ca.pem").display()
        );
        self.file(&format!("{user}.properties"), text.as_bytes())
    }

    /// Writes a file that only its owner can read.
    pub fn file(&self, name: &str, content: &[u8]) -> PathBuf {
        private(&self.directory.path().join(name), content)
    }

    /// The program with these arguments, and with the broker and the credentials in its environment.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = chronik();
        command
            .args(arguments)
            .env("CHRONIK_BOOTSTRAP_SERVER", format!("localhost:{}", self.broker.port()));
        command.envs(self.properties.iter().map(|path| ("CHRONIK_COMMAND_CONFIG", path)));
        command
    }

    /// What a command prints that must succeed.
    pub fn run(&self, arguments: &[&str]) -> String {
        printed(output(&mut self.command(arguments)))
    }

    /// The same with `--output json`.
    pub fn json(&self, arguments: &[&str]) -> Value {
        let text = self.run(&[arguments, &["--output", "json"]].concat());
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
    }

    /// Runs a command with this standard input.
    pub fn feed(&self, arguments: &[&str], input: &[u8]) -> Output {
        let input = std::fs::File::open(self.file("input", input)).unwrap();
        output(self.command(arguments).stdin(input))
    }

    /// The exit code and the message of a command that must fail.
    pub fn refused(&self, arguments: &[&str]) -> (i32, String) {
        refusal(output(&mut self.command(arguments)))
    }
}

/// The standard output of a command that must have succeeded.
pub fn printed(ended: Output) -> String {
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    String::from_utf8(ended.stdout).unwrap()
}

/// The exit code and the standard error of a command that must have failed.
pub fn refusal(ended: Output) -> (i32, String) {
    assert!(!ended.status.success(), "it succeeded: {}", String::from_utf8_lossy(&ended.stdout));
    (ended.status.code().unwrap(), String::from_utf8_lossy(&ended.stderr).into_owned())
}

fn private(path: &Path, content: &[u8]) -> PathBuf {
    let mut options = std::fs::File::options();
    let options = options.write(true).create(true).truncate(true).mode(0o600);
    options.open(path).unwrap().write_all(content).unwrap();
    path.to_owned()
}
