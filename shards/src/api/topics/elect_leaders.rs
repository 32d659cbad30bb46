//! ElectLeaders (key 43), versions 0 to 2. KIP-183, KIP-460.
//!
//! A preferred election returns partitions to their first replicas in the order of `leader.racks`. An unclean one has a partition without a
//! majority go on with the best replica that runs, which may lack acknowledged records
//! (`cluster/replica_recovery/unclean_recovery.rs`). An unknown type of election is refused as Kafka
//! does it: by the request's code and by that of each partition that is named, and not at all where
//! the list of partitions is empty.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use kafka_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use kafka_protocol::messages::TopicName;
use metadata::{GroupId, Image, NodeId, Partition, SubmitError};
use net::ErrorCode;

use crate::api::admin::{Admin, Leadership};
use crate::api::names::{text, topic_name};
use crate::api::steps;
use crate::config::leader_racks::preferred;
use crate::shard::leaders::leader_moves::{LeaderMove, MoveError};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// What happens to a partition.
enum Election {
    Response(ErrorCode, String),
    Move(LeaderMove),
    Unclean(GroupId),
}

pub(crate) async fn handle<A: Admin>(
    admin: &A,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let image = admin.image();
    // Version 0 has no field for it: 0.
    let kind = request.election_type;
    let is_known = [PREFERRED, UNCLEAN].contains(&kind);
    let asks_nothing = request.topic_partitions.as_ref().is_some_and(|asked| asked.is_empty());
    let code = match is_known || asks_nothing {
        true => ErrorCode::None,
        false => ErrorCode::InvalidRequest,
    };
    // Null means all partitions; those that need no election are not listed then.
    let all = request.topic_partitions.is_none();
    let asked: Vec<(TopicName, Vec<i32>)> = match request.topic_partitions {
        Some(asked) => asked.into_iter().map(|asked| (asked.topic, asked.partitions)).collect(),
        None if is_known => steps::collect(admin, every_partition(&image), |_| 1).await,
        None => Vec::new(),
    };
    let elect = |(topic, numbers): &(TopicName, Vec<i32>)| {
        let elections = numbers.iter().map(|number| match is_known {
            true => election(admin, &image, topic, *number, kind),
            false => {
                let message = format!("Unknown election type {kind}");
                Election::Response(ErrorCode::InvalidRequest, message)
            }
        });
        elections.collect::<Vec<_>>()
    };
    let mut elections: Vec<Vec<Election>> =
        steps::collect(admin, asked.iter().map(elect), Vec::len).await;
    elect_unclean(admin, &mut elections).await;
    let moves = elections.iter().flatten().filter_map(|election| match election {
        Election::Move(wanted) => Some(*wanted),
        Election::Response(..) | Election::Unclean(_) => None,
    });
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let moved = admin.move_leaders(&moves.collect::<Vec<_>>(), timeout).await;
    let mut moved = moved.into_iter();
    let results = asked.into_iter().zip(elections).filter_map(|((topic, numbers), elections)| {
        let responses = elections.into_iter().map(|election| match election {
            Election::Response(code, message) => (code, Some(message)),
            Election::Unclean(_) => (ErrorCode::None, None),
            Election::Move(_) => outcome(moved.next().expect("a result for each move")),
        });
        let listed = numbers.into_iter().zip(responses);
        let listed = listed.filter(|(_, (code, _))| !all || *code != ErrorCode::ElectionNotNeeded);
        let partitions: Vec<PartitionResult> = listed
            .map(|(number, (code, message))| {
                PartitionResult::default()
                    .with_partition_id(number)
                    .with_error_code(code.code())
                    .with_error_message(message.as_deref().map(text))
            })
            .collect();
        let result = ReplicaElectionResult::default().with_topic(topic);
        (!all || !partitions.is_empty()).then(|| result.with_partition_result(partitions))
    });
    ElectLeadersResponse::default()
        .with_error_code(code.code())
        .with_replica_election_results(results.collect())
}

