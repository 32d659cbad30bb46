//! The default partitioners of the Kafka client libraries, and which of them has written a topic.
//!
//! Each hashes keys in its own way, so the same key usually gets another partition from each.

/// A library's default mapping from keys to partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioner {
    /// MurmurHash2, as also in franz-go, KafkaJS and kafka-python.
    #[default]
    Java,
    /// CRC-32. An empty key gets partition 0, as with `consistent`; the library's default picks a random one.
    Librdkafka,
    /// FNV-1a.
    Sarama,
}

/// The partitioners that would have put all sampled keys into the partitions that hold them.
#[derive(Debug)]
pub struct Sample {
    partitions: usize,
    pub keys: u64,
    pub fitting: Vec<Partitioner>,
}

impl Partitioner {
    pub const ALL: [Partitioner; 3] = [Self::Java, Self::Librdkafka, Self::Sarama];

    pub fn name(self) -> &'static str {
        match self {
            Self::Java => "java",
            Self::Librdkafka => "librdkafka",
            Self::Sarama => "sarama",
        }
    }

    pub(crate) fn partition(self, key: &[u8], partitions: usize) -> i32 {
        let hash = match self {
            Self::Java => murmur2(key) & 0x7fff_ffff,
            Self::Librdkafka => crc32(key),
            Self::Sarama => fnv1a(key).cast_signed().unsigned_abs(),
        };
        (hash as usize % partitions.max(1)) as i32
    }
}

impl Sample {
    /// Of a topic with this number of partitions.
    pub fn new(partitions: usize) -> Sample {
        Sample { partitions, keys: 0, fitting: Partitioner::ALL.to_vec() }
    }

    /// An empty key proves nothing, because librdkafka puts it anywhere.
    pub fn add(&mut self, partition: i32, key: Option<&[u8]>) {
        let Some(key) = key.filter(|key| !key.is_empty()) else { return };
        self.keys += 1;
        self.fitting.retain(|it| it.partition(key, self.partitions) == partition);
    }
}

fn crc32(key: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(key);
    crc.sum()
}

fn fnv1a(key: &[u8]) -> u32 {
    key.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// MurmurHash2 with Kafka's seed.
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

    /// The partitions among 6 and 997 from librdkafka 2.0.2 (`murmur2` and `consistent`) and Sarama 1.63.
    #[test]
    fn keys_get_the_same_partition_as_with_each_library() {
        let (bytes, long) = (Vec::from_iter(0..=255), vec![b'k'; 70_000]);
        let vectors: [(&[u8], _); _] = [
            (b"", [[3, 109], [0, 0], [3, 743]]),
            (b"a", [[4, 104], [3, 219], [0, 204]]),
            (b"o-42", [[0, 339], [5, 111], [5, 346]]),
            (b"o-420", [[5, 799], [3, 698], [1, 894]]),
            ("schlüssel".as_bytes(), [[0, 934], [0, 640], [3, 210]]),
            (&[0], [[2, 460], [1, 784], [3, 204]]),
            (&[255, 254, 128, 0, 1], [[3, 27], [1, 821], [1, 11]]),
            (&bytes, [[4, 579], [1, 391], [5, 260]]),
            (&long, [[4, 658], [2, 107], [1, 489]]),
        ];
        for (index, (key, expected)) in vectors.into_iter().enumerate() {
            let found = Partitioner::ALL.map(|it| [6, 997].map(|count| it.partition(key, count)));
            assert_eq!(found, expected, "key {index}");
        }
    }

    #[test]
    fn each_key_but_an_empty_one_narrows_a_sample() {
        let mut sample = Sample::new(6);
        sample.add(4, Some(b""));
        sample.add(4, None);
        assert_eq!((sample.keys, sample.fitting.len()), (0, 3));
        sample.add(5, Some(b"o-42"));
        assert_eq!(sample.fitting, [Partitioner::Librdkafka, Partitioner::Sarama]);
        sample.add(3, Some(b"o-420"));
        assert_eq!(sample.fitting, [Partitioner::Librdkafka]);
        sample.add(4, Some(b"a"));
        assert_eq!(sample.fitting, []);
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
