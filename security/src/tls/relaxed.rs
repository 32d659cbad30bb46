//! Verifies the chains that webpki refuses because it lacks a part of RFC 5280 that company authorities use.
//!
//! webpki gets copies without those parts, and does all its other checks. Their signatures are verified over the originals.
//! For each path that it finds, [`super::constraints`] enforces what the copies lack. Pure.

use std::cell::Cell;
use std::sync::Arc;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use rustls::{CertificateError, Error, OtherError};
use webpki::{anchor_from_trusted_cert, EndEntityCert, KeyUsage, VerifiedPath};

use super::anchors::{may_issue, Side, ANY_PURPOSE};
use super::constraints::{self, NAME_CONSTRAINTS, POLICY_EXTENSIONS};
use super::der::{wrap, Values, OCTETS, OID, SEQUENCE};
use super::fields::{Certificate, Extension, Signed, EXTENSIONS};
use super::version_one::readable;

const EXTENDED_KEY_USAGE: &[u8] = b"\x55\x1d\x25";
const CRITICAL: &[u8] = &[1, 1, 0xff];

/// `refusal` is that of webpki for the originals. It stands unless one of them has such a part.
pub(super) fn reconsider(
    refusal: Error,
    (own, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
    (trusted, side): (&[CertificateDer<'_>], Side),
    now: UnixTime,
) -> Result<(), Error> {
    let sent = Vec::from_iter([own].into_iter().chain(intermediates));
    let issuers = Vec::from_iter(sent.iter().filter_map(|it| Some(Certificate::parse(it)?.issuer)));
    let is_named = |der: &CertificateDer<'_>| {
        Certificate::parse(der).is_some_and(|it| issuers.contains(&it.subject))
    };
    let trusted = Vec::from_iter(trusted.iter().filter(|it| is_named(it) && may_issue(it)));
    if !sent.iter().chain(&trusted).any(|it| relaxed(it).is_some()) {
        return Err(refusal);
    }
    let mut copies =
        Vec::from_iter(sent.iter().map(|it| relaxed(it).unwrap_or_else(|| it[..].into())));
    copies[0] = copy_of(own);
    let pairs = copies
        .iter()
        .zip(&sent)
        .filter_map(|(copy, it)| Some((Signed::parse(copy)?.fields, &it[..])));
    let originals = Originals(pairs.collect());
    let usual = super::config::provider().signature_verification_algorithms.all;
    let algorithms = Vec::from_iter(usual.iter().map(|it| OverOriginal(*it, &originals)));
    let roots = Vec::from_iter(trusted.iter().map(|it| (copy_of(it), &it[..])));
    let (anchors, roots): (Vec<_>, Vec<_>) = roots
        .iter()
        .filter_map(|(copy, it)| Some((anchor_from_trusted_cert(copy).ok()?, *it)))
        .unzip();

    let violation = Cell::new(None);
    let enforce = |path: &VerifiedPath<'_>| {
        let below = [&**path.end_entity()].into_iter().chain(path.intermediate_certificates());
        let below = below.map(|it| originals.of(Signed::parse(&it.der())?.fields));
        let root = anchors.element_offset(path.anchor()).map(|at| roots[at]);
        let path =
            below.chain([root]).map(|it| Certificate::parse(it?)).collect::<Option<Vec<_>>>();
        constraints::enforce(&path.ok_or(webpki::Error::BadDer)?).map_err(|refusal| {
            violation.set(Some(refusal));
            webpki::Error::NameConstraintViolation
        })
    };
    let usage =
        if side == Side::Client { KeyUsage::client_auth() } else { KeyUsage::server_auth() };
    let algorithms =
        Vec::from_iter(algorithms.iter().map(|it| it as &dyn SignatureVerificationAlgorithm));
    let verified = EndEntityCert::try_from(&copies[0]).and_then(|it| {
        it.verify_for_usage(&algorithms, &anchors, &copies[1..], now, usage, None, Some(&enforce))
            .map(drop)
    });
    verified.map_err(|error| match (violation.take(), error) {
        (Some(refusal), _) => refusal.into(),
        (None, webpki::Error::UnknownIssuer) => CertificateError::UnknownIssuer.into(),
        (None, error) => CertificateError::Other(OtherError(Arc::new(error))).into(),
    })
}

/// A copy that webpki can read, for its key and its names. Its signature may be wrong.
pub(super) fn copy_of<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    relaxed(certificate).unwrap_or_else(|| readable(certificate))
}

/// None if the certificate has nothing that webpki lacks, or is malformed.
fn relaxed(certificate: &[u8]) -> Option<CertificateDer<'static>> {
    let extensions = Certificate::parse(certificate)?.extensions()?;
    let mut list = Vec::new();
    let mut has_changed = false;
    for it @ Extension { id, is_critical, value } in &extensions {
        let kept = relaxed_value(it)?;
        has_changed |= kept.as_deref() != Some(*value);
        let critical = if *is_critical { CRITICAL } else { &[] };
        list.extend(
            kept.map(|it| wrap(SEQUENCE, &[&wrap(OID, &[id]), critical, &wrap(OCTETS, &[&it])])),
        );
    }
    let mut outer = Values(certificate);
    let mut parts = Values(outer.take(SEQUENCE)?);
    let all = parts.take(SEQUENCE).filter(|_| has_changed && outer.0.is_empty())?;
    let mut rest = Values(all);
    while *rest.0.first()? != EXTENSIONS {
        rest.take_any()?;
    }
    let list = wrap(EXTENSIONS, &[&wrap(SEQUENCE, &[&list.concat()])]);
    let fields = wrap(SEQUENCE, &[&all[..all.len() - rest.0.len()], &list]);
    Some(wrap(SEQUENCE, &[&fields, parts.0]).into())
}

/// The inner None drops the extension.
fn relaxed_value(Extension { id, value, .. }: &Extension<'_>) -> Option<Option<Vec<u8>>> {
    let allows_any = || {
        Values(value).enter(SEQUENCE).is_some_and(|it| it.each(OID).any(|it| it.0 == ANY_PURPOSE))
    };
    match *id {
        NAME_CONSTRAINTS => constraints::left_to_webpki(value),
        EXTENDED_KEY_USAGE if allows_any() => Some(None),
        _ => Some((!POLICY_EXTENSIONS.contains(id)).then(|| value.to_vec())),
    }
}

/// The signed fields of each copy, and its original.
///
/// Two certificates can have equal copies. The first counts both for the signature and for the constraints, so nobody can
/// pair the signature of one with the constraints of the other.
#[derive(Debug)]
struct Originals<'a>(Vec<(&'a [u8], &'a [u8])>);

impl<'a> Originals<'a> {
    fn of(&self, fields: &[u8]) -> Option<&'a [u8]> {
        self.0.iter().find(|it| it.0 == fields).map(|it| it.1)
    }
}

#[derive(Debug)]
struct OverOriginal<'a>(&'static dyn SignatureVerificationAlgorithm, &'a Originals<'a>);

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let original = Values(signed).take(SEQUENCE).and_then(|it| Signed::parse(self.1.of(it)?));
        self.0.verify_signature(
            key,
            &wrap(SEQUENCE, &[original.ok_or(InvalidSignature)?.fields]),
            signature,
        )
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
