//! The `link` commands, from a source with TLS, SCRAM and ACLs.

use serde_json::json;

use super::{printed, private, Subject};
use crate::support::{eventually, http, output, ports};

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

#[test]
fn a_topic_moves_with_its_group_and_each_mistake_is_explained() {
    let sources = tempfile::tempdir().unwrap();
    let source = Subject::secured(&[]);
    let target = Subject::open(&["--link-sources-dir", sources.path().to_str().unwrap()]);
    source.run(&words("topic create orders --partitions 1 --config retention.ms=1234567890"));
    printed(source.feed(&words("produce orders"), b"a\nb\nc\n"));
    source.run(&words("group reset-offsets billing --topic orders --to 2 --execute"));
    printed(source.feed(&words("user create link --password-stdin"), b"its password"));

    // As an editor on Windows saves it.
    let describe = |port: u16, properties: &str| {
        let text = format!("\u{feff}bootstrap.servers = localhost:{port}\n{properties}")
            .replace('\n', "\r\n");
        private(&sources.path().join("old.properties"), text.as_bytes());
    };
    let login = |password| std::fs::read_to_string(source.properties_of("link", password)).unwrap();
    let refused = |reason: &str| {
        let (code, said) = target.refused(&words("link create old"));
        assert!(code == 1 && said.contains(reason) && !said.contains("its password"), "{said}");
    };
    refused("old.properties: No such file");
    describe(source.broker.port(), "");
    refused("security.protocol in old.properties");
    describe(source.broker.port(), &login("another one"));
    refused("check the TLS and SASL settings in old.properties");
    describe(target.broker.port(), "");
    refused("leads to this cluster itself");
    describe(source.broker.port(), &login("its password"));
    assert_eq!(target.refused(&words("link create old --topics *")).0, 2);
    assert_eq!(target.refused(&words("link create ../old")).0, 2);
    let warnings = || target.json(&words("link create old --dry-run"))["warnings"].to_string();
    assert!(warnings().contains("no topic matches"));
    let allow =
        |what: &str| source.run(&words(&format!("acl create --allow-principal User:link {what}")));
    allow("--topic orders --operation DescribeConfigs --operation Describe");
    allow("--group billing --operation Describe");
    assert!(warnings().contains("may not Read the records for 1 topic, such as orders"));
    assert!(warnings().contains("the sizes are not checked"));
    let file = sources.path().join("old.properties");
    for created in [7, 0] {
        let done = source.json(&["link", "grant", file.to_str().unwrap(), "--principal", "link"]);
        assert_eq!(
            [&done["acls"], &done["topics_without_acls"]],
            [&json!(created), &json!("closed")]
        );
    }

    let plan = target.json(&words("link create old"));
    assert_eq!([&plan["topics"], &plan["groups"]], [&json!(["orders"]), &json!(["billing"])]);
    assert!(
        matches!(&plan["warnings"].as_array().unwrap()[..], [only] if only.to_string().contains("copy-access")),
        "{plan}"
    );
    assert!(plan["needed_bytes"].as_u64() > Some(0), "{plan}");
    eventually("the group can move", || {
        target.run(&words("link status")).contains("billing  can_move")
    });
    assert!(target
        .refused(&words("link delete old"))
        .1
        .contains("still copies topics, such as orders"));
    assert!(target.run(&words("link promote old")).contains("clients can write to orders"));
    printed(target.feed(&words("produce orders"), b"d\n"));
    assert_eq!(target.run(&words("consume orders --group billing --until-end")), "c\nd\n");
    assert!(target.run(&words("topic describe orders")).contains("1234567890"));
    target.run(&words("link delete old"));
    assert_eq!(target.run(&words("link status")), "no links\n");
}

#[test]
fn a_promoted_topic_keeps_its_validation_and_its_protection() {
    let registries = [ports::reserve(), ports::reserve()].map(|port| port.to_string());
    let source = Subject::open(&["--schema-registry-port", &registries[0]]);
    let address = format!("bootstrap.servers={}", source.broker.address());
    source.file("old.properties", address.as_bytes());
    let sources = ["--link-sources-dir", source.directory.path().to_str().unwrap()];
    source.run(&words("topic create orders --partitions 1 --config delete.protection.enable=true"));
    printed(source.feed(&words("produce orders"), b"a\n"));
    source.run(&words("topic alter orders --set confluent.value.schema.validation=true"));

    let without_registry = Subject::open(&sources);
    let warnings = without_registry.json(&words("link create old"))["warnings"].to_string();
    assert!(warnings.contains("only --force can promote"), "{warnings}");
    eventually("the status names the remedy", || {
        let status = without_registry.feed(&words("link status"), b"");
        String::from_utf8_lossy(&status.stdout).contains("schema_registry_port")
    });
    assert_eq!(without_registry.run(&words("consume orders --from-beginning -n 1")), "a\n");

    let target = Subject::open(&[sources, ["--schema-registry-port", &registries[1]]].concat());
    target.run(&words("link create old"));
    eventually("the mirror exists", || target.run(&words("topic list")).contains("orders"));
    target.run(&words("link promote old --force"));
    let (_, said) = super::refusal(target.feed(&words("produce orders"), b"b\n"));
    assert!(said.contains("schema"), "{said}");
    let (_, said) = target.refused(&words("topic delete orders --yes"));
    assert!(said.contains("delete.protection.enable"), "{said}");
}

