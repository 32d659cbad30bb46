//! `topic trim`: deletes the records before an offset or a time (DeleteRecords, KIP-107).
//!
//! The command finds an offset for each partition, shows them, and asks. It sends exactly those offsets, so a record
//! that arrives while it waits for the confirmation is never deleted.

use std::collections::BTreeMap;

use admin::offsets;
use admin::untimed::{self, Boundaries, Purpose};
use clap::{Arg, ArgGroup, ArgMatches, Command};
use client::Cluster;
use serde_json::{json, Value};

use super::describe::cleanup_policy;
use super::flags::{chosen, indexes, many, switch, within, WrongNumber};
use super::results::{table, Format};
use super::{names, one_topic};
use crate::cli::client::connect::{checked, in_session, Session, EARLIEST, LATEST};
use crate::cli::confirm;
use crate::cli::output::note;
use crate::failure::{Exit, Failure};
use crate::input::moment;

const COLUMNS: [(&str, &str); 5] = [
    ("PARTITION", "partition"),
    ("FIRST", "first_offset"),
    ("NEW FIRST", "new_first_offset"),
    ("NEXT", "next_offset"),
    ("OFFSETS", "records"),
];

/// How far the clock of whoever has named a time may be ahead.
const CLOCK_ERROR_MS: i64 = 60_000;

