//! Says who can do what on each port, for the start screen and for warnings. Pure.
//!
//! It only describes. `shards::http` and the console enforce the rules, and must agree with it.

use std::net::IpAddr;

use shards::config::Method;

use super::Config;

const LOGIN: &str = "everything but the health probes needs a login";
const NETWORK: &str = "anybody on the network";

/// A port that serves the console and the admin endpoints.
struct HttpPort<'a> {
    config: &'a Config,
    ip: IpAddr,
    is_admin_port: bool,
}

impl Config {
    /// Who can do what, in one line. It begins with `OPEN` if any port lets the network in.
    pub(crate) fn access(&self) -> String {
        let set = &self.security;
        let anonymous = set.listeners.iter().filter(|it| set.admits_anonymous(it));
        let mut open: Vec<_> = anonymous.map(|it| it.bind.ip()).collect();
        open.extend(set.listeners.is_empty().then_some(self.broker.bind_addr));
        let is_unlimited = self.is_anonymous_unlimited();
        if is_unlimited && open.iter().any(|address| !address.is_loopback()) {
            return format!("OPEN: {NETWORK} may do everything (README, \"Secure it\")");
        }
        if let Some(rights) = self.admin_http().and_then(|port| port.open_to_network()) {
            return format!("OPEN: on the admin port, {NETWORK} may {rights}");
        }
        let who = match open.is_empty() {
            true => "clients must authenticate",
            false if is_unlimited => "anybody on this machine may do everything",
            false => "anonymous clients may connect",
        };
        let mut parts = vec![who.to_owned()];
        match set.has_acls() {
            true if set.super_users.is_empty() => parts.push("ACLs apply to all".into()),
            true => parts.push(format!("ACLs apply to all but {}", set.super_users.join(", "))),
            false if set.listeners.is_empty() => {}
            false => parts.push("there are no ACLs".into()),
        }
        let is_lenient = set.has_acls() && set.allows_without_acl;
        parts.extend(is_lenient.then(|| "what has no ACL is open to all".into()));
        parts.extend(self.has_open_raft_port().then(|| "the Raft port is OPEN".into()));
        parts.join("; ")
    }

    /// Each port, with who can do what there. A port with two protocols comes twice.
    pub(crate) fn access_by_port(&self) -> Vec<(u16, String)> {
        let (set, mut all) = (&self.security, Vec::new());
        let listeners = set.listeners.iter().map(|it| {
            (it.bind.ip(), it.bind.port(), set.admits_anonymous(it), it.protocol == "PLAINTEXT")
        });
        let only = set.listeners.is_empty().then_some((
            self.broker.bind_addr,
            self.broker.kafka_port,
            true,
            true,
        ));
        for (ip, port, admits_anonymous, is_plaintext) in listeners.chain(only) {
            let kafka = match admits_anonymous {
                false => "clients must authenticate".to_owned(),
                true if self.is_anonymous_unlimited() => format!("{} may do everything", who(ip)),
                true => format!("{} may {}", who(ip), self.within_acls()),
            };
            all.push((port, format!("Kafka: {kafka}")));
            if is_plaintext && self.broker.http_on_kafka_port {
                all.push((port, HttpPort { config: self, ip, is_admin_port: false }.describe()));
            }
        }
        all.extend(self.broker.admin_port.zip(self.admin_http().map(|port| port.describe())));
        let scheme = if set.metrics_stores().0.is_some() { "HTTPS" } else { "HTTP" };
        let metrics = match set.profile.http_needs_user {
            true => format!("{scheme}: {LOGIN}"),
            false => format!("{scheme}: {} may read metrics and health", who(self.metrics_ip())),
        };
        all.extend(self.broker.metrics_port.map(|port| (port, metrics)));
        all.extend(self.schema_registry_port.map(|port| (port, self.access_to_schemas())));
        all.extend(self.access_between_nodes());
        all
    }

    fn access_to_schemas(&self) -> String {
        let (who, has_tls) =
            (who(self.schema_registry_ip()), self.security.admin_keystore.is_some());
        let plain = if has_tls { "" } else { ", which is NOT ENCRYPTED" };
        let access = match self.security.authenticates() {
            true => format!("clients need a login{plain}"),
            false if self.schema_registry_needs_token() => {
                format!("clients need the admin token{plain}")
            }
            false if self.is_anonymous_unlimited() => {
                format!("{who} may read, register and delete schemas")
            }
            false => format!("{who} may {}", self.within_acls()),
        };
        format!("schema registry ({}): {access}", if has_tls { "HTTPS" } else { "HTTP" })
    }

