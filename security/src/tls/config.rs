//! Which certificate each side of a connection shows, and which ones it trusts.
//!
//! Everything is made from the contents of files, and is cheap to clone. An error tells an operator
//! what to change; the caller adds the name of the file.

use std::io;
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::WantsClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier};
use x509_cert::der::Decode;
use x509_cert::ext::pkix::BasicConstraints;

use super::chain::ClientVerifier;
use super::server::{check_name, BrokerVerifier};
use super::stores::{with_public_key, Store};
use super::version_one::{algorithms, readable};
use super::{p521, Policy};
use crate::Secret;

/// A private key with its chain of certificates.
#[derive(Clone)]
pub struct Keystore {
    key: Arc<CertifiedKey>,
    /// When the first certificate expires, in seconds since 1970.
    pub expires_s: u64,
    /// A password protects the key in its file.
    pub is_encrypted: bool,
}

impl Keystore {
    /// Reads a file that needs no password.
    pub fn parse(pem: &[u8]) -> io::Result<Keystore> {
        Keystore::open(&[pem], &[])
    }

    /// Reads PEM, PKCS#12 or JKS files that have a key and its certificates among them, in any order. An error of one file
    /// is a [`super::StoreError`].
    pub fn open(files: &[&[u8]], passwords: &[Secret]) -> io::Result<Keystore> {
        let mut all = Store::default();
        for file in files {
            let store = Store::read(file, passwords).map_err(io::Error::other)?;
            all.is_encrypted |= store.is_encrypted && all.keys.is_empty() && !store.keys.is_empty();
            all.keys.extend(store.keys);
            all.certificates.extend(store.certificates);
        }
        let key = all.keys.into_iter().next().ok_or_else(|| {
            io::Error::other("it contains no private key: append the key, or name its file")
        })?;
        let key = certified(key, all.certificates)?;
        let first = x509_cert::Certificate::from_der(&key.cert[0])
            .map_err(|error| io::Error::other(format!("its certificate is malformed: {error}")))?;
        let expires_s = first.tbs_certificate().validity().not_after.to_unix_duration().as_secs();
        Ok(Keystore { key: Arc::new(key), expires_s, is_encrypted: all.is_encrypted })
    }

    /// Whether Java's clients accept it for this name or address.
    pub fn is_valid_for(&self, host: &str) -> bool {
        ServerName::try_from(host).is_ok_and(|name| check_name(&self.key.cert[0], &name).is_ok())
    }

    pub(super) fn certificate(&self) -> &CertificateDer<'static> {
        &self.key.cert[0]
    }

    fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(CertifiedKey::clone(&self.key).into())
    }
}

/// Trusted certificate authorities.
#[derive(Clone)]
pub struct Authorities {
    roots: Arc<RootCertStore>,
    certificates: Arc<[CertificateDer<'static>]>,
}

impl Authorities {
    /// Reads a file that needs no password.
    pub fn parse(pem: &[u8]) -> io::Result<Authorities> {
        Authorities::open(pem, &[])
    }

    /// Reads a PEM, PKCS#12 or JKS file.
    pub fn open(file: &[u8], passwords: &[Secret]) -> io::Result<Authorities> {
        let store = Store::read(file, passwords).map_err(io::Error::other)?;
        Authorities::new(store.certificates, "it contains no certificate that can be used")
    }

    /// Those of this machine, or in the file that the variable `SSL_CERT_FILE` names. Blocks.
    pub fn of_machine() -> io::Result<Authorities> {
        Authorities::new(
            rustls_native_certs::load_native_certs().certs,
            "there are no certificate authorities to trust: install the package ca-certificates",
        )
    }

    /// These and those of this machine, if it has any. Blocks.
    #[doc(hidden)]
    pub fn with_those_of_machine(&self) -> io::Result<Authorities> {
        let mut all = rustls_native_certs::load_native_certs().certs;
        all.extend(self.certificates.iter().cloned());
        Authorities::new(all, "there is no certificate that can be used")
    }

    /// Whether one of them has issued this certificate, and it is valid now.
    #[doc(hidden)]
    pub fn have_issued(&self, own: &Keystore) -> bool {
        let (roots, trusted) = (self.issuers(), Vec::new().into());
        let verifier = BrokerVerifier { roots, trusted, checks_issuer: true, checks_name: false };
        let (chain, any) = (&own.key.cert, std::net::Ipv4Addr::LOCALHOST.into());
        verifier.verify_server_cert(&chain[0], &chain[1..], &any, &[], UnixTime::now()).is_ok()
    }

    fn new(certificates: Vec<CertificateDer<'static>>, if_none: &str) -> io::Result<Authorities> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        match roots.is_empty() {
            true => Err(io::Error::other(if_none)),
            false => Ok(Authorities { roots: Arc::new(roots), certificates: certificates.into() }),
        }
    }

    /// Those that may issue certificates. The others are trusted only for themselves, or their owners could pose
    /// as anybody.
    fn issuers(&self) -> Arc<RootCertStore> {
        // A verifier needs a root. This one has issued nothing.
        let (subject, subject_public_key_info) = (Vec::new().into(), Vec::new().into());
        let nobody = TrustAnchor { subject, subject_public_key_info, name_constraints: None };
        let mut issuers = RootCertStore { roots: vec![nobody] };
        issuers.add_parsable_certificates(
            self.certificates.iter().filter(|it| may_issue(it)).cloned(),
        );
        Arc::new(issuers)
    }
}

