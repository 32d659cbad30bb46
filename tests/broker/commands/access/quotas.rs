//! `quota`: every kind of entity and of limit.

use serde_json::json;

use super::rows;
use crate::commands::{on_both, Subject};

#[test]
fn quotas_are_set_listed_and_deleted() {
    on_both(|subject| {
        mistakes_create_nothing(subject);
        limits_have_units(subject);
        deletions_are_exact(subject);
    });
}

fn mistakes_create_nothing(subject: &Subject) {
    for (line, said) in [
        ("--producer-byte-rate 1MB", "--user"),
        ("--user a", "needs a limit"),
        ("--user a --producer-byte-rate 0", "above 0"),
        ("--user a --producer-byte-rate -1", "above 0"),
        ("--user a --producer-byte-rate 10Mb/s", "bits"),
        ("--user a --producer-byte-rate fast", "not a size"),
        ("--user a --request-percentage NaN", "write a number"),
        ("--user a --connection-creation-rate 5", "a limit of an address"),
        ("--user * --producer-byte-rate 1MB", "--default-user"),
        ("--user a --ip ::1 --connection-creation-rate 5", "cannot be used with"),
        ("--ip example.com --connection-creation-rate 5", "IP address"),
    ] {
        subject.refuses(&format!("quota create {line}"), 2, said);
    }
    assert_eq!(subject.json_of("quota list"), json!({"quotas": []}));
}

fn limits_have_units(subject: &Subject) {
    assert_eq!(
        subject
            .json_of("quota create --user User:a --default-client-id --producer-byte-rate 1MiB/s"),
        json!({"quotas": [{
            "user": {"name": "a", "is_default": false},
            "client_id": {"name": null, "is_default": true},
            "ip": null, "quota": "producer_byte_rate", "limit": 1_048_576,
        }]})
    );
    for line in [
        "--user a --consumer-byte-rate 1KB --request-percentage 12.5%",
        "--user a --consumer-byte-rate 2.5MB",
        "--default-user --client-id c --controller-mutation-rate 50/s",
        "--ip ::ffff:10.0.0.7 --connection-creation-rate 5",
        "--default-ip --connection-creation-rate 1000",
    ] {
        subject.text_of(&format!("quota set {line}"));
    }
    assert_eq!(
        rows(&subject.text_of("quota list")),
        [
            "- - 10.0.0.7 connection_creation_rate 5",
            "- - <default> connection_creation_rate 1000",
            "<default> c - controller_mutation_rate 50",
            "a - - consumer_byte_rate 2500000",
            "a - - request_percentage 12.5",
            "a <default> - producer_byte_rate 1048576",
        ]
    );
    assert_eq!(rows(&subject.text_of("quota list --user a")).len(), 3);
}

fn deletions_are_exact(subject: &Subject) {
    subject.refuses("quota delete --user a", 1, "request_percentage");
    subject.refuses("quota delete --client-id c --yes", 1, "no such quota");
    assert_eq!(subject.text_of("quota delete --client-id c --if-exists"), "0 quotas deleted\n");
    let deleted = subject.text_of("quota delete --user a --request-percentage --yes");
    assert_eq!(rows(&deleted), ["a - - request_percentage 12.5", "1 quota deleted"]);
    subject.text_of("quota delete --user a --yes");
    subject.text_of("quota delete --ip 10.0.0.7 --yes");
    assert_eq!(rows(&subject.text_of("quota list")).len(), 3);
}
