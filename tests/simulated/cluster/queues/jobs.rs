//! No job is given up silently, or because of another one.

use std::collections::BTreeSet;
use std::time::Duration;

use net::batch::Batches;
use net::builder::BatchBuilder;
use net::client::Client;
use net::compress::Codec;
use net::records::DecompressedRecords;
use requests::share::{self, ACCEPT, REJECT, RELEASE};
use rt::sim::CrashKind;

use super::{configure, dead_letters, Place, GROUP, LETTERS};
use crate::cluster::client::{fetch_request, ClusterClient};
use crate::cluster::ground::Cluster;

pub(super) const TOPIC: &str = "spread";
pub(super) const SECOND: Duration = Duration::from_secs(1);

/// Like a real client, it merges the responses of all leaders into one poll.
pub(super) struct Worker {
    name: String,
    topic: uuid::Uuid,
    sessions: Vec<(Client, Vec<i32>)>,
    epoch: i32,
    pub max_records: i32,
    /// Of all batches.
    pub received_bytes: usize,
}

impl Worker {
    pub async fn join(client: &ClusterClient) -> Worker {
        Worker::join_as(client, "a".to_owned()).await
    }

    pub async fn join_as(client: &ClusterClient, name: String) -> Worker {
        let request = share::heartbeat(GROUP, &name, 0, TOPIC);
        while client.call(client.coordinator(1, GROUP).await, &request, 1).await.error_code != 0 {
            client.shard.sleep(SECOND).await;
        }
        let mut sessions = Vec::new();
        let leaders = client.leaders(1, TOPIC).await.into_iter().zip(0..);
        for (leader, partitions) in client::metadata::grouped(leaders) {
            sessions.push((client.connect(leader).await.ok().unwrap(), partitions));
        }
        let topic = client.call(1, &requests::metadata(&[TOPIC]), 12).await.topics[0].topic_id;
        Worker { name, topic, sessions, epoch: 0, max_records: 500, received_bytes: 0 }
    }

    pub async fn poll(&mut self, held: &[Place], verdict: i8) -> Vec<Place> {
        let mut records = Vec::new();
        for (connection, numbers) in &mut self.sessions {
            let verdicts = Vec::from_iter(numbers.iter().map(|number| {
                Vec::from_iter(held.iter().filter(|it| it.0 == *number).map(|it| (it.1, verdict)))
            }));
            let partitions = numbers.iter().copied().zip(verdicts.iter().map(Vec::as_slice));
            let request = share::fetch(
                (GROUP, &self.name, self.epoch),
                self.topic,
                &Vec::from_iter(partitions),
            );
            let request = request.with_max_wait_ms(100).with_max_records(self.max_records);
            let response = connection.call(&request, 2).await.unwrap();
            for it in response.responses.iter().flat_map(|topic| &topic.partitions) {
                assert_eq!(it.acknowledge_error_code, 0);
                self.received_bytes += it.records.as_ref().map_or(0, |it| it.len());
                let offsets =
                    it.acquired_records.iter().flat_map(|it| it.first_offset..=it.last_offset);
                records.extend(offsets.map(|offset| (it.partition_index, offset)));
            }
        }
        self.epoch += 1;
        records
    }

    pub async fn leave(self, client: &ClusterClient) {
        let request = share::heartbeat(GROUP, &self.name, -1, TOPIC);
        assert_eq!(
            client.call(client.coordinator(1, GROUP).await, &request, 1).await.error_code,
            0
        );
    }

    pub async fn take(&mut self) -> Vec<Place> {
        loop {
            let records = self.poll(&[], ACCEPT).await;
            if !records.is_empty() {
                return records;
            }
        }
    }
}

pub(super) fn cluster(partitions: usize) -> Cluster {
    let cluster = Cluster::new(1, 3);
    cluster.await_starts(1);
    cluster.ask(async move |client| {
        client.acquainted(3).await;
        assert_eq!(client.create(1, TOPIC, partitions, 1).await, 0);
        configure(&client, 3).await;
    });
    cluster
}

async fn produce(client: &ClusterClient, values: &[&[u8]]) {
    for (partition, leader) in client.leaders(1, TOPIC).await.into_iter().enumerate() {
        let mut batch = BatchBuilder::new().codec(Codec::Zstd);
        values
            .iter()
            .for_each(|it| batch.push(client.shard.wall_ms(), Some(b"key"), Some(it), &[]));
        assert_eq!(client.produce_batch(leader, TOPIC, partition, batch).await.0, 0);
    }
}

