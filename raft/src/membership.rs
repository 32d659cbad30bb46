//! Checks which memberships a group can have. raft-rs panics over others, so every membership from
//! a disk or a peer is checked here first. Also makes the changes that leave one voter. Pure.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use raft_proto::eraftpb::{ConfChangeType, ConfChangeV2, ConfState};
use wal::{RecoveredReplica, ReplicaId};

use crate::{entry_of, EntryKind};

/// Whether a group can have this membership: it has voters, names no replica twice, and has the
/// fields of a joint configuration only if it is joint.
pub(crate) fn is_sound(membership: &ConfState) -> bool {
    let ConfState { voters, learners, voters_outgoing, learners_next, auto_leave } = membership;
    let set = |ids: &[u64]| {
        let set: BTreeSet<u64> = ids.iter().copied().filter(|id| *id != 0).collect();
        (set.len() == ids.len()).then_some(set)
    };
    let all = (set(voters), set(learners), set(voters_outgoing), set(learners_next));
    let (Some(voters), Some(learners), Some(outgoing), Some(next)) = all else { return false };
    let is_joint = !outgoing.is_empty();
    !voters.is_empty()
        && learners.is_disjoint(&voters)
        && learners.is_disjoint(&outgoing)
        && next.is_subset(&outgoing)
        && next.is_disjoint(&voters)
        && (is_joint || !auto_leave)
}

/// The payloads of entries that, appended to the log of a replica, leave it as the only voter. A replica that is
/// added later learns the membership from the log, and would count lost replicas as voters without them.
pub fn changes_to_sole_voter(own: ReplicaId, replica: &RecoveredReplica) -> Vec<Bytes> {
    let (since, known) = crate::driver::known_membership(replica).unwrap_or_default();
    let later = replica.entries.iter().filter(|entry| entry.index > since && !entry.pointer);
    let later = later.filter_map(|entry| entry_of(&entry.prefix));
    let later = later.filter(|(kind, _)| *kind == EntryKind::Membership).map(|(_, change)| change);
    let changes = leaving_one(own, known, later);
    changes.iter().map(|change| change.encode_to_vec().into()).collect()
}

/// The changes that leave one voter of a membership, once the encoded `later` changes are applied to it.
pub(crate) fn leaving_one(
    own: ReplicaId,
    known: ConfState,
    later: impl Iterator<Item = Bytes>,
) -> Vec<ConfChangeV2> {
    let mut may_be_joint = !known.voters_outgoing.is_empty();
    let mut others: BTreeSet<u64> =
        [known.voters, known.voters_outgoing, known.learners].into_iter().flatten().collect();
    for change in later.filter_map(|change| ConfChangeV2::decode(change).ok()) {
        may_be_joint = change.enter_joint().is_some() || may_be_joint && !change.leave_joint();
        others.extend(change.changes.iter().map(|step| step.node_id));
    }
    others.remove(&own.0);
    let one = |replica: u64, kind| ConfChangeV2 {
        changes: vec![raft_proto::new_conf_change_single(replica, kind)],
        ..ConfChangeV2::default()
    };
    // A change without steps leaves a joint configuration.
    let changes = may_be_joint.then(ConfChangeV2::default).into_iter();
    let changes = changes.chain([one(own.0, ConfChangeType::AddNode)]);
    changes.chain(others.into_iter().map(|other| one(other, ConfChangeType::RemoveNode))).collect()
}
