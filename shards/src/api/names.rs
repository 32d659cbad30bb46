//! Checks topic names, and converts between this broker's types and those of the codec. Any shard.

use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::NodeId;
use metadata::{Image, Topic, TopicId};
use net::ErrorCode;
use uuid::Uuid;

use super::errors::Refusal;

/// The longest topic name, in bytes: it is part of file names.
const NAME_MAX_BYTES: usize = 249;

/// The name under which DescribeQuorum shows `__meta`; no topic may have it.
pub(super) const METADATA_LOG: &str = "__cluster_metadata";

/// Refuses the names that Kafka refuses, with its messages.
pub(super) fn check_topic_name(name: &str) -> Result<(), Refusal> {
    let legal = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    let why = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if name == "." || name == ".." {
        format!("'{name}' is not allowed")
    } else if name.len() > NAME_MAX_BYTES {
        // A response may repeat this for each partition.
        format!(
            "the length of '{name:.400}' is longer than the max allowed length {NAME_MAX_BYTES}"
        )
    } else if !name.bytes().all(legal) {
        format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' \
             and '-'"
        )
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::InvalidTopicException, format!("Topic name is invalid: {why}")))
}

pub(super) fn text(s: &str) -> StrBytes {
    StrBytes::from_string(s.to_owned())
}

pub(super) fn topic_name(s: &str) -> TopicName {
    TopicName(text(s))
}

pub(super) fn broker_id(node: NodeId) -> BrokerId {
    BrokerId(node.0)
}

pub(super) fn broker_ids(nodes: impl IntoIterator<Item = NodeId>) -> Vec<BrokerId> {
    nodes.into_iter().map(broker_id).collect()
}

/// The topic that an element of a request names. Newer versions have only its id.
pub(crate) fn topic_in<'a>(
    image: &'a Image,
    name: &str,
    id: Uuid,
    by_id: bool,
) -> Result<&'a Topic, ErrorCode> {
    let found = match by_id {
        true => image.topic_by_id(TopicId(id)).ok_or(ErrorCode::UnknownTopicId),
        false => image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition),
    };
    found.map(|topic| &**topic)
}
