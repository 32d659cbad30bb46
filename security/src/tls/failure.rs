//! Explains to an operator why a TLS handshake has failed. "It" is the other side.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError as Certificate, Error, InvalidMessage};

use super::chain::CERTIFICATES_MAX;

const NOT_FOR_THIS_SIDE: &str = "its certificate is not for this side of a connection; issue it with extendedKeyUsage=serverAuth,clientAuth";

/// Why a certificate is refused, if the reason is not one of webpki's.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("its chain has more than {CERTIFICATES_MAX} certificates")]
    ChainTooLong,
    #[error(
        "its RSA key has fewer than 2,048 bits; make a new one with `openssl req -newkey rsa:2048`"
    )]
    WeakKey,
    #[error("its certificate is revoked (ssl_crl_location); issue a new one")]
    Revoked,
    #[error("the truststore marks its certificate as rejected for this purpose")]
    Distrusted,
    #[error(
        "its certificate is from an authority that is revoked (ssl_crl_location), or marked as \
         rejected in the truststore; have another authority issue a new one"
    )]
    ExcludedAuthority,
    #[error("its certificate has a name outside the name constraints of an authority; issue it with permitted names")]
    OutsideConstraints,
    #[error("its chain has a constraint that cannot be enforced, such as one on a URI without a host name; issue it without that")]
    UnknownConstraint,
    #[error("its chain lacks a certificate policy that an authority requires; issue it with that policy")]
    LacksPolicy,
    #[error("its chain has a wrong keyUsage; an authority needs keyCertSign, and any other certificate digitalSignature")]
    KeyUsage,
    #[error("its certificate has an nsCertType that is not for this side of a connection; issue it without that")]
    NetscapeType,
}

/// Any refusal of a certificate, with its subject. The client has not proved that it has its key.
#[derive(Debug, thiserror::Error)]
#[error("{}; the subject is {subject:?}", of_error(.cause))]
pub(super) struct Rejected {
    subject: String,
    cause: Error,
}

impl Rejected {
    pub(super) fn error(certificate: &[u8], cause: Error) -> Error {
        let rejected = Rejected { subject: Rejected::subject_of(certificate), cause };
        Certificate::Other(rustls::OtherError(std::sync::Arc::new(rejected))).into()
    }

    /// The same for a [`Refusal`]. Clients tell the errors of webpki apart, so those stay as they are.
    pub(super) fn if_refusal(certificate: &[u8], cause: Error) -> Error {
        match &cause {
            Error::InvalidCertificate(Certificate::Other(it)) if it.0.is::<Refusal>() => {
                Rejected::error(certificate, cause)
            }
            _ => cause,
        }
    }

    pub(super) fn subject_of(certificate: &[u8]) -> String {
        format!("{:.255}", super::principal::subject(certificate).unwrap_or_default())
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        Certificate::Other(rustls::OtherError(std::sync::Arc::new(refusal))).into()
    }
}

/// The reason and what to change. Other errors than those of TLS keep their text.
pub fn explain(error: &io::Error) -> String {
    let of_tls = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    of_tls.map_or_else(|| error.to_string(), of_error)
}

pub(super) fn of_error(error: &Error) -> String {
    let reason = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "it does not use TLS; configure TLS on both sides"
        }
        Error::NoCertificatesPresented => "it has shown no certificate; give it a keystore",
        Error::InvalidCertificate(Certificate::Other(other))
            if other.0.is::<Refusal>() || other.0.is::<Rejected>() =>
        {
            return other.to_string()
        }
        Error::InvalidCertificate(fault) => of_certificate(fault),
        Error::PeerIncompatible(_) => {
            "it must offer TLS 1.2 or 1.3 with AES-GCM or ChaCha20, as far as ssl_enabled_protocols \
             and ssl_cipher_suites allow them"
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            "it requires a certificate; set a keystore"
        }
        Error::AlertReceived(_) => {
            "it has refused the connection; check its truststore, and the names and dates in the \
             certificate of this side"
        }
        _ => "it does not follow the TLS protocol",
    };
    format!("{reason} ({error})")
}

fn of_certificate(fault: &Certificate) -> &'static str {
    // rustls has no variants for most of webpki's reasons, and changes those that it has.
    let name = format!("{fault:?}");
    let reasons = [
        ("UnknownIssuer", "its certificate is from an unknown authority; add that to the truststore"),
        ("BadSignature", "its certificate is from an unknown authority; add that to the truststore"),
        ("Expired", "its certificate has expired; renew it"),
        ("NotValidYet", "its certificate is not valid yet; check the clocks"),
        ("NotValidForName", "its certificate is for another name; add this one as a subjectAltName"),
        (
            "CaUsedAsEndEntity",
            "its certificate is marked as an authority; add it to the truststore, or issue it with \
             `openssl req -addext basicConstraints=CA:FALSE`",
        ),
        (
            "EndEntityUsedAsCa",
            "the issuer of its certificate is not marked as an authority; add the issuer to the \
             truststore, or give it the extension basicConstraints=CA:TRUE",
        ),
        (
            "UnsupportedSignatureAlgorithm",
            "its certificate is signed with SHA-1, MD5 or an unsupported key; sign it with \
             `openssl x509 -req -sha256` and a key of RSA, P-256, P-384, P-521 or Ed25519",
        ),
        ("InvalidPurpose", NOT_FOR_THIS_SIDE),
        ("RequiredEkuNotFound", NOT_FOR_THIS_SIDE),
        ("NameConstraint", "its certificate has a name outside the name constraints of an authority, or a constrained one of an unsupported kind, such as otherName; issue it with permitted names"),
        ("PathLenConstraint", "its chain has more authorities than the pathlen of one of them allows; have a higher authority issue it"),
        (
            "CriticalExtension",
            "its certificate has an unknown critical extension; issue it without that",
        ),
    ];
    let found = reasons.into_iter().find(|(variant, _)| name.contains(variant));
    found.map_or("its certificate cannot be accepted; replace it", |(_, reason)| reason)
}
