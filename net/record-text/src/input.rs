//! The limits of lines, their keys, and the partition that each goes to.
//!
//! It sends nothing, and knows neither brokers nor the command line.

use crate::partitioner::Partitioner;

/// Lines are collected up to this size, which is below the default limit of a batch (1,048,588
/// bytes).
pub const BATCH_BYTES: usize = 512 * 1024;
/// Lines with keys are collected until each partition has about this much, so that its batch compresses well.
const PARTITION_BYTES: usize = 64 << 10;
const BLOCK_MAX_BYTES: usize = 8 << 20;
/// A longer line is assumed to be a mistake.
pub(crate) const LINE_MAX_BYTES: usize = 64 << 20;

/// Which partition a record goes to.
#[derive(Clone, Copy, Debug)]
pub enum Spread {
    Only(i32),
    ByKey {
        partitions: usize,
        /// The partition for records without a key.
        keyless: i32,
    },
}

impl Spread {
    /// As Java's client chooses it.
    pub fn partition(self, key: Option<&[u8]>) -> i32 {
        self.partition_by(Partitioner::Java, key)
    }

    pub(crate) fn partition_by(self, partitioner: Partitioner, key: Option<&[u8]>) -> i32 {
        match (self, key) {
            (Spread::Only(partition), _) | (Spread::ByKey { keyless: partition, .. }, None) => {
                partition
            }
            (Spread::ByKey { partitions, .. }, Some(key)) => partitioner.partition(key, partitions),
        }
    }
}

/// Returns how many bytes of input to collect for this number of partitions.
pub fn block_bytes(partitions: usize) -> usize {
    partitions.saturating_mul(PARTITION_BYTES).clamp(BATCH_BYTES, BLOCK_MAX_BYTES)
}

/// Key and value of a line; none if it lacks the separator.
pub(crate) fn split<'a>(
    line: &'a [u8],
    separator: Option<&[u8]>,
) -> Option<(Option<&'a [u8]>, &'a [u8])> {
    let Some(separator) = separator else { return Some((None, line)) };
    let at = line.windows(separator.len()).position(|window| window == separator)?;
    Some((Some(&line[..at]), &line[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_ends_at_the_first_separator() {
        let (key, value) = split(b"k::v::w", Some(b"::")).unwrap();
        assert_eq!((key, value), (Some(b"k".as_slice()), b"v::w".as_slice()));
        assert_eq!(split(b"kv", None).unwrap(), (None, b"kv".as_slice()));
    }
}
