//! A private key with its chain of certificates, made from the contents of files. Cheap to clone.
//!
//! An error tells an operator what to change; the caller adds the name of the file. Pure.

use std::io;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use x509_cert::der::Decode;

use super::config::provider;
use super::fields::Certificate;
use super::p521;
use super::parts::{Doubt, Unread};
use super::server::check_name;
use super::stores::{with_public_key, Store};
use super::version_one::readable;
use crate::Secret;

/// A private key with its chain of certificates.
#[derive(Clone)]
pub struct Keystore {
    pub(super) key: Arc<CertifiedKey>,
    unread: Arc<[Unread]>,
    /// When the first certificate expires, in seconds since 1970.
    pub expires_s: u64,
    /// A password protects the key in its file.
    pub is_encrypted: bool,
}

impl Keystore {
    /// Reads a file that needs no password.
    pub fn parse(pem: &[u8]) -> io::Result<Keystore> {
        Keystore::open(&[pem], &[])
    }

    /// Reads PEM, PKCS#12 or JKS files that have a key and its certificates among them, in any order. An error of one file
    /// is a [`super::StoreError`].
    pub fn open(files: &[&[u8]], passwords: &[Secret]) -> io::Result<Keystore> {
        let (mut all, mut unread) = (Store::default(), Vec::new());
        for (index, file) in files.iter().enumerate() {
            let store = Store::read(file, passwords).map_err(io::Error::other)?;
            all.is_encrypted |= store.is_encrypted && all.keys.is_empty() && !store.keys.is_empty();
            let consequence = match index + 1 < files.len() {
                true => "which has no effect in the file of its key",
                false => "which has no effect in a keystore",
            };
            unread.extend(store.others.iter().map(|it| it.unread(Doubt::None, consequence)));
            all.unopened_keys += store.unopened_keys;
            all.keys.extend(store.keys);
            all.certificates.extend(store.certificates);
        }
        // The same file may be named for the key and for its certificates.
        all.keys.dedup();
        if all.keys.len() + all.unopened_keys > 1 {
            let text = "it has several private keys, and only the first that opens is used".into();
            unread.push(Unread { doubt: Doubt::None, text });
        }
        let key = all.keys.into_iter().next().ok_or_else(|| {
            io::Error::other("it contains no private key: append the key, or name its file")
        })?;
        let key = certified(key, all.certificates)?;
        let first = x509_cert::Certificate::from_der(&key.cert[0])
            .map_err(|error| io::Error::other(format!("its certificate is malformed: {error}")))?;
        let expires_s = first.tbs_certificate().validity().not_after.to_unix_duration().as_secs();
        unread.extend(outside_chain(&key.cert));
        let (key, unread) = (Arc::new(key), unread.into());
        Ok(Keystore { key, unread, expires_s, is_encrypted: all.is_encrypted })
    }

    /// The parts of its files that have no effect.
    pub fn unread(&self) -> &[Unread] {
        &self.unread
    }

    pub(super) fn parsed(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.key.cert.iter().filter_map(|der| Certificate::parse(der))
    }

    /// Whether Java's clients accept it for this name or address.
    pub fn is_valid_for(&self, host: &str) -> bool {
        ServerName::try_from(host).is_ok_and(|name| check_name(&self.key.cert[0], &name).is_ok())
    }

    pub(super) fn certificate(&self) -> &CertificateDer<'static> {
        &self.key.cert[0]
    }

    pub(super) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(CertifiedKey::clone(&self.key).into())
    }
}

/// Names the certificates that are neither the first nor above it, such as its renewal if that was appended.
fn outside_chain(chain: &[CertificateDer<'_>]) -> Vec<Unread> {
    let others = chain.iter().filter(|it| **it != chain[0]);
    let mut left = Vec::from_iter(others.filter_map(|der| Certificate::parse(der)));
    let mut issuers = Vec::from_iter(Certificate::parse(&chain[0]).map(|it| it.issuer));
    while let Some(index) = left.iter().position(|it| issuers.contains(&it.subject)) {
        issuers.push(left.remove(index).issuer);
    }
    let unread = |it: Certificate<'_>| Unread {
        doubt: Doubt::None,
        text: format!(
            "a certificate of {:?} is not in the chain of its key; remove what is not needed",
            it.shown()
        ),
    };
    left.into_iter().map(unread).collect()
}

/// The key with its own certificate first.
fn certified(
    key: PrivateKeyDer<'static>,
    mut chain: Vec<CertificateDer<'static>>,
) -> io::Result<CertifiedKey> {
    let completed = chain.iter().filter_map(|certificate| with_public_key(&key, certificate));
    let mut forms = std::iter::once(key.clone_key()).chain(completed);
    let loaded = forms.find_map(|it| provider().key_provider.load_private_key(it).ok());
    let key = loaded.or_else(|| p521::signing_key(&key)).ok_or_else(|| {
        io::Error::other(
            "its private key is not RSA with 2,048 to 4,096 bits, P-256, P-384, P-521 or Ed25519: \
             make a new one with `openssl req -newkey rsa:2048`, and have it signed",
        )
    })?;
    let is_own = |certificate: &CertificateDer<'_>| {
        let readable = vec![readable(certificate).into_owned()];
        CertifiedKey::new(readable, key.clone()).keys_match().is_ok()
    };
    let own = chain.iter().position(is_own).ok_or_else(|| match chain.is_empty() {
        true => io::Error::other("it contains no certificate: append that of its key"),
        false => io::Error::other("its private key belongs to none of its certificates"),
    })?;
    chain[..=own].rotate_right(1);
    Ok(CertifiedKey::new(chain, key))
}
