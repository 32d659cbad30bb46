//! What is sent, stored and read for a record grows neither with its batch nor with the records that wait.

use net::builder::BatchBuilder;
use net::compress::Codec;
use requests::share::{ACCEPT, RELEASE};

use super::jobs::{Worker, SECOND, TOPIC};
use super::waits::{produce, queue, restart_leader};
use super::{set, Place};
use crate::cluster::client::ClusterClient;

const ORDERED: (&str, &str) = ("share.key.ordering.enable", "true");
const FAILING: &[(&str, &str)] = &[ORDERED, ("share.retry.backoff.ms", "3600000")];
const VALUE_BYTES: usize = 256;

/// One batch whose values do not compress.
async fn produce_noise(client: &ClusterClient, codec: Codec, keys: impl Iterator<Item = u32>) {
    let mut batch = BatchBuilder::new().codec(codec);
    for key in keys {
        let words = (0..VALUE_BYTES / 8).flat_map(|_| client.shard.random().to_le_bytes());
        batch.push(1, Some(&key.to_be_bytes()), Some(&Vec::from_iter(words)), &[]);
    }
    assert_eq!(client.produce_batch(3, TOPIC, 0, batch).await.0, 0);
}

/// The sum of these metrics on the partition's leader.
async fn total(client: &ClusterClient, names: &[&str]) -> f64 {
    let page = client.request(3, "GET", "/metrics").await;
    let series = page.lines().filter(|line| names.iter().any(|it| line.starts_with(it)));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

async fn read_bytes(client: &ClusterClient) -> f64 {
    total(client, &["chronik_read_cache_bytes_total", "chronik_read_disk_bytes_total"]).await
}

/// The simulated WAL is so small that it relocates the topic's records again and again.
async fn written_bytes(client: &ClusterClient) -> f64 {
    let relocated = total(client, &["chronik_wal_relocated_bytes_total"]).await;
    total(client, &["chronik_wal_body_bytes_total"]).await - relocated
}

/// Releases offset 0, and accepts this many other records.
async fn pass_the_first(worker: &mut Worker, mut count: usize) {
    let first = worker.take().await;
    let mut held = worker.poll(&first[1..], ACCEPT).await;
    count -= first.len() - 1;
    held.extend(worker.poll(&first[..1], RELEASE).await);
    while count > 0 {
        count -= held.len();
        held = worker.poll(&held, ACCEPT).await;
    }
}

#[test]
fn a_turn_sends_and_reads_one_record() {
    for codec in [Codec::None, Codec::Zstd] {
        queue(&[ORDERED]).ask(async move |client| {
            produce_noise(&client, codec, (0..600).map(|it| it / 20)).await;
            let (mut worker, before) = (Worker::join(&client).await, read_bytes(&client).await);
            let (mut held, mut done) = (Vec::<Place>::new(), 0);
            while done < 600 {
                held = worker.poll(&held, ACCEPT).await;
                done += held.len();
            }
            let (sent, read) = (worker.received_bytes as f64, read_bytes(&client).await - before);
            let values = (600 * VALUE_BYTES) as f64;
            assert!(sent < 1.1 * values && (values..3.0 * values).contains(&read), "{sent} {read}");
            let name = format!("chronik_topic_bytes_out_total{{topic=\"{TOPIC}\"");
            assert_eq!(total(&client, &[&name]).await, sent);
        });
    }
}

#[test]
fn an_acknowledgement_stores_as_much_behind_any_backlog() {
    let [few, many] = [400, 3000].map(|waiting: u32| {
        queue(FAILING).ask(async move |client| {
            produce(&client, (0..2 * waiting).map(|it| it % 2 * it)).await;
            let mut worker = Worker::join(&client).await;
            pass_the_first(&mut worker, waiting as usize).await;
            set(&client, "share.retry.backoff.ms", 0).await;
            let mut held = worker.take().await;
            let before = written_bytes(&client).await;
            // These are enough to share the cost of a full state.
            for _ in 0..390 {
                held = worker.poll(&held, ACCEPT).await;
                assert_eq!(held.len(), 1);
            }
            written_bytes(&client).await - before
        })
    });
    assert!(few > 0.0 && many < 1.5 * few, "{few} and {many} bytes");
}

#[test]
fn a_new_leader_reads_no_record_that_waits() {
    let cluster = queue(FAILING);
    cluster.ask(async |client| {
        for batch in 0..8 {
            produce_noise(&client, Codec::None, (0..300).map(|it| it.min(1) * (300 * batch + it)))
                .await;
        }
        pass_the_first(&mut Worker::join(&client).await, 8 * 299).await;
        client.shard.sleep(SECOND).await;
    });
    restart_leader(&cluster);
    cluster.ask(async |client| {
        produce(&client, [0, 1]).await;
        let (mut worker, before) = (Worker::join(&client).await, read_bytes(&client).await);
        assert_eq!(worker.take().await, [(0, 2401)]);
        let read = read_bytes(&client).await - before;
        assert!(read < (300 * VALUE_BYTES) as f64, "{read}");
    });
}
