//! Which certificates of a truststore still count, after revocations and OpenSSL's trust settings.
//!
//! webpki ends a chain at the first trusted certificate, and never looks at what is above it. So a
//! revoked or rejected authority must leave the truststore, together with all that it has issued there.
//! The certificates that the other side sends are checked one by one, whether or not its chain needs
//! them. Pure.

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};

use super::chain::WEAK_RSA_BYTES;
use super::der::{Values, FIRST, OID, SEQUENCE};
use super::failure::Refusal;
use super::fields::{Certificate, Name};
use super::paths::{Claim, Issuers};
use super::{Authorities, Revocations};

/// Tools draw 8 to 20 bytes, of which the first may be zero. Such numbers do not collide.
const RANDOM_SERIAL_MIN_BYTES: usize = 6;
pub(super) const ANY_PURPOSE: &[u8] = b"\x55\x1d\x25\x00";

/// Whose certificate is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Server,
}

/// What OpenSSL's trust settings say about a purpose.
pub(super) enum Standing {
    Trusted,
    /// They trust the certificate only for others.
    Unlisted,
    Rejected,
}

impl Side {
    /// Reads what `openssl x509 -addtrust` and `-addreject` append to a certificate. None if that is malformed.
    pub(crate) fn standing_in(self, settings: &[u8]) -> Option<Standing> {
        let purpose: &[u8] = match self {
            Side::Client => b"\x2b\x06\x01\x05\x05\x07\x03\x02",
            Side::Server => b"\x2b\x06\x01\x05\x05\x07\x03\x01",
        };
        let names = |list| Values(list).each(OID).any(|it| [purpose, ANY_PURPOSE].contains(&it.0));
        let mut fields = Values(Values(settings).take(SEQUENCE)?);
        let (trusted, rejected) = (fields.take(SEQUENCE), fields.take(FIRST));
        // An alias and a key id may follow.
        while fields.take_any().is_some() {}
        fields.0.is_empty().then_some(
            match (rejected.is_some_and(names), trusted.is_none_or(names)) {
                (true, _) => Standing::Rejected,
                (false, false) => Standing::Unlisted,
                (false, true) => Standing::Trusted,
            },
        )
    }
}

#[derive(Debug, Default)]
pub(super) struct Anchors {
    pub trusted: Vec<CertificateDer<'static>>,
    /// The subjects of the other certificates of the truststore, also as text.
    pub excluded: Vec<(Name, String)>,
    issuers: Issuers,
    rejected_keys: Vec<Vec<u8>>,
    revocations: Revocations,
}

