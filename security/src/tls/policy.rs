//! What an operator restricts on the side that accepts connections: the versions of TLS, the cipher
//! suites, and revoked certificates.
//!
//! A revocation list can only take trust away, and comes from the operator. So neither its signature
//! nor its dates are checked, and a list that is overdue locks nobody out. Pure.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::config::provider;
use super::der::{unwrap, unwrap_sequence, FIRST, INTEGER};

const TIMES: [u8; 2] = [0x17, 0x18];
/// Kafka's files often list these too. They are never offered.
const OLD_VERSIONS: [&str; 4] = ["TLSv1", "TLSv1.1", "SSLv2Hello", "SSLv3"];

#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Policy {
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    suites: Vec<SupportedCipherSuite>,
    /// Issuers and serial numbers.
    revoked: Arc<BTreeSet<(Vec<u8>, Vec<u8>)>>,
}

impl Default for Policy {
    fn default() -> Policy {
        let suites = provider().cipher_suites.clone();
        Policy { versions: vec![&TLS13, &TLS12], suites, revoked: Arc::default() }
    }
}

impl Policy {
    /// Takes Java's names. An empty list allows all, and suites that are not implemented are left out.
    pub fn new(protocols: &[&str], suites: &[&str]) -> Result<Policy, String> {
        let mut versions = Vec::new();
        for name in protocols.iter().filter(|name| !OLD_VERSIONS.contains(name)) {
            versions.push(match name.to_ascii_lowercase().as_str() {
                "tlsv1.2" => &TLS12,
                "tlsv1.3" => &TLS13,
                _ => {
                    return Err(format!(
                        "ssl_enabled_protocols: replace `{name}` with TLSv1.2 or TLSv1.3"
                    ))
                }
            });
        }
        if versions.is_empty() && !protocols.is_empty() {
            return Err("ssl_enabled_protocols: add TLSv1.2 or TLSv1.3".into());
        }
        let mut policy = Policy::default();
        policy.suites.retain(|it| protocols.is_empty() || versions.contains(&it.version()));
        let known = Vec::from_iter(policy.suites.iter().map(name_of)).join(", ");
        let is_named = |it: &_| suites.iter().any(|name| name.eq_ignore_ascii_case(&name_of(it)));
        policy.suites.retain(|it| suites.is_empty() || is_named(it));
        // A client would fail on a version without a suite, instead of taking the other one.
        policy.versions.retain(|version| policy.suites.iter().any(|it| it.version() == *version));
        match policy.suites.is_empty() {
            true => Err(format!("ssl_cipher_suites: name at least one of {known}")),
            false => Ok(policy),
        }
    }

    /// Adds the revocation lists in a PEM file, or the one in a DER file.
    pub fn revoking(mut self, file: &[u8]) -> io::Result<Policy> {
        let malformed =
            || io::Error::other("it must contain certificate revocation lists, as PEM or DER");
        let lists =
            CertificateRevocationListDer::pem_slice_iter(file).collect::<Result<Vec<_>, _>>();
        let mut lists = lists.map_err(|_| malformed())?;
        if lists.is_empty() {
            lists.push(file.to_vec().into());
        }
        for list in lists {
            Arc::make_mut(&mut self.revoked).extend(revoked_by(&list).ok_or_else(malformed)?);
        }
        Ok(self)
    }

    pub(super) fn revokes(&self, certificate: &[u8]) -> bool {
        !self.revoked.is_empty()
            && identity(certificate).is_none_or(|it| self.revoked.contains(&it))
    }

    pub(super) fn restrict(&self, provider: &CryptoProvider) -> Arc<CryptoProvider> {
        Arc::new(CryptoProvider { cipher_suites: self.suites.clone(), ..provider.clone() })
    }
}

fn name_of(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

/// The signed fields of a certificate or a list, after the version with this tag if there is one.
fn fields(der: &[u8], version: u8) -> Option<&[u8]> {
    let (fields, _) = unwrap_sequence(unwrap_sequence(der)?.0)?;
    Some(unwrap(version, fields).map_or(fields, |(_, rest)| rest))
}

fn identity(certificate: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (serial, rest) = unwrap(INTEGER, fields(certificate, FIRST)?)?;
    let (issuer, _) = unwrap_sequence(unwrap_sequence(rest)?.1)?;
    Some((issuer.to_vec(), serial.to_vec()))
}

/// RFC 5280, section 5.1. Unlike webpki, this reads version 1, which `openssl ca` writes by default.
fn revoked_by(list: &[u8]) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
    let after_time = |bytes| TIMES.into_iter().find_map(|tag| Some(unwrap(tag, bytes)?.1));
    let (issuer, rest) = unwrap_sequence(unwrap_sequence(fields(list, INTEGER)?)?.1)?;
    let rest = after_time(rest)?;
    let rest = after_time(rest).unwrap_or(rest);
    let (mut entries, mut revoked) = (unwrap_sequence(rest).unwrap_or_default().0, Vec::new());
    while !entries.is_empty() {
        let (entry, rest) = unwrap_sequence(entries)?;
        revoked.push((issuer.to_vec(), unwrap(INTEGER, entry)?.0.to_vec()));
        entries = rest;
    }
    Some(revoked)
}
