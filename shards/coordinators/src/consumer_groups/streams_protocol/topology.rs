//! The topology of a streams group as it is stored, and the other parts of a heartbeat that a group keeps. Pure.
//!
//! Their encoding is that of StreamsGroupHeartbeat in version 0, and must not follow later versions.
//! They are copies, so they keep no frame in memory.

use kafka_protocol::messages::streams_group_heartbeat_request as request;

crate::flexible::flexible! {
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

    pub(crate) struct Endpoint {
        host: String,
        port: u16,
    }
}

impl Subtopology {
    /// The topics that its tasks read.
    pub(crate) fn inputs(&self) -> impl Iterator<Item = &String> {
        self.source_topics.iter().chain(self.repartition_source_topics.iter().map(|it| &it.name))
    }

    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let changelogs = self.state_changelog_topics.iter().map(|it| &it.name);
        self.inputs().chain(&self.repartition_sink_topics).chain(changelogs)
    }
}

impl From<request::Topology> for Topology {
    fn from(topology: request::Topology) -> Topology {
        let subtopologies = topology.subtopologies.iter().map(Subtopology::from).collect();
        Topology { epoch: topology.epoch, subtopologies }
    }
}

impl From<&request::Subtopology> for Subtopology {
    fn from(it: &request::Subtopology) -> Subtopology {
        let copartition = |group: &request::CopartitionGroup| CopartitionGroup {
            source_topics: group.source_topics.clone(),
            source_topic_regex: group.source_topic_regex.clone(),
            repartition_source_topics: group.repartition_source_topics.clone(),
        };
        Subtopology {
            id: it.subtopology_id.to_string(),
            source_topics: it.source_topics.iter().map(|name| name.to_string()).collect(),
            source_topic_regex: it.source_topic_regex.iter().map(ToString::to_string).collect(),
            state_changelog_topics: it.state_changelog_topics.iter().map(Into::into).collect(),
            repartition_sink_topics: it
                .repartition_sink_topics
                .iter()
                .map(|name| name.to_string())
                .collect(),
            repartition_source_topics: it
                .repartition_source_topics
                .iter()
                .map(Into::into)
                .collect(),
            copartition_groups: it.copartition_groups.iter().map(copartition).collect(),
        }
    }
}

impl From<&request::TopicInfo> for TopicInfo {
    fn from(topic: &request::TopicInfo) -> TopicInfo {
        TopicInfo {
            name: topic.name.to_string(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: topic.topic_configs.iter().map(Into::into).collect(),
        }
    }
}

impl From<&request::KeyValue> for KeyValue {
    fn from(pair: &request::KeyValue) -> KeyValue {
        KeyValue { key: pair.key.to_string(), value: pair.value.to_string() }
    }
}

impl From<&request::Endpoint> for Endpoint {
    fn from(endpoint: &request::Endpoint) -> Endpoint {
        Endpoint { host: endpoint.host.to_string(), port: endpoint.port }
    }
}
