//! The listeners of a broker, and who may use them. The server has read all files by now.
//!
//! None of this can be changed through Kafka's protocol. Shared by all shards.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use security::sasl::{kerberos, Issuer, Mechanism};
use security::tls::{Acceptor, NodeMode, NodeTls, PrincipalRules};
use security::{Reloadable, Secret};

use super::{Options, Profile};

/// The default is a broker that is open to everybody.
#[derive(Clone, Debug, Default)]
pub struct SecurityOptions {
    pub profile: Profile,
    /// Empty: one plaintext listener on the Kafka port. Otherwise the first one is the Kafka port.
    pub listeners: Vec<ListenerOptions>,
    pub principal_rules: PrincipalRules,
    pub mechanisms: Vec<Mechanism>,
    /// After this time a client must log in again.
    pub session_max: Option<Duration>,
    /// By listener name: what replaces the three fields above on that listener.
    pub logins: BTreeMap<String, LoginOptions>,
    /// Created at a start if the cluster has never had a user.
    pub initial_user: Option<(String, Secret)>,
    /// It is also created if all users were deleted.
    pub creates_user_again: bool,
    /// By the name of each listener that offers GSSAPI.
    pub kerberos: BTreeMap<String, Arc<kerberos::Service>>,
    /// For OAUTHBEARER.
    pub issuer: Option<Issuer>,
    /// The claim of an OAuth token that lists its user's groups.
    pub groups_claim: Option<String>,
    /// Where the keys of the issuer are: `https://…` or `file:…`.
    pub key_set_url: Option<String>,
    /// For that URL.
    pub proxy: Option<net::http::document::Proxy>,
    /// None: there are no delegation tokens.
    pub delegation_key: Option<Secret>,
    pub has_acls: bool,
    /// Principals to which no ACL applies.
    pub super_users: Vec<String>,
    /// Whether everybody may use resources without any ACL, except for the cluster.
    pub allows_without_acl: bool,
    /// What HTTP requests must show to change something.
    pub admin_token: Option<Reloadable<Secret>>,
    pub admin_tls: Option<Reloadable<Acceptor>>,
    pub metrics_tls: Option<Reloadable<Acceptor>>,
    pub node_tls: Option<Reloadable<NodeTls>>,
    /// Only nodes can reach the Raft port.
    pub trusts_network: bool,
    /// The node starts although it lacks what the cluster demands, and lowers that demand.
    pub lowers_security: bool,
    pub http: HttpExceptions,
}

/// What an operator allows over HTTP although clients must authenticate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HttpExceptions {
    /// Anybody may read metrics and status on any port.
    pub anonymous_reads: bool,
    /// Users may sign in without TLS, although the listeners have it.
    pub plaintext: bool,
    /// Users may sign in without the client certificate that the listeners demand.
    pub password_alone: bool,
}

#[derive(Clone, Debug)]
pub struct ListenerOptions {
    /// In capitals.
    pub name: String,
    pub bind: SocketAddr,
    /// None: the address to which the client has connected.
    pub advertised_host: Option<String>,
    pub advertised_port: u16,
    pub tls: Option<Reloadable<Acceptor>>,
    pub has_sasl: bool,
}

impl ListenerOptions {
    pub fn admits_anonymous(&self) -> bool {
        !self.has_sasl && !self.requires_certificates()
    }

    fn requires_certificates(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.current().requires_certificates)
    }

    fn authenticates(&self) -> bool {
        self.has_sasl || self.tls.as_ref().is_some_and(|tls| tls.current().asks_for_certificates)
    }
}

/// How the clients of one listener authenticate.
#[derive(Clone, Debug)]
pub struct LoginOptions {
    pub principal_rules: PrincipalRules,
    /// Each is in [`SecurityOptions::mechanisms`] too.
    pub mechanisms: Vec<Mechanism>,
    pub session_max: Option<Duration>,
}

impl SecurityOptions {
    /// What its file has now.
    pub(crate) fn current_admin_token(&self) -> Option<Secret> {
        self.admin_token.as_ref().map(Reloadable::current)
    }

    /// How many keys of the OAuth issuer this node has; none without OAUTHBEARER.
    pub(crate) fn issuer_keys(&self) -> Option<usize> {
        self.issuer.as_ref().map(|issuer| issuer.keys.current().count())
    }

