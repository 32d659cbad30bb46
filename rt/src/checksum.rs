//! CRC-32C (RFC 3720, appendix B.4) of record batches, which every produce computes twice.
//!
//! The results are those of the crate `crc32c`, which does all work on other processors and for
//! short inputs. On x86-64 its loop takes four instructions for eight bytes, so long inputs go
//! through an unrolled one here (perf/runs/2026-12-25-requests.md). Pure; on any thread.

/// The checksum of the bytes whose checksum is `crc`, followed by `bytes`. That of no bytes is 0.
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if bytes.len() >= x86::BLOCK_BYTES
        && is_x86_feature_detected!("sse4.2")
        && is_x86_feature_detected!("pclmulqdq")
    {
        let (blocks, rest) = bytes.as_chunks();
        // SAFETY: the processor has both features.
        let crc = unsafe { x86::append_blocks(crc, blocks) };
        return crc32c::crc32c_append(crc, rest);
    }
    crc32c::crc32c_append(crc, bytes)
}

/// The method of Gopal et al., "Fast CRC Computation for iSCSI Polynomial Using CRC32 Instruction"
/// (Intel, 2011): the instruction takes three cycles, so three lanes are computed side by side.
#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        _mm_clmulepi64_si128, _mm_crc32_u64, _mm_cvtsi128_si64, _mm_cvtsi64_si128,
    };

    const LANE_WORDS: usize = 16;
    const LANE_BYTES: usize = 8 * LANE_WORDS;
    pub(super) const BLOCK_BYTES: usize = 3 * LANE_BYTES;

    #[target_feature(enable = "sse4.2,pclmulqdq")]
    pub(super) fn append_blocks(crc: u32, blocks: &[[u8; BLOCK_BYTES]]) -> u32 {
        let mut state = u64::from(!crc);
        for block in blocks {
            let (words, _) = block.as_chunks();
            let (mut first, mut second, mut third) = (0, 0, 0);
            for at in 0..LANE_WORDS {
                first = _mm_crc32_u64(first, u64::from_le_bytes(words[at]));
                second = _mm_crc32_u64(second, u64::from_le_bytes(words[LANE_WORDS + at]));
                third = _mm_crc32_u64(third, u64::from_le_bytes(words[2 * LANE_WORDS + at]));
            }
            // No lane depends on `state`, so the next block can begin while these are joined.
            let moved = product(state, const { factor(3 * LANE_BYTES) })
                ^ product(first, const { factor(2 * LANE_BYTES) })
                ^ product(second, const { factor(LANE_BYTES) });
            state = _mm_crc32_u64(0, moved) ^ third;
        }
        !(state as u32)
    }

    /// The carry-less product of two numbers of 32 bits.
    #[inline]
    #[target_feature(enable = "pclmulqdq")]
    fn product(state: u64, factor: u32) -> u64 {
        let (state, factor) = (_mm_cvtsi64_si128(state as i64), _mm_cvtsi64_si128(factor.into()));
        _mm_cvtsi128_si64(_mm_clmulepi64_si128(state, factor, 0)) as u64
    }

    /// The factor that moves a state past so many bytes: x^(8 * bytes - 33) modulo the polynomial,
    /// bit-reversed. The product contributes another x, and the instruction that reduces it x^32.
    const fn factor(bytes: usize) -> u32 {
        const POLYNOMIAL: u32 = 0x82f6_3b78;
        let (mut power, mut exponent) = (1 << 31, 0);
        while exponent < 8 * bytes - 33 {
            power = (power >> 1) ^ ((power & 1) * POLYNOMIAL);
            exponent += 1;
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
}
