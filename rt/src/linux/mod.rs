//! What shards use of Linux besides files and sockets: clocks, CPUs, background turns, service
//! records, and the wait for the writes of a killed process.

pub(crate) mod background;
pub(crate) mod clock;
pub(crate) mod cpus;
pub(crate) mod last_writes;
pub(crate) mod services;
