//! Writes `docs/reference/kafka-apis.md`: the registry for users, with notes on each API.
//!
//! Owns the notes: why an API is absent, and where answers differ from Kafka's on purpose.
//! `tests/differential` compares answers with a running Kafka field by field, and lists every
//! accepted difference. Tests only.

use std::fmt::Write;

use chronik_net::refused::REFUSED;
use chronik_net::registry::APIS;
use kafka_protocol::messages::ApiKey;

const HEAD: &str = "\
# Kafka APIs

Every API of a Kafka 4.4.0 broker, the versions that Kafka advertises, and those that Chronik serves. A test writes this
file from the table that the broker itself uses (`net/src/registry.rs`; `UPDATE_GOLDEN=1 cargo test -p chronik-net`).
Refused APIs are advertised and answered with error 35, as Kafka does for a feature that is off. Numbers in the notes are Kafka's
error codes.

`tests/broker/versions.rs` sends every served API to the real binary. `tests/differential` sends thousands
of requests to Apache Kafka 4.4.0 and to this broker, and compares the answers field by field;
[its table](../../tests/differential/ACCEPTED.md) gives the reason for each remaining difference.

| key | API | Kafka 4.4.0 | served | note |
|---|---|---|---|---|
";

const QUOTAS: &str = "The Fetch that overdraws a quota still gets its records; later ones do not.";
const ACLS: &str = "Hosts are IP addresses or CIDR blocks. Whatever is invalid gets error 42.";
const TOKENS: &str = "A token is valid for one day, and can be renewed for seven.";
const SASL: &str = "There is no GSSAPI. PLAIN uses the SCRAM users. Frames before a login are \
                    limited to 12 KiB.";

/// The note on an API, or an empty string.
fn note(key: ApiKey) -> &'static str {
    use ApiKey as K;
    match key {
        K::Produce => {
            "Versions 0 to 2 are advertised but not served, as in Kafka: librdkafka compresses only \
             if they are advertised. Records inside a compressed batch are read only if the topic \
             is compacted, if it has another codec, or if the header's timestamps are out of \
             bounds; Kafka always reads them. A malformed batch does not add its partition to a \
             transaction. If a batch of an idempotent producer has failed with a retriable error \
             and is not stored, its next batch gets error 19 once; Kafka answers 45, or appends \
             it if the producer is new to the partition."
        }
        K::Fetch => "Only complete batches are returned. A consumer that names its rack is sent to a follower there.",
        K::Metadata => "A new topic exists when the answer is sent. A topic without name and id gets error 42, not -1.",
        K::OffsetCommit => "A group without a name is refused with error 24.",
        K::OffsetFetch => "A group without a name is refused with error 24. A partition that is named twice has one answer.",
        K::FindCoordinator => {
            "For share groups: error 42."
        }
        K::JoinGroup => {
            "If a join is repeated on another connection, the first one gets error 27; Kafka never \
             answers it. The protocols of a group's members may take at most eight times \
             `max.message.bytes` of `__consumer_offsets`; a member that would exceed this gets \
             error 81."
        }
        K::SaslHandshake | K::SaslAuthenticate => SASL,
        K::CreateTopics => {
            "If two names in one request differ only in `.` and `_`, the second one is refused."
        }
        K::DeleteTopics => "Metadata no longer contains the topics when the answer is sent.",
        K::CreatePartitions => {
            "A request with too many partitions is refused as a whole; Kafka fails in the middle of it. \
             The number of partitions of `__consumer_offsets` cannot be changed."
        }
        K::DescribeConfigs => "Broker loggers have no configurations. A resource that is named twice has one answer.",
        K::DescribeGroups | K::DescribeProducers => "What is named twice has one answer.",
        K::IncrementalAlterConfigs => "Unknown broker keys are refused; log levels cannot be changed.",
        K::ElectLeaders => "An unclean election keeps the best replica that runs, and deletes the others. It needs format level 2.",
        K::UpdateFeatures => "Only `chronik.version`, the format level, can be changed.",
        K::UnregisterBroker => "A broker that is running, or that a partition needs for its majority, cannot be unregistered.",
        K::DescribeAcls | K::CreateAcls | K::DeleteAcls => ACLS,
        K::CreateDelegationToken
        | K::RenewDelegationToken
        | K::ExpireDelegationToken
        | K::DescribeDelegationToken => TOKENS,
        K::DescribeClientQuotas | K::AlterClientQuotas => QUOTAS,
        K::AlterUserScramCredentials => "A salt or a salted password of a wrong length gets error 93.",
        K::InitProducerId | K::AddPartitionsToTxn | K::AddOffsetsToTxn | K::EndTxn => {
            "Waits up to 100 ms for the markers of the previous transaction before it answers 51."
        }
        K::ConsumerGroupHeartbeat => {
            "A regular expression is resolved at once. A member of an unknown group gets error 25, so \
             that it joins again. A 33rd different expression in a group gets error 42; subscriptions \
             above eight times `max.message.bytes` get error 81."
        }
        _ => "",
    }
}

fn versions(from: i16, to: i16) -> String {
    match from == to {
        true => format!("{from}"),
        false => format!("{from}-{to}"),
    }
}

#[test]
fn the_table_for_users_is_up_to_date() {
    let mut text = String::from(HEAD);
    for api in APIS {
        let (key, name, note) = (api.key as i16, api.name(), note(api.key));
        let kafka = versions(api.min, api.max);
        let served = versions(api.served_min, api.max);
        writeln!(text, "| {key} | {name} | {kafka} | {served} | {note} |").expect("to a string");
    }
    for api in REFUSED {
        let kafka = versions(*api.versions.start(), *api.versions.end());
        writeln!(text, "| {} | {} | {kafka} | refused | {} |", api.key, api.name, api.reason)
            .expect("to a string");
    }
    let (served, all) = (APIS.len(), APIS.len() + REFUSED.len());
    writeln!(text, "\n{served} of {all} APIs are served.").expect("to a string");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/kafka-apis.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &text).expect("the golden file is writable");
    }
    let golden = std::fs::read_to_string(path).expect("the golden file exists");
    assert_eq!(golden, text, "kafka-apis.md is out of date: run with UPDATE_GOLDEN=1");
}
