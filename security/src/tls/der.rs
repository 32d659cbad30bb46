//! Wraps and unwraps values of DER, for structures that are passed on to a library in another form. Pure.

use x509_cert::der::{Decode, Encode, Header, Length, SliceReader};

pub(super) const SEQUENCE: u8 = 0x30;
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
