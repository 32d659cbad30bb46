//! Which records a healthy cluster accepts, and what it says about the others.

use std::time::Duration;

use net::builder::BatchBuilder;
use net::compress::Codec;
use serde_json::{json, Value};

use super::{avro, batch_of, framed, three, BY_NAME, CONTENTS, INVALID_RECORD, VALUES};
use crate::cluster::client::ClusterClient;

/// The node that serves the registry's port, and the time in which all nodes follow a change.
const REGISTRY: usize = 1;
const FOLLOWING: Duration = Duration::from_secs(2);

/// A key or a value.
type Part<'a> = Option<&'a [u8]>;

struct Topic<'a> {
    client: &'a ClusterClient,
    name: &'a str,
    leader: usize,
}

impl<'a> Topic<'a> {
    async fn new(client: &'a ClusterClient, name: &'a str, configs: &[(&str, &str)]) -> Topic<'a> {
        Topic { client, name, leader: client.create_with(name, 3, configs).await }
    }

    async fn register(&self, subject: &str, body: &Value) -> i64 {
        self.client.register(REGISTRY, subject, body).await.expect("an id")
    }

    /// Each invalid record with its place. Empty if the batch is stored.
    async fn reasons(&self, batch: BatchBuilder) -> String {
        let end = async || self.client.end(self.leader, self.name, 0).await.1;
        let (before, count) = (end().await, i64::from(batch.record_count()));
        let result = self.client.offer(self.leader, self.name, batch).await;
        let lines = Vec::from_iter(result.record_errors.iter().map(|it| {
            format!("{} {}", it.batch_index, it.batch_index_error_message.as_deref().unwrap())
        }));
        let expected =
            if lines.is_empty() { (0, before + count) } else { (INVALID_RECORD, before) };
        assert_eq!((result.error_code, end().await), expected, "{result:?}");
        lines.join("\n")
    }

    async fn reason(&self, value: &[u8]) -> String {
        self.reasons(batch_of(&[value])).await
    }
}

fn typed(format: &str, text: impl ToString) -> Value {
    json!({ "schemaType": format, "schema": text.to_string() })
}

#[test]
fn an_id_must_be_registered_in_the_subject_of_its_part() {
    three(1, REGISTRY).ask(async |client| {
        let keys = ("redpanda.key.schema.id.validation", "true");
        let topic = Topic::new(&client, "t", &[VALUES, keys]).await;
        let key = framed(topic.register("t-key", &avro("K")).await, b"");
        let id = topic.register("t-value", &avro("V")).await;
        let staged = topic.register(":.staging:t-value", &avro("S")).await;
        let value = framed(id, b"not decoded at this level");
        let pairs: [(Part<'_>, Part<'_>); 8] = [
            (Some(&key), Some(&value)),
            (None, Some(&value)),
            (Some(&key), None),
            (Some(b"plain"), None),
            (Some(&value), Some(&value)),
            (None, Some(&key)),
            (None, Some(&framed(staged, b""))),
            (None, Some(b"")),
        ];
        let batch = |count: usize| {
            pairs[..count].iter().fold(BatchBuilder::new(), |all, it| all.record(0, it.0, it.1))
        };
        let no_id = "there is no schema id. Use a serializer that writes Confluent's wire format.";
        let expected = format!(
            "3 key: {no_id}\n4 key: schema 2 is not registered in the subject t-key\n\
             5 value: schema 1 is not registered in the subject t-value\n\
             6 value: schema 3 is not registered in the subject t-value\n7 value: {no_id}"
        );
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            assert_eq!(topic.reasons(batch(3).codec(codec)).await, "");
            assert_eq!(topic.reasons(batch(8).codec(codec)).await, expected);
        }

        let (_, version) =
            client.any_registry(("GET", "/subjects/t-value/versions/1"), &Value::Null).await;
        let guid = uuid::Uuid::parse_str(version["guid"].as_str().unwrap()).unwrap();
        let by_guid = [&[1][..], guid.as_bytes()].concat();
        for (header, is_valid) in [(by_guid, true), (framed(id, b""), true), (key.clone(), false)] {
            let headers = [("__value_schema_id", Some(&*header))];
            let data = if is_valid { b"plain" } else { &*value };
            let batch = BatchBuilder::new().record_with_headers(0, None, Some(data), &headers);
            assert_eq!(topic.reasons(batch).await.is_empty(), is_valid, "{header:?}");
        }
        let valid = framed(id, b"");
        let unknown = framed(99, b"");
        for (ids, expected) in [
            ([&key, &valid], ""),
            ([&valid, &key], "0 value: schema 1 is not registered in the subject t-value"),
            ([&unknown, &valid], "0 value: schema 99 is not registered in any subject, but an earlier header names it"),
        ] {
            let headers = ids.map(|it| ("__value_schema_id", Some(&**it)));
            let batch = BatchBuilder::new().record_with_headers(0, None, Some(b"plain"), &headers);
            assert_eq!(topic.reasons(batch).await, expected);
        }
    });
}

