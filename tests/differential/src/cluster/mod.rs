//! Three nodes of Kafka and three of this broker. Each node is asked what its namesake is asked.
//!
//! All replicas are placed by hand, those of the internal topics too, so that both sides have the same leaders.

mod administration;
mod coordinators;
mod partitions;
mod settings;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
};

use crate::message;
use crate::pair::{Ask, Both, Pair};

pub(crate) const SECTION: &str = "cluster";
const TIMEOUT_MS: i32 = 10_000;
/// Each node leads a partition of this topic, follows one, and has no replica of another.
const TOPIC: &str = "spread";
const REPLICAS: [&[i32]; 3] = [&[1, 2], &[2, 3], &[3, 1]];

/// The pairs of the nodes 1 to 3.
type Nodes = [Pair; 3];

/// `ports` are those of the first nodes.
pub(crate) fn compare(ports: Both<u16>) -> Nodes {
    let mut nodes = [0, 2, 4].map(|above| Pair::new(ports.map(|port| port + above)));
    for (id, pair) in (1..).zip(&mut nodes) {
        pair.section(&format!("{SECTION}: node {id}"));
        pair.wait(12, &metadata_of(&[]), |response| response.brokers.len() == 3);
    }
    create(&mut nodes, TOPIC, &REPLICAS);
    partitions::script(&mut nodes);
    coordinators::script(&mut nodes);
    administration::script(&mut nodes);
    settings::script(&mut nodes);
    nodes
}

/// Asks each node until both sides give the same response.
fn ask_each<R: Ask + Clone>(nodes: &mut Nodes, what: &str, version: i16, request: R) {
    for pair in nodes {
        pair.settle(what, version, |_| request.clone());
    }
}

fn create(nodes: &mut Nodes, topic: &str, replicas: &[&[i32]]) {
    let assignments = (0..).zip(replicas).map(|(number, nodes): (i32, _)| {
        message!(CreatableReplicaAssignment { partition_index: number, broker_ids: brokers(nodes) })
    });
    let creatable = message!(CreatableTopic {
        name: topic,
        num_partitions: -1,
        replication_factor: -1i16,
        assignments: assignments.collect::<Vec<_>>(),
    });
    let request = message!(CreateTopicsRequest { topics: vec![creatable], timeout_ms: TIMEOUT_MS });
    nodes[1].ask(&format!("create {topic}"), 4, |_| request.clone());
    await_replicas(nodes, topic, replicas);
}

/// Waits until every node shows these replicas in sync, and the first of each partition serves as its leader.
fn await_replicas(nodes: &Nodes, topic: &str, replicas: &[&[i32]]) {
    let is_settled = |response: MetadataResponse| {
        let partitions = &response.topics[0].partitions;
        partitions.len() == replicas.len()
            && partitions.iter().all(|it| {
                let wanted = brokers(replicas[it.partition_index as usize]);
                it.replica_nodes == wanted
                    && it.leader_id == wanted[0]
                    && it.isr_nodes.len() == wanted.len()
            })
    };
    nodes.iter().for_each(|pair| pair.wait(12, &metadata_of(&[topic]), is_settled));
    for (number, replicas) in (0..).zip(replicas) {
        let request = ends_of(topic, number..number + 1);
        let leader = &nodes[replicas[0] as usize - 1];
        leader.wait(1, &request, |response| response.topics[0].partitions[0].error_code == 0);
    }
}

fn brokers(nodes: &[i32]) -> Vec<BrokerId> {
    nodes.iter().copied().map(BrokerId).collect()
}

fn metadata_of(topics: &[&str]) -> MetadataRequest {
    let topics = topics.iter().map(|topic| message!(MetadataRequestTopic { name: *topic }));
    let topics = Some(topics.collect::<Vec<_>>());
    message!(MetadataRequest { topics: topics, allow_auto_topic_creation: false })
}

fn ends_of(topic: &str, numbers: std::ops::Range<i32>) -> ListOffsetsRequest {
    let end =
        |number: i32| message!(ListOffsetsPartition { partition_index: number, timestamp: -1i64 });
    let partitions: Vec<_> = numbers.map(end).collect();
    let topics = vec![message!(ListOffsetsTopic { name: topic, partitions: partitions })];
    message!(ListOffsetsRequest { replica_id: -1, topics: topics })
}
