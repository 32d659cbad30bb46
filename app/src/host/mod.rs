//! What the machine or container gives this process: its mounts, the limits of its control group,
//! and a way to do I/O.
//!
//! Only reads, never on a shard. What cannot be read counts as absent, because sandboxes hide
//! much of /proc and /sys.

pub(crate) mod backend;
pub(crate) mod causes;
pub(crate) mod cgroup;
pub(crate) mod memory;
pub(crate) mod mounts;
mod numa;

/// Whether systemd has started this process, or one of its ancestors, for a unit.
pub(crate) fn is_systemd_service() -> bool {
    std::env::var_os("INVOCATION_ID").is_some()
}
