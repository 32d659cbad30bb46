//! Reads the keys and certificates of a PEM, DER, PKCS#7, PKCS#12 or JKS file, whatever its name says.
//!
//! An error tells an operator what to change; the caller adds the name of the file. Pure.

mod ber;

use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::Pkcs12Archive;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};

use super::anchors::{Side, Standing};
use super::der::{unwrap, unwrap_sequence, wrap, BITS, FIRST, INTEGER, OCTETS, SEQUENCE};
use super::fields::Certificate;
use super::jks;
use super::parts::{parts, Content, Part};
use crate::Secret;

const JCEKS_MAGIC: &[u8] = &[0xce; 4];

/// Why a file cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("it is encrypted, and no password is set")]
    NoPassword,
    #[error("it is encrypted with another password")]
    WrongPassword,
    #[error(
        "it is a JCEKS file: convert it with `keytool -importkeystore -srckeystore FILE -destkeystore \
         FILE.p12 -deststoretype PKCS12`"
    )]
    Jks,
    #[error(
        "its key has the old encryption of OpenSSL: convert it with `openssl pkcs8 -topk8 -v2 aes256 -in KEY`"
    )]
    OldEncryption,
    #[error(
        "its encryption is not supported: convert a key with `openssl pkcs8 -topk8 -v2 aes256 -in KEY`, and \
         PKCS#12 with `openssl pkcs12 -legacy -nodes -in FILE`"
    )]
    Encryption,
    #[error("it is not PEM, PKCS#12 or JKS, or it is damaged")]
    Format,
}

impl StoreError {
    /// For a file that none of these passwords opens.
    pub(super) fn locked(passwords: &[Secret]) -> StoreError {
        match passwords.is_empty() {
            true => StoreError::NoPassword,
            false => StoreError::WrongPassword,
        }
    }
}

