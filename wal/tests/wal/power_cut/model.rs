//! The naive model of a log: what every replica must look like after the records up to a frame.
//!
//! Compared exactly with each recovery. Pure.

use std::collections::{BTreeMap, BTreeSet};

use chronik_wal::{
    FrameNumber, HardState, Index, Owner, Pointer, Recovered, RecoveredReplica, Term,
};

#[derive(Debug, Clone)]
pub enum Op {
    Append {
        index: u64,
        term: u64,
        body: Vec<u8>,
    },
    /// An entry whose payload is outside of the log.
    Point {
        index: u64,
        term: u64,
        pointer: Pointer,
        prefix: Vec<u8>,
    },
    Truncate {
        from: u64,
    },
    HardState(HardState),
    Membership {
        index: u64,
        term: u64,
        body: Vec<u8>,
    },
    Checkpoint {
        index: u64,
        term: u64,
        body: Vec<u8>,
    },
    Tombstone,
}

/// The state of a replica.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Replica {
    pub hard_state: HardState,
    pub membership: Option<(u64, u64, Vec<u8>)>,
    pub checkpoint: Option<(u64, u64, Vec<u8>)>,
    /// (index, term, body)
    pub entries: Vec<(u64, u64, Vec<u8>)>,
    pub tombstone: bool,
}

impl Replica {
    pub fn apply(&mut self, op: &Op) {
        match op.clone() {
            Op::Append { index, term, body } => {
                self.entries.retain(|entry| entry.0 < index);
                self.entries.push((index, term, body));
            }
            Op::Point { index, term, pointer, prefix } => {
                let body = [&pointer.encode()[..], &prefix].concat();
                self.apply(&Op::Append { index, term, body });
            }
            Op::Truncate { from } => self.entries.retain(|entry| entry.0 < from),
            Op::HardState(state) => self.hard_state = state,
            Op::Membership { index, term, body } => self.membership = Some((index, term, body)),
            Op::Checkpoint { index, term, body } => {
                self.checkpoint = Some((index, term, body));
                self.entries.retain(|entry| entry.0 > index);
                if self.entries.iter().any(|entry| entry.1 < term) {
                    self.entries.clear();
                }
            }
            Op::Tombstone => *self = Replica { tombstone: true, ..Replica::default() },
        }
    }

    pub fn first(&self) -> u64 {
        self.checkpoint.as_ref().map_or(5, |checkpoint| checkpoint.0) + 1
    }

    pub fn last(&self) -> u64 {
        self.entries.last().map_or(self.first() - 1, |entry| entry.0)
    }

    pub fn commit(&self) -> u64 {
        self.hard_state.commit.0.max(self.first() - 1)
    }

    pub fn term_at(&self, index: u64) -> u64 {
        let entry = self.entries.iter().find(|entry| entry.0 == index);
        let checkpoint = self.checkpoint.as_ref().map(|checkpoint| checkpoint.1);
        entry.map(|entry| entry.1).or(checkpoint).unwrap_or(5)
    }
}

pub type State = BTreeMap<Owner, Replica>;

#[derive(Default)]
pub struct Model {
    /// The state that the last completed recovery returned.
    pub base: State,
    /// The records since then, with their frames.
    pub ops: Vec<(FrameNumber, Owner, Op)>,
    /// `base` after all `ops`.
    pub head: State,
    pub acknowledged: FrameNumber,
    /// How often a frame was reported as durable, to a writer or by recovery.
    pub promises: u64,
    pub forgotten: BTreeSet<Owner>,
    /// Whether the node must finish instead of doing more work.
    pub finish: bool,
    pub finished: bool,
    pub violation: Option<String>,
    /// How often the disk has failed and the log has refused to continue, as it must.
    pub poisoned: u64,
    pub recoveries: u64,
    pub recycled: u64,
    pub relocated: u64,
    /// The position for the next payload. No position is used twice.
    pub staged_to: u64,
    /// The number of recovered pointers that led to their payloads.
    pub followed: u64,
}

