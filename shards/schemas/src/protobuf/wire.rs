//! Decodes Protobuf's binary encoding within the limits of depth and work.
//!
//! A decoded message can take a few hundred times the memory of its encoding, so the bytes are
//! measured first.

use prost_reflect::prost::encoding::{self, DecodeContext, WireType};
use prost_reflect::prost::DecodeError;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};

use crate::limits::{check_depth, Steps};
use crate::DataError;

const MESSAGE_STEPS: usize = 8;

/// Fails before it builds the message if that would be too deep or too much work.
pub(super) fn decode(
    message: MessageDescriptor,
    bytes: &[u8],
    steps: &mut Steps,
) -> Result<DynamicMessage, DataError> {
    measure_fields(&message, &mut &*bytes, 1, steps)?;
    DynamicMessage::decode(message, bytes).map_err(malformed)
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
                let rivals = field.containing_oneof().map_or(0, |oneof| oneof.fields().len());
                (Some(field.kind()), rivals)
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

pub(super) fn malformed(error: DecodeError) -> DataError {
    DataError::invalid(error)
}

fn skip(number: u32, wire_type: WireType, bytes: &mut &[u8]) -> Result<(), DecodeError> {
    encoding::skip_field(wire_type, number, bytes, DecodeContext::default())
}
