//! Reads the keys and certificates of a PEM, PKCS#12 or JKS file, whatever its name says.
//!
//! An error tells an operator what to change; the caller adds the name of the file. Pure.

use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::Pkcs12Archive;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use x509_cert::der::Decode;

use super::der::{unwrap, unwrap_sequence, wrap, BITS, FIRST, INTEGER, OCTETS, SEQUENCE};
use super::jks;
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
}

impl Store {
    /// Tries each of the passwords.
    pub fn read(bytes: &[u8], passwords: &[Secret]) -> Result<Store, StoreError> {
        if bytes.starts_with(jks::MAGIC) {
            return jks::read(bytes, passwords);
        }
        if bytes.starts_with(JCEKS_MAGIC) {
            return Err(StoreError::Jks);
        }
        match unwrap_sequence(bytes) {
            // A certificate begins with a sequence, and keys and PKCS#12 with their versions.
            Some(([SEQUENCE, ..], [])) => {
                Ok(Store { certificates: vec![bytes.to_vec().into()], ..Store::default() })
            }
            Some(([INTEGER, 1, 0 | 1, ..], [])) => {
                let key = PrivateKeyDer::try_from(bytes).map_err(|_| StoreError::Format)?;
                Ok(Store { keys: vec![key.clone_key()], ..Store::default() })
            }
            Some((_, [])) => Store::of_pkcs12(bytes, passwords),
            _ => Store::of_pem(&String::from_utf8_lossy(bytes), passwords),
        }
    }

    fn of_pem(text: &str, passwords: &[Secret]) -> Result<Store, StoreError> {
        if text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(StoreError::OldEncryption);
        }
        if !text.contains("-----BEGIN") {
            return Err(StoreError::Format);
        }
        // Editors and YAML leave a byte order mark, or indent the lines.
        let text = Vec::from_iter(text.trim_start_matches('\u{feff}').lines().map(str::trim));
        let text = text.join("\n");
        let has_encrypted = text.contains("BEGIN ENCRYPTED PRIVATE KEY");
        let text = text.replace("ENCRYPTED PRIVATE KEY", "PRIVATE KEY");
        let certificates: Result<_, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let certificates = certificates.map_err(|_| StoreError::Format)?;
        let store = match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
            Ok(key) if has_encrypted => Store::of_pkcs12(&archive_of(key.secret_der()), passwords)?,
            key => Store { keys: key.into_iter().collect(), ..Store::default() },
        };
        Ok(Store { certificates, ..store })
    }

    fn of_pkcs12(bytes: &[u8], passwords: &[Secret]) -> Result<Store, StoreError> {
        for password in passwords.iter().map(Secret::reveal).chain([""]) {
            match Pkcs12Archive::from_pkcs12(bytes, password) {
                Ok(Pkcs12Archive { keys, certs, .. }) => {
                    let key = |der: &[u8]| PrivatePkcs8KeyDer::from(der.to_vec()).into();
                    return Ok(Store {
                        keys: keys.iter().map(|bag| key(bag.key.as_der())).collect(),
                        certificates: certs
                            .iter()
                            .map(|it| it.cert.as_der().to_vec().into())
                            .collect(),
                        is_encrypted: !password.is_empty(),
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
    let certificate = x509_cert::Certificate::from_der(certificate).ok()?;
    let public = &certificate.tbs_certificate().subject_public_key_info().subject_public_key;
    let public = wrap(FIRST + 1, &[&wrap(BITS, &[&[0], public.raw_bytes()])]);
    Some(PrivateSec1KeyDer::from(wrap(SEQUENCE, &[&[INTEGER, 1, 1], &private, &public])).into())
}
