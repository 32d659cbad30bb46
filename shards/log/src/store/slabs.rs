//! The memory of the cache: slabs, from which buffers are cut, and the order of their eviction.
//!
//! A slab is freed as a whole, so the cache does not fragment, and can use huge pages. Slabs of
//! written bytes enter the *main* queue. Those of disk reads enter the *probation* queue, which
//! gets an eighth of a full cache. From there they move to the main queue unless they were read
//! exactly once, so a single scan evicts little.
//!
//! Each shard has its own slabs. Their age counts the bytes that entered their queue on any shard,
//! so the node's oldest ones go first, and a busy shard takes over the memory of an idle one.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::Arc;

use rt::{Buf, Shard, BLOCK_BYTES};

use super::files::FileKey;

/// The size of new slabs, by the bytes that the shard must have first. Below these, each buffer
/// is a slab, so that an idle node stays small.
const SLAB_SIZES: [(u64, usize); 2] = [(128 << 20, 8 << 20), (8 << 20, 2 << 20)];
/// The number of recent slabs that `holding` searches for a written buffer.
const SEARCHED_SLABS: usize = 256;
/// The maximum number of slabs that one call of `free_empty` frees.
const FREED_AT_ONCE: usize = 16;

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
    clocks: [AtomicU64; 2],
}

impl CacheBudget {
    pub fn new(limit_bytes: u64) -> CacheBudget {
        CacheBudget(Arc::new(Counters { limit_bytes: limit_bytes.into(), ..Counters::default() }))
    }

    /// A lower limit takes effect with each shard's next `LogContext::trim_cache`.
    pub fn set_limit_bytes(&self, limit_bytes: u64) {
        self.0.limit_bytes.store(limit_bytes, Relaxed);
    }

    pub fn limit_bytes(&self) -> u64 {
        self.0.limit_bytes.load(Relaxed)
    }

    pub fn used_bytes(&self) -> u64 {
        self.0.used_bytes.load(Relaxed)
    }
}

#[derive(Clone, Copy)]
pub(super) enum Queue {
    Main,
    Probation,
}

pub(super) struct Slab {
    /// The blocks that no buffer has yet.
    rest: RefCell<Buf>,
    address: usize,
    bytes: u64,
    /// Its queue's clock when it entered.
    entered: Cell<u64>,
    /// The segments and positions of the chunks that it has had.
    pub keys: RefCell<Vec<(FileKey, u64)>>,
    pub served_bytes: Cell<u64>,
}

impl Slab {
    fn was_scanned(&self) -> bool {
        let filled = self.bytes - self.rest.borrow().capacity() as u64;
        (filled / 2..filled + filled / 2).contains(&self.served_bytes.get())
    }
}

pub(super) struct Slabs {
    budget: CacheBudget,
    /// The oldest first.
    queues: [VecDeque<Rc<Slab>>; 2],
    /// The slab from which each queue's next buffer is cut.
    open: [Option<Rc<Slab>>; 2],
    /// All their chunks are gone.
    empty: Vec<Rc<Slab>>,
    /// The next slab of a growing cache. The task that prepares it holds a clone.
    prepared: Rc<Cell<Option<Buf>>>,
    /// Of `queues` and `empty`.
    bytes: u64,
}