#[derive(Default)]
pub(super) struct Store {
    pub keys: Vec<PrivateKeyDer<'static>>,
    pub certificates: Vec<CertificateDer<'static>>,
    /// A password that is not empty protects the keys.
    pub is_encrypted: bool,
    /// How many further keys it has.
    pub unopened_keys: usize,
    /// Those of the certificates that OpenSSL's trust settings reject.
    pub rejected: Vec<(Side, CertificateDer<'static>)>,
    /// Those whose trust settings list only other purposes.
    pub unlisted: Vec<(Side, CertificateDer<'static>)>,
    /// All that is neither a key nor a certificate.
    pub others: Vec<Part>,
}

impl Store {
    /// Tries each of the passwords.
    pub(crate) fn read(bytes: &[u8], passwords: &[Secret]) -> Result<Store, StoreError> {
        if bytes.starts_with(jks::MAGIC) {
            return jks::read(bytes, passwords);
        }
        if bytes.starts_with(JCEKS_MAGIC) {
            return Err(StoreError::Jks);
        }
        if bytes.starts_with(ber::START) {
            return Store::of_streamed_pkcs12(bytes, passwords);
        }
        match unwrap_sequence(bytes) {
            // Keys and PKCS#12 begin with their versions.
            Some(([INTEGER, 1, 0 | 1, ..], [])) => {
                let key = PrivateKeyDer::try_from(bytes).map_err(|_| StoreError::Format)?;
                Ok(Store { keys: vec![key.clone_key()], ..Store::default() })
            }
            Some(([INTEGER, ..], [])) => Store::of_pkcs12(bytes, passwords),
            _ => Store::of_parts(bytes, passwords),
        }
    }

    fn of_parts(bytes: &[u8], passwords: &[Secret]) -> Result<Store, StoreError> {
        let text = String::from_utf8_lossy(bytes);
        if text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(StoreError::OldEncryption);
        }
        let mut store = Store::default();
        for part in parts(bytes) {
            store.add(part, passwords)?;
        }
        // What can be found in a corrupt JKS or PKCS#12 file is not all of it.
        let is_binary = store.others.iter().any(|it| matches!(it.content, Content::Binary(_)));
        match text.contains("-----BEGIN") || !(is_binary || store.certificates.is_empty()) {
            true => Ok(store),
            false => Err(StoreError::Format),
        }
    }

    fn add(&mut self, part: Part, passwords: &[Secret]) -> Result<(), StoreError> {
        match part.content {
            Content::Certificate(der, settings) => {
                for side in
                    [Side::Client, Side::Server].into_iter().filter(|_| !settings.is_empty())
                {
                    match side.standing_in(&settings).ok_or(StoreError::Format)? {
                        Standing::Trusted => {}
                        Standing::Unlisted => self.unlisted.push((side, der.clone().into())),
                        Standing::Rejected => self.rejected.push((side, der.clone().into())),
                    }
                }
                self.certificates.push(der.into());
            }
            Content::Key(..) if !self.keys.is_empty() => self.unopened_keys += 1,
            Content::Key(label, der) if label.starts_with("ENCRYPTED") => {
                let opened = Store::of_pkcs12(&archive_of(&der), passwords)?;
                (self.keys, self.is_encrypted) = (opened.keys, opened.is_encrypted);
            }
            Content::Key(label, der) => self.keys.push(match label.as_str() {
                "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der.into()),
                "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der.into()),
                _ => PrivateKeyDer::Pkcs8(der.into()),
            }),
            // The file may be half written, and must not replace a complete one.
            Content::Cut(..) => return Err(StoreError::Format),
            // Tools describe their blocks in many ways, and `openssl ecparam` repeats the key's curve.
            Content::Text => {}
            Content::Other(label) if label == "EC PARAMETERS" => {}
            _ => self.others.push(part),
        }
        Ok(())
    }

    fn of_streamed_pkcs12(bytes: &[u8], passwords: &[Secret]) -> Result<Store, StoreError> {
        let file = ber::rewrite(bytes).ok_or(StoreError::Format)?;
        // The library verifies the MAC first, and only then stumbles over the contents.
        let verifies = |password: &str| {
            let read = Pkcs12Archive::from_pkcs12(&file.with_mac, password);
            matches!(read, Ok(_) | Err(Pkcs12Error::DerError(_)))
        };
        match passwords.iter().map(Secret::reveal).chain([""]).any(verifies) {
            true => Store::of_pkcs12(&file.contents, passwords),
            false => Err(StoreError::locked(passwords)),
        }
    }

    fn of_pkcs12(bytes: &[u8], passwords: &[Secret]) -> Result<Store, StoreError> {
        for password in passwords.iter().map(Secret::reveal).chain([""]) {
            match Pkcs12Archive::from_pkcs12(bytes, password) {
                Ok(Pkcs12Archive { keys, mut certs, .. }) => {
                    // A key's own certificate goes before a trusted copy.
                    certs.sort_by_key(|it| it.local_key_id.is_none());
                    let key = |der: &[u8]| PrivatePkcs8KeyDer::from(der.to_vec()).into();
                    return Ok(Store {
                        keys: keys.iter().map(|bag| key(bag.key.as_der())).collect(),
                        certificates: certs
                            .iter()
                            .map(|it| it.cert.as_der().to_vec().into())
                            .collect(),
                        is_encrypted: !password.is_empty(),
                        ..Store::default()
                    });
                }
                Err(
                    Pkcs12Error::UnsupportedEncryptionScheme | Pkcs12Error::UnsupportedMacAlgorithm,
                ) => return Err(StoreError::Encryption),
                Err(_) => {}
            }
        }
        Err(StoreError::locked(passwords))
    }
}

/// A PKCS#12 file with only this encrypted key (RFC 7292). Its library knows the schemes that Java and OpenSSL use.
fn archive_of(key: &[u8]) -> Vec<u8> {
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    const VERSION: &[u8] = &[2, 1, 3];
    let typed = |kind: &[u8], value: &[u8]| wrap(SEQUENCE, &[kind, &wrap(FIRST, &[value])]);
    let list_of = |item: &[u8]| typed(DATA, &wrap(OCTETS, &[&wrap(SEQUENCE, &[item])]));
    wrap(SEQUENCE, &[VERSION, &list_of(&list_of(&typed(SHROUDED_KEY, key)))])
}

/// A key on a curve together with the public key of a certificate (RFC 5915). Java leaves that out, and ring needs it.
/// ring refuses the result unless the two belong together.
pub(super) fn with_public_key(
    key: &PrivateKeyDer<'_>,
    certificate: &CertificateDer<'_>,
) -> Option<PrivateKeyDer<'static>> {
    let after_version = |der| Some(unwrap(INTEGER, unwrap_sequence(der)?.0)?.1);
    let mut fields = after_version(key.secret_der())?;
    if let Some((_algorithm, wrapped)) = unwrap_sequence(fields) {
        fields = after_version(unwrap(OCTETS, wrapped)?.0)?;
    }
    let private = wrap(OCTETS, &[unwrap(OCTETS, fields)?.0]);
    let public = Certificate::parse(certificate)?.key;
    let public = wrap(FIRST + 1, &[&wrap(BITS, &[&[0], public])]);
    Some(PrivateSec1KeyDer::from(wrap(SEQUENCE, &[&[INTEGER, 1, 1], &private, &public])).into())
}
