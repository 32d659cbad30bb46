//! The limits of lines, their keys, and the partition that each goes to.
//!
//! It sends nothing, and knows neither brokers nor the command line.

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
    pub fn partition(self, key: Option<&[u8]>) -> i32 {
        match (self, key) {
            (Spread::Only(partition), _) | (Spread::ByKey { keyless: partition, .. }, None) => {
                partition
            }
            (Spread::ByKey { partitions, .. }, Some(key)) => {
                ((murmur2(key) & 0x7fff_ffff) as usize % partitions.max(1)) as i32
            }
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

/// The hash with which Kafka's clients choose the partition of a key (MurmurHash2 with Kafka's
/// seed). So a key always gets the same partition, whichever client writes it.
fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const MIX: u32 = 0x5bd1_e995;
    let mut hash = SEED ^ key.len() as u32;
    let (words, rest) = key.as_chunks();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(MIX);
        k ^= k >> 24;
        hash = hash.wrapping_mul(MIX) ^ k.wrapping_mul(MIX);
    }
    if !rest.is_empty() {
        for (place, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * place);
        }
        hash = hash.wrapping_mul(MIX);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MIX);
    hash ^ (hash >> 15)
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

    /// Values of `org.apache.kafka.common.utils.Utils.murmur2`, from its own test.
    #[test]
    fn keys_get_the_same_partition_as_with_kafkas_clients() {
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}