    fn access_between_nodes(&self) -> Vec<(u16, String)> {
        let raft = match self.security.node_keystore {
            Some(_) if self.is_enabling_node_tls() => format!(
                "Raft: TLS is only {}, so {} may still act as a node, with full control",
                self.security.node_mode.name(),
                who(self.raft_ip())
            ),
            Some(_) => "Raft: nodes must present a certificate".to_owned(),
            None => format!("Raft: {} may act as a node, with full control", who(self.raft_ip())),
        };
        let mut all = Vec::from_iter(self.own_peer().map(|peer| (peer.raft_port, raft)));
        let method = self.cluster().and_then(|cluster| cluster.discovery).map(|it| it.method);
        if let Some(Method::Gossip(gossip) | Method::AddressesOrGossip { gossip, .. }) = method {
            let text = match self.has_gossip_key() {
                true => "nodes must have the key".to_owned(),
                false => format!("{} may announce nodes", who(gossip.bind.ip())),
            };
            all.push((gossip.bind.port(), format!("gossip (UDP), while in use: {text}")));
        }
        all
    }

    fn admin_http(&self) -> Option<HttpPort<'_>> {
        self.broker.admin_port.map(|_| HttpPort {
            config: self,
            ip: self.admin_ip(),
            is_admin_port: true,
        })
    }

    fn is_anonymous_unlimited(&self) -> bool {
        let set = &self.security;
        !set.has_acls() || set.super_users.iter().any(|it| it == "User:ANONYMOUS")
    }

    fn within_acls(&self) -> &'static str {
        match self.security.allows_without_acl {
            true => "use what has no ACL or allows User:ANONYMOUS",
            false => "use what the ACLs allow User:ANONYMOUS",
        }
    }
}

impl HttpPort<'_> {
    fn describe(&self) -> String {
        let scheme = if self.has_tls() { "HTTPS" } else { "HTTP" };
        let (config, set) = (self.config, &self.config.security);
        if set.profile.http_needs_user || self.is_admin_port && set.http_needs_user() {
            let exposed = self.exposed_secrets().filter(|_| !self.ip.is_loopback());
            let exposed = exposed.map(|secrets| format!("; {secrets} NOT ENCRYPTED"));
            return format!("{scheme}: {LOGIN}{}", exposed.unwrap_or_default());
        }
        let shows_status = !set.http_needs_user() || config.is_anonymous_unlimited();
        let mut rights =
            vec![if shows_status { "read metrics and status" } else { "read metrics" }];
        rights.extend(self.anonymous_rights());
        let is_limited = self.console_is_anonymous() && !config.is_anonymous_unlimited();
        rights.extend(is_limited.then(|| config.within_acls()));
        let mut parts = vec![format!("{} may {}", who(self.ip), rights.join(", "))];
        let console =
            if config.broker.console_read_only { "the read-only console" } else { "the console" };
        if config.broker.console && !self.console_is_anonymous() {
            let proof = if config.security.authenticates() { "a login" } else { "the admin token" };
            parts.push(format!("{console} needs {proof}"));
        } else if config.broker.console && config.broker.console_read_only {
            parts.push("the console is read-only".into());
        }
        if set.authenticates() && set.has_acls() {
            parts.push("admin requests need a login".into());
        } else if self.has_token() {
            parts.push("admin requests need the admin token".into());
        } else if !self.admin_requests_are_anonymous() {
            parts.push("admin requests are disabled".into());
        }
        parts.extend(self.exposed_secrets().map(|secrets| format!("{secrets} NOT ENCRYPTED")));
        format!("{scheme}: {}", parts.join("; "))
    }

    /// What an unauthenticated client on another machine may do here besides reading metrics and status.
    fn open_to_network(&self) -> Option<String> {
        let (config, mut rights) = (self.config, self.anonymous_rights());
        let is_lenient = !config.is_anonymous_unlimited() && config.security.allows_without_acl;
        rights.extend((is_lenient && self.console_is_anonymous()).then(|| config.within_acls()));
        (!self.ip.is_loopback() && !rights.is_empty()).then(|| rights.join(", and "))
    }

    fn anonymous_rights(&self) -> Vec<&'static str> {
        let records = match self.config.broker.console_read_only {
            true => "read all records",
            false => "read, write and delete all records",
        };
        let has_records = self.console_is_anonymous() && self.config.is_anonymous_unlimited();
        let cluster = self.admin_requests_are_anonymous().then_some("administer the cluster");
        has_records.then_some(records).into_iter().chain(cluster).collect()
    }

    /// The secrets that clients must send to this port without TLS.
    fn exposed_secrets(&self) -> Option<&'static str> {
        match self.config.broker.console && self.config.security.authenticates() {
            _ if self.has_tls() => None,
            true if !self.is_admin_port && self.config.security.http_needs_tls() => None,
            true => Some("passwords and tokens are"),
            false => self.has_token().then_some("the admin token is"),
        }
    }

    fn console_is_anonymous(&self) -> bool {
        let needs_token = self.is_admin_port && self.has_token();
        self.config.broker.console && !self.config.security.authenticates() && !needs_token
    }

    fn admin_requests_are_anonymous(&self) -> bool {
        !(self.has_token()
            || self.config.security.is_restricted()
            || self.config.broker.console_read_only)
    }

    fn has_token(&self) -> bool {
        self.config.security.admin_token_file.is_some()
    }

    fn has_tls(&self) -> bool {
        self.is_admin_port && self.config.security.admin_keystore.is_some()
    }
}

