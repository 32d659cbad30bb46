//! Generates the references of commands, settings and metrics from what the binary prints.
//!
//! The references of Kafka's APIs and configurations are written by tests of the crates that have
//! their tables.

use std::fmt::Write;

use super::{read, root};
use crate::support::{chronik, output};

const GENERATED: &str = "A test generates this page; do not edit it.";

fn assert_current(page: &str, expected: &str) {
    let path = format!("docs/reference/{page}");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(root().join(&path), expected).unwrap();
    }
    let hint = "run `UPDATE_GOLDEN=1 cargo test --test broker manual::`";
    assert!(read(&path) == expected, "{path} is out of date: {hint}");
}

fn printed(arguments: &[&str]) -> String {
    // The help is as wide as the terminal, up to 100 columns.
    let ended = output(chronik().args(arguments).env("COLUMNS", "100"));
    assert!(ended.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&ended.stderr));
    String::from_utf8(ended.stdout).unwrap()
}

/// Text for a cell of a table, in which `|` and `<` have a meaning.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "&lt;")
}

#[test]
fn commands_are_current() {
    let mut page = format!(
        "# Commands\n\nThis page contains the `--help` output of every command. The exit codes \
         are listed under [chronik-server](#chronik-server). {GENERATED}\n"
    );
    let settings = printed(&["config", "reference"]);
    let headings: Vec<&str> = settings.lines().filter_map(section_title).collect();
    let mut shared = items(&printed(&["topic", "--help"]));
    shared.retain(|it| it.trim_start().starts_with('-') && !it.contains("--help"));
    assert!(shared.concat().contains("--bootstrap-server"), "shared options are not found");
    write!(page, "\n## Client options\n\n```text\n{}```\n", shared.concat()).unwrap();
    describe_command(&mut page, &[], &headings, &shared);
    assert!(page.contains("\n### chronik-server topic create\n"), "subcommands are not found");
    assert_current("commands.md", &page);
}

/// The lines of a help text, each with the more deeply indented and empty lines that continue it.
fn items(help: &str) -> Vec<String> {
    let lines: Vec<_> = help.split_inclusive('\n').collect();
    let items = lines.chunk_by(|_, next| next.starts_with("        ") || next.trim().is_empty());
    items.map(<[_]>::concat).collect()
}

/// Appends a command's help, without the `shared` options and the flags below the `headings` of
/// settings, and then the help of its subcommands.
fn describe_command(page: &mut String, words: &[&str], headings: &[&str], shared: &[String]) {
    let help = printed(&[words, &["--help"]].concat());
    let is_shared =
        |item: &String| shared.iter().any(|it| it.split_whitespace().eq(item.split_whitespace()));
    let (common, own): (Vec<_>, Vec<_>) = items(&help).into_iter().partition(is_shared);
    let is_client = common.len() == shared.len();
    let help = if is_client { own.concat() } else { help };
    let (mut kept, mut subcommands, mut heading) = (String::new(), Vec::new(), "");
    let mut has_settings = false;
    for line in help.lines().map(str::trim_end) {
        if !line.is_empty() && !line.starts_with(' ') {
            heading = line.trim_end_matches(':');
        }
        has_settings |= headings.contains(&heading);
        if !headings.contains(&heading) {
            writeln!(kept, "{line}").unwrap();
        }
        let name = line.strip_prefix("  ").and_then(|rest| rest.split(' ').next());
        subcommands.extend(name.filter(|name| heading == "Commands" && !name.is_empty()));
    }
    let level = if words.len() < 2 { "##" } else { "###" };
    let title = [&["chronik-server"], words].concat().join(" ");
    write!(page, "\n{level} {title}\n\n```text\n{}\n```\n", kept.trim_end()).unwrap();
    if has_settings {
        page.push_str("\nThis command also accepts [settings](settings.md) as flags.\n");
    }
    if is_client {
        page.push_str("\nThe [client options](#client-options) also apply.\n");
    }
    for name in subcommands {
        describe_command(page, &[words, &[name]].concat(), headings, shared);
    }
}

