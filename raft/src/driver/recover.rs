//! Prepares a replica that the write-ahead log has recovered, or decides why it must not run.
//!
//! Pure. A replica that may have lost durable log entries is fenced: it does not vote, campaign or
//! acknowledge. All data that would make raft-rs panic is refused here.

use prost::Message as _;
use raft_rs::eraftpb::{ConfChangeV2, ConfState, HardState as RaftHardState};
use wal::format::POINTER_BYTES;
use wal::{Corruption, FrameNumber, HardState, Index, RecoveredReplica, ReplicaId, Term};

use super::journal::Placed;
use super::log::{GroupLog, Slot, SlotPayload};
use crate::entry::{self, EntryKind, DESCRIPTOR_BYTES};
use crate::head::{decode_checkpoint, HeadError};
use crate::membership::is_sound;
use crate::staging;

/// Why a replica takes no part in its group.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fence {
    /// The log is corrupt, and this replica may have lost entries or votes.
    #[error(transparent)]
    Corrupt(Corruption),
    /// The replica's machine, or the log, has found that the replica cannot continue.
    #[error("{0}")]
    GivenUp(String),
    /// Every replica begins with a checkpoint, and this one has none.
    #[error("the replica has no checkpoint")]
    NoCheckpoint,
    #[error(transparent)]
    Checkpoint(#[from] HeadError),
    /// The newest membership cannot be decoded, or no group can have it.
    #[error("the membership as of entry {0} is invalid")]
    Membership(Index),
    /// An entry's descriptor cannot be decoded.
    #[error("entry {0} cannot be decoded")]
    Entry(Index),
    /// The pointer of an entry into a segment is malformed or does not match the entry.
    #[error("entry {0} has an invalid pointer into a segment")]
    Pointer(Index),
    /// The entries above the checkpoint have a gap.
    #[error("entry {expected} is missing: the next entry is {found}")]
    Gap { expected: Index, found: Index },
    /// An entry has a lower term than the one before it. Terms never fall within a log.
    #[error("entry {index} has term {term}, which is lower than that of the entry before it")]
    TermFell { index: Index, term: Term },
    /// An entry has a higher term than the replica. A replica records a term before or together
    /// with the first entry of that term.
    #[error("entry {index} has term {term}, but the replica has only reached term {own}")]
    TermAhead { index: Index, term: Term, own: Term },
    /// A term or an index so high that no real group reaches it, and that could overflow.
    #[error("term {term} or index {index} is impossibly high")]
    Numbers { term: Term, index: Index },
    /// The recorded commit index is higher than the last entry.
    #[error("commit index {commit} is higher than the last entry {last}")]
    CommitBeyondLog { commit: Index, last: Index },
}

/// No real group reaches a higher term or index.
const NUMBER_MAX: u64 = u64::MAX >> 1;

/// A replica that can run.
pub(crate) struct Recovered {
    pub log: GroupLog,
    pub hard_state: HardState,
    /// The checkpoint's index. The machine will receive the committed entries above it again.
    pub applied: Index,
}

/// Checks a recovered replica and prepares its log.
pub(crate) fn recover(replica: &RecoveredReplica) -> Result<Recovered, Fence> {
    if let Some(corruption) = &replica.corrupt {
        return Err(Fence::Corrupt(*corruption));
    }
    let (index, term, body) = replica.checkpoint.as_ref().ok_or(Fence::NoCheckpoint)?;
    let (head, _) = decode_checkpoint(body)?;
    let (membership_index, membership) = newest_membership(replica, &head)?;
    // A replica that was added to an existing group begins without data, and without a membership.
    let knows_nothing = *index == Index(0) && membership == ConfState::default();
    if !knows_nothing && !is_sound(&membership) {
        return Err(Fence::Membership(membership_index));
    }
    let mut hard_state = merge(head.hard_state, replica.hard_state);
    hard_state.commit = hard_state.commit.max(*index);
    if !head.terms.end_with(*index, *term) {
        return Err(HeadError::Terms.into());
    }

    let state = RaftHardState {
        term: hard_state.term.0,
        vote: hard_state.vote.0,
        commit: hard_state.commit.0,
    };
    let membership = (membership_index, membership);
    let mut log = GroupLog::new(*index, head.terms, membership, state);
    restore_entries(&mut log, replica)?;
    let last = log.last();
    if hard_state.commit > last {
        return Err(Fence::CommitBeyondLog { commit: hard_state.commit, last });
    }
    let own = hard_state.term;
    if own.0.max(last.0) > NUMBER_MAX {
        return Err(Fence::Numbers { term: own, index: last });
    }
    if let Some(term) = log.term_of(last).filter(|term| *term > own) {
        return Err(Fence::TermAhead { index: last, term, own });
    }
    Ok(Recovered { log, hard_state, applied: *index })
}

