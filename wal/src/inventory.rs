//! Inventories: each frame lists the records of earlier frames, so that recovery knows which
//! replicas a corrupt frame concerns.
//!
//! Each frame ends with an inventory: 8 bytes (group, kind, index) for each record of the previous
//! frame, then the same for earlier frames, as far as its last block has space. So a corrupt frame
//! affects only replicas that had a live record in it. See FORMAT.md, "Inventory". If an inventory
//! is missing, recovery fences more replicas than necessary. Pure; there is one history per shard.

use std::collections::VecDeque;

use rt::Buf;

use crate::format::{
    blocks, put_u32, u32_at, FrameHeader, RecordHeader, RecordKind, BLOCK_BYTES, FRAME_HEADER_BYTES,
};
use crate::types::{FrameNumber, Index, Owner, Term, LOG_ITSELF};

/// The size of an item in an inventory.
pub(crate) const INVENTORY_ITEM_BYTES: usize = 8;
/// Checksum and number of frames.
const HEAD_BYTES: usize = 8;
/// The header before the items of each frame.
const FRAME_BYTES: usize = 8;
/// An inventory without items.
pub(crate) const INVENTORY_EMPTY_BYTES: u64 = (HEAD_BYTES + FRAME_BYTES) as u64;

const RELOCATED: u8 = 0x80;
const OF_LOG: u8 = 0x40;
const INDEX_BITS: u32 = 24;

/// A record of an earlier frame, as described by an inventory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Item {
    /// The lower half of the group's number.
    group: u32,
    pub kind: RecordKind,
    pub relocated: bool,
    /// It belongs to the log itself, and to no replica.
    pub of_log: bool,
    /// The lower 24 bits of the index.
    index: u32,
}

impl Item {
    pub(crate) fn of(header: &RecordHeader) -> Item {
        Item {
            group: header.owner.group.0 as u32,
            kind: header.kind,
            relocated: header.relocated,
            of_log: header.owner == LOG_ITSELF,
            index: header.index.0 as u32 & ((1 << INDEX_BITS) - 1),
        }
    }

    fn encode(&self) -> [u8; INVENTORY_ITEM_BYTES] {
        let mut bytes = [0; INVENTORY_ITEM_BYTES];
        let relocated = if self.relocated { RELOCATED } else { 0 };
        let of_log = if self.of_log { OF_LOG } else { 0 };
        put_u32(&mut bytes, 0, self.group);
        put_u32(&mut bytes, 4, self.index << 8);
        bytes[4] = self.kind as u8 | relocated | of_log;
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Item> {
        Some(Item {
            group: u32_at(bytes, 0),
            kind: RecordKind::from_code(bytes[4] & !(RELOCATED | OF_LOG))?,
            relocated: bytes[4] & RELOCATED != 0,
            of_log: bytes[4] & OF_LOG != 0,
            index: u32_at(bytes, 4) >> 8,
        })
    }

    /// Whether it is of this group.
    pub(crate) fn is_of(&self, group: crate::GroupId) -> bool {
        self.group == group.0 as u32
    }

    /// The header, as far as it is known; the index is the possible one that is nearest to `near`.
    pub(crate) fn header(&self, owner: Owner, near: Index) -> RecordHeader {
        RecordHeader {
            kind: self.kind,
            relocated: self.relocated,
            owner,
            index: self.index(near),
            // With a lower term, a checkpoint would treat the entries as those of another log.
            term: Term(u64::MAX),
            body_length: 0,
            body_crc: 0,
        }
    }

    /// The complete index: the one with these lower bits that is nearest to `near`.
    fn index(&self, near: Index) -> Index {
        let step = 1_u64 << INDEX_BITS;
        let same = near.0 / step * step + u64::from(self.index);
        let candidates = [same.saturating_sub(step), same, same + step];
        let nearest = candidates.into_iter().filter(|index| index % step == same % step);
        Index(nearest.min_by_key(|index| index.abs_diff(near.0)).unwrap_or(same))
    }
}

/// The records of one frame, as items.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contents(Vec<u8>);

impl Contents {
    pub(crate) fn push(&mut self, header: &RecordHeader) {
        if self.0.is_empty() {
            // This saves most frames several reallocations.
            self.0.reserve(32 * INVENTORY_ITEM_BYTES);
        }
        self.0.extend_from_slice(&Item::of(header).encode());
    }

