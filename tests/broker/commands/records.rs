//! `produce` and `consume`, and what their tests share.

mod consume;
mod group;
mod keys;
mod produce;

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Output, Stdio};
use std::sync::{Arc, Mutex};

use rustix::process::{kill_process, Pid, Signal};

use super::{printed, Subject};
use crate::support::eventually;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn run(subject: &Subject, line: &str) -> String {
    subject.run(&words(line))
}

/// Runs `produce` with these arguments.
fn feed(subject: &Subject, arguments: &str, input: impl AsRef<[u8]>) -> Output {
    subject.feed(&words(&format!("produce {arguments}")), input.as_ref())
}

fn write(subject: &Subject, arguments: &str, input: impl AsRef<[u8]>) {
    printed(feed(subject, arguments, input));
}

/// What `consume` prints of all that is there.
fn read(subject: &Subject, arguments: &str) -> String {
    run(subject, &format!("consume {arguments} --from-beginning -e"))
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

/// A command that runs beside the test, and is killed if the test fails.
struct Running {
    child: Child,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Running {
    /// Starts a command whose output nobody reads yet.
    fn start(subject: &Subject, line: &str) -> Running {
        let mut command = subject.command(&words(line));
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Running { child: child.spawn().unwrap(), lines: Arc::default() }
    }

    /// Collects its output from now on.
    fn collecting(mut self) -> Running {
        let (out, lines) = (BufReader::new(self.child.stdout.take().unwrap()), self.lines.clone());
        std::thread::spawn(move || {
            out.lines().for_each(|line| lines.lock().unwrap().push(line.unwrap()))
        });
        self
    }

    fn lines(&self) -> Vec<String> {
        self.lines.lock().unwrap().clone()
    }

    fn interrupt(&self) {
        kill_process(Pid::from_child(&self.child), Signal::INT).unwrap();
    }

    /// Waits for its exit code and its standard error.
    fn end(&mut self) -> (Option<i32>, String) {
        drop(self.child.stdin.take());
        eventually("the command ends", || self.child.try_wait().unwrap().is_some());
        let mut said = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut said).unwrap();
        (self.child.wait().unwrap().code(), said)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_line_that_the_broker_would_refuse_or_forget_is_caught_first() {
    let subject = super::Subject::open(&[]);
    subject.run(&["topic", "create", "kept", "-p", "4", "--config", "cleanup.policy=compact"]);
    let keyed =
        |number| format!("{{\"key\":\"{number}\",\"value\":\"v\",\"timestamp\":1700000000}}\n");
    let input = [keyed(1), "{\"value\":\"v\"}\n".into(), (3..20).map(keyed).collect()].concat();
    let (_, said) =
        super::refusal(subject.feed(&["produce", "kept", "--input", "json"], input.as_bytes()));
    assert!(said.contains("line 2 has no key") && said.contains("--from-line 2\n"), "{said}");
    assert_eq!(
        subject.run(&["consume", "kept", "--from-beginning", "-e", "-f", "%k %T"]),
        "1 1700000000000"
    );
    assert_eq!(subject.refused(&["topic", "trim", "kept", "--before-time", "2262-01-01"]).0, 2);
}

#[test]
fn a_member_reads_a_later_partition_from_its_first_record() {
    let subject = super::Subject::open(&["--group-initial-rebalance-delay-ms", "0"]);
    subject.run(&["topic", "create", "grown"]);
    let mut member = subject.command(&["consume", "grown", "--group", "g", "-n", "1"]);
    let member = std::thread::spawn(move || crate::support::output(&mut member));
    let has_joined = || subject.json(&["group", "list"])["groups"][0]["state"] == "Stable";
    crate::support::eventually("the member has joined", has_joined);
    subject.run(&["topic", "add-partitions", "grown", "--num", "1"]);
    super::printed(subject.feed(&["produce", "grown", "-p", "1"], b"first\n"));
    assert_eq!(super::printed(member.join().unwrap()), "first\n");
}

#[test]
fn a_consumer_without_a_group_reads_an_added_partition() {
    let subject = super::Subject::open(&[]);
    super::printed(subject.feed(&["produce", "grown", "-p", "0"], b"old\n"));
    let printed = tempfile::NamedTempFile::new().unwrap();
    let mut consume = subject.command(&["consume", "grown", "--from-beginning", "-n", "2"]);
    let mut consumer = consume.stdout(printed.reopen().unwrap()).spawn().unwrap();
    let has = |text| std::fs::read_to_string(&printed).unwrap() == text;
    crate::support::eventually("it has started", || has("old\n"));
    subject.run(&["topic", "add-partitions", "grown", "--num", "50"]);
    super::printed(subject.feed(&["produce", "grown", "-p", "50"], b"new\n"));
    crate::support::eventually("it has found the partition", || has("old\nnew\n"));
    assert!(consumer.wait().unwrap().success());
}
