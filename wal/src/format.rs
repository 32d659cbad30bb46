//! Encodes and decodes the log: file headers, frame headers, record headers, and the bodies that
//! the log itself defines. FORMAT.md is the specification; a golden test below pins it.
//!
//! Every frame header and every record header has a checksum of its own, so that the intact parts
//! of a corrupt frame can be recognised (`salvage`).
//!
//! Pure: encodes into and decodes from slices, without I/O. Decoding trusts nothing: every length
//! is checked against the bytes available. All integers are little-endian.

use crate::types::{
    FileSequence, FrameNumber, GroupId, Identity, Index, Location, Owner, ReplicaId, Term,
};

/// Frames begin on, and files are written in, blocks of this size.
pub const BLOCK_BYTES: u64 = 4096;
/// The version in every file header. Other versions are refused.
pub const FORMAT_VERSION: u32 = 2;
/// The size of a file header. Its block contains it twice; the rest is zero.
pub const FILE_HEADER_BYTES: usize = 128;
/// The position of the second copy of the file header.
const FILE_HEADER_COPY: usize = 2048;
/// Bytes of a frame header.
pub const FRAME_HEADER_BYTES: usize = 64;
/// Bytes of a record header.
pub const RECORD_HEADER_BYTES: usize = 48;
/// Record headers are aligned to multiples of this.
pub(crate) const RECORD_ALIGN_BYTES: usize = 8;

// A header must fit one 512-byte sector, the unit that a disk writes whole.
const _: () = assert!(FILE_HEADER_BYTES <= 512);
// The first record header follows the frame header without a gap.
const _: () = assert!(FRAME_HEADER_BYTES.is_multiple_of(RECORD_ALIGN_BYTES));
const _: () = assert!(RECORD_HEADER_BYTES.is_multiple_of(RECORD_ALIGN_BYTES));

const FILE_MAGIC: &[u8; 8] = b"CHRONWAL";
const FRAME_MAGIC: &[u8; 4] = b"CFRM";

const FILE_FLAG_BASE_KNOWN: u16 = 1;
const FILE_FLAG_BEFORE_KNOWN: u16 = 2;
const FRAME_FLAG_STOP: u32 = 1;
const RECORD_FLAG_RELOCATED: u8 = 1;

/// Rounds a length up to whole blocks.
pub(crate) const fn blocks(length: u64) -> u64 {
    length.div_ceil(BLOCK_BYTES) * BLOCK_BYTES
}

/// The size of a record with a body of this length in a frame.
pub const fn record_bytes(body_length: usize) -> usize {
    RECORD_HEADER_BYTES + body_length.next_multiple_of(RECORD_ALIGN_BYTES)
}

/// The first block of a file (FORMAT.md, "File header").
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileHeader {
    pub identity: Identity,
    pub sequence: FileSequence,
    /// Random; mixed into the checksum of every frame of this file.
    pub salt: u64,
    /// Size of the file, this header included.
    pub file_bytes: u64,
    /// Set by recovery: the last frame of the log until then. Later frames in older files are
    /// invalid, and frames up to it were durable. `None` in a file prepared ahead.
    pub base: Option<FrameNumber>,
    /// A copy of the previous file's header, in case that one is corrupt.
    pub before: Option<FileBefore>,
}

/// The previous file, as described in a file header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileBefore {
    pub salt: u64,
    pub file_bytes: u64,
    /// Its first frame, if it has any.
    pub first: FrameNumber,
}

/// Why the first block of a file is not a valid header.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    #[error("it is not a log file, or its header is damaged")]
    Unreadable,
    #[error("its format is {0}, and this program reads format {FORMAT_VERSION} only")]
    OtherFormat(u32),
}

