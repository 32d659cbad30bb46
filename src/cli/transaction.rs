//! `chronik-server transaction`: list, describe and abort transactions.
//!
//! An abort does what a new instance of the producer would do: it takes the transactional id over.

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgMatches, Command};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{
    DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
};
use net::ErrorCode;
use serde_json::json;

use super::client::connect::{checked, in_session, no_answer, text, with_bootstrap, Session};
use super::client::coordinator::{coordinator, with_retries, Coordinated};
use super::output::{format_flag, list, or_dash};
use super::topic::results::{table, Format};
use crate::failure::{Exit, Failure};

const ONGOING: &str = "Ongoing";

pub fn command() -> Command {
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

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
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
async fn list_ids(mut session: Session, format: Format) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for node in
        session.metadata(Some(&[]), false).await?.brokers.iter().map(|broker| broker.node_id.0)
    {
        let ask = async |session: &mut Session| {
            session.at(node, &ListTransactionsRequest::default(), 0).await
        };
        let answer = with_retries(&mut session, ask, |answer| answer.error_code).await?;
        checked(&format!("transactions of broker {node}"), answer.error_code, None)?;
        rows.extend(answer.transaction_states.iter().map(|it| {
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
async fn described(session: &mut Session, id: &str) -> Result<(i32, TransactionState), Failure> {
    let what = format!("transactional id `{id}`");
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![text(id).into()]);
    let ask = async |session: &mut Session| {
        let node = coordinator(session, Coordinated::Transaction, id).await?;
        Ok((
            node,
            session
                .at(node, &request, 0)
                .await?
                .transaction_states
                .pop()
                .ok_or_else(|| no_answer(&what))?,
        ))
    };
    let (node, found) = with_retries(session, ask, |(_, found)| found.error_code).await?;
    if found.error_code == ErrorCode::TransactionalIdNotFound.code() {
        return Err(Failure::new(Exit::Failed, format!("there is no {what}"))
            .hint("`chronik-server transaction list` shows the ids"));
    }
    checked(&what, found.error_code, None).map(|()| (node, found))
}

async fn describe(mut session: Session, id: String, format: Format) -> Result<(), Failure> {
    let (node, found) = described(&mut session, &id).await?;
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

async fn abort(mut session: Session, id: String, format: Format) -> Result<(), Failure> {
    let (node, found) = described(&mut session, &id).await?;
    if found.transaction_state.as_str() != ONGOING {
        let state = found.transaction_state;
        return Err(Failure::new(
            Exit::Failed,
            format!("`{id}` has no ongoing transaction: its state is {state}"),
        ));
    }
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(text(&id).into()))
        .with_transaction_timeout_ms(found.transaction_timeout_ms);
    let answer = with_retries(
        &mut session,
        async |session| session.at(node, &request, 4).await,
        |it| it.error_code,
    )
    .await?;
    checked(&format!("transactional id `{id}`"), answer.error_code, None)?;
    format.show(
        &format!(
            "transaction {id}: the producer is fenced, and what it had not committed is aborted\n"
        ),
        &json!({ "transactional_id": id, "aborted": true }),
    );
    Ok(())
}
