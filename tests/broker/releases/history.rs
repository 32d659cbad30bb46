//! The releases and their format levels, and the tables of the upgrade guide that follow from them.
//!
//! `UPDATE_GOLDEN=1 cargo test --test broker history::` rewrites those tables.

use std::fmt::Write;
use std::path::Path;

use shards::metadata::{enabled_between, FORMAT_LEVEL};

use super::{releases, unpack, BEFORE_LEVELS, FIRST};
use super::{WITH_GRANTS, WITH_HOLES, WITH_LEVELS, WITH_LINKS, WITH_POLICY, WITH_WINDOW_CHANGES};

pub struct Release {
    pub commit: &'static str,
    name: &'static str,
    /// The highest format level that it supports.
    pub level: u16,
}

/// The releases that have clusters, oldest first.
const RELEASES: [Release; 7] = [
    Release { commit: BEFORE_LEVELS, name: "0.1.0 (December)", level: 0 },
    Release { commit: WITH_LEVELS, name: "0.2.0", level: 5 },
    Release { commit: WITH_LINKS, name: "0.3.0", level: 8 },
    Release { commit: WITH_HOLES, name: "0.4.0", level: 9 },
    Release { commit: WITH_GRANTS, name: "0.5.0", level: 10 },
    Release { commit: WITH_POLICY, name: "0.6.0", level: 11 },
    Release { commit: WITH_WINDOW_CHANGES, name: "0.7.0", level: 12 },
];

/// The pages that describe each level, from level 1 on.
const DETAILS: [&str; FORMAT_LEVEL as usize] = [
    "",
    "[Recovery](recovery.md)",
    "[Metadata quorum](clusters.md#metadata-quorum), [shards](installing.md#processor), [multiple disks](installing.md#multiple-disks-jbod)",
    "[Backup](backup.md)",
    "[Leader placement](datacentres.md#leader-placement)",
    "[Prefix ownership](backup.md#prefix-ownership)",
    "[Queues](queues.md)",
    "[Links](links.md)",
    "[Kept WAL files](durability.md#kept-wal-files)",
    "[Stopping nodes](stopping.md), [balancing](balancing.md)",
    "[Strict profile](security.md#strict-profile), [teams](teams.md), [schemas](schemas.md), \
     [queues](queues.md)",
    "[Queues](queues.md#retries-and-delays)",
    "[Defaults for retention](configuration.md#defaults-for-retention)",
];

/// Those that can be in a cluster with this build.
const LAST_TWO: &[Release] = RELEASES.last_chunk::<2>().unwrap();

pub fn runs_beside(commit: &str) -> bool {
    LAST_TWO.iter().any(|release| release.commit == commit)
}

#[test]
fn peers_of_the_last_two_releases_are_accepted() {
    assert_eq!(replication::hello::VERSION_MIN, LAST_TWO[0].level + 1);
}

/// The newest release that cannot open a cluster of this level.
pub fn newest_below(level: u16) -> &'static Release {
    RELEASES.iter().rfind(|release| release.level < level).unwrap()
}

pub fn stored_level(commit: &str, archive: &str) -> u16 {
    let node = std::fs::read_to_string(unpack(commit, archive).path().join("data/node")).unwrap();
    let stored = node.lines().find_map(|line| line.strip_prefix("format_level = "));
    stored.map_or(0, |level| level.parse().unwrap())
}

#[test]
fn every_release_is_listed_with_the_level_that_it_has_stored() {
    let mut recorded = releases();
    recorded.retain(|commit| commit != FIRST);
    assert_eq!(recorded.len(), RELEASES.len(), "{recorded:?}");
    for release in &RELEASES {
        assert_eq!(stored_level(release.commit, "node-killed"), release.level, "{}", release.name);
    }
}

#[test]
fn the_upgrade_guide_has_the_levels_and_the_conditions_of_a_rollback() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/upgrading.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let expected = replace(&replace(&page, "rollback", &rollbacks()), "levels", &levels());
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(path, expected).unwrap();
    }
    let hint = "run `UPDATE_GOLDEN=1 cargo test --test broker history::`";
    assert!(page == expected, "docs/upgrading.md is out of date: {hint}");
}

fn replace(page: &str, part: &str, text: &str) -> String {
    let begin = format!("<!-- generated: {part} -->\n");
    let (before, rest) = page.split_once(&begin).expect(&begin);
    let end = rest.find("<!-- end -->").expect("each generated part has an end");
    format!("{before}{begin}\n{text}\n{}", &rest[end..])
}

fn rollbacks() -> String {
    let mut text = format!(
        "`cluster upgrade` raises a cluster to format level {FORMAT_LEVEL}, and a new cluster starts there. \
         **That ends a rollback to {} and all earlier releases for good.**\n\n\
         | rollback to | condition |\n|---|---|\n",
        newest_below(FORMAT_LEVEL).name
    );
    for Release { name, level, .. } in LAST_TWO.iter().rev() {
        let limit = match *level {
            FORMAT_LEVEL => {
                format!("It supports every format level of this version, up to {level}.")
            }
            _ => format!("The format level is at most {level}."),
        };
        writeln!(text, "| {name} | {limit} |").unwrap();
    }
    text
}

fn levels() -> String {
    let mut text = "| level | since | effect | see |\n|---|---|---|---|\n".to_owned();
    let baseline = ((0, "The baseline formats."), "");
    let later = enabled_between(0, FORMAT_LEVEL).zip(DETAILS);
    for ((level, effect), details) in std::iter::once(baseline).chain(later) {
        let first = RELEASES.iter().find(|release| release.level >= level);
        let since = first.map_or(env!("CARGO_PKG_VERSION"), |release| release.name);
        writeln!(text, "| {level} | {since} | {effect} | {details} |").unwrap();
    }
    text
}