fn restore_entries(log: &mut GroupLog, replica: &RecoveredReplica) -> Result<(), Fence> {
    let checkpoint = log.last();
    for found in replica.entries.iter().filter(|found| found.index > checkpoint) {
        let expected = log.last().next();
        if found.index != expected {
            return Err(Fence::Gap { expected, found: found.index });
        }
        if log.term_of(log.last()).is_some_and(|term| found.term < term) {
            return Err(Fence::TermFell { index: found.index, term: found.term });
        }
        let staged = staging::staged_entry(found);
        if found.pointer && staged.is_none() {
            return Err(Fence::Pointer(found.index));
        }
        let skip = staged.map_or(0, |_| POINTER_BYTES);
        let own = found.prefix.slice(skip..);
        let (kind, descriptor) = entry::decode(&own).ok_or(Fence::Entry(found.index))?;
        let prefix = own.slice(DESCRIPTOR_BYTES..);
        let is_intact = || {
            prefix.len() == descriptor.length as usize
                && ConfChangeV2::decode(prefix.clone()).is_ok()
        };
        if kind == EntryKind::Membership && !is_intact() {
            return Err(Fence::Entry(found.index));
        }
        log.restore(Slot {
            term: found.term,
            kind,
            descriptor,
            placed: Some(Placed { frame: FrameNumber(0), position: 0, location: found.location }),
            payload: SlotPayload::Logged { prefix },
            pointer: staged.map(|(pointer, _)| Box::new(pointer)),
            staged: None,
            end_bytes: 0,
        });
    }
    Ok(())
}

/// Whether a recovered replica has a vote, as far as it knows. One that is being added has none.
pub fn is_voter(id: ReplicaId, replica: &RecoveredReplica) -> bool {
    known_membership(replica).is_some_and(|(_, membership)| membership.voters.contains(&id.0))
}

/// The newest membership that a recovered replica has applied, with its index.
pub(crate) fn known_membership(replica: &RecoveredReplica) -> Option<(Index, ConfState)> {
    let (head, _) = decode_checkpoint(&replica.checkpoint.as_ref()?.2).ok()?;
    newest_membership(replica, &head).ok()
}

fn newest_membership(
    replica: &RecoveredReplica,
    head: &crate::RaftHead,
) -> Result<(Index, ConfState), Fence> {
    match &replica.membership {
        // A record from a later term is newer than the checkpoint, even if its index is lower: a forced
        // formation writes one at the end of a log that has not reached its snapshot's membership yet.
        Some((index, term, body))
            if *index > head.membership_index || *term > head.hard_state.term =>
        {
            let membership =
                ConfState::decode(body.clone()).map_err(|_| Fence::Membership(*index))?;
            Ok((*index, membership))
        }
        _ => Ok((head.membership_index, head.membership.clone())),
    }
}

