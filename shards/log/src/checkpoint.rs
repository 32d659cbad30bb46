//! The part of a group's checkpoint that describes the partition's log: the sealed positions of its
//! segments, and what cannot be rebuilt from them. FORMAT.md section 2.
//!
//! It is part of the group's checkpoint record in the WAL. All entries up to `flushed_index` are in
//! sealed parts of segments or below the log start. Pure; any shard.

use bytes::Bytes;
use wal::{Fields, Index, Term};

use super::codec::{preamble, seal, FormatError};
use super::epochs::{EpochList, EpochStart};
use super::types::{LastBatch, Offset, PartitionIdentity, Position};

/// "CKLC", little endian.
const CHECKPOINT_MAGIC: u32 = u32::from_le_bytes(*b"CKLC");
/// The version without a remote start.
const CHECKPOINT_VERSION: u16 = 5;
/// The version with one, from format level 4 on.
const REMOTE_VERSION: u16 = 6;
const FLAG_ACTIVE: u16 = 1;
const FLAG_STATE_FILE: u16 = 2;
/// The maximum number of epochs in a checkpoint. If there are more, the older ones are in the state
/// file.
pub const EPOCHS_INLINE: usize = 64;
/// The maximum size of the producer state in a checkpoint. A state file needs a write and a sync
/// for each partition and round, so partitions with only some dozens of producers do without one.
pub const PRODUCERS_INLINE_BYTES: usize = 8 << 10;
/// The size of a stored epoch.
pub(super) const EPOCH_BYTES: usize = 12;
/// The longest checkpoint. It must fit into every write-ahead log: without checkpoints, no log file
/// could be recycled.
pub const CHECKPOINT_MAX_BYTES: usize =
    FIXED_BYTES + EPOCHS_INLINE * EPOCH_BYTES + PRODUCERS_INLINE_BYTES;
/// The fixed fields, the remote start, the active segment, the state file, two counts and the checksum.
const FIXED_BYTES: usize = 72 + 8 + 80 + 32 + 2 * 4 + 4;
/// The value of the last batch if nothing is sealed.
const NO_BATCH: LastBatch = LastBatch { position: Position(0), crc: 0 };
/// Direct writes are whole blocks of this size.
pub(super) const BLOCK: u64 = 4096;

/// The durable part of the active segment.
///
/// `sealed <= written`, `written` is a multiple of 4096. Between the two are the first bytes of the
/// batch after `flushed_index`; the WAL has the whole batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveCheckpoint {
    /// Offset of its first record: its name.
    pub base_offset: Offset,
    /// Raft index of the first entry that belongs to it.
    pub first_index: Index,
    /// Its term.
    pub first_term: Term,
    /// The end of the last batch that is completely within the written blocks.
    pub sealed: Position,
    /// End of the written blocks.
    pub written: Position,
    /// Batches below `sealed`.
    pub batches: u32,
    /// Largest timestamp of the first batch (the wall clock if it had none): for the roll.
    pub first_timestamp: i64,
    /// Largest timestamp below `sealed`; -1 for none.
    pub max_timestamp: i64,
    /// Base offset of the first batch that has it.
    pub max_timestamp_offset: Offset,
    /// The last batch below `sealed`; `None` when there is none.
    pub last: Option<LastBatch>,
}

/// The part of the state file that belongs to a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateFile {
    /// Its name.
    pub number: u64,
    /// Its valid length, in whole blocks.
    pub length: u64,
    /// Of the checksums of the chunks in them.
    pub crc: u32,
    /// Changes of producers up to this Raft index are in it.
    pub producers_up_to: Index,
    /// Epochs up to this one are in it; -1 for none.
    pub last_epoch: i32,
}

impl StateFile {
    /// An empty state file.
    pub(super) fn empty(number: u64) -> StateFile {
        StateFile { number, length: 0, crc: 0, producers_up_to: Index(0), last_epoch: -1 }
    }
}