#[test]
fn a_job_that_fails_whole_polls_exhausts_no_other_of_any_leader() {
    for limit in ["2", "3", "5"] {
        cluster(6).ask(async move |client| {
            assert_eq!(client.alter(1, (32, GROUP), "share.delivery.count.limit", limit).await, 0);
            let mut worker = Worker::join(&client).await;
            for _ in 0..5 {
                worker.poll(&[], ACCEPT).await;
            }
            produce(&client, &[b"a", b"b", b"c"]).await;
            let bad = [(0, 2), (2, 1), (4, 0)];
            let mut held = Vec::new();
            let mut done = BTreeSet::new();
            for _ in 0..100 {
                let fails = held.iter().any(|it| bad.contains(it));
                done.extend(held.iter().copied().filter(|_| !fails));
                held = worker.poll(&held, if fails { RELEASE } else { ACCEPT }).await;
            }
            assert_eq!(dead_letters(&client, 1).await.ok(), Some(bad.into()));
            assert_eq!(done.len(), 15);
        });
    }
}

#[test]
fn new_jobs_at_the_offsets_of_lost_ones_are_delivered() {
    [false, true].into_iter().for_each(lose_finished_jobs);
}

fn lose_finished_jobs(are_skipped: bool) {
    let cluster = cluster(1);
    cluster.ask(async move |client| {
        client.assign(1, TOPIC, 0, &[3]).await;
        client.shard.sleep(5 * SECOND).await;
        produce(&client, &[b"old", b"old"]).await;
        if are_skipped {
            let node = client.coordinator(1, GROUP).await as i32;
            let offsets = [(TOPIC.to_owned(), [(0, 2)].into())].into();
            let session = client.session().await;
            return admin::share_groups::reset(&session, node, GROUP, &offsets)
                .await
                .map(drop)
                .unwrap();
        }
        let mut worker = Worker::join(&client).await;
        let held = worker.take().await;
        worker.poll(&held, ACCEPT).await;
    });
    cluster.crash(3, CrashKind::Kill);
    cluster.ask(async |client| {
        client.shard.sleep(10 * SECOND).await;
        assert!(client.recover(1).await.1);
        client.shard.sleep(5 * SECOND).await;
        produce(&client, &[b"new", b"new", b"new"]).await;
        assert_eq!(Worker::join(&client).await.take().await, [(0, 0), (0, 1), (0, 2)]);
    });
}

#[test]
fn a_dead_letter_has_its_job_or_says_why_not() {
    cluster(1).ask(async |client| {
        let key = "errors.deadletterqueue.copy.record.enable";
        assert_eq!(client.alter(1, (32, GROUP), key, "true").await, 0);
        client.set(1, LETTERS, "max.message.bytes", "2000").await;
        let noise = Vec::from_iter((0..3000).map(|_| client.shard.random() as u8));
        produce(&client, &[b"released", b"deleted", &[0; 50_000], &noise]).await;
        let mut worker = Worker::join(&client).await;
        let held = worker.take().await;
        assert_eq!(client.trim(TOPIC, 2).await, 0);
        worker.poll(&held[1..], REJECT).await;
        worker.poll(&held[..1], RELEASE).await;
        client.shard.sleep(3 * SECOND).await;

        let leader = client.leaders(1, LETTERS).await[0];
        let mut response = client.call(leader, &fetch_request(LETTERS, 0, 0), 10).await;
        let mut letters = Vec::new();
        for batch in Batches::new(response.responses[0].partitions[0].records.take().unwrap()) {
            let records = DecompressedRecords::new(&batch.unwrap(), 1 << 20).unwrap();
            letters.extend(
                records
                    .iter()
                    .flatten()
                    .map(|it| (it.key.is_some(), it.value.map(<[u8]>::len), it.headers().count())),
            );
        }
        assert_eq!(letters, [(false, None, 7), (true, Some(50_000), 6), (true, None, 7)]);
        let metrics = client.request(client.leaders(1, TOPIC).await[0], "GET", "/metrics").await;
        for (name, count) in [("letters_shortened_total{", " 2"), ("event=\"deleted\"", " 1")] {
            assert!(metrics.lines().any(|it| it.contains(name) && it.ends_with(count)), "{name}");
        }
    });
}
