//! A source that is no broker: it has logs that Chronik would not write, and can send any bytes.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{decode_request_header_from_buffer, Decodable, Encodable};
use net::batch::Batch;
use net::builder::{BatchBuilder, Marker};
use requests::text;
use uuid::Uuid;

use super::{problem, target, OTHER};
use crate::cluster::ground::{Cluster, PORT};

const TOPIC: &str = "scripted";

/// One partition, which begins with its first batch.
#[derive(Default)]
struct Script {
    batches: Vec<Batch>,
    /// One in so many responses gets a random change; 0 for none.
    spoiled_one_in: u64,
    /// As with a quota in Kafka, a longer response is throttled and has no records.
    quota_bytes: Option<i32>,
    /// The producer ids and first offsets of the aborted transactions.
    aborted: Vec<(i64, i64)>,
    apis: Vec<i16>,
}

fn record(offset: i64) -> Batch {
    BatchBuilder::new()
        .base_offset(offset)
        .record(0, None, Some(offset.to_string().as_bytes()))
        .build()
        .unwrap()
}

impl Script {
    fn respond(&mut self, key: ApiKey, version: i16, mut body: Bytes) -> ResponseKind {
        let (start, end) =
            (self.batches[0].header.base_offset, self.batches.last().unwrap().header.next_offset());
        self.apis.push(key as i16);
        match key {
            ApiKey::ApiVersions => {
                let api = |(key, max)| {
                    api_versions_response::ApiVersion::default()
                        .with_api_key(key)
                        .with_max_version(max)
                };
                ApiVersionsResponse::default()
                    .with_api_keys([(1, 13), (2, 7), (3, 12), (16, 4), (32, 4)].map(api).into())
                    .into()
            }
            ApiKey::Metadata => {
                let broker = metadata_response::MetadataResponseBroker::default()
                    .with_host(text(OTHER))
                    .with_port(PORT.into());
                let topic = metadata_response::MetadataResponseTopic::default()
                    .with_name(Some(text(TOPIC)));
                let topic = topic
                    .with_topic_id(Uuid::from_u128(9))
                    .with_partitions(vec![Default::default()]);
                MetadataResponse::default()
                    .with_cluster_id(Some(text("c")))
                    .with_brokers(vec![broker])
                    .with_topics(vec![topic])
                    .into()
            }
            ApiKey::DescribeConfigs => {
                let config = |(name, value)| {
                    describe_configs_response::DescribeConfigsResourceResult::default()
                        .with_name(text(name))
                        .with_value(Some(text(value)))
                };
                let configs = [
                    ("cleanup.policy", "delete"),
                    ("retention.ms", "-1"),
                    ("retention.bytes", "-1"),
                    ("segment.bytes", "100"),
                ];
                let result = describe_configs_response::DescribeConfigsResult::default()
                    .with_resource_name(text(TOPIC));
                DescribeConfigsResponse::default()
                    .with_results(vec![result.with_configs(configs.map(config).into())])
                    .into()
            }
            ApiKey::ListOffsets => {
                let is_earliest = ListOffsetsRequest::decode(&mut body, version).unwrap().topics[0]
                    .partitions[0]
                    .timestamp
                    == -2;
                let partition = list_offsets_response::ListOffsetsPartitionResponse::default()
                    .with_offset(if is_earliest { start } else { end });
                let topic = list_offsets_response::ListOffsetsTopicResponse::default()
                    .with_name(text(TOPIC));
                ListOffsetsResponse::default()
                    .with_topics(vec![topic.with_partitions(vec![partition])])
                    .into()
            }
            ApiKey::Fetch => {
                let request = FetchRequest::decode(&mut body, version).unwrap();
                if self.quota_bytes.is_some_and(|it| it < request.max_bytes) {
                    return FetchResponse::default().with_throttle_time_ms(500).into();
                }
                // A spoiled session id makes the next request incremental.
                let Some(topic) = request.topics.first() else {
                    return FetchResponse::default().into();
                };
                let from = topic.partitions[0].fetch_offset;
                let batches =
                    self.batches.iter().filter(|it| it.header.next_offset() > from).take(2);
                let records = Bytes::from_iter(batches.flat_map(|it| it.bytes.clone()));
                let aborted = self.aborted.iter().map(|(producer, first)| {
                    fetch_response::AbortedTransaction::default()
                        .with_producer_id((*producer).into())
                        .with_first_offset(*first)
                });
                let partition = fetch_response::PartitionData::default()
                    .with_aborted_transactions(
                        (request.isolation_level == 1).then(|| aborted.collect()),
                    )
                    .with_last_stable_offset(end)
                    .with_high_watermark(end)
                    .with_log_start_offset(start);
                let partition = match (start..=end).contains(&from) {
                    true => partition.with_records(Some(records)),
                    false => partition.with_error_code(1),
                };
                let topic = fetch_response::FetchableTopicResponse::default()
                    .with_topic_id(Uuid::from_u128(9));
                FetchResponse::default()
                    .with_responses(vec![topic.with_partitions(vec![partition])])
                    .into()
            }
            _ => ListGroupsResponse::default().into(),
        }
    }
}

