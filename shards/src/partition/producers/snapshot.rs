//! Encodes producer states in chunks, each with the changes since the previous one. Owns the
//! format, version 3, little-endian:
//!
//! ```text
//! version u16 = 3 · marks u16 · committed index u64 · forgotten up to u64 · producers u32
//! per mark, indexes ascending: index u64 · the leader's clock i64
//! per producer, by the index of its last batch, ascending over all chunks:
//!   id i64 · epoch i16 · batches u8 (0..=5)
//!   per batch, indexes ascending: first i32 · last i32 · base offset i64 · max timestamp i64 · index u64
//!   index u64 and timestamp i64 of its last batch or marker · coordinator epoch i32
//!   first offset of its open transaction i64, or -1
//! offset below which aborted transactions are forgotten i64 · aborted transactions u32
//! per aborted transaction, ascending over all chunks:
//!   index of its marker u64 · producer id i64 · first offset i64 · offset of its marker i64
//! ```
//! Version 2 is read too; it lacks the last five lines. Version 4, from format level 13 on, is written while batches are
//! known to be validated. It ends with their first offset as i64, and that of the last chunk counts.
//! The newest entry of a producer counts; it is forgotten if its last batch is at or below
//! `forgotten up to` of the last chunk. The caller adds a checksum. Decoding trusts nothing
//! nevertheless: nothing is allocated from a count that exceeds the bytes left.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use log::AbortedTransaction;
use thiserror::Error;
use wal::{FieldError, Fields, Index};

use super::{AbortedList, Batch, Committed, Producer, ProducerStates, Status, TimeMark};
use super::{PRODUCERS_MAX, TIME_MARKS_MAX, WINDOW_BATCHES};

const VERSION: u16 = 3;
const WITHOUT_TRANSACTIONS: u16 = 2;
const WITH_VALIDATION: u16 = 4;
const ABORTED_BYTES: usize = 4 * 8;
const HEAD_BYTES: usize = 2 + 2 + 8 + 8 + 4 + 8 + 4;
const VALIDATION_BYTES: usize = 8;
const MARK_BYTES: usize = 8 + 8;
const PRODUCER_BYTES: usize = 8 + 2 + 1 + 8 + 8 + 4 + 8;
const BATCH_BYTES: usize = 4 + 4 + 8 + 8 + 8;

/// A chunk with less space may not have space for a single producer.
pub(crate) const CHUNK_MIN_BYTES: usize = HEAD_BYTES
    + VALIDATION_BYTES
    + TIME_MARKS_MAX * MARK_BYTES
    + PRODUCER_BYTES
    + WINDOW_BATCHES * BATCH_BYTES
    + ABORTED_BYTES;

/// Why producer states cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SnapshotError {
    #[error("the producer states have version {0}, which this release does not support")]
    Version(u16),
    #[error("producer states are malformed: {0}")]
    Field(#[from] FieldError),
    /// Their checksum is right, so the state was wrong when it was written.
    #[error("producer states are malformed: {0}")]
    Malformed(&'static str),
}

/// One chunk of the states, and how far it reaches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes {
    pub bytes: Vec<u8>,
    /// Every change by entries up to this one is in this chunk or an earlier one.
    pub up_to: Index,
    /// No later change existed when this was written.
    pub complete: bool,
}

pub(super) fn state_bytes(states: &ProducerStates) -> usize {
    head_bytes(states)
        + states.by_last_use.len() * PRODUCER_BYTES
        + states.batches * BATCH_BYTES
        + states.aborted.entries.len() * ABORTED_BYTES
}

/// What every chunk has.
fn head_bytes(states: &ProducerStates) -> usize {
    HEAD_BYTES
        + states.marks.len() * MARK_BYTES
        + states.validated_from.map_or(0, |_| VALIDATION_BYTES)
}

pub(super) fn encode(states: &ProducerStates, after: Index, bytes_max: usize) -> Changes {
    let head_bytes = head_bytes(states);
    let (Changed { producers, count, aborted }, last) =
        changed(states, after, bytes_max.saturating_sub(head_bytes));
    let mut bytes = Vec::with_capacity(head_bytes + producers.len() + aborted.len());
    bytes.extend_from_slice(
        &states.validated_from.map_or(VERSION, |_| WITH_VALIDATION).to_le_bytes(),
    );
    bytes.extend_from_slice(&(states.marks.len() as u16).to_le_bytes());
    bytes.extend_from_slice(&states.committed_index.0.to_le_bytes());
    bytes.extend_from_slice(&states.forgotten.0.to_le_bytes());
    bytes.extend_from_slice(&count.to_le_bytes());
    for mark in &states.marks {
        bytes.extend_from_slice(&mark.index.0.to_le_bytes());
        bytes.extend_from_slice(&mark.leader_ms.to_le_bytes());
    }
    bytes.extend_from_slice(&producers);
    bytes.extend_from_slice(&states.aborted.floor.to_le_bytes());
    bytes.extend_from_slice(&((aborted.len() / ABORTED_BYTES) as u32).to_le_bytes());
    bytes.extend_from_slice(&aborted);
    bytes.extend(states.validated_from.into_iter().flat_map(i64::to_le_bytes));
    Changes { bytes, up_to: last.unwrap_or(states.committed_index), complete: last.is_none() }
}

