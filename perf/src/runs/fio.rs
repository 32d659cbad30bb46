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
}

/// In bytes a second.
pub fn rate(turn: &mut Turn<'_>, writes: Writes) -> Result<f64, PerfError> {
    let file = turn.tools.work.join("fio");
    let pattern = match writes {
        Writes::Frames(size) => {
            format!("--bs={size} --size=128M --overwrite=1 --time_based --sync=dsync")
        }
        Writes::Bulk => "--bs=1M --size=4G --fallocate=native --iodepth=4 --fdatasync=8".to_owned(),
    };
    let usual =
        "--name=limit --rw=write --direct=1 --ioengine=libaio --unlink=1 --output-format=json";
    let mut arguments: Vec<String> =
        format!("{usual} {pattern}").split(' ').map(str::to_owned).collect();
    arguments.push(format!("--runtime={}ms", turn.scaled(2_000).max(200)));
    arguments.push(format!("--filename={}", file.display()));
    turn.note("fio", &arguments);
    let report: Value = serde_json::from_str(&run(Command::new("fio").args(arguments))?)
        .map_err(|error| PerfError::Codec(format!("fio: {error}")))?;
    number(&report, "/jobs/0/write/bw_bytes").ok_or(PerfError::Malformed("fio"))
}
