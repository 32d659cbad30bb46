//! Verifies ECDSA with SHA-512 on P-256 and P-384, with which some authorities sign certificates. ring lacks it. Pure.

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{digest, SHA512};
use rustls::pki_types::{
    alg_id, AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm,
};

pub(super) static VERIFIERS: [&dyn SignatureVerificationAlgorithm; 2] =
    [&Curve::P256, &Curve::P384];

#[derive(Debug)]
enum Curve {
    P256,
    P384,
}

impl SignatureVerificationAlgorithm for Curve {
    fn verify_signature(
        &self,
        key: &[u8],
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest(&SHA512, signed);
        let verify = || match self {
            Curve::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash.as_ref(), &p256::ecdsa::Signature::from_der(signature)?),
            Curve::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash.as_ref(), &p384::ecdsa::Signature::from_der(signature)?),
        };
        verify().map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_SHA512
    }
}
