//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.

use crate::format::{RecordHeader, RECORD_HEADER_BYTES};
use crate::Wal;

impl RecordHeader {
    /// Continues the checksum over a frame's record headers, as version 0.1.0 stored it.
    #[deprecated(note = "each record header has its own checksum, which `encode` writes")]
    pub fn checksum(encoded: &[u8], records_crc: u32) -> u32 {
        rt::crc32c_append(records_crc, &encoded[..RECORD_HEADER_BYTES])
    }
}

impl Wal {
    /// The sum of each frame's bytes times the microseconds of its write, modulo 2^64. Its rate of
    /// change is the average number of bytes that wait for the disk.
    pub fn byte_microseconds(&self) -> u64 {
        self.core.byte_microseconds.get()
    }
}
