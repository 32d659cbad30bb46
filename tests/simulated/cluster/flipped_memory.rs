//! Bits flip in a leader's memory. No replica may store the result.

use std::time::Duration;

use net::batch::Batch;
use rt::sim::CrashKind;

use crate::cluster::client::fetch_request;
use crate::cluster::ground::{Cluster, LIMIT};

const SECOND: Duration = Duration::from_secs(1);
const TOPIC: &str = "spread";
const FOUND: &str = "chronik_memory_corruptions_total";
const REFUSED: &str = "chronik_raft_refused_batches_total";
const REREPLICATED: &str = "chronik_replicas_refilled_total";
/// In a batch: its offset, its leader epoch, and its value.
const PLACES: [usize; 3] = [7, 15, 100];

/// Node 1 leads a partition with these replicas.
fn cluster(replicas: &'static [i32]) -> Cluster {
    let cluster = Cluster::new(1, 3);
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.voters(1, 3).await;
        assert_eq!(client.create(1, TOPIC, 1, replicas.len() as i16).await, 0);
        client.assign(1, TOPIC, 0, replicas).await;
        client.moved(1, replicas).await;
        while client.leaders(1, TOPIC).await != [1] {
            client.elect(1, 0).await;
            client.shard.sleep(SECOND).await;
        }
        assert_eq!(client.produce(1, TOPIC, 0, &value('a', 200)).await, (0, 0));
    });
    cluster
}

fn value(letter: char, bytes: usize) -> String {
    letter.to_string().repeat(bytes)
}

fn metric(cluster: &Cluster, node: usize, name: &str) -> usize {
    let metrics = cluster.ask(async move |client| client.request(node, "GET", "/metrics").await);
    let lines = metrics.lines().filter(|line| line.starts_with(name));
    lines.map(|line| line.rsplit_once(' ').unwrap().1.parse::<usize>().unwrap()).sum()
}

/// The last letter of each batch that a node has on its disk.
fn stored(cluster: &Cluster, node: usize) -> String {
    cluster.crash(node, CrashKind::Kill);
    cluster.revive(node);
    cluster.sim.run_for(3 * SECOND);
    let request = fetch_request(TOPIC, 0, 0);
    let response = cluster.ask(async move |client| client.call(node, &request, 11).await);
    let mut bytes = response.responses[0].partitions[0].records.clone().unwrap_or_default();
    let letter = |(offset, batch): (i64, Batch)| {
        assert_eq!((batch.check_crc(), batch.header.base_offset), (Ok(()), offset));
        char::from(batch.bytes[batch.bytes.len() - 2])
    };
    (0..).zip(std::iter::from_fn(|| Batch::split_from(&mut bytes).ok())).map(letter).collect()
}

#[test]
fn a_reassignment_copies_the_batches_of_the_disk() {
    // After the wait, the batches are in a segment.
    for (place, wait) in PLACES.into_iter().zip([0, 7, 7]).chain([(100, 0)]) {
        let cluster = cluster(&[1]);
        cluster.client(|client| async move {
            for letter in ['b', 'c', 'd'] {
                assert_eq!(client.produce(1, TOPIC, 0, &value(letter, 3_000)).await.0, 0);
            }
        });
        cluster.sim.run_for(wait * SECOND);
        cluster.edit_memory(1, TOPIC, move |bytes| bytes[place] ^= 1);
        cluster.client(|client| async move {
            client.assign(1, TOPIC, 0, &[2]).await;
            client.moved(1, &[2]).await;
        });
        assert_eq!(stored(&cluster, 2), "abcd");
        let health = cluster.ask(async |client| client.request(1, "GET", "/health").await);
        assert!(metric(&cluster, 1, FOUND) > 0 && health.contains("memory_suspect"), "{health}");
    }
}

/// Node 1 has a batch on its disk that no follower has got when `spoil` runs. Returns the producer's error code.
fn produce_spoiled(cluster: &Cluster, bytes: usize, spoil: impl Fn()) -> i16 {
    [2, 3].into_iter().for_each(|node| cluster.block(1, node));
    let producing =
        cluster.job(async move |client| client.produce(1, TOPIC, 0, &value('b', bytes)).await.0);
    cluster.sim.run_for(SECOND / 10);
    spoil();
    for node in [2, 3] {
        cluster.sim.reset_connections(cluster.node(1), cluster.node(node));
    }
    cluster.sim.heal_all();
    producing.finish(&cluster.sim, LIMIT)
}

#[test]
fn followers_refuse_a_corrupt_batch_and_get_it_from_the_disk() {
    // A long payload is verified with the checksum of its frame.
    for (place, bytes) in PLACES.into_iter().flat_map(|place| [(place, 200), (place, 4_000)]) {
        let cluster = cluster(&[1, 2, 3]);
        let flip = || cluster.edit_memory(1, TOPIC, move |bytes| bytes[place] ^= 1);
        assert_eq!(produce_spoiled(&cluster, bytes, flip), 0);
        assert!(metric(&cluster, 2, REFUSED) + metric(&cluster, 3, REFUSED) > 0);
        assert!(metric(&cluster, 1, FOUND) > 0);
        assert_eq!(metric(&cluster, 1, REREPLICATED), 0);
        assert_eq!([3, 2, 1].map(|node| stored(&cluster, node)), ["ab"; 3]);
    }
}

#[test]
fn a_batch_that_is_corrupt_on_the_disk_too_fails_its_request() {
    let cluster = cluster(&[1, 2, 3]);
    let spoil = || {
        cluster.edit_memory(1, TOPIC, |bytes| bytes[100] ^= 1);
        let (disk, wanted) = (cluster.disk(1), value('b', 200));
        let flipped = disk.files().into_iter().filter(|file| {
            let bytes = disk.salvage_file(file).unwrap_or_default();
            let found = bytes.windows(200).position(|it| it == wanted.as_bytes());
            found.is_some_and(|at| disk.flip_bits(file, at as u64, 1))
        });
        assert_eq!(flipped.count(), 1);
    };
    assert_ne!(produce_spoiled(&cluster, 200, spoil), 0);
    cluster.sim.run_for(20 * SECOND);
    assert_eq!(metric(&cluster, 1, REREPLICATED), 1);
    cluster.client(|client| async move {
        let leader = client.leaders(2, TOPIC).await[0];
        assert_eq!(client.produce(leader, TOPIC, 0, &value('c', 200)).await, (0, 1));
    });
    assert_eq!([3, 2].map(|node| stored(&cluster, node)), ["ac"; 2]);
}
