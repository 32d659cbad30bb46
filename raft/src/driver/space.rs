//! Whether a follower has memory for further records, and whether its disk keeps up with them.
//!
//! Only records that wait for this node's disk count, so a refusal never waits for another node.

use wal::GroupId;

use super::Driver;

impl Driver {
    /// Whether a group takes this many bytes of records from its leader now.
    pub fn has_space_to_follow(&self, group: GroupId, bytes: u64) -> bool {
        self.group(group).is_none_or(|group| {
            // The second half is for groups whose disk keeps up.
            let divisor = if group.load().unpersisted_bytes > 0 { 2 } else { 1 };
            self.load.unpersisted_bytes <= self.options.memory_max_bytes / divisor
                && group.disk_has_space(bytes)
        })
    }
}
