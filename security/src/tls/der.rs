//! Wraps and unwraps values of DER, for structures that are passed on to a library in another form, or that
//! no library reads. Pure.

use x509_cert::der::{Decode, Encode, Header, Length, SliceReader};

pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
pub(super) const OID: u8 = 0x06;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BITS: u8 = 0x03;
pub(super) const OCTETS: u8 = 0x04;
/// The first optional field of a structure.
pub(super) const FIRST: u8 = 0xa0;

pub(super) fn wrap(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let contents = parts.concat();
    let length = Length::try_from(contents.len()).and_then(|length| length.to_der());
    [&[tag][..], &length.unwrap_or_default(), &contents].concat()
}

/// The contents of the first value, which must have this tag, and the bytes after it.
pub(super) fn unwrap(tag: u8, bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let header = Header::decode(&mut SliceReader::new(bytes).ok()?).ok()?;
    let start = usize::try_from(header.encoded_len().ok()?).ok()?;
    let length = usize::try_from(header.length()).ok()?;
    bytes.get(start..)?.split_at_checked(length).filter(|_| bytes[0] == tag)
}

pub(super) fn unwrap_sequence(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    unwrap(SEQUENCE, bytes)
}

/// Values that follow each other. A call that returns None takes nothing.
#[derive(Clone, Copy, Default)]
pub(super) struct Values<'a>(pub &'a [u8]);

impl<'a> Values<'a> {
    /// The contents of the next value, if it has this tag and is complete.
    pub(crate) fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.0.first().filter(|first| **first == tag)?;
        Some(self.take_any()?.1)
    }

    /// The same with any tag, even one that x509-cert does not know.
    pub(crate) fn take_any(&mut self) -> Option<(u8, &'a [u8])> {
        let (tag, length, rest) = self.header()?;
        let (contents, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, contents))
    }

    /// The values inside the next one, as far as they are there.
    pub(crate) fn enter(&mut self, tag: u8) -> Option<Values<'a>> {
        let (_, length, rest) = self.header().filter(|(found, ..)| *found == tag)?;
        let (contents, rest) = rest.split_at(length.min(rest.len()));
        self.0 = rest;
        Some(Values(contents))
    }

    /// The contents of the values, for as long as they have this tag.
    pub(crate) fn each(mut self, tag: u8) -> impl Iterator<Item = Values<'a>> {
        std::iter::from_fn(move || self.take(tag).map(Values))
    }

    /// The next tag, its length, and all bytes after these.
    fn header(&self) -> Option<(u8, usize, &'a [u8])> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        match first {
            0..=0x7f => Some((tag, first.into(), rest)),
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                Some((tag, digits.iter().fold(0, |sum, it| sum << 8 | usize::from(*it)), rest))
            }
            _ => None,
        }
    }
}
