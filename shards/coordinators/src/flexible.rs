//! Kafka's flexible encoding (KIP-482), for the stored records of streams groups. Pure.
//!
//! Unknown tagged fields are skipped, and none are written. Nothing is allocated from a count that was read.

use bytes::{BufMut, BytesMut};

use net::reader::{LengthWidth, Malformed, Reader};
use net::wire::{put_compact, put_unsigned_varint};

pub(crate) trait Flexible: Sized {
    fn put(&self, out: &mut BytesMut);

    fn get(reader: &mut Reader<'_>) -> Result<Self, Malformed>;

    /// A nullable structure begins with a byte that says whether it follows.
    fn put_nullable(value: Option<&Self>, out: &mut BytesMut) {
        out.put_i8(if value.is_some() { 1 } else { -1 });
        value.into_iter().for_each(|it| it.put(out));
    }

    fn get_nullable(reader: &mut Reader<'_>) -> Result<Option<Self>, Malformed> {
        (reader.i8()? >= 0).then(|| Self::get(reader)).transpose()
    }

    fn encode(&self) -> BytesMut {
        let mut out = BytesMut::new();
        self.put(&mut out);
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        Self::get(&mut Reader::new(bytes))
    }
}

/// Defines structures with their encoding.
macro_rules! flexible {
    ($($(#[$meta:meta])* $vis:vis struct $name:ident {
        $($(#[$about:meta])* $field:ident: $kind:ty,)*
    })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        $vis struct $name {
            $($(#[$about])* pub $field: $kind,)*
        }

        impl $crate::flexible::Flexible for $name {
            fn put(&self, out: &mut bytes::BytesMut) {
                $(self.$field.put(out);)*
                out.extend_from_slice(&[0]);
            }

            fn get(reader: &mut net::reader::Reader<'_>) -> Result<Self, net::reader::Malformed> {
                let value = Self { $($field: $crate::flexible::Flexible::get(reader)?,)* };
                reader.skip_tagged_fields().map(|()| value)
            }
        }
    )*};
}

pub(crate) use flexible;

macro_rules! numbers {
    ($($kind:ty)*) => {$(
        impl Flexible for $kind {
            fn put(&self, out: &mut BytesMut) {
                out.put_slice(&self.to_be_bytes());
            }

            fn get(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                reader.take(size_of::<Self>())?.try_into().map(Self::from_be_bytes).map_err(|_| Malformed)
            }
        }
    )*};
}

numbers!(i16 u16 i32);

impl Flexible for bool {
    fn put(&self, out: &mut BytesMut) {
        out.put_u8((*self).into());
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(reader.i8()? != 0)
    }
}

impl<T: Flexible> Flexible for Option<T> {
    fn put(&self, out: &mut BytesMut) {
        T::put_nullable(self.as_ref(), out);
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        T::get_nullable(reader)
    }
}

impl Flexible for String {
    fn put(&self, out: &mut BytesMut) {
        put_compact(out, self);
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Self::get_nullable(reader)?.ok_or(Malformed)
    }

    fn put_nullable(value: Option<&Self>, out: &mut BytesMut) {
        put_or_null(value, out);
    }

    fn get_nullable(reader: &mut Reader<'_>) -> Result<Option<Self>, Malformed> {
        let Some(bytes) = reader.nullable_bytes(LengthWidth::Compact)? else { return Ok(None) };
        let text = std::str::from_utf8(bytes).ok().filter(|it| it.len() <= i16::MAX as usize);
        text.map(|it| Some(it.to_owned())).ok_or(Malformed)
    }
}

impl<T: Flexible> Flexible for Vec<T> {
    fn put(&self, out: &mut BytesMut) {
        put_unsigned_varint(out, self.len() as u32 + 1);
        self.iter().for_each(|it| it.put(out));
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Self::get_nullable(reader)?.ok_or(Malformed)
    }

    fn put_nullable(value: Option<&Self>, out: &mut BytesMut) {
        put_or_null(value, out);
    }

    fn get_nullable(reader: &mut Reader<'_>) -> Result<Option<Self>, Malformed> {
        let count = reader.length(LengthWidth::Compact)?;
        count.map(|count| (0..count).map(|_| T::get(reader)).collect()).transpose()
    }
}

/// Null is the compact length 0.
fn put_or_null(value: Option<&impl Flexible>, out: &mut BytesMut) {
    match value {
        Some(value) => value.put(out),
        None => out.put_u8(0),
    }
}
