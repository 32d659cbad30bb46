//! Counts what a broker does during a load, with `perf stat` and with callgrind.
//!
//! `perf stat` needs root for the system calls. Callgrind counts instructions and allocations in
//! user space, also on a virtual machine without hardware counters.

use std::fs;
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::lab::{self, Tools};
use super::record::Figures;
use crate::error::PerfError;

/// The events of `perf stat`, and the figures that they become.
const EVENTS: [(&str, &str); 3] = [
    ("raw_syscalls:sys_enter", "system_calls"),
    ("context-switches", "context_switches"),
    ("page-faults", "page_faults"),
];

/// The functions through which Rust asks mimalloc for memory.
const ALLOCATIONS: [&str; 6] = [
    "mi_malloc",
    "mi_zalloc",
    "mi_realloc",
    "mi_malloc_aligned",
    "mi_zalloc_aligned",
    "mi_realloc_aligned",
];

/// Callgrind would count `rep movsb` as one instruction for each byte, so glibc must not use it.
const PLAIN_COPIES: &str = "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=1000000000:\
                            glibc.cpu.x86_rep_stosb_threshold=1000000000";

/// The [`EVENTS`] of a process while `load` runs.
pub(crate) fn of_kernel(
    pid: u32,
    load: impl FnOnce() -> Result<(), PerfError>,
) -> Result<Figures, PerfError> {
    let fault = || PerfError::io("perf stat, which needs root and the package linux-perf");
    let events = EVENTS.map(|(event, _)| event).join(",");
    let mut command = Command::new("perf");
    command.args(["stat", "-x,", "-e", &events, "-p", &pid.to_string(), "--", "cat"]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(fault())?;
    // The counters run while `cat` does: from its echo to the end of its input.
    child.stdin.as_mut().expect("a pipe").write_all(b"\n").map_err(fault())?;
    child.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).map_err(fault())?;
    let loaded = load();
    let output = child.wait_with_output().map_err(fault())?;
    loaded?;
    events_in(&String::from_utf8_lossy(&output.stderr)).ok_or(PerfError::Malformed("perf stat"))
}

fn events_in(text: &str) -> Option<Figures> {
    let figure = |(event, figure): (&str, &str)| {
        let line = text.lines().find(|line| line.split(',').nth(2) == Some(event))?;
        Some((figure.to_owned(), line.split(',').next()?.parse().ok()?))
    };
    EVENTS.into_iter().map(figure).collect()
}

/// The same tools, but the broker starts under callgrind.
pub(crate) fn with_callgrind(tools: &Tools) -> Tools {
    let file = format!("--callgrind-out-file={}", profile(tools).display());
    let words =
        ["env", PLAIN_COPIES, "valgrind", "--tool=callgrind", "--compress-strings=no", &file];
    Tools { server_prefix: words.map(str::to_owned).to_vec(), ..tools.clone() }
}

/// The instructions and allocations of such a broker while `load` runs. The profile stays in the
/// work directory as `callgrind.1`, for `callgrind_annotate`.
pub(crate) fn of_callgrind(
    tools: &Tools,
    pid: u32,
    load: impl FnOnce() -> Result<(), PerfError>,
) -> Result<Figures, PerfError> {
    let control = |command| lab::run(Command::new("vgdb").arg(format!("--pid={pid}")).arg(command));
    control("zero")?;
    load()?;
    control("dump")?;
    let path = profile(tools).with_extension("1");
    let text = fs::read_to_string(&path).map_err(PerfError::io(path.display().to_string()))?;
    costs_in(&text).ok_or(PerfError::Malformed("callgrind"))
}

fn profile(tools: &Tools) -> PathBuf {
    tools.work.join("callgrind")
}

/// Reads a profile (valgrind's manual, "Callgrind Format Specification").
fn costs_in(text: &str) -> Option<Figures> {
    let instructions = text.lines().find_map(|line| line.strip_prefix("totals: "))?.parse().ok()?;
    let (mut called, mut allocations) = ("", 0.0);
    for line in text.lines() {
        called = line.strip_prefix("cfn=").unwrap_or(called);
        if let Some(calls) = line.strip_prefix("calls=").filter(|_| ALLOCATIONS.contains(&called)) {
            allocations += calls.split(' ').next()?.parse::<f64>().ok()?;
        }
    }
    Some(
        [("instructions".to_owned(), instructions), ("allocations".to_owned(), allocations)].into(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_was_not_counted_gives_no_figures() {
        let text =
            "7,,raw_syscalls:sys_enter,1,100.00,,\n3,,context-switches,1\n2,,page-faults,1\n";
        assert_eq!(events_in(text).unwrap()["system_calls"], 7.0);
        assert_eq!(events_in(&text.replace("3,", "<not counted>,")), None);
    }

    #[test]
    fn only_calls_of_the_allocator_are_allocations() {
        let text = "fn=a\ncfn=mi_malloc_aligned\ncalls=5 1\n1 90\ncfn=b\ncalls=9 1\n\
                    cfn=mi_realloc_aligned\ncalls=2 0\n\ntotals: 400\n";
        let costs = costs_in(text).unwrap();
        assert_eq!((costs["instructions"], costs["allocations"]), (400.0, 7.0));
    }
}
