//! The CPU quota and the memory limit of this process's control group, in both versions of cgroups.
//!
//! The limit of every group on the way to the root applies, so the lowest one counts. Groups above
//! the root of a container are not visible. The files are read once: a limit that changes while the
//! broker runs takes effect at its next start.

use std::fmt;
use std::path::{Component, Path, PathBuf};

use super::mounts::Mounts;
use super::numa::HostMemory;

/// Names the directory in which `proc` and `sys` are looked for, in place of `/`.
pub(crate) const ROOT_VARIABLE: &str = "CHRONIK_CGROUP_ROOT";

/// Where control groups are mounted by convention. Some sandboxes do not list the mount.
const USUAL_POINT: &str = "/sys/fs/cgroup";
/// Version 1 shows the absence of a memory limit as a number near 2^63.
const UNLIMITED_BYTES: u64 = 1 << 62;

/// `None` stands for no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    pub cpu: Option<Quota>,
    pub memory_bytes: Option<u64>,
    /// The memory of the machine's NUMA nodes that this process may use, if it is known.
    pub host_memory_bytes: Option<u64>,
}

/// Processor time, in thousandths of a CPU. At least 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Quota(pub u64);

/// The directory in which `proc` and `sys` are, given the value of [`ROOT_VARIABLE`].
pub(crate) fn root(variable: Option<&String>) -> &Path {
    variable.filter(|root| !root.is_empty()).map_or(Path::new("/"), Path::new)
}

impl Limits {
    pub(crate) fn read(root: &Path) -> Limits {
        let (mounts, groups) = (Mounts::read(root), text(&root.join("proc/self/cgroup")));
        let directories = |controller| directories(root, &mounts, &groups, controller).into_iter();
        Limits {
            cpu: directories("cpu").filter_map(|directory| quota(&directory)).min(),
            memory_bytes: directories("memory")
                .filter_map(|directory| memory_bytes(&directory))
                .min(),
            host_memory_bytes: HostMemory::find(root).total_bytes(),
        }
    }
}

/// The groups that limit this process's memory, each with its limit.
pub(super) fn memory_groups(root: &Path) -> Vec<(PathBuf, u64)> {
    let groups = text(&root.join("proc/self/cgroup"));
    let all = directories(root, &Mounts::read(root), &groups, "memory").into_iter();
    all.filter_map(|directory| memory_bytes(&directory).map(|bytes| (directory, bytes))).collect()
}

pub(super) fn meminfo_bytes(meminfo: &str, name: &str) -> Option<u64> {
    field(meminfo, name)?.checked_mul(1024)
}

/// The number on the line that begins with this name.
pub(super) fn field(lines: &str, name: &str) -> Option<u64> {
    let rest = lines.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

impl Quota {
    /// The number of threads that can use all of this time.
    pub(crate) fn threads(self) -> u64 {
        self.0.div_ceil(1000)
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0 as f64 / 1000.0)
    }
}

/// The directories of this process's group and of all groups above it, in each hierarchy that may have
/// the controller. `groups` is the text of `/proc/self/cgroup`.
fn directories(root: &Path, mounts: &Mounts, groups: &str, controller: &str) -> Vec<PathBuf> {
    let usual = Path::new(USUAL_POINT);
    let mut found = Vec::new();
    for (kind, name, usual) in
        [("cgroup2", "", usual.to_owned()), ("cgroup", controller, usual.join(controller))]
    {
        let group = groups.lines().find_map(|line| {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            controllers.split(',').any(|it| it == name).then_some(group)
        });
        let group = Path::new(group.unwrap_or("/"));
        let listed = mounts
            .iter()
            .filter(|mount| mount.kind == kind && (name.is_empty() || mount.has_option(name)));
        let mut places: Vec<_> = listed.map(|it| (it.root.as_path(), it.point.as_path())).collect();
        if places.iter().all(|(_, point)| *point != usual) {
            places.push((Path::new("/"), &usual));
        }
        for (mounted, point) in places {
            // A group outside the mounted part has no directory, and those inside do not limit it.
            let Ok(below) = group.strip_prefix(mounted) else { continue };
            if below.components().all(|part| part != Component::ParentDir) {
                let point = root.join(point.strip_prefix("/").unwrap_or(point));
                found.extend(below.ancestors().map(|group| point.join(group)));
            }
        }
    }
    found
}

