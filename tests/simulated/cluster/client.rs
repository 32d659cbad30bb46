//! A client that knows the addresses of all brokers, and asks whoever leads.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    describe_quorum_response, AlterPartitionReassignmentsRequest, BrokerId, DescribeQuorumRequest,
    FetchRequest, FindCoordinatorRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
    OffsetCommitRequest, OffsetFetchRequest, ProduceRequest, ProduceResponse, TopicName,
    UnregisterBrokerRequest,
};
use kafka_protocol::protocol::Request;
use net::batch::Batch;
use net::builder::BatchBuilder;
use net::client::{Client, ClientError};
use requests::text;
use rt::Shard;

use crate::cluster::ground::PORT;

/// Virtual time in which a broker without faults must have responded.
const TIMEOUT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(20);

/// Finds the brokers by their ids, which are 1, 2, ...
#[derive(Clone)]
pub struct ClusterClient {
    pub shard: Shard,
    pub addresses: Vec<IpAddr>,
}

impl ClusterClient {
    pub async fn call<R: Request>(&self, node: usize, request: &R, version: i16) -> R::Response {
        let address = SocketAddr::new(self.addresses[node - 1], PORT);
        loop {
            let connecting = Client::connect(&self.shard, address, "test");
            if let Ok(Ok(mut client)) = self.shard.timeout(TIMEOUT, connecting).await {
                let response = self.shard.timeout(TIMEOUT, client.call(request, version)).await;
                match response.expect("an answer in time") {
                    // A node that waits for its cluster disconnects clients.
                    Err(ClientError::Closed) => {}
                    Err(ClientError::Io(error))
                        if error.kind() == std::io::ErrorKind::ConnectionReset => {}
                    response => return response.expect("a well-formed answer"),
                }
            }
            self.shard.sleep(PAUSE).await;
        }
    }

    /// Has node `asked` create a topic; gives the error code.
    pub async fn create(&self, asked: usize, topic: &str, partitions: usize, replicas: i16) -> i16 {
        let topic = requests::new_topic(topic, partitions as i32, replicas, &[]);
        let request = requests::create_topics([topic], 30_000);
        self.call(asked, &request, 5).await.topics[0].error_code
    }

    /// Creates a topic whose partitions are all on these nodes, in ascending order, and waits until they are in sync.
    pub async fn create_without_spare(&self, topic: &str, partitions: i32, nodes: &[i32]) {
        let configs = requests::new_topic(topic, -1, -1, &[("spare.replica", "false")]).configs;
        let placed = requests::placed_topic(topic, partitions, nodes).with_configs(configs);
        let created = self.call(1, &requests::create_topics([placed], 60_000), 5).await;
        assert_eq!(created.topics[0].error_code, 0);
        self.in_sync(1, topic, nodes).await;
    }

    pub async fn metadata(&self, asked: usize) -> MetadataResponse {
        self.call(asked, &MetadataRequest::default().with_topics(None), 12).await
    }

    /// A topic's partitions as node `asked` shows them now.
    pub async fn partitions(&self, asked: usize, topic: &str) -> Vec<MetadataResponsePartition> {
        let topics = self.metadata(asked).await.topics;
        let found = topics.into_iter().find(|found| found.name == Some(name(topic)));
        found.map(|found| found.partitions).unwrap_or_default()
    }

    /// Waits until every one of `nodes` brokers shows all of them.
    pub async fn acquainted(&self, nodes: usize) {
        for asked in 1..=nodes {
            while self.metadata(asked).await.brokers.len() < nodes {
                self.shard.sleep(PAUSE).await;
            }
        }
    }

    /// Waits until so many nodes vote on the metadata. One that joins gets its vote a moment after clients see it.
    pub async fn voters(&self, asked: usize, count: usize) {
        while self.voting(asked).await.len() < count {
            self.shard.sleep(PAUSE).await;
        }
    }

    /// The nodes that vote on the metadata now, by id.
    pub async fn voting(&self, asked: usize) -> Vec<usize> {
        let partitions = self.quorum(asked).await;
        let voters = partitions.iter().flat_map(|partition| &partition.current_voters);
        let mut nodes: Vec<usize> = voters.map(|voter| voter.replica_id.0 as usize).collect();
        nodes.sort_unstable();
        nodes
    }

