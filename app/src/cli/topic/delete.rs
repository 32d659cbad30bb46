//! `topic delete`: deletes topics with one request.
//!
//! It asks only before a topic in which the broker keeps its own state.

use clap::{ArgMatches, Command};
use net::ErrorCode;
use serde_json::json;

use super::flags::switch;
use super::results::{Format, Results};
use super::{names, topics};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::confirm;
use crate::failure::{Exit, Failure};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

pub(crate) fn command() -> Command {
    Command::new("delete")
        .about("Delete topics and all their records")
        .arg(topics().required(true).help("The topics to delete"))
        .arg(switch("if-exists", "Succeed if a topic does not exist"))
        .arg(confirm::flag("Delete internal topics without confirmation"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (names, lenient) = (names(matches), matches.get_flag("if-exists"));
    let (yes, format) = (confirm::is_given(matches), Format::of(matches));
    in_session(move |session| async move {
        if !yes {
            confirm_internal(&session, &names).await?;
        }
        delete(session, names, lenient, format).await
    })
}

/// Asks before a topic is deleted in which the broker keeps its own state.
async fn confirm_internal(session: &Session, names: &[String]) -> Result<(), Failure> {
    let topics = session.metadata(Some(names), false).await?.topics;
    for topic in topics.iter().filter(|topic| topic.is_internal) {
        let name = topic.name.clone().unwrap_or_default().0;
        let loss = match name.as_str() {
            OFFSETS_TOPIC => "all consumer groups would lose their committed offsets",
            "__transaction_state" => "open transactions would never end",
            _ => "the broker keeps its own state in it",
        };
        let refusal = Failure::new(Exit::Failed, format!("topic `{name}`: {loss}"))
            .detail("nothing was deleted")
            .hint("`--yes` deletes it without asking");
        confirm::ask(&format!("Delete topic {name}? {loss}."), refusal)?;
    }
    Ok(())
}

async fn delete(
    session: Session,
    names: Vec<String>,
    lenient: bool,
    format: Format,
) -> Result<(), Failure> {
    let mut results = Results::new(format);
    for (name, outcome) in admin::topics::delete(&session, &names).await? {
        let item = json!({ "name": name, "deleted": outcome.is_ok() });
        match outcome {
            Ok(()) => results.add(&format!("topic {name} deleted\n"), item),
            Err(error) if lenient && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                results.add(&format!("topic {name} does not exist\n"), item)
            }
            Err(error) => results.fail(error.into()),
        }
    }
    results.end("topics")
}
