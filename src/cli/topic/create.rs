//! `topic create`: creates topics with one request.
//!
//! A topic that is refused does not keep the others from being created.

use clap::{Arg, ArgMatches, Command};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::CreateTopicsRequest;
use net::ErrorCode;
use serde_json::json;

use super::flags::{count, many, switch, within};
use super::results::{Format, Results};
use super::settings::{self, with_nearest};
use super::{names, topics};
use crate::cli::client::connect::{
    checked, in_session, text, topic_name, Session, REQUEST_TIMEOUT_MS,
};
use crate::failure::Failure;

/// Both are the majority.
const TWO_REPLICAS: &str =
    "warning: both replicas must run for a write, so the failure of one node stops \
     writes; 3 replicas survive it\n";

pub fn command() -> Command {
    Command::new("create")
        .about("Create topics")
        .arg(topics().required(true).help("The topics to create"))
        .arg(
            count(
                "partitions",
                "The number of partitions per topic [default: the broker's num_partitions]",
            )
            .short('p'),
        )
        .arg(
            Arg::new("replication-factor")
                .long("replication-factor")
                .value_name("N")
                .value_parser(within(1..=i16::MAX))
                .help("The replication factor [default: the cluster's default]"),
        )
        .arg(settings::flag())
        .arg(switch("if-not-exists", "Succeed if a topic already exists, and leave it unchanged"))
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (topics, lenient) = (new_topics(matches), matches.get_flag("if-not-exists"));
    let format = Format::of(matches);
    in_session(move |session| create(session, topics, lenient, format))
}

fn new_topics(matches: &ArgMatches) -> Vec<CreatableTopic> {
    let partitions = matches.get_one::<i32>("partitions").copied().unwrap_or(-1);
    let replicas = matches.get_one::<i16>("replication-factor").copied().unwrap_or(-1);
    let option = |(name, value): &(String, String)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let configs: Vec<_> = many(matches, "config").iter().map(option).collect();
    let topic = |name: String| {
        CreatableTopic::default()
            .with_name(topic_name(&name))
            .with_num_partitions(partitions)
            .with_replication_factor(replicas)
            .with_configs(configs.clone())
    };
    names(matches).into_iter().map(topic).collect()
}

async fn create(
    mut session: Session,
    topics: Vec<CreatableTopic>,
    lenient: bool,
    format: Format,
) -> Result<(), Failure> {
    let first = topics.first().map(|topic| topic.configs.as_slice()).unwrap_or_default();
    let options: Vec<String> = first.iter().map(|config| config.name.to_string()).collect();
    let request =
        CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(REQUEST_TIMEOUT_MS);
    let answer = session.any(&request, 7).await?;
    let mut results = Results::new(format);
    for topic in answer.topics {
        let (name, is_created) = (topic.name.as_str(), topic.error_code == 0);
        let (partitions, replicas) = (topic.num_partitions, topic.replication_factor);
        let item = json!({
            "name": name,
            "created": is_created,
            "partition_count": is_created.then_some(partitions),
            "replication_factor": is_created.then_some(replicas),
        });
        if lenient && topic.error_code == ErrorCode::TopicAlreadyExists.code() {
            results.add(&format!("topic {name} exists\n"), item);
            continue;
        }
        let what = format!("topic `{name}` was not created");
        if let Err(failure) = checked(&what, topic.error_code, topic.error_message.as_ref()) {
            results.fail(with_nearest(failure, &options));
            continue;
        }
        results.add(
            &format!("topic {name} created: {partitions} partitions, {replicas} replicas\n"),
            item,
        );
        if replicas == 2 {
            format.tell(TWO_REPLICAS);
        }
    }
    results.end("topics")
}

#[cfg(test)]
mod tests {
    use super::super::tests::{matches, parse};
    use super::*;

    #[test]
    fn a_new_topic_has_the_given_settings_and_the_brokers_defaults() {
        let topics = new_topics(&matches(&["create", "a", "b"]));
        assert_eq!(topics.len(), 2);
        assert_eq!((topics[0].num_partitions, topics[0].replication_factor), (-1, -1));
        let asked = ["create", "a", "-p", "3", "--config", "retention.ms=2s", "--config", "x="];
        let topic = new_topics(&matches(&asked)).remove(0);
        assert_eq!(topic.num_partitions, 3);
        let configs: Vec<_> = topic
            .configs
            .iter()
            .map(|config| (config.name.to_string(), config.value.clone().unwrap().to_string()))
            .collect();
        assert_eq!(
            configs,
            [("retention.ms".to_string(), "2000".to_string()), ("x".to_string(), String::new())]
        );
        for wrong in [
            ["create", "a", "-p", "0"].as_slice(),
            &["create", "a", "--config", "retention.ms"],
            &["create"],
            &["delete"],
        ] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }
}
