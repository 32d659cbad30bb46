//! `POST /admin/transfer-leader`, and the leaders' part of `POST /admin/rebalance`: an operator moves leaderships.
//!
//! The parameters are in the query, in a form or in a JSON object: `topic`, `partition`, `from` and `to`,
//! all optional. Without topic and `from`, the node that is asked gives away all that it leads, as before
//! work on its machine.
//!
//! The response is JSON: what has moved, and what could not, with the reason. If anything could not, its
//! status is 503.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Image, NodeId, META_GROUP};
use net::{HttpRequest, HttpResponse};
use serde_json::json;
use wal::GroupId;

use super::documents::{FailedTransfer, Transfer, Transfers};
use super::json;
use super::parameters;
use crate::api::Admin;
use crate::config::leader_racks::{preferred, LeaderRacks};
use crate::config::spare_replicas::is_spare;
use crate::shard::leaders::leader_moves::LeaderMove;
use crate::shard::Broker;

const METADATA: &str = "__meta";
const LIMIT: Duration = Duration::from_secs(60);

/// What a request names.
#[derive(Debug, Default, PartialEq, Eq)]
struct Selection {
    topic: Option<String>,
    partition: Option<i32>,
    from: Option<NodeId>,
    to: Option<NodeId>,
}

/// A partition, or `__meta`, with the node that leads it.
struct Led {
    topic: String,
    partition: i32,
    group: GroupId,
    leader: Option<NodeId>,
    /// Nodes that could lead it, the preferred one first.
    able: Vec<NodeId>,
    replicas: Vec<NodeId>,
    /// It is chosen last.
    spare: Option<NodeId>,
}

/// A leader for a partition, or why there is none.
type Choice = Result<NodeId, String>;

pub(crate) async fn transfer(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let mut wanted = match Selection::parse(request) {
        Ok(wanted) => wanted,
        Err(mistake) => return HttpResponse::text(400, format!("{mistake}\n")),
    };
    if wanted.topic.is_none() && wanted.from.is_none() {
        wanted.from = Some(broker.node_id());
    }
    let image = broker.image();
    let all = every_partition(broker, &image);
    let mut leads = BTreeMap::<NodeId, usize>::new();
    all.iter().filter_map(|led| led.leader).for_each(|node| *leads.entry(node).or_default() += 1);
    let selected: Vec<Led> = all.into_iter().filter(|led| wanted.includes(led)).collect();
    if let Some(topic) = wanted.topic.as_ref().filter(|_| selected.is_empty())
        && wanted.from.is_none()
    {
        let number = wanted.partition.map(|it| format!("partition {it} of "));
        let what = number.unwrap_or_default();
        return HttpResponse::text(404, format!("there is no {what}topic {topic}\n"));
    }
    let mut moves = Vec::new();
    for led in selected {
        let racks = LeaderRacks::of(&image, led.group);
        let choice = choose(&led, wanted.to, |node| (racks.rank(node), leads.get(&node).copied()));
        if let Ok(to) = choice {
            if Some(to) == led.leader {
                continue;
            }
            *leads.entry(to).or_default() += 1;
        }
        moves.push((led, choice));
    }
    let transfers = carry_out(broker, moves, true).await;
    json(if transfers.failed.is_empty() { 200 } else { 503 }, &json!(transfers))
}

/// Returns every partition to its preferred replica.
pub(crate) async fn return_leaders(broker: &Broker) -> Transfers {
    let to_first = |led: Led| {
        let first = *led
            .replicas
            .first()
            .filter(|node| broker.cluster().view_of(**node).wants_clients().is_ok())?;
        let choice = choose(&led, Some(first), |_| ());
        (led.group != META_GROUP && led.leader != Some(first)).then_some((led, choice))
    };
    let image = broker.image();
    // A preferred replica that is still being filled takes over by itself.
    let rests = |led: &Led| {
        image.partition_by_group(led.group).is_none_or(|it| it.partition.reassignment.is_none())
    };
    let all = every_partition(broker, &image);
    carry_out(broker, all.into_iter().filter(rests).filter_map(to_first).collect(), false).await
}

async fn carry_out(broker: &Broker, moves: Vec<(Led, Choice)>, is_kept: bool) -> Transfers {
    let wanted = moves.iter().filter_map(|(led, choice)| {
        let to = *choice.as_ref().ok()?;
        Some(LeaderMove { group: led.group, to, is_kept })
    });
    let results = broker.move_leaders(&wanted.collect::<Vec<_>>(), LIMIT).await;
    let (mut results, mut done) = (results.into_iter(), Transfers::default());
    for (Led { topic, partition, leader, .. }, choice) in moves {
        let outcome = choice.and_then(|to| {
            let result = results.next().expect("a result for each move");
            result.map(|()| to).map_err(|error| error.to_string())
        });
        let leader = leader.map(|node| node.0);
        match outcome {
            Ok(to) => done.moved.push(Transfer { topic, partition, from: leader, to: to.0 }.into()),
            Err(reason) => {
                done.failed.push(FailedTransfer { topic, partition, leader, reason }.into())
            }
        }
    }
    done
}

