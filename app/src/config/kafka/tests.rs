//! Every setting of Kafka against the rule, and the conditions that depend on several settings.

use super::translation::{knows, translate};
use super::*;
use crate::config::{resolve, Resolved, Resolver, Sources};

/// A node on which every kind of security setting is in use.
const SECURED: &str = "listeners=SASL_SSL://:9092\nacls_enabled=true\nssl_client_auth=none\n";

fn entries(text: &str) -> Vec<Entry> {
    of_file(Path::new("server.properties"), text.as_bytes())
}

/// Why a new node with this file does not start, apart from the checks of single options.
fn objections(text: &str) -> String {
    let mut resolver = Resolver::default();
    resolver.take_kafka(entries(text));
    let fatal = resolver.complete_kafka_settings();
    resolver.unmet.into_iter().chain(fatal).collect()
}

fn with_variables(variables: &str) -> Resolved {
    let pairs = variables.split(' ').filter_map(|it| it.split_once('='));
    let environment = pairs.map(|(name, value)| (name.into(), value.into())).collect();
    resolve(&Sources { environment, ..Sources::default() }).unwrap()
}

fn outcome(name: &str) -> &'static str {
    let values = ["999", "true", "SSL", "user_a=b", "-Djava.security.auth.login.config=a"];
    let stops = |value: &&str| {
        let stops_on = |node| !objections(&format!("{SECURED}{node}\n{name}={value}")).is_empty();
        ["", "bootstrap=true"].into_iter().any(stops_on)
    };
    match translate(&entries(&format!("{name}=1"))).settings.is_empty() {
        false => "applies",
        true if values.iter().any(stops) => "stops",
        true => "warns",
    }
}

#[test]
fn every_setting_of_kafka_is_known_and_has_the_reviewed_outcome() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/config/kafka/outcomes.golden.txt");
    let golden = std::fs::read_to_string(path).unwrap();
    let judged = |line: &str| {
        let Some((_, setting)) = line.split_once(' ').filter(|_| !line.starts_with('#')) else {
            return format!("{line}\n");
        };
        let (setting, entry) = (setting.trim(), entries(setting).remove(0));
        assert!(knows(&entry.name), "the table lacks {setting}");
        assert_eq!(objections(&format!("{SECURED}{setting}")), "", "the default of {setting}");
        format!("{:7} {setting}\n", outcome(setting.split('=').next().unwrap()))
    };
    let found: String = golden.lines().map(judged).collect();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(path, found).unwrap();
    }
    assert_eq!(found, golden);
}

#[test]
fn a_setting_stops_a_node_only_where_ignoring_it_would_matter() {
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let sasl = "listeners=OUT://:1\nlistener.security.protocol.map=OUT:SASL_SSL,IN:SSL\n";
    let open = format!("{sasl}acls_enabled=false\n");
    let jaas = format!("{open}listener.name.out.plain.sasl.jaas.config={plain} username=a");
    let oauth = format!("{open}listener.name.out.oauthbearer.sasl.jaas.config=M required");
    let voters = "node.id=1\ncontroller.listener.names=IN\ncontroller.quorum.voters=1@a:2,2@b:2";
    for (text, expected) in [
        ("ssl.cipher.suites=A\nsasl.jaas.config=user_a=b".into(), ""),
        ("log.retention.hour=1".into(), "did you mean log_retention_ms"),
        ("ssl.clientauth=required".into(), "did you mean ssl_client_auth"),
        ("log.cleanup.policy=".into(), "log.retention.ms=-1"),
        ("authorizer.class.name=com.example.Authorizer".into(), "acl create"),
        (sasl.into(), "acls_enabled=false"),
        (format!("{open}ssl.enabled.protocols=TLSv1.2,TLSv1.1"), ""),
        (format!("{open}ssl.enabled.protocols=TLSv1.3"), ""),
        (format!("{open}sasl.kerberos.service.name=kafka"), "mechanisms=GSSAPI"),
        (format!("{open}KAFKA_CFG_NUM_PARTITIONS=1"), "Bitnami"),
        (format!("{open}KAFKA_CFG_NUM_PARTITIONS=1\nKAFKA_TLS_CLIENT_AUTH=none"), ""),
        (format!("{open}KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true"), "Java options"),
        (jaas.clone(), ""),
        (format!("{oauth} oauth.client.id=a oauth.username.claim=sub;"), ""),
        (format!("{oauth} oauth.custom.claim.check=\"@.a == 'b'\";"), "No other claim"),
        (format!("{oauth} oauth.groups.claim=a;"), "the groups"),
        (format!("{oauth} oauth.groups.claim=a;\nsasl.oauthbearer.groups.claim.name=a"), ""),
        (format!("{open}cruise.control.metrics.topic.retention.ms=1"), ""),
        (format!("{jaas} user_admin=b;"), "initial_password_file"),
        (format!("{jaas} user_admin=b;\ninitial_password_file=a"), ""),
        (format!("{jaas} password=\" #\" user_bob=b;\ninitial_password_file=a"), "user create"),
        (format!("{open}{voters}"), "raft.ssl_keystore_location"),
        (format!("{open}{voters}\nraft.trusted_network=true"), ""),
        (format!("{open}{voters}\nraft.ssl_keystore_location=a"), ""),
        (
            format!("{open}{voters}\nraft.ssl_keystore_location=a\nraft.ssl_mode=preferred"),
            "raft.ssl_keystore_location",
        ),
    ] {
        let said = objections(&text);
        assert!(
            said.contains(expected) && said.is_empty() == expected.is_empty(),
            "{text}: {said}"
        );
    }
}

