//! The fields of records in the internal topics and of consumers' subscriptions: strings, bytes,
//! counts and tagged fields in Kafka's encoding, written and read.
//!
//! Nothing is allocated from a number that was read. Pure, on any shard.

use bytes::{BufMut, Bytes, BytesMut};
use net::reader::{LengthWidth, Malformed};

use thiserror::Error;

/// Why bytes are not a record of an internal topic.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecordError {
    /// A kind of key that other coordinators write. Loading skips it.
    #[error("record key of unknown kind {0}")]
    UnknownKey(i16),
    #[error("record value of version {version} for a key of kind {key}")]
    UnknownValue { key: i16, version: i16 },
    /// It is truncated, has an invalid length, or is text that is not UTF-8.
    #[error("the field `{0}` is malformed")]
    Malformed(&'static str),
    #[error("{0} unexpected bytes after the last field")]
    Trailing(usize),
}

pub(crate) struct Writer(BytesMut);

impl Writer {
    pub(crate) fn new() -> Writer {
        Writer(BytesMut::new())
    }

    /// A value of version 0 with these fields, or a tombstone.
    pub(crate) fn value<T>(
        value: &Option<T>,
        fields: impl FnOnce(&mut Writer, &T),
    ) -> Option<Bytes> {
        let mut out = Writer::new();
        out.i16(0);
        fields(&mut out, value.as_ref()?);
        Some(out.finish())
    }

    pub(crate) fn finish(self) -> Bytes {
        self.0.freeze()
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.0.put_slice(bytes);
    }

    pub(crate) fn compact_nullable(&mut self, value: Option<&str>) {
        match value {
            Some(value) => self.compact_string(value),
            None => self.varint(0),
        }
    }

    pub(crate) fn compact_array<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Writer, T),
    ) {
        self.varint(items.len() + 1);
        items.for_each(|item| write(self, item));
    }

    pub(crate) fn i16(&mut self, value: i16) {
        self.0.put_i16(value);
    }

    pub(crate) fn i32(&mut self, value: i32) {
        self.0.put_i32(value);
    }

    pub(crate) fn i64(&mut self, value: i64) {
        self.0.put_i64(value);
    }

    /// Longer strings never arrive: requests carry them with a 16-bit length, and compact ones
    /// are checked by the coordinator.
    pub(crate) fn string(&mut self, value: &str) {
        let length = i16::try_from(value.len()).expect("strings are at most 32767 bytes");
        self.i16(length);
        self.0.put_slice(value.as_bytes());
    }

    pub(crate) fn compact_string(&mut self, value: &str) {
        self.varint(value.len() + 1);
        self.0.put_slice(value.as_bytes());
    }

    /// The tagged fields of a structure, in ascending order of their tags.
    pub(crate) fn tagged(&mut self, fields: &[(u32, &[u8])]) {
        debug_assert!(fields.is_sorted_by_key(|(tag, _)| *tag));
        self.varint(fields.len());
        for (tag, bytes) in fields {
            self.varint(*tag as usize);
            self.varint(bytes.len());
            self.0.put_slice(bytes);
        }
    }

    /// A number that is not negative, as [`Reader::varlong`] reads it.
    pub(crate) fn varlong(&mut self, value: u64) {
        self.unsigned(value << 1);
    }

    pub(crate) fn signed_varlong(&mut self, value: i64) {
        self.unsigned((value << 1 ^ value >> 63) as u64);
    }

    fn varint(&mut self, value: usize) {
        self.unsigned(u32::try_from(value).expect("bounded by the frame limit").into());
    }

    fn unsigned(&mut self, mut left: u64) {
        while left >= 0x80 {
            self.0.put_u8(left as u8 | 0x80);
            left >>= 7;
        }
        self.0.put_u8(left as u8);
    }

    pub(crate) fn nullable(&mut self, value: Option<&str>) {
        match value {
            Some(value) => self.string(value),
            None => self.i16(-1),
        }
    }

    pub(crate) fn bytes(&mut self, value: &[u8]) {
        self.count(value.len());
        self.0.put_slice(value);
    }

    pub(crate) fn count(&mut self, count: usize) {
        self.i32(i32::try_from(count).expect("bounded by the frame limit"));
    }
}

/// Reads the fields of a structure and names the field at which that fails. The bytes are read by
/// [`net::reader`].
pub(crate) struct Reader<'a> {
    bytes: net::reader::Reader<'a>,
    /// Whether lengths are compact, as in flexible versions.
    compact: bool,
}

