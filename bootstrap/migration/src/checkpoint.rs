//! The old checkpoint of a group: Raft's head in format 1, and the log's part in version 2.
//!
//! Pure. Both are decoded into today's types.

use bytes::Bytes;
use raft::{RaftHead, Terms};
use shards::log::{
    ActiveCheckpoint, EpochList, EpochStart, LastBatch, LogCheckpoint, Offset, Position,
};
use shards::metadata::FIRST_TERM;
use shards::storage::FIRST_INDEX;
use wal::{FieldError, Fields, HardState, Index, ReplicaId, Term};

use crate::error::{unseal, Malformed};
use crate::old_log::Mark;

/// The checkpoint record of a group with one voter.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    pub index: Index,
    pub term: Term,
    pub hard_state: HardState,
    /// The part of the group's machine; empty in a group's first checkpoint.
    pub application: Bytes,
}

impl Checkpoint {
    /// That with which every group begins.
    pub(crate) fn first() -> Checkpoint {
        let (index, term) = (FIRST_INDEX, FIRST_TERM);
        let hard_state = HardState { term, vote: ReplicaId(0), commit: index };
        Checkpoint { index, term, hard_state, application: Bytes::new() }
    }

    /// Decodes an old record. The membership is left out: the old release knew only sole voters.
    pub(crate) fn decode(Mark { index, term, body }: &Mark) -> Result<Checkpoint, Malformed> {
        let mut fields = Fields::new(body);
        if fields.u32()? != 1 {
            return Err(Malformed::Other("it has another format"));
        }
        let membership_bytes = fields.u32()? as usize;
        let (own_term, vote) = (Term(fields.u64()?), ReplicaId(fields.u64()?));
        let hard_state = HardState { term: own_term, vote, commit: Index(fields.u64()?) };
        fields.bytes(8 + membership_bytes)?;
        let application = body.slice(body.len() - fields.remaining()..);
        Ok(Checkpoint { index: *index, term: *term, hard_state, application })
    }

    /// The body of today's record.
    pub(crate) fn encode(&self, voter: ReplicaId) -> Vec<u8> {
        let head = RaftHead {
            hard_state: self.hard_state,
            membership_index: FIRST_INDEX,
            membership: raft::eraftpb::ConfState { voters: vec![voter.0], ..Default::default() },
            terms: Terms::since(self.index, self.term),
        };
        [&head.encode()[..], &self.application].concat()
    }
}

/// Decodes the log's part. Its producers keep their old format, and no entries count as readable.
pub(crate) fn decode_log(bytes: &Bytes) -> Result<LogCheckpoint, Malformed> {
    let mut fields = Fields::new(unseal(bytes, b"CKLC\x02\x00")?);
    let (flags, _partition) = (fields.u16()?, fields.bytes(20)?);
    let (flushed_index, flushed_term) = (Index(fields.u64()?), Term(fields.u64()?));
    let (next_offset, log_start) = (Offset(fields.i64()?), Offset(fields.i64()?));
    let active = (flags & 1 != 0).then(|| active(&mut fields)).transpose()?;
    let epochs = fields.list(|fields| {
        Ok::<_, FieldError>(EpochStart { epoch: fields.i32()?, start: Offset(fields.i64()?) })
    })?;
    let epochs =
        EpochList::from_entries(epochs).ok_or(Malformed::Other("its epochs do not rise"))?;
    let length = fields.count(1)?;
    let producers = bytes.slice_ref(fields.bytes(length)?);
    fields.end()?;
    Ok(LogCheckpoint {
        generation: 0,
        flushed_index,
        flushed_term,
        next_offset,
        log_start,
        remote_start: None,
        entries_start: flushed_index,
        active,
        state_file: None,
        epochs,
        producers,
    })
}

fn active(fields: &mut Fields<'_>) -> Result<ActiveCheckpoint, FieldError> {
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
        last: Some(LastBatch { position: Position(fields.u64()?), crc: fields.u32()? }),
    };
    active.last = active.last.filter(|_| active.sealed > Position(0));
    Ok(active)
}
