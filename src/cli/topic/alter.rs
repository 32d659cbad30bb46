//! `topic alter` and `topic add-partitions`: change the options of a topic, and add partitions to it.
//!
//! Each of the two changes is one request. If the second fails, the first stays and is reported.

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{CreatePartitionsRequest, IncrementalAlterConfigsRequest};
use serde_json::json;

use super::flags::{count, many};
use super::results::Format;
use super::settings::{self, with_nearest, TOPIC_RESOURCE};
use super::{names, one_topic};
use crate::cli::client::connect::{
    checked, in_session, no_answer, text, topic_name, Session, REQUEST_TIMEOUT_MS,
};
use crate::failure::{Exit, Failure};
use crate::input::word::bare;

const SET: i8 = 0;
const UNSET: i8 = 1;

pub fn command() -> Command {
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
}

pub fn add_partitions_command() -> Command {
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

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (change, format) = (Change::read(matches)?, Format::of(matches));
    in_session(move |session| alter(session, change, format))
}

pub fn add_partitions(matches: &ArgMatches) -> Result<(), Failure> {
    let (name, format) = (names(matches).remove(0), Format::of(matches));
    let [more, total] = ["num", "total"].map(|flag| matches.get_one::<i32>(flag).copied());
    in_session(move |mut session| async move {
        let before =
            i32::try_from(session.topic(&name).await?.partitions.len()).unwrap_or(i32::MAX);
        let total = total.unwrap_or(before.saturating_add(more.unwrap_or_default()));
        grow(&mut session, &name, total).await?;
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
}

impl Change {
    fn read(matches: &ArgMatches) -> Result<Change, Failure> {
        let change = Change {
            topic: names(matches).remove(0),
            partitions: matches.get_one("partitions").copied(),
            set: many(matches, "config"),
            unset: many::<String>(matches, "unset").iter().map(|name| bare(name).into()).collect(),
        };
        if change.partitions.is_none() && change.set.is_empty() && change.unset.is_empty() {
            return Err(Failure::new(Exit::Usage, "nothing to change")
                .hint("use --partitions N, --config NAME=VALUE or --unset NAME"));
        }
        Ok(change)
    }

    fn configs(&self) -> Vec<AlterableConfig> {
        let config = |name: &str, operation, value: Option<&str>| {
            AlterableConfig::default()
                .with_name(text(name))
                .with_config_operation(operation)
                .with_value(value.map(text))
        };
        let set = self.set.iter().map(|(name, value)| config(name, SET, Some(value)));
        set.chain(self.unset.iter().map(|name| config(name, UNSET, None))).collect()
    }
}

/// Changes the options first, because they are refused more often, and added partitions cannot be
/// removed.
async fn alter(mut session: Session, change: Change, format: Format) -> Result<(), Failure> {
    let name = &change.topic;
    if !change.set.is_empty() || !change.unset.is_empty() {
        configure(&mut session, &change).await?;
        format.text(&format!("topic {name}: options changed\n"));
    }
    let grown = match change.partitions {
        Some(count) => grow(&mut session, name, count).await,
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

async fn configure(session: &mut Session, change: &Change) -> Result<(), Failure> {
    let name = &change.topic;
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(name))
        .with_configs(change.configs());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let answer = session.any(&request, 1).await?;
    let what = format!("topic `{name}` was not changed");
    let result = answer.responses.into_iter().next().ok_or_else(|| no_answer(&what))?;
    let checked = checked(&what, result.error_code, result.error_message.as_ref());
    let options = change.set.iter().map(|(name, _)| name).chain(&change.unset);
    let options: Vec<String> = options.cloned().collect();
    checked.map_err(|failure| with_nearest(failure, &options))
}

/// Gives a topic `count` partitions in all.
async fn grow(session: &mut Session, name: &str, count: i32) -> Result<(), Failure> {
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(count)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(REQUEST_TIMEOUT_MS);
    let answer = session.any(&request, 3).await?;
    let what = format!("no partitions were added to topic `{name}`");
    let result = answer.results.into_iter().next().ok_or_else(|| no_answer(&what))?;
    checked(&what, result.error_code, result.error_message.as_ref())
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
            let configs = change.configs();
            assert_eq!((configs[0].config_operation, configs[1].config_operation), (SET, UNSET));
            assert_eq!(configs[1].value, None);
        }
    }
}
