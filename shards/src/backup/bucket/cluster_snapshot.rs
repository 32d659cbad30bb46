//! A shard's part in a *cluster snapshot*: the consistent state of the cluster that the next restore point is to show.
//!
//! All nodes take each [`Step`] before any takes the next. So committed offsets are noted while no transaction commits,
//! and before the records to which they refer. Commits may resume before the ends of the other partitions are noted: a
//! partition's end is then noted just before its first commit marker. Afterwards all replicas say what their terms
//! are: a note counts only if no other leader can have been elected before it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::transactions::TRANSACTIONS_TOPIC;
use rt::Instant;
use wal::{GroupId, Term};

use super::Bucket;
use crate::partition::Partition;
use crate::shard::replicas::storage::FIRST_INDEX;
use crate::shard::Broker;

/// Commits go on after this time, whatever has become of the snapshot.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The replicas that are looked at before other tasks run.
const REPLICAS_AT_ONCE: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Pause = 1,
    NoteOffsets = 2,
    NoteRecords = 3,
    Resume = 4,
    /// Notes the state topics of features again, since other records refer to theirs.
    NoteState = 5,
}

pub(super) struct ClusterSnapshot {
    pub id: u64,
    pub began: Instant,
    /// The partitions of `__transaction_state` that have had no commit under way, with their epochs.
    coordinators: Vec<(i32, i32)>,
    pub notes: BTreeMap<GroupId, Note>,
    /// The partitions that have had a commit marker since the pause, whose notes must stay.
    pub marked: BTreeSet<GroupId>,
    /// When the offsets were noted. No partition has a commit marker from after the snapshot until then.
    offsets_noted: Option<Instant>,
    pub is_uploading: bool,
}

/// What a leader has had at the snapshot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Note {
    pub term: Term,
    /// The last stable offset and the high watermark.
    pub stable: i64,
    pub end: i64,
}

/// What a replica says after the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    pub term: Term,
    /// It has taken part in the snapshot as the leader of this term.
    pub is_noted: bool,
    /// It has never had a batch.
    pub is_empty: bool,
}

/// False if this shard has not taken the earlier steps of this snapshot.
pub(super) async fn take(broker: &Broker, bucket: &Bucket, id: u64, step: Step) -> bool {
    let now = broker.shard().now();
    let mut coordinators = Vec::new();
    if step == Step::Pause {
        bucket.snapshot.replace(Some(ClusterSnapshot {
            id,
            began: now,
            coordinators: Vec::new(),
            notes: BTreeMap::new(),
            marked: BTreeSet::new(),
            offsets_noted: None,
            is_uploading: false,
        }));
        let timeout = broker.timings().snapshot_markers_wait;
        coordinators = broker.transactions().pause(now + PAUSE_MAX, timeout).await;
    }
    let mut snapshot = bucket.snapshot.borrow_mut();
    let Some(snapshot) = snapshot.as_mut().filter(|snapshot| snapshot.id == id) else {
        return false;
    };
    let image = broker.image();
    let groups_of =
        |name| image.topic(name).into_iter().flat_map(|it| &it.partitions).map(|it| it.group);
    match step {
        Step::Pause => snapshot.coordinators = coordinators,
        Step::NoteOffsets => {
            snapshot.offsets_noted = Some(now);
            for group in groups_of(OFFSETS_TOPIC) {
                let note = broker.partition(group).and_then(|it| Note::of(&it.borrow()));
                snapshot.notes.extend(note.map(|note| (group, note)));
            }
        }
        Step::NoteRecords => broker
            .partition_table()
            .partitions()
            .iter()
            .for_each(|it| snapshot.note_records(&it.borrow())),
        Step::NoteState => {
            let groups = broker.state_topics().into_iter().flat_map(|it| groups_of(it.name));
            for group in groups.filter(|it| !snapshot.marked.contains(it)) {
                let later = broker.partition(group).and_then(|it| Note::of(&it.borrow()));
                match (snapshot.notes.get_mut(&group), later) {
                    (Some(note), Some(later)) if later.term == note.term => *note = later,
                    _ => {}
                }
            }
        }
        Step::Resume => {
            bucket
                .paused
                .set(bucket.paused.get() + PAUSE_MAX.min(now.saturating_since(snapshot.began)));
            let groups: Vec<GroupId> = groups_of(TRANSACTIONS_TOPIC).collect();
            let has_lasted = broker.transactions().resume();
            for (number, epoch) in snapshot.coordinators.iter().filter(|_| has_lasted) {
                let note = Note { term: Term(*epoch as u64), stable: 0, end: 0 };
                snapshot.notes.extend(groups.get(*number as usize).map(|group| (*group, note)));
            }
        }
    }
    true
}

impl Note {
    fn of(partition: &Partition) -> Option<Note> {
        let (end, stable) = partition.reported_ends();
        let note = Note { term: partition.term(), stable, end };
        (partition.is_leader() && !partition.config().is_restoring).then_some(note)
    }
}

impl ClusterSnapshot {
    /// The first note counts. A leader that was elected during the snapshot may have a marker from its predecessor.
    pub(super) fn note_records(&mut self, partition: &Partition) {
        let has_led = self.offsets_noted.is_some_and(|time| partition.leads_since() < time);
        if let Some(note) =
            Note::of(partition).filter(|_| has_led && !partition.identity().is_internal())
        {
            self.notes.entry(partition.identity().owner.group).or_insert(note);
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
        self.snapshot
            .borrow()
            .as_ref()
            .filter(|snapshot| snapshot.id == id)?
            .notes
            .get(&group)
            .copied()
    }

    pub(super) fn has_snapshot(&self, id: u64) -> bool {
        self.snapshot.borrow().as_ref().is_some_and(|snapshot| snapshot.id == id)
    }
}
