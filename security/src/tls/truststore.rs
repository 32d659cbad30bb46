//! Trusted certificates, with the trust settings and revocation lists of their file. Cheap to clone.
//!
//! [`Anchors`] decides which of them count. An error tells an operator what to change; the caller adds
//! the name of the file.

use std::io;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::RootCertStore;

use super::anchors::{Anchors, Side};
use super::chain::WEAK_RSA_BYTES;
use super::config::provider;
use super::failure::of_error;
use super::fields::Certificate;
use super::parts::{Content, Doubt, Part, Unread};
use super::paths::Claim;
use super::stores::Store;
use super::{Keystore, Revocations};
use crate::Secret;

/// Trusted certificate authorities.
#[derive(Clone)]
pub struct Authorities {
    /// With those that are rejected or revoked.
    pub(super) certificates: Arc<[CertificateDer<'static>]>,
    pub(super) rejected: Arc<[(Side, CertificateDer<'static>)]>,
    pub(super) revocations: Revocations,
    unread: Arc<[Unread]>,
    /// They are not from a file of the operator, who therefore need not renew them.
    pub(super) are_of_machine: bool,
}

impl Authorities {
    /// Reads a file that needs no password.
    pub fn parse(pem: &[u8]) -> io::Result<Authorities> {
        Authorities::open(pem, &[])
    }

    /// Reads a PEM, DER, PKCS#7, PKCS#12 or JKS file.
    pub fn open(file: &[u8], passwords: &[Secret]) -> io::Result<Authorities> {
        let store = Store::read(file, passwords).map_err(io::Error::other)?;
        let mut revocations = Revocations::default();
        let others = store.others.iter().filter_map(|part| add_other(part, &mut revocations));
        let mut unread = Vec::from_iter(others);
        let mut note = |text| unread.push(Unread { doubt: Doubt::None, text });
        if !store.keys.is_empty() {
            note("it has a private key, and every certificate of that key's chain is trusted; keep only the authorities".into());
        }
        let is_readable =
            |der: &[u8]| Certificate::parse(der).is_some_and(|it| it.extensions().is_some());
        for der in store.certificates.iter().filter(|it| !is_readable(it)) {
            let name = Certificate::parse(der).map(|it| it.shown()).unwrap_or_default();
            note(format!("the certificate {name:?} is malformed, and is not trusted"));
        }
        // A distribution's bundle may list other purposes for an authority that the operator has added too.
        let mut rejected = store.rejected;
        for own in &store.unlisted {
            let copies = store.certificates.iter().filter(|it| **it == own.1).count();
            let is_only = store.unlisted.iter().filter(|it| *it == own).count() == copies;
            rejected.extend(is_only.then(|| own.clone()));
        }
        let usable =
            Authorities::new(store.certificates, "it contains no certificate that can be used")?;
        Ok(Authorities { rejected: rejected.into(), revocations, unread: unread.into(), ..usable })
    }

    /// Those of this machine, or in the file that the variable `SSL_CERT_FILE` names. Blocks.
    pub fn of_machine() -> io::Result<Authorities> {
        let all = Authorities::new(
            rustls_native_certs::load_native_certs().certs,
            "there are no certificate authorities to trust: install the package ca-certificates",
        );
        Ok(Authorities { are_of_machine: true, ..all? })
    }

    /// These and those of this machine, if it has any. Blocks.
    pub fn with_those_of_machine(&self) -> io::Result<Authorities> {
        let mut all = rustls_native_certs::load_native_certs().certs;
        all.extend(self.certificates.iter().cloned());
        Ok(Authorities { certificates: all.into(), ..self.clone() })
    }

    /// Keeps the revocations of the truststore that it replaces, if one of those lists has gone or may
    /// be incomplete: a failed download looks the same as a removal. Also returns the issuers of the former.
    pub fn replacing(self, previous: &Authorities) -> (Authorities, Vec<String>) {
        let gone = previous.revocations.lacking_in(&self.revocations, Some(&self));
        let kept = match self.unread.iter().all(|it| it.doubt == Doubt::None) {
            true if gone.is_empty() => return (self, gone),
            true => previous.revocations.without_issuers_of(&self.revocations),
            false => previous.revocations.clone(),
        };
        (Authorities { revocations: kept.with(&self.revocations), ..self }, gone)
    }

    /// The parts of its file that have no effect.
    pub fn unread(&self) -> &[Unread] {
        &self.unread
    }

    /// A sentence for each part that has no effect on clients, or a doubtful one, under these lists.
    pub fn findings(&self, revocations: &Revocations) -> Vec<String> {
        let anchors = Anchors::new(self, Side::Client, revocations);
        let spared = self.parsed().filter(|it| anchors.shares_revoked_serial(it)).map(|it| {
            format!("{:?} is still trusted, although its own list has its serial number, because another certificate may have the same; if it is compromised, remove it", it.shown())
        });
        let excluded = anchors.excluded.iter().map(|(_, name)| {
            format!("{name:?} is not trusted, because it or its issuer is revoked, or marked as rejected for clients")
        });
        let unusable = self.parsed().filter(|it| !has_usable_key(it)).map(|it| {
            format!("{:?} can verify no certificate or handshake, because its key is not RSA with 2,048 bits or more, P-256, P-384, P-521 or Ed25519; replace it", it.shown())
        });
        let unread = self.unread.iter().map(Unread::to_string);
        unread
            .chain(unusable)
            .chain(excluded)
            .chain(spared)
            .chain(self.revocations.doubts(&[self]))
            .collect()
    }

    /// Why a node with this truststore would now refuse the certificate on either side of a connection, whatever
    /// its name.
    pub fn refusal(&self, own: &Keystore, revocations: &Revocations) -> Option<String> {
        let (own, intermediates, now) = (own.certificate(), &own.key.cert[1..], UnixTime::now());
        [Side::Server, Side::Client].into_iter().find_map(|side| {
            let claim = Claim { own, intermediates, side, common_host: None, now };
            Anchors::new(self, side, revocations).verify(claim).err().map(|it| of_error(&it))
        })
    }

    pub(super) fn parsed(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.certificates.iter().filter_map(|der| Certificate::parse(der))
    }

    fn new(certificates: Vec<CertificateDer<'static>>, if_none: &str) -> io::Result<Authorities> {
        if roots(&certificates).is_empty() {
            return Err(io::Error::other(if_none));
        }
        let (rejected, revocations, unread, are_of_machine) = Default::default();
        Ok(Authorities {
            certificates: certificates.into(),
            rejected,
            revocations,
            unread,
            are_of_machine,
        })
    }
}

fn has_usable_key(certificate: &Certificate<'_>) -> bool {
    let all = provider().signature_verification_algorithms.all;
    all.iter().any(|it| *it.public_key_alg_id() == *certificate.key_algorithm)
        && !WEAK_RSA_BYTES.contains(&certificate.key.len())
}

pub(super) fn roots(certificates: &[CertificateDer<'static>]) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.iter().cloned());
    roots
}

/// A certificate that stays unread only takes trust away. Anything else that is corrupt may have been
/// meant to exclude somebody.
fn add_other(part: &Part, revocations: &mut Revocations) -> Option<Unread> {
    match &part.content {
        Content::Malformed(label, _) if label == "CERTIFICATE" => {}
        Content::Other(_) | Content::Remains { is_of_list: false } => {}
        _ => return revocations.add_part(part),
    }
    Some(part.unread(Doubt::Unknown, "which is not read; correct or remove it"))
}