async fn serve(shard: rt::Shard, stream: rt::Stream, script: Rc<RefCell<Script>>) -> Option<()> {
    let mut buffer = BytesMut::new();
    loop {
        while buffer.len() < 4 || buffer.len() < 4 + (&buffer[..]).get_u32() as usize {
            stream.read_into(&mut buffer).await.ok().filter(|read| *read > 0)?;
        }
        let length = buffer.get_u32() as usize;
        let mut frame = buffer.split_to(length).freeze();
        let header = decode_request_header_from_buffer(&mut frame).unwrap();
        let (key, version) =
            (ApiKey::try_from(header.request_api_key).unwrap(), header.request_api_version);
        let mut body = BytesMut::new();
        let head = ResponseHeader::default().with_correlation_id(header.correlation_id);
        head.encode(&mut body, key.response_header_version(version)).unwrap();
        script.borrow_mut().respond(key, version, frame).encode(&mut body, version).unwrap();
        let (one_in, at) = (script.borrow().spoiled_one_in, shard.random() as usize % body.len());
        match shard.random().checked_rem(3 * one_in) {
            Some(0) => body.truncate(at),
            Some(1) => body[at] = shard.random() as u8,
            Some(2) => body[at..].iter_mut().take(4).for_each(|byte| *byte = 0xff),
            _ => {}
        }
        let mut length = BytesMut::new();
        length.put_u32(body.len() as u32);
        shard.sleep(Duration::from_millis(20)).await;
        stream.write_all(&mut vec![length.freeze(), body.freeze()]).await.ok()?;
    }
}

fn linked(seed: u64, batches: Vec<Batch>) -> (Cluster, Rc<RefCell<Script>>) {
    following(seed, Script { batches, ..Script::default() })
}

fn following(seed: u64, script: Script) -> (Cluster, Rc<RefCell<Script>>) {
    let (cluster, script) = (target(seed), Rc::new(RefCell::new(script)));
    let served = script.clone();
    cluster.sim.add_node(OTHER, 1, move |shard| {
        let script = served.clone();
        async move {
            let listener =
                shard.listen(rt::ListenOptions::new(SocketAddr::from(([0; 4], PORT)))).unwrap();
            while let Ok(stream) = listener.accept().await {
                shard.spawn(serve(shard.clone(), shard.adopt(stream), script.clone())).detach();
            }
        }
    });
    cluster.ask(async |client| client.link_request("create", "").await);
    (cluster, script)
}

#[test]
fn large_gaps_and_an_emptied_marker_keep_their_offsets_and_the_source_is_only_read() {
    let (first, far) = (1_000_000_000_000, 1_000_000_000_000 + (3 << 31));
    let mut marker = BatchBuilder::marker(Marker::Commit, 3, 0, 0, 0).unwrap().header;
    marker.place(first + 1, 0);
    let emptied = net::rewrite::with_records(marker, std::iter::empty(), None).unwrap();
    let (cluster, script) = linked(1, vec![record(first), emptied, record(far)]);
    cluster.ask(async move |client| {
        client.caught_up().await;
        assert_eq!(client.log_start(TOPIC).await, first);
        assert_eq!(
            client.committed_records(TOPIC, first).await,
            [first, far].map(|it| (it, it.to_string()))
        );
        client.promote("").await;
        assert_eq!(client.put(TOPIC, "new").await, far + 1);
    });
    assert!(script.borrow().apis.iter().all(|key| [1, 2, 3, 16, 18, 32].contains(key)));
}

