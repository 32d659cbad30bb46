//! Salvages records from corrupt frames.
//!
//! Each frame header and record header has its own checksum, so an intact record header identifies
//! its owner and the place of the next header. After a corrupt header, every possible position is
//! tried. A frame is complete if its header is intact and the salvaged records fill it; otherwise a
//! later inventory shows what is missing. Pure.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::format::{
    blocks, record_bytes, FileHeader, FrameHeader, Laxness, RecordHeader, RecordSeal, BLOCK_BYTES,
    FRAME_HEADER_BYTES, RECORD_ALIGN_BYTES, RECORD_HEADER_BYTES,
};
use crate::types::{FrameNumber, Location};

/// If the header of a frame is corrupt, this many frame numbers are tried.
const NUMBERS_MAX: u64 = 64;

/// A record of a corrupt frame.
#[derive(Debug, Clone)]
pub(crate) struct SalvagedRecord {
    pub frame: FrameNumber,
    pub header: RecordHeader,
    pub location: Location,
    /// The body; `None` if it is corrupt.
    pub body: Option<Bytes>,
}

/// The salvaged records, in the order of the log.
#[derive(Debug, Default)]
pub(crate) struct Salvaged {
    pub records: Vec<SalvagedRecord>,
    /// Frames whose record headers were all found.
    pub whole: BTreeSet<FrameNumber>,
}

/// A part of a file that contains lost frames.
pub(crate) struct Salvage<'a> {
    file: &'a FileHeader,
    laxness: Laxness,
    /// The position of the first byte, which is the start of a block.
    start: u64,
    bytes: &'a Bytes,
    numbers: RangeInclusive<u64>,
    salvaged: &'a mut Salvaged,
}

impl<'a> Salvage<'a> {
    /// `numbers` are those of the lost frames.
    pub(crate) fn new(
        file: &'a FileHeader,
        laxness: Laxness,
        (start, bytes): (u64, &'a Bytes),
        numbers: RangeInclusive<u64>,
        salvaged: &'a mut Salvaged,
    ) -> Salvage<'a> {
        Salvage { file, laxness, start, bytes, numbers, salvaged }
    }

    pub(crate) fn run(&mut self) {
        let mut at = 0;
        while at < self.bytes.len() {
            at = match self.frame_header(at) {
                Some(header) => {
                    self.read_frame(&header, at);
                    at + blocks(header.whole_bytes()) as usize
                }
                None => self.read_loose(at),
            };
        }
    }

    fn frame_header(&self, at: usize) -> Option<FrameHeader> {
        let position = self.start + at as u64;
        let header = FrameHeader::read(self.file, position, self.bytes.get(at..)?, self.laxness);
        header.ok().filter(|header| self.numbers.contains(&header.number.0))
    }

    /// The records of a frame whose header is intact.
    fn read_frame(&mut self, frame: &FrameHeader, start: usize) {
        let end = self.bytes.len().min(start + frame.length as usize);
        let (mut at, mut records, mut gap) = (start + FRAME_HEADER_BYTES, 0, false);
        while at < end {
            match self.take(at, frame.number) {
                Some(next) => (at, records) = (next, records + 1),
                None => (at, gap) = (at + RECORD_ALIGN_BYTES, true),
            }
        }
        if !gap && records == frame.records {
            self.salvaged.whole.insert(frame.number);
        }
    }

    /// Searches records from `start` up to the next frame header, and returns the position of that
    /// header.
    fn read_loose(&mut self, start: usize) -> usize {
        let mut at = start;
        while at < self.bytes.len() {
            let begins_block = at > start && at.is_multiple_of(BLOCK_BYTES as usize);
            if begins_block && self.frame_header(at).is_some() {
                break;
            }
            let found = self.numbers_here().find_map(|number| self.take(at, FrameNumber(number)));
            at = found.unwrap_or(at + RECORD_ALIGN_BYTES);
        }
        at
    }

    /// The possible numbers of a frame after the last salvaged record.
    fn numbers_here(&self) -> impl Iterator<Item = u64> + use<> {
        let last = self.salvaged.records.last().map_or(0, |found| found.frame.0);
        let (first, end) = (last.max(*self.numbers.start()), *self.numbers.end());
        first..=end.min(first + NUMBERS_MAX)
    }

    /// Salvages the record at this position, if there is one of this frame. Returns the position of
    /// the next one.
    fn take(&mut self, at: usize, frame: FrameNumber) -> Option<usize> {
        let bytes = self.bytes.get(at..at + RECORD_HEADER_BYTES)?;
        // Most positions do not contain a header, which these bytes show without a checksum.
        if bytes[4] == 0 || bytes[5] > 1 || bytes[6..8] != [0, 0] {
            return None;
        }
        let seal = RecordSeal::new(self.laxness.salt(self.file), frame);
        let header = RecordHeader::read(bytes, seal, self.start + at as u64)?;
        let (body, length) = (at + RECORD_HEADER_BYTES, header.body_length as usize);
        let body_bytes = (body + length <= self.bytes.len()).then(|| {
            let bytes = self.bytes.slice(body..body + length);
            (crc32c::crc32c(&bytes) == header.body_crc).then_some(bytes)
        });
        let position = self.start + body as u64;
        let location = Location { file: self.file.sequence, position, length: header.body_length };
        self.salvaged.records.push(SalvagedRecord {
            frame,
            header,
            location,
            body: body_bytes.flatten(),
        });
        Some(at + record_bytes(length))
    }
}
