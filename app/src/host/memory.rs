//! Lets the cache use the memory that is free, and give it back when others need it.
//!
//! The kernel cannot reclaim this cache as it does the page cache. So a thread watches the host and
//! the process's control groups, and keeps a reserve free in each of them.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use shards::log::CacheBudget;

use super::cgroup::{field, memory_groups, positive, text};
use super::numa::HostMemory;

const INTERVAL: Duration = Duration::from_millis(200);
/// This part of each limit stays free, for what is allocated before the cache has shrunk.
const RESERVE_DIVISOR: u64 = 5;

/// A budget whose limit follows the free memory within `bounds`, for as long as the process runs.
///
/// Sockets can keep evicted pages of the cache allocated. So zero-copy sends are allowed only while
/// there is space for the smallest cache in addition to the present one.
pub(crate) fn follow(root: &Path, bounds: RangeInclusive<u64>) -> io::Result<CacheBudget> {
    let meminfo = HostMemory::find(root);
    let groups = memory_groups(root);
    let is_fixed = bounds.start() == bounds.end();
    let budget = CacheBudget::new(limit_bytes(0, spare_bytes(&meminfo, &groups), &bounds));
    let watched = budget.clone();
    std::thread::Builder::new().name("memory".to_owned()).spawn(move || loop {
        std::thread::sleep(INTERVAL);
        let used_bytes = watched.used_bytes();
        if used_bytes > 0 || is_fixed {
            let spare = spare_bytes(&meminfo, &groups);
            watched.set_limit_bytes(limit_bytes(used_bytes, spare, &bounds));
            let space = spare.and_then(|bytes| u64::try_from(bytes).ok());
            rt::uring::allow_zero_copy(space >= Some(*bounds.start()));
        }
    })?;
    Ok(budget)
}

fn limit_bytes(used_bytes: u64, spare_bytes: Option<i64>, bounds: &RangeInclusive<u64>) -> u64 {
    // Other brokers on the host see the same spare memory, so each takes only a part at a time.
    let change = spare_bytes.map_or(i64::MAX, |spare| spare.min(spare / 2));
    used_bytes.saturating_add_signed(change).min(*bounds.end()).max(*bounds.start())
}

/// The least free memory beyond a reserve. It is negative if a reserve is being used.
fn spare_bytes(meminfo: &HostMemory, groups: &[(PathBuf, u64)]) -> Option<i64> {
    let host = meminfo.available_bytes().zip(meminfo.total_bytes());
    let groups = groups.iter().filter_map(|(group, limit)| {
        Some((limit.saturating_sub(unreclaimable_bytes(group)?), *limit))
    });
    groups.chain(host).map(|(free, all)| free as i64 - (all / RESERVE_DIVISOR) as i64).min()
}

/// A group's usage without its page cache, in both versions of cgroups.
fn unreclaimable_bytes(group: &Path) -> Option<u64> {
    let files = ["memory.current", "memory.usage_in_bytes"];
    let usage = files.iter().find_map(|file| positive(&text(&group.join(file))))?;
    let stat = text(&group.join("memory.stat"));
    let cached = ["active_file ", "inactive_file "]
        .map(|name| field(&stat, &format!("total_{name}")).or(field(&stat, name)).unwrap_or(0));
    Some(usage.saturating_sub(cached[0]).saturating_sub(cached[1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tightest_of_host_and_groups_decides_and_page_cache_counts_as_free() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(root.path().join(name), text).unwrap();
        let groups = [(root.path().to_owned(), 1000)];
        let spare = || spare_bytes(&HostMemory::All(root.path().join("meminfo")), &groups);
        assert_eq!(spare(), None);
        write("meminfo", "MemTotal:  10 kB\nMemFree:  0 kB\nMemAvailable:  3 kB\n");
        assert_eq!(spare(), Some(1024));
        write("memory.current", "990\n");
        assert_eq!(spare(), Some(-190));
        write("memory.stat", "inactive_file 300\nactive_file 90\n");
        assert_eq!(spare(), Some(200));
        let limits = [None, Some(200), Some(-190), Some(-900)];
        assert_eq!(limits.map(|it| limit_bytes(300, it, &(10..=500))), [500, 400, 110, 10]);
    }
}
