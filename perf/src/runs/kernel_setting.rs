//! Settings of the kernel that would distort a measurement.
//!
//! Where this process may, it changes one while it measures and puts it back at the end.

use std::fs;
use std::io;

/// Puts the old setting back when dropped.
pub struct KernelSetting {
    file: &'static str,
    restore: Option<String>,
    in_force: String,
}

impl KernelSetting {
    /// TCP congestion control: bbr paces its sockets with timers, which on two cores costs half of the
    /// loopback throughput. The table says what was in force.
    pub fn steady_congestion() -> io::Result<KernelSetting> {
        KernelSetting::set("/proc/sys/net/ipv4/tcp_congestion_control", "cubic")
    }

    /// With a scheduler group for each session, a thread of the lowest priority gives way only within
    /// its group. The kernel's workers, which complete the broker's writes, wait up to 4 ms for it.
    pub(crate) fn one_scheduler_group() -> io::Result<KernelSetting> {
        KernelSetting::set("/proc/sys/kernel/sched_autogroup_enabled", "0")
    }

    fn set(file: &'static str, wanted: &str) -> io::Result<KernelSetting> {
        let found = fs::read_to_string(file)?.trim().to_owned();
        if found == wanted || fs::write(file, wanted).is_err() {
            return Ok(KernelSetting { file, restore: None, in_force: found });
        }
        Ok(KernelSetting { file, restore: Some(found), in_force: wanted.to_owned() })
    }

    /// The value that the kernel has now.
    pub fn in_force(&self) -> &str {
        &self.in_force
    }
}

impl Drop for KernelSetting {
    fn drop(&mut self) {
        if let Some(found) = &self.restore
            && let Err(error) = fs::write(self.file, found)
        {
            eprintln!("warning: {} stays at {} and was {found}: {error}", self.file, self.in_force);
        }
    }
}
