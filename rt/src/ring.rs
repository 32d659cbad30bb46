//! A bounded single-producer single-consumer ring.
//!
//! Both ends keep a copy of the other's position, and read the real one only if the copy says full
//! or empty. So a busy ring reads a shared cache line only once for many messages. The ends are
//! separate types without `Clone`, so there is always one producer and one consumer.

use std::cell::Cell;
use std::mem::MaybeUninit;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use crate::atomics::{AtomicUsize, UnsafeCell};

/// Keeps the two positions on separate cache lines. 128 bytes, because the prefetcher loads pairs
/// of lines.
#[repr(align(128))]
struct Padded(AtomicUsize);

struct Ring<T> {
    /// Next slot to take. `head <= tail <= head + capacity`; both are counted without a limit and
    /// wrap around.
    head: Padded,
    /// Next slot to fill.
    tail: Padded,
    slots: Box<[UnsafeCell<MaybeUninit<T>>]>,
}

// SAFETY: a slot is touched by the producer while free and by the consumer while filled; the
// positions hand it over with release and acquire.
unsafe impl<T: Send> Sync for Ring<T> {}
// SAFETY: owns its values, which are Send.
unsafe impl<T: Send> Send for Ring<T> {}

/// Makes a ring for at least `capacity` values.
pub(crate) fn ring<T: Send>(capacity: usize) -> (Producer<T>, Consumer<T>) {
    let capacity = capacity.max(2).next_power_of_two();
    let slots = (0..capacity).map(|_| UnsafeCell::new(MaybeUninit::uninit())).collect();
    let padded = || Padded(AtomicUsize::new(0));
    let ring = Arc::new(Ring { head: padded(), tail: padded(), slots });
    let producer =
        Producer { ring: Arc::clone(&ring), tail: Cell::new(0), head_seen: Cell::new(0) };
    (producer, Consumer { ring, head: Cell::new(0), tail_seen: Cell::new(0) })
}

/// The end that pushes.
pub(crate) struct Producer<T> {
    ring: Arc<Ring<T>>,
    tail: Cell<usize>,
    head_seen: Cell<usize>,
}

impl<T> Producer<T> {
    pub(crate) fn push(&self, value: T) -> Result<(), T> {
        if !self.has_space() {
            return Err(value);
        }
        let tail = self.tail.get();
        let slot = &self.ring.slots[tail & (self.ring.slots.len() - 1)];
        // SAFETY: the slot is free (checked against head with acquire), and only we fill slots.
        slot.with_mut(|slot| unsafe { slot.write(MaybeUninit::new(value)) });
        self.tail.set(tail.wrapping_add(1));
        self.ring.tail.0.store(tail.wrapping_add(1), Ordering::Release);
        Ok(())
    }

    pub(crate) fn has_space(&self) -> bool {
        let tail = self.tail.get();
        if tail.wrapping_sub(self.head_seen.get()) < self.ring.slots.len() {
            return true;
        }
        self.head_seen.set(self.ring.head.0.load(Ordering::Acquire));
        tail.wrapping_sub(self.head_seen.get()) < self.ring.slots.len()
    }
}

/// The end that pops.
pub(crate) struct Consumer<T> {
    ring: Arc<Ring<T>>,
    head: Cell<usize>,
    tail_seen: Cell<usize>,
}

impl<T> Consumer<T> {
    pub(crate) fn pop(&self) -> Option<T> {
        if self.is_empty() {
            return None;
        }
        let head = self.head.get();
        let slot = &self.ring.slots[head & (self.ring.slots.len() - 1)];
        // SAFETY: the slot is filled (checked against tail with acquire), and only we take.
        let value = slot.with_mut(|slot| unsafe { (*slot).assume_init_read() });
        self.head.set(head.wrapping_add(1));
        self.ring.head.0.store(head.wrapping_add(1), Ordering::Release);
        Some(value)
    }

    pub(crate) fn is_empty(&self) -> bool {
        let head = self.head.get();
        if head != self.tail_seen.get() {
            return false;
        }
        self.tail_seen.set(self.ring.tail.0.load(Ordering::Acquire));
        head == self.tail_seen.get()
    }
}

impl<T> Drop for Ring<T> {
    fn drop(&mut self) {
        let tail = self.tail.0.load(Ordering::Acquire);
        let mut head = self.head.0.load(Ordering::Acquire);
        while head != tail {
            let slot = &self.slots[head & (self.slots.len() - 1)];
            // SAFETY: both ends are gone, and slots from head to tail are filled.
            slot.with_mut(|slot| unsafe { (*slot).assume_init_drop() });
            head = head.wrapping_add(1);
        }
    }
}
