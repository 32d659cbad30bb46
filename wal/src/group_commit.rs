//! Group commit: collects records into frames, and plans the place of each frame.
//!
//! The place of a record is known when it is appended, so each frame gets its place when it is
//! begun: one after the other in a file, then in the next file. Body bytes are copied here;
//! only short frames are copied again. The buffer of a frame never grows (`buffers`): a full frame is closed, and the next
//! one is begun. Each frame reserves space for the inventory of the previous one (`inventory`).
//! Without I/O; one per shard.

use std::collections::VecDeque;

use rt::{Buf, Shard};

use crate::buffers::FrameBuffers;
use crate::format::{
    blocks, record_bytes, FileBefore, FrameHeader, RecordHeader, RecordSeal, BLOCK_BYTES,
    FRAME_HEADER_BYTES, RECORD_HEADER_BYTES,
};
use crate::inventory::{self, Contents, History};
use crate::record::{Parts, PayloadDurable};
use crate::types::{FileSequence, FrameNumber, Location};

/// A frame to which records are added.
pub(crate) struct Frame {
    pub number: FrameNumber,
    pub file: FileSequence,
    pub position: u64,
    pub stop: bool,
    pub records: u32,
    /// The salt of its file.
    pub salt: u64,
    seal: RecordSeal,
    /// The header and the records; the inventory follows.
    length: usize,
    contents: Contents,
    /// Reserved for the inventory of the previous frame.
    inventory_bytes: u64,
    /// The space for this frame in its file; the buffer has at least this capacity.
    limit_bytes: u64,
    /// The payloads to which its pointers refer. The frame is written when all of them are durable.
    pub payloads: Vec<PayloadDurable>,
    buf: Buf,
}

/// The place of a record.
pub(crate) struct Pushed {
    pub header: RecordHeader,
    pub frame: FrameNumber,
    /// Of the body in the frame.
    pub offset: u32,
    pub location: Location,
}

/// The frames that the writer has not taken yet, oldest first. Records are added to the last one.
pub(crate) struct GroupCommit {
    frames: VecDeque<Frame>,
    /// The place of the next frame.
    file: FileSequence,
    position: u64,
    file_bytes: u64,
    next_number: FrameNumber,
    next_file_bytes: u64,
    frame_max_bytes: u64,
    /// The next frame that is begun must have this much space.
    expected_bytes: u64,
    pub buffers: FrameBuffers,
    salts: Salts,
    /// The records of the frames that the writer has taken, for inventories.
    history: History,
    /// The size of the last frame's inventory.
    last_inventory_bytes: u64,
    /// The last files with frames, written or planned, and the first frame of each.
    begun: VecDeque<(FileSequence, FrameNumber)>,
}

/// The number of files in [`GroupCommit::begun`]; no more files are planned before they are prepared.
const BEGUN_FILES: usize = 16;

/// The plan when a log is opened.
pub(crate) struct Start {
    pub file: FileSequence,
    pub file_bytes: u64,
    pub next_number: FrameNumber,
    pub next_file_bytes: u64,
    pub frame_max_bytes: u64,
    pub salts: Salts,
}

/// The salts of the files that are begun until the log is opened again. They are random, so that a
/// frame from a file's previous use is never valid, and known before the file exists.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Salts {
    pub random: u64,
    /// A mutation: checksums do not depend on the file.
    pub accept_stale: bool,
}

impl Salts {
    pub(crate) fn of(self, file: FileSequence) -> u64 {
        match self.accept_stale {
            true => 0,
            // Neighbours differ in many bits.
            false => self.random ^ file.0.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        }
    }
}

impl GroupCommit {
    pub(crate) fn new(start: Start) -> GroupCommit {
        GroupCommit {
            frames: VecDeque::new(),
            file: start.file,
            position: BLOCK_BYTES,
            file_bytes: start.file_bytes,
            next_number: start.next_number,
            next_file_bytes: start.next_file_bytes,
            frame_max_bytes: start.frame_max_bytes,
            expected_bytes: 0,
            buffers: FrameBuffers::new(start.frame_max_bytes as usize),
            salts: start.salts,
            history: History::default(),
            last_inventory_bytes: 0,
            begun: VecDeque::from([(start.file, start.next_number)]),
        }
    }

    pub(crate) fn salt_of(&self, file: FileSequence) -> u64 {
        self.salts.of(file)
    }

