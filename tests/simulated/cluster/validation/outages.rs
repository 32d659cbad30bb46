//! Batches that have to wait for the registry, and what happens if it does not respond.

use std::time::Duration;

use kafka_protocol::messages::ProduceRequest;
use rt::sim::CrashKind;

use super::{avro, batch_of, framed, three, INVALID_RECORD, NOT_ENOUGH_REPLICAS, VALUES};
use crate::cluster::client::produce_request;

const COUNTS: (&str, &str) = ("schema.validation.mode", "count");

#[test]
fn a_batch_that_waits_is_not_overtaken_and_a_rejection_uses_no_sequence() {
    three(1, 3).ask(async |client| {
        let leader = client.create_with("t", 3, &[VALUES]).await;
        let (other, mut connection) = (1 + leader % 3, client.connect(leader).await.unwrap());
        let old = client.register(other, "t-value", &avro("V")).await.unwrap();
        assert_eq!(client.offer(leader, "t", batch_of(&[&framed(old, b"")])).await.error_code, 0);
        let producer = client.call(leader, &requests::init_producer(None, 60_000), 2).await;
        let mut wider = avro("V");
        wider["schema"] = wider["schema"].as_str().unwrap().replace("string", "bytes").into();
        let new = client.register(other, "t-value", &wider).await.unwrap();
        let sent = [(new, 0), (old, 1), (99, 2), (old, 2)];
        for (id, sequence) in sent {
            let batch = batch_of(&[&framed(id, b"")]).producer(producer.producer_id.0, 0, sequence);
            let request = produce_request("t", 0, batch.build().unwrap().bytes);
            connection.send(&request, 9).await.unwrap();
        }
        for expected in [(0, 1), (0, 2), (INVALID_RECORD, -1), (0, 3)] {
            let response = connection.receive::<ProduceRequest>(9).await.unwrap();
            assert_eq!(requests::produced(&response), expected);
        }
    });
}

#[test]
fn the_retry_of_a_stored_batch_succeeds_under_stricter_rules() {
    three(4, 3).ask(async |client| {
        let leader = client.create_with("t", 3, &[VALUES, COUNTS]).await;
        let producer = client.call(leader, &requests::init_producer(None, 60_000), 2).await;
        let offer = async |sequence| {
            let batch = batch_of(&[b"plain"]).producer(producer.producer_id.0, 0, sequence);
            let result = client.offer(leader, "t", batch).await;
            (result.error_code, result.base_offset)
        };
        assert_eq!(offer(0).await, (0, 0));
        client.set(leader, "t", COUNTS.0, "enforce").await;
        assert_eq!([offer(0).await, offer(1).await], [(0, 0), (INVALID_RECORD, -1)]);
        assert_eq!(client.end(leader, "t", 0).await, (0, 1));
    });
}

/// An unknown id needs a read of `_schemas`, which waits for the pause after the previous one.
#[test]
fn nothing_of_a_request_is_stored_if_it_times_out_during_its_checks() {
    three(5, 3).ask(async |client| {
        let leader = client.create_with("t", 3, &[VALUES]).await;
        let known = framed(client.register(leader, "t-value", &avro("V")).await.unwrap(), b"");
        let unknown = framed(99, b"");
        assert_eq!(client.offer(leader, "t", batch_of(&[&known])).await.error_code, 0);
        client.offer(leader, "t", batch_of(&[&unknown])).await;
        let batches = [&known, &unknown].map(|it| (0, batch_of(&[it]).build().unwrap().bytes));
        let response = client.call(leader, &requests::produce_each("t", batches, 2), 9).await;
        let results = &response.responses[0].partition_responses;
        assert!(results.iter().all(|it| it.error_code == NOT_ENOUGH_REPLICAS), "{results:?}");
        client.shard.sleep(Duration::from_secs(1)).await;
        assert_eq!(client.end(leader, "t", 0).await, (0, 1));
    });
}

