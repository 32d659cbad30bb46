//! A private key with its chain of certificates, made from the contents of files. Cheap to clone.
//!
//! An error tells an operator what to change; the caller adds the name of the file.

use std::io;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::config::provider;
use super::fields::Certificate;
use super::p521;
use super::parts::{Doubt, Unread};
use super::relaxed::copy_of;
use super::server::check_name;
use super::stores::{with_public_key, Store};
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
        let mut key = certified(key, all.certificates)?;
        let first = Certificate::parse(&key.cert[0]);
        let (_, expires_s) =
            first.ok_or_else(|| io::Error::other("its certificate is malformed"))?.validity_s;
        unread.extend(keep_chain(&mut key.cert));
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

fn is_current(certificate: &Certificate<'_>) -> bool {
    (certificate.validity_s.0..=certificate.validity_s.1).contains(&UnixTime::now().as_secs())
}

/// Leaves the first certificate and those above it, in that order, and names the others. Java refuses more than ten.
fn keep_chain(all: &mut Vec<CertificateDer<'static>>) -> Vec<Unread> {
    let mut left = all.split_off(1);
    let mut next = 0;
    while let Some(below) = all.get(next).cloned() {
        next += 1;
        left.retain(|it| !all.contains(it));
        let Some(below) =
            Certificate::parse(&below).filter(|it| it.subject != it.issuer || !it.signed.is_by(it))
        else {
            continue;
        };
        // An authority may have several certificates, such as one from each of two roots.
        let parsed = left.iter().filter_map(|der| Some((der, Certificate::parse(der)?)));
        let issuers = Vec::from_iter(
            parsed.filter(|(_, it)| it.subject == below.issuer && it.key != below.key),
        );
        let rank = |it: &Certificate<'_>| (below.signed.is_by(it), is_current(it));
        let best = issuers.iter().map(|(_, it)| rank(it)).max();
        for (der, issuer) in &issuers {
            all.extend((Some(rank(issuer)) == best && !all.contains(der)).then(|| (*der).clone()));
        }
    }
    let unread = |it: Certificate<'_>| Unread {
        doubt: Doubt::None,
        text: format!(
            "a certificate of {:?} is not in the chain of its key, and is not sent",
            it.shown()
        ),
    };
    left.iter().filter_map(|der| Certificate::parse(der)).map(unread).collect()
}

/// The key with its own certificate first. Of several, that is the first that is valid now.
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
        let readable = vec![copy_of(certificate).into_owned()];
        CertifiedKey::new(readable, key.clone()).keys_match().is_ok()
    };
    let is_valid = |it: &CertificateDer<'_>| {
        is_own(it) && Certificate::parse(it).is_some_and(|it| is_current(&it))
    };
    let own = chain.iter().position(is_valid).or_else(|| chain.iter().position(is_own));
    let own = own.ok_or_else(|| match chain.is_empty() {
        true => io::Error::other("it contains no certificate: append that of its key"),
        false => io::Error::other("its private key belongs to none of its certificates"),
    })?;
    chain[..=own].rotate_right(1);
    Ok(CertifiedKey::new(chain, key))
}
