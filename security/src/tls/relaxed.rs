//! Makes copies of certificates that webpki accepts, and verifies their signatures over the originals.
//!
//! webpki lacks parts of RFC 5280 that company authorities use. The copies are without them, so the caller must
//! apply [`super::constraints`] to the originals. webpki also reads only version 3 of X.509, whereas
//! `openssl x509 -req` makes version 1, and Java accepts it. Without extensions the two differ in one field. Pure.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};

use super::anchors::ANY_PURPOSE;
use super::certificate_policies::POLICY_EXTENSIONS;
use super::constraints::{self, NAME_CONSTRAINTS};
use super::der::{wrap, Values, FIRST, INTEGER, OCTETS, OID, SEQUENCE};
use super::fields::{only_sequence, Certificate, Extension, Signed, EXTENSIONS};

const EXTENDED_KEY_USAGE: &[u8] = b"\x55\x1d\x25";
const CRITICAL: &[u8] = &[1, 1, 0xff];
const VERSION_THREE: &[u8] = &[FIRST, 3, INTEGER, 1, 2];

/// A copy that webpki can read. Its signature holds only with [`OverOriginal`].
pub(super) fn copy_of<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    let changed = || {
        let mut parts = only_sequence(certificate)?;
        let (all, parsed) = (parts.take(SEQUENCE)?, Certificate::parse(certificate)?);
        let extensions = parsed.extensions()?;
        let fields = match *all.first()? != FIRST && extensions.is_empty() {
            true => wrap(SEQUENCE, &[VERSION_THREE, all]),
            false => relaxed(all, &extensions)?,
        };
        Some(wrap(SEQUENCE, &[&fields, parts.0]).into())
    };
    changed().unwrap_or_else(|| certificate[..].into())
}

/// All signed fields. None if the extensions have nothing that webpki lacks, or are malformed.
fn relaxed(all: &[u8], extensions: &[Extension<'_>]) -> Option<Vec<u8>> {
    let mut list = Vec::new();
    let mut has_changed = false;
    for it @ Extension { id, is_critical, value } in extensions {
        let kept = relaxed_value(it)?;
        has_changed |= kept.as_deref() != Some(*value);
        let critical = if *is_critical { CRITICAL } else { &[] };
        list.extend(
            kept.map(|it| wrap(SEQUENCE, &[&wrap(OID, &[id]), critical, &wrap(OCTETS, &[&it])])),
        );
    }
    has_changed.then_some(())?;
    let mut rest = Values(all);
    while *rest.0.first()? != EXTENSIONS {
        rest.take_any()?;
    }
    let list = wrap(EXTENSIONS, &[&wrap(SEQUENCE, &[&list.concat()])]);
    Some(wrap(SEQUENCE, &[&all[..all.len() - rest.0.len()], &list]))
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
pub(super) struct Originals<'a>(Vec<(&'a [u8], &'a [u8])>);

impl<'a> Originals<'a> {
    /// Takes each copy with its original.
    pub(crate) fn new(
        pairs: impl Iterator<Item = (&'a CertificateDer<'a>, &'a CertificateDer<'a>)>,
    ) -> Originals<'a> {
        let pairs = pairs.filter_map(|(copy, it)| Some((Signed::parse(copy)?.fields, &it[..])));
        Originals(pairs.collect())
    }

    pub(crate) fn of(&self, fields: &[u8]) -> Option<&'a [u8]> {
        self.0.iter().find(|it| it.0 == fields).map(|it| it.1)
    }
}

#[derive(Debug)]
pub(super) struct OverOriginal<'a>(
    pub &'static dyn SignatureVerificationAlgorithm,
    pub &'a Originals<'a>,
);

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
