//! The names that scripts use: commands, flags, variables, keys, routes, JSON fields, metrics and exit codes.
//!
//! They are taken from a binary, one a line. Today's binary must have all lines of every release.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::api::Api;
use super::links::{self, Source};
use super::nodes::Nodes;
use super::setup::Setup;
use super::{has_links, open_node, outputs, recorded, releases, schemas, tiered};
use super::{BEFORE_LEVELS, WITH_WINDOW_CHANGES};
use crate::support::http::{get, request};
use crate::support::{command_of, output, ports, running};

pub type Lines = BTreeSet<String>;

#[test]
fn no_name_of_a_release_is_gone() {
    let program = Path::new(env!("CARGO_BIN_EXE_chronik-server"));
    // Both parts wait for seconds: one for a link, and the other for a port.
    let mut today = std::thread::scope(|scope| {
        let tiered = scope.spawn(|| of_tiered_archive(WITH_WINDOW_CHANGES, program));
        let broker = open_node(&Setup::of(BEFORE_LEVELS), "node-stopped");
        let lines = &of_program(program, broker.port()) | &of_node(broker.port());
        &lines | &tiered.join().unwrap()
    });
    // Some metrics appear only in a cluster, or after an event. Another test holds this page against the binary.
    let metrics = document("docs/reference/metrics.md");
    let rows = metrics.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
    let introduction = metrics.lines().take_while(|line| !line.starts_with('|'));
    let named = introduction.flat_map(|line| line.split('`').skip(1).step_by(2));
    today.extend(rows.map(|(name, _)| name).chain(named).map(|name| format!("metric {name}")));
    for release in releases() {
        let recorded = recorded(&release, "surface");
        let gone: Vec<_> = recorded.lines().filter(|line| !today.contains(*line)).collect();
        assert!(gone.is_empty(), "release {release} has {gone:#?}");
    }
}

fn document(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// The command line and the configuration. A broker listens on `used_port`.
pub fn of_program(program: &Path, used_port: u16) -> Lines {
    let print = |arguments: &[&str]| {
        String::from_utf8(output(command_of(program).args(arguments)).stdout).unwrap()
    };
    let (mut lines, mut commands) = (Lines::new(), vec![String::new()]);
    while let Some(command) = commands.pop() {
        let help = print(&command.split_whitespace().chain(["--help"]).collect::<Vec<_>>());
        let below = section(&help, "Commands:").filter(|name| *name != "help");
        commands.extend(below.map(|name| format!("{command} {name}")));
        lines.extend(section(&help, "Exit codes:").map(|code| format!("exit code {code}")));
        lines.extend(flags(&help).map(|flag| format!("flag{command} {flag}")));
        lines.extend(variables(&help));
        lines.insert(format!("command{command}"));
    }
    let reference = print(&["config", "reference"]);
    lines.extend(variables(&reference));
    for line in reference.lines().filter_map(|line| line.strip_prefix("# ")) {
        let names = |start| {
            line.strip_prefix(start)
                .into_iter()
                .flat_map(|it: &str| it.trim_end_matches('.').split(", "))
        };
        let key = line.split_once(" =").map(|(key, _)| key).filter(|key| !key.contains(' '));
        lines.extend(
            key.into_iter().chain(names("Also understood as: ")).map(|key| format!("key {key}")),
        );
        lines.extend(names("Also read from: ").map(|name| format!("variable {name}")));
    }
    lines.extend(exit_codes(program, used_port));
    lines
}

/// The first words of the entries below a heading of a help text.
fn section<'a>(help: &'a str, heading: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = help
        .lines()
        .skip_while(move |line| *line != heading)
        .skip(1)
        .take_while(|line| !line.is_empty());
    lines
        .filter(|line| !line.starts_with("      "))
        .filter_map(|line| line.split_whitespace().next())
}

