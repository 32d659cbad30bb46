//! Clients that go on whatever happens to the cluster, and write down what they are told.
//!
//! Writers are idempotent and have up to five requests in flight. Consumers read from any replica. A group
//! commits rising offsets, and every node is asked for them, also those that do not coordinate the group.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use kafka_protocol::protocol::Request;
use net::builder::BatchBuilder;
use net::client::Client;

use crate::cluster::client::{
    commit_request, committed_request, coordinator_request, end_request, fetch_request,
    produce_request, ClusterClient,
};
use crate::cluster::ground::PORT;
use crate::cluster::history::{stored, Sent, Shared, Stored};

/// How long these clients wait for a response.
const TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(60);
/// What a lull adds to a pause at most. It is below the session timeout of group members.
const LULL_MAX_MS: u64 = 4_000;
const IN_FLIGHT: usize = 5;
const PRODUCE_VERSION: i16 = 9;
pub const TOPIC: &str = "history";

const OFFSET_OUT_OF_RANGE: i16 = 1;
const REQUEST_TIMED_OUT: i16 = 7;
/// What an idempotent producer that keeps the rules is never told.
const SEQUENCE_ERRORS: [i16; 4] = [45, 46, 47, 59];

/// Nothing usable came back: everything is tried again.
#[derive(Debug)]
pub struct Broken;

impl ClusterClient {
    pub async fn connect(&self, node: usize) -> Result<Client, Broken> {
        let address = SocketAddr::new(self.addresses[node - 1], PORT);
        let connecting = Client::connect(&self.shard, address, "patient");
        self.shard.timeout(TIMEOUT, connecting).await.map_err(|_| Broken)?.map_err(|_| Broken)
    }

    /// Asks a node once.
    pub async fn ask<R: Request>(
        &self,
        node: usize,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Broken> {
        let mut client = self.connect(node).await?;
        let response = self.shard.timeout(TIMEOUT, client.call(request, version)).await;
        response.map_err(|_| Broken)?.map_err(|_| Broken)
    }

    /// A partition as some node shows it.
    async fn shown(&self, partition: usize) -> Result<MetadataResponsePartition, Broken> {
        let all = MetadataRequest::default().with_topics(None);
        let topics = self.ask(self.any_node(), &all, 12).await?.topics;
        let is_named = |topic: &MetadataResponseTopic| {
            topic.name.as_ref().is_some_and(|name| &*name.0 == TOPIC)
        };
        let topic = topics.into_iter().find(is_named).ok_or(Broken)?;
        let shown = topic.partitions.into_iter().nth(partition).ok_or(Broken)?;
        assert!(shown.leader_epoch >= 0, "a client would forget its epoch: {shown:?}");
        Ok(shown)
    }

    async fn leader_of(&self, partition: usize) -> Result<usize, Broken> {
        usize::try_from(self.shown(partition).await?.leader_id.0).map_err(|_| Broken)
    }

    async fn end_and_replicas(&self, partition: usize) -> Result<(i64, Vec<usize>), Broken> {
        let shown = self.shown(partition).await?;
        let leader = usize::try_from(shown.leader_id.0).map_err(|_| Broken)?;
        let response = self.ask(leader, &end_request(TOPIC, partition), 5).await?;
        let told = &response.topics[0].partitions[0];
        let nodes = shown.replica_nodes.iter().map(|node| node.0 as usize).collect();
        if told.error_code == 0 {
            Ok((told.offset, nodes))
        } else {
            Err(Broken)
        }
    }

    async fn producer_id(&self) -> Result<i64, Broken> {
        let request = requests::init_producer(None, 60_000);
        let response = self.ask(self.any_node(), &request, 2).await?;
        if response.error_code == 0 {
            Ok(response.producer_id.0)
        } else {
            Err(Broken)
        }
    }

    /// The pause between two requests of a steady load.
    pub async fn pause_between_requests(&self, history: &Shared, pause: Duration) {
        if !history.borrow().is_light {
            return self.shard.sleep(pause).await;
        }
        self.shard.sleep(3 * pause).await;
        let Some(lull) = history.borrow().lull.clone() else { return };
        let longer = Duration::from_millis(self.shard.random() % LULL_MAX_MS);
        let _ = self.shard.timeout(longer, lull.notified()).await;
    }

    async fn pause(&self) {
        self.shard.sleep(PAUSE).await;
    }
}

struct InFlight {
    first: Sent,
    count: u32,
    bytes: Bytes,
}

/// An idempotent producer of one partition. What fails is sent again, in order, for ever.
struct Writer {
    client: ClusterClient,
    history: Shared,
    number: usize,
    partition: usize,
    producer: i64,
    window: VecDeque<InFlight>,
}

pub async fn write(client: ClusterClient, history: Shared, number: usize) {
    let partition = history.borrow().writers[number].partition;
    let producer = loop {
        match client.producer_id().await {
            Ok(id) => break id,
            Err(Broken) => client.pause().await,
        }
    };
    let window = VecDeque::new();
    let shared = history.clone();
    let mut writer = Writer { client, history, number, partition, producer, window };
    while writer.pump().await.is_err() {
        writer.client.pause_between_requests(&shared, PAUSE).await;
    }
    shared.borrow_mut().finished += 1;
}

impl Writer {
    /// Sends what has no response again, then more, until the clients are to finish.
    async fn pump(&mut self) -> Result<(), Broken> {
        let shard = self.client.shard.clone();
        let leader = self.client.leader_of(self.partition).await?;
        let mut connection = self.client.connect(leader).await?;
        let mut sent = 0;
        loop {
            while sent < IN_FLIGHT {
                if sent == self.window.len() {
                    if self.history.borrow().finish {
                        break;
                    }
                    self.prepare();
                }
                let bytes = self.window[sent].bytes.clone();
                let request = produce_request(TOPIC, self.partition, bytes);
                connection.send(&request, PRODUCE_VERSION).await.map_err(|_| Broken)?;
                sent += 1;
            }
            if sent == 0 {
                return Ok(());
            }
            let receive = connection.receive::<ProduceRequest>(PRODUCE_VERSION);
            let response = shard.timeout(TIMEOUT, receive).await.map_err(|_| Broken)?;
            let response = response.map_err(|_| Broken)?;
            let told = &response.responses[0].partition_responses[0];
            self.on_response(leader, told.error_code, told.base_offset)?;
            sent -= 1;
            self.client
                .pause_between_requests(
                    &self.history,
                    Duration::from_micros(shard.random() % 100_000),
                )
                .await;
        }
    }