/// As in Java: an authority, or a certificate of version 1, which cannot say what it is.
fn may_issue(certificate: &CertificateDer<'_>) -> bool {
    let Ok(parsed) = x509_cert::Certificate::from_der(certificate) else { return false };
    let fields = parsed.tbs_certificate();
    fields.version() == x509_cert::Version::V1
        || matches!(fields.get_extension::<BasicConstraints>(), Ok(Some((_, it))) if it.ca)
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
        let builder = client_builder()?.with_root_certificates(trusted.roots.clone());
        Ok(Trust::showing(builder, own))
    }

    /// The same for connections to brokers, whose certificates are often made by hand.
    pub fn of_brokers(trusted: &Authorities, own: Option<&Keystore>) -> io::Result<Trust> {
        Trust::verifying(trusted, own, true)
    }

    /// The same without hostname verification, so any certificate of these authorities is accepted.
    pub fn of_brokers_with_any_name(
        trusted: &Authorities,
        own: Option<&Keystore>,
    ) -> io::Result<Trust> {
        Trust::verifying(trusted, own, false)
    }

    /// Accepts any certificate. Only for a request without a secret to a port of this machine.
    #[doc(hidden)]
    pub fn unverified() -> io::Result<Trust> {
        let (roots, trusted) = (Arc::new(rustls::RootCertStore::empty()), Vec::new().into());
        Trust::by(BrokerVerifier { roots, trusted, checks_issuer: false, checks_name: false }, None)
    }

    fn verifying(
        trusted: &Authorities,
        own: Option<&Keystore>,
        checks_name: bool,
    ) -> io::Result<Trust> {
        let (roots, trusted) = (trusted.issuers(), trusted.certificates.clone());
        Trust::by(BrokerVerifier { roots, trusted, checks_issuer: true, checks_name }, own)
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
        Trust(Arc::new(match own {
            Some(own) => builder.with_client_cert_resolver(own.resolver()),
            None => builder.with_no_client_auth(),
        }))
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
    pub keystore: Keystore,
    pub asks_for_certificates: bool,
}

impl Acceptor {
    pub fn new(keystore: Keystore, clients: &ClientAuth) -> io::Result<Acceptor> {
        Acceptor::with_policy(keystore, clients, &Policy::default())
    }

    #[doc(hidden)]
    pub fn with_policy(
        keystore: Keystore,
        clients: &ClientAuth,
        policy: &Policy,
    ) -> io::Result<Acceptor> {
        let verifier = |trusted: &Authorities| {
            let mut provider = CryptoProvider::clone(&provider());
            provider.signature_verification_algorithms = algorithms();
            WebPkiClientVerifier::builder_with_provider(trusted.issuers(), provider.into())
                .clear_root_hint_subjects()
                .add_root_hint_subjects(trusted.roots.subjects())
        };
        let (usual, trusted) = match clients {
            ClientAuth::None => (Ok(WebPkiClientVerifier::no_client_auth()), Arc::default()),
            ClientAuth::Requested(it) => {
                (verifier(it).allow_unauthenticated().build(), it.certificates.clone())
            }
            ClientAuth::Required(it) => (verifier(it).build(), it.certificates.clone()),
        };
        let usual = usual.map_err(io::Error::other)?;
        let verifier = ClientVerifier { usual, trusted, policy: policy.clone() };
        let mut config = ServerConfig::builder_with_provider(policy.restrict(&server_provider()))
            .with_protocol_versions(&policy.versions)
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

/// The key with its own certificate first.
fn certified(
    key: PrivateKeyDer<'static>,
    mut chain: Vec<CertificateDer<'static>>,
) -> io::Result<CertifiedKey> {
    let completed = chain.iter().filter_map(|certificate| with_public_key(&key, certificate));
    let mut forms = std::iter::once(key.clone_key()).chain(completed);
    let loaded = forms.find_map(|it| provider().key_provider.load_private_key(it).ok());
    let key = loaded.or_else(|| p521::signing_key(&key)).ok_or_else(|| {
        io::Error::other(
            "its private key is not RSA with 2,048 to 4,096 bits, P-256, P-384, P-521 or Ed25519: \
             make a new one with `openssl req -newkey rsa:2048`, and have it signed",
        )
    })?;
    let is_own = |certificate: &CertificateDer<'_>| {
        let readable = vec![readable(certificate).into_owned()];
        CertifiedKey::new(readable, key.clone()).keys_match().is_ok()
    };
    let own = chain.iter().position(is_own).ok_or_else(|| match chain.is_empty() {
        true => io::Error::other("it contains no certificate: append that of its key"),
        false => io::Error::other("its private key belongs to none of its certificates"),
    })?;
    chain[..=own].rotate_right(1);
    Ok(CertifiedKey::new(chain, key))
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
pub(super) fn provider() -> Arc<CryptoProvider> {
    use rustls::crypto::ring::{default_provider, kx_group};
    // The provider prefers P-384, which holds the other side's shard up for a millisecond.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    let usual = default_provider();
    let signature_verification_algorithms = p521::added_to(usual.signature_verification_algorithms);
    Arc::new(CryptoProvider { kx_groups, signature_verification_algorithms, ..usual })
}
