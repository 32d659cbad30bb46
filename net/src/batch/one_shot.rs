//! Decompresses a small batch in one call, with a buffer and codec contexts that the thread reuses.
//!
//! Setting up a streaming decoder costs about as much as decompressing a few kilobytes. This file
//! accepts only the usual framing of a single block. It reports no errors: the streaming decoders of
//! `decompress.rs` judge every input that it does not accept.
//!
//! The output buffer is also the codec's window. So a thread retains that buffer and two contexts of
//! fixed size, whatever window a frame declares. A context is kept only after a complete frame, and no
//! result depends on an earlier call. Synchronous; on any thread.

use std::cell::Cell;

use flate2::{Crc, Decompress, FlushDecompress, Status};
use zstd::zstd_safe::DCtx;

use crate::batch::compress::{Codec, XERIAL_HEADER};

/// The largest block of zstd. A larger buffer would accept blocks that the streaming decoder rejects.
const BUFFER_BYTES: usize = 128 << 10;
/// The magic, independent blocks of 64 KiB without checksums, and the checksum of these flags.
const LZ4_HEADER: &[u8] = b"\x04\x22\x4d\x18\x60\x40\x82";
const LZ4_BLOCK_MAX_BYTES: usize = 64 << 10;
const LZ4_UNCOMPRESSED_BIT: u32 = 1 << 31;

thread_local! {
    static SCRATCH: Cell<Option<Box<Scratch>>> = const { Cell::new(None) };
}

/// Calls `read` with the decompressed `input`. `None` unless that is small, usual and valid, and has
/// at most `limit_bytes`.
pub(crate) fn with_decompressed<T>(
    codec: Codec,
    input: &[u8],
    limit_bytes: usize,
    read: impl FnOnce(&[u8]) -> T,
) -> Option<T> {
    let mut scratch = SCRATCH.take().unwrap_or_default();
    let result = scratch.decompress(codec, input).filter(|it| it.len() <= limit_bytes).map(read);
    SCRATCH.set(Some(scratch));
    result
}

struct Scratch {
    buffer: Box<[u8]>,
    zstd: Option<DCtx<'static>>,
    deflate: Option<Decompress>,
}

impl Default for Scratch {
    fn default() -> Scratch {
        Scratch { buffer: vec![0; BUFFER_BYTES].into(), zstd: None, deflate: None }
    }
}

impl Scratch {
    fn decompress<'a>(&'a mut self, codec: Codec, input: &'a [u8]) -> Option<&'a [u8]> {
        match codec {
            Codec::None => Some(input),
            Codec::Gzip => self.gzip(input),
            Codec::Snappy => self.snappy(input),
            Codec::Lz4 => self.lz4(input),
            Codec::Zstd => self.zstd(input),
        }
    }

    /// One member without optional fields (RFC 1952).
    fn gzip(&mut self, input: &[u8]) -> Option<&[u8]> {
        let [0x1f, 0x8b, 8, 0, _, _, _, _, _, _, rest @ ..] = input else { return None };
        let (rest, length) = rest.split_last_chunk()?;
        let (blocks, stored_crc) = rest.split_last_chunk()?;
        let out = self.buffer.get_mut(..u32::from_le_bytes(*length) as usize)?;
        let mut context = self.deflate.take().unwrap_or_else(|| Decompress::new(false));
        let status = context.decompress(blocks, out, FlushDecompress::Finish).ok()?;
        let totals = (context.total_in(), context.total_out());
        if status != Status::StreamEnd || totals != (blocks.len() as u64, out.len() as u64) {
            return None;
        }
        self.deflate.insert(context).reset(false);
        let mut crc = Crc::new();
        crc.update(out);
        (crc.sum() == u32::from_le_bytes(*stored_crc)).then_some(out)
    }

    fn snappy(&mut self, input: &[u8]) -> Option<&[u8]> {
        let block = match input.strip_prefix(XERIAL_HEADER).and_then(<[u8]>::split_first_chunk) {
            Some((length, block)) if u32::from_be_bytes(*length) as usize == block.len() => block,
            // As a raw block, any header of snappy-java begins with a copy, which is invalid.
            _ => input,
        };
        let length = snap::raw::Decoder::new().decompress(block, &mut self.buffer).ok()?;
        Some(&self.buffer[..length])
    }

    fn lz4<'a>(&'a mut self, input: &'a [u8]) -> Option<&'a [u8]> {
        let blocks = input.strip_prefix(LZ4_HEADER)?.strip_suffix(&[0; 4])?;
        let (size, block) = blocks.split_first_chunk()?;
        let size = u32::from_le_bytes(*size);
        let is_single = (size & !LZ4_UNCOMPRESSED_BIT) as usize == block.len();
        if !is_single || !(1..=LZ4_BLOCK_MAX_BYTES).contains(&block.len()) {
            return None;
        }
        if size & LZ4_UNCOMPRESSED_BIT != 0 {
            return Some(block);
        }
        let space = Some(LZ4_BLOCK_MAX_BYTES as i32);
        let length = lz4::block::decompress_to_buffer(block, space, &mut self.buffer).ok()?;
        Some(&self.buffer[..length])
    }

