//! Lets webpki verify certificates of X.509 version 1, which `openssl x509 -req` makes and Java accepts.
//!
//! webpki reads only version 3. Without extensions the two differ in one field, so it gets a copy with that field.
//! The issuer has signed the original, so the field is removed again when a signature is checked. All other checks
//! are those of webpki, and such a certificate cannot be an intermediate authority. Pure.

use std::sync::LazyLock;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};

use super::der::{unwrap_sequence, wrap, FIRST, SEQUENCE};

const VERSION_THREE: &[u8] = &[FIRST, 3, 2, 1, 2];

/// A copy that says version 3, or the certificate itself if it names a version.
pub(super) fn readable<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    let upgraded = || {
        let (whole, _) = unwrap_sequence(certificate).filter(|(_, rest)| rest.is_empty())?;
        let (signed, signature) = unwrap_sequence(whole)?;
        let signed =
            (*signed.first()? != FIRST).then(|| wrap(SEQUENCE, &[VERSION_THREE, signed]))?;
        Some(wrap(SEQUENCE, &[&signed, signature]).into())
    };
    upgraded().unwrap_or_else(|| certificate.as_ref().into())
}

/// The algorithms for certificates that [`readable`] has returned.
pub(super) fn algorithms() -> WebPkiSupportedAlgorithms {
    fn usual() -> WebPkiSupportedAlgorithms {
        super::config::provider().signature_verification_algorithms
    }
    static WRAPPED: LazyLock<Vec<OfEitherVersion>> =
        LazyLock::new(|| usual().all.iter().copied().map(OfEitherVersion).collect());
    static ALL: LazyLock<Vec<&dyn SignatureVerificationAlgorithm>> =
        LazyLock::new(|| WRAPPED.iter().map(|algorithm| algorithm as _).collect());
    WebPkiSupportedAlgorithms { all: &ALL, ..usual() }
}

#[derive(Debug)]
struct OfEitherVersion(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for OfEitherVersion {
    fn verify_signature(
        &self,
        key: &[u8],
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.0.verify_signature(key, signed, signature).or_else(|refusal| {
            let fields = unwrap_sequence(signed).and_then(|it| it.0.strip_prefix(VERSION_THREE));
            self.0.verify_signature(key, &wrap(SEQUENCE, &[fields.ok_or(refusal)?]), signature)
        })
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
