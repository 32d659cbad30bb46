//! The memory of the cache: slabs, from which buffers are cut, and the order of their eviction.
//!
//! A slab is evicted as a whole, so the cache does not fragment, and can use huge pages. Slabs of
//! written bytes enter the *main* queue. Those of disk reads enter the *probation* queue, which
//! gets an eighth of a full cache. From there they move to the main queue unless they were read
//! exactly once, so a single scan evicts little. The *spare* queue has the bytes of followers that
//! nobody reads. It gets only unused memory, and is evicted first.
//!
//! Each shard has its own slabs. Their age counts the bytes that entered their queue on any shard,
//! so the node's oldest ones go first, and a busy shard takes over the memory of an idle one.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::Arc;
use std::time::Duration;

use rt::{Buf, Instant, Shard, BLOCK_BYTES};

use super::files::FileKey;
use super::stock::Stock;

/// The size of new slabs, by the bytes that the shard must have first. Below these, each buffer
/// is a slab, so that an idle node stays small.
const SLAB_SIZES: [(u64, usize); 2] = [(128 << 20, 8 << 20), (8 << 20, 2 << 20)];
/// The number of recent slabs that `holding` searches for a written buffer.
const SEARCHED_SLABS: usize = 256;
/// A growing cache prepares at most this much memory ahead, which is what a flush round takes.
const AHEAD_MAX_BYTES: u64 = 64 << 20;
/// If no memory is ready, a slab of this age is reused. Newer records stay, because a consumer that
/// starts just after its producer expects them in memory.
const REUSED_AFTER: Duration = Duration::from_secs(60);

/// The memory for cached segment bytes, which all shards of a node share.
///
/// A process that wants to control it puts one into [`Shard::common`] before the logs open.
#[derive(Clone, Debug)]
pub struct CacheBudget(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    limit_bytes: AtomicU64,
    used_bytes: AtomicU64,
    /// All bytes that have ever entered each queue.
    clocks: [AtomicU64; 3],
}

impl CacheBudget {
    pub fn new(limit_bytes: u64) -> CacheBudget {
        CacheBudget(Arc::new(Counters { limit_bytes: limit_bytes.into(), ..Counters::default() }))
    }

    /// A lower limit takes effect with each shard's next `LogContext::trim_cache`.
    pub fn set_limit_bytes(&self, limit_bytes: u64) {
        self.0.limit_bytes.store(limit_bytes, Relaxed);
    }

    pub(crate) fn limit_bytes(&self) -> u64 {
        self.0.limit_bytes.load(Relaxed)
    }

    pub fn used_bytes(&self) -> u64 {
        self.0.used_bytes.load(Relaxed)
    }

    /// Below the limit, so that a busy shard can grow before an idle one has noticed.
    pub(super) fn target_bytes(&self) -> u64 {
        self.limit_bytes() / 16 * 15
    }

    pub(crate) fn add_used(&self, bytes: u64) {
        self.0.used_bytes.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn remove_used(&self, bytes: u64) {
        self.0.used_bytes.fetch_sub(bytes, Relaxed);
    }
}

#[derive(Clone, Copy)]
pub(super) enum Queue {
    Main,
    Probation,
    Spare,
}

pub(super) struct Slab {
    /// The blocks that no buffer has yet.
    rest: RefCell<Buf>,
    address: usize,
    bytes: u64,
    created: Instant,
    /// Its queue's clock when it entered.
    entered: Cell<u64>,
    /// The segments and positions of the chunks that it has had.
    pub keys: RefCell<Vec<(FileKey, u64)>>,
    pub served_bytes: Cell<u64>,
}

impl Slab {
    /// Whether it has one of the usual sizes, and its memory may be overwritten now.
    fn is_reusable(&self) -> bool {
        SLAB_SIZES.iter().any(|size| size.1 as u64 == self.bytes)
            && self.rest.borrow_mut().is_reclaimable()
    }

