//! Verifies the certificate of a broker as Java's clients do.
//!
//! Besides what webpki accepts, that is version 1 of X.509, a certificate which is itself in the truststore, and the
//! common name of a certificate without alternative names. Servers on the web are verified by webpki alone.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;

use super::anchors::{Anchors, Side};
use super::chain::{is_pinned, CERTIFICATES_MAX};
use super::failure::Rejected;
use super::relaxed::{copy_of, reconsider};
use super::version_one::{algorithms, readable};

#[derive(Debug)]
pub(super) struct BrokerVerifier {
    roots: Arc<RootCertStore>,
    /// None: any issuer is accepted.
    anchors: Option<Anchors>,
    checks_name: bool,
}

impl BrokerVerifier {
    pub(crate) fn new(anchors: Option<Anchors>, checks_name: bool) -> BrokerVerifier {
        let roots =
            anchors.as_ref().map_or_else(|| RootCertStore::empty().into(), Anchors::issuers);
        BrokerVerifier { roots, anchors, checks_name }
    }
}

pub(super) fn check_name(own: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let is_common_name = || {
        let parsed = x509_cert::Certificate::from_der(own).ok()?;
        let fields = parsed.tbs_certificate();
        let has_others = fields.get_extension::<SubjectAltName>().ok()?.is_some();
        let (common, ServerName::DnsName(name)) = (fields.subject().common_name().ok()??, name)
        else {
            return None;
        };
        Some(!has_others && common.value().eq_ignore_ascii_case(name.as_ref()))
    };
    match is_common_name() {
        Some(true) => Ok(()),
        _ => verify_server_name(&ParsedCertificate::try_from(&copy_of(own))?, name),
    }
}

impl ServerCertVerifier for BrokerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(anchors) = &self.anchors {
            let verified = anchors.check(own, intermediates, || {
                if is_pinned(own, &anchors.trusted, now)? {
                    return Ok(());
                }
                let (copy, all) = (readable(own), algorithms().all);
                let verified = ParsedCertificate::try_from(&copy).and_then(|it| {
                    verify_server_cert_signed_by_trust_anchor(
                        &it,
                        &self.roots,
                        intermediates,
                        now,
                        all,
                    )
                });
                let first = &intermediates[..intermediates.len().min(CERTIFICATES_MAX)];
                verified.or_else(|refusal| {
                    reconsider(refusal, (own, first), (&anchors.trusted, Side::Server), now)
                })
            });
            verified.map_err(|cause| Rejected::if_refusal(own, cause))?;
        }
        if self.checks_name {
            check_name(own, name)?;
        }
        Ok(ServerCertVerified::assertion())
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