impl FileHeader {
    /// The whole first block.
    pub fn encode(&self) -> Vec<u8> {
        let mut block = vec![0; BLOCK_BYTES as usize];
        let mut flags = 0;
        if self.base.is_some() {
            flags |= FILE_FLAG_BASE_KNOWN;
        }
        if let Some(before) = &self.before {
            flags |= FILE_FLAG_BEFORE_KNOWN;
            put_u64(&mut block, 72, before.salt);
            put_u64(&mut block, 80, before.file_bytes);
            put_u64(&mut block, 88, before.first.0);
        }
        block[0..8].copy_from_slice(FILE_MAGIC);
        put_u32(&mut block, 8, FORMAT_VERSION);
        block[16..32].copy_from_slice(&self.identity.node);
        put_u16(&mut block, 32, self.identity.shard.0);
        put_u16(&mut block, 34, flags);
        put_u32(&mut block, 36, self.identity.generation);
        put_u64(&mut block, 40, self.sequence.0);
        put_u64(&mut block, 48, self.salt);
        put_u64(&mut block, 56, self.file_bytes);
        put_u64(&mut block, 64, self.base.unwrap_or_default().0);
        let crc = file_header_crc(&block);
        put_u32(&mut block, 12, crc);
        block.copy_within(..FILE_HEADER_BYTES, FILE_HEADER_COPY);
        block
    }

    /// Reads the first block of a file. One intact copy is enough.
    pub fn decode(block: &[u8]) -> Result<FileHeader, HeaderError> {
        match FileHeader::decode_one(block) {
            Err(HeaderError::Unreadable) => {
                FileHeader::decode_one(block.get(FILE_HEADER_COPY..).unwrap_or_default())
            }
            decoded => decoded,
        }
    }

    /// The header of the previous file, as far as this header contains it.
    pub(crate) fn of_file_before(&self) -> Option<FileHeader> {
        let FileBefore { salt, file_bytes, .. } = self.before?;
        let sequence = self.sequence.previous();
        Some(FileHeader { sequence, salt, file_bytes, base: None, before: None, ..*self })
    }

    fn decode_one(block: &[u8]) -> Result<FileHeader, HeaderError> {
        if block.len() < FILE_HEADER_BYTES || &block[0..8] != FILE_MAGIC {
            return Err(HeaderError::Unreadable);
        }
        let version = u32_at(block, 8);
        if u32_at(block, 12) != file_header_crc(block) {
            return Err(HeaderError::Unreadable);
        }
        if version != FORMAT_VERSION {
            return Err(HeaderError::OtherFormat(version));
        }
        let flags = u16_at(block, 34);
        let mut node = [0; 16];
        node.copy_from_slice(&block[16..32]);
        let base = FrameNumber(u64_at(block, 64));
        let before = FileBefore {
            salt: u64_at(block, 72),
            file_bytes: u64_at(block, 80),
            first: FrameNumber(u64_at(block, 88)),
        };
        Ok(FileHeader {
            identity: Identity {
                node,
                shard: rt::ShardId(u16_at(block, 32)),
                generation: u32_at(block, 36),
            },
            sequence: FileSequence(u64_at(block, 40)),
            salt: u64_at(block, 48),
            file_bytes: u64_at(block, 56),
            base: (flags & FILE_FLAG_BASE_KNOWN != 0).then_some(base),
            before: (flags & FILE_FLAG_BEFORE_KNOWN != 0).then_some(before),
        })
    }
}

fn file_header_crc(block: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&block[..12]);
    crc32c::crc32c_append(crc, &block[16..FILE_HEADER_BYTES])
}

/// The start of a frame (FORMAT.md, "Frame"). The checksum is not part of this struct: it depends on
/// the salt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHeader {
    pub number: FrameNumber,
    /// The highest frame that was known to be durable when this one was written. `durable <
    /// number`.
    pub durable: FrameNumber,
    /// The oldest file that the log needs; older ones may have been recycled.
    pub oldest_file: FileSequence,
    pub file: FileSequence,
    /// The position of this header in its file. At any other position the frame is invalid.
    pub position: u64,
    /// Header and records.
    pub length: u32,
    pub records: u32,
    /// The log was stopped normally after this frame: nothing follows in this file.
    pub stop: bool,
    /// The size of the inventory after the records ([`crate::inventory`]); 0 without one.
    pub inventory: u32,
}

impl FrameHeader {
    /// Bytes of the frame, without the padding to the block.
    pub fn whole_bytes(&self) -> u64 {
        u64::from(self.length) + u64::from(self.inventory)
    }

