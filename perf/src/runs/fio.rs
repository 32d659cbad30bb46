//! What the disk allows, as fio measures it with direct I/O.

use std::process::Command;

use serde_json::Value;

use super::lab::{number, run, Turn};
use crate::error::PerfError;

/// A pattern of durable writes.
#[derive(Clone, Copy)]
pub enum Writes {
    /// Of this size, one at a time over old blocks, as a WAL makes them.
    Frames(&'static str),
    /// Of 1 MiB, four at a time into newly allocated space with an fsync after eight, as segments get them.
    Bulk,
    /// Of this size, one at a time into newly allocated space, as a WAL whose files are kept would make them.
    KeptFrames(&'static str),
    /// Of this size to each of this number of files, with an fsync each, as runs of staged batches would need them.
    StagedRuns(&'static str, u32),
}

/// In bytes a second.
pub fn rate(turn: &mut Turn<'_>, writes: Writes) -> Result<f64, PerfError> {
    let pattern = match writes {
        Writes::Frames(size) => {
            format!("--bs={size} --size=128M --overwrite=1 --time_based --sync=dsync")
        }
        Writes::KeptFrames(size) => {
            format!("--bs={size} --size=4G --fallocate=native --sync=dsync")
        }
        Writes::StagedRuns(size, files) => format!(
            "--bs={size} --size={}M --fallocate=native --fdatasync=1 --numjobs={files}",
            4096 / files
        ),
        Writes::Bulk => "--bs=1M --size=4G --fallocate=native --iodepth=4 --fdatasync=8".to_owned(),
    };
    let usual =
        "--name=limit --rw=write --direct=1 --ioengine=libaio --unlink=1 --thread --group_reporting --output-format=json";
    let mut arguments: Vec<String> =
        format!("{usual} {pattern}").split(' ').map(str::to_owned).collect();
    arguments.push(format!("--runtime={}ms", turn.scaled(2_000).max(200)));
    arguments.push(format!("--directory={}", turn.tools.work.display()));
    turn.note("fio", &arguments);
    let report: Value = serde_json::from_str(&run(Command::new("fio").args(arguments))?)
        .map_err(|error| PerfError::Codec(format!("fio: {error}")))?;
    // With online discard, freeing the files would stall the next load.
    rustix::fs::sync();
    number(&report, "/jobs/0/write/bw_bytes").ok_or(PerfError::Malformed("fio"))
}
