//! What the security settings mean together. Incomplete ones prevent the start, and so do settings
//! that promise a protection which no listener gives.
//!
//! `crate::secrets` reads the files that the settings name.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use security::sasl::{kerberos, GroupsClaim, Mechanism};
use security::tls::{NodeMode, Policy, PrincipalRules};

use super::listeners::{self, Listener};
use super::overrides::{self, Override};
use super::Config;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Security {
    pub listeners_text: String,
    pub advertised_text: String,
    pub protocol_map: String,
    /// What those three say; empty if they are not set.
    pub listeners: Vec<Listener>,
    /// By name, the settings of each listener with its overrides applied.
    pub by_listener: BTreeMap<String, Security>,
    pub keystore: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub truststore: Option<PathBuf>,
    /// Of keystores, keys and truststores. Each is tried on every file.
    pub store_passwords: Vec<String>,
    pub store_password_files: Vec<PathBuf>,
    pub client_auth: String,
    pub principal_rules: String,
    pub mechanisms: String,
    pub key_set_url: String,
    pub issuer: String,
    pub user_claim: String,
    pub audiences: Vec<String>,
    pub allows_any_audience: bool,
    pub delegation_key_file: Option<PathBuf>,
    pub reauth_ms: u64,
    pub initial_user: String,
    pub initial_password_file: Option<PathBuf>,
    pub creates_user_again: bool,
    pub acls_enabled: Option<bool>,
    pub super_users: Vec<String>,
    pub allows_without_acl: bool,
    pub admin_token_file: Option<PathBuf>,
    pub admin_keystore: Option<PathBuf>,
    pub admin_key: Option<PathBuf>,
    pub trusts_network: bool,
    pub raft_port: Option<u16>,
    pub lowers_security: bool,
    pub http: shards::config::HttpExceptions,
    pub node_keystore: Option<PathBuf>,
    pub node_key: Option<PathBuf>,
    pub node_truststore: Option<PathBuf>,
    /// Empty: those in the node's own certificate.
    pub node_names: Vec<String>,
    pub node_mode: NodeMode,
    pub profile: shards::config::Profile,
    pub audit_file: Option<PathBuf>,
    pub protocols: String,
    pub cipher_suites: String,
    pub revocations: Option<PathBuf>,
    pub admin_truststore: Option<PathBuf>,
    pub metrics_keystore: Option<PathBuf>,
    pub metrics_key: Option<PathBuf>,
    pub groups_claim: Option<String>,
    pub kerberos_service: String,
    pub kerberos_keytab: Option<PathBuf>,
    pub kerberos_principal: Option<String>,
    pub kerberos_rules: String,
}

impl Security {
    /// The settings of one of `listeners`.
    pub(crate) fn of(&self, listener: &Listener) -> &Security {
        &self.by_listener[&listener.name]
    }

    /// The mechanisms that any listener offers; without a SASL listener, those of the option.
    pub(crate) fn all_mechanisms(&self) -> Result<Vec<Mechanism>, String> {
        let mut all = Vec::new();
        for listener in self.listeners.iter().filter(|it| it.has_sasl()) {
            let own = self.of(listener).mechanisms()?;
            all.extend(Vec::from_iter(own.into_iter().filter(|it| !all.contains(it))));
        }
        match all.is_empty() {
            true => self.mechanisms(),
            false => Ok(all),
        }
    }

    pub(crate) fn has_acls(&self) -> bool {
        self.acls_enabled.unwrap_or(self.authenticates())
    }

    pub(crate) fn has_kerberos(&self) -> bool {
        self.mechanisms.split(',').any(|name| name.trim() == kerberos::MECHANISM)
    }

    /// Without revoked certificates.
    pub(crate) fn tls_policy(&self) -> Result<Policy, String> {
        let [protocols, suites] =
            [&self.protocols, &self.cipher_suites].map(|it| Vec::from_iter(listeners::entries(it)));
        Policy::new(&protocols, &suites)
    }

    /// The keystore of the metrics port, and its key.
    pub(crate) fn metrics_stores(&self) -> (&Option<PathBuf>, &Option<PathBuf>) {
        match self.profile.metrics_share_admin_tls && self.metrics_keystore.is_none() {
            true => (&self.admin_keystore, &self.admin_key),
            false => (&self.metrics_keystore, &self.metrics_key),
        }
    }

    /// Without GSSAPI.
    pub(crate) fn mechanisms(&self) -> Result<Vec<Mechanism>, String> {
        let names = self.mechanisms.split(',').map(str::trim);
        let named = names.filter(|name| *name != kerberos::MECHANISM).map(Mechanism::named);
        named.collect::<Option<_>>().ok_or_else(|| {
            let known: Vec<_> = Mechanism::ALL.iter().map(|it| it.name()).collect();
            format!("sasl_enabled_mechanisms: choose from {}, GSSAPI", known.join(", "))
        })
    }

