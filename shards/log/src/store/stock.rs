//! The memory for a shard's next slabs, whose pages the kernel has already provided.
//!
//! Clearing a new page costs more than copying records into it, and in a virtual machine the first
//! access to a huge page can take 4 ms. So the memory of evicted slabs and of deleted segments is
//! used again, and a growing cache gets its memory from threads. All of it counts in the budget.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use rt::disk::Disk;
use rt::{Buf, Instant, Shard};

use super::slabs::CacheBudget;

/// Memory that has not been used for this long returns to the kernel.
const LIFETIME: Duration = Duration::from_secs(120);

pub(super) struct Stock {
    shard: Shard,
    budget: CacheBudget,
    /// Empty buffers, and when each was added. The oldest is first.
    buffers: RefCell<VecDeque<(Buf, Instant)>>,
    bytes: Cell<u64>,
    /// Whether a thread of the lowest priority, and one of the usual priority, is preparing memory.
    is_preparing: [Cell<bool>; 2],
}

impl Stock {
    pub(crate) fn new(shard: &Shard, budget: CacheBudget) -> Rc<Stock> {
        let (buffers, bytes, is_preparing) = Default::default();
        Rc::new(Stock { shard: shard.clone(), budget, buffers, bytes, is_preparing })
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.get()
    }

    pub(crate) fn add(&self, buf: Buf) {
        self.bytes.update(|bytes| bytes + buf.capacity() as u64);
        self.budget.add_used(buf.capacity() as u64);
        self.buffers.borrow_mut().push_back((buf, self.shard.now()));
    }

    /// Takes the newest buffer, so that a surplus expires.
    pub(crate) fn take(&self, capacity_min: usize) -> Option<Buf> {
        let at = self.buffers.borrow().iter().rposition(|(buf, _)| buf.capacity() >= capacity_min);
        self.remove(at?)
    }

    pub(crate) fn take_expired(&self) -> Option<Buf> {
        let added = self.buffers.borrow().front()?.1;
        (self.shard.now() >= added + LIFETIME).then(|| self.remove(0))?
    }

    fn remove(&self, at: usize) -> Option<Buf> {
        let (buf, _) = self.buffers.borrow_mut().remove(at)?;
        self.bytes.update(|bytes| bytes - buf.capacity() as u64);
        self.budget.remove_used(buf.capacity() as u64);
        Some(buf)
    }

    /// Has threads add buffers of `slab_bytes`, until there are `wanted_bytes` or the budget is used.
    ///
    /// They use only idle CPUs, unless `is_needed`. Then they have the usual priority,
    /// because the shard would otherwise stand still while it clears the pages itself.
    pub(crate) fn replenish(
        self: &Rc<Self>,
        slab_bytes: usize,
        wanted_bytes: u64,
        is_needed: bool,
    ) {
        if self.is_preparing[usize::from(is_needed)].replace(true) {
            return;
        }
        let stock = self.clone();
        let prepare = async move {
            let Stock { shard, budget, .. } = &*stock;
            let has_space = || budget.used_bytes() + slab_bytes as u64 <= budget.target_bytes();
            while stock.bytes() < wanted_bytes && has_space() {
                let buf = shard.bulk_buffer(slab_bytes);
                let has_commits = Disk::all(shard).iter().any(Disk::has_commits);
                let prepared = match is_needed {
                    true => shard.blocking(|| buf.faulted_in()).await,
                    false => shard.when_idle(move || buf.faulted_in_background(has_commits)).await,
                };
                // Another shard may have used the space meanwhile.
                let Some(buf) = prepared.ok().filter(|_| has_space()) else { break };
                stock.add(buf);
            }
            stock.is_preparing[usize::from(is_needed)].set(false);
        };
        self.shard.spawn(prepare).detach();
    }
}

impl Drop for Stock {
    fn drop(&mut self) {
        self.budget.remove_used(self.bytes.get());
    }
}
