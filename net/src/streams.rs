//! The messages of streams groups (KIP-1071): StreamsGroupHeartbeat and StreamsGroupDescribe. Pure.
//!
//! The codec has no [`ApiKey`] for them. Wherever one is needed, in ACLs, quotas and metrics, they count as the
//! corresponding APIs of consumer groups, which need the same permissions.

use std::ops::RangeInclusive;

use kafka_protocol::messages::{ApiKey, RequestKind};

use crate::flexible::Flexible;
use crate::reader::{LengthWidth, Malformed, Reader};

pub const HEARTBEAT_KEY: i16 = 88;
pub const DESCRIBE_KEY: i16 = 89;
pub const APIS: [(i16, &str); 2] =
    [(HEARTBEAT_KEY, "StreamsGroupHeartbeat"), (DESCRIBE_KEY, "StreamsGroupDescribe")];
pub const VERSIONS: RangeInclusive<i16> = 0..=1;
/// A longer request closes its connection.
pub const REQUEST_MAX_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub enum Body {
    Heartbeat(Box<HeartbeatRequest>),
    Describe(DescribeRequest),
}

impl Body {
    pub fn decode(key: i16, version: i16, body: &[u8]) -> Result<Body, Malformed> {
        match key {
            _ if !serves(key, version) || body.len() > REQUEST_MAX_BYTES => Err(Malformed),
            HEARTBEAT_KEY => Flexible::decode(body, version).map(Box::new).map(Body::Heartbeat),
            _ => Flexible::decode(body, version).map(Body::Describe),
        }
    }

    /// The API as which it counts, and an empty request of that API.
    pub fn counterpart(&self) -> (ApiKey, RequestKind) {
        match self {
            Body::Heartbeat(_) => (
                ApiKey::ConsumerGroupHeartbeat,
                RequestKind::ConsumerGroupHeartbeat(Default::default()),
            ),
            Body::Describe(_) => (
                ApiKey::ConsumerGroupDescribe,
                RequestKind::ConsumerGroupDescribe(Default::default()),
            ),
        }
    }
}

pub(crate) fn serves(key: i16, version: i16) -> bool {
    matches!(key, HEARTBEAT_KEY | DESCRIBE_KEY) && VERSIONS.contains(&version)
}

/// Whether a frame is a request of these APIs.
pub(crate) fn is_request(frame: &[u8]) -> bool {
    let mut reader = Reader::new(frame);
    reader.i16().and_then(|key| Ok(serves(key, reader.i16()?))).unwrap_or(false)
}

/// The version, the client id and the body of a frame.
pub(crate) fn decode_frame(frame: &[u8]) -> Result<(i16, Option<String>, Body), Malformed> {
    let mut reader = Reader::new(frame);
    let (key, version, _) = (reader.i16()?, reader.i16()?, reader.i32()?);
    let client_id =
        reader.nullable_bytes(LengthWidth::Two)?.map(|it| String::from_utf8(it.to_vec()));
    reader.skip_tagged_fields()?;
    let body = Body::decode(key, version, &frame[reader.position()..])?;
    Ok((version, client_id.transpose().map_err(|_| Malformed)?, body))
}

/// The codes of a [`Status`].
pub mod status {
    pub const STALE_TOPOLOGY: i8 = 0;
    pub const MISSING_SOURCE_TOPICS: i8 = 1;
    pub const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
    pub const MISSING_INTERNAL_TOPICS: i8 = 3;
    pub const SHUTDOWN_APPLICATION: i8 = 4;
    pub const ASSIGNMENT_DELAYED: i8 = 5;
}

