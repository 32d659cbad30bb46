//! The binary layout of messages between nodes: the trait [`Wire`], and the layouts of common types.
//!
//! ```text
//! integers, ids, offsets   little-endian, with a fixed width
//! bool                     one byte, 0 or 1
//! String, Vec<T>           a count u32, then the bytes or the items
//! Option<T>                a bool, then the value if there is one
//! tuples, wire_struct!     the fields in order
//! (), as a whole message   nothing
//! Bytes, Batch, Chunks     all remaining bytes, which are not copied when they are read
//! ```
//! Decoding never panics, and allocates nothing from a count that exceeds the remaining bytes.

use bytes::{BufMut, Bytes};
use coordinators::transactions::outcomes::LogPosition;
use coordinators::transactions::Producer;
use log::Offset;
use net::batch::Batch;
use wal::{FieldError, Fields, GroupId, Index, NodeId, Owner, ReplicaId, Term};

/// A message between nodes, or a part of one.
pub trait Wire: Sized {
    fn encode(&self, out: &mut Vec<u8>);

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed>;

    /// The value as a whole message. A type that already holds those bytes returns them without a copy.
    fn to_bytes(&self) -> Bytes {
        let mut out = Vec::new();
        self.encode(&mut out);
        out.into()
    }
}

/// Why bytes are not a message of the expected type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("a value is not valid")]
    Value,
}

/// The unread part of a message.
pub struct Reader<'a> {
    message: &'a Bytes,
    fields: Fields<'a>,
}

impl<'a> Reader<'a> {
    pub fn new(message: &'a Bytes) -> Reader<'a> {
        Reader { message, fields: Fields::new(message) }
    }

    pub fn read<T: Wire>(&mut self) -> Result<T, Malformed> {
        T::decode(self)
    }

    /// Takes all remaining bytes.
    pub fn rest(&mut self) -> Bytes {
        let rest = self.message.slice(self.message.len() - self.fields.remaining()..);
        self.fields = Fields::new(&[]);
        rest
    }

    /// For the decoders of stored formats.
    pub(crate) fn fields(&mut self) -> &mut Fields<'a> {
        &mut self.fields
    }
}

/// Implements [`Wire`] for a struct. The fields are sent in the order in which they are listed here.
#[macro_export]
macro_rules! wire_struct {
    ($name:ident { $($field:tt),+ $(,)? }) => {
        impl $crate::shard::rpc::Wire for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                $($crate::shard::rpc::Wire::encode(&self.$field, out);)+
            }

            fn decode(
                reader: &mut $crate::shard::rpc::Reader<'_>,
            ) -> std::result::Result<Self, $crate::shard::rpc::Malformed> {
                Ok($name { $($field: reader.read()?),+ })
            }
        }
    };
}

macro_rules! wire_integers {
    ($($integer:ident),+) => {$(
        impl Wire for $integer {
            fn encode(&self, out: &mut Vec<u8>) {
                out.put_slice(&self.to_le_bytes());
            }

            fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                Ok(reader.fields.$integer()?)
            }
        }
    )+};
}

macro_rules! wire_newtypes {
    ($($name:ident),+) => {$(
        impl Wire for $name {
            fn encode(&self, out: &mut Vec<u8>) {
                self.0.encode(out);
            }

            fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                reader.read().map($name)
            }
        }
    )+};
}

wire_integers!(u8, u16, u32, u64, i16, i32, i64);
wire_newtypes!(GroupId, Index, NodeId, Offset, ReplicaId, Term);
wire_struct!(Owner { group, replica });
wire_struct!(Producer { id, epoch });
wire_struct!(LogPosition { leader_epoch, offset });

impl Wire for () {
    fn encode(&self, _: &mut Vec<u8>) {}

    fn decode(_: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(())
    }
}

impl Wire for bool {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8((*self).into());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(reader.fields.bool()?)
    }
}

impl<const N: usize> Wire for [u8; N] {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_slice(self);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(reader.fields.array()?)
    }
}

impl Wire for String {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.len() as u32);
        out.put_slice(self.as_bytes());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(reader.fields.string()?)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.len() as u32);
        self.iter().for_each(|item| item.encode(out));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let count = reader.fields.count(1)?;
        (0..count).map(|_| reader.read()).collect()
    }
}

impl<T: Wire> Wire for Option<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.is_some().encode(out);
        self.iter().for_each(|value| value.encode(out));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.fields.bool()?.then(|| reader.read()).transpose()
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        self.1.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok((reader.read()?, reader.read()?))
    }
}

impl<A: Wire, B: Wire, C: Wire> Wire for (A, B, C) {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        self.1.encode(out);
        self.2.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok((reader.read()?, reader.read()?, reader.read()?))
    }
}

impl Wire for Bytes {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_slice(self);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(reader.rest())
    }

    fn to_bytes(&self) -> Bytes {
        self.clone()
    }
}

/// The receiver must check its CRC.
impl Wire for Batch {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_slice(&self.bytes);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Batch::split_from(&mut reader.rest()).map_err(|_| Malformed::Value)
    }

    fn to_bytes(&self) -> Bytes {
        self.bytes.clone()
    }
}

/// Data in a stored format, which the sender has in several buffers. It arrives in one.
#[derive(Default)]
pub struct Chunks(pub Vec<Bytes>);

impl Wire for Chunks {
    fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(self.0.iter().map(Bytes::len).sum());
        self.0.iter().for_each(|chunk| out.put_slice(chunk));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Chunks(vec![reader.rest()]))
    }

    fn to_bytes(&self) -> Bytes {
        match &self.0[..] {
            [only] => only.clone(),
            chunks => chunks.concat().into(),
        }
    }
}

/// Last fields that a sender may leave out, as one of an older release does. Incomplete ones count
/// as absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trailing<T>(pub Option<T>);

impl<T: Wire> Wire for Trailing<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|value| value.encode(out));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Trailing(reader.read().ok()))
    }
}

/// Items without a count, up to the end of the message. Each has at least one byte, and an incomplete
/// last one is ignored.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Uncounted<T>(pub Vec<T>);

impl<T: Wire> Wire for Uncounted<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|item| item.encode(out));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Uncounted(std::iter::from_fn(|| reader.read().ok()).collect()))
    }
}