    fn zstd(&mut self, input: &[u8]) -> Option<&[u8]> {
        // An empty last block and a checksum may follow. Another frame would take eight bytes.
        if after_first_zstd_block(input)?.len() > 7 {
            return None;
        }
        let mut context = self.zstd.take().or_else(DCtx::try_create)?;
        let length = context.decompress(&mut self.buffer[..], input).ok()?;
        self.zstd = Some(context);
        Some(&self.buffer[..length])
    }
}

/// `None` for an unusual header of the frame or the block (RFC 8878, section 3.1.1).
fn after_first_zstd_block(frame: &[u8]) -> Option<&[u8]> {
    let blocks = match frame.strip_prefix(b"\x28\xb5\x2f\xfd")? {
        // A window of 128 KiB to 128 MiB. Only the streaming decoder enforces its size.
        [0x00 | 0x04, 0x38..=0x88, rest @ ..] => rest,
        // A single segment, and its size.
        [0x20 | 0x24, _, rest @ ..]
        | [0x60 | 0x64, _, _, rest @ ..]
        | [0xa0 | 0xa4, _, _, _, _, rest @ ..] => rest,
        _ => return None,
    };
    let (&[low, middle, high], rest) = blocks.split_first_chunk()?;
    let is_raw_or_compressed = low & 0b10 == 0;
    let size = u32::from_le_bytes([low, middle, high, 0]) >> 3;
    rest.get(size as usize..).filter(|_| is_raw_or_compressed)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::batch::compress::compress;
    use crate::batch::decompress::decompress_in_steps;

    const LIMIT: usize = 1 << 20;

    fn text(words: usize) -> Vec<u8> {
        (0..words).flat_map(|it| format!("record {} ", it * it).into_bytes()).collect()
    }

    /// The Java producer flushes before it ends the frame.
    fn zstd_stream(plain: &[u8], window_log: u32) -> Vec<u8> {
        let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
        encoder.window_log(window_log).unwrap();
        encoder.write_all(plain).unwrap();
        encoder.flush().unwrap();
        encoder.finish().unwrap()
    }

    fn usual_frames(plain: &[u8]) -> [(Codec, Vec<u8>); 7] {
        let lz4 = |block: &[u8], bit: u32| {
            [LZ4_HEADER, &(block.len() as u32 | bit).to_le_bytes(), block, &[0; 4]].concat()
        };
        [
            (Codec::Gzip, compress(Codec::Gzip, None, plain).unwrap()),
            (Codec::Snappy, compress(Codec::Snappy, None, plain).unwrap()),
            (Codec::Snappy, snap::raw::Encoder::new().compress_vec(plain).unwrap()),
            (Codec::Lz4, lz4(&lz4::block::compress(plain, None, false).unwrap(), 0)),
            (Codec::Lz4, lz4(plain, LZ4_UNCOMPRESSED_BIT)),
            (Codec::Zstd, zstd_stream(plain, 21)),
            (Codec::Zstd, zstd::bulk::compress(plain, 3).unwrap()),
        ]
    }

    fn one_shot(codec: Codec, frame: &[u8]) -> Option<Vec<u8>> {
        with_decompressed(codec, frame, LIMIT, <[u8]>::to_vec)
    }

    #[test]
    fn a_corrupt_frame_gets_the_result_of_a_new_decoder_and_does_not_affect_the_next() {
        let plain = text(30);
        for (codec, frame) in usual_frames(&plain) {
            let flipped = (0..8 * frame.len()).map(|bit| {
                let mut changed = frame.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                changed
            });
            let twice = frame.repeat(2);
            for changed in flipped.chain((0..=twice.len()).map(|end| twice[..end].to_vec())) {
                if let Some(out) = one_shot(codec, &changed) {
                    assert_eq!(decompress_in_steps(codec, &changed, LIMIT), Ok(out), "{changed:?}");
                }
                assert_eq!(one_shot(codec, &frame).as_ref(), Some(&plain), "{changed:?}");
            }
        }
    }

    #[test]
    fn an_abandoned_or_unfinished_read_does_not_affect_the_next() {
        let (long, short) = (text(300), text(7));
        for ((codec, first), (_, next)) in usual_frames(&long).into_iter().zip(usual_frames(&short))
        {
            assert_eq!(with_decompressed(codec, &first, long.len() - 1, |_| ()), None);
            assert_eq!(one_shot(codec, &next).as_ref(), Some(&short));
            let nested = |outer: &[u8]| (one_shot(codec, &next), outer.to_vec());
            let both = with_decompressed(codec, &first, long.len(), nested);
            assert_eq!(both, Some((Some(short.clone()), long.clone())));
        }
    }

    #[test]
    fn a_thread_keeps_the_context_but_no_window() {
        assert_eq!(one_shot(Codec::Zstd, &zstd_stream(&text(300), 27)), Some(text(300)));
        let kept = SCRATCH.take().unwrap().zstd.unwrap();
        assert_eq!(kept.sizeof(), DCtx::create().sizeof());
    }
}