    /// Writes the header into the first bytes of a frame.
    pub fn encode_into(&self, frame: &mut [u8], salt: u64) {
        let header = &mut frame[..FRAME_HEADER_BYTES];
        header[0..4].copy_from_slice(FRAME_MAGIC);
        put_u64(header, 8, self.number.0);
        put_u64(header, 16, self.durable.0);
        put_u64(header, 24, self.oldest_file.0);
        put_u64(header, 32, self.file.0);
        put_u64(header, 40, self.position);
        put_u32(header, 48, self.length);
        put_u32(header, 52, self.records);
        put_u32(header, 56, if self.stop { FRAME_FLAG_STOP } else { 0 });
        put_u32(header, 60, self.inventory);
        let crc = frame_crc(header, salt);
        put_u32(header, 4, crc);
    }

    /// Reads the frame header at this position of a file; `bytes` begin there. The records of the
    /// frame may still be corrupt.
    pub(crate) fn read(
        file: &FileHeader,
        position: u64,
        bytes: &[u8],
        laxness: Laxness,
    ) -> Result<FrameHeader, BadFrame> {
        let header = FrameHeader::peek(bytes).ok_or(BadFrame::Blank)?;
        let in_place = header.file == file.sequence && header.position == position;
        if !in_place && !laxness.accept_stale {
            return Err(BadFrame::Stale);
        }
        let fits = u64::from(header.length) >= FRAME_HEADER_BYTES as u64
            && position + header.whole_bytes() <= file.file_bytes;
        if !fits {
            return Err(BadFrame::Shape);
        }
        let intact = u32_at(bytes, 4) == frame_crc(bytes, laxness.salt(file));
        match intact || laxness.ignore_checksum {
            true => Ok(header),
            false => Err(BadFrame::Checksum),
        }
    }

    /// Reads the fields without checking them; `None` if there is no frame magic. The fields must
    /// not be used before the checksum was verified ([`check_frame`]).
    pub(crate) fn peek(bytes: &[u8]) -> Option<FrameHeader> {
        if bytes.len() < FRAME_HEADER_BYTES || &bytes[0..4] != FRAME_MAGIC {
            return None;
        }
        Some(FrameHeader {
            number: FrameNumber(u64_at(bytes, 8)),
            durable: FrameNumber(u64_at(bytes, 16)),
            oldest_file: FileSequence(u64_at(bytes, 24)),
            file: FileSequence(u64_at(bytes, 32)),
            position: u64_at(bytes, 40),
            length: u32_at(bytes, 48),
            records: u32_at(bytes, 52),
            stop: u32_at(bytes, 56) & FRAME_FLAG_STOP != 0,
            inventory: u32_at(bytes, 60),
        })
    }
}

pub(crate) fn frame_crc(header: &[u8], salt: u64) -> u32 {
    let crc = rt::crc32c_append(0, &salt.to_le_bytes());
    let crc = rt::crc32c_append(crc, &header[0..4]);
    rt::crc32c_append(crc, &header[8..FRAME_HEADER_BYTES])
}

/// Binds record headers to their frame: part of their checksum, so that a record header can be
/// recognised as one of this frame even if everything around it is corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordSeal(u32);

impl RecordSeal {
    pub fn new(salt: u64, frame: FrameNumber) -> RecordSeal {
        let crc = rt::crc32c_append(0, &salt.to_le_bytes());
        RecordSeal(rt::crc32c_append(crc, &frame.0.to_le_bytes()))
    }

    /// The checksum of a record header at a position of the file.
    fn crc(self, header: &[u8], position: u64) -> u32 {
        let crc = rt::crc32c_append(self.0, &position.to_le_bytes());
        rt::crc32c_append(crc, &header[..RECORD_HEADER_BYTES - 4])
    }
}

/// The kinds of records (FORMAT.md, "Record kinds"). The numbers are on disk and must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum RecordKind {
    /// An entry of the Raft log with its payload. It truncates all earlier entries from its index
    /// on.
    Append = 1,
    /// Truncates all entries from its index on.
    Truncate = 2,
    /// Term, vote and commit.
    HardState = 3,
    Membership = 4,
    /// Entries up to its index are durable in segments or snapshots.
    Checkpoint = 5,
    /// A copy of an entry from an older file. It truncates nothing.
    Relocated = 6,
    /// The replica was removed from this node.
    Tombstone = 7,
    /// An entry whose payload is in a segment.
    Pointer = 8,
    /// The replica may have lost log, or (code 0) an operator accepted that it has.
    Fence = 9,
}

