//! The counters of one partition for the metrics: plain cells on its shard.

use std::cell::Cell;

/// The counters of one partition, since the start of the process.
#[derive(Debug, Default)]
pub struct Traffic {
    pub bytes_in: Cell<u64>,
    pub records_in: Cell<u64>,
    /// Bytes of batches read for consumers.
    pub bytes_out: Cell<u64>,
}

impl Traffic {
    pub(crate) fn appended(&self, bytes: u64, records: u64) {
        self.bytes_in.set(self.bytes_in.get() + bytes);
        self.records_in.set(self.records_in.get() + records);
    }

    pub(crate) fn read(&self, bytes: u64) {
        self.bytes_out.set(self.bytes_out.get() + bytes);
    }
}
