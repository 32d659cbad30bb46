//! `GET /cluster/moves`: how far the replicas are that move or are refilled, and what they wait for.
//!
//! With `node=3`, only the partitions with a replica on that node count. Any shard.

use metadata::{AddressedPartition, Image, NodeId};
use net::{HttpAnswer, HttpRequest};
use serde_json::{json, Value};

use super::{json, parameters};
use crate::shard::replicas::survey::{Condition, Survey};
use crate::shard::Broker;

/// The most moves that the answer lists. Waiting moves come first, and the totals include all moves.
const SHOWN_MAX: usize = 100;

struct Progress<'a> {
    of: AddressedPartition<'a>,
    /// What all its new replicas need, and what they still lack.
    bytes: u64,
    bytes_left: u64,
    waits_for: Option<String>,
}

pub async fn moves(broker: &Broker, request: &HttpRequest) -> HttpAnswer {
    let node = match parse(request) {
        Ok(node) => node,
        Err(mistake) => return HttpAnswer::text(400, format!("{mistake}\n")),
    };
    let image = broker.image();
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let meant =
        partitions.filter(|it| it.moving.is_some() && node.is_none_or(|node| it.is_on(node)));
    let groups: Vec<_> = meant.map(|partition| partition.group).collect();
    let survey = Survey::of(broker, &image, &groups).await;
    let found = groups.iter().filter_map(|group| image.partition_by_group(*group));
    let mut all: Vec<Progress<'_>> =
        found.map(|it| Progress::of(broker, &image, &survey, it)).collect();
    all.sort_by_key(|it| it.waits_for.is_none());
    let body = json!({
        "partitions": all.len(),
        "bytes": all.iter().map(|it| it.bytes).sum::<u64>(),
        "bytes_left": all.iter().map(|it| it.bytes_left).sum::<u64>(),
        "bytes_per_second_max": image.move_bytes_per_second(),
        "moves": all.iter().take(SHOWN_MAX).map(Progress::describe).collect::<Vec<_>>(),
    });
    json(200, &body)
}

impl<'a> Progress<'a> {
    fn of(
        broker: &Broker,
        image: &Image,
        survey: &Survey,
        of: AddressedPartition<'a>,
    ) -> Progress<'a> {
        let group = of.partition.group;
        let Some((source, leader)) = survey.leader(group) else {
            let advice = "a leader: start the nodes that have its replicas, or run `chronik-server partition recover`";
            return Progress {
                of,
                bytes: 0,
                bytes_left: 0,
                waits_for: (!survey.is_refused).then(|| advice.to_owned()),
            };
        };
        let wanted = of.partition.wanted();
        let new = wanted.iter().filter(|it| !leader.live_voters.contains(&it.id)).map(|it| it.node);
        let lacks =
            |node| leader.bytes.saturating_sub(survey.report(group, node).map_or(0, |it| it.bytes));
        let obstacle = |node: NodeId| match survey.report(group, node) {
            _ if image.member(node).is_none() => {
                Some(format!("a node with the id {node}: start one"))
            }
            _ if !broker.nodes().is_alive(node) => {
                Some(format!("node {node}, which cannot be reached: start it"))
            }
            _ if broker.nodes().is_full(node)
                || node == broker.node_id() && broker.is_disk_full() =>
            {
                Some(format!("space on the disk of node {node}"))
            }
            Some(report) if !report.trouble.is_empty() => {
                Some(format!("node {node}: {}", report.trouble))
            }
            _ => None,
        };
        let damage = (leader.condition != Condition::Whole).then(|| {
            format!("the damaged replica on node {source}: if no intact replica takes over, stop that node and run `chronik-server repair`")
        });
        // No replica is removed while those that stay are corrupt.
        let is_corrupt = |node: &NodeId| {
            survey.report(group, *node).is_some_and(|it| it.condition != Condition::Whole)
        };
        let corrupt = wanted.iter().map(|it| it.node).filter(is_corrupt);
        Progress {
            of,
            bytes: leader.bytes * new.clone().count() as u64,
            bytes_left: new.clone().map(lacks).sum(),
            waits_for: damage.or_else(|| new.chain(corrupt).find_map(obstacle)),
        }
    }

    fn describe(&self) -> Value {
        let moving = self.of.partition.moving.as_ref();
        let ids = |nodes: &Vec<NodeId>| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
        json!({
            "topic": &*self.of.topic.name,
            "partition": self.of.number,
            "from": moving.map(|it| ids(&it.from)),
            "to": moving.map(|it| ids(&it.to)),
            "bytes": self.bytes,
            "bytes_left": self.bytes_left,
            "waits_for": self.waits_for,
        })
    }
}

fn parse(request: &HttpRequest) -> Result<Option<NodeId>, String> {
    let node = |(name, value): (String, String)| match name.as_str() {
        "node" => parameters::number(&name, &value).map(NodeId),
        _ => Err(format!("`{name}` is unknown: the only parameter is node")),
    };
    Ok(parameters::of(request)?.into_iter().map(node).collect::<Result<Vec<_>, _>>()?.pop())
}