impl RecordKind {
    pub fn from_code(code: u8) -> Option<RecordKind> {
        Some(match code {
            1 => RecordKind::Append,
            2 => RecordKind::Truncate,
            3 => RecordKind::HardState,
            4 => RecordKind::Membership,
            5 => RecordKind::Checkpoint,
            6 => RecordKind::Relocated,
            7 => RecordKind::Tombstone,
            8 => RecordKind::Pointer,
            9 => RecordKind::Fence,
            _ => return None,
        })
    }
}

/// The start of a record (FORMAT.md, "Record header").
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordHeader {
    pub kind: RecordKind,
    /// It repeats a record of an older file, so that that file can be recycled.
    pub relocated: bool,
    pub owner: Owner,
    pub index: Index,
    pub term: Term,
    pub body_length: u32,
    pub body_crc: u32,
}

impl RecordHeader {
    /// `position` is that of the header in its file.
    pub fn encode(&self, seal: RecordSeal, position: u64) -> [u8; RECORD_HEADER_BYTES] {
        let mut bytes = [0; RECORD_HEADER_BYTES];
        put_u32(&mut bytes, 0, self.body_length);
        bytes[4] = self.kind as u8;
        bytes[5] = if self.relocated { RECORD_FLAG_RELOCATED } else { 0 };
        put_u64(&mut bytes, 8, self.owner.group.0);
        put_u64(&mut bytes, 16, self.owner.replica.0);
        put_u64(&mut bytes, 24, self.index.0);
        put_u64(&mut bytes, 32, self.term.0);
        put_u32(&mut bytes, 40, self.body_crc);
        let crc = seal.crc(&bytes, position);
        put_u32(&mut bytes, 44, crc);
        bytes
    }

    /// Reads the header at this position, if it belongs to the frame with this seal.
    pub(crate) fn read(bytes: &[u8], seal: RecordSeal, position: u64) -> Option<RecordHeader> {
        let header = RecordHeader::decode(bytes)?;
        (u32_at(bytes, 44) == seal.crc(bytes, position)).then_some(header)
    }

    /// `None` for a kind that this format does not have.
    pub(crate) fn decode(bytes: &[u8]) -> Option<RecordHeader> {
        if bytes.len() < RECORD_HEADER_BYTES {
            return None;
        }
        Some(RecordHeader {
            kind: RecordKind::from_code(bytes[4])?,
            relocated: bytes[5] & RECORD_FLAG_RELOCATED != 0,
            owner: Owner {
                group: GroupId(u64_at(bytes, 8)),
                replica: ReplicaId(u64_at(bytes, 16)),
            },
            index: Index(u64_at(bytes, 24)),
            term: Term(u64_at(bytes, 32)),
            body_length: u32_at(bytes, 0),
            body_crc: u32_at(bytes, 40),
        })
    }
}

/// Checks that a reader omits on purpose. All are false, except in the simulator's mutations, whose
/// effects the tests must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Laxness {
    pub ignore_checksum: bool,
    pub accept_stale: bool,
}

impl Laxness {
    /// The salt that goes into checksums.
    pub(crate) fn salt(self, file: &FileHeader) -> u64 {
        match self.accept_stale {
            true => 0,
            false => file.salt,
        }
    }
}

/// Why there is no valid frame at a block boundary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadFrame {
    #[error("no frame begins at this position")]
    Blank,
    #[error("it is a stale frame from the file's previous use")]
    Stale,
    #[error("its length exceeds the file, or its records do not fill it")]
    Shape,
    #[error("its checksum is wrong")]
    Checksum,
}

/// The result of checking a block boundary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameCheck {
    Valid(FrameHeader),
    /// The check needs this many bytes from the boundary on.
    Short(u64),
    Bad(BadFrame),
}

/// Checks the frame at `position` of a file; `bytes` begin there and may end early.
pub(crate) fn check_frame(
    file: &FileHeader,
    position: u64,
    bytes: &[u8],
    laxness: Laxness,
) -> FrameCheck {
    if (bytes.len() as u64) < BLOCK_BYTES {
        return FrameCheck::Short(BLOCK_BYTES);
    }
    let header = match FrameHeader::read(file, position, bytes, laxness) {
        Ok(header) => header,
        Err(bad) => return FrameCheck::Bad(bad),
    };
    if (bytes.len() as u64) < header.whole_bytes() {
        return FrameCheck::Short(header.whole_bytes());
    }
    let seal = RecordSeal::new(laxness.salt(file), header.number);
    let frame = &bytes[..header.length as usize];
    match check_records(frame, &header, seal) {
        None => FrameCheck::Bad(BadFrame::Shape),
        Some(false) if !laxness.ignore_checksum => FrameCheck::Bad(BadFrame::Checksum),
        Some(_) => FrameCheck::Valid(header),
    }
}

