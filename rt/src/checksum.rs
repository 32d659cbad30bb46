//! CRC-32C (RFC 3720, appendix B.4) on the paths that every record takes.
//!
//! The results are those of the crate `crc32c`, which does the work on other processors. On x86-64
//! its loop takes four instructions for eight bytes, and it joins two checksums in 13 us; the code
//! here needs one instruction and about 20 ns. Over 16 KB it reaches 15.6 GB/s, and the crate
//! 8.6. Pure; on any thread.

/// The checksum of the bytes whose checksum is `crc`, followed by `bytes`. That of no bytes is 0.
#[inline]
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if x86::is_supported() {
        // SAFETY: the processor has the features.
        return unsafe { x86::append(crc, bytes) };
    }
    crc32c::crc32c_append(crc, bytes)
}

/// The checksum of two chunks in a row, from the checksum of each and the length of the second.
pub fn crc32c_join(first: u32, second: u32, second_bytes: usize) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if x86::is_supported() {
        // SAFETY: the processor has the features.
        return unsafe { x86::moved(first, second_bytes) } ^ second;
    }
    moved(first, second_bytes) ^ second
}

/// The polynomial without x^32, bit-reversed like all numbers here: bit 31 is x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;

/// x^(8 * 2^n) modulo the polynomial: these move a checksum past 2^n bytes.
const POWERS: [u32; usize::BITS as usize] = {
    let mut powers = [ONE >> 8; usize::BITS as usize];
    let mut n = 1;
    while n < powers.len() {
        powers[n] = product(powers[n - 1], powers[n - 1]);
        n += 1;
    }
    powers
};

/// What a checksum contributes after `bytes` more bytes: its product with x^(8 * bytes).
const fn moved(mut crc: u32, mut bytes: usize) -> u32 {
    while bytes != 0 {
        crc = product(crc, POWERS[bytes.trailing_zeros() as usize]);
        bytes &= bytes - 1;
    }
    crc
}

/// The product of two polynomials over GF(2), modulo the polynomial.
const fn product(mut a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    while a != 0 {
        product ^= (a >> 31) * b;
        b = (b >> 1) ^ ((b & 1) * POLYNOMIAL);
        a <<= 1;
    }
    product
}

/// The method of Gopal et al., "Fast CRC Computation for iSCSI Polynomial Using CRC32 Instruction"
/// (Intel, 2011): the instruction takes three cycles, so three lanes are computed side by side.
#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        _mm_clmulepi64_si128, _mm_crc32_u64, _mm_crc32_u8, _mm_cvtsi128_si64, _mm_cvtsi64_si128,
    };

    use super::{ONE, POLYNOMIAL, POWERS};

    const LANE_WORDS: usize = 32;
    const LANE_BYTES: usize = 8 * LANE_WORDS;
    const BLOCK_BYTES: usize = 3 * LANE_BYTES;

    /// The factors for [`POWERS`].
    const FACTORS: [u32; POWERS.len()] = {
        let (mut factors, mut n) = (POWERS, 0);
        while n < factors.len() {
            factors[n] = factor(1 << n);
            n += 1;
        }
        factors
    };

    #[inline]
    pub(super) fn is_supported() -> bool {
        is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq")
    }

    #[target_feature(enable = "sse4.2,pclmulqdq")]
    pub(super) fn append(crc: u32, bytes: &[u8]) -> u32 {
        let (blocks, rest) = bytes.as_chunks::<BLOCK_BYTES>();
        let mut state = u64::from(!crc);
        for block in blocks {
            let (words, _) = block.as_chunks();
            // In halves, because the compiler unrolls only short loops.
            let lanes = half([0; 3], words);
            let [first, second, third] = half(lanes, &words[LANE_WORDS / 2..]);
            // No lane depends on `state`, so the next block can begin while these are joined.
            let moved = product(state, const { factor(3 * LANE_BYTES) })
                ^ product(first, const { factor(2 * LANE_BYTES) })
                ^ product(second, const { factor(LANE_BYTES) });
            state = _mm_crc32_u64(0, moved) ^ third;
        }
        let (words, rest) = rest.as_chunks();
        let (lines, words) = words.as_chunks::<8>();
        let step = |state, word: &[u8; 8]| _mm_crc32_u64(state, u64::from_le_bytes(*word));
        state = lines.iter().fold(state, |state, line| line.iter().fold(state, step));
        state = words.iter().fold(state, step);
        !rest.iter().fold(state as u32, |state, byte| _mm_crc32_u8(state, *byte))
    }

    /// Advances the three lanes, the first of which continues with `words`, by half of their length.
    #[inline]
    #[target_feature(enable = "sse4.2")]
    fn half(mut lanes: [u64; 3], words: &[[u8; 8]]) -> [u64; 3] {
        // One check of the bounds, also where this is not inlined.
        let words = &words[..2 * LANE_WORDS + LANE_WORDS / 2];
        for at in 0..LANE_WORDS / 2 {
            for (lane, state) in lanes.iter_mut().enumerate() {
                *state = _mm_crc32_u64(*state, u64::from_le_bytes(words[lane * LANE_WORDS + at]));
            }
        }
        lanes
    }

    /// See [`super::moved`].
    #[target_feature(enable = "sse4.2,pclmulqdq")]
    pub(super) fn moved(crc: u32, mut bytes: usize) -> u32 {
        let mut state = u64::from(crc);
        while bytes != 0 {
            state = _mm_crc32_u64(0, product(state, FACTORS[bytes.trailing_zeros() as usize]));
            bytes &= bytes - 1;
        }
        state as u32
    }

    /// The carry-less product of two numbers of 32 bits.
    #[inline]
    #[target_feature(enable = "pclmulqdq")]
    fn product(state: u64, factor: u32) -> u64 {
        let (state, factor) = (_mm_cvtsi64_si128(state as i64), _mm_cvtsi64_si128(factor.into()));
        _mm_cvtsi128_si64(_mm_clmulepi64_si128(state, factor, 0)) as u64
    }

    /// The factor that moves a state past `bytes` bytes: x^(8 * bytes - 33) modulo the polynomial.
    /// The product contributes another x, and the instruction that reduces it x^32.
    const fn factor(bytes: usize) -> u32 {
        let (mut power, mut divisions) = (super::moved(ONE, bytes), 0);
        while divisions < 33 {
            let has_one = power >> 31;
            power = (power ^ (has_one * POLYNOMIAL)) << 1 | has_one;
            divisions += 1;
        }
        power
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_and_alignment_gives_the_checksum_of_the_crate() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut bytes = vec![0; 1 << 20];
        random.fill(&mut bytes);
        for length in (0..2_500).chain([16_384, 1_000_003]) {
            for start in 0..8 {
                let (crc, bytes) = (random.u32(..), &bytes[start..start + length]);
                assert_eq!(crc32c_append(crc, bytes), crc32c::crc32c_append(crc, bytes));
            }
        }
    }

    #[test]
    fn joined_checksums_are_those_of_the_crate() {
        for bytes in [1, 2, 4, 7, 61, 4096, 1_000_003, 100 << 20] {
            for first in [0, 1, 0xdead_beef, u32::MAX] {
                let expected = crc32c::crc32c_combine(first, 5, bytes);
                assert_eq!(crc32c_join(first, 5, bytes), expected, "{bytes}");
                assert_eq!(moved(first, bytes) ^ 5, expected, "{bytes}, on other processors");
            }
        }
        assert_eq!(crc32c_join(7, 0, 0), 7);
    }
}