fn section_title(line: &str) -> Option<&str> {
    line.strip_prefix("# ---- ")?.strip_suffix(" ----")
}

#[test]
fn settings_are_current() {
    let mut page = format!(
        "# Settings\n\nThis page lists all broker settings. A setting's flag is its name with \
         dashes (`--kafka-port`), and its environment variable is `CHRONIK_` plus its name in \
         upper case (`CHRONIK_KAFKA_PORT`). Passwords and the gossip key have no flags.\n\
         [Configuration](../configuration.md) explains the order of precedence. `chronik-server \
         config reference` prints this reference as a TOML file.\n{GENERATED}\n"
    );
    let reference = printed(&["config", "reference"]);
    for paragraph in reference.split("\n\n").skip(1).map(str::trim_end) {
        match section_title(paragraph) {
            Some(title) => {
                write!(page, "\n## {title}\n\n| setting | default | meaning |\n|---|---|---|\n")
            }
            None => writeln!(page, "{}", setting_row(paragraph)),
        }
        .unwrap();
    }
    assert!(page.contains("\n| `kafka_port` | `9092` | The port"), "settings are not found");
    assert_current("settings.md", &page);
}

/// A setting is a comment whose last line is `name = default`, or which ends with a TOML table.
fn setting_row(paragraph: &str) -> String {
    let lines: Vec<&str> = paragraph.lines().map(|line| line[1..].trim()).collect();
    let table = lines.iter().position(|line| line.starts_with("[["));
    let at = table.unwrap_or(lines.len() - 1);
    let (name, default) = match table {
        Some(_) => (lines[at].trim_matches(['[', ']']), ""),
        None => lines[at].split_once(" =").unwrap_or_else(|| panic!("no setting: {paragraph}")),
    };
    let default = match default.trim() {
        "" => "unset".to_owned(),
        value => format!("`{value}`"),
    };
    format!("| `{name}` | {default} | {} |", cell(lines[..at].join(" ").trim()))
}

/// `metrics.rs` holds the golden file to what a running broker shows.
#[test]
fn metrics_are_current() {
    let mut page = format!(
        "# Metrics\n\n`GET /metrics` exposes these metrics in the Prometheus text format. See \
         [Monitoring](../monitoring.md) for alerts and dashboards. WAL stands for write-ahead log, \
         and ISR for in-sync replica set.\n\n\
         Five gauges are not in the table, because they are exported only where they apply:\n\n\
         - `chronik_certificate_expiry_time_seconds`, with TLS: the earliest expiry of the node's \
         certificates, in seconds since the Unix epoch.\n\
         - `chronik_tls_expiry_time_seconds`, with TLS: the same for [each certificate, authority \
         and revocation list](tls-files.md#expiry).\n\
         - `chronik_oauth_keys`, with OAUTHBEARER: the number of signing keys loaded.\n\
         - `chronik_partition_transaction_age_seconds`: the age of a partition's oldest open \
         transaction.\n\
         - `chronik_peer_round_trip_seconds`, in a cluster: the median of the last 50 round-trip \
         times to each live `peer`.\n\n\
         A cluster with [links](link-events.md) also has the metrics `chronik_link_*`.\n\n\
         A share group with [key ordering, a back-off or a \
         delay](../queues.md#keep-each-keys-order) has the gauge \
         `chronik_share_waiting_records` for each `group`, `topic` and `partition`, at the \
         partition's leader. While a record that does not wait for a retry holds up others of \
         its key, it also has `chronik_share_blocking_offset` and \
         `chronik_share_blocked_records`.\n\n\
         {GENERATED}\n\n| metric | type | labels | meaning |\n|---|---|---|---|\n"
    );
    for line in read("tests/golden/metrics.txt").lines() {
        let fields: Vec<&str> = line.splitn(4, ' ').collect();
        let [name, kind, labels, help] = fields[..] else { panic!("no metric: {line}") };
        let labels = labels.trim_matches(['{', '}']).replace(',', ", ");
        writeln!(page, "| `{name}` | {kind} | {labels} | {} |", cell(help)).unwrap();
    }
    assert_current("metrics.md", &page);
}
