//! The live records of one replica in a log of format 1.
//!
//! A pure state machine that takes the records in the order of the log. It keeps the bodies of
//! checkpoints, and only the places of entries.

use std::collections::BTreeMap;

use bytes::Bytes;
use wal::{Fields, HardState, Index, ReplicaId, Term};

use super::frames::Record;

const APPEND: u8 = 1;
const TRUNCATE: u8 = 2;
const HARD_STATE: u8 = 3;
const MEMBERSHIP: u8 = 4;
const CHECKPOINT: u8 = 5;
const RELOCATED: u8 = 6;
const TOMBSTONE: u8 = 7;
const POINTER: u8 = 8;
/// The code of a fence for corruption that an earlier start has found.
const FOUND_BEFORE: u8 = 6;

#[derive(Clone, Debug, Default)]
pub(crate) struct OldReplica {
    pub hard_state: Option<HardState>,
    pub checkpoint: Option<Mark>,
    /// Above the checkpoint.
    pub entries: BTreeMap<Index, Entry>,
    /// The body of its fence record, which has not changed since.
    pub fence: Option<[u8; 24]>,
    /// Its topic is deleted; nothing else is set then.
    pub is_removed: bool,
}

/// A checkpoint record.
#[derive(Clone, Debug)]
pub(crate) struct Mark {
    pub index: Index,
    pub term: Term,
    pub body: Bytes,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub term: Term,
    /// The body points to a batch in a segment.
    pub is_pointer: bool,
    /// Of the body.
    pub length: usize,
    pub(super) file: usize,
    pub(super) position: u64,
    pub(super) crc: u32,
}

impl OldReplica {
    /// Takes the next record, which is in the file with this place in the log's list.
    pub(super) fn apply(&mut self, file: usize, record: Record) {
        let Record { kind, index, term, position, crc, .. } = record;
        match kind {
            _ if self.is_removed => {}
            APPEND | RELOCATED | POINTER => {
                if kind == APPEND || (kind == POINTER && !record.is_relocated) {
                    self.cut(index);
                }
                if self.checkpoint.as_ref().is_none_or(|checkpoint| index > checkpoint.index) {
                    let (is_pointer, length) = (kind == POINTER, record.body.len());
                    self.entries
                        .insert(index, Entry { term, is_pointer, length, file, position, crc });
                }
            }
            TRUNCATE => self.cut(index),
            HARD_STATE => {
                let vote = ReplicaId(Fields::new(&record.body).u64().unwrap_or(0));
                self.hard_state = Some(HardState { term, vote, commit: index });
            }
            // Every group had one voter.
            MEMBERSHIP => {}
            CHECKPOINT => {
                // A slice would keep the whole window in memory.
                let body = Bytes::copy_from_slice(&record.body);
                self.checkpoint = Some(Mark { index, term, body });
                self.entries = self.entries.split_off(&index.next());
                if self.entries.values().next().is_some_and(|entry| entry.term < term) {
                    self.entries.clear();
                }
            }
            TOMBSTONE => *self = OldReplica { is_removed: true, ..OldReplica::default() },
            // A fence, which code 0 lifts.
            _ => self.fence = record.body.first_chunk().copied().filter(|it| it[..8] != [0; 8]),
        }
    }

    fn cut(&mut self, from: Index) {
        if self.entries.last_key_value().is_some_and(|(last, _)| *last >= from) {
            self.entries.split_off(&from);
        }
    }

    pub(super) fn fence_for_earlier_corruption(&mut self) {
        if !self.is_removed {
            self.fence
                .get_or_insert(std::array::from_fn(|at| if at == 0 { FOUND_BEFORE } else { 0 }));
        }
    }

    /// Whether its entries follow its checkpoint without a gap, and reach its commit index.
    pub(super) fn is_intact(&self) -> bool {
        let Some(checkpoint) = &self.checkpoint else { return self.is_removed };
        let last = Index(checkpoint.index.0 + self.entries.len() as u64);
        self.entries.keys().next_back().is_none_or(|found| *found == last)
            && self.hard_state.is_none_or(|state| state.commit <= last)
    }

    /// The highest term that it has reached.
    pub(crate) fn term(&self) -> Term {
        let entry = self.entries.values().next_back().map(|entry| entry.term);
        let checkpoint = self.checkpoint.as_ref().map(|mark| mark.term);
        entry.max(checkpoint).max(self.hard_state.map(|state| state.term)).unwrap_or_default()
    }
}
