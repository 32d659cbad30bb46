//! Verifies the certificate of a broker as Java's clients do.
//!
//! [`Anchors`] decides about its chain. Without alternative names, the common name counts as a host name.
//! Servers on the web are verified by webpki alone.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};

use super::anchors::{Anchors, Side};
use super::config::algorithms;
use super::failure::Rejected;
use super::fields::Certificate;
use super::paths::Claim;
use super::relaxed::copy_of;

#[derive(Debug)]
pub(super) struct BrokerVerifier {
    /// None: any issuer is accepted.
    anchors: Option<Anchors>,
    checks_name: bool,
}

impl BrokerVerifier {
    pub(crate) fn new(anchors: Option<Anchors>, checks_name: bool) -> BrokerVerifier {
        BrokerVerifier { anchors, checks_name }
    }
}

pub(super) fn check_name(own: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    match common_host(own, name) {
        Some(_) => Ok(()),
        None => verify_server_name(&ParsedCertificate::try_from(&copy_of(own))?, name),
    }
}

/// The host name, if it is the common name of a certificate without alternative names.
fn common_host<'a>(own: &CertificateDer<'_>, name: &'a ServerName<'_>) -> Option<&'a str> {
    let ServerName::DnsName(name) = name else { return None };
    let (name, parsed): (&str, _) = (name.as_ref(), Certificate::parse(own)?);
    parsed.alternative_names()?.is_empty().then_some(())?;
    let subject = parsed.decoded_subject()?;
    let common = subject.common_name().ok()??;
    common.value().eq_ignore_ascii_case(name).then_some(name)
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
            let common_host = common_host(own, name).filter(|_| self.checks_name);
            let claim = Claim { own, intermediates, side: Side::Server, common_host, now };
            anchors.verify(claim).map_err(|cause| Rejected::if_refusal(own, cause))?;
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
