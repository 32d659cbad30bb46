//! What one leader has taken, and what becomes of it under the next one. Each scenario fails if the broker has a
//! certain deliberate fault; `tests/simulate.sh --mutations` proves that.

use std::cell::Cell;
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::{assert_revealed, CrashKind, Disk, DiskFaults, Simulation};
use rt::Mutation;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{Cluster, LIMIT};
use crate::seeds::for_seeds;

const PAUSE: Duration = Duration::from_millis(10);
/// Seeds of a plain run, and those among which five must reveal a fault.
const SEEDS: u64 = 2;
const SEEDS_BROKEN: u64 = 400;
/// So long a value is staged: it goes to the segment at once, and the log points to it.
const LONG: usize = 12_000;
/// The response to a fetch from a replica that cannot be opened.
const KAFKA_STORAGE_ERROR: i16 = 56;

/// Runs a seed, with a deliberate fault or without.
type Scenario = fn(u64, Option<Mutation>);

/// Three brokers and an empty topic of one partition with three replicas. Node 1 leads it.
fn formed_cluster(seed: u64, mutation: Option<Mutation>) -> Cluster {
    let cluster = Cluster::new(seed, 3);
    if let Some(mutation) = mutation {
        cluster.sim.mutate(mutation);
    }
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        assert_eq!(client.leaders(1, "spread").await, [1]);
        client.in_sync(1, "spread", &[1, 2, 3]).await;
    });
    cluster
}

/// Sends a batch of an idempotent producer to a node; gives the error code.
pub async fn send(client: &ClusterClient, node: usize, sequence: i32) -> i16 {
    let value = format!("of the producer: {sequence}");
    let batch = BatchBuilder::new().producer(1 << 40, 0, sequence);
    client.produce_batch(node, "spread", 0, batch.record(0, None, Some(value.as_bytes()))).await.0
}

/// A leader that is isolated takes a batch that nobody else gets. Its successor has the batch replaced by others. When
/// the first node leads again, the producer sends that batch once more: it is new, although the node has seen it.
fn retried_at_an_old_leader(seed: u64, mutation: Option<Mutation>) {
    let cluster = formed_cluster(seed, mutation);
    cluster.client(|client| async move { assert_eq!(send(&client, 1, 0).await, 0) });
    cluster.isolate(1);
    cluster.client(|client| async move {
        assert_ne!(send(&client, 1, 1).await, 0, "no majority can have it");
        client.leaders_but(2, "spread", 1).await;
        let next = client.leaders(2, "spread").await[0];
        for _ in 0..3 {
            assert_eq!(client.produce(next, "spread", 0, "somebody else's").await.0, 0);
        }
    });
    cluster.sim.heal_all();
    cluster.client(|client| async move {
        while client.leaders(2, "spread").await != [1] {
            client.shard.sleep(PAUSE).await;
        }
        while send(&client, 1, 1).await != 0 {
            client.shard.sleep(PAUSE).await;
        }
        let found = client.fetch(1, "spread", 0, 0, 11).await.records;
        assert_eq!(found, 5, "LOST: two batches of the producer and three others are acknowledged");
    });
}

/// A leader dies when its client knows that a record is committed, and no other node does. Its successor has that
/// record and must count it before it takes another one.
fn written_after_a_death(seed: u64, mutation: Option<Mutation>) {
    let cluster = formed_cluster(seed, mutation);
    let slow_by_ns = Duration::from_millis(50).as_nanos() as u64;
    for node in [2, 3] {
        cluster.disk(node).set_faults(DiskFaults { slow_by_ns, ..DiskFaults::default() });
    }
    let is_acknowledged = cluster.begin_client(|client| async move {
        assert_eq!(client.produce(1, "spread", 0, "the first record").await, (0, 0));
    });
    // The others have got the record and are writing it. They can still say that they have it.
    cluster.sim.run_for(Duration::from_millis(20));
    assert!(!is_acknowledged.get(), "a majority has the record already");
    [2, 3].into_iter().for_each(|node| cluster.block(1, node));
    assert!(cluster.sim.run_until(|_| is_acknowledged.get(), LIMIT), "nobody has the record");
    cluster.crash(1, CrashKind::Kill);
    cluster.sim.heal_all();
    cluster.client(|client| async move {
        for node in [2, 3].into_iter().cycle() {
            let (code, offset) = client.produce(node, "spread", 0, "the second record").await;
            if code == 0 {
                assert_eq!(offset, 1, "LOST: another record has the offset of the first one");
                return;
            }
            client.shard.sleep(PAUSE).await;
        }
    });
}

