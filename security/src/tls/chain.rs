//! The verifier of clients' certificates that rustls calls. [`Anchors`] decides.
//!
//! The length of a chain is limited: rustls keeps all of it until the client has proved that it has the key, and
//! the verifier ignores certificates that it does not need. An empty one takes 3 bytes to send and 24 to keep.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::anchors::{Anchors, Side};
use super::config::algorithms;
use super::failure::{Refusal, Rejected};
use super::paths::Claim;
use super::relaxed::copy_of;

/// The longest chain, including the client's own certificate.
pub(super) const CERTIFICATES_MAX: usize = 10;

/// An RSA key of 2,048 bits with its exponent is longer than this, and a key on a curve is shorter than the other.
pub(super) const WEAK_RSA_BYTES: std::ops::Range<usize> = 134..265;

#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub anchors: Anchors,
    /// The authorities that are named to the client.
    pub hints: Vec<DistinguishedName>,
    pub asks: bool,
    pub requires: bool,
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
        let claim = Claim { own, intermediates, side: Side::Client, common_host: None, now };
        self.anchors.verify(claim).map(|()| ClientCertVerified::assertion())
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
        self.asks
    }

    fn client_auth_mandatory(&self) -> bool {
        self.requires
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &copy_of(certificate), signature, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &copy_of(certificate), signature, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