fn flags(help: &str) -> impl Iterator<Item = &str> {
    let is_entry = |line: &&str| line.starts_with("  -") || line.starts_with("      --");
    let entries = help.lines().filter(is_entry).map(|line| line.trim().split("  ").next().unwrap());
    let aliases = help.split("[alias").skip(1).map(|rest| rest.split(']').next().unwrap());
    let words = entries.chain(aliases).flat_map(|text| text.split([' ', ',', '\n', '[']));
    words.filter(|word| word.starts_with('-'))
}

fn variables(text: &str) -> impl Iterator<Item = String> + '_ {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words
        .filter(|word| word.starts_with("CHRONIK_") && !word.ends_with('_'))
        .map(|word| format!("variable {word}"))
}

fn exit_codes(program: &Path, used_port: u16) -> Lines {
    let directory = tempfile::tempdir().unwrap();
    let data = format!("--data-dir={}", directory.path().display());
    let (used, free) = (format!("--kafka-port={used_port}"), ports::reserve());
    let (nobody, free) = (format!("127.0.0.1:{free}"), format!("--kafka-port={free}"));
    let cases: [(&str, &[&str]); 5] = [
        ("--version", &["--version"]),
        ("a broker that does not answer", &["topic", "list", "--bootstrap-server", &nobody]),
        ("an unknown flag", &["standalone", "--unknown"]),
        ("a port in use", &["standalone", &data, &used]),
        ("an unusable data folder", &["standalone", "--data-dir=/dev/null/data", &free]),
    ];
    let code = |arguments| output(command_of(program).args(arguments)).status.code().unwrap();
    cases
        .into_iter()
        .map(|(what, arguments)| format!("exit code {} for {what}", code(arguments)))
        .collect()
}

/// As [`of_node`], with the names that need a bucket, the console, links or the schema registry.
pub fn of_tiered_archive(release: &str, program: &Path) -> Lines {
    let setup = Setup::of(release);
    let source = has_links(release).then(|| Source::open(running(program), release));
    source.iter().for_each(|source| source.connect(&setup));
    let broker = tiered::open(running(program), &setup, "tiered-stopped");
    let api = Api::of_node(broker.port());
    api.assert_served();
    if source.is_none() {
        return &api.names() | &of_node(broker.port());
    }
    let nodes = Nodes::of_broker(&broker);
    links::wait_for_reports(&nodes);
    let mut lines = &api.names() | &schemas::names(&setup);
    // The registry has counted responses by now, and the commands have not changed the links yet.
    lines.extend(of_node(broker.port()));
    lines.extend(outputs::names(program, &setup, &nodes));
    lines
}

/// The responses of a running node over HTTP. The routes that are tried are those of the manual.
pub fn of_node(port: u16) -> Lines {
    let (mut lines, manual) = (Lines::new(), document("docs/reference/http.md"));
    let cells = manual
        .lines()
        .filter(|line| line.starts_with("| `/"))
        .filter_map(|line| line.split('|').nth(1));
    for path in cells.flat_map(|cell| cell.split('`').filter_map(|it| it.strip_prefix('/'))) {
        for method in ["GET", "POST"] {
            let response = request(port, method, &format!("/{path}"));
            if ![404, 405].contains(&response.status) {
                let route = format!("{method} /{path}");
                fields(
                    &serde_json::from_str(&response.body).unwrap_or_default(),
                    &format!("field {route} "),
                    &mut lines,
                );
                lines.insert(format!("route {route}"));
            }
        }
    }
    let metrics = get(port, "/metrics").body;
    let families = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    lines.extend(families.map(|(name, _)| format!("metric {name}")));
    lines
}

pub fn fields(value: &Value, above: &str, lines: &mut Lines) {
    value
        .as_array()
        .into_iter()
        .flatten()
        .for_each(|element| fields(element, &format!("{above}[]"), lines));
    // A key that is a path is data, and differs in each run.
    let members = value.as_object().into_iter().flatten();
    for (name, value) in members.filter(|(name, _)| !name.starts_with('/')) {
        lines.insert(format!("{above}.{name}"));
        fields(value, &format!("{above}.{name}"), lines);
    }
}
