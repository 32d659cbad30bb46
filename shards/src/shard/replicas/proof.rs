//! Decides whether enough other replicas hold a partition's records for one replica to be given up.
//!
//! A running replica may lag, and one that reports no corruption may not have read its files yet.
//! So [`Copies`] compares each voter's log with the leader's, and `source.rs` has replicas verify
//! their segments. docs/internals/deletion.md lists the proof that each deletion needs. Any shard;
//! changes nothing.

use metadata::{Image, NodeId, Partition, Replica};
use wal::GroupId;

use crate::shard::replicas::replica_states::{Condition, ReplicaStates, Report};
use crate::shard::replicas::source;
use crate::shard::Broker;

/// The most partitions of a shard that verify a replica at the same time.
pub(super) const VERIFICATIONS_MAX: usize = 32;

/// Which replicas have the entries that their leader had at most half an election timeout ago.
pub(crate) struct Copies {
    /// The query whose leaders' logs the replicas must have; `None` if that is `latest`.
    earlier: Option<ReplicaStates>,
    pub latest: ReplicaStates,
}

impl Copies {
    pub(crate) async fn of(broker: &Broker, image: &Image, groups: &[GroupId]) -> Copies {
        let first =
            Copies { earlier: None, latest: ReplicaStates::of(broker, image, groups).await };
        let is_complete =
            |group: &GroupId| first.holders(*group).count() == first.latest.voters(*group).count();
        if groups.iter().all(is_complete) {
            return first;
        }
        // Under load, followers are always a few entries behind.
        broker.shard().sleep(broker.options().replication.election_timeout / 2).await;
        Copies {
            earlier: Some(first.latest),
            latest: ReplicaStates::of(broker, image, groups).await,
        }
    }

    /// The voters that have the leader's entries. Some may report corrupt segments.
    pub(crate) fn holders(&self, group: GroupId) -> impl Iterator<Item = (NodeId, &Report)> {
        let leader = self.earlier.as_ref().unwrap_or(&self.latest).leader(group);
        // The high watermark shows what is on disk, but that of a new leader may be outdated.
        let has_all = move |it: &Report| {
            leader.is_some_and(|(_, leader)| {
                it.term == leader.term
                    && it.last_entry >= leader.last_entry
                    && it.high_watermark >= leader.high_watermark
            })
        };
        self.latest.voters(group).filter(move |(_, it)| has_all(it))
    }

    /// The holders that know of no corruption.
    pub(crate) fn intact(&self, group: GroupId) -> impl Iterator<Item = (NodeId, &Report)> {
        self.holders(group).filter(|(_, it)| it.condition == Condition::Intact)
    }

    pub(crate) fn is_majority(&self, group: GroupId, count: usize) -> bool {
        self.latest.leader(group).is_some_and(|(_, leader)| 2 * count > leader.voters)
    }
}

/// The partitions with a replica on a node.
pub(crate) fn partitions_on(image: &Image, node: NodeId) -> impl Iterator<Item = &Partition> {
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    partitions.filter(move |partition| partition.is_on(node))
}

/// Describes the partitions for which a node may have records that too few others have.
pub(crate) async fn needing(broker: &Broker, image: &Image, node: NodeId) -> Vec<String> {
    let groups: Vec<GroupId> = partitions_on(image, node).map(|it| it.group).collect();
    let copies = Copies::of(broker, image, &groups).await;
    let describe = |group: &GroupId| {
        let is_other = |(other, _): &(NodeId, &Report)| *other != node;
        let holders: Vec<_> = copies.holders(*group).filter(is_other).map(|it| it.0).collect();
        let obstacle = if !copies.latest.has_majority(*group, Some(node)) {
            "has no majority without it at the moment, for example during an election".to_owned()
        } else if !copies.is_majority(*group, holders.len()) {
            let mut voters = copies.latest.voters(*group).filter(is_other);
            let (lagging, _) = voters.find(|(voter, _)| !holders.contains(voter))?;
            format!("waits until node {lagging} has caught up")
        } else if !copies.intact(*group).any(|it| is_other(&it)) {
            "has only corrupt replicas on the other nodes".to_owned()
        } else {
            return None;
        };
        let found = image.partition_by_group(*group)?;
        Some(format!("partition {} of topic {} {obstacle}", found.number, found.topic.name))
    };
    groups.iter().filter_map(describe).collect()
}

/// Those of these reassignments that may remove a voter, as far as corruption is concerned. Their
/// leader checks separately that the remaining replicas have all committed entries.
pub(crate) async fn removable(broker: &Broker, image: &Image, groups: &[GroupId]) -> Vec<GroupId> {
    let states = ReplicaStates::of(broker, image, groups).await;
    let (mut proven, mut unverified) = (Vec::new(), Vec::new());
    for partition in groups.iter().filter_map(|it| image.partition_by_group(*it)) {
        let (partition, group) = (partition.partition, partition.partition.group);
        let condition = |it: &Replica| states.report(group, it.node).map(|it| it.condition);
        match removal_proof(partition, condition) {
            Proof::Given => proven.push(group),
            Proof::Verify(replica) => unverified.push((group, replica)),
            Proof::Missing => {}
        }
    }
    let verify = async |(group, replica): (GroupId, Replica)| {
        source::is_verified(broker, group, (replica.node, replica.id)).await.then_some(group)
    };
    let verifying: Vec<_> = unverified.into_iter().take(VERIFICATIONS_MAX).map(verify).collect();
    proven.extend(rt::join_all(verifying).await.into_iter().flatten());
    proven
}

#[derive(Debug, PartialEq, Eq)]
enum Proof {
    Given,
    /// This remaining replica must first verify its segments.
    Verify(Replica),
    Missing,
}

fn removal_proof(
    partition: &Partition,
    condition: impl Fn(&Replica) -> Option<Condition>,
) -> Proof {
    // An operator shrinks such a partition in order to repair it. The removed replicas are set aside.
    let is_corrupt = |it: &Replica| condition(it).is_some_and(|it| it != Condition::Intact);
    if partition.replicas.iter().all(is_corrupt) {
        return Proof::Given;
    }
    let wanted = partition.wanted();
    let intact = || wanted.iter().filter(|it| condition(it) == Some(Condition::Intact));
    if 2 * intact().count() <= wanted.len() {
        return Proof::Missing;
    }
    // Every batch of a new replica has passed its checksum during this reassignment.
    match intact().any(|it| partition.is_new(*it)) {
        true => Proof::Given,
        false => intact().next().copied().map_or(Proof::Missing, Proof::Verify),
    }
}
