//! A shard's part in a *cut*: the moment of the cluster that the next point is to show.
//!
//! All nodes take each [`Step`] before any takes the next. So no transaction commits while ends are noted, and
//! committed offsets are noted before the records to which they refer. Afterwards all replicas say what their terms
//! are: a note counts only if no other leader can have been elected before it.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::transactions::TRANSACTIONS_TOPIC;
use rt::Instant;
use wal::{GroupId, Term};

use super::Bucket;
use crate::shard::replicas::storage::FIRST_INDEX;
use crate::shard::Broker;

/// Commits go on after this time, whatever has become of the cut.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The replicas that are looked at before other tasks run.
const REPLICAS_AT_ONCE: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Pause = 1,
    NoteOffsets = 2,
    NoteRecords = 3,
    Resume = 4,
}

pub(super) struct Cut {
    pub id: u64,
    pub began: Instant,
    /// The partitions of `__transaction_state` that have had no commit under way, with their epochs.
    coordinators: Vec<(i32, i32)>,
    pub notes: BTreeMap<GroupId, Note>,
}

/// What a leader has had at the cut.
#[derive(Clone, Copy, Debug)]
pub(super) struct Note {
    pub term: Term,
    /// The last stable offset and the high watermark.
    pub stable: i64,
    pub end: i64,
}

/// What a replica says after the cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    pub term: Term,
    /// It has taken part in the cut as the leader of this term.
    pub is_noted: bool,
    /// It has never had a batch.
    pub is_empty: bool,
}

/// False if this shard has not taken the earlier steps of this cut.
pub(super) async fn take(broker: &Broker, bucket: &Bucket, id: u64, step: Step) -> bool {
    let now = broker.shard().now();
    let mut coordinators = Vec::new();
    if step == Step::Pause {
        bucket.cut.replace(Some(Cut {
            id,
            began: now,
            coordinators: Vec::new(),
            notes: BTreeMap::new(),
        }));
        let patience = broker.timings().cut_markers_wait;
        coordinators = broker.transactions().pause(now + PAUSE_MAX, patience).await;
    }
    let mut cut = bucket.cut.borrow_mut();
    let Some(cut) = cut.as_mut().filter(|cut| cut.id == id) else { return false };
    let image = broker.image();
    let groups_of =
        |name| image.topic(name).into_iter().flat_map(|it| &it.partitions).map(|it| it.group);
    match step {
        Step::Pause => cut.coordinators = coordinators,
        Step::NoteOffsets => {
            cut.note(groups_of(OFFSETS_TOPIC).filter_map(|group| broker.partition(group)))
        }
        Step::NoteRecords => {
            let all = broker.partition_table().partitions().into_iter();
            cut.note(all.filter(|partition| !partition.borrow().identity().is_internal()));
        }
        Step::Resume => {
            bucket.paused.set(bucket.paused.get() + PAUSE_MAX.min(now.saturating_since(cut.began)));
            let groups: Vec<GroupId> = groups_of(TRANSACTIONS_TOPIC).collect();
            let has_lasted = broker.transactions().resume();
            for (number, epoch) in cut.coordinators.iter().filter(|_| has_lasted) {
                let note = Note { term: Term(*epoch as u64), stable: 0, end: 0 };
                cut.notes.extend(groups.get(*number as usize).map(|group| (*group, note)));
            }
        }
    }
    true
}

impl Cut {
    fn note(&mut self, partitions: impl Iterator<Item = crate::partition::PartitionRef>) {
        for partition in partitions {
            let partition = partition.borrow();
            if partition.is_leader() && !partition.config().is_restoring {
                let (stable, end) = (partition.last_stable_offset(), partition.high_watermark());
                self.notes.insert(
                    partition.identity().owner.group,
                    Note { term: partition.term(), stable, end },
                );
            }
        }
    }
}

/// The replicas of this shard.
pub(super) async fn standings(
    broker: &Broker,
    bucket: &Bucket,
    id: u64,
) -> Vec<(GroupId, Standing)> {
    let mut all = Vec::new();
    for some in broker.partition_table().partitions().chunks(REPLICAS_AT_ONCE) {
        for partition in some {
            let group = partition.borrow().identity().owner.group;
            let Some(status) = broker.groups().status(group).filter(|it| it.fence.is_none()) else {
                continue;
            };
            let is_noted = bucket.note(id, group).is_some_and(|note| note.term == status.term);
            // The first entry of a group is that with which a leader begins its term.
            let is_empty = status.last_index <= FIRST_INDEX.next();
            all.push((group, Standing { term: status.term, is_noted, is_empty }));
        }
        broker.shard().yield_now().await;
    }
    all
}

impl Bucket {
    pub(super) fn note(&self, id: u64, group: GroupId) -> Option<Note> {
        self.cut.borrow().as_ref().filter(|cut| cut.id == id)?.notes.get(&group).copied()
    }

    pub(super) fn has_cut(&self, id: u64) -> bool {
        self.cut.borrow().as_ref().is_some_and(|cut| cut.id == id)
    }
}
