//! The APIs of share groups (KIP-932).
//!
//! Members and start offsets belong to the group's coordinator; records are acquired and acknowledged at the leaders of
//! their partitions ([`crate::queues`]). The handlers run on the shard of the connection.

mod acknowledgements;
pub(crate) mod fetch;
mod members;
mod offsets;
mod sessions;

use coordinators::consumer_groups::types::GroupError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::CreateTopicsRequest;
use metadata::QUEUES_LEVEL;
use net::audit::Origin;
use net::{ErrorCode, LocalFuture, Request, RequestKind, ResponseKind};

use super::errors::Refusal;
use super::groups::code;
use super::names::{text, topic_name};
use super::topics::create_topics;
use crate::config::group_settings::DEAD_LETTERS_ENABLE;
use crate::shard::Broker;

/// Handles a request to the coordinator of a share group; returns the body if it is another one.
pub(super) async fn respond(
    broker: &Broker,
    request: &Request,
    body: RequestKind,
) -> Result<ResponseKind, RequestKind> {
    use RequestKind as Q;
    Ok(match body {
        Q::ShareGroupHeartbeat(q) => members::heartbeat(broker, request, q).await.into(),
        Q::ShareGroupDescribe(q) => members::describe(broker, q).await.into(),
        Q::DescribeShareGroupOffsets(q) => {
            offsets::describe(broker, request.version, q).await.into()
        }
        Q::AlterShareGroupOffsets(q) => offsets::alter(broker, q).await.into(),
        Q::DeleteShareGroupOffsets(q) => offsets::delete(broker, q).await.into(),
        other => return Err(other),
    })
}

fn check_level(broker: &Broker) -> Result<(), Refusal> {
    Ok(broker.metadata().with_image(|image| image.require_level(QUEUES_LEVEL, "a share group"))?)
}

fn refusal(group: &str, error: GroupError) -> Refusal {
    let message = match error {
        GroupError::GroupIdNotFound => format!("Group {group} is not a share group."),
        error => error.to_string(),
    };
    Refusal::new(
        ErrorCode::from_code(code(error)).unwrap_or(ErrorCode::UnknownServerError),
        message,
    )
}

/// With the broker's default numbers of partitions and replicas.
pub(crate) fn create_dead_letter_topic(
    broker: Broker,
    name: String,
) -> LocalFuture<Result<(), (ErrorCode, String)>> {
    let enabled = CreatableTopicConfig::default()
        .with_name(text(DEAD_LETTERS_ENABLE))
        .with_value(Some(text("true")));
    let topic = CreatableTopic::default()
        .with_name(topic_name(&name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(vec![enabled]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    Box::pin(async move {
        let result = create_topics::handle(&broker, Origin::Cluster, 0, request).await.topics.pop();
        let (code, why) = result.map_or((0, None), |it| (it.error_code, it.error_message));
        let code = ErrorCode::from_code(code).filter(|code| !code.is_none());
        code.map_or(Ok(()), |code| Err((code, why.unwrap_or_default().to_string())))
    })
}
