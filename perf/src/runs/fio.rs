//! What the disk allows, as fio measures it with direct I/O.

use std::process::Command;

use serde_json::Value;

use super::lab::{number, run, Turn};
use crate::error::PerfError;

/// A pattern of durable writes, or of reads.
#[derive(Clone, Copy)]
pub(crate) enum Pattern {
    /// Of this size, one at a time over old blocks, as a WAL makes them.
    Frames(&'static str),
    /// Of 1 MiB, four at a time into newly allocated space with an fsync after eight, as segments get them.
    Bulk,
    /// Of this size, one at a time into newly allocated space, as a WAL whose files are kept would make them.
    KeptFrames(&'static str),
    /// Of this size to each of this number of files, with an fsync each, as runs of staged batches would need them.
    StagedRuns(&'static str, u32),
    /// Reads of 1 MiB in sequence, two at a time, as a consumer and its read-ahead make them in a segment.
    SegmentReads,
    /// Reads of this number of KiB from random positions, 2 MiB at a time, as that consumer would make them in kept WAL files.
    KeptReads(u32),
}

/// In bytes a second.
pub(crate) fn rate(turn: &mut Turn<'_>, pattern: Pattern) -> Result<f64, PerfError> {
    let is_read = matches!(pattern, Pattern::SegmentReads | Pattern::KeptReads(_));
    let direction = if is_read { "read" } else { "write" };
    let pattern = match pattern {
        Pattern::Frames(size) => {
            format!("--bs={size} --size=128M --overwrite=1 --time_based --sync=dsync")
        }
        Pattern::KeptFrames(size) => {
            format!("--bs={size} --size=4G --fallocate=native --sync=dsync")
        }
        Pattern::StagedRuns(size, files) => format!(
            "--bs={size} --size={}M --fallocate=native --fdatasync=1 --numjobs={files}",
            4096 / files
        ),
        Pattern::Bulk => {
            "--bs=1M --size=4G --fallocate=native --iodepth=4 --fdatasync=8".to_owned()
        }
        Pattern::SegmentReads => "--bs=1M --size=512M --time_based --iodepth=2".to_owned(),
        Pattern::KeptReads(kib) => {
            let depth = 2048_u32.div_ceil(kib);
            format!("--rw=randread --bs={kib}k --size=512M --time_based --iodepth={depth} --iodepth_batch={depth}")
        }
    };
    let report = report(turn, &format!("--name=limit --rw={direction} {pattern}"))?;
    number(&report, &format!("/jobs/0/{direction}/bw_bytes")).ok_or(PerfError::Malformed("fio"))
}

/// The p99 of 2,000 durable overwrites of 16 KiB a second, optionally beside as many bytes that are
/// appended to another file, as a flush to segments does.
pub(crate) fn commit_p99_ms(turn: &mut Turn<'_>, has_copy: bool) -> Result<f64, PerfError> {
    let mut jobs = "--ioengine=psync --rw=write --size=128M --name=commits --bs=16k --overwrite=1 \
                    --time_based --sync=dsync --rate_iops=2000"
        .to_owned();
    if has_copy {
        jobs +=
            " --name=copy --new_group --bs=128k --fallocate=none --fdatasync=16 --rate_iops=250";
    }
    let p99_ns = number(&report(turn, &jobs)?, "/jobs/0/write/clat_ns/percentile/99.000000");
    Ok(p99_ns.ok_or(PerfError::Malformed("fio"))? / 1e6)
}

fn report(turn: &mut Turn<'_>, jobs: &str) -> Result<Value, PerfError> {
    let usual =
        "--direct=1 --ioengine=libaio --unlink=1 --thread --group_reporting --output-format=json";
    let mut arguments = Vec::from_iter(usual.split(' ').map(str::to_owned));
    arguments.push(format!("--runtime={}ms", turn.scaled(2_000).max(200)));
    arguments.push(format!("--directory={}", turn.tools.work.display()));
    arguments.extend(jobs.split(' ').map(str::to_owned));
    turn.note("fio", &arguments);
    let report: Value = serde_json::from_str(&run(Command::new("fio").args(arguments))?)
        .map_err(|error| PerfError::Codec(format!("fio: {error}")))?;
    // With online discard, freeing the files would stall the next load.
    rustix::fs::sync();
    Ok(report)
}