    /// What DescribeQuorum says of the metadata.
    pub async fn quorum(&self, asked: usize) -> Vec<describe_quorum_response::PartitionData> {
        let partition = PartitionData::default().with_partition_index(0);
        let topic = TopicData::default()
            .with_topic_name(name("__cluster_metadata"))
            .with_partitions(vec![partition]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.call(asked, &request, 2).await;
        response.topics.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    /// Removes a node that is dead from the cluster, as soon as `asked` sees that it is.
    pub async fn unregister(&self, asked: usize, dead: usize) {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(dead as i32));
        while self.call(asked, &request, 0).await.error_code != 0 {
            self.shard.sleep(PAUSE).await;
        }
    }

    /// The leaders of a topic's partitions as node `asked` shows them, once all have one.
    pub async fn leaders(&self, asked: usize, topic: &str) -> Vec<usize> {
        loop {
            let partitions = self.partitions(asked, topic).await;
            let leaders = partitions.iter().map(|one| usize::try_from(one.leader_id.0).ok());
            match leaders.collect::<Option<Vec<usize>>>() {
                Some(leaders) if !leaders.is_empty() => return leaders,
                _ => self.shard.sleep(PAUSE).await,
            }
        }
    }

    /// Waits until a node that is gone leads nothing any more.
    pub async fn leaders_but(&self, asked: usize, topic: &str, dead: usize) {
        while self.leaders(asked, topic).await.contains(&dead) {
            self.shard.sleep(PAUSE).await;
        }
    }

    /// Waits until exactly these nodes are in sync for all partitions.
    pub async fn in_sync(&self, asked: usize, topic: &str, nodes: &[i32]) {
        loop {
            let partitions = self.partitions(asked, topic).await;
            let in_sync = |partition: &MetadataResponsePartition| {
                let mut found: Vec<i32> = partition.isr_nodes.iter().map(|node| node.0).collect();
                found.sort_unstable();
                found == nodes
            };
            if !partitions.is_empty() && partitions.iter().all(in_sync) {
                return;
            }
            self.shard.sleep(PAUSE).await;
        }
    }

    /// Writes one record at a broker; gives code and offset.
    pub async fn produce(
        &self,
        node: usize,
        topic: &str,
        partition: usize,
        value: &str,
    ) -> (i16, i64) {
        requests::produced(&self.write(node, topic, partition, value).await)
    }

    /// The same with the whole response.
    pub async fn write(
        &self,
        node: usize,
        topic: &str,
        partition: usize,
        value: &str,
    ) -> ProduceResponse {
        let mut batch = BatchBuilder::new();
        batch.push(0, None, Some(value.as_bytes()), &[]);
        let records = batch.build().expect("a batch").bytes;
        self.call(node, &produce_request(topic, partition, records), 10).await
    }

    /// Writes a batch at a broker; gives code and offset.
    pub async fn produce_batch(
        &self,
        node: usize,
        topic: &str,
        partition: usize,
        batch: BatchBuilder,
    ) -> (i16, i64) {
        let request = produce_request(topic, partition, batch.build().expect("a batch").bytes);
        requests::produced(&self.call(node, &request, 9).await)
    }

    /// Changes a setting of a topic through node `asked`.
    pub async fn set(&self, asked: usize, topic: &str, key: &str, value: &str) {
        assert_eq!(self.alter(asked, (2, topic), key, value).await, 0);
    }

    /// Changes a setting of the resource with this type and name; gives the error code.
    pub async fn alter(&self, asked: usize, resource: (i8, &str), key: &str, value: &str) -> i16 {
        self.call(asked, &requests::set_config(resource, key, value), 1).await.responses[0]
            .error_code
    }

    /// Has the replicas of a partition moved to these nodes; returns when that has begun.
    pub async fn assign(&self, asked: usize, topic: &str, partition: i32, nodes: &[i32]) {
        let response = self.call(asked, &assign_request(topic, partition, nodes), 0).await;
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    }

    /// The same at a node that may not be able to; says whether the reassignment has begun.
    pub async fn try_assign(
        &self,
        asked: usize,
        topic: &str,
        partition: i32,
        nodes: &[i32],
    ) -> bool {
        let response = self.ask(asked, &assign_request(topic, partition, nodes), 0).await;
        let response = response.ok().filter(|response| response.error_code == 0);
        response.is_some_and(|response| response.responses[0].partitions[0].error_code == 0)
    }

    /// The node that coordinates a group, according to node `asked`.
    pub async fn coordinator(&self, asked: usize, group: &str) -> usize {
        let request = coordinator_request(group);
        loop {
            let response = self.call(asked, &request, 4).await;
            let found = &response.coordinators[0];
            if found.error_code == 0 {
                return found.node_id.0 as usize;
            }
            self.shard.sleep(PAUSE).await;
        }
    }

    /// Commits an offset of partition 0 of "spread" without being a member; gives the error code.
    pub async fn commit(&self, node: usize, group: &str, offset: i64) -> i16 {
        let request = commit_request(group, "spread", offset);
        self.call(node, &request, 7).await.topics[0].partitions[0].error_code
    }

    /// The committed offset of partition 0 of "spread"; none if the node does not say.
    pub async fn committed(&self, node: usize, group: &str) -> Option<i64> {
        let response = self.call(node, &committed_request(group, "spread"), 7).await;
        (response.error_code == 0).then(|| response.topics[0].partitions[0].committed_offset)
    }

    /// Reads a partition from `offset` on, without waiting for more.
    pub async fn fetch(
        &self,
        node: usize,
        topic: &str,
        partition: usize,
        offset: i64,
        version: i16,
    ) -> Fetched {
        let request = fetch_request(topic, partition, offset);
        let response = self.call(node, &request, version).await;
        let partition = &response.responses[0].partitions[0];
        let mut bytes = partition.records.clone().unwrap_or_default();
        let batches = std::iter::from_fn(|| Batch::split_from(&mut bytes).ok());
        let records = batches.map(|batch| batch.header.record_count).sum();
        Fetched { code: partition.error_code, records }
    }

    /// The node from which a consumer in `rack` is told to read; -1 if it is to stay.
    pub async fn nearer(&self, node: usize, topic: &str, partition: usize, rack: &str) -> i32 {
        let request = fetch_request(topic, partition, 0).with_rack_id(text(rack));
        let response = self.call(node, &request, 11).await;
        response.responses[0].partitions[0].preferred_read_replica.0
    }

    /// Code and the offset that the next record gets.
    pub async fn end(&self, node: usize, topic: &str, partition: usize) -> (i16, i64) {
        requests::listed(&self.call(node, &end_request(topic, partition), 5).await)
    }
}

pub fn produce_request(topic: &str, partition: usize, records: Bytes) -> ProduceRequest {
    requests::produce(topic, partition as i32, records, 10_000)
}

fn assign_request(
    topic: &str,
    partition: i32,
    nodes: &[i32],
) -> AlterPartitionReassignmentsRequest {
    let replicas = nodes.iter().map(|node| BrokerId(*node)).collect();
    let partition = ReassignablePartition::default()
        .with_partition_index(partition)
        .with_replicas(Some(replicas));
    let topic =
        ReassignableTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}

/// For the offset that the next record gets.
pub fn end_request(topic: &str, partition: usize) -> ListOffsetsRequest {
    requests::list_offsets(topic, &[partition as i32], -1)
}

pub fn coordinator_request(group: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest::default().with_coordinator_keys(vec![text(group)])
}

/// Commits an offset of partition 0 without being a member.
pub fn commit_request(group: &str, topic: &str, offset: i64) -> OffsetCommitRequest {
    requests::commit(group, topic, [(0, offset)], "")
}

/// For the committed offset of partition 0.
pub fn committed_request(group: &str, topic: &str) -> OffsetFetchRequest {
    requests::offset_fetch(group, topic, 0, 7)
}

pub fn fetch_request(topic: &str, partition: usize, offset: i64) -> FetchRequest {
    requests::fetch(topic, partition as i32, offset, 1 << 20).with_max_bytes(1 << 20)
}

/// The response to a fetch of one partition.
pub struct Fetched {
    pub code: i16,
    pub records: i32,
}

pub fn name(topic: &str) -> TopicName {
    text(topic)
}