/// Carries the unclean elections out. Those that do not take place become responses.
async fn elect_unclean<A: Admin>(admin: &A, elections: &mut [Vec<Election>]) {
    let groups = elections.iter().flatten().filter_map(|election| match election {
        Election::Unclean(group) => Some(*group),
        _ => None,
    });
    let groups: BTreeSet<GroupId> = groups.collect();
    if groups.is_empty() {
        return;
    }
    let elected = admin.elect_unclean(groups.into_iter().collect()).await;
    let sets =
        |(lost, led): (Vec<_>, Vec<_>)| (BTreeSet::from_iter(lost), BTreeSet::from_iter(led));
    let elected: Result<_, SubmitError> = elected.map(sets);
    let none = "No replica of the partition runs. Start its nodes; `chronik-server partition recover` lets it \
                begin empty.";
    for election in elections.iter_mut().flatten() {
        let Election::Unclean(group) = *election else { continue };
        *election = match &elected {
            Err(error) => {
                Election::Response(ErrorCode::EligibleLeadersNotAvailable, error.to_string())
            }
            Ok((lost, _)) if lost.contains(&group) => {
                Election::Response(ErrorCode::EligibleLeadersNotAvailable, none.to_owned())
            }
            Ok((_, led)) if led.contains(&group) => not_needed(),
            Ok(_) => continue,
        };
    }
}

fn not_needed() -> Election {
    let message = "Leader election not needed for topic partition.";
    Election::Response(ErrorCode::ElectionNotNeeded, message.to_owned())
}

fn every_partition(image: &Image) -> impl Iterator<Item = (TopicName, Vec<i32>)> + '_ {
    let numbers = |count: usize| (0..count as i32).collect();
    let topics = image.topics();
    topics.map(move |topic| (topic_name(&topic.name), numbers(topic.partitions.len())))
}

fn outcome(moved: Result<(), MoveError>) -> (ErrorCode, Option<String>) {
    match moved {
        Ok(()) => (ErrorCode::None, None),
        Err(error @ MoveError::TimedOut(_)) => {
            (ErrorCode::RequestTimedOut, Some(error.to_string()))
        }
        Err(error) => (ErrorCode::PreferredLeaderNotAvailable, Some(error.to_string())),
    }
}

fn election<A: Admin>(admin: &A, image: &Image, topic: &str, number: i32, kind: i8) -> Election {
    let unknown = |message| Election::Response(ErrorCode::UnknownTopicOrPartition, message);
    let Some(found) = image.topic(topic) else {
        return unknown(format!("No such topic as {topic:.400}"));
    };
    let Some(partition) = found.partition(number) else {
        return unknown(format!("No such partition as {topic}-{number}"));
    };
    let known = admin.leadership(partition.group);
    let leader = known.leader.filter(|node| admin.is_alive(*node));
    let first = preferred(image, partition.group).first().map(|replica| replica.node);
    match (kind, leader, first) {
        // The last leader is shown while it has no majority.
        (UNCLEAN, ..)
            if leader.is_none() || 2 * known.in_sync.len() <= partition.replicas.len() =>
        {
            Election::Unclean(partition.group)
        }
        (PREFERRED, None, _) => {
            Election::Response(ErrorCode::PreferredLeaderNotAvailable, what_elects(partition))
        }
        (PREFERRED, Some(leader), Some(first)) if first != leader => {
            match can_lead(admin, &known, first) {
                true => {
                    Election::Move(LeaderMove { group: partition.group, to: first, is_kept: false })
                }
                false => Election::Response(
                    ErrorCode::PreferredLeaderNotAvailable,
                    format!("The preferred leader, node {first}, is not in sync or not reachable."),
                ),
            }
        }
        _ => not_needed(),
    }
}

fn can_lead<A: Admin>(admin: &A, known: &Leadership, node: NodeId) -> bool {
    admin.is_alive(node) && known.in_sync.contains(&node)
}

/// What an operator does about a partition without a leader.
fn what_elects(partition: &Partition) -> String {
    let nodes: Vec<String> = partition.replicas.iter().map(|it| it.node.to_string()).collect();
    let majority = nodes.len() / 2 + 1;
    let nodes = nodes.join(", ");
    format!("The partition has a leader as soon as {majority} of its replicas run: start nodes {nodes}.")
}
