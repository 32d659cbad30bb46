//! ECDSA on the curve P-521 for rustls, whose provider ring lacks it.
//!
//! It signs handshakes, and verifies handshakes and certificates. Key exchange never uses this curve. Pure.

use std::sync::{Arc, OnceLock};

use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::{Signature, VerifyingKey};
use p521::pkcs8::DecodePrivateKey;
use p521::SecretKey;
use ring::digest::{self, SHA512_OUTPUT_LEN};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    alg_id, AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer,
};
use rustls::sign::{public_key_to_spki, Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

/// A certificate authority may combine the curve with any of these hashes. A handshake uses the first.
static VERIFIERS: [&dyn SignatureVerificationAlgorithm; 3] = [
    &Verifier(&digest::SHA512, alg_id::ECDSA_SHA512),
    &Verifier(&digest::SHA384, alg_id::ECDSA_SHA384),
    &Verifier(&digest::SHA256, alg_id::ECDSA_SHA256),
];

/// None if it is another kind of key.
pub(super) fn signing_key(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    let der = key.secret_der();
    let key = SecretKey::from_pkcs8_der(der).ok().or_else(|| SecretKey::from_sec1_der(der).ok())?;
    Some(Arc::new(Key(key.into())))
}

/// `usual` must be the same in every call. The new scheme comes last, because in TLS 1.2 a scheme names no curve,
/// and a peer with another curve must prefer one of the others.
pub(super) fn added_to(usual: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    static ALL: OnceLock<WebPkiSupportedAlgorithms> = OnceLock::new();
    *ALL.get_or_init(|| {
        let extended = |&(scheme, algorithms): &(_, &'static [_])| match scheme {
            SignatureScheme::ECDSA_NISTP384_SHA384 => {
                (scheme, &*[algorithms, &VERIFIERS[1..2]].concat().leak())
            }
            SignatureScheme::ECDSA_NISTP256_SHA256 => {
                (scheme, &*[algorithms, &VERIFIERS[2..]].concat().leak())
            }
            _ => (scheme, algorithms),
        };
        let mapping = usual.mapping.iter().map(extended).chain([(SCHEME, &VERIFIERS[..1])]);
        WebPkiSupportedAlgorithms {
            all: [usual.all, &VERIFIERS, &super::sha512::VERIFIERS].concat().leak(),
            mapping: Vec::from_iter(mapping).leak(),
        }
    })
}

#[derive(Clone, Debug)]
struct Key(p521::ecdsa::SigningKey);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&SCHEME).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = self.0.verifying_key().to_sec1_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point.as_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature: Signature =
            self.0.try_sign(message).map_err(|error| rustls::Error::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}

#[derive(Debug)]
struct Verifier(&'static digest::Algorithm, AlgorithmIdentifier);

impl SignatureVerificationAlgorithm for Verifier {
    fn verify_signature(
        &self,
        key: &[u8],
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(key).map_err(|_| InvalidSignature)?;
        let signature = Signature::from_der(signature).map_err(|_| InvalidSignature)?;
        // The library rejects short hashes. Leading zeros do not change the number that a hash stands for.
        let (hash, mut padded) = (digest::digest(self.0, signed), [0; SHA512_OUTPUT_LEN]);
        padded[SHA512_OUTPUT_LEN - hash.as_ref().len()..].copy_from_slice(hash.as_ref());
        key.verify_prehash(&padded, &signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1
    }
}
