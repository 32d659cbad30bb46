//! `topic alter` and `topic add-partitions`: change the options of a topic, and add partitions to it.
//!
//! Each of the two changes is one request. If the second fails, the first stays and is reported.

use std::io::IsTerminal;

use admin::configs::{self, Scope, Source};
use admin::topics::grow;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command};
use serde_json::json;

use super::flags::{count, many};
use super::results::Format;
use super::settings::{self, with_nearest};
use super::{names, one_topic};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::confirm;
use crate::cli::output::note;
use crate::failure::{Exit, Failure};
use crate::input::word::bare;

pub(crate) fn command() -> Command {
    Command::new("alter")
        .about("Add partitions to a topic, or change its configuration")
        .arg(one_topic())
        .arg(count("partitions", "The new total number of partitions").short('p'))
        .arg(settings::flag().visible_alias("set"))
        .arg(
            Arg::new("unset")
                .long("unset")
                .value_name("NAME")
                .action(ArgAction::Append)
                .help("Reset a topic configuration to the cluster's default; can be repeated"),
        )
        .arg(confirm::flag(
            "Make a change that deletes records without confirmation; only a terminal is prompted",
        ))
}

pub(crate) fn add_partitions_command() -> Command {
    Command::new("add-partitions")
        .about("Add partitions to a topic")
        .long_about(
            "Add partitions to a topic. The partition count cannot be reduced later. Existing \
             records are not redistributed, so new records with the same key may go to a \
             different partition.",
        )
        .arg(one_topic())
        .arg(count("num", "The number of partitions to add").short('n'))
        .arg(count("total", "The new total number of partitions"))
        .group(ArgGroup::new("how-many").args(["num", "total"]).required(true))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (change, format) = (Change::read(matches)?, Format::of(matches));
    in_session(move |session| alter(session, change, format))
}

pub(crate) fn add_partitions(matches: &ArgMatches) -> Result<(), Failure> {
    let (name, format) = (names(matches).remove(0), Format::of(matches));
    let [more, total] = ["num", "total"].map(|flag| matches.get_one::<i32>(flag).copied());
    in_session(move |session| async move {
        let before =
            i32::try_from(session.topic(&name).await?.partitions.len()).unwrap_or(i32::MAX);
        let total = total.unwrap_or(before.saturating_add(more.unwrap_or_default()));
        grow(&session, &name, total, false).await?;
        let added = total - before;
        format.show(
            &format!("topic {name}: {total} partitions, {added} added\n"),
            &json!({ "topic": name, "partition_count": total, "added": added }),
        );
        Ok(())
    })
}

/// The changes that `topic alter` makes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Change {
    topic: String,
    partitions: Option<i32>,
    set: Vec<(String, String)>,
    unset: Vec<String>,
    is_confirmed: bool,
}

impl Change {
    fn read(matches: &ArgMatches) -> Result<Change, Failure> {
        let change = Change {
            topic: names(matches).remove(0),
            partitions: matches.get_one("partitions").copied(),
            set: many(matches, "config"),
            unset: many::<String>(matches, "unset").iter().map(|name| bare(name).into()).collect(),
            is_confirmed: confirm::is_given(matches),
        };
        if change.partitions.is_none() && change.set.is_empty() && change.unset.is_empty() {
            return Err(Failure::new(Exit::Usage, "nothing to change")
                .hint("use --partitions N, --config NAME=VALUE or --unset NAME"));
        }
        Ok(change)
    }

    fn configs(&self) -> Vec<(String, Option<String>)> {
        let set = self.set.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
        set.chain(self.unset.iter().map(|name| (name.clone(), None))).collect()
    }
}

/// Changes the options first, because they are refused more often, and added partitions cannot be
/// removed.
async fn alter(session: Session, change: Change, format: Format) -> Result<(), Failure> {
    let name = &change.topic;
    if !change.set.is_empty() || !change.unset.is_empty() {
        configure(&session, &change).await?;
        format.text(&format!("topic {name}: options changed\n"));
    }
    let grown = match change.partitions {
        Some(count) => grow(&session, name, count, false).await,
        None => Ok(()),
    };
    let count = change.partitions.filter(|_| grown.is_ok());
    let set = change.set.iter().map(|(name, value)| json!({ "name": name, "value": value }));
    let set: Vec<_> = set.collect();
    format.show(
        &count.map(|count| format!("topic {name}: {count} partitions\n")).unwrap_or_default(),
        &json!({ "topic": name, "set": set, "unset": change.unset, "partition_count": count }),
    );
    grown
}

async fn configure(session: &Session, change: &Change) -> Result<(), Failure> {
    let (name, changes) = (&change.topic, change.configs());
    let options = Vec::from_iter(changes.iter().map(|(name, _)| name.clone()));
    let alter = async |only_checks| {
        let altered = configs::alter(session, Scope::Topic(name), &changes, only_checks).await;
        altered.map_err(|failure| with_nearest(failure, &options))
    };
    alter(true).await?;
    if let Some(deletion) = admin::deletions::forecast(session, name, Source::Topic, &changes).await
    {
        note(&format!("warning: this change deletes {deletion} of topic {name}"));
        // Scripts make this change without `--yes`, and nobody would see a prompt in their log file.
        if !change.is_confirmed && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
        {
            let refusal = Failure::new(Exit::Failed, format!("topic `{name}` was not changed"));
            confirm::ask(
                "Make the change?",
                refusal.hint("a time without a unit is in milliseconds: write 7d for days"),
            )?;
        }
    }
    alter(false).await
}

#[cfg(test)]
mod tests {
    use super::super::tests::matches;
    use super::*;

    #[test]
    fn a_change_must_change_something() {
        let failure = Change::read(&matches(&["alter", "a"])).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        for set in ["--config", "--set"] {
            let asked = ["alter", "a", set, "retention.ms=5", "--unset", "segment.ms"];
            let change = Change::read(&matches(&asked)).unwrap();
            assert_eq!(
                change.configs(),
                [("retention.ms".into(), Some("5".into())), ("segment.ms".into(), None)]
            );
        }
    }
}
