//! Puts batches together to remote segments and packs. No I/O; on the shard that has read the batches.

use std::collections::BTreeMap;

use bytes::Bytes;
use log::{AbortedTransaction, BatchHead};
use net::batch::Batch;
use net::record_scan::max_timestamp;
use rt::Shard;

use crate::format::{Block, Entry, Kind, PackHead, Reference, Run, SegmentHead};
use crate::PartitionKey;

/// An object that is ready for its upload.
pub struct Object {
    pub reference: Reference,
    pub(crate) chunks: Vec<Bytes>,
}

impl Object {
    /// `born` is the number of the newest restore point.
    pub fn new(shard: &Shard, kind: Kind, born: u64, head: &[u8], body: Vec<Bytes>) -> Object {
        let (start, crc) = kind.seal(head);
        let (head_bytes, body_bytes) =
            (head.len() as u32, body.iter().map(Bytes::len).sum::<usize>() as u32);
        let reference = Reference { born, id: shard.entropy(), kind, head_bytes, body_bytes, crc };
        Object { reference, chunks: [start].into_iter().chain(body).collect() }
    }
}

/// A block with its bytes, before it has a place.
pub struct Chunk {
    pub block: Block,
    /// The leader epoch of its last batch.
    pub epoch: i32,
    bytes: Bytes,
}

impl Chunk {
    /// Copies the batches, so that the buffers of the log are not held during an upload. None if there are none.
    ///
    /// # Panics
    /// If they are not intact batches that follow one another. The log verifies what it reads.
    pub fn of(batches: &[Bytes]) -> Option<Chunk> {
        let mut heads =
            batches.iter().map(|batch| BatchHead::parse(batch).expect("a verified batch"));
        let first = heads.next()?;
        let last = heads.fold(first, |before, head| {
            assert_eq!(before.next_offset(), head.base_offset, "offsets have no gaps");
            head
        });
        let parsed = batches.iter().flat_map(|batch| Batch::split_from(&mut batch.clone()));
        let max_timestamp = parsed.map(|batch| max_timestamp(&batch)).max()?;
        let bytes = Bytes::from(batches.concat());
        let (base, end, crc) =
            (first.base_offset.0, last.next_offset().0, rt::crc32c_append(0, &bytes));
        let block = Block { base, end, max_timestamp, position: 0, bytes: bytes.len() as u32, crc };
        Some(Chunk { block, epoch: last.epoch, bytes })
    }
}

#[derive(Default)]
pub struct SegmentBuilder {
    blocks: Vec<Block>,
    /// By first offset.
    aborted: BTreeMap<i64, AbortedTransaction>,
    body: Vec<Bytes>,
    bytes: u64,
}

impl SegmentBuilder {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds the next batches, and the aborted transactions among them.
    pub fn push(&mut self, chunk: Chunk, aborted: Vec<AbortedTransaction>) {
        assert!(
            self.blocks.last().is_none_or(|last| last.end == chunk.block.base),
            "offsets have no gaps"
        );
        self.blocks.push(Block { position: self.bytes, ..chunk.block });
        self.bytes += u64::from(chunk.block.bytes);
        self.body.push(chunk.bytes);
        self.aborted.extend(aborted.into_iter().map(|it| (it.first_offset, it)));
    }

    /// The segment and its entry; none if it is empty.
    pub fn finish(self, shard: &Shard, born: u64) -> Option<(Object, Entry)> {
        let (base, end) = (self.blocks.first()?.base, self.blocks.last()?.end);
        let max_timestamp = self.blocks.iter().map(|block| block.max_timestamp).max()?;
        let newest_ms = if max_timestamp < 0 { shard.wall_ms() } else { max_timestamp };
        let head =
            SegmentHead { blocks: self.blocks, aborted: self.aborted.into_values().collect() };
        let object = Object::new(shard, Kind::Segment, born, &head.encode(), self.body);
        let entry = Entry {
            base,
            end,
            bytes: self.bytes,
            max_timestamp,
            newest_ms,
            object: object.reference,
        };
        Some((object, entry))
    }
}

#[derive(Default)]
pub struct PackBuilder {
    head: PackHead,
    /// In one chunk, because most runs are short.
    body: Vec<u8>,
}

impl PackBuilder {
    pub fn bytes(&self) -> u64 {
        self.body.len() as u64
    }

    pub fn push(&mut self, partition: PartitionKey, chunk: &Chunk) {
        self.head
            .runs
            .push(Run { partition, block: Block { position: self.bytes(), ..chunk.block } });
        self.body.extend_from_slice(&chunk.bytes);
    }

    /// None if it is empty.
    pub fn finish(self, shard: &Shard, born: u64) -> Option<Object> {
        let PackBuilder { head, body } = self;
        (!body.is_empty())
            .then(|| Object::new(shard, Kind::Pack, born, &head.encode(), vec![body.into()]))
    }
}
