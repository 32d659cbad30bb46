//! What an operator restricts on the side that accepts connections: the versions of TLS, the cipher
//! suites, and revoked certificates. Pure.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::config::provider;
use super::{Keystore, Revocations};

/// Kafka's files often list these too. They are never offered.
const OLD_VERSIONS: [&str; 4] = ["TLSv1", "TLSv1.1", "SSLv2Hello", "SSLv3"];

#[derive(Clone, Debug)]
pub struct Policy {
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    suites: Vec<SupportedCipherSuite>,
    unused_suites: Vec<String>,
    pub(super) revocations: Revocations,
}

impl Default for Policy {
    fn default() -> Policy {
        let suites = provider().cipher_suites.clone();
        let (unused_suites, revocations) = Default::default();
        Policy { versions: vec![&TLS13, &TLS12], suites, unused_suites, revocations }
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
        let is_used =
            |name: &str| policy.suites.iter().any(|it| name.eq_ignore_ascii_case(&name_of(it)));
        policy.unused_suites =
            suites.iter().filter(|it| !is_used(it)).map(|it| it.to_string()).collect();
        // A client would fail on a version without a suite, instead of taking the other one.
        policy.versions.retain(|version| policy.suites.iter().any(|it| it.version() == *version));
        match policy.suites.is_empty() {
            true => Err(format!("ssl_cipher_suites: name at least one of {known}")),
            false => Ok(policy),
        }
    }

    /// Replaces the revocations.
    pub fn revoking(self, revocations: &Revocations) -> Policy {
        Policy { revocations: revocations.clone(), ..self }
    }

    /// The suites that were named, and are left out.
    pub fn unused_suites(&self) -> &[String] {
        &self.unused_suites
    }

    /// Whether TLS 1.2 is enabled, but none of its suites can be used with this key.
    pub fn lacks_suite_for(&self, keystore: &Keystore) -> bool {
        let mut suites = self.suites.iter().filter(|it| it.version() == &TLS12).peekable();
        let algorithm = keystore.key.key.algorithm();
        suites.peek().is_some() && !suites.any(|it| it.usable_for_signature_algorithm(algorithm))
    }

    pub(super) fn restrict(&self, provider: &CryptoProvider) -> Arc<CryptoProvider> {
        Arc::new(CryptoProvider { cipher_suites: self.suites.clone(), ..provider.clone() })
    }
}

fn name_of(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}
