//! Finds the broker that coordinates a group or a transactional id, and repeats requests while a
//! coordinator is being created, moved or loaded.

use std::time::Duration;

use kafka_protocol::messages::FindCoordinatorRequest;
use net::ErrorCode;

use super::connect::{checked, text, Session};
use crate::failure::Failure;

const ATTEMPTS: u32 = 50;
const PAUSE: Duration = Duration::from_millis(100);

/// The key types of FindCoordinator.
#[derive(Clone, Copy)]
pub enum Coordinated {
    Group = 0,
    Transaction = 1,
}

pub async fn coordinator(
    session: &mut Session,
    kind: Coordinated,
    key: &str,
) -> Result<i32, Failure> {
    session.metadata(Some(&[]), false).await?;
    let request = FindCoordinatorRequest::default().with_key(text(key)).with_key_type(kind as i8);
    let answer =
        with_retries(session, async |session| session.any(&request, 3).await, |it| it.error_code)
            .await?;
    let kind = match kind {
        Coordinated::Group => "group",
        Coordinated::Transaction => "transactional id",
    };
    checked(
        &format!("coordinator of {kind} `{key}`"),
        answer.error_code,
        answer.error_message.as_ref(),
    )?;
    Ok(answer.node_id.0)
}

/// Asks until the answer has no retriable error `code`, for about five seconds.
pub async fn with_retries<T>(
    session: &mut Session,
    ask: impl AsyncFn(&mut Session) -> Result<T, Failure>,
    code: fn(&T) -> i16,
) -> Result<T, Failure> {
    for _ in 1..ATTEMPTS {
        let answer = ask(session).await?;
        if !ErrorCode::from_code(code(&answer)).is_some_and(ErrorCode::is_retriable) {
            return Ok(answer);
        }
        session.shard().clone().sleep(PAUSE).await;
    }
    ask(session).await
}
