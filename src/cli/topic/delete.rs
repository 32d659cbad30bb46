//! `topic delete`: deletes topics with one request.
//!
//! It asks only before a topic in which the broker keeps its own state.

use clap::{ArgMatches, Command};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::DeleteTopicsRequest;
use net::ErrorCode;
use serde_json::json;

use super::flags::switch;
use super::results::{Format, Results};
use super::{names, topics};
use crate::cli::client::connect::{checked, in_session, topic_name, Session, REQUEST_TIMEOUT_MS};
use crate::cli::confirm;
use crate::failure::{Exit, Failure};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

pub fn command() -> Command {
    Command::new("delete")
        .about("Delete topics and all their records")
        .arg(topics().required(true).help("The topics to delete"))
        .arg(switch("if-exists", "Succeed if a topic does not exist"))
        .arg(confirm::flag("Delete internal topics without confirmation"))
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (names, lenient) = (names(matches), matches.get_flag("if-exists"));
    let (yes, format) = (confirm::is_given(matches), Format::of(matches));
    in_session(move |mut session| async move {
        if !yes {
            confirm_internal(&mut session, &names).await?;
        }
        delete(session, names, lenient, format).await
    })
}

/// Asks before a topic is deleted in which the broker keeps its own state.
async fn confirm_internal(session: &mut Session, names: &[String]) -> Result<(), Failure> {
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
    mut session: Session,
    names: Vec<String>,
    lenient: bool,
    format: Format,
) -> Result<(), Failure> {
    let topic = |name: &String| DeleteTopicState::default().with_name(Some(topic_name(name)));
    let request = DeleteTopicsRequest::default()
        .with_topics(names.iter().map(topic).collect())
        .with_timeout_ms(REQUEST_TIMEOUT_MS);
    let answer = session.any(&request, 6).await?;
    let mut results = Results::new(format);
    for topic in answer.responses {
        let name = topic.name.unwrap_or_default().0;
        let item = json!({ "name": name.as_str(), "deleted": topic.error_code == 0 });
        let missing = topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
        if missing && lenient {
            results.add(&format!("topic {name} does not exist\n"), item);
            continue;
        }
        let what = format!("topic `{name}` was not deleted");
        match checked(&what, topic.error_code, topic.error_message.as_ref()) {
            Ok(()) => results.add(&format!("topic {name} deleted\n"), item),
            Err(failure) => results.fail(failure),
        }
    }
    results.end("topics")
}