/// The contents of the checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogCheckpoint {
    /// Which of the replica's directories it speaks of.
    pub generation: u32,
    /// The Raft index of the last batch that is completely sealed.
    pub flushed_index: Index,
    /// Its term.
    pub flushed_term: Term,
    /// Offset after it.
    pub next_offset: Offset,
    /// First offset that may be read.
    pub log_start: Offset,
    /// The first offset that may be read from the bucket, if that is a lower one.
    pub remote_start: Option<Offset>,
    /// Raft index of the last entry that no segment has any more: those behind it up to
    /// `flushed_index` can be read back.
    pub entries_start: Index,
    /// The segment being written; `None` when the next batch begins one.
    pub active: Option<ActiveCheckpoint>,
    /// The state file with the older epochs and the older producer state, if they are not in the
    /// checkpoint.
    pub state_file: Option<StateFile>,
    /// Epochs that began at or below `next_offset`.
    pub epochs: EpochList,
    /// The changes of the producer state since the state file; opaque here.
    pub producers: Bytes,
}

impl LogCheckpoint {
    /// The bytes to store.
    pub fn encode(&self, identity: &PartitionIdentity) -> Vec<u8> {
        if let Some(active) = &self.active {
            // `decode` checks the same: if a checkpoint cannot be decoded, the partition is lost.
            assert!(active.sealed <= active.written && active.written.0.is_multiple_of(BLOCK));
            assert!(active.last.map_or(Position(0), |last| last.position) <= active.sealed);
            assert_eq!(active.last.is_some(), active.sealed > Position(0));
        }
        let epochs = self.epochs.entries();
        let variable_bytes = EPOCH_BYTES * epochs.len() + self.producers.len();
        let mut out = Vec::with_capacity(FIXED_BYTES + variable_bytes);
        out.extend_from_slice(&CHECKPOINT_MAGIC.to_le_bytes());
        let version = if self.remote_start.is_some() { REMOTE_VERSION } else { CHECKPOINT_VERSION };
        out.extend_from_slice(&version.to_le_bytes());
        let flags = if self.active.is_some() { FLAG_ACTIVE } else { 0 }
            | if self.state_file.is_some() { FLAG_STATE_FILE } else { 0 };
        out.extend_from_slice(&flags.to_le_bytes());
        out.extend_from_slice(&identity.topic);
        out.extend_from_slice(&identity.partition.to_le_bytes());
        out.extend_from_slice(&self.generation.to_le_bytes());
        out.extend_from_slice(&self.flushed_index.0.to_le_bytes());
        out.extend_from_slice(&self.flushed_term.0.to_le_bytes());
        out.extend_from_slice(&self.next_offset.0.to_le_bytes());
        out.extend_from_slice(&self.log_start.0.to_le_bytes());
        out.extend_from_slice(&self.entries_start.0.to_le_bytes());
        out.extend(self.remote_start.iter().flat_map(|start| start.0.to_le_bytes()));
        if let Some(active) = &self.active {
            out.extend_from_slice(&active.base_offset.0.to_le_bytes());
            out.extend_from_slice(&active.first_index.0.to_le_bytes());
            out.extend_from_slice(&active.first_term.0.to_le_bytes());
            out.extend_from_slice(&active.sealed.0.to_le_bytes());
            out.extend_from_slice(&active.written.0.to_le_bytes());
            out.extend_from_slice(&active.batches.to_le_bytes());
            out.extend_from_slice(&active.first_timestamp.to_le_bytes());
            out.extend_from_slice(&active.max_timestamp.to_le_bytes());
            out.extend_from_slice(&active.max_timestamp_offset.0.to_le_bytes());
            let last = active.last.unwrap_or(NO_BATCH);
            out.extend_from_slice(&last.position.0.to_le_bytes());
            out.extend_from_slice(&last.crc.to_le_bytes());
        }
        if let Some(file) = &self.state_file {
            out.extend_from_slice(&file.number.to_le_bytes());
            out.extend_from_slice(&file.length.to_le_bytes());
            out.extend_from_slice(&file.crc.to_le_bytes());
            out.extend_from_slice(&file.producers_up_to.0.to_le_bytes());
            out.extend_from_slice(&file.last_epoch.to_le_bytes());
        }
        write_epochs(&mut out, epochs);
        out.extend_from_slice(&(self.producers.len() as u32).to_le_bytes());
        out.extend_from_slice(&self.producers);
        seal(&mut out);
        out
    }

