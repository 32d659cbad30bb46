//! Bounded reads of the protocol's primitive types from a slice.
//!
//! All lengths and counts from the network become slices here. Every length is compared with the
//! remaining bytes before it is used, and nothing is allocated. Varints that are longer than Kafka
//! writes them are refused. Pure; on any shard.

/// The bytes end inside a value, or a length or varint is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the message is truncated or contains an invalid length")]
pub struct Malformed;

/// A position in a message. Each method advances it. After an error the reader must not be used
/// again.
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a> {
    rest: &'a [u8],
    /// The length of the whole message.
    length: usize,
}

impl<'a> Reader<'a> {
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes, length: bytes.len() }
    }

    /// The number of bytes that were read.
    pub(crate) fn position(&self) -> usize {
        self.length - self.rest.len()
    }

    /// The number of remaining bytes.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    #[inline]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        self.rest.split_off(..length).ok_or(Malformed)
    }

    #[inline]
    pub fn skip(&mut self, length: usize) -> Result<(), Malformed> {
        self.take(length).map(|_| ())
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(Malformed)?;
        self.rest = rest;
        Ok(*array)
    }

    #[inline]
    pub fn i8(&mut self) -> Result<i8, Malformed> {
        Ok(i8::from_be_bytes(self.array()?))
    }

    #[inline]
    pub fn i16(&mut self) -> Result<i16, Malformed> {
        Ok(i16::from_be_bytes(self.array()?))
    }

    #[inline]
    pub fn i32(&mut self) -> Result<i32, Malformed> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    #[inline]
    pub fn i64(&mut self) -> Result<i64, Malformed> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    #[inline]
    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    /// An unsigned varint of at most five bytes whose value fits 32 bits.
    #[inline(always)]
    pub fn unsigned_varint(&mut self) -> Result<u32, Malformed> {
        let value = self.unsigned_varlong(5)?;
        u32::try_from(value).map_err(|_| Malformed)
    }

    /// A zigzag varint of 32 bits.
    #[inline(always)]
    pub fn varint(&mut self) -> Result<i32, Malformed> {
        let value = self.unsigned_varint()?;
        Ok((value >> 1) as i32 ^ -((value & 1) as i32))
    }

    /// A zigzag varint of 64 bits.
    #[inline(always)]
    pub fn varlong(&mut self) -> Result<i64, Malformed> {
        let value = self.unsigned_varlong(10)?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    /// Each record has six varints, and nearly all of them have one or two bytes.
    #[inline(always)]
    fn unsigned_varlong(&mut self, bytes_max: usize) -> Result<u64, Malformed> {
        let (value, rest) = match self.rest {
            [only @ ..0x80, rest @ ..] => (u64::from(*only), rest),
            [low, high @ ..0x80, rest @ ..] => {
                (u64::from(low & 0x7f) | u64::from(*high) << 7, rest)
            }
            long => split_varlong(long, bytes_max)?,
        };
        self.rest = rest;
        Ok(value)
    }

    /// The length field of a string, byte field or array: `-1` (compact: 0) is null. It is not
    /// compared with the remaining bytes, because the length of an array is its number of elements.
    #[inline]
    pub fn length(&mut self, width: LengthWidth) -> Result<Option<usize>, Malformed> {
        let length = match width {
            LengthWidth::Two => i64::from(self.i16()?),
            LengthWidth::Four => i64::from(self.i32()?),
            LengthWidth::Compact => i64::from(self.unsigned_varint()?) - 1,
        };
        match length {
            -1 => Ok(None),
            0.. => Ok(Some(length as usize)),
            _ => Err(Malformed),
        }
    }

    /// A nullable byte field: its length, then its bytes.
    #[inline]
    pub fn nullable_bytes(&mut self, width: LengthWidth) -> Result<Option<&'a [u8]>, Malformed> {
        match self.length(width)? {
            None => Ok(None),
            Some(length) => self.take(length).map(Some),
        }
    }

    /// Skips the tagged fields that end a flexible structure (KIP-482).
    pub fn skip_tagged_fields(&mut self) -> Result<(), Malformed> {
        for _ in 0..self.unsigned_varint()? {
            self.unsigned_varint()?;
            let size = self.unsigned_varint()?;
            self.skip(size as usize)?;
        }
        Ok(())
    }
}

/// The unsigned varint at the start of `bytes`, and the bytes after it.
#[inline(never)]
fn split_varlong(bytes: &[u8], bytes_max: usize) -> Result<(u64, &[u8]), Malformed> {
    let mut value = 0;
    for (nth, byte) in bytes.iter().take(bytes_max).enumerate() {
        let bits = u64::from(byte & 0x7f);
        // The tenth byte contains only one bit.
        if nth == 9 && bits > 1 {
            return Err(Malformed);
        }
        value |= bits << (nth * 7);
        if *byte < 0x80 {
            return Ok((value, &bytes[nth + 1..]));
        }
    }
    Err(Malformed)
}

/// The encoding of a length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LengthWidth {
    /// 16 bits, signed: strings in versions that are not flexible.
    Two,
    /// 32 bits, signed: byte fields and arrays in versions that are not flexible.
    Four,
    /// An unsigned varint of the length plus one: all lengths in flexible versions.
    Compact,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_of_every_length_and_past_it() {
        for (bytes, value) in [
            (&[0u8][..], 0i64),
            (&[1], -1),
            (&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01], i64::MIN),
            (&[0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01], i64::MAX),
        ] {
            assert_eq!(Reader::new(bytes).varlong(), Ok(value));
        }
        assert_eq!(Reader::new(&[0xff, 0xff, 0xff, 0xff, 0x0f]).varint(), Ok(i32::MIN));
        assert_eq!(Reader::new(&[0xff, 0xff, 0xff, 0xff, 0x1f]).varint(), Err(Malformed));
        assert_eq!(Reader::new(&[0x80; 11]).varlong(), Err(Malformed));
        let eleven_bits_too_many = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02];
        assert_eq!(Reader::new(&eleven_bits_too_many).varlong(), Err(Malformed));
        assert_eq!(Reader::new(&[0x80]).varint(), Err(Malformed));
    }

    #[test]
    fn lengths_beyond_the_end_fail() {
        let mut reader = Reader::new(&[0, 0, 0, 5, 1, 2]);
        assert_eq!(reader.nullable_bytes(LengthWidth::Four), Err(Malformed));
        assert_eq!(Reader::new(&[0xff, 0xfe]).length(LengthWidth::Two), Err(Malformed));
        assert_eq!(Reader::new(&[0xff, 0xff]).length(LengthWidth::Two), Ok(None));
        assert_eq!(Reader::new(&[0]).length(LengthWidth::Compact), Ok(None));
        assert_eq!(Reader::new(&[1]).length(LengthWidth::Compact), Ok(Some(0)));
    }

    #[test]
    fn tagged_fields_are_skipped_to_their_end_only() {
        let mut reader = Reader::new(&[2, 0, 1, 9, 7, 2, 9, 9, 42]);
        reader.skip_tagged_fields().expect("well formed");
        assert_eq!(reader.i8(), Ok(42));
        assert_eq!(Reader::new(&[1, 0, 5, 1]).skip_tagged_fields(), Err(Malformed));
        assert_eq!(
            Reader::new(&[0xff, 0xff, 0xff, 0xff, 0x0f]).skip_tagged_fields(),
            Err(Malformed)
        );
    }
}
