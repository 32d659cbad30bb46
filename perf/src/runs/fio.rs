//! What the disk allows, as fio measures it with direct I/O.

use std::process::Command;

use serde_json::Value;

use super::lab::{number, run, Turn};
use crate::error::PerfError;

/// A pattern of durable writes, or of reads.
#[derive(Clone, Copy)]
pub enum Pattern {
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
pub fn rate(turn: &mut Turn<'_>, pattern: Pattern) -> Result<f64, PerfError> {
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
    let usual =
        "--name=limit --direct=1 --ioengine=libaio --unlink=1 --thread --group_reporting --output-format=json";
    let mut arguments: Vec<String> =
        format!("{usual} --rw={direction} {pattern}").split(' ').map(str::to_owned).collect();
    arguments.push(format!("--runtime={}ms", turn.scaled(2_000).max(200)));
    arguments.push(format!("--directory={}", turn.tools.work.display()));
    turn.note("fio", &arguments);
    let report: Value = serde_json::from_str(&run(Command::new("fio").args(arguments))?)
        .map_err(|error| PerfError::Codec(format!("fio: {error}")))?;
    // With online discard, freeing the files would stall the next load.
    rustix::fs::sync();
    number(&report, &format!("/jobs/0/{direction}/bw_bytes")).ok_or(PerfError::Malformed("fio"))
}