    pub(crate) fn principal_rules(&self) -> Result<PrincipalRules, String> {
        PrincipalRules::parse(&self.principal_rules)
            .map_err(|why| format!("ssl_principal_mapping_rules: {why}"))
    }

    /// Whether it matters who a client is. Then no other port may be open to everybody.
    pub(super) fn is_restricted(&self) -> bool {
        self.has_acls() || self.authenticates()
    }

    pub(super) fn authenticates(&self) -> bool {
        self.has_sasl() || self.asks_for_certificates()
    }

    fn asks_for_certificates(&self) -> bool {
        self.by_listener.values().any(|it| it.client_auth != "none")
    }

    fn has_sasl(&self) -> bool {
        self.listeners.iter().any(Listener::has_sasl)
    }

    /// Whether passwords must not cross the network without TLS.
    pub(super) fn http_needs_tls(&self) -> bool {
        let encrypts =
            |it: &Listener| it.has_tls() && (it.has_sasl() || self.of(it).client_auth != "none");
        !self.http.plaintext && self.listeners.iter().any(encrypts)
    }

    /// Whether the admin port shows unauthenticated clients nothing but the probes.
    pub(crate) fn http_needs_user(&self) -> bool {
        self.profile.http_needs_user || self.authenticates() && !self.http.anonymous_reads
    }

    pub(super) fn admits_anonymous(&self, listener: &Listener) -> bool {
        !(listener.has_sasl() || self.of(listener).client_auth == "required")
    }
}

/// Reads the listeners, makes the first one the Kafka port, and returns the mistakes.
pub(crate) fn resolve(
    config: &mut Config,
    overrides: &[Override],
    is_set: impl Fn(&str) -> bool,
) -> Vec<String> {
    if config.security.listeners_text.is_empty() {
        let bind = SocketAddr::new(config.broker.bind_addr, config.broker.kafka_port);
        config.security.listeners_text = listeners::implied(&config.security.advertised_text, bind);
    }
    match listeners::parse(&config.security) {
        Ok(listeners) => config.security.listeners = listeners,
        Err(mistake) => return vec![mistake],
    }
    let own = |it: &Listener| (it.name.clone(), overrides::applied(config, it, overrides));
    config.security.by_listener = config.security.listeners.iter().map(own).collect();
    if let Some(first) = config.security.listeners.first() {
        (config.broker.bind_addr, config.broker.kafka_port) = (first.bind.ip(), first.bind.port());
        let (host, port) = first.advertised.clone().unzip();
        (config.broker.advertised_addr, config.broker.advertised_port) =
            (host.or(config.broker.advertised_addr.take()), port);
        config.broker.http_on_kafka_port &= first.protocol == "PLAINTEXT";
    }
    let (set, mut found) = (&config.security, Vec::new());
    for (short, long) in [
        ("kafka_port", "listeners"),
        ("bind_addr", "listeners"),
        ("advertised_port", "listeners"),
        ("advertised_addr", "advertised_listeners"),
        ("advertised_port", "advertised_listeners"),
    ] {
        if is_set(short) && is_set(long) {
            found.push(format!("{short} and {long} are both set; remove {short}"));
        }
    }
    let taken = [config.broker.admin_port, config.own_peer().map(|peer| peer.raft_port)];
    for Listener { name, bind, .. } in set.listeners.iter().skip(1) {
        if bind.port() != 0 && taken.contains(&Some(bind.port())) {
            found.push(format!("listeners: {name} has the Raft or admin port; choose another one"));
        }
    }
    if set.super_users.iter().any(|user| !user.starts_with("User:") || user.contains(",User:")) {
        found.push("super_users: write them as \"User:NAME;User:NAME\"".into());
    }
    found.extend(set.all_mechanisms().err());
    let path = set.groups_claim.as_deref().and_then(|it| GroupsClaim::parse(it).err());
    found.extend(path.map(|why| format!("sasl_oauthbearer_groups_claim_name: {why}")));
    found.extend(set.by_listener.values().chain([set]).find_map(|it| it.principal_rules().err()));
    found.extend(set.listeners.iter().filter_map(|it| incomplete_listener(it, set.of(it))));
    found.extend(incomplete(set, &is_set));
    found.extend(super::openings::refusals(config));
    found
}

