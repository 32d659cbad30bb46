//! The four codecs of record batches: names, numbers, and compression with a limit on the output.
//!
//! The Java client can read the output: LZ4 frames have independent 64 KiB blocks, and snappy has
//! the framing of snappy-java. `decompress.rs` has the opposite direction. Pure and synchronous; on
//! any shard.

use std::io::Write;

/// The maximum decompressed size of a batch for a reader that needs all of its records at once,
/// such as the command line. Inside the broker, `decompress::decompressed_max_bytes` applies.
pub const DECOMPRESSED_MAX_BYTES: usize = 256 * 1024 * 1024;

/// How the records of a batch are compressed: bits 0 to 2 of its attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Codec {
    None = 0,
    Gzip = 1,
    Snappy = 2,
    Lz4 = 3,
    Zstd = 4,
}

impl Codec {
    pub const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    /// The codec of these attribute bits. 5 to 7 are undefined.
    pub(crate) const fn from_bits(bits: u8) -> Option<Codec> {
        match bits {
            0 => Some(Codec::None),
            1 => Some(Codec::Gzip),
            2 => Some(Codec::Snappy),
            3 => Some(Codec::Lz4),
            4 => Some(Codec::Zstd),
            _ => None,
        }
    }

    /// The name in `compression.type`. `None` is called `uncompressed` there.
    pub const fn name(self) -> &'static str {
        match self {
            Codec::None => "uncompressed",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }

    /// The codec of a `compression.type` value. `producer` is not a codec.
    pub fn from_name(name: &str) -> Option<Codec> {
        Codec::ALL.into_iter().find(|codec| codec.name() == name)
    }
}

/// Why bytes could not be decompressed or compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CompressError {
    /// The codec cannot decode the bytes.
    #[error("the compressed records are damaged")]
    Corrupt,
    /// The output exceeds the limit.
    #[error("the records decompress to more than {limit_bytes} bytes")]
    TooLarge { limit_bytes: usize },
    /// The output of the new codec exceeds the limit.
    #[error("the records exceed {limit_bytes} bytes after compression with the topic's codec")]
    CompressedTooLarge { limit_bytes: usize },
}

/// Compresses `input`. The level is the codec's own number (`compression.gzip.level` and so on).
/// Without a level, or if it is outside of the codec's range, Kafka's default applies.
pub fn compress(codec: Codec, level: Option<i32>, input: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut compression = Compression::new(codec, level, usize::MAX)?;
    compression.write(input)?;
    compression.finish()
}

/// Compresses bytes step by step, with a limit on the output.
pub struct Compression(Encoder);

enum Encoder {
    Plain(Bounded),
    Gzip(flate2::write::GzEncoder<Bounded>),
    Snappy(Box<Snappy>),
    Lz4(lz4::Encoder<Bounded>),
    Zstd(zstd::stream::write::Encoder<'static, Bounded>),
}

impl Compression {
    /// A later step fails with [`std::io::ErrorKind::FileTooLarge`] if the output exceeds
    /// `compressed_max_bytes`. The level is as in [`compress`].
    pub fn new(
        codec: Codec,
        level: Option<i32>,
        compressed_max_bytes: usize,
    ) -> std::io::Result<Compression> {
        let out = Bounded { bytes: Vec::new(), max_bytes: compressed_max_bytes };
        Ok(Compression(match codec {
            Codec::None => Encoder::Plain(out),
            Codec::Gzip => {
                let level = level.filter(|level| (1..=9).contains(level)).unwrap_or(6);
                let level = flate2::Compression::new(level as u32);
                Encoder::Gzip(flate2::write::GzEncoder::new(out, level))
            }
            Codec::Snappy => Encoder::Snappy(Box::new(Snappy::new(out)?)),
            Codec::Lz4 => Encoder::Lz4(lz4_encoder(level, out)?),
            Codec::Zstd => {
                let range = zstd::compression_level_range();
                let level = level.filter(|level| range.contains(level)).unwrap_or(3);
                Encoder::Zstd(zstd::stream::write::Encoder::new(out, level)?)
            }
        }))
    }

    pub fn write(&mut self, input: &[u8]) -> std::io::Result<()> {
        match &mut self.0 {
            Encoder::Plain(out) => out.write_all(input),
            Encoder::Gzip(encoder) => encoder.write_all(input),
            Encoder::Snappy(encoder) => encoder.write(input),
            Encoder::Lz4(encoder) => encoder.write_all(input),
            Encoder::Zstd(encoder) => encoder.write_all(input),
        }
    }

