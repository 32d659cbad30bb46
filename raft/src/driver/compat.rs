//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.

use wal::GroupId;

use super::{Driver, Group};
use crate::Groups;

impl Groups {
    /// Wakes all quiesced groups.
    #[deprecated(note = "use `wake_where`")]
    pub fn wake_all(&self) {
        self.wake_where(|_| true);
    }
}

impl Driver {
    /// Whether this replica leads, and every replica that is not absent has all entries and knows
    /// that they are committed.
    #[deprecated(note = "a settled group quiesces by itself: use `rests`")]
    pub fn is_settled(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(Group::is_settled)
    }
}