crate::flexible! {
    /// `None` and a timeout of -1 mean that a field has not changed.
    pub struct HeartbeatRequest {
        group_id: String,
        member_id: String,
        member_epoch: i32,
        endpoint_information_epoch: i32,
        instance_id: Option<String>,
        rack_id: Option<String>,
        rebalance_timeout_ms: i32,
        topology: Option<Topology>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        process_id: Option<String>,
        user_endpoint: Option<Endpoint>,
        client_tags: Option<Vec<KeyValue>>,
        task_offsets: Option<Vec<TaskOffset>>,
        task_end_offsets: Option<Vec<TaskOffset>>,
        shutdown_application: bool,
    }

    pub struct Topology {
        epoch: i32,
        subtopologies: Vec<Subtopology>,
    }

    pub struct Subtopology {
        id: String,
        source_topics: Vec<String>,
        source_topic_regex: Vec<String>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_sink_topics: Vec<String>,
        repartition_source_topics: Vec<TopicInfo>,
        copartition_groups: Vec<CopartitionGroup>,
    }

    /// Indexes into the lists of its subtopology.
    pub struct CopartitionGroup {
        source_topics: Vec<i16>,
        source_topic_regex: Vec<i16>,
        repartition_source_topics: Vec<i16>,
    }

    /// An internal topic. The broker chooses a number that is 0.
    pub struct TopicInfo {
        name: String,
        partitions: i32,
        replication_factor: i16,
        configs: Vec<KeyValue>,
    }

    pub struct KeyValue {
        key: String,
        value: String,
    }

    pub struct Endpoint {
        host: String,
        port: u16,
    }

    pub struct TaskIds {
        subtopology_id: String,
        partitions: Vec<i32>,
    }

    pub struct TaskOffset {
        subtopology_id: String,
        partition: i32,
        offset: i64,
    }

    pub struct HeartbeatResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        member_id: String,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        acceptable_recovery_lag_legacy: i32 = 0..=0,
        task_offset_interval_ms: i32,
        acceptable_recovery_lag: i64 = 1..,
        status: Option<Vec<Status>>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        topology_description_required: bool = 1..,
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<Vec<EndpointPartitions>>,
    }

    pub struct Status {
        code: i8,
        detail: String,
    }

    pub struct EndpointPartitions {
        user_endpoint: Endpoint,
        active_partitions: Vec<TopicPartitions>,
        standby_partitions: Vec<TopicPartitions>,
    }

    pub struct TopicPartitions {
        topic: String,
        partitions: Vec<i32>,
    }

    pub struct DescribeRequest {
        group_ids: Vec<String>,
        include_authorized_operations: bool,
        include_topology_description: bool = 1..,
    }

    pub struct DescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    pub struct DescribedGroup {
        error_code: i16,
        error_message: Option<String>,
        group_id: String,
        group_state: String,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<DescribedTopology>,
        members: Vec<DescribedMember>,
        authorized_operations: i32,
        /// Always `None`: Kafka has it only with a plug-in.
        topology_description: Option<bool> = 1..,
        topology_description_status: i8 = 1..,
        assignor_name: Option<String> = 1..,
    }

    pub struct DescribedTopology {
        epoch: i32,
        subtopologies: Option<Vec<DescribedSubtopology>>,
    }

    pub struct DescribedSubtopology {
        id: String,
        source_topics: Vec<String>,
        repartition_sink_topics: Vec<String>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_source_topics: Vec<TopicInfo>,
    }

    pub struct DescribedMember {
        member_id: String,
        member_epoch: i32,
        instance_id: Option<String>,
        rack_id: Option<String>,
        client_id: String,
        client_host: String,
        topology_epoch: i32,
        process_id: String,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: Assignment,
        target_assignment: Assignment,
        is_classic: bool,
    }

    pub struct Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }
}

impl Subtopology {
    /// The topics that its tasks read.
    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.source_topics.iter().chain(self.repartition_source_topics.iter().map(|it| &it.name))
    }

    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let changelogs = self.state_changelog_topics.iter().map(|it| &it.name);
        self.inputs().chain(&self.repartition_sink_topics).chain(changelogs)
    }
}

impl DescribedSubtopology {
    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.source_topics.iter().chain(self.repartition_source_topics.iter().map(|it| &it.name))
    }

    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let changelogs = self.state_changelog_topics.iter().map(|it| &it.name);
        self.inputs().chain(&self.repartition_sink_topics).chain(changelogs)
    }
}
