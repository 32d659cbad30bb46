//! Confluent's wire format: the prefix that names a record's schema.
//!
//! The prefix is a 0 and a big-endian 32-bit id, or a 1 and a 16-byte GUID. It precedes the key or
//! value, or is in the header `__key_schema_id` or `__value_schema_id`. Protobuf's message indexes
//! follow it in either place; only the schema tells whether there are any.

/// How a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    Id(i32),
    Guid([u8; 16]),
}

/// A key or value, split into the arguments of [`crate::Schema::decode`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Framed<'a> {
    pub id: SchemaId,
    pub payload: &'a [u8],
    /// The rest of the header, if the prefix was in one.
    pub indexes: Option<&'a [u8]>,
}

/// Reads the prefix from `header` if there is one, and otherwise from `data`.
#[inline]
pub fn unframe<'a>(data: &'a [u8], header: Option<&'a [u8]>) -> Option<Framed<'a>> {
    let (id, rest) = match header.unwrap_or(data).split_first()? {
        (0, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            (SchemaId::Id(i32::from_be_bytes(*id)), rest)
        }
        (1, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            (SchemaId::Guid(*guid), rest)
        }
        _ => return None,
    };
    Some(match header {
        Some(_) => Framed { id, payload: data, indexes: Some(rest) },
        None => Framed { id, payload: rest, indexes: None },
    })
}

/// Puts the prefix for `id` before `payload`.
pub fn frame(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}
