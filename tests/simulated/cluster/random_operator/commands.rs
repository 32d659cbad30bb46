//! How the operator talks to the cluster: at any node, which may not respond.

use std::cell::RefCell;
use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::spares::{self, Spare};
use kafka_protocol::messages::{
    describe_quorum_request, BrokerId, DescribeQuorumRequest, MetadataRequest,
};
use serde_json::Value;

use super::Operator;
use crate::cluster::client::{name, ClusterClient};
use crate::cluster::ground::PORT;

/// How long the operator waits for a response.
const TIMEOUT: Duration = Duration::from_secs(8);

pub(super) struct View {
    pub partitions: Vec<Placed>,
    /// The metadata quorum.
    pub voters: Vec<usize>,
    pub members: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct Placed {
    pub topic: String,
    pub number: usize,
    /// Below a data directory.
    pub directory: PathBuf,
    pub leader: usize,
    /// With the spare, which is the last.
    pub replicas: Vec<usize>,
    pub has_spare: bool,
    pub in_sync: Vec<usize>,
    /// The nodes that it is to be on, while it is reassigned or re-replicated.
    pub target: Option<Vec<usize>>,
}

impl Placed {
    pub fn has_file(&self, file: &Path) -> bool {
        // The files of a segment's holes are one level deeper.
        file.ancestors().skip(2).take(2).any(|it| it.ends_with(&self.directory))
    }
}

impl Operator {
    /// Runs a command of the operator at any node. None if it gets no response.
    pub(super) fn ask<T: 'static, F: Future<Output = Option<T>> + 'static>(
        &self,
        command: impl Fn(ClusterClient, usize) -> F + 'static,
    ) -> Option<T> {
        let (response, node) = (Rc::new(RefCell::new(None)), self.any_node());
        let told = response.clone();
        let done = self.stage.cluster.begin_client(move |client| {
            let (told, shard, asking) = (told.clone(), client.shard.clone(), command(client, node));
            async move { drop(told.replace(shard.timeout(TIMEOUT, asking).await.ok().flatten())) }
        });
        self.stage.cluster.sim.run_until(|_| done.get(), 2 * TIMEOUT);
        response.take()
    }

    pub(super) fn http(&self, method: &'static str, path: String) -> String {
        self.http_at(self.any_node(), method, path)
    }

    /// A change, which is noted with its response.
    pub(super) fn post(&mut self, path: String) -> String {
        let response = self.http("POST", path.clone());
        let body = response.split_once("\r\n\r\n").unwrap_or_default().1;
        self.note(format!("{path}: {:.300}", body.trim_end()));
        response
    }

    pub(super) fn http_at(&self, node: usize, method: &'static str, path: String) -> String {
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n");
        let asked = self.ask(move |client, _| {
            let request = Bytes::from(request.clone());
            async move {
                let stream = client
                    .shard
                    .connect(SocketAddr::new(client.addresses[node - 1], PORT))
                    .await
                    .ok()?;
                stream.write_all(&mut vec![request]).await.ok()?;
                let mut response = BytesMut::new();
                while stream.read_into(&mut response).await.ok()? > 0 {}
                Some(String::from_utf8_lossy(&response).into_owned())
            }
        });
        asked.unwrap_or_default()
    }

    pub(super) fn remove(&mut self, node: usize, action: &str) -> String {
        self.post(format!("/cluster/remove?node={node}&action={action}"))
    }

    pub(super) fn assign(&mut self, topic: &str, partition: i32, nodes: Vec<i32>) {
        let (step, topic) = (format!("{topic} {partition} to {nodes:?}"), topic.to_owned());
        let has_begun = self.ask(move |client, node| {
            let (topic, nodes) = (topic.clone(), nodes.clone());
            async move { Some(client.try_assign(node, &topic, partition, &nodes).await) }
        });
        self.note(format!("{step}: {has_begun:?}"));
    }

    /// The cluster as a healthy node shows it. None if there is none, or if it has no controller.
    pub(super) fn view(&self) -> Option<View> {
        let node = self.pick(&self.healthy())?;
        let (quorum, topics) = self.ask(move |client, _| async move {
            let partition = describe_quorum_request::PartitionData::default();
            let topic = describe_quorum_request::TopicData::default()
                .with_topic_name(name("__cluster_metadata"))
                .with_partitions(vec![partition]);
            let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
            let quorum =
                client.ask(node, &request, 2).await.ok()?.topics.pop()?.partitions.pop()?;
            let all = MetadataRequest::default()
                .with_topics(None)
                .with_unknown_tagged_field(spares::TAG, Bytes::new());
            Some((quorum, client.ask(node, &all, 12).await.ok()?.topics))
        })?;
        let reassignments = self.http_at(node, "GET", "/cluster/moves".to_owned());
        let reassignments: Value =
            serde_json::from_str(reassignments.split_once("\r\n\r\n")?.1).ok()?;
        let reassignments = reassignments["moves"].as_array().filter(|_| quorum.error_code == 0)?;
        let ids = |nodes: &[BrokerId], spare: Option<Spare>| {
            nodes
                .iter()
                .map(|node| node.0)
                .chain(spare.map(|spare| spare.node))
                .map(|node| node as usize)
                .collect()
        };
        let mut partitions = Vec::new();
        for topic in topics {
            let name = topic.name.unwrap_or_default().to_string();
            for it in topic.partitions {
                let number = it.partition_index as usize;
                let reassignment = reassignments
                    .iter()
                    .find(|it| it["topic"] == *name && it["partition"] == number);
                partitions.push(Placed {
                    topic: name.clone(),
                    number,
                    directory: format!("topics/{}/{number}", topic.topic_id).into(),
                    leader: it.leader_id.0 as usize,
                    replicas: ids(&it.replica_nodes, Spare::of(&it)),
                    has_spare: Spare::of(&it).is_some(),
                    in_sync: ids(&it.isr_nodes, Spare::of(&it).filter(|spare| spare.is_in_sync)),
                    target: reassignment
                        .and_then(|it| serde_json::from_value(it["to"].clone()).ok()),
                });
            }
        }
        let voters: Vec<_> =
            quorum.current_voters.iter().map(|it| it.replica_id.0 as usize).collect();
        let observers = quorum.observers.iter().map(|it| it.replica_id.0 as usize);
        Some(View { partitions, members: observers.chain(voters.clone()).collect(), voters })
    }
}