    /// Decodes a checkpoint. If `partition` is given, it must be that of the checkpoint.
    pub fn decode(
        bytes: &Bytes,
        identity: Option<&PartitionIdentity>,
    ) -> Result<LogCheckpoint, FormatError> {
        let has_remote = bytes.get(4..6) == Some(&REMOTE_VERSION.to_le_bytes());
        let version = if has_remote { REMOTE_VERSION } else { CHECKPOINT_VERSION };
        let (flags, mut fields) = preamble(bytes, CHECKPOINT_MAGIC, version, identity)?;
        let generation = fields.u32()?;
        let flushed_index = Index(fields.u64()?);
        let flushed_term = Term(fields.u64()?);
        let next_offset = Offset(fields.i64()?);
        let log_start = Offset(fields.i64()?);
        let entries_start = Index(fields.u64()?);
        if entries_start > flushed_index {
            return Err(FormatError::Inconsistent("start of the entries"));
        }
        let remote_start = if has_remote { Some(Offset(fields.i64()?)) } else { None };
        if remote_start >= Some(log_start) {
            return Err(FormatError::Inconsistent("start of the remote part"));
        }
        let active = if flags & FLAG_ACTIVE != 0 { Some(active(&mut fields)?) } else { None };
        let state_file =
            if flags & FLAG_STATE_FILE != 0 { Some(state_file(&mut fields)?) } else { None };
        let epochs = EpochList::from_entries(read_epochs(&mut fields)?);
        let epochs = epochs.ok_or(FormatError::Inconsistent("epochs do not rise"))?;
        let count = fields.count(1)?;
        let producers = bytes.slice_ref(fields.bytes(count)?);
        fields.end()?;
        Ok(LogCheckpoint {
            generation,
            flushed_index,
            flushed_term,
            next_offset,
            log_start,
            remote_start,
            entries_start,
            active,
            state_file,
            epochs,
            producers,
        })
    }
}

fn active(fields: &mut Fields<'_>) -> Result<ActiveCheckpoint, FormatError> {
    let mut active = ActiveCheckpoint {
        base_offset: Offset(fields.i64()?),
        first_index: Index(fields.u64()?),
        first_term: Term(fields.u64()?),
        sealed: Position(fields.u64()?),
        written: Position(fields.u64()?),
        batches: fields.u32()?,
        first_timestamp: fields.i64()?,
        max_timestamp: fields.i64()?,
        max_timestamp_offset: Offset(fields.i64()?),
        last: None,
    };
    if active.sealed > active.written || !active.written.0.is_multiple_of(BLOCK) {
        return Err(FormatError::Inconsistent("positions of the active segment"));
    }
    let last = LastBatch { position: Position(fields.u64()?), crc: fields.u32()? };
    active.last = match active.sealed {
        Position(0) if last == NO_BATCH => None,
        sealed if last.position < sealed => Some(last),
        _ => return Err(FormatError::Inconsistent("place of the last sealed batch")),
    };
    Ok(active)
}

fn state_file(fields: &mut Fields<'_>) -> Result<StateFile, FormatError> {
    let file = StateFile {
        number: fields.u64()?,
        length: fields.u64()?,
        crc: fields.u32()?,
        producers_up_to: Index(fields.u64()?),
        last_epoch: fields.i32()?,
    };
    match file.length.is_multiple_of(BLOCK) {
        true => Ok(file),
        false => Err(FormatError::Inconsistent("length of the state file")),
    }
}

/// Their number, then each.
pub(super) fn write_epochs(out: &mut Vec<u8>, epochs: &[EpochStart]) {
    out.extend_from_slice(&(epochs.len() as u32).to_le_bytes());
    for entry in epochs {
        out.extend_from_slice(&entry.epoch.to_le_bytes());
        out.extend_from_slice(&entry.start.0.to_le_bytes());
    }
}

