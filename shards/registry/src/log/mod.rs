//! The registry's way to `_schemas`: two calls to the leader of its one partition.
//!
//! ```text
//! call 0x800c  read    after the fields of `leader_calls`: a position
//!                      response: 0, term u64, high watermark i64, committed batches | 1 the log lacks that position
//! call 0x800d  append  the same, then node i32, the wish for a turn in ms u32, one batch
//!                      response: 0 committed | 1 the log has moved on | 2, text: nothing was appended
//! position             next offset i64, the term of the leader that has served it u64
//! ```
//! Numbers are little-endian.

pub(crate) mod follower;
pub(crate) mod leader;

use wal::{FieldError, Fields};

const READ: u16 = 0x800c;
const APPEND: u16 = 0x800d;

const DONE: u8 = 0;
const MOVED: u8 = 1;
const REFUSED: u8 = 2;

/// How far a node has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    next: i64,
    term: u64,
}

impl Position {
    fn encode(self) -> Vec<u8> {
        [self.next.to_le_bytes(), self.term.to_le_bytes()].concat()
    }

    fn decode(fields: &mut Fields<'_>) -> Result<Position, FieldError> {
        Ok(Position { next: fields.u64()? as i64, term: fields.u64()? })
    }
}
