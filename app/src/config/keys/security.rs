//! The options for listeners, TLS, logins and ACLs, in the order of the reference.

use security::tls::NodeMode;

use super::INT;
use crate::config::declare::key;
use crate::config::registry::{Default, Key, Section};
use crate::config::value::Kind;

pub(crate) const KEYS: &[Key] = &[
    key(
        Section::Security,
        "security_profile",
        Kind::Choice(&["default", "strict"]),
        Default::Is("default"),
        "With strict, the node refuses to start while anything is open, every HTTP route except \
         the probes needs a user, the audit log is on, and passwords have at least 12 characters.",
        |config, value| {
            let named = shards::config::Profile::named(&value.text());
            config.security.profile = named.expect("the key lists the profiles");
        },
    ),
    key(
        Section::Security,
        "audit_log_file",
        Kind::Path,
        Default::Unset("standard error under the strict profile, and otherwise no audit log in JSON"),
        "The file to which the audit log is appended in JSON lines. It is opened again every \
         minute and on SIGHUP, so it can be rotated.",
        |config, value| config.security.audit_file = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "listeners",
        Kind::Text,
        Default::Unset("one plaintext listener at bind_addr and kafka_port"),
        "A comma-separated list of client listeners, each as NAME://ADDRESS:PORT. The names \
         PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL imply that security protocol. The first \
         listener overrides bind_addr and kafka_port. listener.name.NAME.OPTION sets an ssl_ option, \
         a sasl_kerberos_ option, sasl_enabled_mechanisms or connections_max_reauth_ms for one listener.",
        |config, value| config.security.listeners_text = value.text(),
    ),
    key(
        Section::Security,
        "advertised_listeners",
        Kind::Text,
        Default::Unset("the advertised host of this node, with the port of each listener"),
        "A comma-separated list of the listener addresses to advertise to clients, each as \
         NAME://HOST:PORT.",
        |config, value| config.security.advertised_text = value.text(),
    ),
    key(
        Section::Security,
        "listener_security_protocol_map",
        Kind::Text,
        Default::Unset("each listener's name is its security protocol"),
        "The mapping from custom listener names to security protocols, such as \
         INSIDE:PLAINTEXT,OUTSIDE:SASL_SSL.",
        |config, value| config.security.protocol_map = value.text(),
    ),
    key(
        Section::Security,
        "ssl_keystore_location",
        Kind::Path,
        Default::Unset("no listener can use TLS"),
        "The TLS keystore of the client listeners: a PEM, PKCS#12 or JKS file with the broker's \
         private key and certificate chain, or a directory with tls.crt and tls.key. Keystores \
         and truststores are reloaded every minute and on SIGHUP.",
        |config, value| config.security.keystore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_key_location",
        Kind::Path,
        Default::Unset("the key is in the keystore"),
        "A PEM file with the broker's TLS private key, if ssl_keystore_location contains only \
         certificates.",
        |config, value| config.security.key = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_keystore_password",
        Kind::Password,
        Default::Unset("no password"),
        "The password of a PKCS#12 or JKS keystore. The node tries each configured password on every \
         encrypted keystore, truststore and key.",
        |config, value| config.security.store_passwords.push(value.text()),
    ),
    key(
        Section::Security,
        "ssl_keystore_password_file",
        Kind::Path,
        Default::Unset("no password file"),
        "A file whose first line is ssl_keystore_password.",
        |config, value| config.security.store_password_files.push(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_key_password",
        Kind::Password,
        Default::Unset("no password"),
        "The password of an encrypted PEM or JKS private key. The node tries each configured password on \
         every encrypted keystore, truststore and key.",
        |config, value| config.security.store_passwords.push(value.text()),
    ),
    key(
        Section::Security,
        "ssl_key_password_file",
        Kind::Path,
        Default::Unset("no password file"),
        "A file whose first line is ssl_key_password.",
        |config, value| config.security.store_password_files.push(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_truststore_password",
        Kind::Password,
        Default::Unset("no password"),
        "The password of a PKCS#12 truststore. The node tries each configured password on every \
         encrypted keystore, truststore and key.",
        |config, value| config.security.store_passwords.push(value.text()),
    ),
    key(
        Section::Security,
        "ssl_truststore_password_file",
        Kind::Path,
        Default::Unset("no password file"),
        "A file whose first line is ssl_truststore_password.",
        |config, value| config.security.store_password_files.push(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_truststore_location",
        Kind::Path,
        Default::Unset("no client certificate is trusted"),
        "A PEM, PKCS#12 or JKS truststore with the CA certificates that verify client certificates.",
        |config, value| config.security.truststore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_client_auth",
        Kind::Choice(&["none", "requested", "required"]),
        Default::Is("none"),
        "Whether SSL listeners request or require a client certificate (mutual TLS). A client \
         without a certificate has the principal User:ANONYMOUS.",
        |config, value| config.security.client_auth = value.text(),
    ),
    key(
        Section::Security,
        "ssl_enabled_protocols",
        Kind::Text,
        Default::Unset("TLSv1.2 and TLSv1.3"),
        "A comma-separated list of the TLS versions that the listeners and HTTP ports accept.",
        |config, value| config.security.protocols = value.text(),
    ),
    key(
        Section::Security,
        "ssl_cipher_suites",
        Kind::Text,
        Default::Unset("all suites with AES-GCM or ChaCha20 and forward secrecy"),
        "A comma-separated list of the cipher suites that the listeners and HTTP ports accept, \
         with Java's names. Suites that are not implemented are left out.",
        |config, value| config.security.cipher_suites = value.text(),
    ),
    key(
        Section::Security,
        "ssl_crl_location",
        Kind::Path,
        Default::Unset("no certificate is revoked"),
        "A PEM or DER file with certificate revocation lists (CRLs), for the certificates of \
         clients and of nodes. It is reloaded like a truststore.",
        |config, value| config.security.revocations = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_principal_mapping_rules",
        Kind::Text,
        Default::Is("DEFAULT"),
        "The rules that map a client certificate's distinguished name to a principal name, such \
         as RULE:.*CN=([^,]+).*/$1/,DEFAULT. DEFAULT uses the full distinguished name.",
        |config, value| config.security.principal_rules = value.text(),
    ),
    key(
        Section::Security,
        "sasl_enabled_mechanisms",
        Kind::Text,
        Default::Is("SCRAM-SHA-512"),
        "A comma-separated list of the SASL mechanisms to enable: PLAIN, SCRAM-SHA-256, \
         SCRAM-SHA-512, OAUTHBEARER or GSSAPI. PLAIN and SCRAM both authenticate against the SCRAM \
         credentials that `user create` sets.",
        |config, value| config.security.mechanisms = value.text(),
    ),
    key(
        Section::Security,
        "sasl_kerberos_service_name",
        Kind::Text,
        Default::Is("kafka"),
        "The first component of the broker's Kerberos principal, for GSSAPI.",
        |config, value| config.security.kerberos_service = value.text(),
    ),
    key(
        Section::Security,
        "sasl_kerberos_keytab",
        Kind::Path,
        Default::Unset("the default keytab of the system's Kerberos library"),
        "The keytab with the broker's keys. Each login reads it, so a new key takes effect at \
         once.",
        |config, value| config.security.kerberos_keytab = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "sasl_kerberos_principal",
        Kind::Text,
        Default::Unset("any principal of the service in the keytab"),
        "The broker's Kerberos principal, such as kafka/node1.example.com@EXAMPLE.COM.",
        |config, value| config.security.kerberos_principal = Some(value.text()),
    ),
    key(
        Section::Security,
        "sasl_kerberos_principal_to_local_rules",
        Kind::Text,
        Default::Is("DEFAULT"),
        "The rules that map a client's Kerberos principal to a user name, as in Kafka. DEFAULT \
         uses the first component of a principal in the default realm.",
        |config, value| config.security.kerberos_rules = value.text(),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_jwks_endpoint_url",
        Kind::Text,
        Default::Unset("OAUTHBEARER cannot be enabled"),
        "The URL of the JSON Web Key Set (JWKS) that verifies OAUTHBEARER tokens, as \
         https://HOST/PATH or file:PATH. It is refreshed every minute, and when a token refers to \
         an unknown key.",
        |config, value| config.security.key_set_url = value.text(),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_sub_claim_name",
        Kind::Text,
        Default::Is("sub"),
        "The claim of an OAUTHBEARER token that contains the principal name.",
        |config, value| config.security.user_claim = value.text(),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_groups_claim_name",
        Kind::Text,
        Default::Unset("tokens give their users no groups"),
        "The claim of an OAUTHBEARER token that lists the groups of its user, such as groups or \
         realm_access.roles.",
        |config, value| config.security.groups_claim = Some(value.text()),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_expected_issuer",
        Kind::Text,
        Default::Unset("OAUTHBEARER cannot be enabled"),
        "The issuer that the `iss` claim of an OAUTHBEARER token must match. The principal name \
         comes from the claim that sasl_oauthbearer_sub_claim_name selects.",
        |config, value| config.security.issuer = value.text(),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_expected_audience",
        Kind::Text,
        Default::Unset("OAUTHBEARER needs sasl_oauthbearer_allow_unverified_audience"),
        "A comma-separated list of accepted audiences. The `aud` claim of an OAUTHBEARER token \
         must contain one of them.",
        |config, value| {
            config.security.audiences =
                crate::config::listeners::entries(&value.text()).map(Into::into).collect()
        },
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_allow_unverified_audience",
        Kind::Bool,
        Default::Is("false"),
        "Whether OAUTHBEARER works without sasl_oauthbearer_expected_audience, for tokens that have no \
         `aud` claim. The issuer's tokens for any other service are then accepted too.",
        |config, value| config.security.allows_any_audience = value.flag(),
    ),
    key(
        Section::Security,
        "delegation_token_secret_key_file",
        Kind::Path,
        Default::Unset("delegation tokens are disabled"),
        "A file with the secret key for delegation tokens, which must be the same on all nodes. \
         Changing the key invalidates all tokens.",
        |config, value| config.security.delegation_key_file = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "connections_max_reauth_ms",
        Kind::Millis { min: 0, max: INT },
        Default::Is("0"),
        "The maximum lifetime of a SASL session, after which the client must re-authenticate. 0 \
         sets no limit.",
        |config, value| config.security.reauth_ms = value.number(),
    ),
    key(
        Section::Security,
        "initial_user",
        Kind::Text,
        Default::Is("admin"),
        "The name of the initial SASL user, whose password is in initial_password_file.",
        |config, value| config.security.initial_user = value.text(),
    ),
    key(
        Section::Security,
        "initial_password_file",
        Kind::Path,
        Default::Unset("no user is created"),
        "A file with the password of initial_user. The user is created only once, on startup of a \
         cluster that has never had users. If it is deleted, only initial_user_again recreates \
         it.",
        |config, value| config.security.initial_password_file = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "initial_user_again",
        Kind::Bool,
        Default::Is("false"),
        "Whether to create initial_user on startup even if the cluster has or has had users. Set \
         it for a single restart to recreate that user after a deletion.",
        |config, value| config.security.creates_user_again = value.flag(),
    ),
    key(
        Section::Security,
        "acls_enabled",
        Kind::Bool,
        Default::Unset("true if a listener authenticates its clients"),
        "Whether to authorize client requests with ACLs. Use the same value on all nodes.",
        |config, value| config.security.acls_enabled = Some(value.flag()),
    ),
    key(
        Section::Security,
        "super_users",
        Kind::Text,
        Default::Unset("ACLs apply to all principals"),
        "A semicolon-separated list of principals that bypass ACLs, such as \
         User:admin;User:CN=operator.",
        |config, value| {
            config.security.super_users =
                value.text().split_terminator(';').map(|it| it.trim().into()).collect()
        },
    ),
    key(
        Section::Security,
        "allow_everyone_if_no_acl_found",
        Kind::Bool,
        Default::Is("false"),
        "Whether all principals can access topics, groups and transactional IDs that have no ACL. \
         Unlike in Kafka, this never applies to the cluster resource.",
        |config, value| config.security.allows_without_acl = value.flag(),
    ),
    key(
        Section::Security,
        "lower_security",
        Kind::Bool,
        Default::Is("false"),
        "Whether this node starts although it lacks the ACLs, the authentication or the strict \
         profile of its cluster. The cluster then no longer demands them of any node. Set it for \
         one start only.",
        |config, value| config.security.lowers_security = value.flag(),
    ),
    key(
        Section::Security,
        "http_anonymous_reads",
        Kind::Bool,
        Default::Is("false"),
        "Whether anybody may read metrics and status on every HTTP port although clients must \
         authenticate. They show the names of topics, groups and users. The strict profile ignores it.",
        |config, value| config.security.http.anonymous_reads = value.flag(),
    ),
    key(
        Section::Security,
        "http_plaintext_logins",
        Kind::Bool,
        Default::Is("false"),
        "Whether users on other machines may sign in over HTTP without TLS although a listener \
         authenticates with TLS, as behind a proxy on another host.",
        |config, value| config.security.http.plaintext = value.flag(),
    ),
    key(
        Section::Security,
        "http_password_alone",
        Kind::Bool,
        Default::Is("false"),
        "Whether a password or an OAuth token suffices over HTTP although the listeners also \
         require a client certificate.",
        |config, value| config.security.http.password_alone = value.flag(),
    ),
    key(
        Section::Security,
        "admin_ssl_keystore_location",
        Kind::Path,
        Default::Unset("the admin listener serves plain HTTP"),
        "The TLS keystore of the admin listener, in any format that ssl_keystore_location \
         accepts. If set, the admin listener serves only HTTPS.",
        |config, value| config.security.admin_keystore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "admin_ssl_key_location",
        Kind::Path,
        Default::Unset("the key is in the keystore"),
        "A PEM file with the admin listener's TLS private key, if admin_ssl_keystore_location \
         contains only certificates.",
        |config, value| config.security.admin_key = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "admin_ssl_truststore_location",
        Kind::Path,
        Default::Unset("the HTTP ports ask for no client certificate"),
        "A truststore with the CA certificates that verify client certificates on the HTTP ports. \
         ssl_principal_mapping_rules maps them to users. A client without one signs in otherwise.",
        |config, value| config.security.admin_truststore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "metrics_ssl_keystore_location",
        Kind::Path,
        Default::Unset("the admin listener's keystore under the strict profile, and otherwise plain HTTP"),
        "The TLS keystore of the metrics port, in any format that ssl_keystore_location accepts.",
        |config, value| config.security.metrics_keystore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "metrics_ssl_key_location",
        Kind::Path,
        Default::Unset("the key is in the keystore"),
        "A PEM file with the metrics port's TLS private key, if metrics_ssl_keystore_location \
         contains only certificates.",
        |config, value| config.security.metrics_key = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "admin_token_file",
        Kind::Path,
        Default::Unset(
            "administrative HTTP requests are rejected if ACLs or client authentication are \
             enabled",
        ),
        "A file with the admin token. HTTP requests that modify the cluster send it as \
         `Authorization: Bearer TOKEN`. It is reloaded every minute and on SIGHUP.",
        |config, value| config.security.admin_token_file = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "raft.bind_addr",
        Kind::Address,
        Default::Unset("bind_addr, or the address of the first listener"),
        "The IP address that the Raft port listens on, such as that of a private network.",
        |config, value| config.broker.raft_addr = Some(value.address()),
    ),
    key(
        Section::Security,
        "raft.port",
        Kind::Integer { min: 1, max: 65_535 },
        Default::Unset("this node's raft_port in peers, or the port of the first listener plus one"),
        "The port for traffic between nodes. Set it before you change the first listener.",
        |config, value| config.security.raft_port = Some(value.number()),
    ),
    key(
        Section::Security,
        "raft.ssl_keystore_location",
        Kind::Path,
        Default::Unset("inter-node connections are unencrypted and unauthenticated"),
        "The keystore for mutual TLS between nodes, in any format that ssl_keystore_location \
         accepts.",
        |config, value| config.security.node_keystore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "raft.ssl_truststore_location",
        Kind::Path,
        Default::Unset("no node certificate is trusted"),
        "A PEM, PKCS#12 or JKS truststore with the CA certificates that verify node certificates.",
        |config, value| config.security.node_truststore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "raft.ssl_key_location",
        Kind::Path,
        Default::Unset("the key is in the keystore"),
        "A PEM file with the private key for inter-node TLS, if raft.ssl_keystore_location \
         contains only certificates.",
        |config, value| config.security.node_key = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "raft.ssl_mode",
        Kind::Choice(&NodeMode::NAMES),
        Default::Unset("required, if raft.ssl_keystore_location is set"),
        "The steps by which a running cluster enables inter-node TLS, with one rolling restart \
         each. With allowed, a node accepts TLS and plaintext, and connects in plaintext. With \
         preferred, it connects with TLS. With required, it also accepts only TLS. The Raft port is \
         protected only with required.",
        |config, value| {
            config.security.node_mode = NodeMode::named(&value.text()).expect("it is a choice")
        },
    ),
    key(
        Section::Security,
        "raft.trusted_network",
        Kind::Bool,
        Default::Is("false"),
        "Whether the Raft port is on a trusted network that only cluster nodes can reach. Unless \
         this or raft.ssl_keystore_location is set, a member of a cluster that authenticates its \
         clients does not start.",
        |config, value| config.security.trusts_network = value.flag(),
    ),
    key(
        Section::Security,
        "raft.ssl_name",
        Kind::Text,
        Default::Unset("the names in this node's own certificate"),
        "The DNS name that identifies a node certificate of this cluster, or a comma-separated \
         list during a change of name. Every node certificate must contain one, and no other \
         certificate may. It does not need to resolve.",
        |config, value| {
            let text = value.text();
            config.security.node_names =
                crate::config::listeners::entries(&text).map(Into::into).collect();
        },
    ),
];
