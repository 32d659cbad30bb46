//! The memory of a host on which `cpuset.mems` may keep this process from some NUMA nodes.

use std::path::{Path, PathBuf};

use super::cgroup::{meminfo_bytes, text};

/// The files that describe the memory which this process may use.
pub(super) enum HostMemory {
    All(PathBuf),
    Nodes(Vec<(u16, PathBuf)>),
}

impl HostMemory {
    pub(crate) fn find(root: &Path) -> HostMemory {
        let directory = root.join("sys/devices/system/node");
        let status = text(&root.join("proc/self/status"));
        let allowed = status.lines().find_map(|line| line.strip_prefix("Mems_allowed_list:"));
        let allowed = numbers(allowed.unwrap_or_default());
        let all = numbers(&text(&directory.join("has_memory")));
        let usable = all.iter().filter(|node| allowed.contains(node));
        let files = Vec::from_iter(
            usable.map(|node| (*node, directory.join(format!("node{node}/meminfo")))),
        );
        match files.is_empty() || files.len() == all.len() {
            true => HostMemory::All(root.join("proc/meminfo")),
            false => HostMemory::Nodes(files),
        }
    }

    pub(crate) fn total_bytes(&self) -> Option<u64> {
        self.read("MemTotal:", &["MemTotal:"])
    }

    /// With the page cache, which the kernel can reclaim.
    pub(crate) fn available_bytes(&self) -> Option<u64> {
        self.read("MemAvailable:", &["MemFree:", "Active(file):", "Inactive(file):"])
    }

    fn read(&self, of_host: &str, of_nodes: &[&str]) -> Option<u64> {
        let of_node = |(node, file): &(u16, PathBuf)| {
            let lines = text(file);
            of_nodes
                .iter()
                .map(|name| meminfo_bytes(&lines, &format!("Node {node} {name}")))
                .sum::<Option<u64>>()
        };
        match self {
            HostMemory::All(file) => meminfo_bytes(&text(file), of_host),
            HostMemory::Nodes(files) => files.iter().map(of_node).sum(),
        }
    }
}

/// Reads a list such as `0-2,5`.
fn numbers(list: &str) -> Vec<u16> {
    let ranges =
        list.trim().split(',').map(|range| range.split_once('-').unwrap_or((range, range)));
    ranges
        .filter_map(|(first, last)| Some(first.parse().ok()?..=last.parse().ok()?))
        .flatten()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_allowed_nodes_count() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        write("proc/meminfo", "MemTotal: 400 kB\nMemAvailable: 30 kB\n");
        write("sys/devices/system/node/has_memory", "0-3\n");
        for node in 0..4 {
            let lines = ["MemTotal:  100", "MemFree: 1", "Active(file): 2", "Inactive(file): 4"];
            let lines = lines.map(|line| format!("Node {node} {line} kB\n"));
            write(&format!("sys/devices/system/node/node{node}/meminfo"), &lines.concat());
        }
        for (list, kib) in
            [("0-3", [400, 30]), ("", [400, 30]), ("0,2-3", [300, 21]), ("1", [100, 7])]
        {
            write("proc/self/status", &format!("Mems_allowed_list:\t{list}\n"));
            let memory = HostMemory::find(root.path());
            assert_eq!(
                [memory.total_bytes(), memory.available_bytes()],
                kib.map(|kib| Some(kib << 10))
            );
        }
    }
}
