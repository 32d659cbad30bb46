//! Which certificate each side of a connection shows, and which ones it trusts.
//!
//! Everything is made from the contents of PEM files, and is cheap to clone. An error tells an operator
//! what to change; the caller adds the name of the file.

use std::io;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use x509_cert::der::Decode;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::SubjectAltName;

use super::chain::ShortChains;
use super::Transport;

/// The DNS name in the certificates of all nodes, unless the operator chooses another one.
pub const NODE_NAME: &str = "node.chronik.internal";

/// A private key with its chain of certificates.
#[derive(Clone)]
pub struct Keystore {
    key: Arc<CertifiedKey>,
    /// When the first certificate expires, in seconds since 1970.
    pub expires_s: u64,
}

impl Keystore {
    /// The key may be in the formats PKCS#8, PKCS#1 and SEC1.
    pub fn parse(pem: &[u8]) -> io::Result<Keystore> {
        let chain = certificates(pem)?;
        let key = PrivateKeyDer::from_pem_slice(pem).map_err(|_| {
            io::Error::other(
                "it contains no unencrypted private key: append the output of `openssl pkey -in KEY`",
            )
        })?;
        let first = x509_cert::Certificate::from_der(&chain[0])
            .map_err(|error| io::Error::other(format!("its certificate is malformed: {error}")))?;
        let expires_s = first.tbs_certificate().validity().not_after.to_unix_duration().as_secs();
        let key = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| {
            io::Error::other(format!(
                "its private key must belong to its first certificate: {error}"
            ))
        })?;
        Ok(Keystore { key: Arc::new(key), expires_s })
    }

    /// Whether a name or an address is among the subject alternative names.
    pub fn is_valid_for(&self, host: &str) -> bool {
        has_name(&self.key.cert[0], host)
    }

    fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(CertifiedKey::clone(&self.key).into())
    }
}

/// Trusted certificate authorities.
#[derive(Clone)]
pub struct Authorities(Arc<RootCertStore>);

impl Authorities {
    pub fn parse(pem: &[u8]) -> io::Result<Authorities> {
        Authorities::new(certificates(pem)?, "none of its certificates can be used")
    }

    /// Those of this machine, or in the file that the variable `SSL_CERT_FILE` names. Blocks.
    pub fn of_machine() -> io::Result<Authorities> {
        Authorities::new(
            rustls_native_certs::load_native_certs().certs,
            "there are no certificate authorities to trust: install the package ca-certificates",
        )
    }

    fn new(certificates: Vec<CertificateDer<'static>>, if_none: &str) -> io::Result<Authorities> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        match roots.is_empty() {
            true => Err(io::Error::other(if_none)),
            false => Ok(Authorities(Arc::new(roots))),
        }
    }
}

/// The side that opens connections.
#[derive(Clone)]
pub struct Trust(pub(super) Arc<ClientConfig>);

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
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_root_certificates(trusted.0.clone());
        Ok(Trust(Arc::new(match own {
            Some(own) => builder.with_client_cert_resolver(own.resolver()),
            None => builder.with_no_client_auth(),
        })))
    }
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
    pub keystore: Keystore,
    pub asks_for_certificates: bool,
}

impl Acceptor {
    pub fn new(keystore: Keystore, clients: &ClientAuth) -> io::Result<Acceptor> {
        let verifier = |trusted: &Authorities| {
            WebPkiClientVerifier::builder_with_provider(trusted.0.clone(), provider())
        };
        let verifier = match clients {
            ClientAuth::None => Ok(WebPkiClientVerifier::no_client_auth()),
            ClientAuth::Requested(trusted) => verifier(trusted).allow_unauthenticated().build(),
            ClientAuth::Required(trusted) => verifier(trusted).build(),
        };
        let verifier = ShortChains(verifier.map_err(io::Error::other)?);
        let mut config = ServerConfig::builder_with_provider(server_provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(keystore.resolver());
        let asks_for_certificates = !matches!(clients, ClientAuth::None);
        if asks_for_certificates {
            // A resumed session would be accepted after its certificate has expired.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(Acceptor { config: Arc::new(config), keystore, asks_for_certificates })
    }
}

/// Mutual TLS between nodes. Both certificates must contain one DNS name that all nodes share. So
/// nodes may change their addresses, and a client with a certificate of the same authority is no node.
#[derive(Clone)]
pub struct NodeTls {
    pub acceptor: Acceptor,
    trust: Trust,
    name: Arc<str>,
}

impl NodeTls {
    pub fn new(own: Keystore, trusted: Authorities, name: &str) -> io::Result<NodeTls> {
        if !has_exact_name(&own.key.cert[0], name) {
            return Err(no_node(name));
        }
        let trust = Trust::new(&trusted, Some(&own))?;
        let acceptor = Acceptor::new(own, &ClientAuth::Required(trusted))?;
        Ok(NodeTls { acceptor, trust, name: name.into() })
    }

    pub async fn connect(&self, stream: rt::Stream) -> io::Result<Transport> {
        self.of_node(Transport::connect(stream, &self.name, &self.trust).await?)
    }

    pub async fn accept(&self, stream: rt::Stream) -> io::Result<Transport> {
        self.of_node(Transport::accept(stream, &self.acceptor).await?)
    }

    fn of_node(&self, transport: Transport) -> io::Result<Transport> {
        if !transport.peer_certificate().is_some_and(|shown| has_exact_name(&shown, &self.name)) {
            return Err(no_node(&self.name));
        }
        transport.lift_limit();
        Ok(transport)
    }
}

fn no_node(name: &str) -> io::Error {
    io::Error::other(format!(
        "its certificate is not that of a node, which must contain the DNS name {name} (raft.ssl_name)"
    ))
}

/// A wildcard does not count: the authority may have given that to any web server.
fn has_exact_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let Ok(parsed) = x509_cert::Certificate::from_der(certificate) else { return false };
    let Ok(Some((_, SubjectAltName(names)))) = parsed.tbs_certificate().get_extension() else {
        return false;
    };
    names
        .iter()
        .any(|it| matches!(it, GeneralName::DnsName(it) if it.as_str().eq_ignore_ascii_case(name)))
}

fn has_name(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let both = ParsedCertificate::try_from(certificate).ok().zip(ServerName::try_from(host).ok());
    both.is_some_and(|(parsed, name)| rustls::client::verify_server_name(&parsed, &name).is_ok())
}

/// Returns at least one.
fn certificates(pem: &[u8]) -> io::Result<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    found.ok().filter(|found| !found.is_empty()).ok_or_else(|| {
        io::Error::other(
            "it is not a PEM file with a certificate: convert JKS with `keytool -importkeystore \
             -srckeystore FILE -destkeystore FILE.p12`, and PKCS#12 with `openssl pkcs12 -nodes -in \
             FILE.p12`",
        )
    })
}

/// Leaves out the key exchange with P-384, which takes a millisecond. rustls would prefer it to the
/// client's own choice. Every client of TLS 1.3 supports P-256 (RFC 8446, 9.1).
fn server_provider() -> Arc<CryptoProvider> {
    let mut provider = CryptoProvider::clone(&provider());
    provider.kx_groups.retain(|group| group.name() != rustls::NamedGroup::secp384r1);
    Arc::new(provider)
}

#[expect(
    deprecated,
    reason = "this provider has no post-quantum algorithms; the other one takes minutes to compile"
)]
fn provider() -> Arc<CryptoProvider> {
    use rustls::crypto::ring::{default_provider, kx_group};
    // The provider prefers P-384, which holds the other side's shard up for a millisecond.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..default_provider() })
}
