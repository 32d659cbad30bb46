//! Reads Java's JKS keystores and truststores, format versions 1 and 2.
//!
//! A file is a list of entries, followed by a digest of the store password and that list. The digest is not checked,
//! because Kafka reads a truststore without its password too. Each private key is encrypted with its own password,
//! and has its own digest. Pure.

use ring::digest::{digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::PrivatePkcs8KeyDer;

use super::der::{unwrap, unwrap_sequence, OCTETS};
use super::stores::{Store, StoreError};
use crate::Secret;

pub(super) const MAGIC: &[u8] = &[0xfe, 0xed, 0xfe, 0xed];

const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;

/// Tries each of the passwords on each key.
pub(super) fn read(bytes: &[u8], passwords: &[Secret]) -> Result<Store, StoreError> {
    let (contents, _digest) =
        bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(StoreError::Format)?;
    let entries = Entries::parse(contents).ok_or(StoreError::Format)?;
    let utf_16 =
        |it: &Secret| Vec::from_iter(it.reveal().encode_utf16().flat_map(u16::to_be_bytes));
    let encoded = Vec::from_iter(passwords.iter().map(utf_16));
    let decrypt = |key: &&[u8]| encoded.iter().find_map(|password| decrypt(key, password));
    let keys = Vec::from_iter(entries.keys.iter().filter_map(decrypt));
    if keys.is_empty() && !entries.keys.is_empty() {
        return Err(StoreError::locked(passwords));
    }
    Ok(Store {
        is_encrypted: !keys.is_empty(),
        unopened_keys: entries.keys.len() - keys.len(),
        keys: keys.into_iter().map(|key| PrivatePkcs8KeyDer::from(key).into()).collect(),
        certificates: entries
            .of_keys
            .iter()
            .chain(&entries.trusted)
            .map(|it| it.to_vec().into())
            .collect(),
        ..Store::default()
    })
}

#[derive(Default)]
struct Entries<'a> {
    /// Each is an EncryptedPrivateKeyInfo of PKCS#8.
    keys: Vec<&'a [u8]>,
    of_keys: Vec<&'a [u8]>,
    trusted: Vec<&'a [u8]>,
}

impl<'a> Entries<'a> {
    fn parse(contents: &'a [u8]) -> Option<Entries<'a>> {
        let (mut fields, mut entries) = (Fields(contents.strip_prefix(MAGIC)?), Entries::default());
        let version = fields.u32().filter(|it| [1, 2].contains(it))?;
        for _ in 0..fields.u32()? {
            let (kind, _alias, _created_ms) = (fields.u32()?, fields.text()?, fields.take(8)?);
            let certificates = match kind {
                KEY_ENTRY => {
                    entries.keys.push(fields.bytes()?);
                    fields.u32()?
                }
                CERTIFICATE_ENTRY => 1,
                _ => return None,
            };
            for _ in 0..certificates {
                if version == 2 {
                    let _certificate_type = fields.text()?;
                }
                let list =
                    if kind == KEY_ENTRY { &mut entries.of_keys } else { &mut entries.trusted };
                list.push(fields.bytes()?);
            }
        }
        fields.0.is_empty().then_some(entries)
    }
}

/// The big-endian fields that are not read yet.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.u32()?;
        self.take(length.try_into().ok()?)
    }

    fn u32(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }
}

/// The encrypted data is a salt, the key XORed with a chain of digests that starts at the salt, and a check digest.
fn decrypt(key: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (_algorithm, rest) = unwrap_sequence(unwrap_sequence(key)?.0)?;
    let (salt, rest) = unwrap(OCTETS, rest)?.0.split_at_checked(SHA1_OUTPUT_LEN)?;
    let (encrypted, check) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let blocks = std::iter::successors(Some(salt.to_vec()), |last| Some(sha1(&[password, last])));
    let pairs = encrypted.iter().zip(blocks.skip(1).flatten());
    let plain = Vec::from_iter(pairs.map(|(byte, mask)| byte ^ mask));
    (sha1(&[password, &plain]) == check).then_some(plain)
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &parts.concat()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_file_or_a_huge_count_is_reported_as_corrupt() {
        let entry = b"\0\0\0\x02\0\x01a\0\0\0\0\0\0\0\0\0\x05X.509\0\0\0\x03der";
        let file = |count: u32| {
            [MAGIC, &[0, 0, 0, 2], &count.to_be_bytes(), entry, &[0; SHA1_OUTPUT_LEN]].concat()
        };
        let whole = file(1);
        assert_eq!(read(&whole, &[]).unwrap().certificates[0].as_ref(), b"der");
        for length in 0..whole.len() {
            assert_eq!(read(&whole[..length], &[]).err(), Some(StoreError::Format), "{length}");
        }
        assert_eq!(read(&file(u32::MAX), &[]).err(), Some(StoreError::Format));
    }
}
