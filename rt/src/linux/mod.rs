//! What shards use of Linux, with io_uring and without it: clocks, CPUs, limits, calls on files,
//! background turns, and the wait for the writes of a killed process.

pub(crate) mod background;
pub(crate) mod clock;
pub(crate) mod cpus;
pub(crate) mod file_call;
pub(crate) mod last_writes;
pub(crate) mod limits;
pub(crate) mod long_polls;

/// The number of an operation, its result or negative error code, and whether more completions of
/// the same operation follow.
pub(crate) type Completion = (u64, i32, bool);