#[test]
fn a_node_that_kafka_would_join_with_others_never_stands_alone() {
    let combined = "process.roles=broker,controller\nnode.id=2\ncontroller.listener.names=C\n\
                    listeners=PLAINTEXT://:1,C://127.0.0.1:2\n";
    for (text, is_refused) in [
        ("controller.quorum.voters=2@a:2", false),
        ("controller.quorum.voters=1@a:2", true),
        ("controller.quorum.voters=1@a:2,3@b:2", true),
        ("controller.quorum.voters=1@a:2,2@b:3", true),
        ("controller.quorum.voters=1@a:2,2@b:2\nprocess.roles=broker", true),
        ("controller.quorum.bootstrap.servers=localhost:2", false),
        ("controller.quorum.bootstrap.servers=localhost:3", true),
        ("controller.quorum.bootstrap.servers=127.0.0.2:2", true),
        ("controller.quorum.bootstrap.servers=localhost:2,localhost:3", true),
        ("KAFKA_INITIAL_CONTROLLERS=1@a:2:x", true),
        ("zookeeper.connect=a:2181", true),
        ("zookeeper.connect=a:2181\nenabled=false", false),
        ("zookeeper.connect=a:2181\npeers=1@a:1,2@b:1", false),
    ] {
        let said = objections(&format!("{combined}{text}"));
        assert_eq!(said.contains("set peers"), is_refused, "{text}: {said}");
    }
}

#[test]
fn a_controller_listener_from_another_source_stops_a_node() {
    let mut resolver = Resolver::default();
    resolver.take_kafka(entries("controller.listener.names=C"));
    resolver.take_kafka(entries("KAFKA_LISTENERS=PLAINTEXT://:1,C://:2"));
    resolver.complete_kafka_settings();
    assert!(resolver.unmet.concat().contains("listener C would serve clients"));
}

#[test]
fn ignored_variables_stop_a_node_if_they_would_change_membership_security_or_retention() {
    for (variables, is_refused) in [
        ("KAFKA_NODE_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:2 KAFKA_NUM_PARTITIONS=3", false),
        ("KAFKA_NODE_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:2,2@b:2", true),
        ("KAFKA_ZOOKEEPER_CONNECT=a:1", true),
        ("KAFKA_PROCESS_ROLES=controller", true),
        ("KAFKA_LISTENERS=A://:1 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,SSL:SSL", false),
        ("KAFKA_LISTENERS=A://:1 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:SSL", true),
        ("KAFKA_LISTENERS=PLAINTEXT://localhost:1", true),
        ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:1", false),
        ("KAFKA_CFG_ADVERTISED_LISTENERS=SASL_SSL://a:1", true),
        ("KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer", true),
        ("KAFKA_LOG_RETENTION_HOURS=168 KAFKA_DELETE_TOPIC_ENABLE=true", false),
        ("KAFKA_LOG_RETENTION_HOURS=-1", true),
        ("KAFKA_LOG_RETENTION_HOURS=-1 CHRONIK_LOG_RETENTION_MS=1d", false),
        ("KAFKA_LOG_CLEANUP_POLICY=compact", true),
        ("KAFKA_SECURITY_PROTOCOL=SSL KAFKA_SASL_USERNAME=a KAFKA_BROKERS=a:1", false),
    ] {
        assert_eq!(!with_variables(variables).unmet.is_empty(), is_refused, "{variables}");
        let ignoring = with_variables(&format!("{variables} CHRONIK_KAFKA_ENVIRONMENT=false"));
        assert_eq!(ignoring.unmet, [""; 0], "{variables}");
    }
}