#[test]
fn a_client_setting_takes_effect_or_is_named() {
    let source = Subject::secured(&[]);
    let other = Subject::secured(&[]);
    let list = |trusted: &Subject, more: &str| {
        let pem = std::fs::read_to_string(trusted.directory.path().join("certs/ca.pem")).unwrap();
        let text = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\n\
             sasl.password=${{file:admin.properties:sasl.password}}\nssl.truststore.certificates={}\n{more}",
            pem.trim().replace('\n', " \\\n")
        );
        let file = source.file("inline", text.as_bytes());
        // The certificate lacks this spelling of the address.
        let address = format!("[::ffff:127.0.0.1]:{}", source.broker.port());
        let flags = ["topic", "list", "-b", &address, "--command-config", file.to_str().unwrap()];
        source.feed(&flags, b"")
    };
    let any_name = "ssl.endpoint.identification.algorithm=\n";
    printed(list(&source, any_name));
    for (trusted, more, reason) in [
        (&source, "", "for another name"),
        (&other, any_name, "unknown authority"),
        (&source, "ssl.crl.location=x", "ssl.crl.location is not supported"),
        (&source, "ssl.cipher.suites=x", "ssl.cipher.suites, which is not supported"),
        (&source, "sasl.password=${file:gone:key}", "cannot resolve ${file:gone:key}"),
    ] {
        let (_, said) = super::refusal(list(trusted, more));
        assert!(said.contains(reason), "{said}");
    }
}

#[test]
fn access_is_copied_once_and_missing_users_are_named() {
    let (source, target) = (Subject::secured(&[]), Subject::secured(&[]));
    source.run(&words("acl create --allow-principal User:alice --topic orders --operation Read"));
    source.run(&words("acl create --deny-principal User:bob --topic orders --operation Read"));
    source.run(&words("quota create --user alice --producer-byte-rate 1MB"));
    let login = std::fs::read_to_string(source.properties.as_ref().unwrap()).unwrap();
    let file = source.file(
        "source",
        format!("bootstrap.servers=localhost:{}\n{login}", source.broker.port()).as_bytes(),
    );
    for (more, copied) in [(&["--dry-run"][..], (2, 1)), (&[], (2, 1)), (&[], (0, 0))] {
        let done = target.json(&[&["link", "copy-access", file.to_str().unwrap()], more].concat());
        assert_eq!(
            [&done["acls"], &done["quotas"], &done["missing_users"]],
            [&json!(copied.0), &json!(copied.1), &json!(["alice", "bob"])]
        );
    }
    assert_eq!(target.run(&words("acl list")), source.run(&words("acl list")));
}

#[test]
fn a_link_claims_nothing_that_it_has_not_checked() {
    let mut source = Subject::open(&[]);
    source.file(
        "old.properties",
        format!("bootstrap.servers={}", source.broker.address()).as_bytes(),
    );
    let token = source.file("token", b"the admin token of the test");
    let target = Subject::open(&words(&format!(
        "--link-sources-dir {} --admin-token-file {} --acls-enabled --super-users User:ANONYMOUS",
        source.directory.path().display(),
        token.display()
    )));
    let link = |command: &str| {
        let mut command = target.command(&words(&format!("link {command}")));
        let ended = output(command.env("CHRONIK_ADMIN_TOKEN_FILE", &token));
        String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap()
    };
    let has_lag = |lag: &str| {
        let line = format!("chronik_link_lag_offsets{{link=\"old\"}} {lag}\n");
        http::get(target.broker.port(), "/metrics").body.contains(&line)
    };
    source.run(&words("topic create orders --partitions 1"));
    link("create old");
    let caught_up = || link("status").contains("following") && has_lag("0");
    eventually("it has caught up", caught_up);
    source.broker.kill();
    eventually("the lag is unknown without the source", || has_lag("NaN"));
    source.broker.restart();
    eventually("it has caught up again", caught_up);
    link("pause old");
    assert!(target.json(&words("link status"))["links"][0]["mirrors"][0]["lag"].is_null());

    assert!(link("promote old --force").contains("only super users can write"));
    target.run(&words("acl create --principal alice --operation write --topic orders"));
    assert!(link("promote old --force --topic orders").contains("clients can write"));
    target.run(&words("acl create --principal * --deny --operation all --topic ord --prefixed"));
    let said = link("promote old --force --topic orders");
    assert!(said.contains("denies writes") && !said.contains("clients can write"), "{said}");

    printed(source.feed(&words("produce orders"), b"a\nb\n"));
    assert!(target.refused(&words("link status")).1.contains("link resume old"));
    link("resume old");
    eventually("the records are named", || link("status").contains("0 to 1"));
}