    fn prepare(&mut self) {
        let count = 1 + self.client.shard.random() as u32 % 3;
        let mut history = self.history.borrow_mut();
        let has_keys = history.has_keys;
        let written = &mut history.writers[self.number];
        let first = Sent { writer: self.number, number: written.sent };
        written.sent += count;
        let mut batch = BatchBuilder::new().producer(self.producer, 0, first.number as i32);
        for step in 0..count {
            let number = first.number + step;
            let (text, key) = (Sent { number, ..first }.text(), [(number / 3 % 23) as u8]);
            let key = (has_keys && !number.is_multiple_of(5)).then_some(&key[..]);
            batch.push(self.client.shard.wall_ms(), key, Some(text.as_bytes()), &[]);
        }
        let bytes = batch.build().expect("a batch").bytes;
        self.window.push_back(InFlight { first, count, bytes });
    }

    fn on_response(&mut self, leader: usize, code: i16, offset: i64) -> Result<(), Broken> {
        let mut history = self.history.borrow_mut();
        if code == 0 {
            let acknowledged = self.window.pop_front().ok_or(Broken)?;
            history.acknowledge(acknowledged.first, acknowledged.count, offset);
            return Ok(());
        }
        if SEQUENCE_ERRORS.contains(&code) {
            let due = self.window.front().map(|in_flight| in_flight.first);
            history.violate(format!(
                "DIVERGED: node {leader} refuses {due:?} of partition {} with error {code}",
                self.partition
            ));
        }
        history.refused = format!("node {leader} to a producer: {code}");
        Err(Broken)
    }
}

/// Follows all partitions from any replica, and begins again now and then.
pub async fn read(client: ClusterClient, history: Shared, partitions: usize) {
    let mut positions = vec![0; partitions];
    loop {
        let partition = client.shard.random() as usize % partitions;
        let node = client.any_node();
        let position = &mut positions[partition];
        if client.shard.random().is_multiple_of(40) {
            *position = 0;
        }
        let asked = fetch_request(TOPIC, partition, *position);
        let response = client.ask(node, &asked, 11).await;
        if let Some(found) = response.ok().and_then(|mut response| response.responses.pop()) {
            let told = &found.partitions[0];
            if told.error_code == OFFSET_OUT_OF_RANGE {
                history.borrow_mut().violate(format!(
                    "WENTBACK: node {node} denies offset {position} of partition {partition}, which was read"
                ));
            }
            if told.error_code == 0 {
                let batches = stored(told.records.clone().unwrap_or_default());
                let mut history = history.borrow_mut();
                match batches {
                    Ok(found) => *position = history.read(node, partition, *position, &found),
                    Err(what) => history.violate(what),
                }
            }
        }
        let pause_us = client.shard.random() % 200_000;
        client.pause_between_requests(&history, Duration::from_micros(pause_us)).await;
    }
}

/// The end of a partition is never before what any client has read or written.
pub async fn measure(client: ClusterClient, history: Shared, partitions: usize) {
    loop {
        let partition = client.shard.random() as usize % partitions;
        let (node, reached) = (client.any_node(), history.borrow().reached(partition));
        let response = client.ask(node, &end_request(TOPIC, partition), 5).await;
        if let Ok(response) = response {
            let told = &response.topics[0].partitions[0];
            let end = told.offset;
            if told.error_code == 0 && end < reached {
                history.borrow_mut().violate(format!(
                    "WENTBACK: node {node} says that partition {partition} ends at {end}; it reached {reached}"
                ));
            }
        }
        client.pause_between_requests(&history, PAUSE).await;
    }
}

/// Commits rising offsets. A commit without a response may still happen after a later one, so another group is
/// used then.
pub async fn commit(client: ClusterClient, history: Shared, first: usize) {
    let (mut group, mut offset) = (first, 0);
    while !history.borrow().finish {
        let name = format!("group {group}");
        let found = client.ask(client.any_node(), &coordinator_request(&name), 4).await;
        let found = found
            .ok()
            .and_then(|response| usize::try_from(response.coordinators[0].node_id.0).ok());
        let Some(coordinator) = found else {
            client.pause_between_requests(&history, PAUSE).await;
            continue;
        };
        offset += 1;
        history.borrow_mut().commits(group, offset);
        let response = client.ask(coordinator, &commit_request(&name, TOPIC, offset), 7).await;
        match response.map(|response| response.topics[0].partitions[0].error_code) {
            Ok(0) => history.borrow_mut().committed(group, offset),
            Err(Broken) | Ok(REQUEST_TIMED_OUT) => group += 1,
            Ok(code) => {
                history.borrow_mut().refused = format!("node {coordinator} to a commit: {code}");
            }
        }
        client
            .pause_between_requests(&history, Duration::from_millis(client.shard.random() % 200))
            .await;
    }
    history.borrow_mut().finished += 1;
}

/// Asks every node for the offsets of the groups; those that do not coordinate a group must not respond.
pub async fn watch_offsets(client: ClusterClient, history: Shared, first: usize) {
    let mut group = first;
    loop {
        let node = client.any_node();
        let least = history.borrow().offset_of(group);
        let name = format!("group {group}");
        let response = client.ask(node, &committed_request(&name, TOPIC), 7).await;
        if let Some(response) = response.ok().filter(|response| response.error_code == 0) {
            let offset = response.topics[0].partitions[0].committed_offset;
            history.borrow_mut().offset_read(node, group, least, offset);
        }
        if history.borrow().offset_of(group + 1) >= 0 {
            group += 1;
        }
        client.pause_between_requests(&history, PAUSE).await;
    }
}

/// Everything that one replica has of a partition, up to `end`.
pub async fn read_replica(
    client: &ClusterClient,
    node: usize,
    partition: usize,
    end: i64,
) -> Result<Vec<Stored>, String> {
    let (mut all, mut position) = (Vec::new(), 0);
    while position < end {
        let request = fetch_request(TOPIC, partition, position);
        let Ok(response) = client.ask(node, &request, 11).await else { continue };
        let told = &response.responses[0].partitions[0];
        if told.error_code != 0 || told.records.as_ref().is_none_or(Bytes::is_empty) {
            client.pause().await;
            continue;
        }
        let found = stored(told.records.clone().unwrap_or_default())?;
        position = found.last().map_or(position, |batch: &Stored| batch.next);
        all.extend(found);
    }
    Ok(all)
}

/// Reads every replica of every partition from its first offset to the end, and judges it.
pub async fn audit(
    client: &ClusterClient,
    history: &Shared,
    partitions: usize,
) -> Result<(), String> {
    for partition in 0..partitions {
        let (end, nodes) = loop {
            if let Ok(found) = client.end_and_replicas(partition).await {
                break found;
            }
            client.pause().await;
        };
        let mut first: Option<Vec<Stored>> = None;
        for node in nodes {
            let all = read_replica(client, node, partition, end).await?;
            history.borrow().judge(node, partition, &all)?;
            if first.get_or_insert_with(|| all.clone()) != &all {
                return Err(format!("DIVERGED: partition {partition} on node {node}"));
            }
        }
    }
    Ok(())
}
