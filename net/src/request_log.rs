//! The request log: one line at level `debug` for each Kafka request, after its response.
//!
//! A line names the client and what the request is about. It never has a record, a configuration
//! value or a credential. While the level is off, a request costs one comparison.

use std::time::Duration;

use kafka_protocol::messages::RequestKind;
use kafka_protocol::protocol::StrBytes;

use crate::pipeline::Entry;
use crate::service::{ConnectionContext, Request};

/// The name of the logger.
pub const TARGET: &str = "chronik_net::requests";
const TOPICS_MAX: usize = 8;
/// The longest name of a topic.
const NAME_MAX_BYTES: usize = 249;

/// What is kept of a request until its response. Copies, because a slice would keep the frame.
pub(crate) struct Summary {
    client_id: String,
    group: Option<String>,
    transactional_id: Option<String>,
    topics: Vec<String>,
}

impl Summary {
    /// None while the logger is off.
    #[inline]
    pub(crate) fn of(request: &Request) -> Option<Box<Summary>> {
        tracing::enabled!(target: TARGET, tracing::Level::DEBUG).then(|| Summary::new(request))
    }

    #[cold]
    fn new(request: &Request) -> Box<Summary> {
        Box::new(Summary {
            client_id: request.client_id.as_ref().map(logged_name).unwrap_or_default(),
            group: group(&request.body).map(logged_name),
            transactional_id: transactional_id(&request.body).map(logged_name),
            topics: topics(&request.body),
        })
    }

    #[cold]
    pub(crate) fn write(&self, entry: &Entry, context: &ConnectionContext, took: Duration) {
        tracing::debug!(
            target: TARGET,
            version = entry.version,
            correlation_id = entry.correlation_id,
            client_id = self.client_id,
            principal = context.principal(),
            peer = %context.peer,
            listener = %context.listener,
            group = self.group,
            transactional_id = self.transactional_id,
            topics = (!self.topics.is_empty()).then(|| self.topics.join(",")),
            bytes = entry.size_bytes,
            time_us = took.as_micros(),
            "{:?}",
            entry.api.key,
        );
    }
}

fn logged_name(name: &StrBytes) -> String {
    crate::text::shortened(name, NAME_MAX_BYTES).to_owned()
}

fn group(body: &RequestKind) -> Option<&StrBytes> {
    let group = match body {
        RequestKind::JoinGroup(it) => &it.group_id,
        RequestKind::SyncGroup(it) => &it.group_id,
        RequestKind::Heartbeat(it) => &it.group_id,
        RequestKind::LeaveGroup(it) => &it.group_id,
        RequestKind::OffsetCommit(it) => &it.group_id,
        RequestKind::OffsetFetch(it) => it.groups.first().map_or(&it.group_id, |it| &it.group_id),
        RequestKind::TxnOffsetCommit(it) => &it.group_id,
        RequestKind::ConsumerGroupHeartbeat(it) => &it.group_id,
        RequestKind::ShareGroupHeartbeat(it) => &it.group_id,
        RequestKind::ShareFetch(it) => it.group_id.as_ref()?,
        RequestKind::ShareAcknowledge(it) => it.group_id.as_ref()?,
        _ => return None,
    };
    Some(&group.0)
}

fn transactional_id(body: &RequestKind) -> Option<&StrBytes> {
    let id = match body {
        RequestKind::Produce(it) => it.transactional_id.as_ref()?,
        RequestKind::InitProducerId(it) => it.transactional_id.as_ref()?,
        RequestKind::TxnOffsetCommit(it) => &it.transactional_id,
        RequestKind::EndTxn(it) => &it.transactional_id,
        _ => return None,
    };
    Some(&id.0)
}

fn topics(body: &RequestKind) -> Vec<String> {
    match body {
        RequestKind::Produce(it) => {
            first(it.topic_data.iter().map(|it| name_or_id(&it.name, it.topic_id)))
        }
        RequestKind::Fetch(it) => {
            first(it.topics.iter().map(|it| name_or_id(&it.topic, it.topic_id)))
        }
        RequestKind::Metadata(it) => first(
            it.topics.iter().flatten().filter_map(|it| Some(logged_name(&it.name.as_ref()?.0))),
        ),
        RequestKind::ListOffsets(it) => first(it.topics.iter().map(|it| logged_name(&it.name))),
        RequestKind::CreateTopics(it) => first(it.topics.iter().map(|it| logged_name(&it.name))),
        _ => Vec::new(),
    }
}

fn first(names: impl Iterator<Item = String>) -> Vec<String> {
    names.take(TOPICS_MAX).collect()
}

/// Later versions have only the id, which is written as Kafka's tools write it.
fn name_or_id(name: &StrBytes, id: uuid::Uuid) -> String {
    match name.is_empty() {
        true => data_encoding::BASE64URL_NOPAD.encode(id.as_bytes()),
        false => logged_name(name),
    }
}