impl Model {
    pub fn push(&mut self, frame: FrameNumber, owner: Owner, op: Op) {
        self.head.entry(owner).or_default().apply(&op);
        self.ops.push((frame, owner, op));
    }

    pub fn acknowledge(&mut self, frame: FrameNumber) {
        if frame > self.acknowledged {
            self.acknowledged = frame;
            self.promises += 1;
        }
    }

    /// Before a recovery: the log ends with this frame, so records of later frames are lost. An
    /// interrupted recovery may have written other frames with those numbers.
    pub fn ends_with(&mut self, last: FrameNumber) -> Result<(), String> {
        if last < self.acknowledged {
            let acknowledged = self.acknowledged;
            return Err(format!("frame {acknowledged} was acknowledged, the log ends with {last}"));
        }
        self.ops.retain(|(frame, _, _)| *frame <= last);
        Ok(())
    }

    /// Compares the result of a recovery with the model, and makes it the new base.
    pub fn recovered(&mut self, recovered: &Recovered) -> Result<(), String> {
        let last = recovered.report.last_frame;
        self.ends_with(last)?;
        if !recovered.report.corruption.is_empty() {
            return Err(format!("damage without a fault: {:?}", recovered.report.corruption));
        }
        let mut expected = std::mem::take(&mut self.base);
        for (frame, owner, op) in std::mem::take(&mut self.ops) {
            if frame <= last {
                expected.entry(owner).or_default().apply(&op);
            }
        }
        for owner in &self.forgotten {
            let both = expected.get(owner).is_some_and(|replica| replica.tombstone);
            if both && !recovered.replicas.contains_key(owner) {
                expected.remove(owner);
            }
        }
        let owners: BTreeSet<Owner> =
            expected.keys().chain(recovered.replicas.keys()).copied().collect();
        for owner in owners {
            let model = expected.get(&owner).ok_or(format!("{owner} was invented"))?;
            let told = recovered.replicas.get(&owner).ok_or(format!("{owner} is gone"))?;
            compare(owner, model, told)?;
        }
        self.acknowledged = last;
        self.head = expected.clone();
        self.base = expected;
        self.recoveries += 1;
        self.promises += 1;
        Ok(())
    }
}

fn compare(owner: Owner, model: &Replica, told: &RecoveredReplica) -> Result<(), String> {
    if let Some(corruption) = told.corrupt {
        return Err(format!("{owner} is fenced: {corruption}"));
    }
    let state = HardState { commit: told_commit(model), ..model.hard_state };
    let plain = |mark: &(Index, Term, bytes::Bytes)| (mark.0 .0, mark.1 .0, mark.2.to_vec());
    let entry = |entry: &(u64, u64, Vec<u8>)| {
        (entry.0, entry.1, entry.2[..entry.2.len().min(chronik_wal::PREFIX_BYTES)].to_vec())
    };
    let entries: Vec<_> = model.entries.iter().map(entry).collect();
    let told_entries: Vec<_> = told
        .entries
        .iter()
        .map(|entry| (entry.index.0, entry.term.0, entry.prefix.to_vec()))
        .collect();
    let same = told.tombstone == model.tombstone
        && told.hard_state == state
        && told.membership.as_ref().map(plain) == model.membership
        && told.checkpoint.as_ref().map(plain) == model.checkpoint
        && told_entries == entries;
    if same {
        return Ok(());
    }
    let short = |entries: &[(u64, u64, Vec<u8>)]| -> Vec<(u64, u64, usize)> {
        entries.iter().map(|entry| (entry.0, entry.1, entry.2.len())).collect()
    };
    Err(format!(
        "{owner}: expected {state:?} {:?} {:?} tombstone {}, got {:?} {:?} {:?} tombstone {}",
        model.checkpoint.as_ref().map(|mark| (mark.0, mark.1)),
        short(&entries),
        model.tombstone,
        told.hard_state,
        told.checkpoint.as_ref().map(|mark| (mark.0, mark.1)),
        short(&told_entries),
        told.tombstone,
    ))
}

fn told_commit(model: &Replica) -> Index {
    let checkpoint = model.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.0);
    Index(model.hard_state.commit.0.max(checkpoint))
}
