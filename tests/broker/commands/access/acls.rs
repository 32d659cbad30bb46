//! `acl`: what the flags create and select, and that a broker enforces it.

use serde_json::json;

use super::{rows, words};
use crate::commands::{printed, refusal, Subject};

#[test]
fn an_open_broker_says_how_to_enable_acls() {
    let subject = Subject::open(&[]);
    for line in ["list", "create --principal a --cluster --operation all", "delete --all --yes"] {
        subject.refuses(&format!("acl {line}"), 1, "acls_enabled");
    }
}

#[test]
fn acls_are_created_filtered_and_deleted() {
    let without_logins = ["--acls-enabled", "true", "--super-users", "User:ANONYMOUS"];
    for start in [|flags| Subject::open(flags), |_| Subject::secured(&[])] {
        let subject = start(&without_logins);
        mistakes_create_nothing(&subject);
        flags_become_acls(&subject);
        filters_select(&subject);
        if subject.properties.is_some() {
            acls_are_enforced(&subject);
        }
        deletions_are_confirmed(&subject);
    }
}

fn mistakes_create_nothing(subject: &Subject) {
    let many = Vec::from_iter((0..3400).map(|number| number.to_string())).join(",");
    for (line, said) in [
        ("--topic t --operation read", "needs a principal"),
        ("--user a --operation read", "needs a resource"),
        ("--user a --topic t", "needs an operation"),
        ("--user a --topic t --operation reed", "choose from all, read"),
        ("--user a --topic t --group g --operation write", "--group has no operation `write`"),
        ("--user a --topic t* --operation read", "--prefixed"),
        ("--user a --topic * --prefixed --operation read", "only a star"),
        ("--user a --topic t --operation read --host example.com", "not an IP address"),
        ("--user a --topic t --operation read --pattern match", "only for filters"),
        ("--user a --topic t --consumer", "needs --group"),
        ("--user a --topic t --producer --group g", "no operation on --group"),
        ("--user a --topic t --producer --deny", "cannot be used with"),
        ("--allow-principal a --deny-host ::1 --cluster --operation all", "without its principal"),
        ("--user= --topic t --producer", "is empty"),
        (&format!("--user a --producer --topic {many}"), "more than 10000"),
    ] {
        subject.refuses(&format!("acl create {line}"), 2, said);
    }
    assert_eq!(subject.json_of("acl list"), json!({"acls": []}));
}

fn flags_become_acls(subject: &Subject) {
    let line = "acl create --principal alice --producer --consumer --idempotent --prefixed \
                --topic shop- --group g --transactional-id x";
    assert_eq!(
        rows(&subject.text_of(line)),
        [
            "User:alice allow read topic shop- prefixed *",
            "User:alice allow write topic shop- prefixed *",
            "User:alice allow create topic shop- prefixed *",
            "User:alice allow describe topic shop- prefixed *",
            "User:alice allow read group g prefixed *",
            "User:alice allow idempotent_write cluster kafka-cluster literal *",
            "User:alice allow write transactional_id x prefixed *",
            "User:alice allow describe transactional_id x prefixed *",
            "8 ACLs created",
        ]
    );
    let line = "acl create --principal User:alice --deny --operation Write --topic shop-audit";
    assert_eq!(
        subject.json_of(line),
        json!({"acls": [{
            "principal": "User:alice", "permission": "deny", "operation": "write",
            "resource": "topic", "name": "shop-audit", "pattern": "literal", "host": "*",
        }]})
    );
    subject.text_of(
        "acl create --allow-principal CN=b,O=c --allow-host 10.0.0.0/8 --deny-principal eve \
         --deny-host ::1 --operation DESCRIBE_CONFIGS --topic * --resource-pattern-type LITERAL",
    );
    subject.text_of("acl create --user t --user-principal bob --operation create-tokens");
    subject.text_of("acl create --user t --delegation-token id --cluster --operation describe");
}

fn filters_select(subject: &Subject) {
    let listed = |flags: &str| rows(&subject.text_of(format!("acl list {flags}").trim()));
    for (flags, count) in [
        ("", 14),
        ("--principal alice", 9),
        ("--topic shop-audit", 7),
        ("--topic shop-audit --pattern any", 1),
        ("--topic shop- --prefixed --operation read,write", 2),
        ("--prefixed", 7),
        ("--deny", 2),
        ("--allow-principal alice --operation write", 2),
        ("--cluster", 2),
        ("--group other", 0),
    ] {
        assert_eq!(listed(flags).len(), count, "{flags}");
    }
    assert_eq!(
        listed("--host 10.0.0.0/8,::1"),
        [
            "User:CN=b,O=c allow describe_configs topic * literal 10.0.0.0/8",
            "User:eve deny describe_configs topic * literal ::1",
        ]
    );
    assert_eq!(
        listed("--user-principal bob"),
        ["User:t allow create_tokens user User:bob literal *"]
    );
}

fn acls_are_enforced(subject: &Subject) {
    subject.text_of("user create alice --password secret");
    subject.text_of("topic create shop-orders shop-audit other");
    let properties = subject.properties_of("alice", "secret");
    let as_alice = |line| {
        let login = ["--command-config", properties.to_str().unwrap()];
        subject.feed(&[&words(line)[..], &login].concat(), b"one\n")
    };
    printed(as_alice("produce shop-orders"));
    assert_eq!(printed(as_alice("consume shop-orders --from-beginning --until-end")), "one\n");
    for line in
        ["produce shop-audit", "produce other", "acl list", "quota list", "broker config list"]
    {
        let (_, errors) = refusal(as_alice(line));
        assert!(errors.contains("AUTHORIZATION_FAILED"), "{line}: {errors}");
    }
    let rights = [
        "--user alice --group resets --operation read",
        "--user alice --topic other --operation describe",
    ];
    rights.iter().for_each(|it| drop(subject.text_of(&format!("acl create {it}"))));
    let line = "group reset-offsets resets --topic shop-orders --topic other --to-latest";
    let (_, errors) = refusal(as_alice(line));
    assert!(errors.contains("only 1 of the 2") && errors.contains("topic `other`"), "{errors}");
    rights.iter().for_each(|it| drop(subject.text_of(&format!("acl delete {it} --yes"))));
}

fn deletions_are_confirmed(subject: &Subject) {
    let deleted = |flags: &str| {
        subject.json_of(&format!("acl delete --yes {flags}"))["acls"].as_array().unwrap().len()
    };
    subject.refuses("acl delete --yes", 2, "--all");
    subject.refuses("acl delete --principal eve", 1, "User:eve");
    subject.refuses("acl delete --topic shop- --yes", 1, "needs --prefixed");
    assert_eq!(deleted("--topic shop- --if-exists"), 0);
    // Neither the prefix nor `*`, which apply to this topic too.
    assert_eq!(deleted("--topic shop-audit"), 1);
    assert_eq!(deleted("--principal alice --consumer --topic shop- --group g --prefixed"), 3);
    assert_eq!(deleted("--principal alice"), 5);
    assert_eq!(deleted("--all"), 5);
    assert_eq!(subject.json_of("acl list"), json!({"acls": []}));
}