/// Whether all records are intact; `None` if they do not fill the frame exactly.
fn check_records(frame: &[u8], header: &FrameHeader, seal: RecordSeal) -> Option<bool> {
    let (mut intact, mut seen) = (true, 0);
    let mut walk = Records::new(frame);
    for record in &mut walk {
        let position = header.position + record.start as u64;
        intact &= RecordHeader::read(&frame[record.start..], seal, position).is_some()
            && crc32c::crc32c(record.body) == record.header.body_crc;
        seen += 1;
    }
    (walk.at_end() && seen == header.records).then_some(intact)
}

/// One record inside the bytes of a frame.
#[derive(Debug, Clone, Copy)]
pub struct RecordAt<'a> {
    pub header: RecordHeader,
    pub body: &'a [u8],
    /// The position of the record header in the frame.
    pub start: usize,
}

impl RecordAt<'_> {
    /// The position of the body in the frame.
    fn body_start(&self) -> usize {
        self.start + RECORD_HEADER_BYTES
    }

    /// The position of the body in the file.
    pub fn location(&self, frame: &FrameHeader) -> Location {
        Location {
            file: frame.file,
            position: frame.position + self.body_start() as u64,
            length: self.header.body_length,
        }
    }
}

/// Iterates over the records of a frame; ends early at the first one that is truncated.
pub struct Records<'a> {
    frame: &'a [u8],
    position: usize,
}

impl<'a> Records<'a> {
    /// `frame` begins with the frame header and ends with the last record's padding.
    pub(crate) fn new(frame: &'a [u8]) -> Records<'a> {
        Records { frame, position: FRAME_HEADER_BYTES }
    }

    fn at_end(&self) -> bool {
        self.position == self.frame.len()
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = RecordAt<'a>;

    fn next(&mut self) -> Option<RecordAt<'a>> {
        let start = self.position;
        let rest = self.frame.get(start..)?;
        let header = RecordHeader::decode(rest)?;
        let length = header.body_length as usize;
        let body = rest.get(RECORD_HEADER_BYTES..)?.get(..length)?;
        let end = start + record_bytes(length);
        if end > self.frame.len() {
            return None;
        }
        self.position = end;
        Some(RecordAt { header, body, start })
    }
}

/// The start of a pointer record's body (FORMAT.md, "Pointer"): the place of an entry's payload in
/// a segment. The first bytes of the entry follow it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pointer {
    /// Base offset of the segment, which names its file.
    pub segment: u64,
    /// The position of the payload in the segment file.
    pub position: u64,
    pub length: u32,
    pub crc: u32,
}

/// The size of a pointer without the entry's first bytes.
pub const POINTER_BYTES: usize = 24;

impl Pointer {
    pub fn encode(&self) -> [u8; POINTER_BYTES] {
        let mut bytes = [0; POINTER_BYTES];
        put_u64(&mut bytes, 0, self.segment);
        put_u64(&mut bytes, 8, self.position);
        put_u32(&mut bytes, 16, self.length);
        put_u32(&mut bytes, 20, self.crc);
        bytes
    }

    pub fn decode(body: &[u8]) -> Option<Pointer> {
        if body.len() < POINTER_BYTES {
            return None;
        }
        Some(Pointer {
            segment: u64_at(body, 0),
            position: u64_at(body, 8),
            length: u32_at(body, 16),
            crc: u32_at(body, 20),
        })
    }
}

pub(crate) fn put_u16(bytes: &mut [u8], at: usize, value: u16) {
    bytes[at..at + 2].copy_from_slice(&value.to_le_bytes());
}

pub(crate) fn put_u32(bytes: &mut [u8], at: usize, value: u32) {
    bytes[at..at + 4].copy_from_slice(&value.to_le_bytes());
}

pub(crate) fn put_u64(bytes: &mut [u8], at: usize, value: u64) {
    bytes[at..at + 8].copy_from_slice(&value.to_le_bytes());
}

// The readers below index: callers have checked the length of the slice.