impl<'a> Reader<'a> {
    /// A reader of a structure without compact lengths.
    pub(crate) fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { bytes: net::reader::Reader::new(bytes), compact: false }
    }

    /// Reads what [`Writer::value`] has written for a key of this kind.
    pub(crate) fn value<T>(
        key: i16,
        value: Option<&'a [u8]>,
        fields: impl FnOnce(&mut Reader<'a>) -> Result<T, RecordError>,
    ) -> Result<Option<T>, RecordError> {
        let Some(mut reader) = value.map(Reader::new) else { return Ok(None) };
        match reader.i16("value version")? {
            0 => fields(&mut reader).map(Some),
            version => Err(RecordError::UnknownValue { key, version }),
        }
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.bytes.remaining() == 0
    }

    /// From here on lengths are compact.
    pub(crate) fn set_compact(&mut self, compact: bool) {
        self.compact = compact;
    }

    pub(crate) fn finish(self) -> Result<(), RecordError> {
        match self.bytes.remaining() {
            0 => Ok(()),
            left => Err(RecordError::Trailing(left)),
        }
    }

    pub(crate) fn raw<const N: usize>(
        &mut self,
        field: &'static str,
    ) -> Result<[u8; N], RecordError> {
        exactly(named(field, self.bytes.take(N))?, field)
    }

    /// The elements of an array; none if it is null.
    pub(crate) fn array<T>(
        &mut self,
        field: &'static str,
        mut read: impl FnMut(&mut Reader<'a>) -> Result<T, RecordError>,
    ) -> Result<Vec<T>, RecordError> {
        let count = named(field, self.bytes.length(self.length_width(LengthWidth::Four)))?;
        let mut items = Vec::new();
        for _ in 0..count.unwrap_or(0) {
            items.push(read(self)?);
        }
        Ok(items)
    }

    /// The bytes of a field; none if it is null.
    pub(crate) fn bytes_or_none(&mut self, field: &'static str) -> Result<&'a [u8], RecordError> {
        let width = self.length_width(LengthWidth::Four);
        Ok(named(field, self.bytes.nullable_bytes(width))?.unwrap_or_default())
    }

    pub(crate) fn i16(&mut self, field: &'static str) -> Result<i16, RecordError> {
        named(field, self.bytes.i16())
    }

    pub(crate) fn i32(&mut self, field: &'static str) -> Result<i32, RecordError> {
        named(field, self.bytes.i32())
    }

    pub(crate) fn i64(&mut self, field: &'static str) -> Result<i64, RecordError> {
        named(field, self.bytes.i64())
    }

    pub(crate) fn varlong(&mut self, field: &'static str) -> Result<i64, RecordError> {
        named(field, self.bytes.varlong())
    }

    fn length_width(&self, fixed: LengthWidth) -> LengthWidth {
        match self.compact {
            true => LengthWidth::Compact,
            false => fixed,
        }
    }

    pub(crate) fn nullable(&mut self, field: &'static str) -> Result<Option<String>, RecordError> {
        let width = self.length_width(LengthWidth::Two);
        let Some(bytes) = named(field, self.bytes.nullable_bytes(width))? else { return Ok(None) };
        // A compact length could be larger, but Kafka limits strings to this one.
        if bytes.len() > i16::MAX as usize {
            return Err(RecordError::Malformed(field));
        }
        let text = std::str::from_utf8(bytes).map_err(|_| RecordError::Malformed(field))?;
        Ok(Some(text.to_owned()))
    }

    pub(crate) fn string(&mut self, field: &'static str) -> Result<String, RecordError> {
        self.nullable(field)?.ok_or(RecordError::Malformed(field))
    }

    pub(crate) fn bytes(&mut self, field: &'static str) -> Result<Bytes, RecordError> {
        let width = self.length_width(LengthWidth::Four);
        let bytes = named(field, self.bytes.nullable_bytes(width))?;
        bytes.map(Bytes::copy_from_slice).ok_or(RecordError::Malformed(field))
    }

    /// The number of elements of an array. Each takes at least one byte.
    pub(crate) fn count(&mut self, field: &'static str) -> Result<usize, RecordError> {
        let count = named(field, self.bytes.length(self.length_width(LengthWidth::Four)))?;
        let count = count.filter(|count| *count <= self.bytes.remaining());
        count.ok_or(RecordError::Malformed(field))
    }

    /// Passes the tag and the bytes of each tagged field of a structure to `take`.
    pub(crate) fn tagged(
        &mut self,
        mut take: impl FnMut(u32, &'a [u8]) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        for _ in 0..named("tagged fields", self.bytes.unsigned_varint())? {
            let tag = named("tag", self.bytes.unsigned_varint())?;
            let length = named("tagged field", self.bytes.unsigned_varint())?;
            take(tag, named("tagged field", self.bytes.take(length as usize))?)?;
        }
        Ok(())
    }

    pub(crate) fn skip_tags(&mut self) -> Result<(), RecordError> {
        named("tagged fields", self.bytes.skip_tagged_fields())
    }
}

fn named<T>(field: &'static str, read: Result<T, Malformed>) -> Result<T, RecordError> {
    read.map_err(|Malformed| RecordError::Malformed(field))
}

pub(crate) fn exactly<const N: usize>(
    bytes: &[u8],
    field: &'static str,
) -> Result<[u8; N], RecordError> {
    bytes.try_into().map_err(|_| RecordError::Malformed(field))
}

/// Groups items by topic. Those of one topic must follow each other.
pub fn by_topic<K: PartialEq, V>(items: impl IntoIterator<Item = (K, V)>) -> Vec<(K, Vec<V>)> {
    let mut topics: Vec<(K, Vec<V>)> = Vec::new();
    for (topic, item) in items {
        match topics.last_mut().filter(|(last, _)| *last == topic) {
            Some((_, items)) => items.push(item),
            None => topics.push((topic, vec![item])),
        }
    }
    topics
}
