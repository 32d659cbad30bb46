//! Builds the response to a Fetch from what was read, and accounts for it.
//!
//! It notes in the session what the consumer has been told, counts errors, and charges the quota. It never
//! waits. On the connection's shard.

use std::cell::RefCell;

use kafka_protocol::protocol::StrBytes;
use metadata::access::Rate;
use net::wire::{
    encode_fetch, AbortedTransaction, EpochEnd, FetchPartition, FetchResponseBody, FetchTopic,
};
use net::{ApiKey, ErrorCode, Request, Response};
use rt::Shard;
use uuid::Uuid;

use super::slots::Slot;
use crate::api::quotas::Quotas;
use crate::api::records::current_leaders::CurrentLeaders;
use crate::config::Options;
use crate::fetch::sessions::{LastResponse, Plan, Sessions, TopicKey};
use crate::fetch::FetchedPartition;
use crate::shard::cluster_view::ClusterView;
use crate::shard::health::{Failures, Operation};
use crate::shard::stats::Stats;

/// The parts of the connection's shard that a response needs. It only borrows them.
pub(super) struct Responder<'a> {
    pub shard: &'a Shard,
    pub stats: &'a Stats,
    pub sessions: &'a RefCell<Sessions>,
    pub cluster: &'a ClusterView,
    pub options: &'a Options,
    pub quotas: Quotas<'a>,
}

impl Responder<'_> {
    /// Builds the response from what was read. An incremental response contains only partitions that have
    /// changed.
    pub(crate) fn respond(
        &self,
        request: &Request,
        plan: &Plan,
        slots: Vec<Slot>,
        read_committed: bool,
    ) -> Response {
        let mut response = empty(plan.session_id);
        let mut bytes = 0;
        let mut leaders = CurrentLeaders::new(self.cluster, self.options, &request.context);
        for Slot { topic, partition, group, found, .. } in slots {
            let told =
                LastResponse { high_watermark: found.high_watermark, log_start: found.log_start };
            let has_news = !found.records.is_empty() || found.ends_wait() || !found.error.is_none();
            let mut sessions = self.sessions.borrow_mut();
            let changed = sessions.note(plan.session_id, &topic, partition, told, has_news);
            if plan.incremental && !changed {
                continue;
            }
            bytes += found.bytes();
            group.inspect(|group| request.context.note_records(group.0, &found.records));
            self.stats.count_error(&request.context, ApiKey::Fetch, found.error.code());
            if let Some(group) = group.filter(|_| found.error == ErrorCode::KafkaStorageError) {
                Failures::failed_on_node(self.shard, Operation::Fetch(group), found.error.name());
            }
            let current_leader = match found.error {
                ErrorCode::None => None,
                error => leaders.after(error, group),
            };
            let data = partition_data(partition, found, read_committed);
            let data = FetchPartition { current_leader, ..data };
            match response.topics.last_mut().filter(|last| is_topic(last, &topic)) {
                Some(last) => last.partitions.push(data),
                None => {
                    let (name, id) = match topic {
                        TopicKey::Name(name) => (StrBytes::from_string(name), Uuid::nil()),
                        TopicKey::Id(id) => (StrBytes::default(), id),
                    };
                    response.topics.push(FetchTopic { name, id, partitions: vec![data] });
                }
            }
        }
        response.throttle_time_ms = self.quotas.charge_bytes(request, Rate::Fetch, bytes);
        self.stats.fetched(bytes as u64);
        response.node_endpoints = leaders.endpoints();
        Response::Encoded(encode_fetch(response, request.version))
    }
}

/// A response with a top-level error and without topics.
pub(super) fn refuse(stats: &Stats, request: &Request, error: ErrorCode) -> Response {
    stats.count_error(&request.context, ApiKey::Fetch, error.code());
    let response = FetchResponseBody { error, ..empty(0) };
    Response::Encoded(encode_fetch(response, request.version))
}

/// A response without topics, for a consumer that has exceeded its quota.
pub(super) fn throttled(request: &Request, plan: &Plan, throttle_time_ms: i32) -> Response {
    // An empty response cannot begin a session.
    let session_id = if plan.incremental { plan.session_id } else { 0 };
    let response = FetchResponseBody { throttle_time_ms, ..empty(session_id) };
    Response::Encoded(encode_fetch(response, request.version))
}

fn empty(session_id: i32) -> FetchResponseBody {
    FetchResponseBody {
        throttle_time_ms: 0,
        error: ErrorCode::None,
        session_id,
        topics: Vec::new(),
        node_endpoints: Vec::new(),
    }
}

fn is_topic(topic_response: &FetchTopic, topic: &TopicKey) -> bool {
    match topic {
        TopicKey::Name(name) => *topic_response.name == **name,
        TopicKey::Id(id) => topic_response.id == *id,
    }
}

fn partition_data(index: i32, found: FetchedPartition, read_committed: bool) -> FetchPartition {
    // If Kafka refuses a partition without looking at it, the list is empty and not null.
    let unknown =
        matches!(found.error, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    let aborted = found.aborted.iter().map(|it| AbortedTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
    });
    let diverging_epoch = found.diverging.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset });
    FetchPartition {
        index,
        error: found.error,
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable_offset,
        log_start_offset: found.log_start,
        diverging_epoch,
        current_leader: None,
        aborted_transactions: (read_committed || unknown).then(|| aborted.collect()),
        preferred_read_replica: found.nearer.map_or(-1, |node| node.0),
        records: found.records,
    }
}