/// Merges two states of the same replica. The one with the higher term has the valid vote. Within
/// one term a vote is given once and never changes.
fn merge(left: HardState, right: HardState) -> HardState {
    let (newer, older) = if left.term >= right.term { (left, right) } else { (right, left) };
    let same_term = newer.term == older.term;
    HardState {
        term: newer.term,
        vote: if same_term { newer.vote.max(older.vote) } else { newer.vote },
        commit: newer.commit.max(older.commit),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use wal::{FileSequence, Location, RecoveredEntry};

    use super::*;
    use crate::terms::Terms;
    use crate::{Descriptor, RaftHead};

    fn state(term: u64, vote: u64, commit: u64) -> HardState {
        HardState { term: Term(term), vote: ReplicaId(vote), commit: Index(commit) }
    }

    fn found(index: u64, term: u64) -> RecoveredEntry {
        let prefix = entry::encode(EntryKind::Data, &Descriptor::default());
        RecoveredEntry {
            index: Index(index),
            term: Term(term),
            prefix: Bytes::copy_from_slice(&prefix),
            location: Location { file: FileSequence(1), position: 0, length: 32 },
            pointer: false,
        }
    }

    fn replica(entries: Vec<RecoveredEntry>) -> RecoveredReplica {
        let head = RaftHead {
            hard_state: state(6, 0, 5),
            membership_index: Index(5),
            membership: ConfState::from((vec![1], vec![])),
            terms: Terms::since(Index(5), Term(5)),
        };
        RecoveredReplica {
            checkpoint: Some((Index(5), Term(5), head.encode().into())),
            entries,
            ..RecoveredReplica::default()
        }
    }

    fn fence(replica: &RecoveredReplica) -> Fence {
        recover(replica).err().expect("the replica is fenced")
    }

    #[test]
    fn entries_at_or_below_the_checkpoint_are_dropped() {
        let recovered = recover(&replica(vec![found(4, 4), found(5, 5), found(6, 6)]));
        let recovered = recovered.unwrap_or_else(|fence| panic!("{fence}"));
        assert_eq!((recovered.log.first(), recovered.log.last()), (Index(6), Index(6)));
        assert_eq!(recovered.applied, Index(5));
    }

    #[test]
    fn hard_state_is_the_newer_of_the_record_and_the_checkpoint() {
        assert_eq!(merge(state(5, 1, 9), state(6, 0, 7)), state(6, 0, 9));
        assert_eq!(merge(state(6, 0, 9), state(6, 2, 7)), state(6, 2, 9));
        assert_eq!(merge(state(6, 2, 7), state(6, 0, 9)), state(6, 2, 9));
    }

    #[test]
    fn replicas_that_may_have_lost_entries_are_fenced() {
        let mut corrupt = replica(vec![]);
        corrupt.corrupt = Some(Corruption::MissingFile { file: FileSequence(3) });
        assert!(matches!(fence(&corrupt), Fence::Corrupt(_)));

        let gap = Fence::Gap { expected: Index(6), found: Index(7) };
        assert_eq!(fence(&replica(vec![found(7, 6)])), gap);
        let fell = Fence::TermFell { index: Index(7), term: Term(5) };
        assert_eq!(fence(&replica(vec![found(6, 6), found(7, 5)])), fell);

        let ahead = Fence::TermAhead { index: Index(6), term: Term(7), own: Term(6) };
        assert_eq!(fence(&replica(vec![found(6, 7)])), ahead);

        let mut beyond = replica(vec![found(6, 6)]);
        beyond.hard_state = state(6, 1, 7);
        let expected = Fence::CommitBeyondLog { commit: Index(7), last: Index(6) };
        assert_eq!(fence(&beyond), expected);

        let mut garbled = replica(vec![found(6, 6)]);
        garbled.entries[0].prefix = Bytes::from_static(&[9; 32]);
        assert_eq!(fence(&garbled), Fence::Entry(Index(6)));
        garbled.entries[0].pointer = true;
        assert_eq!(fence(&garbled), Fence::Pointer(Index(6)));
        garbled.entries[0].prefix = Bytes::from_static(&[9; 16]);
        assert_eq!(fence(&garbled), Fence::Pointer(Index(6)));

        let mut elsewhere = replica(vec![]);
        let (_, term, body) = elsewhere.checkpoint.take().expect("every replica has one");
        elsewhere.checkpoint = Some((Index(4), term, body));
        assert_eq!(fence(&elsewhere), Fence::Checkpoint(HeadError::Terms));

        let mut headless = replica(vec![]);
        headless.checkpoint = None;
        assert_eq!(fence(&headless), Fence::NoCheckpoint);
    }

    #[test]
    fn the_newer_membership_is_used() {
        let mut both = replica(vec![found(6, 6)]);
        let newer = ConfState::from((vec![1, 2], vec![]));
        both.membership = Some((Index(6), Term(6), newer.encode_to_vec().into()));
        let recovered = recover(&both).unwrap_or_else(|fence| panic!("{fence}"));
        assert_eq!(*recovered.log.membership(), (Index(6), newer));
        both.membership = Some((Index(6), Term(6), Bytes::from_static(&[0xff])));
        assert_eq!(fence(&both), Fence::Membership(Index(6)));
    }

    #[test]
    fn invalid_memberships_are_fenced() {
        let joint = ConfState {
            voters: vec![1, 2],
            learners: vec![4],
            voters_outgoing: vec![1, 3],
            learners_next: vec![3],
            auto_leave: true,
        };
        let fenced = |membership: &ConfState| {
            let mut replica = replica(vec![]);
            replica.membership = Some((Index(6), Term(6), membership.encode_to_vec().into()));
            recover(&replica).err()
        };
        assert_eq!(fenced(&joint), None);
        for nonsense in [
            ConfState::default(),
            ConfState::from((vec![0], vec![])),
            ConfState::from((vec![1, 1], vec![])),
            ConfState::from((vec![1], vec![1])),
            ConfState { auto_leave: true, ..ConfState::from((vec![1], vec![])) },
            ConfState { learners_next: vec![2], ..joint.clone() },
            ConfState { learners: vec![3], ..joint.clone() },
        ] {
            let expected = Some(Fence::Membership(Index(6)));
            assert_eq!(fenced(&nonsense), expected, "{nonsense:?}");
        }
    }

    #[test]
    fn a_replica_that_was_added_later_can_run() {
        let head = RaftHead {
            hard_state: state(7, 2, 0),
            membership_index: Index(0),
            membership: ConfState::default(),
            terms: Terms::since(Index(0), Term(0)),
        };
        let mut empty = replica(vec![]);
        empty.checkpoint = Some((Index(0), Term(0), head.encode().into()));
        let recovered = recover(&empty).unwrap_or_else(|fence| panic!("{fence}"));
        assert_eq!((recovered.applied, recovered.hard_state), (Index(0), state(7, 2, 0)));
    }

    #[test]
    fn entries_and_numbers_that_raft_cannot_handle_are_fenced() {
        let descriptor = Descriptor { length: 1, ..Descriptor::default() };
        let mut change = found(6, 6);
        let mut prefix = entry::encode(EntryKind::Membership, &descriptor).to_vec();
        prefix.push(0xff);
        change.prefix = prefix.into();
        assert_eq!(fence(&replica(vec![change])), Fence::Entry(Index(6)));

        let mut endless = replica(vec![]);
        endless.hard_state = state(u64::MAX, 0, 5);
        let numbers = Fence::Numbers { term: Term(u64::MAX), index: Index(5) };
        assert_eq!(fence(&endless), numbers);
    }
}
