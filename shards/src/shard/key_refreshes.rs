//! The attempts to fetch the keys of the OAuth issuer that tokens cause (`connections/keys.rs`).
//!
//! Only those of shard 0 are used, so that the rate holds for the whole node.

use std::cell::Cell;

use rt::{Instant, Semaphore};

pub(crate) struct Refreshes {
    /// One attempt at a time holds it.
    pub turn: Semaphore,
    pub began: Cell<Option<Instant>>,
}

impl Default for Refreshes {
    fn default() -> Refreshes {
        Refreshes { turn: Semaphore::new(1), began: None.into() }
    }
}
