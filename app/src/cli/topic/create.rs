//! `topic create`: creates topics with one request.
//!
//! A topic that is refused does not keep the others from being created.

use admin::topics::{self, Shape};
use clap::{Arg, ArgMatches, Command};
use net::ErrorCode;
use serde_json::json;

use super::flags::{count, many, switch, within};
use super::results::{Format, Results};
use super::settings::{self, with_nearest};
use super::{names, topics};
use crate::cli::client::connect::{in_session, Session};
use crate::failure::Failure;

/// The response does not say whether the topic has got a spare replica.
const TWO_REPLICAS: &str =
    "warning: with only 2 replicas, both must run for a write, so the failure of one node stops \
     writes. With 3 or more nodes, the topic therefore gets a third, spare replica, unless \
     spare.replica is false or the broker's spare.replicas is none\n";

pub(crate) fn command() -> Command {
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

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (names, shape) = (names(matches), shape(matches));
    let (lenient, format) = (matches.get_flag("if-not-exists"), Format::of(matches));
    in_session(move |session| create(session, names, shape, lenient, format))
}

fn shape(matches: &ArgMatches) -> Shape {
    Shape {
        partitions: matches.get_one("partitions").copied(),
        replication_factor: matches.get_one("replication-factor").copied(),
        settings: many(matches, "config"),
    }
}

async fn create(
    session: Session,
    names: Vec<String>,
    shape: Shape,
    lenient: bool,
    format: Format,
) -> Result<(), Failure> {
    let options = Vec::from_iter(shape.settings.iter().map(|(name, _)| name.clone()));
    let mut results = Results::new(format);
    for (name, outcome) in topics::create(&session, &names, &shape).await? {
        let item = json!({
            "name": name,
            "created": outcome.is_ok(),
            "partition_count": outcome.as_ref().ok().map(|it| it.partitions),
            "replication_factor": outcome.as_ref().ok().map(|it| it.replication_factor),
        });
        match outcome {
            Ok(topics::Created { partitions, replication_factor: replicas }) => {
                results.add(
                    &format!(
                        "topic {name} created: {partitions} partitions, {replicas} replicas\n"
                    ),
                    item,
                );
                if replicas == 2 {
                    format.tell(TWO_REPLICAS);
                }
            }
            Err(error) if lenient && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
                results.add(&format!("topic {name} exists\n"), item)
            }
            Err(error) => results.fail(with_nearest(error.into(), &options)),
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
        let plain = shape(&matches(&["create", "a", "b"]));
        assert_eq!((plain.partitions, plain.replication_factor), (None, None));
        let asked = ["create", "a", "-p", "3", "--config", "retention.ms=2s", "--config", "x="];
        let topic = shape(&matches(&asked));
        assert_eq!(topic.partitions, Some(3));
        assert_eq!(
            topic.settings,
            [("retention.ms".into(), "2000".into()), ("x".into(), String::new())]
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
