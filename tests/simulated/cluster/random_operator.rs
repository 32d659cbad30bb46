//! An operator who does at random what the manual allows, beside all faults of [`Stage`], and follows the advice
//! that the nodes give.
//!
//! It moves replicas, changes their number from 1 to 5, removes nodes and takes that back, lets removed ones join
//! again, loses and replaces disks, changes the number of shards, and creates and deletes topics. The metadata get a
//! snapshot all the time. There must never be a second cluster. In the end every partition must have all its
//! replicas in sync, and each of them every acknowledged record.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::Future;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, ListPartitionReassignmentsRequest, MetadataRequest,
};
use rt::sim::{for_seeds, CrashKind};
use shards::config::Options;

use crate::cluster::client::{name, ClusterClient};
use crate::cluster::clients::{self, TOPIC};
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::ground::{joining, options, Cluster, PORT};

const NODES: usize = 5;
/// How long the operator waits for an answer.
const PATIENCE: Duration = Duration::from_secs(8);
/// How often it looks at a cluster without faults, a second apart, before it gives up.
const LOOKS_MAX: usize = 120;

const STEPS_SHOWN_MAX: usize = 50;

type Partitions = Vec<(String, MetadataResponsePartition)>;

struct Operator {
    stage: Stage,
    /// Nodes that are started with `join`, whatever they had at first.
    joins: Rc<RefCell<BTreeSet<usize>>>,
    /// The node whose disk is lost and not replaced yet, and how often it had started.
    lost: Option<(usize, u32)>,
    /// What it has done, for a run that fails.
    steps: Vec<String>,
}

fn options_of(node: usize, is_listed: bool, joins: bool) -> Options {
    let mut options = if is_listed && !joins { options(node, 3) } else { joining(node, NODES) };
    if joins {
        let others =
            (1..=NODES).filter(|other| *other != node).map(|other| format!("broker{other}:9093"));
        options.cluster.as_mut().expect("a cluster").join = others.collect();
    }
    options.replication.snapshot_threshold = 6;
    options
}

fn deletion() -> DeleteTopicsRequest {
    DeleteTopicsRequest::default().with_topic_names(vec![name("other")]).with_timeout_ms(2_000)
}

impl Operator {
    /// With even seeds three listed nodes found the cluster, and with odd ones a single node.
    fn new(seed: u64) -> Operator {
        let is_listed = seed.is_multiple_of(2);
        let joins =
            Rc::new(RefCell::new((if is_listed { 4 } else { 2 }..=NODES).collect::<BTreeSet<_>>()));
        let told = joins.clone();
        let options = move |node, _| options_of(node, is_listed, told.borrow().contains(&node));
        let stage =
            Stage::on(Cluster::with_options(seed, &[Duration::ZERO; NODES], options), NODES, 3);
        joins.borrow_mut().extend((!is_listed).then_some(1));
        Operator { stage, joins, lost: None, steps: Vec::new() }
    }

    /// Runs a command of the operator at any node. None if it gets no answer.
    fn ask<T: 'static, F: Future<Output = Option<T>> + 'static>(
        &self,
        command: impl Fn(ClusterClient, usize) -> F + 'static,
    ) -> Option<T> {
        let (answer, node) = (Rc::new(RefCell::new(None)), self.stage.any_node());
        let told = answer.clone();
        let done = self.stage.cluster.begin_client(move |client| {
            let (told, shard, asking) = (told.clone(), client.shard.clone(), command(client, node));
            async move { drop(told.replace(shard.timeout(PATIENCE, asking).await.ok().flatten())) }
        });
        self.stage.cluster.world.run_until(|_| done.get(), 2 * PATIENCE);
        answer.take()
    }

    fn http(&self, method: &'static str, path: String) -> String {
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n");
        let asked = self.ask(move |client, node| {
            let request = Bytes::from(request.clone());
            async move {
                let stream = client
                    .shard
                    .connect(SocketAddr::new(client.addresses[node - 1], PORT))
                    .await
                    .ok()?;
                stream.write_all(&mut vec![request]).await.ok()?;
                let mut answer = BytesMut::new();
                while stream.read_into(&mut answer).await.ok()? > 0 {}
                Some(String::from_utf8_lossy(&answer).into_owned())
            }
        });
        asked.unwrap_or_default()
    }

