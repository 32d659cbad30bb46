//! Writes the fields of metadata commands and snapshots. `wal::Fields` reads them. Pure, on any
//! shard.

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;
use wal::{FieldError, Fields};

use super::level::FORMAT_LEVEL;

/// Why data cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A field is truncated or invalid.
    #[error(transparent)]
    Field(#[from] FieldError),
    /// The data does not begin with the magic of this format.
    #[error("the data is not a {0}")]
    Magic(&'static str),
    /// Written by a newer (or impossibly old) release.
    #[error(
        "this {what} has version {found}, but this release supports versions up to {known}; \
             run the newer release that wrote it"
    )]
    Version { what: &'static str, found: u32, known: u32 },
    /// Written by a release with a higher format level.
    #[error(
        "it has format level {0}, but this release supports levels up to {FORMAT_LEVEL}; run the newer \
         release that wrote it"
    )]
    Level(u16),
    /// An unknown kind byte within a known version.
    #[error("unknown kind {found} of {what}")]
    Kind { what: &'static str, found: u8 },
    /// The checksum is wrong.
    #[error(
        "the data is damaged: its checksum is {found:#010x}, but its bytes have \
             {computed:#010x}"
    )]
    Checksum { found: u32, computed: u32 },
    /// The parts contradict each other, for example by using an id twice.
    #[error("the data contradicts itself: {0}")]
    Contradiction(&'static str),
}

/// Reads a format level. What follows a higher one than this build's could not be understood.
pub(super) fn read_level(r: &mut Fields<'_>) -> Result<u16, DecodeError> {
    match r.u16()? {
        level @ ..=FORMAT_LEVEL => Ok(level),
        level => Err(DecodeError::Level(level)),
    }
}

/// Appends fields to a growing buffer.
#[derive(Default)]
pub(super) struct Writer {
    out: BytesMut,
}

impl Writer {
    pub(crate) fn u8(&mut self, v: u8) {
        self.out.put_u8(v);
    }
    pub(crate) fn bool(&mut self, v: bool) {
        self.out.put_u8(v.into());
    }
    pub(crate) fn u16(&mut self, v: u16) {
        self.out.put_u16_le(v);
    }
    pub(crate) fn i16(&mut self, v: i16) {
        self.out.put_i16_le(v);
    }
    pub(crate) fn u32(&mut self, v: u32) {
        self.out.put_u32_le(v);
    }
    pub(crate) fn i32(&mut self, v: i32) {
        self.out.put_i32_le(v);
    }
    pub(crate) fn u64(&mut self, v: u64) {
        self.out.put_u64_le(v);
    }
    pub(crate) fn i64(&mut self, v: i64) {
        self.out.put_i64_le(v);
    }
    pub(crate) fn uuid(&mut self, v: Uuid) {
        self.out.put_slice(v.as_bytes());
    }
    pub(crate) fn str(&mut self, v: &str) {
        self.count(v.len());
        self.out.put_slice(v.as_bytes());
    }
    pub(crate) fn option<T>(&mut self, v: Option<T>, write: impl FnOnce(&mut Writer, T)) {
        self.bool(v.is_some());
        if let Some(v) = v {
            write(self, v);
        }
    }
    pub(crate) fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
        mut write: impl FnMut(&mut Writer, T),
    ) {
        let items = items.into_iter();
        self.count(items.len());
        for item in items {
            write(self, item);
        }
    }
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.out.put_slice(bytes);
    }
    pub(crate) fn written(&self) -> &[u8] {
        &self.out
    }
    pub(crate) fn finish(self) -> Bytes {
        self.out.freeze()
    }
    fn count(&mut self, n: usize) {
        self.u32(u32::try_from(n).expect("a request is bounded by its frame, far below 4 GiB"));
    }
}
