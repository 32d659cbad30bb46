//! What the operator does on purpose, and the accidents that the cluster promises to survive.

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use net::builder::BatchBuilder;
use rt::sim::CrashKind;

use super::{Operator, NODES, OTHER};
use crate::cluster::client::{name, produce_request, ClusterClient};
use crate::cluster::clients::TOPIC;
use crate::cluster::faults::PARTITIONS;
use crate::cluster::history::Shared;

/// Writes short and long batches with few keys to the other topic, so that it is compacted and cut all the time.
pub(super) async fn churn(client: ClusterClient, history: Shared) {
    loop {
        let (random, node) = (client.shard.random(), client.random_node());
        let value = vec![b'.'; [100, 3_000, 40_000][random as usize % 3]];
        let key = [(random >> 8) as u8 % 4];
        let batch =
            BatchBuilder::new().record(client.shard.wall_ms(), Some(&key), Some(&value)).build();
        let request =
            produce_request(OTHER, (random >> 16) as usize % 2, batch.expect("a batch").bytes);
        let _ = client.ask(node, &request, 9).await;
        client.pace(&history, std::time::Duration::from_millis(100)).await;
    }
}

impl Operator {
    pub(super) fn act(&mut self) -> Result<(), String> {
        let node = self.stage.any_node();
        match self.stage.below(0, 17) {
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
            10..=11 => {
                let queries = [
                    "",
                    "replicas=true",
                    "replicas=true&rate=200000",
                    "replication_factor=3",
                    "action=cancel",
                ];
                self.post(format!("/admin/rebalance?{}", queries[self.stage.below(0, 4) as usize]));
            }
            12 => self.change_address(node),
            13 => self.damage(node)?,
            14 => self.restore(node)?,
            _ => self.lose_disk(node)?,
        }
        Ok(())
    }

    pub(super) fn create_or_delete(&mut self) {
        let settings = [
            ("cleanup.policy", "compact,delete"),
            ("segment.ms", "500"),
            ("retention.ms", "4000"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        let setting = |(key, value): (&'static str, &'static str)| {
            CreatableTopicConfig::default().with_name(key.into()).with_value(Some(value.into()))
        };
        let topic = CreatableTopic::default().with_name(name(OTHER)).with_num_partitions(2);
        let topic = topic
            .with_replication_factor(self.stage.any_node() as i16)
            .with_configs(settings.map(setting).into());
        let code = self.ask(move |client, node| {
            let delete = DeleteTopicsRequest::default()
                .with_topic_names(vec![name(OTHER)])
                .with_timeout_ms(2_000);
            let create = CreateTopicsRequest::default()
                .with_topics(vec![topic.clone()])
                .with_timeout_ms(2_000);
            async move {
                client.ask(node, &delete, 5).await.ok()?;
                Some(client.ask(node, &create, 5).await.ok()?.topics[0].error_code)
            }
        });
        self.steps.push(format!("a topic is deleted and created again: {code:?}"));
    }

    /// A node that is in no list gets another name. Its previous one leads nowhere, unless others join through it.
    fn change_address(&mut self, node: usize) {
        if self.settings.borrow().is_listed(node) {
            return;
        }
        let (world, new) = (&self.stage.cluster.world, format!("moved{}", self.steps.len()));
        self.stage.cluster.crash(node, CrashKind::Kill);
        world.set_name(&new, Some(self.stage.cluster.node(node)));
        self.steps.push(format!("node {node} is now at {new}"));
        if let Some(old) = self.settings.borrow_mut().hosts.insert(node, new) {
            world.set_name(&old, None);
        }
    }

    /// Ends the faults, and says whether each partition on a node has so many replicas. With `or_other`, the records
    /// of the other topic do not matter.
    fn has_copies(&mut self, node: usize, copies: usize, or_other: bool) -> Result<bool, String> {
        let partitions = self.calm()?;
        let mut on_it = partitions
            .iter()
            .filter(|(_, it)| it.replica_nodes.iter().any(|id| id.0 == node as i32));
        Ok(on_it.all(|(topic, it)| it.replica_nodes.len() >= copies || or_other && topic == OTHER))
    }

    /// The faults go on before the disk is replaced, by the cluster or by the operator.
    fn lose_disk(&mut self, node: usize) -> Result<(), String> {
        if self.has_copies(node, 2, true)? {
            self.steps.push(format!("node {node} loses its disk"));
            self.lost =
                Some((node, self.stage.cluster.starts_of(node), self.stage.below(0, 1) == 0));
            self.stage.cluster.wipe(node);
        }
        Ok(())
    }

    /// A bit flips in every segment of a node. Nothing else fails until the scan has found them.
    fn damage(&mut self, node: usize) -> Result<(), String> {
        if self.has_copies(node, 2, false)? {
            self.stage.cluster.stop(node);
            let count = self.stage.cluster.damage_segments(node);
            self.steps.push(format!("{count} segments of node {node} are damaged"));
            self.stage.cluster.restart(node);
            self.stage.begin_lull();
            self.stage.run_for(20_000, 20_000)?;
            self.calm()?;
        }
        Ok(())
    }

    /// A node is set back to a snapshot of its disk. The manual forbids it, but says that the others notice.
    fn restore(&mut self, node: usize) -> Result<(), String> {
        if self.has_copies(node, 3, false)? {
            self.steps.push(format!("node {node} is restored from a copy"));
            let copy = self.stage.cluster.disk(node).after(CrashKind::Kill, 0);
            self.stage.run_for(100, 3_000)?;
            self.stage.cluster.crash(node, CrashKind::Kill);
            self.stage.cluster.replace_disk(node, &copy);
            self.stage.run_for(0, 3_000)?;
            self.calm()?;
        }
        Ok(())
    }

    /// All nodes but one are lost, after that one has got every record. They join it with empty disks, and it fails.
    pub(super) fn force_founding(&mut self) -> Result<(), String> {
        self.give_replicas(NODES)?;
        let (survivor, cluster) = (self.stage.any_node(), &self.stage.cluster);
        self.steps.push(format!("node {survivor} goes on alone"));
        cluster.crash(survivor, CrashKind::Kill);
        let others = (1..=NODES).filter(|node| *node != survivor);
        others.clone().for_each(|node| drop(cluster.wipe(node)));
        self.settings.borrow_mut().joins.extend(others);
        cluster.force(survivor, self.stage.below(0, 40));
        self.calm()?;
        self.give_replicas(3)?;
        self.stage.cluster.crash(survivor, CrashKind::Kill);
        self.stage.run_for(5_000, 5_000)?;
        let status = self.http_at(survivor % NODES + 1, "GET", "/cluster/status".to_owned());
        if !status.contains(r#""without_leader":0"#) || status.contains(r#""controller_id":null"#) {
            return Err(format!("STUCK: the rebuilt cluster needs its first node: {status}"));
        }
        self.calm().map(drop)
    }

    fn give_replicas(&mut self, count: usize) -> Result<(), String> {
        for _ in 0..3 {
            self.post(format!("/admin/rebalance?replication_factor={count}"));
            if self.calm()?.iter().all(|(_, it)| it.replica_nodes.len() >= count) {
                return Ok(());
            }
        }
        Err(format!("STUCK: not all partitions get {count} replicas"))
    }
}
