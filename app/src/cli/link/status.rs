//! `chronik-server link status`: the state and the lag of each mirror, and which groups can move.
//!
//! Column names are an interface.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use clap::{ArgMatches, Command};
use links::documents::{AllLinks, LinkStatus};
use net::text::counted;
use rt::Shard;
use serde_json::json;

use super::{ask, name_argument, path, switch};
use crate::cli::client::connect::on_shard;
use crate::cli::cluster::progress::bytes;
use crate::cli::output::{self, note, or_dash, plain, Table};
use crate::cli::progress;
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};
use crate::input::moment::now_ms;

const INTERVAL: Duration = Duration::from_secs(2);
/// The time left follows from so many of the last lags.
const SAMPLES: usize = 15;
/// The controller measures once a second, so a mirror that keeps up shows this much.
const CAUGHT_UP_SECONDS: i64 = 3;

pub(crate) fn command() -> Command {
    Command::new("status")
        .about("Show the state and lag of each mirror, and which groups can move")
        .long_about(
            "Show the state and lag of each mirror, and which groups can move. Exits with code 1 if a link has a \
             problem.",
        )
        .arg(name_argument().required(false).help("The link to show [default: all]"))
        .arg(switch("watch", "Print the lag and the time left every two seconds, until interrupted"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (path, format) =
        (path("status", &[("name", matches.get_one("name").cloned())]), Format::of(matches));
    if matches.get_flag("watch") {
        progress::end();
        return on_shard(async move |shard| watch(&shard, &path, format).await);
    }
    let all = on_shard(async move |shard| ask::<AllLinks>(&shard, "GET", &path).await)?;
    let text = Vec::from_iter(all.links.iter().map(describe)).join("\n");
    format.show(if all.links.is_empty() { "no links\n" } else { &text }, &json!(all));
    all.links.iter().for_each(warn);
    let problem = all
        .links
        .iter()
        .find_map(|link| Some(format!("link {}: {}", link.name, link.problem.as_ref()?)));
    problem.map_or(Ok(()), |problem| Err(Failure::new(Exit::Failed, plain(&problem))))
}

pub(super) fn warn(link: &LinkStatus) {
    for warning in &link.warnings {
        note(&plain(&format!("warning: link {}: {warning}", link.name)));
    }
}

fn describe(link: &LinkStatus) -> String {
    let follows = if link.paused { "is paused, with" } else { "follows" };
    let mut out =
        format!("link {} {follows} cluster {}", plain(&link.name), plain(&link.source_cluster_id));
    if link.bytes_per_second > 0 {
        out += &format!(", at most {}/s on each node", bytes(link.bytes_per_second));
    }
    let mut topics = Table::new(&["TOPIC", "STATE", "PARTITIONS", "LAG", "LAG-SECONDS", "PROBLEM"]);
    for it in &link.mirrors {
        let doubt = it.may_lack_tombstones.then_some("it may have deleted keys or aborted records");
        let (count, problem) =
            (it.partitions.to_string(), or_dash(it.problem.as_deref().or(doubt)));
        topics.row([
            it.topic.clone(),
            it.state.clone(),
            count,
            or_dash(it.lag),
            or_dash(it.lag_seconds),
            problem,
        ]);
    }
    for it in &link.skipped {
        topics.row([
            it.topic.clone(),
            "skipped".into(),
            "-".into(),
            "-".into(),
            "-".into(),
            it.reason.clone(),
        ]);
    }
    let mut groups = Table::new(&["GROUP", "STATE", "CHECKED", "PROBLEM"]);
    for it in &link.groups {
        let checked = format!("{} s ago", (now_ms() - it.checked_ms).max(0) / 1000);
        groups.row([
            it.group.clone(),
            it.state.clone(),
            checked,
            or_dash(it.problem.as_ref().or(it.missing.as_ref())),
        ]);
    }
    let groups = if link.groups.is_empty() { String::new() } else { format!("\n{groups}") };
    format!("{out}\n\n{topics}{}{groups}", late_writes(link))
}

/// The offsets that the source has taken since a promotion.
fn late_writes(link: &LinkStatus) -> String {
    let promoted = link.mirrors.iter().filter(|it| it.state == "promoted");
    let partitions = promoted.flat_map(|mirror| mirror.details.iter().map(move |it| (mirror, it)));
    let rows = Vec::from_iter(partitions.filter_map(|(mirror, it)| {
        let (first, end) = it.end.zip(it.source_end).filter(|(first, end)| first < end)?;
        Some([mirror.topic.clone(), it.partition.to_string(), format!("{first} to {}", end - 1)])
    }));
    if rows.is_empty() {
        return String::new();
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSETS-ONLY-IN-SOURCE"]);
    for row in rows {
        table.row(row);
    }
    format!("\n{table}")
}

/// Ends when nobody reads its output. After the first response, a failure is only noted.
async fn watch(shard: &Shard, path: &str, format: Format) -> Result<(), Failure> {
    let (mut lags, mut has_begun) = (BTreeMap::new(), false);
    while !output::is_lost() {
        match ask::<AllLinks>(shard, "GET", path).await {
            Ok(all) => {
                let line = |link: &LinkStatus| {
                    progress_line(link, lags.entry(link.name.clone()).or_default(), now_ms())
                };
                let text = String::from_iter(all.links.iter().map(line));
                format.show(if text.is_empty() { "no links\n" } else { &text }, &json!(all));
            }
            Err(failure) if has_begun => note(&format!("warning: {}", failure.message)),
            Err(failure) => return Err(failure),
        }
        has_begun = true;
        shard.sleep(INTERVAL).await;
    }
    Ok(())
}

/// `lags` has the earlier lags of this link, each after its time, while it had `count` mirrors.
fn progress_line(
    link: &LinkStatus,
    (count, lags): &mut (usize, VecDeque<(i64, i64)>),
    now_ms: i64,
) -> String {
    let mirrors = || link.mirrors.iter().filter(|it| it.lag_seconds.is_some());
    let lag = mirrors().try_fold(0, |sum: i64, it| Some(sum.saturating_add(it.lag?)));
    // The lag in seconds of a new mirror begins at 0, however much it lacks.
    if std::mem::replace(count, mirrors().count()) != *count {
        lags.clear();
    }
    lags.extend(lag.map(|lag| (now_ms, lag)));
    lags.drain(..lags.len().saturating_sub(SAMPLES));
    let progress = match (lag, mirrors().filter_map(|it| it.lag_seconds).max()) {
        (_, None) => String::new(),
        _ if link.paused => ", paused".to_owned(),
        (None, _) => ", lag unknown".to_owned(),
        (Some(0), Some(seconds)) if seconds > CAUGHT_UP_SECONDS => ", lag unknown".to_owned(),
        (Some(lag), Some(seconds))
            if lag == 0 || (seconds <= CAUGHT_UP_SECONDS && lags.len() > 2) =>
        {
            format!(", lag {lag}, caught up")
        }
        (Some(lag), _) => format!(", lag {lag}, {}", time_left(lags)),
    };
    let ready =
        link.groups.iter().filter(|it| ["can_move", "moved"].contains(&it.state.as_str())).count();
    let (all, groups) = (counted(mirrors().count(), "mirror"), counted(link.groups.len(), "group"));
    let problem = link.problem.as_ref().map_or(String::new(), |it| format!("; {}", plain(it)));
    format!(
        "{}: {all}{progress}; {ready} of {groups} can move or have moved{problem}\n",
        plain(&link.name)
    )
}

/// From how fast the lag has shrunk since it was largest.
fn time_left(lags: &VecDeque<(i64, i64)>) -> String {
    let largest = lags.iter().min_by_key(|(_, lag)| -lag);
    match largest.zip(lags.back()) {
        Some(((since_ms, most), (now_ms, lag))) if lag < most => {
            let seconds =
                (*lag as f64 * (now_ms - since_ms) as f64 / (most - lag) as f64 / 1000.0).ceil();
            match seconds {
                ..120.0 => format!("about {seconds} s left"),
                ..7200.0 => format!("about {:.0} min left", seconds / 60.0),
                _ => format!("about {:.1} h left", seconds / 3600.0),
            }
        }
        _ if lags.len() < 3 => "measuring the rate".to_owned(),
        _ => "not shrinking".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(state: &str, seconds: i64, details: serde_json::Value) -> LinkStatus {
        let filter = json!({"include": "", "exclude": ""});
        let mirror = json!({"topic": "t", "state": state, "partitions": 2, "lag": 0, "lag_seconds": seconds,
            "may_lack_tombstones": false, "details": details});
        let link = json!({"name": "old", "source_cluster_id": "", "paused": false, "topic_filter": filter,
            "group_filter": filter, "bytes_per_second": 0, "mirrors": [mirror], "skipped": [], "groups": []});
        serde_json::from_value(link).unwrap()
    }

    #[test]
    fn a_mirror_whose_source_is_silent_has_not_caught_up() {
        let line = |seconds| {
            progress_line(&link("following", seconds, json!([])), &mut Default::default(), 0)
        };
        assert!(line(1).contains("caught up") && line(13).contains("lag unknown"));
    }

    #[test]
    fn late_writes_are_listed_for_each_partition() {
        let late = |number| json!({"partition": number, "end": 10, "source_end": 15 + number, "open_transactions": []});
        let text = describe(&link("promoted", 0, json!([late(0), late(1)])));
        assert!(text.contains("10 to 14") && text.contains("10 to 15"), "{text}");
    }

    #[test]
    fn the_time_left_follows_from_the_shrinking_lag() {
        let left =
            |lags: &[i64]| time_left(&(0..).step_by(2000).zip(lags.iter().copied()).collect());
        assert_eq!(left(&[1000]), "measuring the rate");
        assert_eq!(left(&[0, 1000, 900, 800]), "about 16 s left");
        assert_eq!(left(&[100_000, 99_900]), "about 33 min left");
        assert_eq!(left(&[500, 500, 600]), "not shrinking");
    }
}
