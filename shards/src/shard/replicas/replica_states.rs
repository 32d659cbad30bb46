//! Asks the nodes of some partitions what their replicas have. Any shard asks, and shard 0 responds for its node.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Image, NodeId};
use replication::Place;
use wal::{GroupId, Index, ReplicaId, Term};

use crate::shard::rpc::{Malformed, Reader, Rpc, RpcError, RpcId, Wire};
use crate::shard::{Broker, META_SHARD};

/// A replica that is not open yet is missing from the response.
pub(crate) const REPLICA_STATES: Rpc<Vec<GroupId>, Reports> = Rpc::binary(RpcId::ReplicaStates);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Groups in one request, and the length of a text in the response, so that it fits into an RPC.
const GROUPS_MAX: usize = 500;
const TROUBLE_MAX_CHARS: usize = 300;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    #[default]
    Intact = 0,
    /// It runs, but some of its records cannot be read.
    Unreadable = 1,
    Offline = 2,
}

/// What one replica says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub replica: ReplicaId,
    pub condition: Condition,
    pub term: Term,
    /// Of two logs, Raft prefers the one with the higher pair.
    pub last_entry: (Term, Index),
    pub high_watermark: i64,
    pub bytes: u64,
    /// Why it is corrupt, or takes no entries.
    pub trouble: String,
    /// 0 unless it leads.
    pub voters: usize,
    pub live_voters: Vec<ReplicaId>,
}

/// The reports of the replicas that have responded.
#[derive(Debug, Default)]
pub(crate) struct ReplicaStates {
    reports: BTreeMap<GroupId, BTreeMap<NodeId, Report>>,
}

impl ReplicaStates {
    pub(crate) async fn of(broker: &Broker, image: &Image, groups: &[GroupId]) -> ReplicaStates {
        let mut asked = BTreeMap::<NodeId, Vec<GroupId>>::new();
        for found in groups.iter().filter_map(|group| image.partition_by_group(*group)) {
            let nodes = found.partition.replicas.iter().map(|replica| replica.node);
            for node in nodes.filter(|node| broker.nodes().is_alive(*node)) {
                asked.entry(node).or_default().push(found.partition.group);
            }
        }
        let ask = |(node, groups)| (node, broker.shard().spawn(ask(broker.clone(), node, groups)));
        let mut states = ReplicaStates::default();
        for (node, asking) in asked.into_iter().map(ask).collect::<Vec<_>>() {
            let reports = asking.await;
            // The metadata of that node may be older or newer.
            let is_known = |(group, report): &(GroupId, Report)| {
                let placed =
                    image.partition_by_group(*group).and_then(|it| it.partition.replica_on(node));
                placed.is_some_and(|placed| placed.id == report.replica)
            };
            for (group, report) in reports.into_iter().filter(is_known) {
                states.reports.entry(group).or_default().insert(node, report);
            }
        }
        states
    }

    pub(crate) fn report(&self, group: GroupId, node: NodeId) -> Option<&Report> {
        self.reports.get(&group)?.get(&node)
    }

    pub(crate) fn leader(&self, group: GroupId) -> Option<(NodeId, &Report)> {
        let leaders = self.reports.get(&group)?.iter().filter(|(_, report)| report.voters > 0);
        leaders.max_by_key(|(_, report)| report.term).map(|(node, report)| (*node, report))
    }

    /// The size of a partition: that of its leader's replica, or else of the largest one.
    pub(crate) fn bytes(&self, group: GroupId) -> Option<u64> {
        let largest = || self.reports.get(&group)?.values().map(|report| report.bytes).max();
        self.leader(group).map(|(_, report)| report.bytes).or_else(largest)
    }

    /// The replicas that vote and run, according to their leader and themselves.
    pub(crate) fn voters(&self, group: GroupId) -> impl Iterator<Item = (NodeId, &Report)> {
        let live = self.leader(group).map_or(&[][..], |(_, leader)| &leader.live_voters);
        let reports = self.reports.get(&group).into_iter().flatten().map(|(node, it)| (*node, it));
        reports.filter(|(_, it)| it.condition != Condition::Offline && live.contains(&it.replica))
    }

    /// Whether a partition has a leader, and a majority of voters without the replica on a node.
    pub(crate) fn has_majority(&self, group: GroupId, without: Option<NodeId>) -> bool {
        let others = self.voters(group).filter(|(node, _)| Some(*node) != without).count();
        self.leader(group).is_some_and(|(_, leader)| 2 * others > leader.voters)
    }
}

type Reports = Vec<(GroupId, Report)>;

async fn ask(broker: Broker, node: NodeId, groups: Vec<GroupId>) -> Reports {
    let Some(network) = broker.nodes().network().filter(|_| node != broker.node_id()) else {
        return reports(&broker, groups).await;
    };
    let mut all = Vec::new();
    for some in groups.chunks(GROUPS_MAX) {
        match REPLICA_STATES
            .send(network, node, Place::Shard(META_SHARD), &some.to_vec(), TIMEOUT)
            .await
        {
            Ok(reports) => all.extend(reports),
            Err(RpcError::Malformed(_)) => {}
            Err(RpcError::Transport(_)) => break,
        }
    }
    all
}