fn who(ip: IpAddr) -> &'static str {
    if ip.is_loopback() {
        "anybody on this machine"
    } else {
        NETWORK
    }
}

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut found = Vec::new();
    if let Some(rights) = config.admin_http().and_then(|port| port.open_to_network()) {
        found.push(format!(
            "on the admin port, {NETWORK} may {rights}: set admin_token_file or admin_addr, and \
             give monitors a metrics_port"
        ));
    }
    let exposed = |port: HttpPort| port.exposed_secrets().filter(|_| !port.ip.is_loopback());
    if let Some(secrets) = config.admin_http().and_then(exposed) {
        found.push(format!(
            "{secrets} sent to the admin port over plain HTTP: set admin_ssl_keystore_location, or \
             put a proxy with TLS in front of admin_addr = \"127.0.0.1\""
        ));
    }
    let is_exposed =
        config.security.admin_keystore.is_none() && !config.schema_registry_ip().is_loopback();
    let has_secrets = config.security.authenticates() || config.schema_registry_needs_token();
    if config.schema_registry_port.is_some() && has_secrets && is_exposed {
        found.push("passwords and tokens are sent to the schema registry over plain HTTP: set admin_ssl_keystore_location".into());
    }
    let plaintext = config.security.listeners.iter().filter(|it| it.protocol == "PLAINTEXT");
    let addresses = plaintext.map(|it| it.bind.ip()).chain([config.broker.bind_addr]);
    let ports = addresses.map(|ip| HttpPort { config, ip, is_admin_port: false });
    if let Some(secrets) = ports.filter(|_| config.broker.http_on_kafka_port).find_map(exposed) {
        found.push(format!(
            "{secrets} sent to the Kafka port over plain HTTP: set http_on_kafka_port = false, and \
             use an admin_port with admin_ssl_keystore_location"
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::config::security::tests::with;

    #[test]
    fn one_line_says_who_can_do_what() {
        for (settings, expected) in [
            ("", "anybody on this machine"),
            ("advertised_addr=a", "OPEN: anybody"),
            ("bind_addr=::1", "anybody on this machine"),
            ("listeners=SSL://:1 ssl_keystore_location=a", "OPEN: anybody"),
            ("listeners=SASL_PLAINTEXT://:1", "must authenticate; ACLs apply to all"),
            ("listeners=SASL_PLAINTEXT://:1 bootstrap=true raft.trusted_network=true", "the Raft port is OPEN"),
            ("bind_addr=::1 metrics_port=1 metrics_addr=::", "anybody on this machine"),
            ("bind_addr=::1 admin_port=1 admin_addr=:: admin_token_file=a", "on this machine"),
            ("bind_addr=::1 admin_port=1 admin_addr=:: console=false", "network may administer"),
            ("bind_addr=:: acls_enabled=true super_users=User:ANONYMOUS", "OPEN: anybody"),
            ("bind_addr=::1 admin_port=1 admin_addr=:: acls_enabled=true super_users=User:a allow_everyone_if_no_acl_found=true", "OPEN: on the admin port"),
        ] {
            let line = with(settings).unwrap().access();
            assert!(line.contains(expected), "{settings}: {line}");
        }
    }

    #[test]
    fn secrets_that_cross_the_network_over_plain_http_are_warned_about() {
        let sasl = "listeners=SASL_PLAINTEXT://:1 admin_port=2";
        for (settings, more, expected) in [
            (sasl, "", Some("passwords and tokens are sent to the admin port")),
            (sasl, "admin_addr=::1", None),
            (sasl, "admin_ssl_keystore_location=a", None),
            (sasl, "console=false", None),
            ("admin_token_file=a", "", None),
            (
                "admin_token_file=a",
                "bind_addr=::",
                Some("the admin token is sent to the Kafka port"),
            ),
            ("listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2", "", Some("passwords")),
        ] {
            let warnings = super::warnings(&with(&format!("{settings} {more}")).unwrap());
            assert_eq!(warnings.len(), expected.iter().len(), "{settings} {more}: {warnings:?}");
            assert!(expected.is_none_or(|text| warnings[0].starts_with(text)), "{warnings:?}");
        }
    }
}
