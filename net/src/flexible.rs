//! Kafka's flexible encoding (KIP-482), for messages that the codec lacks. Pure.
//!
//! Unknown tagged fields are skipped, and none are written. Nothing is allocated from a count that was read.

use bytes::{BufMut, BytesMut};

use crate::reader::{LengthWidth, Malformed, Reader};
use crate::wire::{put_compact, put_unsigned_varint};

pub trait Flexible: Sized {
    fn put(&self, out: &mut BytesMut, version: i16);

    fn get(reader: &mut Reader<'_>, version: i16) -> Result<Self, Malformed>;

    /// A nullable structure begins with a byte that says whether it follows.
    fn put_nullable(value: Option<&Self>, out: &mut BytesMut, version: i16) {
        out.put_i8(if value.is_some() { 1 } else { -1 });
        value.into_iter().for_each(|it| it.put(out, version));
    }

    fn get_nullable(reader: &mut Reader<'_>, version: i16) -> Result<Option<Self>, Malformed> {
        (reader.i8()? >= 0).then(|| Self::get(reader, version)).transpose()
    }

    fn encode(&self, version: i16) -> BytesMut {
        let mut out = BytesMut::new();
        self.put(&mut out, version);
        out
    }

    fn decode(bytes: &[u8], version: i16) -> Result<Self, Malformed> {
        Self::get(&mut Reader::new(bytes), version)
    }
}

/// Defines structures with their encoding. A field that only some versions have is followed by `= RANGE`.
#[macro_export]
macro_rules! flexible {
    ($($(#[$meta:meta])* $vis:vis struct $name:ident {
        $($(#[$about:meta])* $field:ident: $kind:ty $(= $versions:expr)?,)*
    })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        $vis struct $name {
            $($(#[$about])* pub $field: $kind,)*
        }

        impl $crate::flexible::Flexible for $name {
            fn put(&self, out: &mut bytes::BytesMut, version: i16) {
                $(if true $(&& $versions.contains(&version))? {
                    self.$field.put(out, version);
                })*
                out.extend_from_slice(&[0]);
            }

            fn get(reader: &mut $crate::reader::Reader<'_>, version: i16) -> Result<Self, $crate::reader::Malformed> {
                let value = Self {
                    $($field: match true $(&& $versions.contains(&version))? {
                        true => $crate::flexible::Flexible::get(reader, version)?,
                        false => Default::default(),
                    },)*
                };
                reader.skip_tagged_fields().map(|()| value)
            }
        }
    )*};
}

macro_rules! numbers {
    ($($kind:ty)*) => {$(
        impl Flexible for $kind {
            fn put(&self, out: &mut BytesMut, _: i16) {
                out.put_slice(&self.to_be_bytes());
            }

            fn get(reader: &mut Reader<'_>, _: i16) -> Result<Self, Malformed> {
                reader.take(size_of::<Self>())?.try_into().map(Self::from_be_bytes).map_err(|_| Malformed)
            }
        }
    )*};
}

numbers!(i8 i16 u16 i32 i64);

impl Flexible for bool {
    fn put(&self, out: &mut BytesMut, _: i16) {
        out.put_u8((*self).into());
    }

    fn get(reader: &mut Reader<'_>, _: i16) -> Result<Self, Malformed> {
        Ok(reader.i8()? != 0)
    }
}

impl<T: Flexible> Flexible for Option<T> {
    fn put(&self, out: &mut BytesMut, version: i16) {
        T::put_nullable(self.as_ref(), out, version);
    }

    fn get(reader: &mut Reader<'_>, version: i16) -> Result<Self, Malformed> {
        T::get_nullable(reader, version)
    }
}

impl Flexible for String {
    fn put(&self, out: &mut BytesMut, _: i16) {
        put_compact(out, self);
    }

    fn get(reader: &mut Reader<'_>, version: i16) -> Result<Self, Malformed> {
        Self::get_nullable(reader, version)?.ok_or(Malformed)
    }

    fn put_nullable(value: Option<&Self>, out: &mut BytesMut, version: i16) {
        put_or_null(value, out, version);
    }

    fn get_nullable(reader: &mut Reader<'_>, _: i16) -> Result<Option<Self>, Malformed> {
        let Some(bytes) = reader.nullable_bytes(LengthWidth::Compact)? else { return Ok(None) };
        let text = std::str::from_utf8(bytes).ok().filter(|it| it.len() <= i16::MAX as usize);
        text.map(|it| Some(it.to_owned())).ok_or(Malformed)
    }
}

impl<T: Flexible> Flexible for Vec<T> {
    fn put(&self, out: &mut BytesMut, version: i16) {
        put_unsigned_varint(out, self.len() as u32 + 1);
        self.iter().for_each(|it| it.put(out, version));
    }

    fn get(reader: &mut Reader<'_>, version: i16) -> Result<Self, Malformed> {
        Self::get_nullable(reader, version)?.ok_or(Malformed)
    }

    fn put_nullable(value: Option<&Self>, out: &mut BytesMut, version: i16) {
        put_or_null(value, out, version);
    }

    fn get_nullable(reader: &mut Reader<'_>, version: i16) -> Result<Option<Self>, Malformed> {
        let count = reader.length(LengthWidth::Compact)?;
        count.map(|count| (0..count).map(|_| T::get(reader, version)).collect()).transpose()
    }
}

/// Null is the compact length 0.
fn put_or_null(value: Option<&impl Flexible>, out: &mut BytesMut, version: i16) {
    match value {
        Some(value) => value.put(out, version),
        None => out.put_u8(0),
    }
}
