//! `chronik-server client-metrics`: the subscriptions that make clients push their metrics (KIP-714).

use std::time::Duration;

use admin::configs::{alter_resource, describe_resource, list_resources};
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::json;

use super::{family, report};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::duration;
use crate::cli::topic::flags::many;
use crate::cli::topic::results::table;
use crate::failure::{Exit, Failure};

const CLIENT_METRICS: i8 = 16;
const KEYS: [&str; 3] = ["metrics", "interval.ms", "match"];

pub(crate) fn command() -> Command {
    let name =
        Arg::new("name").value_name("NAME").required(true).help("The name of the subscription");
    let repeated = |name| Arg::new(name).long(name).action(ArgAction::Append);
    let interval =
        Arg::new("interval").long("interval").value_name("DURATION").default_value("30s");
    let set = Command::new("set")
        .about("Create or replace a subscription")
        .arg(name.clone())
        .arg(
            repeated("metrics")
                .value_name("PREFIX")
                .default_value("*")
                .help("The metrics to request, such as org.apache.kafka.producer; can be repeated"),
        )
        .arg(
            interval
                .value_parser(duration::with_unit)
                .help("How often clients push, from 100ms to 1h"),
        )
        .arg(repeated("match").value_name("FIELD=REGEX").help(
            "Only clients that match, such as client_id=shop-.*; can be repeated. The other fields are \
             client_instance_id, client_software_name, client_software_version, client_source_address and \
             client_source_port. A pattern cannot have a comma [default: all]",
        ));
    family("client-metrics", "Manage the subscriptions to the metrics of clients").subcommands([
        Command::new("list").about("List the subscriptions"),
        set,
        Command::new("delete").about("Delete a subscription").arg(name),
    ])
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (verb, matches) = matches.subcommand().expect("a subcommand is required");
    let (verb, matches) = (verb.to_owned(), matches.clone());
    in_session(move |session| async move {
        if verb == "list" {
            return show(&session, names(&session).await?, &matches).await;
        }
        let name = matches.get_one::<String>("name").expect("it is required").clone();
        let mut values = [None, None, None];
        if verb == "set" {
            let interval =
                matches.get_one::<Duration>("interval").map(|it| it.as_millis().to_string());
            let joined =
                |flag| Some(many::<String>(&matches, flag).join(",")).filter(|it| !it.is_empty());
            values = [joined("metrics"), interval, joined("match")];
        } else if !names(&session).await?.contains(&name) {
            let failure = Failure::new(Exit::Failed, format!("there is no subscription `{name}`"));
            return Err(failure.hint("`client-metrics list` shows them"));
        }
        let changes = Vec::from_iter(KEYS.map(str::to_owned).into_iter().zip(values));
        let what = format!("the subscription `{name}` was not changed");
        alter_resource(&session, (CLIENT_METRICS, name.clone(), None), &what, &changes, false)
            .await?;
        let done = if verb == "set" { "is set" } else { "is deleted" };
        report(
            &matches,
            &format!("subscription {} {done}\n", net::text::line(&name)),
            &json!({ "name": name }),
        );
        Ok(())
    })
}

async fn names(session: &Session) -> Result<Vec<String>, Failure> {
    list_resources(session, CLIENT_METRICS, "the subscriptions cannot be listed").await
}

async fn show(session: &Session, names: Vec<String>, matches: &ArgMatches) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for name in names {
        let what = format!("the subscription `{name}` cannot be read");
        let settings =
            describe_resource(session, (CLIENT_METRICS, name.clone(), None), &what, false).await?;
        let [metrics, interval, selectors] = KEYS.map(|key| settings.get(key)?.value.clone());
        let interval = interval.and_then(|it| it.parse::<i64>().ok());
        rows.push(json!({ "name": name, "interval_ms": interval, "metrics": metrics, "match": selectors }));
    }
    let columns = [
        ("NAME", "name"),
        ("INTERVAL-MS", "interval_ms"),
        ("METRICS", "metrics"),
        ("MATCH", "match"),
    ];
    report(matches, &table(columns, &rows), &json!({ "subscriptions": rows }));
    Ok(())
}