pub(super) fn read_epochs(fields: &mut Fields<'_>) -> Result<Vec<EpochStart>, FormatError> {
    let count = fields.count(EPOCH_BYTES)?;
    let mut starts = Vec::with_capacity(count);
    for _ in 0..count {
        starts.push(EpochStart { epoch: fields.i32()?, start: Offset(fields.i64()?) });
    }
    Ok(starts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> PartitionIdentity {
        PartitionIdentity::new([9; 16], 0, wal::Owner::default())
    }

    fn checkpoint() -> LogCheckpoint {
        let mut epochs = EpochList::new();
        epochs.assign(6, Offset(3));
        epochs.assign(9, Offset(40));
        LogCheckpoint {
            remote_start: None,
            generation: 7,
            flushed_index: Index(77),
            flushed_term: Term(9),
            next_offset: Offset(50),
            log_start: Offset(3),
            entries_start: Index(9),
            active: Some(ActiveCheckpoint {
                base_offset: Offset(30),
                first_index: Index(60),
                first_term: Term(6),
                sealed: Position(8000),
                written: Position(8192),
                batches: 17,
                first_timestamp: 5,
                max_timestamp: 99,
                max_timestamp_offset: Offset(44),
                last: Some(LastBatch { position: Position(7900), crc: 0x1234_5678 }),
            }),
            state_file: Some(StateFile {
                number: 2,
                length: 8192,
                crc: 0x0102_0304,
                producers_up_to: Index(70),
                last_epoch: 5,
            }),
            epochs,
            producers: Bytes::from_static(b"producers"),
        }
    }

    #[test]
    fn a_checkpoint_is_read_back() {
        let unsealed = |active: ActiveCheckpoint| ActiveCheckpoint {
            sealed: Position(0),
            batches: 0,
            last: None,
            ..active
        };
        for active in [checkpoint().active, checkpoint().active.map(unsealed), None] {
            for state_file in [checkpoint().state_file, None] {
                let whole = LogCheckpoint { active: active.clone(), state_file, ..checkpoint() };
                let bytes = Bytes::from(whole.encode(&identity()));
                assert_eq!(LogCheckpoint::decode(&bytes, Some(&identity())), Ok(whole));
            }
        }
    }

    #[test]
    fn the_longest_checkpoint_has_the_length_that_is_promised() {
        let epochs = (0..EPOCHS_INLINE as i32)
            .map(|epoch| EpochStart { epoch, start: Offset(i64::from(epoch)) });
        let longest = LogCheckpoint {
            epochs: EpochList::from_entries(epochs.collect()).expect("they rise"),
            producers: Bytes::from(vec![0; PRODUCERS_INLINE_BYTES]),
            remote_start: Some(Offset(1)),
            ..checkpoint()
        };
        assert_eq!(longest.encode(&identity()).len(), CHECKPOINT_MAX_BYTES);
    }

    #[test]
    fn corruption_another_version_and_another_partition_are_refused() {
        let bytes = checkpoint().encode(&identity());
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 0x20;
            assert!(LogCheckpoint::decode(&Bytes::from(bad), None).is_err(), "byte {at}");
        }
        for cut in 0..bytes.len() {
            let cut = Bytes::copy_from_slice(&bytes[..cut]);
            assert!(LogCheckpoint::decode(&cut, None).is_err());
        }
        for version in [CHECKPOINT_VERSION - 1, REMOTE_VERSION + 1] {
            let mut bytes = bytes.clone();
            bytes[4] = version as u8;
            let refused = LogCheckpoint::decode(&bytes.into(), None);
            assert_eq!(refused, Err(FormatError::Version(version)));
        }
        let other = PartitionIdentity { topic: [8; 16], ..identity() };
        assert!(LogCheckpoint::decode(&bytes.into(), Some(&other)).is_err());
    }

    #[test]
    fn only_a_remote_start_needs_the_newer_version() {
        let encode = |start: Option<i64>| {
            let checkpoint = LogCheckpoint { remote_start: start.map(Offset), ..checkpoint() };
            Bytes::from(checkpoint.encode(&identity()))
        };
        let bytes = encode(Some(2));
        assert_eq!((encode(None)[4], bytes[4]), (5, 6));
        let tiered = LogCheckpoint { remote_start: Some(Offset(2)), ..checkpoint() };
        assert_eq!(LogCheckpoint::decode(&bytes, Some(&identity())), Ok(tiered));
        for at in 0..bytes.len() {
            let mut bad = bytes.to_vec();
            // This also turns version 6 into 5.
            bad[at] ^= 3;
            assert!(LogCheckpoint::decode(&bad.into(), None).is_err(), "byte {at}");
            assert!(LogCheckpoint::decode(&bytes.slice(..at), None).is_err(), "cut at {at}");
        }
        for start in [3, 4] {
            let refused = LogCheckpoint::decode(&encode(Some(start)), None);
            assert_eq!(refused, Err(FormatError::Inconsistent("start of the remote part")));
        }
    }
}