    fn remove(&mut self, node: usize, action: &str) -> String {
        let answer = self.http("POST", format!("/cluster/remove?node={node}&action={action}"));
        self.steps.push(format!("{action} {node}: {}", answer.lines().last().unwrap_or_default()));
        answer
    }

    fn assign(&mut self, topic: &str, partition: i32, nodes: Vec<i32>) {
        let (step, topic) = (format!("{topic} {partition} to {nodes:?}"), topic.to_owned());
        let has_begun = self.ask(move |client, node| {
            let (topic, nodes) = (topic.clone(), nodes.clone());
            async move { Some(client.try_assign(node, &topic, partition, &nodes).await) }
        });
        self.steps.push(format!("{step}: {has_begun:?}"));
    }

    /// All partitions, and whether any of them moves.
    fn partitions(&self) -> Option<(Partitions, bool)> {
        self.ask(|client, node| async move {
            let moves = ListPartitionReassignmentsRequest::default().with_topics(None);
            let moves = client.ask(node, &moves, 0).await.ok().filter(|it| it.error_code == 0)?;
            let topics = client
                .ask(node, &MetadataRequest::default().with_topics(None), 12)
                .await
                .ok()?
                .topics;
            let named = topics.into_iter().flat_map(|topic| {
                let name = topic.name.unwrap_or_default().to_string();
                topic.partitions.into_iter().map(move |partition| (name.clone(), partition))
            });
            Some((named.collect(), !moves.topics.is_empty()))
        })
    }

    fn act(&mut self) -> Result<(), String> {
        let node = self.stage.any_node();
        match self.stage.below(0, 11) {
            0..=3 => {
                let mut nodes: Vec<i32> = (1..=NODES as i32).collect();
                nodes.sort_by_cached_key(|_| self.stage.cluster.world.random());
                nodes.truncate(self.stage.any_node());
                self.assign(TOPIC, self.stage.below(0, PARTITIONS as u64 - 1) as i32, nodes);
            }
            4..=5 => drop(self.remove(node, "drain")),
            6 => drop(self.remove(node, "cancel")),
            7 => {
                let shards = self.stage.below(1, 3) as u16;
                self.steps.push(format!("node {node} gets {shards} shards"));
                self.stage.cluster.crash(node, CrashKind::Kill);
                self.stage.cluster.world.set_shards(self.stage.cluster.node(node), shards);
            }
            8..=9 => self.create_or_delete(),
            _ => self.lose_disk(node)?,
        }
        Ok(())
    }

    fn create_or_delete(&mut self) {
        let topic = CreatableTopic::default().with_name(name("other")).with_num_partitions(2);
        let topic = topic.with_replication_factor(self.stage.any_node() as i16);
        let code = self.ask(move |client, node| {
            let create = CreateTopicsRequest::default()
                .with_topics(vec![topic.clone()])
                .with_timeout_ms(2_000);
            async move {
                client.ask(node, &deletion(), 5).await.ok()?;
                Some(client.ask(node, &create, 5).await.ok()?.topics[0].error_code)
            }
        });
        self.steps.push(format!("a topic is deleted and created again: {code:?}"));
    }

    /// Only while the cluster promises to survive that. The faults go on before the disk is replaced.
    fn lose_disk(&mut self, node: usize) -> Result<(), String> {
        let partitions = self.calm()?;
        let is_on_it =
            |it: &MetadataResponsePartition| it.replica_nodes.iter().any(|id| id.0 == node as i32);
        if partitions.iter().all(|(_, it)| !is_on_it(it) || it.replica_nodes.len() >= 3) {
            self.steps.push(format!("node {node} loses its disk"));
            self.lost = Some((node, self.stage.cluster.starts_of(node)));
            self.stage.cluster.wipe(node);
        }
        Ok(())
    }

