//! The bytes of a log file of format 1: its header, its frames and their records.
//!
//! FORMAT.md has the layout. Nothing here decides whether a frame belongs to the log.

use std::io;

use bytes::Bytes;
use rt::{File, ShardId};
use wal::{FieldError, Fields, GroupId, Identity, Index, Owner, ReplicaId, Term};

use super::Format;

pub(crate) const BLOCK_BYTES: u64 = 4096;
/// Files are read in chunks of this size; a longer frame is read whole.
const WINDOW_BYTES: u64 = 1 << 20;
const FRAME_HEADER_BYTES: usize = 64;
const RECORD_HEADER_BYTES: usize = 48;

/// The format of a log file, or of the file `reached`, whose first block this is.
pub(crate) fn format_of(block: &[u8]) -> Option<Format> {
    if checked(block, b"CHRONEND", 64) == Some(1) {
        return Some(Format::Old);
    }
    let version = checked(block, b"CHRONWAL", 128)?;
    Some(if version == 1 { Format::Old } else { Format::Later })
}

/// The frame that an intact file `reached` names.
pub(crate) fn reached(block: &[u8]) -> Option<u64> {
    checked(block, b"CHRONEND", 64).filter(|version| *version == 1)?;
    Fields::new(&block[40..]).u64().ok()
}

/// The version in a header of this length, if it is intact.
fn checked(block: &[u8], magic: &[u8; 8], length: usize) -> Option<u32> {
    let header = block.get(..length)?;
    let mut fields = Fields::new(header.strip_prefix(magic)?);
    let (version, crc) = (fields.u32().ok()?, fields.u32().ok()?);
    (crc32c::crc32c_append(crc32c::crc32c(&header[..12]), &header[16..]) == crc).then_some(version)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct FileHeader {
    pub identity: Identity,
    pub sequence: u64,
    pub salt: u64,
    pub file_bytes: u64,
    /// The last frame of the log when a start opened this file.
    pub base: Option<u64>,
    /// That start found corruption, so every replica of the older files is fenced.
    pub is_after_corruption: bool,
}

impl FileHeader {
    pub(crate) fn decode(block: &[u8]) -> Option<FileHeader> {
        checked(block, b"CHRONWAL", 128).filter(|version| *version == 1)?;
        FileHeader::read(Fields::new(&block[16..])).ok()
    }

    fn read(mut fields: Fields<'_>) -> Result<FileHeader, FieldError> {
        let (node, shard, flags) = (fields.array()?, ShardId(fields.u16()?), fields.u16()?);
        Ok(FileHeader {
            identity: Identity { node, shard, generation: fields.u32()? },
            sequence: fields.u64()?,
            salt: fields.u64()?,
            file_bytes: fields.u64()?,
            base: (flags & 1 != 0).then_some(fields.u64()?),
            is_after_corruption: flags & 2 != 0,
        })
    }
}

/// A frame whose checksums are right.
pub(crate) struct Frame {
    pub number: u64,
    /// The oldest file that the log needed then.
    pub oldest_file: u64,
    /// The log was stopped after this frame.
    pub is_stop: bool,
    pub records: Vec<Record>,
}

pub(crate) struct Record {
    pub kind: u8,
    pub is_relocated: bool,
    pub owner: Owner,
    pub index: Index,
    pub term: Term,
    pub body: Bytes,
    pub crc: u32,
    /// Of the body in its file.
    pub position: u64,
}

/// Finds all frames that were written to a file in its present use.
pub(crate) struct Frames {
    file: File,
    header: FileHeader,
    position: u64,
    /// What is read of the file from `position` on.
    window: Bytes,
}

impl Frames {
    pub(crate) fn new(file: File, header: FileHeader) -> Frames {
        Frames { file, header, position: BLOCK_BYTES, window: Bytes::new() }
    }

    /// The next intact frame, at whichever block it begins.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Frame>> {
        while self.has(BLOCK_BYTES).await? {
            let length = self.stated_length();
            let frame = match length {
                Some(length) if self.has(length).await? => {
                    self.decode(length as usize).ok().flatten()
                }
                _ => None,
            };
            let passed =
                length.filter(|_| frame.is_some()).unwrap_or(1).next_multiple_of(BLOCK_BYTES);
            self.position += passed;
            self.window = self.window.slice(self.window.len().min(passed as usize)..);
            if frame.is_some() {
                return Ok(frame);
            }
        }
        Ok(None)
    }

    /// Reads so many bytes into the window. False if the file ends before.
    async fn has(&mut self, length: u64) -> io::Result<bool> {
        let left = self.header.file_bytes.saturating_sub(self.position);
        if length <= left && (self.window.len() as u64) < length {
            let wanted = length.max(WINDOW_BYTES).next_multiple_of(BLOCK_BYTES).min(left);
            self.window = self.file.read_at(self.position, wanted as usize).await?;
        }
        Ok(length <= left && self.window.len() as u64 >= length)
    }

    /// The length of the frame, if one begins here that names this place.
    fn stated_length(&self) -> Option<u64> {
        let mut fields = Fields::new(&self.window.strip_prefix(b"CFRM")?[28..]);
        let place = (fields.u64().ok()?, fields.u64().ok()?);
        let length = u64::from(fields.u32().ok()?);
        let is_here = place == (self.header.sequence, self.position);
        (is_here && length >= FRAME_HEADER_BYTES as u64).then_some(length)
    }

    fn decode(&self, length: usize) -> Result<Option<Frame>, FieldError> {
        let bytes = &self.window[..length];
        let mut fields = Fields::new(&bytes[4..]);
        let (stated_crc, number, _durable) = (fields.u32()?, fields.u64()?, fields.u64()?);
        let (oldest_file, _place_and_length) = (fields.u64()?, fields.bytes(20)?);
        let (count, flags, _reserved) = (fields.u32()?, fields.u32()?, fields.u32()?);
        let (mut records, mut crc) = (Vec::new(), 0);
        for _ in 0..count {
            let header = fields.bytes(RECORD_HEADER_BYTES)?;
            crc = crc32c::crc32c_append(crc, header);
            let position = self.position + (length - fields.remaining()) as u64;
            records.push(self.record(Fields::new(header), &mut fields, position)?);
        }
        fields.end()?;
        for part in
            [&self.header.salt.to_le_bytes()[..], &bytes[..4], &bytes[8..FRAME_HEADER_BYTES]]
        {
            crc = crc32c::crc32c_append(crc, part);
        }
        let is_valid =
            |it: &Record| (1..=9).contains(&it.kind) && crc32c::crc32c(&it.body) == it.crc;
        let is_intact = crc == stated_crc && records.iter().all(is_valid);
        Ok(is_intact.then_some(Frame { number, oldest_file, is_stop: flags & 1 != 0, records }))
    }

    fn record(
        &self,
        mut header: Fields<'_>,
        rest: &mut Fields<'_>,
        position: u64,
    ) -> Result<Record, FieldError> {
        let length = header.u32()? as usize;
        let [kind, flags, _, _] = header.array()?;
        let padded = rest.bytes(length.next_multiple_of(8))?;
        Ok(Record {
            kind,
            is_relocated: flags & 1 != 0,
            owner: Owner { group: GroupId(header.u64()?), replica: ReplicaId(header.u64()?) },
            index: Index(header.u64()?),
            term: Term(header.u64()?),
            crc: header.u32()?,
            body: self.window.slice_ref(&padded[..length]),
            position,
        })
    }
}