/// A read of `_schemas` is followed by a pause of 20 ms, so the time shows how many there were.
#[test]
fn unknown_ids_share_their_reads_of_the_registry() {
    three(2, 3).ask(async |client| {
        let leader = client.create_with("t", 3, &[VALUES]).await;
        client.register(leader, "t-value", &avro("V")).await.unwrap();
        let unknown = |id: i64| batch_of(&[&framed(100 + id, b"")]);
        let reject = async |id| {
            assert_eq!(client.offer(leader, "t", unknown(id)).await.error_code, INVALID_RECORD);
        };
        let reads_since = |start| client.shard.now().saturating_since(start).as_millis() / 20;

        let start = client.shard.now();
        for id in 0..20 {
            reject(id).await;
        }
        assert!(reads_since(start) >= 19);

        let start = client.shard.now();
        rt::join_all((0..50).map(reject)).await;
        let batches = (0..50).map(|id| (0, unknown(id).build().unwrap().bytes));
        let response = client.call(leader, &requests::produce_each("t", batches, 10_000), 9).await;
        let results = &response.responses[0].partition_responses;
        assert!(results.iter().all(|it| it.error_code == INVALID_RECORD) && results.len() == 50);
        assert!(reads_since(start) < 15, "{}", reads_since(start));
    });
}

#[test]
fn without_the_registry_known_schemas_pass_and_others_are_retried_or_counted() {
    let cluster = three(3, 3);
    let known = cluster.ask(async |client| {
        for (topic, configs) in [("t", &[VALUES][..]), ("trial", &[VALUES, COUNTS])] {
            client.create_with(topic, 1, configs).await;
            client.assign(1, topic, 0, &[1]).await;
            client.in_sync(1, topic, &[1]).await;
        }
        let id = client.register(1, "t-value", &avro("V")).await.unwrap();
        client.shard.sleep(Duration::from_secs(2)).await;
        framed(id, b"")
    });
    [2, 3].into_iter().for_each(|node| cluster.crash(node, CrashKind::Kill));
    let series = |name: &str, topic: &str, count: u32| {
        let labels = format!(r#"topic="{topic}",user="ANONYMOUS",client_id="test""#);
        format!("chronik_schema_{name}_records_total{{{labels}}} {count}\n")
    };
    cluster.ask(async move |client| {
        let code = async |topic, value: &[u8]| {
            client.offer(1, topic, batch_of(&[value, value])).await.error_code
        };
        let (unknown, start) = (framed(99, b""), client.shard.now());
        assert_eq!([code("t", &known).await, code("t", b"plain").await], [0, INVALID_RECORD]);
        assert_eq!([code("trial", &unknown).await, code("trial", b"plain").await], [0, 0]);
        assert!(client.shard.now().saturating_since(start) < Duration::from_millis(500));
        assert_eq!(code("t", &unknown).await, NOT_ENOUGH_REPLICAS);
        for topic in ["t", "trial"] {
            client.shows(1, "/metrics", &series("invalid", topic, 2)).await;
            client.shows(1, "/metrics", &series("unchecked", topic, 2)).await;
        }
        client.shows(1, "/metrics", "chronik_schema_records_total{topic=\"trial\"} 4\n").await;
        let start = client.shard.now();
        assert_eq!(code("t", &unknown).await, NOT_ENOUGH_REPLICAS);
        assert!(client.shard.now().saturating_since(start) < Duration::from_millis(500));
    });
    [2, 3].into_iter().for_each(|node| cluster.revive(node));
    cluster.ask(async move |client| {
        client.register(1, "other", &avro("W")).await;
        let unknown = || batch_of(&[&framed(99, b"")]);
        while client.offer(1, "t", unknown()).await.error_code != INVALID_RECORD {}
        assert_eq!(client.offer(1, "trial", unknown()).await.error_code, 0);
        client.shows(1, "/metrics", &series("invalid", "trial", 3)).await;
        assert_eq!(client.stored_values("trial").await.len(), 5);
    });
}
