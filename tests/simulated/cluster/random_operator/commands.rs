//! How the operator talks to the cluster: at any node, which may not answer.

use std::cell::RefCell;
use std::future::Future;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ListPartitionReassignmentsRequest, MetadataRequest};

use super::{Operator, Partitions};
use crate::cluster::client::ClusterClient;
use crate::cluster::ground::PORT;

/// How long the operator waits for an answer.
const PATIENCE: Duration = Duration::from_secs(8);

impl Operator {
    /// Runs a command of the operator at any node. None if it gets no answer.
    pub(super) fn ask<T: 'static, F: Future<Output = Option<T>> + 'static>(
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

    pub(super) fn http(&self, method: &'static str, path: String) -> String {
        self.http_at(self.stage.any_node(), method, path)
    }

    /// A change, which is noted with its answer.
    pub(super) fn post(&mut self, path: String) -> String {
        let answer = self.http("POST", path.clone());
        let body = answer.split_once("\r\n\r\n").unwrap_or_default().1;
        self.steps.push(format!("{path}: {:.300}", body.trim_end()));
        answer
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
                let mut answer = BytesMut::new();
                while stream.read_into(&mut answer).await.ok()? > 0 {}
                Some(String::from_utf8_lossy(&answer).into_owned())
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
        self.steps.push(format!("{step}: {has_begun:?}"));
    }

    /// All partitions, and whether any of them moves.
    pub(super) fn partitions(&self) -> Option<(Partitions, bool)> {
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
}