#[test]
fn the_variables_of_an_image_name_its_secrets_and_the_settings_of_each_listener() {
    let resolved = with_variables(
        "CHRONIK_KAFKA_ENVIRONMENT=true CHRONIK_ACLS_ENABLED=false KAFKA_CLUSTER_ID=of-kafka \
         KAFKA_LISTENERS=SASL_SSL://:1,SSL://:2 KAFKA_SSL_KEYSTORE_FILENAME=a.jks \
         KAFKA_LISTENER_NAME_SASL__SSL_SASL_ENABLED_MECHANISMS=PLAIN \
         KAFKA_LISTENER_NAME_SASL__SSL_PLAIN_CONNECTIONS_MAX_REAUTH_MS=5 \
         KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___256_CONNECTIONS_MAX_REAUTH_MS=0 \
         KAFKA_LISTENER_NAME_SSL_SSL_KEYSTORE_LOCATION=/b CHRONIK_LISTENER_NAME_SSL_SSL_KEYSTORE_LOCATION=/c \
         KAFKA_LISTENER_NAME_OTHER_SSL_CLIENT_AUTH=required",
    );
    let set = &resolved.config.security;
    let [sasl, ssl] = [0, 1].map(|place| set.of(&set.listeners[place]));
    assert_eq!(sasl.keystore, Some("/etc/kafka/secrets/a.jks".into()));
    assert_eq!((sasl.mechanisms.as_str(), sasl.reauth_ms), ("PLAIN", 5));
    assert_eq!((ssl.keystore.clone(), &resolved.config.cluster_id), (Some("/c".into()), &None));
    assert!(matches!(&resolved.unmet[..], [only] if only.contains("names no listener with TLS")));
}

#[test]
fn only_the_brokers_own_kerberos_line_is_taken() {
    for (prefix, principal, is_taken) in [
        ("listener.name.out.gssapi.", "kafka/a", true),
        ("", "kafka/a", true),
        ("", "reporter", false),
        ("", "reporter/a", false),
        ("listener.name.out.plain.", "kafka/a", false),
        ("cruise.control.metrics.reporter.", "kafka/a", false),
        ("remote.log.metadata.common.client.", "kafka/a", false),
        ("confluent.metrics.reporter.gssapi.", "kafka/a", false),
    ] {
        let text = format!(
            "sasl.kerberos.service.name=kafka\n\
             {prefix}sasl.jaas.config=a.Krb5LoginModule required keytab=k principal={principal};"
        );
        let found = translate(&entries(&text));
        let has_principal = found.settings.iter().any(|it| it.text == principal);
        assert_eq!((has_principal, found.skipped.is_empty()), (is_taken, is_taken), "{text}");
        assert_eq!(found.notes.concat().contains("keytab in"), is_taken, "{text}");
    }
}

#[test]
fn a_setting_of_one_listener_does_not_reach_another_unnoticed() {
    let node = "CHRONIK_KAFKA_ENVIRONMENT=true CHRONIK_ACLS_ENABLED=false \
        KAFKA_LISTENERS=A://:1,A_GSSAPI://:2 KAFKA_CONTROLLER_LISTENER_NAMES=C \
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:SASL_PLAINTEXT,A_GSSAPI:SASL_PLAINTEXT \
        KAFKA_SASL_ENABLED_MECHANISMS=OAUTHBEARER,GSSAPI KAFKA_SASL_OAUTHBEARER_JWKS_ENDPOINT_URL=file:a \
        KAFKA_SASL_OAUTHBEARER_EXPECTED_ISSUER=a KAFKA_SASL_OAUTHBEARER_EXPECTED_AUDIENCE=a KAFKA_LISTENER_NAME";
    let with = |rest: &str| with_variables(&format!("{node}_{rest}"));
    let set = with("A__GSSAPI_SASL_KERBEROS_SERVICE_NAME=b").config.security;
    assert_eq!([0, 1].map(|it| &*set.of(&set.listeners[it]).kerberos_service), ["kafka", "b"]);
    let shared = with("A_OAUTHBEARER_SASL_OAUTHBEARER_SUB_CLAIM_NAME=b");
    assert!(
        shared.warnings.concat().contains("also applies to A_GSSAPI") && shared.unmet.is_empty()
    );
    let stray = with("B_OAUTHBEARER_SASL_OAUTHBEARER_SUB_CLAIM_NAME=b");
    assert!(stray.unmet.concat().contains("names no listener with OAUTHBEARER"));
}

#[test]
fn a_security_setting_that_a_later_line_replaces_is_named() {
    let text = "ssl.client.auth=required\nnum.partitions=1\nnum.partitions=2\nssl.client.auth=none";
    let said = replaced(Path::new("a"), text.as_bytes());
    assert!(
        matches!(&said[..], [only] if only.contains("client.auth has no effect, because line 4"))
    );
}