    fn follow_advice(&mut self) -> Result<(), String> {
        for (node, said) in self.stage.cluster.take_refusals() {
            let node = node as usize;
            if said.contains("start it with an empty data folder") {
                self.steps.push(format!("node {node} has left, and joins again"));
                self.stage.cluster.wipe(node);
                self.joins.borrow_mut().insert(node);
            } else if !said.contains("is a member of the cluster already") {
                return Err(format!("ENDED: node {node}: {said}"));
            }
        }
        self.lost =
            self.lost.filter(|(node, starts)| self.stage.cluster.starts_of(*node) == *starts);
        let Some((node, _)) = self.lost else { return Ok(()) };
        let answer = self.remove(node, "replace");
        if answer.starts_with("HTTP/1.1 200") {
            self.lost = None;
        } else if answer.contains("topic other needs its replicas") {
            // It may have been created on the lost node, without a majority elsewhere. The advice is to delete it.
            self.ask(|client, node| async move { client.ask(node, &deletion(), 5).await.ok() });
        } else if answer.contains("move them to other brokers first") {
            self.move_away_from(node as i32);
        }
        Ok(())
    }

    fn move_away_from(&mut self, node: i32) {
        let partitions = self.partitions().map(|(partitions, _)| partitions).unwrap_or_default();
        for (topic, it) in
            partitions.into_iter().filter(|(_, it)| it.replica_nodes.iter().any(|id| id.0 == node))
        {
            let others = it.replica_nodes.iter().map(|id| id.0).filter(|id| *id != node);
            self.assign(&topic, it.partition_index, others.collect());
        }
    }

    /// Ends the faults, and waits until all nodes are members, nothing moves, and all replicas are in sync.
    fn calm(&mut self) -> Result<Partitions, String> {
        let (mut calm_looks, mut seen) = (0, String::new());
        for _ in 0..LOOKS_MAX {
            self.stage.heal();
            self.follow_advice()?;
            self.stage.restart_stopped();
            self.stage.run_for(1_000, 1_000)?;
            let status = self.http("GET", "/cluster/status".to_owned());
            if status.contains("has no other node to go to") {
                (1..=NODES).for_each(|node| drop(self.remove(node, "cancel")));
            }
            let Some((partitions, moves)) = self.partitions() else { continue };
            let is_whole =
                |it: &MetadataResponsePartition| it.isr_nodes.len() == it.replica_nodes.len();
            let is_calm =
                status.contains(r#""reachable":5"#) && !status.contains("blocked_by") && !moves;
            let is_calm =
                is_calm && self.lost.is_none() && partitions.iter().all(|(_, it)| is_whole(it));
            calm_looks = if is_calm { calm_looks + 1 } else { 0 };
            if calm_looks == 3 {
                return Ok(partitions);
            }
            let line = |(topic, it): &(String, MetadataResponsePartition)| {
                format!(
                    "\n{topic} {}: {:?} leads {:?}, in sync {:?}",
                    it.partition_index, it.leader_id, it.replica_nodes, it.isr_nodes
                )
            };
            seen = format!(
                "moves: {moves}; {status}{}",
                partitions.iter().map(line).collect::<String>()
            );
        }
        Err(format!("STUCK: the cluster does not become whole: {seen}"))
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..self.stage.below(4, 7) {
            for _ in 0..self.stage.below(1, 3) {
                self.act()?;
            }
            self.stage.round()?;
            self.follow_advice()?;
            self.stage.cluster.id();
        }
        self.calm()?;
        self.stage.settle()?;
        self.stage.cluster.id();
        self.stage.audit(async |client, history| clients::audit(client, history, PARTITIONS).await)
    }
}

#[test]
fn a_cluster_survives_its_operator() {
    for_seeds("--test simulated survives_its_operator", 4, |seed| {
        let mut operator = Operator::new(seed);
        if let Err(what) = operator.run() {
            operator.steps.truncate(STEPS_SHOWN_MAX);
            panic!("seed {seed}: {what}\nafter:\n{}", operator.steps.join("\n"));
        }
    });
}
