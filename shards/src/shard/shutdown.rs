//! [`Shutdown`]: tells the listeners and background tasks of a shard that it stops.
//!
//! It begins after the leaderships have been transferred, and is never undone. There is one per shard.

use std::cell::Cell;

use rt::Notify;

pub struct Shutdown {
    has_begun: Cell<bool>,
    begun: Notify,
}

impl Shutdown {
    pub(super) fn new() -> Shutdown {
        Shutdown { has_begun: Cell::new(false), begun: Notify::new() }
    }

    pub(crate) fn begin(&self) {
        self.has_begun.set(true);
        self.begun.notify_all();
    }

    pub fn has_begun(&self) -> bool {
        self.has_begun.get()
    }

    /// Resolves when the shard begins to stop.
    pub async fn begun(&self) {
        let begun = self.begun.notified();
        if !self.has_begun() {
            begun.await;
        }
    }
}