    /// The size of an inventory of this frame alone.
    pub(crate) fn inventory_bytes(&self) -> u64 {
        (HEAD_BYTES + FRAME_BYTES + self.0.len()) as u64
    }
}

/// The last frames, newest first: the previous one, and as many others as fit into a block.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The frames as an inventory lists them, so that one copy appends all that fit.
    encoded: Vec<u8>,
    /// The bytes of all frames that were ever added.
    total: u64,
    /// For each frame in `encoded`, what `total` was before it. It ends at the difference.
    totals_before: VecDeque<u64>,
}

impl History {
    /// The next frame has these records.
    pub(crate) fn add(&mut self, contents: Contents) {
        let (frames, older) = self.newest_within(BLOCK_BYTES as usize);
        let newest = FRAME_BYTES + contents.0.len();
        self.totals_before.truncate(frames);
        self.totals_before.push_front(self.total);
        self.total += newest as u64;
        self.encoded.resize(newest + older, 0);
        self.encoded.copy_within(..older, newest);
        self.encoded[..FRAME_BYTES].fill(0);
        put_u32(&mut self.encoded, 0, (contents.0.len() / INVENTORY_ITEM_BYTES) as u32);
        self.encoded[FRAME_BYTES..newest].copy_from_slice(&contents.0);
    }

    /// Appends the inventory to a frame, without its checksum: first the previous frame, for which
    /// space is reserved, then others that fit into the last block.
    pub(crate) fn append_to(&self, frame: &mut Buf, set_aside: u64) {
        let start = frame.len();
        let space = blocks(start as u64 + set_aside) as usize - start;
        let (taken, bytes) = self.newest_within(space.saturating_sub(HEAD_BYTES));
        if taken == 0 {
            return;
        }
        let mut head = [0; HEAD_BYTES];
        put_u32(&mut head, 4, taken as u32);
        frame.extend_from_slice(&head);
        frame.extend_from_slice(&self.encoded[..bytes]);
    }

    /// How many of the newest frames fit into `space` bytes, and their length.
    fn newest_within(&self, space: usize) -> (usize, usize) {
        let end = |before: &u64| (self.total - before) as usize;
        let frames = self.totals_before.partition_point(|before| end(before) <= space);
        (frames, frames.checked_sub(1).map_or(0, |last| end(&self.totals_before[last])))
    }
}

/// Writes the checksum of the inventory, which covers the frame's header too.
pub(crate) fn seal(frame: &mut [u8], length: usize) {
    if frame.len() > length {
        let crc = checksum(frame, length);
        put_u32(frame, length, crc);
    }
}

fn checksum(frame: &[u8], length: usize) -> u32 {
    let crc = rt::crc32c_append(0, &frame[..FRAME_HEADER_BYTES]);
    rt::crc32c_append(crc, &frame[length + 4..])
}

