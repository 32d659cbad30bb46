//! `topic trim`: deletes the records before an offset or a time (DeleteRecords, KIP-107).
//!
//! The command finds an offset for each partition, shows them, and asks. It sends exactly those offsets, so a record
//! that arrives while it waits for the answer is never deleted.

use std::collections::BTreeMap;

use clap::{Arg, ArgGroup, ArgMatches, Command};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::DeleteRecordsRequest;
use serde_json::{json, Value};

use super::describe::options;
use super::flags::{chosen, indexes, many, switch, within, WrongNumber};
use super::results::{table, Format};
use super::{names, one_topic};
use crate::cli::client::connect::{
    checked, in_session, leaders, no_answer, topic_name, Session, EARLIEST, LATEST,
    REQUEST_TIMEOUT_MS,
};
use crate::cli::confirm;
use crate::failure::{Exit, Failure};
use crate::input::moment;

const COLUMNS: [(&str, &str); 5] = [
    ("PARTITION", "partition"),
    ("FIRST", "first_offset"),
    ("NEW FIRST", "new_first_offset"),
    ("NEXT", "next_offset"),
    ("RECORDS", "records"),
];

/// How far the clock of whoever has named a time may be ahead.
const CLOCK_ERROR_MS: i64 = 60_000;

pub fn command() -> Command {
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

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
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

async fn trim(mut session: Session, job: Trim) -> Result<(), Failure> {
    let (name, format) = (&job.topic, job.format);
    let mut topic = session.topic(name).await?;
    let wanted = chosen(&topic, &job.partitions)?;
    topic.partitions.retain(|partition| wanted.contains(&partition.partition_index));
    check_policy(&mut session, name).await?;
    let mut cuts = plan(&mut session, &topic, job.before).await?;
    let (shown, planned) = (table(COLUMNS, &rows(&cuts)), records(&cuts));
    let deletes = planned > 0 && !job.dry_run;
    if deletes && !job.yes {
        format.tell(&shown);
        let refusal = Failure::new(Exit::Failed, "no records were deleted")
            .hint("`--yes` deletes them without asking");
        confirm::ask(&format!("Delete {planned} record(s) of topic {name} for good?"), refusal)?;
    } else {
        format.text(&shown);
    }
    let outcome = match deletes {
        true => delete(&mut session, &topic, &mut cuts).await,
        false => Ok(()),
    };
    let records = records(&cuts);
    let text = match job.dry_run {
        true => format!("dry run: {records} record(s) would be deleted\n"),
        false => format!("topic {name}: {records} record(s) deleted\n"),
    };
    let document = json!({ "topic": name, "dry_run": job.dry_run, "records": records, "partitions": rows(&cuts) });
    format.show(&text, &document);
    outcome
}

/// Refuses early what the broker would refuse. A user who may not read the options gets the broker's own refusal.
async fn check_policy(session: &mut Session, name: &str) -> Result<(), Failure> {
    let options = match options(session, name).await {
        Err(failure) if failure.is_disconnect => return Err(failure),
        options => options.unwrap_or_default(),
    };
    let policy = options.iter().find(|option| option.name.as_str() == "cleanup.policy");
    match policy.and_then(|policy| policy.value.as_deref()) {
        Some(policy) if !policy.contains("delete") => Err(Failure::new(
            Exit::Failed,
            format!("topic `{name}` cannot be trimmed: its cleanup.policy is `{policy}`"),
        )
        .hint("add `delete` to the policy with `topic alter`; retention.ms then applies too")),
        _ => Ok(()),
    }
}

async fn plan(
    session: &mut Session,
    topic: &MetadataResponseTopic,
    before: Before,
) -> Result<Cuts, Failure> {
    let firsts = session.offsets(topic, None, EARLIEST).await?;
    // Before the search by time: if that finds nothing, all records up to here are older.
    let nexts = session.offsets(topic, None, LATEST).await?;
    let at_time = match before {
        Before::Timestamp(timestamp) => session.offsets(topic, None, timestamp).await?,
        _ => BTreeMap::new(),
    };
    let mut cuts = Cuts::new();
    for number in topic.partitions.iter().map(|partition| partition.partition_index) {
        let told = |offsets: &BTreeMap<i32, i64>| {
            offsets.get(&number).copied().ok_or_else(|| no_answer(&format!("partition {number}")))
        };
        let (first, next) = (told(&firsts)?.max(0), told(&nexts)?.max(0));
        let offset = match before {
            Before::Offset(offset) if offset > next => {
                return Err(beyond_end(number, offset, next))
            }
            Before::Offset(offset) => offset,
            Before::Timestamp(_) => Some(told(&at_time)?).filter(|it| *it >= 0).unwrap_or(next),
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
async fn delete(
    session: &mut Session,
    topic: &MetadataResponseTopic,
    cuts: &mut Cuts,
) -> Result<(), Failure> {
    let name = topic.name.clone().unwrap_or_default().to_string();
    let mut pending = BTreeMap::new();
    for (number, cut) in cuts.iter_mut().filter(|(_, cut)| cut.new_first > cut.first) {
        pending.insert(*number, std::mem::replace(&mut cut.new_first, cut.first));
    }
    let mut outcome = Ok(());
    for (leader, numbers) in leaders(topic, None)? {
        let partition = |number: i32| {
            let partition = DeleteRecordsPartition::default().with_partition_index(number);
            Some(partition.with_offset(*pending.get(&number)?))
        };
        let partitions: Vec<_> = numbers.into_iter().filter_map(partition).collect();
        if partitions.is_empty() {
            continue;
        }
        let asked =
            DeleteRecordsTopic::default().with_name(topic_name(&name)).with_partitions(partitions);
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![asked])
            .with_timeout_ms(REQUEST_TIMEOUT_MS);
        let answer = session.at(leader, &request, 2).await?;
        for result in answer.topics.iter().flat_map(|topic| &topic.partitions) {
            let number = result.partition_index;
            match (result.error_code, cuts.get_mut(&number), pending.remove(&number)) {
                (0, Some(cut), Some(offset)) => cut.new_first = offset,
                (code, ..) => {
                    let what = format!("partition {number} of topic `{name}` was not trimmed");
                    outcome = outcome.and(checked(&what, code, None));
                }
            }
        }
    }
    outcome?;
    pending.keys().next().map_or(Ok(()), |number| Err(no_answer(&format!("partition {number}"))))
}

/// Counts offsets. Transaction markers and records that compaction has removed have offsets too.
fn records(cuts: &Cuts) -> i64 {
    cuts.values().map(|cut| cut.new_first - cut.first).fold(0, i64::saturating_add)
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