impl Anchors {
    pub(crate) fn new(all: &Authorities, side: Side, revocations: &Revocations) -> Anchors {
        let rejected = all.rejected.iter().filter(|(it, _)| *it == side);
        let rejected = rejected.filter_map(|(_, der)| Certificate::parse(der));
        let mut anchors = Anchors {
            rejected_keys: rejected.map(|it| it.key.to_vec()).collect(),
            revocations: all.revocations.with(revocations),
            ..Anchors::default()
        };
        let parsed =
            all.certificates.iter().filter_map(|der| Some((der, Certificate::parse(der)?)));
        let mut left = Vec::from_iter(parsed.filter(|(_, it)| it.extensions().is_some()));
        loop {
            // An authority that was issued again keeps its name, and so does its successor with a new key.
            let has_issuer = |own: &Certificate<'_>| {
                left.iter().any(|(_, it)| it.subject == own.issuer && own.signed.is_by(it))
            };
            let is_out = |own: &Certificate<'_>| {
                anchors.refusal(own, true).is_some()
                    || (anchors.has_excluded(&own.issuer) && !has_issuer(own))
            };
            let Some(index) = left.iter().position(|(_, it)| is_out(it)) else { break };
            let (_, out) = left.remove(index);
            anchors.excluded.push((out.subject.clone(), out.shown()));
        }
        anchors.trusted = left.into_iter().map(|(der, _)| der.clone()).collect();
        anchors.issuers = Issuers::among(&anchors.trusted);
        anchors
    }

    /// Accepts a certificate that is trusted itself or has a valid path, unless one that was sent is revoked or
    /// rejected.
    pub(crate) fn verify(&self, claim: Claim<'_>) -> Result<(), Error> {
        let Claim { own, intermediates, now, .. } = claim;
        let verify = || match self.is_pinned(own, now)? {
            true => Ok(()),
            false => self.issuers.verify(claim),
        };
        if self.revocations.is_empty() && self.rejected_keys.is_empty() {
            return verify();
        }
        let chain = [own].into_iter().chain(intermediates).map(|der| Certificate::parse(der));
        let chain = chain.collect::<Option<Vec<_>>>().ok_or(CertificateError::BadEncoding)?;
        match chain
            .iter()
            .enumerate()
            .find_map(|(index, it)| Some((index, self.refusal(it, index > 0)?)))
        {
            Some((0, refusal)) => Err(refusal.into()),
            Some(_) => Err(Refusal::ExcludedAuthority.into()),
            None => verify().map_err(|error| {
                // webpki would advise to add the authority to the truststore.
                let is_unknown = error == CertificateError::UnknownIssuer.into();
                match is_unknown && chain.iter().any(|it| self.has_excluded(&it.issuer)) {
                    true => Refusal::ExcludedAuthority.into(),
                    false => error,
                }
            }),
        }
    }

    /// Whether a chain that was once accepted is now revoked or rejected. `is_valid` verifies it.
    pub(crate) fn revoke(
        &self,
        chain: &[&CertificateDer<'_>],
        is_valid: impl FnOnce() -> bool,
    ) -> bool {
        if self.revocations.is_empty() && self.rejected_keys.is_empty() {
            return false;
        }
        let chain = Vec::from_iter(chain.iter().filter_map(|der| Certificate::parse(der)));
        // The successor of an excluded authority may have its name.
        chain.iter().enumerate().any(|(index, it)| self.refusal(it, index > 0).is_some())
            || chain.iter().any(|it| self.has_excluded(&it.issuer)) && !is_valid()
    }

    /// Whether it is a root whose list has its serial number, probably for another certificate. That is
    /// common where both are numbered from 1, and excluding the root would lock everybody out.
    pub(crate) fn shares_revoked_serial(&self, root: &Certificate<'_>) -> bool {
        root.is_self_issued()
            && root.serial.len() < RANDOM_SERIAL_MIN_BYTES
            && self.revocations.revokes(root)
    }

    /// Whether the certificate is one of the trusted ones. Fails if it is, but not at this time, or if its key is weak.
    fn is_pinned(&self, own: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        let Some(parsed) = Certificate::parse(own) else { return Ok(false) };
        if WEAK_RSA_BYTES.contains(&parsed.key.len()) {
            return Err(Refusal::WeakKey.into());
        }
        let (start_s, end_s) = parsed.validity_s;
        match self.trusted.iter().any(|it| it == own) {
            true if now.as_secs() > end_s => Err(CertificateError::Expired.into()),
            true if now.as_secs() < start_s => Err(CertificateError::NotValidYet.into()),
            is_trusted => Ok(is_trusted),
        }
    }

    fn refusal(&self, certificate: &Certificate<'_>, is_issuer: bool) -> Option<Refusal> {
        let is_rejected = self.rejected_keys.iter().any(|key| key == certificate.key);
        let is_spared = is_issuer && self.shares_revoked_serial(certificate);
        let revoked =
            (self.revocations.revokes(certificate) && !is_spared).then_some(Refusal::Revoked);
        revoked.or(is_rejected.then_some(Refusal::Distrusted))
    }

    fn has_excluded(&self, name: &Name) -> bool {
        self.excluded.iter().any(|(subject, _)| subject == name)
    }
}