impl Slabs {
    pub fn new(budget: CacheBudget) -> Slabs {
        let (queues, open, empty, prepared) = Default::default();
        Slabs { budget, queues, open, empty, prepared, bytes: 0 }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// An empty buffer and its slab. `evict` must drop the chunks of the slabs that make room.
    pub fn allocate(
        &mut self,
        shard: &Shard,
        queue: Queue,
        capacity: usize,
        evict: impl Fn(Rc<Slab>),
    ) -> (Buf, Rc<Slab>) {
        let open = self.open[queue as usize].clone();
        let slab = open.filter(|it| it.rest.borrow().capacity() >= capacity).unwrap_or_else(|| {
            let size = SLAB_SIZES.iter().find(|(from, _)| self.bytes >= *from);
            let bytes = capacity.max(size.map_or(1, |it| it.1)).next_multiple_of(BLOCK_BYTES);
            let before = self.bytes;
            self.make_room(bytes as u64, evict);
            let is_growing = self.bytes == before && size.is_some_and(|it| it.1 == bytes);
            let prepared = is_growing.then(|| self.take_prepared(shard, bytes)).flatten();
            self.add(queue, prepared.unwrap_or_else(|| shard.bulk_buffer(bytes)))
        });
        let buf = slab.rest.borrow_mut().split_to(capacity);
        (buf, slab)
    }

    /// Takes the memory that a thread has faulted in, and has it prepare the next. In a virtual
    /// machine, the first access to a huge page can take 4 ms, in which the shard would stand still.
    fn take_prepared(&self, shard: &Shard, bytes: usize) -> Option<Buf> {
        let buf = self.prepared.take().filter(|buf| buf.capacity() == bytes);
        if Rc::strong_count(&self.prepared) == 1 {
            let prepared = self.prepared.clone();
            let own = shard.clone();
            let prepare = async move {
                let buf = own.bulk_buffer(bytes);
                prepared.set(own.blocking(|| buf.faulted_in()).await.ok());
            };
            shard.spawn(prepare).detach();
        }
        buf
    }

    /// Evicts about `bytes` at most, so that the caller does not wait for the cache to shrink.
    fn make_room(&mut self, bytes: u64, evict: impl Fn(Rc<Slab>)) {
        let goal = self.bytes.saturating_sub(bytes);
        while self.bytes > goal {
            let slab = self.empty.pop().or_else(|| self.take_old(bytes)).or_else(|| {
                // The older slabs are on shards that have not freed them yet.
                let is_full = self.budget.used_bytes() + bytes > self.budget.limit_bytes();
                self.queues.iter_mut().filter(|_| is_full).find_map(VecDeque::pop_front)
            });
            let Some(slab) = slab else { return };
            evict(self.release(slab));
        }
    }

    fn add(&mut self, queue: Queue, buf: Buf) -> Rc<Slab> {
        let slab = Rc::new(Slab {
            address: buf.as_ptr().addr(),
            bytes: buf.capacity() as u64,
            rest: buf.into(),
            entered: Cell::default(),
            keys: RefCell::default(),
            served_bytes: Cell::default(),
        });
        self.bytes += slab.bytes;
        self.budget.0.used_bytes.fetch_add(slab.bytes, Relaxed);
        self.enter(queue, slab.clone());
        self.open[queue as usize].insert(slab).clone()
    }

    fn enter(&mut self, queue: Queue, slab: Rc<Slab>) {
        slab.entered.set(self.budget.0.clocks[queue as usize].fetch_add(slab.bytes, Relaxed));
        self.queues[queue as usize].push_back(slab);
    }

    /// The slab with a buffer that was allocated for writing, unless it has been evicted.
    pub fn holding(&self, bytes: &[u8]) -> Option<Rc<Slab>> {
        let address = bytes.as_ptr().addr();
        let mut newest = self.queues[Queue::Main as usize].iter().rev().take(SEARCHED_SLABS);
        newest.find(|it| (it.address..it.address + it.bytes as usize).contains(&address)).cloned()
    }

    /// Frees some of the slabs whose segments were deleted.
    pub fn free_empty(&mut self) {
        for queue in &mut self.queues {
            queue.retain(|slab| {
                let is_empty = Rc::strong_count(slab) == 1 && !slab.keys.borrow().is_empty();
                self.empty.extend(is_empty.then(|| slab.clone()));
                !is_empty
            });
        }
        for slab in self.empty.split_off(self.empty.len().saturating_sub(FREED_AT_ONCE)) {
            self.release(slab);
        }
    }

    /// A slab to evict, if the node has too many and this shard has some of the oldest.
    pub fn take_excess(&mut self) -> Option<Rc<Slab>> {
        let is_over = self.budget.used_bytes() > self.target_bytes();
        let slab = self.empty.pop_if(|_| is_over).or_else(|| self.take_old(0))?;
        Some(self.release(slab))
    }

    /// Below the limit, so that a busy shard can grow before an idle one has noticed.
    fn target_bytes(&self) -> u64 {
        self.budget.limit_bytes() / 16 * 15
    }

    fn take_old(&mut self, needed_bytes: u64) -> Option<Rc<Slab>> {
        let target = self.target_bytes().saturating_sub(needed_bytes);
        if self.budget.used_bytes() <= target {
            return None;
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
        self.budget.0.used_bytes.fetch_sub(slab.bytes, Relaxed);
        for open in &mut self.open {
            open.take_if(|it| Rc::ptr_eq(it, &slab));
        }
        slab
    }
}

impl Drop for Slabs {
    fn drop(&mut self) {
        self.budget.0.used_bytes.fetch_sub(self.bytes, Relaxed);
    }
}
