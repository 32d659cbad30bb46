//! Rewrites a PKCS#12 file from BER to DER, which is all that its library reads.
//!
//! Bouncy Castle and NSS stream their output: lengths are indefinite, and byte strings come in
//! chunks. The file's MAC covers the contents as they were written, so it cannot be verified on the
//! rewritten ones. Nothing is decrypted here. Pure.

use crate::tls::der::{wrap, Values, FIRST, INTEGER, OCTETS, OID, SEQUENCE};

const CONSTRUCTED: u8 = 0x20;
const INDEFINITE: u8 = 0x80;
const END_OF_CONTENTS: &[u8] = &[0, 0];
/// The files of these tools nest ten values.
const DEPTH_MAX: usize = 32;

/// How a file with an indefinite length begins: its version is 3.
pub(super) const START: &[u8] = &[SEQUENCE, INDEFINITE, INTEGER, 1, 3];

/// One file as two that the library takes.
pub(super) struct Rewritten {
    /// The MAC, and the contents as they were written.
    pub with_mac: Vec<u8>,
    /// The contents in DER, without the MAC.
    pub contents: Vec<u8>,
}

/// None if the file is corrupt.
pub(super) fn rewrite(file: &[u8]) -> Option<Rewritten> {
    let with_mac = to_der(file)?;
    let mut fields = Values(Values(&with_mac).take(SEQUENCE)?);
    let version = wrap(INTEGER, &[fields.take(INTEGER)?]);
    let mut content_info = Values(fields.take(SEQUENCE)?);
    let content_type = wrap(OID, &[content_info.take(OID)?]);
    let written = Values(content_info.take(FIRST)?).take(OCTETS)?;

    let content = wrap(FIRST, &[&wrap(OCTETS, &[&to_der(written)?])]);
    let contents = wrap(SEQUENCE, &[&version, &wrap(SEQUENCE, &[&content_type, &content])]);
    Some(Rewritten { with_mac, contents })
}

fn to_der(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let value = take_value(&mut bytes, None, 0)?;
    bytes.is_empty().then(|| value.encoded())
}

struct Value {
    tag: u8,
    /// In DER.
    contents: Vec<u8>,
}

impl Value {
    fn encoded(&self) -> Vec<u8> {
        wrap(self.tag, &[&self.contents])
    }
}

/// `previous` is the tag of the value before this one in the same structure.
fn take_value(bytes: &mut &[u8], previous: Option<u8>, depth: usize) -> Option<Value> {
    if depth > DEPTH_MAX {
        return None;
    }
    let (tag, members) = match **bytes {
        [tag, INDEFINITE, ..] if tag & CONSTRUCTED != 0 => {
            *bytes = &bytes[2..];
            let members = take_members(bytes, depth)?;
            *bytes = bytes.strip_prefix(END_OF_CONTENTS)?;
            (tag, members)
        }
        _ => {
            let mut values = Values(bytes);
            let (tag, mut contents) = values.take_any()?;
            *bytes = values.0;
            if tag & CONSTRUCTED == 0 {
                return Some(Value { tag, contents: contents.to_vec() });
            }
            (tag, take_members(&mut contents, depth).filter(|_| contents.is_empty())?)
        }
    };
    // Encrypted content is a byte string with an implicit tag. It follows its algorithm.
    let is_encrypted_content = tag == FIRST && previous == Some(SEQUENCE);
    Some(if tag == OCTETS | CONSTRUCTED || is_encrypted_content {
        let contents = members.into_iter().flat_map(|chunk| chunk.contents).collect();
        Value { tag: tag & !CONSTRUCTED, contents }
    } else {
        Value { tag, contents: members.iter().flat_map(Value::encoded).collect() }
    })
}

fn take_members(bytes: &mut &[u8], depth: usize) -> Option<Vec<Value>> {
    let mut members: Vec<Value> = Vec::new();
    while !bytes.is_empty() && !bytes.starts_with(END_OF_CONTENTS) {
        members.push(take_value(bytes, members.last().map(|last| last.tag), depth + 1)?);
    }
    Some(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_joined_and_corruption_is_refused() {
        let streamed = [0x30, 0x80, 0x24, 0x80, 4, 1, 7, 4, 2, 8, 9, 0, 0, 0, 0];
        assert_eq!(to_der(&streamed).unwrap(), [0x30, 5, 4, 3, 7, 8, 9]);
        for length in 0..streamed.len() {
            assert_eq!(to_der(&streamed[..length]), None, "cut at {length}");
        }
        assert_eq!(to_der(&[[0x30, 0x80].repeat(100_000), vec![0; 200_000]].concat()), None);
    }
}
