//! `chronik-server transaction`: list, describe and abort transactions.
//!
//! An abort does what a new instance of the producer would do: it takes the transactional id over.

use admin::groups::{coordinator, Coordinated};
use admin::transactions::{self, Described, ONGOING};
use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgMatches, Command};
use net::ErrorCode;
use serde_json::json;

use super::client::connect::{in_session, with_bootstrap, Session};
use super::output::{format_flag, list, or_dash};
use super::topic::results::{table, Format};
use crate::failure::{Exit, Failure};

pub(crate) fn command() -> Command {
    let id = || {
        Arg::new("id")
            .value_name("ID")
            .value_parser(NonEmptyStringValueParser::new())
            .required(true)
            .help("The producer's transactional.id")
    };
    with_bootstrap(Command::new("transaction"))
        .about("List, describe and abort transactions")
        .arg(format_flag())
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(Command::new("list").about("List transactional IDs and their states"))
        .subcommand(
            Command::new("describe")
                .about("Show the state, age and partitions of a transaction")
                .arg(id()),
        )
        .subcommand(
            Command::new("abort")
                .about("Abort an ongoing transaction; its producer must be restarted")
                .arg(id()),
        )
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (name, matches) = matches.subcommand().expect("clap requires one");
    let format = Format::of(matches);
    if name == "list" {
        return in_session(move |session| list_ids(session, format));
    }
    let id: String = matches.get_one("id").cloned().expect("clap requires it");
    match name {
        "abort" => in_session(move |session| abort(session, id, format)),
        _ => in_session(move |session| describe(session, id, format)),
    }
}

/// Asks every broker, because each one knows only the ids that it coordinates.
async fn list_ids(session: Session, format: Format) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for node in
        session.metadata(Some(&[]), false).await?.brokers.iter().map(|broker| broker.node_id.0)
    {
        rows.extend(transactions::list(&session, node, &[]).await?.iter().map(|it| {
            json!({
                "transactional_id": it.transactional_id.as_str(),
                "state": it.transaction_state.as_str(),
                "producer_id": it.producer_id.0,
                "coordinator": node,
            })
        }));
    }
    rows.sort_by(|a, b| a["transactional_id"].as_str().cmp(&b["transactional_id"].as_str()));
    let columns = [
        ("ID", "transactional_id"),
        ("STATE", "state"),
        ("PRODUCER", "producer_id"),
        ("COORDINATOR", "coordinator"),
    ];
    format.show(&table(columns, &rows), &json!({ "transactions": rows }));
    Ok(())
}

/// The coordinator of an id, and what it knows.
async fn described(session: &Session, id: &str) -> Result<(i32, Described), Failure> {
    let attempt = async || {
        let node = coordinator(session, Coordinated::Transaction, id).await?;
        Ok((node, transactions::describe(session, node, id).await?))
    };
    client::with_retries(session, attempt).await.map_err(|failure| match failure.code {
        Some(ErrorCode::TransactionalIdNotFound) => {
            Failure::new(Exit::Failed, format!("there is no transactional id `{id}`"))
                .hint("`chronik-server transaction list` shows the ids")
        }
        _ => failure,
    })
}

async fn describe(session: Session, id: String, format: Format) -> Result<(), Failure> {
    let (node, found) = described(&session, &id).await?;
    let is_open = !found.topics.is_empty();
    let age_ms = (session.shard().wall_ms() - found.transaction_start_time_ms).max(0);
    let partitions = found
        .topics
        .iter()
        .flat_map(|it| it.partitions.iter().map(|number| (it.topic.as_str(), *number)));
    let names = partitions.clone().map(|(topic, number)| format!("{topic}-{number}"));
    let items = partitions.map(|(topic, number)| json!({ "topic": topic, "partition": number }));
    let lines = [
        ("state", found.transaction_state.to_string()),
        ("coordinator", node.to_string()),
        ("producer", format!("{}, epoch {}", *found.producer_id, found.producer_epoch)),
        ("timeout", format!("{} ms", found.transaction_timeout_ms)),
        ("open for", or_dash(is_open.then(|| format!("{age_ms} ms")))),
        ("partitions", or_dash(is_open.then(|| list(names)))),
    ];
    let text = format!(
        "transaction {}\n{}",
        net::text::line(&id),
        lines.map(|(name, value)| format!("  {name:<12} {value}\n")).concat()
    );
    let document = json!({
        "transactional_id": id,
        "state": found.transaction_state.as_str(),
        "coordinator": node,
        "producer_id": found.producer_id.0,
        "producer_epoch": found.producer_epoch,
        "timeout_ms": found.transaction_timeout_ms,
        "open_for_ms": is_open.then_some(age_ms),
        "partitions": items.collect::<Vec<_>>(),
    });
    format.show(&text, &document);
    Ok(())
}

async fn abort(session: Session, id: String, format: Format) -> Result<(), Failure> {
    let (node, found) = described(&session, &id).await?;
    if found.transaction_state.as_str() != ONGOING {
        let state = found.transaction_state;
        return Err(Failure::new(
            Exit::Failed,
            format!("`{id}` has no ongoing transaction: its state is {state}"),
        ));
    }
    transactions::fence(&session, node, &found).await?;
    format.show(
        &format!(
            "transaction {id}: the producer is fenced, and what it had not committed is aborted\n"
        ),
        &json!({ "transactional_id": id, "aborted": true }),
    );
    Ok(())
}
