//! Finds a valid path from a certificate to a trusted authority, for clients and brokers alike.
//!
//! webpki builds the paths from the copies of [`super::relaxed`], and checks signatures, dates, purposes, and
//! constraints on DNS names and addresses. [`super::constraints`] then checks the originals of each path. Pure.

use std::cell::Cell;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, Error, OtherError};
use webpki::{anchor_from_trusted_cert, EndEntityCert, KeyUsage, VerifiedPath};
use x509_cert::der::Decode;
use x509_cert::ext::pkix::BasicConstraints;

use super::anchors::Side;
use super::config::algorithms;
use super::constraints;
use super::fields::{Certificate, Signed};
use super::relaxed::{copy_of, Originals, OverOriginal};

const BASIC_CONSTRAINTS: &[u8] = b"\x55\x1d\x13";

/// What the other side has sent, and what it must prove.
#[derive(Clone, Copy)]
pub(super) struct Claim<'a> {
    pub own: &'a CertificateDer<'a>,
    pub intermediates: &'a [CertificateDer<'a>],
    pub side: Side,
    /// The host name that is accepted because it is the common name.
    pub common_host: Option<&'a str>,
    pub now: UnixTime,
}

/// The trusted certificates that may issue others. The rest are trusted only for themselves, or their owners
/// could pose as anybody.
#[derive(Debug, Default)]
pub(super) struct Issuers {
    anchors: Vec<TrustAnchor<'static>>,
    /// In the same order.
    originals: Vec<CertificateDer<'static>>,
}

impl Issuers {
    pub(crate) fn among(trusted: &[CertificateDer<'static>]) -> Issuers {
        let (anchors, originals) = trusted
            .iter()
            .filter(|it| Certificate::parse(it).is_some_and(|it| may_issue(&it)))
            .filter_map(|it| {
                let copy = copy_of(it);
                let anchor = anchor_from_trusted_cert(&copy).ok()?.to_owned();
                Some((anchor, it.clone()))
            })
            .unzip();
        Issuers { anchors, originals }
    }

    pub(crate) fn verify(&self, claim: Claim<'_>) -> Result<(), Error> {
        let sent = || [claim.own].into_iter().chain(claim.intermediates);
        let copies = Vec::from_iter(sent().map(copy_of));
        let originals = Originals::new(copies.iter().zip(sent()));
        let wrapped =
            Vec::from_iter(algorithms().all.iter().map(|it| OverOriginal(*it, &originals)));
        let all =
            Vec::from_iter(wrapped.iter().map(|it| it as &dyn SignatureVerificationAlgorithm));

        let violation = Cell::new(None);
        let enforce = |path: &VerifiedPath<'_>| {
            let below = [&**path.end_entity()].into_iter().chain(path.intermediate_certificates());
            let below = below.map(|it| originals.of(Signed::parse(&it.der())?.fields));
            let root = self.anchors.element_offset(path.anchor()).map(|at| &self.originals[at][..]);
            let path =
                below.chain([root]).map(|it| Certificate::parse(it?)).collect::<Option<Vec<_>>>();
            let path = path.ok_or(webpki::Error::BadDer)?;
            constraints::enforce(&path, claim.side, claim.common_host).map_err(|refusal| {
                violation.set(Some(refusal));
                webpki::Error::NameConstraintViolation
            })
        };
        let usage = match claim.side {
            Side::Client => KeyUsage::client_auth(),
            Side::Server => KeyUsage::server_auth(),
        };
        let (anchors, now) = (&self.anchors, claim.now);
        let verified = EndEntityCert::try_from(&copies[0]).and_then(|it| {
            it.verify_for_usage(&all, anchors, &copies[1..], now, usage, None, Some(&enforce))
                .map(drop)
        });
        verified.map_err(|error| violation.take().map_or_else(|| named(error).into(), Error::from))
    }
}

/// As in Java: an authority, or a certificate of version 1, which cannot say what it is.
fn may_issue(certificate: &Certificate<'_>) -> bool {
    let basic = certificate.extension(BASIC_CONSTRAINTS).flatten();
    certificate.is_version_one
        || basic.is_some_and(|it| BasicConstraints::from_der(it).is_ok_and(|it| it.ca))
}

/// The error decides which alert the other side gets. rustls keeps its own conversion private.
fn named(error: webpki::Error) -> CertificateError {
    use webpki::Error as Cause;
    match error {
        Cause::BadDer | Cause::BadDerTime | Cause::TrailingData(_) => CertificateError::BadEncoding,
        Cause::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Cause::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Cause::InvalidCertValidity => CertificateError::Expired,
        Cause::UnknownIssuer => CertificateError::UnknownIssuer,
        Cause::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Cause::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Cause::UnsupportedSignatureAlgorithmContext(it) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: it.signature_algorithm_id,
                supported_algorithms: it.supported_algorithms,
            }
        }
        Cause::UnsupportedSignatureAlgorithmForPublicKeyContext(it) => {
            CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                signature_algorithm_id: it.signature_algorithm_id,
                public_key_algorithm_id: it.public_key_algorithm_id,
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}