fn incomplete_listener(listener: &Listener, own: &Security) -> Option<String> {
    let (what, needed) = if listener.has_tls() && own.keystore.is_none() {
        ("has TLS", "ssl_keystore_location")
    } else if own.client_auth != "none" && own.truststore.is_none() {
        ("asks for client certificates", "ssl_truststore_location")
    } else {
        return None;
    };
    Some(format!("the listener {} {what}, and needs {needed}; add that", listener.name))
}

fn incomplete(set: &Security, is_set: &impl Fn(&str) -> bool) -> Vec<String> {
    const AUDIENCE: &str = "sasl_oauthbearer_expected_audience, or sasl_oauthbearer_allow_unverified_audience for tokens without one";
    let (has_tls, asks) = (set.listeners.iter().any(Listener::has_tls), set.client_auth != "none");
    let has_ssl =
        set.asks_for_certificates() || set.listeners.iter().any(|it| it.protocol == "SSL");
    let option = |name| (is_set(name), name);
    let tls = (has_tls, "a listener with SSL or SASL_SSL");
    let sasl = (set.has_sasl(), "a listener with SASL_SSL or SASL_PLAINTEXT");
    let certificates = (asks, "ssl_client_auth = \"required\" or \"requested\"");
    let has_oauth = set.all_mechanisms().is_ok_and(|it| it.contains(&Mechanism::OauthBearer));
    let oauth = (has_oauth, "OAUTHBEARER in sasl_enabled_mechanisms");
    let url = option("sasl_oauthbearer_jwks_endpoint_url");
    let is_safe = ["https://", "file:"].iter().any(|scheme| set.key_set_url.starts_with(scheme));
    let has_http_port = (is_set("admin_port") || is_set("schema_registry_port"), "admin_port");
    let needs = [
        (oauth, url),
        (url, oauth),
        (url, (is_safe, "https:// or file: at its beginning")),
        (oauth, option("sasl_oauthbearer_expected_issuer")),
        (oauth, (!set.audiences.is_empty() || set.allows_any_audience, AUDIENCE)),
        (oauth, sasl),
        (option("ssl_keystore_location"), tls),
        (certificates, (has_ssl, "a listener with the protocol SSL")),
        (option("ssl_key_location"), option("ssl_keystore_location")),
        (option("raft.ssl_key_location"), option("raft.ssl_keystore_location")),
        (option("raft.ssl_mode"), option("raft.ssl_keystore_location")),
        (option("admin_addr"), has_http_port),
        (option("metrics_addr"), option("metrics_port")),
        (option("schema_registry_addr"), option("schema_registry_port")),
        (
            option("admin_ssl_keystore_location"),
            (
                has_http_port.0 || set.profile.metrics_share_admin_tls && is_set("metrics_port"),
                "admin_port",
            ),
        ),
        (
            option("admin_ssl_truststore_location"),
            (
                set.admin_keystore.is_some() || set.metrics_keystore.is_some(),
                "admin_ssl_keystore_location",
            ),
        ),
        (option("metrics_ssl_keystore_location"), option("metrics_port")),
        (option("metrics_ssl_key_location"), option("metrics_ssl_keystore_location")),
        (option("sasl_oauthbearer_groups_claim_name"), oauth),
        (option("admin_ssl_key_location"), option("admin_ssl_keystore_location")),
        (option("initial_password_file"), sasl),
        (
            option("super_users"),
            (
                set.has_acls() || is_set("acls_enabled"),
                "a listener that authenticates, or acls_enabled",
            ),
        ),
        (option("raft.ssl_keystore_location"), option("raft.ssl_truststore_location")),
        (option("raft.ssl_truststore_location"), option("raft.ssl_keystore_location")),
    ];
    let unmet = needs.into_iter().filter(|((is_there, _), (is_met, _))| *is_there && !is_met);
    unmet.map(|((_, what), (_, needed))| format!("{what} needs {needed}; add that")).collect()
}

