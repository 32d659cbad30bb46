//! Zstandard windows: every window that a Kafka client may choose can be read, even if the data
//! refers far back in a large batch. Larger windows are refused, as in Kafka.

use std::io::Write;

use chronik_net::compress::{Codec, CompressError};
use chronik_net::decompress::decompress;
use zstd::stream::raw::CParameter;

/// Windows are powers of two. 128 MiB is the window of level 22, the highest one, and the maximum
/// that decoders accept by default.
const WINDOW_LOG_MAX: u32 = 27;
/// The distance after which the same bytes are repeated.
const DISTANCE_BYTES: usize = 12 << 20;
const LIMIT_BYTES: usize = 64 << 20;

/// Incompressible bytes, twice: only a window of more than `DISTANCE_BYTES` finds the repetition.
fn far_repeated() -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15u64;
    let mut bytes: Vec<u8> = std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    })
    .flatten()
    .take(DISTANCE_BYTES)
    .collect();
    bytes.extend_from_within(..);
    bytes
}

/// Compresses like a client that does not know the length in advance.
fn compressed(bytes: &[u8], window_log: u32) -> Vec<u8> {
    let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
    encoder.set_parameter(CParameter::WindowLog(window_log)).unwrap();
    encoder.set_parameter(CParameter::EnableLongDistanceMatching(true)).unwrap();
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn every_window_that_a_client_may_choose_can_be_read() {
    let bytes = far_repeated();
    for window_log in [10, 21, 23, 24, 25, WINDOW_LOG_MAX] {
        let frame = compressed(&bytes, window_log);
        let reaches_back = frame.len() < bytes.len() * 3 / 4;
        assert_eq!(reaches_back, 1 << window_log > DISTANCE_BYTES, "window 2^{window_log}");
        let decompressed = decompress(Codec::Zstd, &frame, LIMIT_BYTES);
        assert!(
            decompressed.is_ok_and(|decompressed| decompressed == bytes),
            "window 2^{window_log}"
        );
    }
    // If the length is known in advance, the window has the size of the content.
    let frame = zstd::bulk::compress(&bytes, 3).unwrap();
    let decompressed = decompress(Codec::Zstd, &frame, LIMIT_BYTES);
    assert!(decompressed.is_ok_and(|decompressed| decompressed == bytes));
}

#[test]
fn a_larger_window_is_refused_as_in_kafka() {
    let frame = compressed(b"small, in a window of 256 MiB", WINDOW_LOG_MAX + 1);
    let refused = decompress(Codec::Zstd, &frame, LIMIT_BYTES);
    assert!(matches!(refused, Err(CompressError::Corrupt)), "{refused:?}");
}