/// The producer keeps its epoch, and its next transaction has the other outcome.
#[test]
fn a_transaction_whose_marker_a_repair_has_lost_has_the_outcome_of_the_source() {
    let sent = |producer, offset: i64| {
        let batch = BatchBuilder::new().base_offset(offset).producer(producer, 0, offset as i32);
        batch.transactional().record(0, None, Some(offset.to_string().as_bytes())).build().unwrap()
    };
    let marker = |marker, producer, offset| {
        let mut batch = BatchBuilder::marker(marker, producer, 0, 0, 0).unwrap();
        batch.header.place(offset, 0);
        Batch { bytes: [&batch.header.encode()[..], &batch.body()].concat().into(), ..batch }
    };
    let placeholder = |offset, count| {
        BatchBuilder::control(0x4348, b"", count).base_offset(offset).build().unwrap()
    };
    let lost_abort = vec![
        sent(6, 0),
        sent(7, 1),
        placeholder(2, 1),
        sent(7, 3),
        marker(Marker::Commit, 7, 4),
        marker(Marker::Commit, 6, 5),
    ];
    let lost_commit = vec![sent(7, 0), placeholder(1, 5), sent(7, 6), marker(Marker::Abort, 7, 7)];
    // Both are committed, and only the second has lost its marker.
    let crowded = vec![
        sent(6, 0),
        sent(7, 1),
        placeholder(2, 1),
        marker(Marker::Commit, 6, 3),
        sent(7, 4),
        marker(Marker::Abort, 7, 5),
    ];
    for (batches, aborted, expected) in
        [(lost_abort, (7, 1), &[0, 3][..]), (lost_commit, (7, 6), &[0]), (crowded, (7, 4), &[0, 1])]
    {
        let (cluster, _) =
            following(1, Script { batches, aborted: vec![aborted], ..Script::default() });
        let records = cluster.ask(async |client| {
            client.caught_up().await;
            client.committed_records(TOPIC, 0).await
        });
        assert_eq!(Vec::from_iter(records.iter().map(|it| it.0)), expected);
    }
}

#[test]
fn a_batch_that_cannot_be_copied_stops_the_mirror_and_is_named() {
    let with_byte = |at: usize, byte: u8| {
        let mut bytes = record(1).bytes.to_vec();
        bytes[at] = byte;
        Batch { bytes: bytes.into(), ..record(1) }
    };
    let overlapping =
        BatchBuilder::new().record(0, None, None).record(0, None, None).build().unwrap();
    let cases = [
        (with_byte(64, 0x7f), "offset 1 cannot be copied: the record batch has checksum"),
        (with_byte(16, 1), "offset 1 cannot be copied: a message of format 0 or 1"),
        (record(1 << 45), "too large a gap"),
        (overlapping, "diverged"),
    ];
    for (bad, reason) in cases {
        let (cluster, script) = linked(2, vec![record(0), bad]);
        let status = cluster.ask(async |client| {
            client
                .until(|it| {
                    it.mirrors.iter().any(|it| it.state == "stopped" || it.state == "diverged")
                })
                .await
        });
        assert!(problem(&status).contains(reason), "{status:?}");
        if reason == "diverged" {
            continue;
        }
        script.borrow_mut().batches[1] = record(1);
        cluster.ask(async |client| {
            client.link_request("resume", "").await;
            client.caught_up().await;
            assert_eq!(client.committed_records(TOPIC, 0).await.len(), 2);
        });
    }
}

#[test]
fn a_quota_slows_the_link_down_and_a_stall_is_a_problem() {
    let (cluster, script) = linked(3, (0..10).map(record).collect());
    script.borrow_mut().quota_bytes = Some(0);
    cluster.sim.run_for(Duration::from_secs(60));
    cluster.ask(async |client| client.until(|it| problem(it).contains("stayed at offset")).await);
    script.borrow_mut().quota_bytes = Some(20_000);
    cluster.ask(async |client| client.caught_up().await);
}

/// No checksum covers a base offset, so a changed one is believed. But it must not end a node.
#[test]
fn no_response_ends_a_node() {
    crate::seeds::for_seeds(8, |seed| {
        let (cluster, script) = linked(seed, (0..2000).map(record).collect());
        script.borrow_mut().spoiled_one_in = 3;
        for _ in 0..4 {
            cluster.sim.run_for(Duration::from_secs(12));
            cluster.ask(async |client| client.link_request("resume", "").await);
        }
        assert!(
            script.borrow().apis.len() > 100
                && (1..=3).all(|node| cluster.starts_of(node) == 1 && cluster.is_running(node))
        );
    });
}
