//! Confluent's message indexes, which say which message of a file a record holds.
//!
//! They are a count and then one position for each level of nesting, all as zigzag varints. A
//! single 0 stands for the first message.
//!
//! Serializers count the nested messages of the schema that they send. A descriptor has one for
//! each map's entry, but in text Java counts only what is written as a `message`. So the entries
//! that `map<K, V>` implies come last, and any other position needs a written entry.
//! JavaScript's serializer never counts entries, so it agrees only where they come last.

use prost_reflect::prost::encoding;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use crate::DataError;

pub(super) const UNKNOWN: &str = "the message indexes name no message of the schema";

/// Consumes message indexes, and returns the message that they name.
pub(super) fn read(
    file: &FileDescriptor,
    bytes: &mut &[u8],
) -> Result<MessageDescriptor, DataError> {
    let unknown = || DataError::invalid(UNKNOWN);
    let mut next = || next(bytes).ok_or_else(unknown);
    let count = next()?;
    let first = if count == 0 { 0 } else { next()? };
    let mut message = file.messages().nth(first).ok_or_else(unknown)?;
    for _ in 1..count {
        let child = message.child_messages().nth(next()?);
        message = child.ok_or_else(unknown)?;
    }
    Ok(message)
}

/// Consumes the count or one position.
pub(super) fn next(bytes: &mut &[u8]) -> Option<usize> {
    let zigzag = encoding::decode_varint(bytes).ok().filter(|it| it % 2 == 0)?;
    usize::try_from(zigzag / 2).ok()
}

/// KafkaJS's serializer writes no indexes, and means the first message.
pub(super) fn are_absent(file: &FileDescriptor, mut payload: &[u8]) -> bool {
    may_be_absent(payload) && read(file, &mut payload).is_err()
}

/// A payload without indexes is empty, or begins with the key of a field, which is at least 8.
pub(super) fn may_be_absent(payload: &[u8]) -> bool {
    payload.first().is_none_or(|byte| *byte >= 8)
}

pub(super) fn write(message: &MessageDescriptor) -> Vec<u8> {
    // The path alternates between the number of a field and a position in it.
    let positions: Vec<_> = message.path().iter().skip(1).step_by(2).map(|it| *it as u64).collect();
    if positions == [0] {
        return vec![0];
    }
    let mut bytes = Vec::new();
    for number in [positions.len() as u64].into_iter().chain(positions) {
        encoding::encode_varint(2 * number, &mut bytes);
    }
    bytes
}
