//! The documents: their references are current, and whatever they point at exists.
//!
//! `UPDATE_GOLDEN=1 cargo test --test broker manual::` rewrites the generated pages.

mod links;
mod references;

use std::path::{Path, PathBuf};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: impl AsRef<Path>) -> String {
    let path: PathBuf = root().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn every_alert_has_its_severity_and_a_remedy_in_the_manual() {
    let rules = read("deploy/prometheus/chronik.rules.yml");
    let mut alerts: Vec<(&str, &str)> = rules
        .split("- alert: ")
        .skip(1)
        .map(|rule| {
            let (_, severity) = rule.split_once("severity: ").expect("an alert has a severity");
            (rule.lines().next().unwrap(), severity.lines().next().unwrap())
        })
        .collect();
    let page = read("docs/reference/alerts.md");
    let mut described: Vec<(&str, &str)> = page
        .lines()
        .filter(|line| line.starts_with("| `Chronik"))
        .map(|line| {
            let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
            let [name, severity, meaning, remedy] = cells[..] else { panic!("four cells: {line}") };
            assert!(!meaning.is_empty() && !remedy.is_empty(), "an empty cell: {line}");
            (name.trim_matches('`'), severity)
        })
        .collect();
    alerts.sort_unstable();
    described.sort_unstable();
    assert!(!alerts.is_empty());
    assert_eq!(described, alerts, "alerts.md (left) and the alert rules (right) differ");
}
