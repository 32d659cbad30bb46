//! The primitives of the lock-free code. `tests/orderings.rs` compiles that code with loom's instead.

pub(crate) use std::sync::atomic::{fence, AtomicBool, AtomicUsize};

/// With loom's interface, which must see the end of each access.
pub(crate) struct UnsafeCell<T>(std::cell::UnsafeCell<T>);

impl<T> UnsafeCell<T> {
    pub(crate) fn new(value: T) -> UnsafeCell<T> {
        UnsafeCell(value.into())
    }

    pub(crate) fn with_mut<R>(&self, access: impl FnOnce(*mut T) -> R) -> R {
        access(self.0.get())
    }
}
