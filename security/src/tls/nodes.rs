//! Mutual TLS between nodes, and the names in their certificates.
//!
//! The certificates of a cluster share a DNS name. So nodes may change their addresses, and neither
//! a client nor another cluster of the same authority is a node. While that name changes, a node
//! accepts several. The further name `node-ID.NAME` binds a certificate to one node id.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use rustls::pki_types::CertificateDer;
use rustls::AlertDescription;

use super::failure::Rejected;
use super::fields::{Certificate, DNS};
use super::{Acceptor, Authorities, ClientAuth, Keystore, Policy, Transport, Trust};

/// The name that all clusters had up to release 0.5.0, unless the operator chose another one.
pub const NODE_NAME: &str = "node.chronik.internal";
/// How the names end that identify a cluster among other names of a certificate.
const SUFFIX: &str = ".chronik.internal";

/// The steps by which a running cluster enables TLS between its nodes, in their order. A node can
/// talk to those that are one step ahead or behind. No step falls back to plaintext after a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeMode {
    /// The node accepts TLS and plaintext, and connects in plaintext.
    Allowed,
    /// It accepts both, and connects with TLS.
    Preferred,
    #[default]
    Required,
}

impl NodeMode {
    /// The values of `raft.ssl_mode`.
    pub const NAMES: [&str; 3] = ["allowed", "preferred", "required"];

    pub fn named(name: &str) -> Option<NodeMode> {
        let all = [NodeMode::Allowed, NodeMode::Preferred, NodeMode::Required];
        all.into_iter().find(|mode| mode.name() == name)
    }

    pub fn name(self) -> &'static str {
        NodeMode::NAMES[self as usize]
    }

    pub fn accepts_plaintext(self) -> bool {
        self != NodeMode::Required
    }

    pub fn connects_with_tls(self) -> bool {
        self != NodeMode::Allowed
    }
}

#[derive(Clone)]
pub struct NodeTls {
    pub acceptor: Acceptor,
    trust: Trust,
    /// Not empty, and in lower case.
    names: Arc<[String]>,
    mode: NodeMode,
}

impl NodeTls {
    /// Without `names`, those of its own certificate are accepted.
    pub fn new(
        own: Keystore,
        trusted: Authorities,
        names: &[String],
        policy: &Policy,
    ) -> io::Result<NodeTls> {
        let names = match names {
            [] => own.cluster_names()?.into(),
            _ => names.iter().map(|name| name.to_ascii_lowercase()).collect(),
        };
        let trust = Trust::of_nodes(&trusted, &own, &policy.revocations)?;
        let acceptor = Acceptor::new(own, &ClientAuth::Required(trusted), policy)?;
        let tls = NodeTls { acceptor, trust, names, mode: NodeMode::Required };
        tls.check_name(tls.acceptor.keystore.certificate())?;
        Ok(tls)
    }

    pub fn with_mode(self, mode: NodeMode) -> NodeTls {
        NodeTls { mode, ..self }
    }

    /// It is for the owner of the port to follow: `connect` and `accept` always use TLS.
    pub fn mode(&self) -> NodeMode {
        self.mode
    }

    /// The names that make a certificate that of a node.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    pub async fn connect(&self, stream: rt::Stream) -> io::Result<Transport> {
        let connected = Transport::connect(stream, &self.names[0], &self.trust).await;
        self.of_node(connected.map_err(explain_lack_of_tls)?)
    }

    /// The caller may have read the first bytes already.
    pub async fn accept_after(&self, stream: rt::Stream, first: BytesMut) -> io::Result<Transport> {
        self.of_node(Transport::accept_after(stream, &self.acceptor, first).await?)
    }

    /// The node ids to which the other side's certificate is bound. Empty if it is for any node.
    pub fn bound_ids(&self, transport: &Transport) -> Vec<i32> {
        transport.peer_certificate().map(|it| self.ids_in(&it)).unwrap_or_default()
    }

    /// The same for this node's certificate.
    pub fn own_ids(&self) -> Vec<i32> {
        self.ids_in(self.acceptor.keystore.certificate())
    }

    fn ids_in(&self, certificate: &CertificateDer<'_>) -> Vec<i32> {
        dns_names(certificate).iter().filter_map(|name| bound_id(name, &self.names)).collect()
    }

    fn of_node(&self, transport: Transport) -> io::Result<Transport> {
        let shown = transport.peer_certificate().unwrap_or_else(|| Vec::new().into());
        self.check_name(&shown)?;
        transport.lift_limit();
        Ok(transport)
    }

    fn check_name(&self, certificate: &CertificateDer<'_>) -> io::Result<()> {
        let shown = dns_names(certificate);
        if shown.iter().any(|name| self.names.contains(name)) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "its certificate is not that of a node, which must contain the DNS name {} \
             (raft.ssl_name); its subject is {:?}, and its names are {:.300}",
            self.names.join(" or "),
            Rejected::subject_of(certificate),
            format!("{shown:?}"),
        )))
    }
}

impl Keystore {
    /// The names by which this certificate belongs to a cluster: those below `chronik.internal`,
    /// or else its only one.
    pub fn cluster_names(&self) -> io::Result<Vec<String>> {
        let all = dns_names(self.certificate());
        let mut names = all.clone();
        names.retain(|name| bound_id(name, &all).is_none());
        if names.len() > 1 {
            names.retain(|name| name.ends_with(SUFFIX));
        }
        match names.is_empty() {
            false => Ok(names),
            true => Err(io::Error::other(format!(
                "its certificate is not that of a node, which must contain only one DNS name, or \
                 one that ends with {SUFFIX}; otherwise set raft.ssl_name to the name that all \
                 nodes share"
            ))),
        }
    }
}

/// A node without TLS sends this alert, which says nothing about a certificate.
fn explain_lack_of_tls(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::AlertReceived(AlertDescription::HandshakeFailure)) => io::Error::other(
            "it refuses TLS, as a node without raft.ssl_keystore_location does; set raft.ssl_mode = \
             \"allowed\" on this node until all nodes have a certificate",
        ),
        _ => error,
    }
}

/// The name that binds a certificate with the name `cluster` to a node.
pub fn name_of_node(id: i32, cluster: &str) -> String {
    format!("node-{id}.{cluster}")
}

/// A name for a new cluster.
pub fn name_of_cluster(random: u64) -> String {
    format!("cluster-{random:016x}{SUFFIX}")
}

/// Below another domain, `node-1` may just be the name of a host.
fn bound_id(name: &str, clusters: &[String]) -> Option<i32> {
    let (id, cluster) = name.strip_prefix("node-")?.split_once('.')?;
    id.parse().ok().filter(|_| cluster.ends_with(SUFFIX) && clusters.iter().any(|it| it == cluster))
}

/// In lower case. A wildcard does not count: the authority may have given that to any web server.
fn dns_names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let names = Certificate::parse(certificate).and_then(|it| it.alternative_names());
    let exact = names.into_iter().flatten().filter(|it| it.0 == DNS && !it.1.contains(&b'*'));
    exact.filter_map(|it| str::from_utf8(it.1).ok()).map(str::to_ascii_lowercase).collect()
}