/// `cpu.max` has the quota and the period, where the quota may be `max`. In version 1 each has a
/// file, and the quota may be -1.
fn quota(directory: &Path) -> Option<Quota> {
    let texts =
        ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].map(|it| text(&directory.join(it)));
    let mut words = texts.iter().flat_map(|text| text.split_whitespace());
    let (quota_us, period_us) = (positive(words.next()?)?, positive(words.next()?)?);
    Some(Quota(quota_us.saturating_mul(1000).div_ceil(period_us)))
}

/// Above `memory.high` the kernel stalls the process. In version 1, `memory.stat` also has the limit
/// of groups that the container cannot see.
fn memory_bytes(directory: &Path) -> Option<u64> {
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    let own = files.map(|file| positive(&text(&directory.join(file))));
    let stat = text(&directory.join("memory.stat"));
    let above =
        stat.lines().find_map(|it| positive(it.strip_prefix("hierarchical_memory_limit ")?));
    own.into_iter().chain([above]).flatten().filter(|bytes| *bytes < UNLIMITED_BYTES).min()
}

pub(super) fn positive(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|number| *number > 0)
}

pub(super) fn text(file: &Path) -> String {
    std::fs::read_to_string(file).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_2: &str = "30 24 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n";

    /// The quota and the memory limit. A file without a leading `/` is below `/sys/fs/cgroup`.
    fn limits(groups: &str, mounts: &str, files: &[(&str, &str)]) -> (Option<u64>, Option<u64>) {
        let root = tempfile::tempdir().unwrap();
        let own = [("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)];
        for (name, text) in own.iter().chain(files) {
            let path = Path::new(USUAL_POINT).join(name);
            let path = root.path().join(path.strip_prefix("/").unwrap());
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let limits = Limits::read(root.path());
        (limits.cpu.map(|quota| quota.0), limits.memory_bytes)
    }

    #[test]
    fn a_container_of_version_2_sees_its_group_as_the_root() {
        let files = [("cpu.max", "150000 100000\n"), ("memory.max", "536870912\n")];
        assert_eq!(limits("0::/\n", VERSION_2, &files), (Some(1500), Some(512 << 20)));
        assert_eq!(limits("", "", &files), (Some(1500), Some(512 << 20)), "without /proc");
    }

    #[test]
    fn the_lowest_limit_on_the_way_to_the_root_counts() {
        let files = [
            ("pods/cpu.max", "100000 50000\n"),
            ("pods/memory.max", "4000\n"),
            ("pods/a:b/cpu.max", "400000 100000\n"),
            ("pods/a:b/memory.high", "3000\n"),
            ("pods/a:b/broker/cpu.max", "max 100000\n"),
            ("pods/a:b/broker/memory.max", "5000\n"),
            ("pods/other/cpu.max", "1000 100000\n"),
        ];
        assert_eq!(limits("0::/pods/a:b/broker\n", VERSION_2, &files), (Some(2000), Some(3000)));
        assert_eq!(limits("0::/../pods\n", VERSION_2, &files), (None, None));
    }

    #[test]
    fn a_container_of_version_1_has_its_group_mounted_for_each_controller() {
        let groups = "5:cpuset:/\n4:cpu,cpuacct:/docker/1f\n3:memory:/docker/1f\n0::/\n";
        let mounts = "1 0 0:1 /docker/1f /cgroups/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct\n\
                      2 0 0:2 /docker/1f /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n";
        let files = [
            ("/cgroups/cpu,cpuacct/cpu.cfs_quota_us", "50000\n"),
            ("/cgroups/cpu,cpuacct/cpu.cfs_period_us", "100000\n"),
            ("memory/memory.limit_in_bytes", "2000\n"),
            ("memory/memory.stat", "cache 0\nhierarchical_memory_limit 1000\n"),
        ];
        assert_eq!(limits(groups, mounts, &files[..3]), (Some(500), Some(2000)));
        assert_eq!(limits(groups, mounts, &files), (Some(500), Some(1000)));
    }

    #[test]
    fn what_is_unlimited_or_malformed_is_no_limit() {
        let files = [
            ("cpu.max", "max 100000\n"),
            ("memory.max", "max\n"),
            ("a/cpu.max", "100000 0\n"),
            ("a/memory.max", ""),
            ("cpu/cpu.cfs_quota_us", "-1\n"),
            ("cpu/cpu.cfs_period_us", "100000\n"),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
        ];
        assert_eq!(limits("2:cpu:/\n1:memory:/\n0::/a\n", VERSION_2, &files), (None, None));
    }
}