#[test]
fn each_node_follows_deletions_and_changes_of_the_topic() {
    three(2, REGISTRY).ask(async |client| {
        let topic = Topic::new(&client, "t", &[VALUES]).await;
        let value = framed(topic.register("t-value", &avro("V")).await, b"");
        topic.register("twin", &avro("V")).await;
        let rejecting_nodes = async |value: &[u8]| {
            client.shard.sleep(FOLLOWING).await;
            let offers = (1..=3).map(|node| client.offer(node, "t", batch_of(&[value])));
            rt::join_all(offers).await.iter().filter(|it| it.error_code == INVALID_RECORD).count()
        };
        assert_eq!(rejecting_nodes(&value).await, 0);
        for (query, expected) in [("", 0), ("?permanent=true", 3)] {
            let path = format!("/subjects/t-value{query}");
            assert_eq!(client.any_registry(("DELETE", &path), &Value::Null).await.0, 200);
            assert_eq!(rejecting_nodes(&value).await, expected, "{path}");
        }
        client.set(3, "t", VALUES.0, "false").await;
        assert_eq!(rejecting_nodes(b"plain").await, 0);
        assert_eq!(client.alter(3, (2, "t"), VALUES.0, "true").await, 40, "it has no registry");
        client.set(REGISTRY, "t", VALUES.0, "true").await;
        assert_eq!(rejecting_nodes(b"plain").await, 3);

        let series = r#"chronik_schema_invalid_records_total{topic="t",user="ANONYMOUS""#;
        client.shows(2, "/metrics", &format!("{series},client_id=\"test\"}} 2\n")).await;
        client.call(1, &requests::delete_topic("t", 10_000, 5), 5).await;
        Topic::new(&client, "t", &[]).await;
        assert_eq!(rejecting_nodes(b"plain").await, 0);
        assert!(!client.request(2, "GET", "/metrics").await.contains(series));
    });
}

#[test]
fn the_strategies_use_the_name_of_each_record() {
    three(3, REGISTRY).ask(async |client| {
        let class = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
        let by_name = Topic::new(&client, "a", &[VALUES, BY_NAME]).await;
        let by_both = Topic::new(&client, "b", &[VALUES, (BY_NAME.0, class)]).await;
        let file = "syntax = 'proto3'; package p; message First {} message Second {}";
        let cases: [(_, _, &[u8]); 3] = [
            ("shop.Order", avro("shop.Order"), b""),
            ("Sale", typed("JSON", json!({ "title": "Sale" })), b""),
            ("p.Second", typed("PROTOBUF", file), &[2, 2]),
        ];
        for (name, body, payload) in cases {
            let value = framed(by_name.register(&format!("a-{name}"), &body).await, payload);
            assert!(by_name.reason(&value).await.contains("not registered in the subject NAME"));
            by_name.register(name, &body).await;
            assert_eq!(by_name.reason(&value).await, "");
            assert!(by_both.reason(&value).await.contains("in the subject b-NAME"));
            by_both.register(&format!("b-{name}"), &body).await;
            assert_eq!(by_both.reason(&value).await, "");
        }
        let reasons = by_name.reasons(batch_of(&[&framed(3, &[2, 2]), &framed(3, &[0])])).await;
        assert!(reasons.starts_with("1 value: schema 3 is not registered"), "{reasons}");
        let nameless = by_name.register("string", &typed("AVRO", "\"string\"")).await;
        assert!(by_name.reason(&framed(nameless, &[0])).await.contains("no name"));
        assert!(by_name.reason(&framed(99, b"")).await.contains("not registered in any subject"));
    });
}

