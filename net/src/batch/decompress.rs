//! Decompresses records step by step, with a limit on the output.
//!
//! A compressed batch is untrusted input: a few kilobytes can decompress to gigabytes. So the
//! broker reads the decompressed records chunk by chunk (`record_scan.rs`) and never keeps all of
//! them in memory. Each step needs only the codec's window: up to the limit with zstd, otherwise
//! less than 8 MiB, except for a raw block of snappy, which is decompressed as a whole. Pure and
//! synchronous; on any shard.

use std::io::Read;

use crate::batch::compress::{Codec, CompressError, XERIAL_HEADER};
use crate::batch::one_shot::with_decompressed;
use crate::batch::{Batch, HEADER_BYTES};

/// The maximum decompressed size of a small batch inside the broker.
const DECOMPRESSED_MIN_BYTES: usize = 32 * 1024 * 1024;
/// The maximum decompressed size of a large batch, as a multiple of its own size.
const DECOMPRESSED_RATIO: usize = 8;

/// The maximum decompressed size of a batch that is only scanned. No uncompressed batch can be larger.
pub const SCANNED_MAX_BYTES: usize = i32::MAX as usize;

/// The maximum decompressed size of this batch's records inside the broker. A batch is at most
/// `max.message.bytes` long, so this limits memory and time by the same configuration.
pub fn decompressed_max_bytes(batch: &Batch) -> usize {
    DECOMPRESSED_MIN_BYTES.max(batch.bytes.len().saturating_mul(DECOMPRESSED_RATIO))
}

/// A decompression in progress.
pub(crate) struct Decompression<'a> {
    from: Decoder<'a>,
    left_bytes: usize,
    limit_bytes: usize,
}

