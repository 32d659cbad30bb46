//! Reads records back from the log, and keeps the blocks of short ones for their neighbours.
//!
//! A block has dozens of short records, usually of different replicas, and direct I/O reads all of
//! it for each of them. The bytes here cannot be stale: only blocks of durable records are read, a
//! durable block is never written again, and a recycled file gets a new sequence number. Every
//! record is checked on each read, and only the disk can declare it corrupt. One per log and shard.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::{File, Instant, Mutation, Semaphore, Shard};

use crate::error::WalError;
use crate::format::{RecordHeader, BLOCK_BYTES, RECORD_HEADER_BYTES};
use crate::read_errors::retry_transient;
use crate::types::{FileSequence, Location};

/// A longer record costs at most three times its size without the cache. A higher limit would
/// split more reads in two, and a lower one would read more blocks repeatedly.
const SHORT_BYTES: u64 = BLOCK_BYTES / 2;
/// The cache takes this fraction of the log's budget, within the bounds below. The minimum holds
/// the unflushed entries of about 2,000 slow partitions. A reader whose records are spread over more
/// than the cache reads blocks again, but never more than without it.
const BUDGET_DIVISOR: u64 = 16;
const MIN_BYTES: u64 = 16 << 20;
const MAX_BYTES: u64 = 64 << 20;
/// Reads come in bursts, so the memory is freed after this time without any.
const IDLE_AFTER: Duration = Duration::from_secs(5);

/// A file, and the position of a block in it.
type Key = (FileSequence, u64);

pub(crate) struct ReadCache {
    shard: Shard,
    blocks_max: Cell<usize>,
    /// `blocks.len() == order.len() <= blocks_max`
    blocks: RefCell<BTreeMap<Key, Rc<Block>>>,
    /// Oldest first.
    order: RefCell<VecDeque<Key>>,
    used_at: Cell<Instant>,
}

struct Block {
    /// Held during the read, so that concurrent readers share it.
    reading: Semaphore,
    bytes: OnceCell<Box<[u8]>>,
}

impl ReadCache {
    /// For a log with this budget.
    pub(crate) fn new(shard: &Shard, budget_bytes: u64) -> ReadCache {
        let bytes = (budget_bytes / BUDGET_DIVISOR).clamp(MIN_BYTES, MAX_BYTES);
        ReadCache {
            shard: shard.clone(),
            blocks_max: Cell::new((bytes / BLOCK_BYTES) as usize),
            blocks: RefCell::default(),
            order: RefCell::default(),
            used_at: Cell::new(Instant::ZERO),
        }
    }

    /// Lowers its size to this, but not below one block.
    pub(crate) fn limit(&self, max_bytes: u64) {
        self.clear();
        self.blocks_max.update(|blocks| blocks.min((max_bytes / BLOCK_BYTES).max(1) as usize));
    }

    /// As [`read_body`]. The record must be durable, and `file` must not be recycled meanwhile.
    pub(crate) async fn read_body(
        &self,
        file: &File,
        location: Location,
    ) -> Result<Bytes, WalError> {
        let start = location.position - RECORD_HEADER_BYTES as u64;
        let end = location.position + u64::from(location.length);
        if end - start > SHORT_BYTES || self.shard.is_mutated(Mutation::RereadWalBlocks) {
            return read_body(&self.shard, file, location).await;
        }
        self.used_at.set(self.shard.now());
        // A slice would keep its whole block in memory.
        let mut record = Vec::with_capacity((end - start) as usize);
        for position in (start / BLOCK_BYTES * BLOCK_BYTES..end).step_by(BLOCK_BYTES as usize) {
            let block = self.block((location.file, position));
            let bytes = block.read(&self.shard, file, position).await?;
            let part = start.saturating_sub(position)..(end - position).min(BLOCK_BYTES);
            record.extend(bytes.get(part.start as usize..part.end as usize).unwrap_or_default());
        }
        if let Ok(body) = checked_body(&self.shard, record.into(), location) {
            return Ok(body);
        }
        // The disk may give the right bytes this time.
        self.clear();
        read_body(&self.shard, file, location).await
    }

    /// Frees the memory if nothing has been read for a while.
    pub(crate) fn trim(&self) {
        if self.shard.now().saturating_since(self.used_at.get()) >= IDLE_AFTER {
            self.clear();
        }
    }

    fn clear(&self) {
        self.blocks.take();
        self.order.take();
    }

    fn block(&self, key: Key) -> Rc<Block> {
        let (mut blocks, mut order) = (self.blocks.borrow_mut(), self.order.borrow_mut());
        if let Some(block) = blocks.get(&key) {
            return block.clone();
        }
        if order.len() == self.blocks_max.get() {
            blocks.remove(&order.pop_front().expect("the cache has room for a block"));
        }
        let block = Rc::new(Block { reading: Semaphore::new(1), bytes: OnceCell::new() });
        blocks.insert(key, block.clone());
        order.push_back(key);
        assert!(blocks.len() == order.len() && order.len() <= self.blocks_max.get());
        block
    }
}

impl Block {
    async fn read(&self, shard: &Shard, file: &File, position: u64) -> Result<&[u8], WalError> {
        let _turn = self.reading.acquire(1).await;
        if let Some(bytes) = self.bytes.get() {
            return Ok(bytes);
        }
        let bytes = retry_transient(shard, || file.read_at(position, BLOCK_BYTES as usize)).await?;
        Ok(self.bytes.get_or_init(|| bytes[..].into()))
    }
}

/// Reads a record's body from the disk and checks it against the record's header.
pub(crate) async fn read_body(
    shard: &Shard,
    file: &File,
    location: Location,
) -> Result<Bytes, WalError> {
    let start = location.position - RECORD_HEADER_BYTES as u64;
    let length = RECORD_HEADER_BYTES + location.length as usize;
    checked_body(shard, retry_transient(shard, || file.read_at(start, length)).await?, location)
}

fn checked_body(shard: &Shard, record: Bytes, location: Location) -> Result<Bytes, WalError> {
    let is_whole = record.len() == RECORD_HEADER_BYTES + location.length as usize;
    let header = RecordHeader::decode(&record).filter(|_| is_whole);
    let Some(header) = header else { return Err(WalError::Corrupt(location)) };
    let body = record.slice(RECORD_HEADER_BYTES..);
    let intact =
        crc32c::crc32c(&body) == header.body_crc || shard.is_mutated(Mutation::IgnoreChecksum);
    if header.body_length != location.length || !intact {
        return Err(WalError::Corrupt(location));
    }
    Ok(body)
}