#[test]
fn the_contents_of_each_format_are_checked_and_the_field_is_named() {
    three(4, REGISTRY).ask(async |client| {
        let price = json!({ "properties": { "note": { "type": "string" } } });
        let file = "syntax = 'proto3'; message M { string note = 1; }";
        let cases: [(_, _, &[u8], &[u8]); 3] = [
            ("avro", avro("V"), b"\x02a", b"\x02\xff"),
            ("json", typed("JSON", price), br#"{"note":"a"}"#, br#"{"note":1}"#),
            ("protobuf", typed("PROTOBUF", file), b"\0\x0a\x01a", b"\0\x08\x01"),
        ];
        for (name, body, good, bad) in cases {
            let topic = Topic::new(&client, name, &[VALUES, CONTENTS]).await;
            let id = topic.register(&format!("{name}-value"), &body).await;
            let (good, bad) = (framed(id, good), framed(id, bad));
            // The larger batch is beyond the limits of a shard.
            for (count, codec) in [(2, Codec::None), (25_000, Codec::Zstd)] {
                let mut values = vec![&*good; count];
                assert_eq!(topic.reasons(batch_of(&values).codec(codec)).await, "");
                values.push(&bad);
                let reason = topic.reasons(batch_of(&values).codec(codec)).await;
                let expected = format!("{count} value: schema {id} does not match: /note: ");
                assert!(reason.starts_with(&expected), "{reason}");
            }
            assert_eq!(topic.reasons(batch_of(&[&*bad; 150])).await.lines().count(), 100);
        }
    });
}

#[test]
fn an_expensive_record_passes_within_the_limits_and_is_rejected_beyond_them() {
    three(5, REGISTRY).ask(async |client| {
        let topic = Topic::new(&client, "t", &[VALUES, CONTENTS]).await;
        let nulls = typed("AVRO", json!({ "type": "array", "items": "null" }));
        let id = topic.register("t-value", &nulls).await;
        // A million items, and then 2^62.
        assert_eq!(topic.reason(&framed(id, &[0x80, 0x80, 0x80, 1, 0])).await, "");
        let endless = framed(id, &[&[0x80; 9][..], &[1, 0]].concat());
        assert!(topic.reason(&endless).await.contains("takes too much work"));
        let huge = batch_of(&[&framed(id, &[0]), &framed(id, &vec![0; 65 << 20])]);
        let reason = topic.reasons(huge.codec(Codec::Zstd)).await;
        assert!(reason.starts_with("1 it decompresses to over 67108864 bytes"), "{reason}");
    });
}

#[test]
fn no_record_is_rejected_for_the_size_of_its_batch() {
    three(7, REGISTRY).ask(async |client| {
        let topic = Topic::new(&client, "t", &[VALUES]).await;
        let value = framed(topic.register("t-value", &avro("V")).await, &[0; 1000]);
        let mut values = vec![&*value; 70_000];
        assert_eq!(topic.reasons(batch_of(&values).codec(Codec::Zstd)).await, "");
        values.push(b"plain");
        let reason = topic.reasons(batch_of(&values).codec(Codec::Zstd)).await;
        assert!(reason.starts_with("70000 value: there is no schema id"), "{reason}");
    });
}

#[test]
fn the_same_text_has_a_checker_for_each_type() {
    three(8, REGISTRY).ask(async |client| {
        for (format, value) in [("AVRO", &b"\x02a"[..]), ("JSON", br#""a""#)] {
            let topic = Topic::new(&client, format, &[VALUES, CONTENTS]).await;
            let schema = typed(format, r#"{"type":"string","title":"T"}"#);
            let id = topic.register(&format!("{format}-value"), &schema).await;
            assert_eq!(topic.reason(&framed(id, value)).await, "");
        }
    });
}

#[test]
fn a_validated_topic_without_any_schemas_is_a_health_problem() {
    three(9, REGISTRY).ask(async |client| {
        let topic = Topic::new(&client, "t", &[VALUES]).await;
        client
            .shows(2, "/health", "the topic t validates its records, but _schemas does not")
            .await;
        topic.register("t-value", &avro("V")).await;
        client.shard.sleep(10 * FOLLOWING).await;
        assert!(!client.request(2, "GET", "/health").await.contains("_schemas"));
    });
}

#[test]
fn ordinary_patterns_pass_in_a_large_batch() {
    three(6, REGISTRY).ask(async |client| {
        let topic = Topic::new(&client, "t", &[VALUES, CONTENTS]).await;
        let schema = typed("JSON", json!({ "type": "string", "pattern": "^.{1,255}$" }));
        let value = format!("{:?}", "a".repeat(200));
        let value = framed(topic.register("t-value", &schema).await, value.as_bytes());
        assert_eq!(topic.reasons(batch_of(&[&*value; 10_000]).codec(Codec::Lz4)).await, "");
    });
}
