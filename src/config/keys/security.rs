//! The options for listeners, TLS, logins and ACLs, in the order of the reference.

use super::INT;
use crate::config::declare::key;
use crate::config::registry::{Default, Key, Section};
use crate::config::value::Kind;

pub const KEYS: &[Key] = &[
    key(
        Section::Security,
        "listeners",
        Kind::Text,
        Default::Unset("one plaintext listener at bind_addr and kafka_port"),
        "The listeners for clients, as NAME://ADDRESS:PORT separated by commas. The names \
         PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL are also their protocols. The first \
         listener takes the place of bind_addr and kafka_port.",
        |config, value| config.security.listeners_text = value.text(),
    ),
    key(
        Section::Security,
        "advertised_listeners",
        Kind::Text,
        Default::Unset("the advertised host of this node, with the port of each listener"),
        "Where clients reach each listener, as NAME://HOST:PORT separated by commas.",
        |config, value| config.security.advertised_text = value.text(),
    ),
    key(
        Section::Security,
        "listener_security_protocol_map",
        Kind::Text,
        Default::Unset("the name of each listener is its protocol"),
        "The protocols of listeners with other names, such as \
         INSIDE:PLAINTEXT,OUTSIDE:SASL_SSL.",
        |config, value| config.security.protocol_map = value.text(),
    ),
    key(
        Section::Security,
        "ssl_keystore_location",
        Kind::Path,
        Default::Unset("no listener can use TLS"),
        "A PEM or PKCS#12 file with the private key and the certificate chain of this broker, or a \
         folder with tls.crt and tls.key. Keystores and truststores are reloaded every minute and on SIGHUP.",
        |config, value| config.security.keystore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_key_location",
        Kind::Path,
        Default::Unset("the key is in the keystore"),
        "A PEM file with the private key, if the keystore has only the certificates.",
        |config, value| config.security.key = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_keystore_password",
        Kind::Password,
        Default::Unset("no such file is encrypted"),
        "The password of a PKCS#12 keystore. Each password is tried on every such file of the node.",
        |config, value| config.security.store_passwords.push(value.text()),
    ),
    key(
        Section::Security,
        "ssl_keystore_password_file",
        Kind::Path,
        Default::Unset("it is in no file"),
        "A file whose first line is ssl_keystore_password.",
        |config, value| config.security.store_password_files.push(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_key_password",
        Kind::Password,
        Default::Unset("no such file is encrypted"),
        "The password of an encrypted PEM key. Each password is tried on every such file of the node.",
        |config, value| config.security.store_passwords.push(value.text()),
    ),
    key(
        Section::Security,
        "ssl_key_password_file",
        Kind::Path,
        Default::Unset("it is in no file"),
        "A file whose first line is ssl_key_password.",
        |config, value| config.security.store_password_files.push(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_truststore_password",
        Kind::Password,
        Default::Unset("no such file is encrypted"),
        "The password of a PKCS#12 truststore. Each password is tried on every such file of the node.",
        |config, value| config.security.store_passwords.push(value.text()),
    ),
    key(
        Section::Security,
        "ssl_truststore_password_file",
        Kind::Path,
        Default::Unset("it is in no file"),
        "A file whose first line is ssl_truststore_password.",
        |config, value| config.security.store_password_files.push(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_truststore_location",
        Kind::Path,
        Default::Unset("no client certificate is trusted"),
        "A PEM or PKCS#12 file with the authorities that issue the certificates of clients.",
        |config, value| config.security.truststore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "ssl_client_auth",
        Kind::Choice(&["none", "requested", "required"]),
        Default::Is("none"),
        "Whether clients of listeners with the protocol SSL show a certificate. Without one, a \
         client is User:ANONYMOUS.",
        |config, value| config.security.client_auth = value.text(),
    ),
    key(
        Section::Security,
        "ssl_principal_mapping_rules",
        Kind::Text,
        Default::Is("DEFAULT"),
        "How the subject of a certificate becomes the name of a user, such as \
         RULE:.*CN=([^,]+).*/$1/,DEFAULT. DEFAULT is the whole subject.",
        |config, value| config.security.principal_rules = value.text(),
    ),
    key(
        Section::Security,
        "sasl_enabled_mechanisms",
        Kind::Text,
        Default::Is("SCRAM-SHA-512"),
        "The SASL mechanisms, separated by commas. PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512 all \
         use the SCRAM credentials that `user create` sets. The fourth one is \
         OAUTHBEARER.",
        |config, value| config.security.mechanisms = value.text(),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_jwks_endpoint_url",
        Kind::Text,
        Default::Unset("OAUTHBEARER cannot be enabled"),
        "The public keys that sign the tokens for OAUTHBEARER, as https://HOST/PATH or \
         file:PATH. They are read again every minute, and when a token has an unknown key.",
        |config, value| config.security.key_set_url = value.text(),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_sub_claim_name",
        Kind::Text,
        Default::Is("sub"),
        "The claim of a token that names the user.",
        |config, value| config.security.user_claim = value.text(),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_expected_issuer",
        Kind::Text,
        Default::Unset("OAUTHBEARER cannot be enabled"),
        "The `iss` claim that a token must have. Its `sub` claim is the name of the user.",
        |config, value| config.security.issuer = value.text(),
    ),
    key(
        Section::Security,
        "sasl_oauthbearer_expected_audience",
        Kind::Text,
        Default::Unset("OAUTHBEARER cannot be enabled"),
        "The audiences, separated by commas, of which the `aud` claim of a token must name one.",
        |config, value| {
            config.security.audiences =
                crate::config::listeners::entries(&value.text()).map(Into::into).collect()
        },
    ),
    key(
        Section::Security,
        "delegation_token_secret_key_file",
        Kind::Path,
        Default::Unset("there are no delegation tokens"),
        "A file with the key of delegation tokens, the same on every node. A new key makes all \
         tokens invalid.",
        |config, value| config.security.delegation_key_file = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "connections_max_reauth_ms",
        Kind::Millis { min: 0, max: INT },
        Default::Is("0"),
        "The time after which a SASL client must log in again. With 0, a deleted user keeps the \
         connections that are open.",
        |config, value| config.security.reauth_ms = value.number(),
    ),
    key(
        Section::Security,
        "initial_user",
        Kind::Text,
        Default::Is("admin"),
        "The name of the user that initial_password_file creates.",
        |config, value| config.security.initial_user = value.text(),
    ),
    key(
        Section::Security,
        "initial_password_file",
        Kind::Path,
        Default::Unset("no user is created"),
        "A file with the password of the first user, who is created at a start if the cluster \
         has no users.",
        |config, value| config.security.initial_password_file = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "initial_user_again",
        Kind::Bool,
        Default::Is("false"),
        "Whether a start creates the first user although the cluster has had users before. Set it for \
         one start if that user was deleted.",
        |config, value| config.security.creates_user_again = value.flag(),
    ),
    key(
        Section::Security,
        "acls_enabled",
        Kind::Bool,
        Default::Unset("true if a listener authenticates its clients"),
        "Whether clients may do only what ACLs allow. Set it to the same on every node.",
        |config, value| config.security.acls_enabled = Some(value.flag()),
    ),
    key(
        Section::Security,
        "super_users",
        Kind::Text,
        Default::Unset("ACLs apply to everybody"),
        "The principals that may do everything, such as User:admin;User:CN=operator.",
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
        "Whether everybody may use topics, groups and transactional ids that have no ACL. \
         Unlike in Kafka, this never applies to the cluster.",
        |config, value| config.security.allows_without_acl = value.flag(),
    ),
    key(
        Section::Security,
        "admin_ssl_keystore_location",
        Kind::Path,
        Default::Unset("the admin port has no TLS"),
        "As ssl_keystore_location, for the admin port. It then serves only HTTPS.",
        |config, value| config.security.admin_keystore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "admin_ssl_key_location",
        Kind::Path,
        Default::Unset("the key is in the keystore"),
        "As ssl_key_location, for admin_ssl_keystore_location.",
        |config, value| config.security.admin_key = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "admin_token_file",
        Kind::Path,
        Default::Unset("changes over HTTP are refused if there are ACLs or clients authenticate"),
        "A file with the token that HTTP requests must send to change the cluster, as \
         `Authorization: Bearer TOKEN`.",
        |config, value| config.security.admin_token_file = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "raft.ssl_keystore_location",
        Kind::Path,
        Default::Unset("nodes neither encrypt nor authenticate their connections"),
        "A PEM file with the private key and the certificate chain for mutual TLS between \
         nodes.",
        |config, value| config.security.node_keystore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "raft.ssl_truststore_location",
        Kind::Path,
        Default::Unset("no node certificate is trusted"),
        "A PEM or PKCS#12 file with the authorities that issue the certificates of nodes.",
        |config, value| config.security.node_truststore = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "raft.ssl_key_location",
        Kind::Path,
        Default::Unset("the key is in the keystore"),
        "As ssl_key_location, for raft.ssl_keystore_location.",
        |config, value| config.security.node_key = Some(value.text().into()),
    ),
    key(
        Section::Security,
        "raft.trusted_network",
        Kind::Bool,
        Default::Is("false"),
        "Whether only nodes can reach the Raft port. Without this or raft.ssl_keystore_location, a \
         node whose clients must authenticate admits no new member, and takes no change of users or \
         ACLs from other nodes.",
        |config, value| config.security.trusts_network = value.flag(),
    ),
    key(
        Section::Security,
        "raft.ssl_name",
        Kind::Host,
        Default::Is(security::tls::NODE_NAME),
        "The DNS name that the certificate of every node contains, and that of no client. It \
         does not need to resolve.",
        |config, value| config.security.node_name = value.text(),
    ),
];