pub(crate) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut value = [0; 4];
    value.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(value)
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut value = [0; 8];
    value.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(value)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn sample_header() -> FileHeader {
        FileHeader {
            identity: Identity { node: *b"0123456789abcdef", shard: rt::ShardId(3), generation: 2 },
            sequence: FileSequence(7),
            salt: 0x1122_3344_5566_7788,
            file_bytes: 1 << 16,
            base: Some(FrameNumber(41)),
            before: None,
        }
    }

    /// A frame with the given bodies, as the gatherer lays it out.
    pub(crate) fn frame(
        file: &FileHeader,
        position: u64,
        number: u64,
        bodies: &[&[u8]],
    ) -> Vec<u8> {
        let mut bytes = vec![0; FRAME_HEADER_BYTES];
        let seal = RecordSeal::new(file.salt, FrameNumber(number));
        for (nth, body) in bodies.iter().enumerate() {
            let record = RecordHeader {
                kind: RecordKind::Append,
                relocated: false,
                owner: Owner { group: GroupId(1), replica: ReplicaId(2) },
                index: Index(10 + nth as u64),
                term: Term(5),
                body_length: body.len() as u32,
                body_crc: crc32c::crc32c(body),
            };
            let start = bytes.len();
            bytes.extend_from_slice(&record.encode(seal, position + start as u64));
            bytes.extend_from_slice(body);
            bytes.resize(start + record_bytes(body.len()), 0);
        }
        let frame_header = FrameHeader {
            number: FrameNumber(number),
            durable: FrameNumber(number - 1),
            oldest_file: FileSequence(7),
            file: file.sequence,
            position,
            length: bytes.len() as u32,
            records: bodies.len() as u32,
            stop: false,
            inventory: 0,
        };
        frame_header.encode_into(&mut bytes, file.salt);
        bytes.resize(blocks(bytes.len() as u64) as usize, 0);
        bytes
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The bytes of version 2, written down once from FORMAT.md: they may never change.
    #[test]
    fn golden_bytes() {
        let block = sample_header().encode();
        assert_eq!(block.len() as u64, BLOCK_BYTES);
        assert_eq!(
            hex(&block[..80]),
            "4348524f4e57414c020000002681185030313233343536373839616263646566\
             0300010002000000070000000000000088776655443322110000010000000000\
             29000000000000000000000000000000"
        );
        let bytes = frame(&sample_header(), 4096, 42, &[b"hello"]);
        assert_eq!(
            hex(&bytes[..120]),
            "4346524da75cac992a0000000000000029000000000000000700000000000000\
             0700000000000000001000000000000078000000010000000000000000000000\
             0500000001000000010000000000000002000000000000000a00000000000000\
             05000000000000004cbb719a5ca14f2c68656c6c6f000000"
        );
    }

    #[test]
    fn headers_come_back() {
        for base in [None, Some(FrameNumber(0)), Some(FrameNumber(9))] {
            for before in [None, Some(BEFORE)] {
                let header = FileHeader { base, before, ..sample_header() };
                assert_eq!(FileHeader::decode(&header.encode()), Ok(header));
            }
        }
    }

    const BEFORE: FileBefore = FileBefore { salt: 9, file_bytes: 8192, first: FrameNumber(30) };

    #[test]
    fn a_flipped_bit_in_a_header_is_seen_and_its_copy_read() {
        let block = sample_header().encode();
        for bit in 0..FILE_HEADER_BYTES * 8 {
            let mut broken = block.clone();
            broken[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(FileHeader::decode(&broken), Ok(sample_header()), "bit {bit}");
            broken[FILE_HEADER_COPY + bit / 8] ^= 1 << (bit % 8);
            assert_eq!(FileHeader::decode(&broken), Err(HeaderError::Unreadable), "bit {bit}");
        }
        assert_eq!(FileHeader::decode(&block[..100]), Err(HeaderError::Unreadable));
    }

    #[test]
    fn the_next_file_knows_what_a_lost_header_said() {
        let lost = FileHeader { base: None, ..sample_header() };
        let FileHeader { salt, file_bytes, .. } = lost;
        let before = Some(FileBefore { salt, file_bytes, first: FrameNumber(42) });
        let next = FileHeader { sequence: lost.sequence.next(), salt: 5, before, ..lost };
        assert_eq!(next.of_file_before(), Some(lost));
        assert_eq!(lost.of_file_before(), None);
    }

    #[test]
    fn another_format_is_named() {
        let mut block = sample_header().encode();
        put_u32(&mut block, 8, 3);
        let crc = file_header_crc(&block);
        put_u32(&mut block, 12, crc);
        assert_eq!(FileHeader::decode(&block), Err(HeaderError::OtherFormat(3)));
    }

    #[test]
    fn a_flipped_bit_in_a_frame_is_seen() {
        let file = sample_header();
        let bytes = frame(&file, 8192, 42, &[b"hello", b"", &[7; 100]]);
        let check = check_frame(&file, 8192, &bytes, Laxness::default());
        let FrameCheck::Valid(header) = check else { panic!("{check:?}") };
        for bit in 0..header.length as usize * 8 {
            let mut broken = bytes.clone();
            broken[bit / 8] ^= 1 << (bit % 8);
            let check = check_frame(&file, 8192, &broken, Laxness::default());
            // Padding between records and reserved bytes of the header carry nothing; reserved
            // bytes of a record header are under the checksum all the same.
            let padding = !covered(&bytes, bit / 8);
            assert_eq!(matches!(check, FrameCheck::Valid(_)), padding, "bit {bit}: {check:?}");
        }
    }

    fn covered(frame: &[u8], byte: usize) -> bool {
        let header = FrameHeader::peek(frame).expect("a frame");
        let mut records = Records::new(&frame[..header.length as usize]);
        let in_record = records
            .any(|record| (record.start..record.body_start() + record.body.len()).contains(&byte));
        byte < FRAME_HEADER_BYTES || in_record
    }

    #[test]
    fn another_place_salt_or_file_is_not_this_frame() {
        let file = sample_header();
        let bytes = frame(&file, 4096, 42, &[b"hello"]);
        let check =
            |file: &FileHeader, position| check_frame(file, position, &bytes, Laxness::default());
        assert!(matches!(check(&file, 4096), FrameCheck::Valid(_)));
        assert_eq!(check(&file, 8192), FrameCheck::Bad(BadFrame::Stale));
        let resalted = FileHeader { salt: file.salt + 1, ..file };
        assert_eq!(check(&resalted, 4096), FrameCheck::Bad(BadFrame::Checksum));
        let recycled = FileHeader { sequence: FileSequence(8), ..file };
        assert_eq!(check(&recycled, 4096), FrameCheck::Bad(BadFrame::Stale));
        let small = FileHeader { file_bytes: 4096 + 100, ..file };
        assert_eq!(check(&small, 4096), FrameCheck::Bad(BadFrame::Shape));
    }

    #[test]
    fn a_short_read_asks_for_more_and_never_panics() {
        let file = sample_header();
        let bytes = frame(&file, 4096, 42, &[&[1; 9000], b"x"]);
        for length in 0..bytes.len() {
            let check = check_frame(&file, 4096, &bytes[..length], Laxness::default());
            let whole = 64 + 48 + 9000 + 48 + 8;
            match check {
                FrameCheck::Short(need) if length < 4096 => assert_eq!(need, 4096),
                FrameCheck::Short(need) => assert_eq!(need, whole),
                FrameCheck::Valid(_) => assert!(length as u64 >= whole),
                FrameCheck::Bad(bad) => panic!("{bad}"),
            }
        }
    }

    #[test]
    fn random_bytes_are_no_frame() {
        proptest::proptest!(|(seed in proptest::collection::vec(0u8.., 4096..4097))| {
            let mut bytes = seed;
            bytes[0..4].copy_from_slice(FRAME_MAGIC);
            put_u64(&mut bytes, 32, 7);
            put_u64(&mut bytes, 40, 4096);
            put_u32(&mut bytes, 48, 4000);
            put_u32(&mut bytes, 60, 0);
            let check = check_frame(&sample_header(), 4096, &bytes, Laxness::default());
            assert!(matches!(check, FrameCheck::Bad(_)));
        });
    }

    #[test]
    fn pointers_come_back() {
        let pointer = Pointer { segment: 1, position: 2, length: 3, crc: 4 };
        assert_eq!(Pointer::decode(&pointer.encode()), Some(pointer));
        assert_eq!(Pointer::decode(&pointer.encode()[..23]), None);
        assert_eq!(hex(&pointer.encode()), "010000000000000002000000000000000300000004000000");
    }
}
