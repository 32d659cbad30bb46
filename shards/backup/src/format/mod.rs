//! The bytes of all objects (FORMAT.md). Pure; any shard.
//!
//! An object is a header, a *head* that says what it holds, and a *body*. The header has the checksum of the head, and
//! the head has those of the body. So a [`Reference`] vouches for a whole object, and any part can be read alone.

mod heads;
mod restore_point;

use std::ops::Range;

use bytes::{BufMut, Bytes};
use wal::{FieldError, Fields};

pub use heads::{Block, Entry, Manifest, MetadataHead, PackHead, Run, SegmentHead};
pub(crate) use restore_point::SUMMARY_MAX_BYTES;
pub use restore_point::{Changes, Deleted, PartitionState, Quality, Span, Summary, TopicChanges};

pub const HEADER_BYTES: usize = 16;
const VERSION: u16 = 1;
/// Of a restore point in which a partition has corrupt or validated offsets. Older releases must not take it for a corrupt one.
const VERSION_OF_LEVEL_13: u16 = 2;

/// Why bytes are not the object that they should be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("it is not of this kind")]
    Magic,
    #[error("it has format version {0}, which this release does not support: run the newer release that wrote it")]
    Version(u16),
    #[error("a checksum is wrong")]
    Checksum,
    #[error("{0}")]
    Contradiction(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Segment,
    Pack,
    Manifest,
    Metadata,
    RestorePoint,
}

impl Kind {
    pub(crate) fn directory(self) -> &'static str {
        ["segments", "packs", "manifests", "metadata", "points"][self as usize]
    }

    fn magic(self) -> [u8; 4] {
        *[b"CKRS", b"CKPK", b"CKMF", b"CKMD", b"CKPT"][self as usize]
    }

    /// Header and head of an object, and their checksum.
    pub fn seal(self, head: &[u8]) -> (Bytes, u32) {
        self.seal_as(VERSION, head)
    }

    fn seal_as(self, version: u16, head: &[u8]) -> (Bytes, u32) {
        let mut out = self.magic().to_vec();
        out.put_u16_le(version);
        out.put_u16_le(0);
        out.put_u32_le(head.len() as u32);
        let crc = crc32c::crc32c_append(crc32c::crc32c(&out), head);
        out.put_u32_le(crc);
        out.put_slice(head);
        (out.into(), crc)
    }

    /// The verified head at the beginning of an object, and its checksum.
    pub fn open(self, object: &[u8]) -> Result<(&[u8], u32), FormatError> {
        let mut fields = Fields::new(object);
        if fields.array()? != self.magic() {
            return Err(FormatError::Magic);
        }
        let (version, _flags, length, crc) =
            (fields.u16()?, fields.u16()?, fields.u32()?, fields.u32()?);
        let head = fields.bytes(length as usize)?;
        // Before the version, so that a flipped bit is not taken for a newer release.
        if crc32c::crc32c_append(crc32c::crc32c(&object[..HEADER_BYTES - 4]), head) != crc {
            return Err(FormatError::Checksum);
        }
        match version {
            VERSION => Ok((head, crc)),
            VERSION_OF_LEVEL_13 if self == Kind::RestorePoint => Ok((head, crc)),
            other => Err(FormatError::Version(other)),
        }
    }
}

/// Names an object other than a restore point, and says what it must contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// The newest restore point at the time of its upload. Only the next restore point can introduce the object.
    pub born: u64,
    pub id: [u8; 16],
    pub kind: Kind,
    pub head_bytes: u32,
    pub body_bytes: u32,
    /// Of the head.
    pub crc: u32,
}

impl Reference {
    /// Its name in the directory of its kind.
    fn name(&self) -> String {
        format!("{:020}-{:032x}", self.born, u128::from_be_bytes(self.id))
    }

    pub(crate) fn key(&self) -> String {
        format!("{}/{}", self.kind.directory(), self.name())
    }

    /// The birth and the id in a name; `None` for a name that is not ours.
    pub(crate) fn parse_name(name: &str) -> Option<(u64, [u8; 16])> {
        let (born, id) =
            name.split_once('-').filter(|(born, id)| born.len() == 20 && id.len() == 32)?;
        Some((born.parse().ok()?, u128::from_str_radix(id, 16).ok()?.to_be_bytes()))
    }

    /// Where the body is in the object.
    pub fn body(&self) -> Range<u64> {
        let start = HEADER_BYTES as u64 + u64::from(self.head_bytes);
        start..start + u64::from(self.body_bytes)
    }

    /// The head, if the bytes begin with the one that is meant.
    pub(crate) fn open<'a>(&self, object: &'a [u8]) -> Result<&'a [u8], FormatError> {
        let (head, crc) = self.kind.open(object)?;
        (crc == self.crc)
            .then_some(head)
            .ok_or(FormatError::Contradiction("another object has its name"))
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.born);
        out.put_slice(&self.id);
        [self.head_bytes, self.body_bytes, self.crc].into_iter().for_each(|it| out.put_u32_le(it));
    }

    pub fn read(kind: Kind, fields: &mut Fields<'_>) -> Result<Reference, FieldError> {
        let (born, id) = (fields.u64()?, fields.array()?);
        Ok(Reference {
            born,
            id,
            kind,
            head_bytes: fields.u32()?,
            body_bytes: fields.u32()?,
            crc: fields.u32()?,
        })
    }
}

/// Writes what `Fields::list` reads.
pub(crate) fn write_list<T>(out: &mut Vec<u8>, items: &[T], write: impl Fn(&T, &mut Vec<u8>)) {
    out.put_u32_le(items.len() as u32);
    items.iter().for_each(|item| write(item, out));
}

/// Writes what `Fields::string` reads.
pub(crate) fn write_text(out: &mut Vec<u8>, text: &str) {
    out.put_u32_le(text.len() as u32);
    out.put_slice(text.as_bytes());
}

/// Reads a value that takes all of the bytes.
pub fn read_all<T>(
    bytes: &[u8],
    read: impl FnOnce(&mut Fields<'_>) -> Result<T, FormatError>,
) -> Result<T, FormatError> {
    let mut fields = Fields::new(bytes);
    let value = read(&mut fields)?;
    fields.end()?;
    Ok(value)
}

fn require(holds: bool, otherwise: &'static str) -> Result<(), FormatError> {
    holds.then_some(()).ok_or(FormatError::Contradiction(otherwise))
}

#[cfg(test)]
mod tests;
