//! Writes `docs/reference/kafka-apis.md`: the registry for users, with notes on each API.
//!
//! Owns the notes: why an API is absent, and where responses differ from Kafka's on purpose.
//! `tests/differential` compares responses with a running Kafka field by field, and lists every
//! accepted difference. Tests only.

use std::fmt::Write;

use chronik_net::refused::REFUSED;
use chronik_net::registry::APIS;
use kafka_protocol::messages::ApiKey;

const HEAD: &str = "\
# Kafka APIs

This page lists every API of a Kafka 4.4.0 broker, with the versions that Kafka advertises and the versions that Chronik
serves. The notes describe differences from Kafka. APIs marked `refused` are advertised but return `UNSUPPORTED_VERSION`,
as Kafka does for a disabled feature. A test generates this page from the broker's API registry (`net/src/registry.rs`;
`UPDATE_GOLDEN=1 cargo test -p chronik-net`); do not edit it.

`tests/broker/versions.rs` tests every served API against the broker binary. `tests/differential` sends thousands
of requests to both Apache Kafka 4.4.0 and Chronik, and compares the responses field by field;
[its table](../../tests/differential/ACCEPTED.md) gives the reason for each remaining difference.

| key | API | Kafka 4.4.0 | served | note |
|---|---|---|---|---|
";

const QUOTAS: &str = "The Fetch request that exceeds a quota still returns records; subsequent \
                      requests return none while the client is throttled.";
const ACLS: &str = "Hosts must be IP addresses or CIDR blocks. All invalid input returns \
                    `INVALID_REQUEST`.";
const TOKENS: &str = "A delegation token expires after one day, and can be renewed up to a \
                      lifetime of seven days.";
const SASL: &str = "PLAIN authenticates against the SCRAM credentials. \
                    Requests are limited to 12 KiB before authentication.";

/// The note on an API, or an empty string.
fn note(key: ApiKey) -> &'static str {
    use ApiKey as K;
    match key {
        K::Produce => {
            "As in Kafka, versions 0 to 2 are advertised but not supported, because librdkafka \
             disables compression otherwise. A batch that cannot be decompressed gets \
             `CORRUPT_MESSAGE`, and one with wrong offset deltas `INVALID_RECORD`. \
             A malformed batch does not \
             add its partition to a transaction. If an idempotent producer's batch fails with a \
             retriable error and is not stored, its next batch fails once with \
             `NOT_ENOUGH_REPLICAS`; Kafka returns `OUT_OF_ORDER_SEQUENCE_NUMBER`, or appends the \
             batch if the producer is new to the partition. Once a partition in a cluster has had a \
             second election, a batch also fails once in this way if earlier ones are missing, \
             because they may have gone to the old leader."
        }
        K::Fetch => {
            "Responses contain only complete batches. A consumer that sets `client.rack` is \
             redirected to a follower in that rack (KIP-392)."
        }
        K::Metadata => {
            "An auto-created topic exists by the time the response is sent. A topic with neither \
             a name nor an ID returns `INVALID_REQUEST` instead of `UNKNOWN_SERVER_ERROR`."
        }
        K::OffsetFetch => "Partitions are deduplicated in the response.",
        K::FindCoordinator => "A lookup of a share coordinator returns `INVALID_REQUEST`.",
        K::JoinGroup => {
            "If a member repeats its request on another connection, the first request returns \
             `REBALANCE_IN_PROGRESS`; Kafka never responds to it. A group's total protocol \
             metadata is limited to eight times the `max.message.bytes` of `__consumer_offsets`; \
             a member that would exceed the limit receives `GROUP_MAX_SIZE_REACHED`."
        }
        K::SaslHandshake | K::SaslAuthenticate => SASL,
        K::CreateTopics => {
            "If two topic names in a request differ only in `.` and `_`, the second is rejected."
        }
        K::DeleteTopics => "The topics are removed from the metadata before the response is sent.",
        K::CreatePartitions => {
            "A request with too many partitions is rejected entirely; Kafka fails partway through \
             it. The partition count of `__consumer_offsets` cannot be changed."
        }
        K::DescribeConfigs => {
            "Loggers are the targets of `log_filter`. Resources are deduplicated in the response."
        }
        K::GetTelemetrySubscriptions => "Sums are requested as cumulative. It is never throttled.",
        K::PushTelemetry => {
            "A push may come after half of its interval. The last one may come at any time."
        }
        K::DescribeGroups | K::DescribeProducers => {
            "Entries that the request repeats are deduplicated in the response."
        }
        K::IncrementalAlterConfigs => {
            "Unknown broker configurations are rejected."
        }
        K::ElectLeaders => {
            "An unclean election keeps the most up-to-date live replica (preferring an intact \
             one) and deletes the others. It requires format level 2."
        }
        K::UpdateFeatures => "Only `chronik.version`, the format level, can be changed.",
        K::UnregisterBroker => {
            "A broker cannot be unregistered while it is running, or while a partition needs it \
             for quorum."
        }
        K::DescribeAcls | K::CreateAcls | K::DeleteAcls => ACLS,
        K::CreateDelegationToken
        | K::RenewDelegationToken
        | K::ExpireDelegationToken
        | K::DescribeDelegationToken => TOKENS,
        K::DescribeClientQuotas | K::AlterClientQuotas => QUOTAS,
        K::AlterUserScramCredentials => {
            "A salt or salted password of invalid length returns `UNACCEPTABLE_CREDENTIAL`."
        }
        K::InitProducerId | K::AddPartitionsToTxn | K::AddOffsetsToTxn | K::EndTxn => {
            "The coordinator waits up to 100 ms for the previous transaction's markers before it \
             returns `CONCURRENT_TRANSACTIONS`."
        }
        K::ConsumerGroupHeartbeat => {
            "Regular expression subscriptions are resolved immediately. A member of an unknown \
             group receives `UNKNOWN_MEMBER_ID`, so that it rejoins. More than 32 distinct \
             expressions in a group return `INVALID_REQUEST`; subscriptions larger than eight \
             times `max.message.bytes` return `GROUP_MAX_SIZE_REACHED`."
        }
        _ => note_on_newer_groups(key),
    }
}

fn note_on_newer_groups(key: ApiKey) -> &'static str {
    match key {
        ApiKey::ShareGroupHeartbeat => {
            "Share groups require format level 7. The first response has the assignment. A member of an \
             unknown group receives `UNKNOWN_MEMBER_ID`, so that it rejoins."
        }
        ApiKey::ShareFetch => {
            "`MinBytes` is ignored. A session cannot be continued on another connection. The first fetch \
             stores the start offset. No transaction marker, compacted offset or deleted record is acquired."
        }
        ApiKey::StreamsGroupHeartbeat => {
            "Streams groups require format level 7. A group without members accepts a changed topology."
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
    let served = APIS.len();
    let all = served + REFUSED.len();
    writeln!(text, "\n{served} of {all} APIs are served.").expect("to a string");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/kafka-apis.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &text).expect("the golden file is writable");
    }
    let golden = std::fs::read_to_string(path).expect("the golden file exists");
    assert_eq!(golden, text, "kafka-apis.md is out of date: run with UPDATE_GOLDEN=1");
}
