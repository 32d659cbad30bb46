//! `group config`: shows and changes the configurations of a group, which need not exist yet.

use admin::configs::{self, Scope, Source};
use clap::{Arg, ArgAction, ArgMatches, Command};
use net::ErrorCode;
use serde_json::json;
use shards::config::group_settings::{DEAD_LETTERS_ENABLE, DEAD_LETTER_TOPIC};

use super::{names, one_group};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::output;
use crate::cli::topic::flags::{many, switch};
use crate::cli::topic::results::{table, Format};
use crate::cli::topic::settings::name_and_value;
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    Command::new("config")
        .about("Show and change the configurations of a group, such as share.auto.offset.reset")
        .arg(one_group())
        .arg(
            Arg::new("set")
                .value_name("NAME=VALUE")
                .num_args(1..)
                .value_parser(name_and_value)
                .help("The configurations to set. Durations accept units: share.record.lock.duration.ms=45s"),
        )
        .arg(
            Arg::new("unset")
                .long("unset")
                .value_name("NAME")
                .action(ArgAction::Append)
                .help("A configuration to reset to its default; can be repeated"),
        )
        .arg(switch("all", "Also show the configurations that the group has not set"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (group, format, shows_all) =
        (names(matches).remove(0), Format::of(matches), matches.get_flag("all"));
    let set = many::<(String, String)>(matches, "set")
        .into_iter()
        .map(|(name, value)| (name, Some(value)));
    let changes =
        Vec::from_iter(set.chain(many(matches, "unset").into_iter().map(|name| (name, None))));
    in_session(move |session| async move {
        if !changes.is_empty() {
            configs::alter(&session, Scope::Group(&group), &changes, false).await?;
        }
        let settings = configs::describe(&session, Scope::Group(&group), false).await?;
        let topic = settings
            .get(DEAD_LETTER_TOPIC)
            .and_then(|it| it.value.as_deref())
            .filter(|it| !it.is_empty());
        if let Some(topic) = topic
            && let Some(remedy) = dead_letter_remedy(&session, topic).await
        {
            output::note(&format!(
                "warning: rejected records wait for their dead letters until you {remedy}"
            ));
        }
        let shown = settings.iter().filter(|(_, it)| shows_all || it.source == Source::Group);
        let rows = Vec::from_iter(shown.map(
            |(name, it)| json!({ "name": name, "value": it.value, "source": it.source.word() }),
        ));
        let columns = [("NAME", "name"), ("SOURCE", "source"), ("VALUE", "value")];
        format.show(&table(columns, &rows), &json!({ "group": group, "configs": rows }));
        Ok(())
    })
}

/// `None` also if the caller may not read the configurations.
async fn dead_letter_remedy(session: &Session, topic: &str) -> Option<String> {
    let (brokers, name) =
        (session.metadata(Some(&[topic.to_owned()]), false).await.ok()?, net::text::line(topic));
    let of_broker =
        configs::describe(session, Scope::Broker(Some(brokers.brokers.first()?.node_id.0)), false)
            .await
            .ok()?;
    let prefix = of_broker.get("errors.deadletterqueue.topic.name.prefix")?.value.as_deref()?;
    if !topic.starts_with(prefix) {
        return Some(format!("choose a topic whose name begins with {prefix:?}"));
    }
    if brokers.topics.first()?.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        let creates =
            of_broker.get("errors.deadletterqueue.auto.create.topics.enable")?.value.as_deref()?
                == "true";
        return (!creates)
            .then(|| format!("create the topic {name} with {DEAD_LETTERS_ENABLE}=true"));
    }
    let of_topic = configs::describe(session, Scope::Topic(topic), false).await.ok()?;
    let value = |key: &str| of_topic.get(key)?.value.as_deref();
    let is_suitable =
        value(DEAD_LETTERS_ENABLE)? == "true" && !value("cleanup.policy")?.contains("compact");
    (!is_suitable).then(|| {
        format!("set {DEAD_LETTERS_ENABLE}=true and cleanup.policy=delete on the topic {name}")
    })
}
