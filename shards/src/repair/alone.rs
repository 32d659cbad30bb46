//! The last resort when most nodes of a cluster are lost for good: the node with this directory goes on alone.
//!
//! Each group gets a membership with this node's replica as the only voter, at the end of its log, and entries that
//! lead to it for the replicas that are added later. A command
//! behind the last one that this node has removes the other nodes from the metadata. A start then finds a cluster
//! of one node. The metadata come last, and every step before can be repeated: so if it is interrupted, it only has
//! to be done again. The caller must see to it first that the other nodes, should they ever return, are refused:
//! they could decide without this one.

use ::metadata::{Command, GroupId, NodeId, Outcome, META_GROUP};
use coordinators::TERMS_SKIPPED;
use net::audit::Origin;
use raft::{Descriptor, EntryKind};
use wal::repair::SurvivingReplica;
use wal::{HardState, Index, Owner, RecordRef, ReplicaId, Term, Wal, WalOptions};

use super::{close_log, unreadable, RepairError, Site};
use crate::shard::audit::Entries;
use crate::shard::controller::COMMAND;

/// What is left of a cluster on one of its nodes.
#[derive(Debug)]
pub struct NodeInspection {
    pub cluster_id: String,
    /// The other nodes, each with its Raft address.
    pub others: Vec<(NodeId, String)>,
    pub partitions: usize,
    /// Topic and number of the partitions of which this node has nothing.
    pub lost: Vec<(String, i32)>,
    /// Those of which it has a part: a replica that was still being filled.
    pub partial: Vec<(String, i32)>,
    empty: Vec<GroupId>,
}

impl Site {
    /// Finds out what would be left. Changes nothing.
    pub fn inspect_alone(&self) -> Result<NodeInspection, RepairError> {
        if self.mended.is_some() {
            return Err(unreadable(&"the other nodes are needed to restore it"));
        }
        let image = &self.metadata.image;
        let others = image.brokers().filter(|broker| broker.id != self.node).map(|broker| {
            let raft = broker.raft_endpoint();
            let address = raft.map(|it| crate::nodes::raft_address(&it.host, it.port));
            (broker.id, address.unwrap_or_default())
        });
        let (mut lost, mut partial, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        let mut partitions = 0;
        for topic in image.topics() {
            for (number, partition) in (0..).zip(&topic.partitions) {
                partitions += 1;
                let replica = partition.replica_on(self.node);
                let owner = replica.map(|it| Owner { group: partition.group, replica: it.id });
                let known = owner.and_then(|it| Some((it, self.log_of(it).replicas.get(&it)?)));
                let name = || (topic.name.to_string(), number);
                match known.filter(|(_, known)| has_state(known)) {
                    Some((owner, known))
                        if !raft::driver::is_voter(owner.replica, &known.replica) =>
                    {
                        partial.push(name());
                    }
                    Some(_) => {}
                    None => {
                        lost.push(name());
                        empty.push(partition.group);
                    }
                }
            }
        }
        let (cluster_id, others) = (image.cluster_id(), others.collect());
        Ok(NodeInspection { cluster_id, others, partitions, lost, partial, empty })
    }

    /// Leaves only this node in the cluster. `options` are those of each shard's log.
    pub async fn stand_alone(
        &self,
        inspection: &NodeInspection,
        options: WalOptions,
    ) -> Result<(), RepairError> {
        let terms = self.logs.iter().flat_map(|log| log.replicas.values()).map(newest_term);
        // Clients may have seen later leaders on the other nodes, and ignore one with a lower epoch.
        let term = Term(terms.max().unwrap_or_default().0 + TERMS_SKIPPED);
        let (node, empty) = (self.node, inspection.empty.clone());
        let command = Command::KeepOnly { node, term, empty };
        let origin = Origin::Setting("force_bootstrap");
        let entries = Entries::begin(&origin, &command, &self.metadata.image);
        let command = command.encode(self.shard.wall_ms());
        for number in (0..self.layout.shards).rev().map(rt::ShardId) {
            let wal = self.open_log(number, options).await?;
            let replicas = &self.logs[usize::from(number.0)].replicas;
            // The group of the metadata is the lowest. A corrupt replica stays offline, and `repair` can bring it
            // back then.
            for (owner, known) in replicas.iter().rev().filter(|(_, known)| has_state(known)) {
                rule_alone(&wal, *owner, known, term, &command)?;
                wal.wait_durable(wal.newest()).await?;
                wal.discard_frames();
            }
            close_log(wal).await?;
        }
        entries.settle(&Ok(Outcome::Done));
        Ok(())
    }
}

/// Makes a replica the only voter of its group.
fn rule_alone(
    wal: &Wal,
    owner: Owner,
    known: &SurvivingReplica,
    term: Term,
    command: &bytes::Bytes,
) -> Result<(), RepairError> {
    let mut last = last_index(known);
    let commit = known.replica.hard_state.commit;
    let state = HardState { term, vote: ReplicaId(0), commit };
    wal.append(RecordRef::HardState { owner, state })?;
    let changes = raft::changes_to_sole_voter(owner.replica, &known.replica);
    let changes = changes.iter().map(|change| (EntryKind::Membership, change));
    let command = (owner.group == META_GROUP).then_some((EntryKind::Control(COMMAND), command));
    for (kind, payload) in changes.chain(command) {
        last = last.next();
        let length = u32::try_from(payload.len()).expect("it fits into a record");
        let body = raft::body_of(kind, &Descriptor { length, ..Descriptor::default() }, payload);
        wal.append(RecordRef::Append { owner, index: last, term, body: &[&body], tail: None })?;
    }
    let body = raft::sole_voter(owner.replica);
    // The entry after the last one is empty: a leader begins with it.
    let index = last.next();
    wal.append(RecordRef::Membership { owner, index, term, body: &[&body] })?;
    Ok(())
}

/// Whether the replica has ever been a part of its group. One that was just added has no log yet.
fn has_state(known: &SurvivingReplica) -> bool {
    !known.replica.tombstone && last_index(known) > Index(0)
}

fn last_index(known: &SurvivingReplica) -> Index {
    let checkpoint = known.replica.checkpoint.as_ref().map_or(Index(0), |(index, ..)| *index);
    known.replica.entries.last().map_or(checkpoint, |last| last.index.max(checkpoint))
}

fn newest_term(known: &SurvivingReplica) -> Term {
    let replica = &known.replica;
    let head =
        replica.checkpoint.as_ref().and_then(|(_, _, body)| raft::decode_checkpoint(body).ok());
    let in_head = head.map_or(Term(0), |(head, _)| head.hard_state.term);
    let last = replica.entries.last().map_or(Term(0), |entry| entry.term);
    replica.hard_state.term.max(in_head).max(last)
}
