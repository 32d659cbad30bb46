//! Appends big-endian numbers to a buffer, for the responses to Produce and Fetch.
//!
//! `bytes::BufMut` does the same, but without link-time optimisation each of its numbers costs two
//! calls. These methods are inlined. Pure; on any shard.

use bytes::BytesMut;

pub(crate) trait Put {
    fn put_slice(&mut self, bytes: &[u8]);

    #[inline]
    fn put_u8(&mut self, number: u8) {
        self.put_slice(&[number]);
    }

    #[inline]
    fn put_i16(&mut self, number: i16) {
        self.put_slice(&number.to_be_bytes());
    }

    #[inline]
    fn put_i32(&mut self, number: i32) {
        self.put_slice(&number.to_be_bytes());
    }

    #[inline]
    fn put_i64(&mut self, number: i64) {
        self.put_slice(&number.to_be_bytes());
    }
}

impl Put for BytesMut {
    #[inline(always)]
    fn put_slice(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}