    /// The copy of the previous file's header, if that file was begun since the log was opened.
    pub(crate) fn file_before(&self, file: FileSequence, file_bytes: u64) -> Option<FileBefore> {
        let before = file.previous();
        let (_, first) = self.begun.iter().find(|(begun, _)| *begun == before)?;
        Some(FileBefore { salt: self.salt_of(before), file_bytes, first: *first })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// The last frame that has a record in it.
    pub(crate) fn newest(&self) -> FrameNumber {
        self.next_number.previous()
    }

    /// The next frame that the writer will take.
    pub(crate) fn next_written(&self) -> FrameNumber {
        self.frames.front().map_or(self.next_number, |frame| frame.number)
    }

    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.frames.iter().map(|frame| frame.buf.len() as u64).sum()
    }

    /// The file of the last planned frame.
    pub(crate) fn file(&self) -> FileSequence {
        self.file
    }

    /// Whether a record with a body of this size would begin a new file.
    pub(crate) fn switches_file(&self, body_length: usize) -> bool {
        let bytes = record_bytes(body_length) as u64;
        if self.frames.back().is_some_and(|frame| self.fits(frame, bytes)) {
            return false;
        }
        let start = self.end_of_plan();
        start + blocks(FRAME_HEADER_BYTES as u64 + bytes) > self.file_bytes
    }

    /// Whether a frame without records would begin a new file.
    pub(crate) fn empty_switches_file(&self) -> bool {
        self.end_of_plan() + BLOCK_BYTES > self.file_bytes
    }

    /// The bytes that are left in the current file.
    pub(crate) fn space_in_file(&self) -> u64 {
        self.file_bytes - self.end_of_plan()
    }

    /// How far the filling of the next file is behind, if `left` of its `bytes` are missing. It should keep step with the
    /// current file, and end when an eighth of that is free, because it also needs its header and its name.
    pub(crate) fn fill_lag(&self, left: u64, bytes: u64) -> u64 {
        let margin = self.file_bytes / 8;
        left.saturating_sub(
            self.space_in_file().saturating_sub(margin) * bytes / (self.file_bytes - margin),
        )
    }

    /// Announces records of this total size: the next frame must have space for all of them.
    pub(crate) fn expect(&mut self, record_bytes: u64) {
        self.expected_bytes =
            blocks(FRAME_HEADER_BYTES as u64 + record_bytes).min(self.frame_max_bytes);
    }

    /// Copies a record into the current frame, or begins a new one for it.
    pub(crate) fn push(&mut self, shard: &Shard, parts: &Parts<'_>) -> Pushed {
        let bytes = record_bytes(parts.body_length()) as u64;
        if !self.frames.back().is_some_and(|frame| self.fits(frame, bytes)) {
            self.begin(shard, bytes);
        }
        let frame = self.frames.back_mut().expect("a frame was begun above");
        frame.push(parts)
    }

    /// The frame of the last record must wait for this payload.
    pub(crate) fn await_payload(&mut self, payload: PayloadDurable) {
        let frame = self.frames.back_mut().expect("a record was pushed just now");
        frame.payloads.push(payload);
    }

    /// Begins a frame without records, to confirm earlier ones or to release a file. Only if no
    /// records wait.
    pub(crate) fn push_empty(&mut self, shard: &Shard, stop: bool) {
        assert!(self.frames.is_empty(), "an empty frame is written only if no records wait");
        self.begin(shard, 0);
        let frame = self.frames.back_mut().expect("a frame was begun above");
        frame.stop = stop;
    }

    /// The next frame to write; it takes no further records.
    pub(crate) fn take(&mut self, shard: &Shard) -> Option<Frame> {
        let end = self.end_of_plan();
        let mut frame = self.frames.pop_front()?;
        let contents = std::mem::take(&mut frame.contents);
        if self.frames.is_empty() {
            self.position = end;
            self.last_inventory_bytes = contents.inventory_bytes();
        }
        frame.length = frame.buf.len();
        self.history.append_to(&mut frame.buf, frame.inventory_bytes);
        self.history.add(contents);
        self.buffers.trim(shard, &mut frame.buf);
        Some(frame)
    }

    fn fits(&self, frame: &Frame, record_bytes: u64) -> bool {
        !frame.stop && frame.planned_bytes() + record_bytes <= frame.limit_bytes
    }

