//! `group reset-offsets`: sets the offsets at which a group without consumers continues.
//!
//! All new offsets are found first and then committed with one request, so a wrong topic or partition changes nothing.
//! The coordinator may still refuse some of them, such as those of a topic that the user may not read.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use admin::groups::{self, coordinator, Committed, Coordinated};
use admin::offsets::{self, Offsets, Outcomes};
use admin::reset::{self, Target};
use clap::{Arg, ArgAction, ArgMatches, Command};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use serde_json::json;

use super::{names, one_group, target};
use crate::cli::client::connect::{in_session, Session};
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

pub(crate) fn command() -> Command {
    let command = Command::new("reset-offsets")
        .about("Reset the offsets of a group that has no active members")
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
        .arg(switch("share-group", "If the group does not exist, create it as a share group"))
        .arg(switch("dry-run", "Show the new offsets without committing them"))
        .arg(switch("execute", "Commit the new offsets (the default)").conflicts_with("dry-run"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let reset = Reset {
        group: names(matches).remove(0),
        topics: many(matches, "topic"),
        partitions: many(matches, "partition"),
        to: target::read(matches),
        is_share_group: matches.get_flag("share-group"),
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
    is_share_group: bool,
    dry_run: bool,
    format: Format,
}

fn topic_and_partitions(text: &str) -> Result<(String, Vec<i32>), WrongNumber> {
    let Some((topic, numbers)) = text.split_once(':') else { return Ok((text.into(), Vec::new())) };
    Ok((topic.into(), numbers.split(',').map(within(INDEXES)).collect::<Result<_, _>>()?))
}

async fn reset_offsets(session: Session, reset: Reset) -> Result<(), Failure> {
    let group = &reset.group;
    let node = coordinator(&session, Coordinated::Group, group).await?;
    let before = groups::committed(&session, node, group).await?;
    let topics = match reset.topics.is_empty() {
        true => before.keys().map(|name| (name.clone(), Vec::new())).collect(),
        false => reset.topics.clone(),
    };
    if topics.is_empty() {
        return Err(Failure::new(Exit::Failed, format!("group `{group}` has no offsets"))
            .hint("--topic names the topics to set offsets for"));
    }
    let described = describe(&session, topics.iter().map(|(name, _)| name)).await?;
    let leaders = described.iter().map(|(name, topic)| (name.clone(), client::leaders_of(topic)));
    // After a lost connection, each topic is asked with retries.
    let bounds = offsets::bounds(&session, &leaders.collect()).await.unwrap_or_default();
    let (mut after, mut rows, none) = (Committed::new(), Vec::new(), Offsets::new());
    for (name, own) in topics {
        let old = before.get(&name).unwrap_or(&none);
        let named = if own.is_empty() { &reset.partitions } else { &own };
        let bounds = bounds.each_ref().map(|it| it.get(&name));
        let topic = (name.as_str(), &described[&name]);
        for (number, offset) in new_offsets(&session, topic, named, bounds, old, reset.to).await? {
            if after.entry(name.clone()).or_default().insert(number, offset).is_none() {
                let old = old.get(&number);
                rows.push(json!({ "topic": name, "partition": number, "offset": old, "new_offset": offset }));
            }
        }
    }
    if !reset.dry_run {
        let outcomes = match reset.is_share_group {
            true => admin::share_groups::reset(&session, node, group, &after).await?,
            false => groups::commit(&session, node, group, &after).await?,
        };
        let set = outcomes.iter().filter(|it| it.is_ok()).count();
        if (1..outcomes.len()).contains(&set) {
            note(&format!(
                "warning: only {set} of the {} offsets were set; `group describe` shows them",
                outcomes.len()
            ));
        }
        outcomes.into_iter().try_for_each(|outcome| outcome)?;
    }
    let remark = if reset.dry_run { "dry run: no offsets were set\n" } else { "" };
    let document = json!({ "group": group, "dry_run": reset.dry_run, "partitions": rows });
    reset.format.show(&(table(COLUMNS, &rows) + remark), &document);
    Ok(())
}

/// All these topics, with one request.
async fn describe(
    session: &Session,
    names: impl Iterator<Item = &String>,
) -> Result<BTreeMap<String, MetadataResponseTopic>, Failure> {
    let names = Vec::from_iter(BTreeSet::from_iter(names.cloned()));
    let found = session.metadata(Some(&names), false).await?.topics.into_iter();
    let found = found.filter(|it| it.error_code == 0);
    let mut topics =
        BTreeMap::from_iter(found.filter_map(|it| Some((it.name.as_ref()?.to_string(), it))));
    for name in names {
        if let Entry::Vacant(lacking) = topics.entry(name) {
            let topic = session.topic(lacking.key()).await?;
            lacking.insert(topic);
        }
    }
    Ok(topics)
}

/// The new offsets of the `named` partitions of a topic, or of all.
async fn new_offsets(
    session: &Session,
    (name, topic): (&str, &MetadataResponseTopic),
    named: &[i32],
    bounds: [Option<&Outcomes>; 2],
    old: &Offsets,
    to: Target,
) -> Result<Offsets, Failure> {
    let wanted = Vec::from_iter(chosen(topic, named)?);
    let (mut new, mut unshifted) = (Offsets::new(), Vec::new());
    let (plan, warnings) = reset::plan(session, (name, &wanted), bounds, old, to).await?;
    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    for planned in plan {
        match planned.offset {
            Some(offset) => drop(new.insert(planned.partition, offset)),
            None => unshifted.push(planned.partition),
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
