//! The broker on hosts that differ from a developer's: without io_uring, in a container with limits,
//! installed with a default data directory.

mod backends;
mod containers;
mod data_dir;
mod late_mounts;
mod loopback;
mod lost_files;
mod permissions;

use std::io::{Seek, Write};
use std::process::Command;

use crate::support::{chronik, output, Broker};

/// The exit code of a command, and all that it has printed.
fn run_on(host: impl Fn(&mut Command), arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = chronik();
    host(&mut command);
    let ended = output(command.args(arguments));
    let said = [ended.stdout, ended.stderr].concat();
    (ended.status.code(), String::from_utf8_lossy(&said).into_owned())
}

/// What a command prints that must succeed.
fn succeeds(host: impl Fn(&mut Command), arguments: &[&str]) -> String {
    let (code, said) = run_on(host, arguments);
    assert_eq!(code, Some(0), "{arguments:?}: {said}");
    said
}

/// Writes one record to each of the four partitions of a new topic, with the broker's own commands.
fn write_records(host: impl Fn(&mut Command), broker: &Broker) {
    let address = broker.address();
    succeeds(&host, &["topic", "create", "kept", "--partitions", "4", "-b", &address]);
    for partition in ["0", "1", "2", "3"] {
        let mut input = tempfile::tempfile().unwrap();
        writeln!(input, "{partition}").and_then(|()| input.rewind()).unwrap();
        let host = |command: &mut Command| host(command.stdin(input.try_clone().unwrap()));
        succeeds(host, &["produce", "kept", "--partition", partition, "-b", &address]);
    }
}

/// The records of [`write_records`] are there.
fn assert_records(host: impl Fn(&mut Command), broker: &Broker) {
    let consume = ["consume", "kept", "--from-beginning", "--until-end", "-b", &broker.address()];
    let said = succeeds(host, &consume);
    let mut lines = Vec::from_iter(said.lines());
    lines.sort_unstable();
    assert_eq!(lines, ["0", "1", "2", "3"]);
}

/// The line of the start screen or of the doctor's table with this name, with single blanks.
fn line(text: &str, name: &str) -> String {
    let found = text.lines().rfind(|it| it.trim_start().starts_with(&format!("{name}  ")));
    let found = found.unwrap_or_else(|| panic!("no line `{name}` in:\n{text}"));
    Vec::from_iter(found.split_whitespace()).join(" ")
}

/// The log of a broker that was started once, when it has the whole start screen.
fn screen(broker: &Broker) -> String {
    broker.wait_for_line("  metrics  ");
    broker.log()
}

/// The first two CPUs that this process may use; one on a machine that has no more.
fn cpus() -> Vec<usize> {
    rt::uring::Options::default().cpu_list().into_iter().take(2).collect()
}
