//! A certificate authority for tests and small clusters.
//!
//! Keys are ECDSA P-256 in PKCS#8, which all Kafka clients read. The time is an argument.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, Error, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};

use super::NODE_NAME;

const DAY: Duration = Duration::from_secs(86_400);
const AUTHORITY_DAYS: u32 = 3650;

/// What a certificate proves.
#[derive(Clone, Copy)]
pub enum Role<'a> {
    /// To clients: this is a broker with one of these names or addresses.
    Server(&'a [String]),
    /// To brokers: this is the client with this common name.
    Client(&'a str),
    /// To other nodes: this is a node of the cluster.
    Node,
}

pub struct Authority {
    key: KeyPair,
    /// Since 1970.
    now: Duration,
}

impl Authority {
    pub fn generate(now: Duration) -> Result<Authority, Error> {
        Ok(Authority { key: new_key()?, now })
    }

    /// The authority whose key [`Authority::key_pem`] has returned.
    pub fn of_key(pem: &str, now: Duration) -> Result<Authority, Error> {
        Ok(Authority { key: KeyPair::from_pem(pem)?, now })
    }

    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    pub fn certificate_pem(&self) -> Result<String, Error> {
        Ok(self.own_parameters()?.self_signed(&self.key)?.pem())
    }

    /// A new private key and its certificate, as one PEM file.
    pub fn issue(&self, role: Role<'_>, days: u32) -> Result<String, Error> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let (name, hosts, usages) = match role {
            Role::Server(hosts) => ("Chronik broker", hosts.to_vec(), vec![ServerAuth]),
            Role::Client(name) => (name, Vec::new(), vec![ClientAuth]),
            Role::Node => return self.issue_for_node(vec![NODE_NAME.into()], days),
        };
        self.sign(name, hosts, usages, days)
    }

    /// The same for a node, with these DNS names instead of the one that all clusters share.
    pub fn issue_for_node(&self, names: Vec<String>, days: u32) -> Result<String, Error> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        self.sign("Chronik node", names, vec![ServerAuth, ClientAuth], days)
    }

    fn sign(
        &self,
        name: &str,
        hosts: Vec<String>,
        usages: Vec<ExtendedKeyUsagePurpose>,
        days: u32,
    ) -> Result<String, Error> {
        let mut parameters = self.parameters(name, hosts, days)?;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = usages;
        parameters.use_authority_key_identifier_extension = true;
        let (key, issuer) = (new_key()?, Issuer::new(self.own_parameters()?, &self.key));
        Ok(key.serialize_pem() + &parameters.signed_by(&key, &issuer)?.pem())
    }

    fn own_parameters(&self) -> Result<CertificateParams, Error> {
        let mut parameters = self.parameters("Chronik CA", Vec::new(), AUTHORITY_DAYS)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(parameters)
    }

    fn parameters(
        &self,
        name: &str,
        hosts: Vec<String>,
        days: u32,
    ) -> Result<CertificateParams, Error> {
        let mut parameters = CertificateParams::new(hosts)?;
        parameters.distinguished_name.push(DnType::CommonName, name);
        let now = rcgen::date_time_ymd(1970, 1, 1) + self.now;
        // The clocks of other machines may be behind.
        parameters.not_before = now - DAY;
        parameters.not_after = now + DAY * days;
        Ok(parameters)
    }
}

/// The library's default is P-384, with which a handshake takes much longer.
fn new_key() -> Result<KeyPair, Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}