enum Decoder<'a> {
    Plain(&'a [u8]),
    Gzip(Box<flate2::read::MultiGzDecoder<&'a [u8]>>),
    Snappy(Snappy<'a>),
    /// `None` after the end of the frame.
    Lz4(Option<lz4::Decoder<&'a [u8]>>),
    Zstd(zstd::stream::read::Decoder<'static, &'a [u8]>),
}

impl<'a> Decompression<'a> {
    /// Decompresses `input` to at most `limit_bytes`.
    pub(crate) fn new(
        codec: Codec,
        input: &'a [u8],
        limit_bytes: usize,
    ) -> Result<Decompression<'a>, CompressError> {
        let corrupt = |_| CompressError::Corrupt;
        let from = match codec {
            Codec::None => Decoder::Plain(input),
            Codec::Gzip => Decoder::Gzip(Box::new(flate2::read::MultiGzDecoder::new(input))),
            Codec::Snappy => Decoder::Snappy(Snappy::new(input)?),
            Codec::Lz4 => Decoder::Lz4(Some(lz4::Decoder::new(input).map_err(corrupt)?)),
            Codec::Zstd => {
                Decoder::Zstd(zstd::stream::read::Decoder::with_buffer(input).map_err(corrupt)?)
            }
        };
        Ok(Decompression { from, left_bytes: limit_bytes, limit_bytes })
    }

    /// Reads the next bytes. Returns their number, 0 at the end.
    pub(crate) fn read(&mut self, out: &mut [u8]) -> Result<usize, CompressError> {
        if self.left_bytes == 0 {
            return match self.step(&mut [0])? {
                0 => Ok(0),
                _ => Err(CompressError::TooLarge { limit_bytes: self.limit_bytes }),
            };
        }
        let space = out.len().min(self.left_bytes);
        let read = self.step(&mut out[..space])?;
        self.left_bytes -= read;
        Ok(read)
    }

    fn step(&mut self, out: &mut [u8]) -> Result<usize, CompressError> {
        let read = match &mut self.from {
            Decoder::Plain(rest) => rest.read(out),
            Decoder::Gzip(from) => from.read(out),
            Decoder::Lz4(from) => read_lz4(from, out),
            Decoder::Zstd(from) => from.read(out),
            Decoder::Snappy(from) => return from.read(out, self.left_bytes, self.limit_bytes),
        };
        read.map_err(|_| CompressError::Corrupt)
    }
}

/// The decoder treats a truncated frame and bytes after the frame as a normal end, but consumers fail on both.
fn read_lz4(from: &mut Option<lz4::Decoder<&[u8]>>, out: &mut [u8]) -> std::io::Result<usize> {
    let read = from.as_mut().map_or(Ok(0), |from| from.read(out))?;
    match from.take_if(|_| read == 0 && !out.is_empty()).map(lz4::Decoder::finish) {
        None | Some(([], Ok(()))) => Ok(read),
        Some(_) => Err(std::io::ErrorKind::InvalidData.into()),
    }
}

/// Whether this is an LZ4 frame whose blocks refer to earlier ones. The Java client cannot read those.
pub fn has_dependent_blocks(batch: &Batch) -> bool {
    const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
    const INDEPENDENT_BLOCKS: u8 = 0x20;
    let flags = batch.bytes[HEADER_BYTES..].strip_prefix(&MAGIC).and_then(<[u8]>::first);
    batch.header.codec() == Some(Codec::Lz4) && flags.is_some_and(|it| it & INDEPENDENT_BLOCKS == 0)
}

/// Decompresses `input` into memory, at most `limit_bytes`. The memory grows with the actual
/// output.
pub fn decompress(
    codec: Codec,
    input: &[u8],
    limit_bytes: usize,
) -> Result<Vec<u8>, CompressError> {
    with_decompressed(codec, input, limit_bytes, <[u8]>::to_vec)
        .map_or_else(|| decompress_in_steps(codec, input, limit_bytes), Ok)
}

pub(super) fn decompress_in_steps(
    codec: Codec,
    input: &[u8],
    limit_bytes: usize,
) -> Result<Vec<u8>, CompressError> {
    let mut decompressing = Decompression::new(codec, input, limit_bytes)?;
    let (mut out, mut step) = (Vec::new(), vec![0; STEP_BYTES]);
    loop {
        match decompressing.read(&mut step)? {
            0 => return Ok(out),
            read => out.extend_from_slice(&step[..read]),
        }
    }
}

/// The number of bytes that are decompressed in one step.
pub(crate) const STEP_BYTES: usize = 32 * 1024;

/// The two forms of snappy: blocks with the header of snappy-java, or one raw block.
struct Snappy<'a> {
    /// Blocks that are not decompressed yet: each after its length, or a single raw block.
    rest: &'a [u8],
    is_framed: bool,
    block: Vec<u8>,
    position: usize,
}

/// The bytes of the magic in snappy-java's header.
const XERIAL_MAGIC_BYTES: usize = 8;
/// A raw block contains the length of its output. Snappy expands data at most 22 times, so no
/// memory is allocated for a larger value, which must be false.
const SNAPPY_RATIO_MAX: usize = 22;

impl<'a> Snappy<'a> {
    fn new(input: &'a [u8]) -> Result<Snappy<'a>, CompressError> {
        let is_framed = input.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]);
        let rest = match is_framed {
            true => input.get(XERIAL_HEADER.len()..).ok_or(CompressError::Corrupt)?,
            // An empty input is not a block.
            false if input.is_empty() => return Err(CompressError::Corrupt),
            false => input,
        };
        Ok(Snappy { rest, is_framed, block: Vec::new(), position: 0 })
    }

    fn read(
        &mut self,
        out: &mut [u8],
        left_bytes: usize,
        limit_bytes: usize,
    ) -> Result<usize, CompressError> {
        while self.position == self.block.len() {
            if self.rest.is_empty() {
                return Ok(0);
            }
            let compressed = self.next_block()?;
            self.decompress(compressed, left_bytes, limit_bytes)?;
        }
        let read = out.len().min(self.block.len() - self.position);
        out[..read].copy_from_slice(&self.block[self.position..self.position + read]);
        self.position += read;
        Ok(read)
    }

    fn next_block(&mut self) -> Result<&'a [u8], CompressError> {
        if !self.is_framed {
            return Ok(std::mem::take(&mut self.rest));
        }
        let (length, after) = self.rest.split_first_chunk::<4>().ok_or(CompressError::Corrupt)?;
        let length = u32::from_be_bytes(*length) as usize;
        let (block, after) = after.split_at_checked(length).ok_or(CompressError::Corrupt)?;
        self.rest = after;
        Ok(block)
    }

    fn decompress(
        &mut self,
        compressed: &[u8],
        left_bytes: usize,
        limit_bytes: usize,
    ) -> Result<(), CompressError> {
        let length = snap::raw::decompress_len(compressed).map_err(|_| CompressError::Corrupt)?;
        if length > left_bytes {
            return Err(CompressError::TooLarge { limit_bytes });
        }
        if length > compressed.len().saturating_mul(SNAPPY_RATIO_MAX) {
            return Err(CompressError::Corrupt);
        }
        self.position = 0;
        self.block.resize(length, 0);
        match snap::raw::Decoder::new().decompress(compressed, &mut self.block) {
            Ok(written) if written == length => Ok(()),
            _ => Err(CompressError::Corrupt),
        }
    }
}