/// Writes a long record at a node; says whether it is acknowledged.
async fn write_long(client: &ClusterClient, node: usize, word: &str) -> bool {
    client.produce(node, "spread", 0, &word.repeat(LONG / word.len())).await.0 == 0
}

/// A leader that is isolated has a long batch in its segment that nobody else gets. Its successor's batch belongs in the
/// same place, and the power fails as soon as it is there. The log must not point to that place any more.
fn power_lost_when_a_place_changes(seed: u64, mutation: Option<Mutation>) {
    let cluster = formed_cluster(seed, mutation);
    cluster.client(|client| async move {
        // The first long batch finds no space in the segment.
        assert!(write_long(&client, 1, "first ").await);
        client.in_sync(1, "spread", &[1, 2, 3]).await;
    });
    cluster.isolate(1);
    cluster.client(|client| async move {
        assert!(!write_long(&client, 1, "old ").await, "no majority can have it");
        client.leaders_but(2, "spread", 1).await;
        let next = client.leaders(2, "spread").await[0];
        assert!(write_long(&client, next, "new ").await);
    });
    // So the batch is in its place long before the log has stored anything.
    let slow_by_ns = Duration::from_millis(20).as_nanos() as u64;
    cluster.disk(1).set_faults(DiskFaults { slow_by_ns, ..DiskFaults::default() });
    cluster.sim.heal_all();
    let seen = Cell::new(0);
    let is_replaced = |_: &Simulation| {
        let disk = cluster.disk(1);
        let is_same = seen.replace(disk.operations()) == disk.operations();
        !is_same && has_in_segment(&disk, "new new ")
    };
    // If it is not there by then, it waits in the log until it is written with others.
    cluster.sim.run_until(is_replaced, Duration::from_secs(2));
    cluster.crash(1, CrashKind::PowerCut);
    cluster.disk(1).set_faults(DiskFaults::default());
    cluster.revive(1);
    cluster.client(|client| async move {
        loop {
            let found = client.fetch(1, "spread", 0, 0, 11).await;
            assert_ne!(found.code, KAFKA_STORAGE_ERROR, "LOST: node 1 cannot read its log");
            if found.records == 2 {
                return;
            }
            client.shard.sleep(PAUSE).await;
        }
    });
}

/// Whether the first batches of a segment contain a text.
fn has_in_segment(disk: &Disk<'_>, text: &str) -> bool {
    let segments = disk.files().into_iter().filter(|path| path.extension() == Some("log".as_ref()));
    let mut contents = segments.filter_map(|path| disk.read_file(path));
    contents.any(|content| {
        let first = &content[..content.len().min(4 * LONG)];
        String::from_utf8_lossy(first).contains(text)
    })
}

/// With each deliberate fault its scenario must fail, and with this sign.
const FAULTS: [(Mutation, Scenario, &str); 3] = [
    (Mutation::SkipTruncation, retried_at_an_old_leader, "LOST"),
    // Every replica finds two records at one offset, and ends.
    (Mutation::ServeBeforeCommit, written_after_a_death, "offsets are dense"),
    (Mutation::ReusePlaceEarly, power_lost_when_a_place_changes, "LOST"),
];

#[test]
fn a_batch_that_was_replaced_is_taken_again() {
    for_seeds(SEEDS, |seed| retried_at_an_old_leader(seed, None));
}

#[test]
fn a_new_leader_counts_all_records() {
    for_seeds(SEEDS, |seed| written_after_a_death(seed, None));
}

#[test]
fn a_place_in_a_segment_changes_only_when_nothing_points_to_it() {
    for_seeds(SEEDS, |seed| power_lost_when_a_place_changes(seed, None));
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_of_a_succession() {
    for (mutation, scenario, sign) in FAULTS {
        assert_revealed(mutation, SEEDS_BROKEN, &[sign], |seed| {
            scenario(seed, Some(mutation));
            Ok(())
        });
    }
}