pub(crate) fn command() -> Command {
    Command::new("trim")
        .visible_alias("trim-prefix")
        .about("Delete a topic's records before an offset or timestamp")
        .long_about(
            "Delete a topic's records before an offset or timestamp. The command shows what will \
             be deleted and prompts for confirmation. The remaining records keep their offsets.",
        )
        .arg(one_topic())
        .arg(
            Arg::new("before-offset")
                .long("before-offset")
                .visible_alias("offset")
                .value_name("OFFSET")
                .value_parser(Before::offset)
                .help("The first offset to keep, or `end` to delete all records"),
        )
        .arg(
            Arg::new("before-time")
                .long("before-time")
                .value_name("TIME")
                .allow_hyphen_values(true)
                .value_parser(|text: &str| moment::parse(text).map(Before::Timestamp))
                .help(
                    "Delete everything before the first record at or after this time: \
                     2026-03-01T14:30Z, or 7d for 7 days ago",
                ),
        )
        .group(ArgGroup::new("before").args(["before-offset", "before-time"]).required(true))
        .arg(
            indexes("partition")
                .long("partition")
                .short('p')
                .visible_alias("partitions")
                .value_name("N")
                .help("Comma-separated partitions to trim [default: all]"),
        )
        .arg(switch("dry-run", "Show what would be deleted without deleting it"))
        .arg(confirm::flag("Delete the records without confirmation").alias("no-confirm"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let before = matches.get_one("before-offset").or(matches.get_one("before-time"));
    let job = Trim {
        topic: names(matches).remove(0),
        partitions: many(matches, "partition"),
        before: *before.expect("clap requires one"),
        dry_run: matches.get_flag("dry-run"),
        yes: confirm::is_given(matches),
        format: Format::of(matches),
    };
    if matches!(job.before, Before::Timestamp(at_ms) if at_ms > moment::now_ms() + CLOCK_ERROR_MS) {
        let failure = Failure::new(
            Exit::Usage,
            "--before-time is in the future, so all records would be deleted",
        );
        return Err(failure
            .hint("check the date and the time zone; `--before-offset end` deletes all records"));
    }
    in_session(move |session| trim(session, job))
}

struct Trim {
    topic: String,
    partitions: Vec<i32>,
    before: Before,
    dry_run: bool,
    yes: bool,
    format: Format,
}

/// Where the records begin that are kept.
#[derive(Clone, Copy)]
enum Before {
    Offset(i64),
    Timestamp(i64),
    End,
}

impl Before {
    fn offset(text: &str) -> Result<Before, WrongNumber> {
        match text.trim().to_ascii_lowercase().as_str() {
            "end" | "latest" => Ok(Before::End),
            _ => within(0..=i64::MAX)(text).map(Before::Offset),
        }
    }
}

/// The offsets of one partition: `first <= new_first <= next`.
struct Cut {
    first: i64,
    new_first: i64,
    next: i64,
}

/// By partition.
type Cuts = BTreeMap<i32, Cut>;

async fn trim(session: Session, job: Trim) -> Result<(), Failure> {
    let (name, format) = (&job.topic, job.format);
    let wanted = Vec::from_iter(chosen(&session.topic(name).await?, &job.partitions)?);
    check_policy(&session, name).await?;
    let mut cuts = plan(&session, name, &wanted, job.before).await?;
    let (shown, planned) = (table(COLUMNS, &rows(&cuts)), records(&cuts));
    let deletes = planned > 0 && !job.dry_run;
    if deletes && !job.yes {
        format.tell(&shown);
        let refusal = Failure::new(Exit::Failed, "no records were deleted")
            .hint("`--yes` deletes them without asking");
        confirm::ask(&format!("Delete {} of topic {name} for good?", up_to(planned)), refusal)?;
    } else {
        format.text(&shown);
    }
    let outcome = match deletes {
        true => delete(&session, name, &mut cuts).await,
        false => Ok(()),
    };
    let records = records(&cuts);
    let text = match job.dry_run {
        true => format!("dry run: {} would be deleted\n", up_to(records)),
        false => format!("topic {name}: {} deleted\n", up_to(records)),
    };
    let document = json!({ "topic": name, "dry_run": job.dry_run, "records": records, "partitions": rows(&cuts) });
    format.show(&text, &document);
    outcome
}

/// Refuses early what the broker would refuse. A user who may not read the options gets the broker's own refusal.
async fn check_policy(session: &Session, name: &str) -> Result<(), Failure> {
    let policy = match cleanup_policy(session, name).await {
        Err(failure) if failure.is_disconnect => return Err(failure),
        policy => policy.unwrap_or_default(),
    };
    match policy {
        Some(policy) if !policy.contains("delete") => Err(Failure::new(
            Exit::Failed,
            format!("topic `{name}` cannot be trimmed: its cleanup.policy is `{policy}`"),
        )
        .hint("add `delete` to the policy with `topic alter`; retention.ms then applies too")),
        _ => Ok(()),
    }
}

async fn plan(
    session: &Session,
    topic: &str,
    wanted: &[i32],
    before: Before,
) -> Result<Cuts, Failure> {
    let firsts = offsets::of(session, topic, wanted, EARLIEST).await?;
    let nexts = offsets::of(session, topic, wanted, LATEST).await?;
    let at_time = match before {
        Before::Timestamp(ms) => {
            untimed::search(session, topic, &nexts, ms, Purpose::Deleting).await?
        }
        _ => Boundaries::default(),
    };
    at_time.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    let mut cuts = Cuts::new();
    for number in wanted.iter().copied() {
        let (first, next) = (firsts[&number].max(0), nexts[&number].max(0));
        let offset = match before {
            Before::Offset(offset) if offset > next => {
                return Err(beyond_end(number, offset, next))
            }
            Before::Offset(offset) => offset,
            Before::Timestamp(_) => at_time.offsets[&number],
            Before::End => next,
        };
        let first = first.min(next);
        cuts.insert(number, Cut { first, new_first: offset.clamp(first, next), next });
    }
    Ok(cuts)
}

/// Such an offset is not taken for the end, because a digit too many would delete everything.
fn beyond_end(partition: i32, offset: i64, next: i64) -> Failure {
    let message =
        format!("offset {offset} is beyond the end of partition {partition}, which is {next}");
    Failure::new(Exit::Failed, message).detail("no records were deleted").hint(
        "`--partition` chooses partitions, and `--before-offset end` deletes all their records",
    )
}

/// Leaves in `cuts` what the brokers have confirmed, also if it fails.
async fn delete(session: &Session, name: &str, cuts: &mut Cuts) -> Result<(), Failure> {
    let mut pending = BTreeMap::new();
    for (number, cut) in cuts.iter_mut().filter(|(_, cut)| cut.new_first > cut.first) {
        pending.insert(*number, std::mem::replace(&mut cut.new_first, cut.first));
    }
    let mut outcome = Ok(());
    let mut leaders = session.leaders(name).await?;
    leaders.retain(|number, _| pending.contains_key(number));
    for (leader, numbers) in client::by_leader(&leaders) {
        let offsets = numbers.into_iter().map(|number| (number, pending[&number])).collect();
        for (number, trimmed) in admin::topics::trim(session, leader, name, &offsets).await? {
            match (trimmed, cuts.get_mut(&number).zip(pending.remove(&number))) {
                (Ok(()), Some((cut, offset))) => cut.new_first = offset,
                (trimmed, _) => outcome = outcome.and(trimmed),
            }
        }
    }
    outcome.map_err(Failure::from).map_err(|failure| match failure.code {
        Some(net::ErrorCode::PolicyViolation) => failure.hint(
            "a mirror is trimmed in its source, and a topic's cleanup.policy must include `delete`",
        ),
        _ => failure,
    })?;
    pending.keys().next().map_or(Ok(()), |number| {
        let what = format!("partition {number} of topic `{name}` was not trimmed");
        checked(&what, net::ErrorCode::LeaderNotAvailable.code(), None)
    })
}

/// Counts offsets. Transaction markers and records that compaction has removed have offsets too.
fn records(cuts: &Cuts) -> i64 {
    cuts.values().map(|cut| cut.new_first - cut.first).fold(0, i64::saturating_add)
}

fn up_to(offsets: i64) -> String {
    format!("{}{offsets} record(s)", if offsets > 0 { "up to " } else { "" })
}

fn rows(cuts: &Cuts) -> Vec<Value> {
    let row = |(number, cut): (&i32, &Cut)| {
        json!({
            "partition": number,
            "first_offset": cut.first,
            "new_first_offset": cut.new_first,
            "next_offset": cut.next,
            "records": cut.new_first - cut.first,
        })
    };
    cuts.iter().map(row).collect()
}
