//! What the operator does on purpose, whatever faults go on.

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use net::builder::BatchBuilder;
use rt::sim::CrashKind;

use super::kinds::Kind;
use super::{Operator, OTHER};
use crate::cluster::client::{name, produce_request, ClusterClient};
use crate::cluster::clients::TOPIC;
use crate::cluster::faults::PARTITIONS;
use crate::cluster::history::Shared;

/// Writes short and long batches with few keys to the other topic, so that it is compacted and cut all the time.
pub(super) async fn churn(client: ClusterClient, history: Shared) {
    while !history.borrow().finish {
        let (random, node) = (client.shard.random(), client.any_node());
        let value = vec![b'.'; [100, 3_000, 40_000][random as usize % 3]];
        let key = [(random >> 8) as u8 % 4];
        let batch =
            BatchBuilder::new().record(client.shard.wall_ms(), Some(&key), Some(&value)).build();
        let request =
            produce_request(OTHER, (random >> 16) as usize % 2, batch.expect("a batch").bytes);
        let _ = client.ask(node, &request, 9).await;
        client.pause_between_requests(&history, std::time::Duration::from_millis(100)).await;
    }
}

impl Operator {
    pub(super) fn act(&mut self, kind: Kind, node: usize) -> Result<(), String> {
        match kind {
            Kind::Reassign => self.reassign(),
            Kind::Decommission if self.stage.below(0, 2) > 0 => drop(self.remove(node, "drain")),
            Kind::Decommission => drop(self.remove(node, "cancel")),
            Kind::ChangeShards => {
                let shards = self.stage.below(1, 3) as u16;
                self.note(format!("node {node} gets {shards} shards"));
                self.stage.cluster.crash(node, CrashKind::Kill);
                self.stage.cluster.sim.set_shards(self.stage.cluster.node(node), shards);
            }
            Kind::ChangeSettings => self.change_settings(node),
            Kind::RecreateTopic => self.create_or_delete(),
            Kind::Rebalance => {
                let queries = [
                    "",
                    "replicas=true",
                    "replicas=true&rate=1000000",
                    "replication_factor=3",
                    "action=cancel",
                ];
                self.post(format!("/admin/rebalance?{}", queries[self.stage.below(0, 4) as usize]));
            }
            Kind::ChangeAddress => self.change_address(node),
            Kind::UnmountedDisk => self.start_unmounted(node)?,
            Kind::FlippedBit | Kind::BadSector => self.corrupt(kind)?,
            Kind::FlippedMemory => self.flip_memory(node)?,
            Kind::CorruptNode => self.corrupt_node(node)?,
            Kind::FailedDisk => self.fail_disks(node)?,
            Kind::LostDisk => self.lose_disk(node),
            Kind::RestoredDisk => self.restore(node)?,
            Kind::ClonedNode => self.clone_node(node)?,
            Kind::DuplicateId => self.duplicate_id(node)?,
            Kind::SecondCluster => self.second_cluster(node)?,
            Kind::DeadNode => self.lose_node(node),
            Kind::Maintenance => {
                let force = self.stage.below(0, 1) == 0;
                self.post(format!(
                    "/cluster/allow-stop?node={node}&maintenance=true&force={force}"
                ));
            }
            _ => unreachable!("{kind:?} is no action"),
        }
        Ok(())
    }

    fn reassign(&mut self) {
        let mut nodes: Vec<i32> = self.nodes().into_iter().map(|node| node as i32).collect();
        nodes.sort_by_cached_key(|_| self.stage.cluster.sim.random());
        nodes.truncate(self.stage.below(1, nodes.len() as u64) as usize);
        let partition = self.stage.below(0, PARTITIONS as u64 - 1) as usize;
        let lowest = self.ledger.borrow().replicas_min[partition].min(nodes.len());
        self.ledger.borrow_mut().replicas_min[partition] = lowest;
        self.assign(TOPIC, partition as i32, nodes);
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
            .with_replication_factor(self.stage.below(1, self.nodes().len() as u64) as i16)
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
        self.note(format!("a topic is deleted and created again: {code:?}"));
    }

    /// A node that is in no list gets another name. Its previous one leads nowhere, unless others join through it.
    pub(super) fn change_address(&mut self, node: usize) {
        if self.settings.borrow().is_listed(node) {
            return;
        }
        let sim = &self.stage.cluster.sim;
        let new = format!("moved{}", sim.now().as_nanos());
        self.stage.cluster.crash(node, CrashKind::Kill);
        sim.set_name(&new, Some(self.stage.cluster.node(node)));
        self.note(format!("node {node} is now at {new}"));
        if let Some(old) = self.settings.borrow_mut().hosts.insert(node, new) {
            sim.set_name(&old, None);
        }
    }

    /// All nodes but one are lost, after that one has got every record. They join it with empty disks, and it fails.
    pub(super) fn force_formation(&mut self) -> Result<(), String> {
        let (nodes, sim) = (self.stage.nodes, &self.stage.cluster.sim);
        let is_corrupt = self.ledger.borrow().flaws.iter().any(|flaw| flaw.is_present(sim));
        let has_second_disk = self.settings.borrow().has_second_disk;
        if nodes < 3 || self.nodes().len() < nodes || is_corrupt || has_second_disk {
            return Ok(());
        }
        self.give_replicas(nodes)?;
        self.ledger.borrow_mut().replicas_min.fill(1);
        self.remove_short_retention();
        let (survivor, cluster) = (self.any_node(), &self.stage.cluster);
        self.note(format!("node {survivor} goes on alone"));
        cluster.crash(survivor, CrashKind::Kill);
        let others = (1..=nodes).filter(|node| *node != survivor);
        others.clone().for_each(|node| drop(cluster.wipe(node)));
        self.settings.borrow_mut().joins.extend(others);
        cluster.force(survivor, self.stage.below(0, 40));
        self.calm()?;
        self.give_replicas(3)?;
        self.stage.cluster.crash(survivor, CrashKind::Kill);
        self.stage.run_for(5_000, 5_000)?;
        let status = self.http_at(survivor % nodes + 1, "GET", "/cluster/status".to_owned());
        if !status.contains(r#""without_leader":0"#) || status.contains(r#""controller_id":null"#) {
            return Err(format!("STUCK: the rebuilt cluster needs its first node: {status}"));
        }
        self.calm().map(drop)
    }

    fn give_replicas(&mut self, count: usize) -> Result<(), String> {
        for _ in 0..3 {
            self.post(format!("/admin/rebalance?replication_factor={count}"));
            if self.calm()?.partitions.iter().all(|it| it.replicas.len() >= count) {
                return Ok(());
            }
        }
        Err(format!("STUCK: not all partitions get {count} replicas"))
    }
}
