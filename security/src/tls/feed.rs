//! Cuts received bytes into the chunks that rustls takes with the fewest copies.
//!
//! After each record, rustls moves the rest of its input buffer to the front, so a chunk ends with its
//! record. If rustls finds that buffer empty, it shrinks it to 4 KiB, and a full record then costs three
//! more reallocations and the zeroing of 14 KiB. So during a long burst, each chunk includes the first
//! byte of the next record. In TLS 1.3 that byte is a constant (RFC 8446, section 5.2), which is supplied
//! here before it arrives, and checked when it does.
//!
//! rustls gets exactly the peer's bytes, in order, and validates them. This file does no I/O.

use std::io;

use bytes::{Buf, BufMut, BytesMut};

const HEADER_BYTES: usize = 5;
/// The type of every record of TLS 1.3 after the handshake.
const APPLICATION_DATA: u8 = 23;
/// After a burst of at most this size, rustls may shrink its buffer.
const SHORT_BURST_BYTES: usize = 4 << 10;

/// Call `received` after each read from the socket, then `pass` until no bytes are left.
#[derive(Default)]
pub(super) struct Feed {
    /// Of the current record, as far as it has arrived.
    header: [u8; HEADER_BYTES],
    /// How much of that record rustls has.
    passed_bytes: usize,
    /// What has arrived since a read last ended with a record.
    burst_bytes: usize,
    /// Whether the next byte from the socket was supplied in advance.
    is_ahead: bool,
}

impl Feed {
    /// Removes the byte that rustls already has, if any. `arrived` must not be empty.
    pub(crate) fn received(&mut self, arrived: &mut BytesMut) -> io::Result<()> {
        if self.passed_bytes == usize::from(self.is_ahead) {
            self.burst_bytes = 0;
        }
        self.burst_bytes += arrived.len();
        if std::mem::take(&mut self.is_ahead) && arrived.get_u8() != APPLICATION_DATA {
            let error = rustls::Error::from(rustls::InvalidMessage::InvalidContentType);
            return Err(io::Error::other(error));
        }
        Ok(())
    }

    /// Offers the next chunk to `take`, and removes as many bytes as that returns. `may_run_ahead`
    /// requires a completed handshake of TLS 1.3.
    pub(crate) fn pass(
        &mut self,
        arrived: &mut BytesMut,
        may_run_ahead: bool,
        take: impl FnOnce(&[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        for (known, byte) in self.header.iter_mut().skip(self.passed_bytes).zip(&arrived[..]) {
            *known = *byte;
        }
        // An incomplete header has a stale length, but any length ends beyond what has arrived.
        let [.., high, low] = self.header;
        let record_bytes = HEADER_BYTES + usize::from(u16::from_be_bytes([high, low]));
        let left = record_bytes - self.passed_bytes;
        let is_long = self.burst_bytes > SHORT_BURST_BYTES;
        if may_run_ahead && is_long && arrived.len() == left && arrived.capacity() > left {
            arrived.put_u8(APPLICATION_DATA);
            self.is_ahead = true;
        }
        let count = take(&arrived[..arrived.len().min(left + usize::from(is_long))])?;
        arrived.advance(count);
        self.passed_bytes = count.checked_sub(left).unwrap_or(self.passed_bytes + count);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(length: u16) -> Vec<u8> {
        [&[APPLICATION_DATA, 3, 3][..], &length.to_be_bytes(), &vec![7; length.into()]].concat()
    }

    /// What rustls gets after this read.
    fn passed(feed: &mut Feed, read: &[u8], may_run_ahead: bool) -> io::Result<Vec<u8>> {
        let (mut arrived, mut out) = (BytesMut::with_capacity(read.len() + 1), Vec::new());
        arrived.extend_from_slice(read);
        feed.received(&mut arrived)?;
        while !arrived.is_empty() {
            let take = |chunk: &[u8]| io::Write::write(&mut out, &chunk[..chunk.len().min(4096)]);
            assert!(feed.pass(&mut arrived, may_run_ahead, take)? > 0);
        }
        Ok(out)
    }

    #[test]
    fn the_bytes_stay_the_same_wherever_reads_end() {
        let sent = [4100, 0, 300, 4091, 8187].map(record).concat();
        let expected = [&sent[..], &[APPLICATION_DATA]].concat();
        for at in 1..sent.len() - 1 {
            let mut feed = Feed::default();
            let reads = [&sent[..at], &sent[at..=at], &sent[at + 1..]];
            let out = reads.map(|read| passed(&mut feed, read, true).unwrap());
            assert!(out.concat() == expected, "cut at {at}");
        }
    }

    #[test]
    fn only_a_long_burst_runs_ahead_and_the_byte_is_checked() {
        let mut feed = Feed::default();
        let counts = [(5000, false), (5000, true), (10, true), (10, true), (5000, true)]
            .map(|(length, may)| passed(&mut feed, &record(length), may).unwrap().len());
        assert_eq!(counts, [5005, 5006, 14, 15, 5006]);
        assert!(passed(&mut feed, &[21, 3, 3], true).is_err());
    }
}