pub(crate) fn warnings(config: &Config) -> Vec<String> {
    let set = &config.security;
    let sends_secrets = |it: &Listener| {
        set.of(it).mechanisms().iter().flatten().any(|it| !matches!(it, Mechanism::Scram(_)))
    };
    let mut readable = set.listeners.iter().filter(|it| it.has_sasl() && !it.has_tls());
    let all = [
        (
            set.has_acls() && set.super_users.is_empty(),
            "ACLs are enabled, and nobody can create the first one: set super_users",
        ),
        (
            set.by_listener.values().chain([set]).any(|it| it.truststore.is_some()) && !set.asks_for_certificates(),
            "ssl_truststore_location has no effect, and clients show no certificates: set ssl_client_auth",
        ),
        (
            readable.any(sends_secrets),
            "clients send their secrets without encryption: use SASL_SSL, or only SCRAM",
        ),
        (
            config.is_enabling_node_tls(),
            "the Raft port still accepts plaintext, so anybody who reaches it can act as a member: \
             when all nodes connect with TLS, set raft.ssl_mode = \"required\"",
        ),
        (
            config.has_open_raft_port() && !config.is_enabling_node_tls() && !set.trusts_network,
            "anybody who reaches the Raft port can do everything that a member can, so this node admits \
             no new one: set raft.ssl_keystore_location, or raft.trusted_network if only nodes reach the port",
        ),
        (
            config.broker.http_on_kafka_port && (config.broker.admin_addr.is_some() || set.admin_keystore.is_some()),
            "the Kafka port serves all that the admin port does, without TLS: set http_on_kafka_port = false",
        ),
        (
            set.creates_user_again,
            "initial_user_again brings the first user back whenever all users are deleted: remove it after this start",
        ),
        (
            set.lowers_security,
            "lower_security lets this node open its cluster whenever a security setting is missing: remove it after this start",
        ),
        (
            set.is_restricted() && config.has_gossip() && !config.has_gossip_key(),
            "anybody who reaches the gossip port can invent nodes: set gossip.key_file",
        ),
    ];
    all.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}

impl Config {
    pub(super) fn has_open_raft_port(&self) -> bool {
        self.security.is_restricted()
            && self.cluster().is_some()
            && (self.security.node_keystore.is_none() || self.is_enabling_node_tls())
    }

    /// Whether the Raft port has a certificate, and still accepts plaintext.
    pub(super) fn is_enabling_node_tls(&self) -> bool {
        self.cluster().is_some() && self.security.node_mode.accepts_plaintext()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use crate::config::{resolve, Config, Sources};

    pub(crate) fn with(settings: &str) -> Result<Config, String> {
        let flags = settings.split(' ').filter_map(|setting| setting.split_once('='));
        let flags = flags.map(|(name, text)| (name.into(), text.into())).collect();
        let resolved = resolve(&Sources { flags, host: "one".into(), ..Sources::default() });
        resolved.map(|it| it.config).map_err(|mistakes| mistakes[0].to_string())
    }

    #[test]
    fn incomplete_settings_say_what_to_change() {
        for (settings, expected) in [
            ("listeners=SSL://:1", "needs ssl_keystore_location"),
            ("ssl_keystore_location=a", "needs a listener with SSL"),
            ("super_users=User:a", "needs a listener that authenticates"),
            ("listeners=OUT://:1", "add OUT:PROTOCOL"),
            ("listeners=PLAINTEXT://:1,SSL://:1", "a port of its own"),
            ("listeners=PLAINTEXT://:1 kafka_port=1", "remove kafka_port"),
            ("listeners=PLAINTEXT://:1 advertised_listeners=SSL://a:1", "once in listeners"),
            ("listeners=SSL://:1 advertised_listeners=SSL://0.0.0.0:1", "clients can reach"),
            ("listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2 bootstrap=true", "Raft or admin port"),
            ("sasl_enabled_mechanisms=OAUTHBEARER", "needs sasl_oauthbearer_jwks_endpoint_url"),
            ("sasl_enabled_mechanisms=DIGEST-MD5", "choose from PLAIN"),
            ("sasl_oauthbearer_groups_claim_name=$.a[0]", "cannot be followed"),
            ("admin_addr=::1", "needs admin_port"),
            ("metrics_addr=::1", "needs metrics_port"),
            ("metrics_port=9092", "and so is kafka_port"),
            ("metrics_port=9093 bootstrap=true", "raft_port"),
            ("console_url=/kafka", "write it like https://"),
            ("console_url=http://a/health/", "choose another path"),
            ("peers=1@one:1,2@two:1 raft.port=3", "write the same port in both"),
            ("raft.ssl_keystore_location=a", "needs raft.ssl_truststore_location"),
        ] {
            let mistake = with(settings).unwrap_err();
            assert!(mistake.contains(expected), "{settings}: {mistake}");
        }
    }

    #[test]
    fn gossip_without_a_key_is_warned_about_if_clients_must_authenticate() {
        let member = "acls_enabled=false node_id=1 bootstrap_expect=3 gossip.bind=127.0.0.1 raft.trusted_network=true";
        let certificates = "listeners=SSL://:1 ssl_keystore_location=a ssl_truststore_location=a \
                            ssl_client_auth=required";
        for (clients, count) in [("", 0), ("listeners=SASL_PLAINTEXT://:1", 1), (certificates, 1)] {
            let warnings = super::warnings(&with(&format!("{member} {clients}")).unwrap());
            assert_eq!(warnings.len(), count, "{clients}: {warnings:?}");
        }
    }
}
