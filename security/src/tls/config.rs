//! Which certificate each side of a connection shows, and which ones it trusts.
//!
//! Everything is made from the contents of files, and is cheap to clone. An error tells an operator
//! what to change; the caller adds the name of the file.

use std::io;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ConfigBuilder, ServerConfig, WantsVerifier};

use super::anchors::{Anchors, Side};
use super::chain::ClientVerifier;
use super::server::BrokerVerifier;
use super::truststore::roots;
use super::{p521, Authorities, Expiry, Keystore, Policy, Revocations};

/// The side that opens connections.
#[derive(Clone)]
pub struct Trust(pub(super) Arc<ClientConfig>, Arc<[Expiry]>);

impl Trust {
    /// Trusts the authorities of this machine.
    pub async fn of_machine(shard: &rt::Shard) -> io::Result<Trust> {
        let loaded = shard.blocking(Authorities::of_machine).await;
        Trust::new(&loaded.map_err(io::Error::other)??, None)
    }

    /// Trusts the authorities in a PEM file.
    pub fn of_file(pem: &[u8]) -> io::Result<Trust> {
        Trust::new(&Authorities::parse(pem)?, None)
    }

    /// `own` is shown to servers that ask for a certificate.
    pub fn new(trusted: &Authorities, own: Option<&Keystore>) -> io::Result<Trust> {
        let anchors = Anchors::new(trusted, Side::Server, &Revocations::default());
        let builder = client_builder()?.with_root_certificates(roots(&anchors.trusted));
        Ok(Trust::showing(builder, own))
    }

    /// The same for connections to brokers, whose certificates are often made by hand.
    pub fn of_brokers(trusted: &Authorities, own: Option<&Keystore>) -> io::Result<Trust> {
        Trust::verifying(trusted, own, &Revocations::default(), true)
    }

    /// The same without hostname verification, so any certificate of these authorities is accepted.
    pub fn of_brokers_with_any_name(
        trusted: &Authorities,
        own: Option<&Keystore>,
    ) -> io::Result<Trust> {
        Trust::verifying(trusted, own, &Revocations::default(), false)
    }

    /// The same between nodes, whose caller checks the name.
    pub(super) fn of_nodes(
        trusted: &Authorities,
        own: &Keystore,
        revocations: &Revocations,
    ) -> io::Result<Trust> {
        Trust::verifying(trusted, Some(own), revocations, false)
    }

    /// Accepts any certificate. Only for a request without a secret to a port of this machine.
    pub fn unverified() -> io::Result<Trust> {
        Trust::by(BrokerVerifier::new(None, false), None)
    }

    fn verifying(
        trusted: &Authorities,
        own: Option<&Keystore>,
        revocations: &Revocations,
        checks_name: bool,
    ) -> io::Result<Trust> {
        let anchors = Anchors::new(trusted, Side::Server, revocations);
        let Trust(config, _) = Trust::by(BrokerVerifier::new(Some(anchors), checks_name), own)?;
        let trusted = Some(trusted).filter(|it| !it.are_of_machine);
        Ok(Trust(config, Expiry::of(own, trusted, revocations).into()))
    }

    fn by(verifier: BrokerVerifier, own: Option<&Keystore>) -> io::Result<Trust> {
        let verifier = Arc::new(verifier);
        let builder = client_builder()?.dangerous().with_custom_certificate_verifier(verifier);
        Ok(Trust::showing(builder, own))
    }

    fn showing(
        builder: ConfigBuilder<ClientConfig, WantsClientCert>,
        own: Option<&Keystore>,
    ) -> Trust {
        let config = match own {
            Some(own) => builder.with_client_cert_resolver(own.resolver()),
            None => builder.with_no_client_auth(),
        };
        Trust(Arc::new(config), Arc::default())
    }

    /// Of the files for a connection to brokers, with the earliest first.
    pub fn expiries(&self) -> Arc<[Expiry]> {
        self.1.clone()
    }
}

fn client_builder() -> io::Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    let builder = ClientConfig::builder_with_provider(provider());
    builder.with_safe_default_protocol_versions().map_err(io::Error::other)
}

/// Whether clients show certificates, and who must have issued them.
pub enum ClientAuth {
    None,
    Requested(Authorities),
    Required(Authorities),
}

/// The side that accepts connections.
#[derive(Clone)]
pub struct Acceptor {
    pub(super) config: Arc<ServerConfig>,
    pub(super) verifier: Arc<ClientVerifier>,
    pub keystore: Keystore,
    pub asks_for_certificates: bool,
    pub requires_certificates: bool,
    expiries: Arc<[Expiry]>,
}

impl Acceptor {
    pub fn new(keystore: Keystore, clients: &ClientAuth, policy: &Policy) -> io::Result<Acceptor> {
        let trusted = match clients {
            ClientAuth::None => None,
            ClientAuth::Requested(it) | ClientAuth::Required(it) => Some(it),
        };
        let anchors = trusted.map(|it| Anchors::new(it, Side::Client, &policy.revocations));
        let asks_for_certificates = trusted.is_some();
        let requires_certificates = matches!(clients, ClientAuth::Required(_));
        let verifier = Arc::new(ClientVerifier {
            anchors: anchors.unwrap_or_default(),
            // With the excluded authorities, so that Java shows such a certificate, and the log names it.
            hints: trusted.map(|it| roots(&it.certificates).subjects()).unwrap_or_default(),
            asks: asks_for_certificates,
            requires: requires_certificates,
        });
        let mut config = ServerConfig::builder_with_provider(policy.restrict(&server_provider()))
            .with_protocol_versions(&policy.versions)
            .map_err(io::Error::other)?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(keystore.resolver());
        if asks_for_certificates {
            // A resumed session would be accepted after its certificate has expired or was revoked.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        let expiries = Expiry::all(&keystore, trusted, &policy.revocations).into();
        let config = Arc::new(config);
        Ok(Acceptor {
            config,
            verifier,
            keystore,
            asks_for_certificates,
            requires_certificates,
            expiries,
        })
    }

    /// Of its certificates, authorities and revocation lists, with the earliest first.
    pub fn expiries(&self) -> Arc<[Expiry]> {
        self.expiries.clone()
    }
}

/// Leaves out the key exchange with P-384, which takes a millisecond. rustls would prefer it to the
/// client's own choice. Every client of TLS 1.3 supports P-256 (RFC 8446, 9.1).
fn server_provider() -> Arc<CryptoProvider> {
    let mut provider = CryptoProvider::clone(&provider());
    provider.kx_groups.retain(|group| group.name() != rustls::NamedGroup::secp384r1);
    Arc::new(provider)
}

pub(super) fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

#[expect(
    deprecated,
    reason = "this provider has no post-quantum algorithms; the other one takes minutes to compile"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    use rustls::crypto::ring::{default_provider, kx_group};
    // The provider prefers P-384, which holds the other side's shard up for a millisecond.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    let usual = default_provider();
    let signature_verification_algorithms = p521::added_to(usual.signature_verification_algorithms);
    Arc::new(CryptoProvider { kx_groups, signature_verification_algorithms, ..usual })
}