/// The encoded producers of a chunk with their number, and its aborted transactions.
#[derive(Default)]
struct Changed {
    producers: Vec<u8>,
    count: u32,
    aborted: Vec<u8>,
}

/// The changes after an entry that fit into `space` bytes, and the last entry among them if more follow.
fn changed(states: &ProducerStates, mut after: Index, space: usize) -> (Changed, Option<Index>) {
    let mut producers =
        states.by_last_use.range((Bound::Excluded(after), Bound::Unbounded)).peekable();
    let all = &states.aborted.entries;
    let mut aborted = all.range(all.partition_point(|(index, _)| *index <= after)..).peekable();
    let mut out = Changed::default();
    loop {
        let next = producers
            .peek()
            .map(|(index, _)| **index)
            .into_iter()
            .chain(aborted.peek().map(|(index, _)| *index));
        let Some(next) = next.min() else { return (out, None) };
        let producer = producers
            .next_if(|(index, _)| **index == next)
            .map(|(_, id)| (*id, states.producers[id].committed.as_ref().expect("listed")));
        let ended = aborted.next_if(|(index, _)| *index == next);
        let bytes = producer.map_or(0, |(_, it)| PRODUCER_BYTES + it.window.len() * BATCH_BYTES)
            + ended.map_or(0, |_| ABORTED_BYTES);
        if out.producers.len() + out.aborted.len() + bytes > space {
            return (out, Some(after));
        }
        if let Some((id, committed)) = producer {
            write_producer(&mut out.producers, id, committed);
            out.count += 1;
        }
        if let Some((_, it)) = ended {
            out.aborted.extend(
                [next.0 as i64, it.producer_id, it.first_offset, it.marker_offset]
                    .into_iter()
                    .flat_map(i64::to_le_bytes),
            );
        }
        after = next;
    }
}

fn write_producer(out: &mut Vec<u8>, id: i64, producer: &Committed) {
    out.extend_from_slice(&id.to_le_bytes());
    out.extend_from_slice(&producer.status.epoch.to_le_bytes());
    out.push(u8::try_from(producer.window.len()).expect("at most WINDOW_BATCHES"));
    for batch in &producer.window {
        out.extend_from_slice(&batch.first_sequence.to_le_bytes());
        out.extend_from_slice(&batch.last_sequence.to_le_bytes());
        out.extend_from_slice(&batch.base_offset.to_le_bytes());
        out.extend_from_slice(&batch.max_timestamp.to_le_bytes());
        out.extend_from_slice(&batch.index.0.to_le_bytes());
    }
    let Status { index, timestamp, coordinator_epoch, open_since, .. } = producer.status;
    out.extend_from_slice(&index.0.to_le_bytes());
    out.extend_from_slice(&timestamp.to_le_bytes());
    out.extend_from_slice(&coordinator_epoch.to_le_bytes());
    out.extend_from_slice(&open_since.unwrap_or(-1).to_le_bytes());
}

/// The state from the chunks that were read so far.
#[derive(Default)]
struct Chunks {
    committed_index: Index,
    forgotten: Index,
    marks: VecDeque<TimeMark>,
    producers: BTreeMap<i64, Committed>,
    aborted: AbortedList,
    validated_from: Option<i64>,
    /// The last batch of the producer read last.
    last: Index,
}

pub(super) fn decode<B: AsRef<[u8]>>(chunks: &[B]) -> Result<ProducerStates, SnapshotError> {
    if chunks.is_empty() {
        return Err(SnapshotError::Malformed("there are none"));
    }
    let mut read = Chunks::default();
    for chunk in chunks {
        read.add(Fields::new(chunk.as_ref()))?;
    }
    let mut states = ProducerStates::new(read.committed_index);
    states.forgotten = read.forgotten;
    states.marks = read.marks;
    states.aborted = read.aborted;
    states.validated_from = read.validated_from;
    states.forget_aborted(0);
    for (id, committed) in read.producers {
        let last = committed.status.index;
        if last > read.forgotten {
            states.by_last_use.insert(last, id);
            states.open.extend(committed.status.open_since);
            states.batches += committed.window.len();
            let producer = Producer { committed: Some(committed), uncommitted: VecDeque::new() };
            states.producers.insert(id, producer);
        }
    }
    if states.producers.len() > PRODUCERS_MAX && states.open.is_empty() {
        return Err(SnapshotError::Malformed("too many producers"));
    }
    Ok(states)
}