    /// The ports with TLS, each with its name in the metrics. Those of listeners are in capitals.
    pub(crate) fn tls_ports(&self) -> Vec<(&str, Acceptor)> {
        let listeners = self.listeners.iter().map(|it| (it.name.as_str(), &it.tls));
        let all = listeners.chain([("admin", &self.admin_tls), ("metrics", &self.metrics_tls)]);
        let for_clients = all.filter_map(|(name, tls)| Some((name, tls.as_ref()?.current())));
        for_clients.chain(self.node_tls.iter().map(|it| ("raft", it.current().acceptor))).collect()
    }

    /// Whether clients must prove more than those who use the Raft port. This never applies to a
    /// connection with TLS.
    pub fn distrusts_peers(&self) -> bool {
        let accepts_plaintext = self.node_mode().is_none_or(NodeMode::accepts_plaintext);
        accepts_plaintext && self.is_restricted() && !self.trusts_network
    }

    /// Whether nodes with these settings distrust the connections that this one opens.
    pub fn is_distrusted(&self) -> bool {
        self.distrusts_peers() && !self.node_mode().is_some_and(NodeMode::connects_with_tls)
    }

    /// None without TLS between nodes.
    pub(crate) fn node_mode(&self) -> Option<NodeMode> {
        self.node_tls.as_ref().map(|tls| tls.current().mode())
    }

    /// Whether it matters who a client is: there are ACLs, or a listener authenticates.
    pub fn is_restricted(&self) -> bool {
        self.has_acls || self.authenticates()
    }

    /// Whether a listener asks its clients for a login or a certificate.
    pub fn authenticates(&self) -> bool {
        self.listeners.iter().any(ListenerOptions::authenticates)
    }

    pub(crate) fn admits_anonymous(&self) -> bool {
        self.listeners.is_empty() || self.listeners.iter().any(ListenerOptions::admits_anonymous)
    }

    /// Whether no ACL restricts anonymous clients.
    pub fn is_anonymous_unlimited(&self) -> bool {
        !self.has_acls || self.super_users.iter().any(|it| it == "User:ANONYMOUS")
    }

    /// Whether a password or token that is sent over HTTP from another machine needs TLS.
    pub(crate) fn http_needs_tls(&self) -> bool {
        let encrypts = |it: &ListenerOptions| it.tls.is_some() && it.authenticates();
        !self.http.plaintext && self.listeners.iter().any(encrypts)
    }

    /// Whether it needs a client certificate too, because no listener accepts it alone.
    pub fn http_needs_certificate(&self) -> bool {
        let (with, without): (Vec<_>, Vec<_>) =
            self.listeners.iter().partition(|it| it.requires_certificates());
        !self.http.password_alone && !with.is_empty() && !without.iter().any(|it| it.has_sasl)
    }
}

impl Options {
    /// The further addresses of a port that is bound to `address`.
    pub fn more_addrs(&self, address: SocketAddr) -> &[IpAddr] {
        if address.ip() == self.bind_addr {
            &self.more_bind_addrs
        } else {
            &[]
        }
    }

    /// The admin port with this number, and what it demands of its clients.
    pub(crate) fn admin_listener(&self, port: u16) -> (SocketAddr, net::listener::Listener) {
        let demands = self.http_listener("the admin port", self.security.admin_tls.clone());
        (SocketAddr::new(self.admin_addr.unwrap_or(self.bind_addr), port), demands)
    }

    /// The same for the metrics port.
    pub(crate) fn metrics_listener(&self, port: u16) -> (SocketAddr, net::listener::Listener) {
        let demands = self.http_listener("the metrics port", self.security.metrics_tls.clone());
        (SocketAddr::new(self.metrics_addr.unwrap_or(self.bind_addr), port), demands)
    }

    fn http_listener(
        &self,
        name: &str,
        tls: Option<Reloadable<Acceptor>>,
    ) -> net::listener::Listener {
        let principal_rules = self.security.principal_rules.clone();
        net::listener::Listener { name: name.into(), tls, principal_rules, sasl: None }
    }

    /// There is at least one.
    pub fn listeners(&self) -> Vec<ListenerOptions> {
        if !self.security.listeners.is_empty() {
            return self.security.listeners.clone();
        }
        vec![ListenerOptions {
            name: net::listener::PLAINTEXT.to_owned(),
            bind: SocketAddr::new(self.bind_addr, self.kafka_port),
            advertised_host: self.advertised_addr.clone(),
            advertised_port: self.advertised_port.unwrap_or(self.kafka_port),
            tls: None,
            has_sasl: false,
        }]
    }
}