/// All that has a leader, `__meta` first.
fn every_partition(broker: &Broker, image: &Image) -> Vec<Led> {
    let is_able = |node: &NodeId| broker.cluster().view_of(*node).may_lead().is_ok();
    let leader = |group| broker.leadership(group).leader.filter(|it| broker.nodes().is_alive(*it));
    let members: Vec<NodeId> = image.members().map(|member| member.node).collect();
    let metadata = Led {
        topic: METADATA.to_owned(),
        partition: 0,
        group: META_GROUP,
        leader: leader(META_GROUP),
        able: members.iter().copied().filter(is_able).collect(),
        replicas: members,
        spare: None,
    };
    let partitions = image.topics().flat_map(|topic| {
        (0..).zip(&topic.partitions).map(move |(number, partition)| (topic, number, partition))
    });
    let partitions = partitions.map(|(topic, number, partition)| {
        let replicas: Vec<NodeId> =
            preferred(image, partition.group).iter().map(|it| it.node).collect();
        let in_sync = broker.leadership(partition.group).in_sync;
        let able = replicas.iter().filter(|node| in_sync.contains(node)).copied();
        Led {
            topic: topic.name.to_string(),
            partition: number,
            group: partition.group,
            leader: leader(partition.group),
            able: able.filter(is_able).collect(),
            spare: replicas.iter().copied().find(|node| is_spare(topic, partition, *node)),
            replicas,
        }
    });
    std::iter::once(metadata).chain(partitions).collect()
}

/// The node that is to lead next: `to`, or the one of the able others with the lowest rank.
fn choose<R: Ord>(led: &Led, to: Option<NodeId>, rank: impl Fn(NodeId) -> R) -> Choice {
    let Some(to) = to else {
        let others = led.able.iter().filter(|node| Some(**node) != led.leader);
        let heir = others.min_by_key(|node| (Some(**node) == led.spare, rank(**node)));
        return heir.copied().ok_or_else(|| "no other replica is in sync".to_owned());
    };
    match led.replicas.contains(&to) {
        false => Err(format!("node {to} has no replica of it")),
        true if !led.able.contains(&to) => {
            Err(format!("node {to} is not reachable, not in sync, or has a full disk, or it is in maintenance mode or has a new address"))
        }
        true => Ok(to),
    }
}

impl Selection {
    fn includes(&self, led: &Led) -> bool {
        self.topic.as_ref().is_none_or(|topic| *topic == led.topic)
            && self.partition.is_none_or(|partition| partition == led.partition)
            && self.from.is_none_or(|from| led.leader == Some(from))
    }

    fn parse(request: &HttpRequest) -> Result<Selection, String> {
        let mut found = Selection::default();
        for (name, value) in parameters::of(request)? {
            let number = || parameters::number(&name, &value);
            match name.as_str() {
                "topic" => found.topic = Some(value),
                "partition" => found.partition = Some(number()?),
                "from" => found.from = Some(NodeId(number()?)),
                "to" => found.to = Some(NodeId(number()?)),
                _ => {
                    let known = "the parameters are topic, partition, from and to";
                    return Err(format!("`{name}` is unknown: {known}"));
                }
            }
        }
        match found.partition.is_some() && found.topic.is_none() {
            true => Err("`partition` needs a `topic`".to_owned()),
            false => Ok(found),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str, body: &'static str) -> Result<Selection, String> {
        Selection::parse(&HttpRequest {
            method: "POST".into(),
            path: "/admin/transfer-leader".into(),
            query: query.into(),
            body: body.into(),
            peer: ([127, 0, 0, 1], 1).into(),
            host: None,
            has_origin: false,
            token: None,
        })
    }

    #[test]
    fn parameters_are_read_in_every_form_and_mistakes_are_named() {
        let wanted = || Selection {
            topic: Some("a.b".into()),
            partition: Some(3),
            from: None,
            to: Some(NodeId(2)),
        };
        assert_eq!(parse("topic=a.b&partition=3&to=2", ""), Ok(wanted()));
        assert_eq!(parse("", "topic=a.b&partition=3&to=2"), Ok(wanted()));
        assert_eq!(parse("to=2", r#"{"topic": "a.b", "partition": 3}"#), Ok(wanted()));
        assert_eq!(parse("", ""), Ok(Selection::default()));
        for (query, said) in [
            ("partition=3", "needs a `topic`"),
            ("to=two", "`to` is a number, not `two`"),
            ("target=2", "`target` is unknown"),
            ("to", "not NAME=VALUE"),
        ] {
            assert!(parse(query, "").unwrap_err().contains(said), "{query}");
        }
    }

    #[test]
    fn leaderships_go_to_those_who_lead_least() {
        let nodes = [1, 2, 3].map(NodeId).to_vec();
        let led = Led {
            spare: None,
            topic: "t".into(),
            partition: 0,
            group: GroupId(1),
            leader: Some(NodeId(1)),
            able: nodes[..2].to_vec(),
            replicas: nodes,
        };
        let leads = |node: NodeId| [0, 9, 0][node.0 as usize - 1];
        assert_eq!(choose(&led, None, leads), Ok(NodeId(2)));
        assert!(choose(&led, Some(NodeId(3)), leads).unwrap_err().contains("not in sync"));
        assert!(choose(&led, Some(NodeId(4)), leads).unwrap_err().contains("no replica"));
        let alone = Led { able: vec![NodeId(1)], ..led };
        assert!(choose(&alone, None, leads).is_err());
    }
}
