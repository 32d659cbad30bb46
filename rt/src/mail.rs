//! The two flags with which threads tell a shard of new messages, and learn whether it sleeps.
//!
//! No message is overlooked: the shard sees it before it sleeps, or its sender sees that it sleeps.

use std::sync::atomic::Ordering;

use crate::atomics::{fence, AtomicBool};

#[derive(Default)]
pub(crate) struct Mail {
    /// Set after a push to the inbox or a channel, and cleared before the shard checks them.
    pub(crate) arrived: AtomicBool,
    /// Set if the shard's thread sleeps or is about to sleep. A thread that clears it must wake
    /// the shard at once.
    pub(crate) sleeping: AtomicBool,
}

impl Mail {
    /// To be called after a push. Returns whether the shard sleeps.
    pub(crate) fn post(&self) -> bool {
        // A store would end the release sequence of an earlier sender. The shard could then clear
        // the flag without seeing that sender's push.
        self.arrived.swap(true, Ordering::Release);
        // Pairs with the fence in `prepare_sleep`.
        fence(Ordering::SeqCst);
        self.sleeping.load(Ordering::Relaxed)
    }

    /// Whether the shard must check for messages now.
    pub(crate) fn take(&self) -> bool {
        self.arrived.load(Ordering::Relaxed) && self.arrived.swap(false, Ordering::AcqRel)
    }

    /// Announces that the shard is about to sleep. Returns false if it must not.
    pub(crate) fn prepare_sleep(&self) -> bool {
        self.sleeping.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        if self.arrived.load(Ordering::Relaxed) {
            self.sleeping.store(false, Ordering::Relaxed);
            return false;
        }
        true
    }
}
