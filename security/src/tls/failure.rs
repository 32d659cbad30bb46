//! Explains to an operator why a TLS handshake has failed. "It" is the other side.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError as Certificate, Error, InvalidMessage};

/// The reason and what to change. Other errors than those of TLS keep their text.
pub fn explain(error: &io::Error) -> String {
    let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else {
        return error.to_string();
    };
    let reason = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "it does not use TLS; configure TLS on both sides"
        }
        Error::NoCertificatesPresented => "it has shown no certificate; give it a keystore",
        Error::InvalidCertificate(Certificate::UnknownIssuer | Certificate::BadSignature) => {
            "its certificate is from an unknown authority; add that to the truststore"
        }
        Error::InvalidCertificate(Certificate::Expired | Certificate::ExpiredContext { .. }) => {
            "its certificate has expired; renew it"
        }
        Error::InvalidCertificate(_) => "its certificate cannot be accepted; replace it",
        Error::PeerIncompatible(_) => "it must offer TLS 1.2 or 1.3 with AES-GCM or ChaCha20",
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
