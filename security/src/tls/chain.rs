//! Verifies the certificates of clients: as webpki does, and also what only Java would accept.
//!
//! That is version 1 of X.509, the constraints of `constraints.rs`, and a certificate which is itself in the truststore. The length of a chain is limited:
//! rustls keeps all of it until the client has proved that it has the key, and the verifier
//! ignores certificates that it does not need. An empty one takes 3 bytes to send and 24 to keep.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_cert::der::Decode;

use super::anchors::{Anchors, Side};
use super::failure::{Refusal, Rejected};
use super::relaxed::{copy_of, reconsider};
use super::version_one::readable;

/// The longest chain, including the client's own certificate.
pub(super) const CERTIFICATES_MAX: usize = 10;

/// An RSA key of 2,048 bits with its exponent is longer than this, and a key on a curve is shorter than the other.
pub(super) const WEAK_RSA_BYTES: std::ops::Range<usize> = 134..265;

#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub usual: Arc<dyn ClientCertVerifier>,
    pub anchors: Anchors,
}

/// Whether the certificate is one of the trusted ones. Fails if it is, but not at this time, or if its key is weak.
pub(super) fn is_pinned(
    own: &CertificateDer<'_>,
    trusted: &[CertificateDer<'static>],
    now: UnixTime,
) -> Result<bool, Error> {
    let Ok(parsed) = x509_cert::Certificate::from_der(own) else { return Ok(false) };
    let (fields, now_s) = (parsed.tbs_certificate(), now.as_secs());
    if WEAK_RSA_BYTES
        .contains(&fields.subject_public_key_info().subject_public_key.raw_bytes().len())
    {
        return Err(Refusal::WeakKey.into());
    }
    let validity = fields.validity();
    match trusted.iter().any(|it| it == own) {
        true if now_s > validity.not_after.to_unix_duration().as_secs() => {
            Err(CertificateError::Expired.into())
        }
        true if now_s < validity.not_before.to_unix_duration().as_secs() => {
            Err(CertificateError::NotValidYet.into())
        }
        is_trusted => Ok(is_trusted),
    }
}

impl ClientVerifier {
    pub(crate) fn revokes(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> bool {
        let chain = Vec::from_iter([own].into_iter().chain(intermediates));
        self.anchors.revoke(&chain, || self.verify(own, intermediates, UnixTime::now()).is_ok())
    }

    fn verify(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if intermediates.len() >= CERTIFICATES_MAX {
            return Err(Refusal::ChainTooLong.into());
        }
        self.anchors.check(own, intermediates, || {
            match is_pinned(own, &self.anchors.trusted, now)? {
                true => Ok(ClientCertVerified::assertion()),
                false => self.usual.verify_client_cert(&readable(own), intermediates, now).or_else(
                    |refusal| {
                        reconsider(
                            refusal,
                            (own, intermediates),
                            (&self.anchors.trusted, Side::Client),
                            now,
                        )
                        .map(|()| ClientCertVerified::assertion())
                    },
                ),
            }
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(own, intermediates, now).map_err(|cause| Rejected::error(own, cause))
    }

    fn offer_client_auth(&self) -> bool {
        self.usual.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.usual.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.usual.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls12_signature(message, &copy_of(certificate), signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls13_signature(message, &copy_of(certificate), signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}
