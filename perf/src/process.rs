//! Another process as /proc shows it: CPU time, memory, bytes given to the disk.
//!
//! The CPU time in [`Usage`] comes in ticks of 10 ms, so it means something over seconds only.
//! Bytes written count when the kernel takes responsibility for them: direct writes at once,
//! buffered ones when a page becomes dirty.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use crate::error::PerfError;

/// `sysconf(_SC_CLK_TCK)` of every Linux that runs here (`USER_HZ`).
const TICKS_PER_SECOND: u64 = 100;
/// User time and system time are each rounded down to a tick.
const ROUNDING: Duration = Duration::from_millis(2 * 1000 / TICKS_PER_SECOND);

/// What a process has used since its start, at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub cpu: Duration,
    pub rss_bytes: u64,
    /// The most that was ever resident.
    pub rss_peak_bytes: u64,
    pub written_bytes: u64,
}

/// Reads what /proc says of the process.
pub(crate) fn usage(pid: u32) -> Result<Usage, PerfError> {
    let stat = read(pid, "stat")?;
    let status = read(pid, "status")?;
    let io = read(pid, "io")?;
    Ok(Usage {
        cpu: cpu_of(&stat).ok_or(PerfError::Malformed("/proc/PID/stat"))?,
        rss_bytes: kilobytes(&status, "VmRSS:")? * 1024,
        rss_peak_bytes: kilobytes(&status, "VmHWM:")? * 1024,
        written_bytes: kilobytes(&io, "write_bytes:")?,
    })
}

/// The part of a process's CPU time that the kernel has spent for it.
pub(crate) fn kernel_time(pid: u32) -> Result<Duration, PerfError> {
    let times = times_of(&read(pid, "stat")?).ok_or(PerfError::Malformed("/proc/PID/stat"))?;
    Ok(times.1)
}

/// A reading of a process's CPU time that is finer than ticks.
pub(crate) struct CpuClock {
    /// The time of the whole process, in whole ticks.
    coarse: Duration,
    /// The scheduler's count for each live thread. It is empty if the kernel has no `schedstat`.
    threads_ns: BTreeMap<OsString, u64>,
}

impl CpuClock {
    pub(crate) fn read(pid: u32) -> Result<CpuClock, PerfError> {
        let coarse = cpu_of(&read(pid, "stat")?).ok_or(PerfError::Malformed("/proc/PID/stat"))?;
        let tasks = format!("/proc/{pid}/task");
        let threads = fs::read_dir(&tasks).map_err(PerfError::io(tasks))?;
        let threads_ns = threads.flatten().filter_map(|thread| {
            let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.file_name(), text.split(' ').next()?.parse().ok()?))
        });
        Ok(CpuClock { coarse, threads_ns: threads_ns.collect() })
    }

    pub(crate) fn since(&self, earlier: &CpuClock) -> Duration {
        let spent_ns = self.threads_ns.iter().map(|(thread, now_ns)| {
            now_ns.saturating_sub(earlier.threads_ns.get(thread).copied().unwrap_or(0))
        });
        let fine = Duration::from_nanos(spent_ns.sum());
        let coarse = self.coarse.saturating_sub(earlier.coarse);
        // Only the ticks include the threads that have exited in between.
        if fine.is_zero() || fine + ROUNDING < coarse {
            return coarse;
        }
        fine
    }
}

fn read(pid: u32, file: &str) -> Result<String, PerfError> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).map_err(PerfError::io(path))
}

fn cpu_of(stat: &str) -> Option<Duration> {
    times_of(stat).map(|(user, system)| user + system)
}

/// User and system time of all threads, also of those that ended. The program's name, in
/// parentheses, may itself hold spaces and parentheses.
fn times_of(stat: &str) -> Option<(Duration, Duration)> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_whitespace().skip(11);
    let mut next = || {
        let ticks: u64 = fields.next()?.parse().ok()?;
        Some(Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
    };
    Some((next()?, next()?))
}

/// The number behind a label.
fn kilobytes(text: &str, label: &'static str) -> Result<u64, PerfError> {
    let line = text.lines().find_map(|line| line.strip_prefix(label));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.ok_or(PerfError::Malformed(label))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_found_behind_any_name() {
        let stat = "7 (a) b) (c) S 1 7 7 0 -1 4194560 100 0 0 0 250 30 0 0 20 0 1 0 5 6 7";
        assert_eq!(cpu_of(stat), Some(Duration::from_millis(2_800)));
        assert_eq!(cpu_of("7 (short) S 1"), None);
    }

    #[test]
    fn the_fine_clock_counts_new_threads_and_falls_back_to_ticks() {
        let clock = |coarse_ms, threads: &[(&str, u64)]| CpuClock {
            coarse: Duration::from_millis(coarse_ms),
            threads_ns: threads.iter().map(|(id, us)| (id.into(), us * 1000)).collect(),
        };
        let before = clock(100, &[("1", 60_000), ("2", 45_000)]);
        let with_new_thread = clock(130, &[("1", 83_400), ("2", 45_000), ("3", 2_000)]);
        assert_eq!(with_new_thread.since(&before), Duration::from_micros(25_400));
        let after_busy_thread_exited = clock(600, &[("1", 83_400)]);
        assert_eq!(after_busy_thread_exited.since(&before), Duration::from_millis(500));
        assert_eq!(clock(110, &[]).since(&clock(100, &[])), Duration::from_millis(10));
    }

    #[test]
    fn this_process_has_memory() {
        let usage = usage(std::process::id()).unwrap();
        assert!(usage.rss_bytes > 0 && usage.rss_peak_bytes >= usage.rss_bytes, "{usage:?}");
    }
}