    pub fn finish(self) -> std::io::Result<Vec<u8>> {
        let out = match self.0 {
            Encoder::Plain(out) => out,
            Encoder::Gzip(encoder) => encoder.finish()?,
            Encoder::Snappy(encoder) => (*encoder).finish()?,
            Encoder::Lz4(encoder) => {
                let (out, result) = encoder.finish();
                result?;
                out
            }
            Encoder::Zstd(encoder) => encoder.finish()?,
        };
        Ok(out.bytes)
    }
}

/// A longer output grows in larger steps. Each buffer that it outgrows stays resident for some seconds,
/// whereas unused capacity takes no memory.
const DOUBLING_MAX_BYTES: usize = 512 << 10;
const GROWTH_FACTOR: usize = 16;

/// Bytes with a maximum length.
struct Bounded {
    bytes: Vec<u8>,
    max_bytes: usize,
}

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        if bytes.len() > self.max_bytes - self.bytes.len() {
            return Err(std::io::ErrorKind::FileTooLarge.into());
        }
        let length = self.bytes.len() + bytes.len();
        if length > self.bytes.capacity().max(DOUBLING_MAX_BYTES) {
            let capacity = length.saturating_mul(GROWTH_FACTOR).min(self.max_bytes);
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The header of snappy-java: magic, version 1, lowest compatible version 1.
pub(crate) const XERIAL_HEADER: &[u8; 16] = b"\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01";
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;

/// The framing of snappy-java.
struct Snappy {
    encoder: snap::raw::Encoder,
    /// Input that does not fill a block yet.
    pending: Vec<u8>,
    out: Bounded,
}

impl Snappy {
    fn new(mut out: Bounded) -> std::io::Result<Snappy> {
        out.write_all(XERIAL_HEADER)?;
        Ok(Snappy { encoder: snap::raw::Encoder::new(), pending: Vec::new(), out })
    }

    fn write(&mut self, mut input: &[u8]) -> std::io::Result<()> {
        while self.pending.len() + input.len() >= XERIAL_BLOCK_BYTES {
            let (now, later) = input.split_at(XERIAL_BLOCK_BYTES - self.pending.len());
            self.pending.extend_from_slice(now);
            self.block()?;
            input = later;
        }
        self.pending.extend_from_slice(input);
        Ok(())
    }

    fn block(&mut self) -> std::io::Result<()> {
        let compressed = self.encoder.compress_vec(&self.pending)?;
        self.pending.clear();
        self.out.write_all(&(compressed.len() as u32).to_be_bytes())?;
        self.out.write_all(&compressed)
    }

    fn finish(mut self) -> std::io::Result<Bounded> {
        if !self.pending.is_empty() {
            self.block()?;
        }
        Ok(self.out)
    }
}

const LZ4_DEFAULT_LEVEL: i32 = 9;

fn lz4_encoder(level: Option<i32>, out: Bounded) -> std::io::Result<lz4::Encoder<Bounded>> {
    // In Kafka, the default level selects the fast compressor, which is level 0 here.
    let level = level.filter(|level| (1..=17).contains(level) && *level != LZ4_DEFAULT_LEVEL);
    lz4::EncoderBuilder::new()
        .level(level.unwrap_or(0) as u32)
        .block_mode(lz4::BlockMode::Independent)
        .block_size(lz4::BlockSize::Max64KB)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .build(out)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::decompress::decompress;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn every_codec_restores_its_input(
            seed in proptest::collection::vec(any::<u8>(), 0..512),
            repeats in 0usize..200,
        ) {
            let input: Vec<u8> = seed.iter().copied().cycle().take(seed.len() * repeats).collect();
            for codec in Codec::ALL {
                let compressed = compress(codec, None, &input).expect("compresses");
                let output = decompress(codec, &compressed, input.len()).expect("decompresses");
                prop_assert_eq!(&output, &input);
            }
        }

        #[test]
        fn garbage_never_panics(input in proptest::collection::vec(any::<u8>(), 0..256)) {
            for codec in Codec::ALL {
                let _ = decompress(codec, &input, 1 << 16);
            }
        }
    }

    #[test]
    fn the_default_level_of_lz4_is_its_fast_mode() {
        let input =
            String::from_iter((0..9_000).map(|number| format!("{} ", number * number % 977)));
        let size = |level| compress(Codec::Lz4, level, input.as_bytes()).expect("compresses").len();
        assert_eq!([size(None), size(Some(9))], [size(Some(1)); 2]);
        assert!(size(Some(10)) < size(None));
    }

    #[test]
    fn decompression_stops_at_the_limit() {
        let bomb = vec![0u8; 8 << 20];
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let compressed = compress(codec, None, &bomb).expect("compresses");
            assert!(compressed.len() < 1 << 20, "{codec:?}");
            let error = decompress(codec, &compressed, 1 << 20).unwrap_err();
            assert_eq!(error, CompressError::TooLarge { limit_bytes: 1 << 20 }, "{codec:?}");
        }
    }

    #[test]
    fn raw_snappy_is_supported_and_a_false_length_is_not_allocated() {
        let compressed = snap::raw::Encoder::new().compress_vec(&[7; 1000]).expect("compresses");
        assert_eq!(decompress(Codec::Snappy, &compressed, 1000), Ok(vec![7; 1000]));
        // Six bytes that claim to decompress to 200 MiB.
        let lie = [0x80, 0x80, 0x80, 0x64, 0x00, 0x01];
        assert_eq!(decompress(Codec::Snappy, &lie, 1 << 30), Err(CompressError::Corrupt));
    }

    #[test]
    fn a_truncated_stream_is_an_error() {
        let input = b"a record, and another record, and another record".repeat(50);
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let compressed = compress(codec, None, &input).expect("compresses");
            for length in 0..compressed.len() {
                let out = decompress(codec, &compressed[..length], 1 << 20);
                assert!(out.is_err() || out == Ok(Vec::new()), "{codec:?} cut at {length}");
            }
        }
    }

    #[test]
    fn lz4_frames_have_the_format_of_the_java_client() {
        let compressed = compress(Codec::Lz4, None, b"hello").expect("compresses");
        assert_eq!(&compressed[..4], &0x184d_2204u32.to_le_bytes());
        let flags = compressed[4];
        assert_eq!(flags >> 6, 1, "version 1");
        assert_ne!(flags & 0x20, 0, "independent blocks");
        assert_eq!((compressed[5] >> 4) & 7, 4, "64 KiB blocks");
    }
}
