//! `group reset-offsets`: sets the offsets at which a group without consumers continues.
//!
//! All new offsets are found first and then committed with one request, so a wrong topic or partition changes nothing.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, ArgMatches, Command};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::OffsetCommitRequest;
use serde_json::json;

use super::target::{self, Target};
use super::{committed, group_id, names, one_group, Offsets};
use crate::cli::client::connect::{
    checked, in_session, text, topic_name, Session, EARLIEST, LATEST,
};
use crate::cli::client::coordinator::{coordinator, Coordinated};
use crate::cli::output::{list, note};
use crate::cli::topic::flags::{chosen, indexes, many, switch, within, WrongNumber, INDEXES};
use crate::cli::topic::results::{table, Format};
use crate::failure::{Exit, Failure};

const COLUMNS: [(&str, &str); 4] = [
    ("TOPIC", "topic"),
    ("PARTITION", "partition"),
    ("OFFSET", "offset"),
    ("NEW OFFSET", "new_offset"),
];

pub fn command() -> Command {
    let command = Command::new("reset-offsets")
        .about("Reset the committed offsets of a consumer group that has no active members")
        .arg(one_group())
        .arg(
            Arg::new("topic")
                .long("topic")
                .value_name("TOPIC")
                .action(ArgAction::Append)
                .value_parser(topic_and_partitions)
                .help(
                    "A topic to reset, or TOPIC:0,1 for specific partitions; can be repeated \
                     [default: all topics with committed offsets]",
                ),
        )
        .arg(
            switch("all-topics", "Reset all topics with committed offsets (the default)")
                .conflicts_with("topic"),
        )
        .arg(
            indexes("partition")
                .long("partition")
                .value_name("N")
                .help("Comma-separated partitions to reset [default: all]"),
        );
    target::with_flags(command)
        .arg(switch("dry-run", "Show the new offsets without committing them"))
        .arg(switch("execute", "Commit the new offsets (the default)").conflicts_with("dry-run"))
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let reset = Reset {
        group: names(matches).remove(0),
        topics: many(matches, "topic"),
        partitions: many(matches, "partition"),
        to: Target::read(matches),
        dry_run: matches.get_flag("dry-run"),
        format: Format::of(matches),
    };
    in_session(move |session| reset_offsets(session, reset))
}

struct Reset {
    group: String,
    topics: Vec<(String, Vec<i32>)>,
    /// For the topics that name none of their own.
    partitions: Vec<i32>,
    to: Target,
    dry_run: bool,
    format: Format,
}

fn topic_and_partitions(text: &str) -> Result<(String, Vec<i32>), WrongNumber> {
    let Some((topic, numbers)) = text.split_once(':') else { return Ok((text.into(), Vec::new())) };
    Ok((topic.into(), numbers.split(',').map(within(INDEXES)).collect::<Result<_, _>>()?))
}

async fn reset_offsets(mut session: Session, reset: Reset) -> Result<(), Failure> {
    let group = &reset.group;
    let node = coordinator(&mut session, Coordinated::Group, group).await?;
    let before = committed(&mut session, node, group).await?;
    let topics = match reset.topics.is_empty() {
        true => before.keys().map(|name| (name.clone(), Vec::new())).collect(),
        false => reset.topics.clone(),
    };
    if topics.is_empty() {
        return Err(Failure::new(Exit::Failed, format!("group `{group}` has no offsets"))
            .hint("--topic names the topics to set offsets for"));
    }
    let (mut after, mut rows, none) = (Offsets::new(), Vec::new(), BTreeMap::new());
    for (name, own) in topics {
        let old = before.get(&name).unwrap_or(&none);
        let named = if own.is_empty() { &reset.partitions } else { &own };
        for (number, offset) in new_offsets(&mut session, &name, named, old, reset.to).await? {
            if after.entry(name.clone()).or_default().insert(number, offset).is_none() {
                let old = old.get(&number).filter(|offset| **offset >= 0);
                rows.push(json!({ "topic": name, "partition": number, "offset": old, "new_offset": offset }));
            }
        }
    }
    if !reset.dry_run {
        commit(&mut session, node, group, after).await?;
    }
    let remark = if reset.dry_run { "dry run: no offsets were set\n" } else { "" };
    let document = json!({ "group": group, "dry_run": reset.dry_run, "partitions": rows });
    reset.format.show(&(table(COLUMNS, &rows) + remark), &document);
    Ok(())
}

/// The new offsets of the `named` partitions of a topic, or of all.
async fn new_offsets(
    session: &mut Session,
    name: &str,
    named: &[i32],
    old: &BTreeMap<i32, i64>,
    to: Target,
) -> Result<BTreeMap<i32, i64>, Failure> {
    let mut topic = session.topic(name).await?;
    let wanted = chosen(&topic, named)?;
    topic.partitions.retain(|partition| wanted.contains(&partition.partition_index));
    let first = session.offsets(&topic, None, EARLIEST).await?;
    let next = session.offsets(&topic, None, LATEST).await?;
    let known = match to {
        Target::Timestamp(timestamp) => session.offsets(&topic, None, timestamp).await?,
        _ => old.clone(),
    };
    let (mut new, mut unshifted) = (BTreeMap::new(), Vec::new());
    for (number, next) in next {
        let first = first.get(&number).copied().unwrap_or_default();
        match to.resolve(first, next, known.get(&number).copied()) {
            Some(offset) => drop(new.insert(number, offset)),
            None => unshifted.push(number),
        }
    }
    if unshifted.is_empty() {
        return Ok(new);
    }
    let lack = format!(
        "the group has no offset to shift in partition {} of topic `{name}`",
        list(unshifted)
    );
    // Many consumers commit nothing for a partition from which they have read nothing.
    if named.is_empty() && !new.is_empty() {
        note(&format!("warning: {lack}, and gets none"));
        return Ok(new);
    }
    Err(Failure::new(Exit::Failed, lack)
        .hint("set one with --to earliest, --to latest or --to OFFSET"))
}

async fn commit(
    session: &mut Session,
    node: i32,
    group: &str,
    offsets: Offsets,
) -> Result<(), Failure> {
    let partition = |(number, offset): (i32, i64)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(number)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("")))
    };
    let topics = offsets.into_iter().map(|(name, offsets)| {
        OffsetCommitRequestTopic::default()
            .with_name(topic_name(&name))
            .with_partitions(offsets.into_iter().map(partition).collect())
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(topics.collect());
    let answer = session.at(node, &request, 8).await?;
    let what = format!("the offsets of group `{group}` were not set");
    let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| checked(&what, partition.error_code, None))
}
