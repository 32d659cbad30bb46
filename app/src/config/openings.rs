//! What the settings leave open. `doctor` lists it, the strict profile refuses it, and every profile
//! refuses what would bypass the authentication of the listeners. Pure.

use std::net::IpAddr;

use super::{Config, Listener};

/// Something that is open, and how to close it.
pub(crate) struct Opening {
    pub found: String,
    pub change: &'static str,
}

impl Config {
    /// The strict profile allows this, but then only the admin token works over HTTP.
    pub(crate) fn lack_of_http_users(&self) -> Option<Opening> {
        let set = &self.security;
        let signs_in = |it: &Listener| {
            it.has_sasl() && set.of(it).mechanisms().is_ok_and(|all| !all.is_empty())
        };
        let has_users = set.admin_truststore.is_some() || set.listeners.iter().any(signs_in);
        let has_port = self.broker.admin_port.or(self.broker.metrics_port).is_some();
        (has_port && !has_users && !set.listeners.is_empty()).then(|| Opening {
            found: "no user can sign in over HTTP, so the admin port shows no metrics".into(),
            change: "set admin_ssl_truststore_location, or offer SCRAM or OAuth on a listener",
        })
    }

    pub(crate) fn openings(&self) -> Vec<Opening> {
        let (set, mut all) = (&self.security, Vec::new());
        let mut check = |is_open: bool, found: &str, change| {
            all.extend(is_open.then(|| Opening { found: found.to_owned(), change }));
        };
        let listen = "use SASL_SSL in listeners, or SSL with ssl_client_auth = \"required\"";
        check(
            set.listeners.is_empty(),
            "the Kafka port has neither TLS nor authentication",
            listen,
        );
        for it in &set.listeners {
            check(!it.has_tls(), &format!("the listener {} has no TLS", it.name), listen);
            check(
                set.admits_anonymous(it),
                &format!("the listener {} admits anonymous clients", it.name),
                listen,
            );
        }
        check(!set.has_acls(), "there are no ACLs", "set acls_enabled = true, and super_users");
        check(
            set.allows_without_acl,
            "every user may use what has no ACL",
            "create ACLs, and remove allow_everyone_if_no_acl_found",
        );
        check(
            set.super_users.iter().any(|it| it == "User:ANONYMOUS"),
            "anonymous clients are super users",
            "remove User:ANONYMOUS from super_users",
        );
        // On loopback, a proxy with TLS may be in front.
        let is_exposed = |port: Option<u16>, ip: IpAddr| {
            port.is_some() && !ip.is_loopback() && set.admin_keystore.is_none()
        };
        let tls = "set admin_ssl_keystore_location";
        check(
            is_exposed(self.broker.admin_port, self.admin_ip()),
            "the admin port has no TLS",
            tls,
        );
        check(
            is_exposed(self.schema_registry_port, self.schema_registry_ip()),
            "the schema registry has no TLS",
            tls,
        );
        check(
            is_exposed(self.broker.metrics_port, self.metrics_ip())
                && set.metrics_keystore.is_none(),
            "the metrics port has no TLS",
            "set metrics_ssl_keystore_location",
        );
        check(
            self.cluster().is_some() && set.node_keystore.is_none(),
            "the Raft port has no TLS",
            "set raft.ssl_keystore_location and raft.ssl_truststore_location",
        );
        check(
            self.is_enabling_node_tls(),
            "the Raft port still accepts plaintext",
            "take all nodes to raft.ssl_mode = \"preferred\", and then to \"required\"",
        );
        check(
            self.has_gossip() && !self.has_gossip_key(),
            "gossip has no key",
            "set gossip.key_file",
        );
        all
    }
}

pub(super) fn refusals(config: &Config) -> Vec<String> {
    if !config.security.profile.refuses_openings {
        return bypasses(config);
    }
    let refusal =
        |it: Opening| format!("security_profile is strict, and {}; {}", it.found, it.change);
    config.openings().into_iter().map(refusal).collect()
}