    fn was_scanned(&self) -> bool {
        let filled = self.bytes - self.rest.borrow().capacity() as u64;
        (filled / 2..filled + filled / 2).contains(&self.served_bytes.get())
    }
}

pub(super) struct Slabs {
    budget: CacheBudget,
    /// The oldest first.
    queues: [VecDeque<Rc<Slab>>; 3],
    /// The slab from which each queue's next buffer is cut.
    open: [Option<Rc<Slab>>; 3],
    /// All their chunks are gone, and their memory cannot be used again.
    empty: Vec<Rc<Slab>>,
    stock: Rc<Stock>,
    /// Of `queues` and `empty`.
    bytes: u64,
}

impl Slabs {
    pub(crate) fn new(shard: &Shard, budget: CacheBudget) -> Slabs {
        let (queues, open, empty) = Default::default();
        Slabs { stock: Stock::new(shard, budget.clone()), budget, queues, open, empty, bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes + self.stock.bytes()
    }

    /// An empty buffer and its slab. `evict` must drop the chunks of the slabs that make space.
    pub(crate) fn allocate(
        &mut self,
        shard: &Shard,
        queue: Queue,
        capacity: usize,
        evict: impl Fn(&Rc<Slab>),
    ) -> (Buf, Rc<Slab>) {
        let open = self.open[queue as usize].clone();
        let slab = open.filter(|it| it.rest.borrow().capacity() >= capacity).unwrap_or_else(|| {
            let memory = self.find_memory(shard, capacity, evict);
            self.add(queue, memory, shard.now())
        });
        let buf = slab.rest.borrow_mut().split_to(capacity);
        (buf, slab)
    }

    /// An empty buffer in the spare queue, if there is memory for that.
    pub(crate) fn allocate_spare(
        &mut self,
        shard: &Shard,
        capacity: usize,
        evict: impl Fn(&Rc<Slab>),
    ) -> Option<Buf> {
        let open = &self.open[Queue::Spare as usize];
        if open.as_ref().is_none_or(|it| it.rest.borrow().capacity() < capacity) {
            let memory = self.find_spare_memory(shard, capacity, &evict)?;
            self.add(Queue::Spare, memory, shard.now());
        }
        Some(self.allocate(shard, Queue::Spare, capacity, evict).0)
    }

    /// Once the shard has large slabs, only idle CPUs clear pages for these, so producers do not pay for it.
    fn find_spare_memory(
        &mut self,
        shard: &Shard,
        capacity: usize,
        evict: impl Fn(&Rc<Slab>),
    ) -> Option<Buf> {
        let (large_from_bytes, slab_bytes) = SLAB_SIZES[0];
        // One slab stays for the other queues.
        if self.stock.bytes() > slab_bytes as u64 {
            self.stock.replenish(slab_bytes, self.ahead_bytes(), false);
            return self.stock.take(capacity);
        }
        let bytes = self.next_sizes(capacity).1 as u64;
        while self.budget.used_bytes() + bytes > self.budget.target_bytes() {
            let oldest = self.queues[Queue::Spare as usize].pop_front()?;
            let stock_bytes = self.stock.bytes();
            self.recycle(oldest, &evict);
            if self.stock.bytes() > stock_bytes {
                return self.stock.take(capacity);
            }
        }
        if self.bytes() < large_from_bytes {
            return Some(self.find_memory(shard, capacity, evict));
        }
        self.stock.replenish(slab_bytes, self.ahead_bytes().max(2 * slab_bytes as u64), false);
        None
    }

    /// The usual size of this shard's slabs, and that of a new one for this buffer.
    fn next_sizes(&self, capacity: usize) -> (Option<usize>, usize) {
        let usual = SLAB_SIZES.iter().find(|(from, _)| self.bytes() >= *from).map(|size| size.1);
        (usual, capacity.max(usual.unwrap_or(1)).next_multiple_of(BLOCK_BYTES))
    }

    fn find_memory(&mut self, shard: &Shard, capacity: usize, evict: impl Fn(&Rc<Slab>)) -> Buf {
        let (usual, bytes) = self.next_sizes(capacity);
        // A larger stock is the memory of deleted segments, which goes before any record.
        let has_surplus = self.stock.bytes() > self.ahead_bytes();
        if let Some(memory) = has_surplus.then(|| self.stock.take(capacity)).flatten() {
            return memory;
        }
        self.make_space(bytes as u64, &evict);
        let is_old = |slab: &&Rc<Slab>| shard.now() >= slab.created + REUSED_AFTER;
        let can_reuse = |slabs: &Slabs| {
            let oldest = slabs.queues[Queue::Main as usize].front().filter(is_old);
            usual == Some(SLAB_SIZES[0].1) && oldest.is_some()
        };
        if self.stock.bytes() == 0 && can_reuse(self) {
            let spare = self.queues[Queue::Spare as usize].pop_front();
            let oldest = spare.or_else(|| self.queues[Queue::Main as usize].pop_front());
            self.recycle(oldest.expect("it is old"), &evict);
        }
        let memory = self.stock.take(capacity).unwrap_or_else(|| shard.bulk_buffer(bytes));
        if let Some(slab_bytes) = usual {
            if self.stock.bytes() == 0 && !can_reuse(self) {
                self.stock.replenish(slab_bytes, 1, true);
            }
            self.stock.replenish(slab_bytes, self.ahead_bytes(), false);
        }
        memory
    }

    /// The stock that a growing cache should have.
    fn ahead_bytes(&self) -> u64 {
        AHEAD_MAX_BYTES.min(self.bytes / 2).min(self.budget.limit_bytes() / 32)
    }

    /// Evicts about `bytes` at most, so that the caller does not wait for the cache to shrink.
    fn make_space(&mut self, bytes: u64, evict: impl Fn(&Rc<Slab>)) {
        let goal = self.bytes.saturating_sub(bytes);
        while self.bytes > goal {
            if self.free_one_empty() {
                continue;
            }
            let slab = self.take_old(bytes).or_else(|| {
                // The older slabs are on shards that have not freed them yet.
                let is_full = self.budget.used_bytes() + bytes > self.budget.limit_bytes();
                self.queues.iter_mut().filter(|_| is_full).find_map(VecDeque::pop_front)
            });
            let Some(slab) = slab else { return };
            self.recycle(slab, &evict);
        }
    }

    /// Evicts a slab, and keeps its memory if no reader or socket can still refer to it.
    fn recycle(&mut self, slab: Rc<Slab>, evict: impl Fn(&Rc<Slab>)) {
        let slab = self.release(slab);
        evict(&slab);
        let slab = Rc::into_inner(slab).filter(|slab| slab.is_reusable());
        if let Some(memory) = slab.and_then(|slab| slab.rest.into_inner().reclaim()) {
            self.stock.add(memory);
        }
    }

    fn add(&mut self, queue: Queue, buf: Buf, now: Instant) -> Rc<Slab> {
        let slab = Rc::new(Slab {
            address: buf.as_ptr().addr(),
            bytes: buf.capacity() as u64,
            rest: buf.into(),
            created: now,
            entered: Cell::default(),
            keys: RefCell::default(),
            served_bytes: Cell::default(),
        });
        self.bytes += slab.bytes;
        self.budget.add_used(slab.bytes);
        self.enter(queue, slab.clone());
        self.open[queue as usize].insert(slab).clone()
    }

    fn enter(&mut self, queue: Queue, slab: Rc<Slab>) {
        slab.entered.set(self.budget.0.clocks[queue as usize].fetch_add(slab.bytes, Relaxed));
        self.queues[queue as usize].push_back(slab);
    }

    /// The slab with a buffer that was allocated for writing, unless it has been evicted.
    pub(crate) fn holding(&self, bytes: &[u8]) -> Option<Rc<Slab>> {
        let address = bytes.as_ptr().addr();
        let of = |queue: Queue| self.queues[queue as usize].iter().rev().take(SEARCHED_SLABS);
        let mut newest = of(Queue::Main).chain(of(Queue::Spare));
        newest.find(|it| (it.address..it.address + it.bytes as usize).contains(&address)).cloned()
    }

    /// Keeps the memory of slabs whose segments were deleted.
    pub(crate) fn collect_empty(&mut self) {
        let mut empty = Vec::new();
        for queue in &mut self.queues {
            queue.retain(|slab| {
                let is_empty = Rc::strong_count(slab) == 1 && !slab.keys.borrow().is_empty();
                empty.extend(is_empty.then(|| slab.clone()));
                !is_empty
            });
        }
        for slab in empty {
            match slab.is_reusable() {
                true => self.recycle(slab, |_| {}),
                false => self.empty.push(slab),
            }
        }
    }

    /// Returns one slab that is not needed to the kernel. False if there is none.
    pub(crate) fn free_unused(&mut self) -> bool {
        self.free_one_empty() || self.stock.take_expired().is_some()
    }

    fn free_one_empty(&mut self) -> bool {
        self.empty.pop().map(|slab| self.release(slab)).is_some()
    }

    /// Frees one slab, if the node has too many and this shard has unused ones or some of the oldest.
    pub(crate) fn free_excess(&mut self, evict: impl Fn(&Rc<Slab>)) -> bool {
        let is_over = self.budget.used_bytes() > self.budget.target_bytes();
        if is_over && (self.free_one_empty() || self.stock.take(0).is_some()) {
            return true;
        }
        self.take_old(0).map(|slab| evict(&self.release(slab))).is_some()
    }

    fn take_old(&mut self, needed_bytes: u64) -> Option<Rc<Slab>> {
        let target = self.budget.target_bytes().saturating_sub(needed_bytes);
        if self.budget.used_bytes() <= target {
            return None;
        }
        if let Some(spare) = self.queues[Queue::Spare as usize].pop_front() {
            return Some(spare);
        }
        while let Some(slab) = self.take_older_than(Queue::Probation, target / 8) {
            if slab.was_scanned() {
                return Some(slab);
            }
            self.enter(Queue::Main, slab);
        }
        self.take_older_than(Queue::Main, target - target / 8)
    }

    fn take_older_than(&mut self, queue: Queue, age_bytes: u64) -> Option<Rc<Slab>> {
        let now = self.budget.0.clocks[queue as usize].load(Relaxed);
        let slabs = &mut self.queues[queue as usize];
        slabs.front().filter(|it| now - it.entered.get() > age_bytes)?;
        slabs.pop_front()
    }

    fn release(&mut self, slab: Rc<Slab>) -> Rc<Slab> {
        self.bytes -= slab.bytes;
        self.budget.remove_used(slab.bytes);
        for open in &mut self.open {
            open.take_if(|it| Rc::ptr_eq(it, &slab));
        }
        slab
    }
}

impl Drop for Slabs {
    fn drop(&mut self) {
        self.budget.remove_used(self.bytes);
    }
}