    /// The place of the frame after the current one.
    fn end_of_plan(&self) -> u64 {
        match self.frames.back() {
            Some(frame) => frame.position + blocks(frame.planned_bytes()),
            None => self.position,
        }
    }

    fn begin(&mut self, shard: &Shard, record_bytes: u64) {
        self.position = self.end_of_plan();
        let before = self.frames.back().map(|frame| frame.contents.inventory_bytes());
        let needed = FRAME_HEADER_BYTES as u64 + record_bytes;
        if self.position + blocks(needed) > self.file_bytes {
            self.file = self.file.next();
            self.position = BLOCK_BYTES;
            self.file_bytes = self.next_file_bytes;
            self.begun.push_back((self.file, self.next_number));
            if self.begun.len() > BEGUN_FILES {
                self.begun.pop_front();
            }
        }
        let space = self.file_bytes - self.position;
        assert!(blocks(needed) <= space, "the size of records is checked before they are pushed");
        // A record that fills its file leaves no space for it.
        let inventory_bytes = before.unwrap_or(self.last_inventory_bytes);
        let inventory_bytes = if needed + inventory_bytes <= space { inventory_bytes } else { 0 };
        let needed = needed + inventory_bytes;
        let least = blocks(needed).max(std::mem::take(&mut self.expected_bytes)).min(space);
        let mut buf = self.buffers.take(shard, least as usize);
        let limit_bytes = (buf.capacity() as u64).min(self.frame_max_bytes.max(least)).min(space);
        buf.resize_zeroed(FRAME_HEADER_BYTES);
        let salt = self.salt_of(self.file);
        self.frames.push_back(Frame {
            number: self.next_number,
            file: self.file,
            position: self.position,
            stop: false,
            records: 0,
            salt,
            seal: RecordSeal::new(salt, self.next_number),
            length: FRAME_HEADER_BYTES,
            contents: Contents::default(),
            inventory_bytes,
            limit_bytes,
            payloads: Vec::new(),
            buf,
        });
        self.next_number = self.next_number.next();
    }
}

impl Frame {
    /// The length of the header and the records, once the writer has taken the frame.
    pub(crate) fn records_end(&self) -> usize {
        self.length
    }

    /// Without the padding to the block.
    fn planned_bytes(&self) -> u64 {
        self.buf.len() as u64 + self.inventory_bytes
    }

    fn push(&mut self, parts: &Parts<'_>) -> Pushed {
        let start = self.buf.len();
        let body_length = parts.body_length();
        self.buf.resize_zeroed(start + RECORD_HEADER_BYTES);
        let head = parts.head.bytes();
        self.buf.extend_from_slice(head);
        for slice in parts.slices {
            self.buf.extend_from_slice(slice);
        }
        let body_crc = parts.tail.checksum(&self.buf[start + RECORD_HEADER_BYTES..]);
        self.buf.resize_zeroed(start + record_bytes(body_length));
        let header = RecordHeader {
            kind: parts.kind,
            relocated: parts.relocated,
            owner: parts.owner,
            index: parts.index,
            term: parts.term,
            body_length: body_length as u32,
            body_crc,
        };
        let encoded = header.encode(self.seal, self.position + start as u64);
        self.buf[start..start + RECORD_HEADER_BYTES].copy_from_slice(&encoded);
        self.contents.push(&header);
        self.records += 1;
        assert!(self.buf.len() as u64 <= self.limit_bytes, "a frame never outgrows its place");
        let offset = start + RECORD_HEADER_BYTES;
        let position = self.position + offset as u64;
        let location = Location { file: self.file, position, length: body_length as u32 };
        Pushed { header, frame: self.number, offset: offset as u32, location }
    }

    /// The finished frame, padded to whole blocks.
    pub(crate) fn seal(mut self, durable: FrameNumber, oldest_file: FileSequence) -> Buf {
        assert!(durable < self.number, "a frame cannot confirm itself");
        let (length, whole) = (self.length, self.buf.len());
        let header = FrameHeader {
            number: self.number,
            durable,
            oldest_file,
            file: self.file,
            position: self.position,
            length: length as u32,
            records: self.records,
            stop: self.stop,
            inventory: (whole - length) as u32,
        };
        header.encode_into(&mut self.buf, self.salt);
        inventory::seal(&mut self.buf, length);
        self.buf.resize_zeroed(blocks(whole as u64) as usize);
        self.buf
    }
}