/// The ways around the authentication of the listeners. No profile allows them.
fn bypasses(config: &Config) -> Vec<String> {
    let (set, mut all) = (&config.security, Vec::new());
    let is_guarded = set.node_keystore.is_some() || set.trusts_network;
    if set.authenticates() && config.cluster().is_some() && !is_guarded {
        all.push(
            "clients must authenticate, but anybody who reaches the Raft port has full control\n  hint: set \
             raft.ssl_keystore_location and raft.ssl_truststore_location, in a running cluster with \
             raft.ssl_mode = \"allowed\" first. If only nodes can reach the port, set raft.trusted_network = true"
                .to_owned(),
        );
    }
    let ports = [
        ("admin_port", config.broker.admin_port, "admin_addr", config.admin_ip()),
        (
            "schema_registry_port",
            config.schema_registry_port,
            "schema_registry_addr",
            config.schema_registry_ip(),
        ),
    ];
    for (name, port, address, ip) in ports {
        if port.is_some()
            && !ip.is_loopback()
            && set.admin_keystore.is_none()
            && set.http_needs_tls()
        {
            all.push(format!(
                "the listeners have TLS, but {name} would carry passwords and data in clear text\n  hint: set \
                 admin_ssl_keystore_location, or {address} = \"127.0.0.1\". To keep plain HTTP, set \
                 http_plaintext_logins = true"
            ));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use crate::config::security::tests::with;

    #[test]
    fn no_profile_lets_a_port_bypass_the_listeners() {
        let (plain, tls) =
            ("listeners=SASL_PLAINTEXT://:1", "listeners=SASL_SSL://:1 ssl_keystore_location=a");
        let stores = "raft.ssl_keystore_location=a raft.ssl_truststore_location=a";
        for (node, more, expected) in [
            (plain, "bootstrap=true", "raft.trusted_network = true"),
            (plain, "bootstrap=true raft.trusted_network=true", ""),
            (plain, &format!("bootstrap=true {stores} raft.ssl_mode=allowed"), ""),
            (plain, "admin_port=3", ""),
            (tls, "admin_port=3", "http_plaintext_logins = true"),
            (tls, "schema_registry_port=3", "schema_registry_addr"),
            (tls, "admin_port=3 admin_addr=::1", ""),
            (tls, "admin_port=3 admin_ssl_keystore_location=a", ""),
            (tls, "admin_port=3 http_plaintext_logins=true", ""),
        ] {
            let mistake = with(&format!("{node} {more}")).err().unwrap_or_default();
            assert!(
                mistake.is_empty() == expected.is_empty() && mistake.contains(expected),
                "{more}: {mistake}"
            );
        }
    }

    #[test]
    fn the_strict_profile_refuses_whatever_is_open() {
        let closed = "security_profile=strict ssl_keystore_location=a";
        let node = |mode| {
            let stores = "raft.ssl_keystore_location=a raft.ssl_truststore_location=a";
            format!("listeners=SASL_SSL://:1 bootstrap=true {stores} raft.ssl_mode={mode}")
        };
        for (more, expected) in [
            ("listeners=SASL_SSL://:1 admin_port=2 admin_addr=::1", None),
            ("listeners=SASL_SSL://:1 metrics_port=2 admin_ssl_keystore_location=a", None),
            ("listeners=SSL://:1", Some("SSL admits anonymous")),
            ("listeners=SASL_SSL://:1,SASL_PLAINTEXT://:2", Some("SASL_PLAINTEXT has no TLS")),
            ("listeners=SASL_SSL://:1 acls_enabled=false", Some("no ACLs")),
            ("listeners=SASL_SSL://:1 allow_everyone_if_no_acl_found=true", Some("has no ACL")),
            ("listeners=SASL_SSL://:1 super_users=User:ANONYMOUS", Some("super users")),
            ("listeners=SASL_SSL://:1 admin_port=2", Some("admin port has no TLS")),
            ("listeners=SASL_SSL://:1 metrics_port=2", Some("metrics port has no TLS")),
            ("listeners=SASL_SSL://:1 bootstrap=true", Some("Raft port has no TLS")),
            ("listeners=SASL_SSL://:1 raft.ssl_mode=required", Some("needs raft.ssl_keystore")),
            (&node("allowed"), Some("still accepts plaintext")),
            (&node("preferred"), Some("still accepts plaintext")),
            (&node("required"), None),
        ] {
            let mistake = with(&format!("{closed} {more}")).err();
            assert_eq!(mistake.is_some(), expected.is_some(), "{more}: {mistake:?}");
            assert!(mistake.iter().all(|it| it.contains(expected.unwrap())), "{more}: {mistake:?}");
        }
    }
}
