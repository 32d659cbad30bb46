//! Reads lines, and packs them into one batch for each partition.
//!
//! It sends nothing, and knows neither brokers nor the command line.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead, BufReader, Read};

use net::builder::BatchBuilder;

/// Lines are collected up to this size, which is below the default limit of a batch (1,048,588
/// bytes).
pub const BATCH_BYTES: usize = 512 * 1024;
/// A longer line is assumed to be a mistake.
pub(crate) const LINE_MAX_BYTES: usize = 64 << 20;

/// Lines without their ends, the oldest first.
pub type Lines = VecDeque<Vec<u8>>;

/// Waits for a line, and reads the other available lines too. Empty at the end of the input.
pub fn read_lines(input: &mut BufReader<dyn Read>) -> io::Result<Lines> {
    let (mut lines, mut bytes) = (Lines::new(), 0);
    loop {
        let mut line = Vec::new();
        let limit = LINE_MAX_BYTES as u64 + 1;
        if (&mut *input).take(limit).read_until(b'\n', &mut line)? == 0 {
            return Ok(lines);
        }
        if line.pop_if(|last| *last == b'\n').is_some() {
            line.pop_if(|last| *last == b'\r');
        } else if line.len() > LINE_MAX_BYTES {
            let message = format!("a line is longer than {LINE_MAX_BYTES} bytes");
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        bytes += line.len();
        lines.push_back(line);
        if bytes >= BATCH_BYTES || !input.buffer().contains(&b'\n') {
            return Ok(lines);
        }
    }
}

/// How lines become records.
#[derive(Clone, Copy, Debug)]
pub struct Packing<'a> {
    /// What stands between key and value; none if lines have no keys. Not empty.
    pub separator: Option<&'a [u8]>,
    pub spread: Spread,
    /// The timestamp of the records.
    pub now_ms: i64,
}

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

/// A line lacks the separator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoKey {
    /// The lines that the same call has taken before it.
    pub lines_before: u64,
}

impl Packing<'_> {
    /// Takes lines until none is left, or until the next one would overfill its batch. `begin` returns
    /// the empty batch of a partition.
    pub fn pack(
        &self,
        lines: &mut Lines,
        begin: &dyn Fn(i32) -> BatchBuilder,
    ) -> Result<BTreeMap<i32, BatchBuilder>, NoKey> {
        let (mut batches, mut lines_before) = (BTreeMap::<i32, BatchBuilder>::new(), 0);
        while let Some(line) = lines.front() {
            let (key, value) = split(line, self.separator).ok_or(NoKey { lines_before })?;
            let partition = self.spread.partition(key);
            let batch = batches.entry(partition).or_insert_with(|| begin(partition));
            if batch.record_count() > 0 && batch.size_bytes() + line.len() > BATCH_BYTES {
                break;
            }
            batch.push(self.now_ms, key, Some(value), &[]);
            lines.pop_front();
            lines_before += 1;
        }
        Ok(batches)
    }
}

impl Spread {
    pub(crate) fn partition(self, key: Option<&[u8]>) -> i32 {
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
    let mut words = key.chunks_exact(4);
    for word in &mut words {
        let mut k = u32::from_le_bytes([word[0], word[1], word[2], word[3]]).wrapping_mul(MIX);
        k ^= k >> 24;
        hash = hash.wrapping_mul(MIX) ^ k.wrapping_mul(MIX);
    }
    let rest = words.remainder();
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
    fn lines_end_with_either_line_end_and_the_last_may_have_none() {
        let mut input = BufReader::new(b"one\r\ntwo\n\nlast".as_slice());
        let lines = read_lines(&mut input).unwrap();
        assert_eq!(lines, [b"one".to_vec(), b"two".to_vec(), Vec::new()]);
        assert_eq!(read_lines(&mut input).unwrap(), [b"last".to_vec()]);
        assert!(read_lines(&mut input).unwrap().is_empty());
    }

    #[test]
    fn a_key_ends_at_the_first_separator() {
        let (key, value) = split(b"k::v::w", Some(b"::")).unwrap();
        assert_eq!((key, value), (Some(b"k".as_slice()), b"v::w".as_slice()));
        assert_eq!(split(b"kv", None).unwrap(), (None, b"kv".as_slice()));
    }

    #[test]
    fn packing_ends_at_a_full_batch_and_at_a_line_without_a_key() {
        let long = [b"k:".as_slice(), &[b'v'; BATCH_BYTES]].concat();
        let mut lines = Lines::from([long, b"k:a".to_vec(), b"k:b".to_vec(), b"c".to_vec()]);
        let packing = Packing { separator: Some(b":"), spread: Spread::Only(3), now_ms: 7 };
        let mut pack = || packing.pack(&mut lines, &|_| BatchBuilder::new());
        assert_eq!(pack().unwrap()[&3].record_count(), 1);
        assert_eq!(pack().err(), Some(NoKey { lines_before: 2 }));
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