pub(crate) async fn respond(broker: &Broker, groups: Vec<GroupId>) -> Option<Reports> {
    let groups = Some(groups).filter(|groups| groups.len() <= GROUPS_MAX)?;
    Some(reports(broker, groups).await)
}

async fn reports(broker: &Broker, groups: Vec<GroupId>) -> Reports {
    let of_shard = move |broker: Broker| {
        let (image, offline) = (broker.image(), broker.partition_table().offline());
        let own = groups.iter().filter(|group| broker.shard_of(**group) == broker.shard().id());
        let report =
            |group: &GroupId| Some((*group, report(&broker, &image, *group, offline.get(group))?));
        std::future::ready(own.filter_map(report).collect::<Reports>())
    };
    broker.call_all(of_shard).await.into_iter().flatten().collect()
}

fn report(
    broker: &Broker,
    image: &Image,
    group: GroupId,
    offline: Option<&String>,
) -> Option<Report> {
    let short = |text: &str| text.chars().take(TROUBLE_MAX_CHARS).collect();
    if let Some(reason) = offline {
        let replica = image.partition_by_group(group)?.partition.replica_on(broker.node_id())?.id;
        let (condition, trouble) = (Condition::Offline, short(reason));
        return Some(Report { replica, condition, trouble, ..Report::default() });
    }
    let (partition, status) = (broker.partition(group)?, broker.groups().status(group)?);
    let (partition, (last_term, refusal)) = (partition.borrow(), broker.groups().standing(group)?);
    let membership = broker.groups().membership(group).filter(|_| status.is_leader);
    // While the membership is joint, it takes two majorities.
    let voters = membership.filter(|it| it.voters_outgoing.is_empty()).unwrap_or_default().voters;
    let is_alive = |id: &ReplicaId| {
        broker.nodes().node_of(image, group, *id).is_some_and(|node| broker.nodes().is_alive(node))
    };
    Some(Report {
        replica: status.replica,
        condition: partition.unreadable().map_or(Condition::Intact, |_| Condition::Unreadable),
        term: status.term,
        last_entry: (last_term, status.last_index),
        high_watermark: partition.high_watermark(),
        bytes: partition.log().size_bytes(),
        trouble: partition.unreadable().or(refusal).map(short).unwrap_or_default(),
        voters: voters.len(),
        live_voters: voters.iter().copied().map(ReplicaId).filter(is_alive).collect(),
    })
}

impl Wire for Report {
    fn encode(&self, out: &mut Vec<u8>) {
        self.replica.encode(out);
        out.push(self.condition as u8);
        self.term.encode(out);
        self.last_entry.encode(out);
        self.high_watermark.encode(out);
        self.bytes.encode(out);
        self.trouble.encode(out);
        (self.voters as u32).encode(out);
        self.live_voters.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Report {
            replica: reader.read()?,
            condition: match reader.read::<u8>()? {
                0 => Condition::Intact,
                1 => Condition::Unreadable,
                _ => Condition::Offline,
            },
            term: reader.read()?,
            last_entry: reader.read()?,
            high_watermark: reader.read()?,
            bytes: reader.read()?,
            trouble: reader.read()?,
            voters: reader.read::<u32>()? as usize,
            live_voters: reader.read()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_counts_the_voters_that_have_responded() {
        let (group, live_voters) = (GroupId(7), [1, 2, 3].map(ReplicaId).to_vec());
        let of = |id| Report { replica: ReplicaId(id), ..Report::default() };
        let leader = Report { voters: 3, live_voters, bytes: 9, ..of(1) };
        let corrupt = Report { condition: Condition::Unreadable, trouble: "bit".into(), ..of(2) };
        let reports = vec![(group, leader.clone()), (group, corrupt.clone())];
        assert_eq!(Reader::new(&reports.to_bytes()).read::<Reports>(), Ok(reports));
        let reports = [(NodeId(1), leader), (NodeId(2), corrupt), (NodeId(3), of(4))];
        let states = ReplicaStates { reports: [(group, reports.into())].into() };
        assert!(states.has_majority(group, Some(NodeId(3))));
        assert!(!states.has_majority(group, Some(NodeId(2))), "node 3 has a new replica by now");
    }

    #[test]
    fn the_rpc_keeps_its_bytes() {
        REPLICA_STATES.request.assert_bytes(&vec![GroupId(7)], "01000000 0700000000000000");
        let report = Report {
            replica: ReplicaId(2),
            condition: Condition::Unreadable,
            term: Term(4),
            last_entry: (Term(3), Index(9)),
            high_watermark: 5,
            bytes: 6,
            trouble: "bit".to_owned(),
            voters: 3,
            live_voters: vec![ReplicaId(8)],
        };
        REPLICA_STATES.response.assert_bytes(
            &vec![(GroupId(7), report)],
            "01000000 0700000000000000 0200000000000000 01 0400000000000000 \
             0300000000000000 0900000000000000 0500000000000000 0600000000000000 \
             03000000 626974 03000000 01000000 0800000000000000",
        );
    }
}