/// Reads the inventory of `frame`: the records of earlier frames, the previous one first. Nothing
/// if it is corrupt.
pub(crate) fn read(header: &FrameHeader, frame: &[u8]) -> Vec<(FrameNumber, Vec<Item>)> {
    let (start, end) = (header.length as usize, header.whole_bytes() as usize);
    let Some(frame) = frame.get(..end).filter(|_| end - start >= HEAD_BYTES) else {
        return Vec::new();
    };
    if u32_at(frame, start) != checksum(frame, start) {
        return Vec::new();
    }
    let (frames, mut rest) = (u32_at(frame, start + 4), &frame[start + HEAD_BYTES..]);
    let (mut known, mut number) = (Vec::new(), header.number);
    for _ in 0..frames {
        let Some((head, after)) = rest.split_at_checked(FRAME_BYTES) else { break };
        let bytes = u32_at(head, 0) as usize * INVENTORY_ITEM_BYTES;
        let Some((items, after)) = after.split_at_checked(bytes) else { break };
        let items: Option<Vec<Item>> =
            items.chunks(INVENTORY_ITEM_BYTES).map(Item::decode).collect();
        let Some(items) = items else { break };
        number = number.previous();
        known.push((number, items));
        rest = after;
    }
    known
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{GroupId, ReplicaId};

    fn header(group: u64, index: u64) -> RecordHeader {
        RecordHeader {
            kind: RecordKind::Append,
            relocated: index % 2 == 1,
            owner: Owner { group: GroupId(group), replica: ReplicaId(group) },
            index: Index(index),
            term: Term(5),
            body_length: 0,
            body_crc: 0,
        }
    }

    fn contents(records: &[(u64, u64)]) -> Contents {
        let mut contents = Contents::default();
        records.iter().for_each(|(group, index)| contents.push(&header(*group, *index)));
        contents
    }

    #[test]
    fn an_index_is_found_again_near_another_one() {
        let far = (7 << INDEX_BITS) + 3;
        for index in [0, 5, 1 << 23, (1 << 24) - 1, 1 << 24, far, far - 4, far + 9_000_000] {
            let item = Item::of(&header(1, index));
            for near in [index.saturating_sub(2_000_000), index, index + 2_000_000] {
                assert_eq!(item.index(Index(near)), Index(index), "near {near}");
            }
            assert_eq!(Item::decode(&item.encode()), Some(item));
        }
    }

    /// The bytes of version 2, written down once from FORMAT.md: they may never change.
    #[test]
    fn golden_bytes() {
        let bytes = Item::of(&RecordHeader { relocated: true, ..header(0x0102_0304, 0x0a_0b0c) });
        assert_eq!(bytes.encode(), [4, 3, 2, 1, 0x81, 0x0c, 0x0b, 0x0a]);
        let fence = RecordHeader { kind: RecordKind::Fence, owner: LOG_ITSELF, ..header(0, 0) };
        assert_eq!(Item::of(&fence).encode(), [0, 0, 0, 0, 0x49, 0, 0, 0]);
    }

    /// Inventories as frames carry them: the frame before always, older ones while there is space.
    #[test]
    fn a_frame_knows_the_one_before_it_and_what_else_there_is_space_for() {
        rt::sim::run(1, |shard| async move {
            let mut history = History::default();
            for number in 0..200 {
                history.add(contents(&[(number, number)]));
            }
            let many: Vec<_> = (0..2_000).map(|group| (group, 9)).collect();
            for last in [contents(&[(7, 8), (9, 10)]), contents(&many)] {
                let set_aside = last.inventory_bytes();
                history.add(last);
                let mut frame = shard.buffer(64 << 10);
                frame.resize_zeroed(FRAME_HEADER_BYTES);
                history.append_to(&mut frame, set_aside);
                let header = FrameHeader {
                    number: FrameNumber(1_000),
                    durable: FrameNumber(999),
                    oldest_file: crate::FileSequence(1),
                    file: crate::FileSequence(1),
                    position: 4096,
                    length: FRAME_HEADER_BYTES as u32,
                    records: 0,
                    stop: false,
                    inventory: (frame.len() - FRAME_HEADER_BYTES) as u32,
                };
                assert!(header.whole_bytes() <= blocks(64 + set_aside), "no block is added");
                header.encode_into(&mut frame, 1);
                seal(&mut frame, FRAME_HEADER_BYTES);
                let known = read(&header, &frame);
                assert_eq!(known[0].0, FrameNumber(999));
                assert!(known.len() > 1, "the block has room for more");
                assert!(known.windows(2).all(|pair| pair[0].0 == pair[1].0.next()));
                for bit in [8 * 64, 8 * 70, 8 * 90, 8 * 10] {
                    let mut broken = frame.to_vec();
                    broken[bit / 8] ^= 1;
                    assert!(read(&header, &broken).is_empty());
                }
            }
        });
    }
}
