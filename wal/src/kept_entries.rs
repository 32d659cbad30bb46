//! Finds a replica's entries in a kept file, without the log that has written it.
//!
//! The frames name the owner of each record, so what segments know about their holes can be rebuilt
//! from here. Corrupt frames give what can be salvaged, and a lost file header follows from the
//! first intact frame. Reads only, on any shard.

use std::io;

use bytes::Bytes;

use crate::format::{
    blocks, frame_crc, u32_at, FileHeader, FrameHeader, Laxness, RecordHeader, RecordKind,
    RecordSeal, BLOCK_BYTES, FRAME_HEADER_BYTES,
};
use crate::salvage::{Salvage, Salvaged};
use crate::types::{Identity, Owner, ReplicaId};

const READ_BYTES: u64 = 1 << 20;
/// The descriptor of an entry and the header of a batch fit into this.
const PREFIX_BYTES: usize = 128;

/// The entries whose payload is in the file, in the order in which they were written.
#[derive(Debug, Default)]
pub struct KeptEntries {
    pub entries: Vec<KeptEntry>,
    /// Whether a frame is corrupt or torn. Otherwise a later entry has always replaced an earlier one.
    pub has_corruption: bool,
}

/// The body of a record whose header is intact. The body itself may be corrupt.
#[derive(Debug)]
pub struct KeptEntry {
    pub owner: Owner,
    pub position: u64,
    pub length: u32,
    pub crc: u32,
    pub prefix: Bytes,
}

impl KeptEntries {
    /// Finds those of one replica, or of all.
    ///
    /// `read` returns bytes of the file by position and length, and fewer only at its end.
    pub async fn find(
        read: impl AsyncFn(u64, usize) -> io::Result<Bytes>,
        replica: Option<ReplicaId>,
    ) -> io::Result<KeptEntries> {
        let mut found = KeptEntries::default();
        let Some(file) = header(&read).await? else { return Ok(found) };
        // The end and the number of the last frame that was examined.
        let mut done = BLOCK_BYTES;
        let mut last = None;
        for start in (0..file.file_bytes).step_by(READ_BYTES as usize) {
            let bytes = read(start, READ_BYTES as usize).await?;
            if bytes.is_empty() {
                break;
            }
            let positions = (start..).step_by(BLOCK_BYTES as usize);
            let frames =
                positions.zip(bytes.chunks(BLOCK_BYTES as usize)).filter_map(|(at, block)| {
                    FrameHeader::read(&file, at, block, Laxness::default())
                        .ok()
                        .filter(|_| at >= done)
                });
            let frames = Vec::from_iter(frames);
            let Some(newest) = frames.last() else { continue };
            // Frames before the first intact header take at least a block each.
            let lost_max = (frames[0].position - done) / BLOCK_BYTES;
            let first = last.map_or(frames[0].number.0.saturating_sub(lost_max), |last| last + 1);
            let end = newest.position + blocks(newest.whole_bytes());
            let bytes = read(done, (end - done) as usize).await?;
            let numbers = first..=newest.number.0;
            let mut salvaged = Salvaged::default();
            Salvage::new(&file, Laxness::default(), (done, &bytes), numbers.clone(), &mut salvaged)
                .run();
            found.has_corruption |= salvaged.whole.len() < numbers.count();
            found.add(&salvaged, (done, &bytes), replica);
            done = end;
            last = Some(newest.number.0);
        }
        Ok(found)
    }

    fn add(
        &mut self,
        salvaged: &Salvaged,
        (start, bytes): (u64, &Bytes),
        replica: Option<ReplicaId>,
    ) {
        for record in &salvaged.records {
            self.has_corruption |= record.body.is_none();
            let header = &record.header;
            let is_entry = matches!(header.kind, RecordKind::Append | RecordKind::Relocated);
            if is_entry && replica.is_none_or(|replica| replica == header.owner.replica) {
                let body = &bytes[(record.location.position - start) as usize..];
                self.entries.push(KeptEntry {
                    owner: header.owner,
                    position: record.location.position,
                    length: header.body_length,
                    crc: header.body_crc,
                    // A slice would keep all frames in memory.
                    prefix: Bytes::copy_from_slice(&body[..body.len().min(PREFIX_BYTES)]),
                });
            }
        }
    }
}

/// The file's header, or else what its first intact frame says. Stale frames from the file's
/// previous use come only after all of its own.
async fn header(
    read: &impl AsyncFn(u64, usize) -> io::Result<Bytes>,
) -> io::Result<Option<FileHeader>> {
    let mut header = FileHeader::decode(&read(0, BLOCK_BYTES as usize).await?).ok();
    let mut start = BLOCK_BYTES;
    while header.is_none() {
        let bytes = read(start, READ_BYTES as usize).await?;
        if bytes.is_empty() {
            break;
        }
        let positions = (start..).step_by(BLOCK_BYTES as usize);
        let mut blocks = positions.zip(bytes.chunks(BLOCK_BYTES as usize));
        header = blocks.find_map(|(at, block)| header_of_frame(at, block));
        start += READ_BYTES;
    }
    Ok(header)
}

/// The header of a file, as far as it follows from the intact frame with which `block` begins.
/// The file's size is unknown, and so is its identity.
fn header_of_frame(position: u64, block: &[u8]) -> Option<FileHeader> {
    let frame = FrameHeader::peek(block).filter(|frame| frame.position == position)?;
    // Any header has a salt that fits, so a second checksum must confirm it.
    let salt = fitting_salt(block);
    let (record, seal) = (&block[FRAME_HEADER_BYTES..], RecordSeal::new(salt, frame.number));
    RecordHeader::read(record, seal, position + FRAME_HEADER_BYTES as u64)?;
    Some(FileHeader {
        identity: Identity { node: [0; 16], shard: rt::ShardId(0), generation: 0 },
        sequence: frame.file,
        salt,
        file_bytes: u32::MAX.into(),
        base: None,
        before: None,
    })
}

/// A salt with which a frame header has the checksum that it states. Every checksum of a file begins
/// with the salt, so this one gives the same results as the true one.
fn fitting_salt(header: &[u8]) -> u64 {
    const CRC32C_POLYNOMIAL: u32 = 0x82f6_3b78;
    // A CRC is linear: a salt of 32 bits changes it by that salt, shifted through the register once
    // for each bit of the message. The shifts are undone here.
    let message_bytes = size_of::<u64>() + FRAME_HEADER_BYTES - size_of::<u32>();
    let unshift = |register: u32, _| match register >> 31 {
        1 => ((register ^ CRC32C_POLYNOMIAL) << 1) | 1,
        _ => register << 1,
    };
    (0..8 * message_bytes).fold(u32_at(header, 4) ^ frame_crc(header, 0), unshift).into()
}
