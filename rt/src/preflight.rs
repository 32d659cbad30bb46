//! Checks how well the machine suits shards, and tells the operator what to change.
//!
//! Runs on a plain thread before any shard exists. The checks change nothing, except that they raise
//! this process's limit of locked memory to the maximum, as a start does. [`raise_open_files`] does
//! the same for open files; [`keep_freed_memory`] changes how the process gets its memory.

use std::io;

use crate::linux::limits::{self, limit};
use crate::uring::{self, Options};

/// With a lower limit of open files, a broker with a few hundred connections and partitions may
/// reach it.
const OPEN_FILES_ADVISED: u64 = 65_536;

/// How bad a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// For information only.
    Info,
    /// Shards can start, with a disadvantage.
    Warning,
    /// Shards cannot start.
    Error,
}

/// A result that the operator should know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// What was checked, in a word or two.
    pub what: &'static str,
    pub severity: Severity,
    /// What was found.
    pub detail: String,
    /// What to change; empty if there is nothing to change.
    pub hint: String,
}

/// Checks locked memory, open files and CPUs. This makes none of io_uring's system calls,
/// for which some seccomp profiles kill the process.
pub fn limits_and_cpus() -> Vec<Finding> {
    let files = limit(libc::RLIMIT_NOFILE).ok();
    let files = files.and_then(|limit| open_files(limit.soft, limit.hard));
    files.into_iter().chain([cpus(&Options::default().cpu_list())]).collect()
}

/// Why shards cannot run on io_uring here, and how to change that; `None` if they can.
pub fn io_uring_obstacle() -> Option<Finding> {
    limits::raise_locked_memory();
    io_uring(uring::probe(), &io_uring_disabled())
}

/// Raises the limit of open files to the hard limit. Returns the new limit.
pub fn raise_open_files() -> io::Result<u64> {
    limits::raise(libc::RLIMIT_NOFILE)
}

/// The soft limit of open files.
pub(crate) fn open_files_limit() -> io::Result<u64> {
    limit(libc::RLIMIT_NOFILE).map(|limit| limit.soft)
}

/// The allocator keeps freed memory for ten seconds before it returns it to the kernel. By default it
/// does so after one: a busy broker then gets the buffers of its next batches as new pages, which the
/// kernel must map and clear.
pub fn keep_freed_memory() {
    // SAFETY: stores a number, which the allocator reads when it frees memory.
    unsafe { libmimalloc_sys::mi_option_set(libmimalloc_sys::mi_option_purge_delay, 10_000) };
}

/// The value of `kernel.io_uring_disabled`, empty if the kernel does not have it.
fn io_uring_disabled() -> String {
    let text = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled");
    text.map(|text| text.trim().to_owned()).unwrap_or_default()
}

fn io_uring(probe: io::Result<()>, disabled: &str) -> Option<Finding> {
    let error = probe.err()?;
    let (detail, hint) = match (error.raw_os_error(), disabled) {
        (Some(libc::EPERM), "1" | "2") => (
            format!("io_uring is switched off: kernel.io_uring_disabled = {disabled}"),
            "run `sysctl kernel.io_uring_disabled=0` and keep the setting in /etc/sysctl.d"
                .to_owned(),
        ),
        (Some(libc::EPERM | libc::EACCES), _) => (
            "io_uring is not permitted for this process".to_owned(),
            "a seccomp profile or security module blocks it; use a profile that allows \
             io_uring_setup, io_uring_enter and io_uring_register (for Docker: \
             `--security-opt seccomp=FILE`)"
                .to_owned(),
        ),
        (Some(libc::ENOSYS), _) => (
            "this kernel has no io_uring, or a sandbox hides it".to_owned(),
            "Linux 5.15 or newer is needed, with io_uring allowed by the container's seccomp \
             profile"
                .to_owned(),
        ),
        (Some(libc::ENOMEM), _) => (
            "there is not enough lockable memory for an io_uring".to_owned(),
            "raise the limit of locked memory: LimitMEMLOCK=infinity in the systemd unit, \
             `ulimit -l unlimited` in a shell, `--ulimit memlock=-1` for Docker"
                .to_owned(),
        ),
        (None, _) => (error.to_string(), "Linux 5.15 or newer has all that is needed".to_owned()),
        _ => (
            format!("io_uring_setup fails: {error}"),
            "check the kernel's version and the container's seccomp profile".to_owned(),
        ),
    };
    Some(Finding { what: "io_uring", severity: Severity::Warning, detail, hint })
}

fn open_files(soft: u64, hard: u64) -> Option<Finding> {
    // The process raises the soft limit to the hard one when it starts.
    if hard >= OPEN_FILES_ADVISED {
        return None;
    }
    Some(Finding {
        what: "open files",
        severity: Severity::Warning,
        detail: format!("at most {hard} files and connections may be open (now {soft})"),
        hint: format!(
            "raise the limit to {OPEN_FILES_ADVISED}: LimitNOFILE= in the systemd unit, \
             `ulimit -n {OPEN_FILES_ADVISED}` in a root shell, `--ulimit nofile=` for Docker"
        ),
    })
}

fn cpus(list: &[usize]) -> Finding {
    let detail = match list {
        [] => "the CPU affinity is unknown; shards are not bound".to_owned(),
        list => format!("{} CPUs may be used: {list:?}", list.len()),
    };
    Finding { what: "cpus", severity: Severity::Info, detail, hint: String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another version of the allocator may have another default or unit.
    #[test]
    fn the_option_for_freed_memory_is_the_one_whose_default_is_a_second() {
        let delay_ms = || {
            // SAFETY: reads a number.
            unsafe { libmimalloc_sys::mi_option_get(libmimalloc_sys::mi_option_purge_delay) }
        };
        assert_eq!(delay_ms(), 1_000);
        keep_freed_memory();
        assert_eq!(delay_ms(), 10_000);
    }

    #[test]
    fn this_machine_can_run_shards() {
        assert!(limits_and_cpus().into_iter().all(|finding| finding.severity < Severity::Error));
        let files = raise_open_files().expect("raising to the hard limit is always allowed");
        assert_eq!(files, limit(libc::RLIMIT_NOFILE).expect("limit").soft);
    }

    #[test]
    fn every_obstacle_to_io_uring_says_what_to_change() {
        let failed = |code| Err(io::Error::from_raw_os_error(code));
        for (code, disabled, says) in [
            (libc::EPERM, "2", "sysctl"),
            (libc::EPERM, "0", "seccomp"),
            (libc::EPERM, "", "seccomp"),
            (libc::ENOSYS, "", "5.15"),
            (libc::ENOMEM, "0", "LimitMEMLOCK"),
            (libc::EINVAL, "0", "kernel"),
        ] {
            let finding = io_uring(failed(code), disabled).expect("a finding");
            assert_eq!(finding.severity, Severity::Warning);
            assert!(finding.hint.contains(says), "{code}: {}", finding.hint);
        }
        assert_eq!(io_uring(Ok(()), "2"), None);
    }

    #[test]
    fn few_open_files_are_a_warning() {
        assert_eq!(open_files(1024, 1 << 20), None);
        assert_eq!(open_files(1024, 4096).map(|f| f.severity), Some(Severity::Warning));
    }
}
