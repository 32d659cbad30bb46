//! Short records share the reads of their blocks, and no reader gets the bytes of a recycled file.

use std::time::Duration;

use chronik_wal::Index;

use super::simulation;
use crate::common::{checkpoint, entry, finish, open, owner};

const GROUPS: u64 = 100;
const ROUNDS: u64 = 200;

/// Each round has entries at the positions that earlier ones had in the same, recycled files.
#[test]
fn a_block_is_read_once_for_all_its_records() {
    let (sim, node) = simulation(1, |shard| async move {
        let (wal, _) = open(&shard).await;
        for index in 1..=ROUNDS {
            let body = |group: u64| [group as u8, index as u8].repeat(40);
            while !wal.has_data_space(32 << 10) {
                shard.sleep(Duration::from_millis(10)).await;
            }
            (1..=GROUPS).for_each(|group| _ = entry(&wal, group, index, &body(group)).unwrap());
            let read = async |group| {
                let found = wal.read_entry(owner(group), Index(index)).await.unwrap();
                assert_eq!(found.unwrap(), body(group));
            };
            rt::join_all((1..=GROUPS).map(read)).await;
            (1..=GROUPS).for_each(|group| _ = checkpoint(&wal, group, index).unwrap());
        }
        assert!(wal.stats().recycled_files > 12);
    });
    finish(&sim, node);
    let (read_bytes, record_bytes) = (sim.disk(node).read_bytes(), GROUPS * ROUNDS * 128);
    assert!(read_bytes < 3 * record_bytes, "{read_bytes} bytes read for {record_bytes}");
}
