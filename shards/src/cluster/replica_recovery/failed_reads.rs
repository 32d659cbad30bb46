//! Marks replicas as corrupt whose entries could not be read for a follower.
//!
//! Raft makes those reads, and cannot reach the partition. So the write-ahead log, the groups and the
//! partition's log keep what has failed, and this task collects it. One per shard.

use std::time::Duration;

use log::ReadError;
use raft::Groups;
use rt::Shard;
use wal::Wal;

use crate::shard::partition_table::PartitionTable;

const INTERVAL: Duration = Duration::from_secs(1);
const GROUPS_AT_ONCE: usize = 1024;

/// Runs for as long as the shard lives.
pub(crate) async fn follow(shard: Shard, wal: Wal, groups: Groups, table: PartitionTable) {
    loop {
        shard.sleep(INTERVAL).await;
        for (owner, index) in [wal.take_unreadable(), groups.take_corrupt()].concat() {
            let partition = table.partition(owner.group);
            let Some(partition) = partition.filter(|it| it.borrow().identity().owner == owner)
            else {
                continue;
            };
            let mut partition = partition.borrow_mut();
            // The entry's own offset is unknown, but not above the log end.
            let (offset, what) =
                (partition.log().log_end(), format!("entry {} is corrupt", index.0));
            // No follower can get past it, so none could take over. They elect one without it, whose
            // log ends before this entry unless it was committed.
            if groups.status(owner.group).is_some_and(|status| index > status.commit) {
                partition.fail(what);
            } else {
                partition.note_unreadable(&ReadError::Wal { offset, what });
            }
        }
        // A group does not quiesce while a follower lacks entries.
        let awake = groups.awake();
        for some in awake.chunks(GROUPS_AT_ONCE) {
            let partitions = some.iter().filter_map(|group| table.partition(*group));
            partitions.for_each(|partition| partition.borrow_mut().note_failed_copy());
            shard.yield_now().await;
        }
    }
}