impl Chunks {
    fn add(&mut self, mut fields: Fields<'_>) -> Result<(), SnapshotError> {
        let version = fields.u16()?;
        if !(WITHOUT_TRANSACTIONS..=WITH_VALIDATION).contains(&version) {
            return Err(SnapshotError::Version(version));
        }
        let marks = usize::from(fields.u16()?);
        let (committed_index, forgotten) = (Index(fields.u64()?), Index(fields.u64()?));
        let producers = fields.u32()?;
        if committed_index < self.committed_index || forgotten < self.forgotten {
            return Err(SnapshotError::Malformed("a piece is older than the one before"));
        }
        (self.committed_index, self.forgotten) = (committed_index, forgotten);
        self.marks = read_marks(&mut fields, marks, committed_index)?;
        for _ in 0..producers {
            let (id, committed) = read_producer(&mut fields, version)?;
            if committed.status.index <= self.last || committed.status.index > committed_index {
                return Err(SnapshotError::Malformed("producers are out of order"));
            }
            self.last = committed.status.index;
            self.producers.insert(id, committed);
        }
        if version != WITHOUT_TRANSACTIONS {
            self.add_aborted(&mut fields)?;
        }
        self.validated_from = (version == WITH_VALIDATION).then(|| fields.i64()).transpose()?;
        Ok(fields.end()?)
    }

    fn add_aborted(&mut self, fields: &mut Fields<'_>) -> Result<(), SnapshotError> {
        self.aborted.floor = fields.i64()?;
        for _ in 0..fields.count(ABORTED_BYTES)? {
            let (index, producer_id, first_offset, marker_offset) =
                (Index(fields.u64()?), fields.i64()?, fields.i64()?, fields.i64()?);
            let follows = self
                .aborted
                .entries
                .back()
                .is_none_or(|(at, last)| *at < index && last.marker_offset < marker_offset);
            if !follows
                || !(Index(1)..=self.committed_index).contains(&index)
                || !(0..marker_offset).contains(&first_offset)
            {
                return Err(SnapshotError::Malformed("aborted transactions are out of order"));
            }
            self.aborted
                .push(index, AbortedTransaction { producer_id, first_offset, marker_offset });
        }
        Ok(())
    }
}

fn read_marks(
    fields: &mut Fields<'_>,
    count: usize,
    committed_index: Index,
) -> Result<VecDeque<TimeMark>, SnapshotError> {
    if count > TIME_MARKS_MAX {
        return Err(SnapshotError::Malformed("too many times"));
    }
    let mut marks: VecDeque<TimeMark> = VecDeque::with_capacity(count);
    for _ in 0..count {
        let mark = TimeMark { index: Index(fields.u64()?), leader_ms: fields.i64()? };
        let follows = |last: &TimeMark| last.index < mark.index && last.leader_ms <= mark.leader_ms;
        if !marks.back().is_none_or(follows) || mark.index > committed_index {
            return Err(SnapshotError::Malformed("times do not ascend"));
        }
        marks.push_back(mark);
    }
    Ok(marks)
}

fn read_producer(fields: &mut Fields<'_>, version: u16) -> Result<(i64, Committed), SnapshotError> {
    let id = fields.i64()?;
    let epoch = fields.i16()?;
    let batches = usize::from(fields.u8()?);
    if batches > WINDOW_BATCHES {
        return Err(SnapshotError::Malformed("number of batches"));
    }
    let mut window: VecDeque<Batch> = VecDeque::with_capacity(batches);
    for _ in 0..batches {
        let batch = read_batch(fields)?;
        if window.back().is_some_and(|last| last.index >= batch.index) {
            return Err(SnapshotError::Malformed("batches do not ascend"));
        }
        window.push_back(batch);
    }
    let status = match window.back() {
        Some(last) if version == WITHOUT_TRANSACTIONS => {
            Status::after(None, epoch, super::Kind::Plain, last)
        }
        _ => Status {
            epoch,
            index: Index(fields.u64()?),
            timestamp: fields.i64()?,
            coordinator_epoch: fields.i32()?,
            open_since: Some(fields.i64()?).filter(|offset| *offset >= 0),
        },
    };
    if window.back().is_some_and(|last| last.index > status.index) {
        return Err(SnapshotError::Malformed("batches do not ascend"));
    }
    Ok((id, Committed { status, window }))
}

fn read_batch(fields: &mut Fields<'_>) -> Result<Batch, FieldError> {
    Ok(Batch {
        first_sequence: fields.i32()?,
        last_sequence: fields.i32()?,
        base_offset: fields.i64()?,
        max_timestamp: fields.i64()?,
        index: Index(fields.u64()?),
    })
}
