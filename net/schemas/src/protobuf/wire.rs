//! Looks at Protobuf's binary encoding without building messages.
//!
//! A decoded message can take a few hundred times the memory of its encoding, so [`measure`] runs
//! first. This file also reads and writes Confluent's message indexes: a count and then one
//! position for each level of nesting, all as zigzag varints. A single 0 stands for the first
//! message.

use prost_reflect::prost::encoding::{self, DecodeContext, WireType};
use prost_reflect::prost::DecodeError;
use prost_reflect::{FileDescriptor, Kind, MessageDescriptor};

use crate::limits::{check_depth, Steps};
use crate::DataError;

/// In `FileDescriptorProto`: the name, the three lists of imports, and the source locations.
const HEADER_FIELDS: [u32; 5] = [1, 3, 9, 10, 11];
const MESSAGE_STEPS: usize = 8;

/// Fails if decoding `bytes` would be too deep or too much work.
pub(super) fn measure(
    message: &MessageDescriptor,
    mut bytes: &[u8],
    steps: &mut Steps,
) -> Result<(), DataError> {
    measure_fields(message, &mut bytes, 1, steps)
}

/// Stops at the end of `bytes`, or of a group.
fn measure_fields(
    message: &MessageDescriptor,
    bytes: &mut &[u8],
    depth: usize,
    steps: &mut Steps,
) -> Result<(), DataError> {
    check_depth(depth)?;
    steps.spend(MESSAGE_STEPS)?;
    while !bytes.is_empty() {
        let (number, wire_type) = encoding::decode_key(bytes).map_err(malformed)?;
        let (kind, searched) = match message.get_field(number) {
            Some(field) => {
                let default = field.field_descriptor_proto().default_value().len();
                let rivals = field.containing_oneof().map_or(0, |oneof| oneof.fields().len());
                (Some(field.kind()), default + rivals)
            }
            None => (message.get_extension(number).map(|it| it.kind()), message.extensions().len()),
        };
        steps.spend(1 + searched / 32)?;
        let before = *bytes;
        match (wire_type, kind) {
            (WireType::EndGroup, _) if depth > 1 => break,
            (WireType::StartGroup, Some(Kind::Message(group))) => {
                measure_fields(&group, bytes, depth + 1, steps)?;
            }
            (_, kind) => {
                skip(number, wire_type, bytes).map_err(malformed)?;
                let mut value = &before[..before.len() - bytes.len()];
                match (wire_type, kind) {
                    (WireType::LengthDelimited, Some(Kind::Message(inner))) => {
                        encoding::decode_varint(&mut value).map_err(malformed)?;
                        measure_fields(&inner, &mut value, depth + 1, steps)?;
                    }
                    (WireType::LengthDelimited, None | Some(Kind::String | Kind::Bytes)) => {}
                    // Each byte of a packed field or an unknown group can be a value.
                    (WireType::LengthDelimited, _) => steps.spend(value.len())?,
                    (WireType::StartGroup, _) => steps.spend(value.len() * MESSAGE_STEPS / 2)?,
                    _ => {}
                }
            }
        }
    }
    Ok(())
}

/// An encoded `FileDescriptorProto` without [`HEADER_FIELDS`].
pub(super) fn without_header(mut bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut body = Vec::new();
    while !bytes.is_empty() {
        let before = bytes;
        let (number, wire_type) = encoding::decode_key(&mut bytes)?;
        skip(number, wire_type, &mut bytes)?;
        if !HEADER_FIELDS.contains(&number) {
            body.extend_from_slice(&before[..before.len() - bytes.len()]);
        }
    }
    Ok(body)
}

/// Consumes message indexes, and returns the message that they name.
pub(super) fn read_indexes(
    file: &FileDescriptor,
    bytes: &mut &[u8],
) -> Result<MessageDescriptor, DataError> {
    let unknown = || DataError::invalid("the message indexes name no message of the schema");
    let mut next = || {
        let zigzag = encoding::decode_varint(bytes).ok().filter(|it| it % 2 == 0);
        zigzag.and_then(|it| usize::try_from(it / 2).ok()).ok_or_else(unknown)
    };
    let count = next()?;
    let first = if count == 0 { 0 } else { next()? };
    let mut message = file.messages().nth(first).ok_or_else(unknown)?;
    for _ in 1..count {
        let child = message.child_messages().nth(next()?);
        message = child.ok_or_else(unknown)?;
    }
    Ok(message)
}

/// KafkaJS's serializer writes no indexes, and means the first message. Its payload is empty, or
/// begins with the key of a field, which is at least 8.
pub(super) fn lacks_indexes(file: &FileDescriptor, mut payload: &[u8]) -> bool {
    payload.first().is_none_or(|byte| *byte >= 8) && read_indexes(file, &mut payload).is_err()
}

pub(super) fn write_indexes(message: &MessageDescriptor) -> Vec<u8> {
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

pub(super) fn malformed(error: DecodeError) -> DataError {
    DataError::invalid(error)
}

fn skip(number: u32, wire_type: WireType, bytes: &mut &[u8]) -> Result<(), DecodeError> {
    encoding::skip_field(wire_type, number, bytes, DecodeContext::default())
}
