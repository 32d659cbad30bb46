//! A leader whose disk fails to read its records, beside two intact replicas.

use std::time::Duration;

use rt::sim::{assert_revealed, DiskFaults};
use rt::Mutation;

use crate::cluster::ground::Cluster;
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);
const RECORDS: i32 = 8;
const ENOMEM: i32 = 12;
const EMFILE: i32 = 24;

/// Who is the first to read the bad sectors.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reader {
    Consumer,
    /// A consumer, with `heal.refill_replicas = false`.
    ConsumerWithoutRereplication,
    Follower,
    Scrub,
    /// The scrub, with the records in a kept WAL file.
    ScrubOfKept,
}

/// Node 1 leads a partition whose records are in a segment and in no cache. Node 3 has missed them if
/// the reader is a follower.
fn cluster(seed: u64, reader: Reader) -> Cluster {
    let cluster = Cluster::tuned(
        seed,
        &[Duration::ZERO; 3],
        match reader {
            Reader::Scrub => |options| options.cache_bytes = 0,
            Reader::ScrubOfKept => |options| {
                options.cache_bytes = 0;
                options.settings =
                    options.settings.clone().with("wal.keep.files", "always").unwrap();
            },
            Reader::ConsumerWithoutRereplication => |options| {
                (options.cache_bytes, options.replica_recovery.refill_replicas) = (0, false)
            },
            _ => |options| {
                (options.cache_bytes, options.replica_recovery.scan_bytes_per_second) = (0, 0)
            },
        },
    );
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.voters(1, 3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        client.assign(1, "spread", 0, &[1, 2, 3]).await;
        client.moved(1, &[1, 2, 3]).await;
    });
    elect_first(&cluster);
    if reader == Reader::Follower {
        cluster.stop(3);
    }
    cluster.client(|client| async move {
        for offset in 0..RECORDS {
            assert_eq!(
                client.produce(1, "spread", 0, &".".repeat(3_000)).await,
                (0, offset.into())
            );
        }
    });
    // A stop flushes the records to their segment.
    cluster.stop(1);
    cluster.revive(1);
    cluster.sim.run_for(3 * SECOND);
    elect_first(&cluster);
    cluster
}

fn elect_first(cluster: &Cluster) {
    cluster.client(|client| async move {
        while client.leaders(1, "spread").await != [1] {
            client.elect(1, 0).await;
            client.shard.sleep(SECOND).await;
        }
    });
}

fn rereplications(cluster: &Cluster) -> usize {
    let metrics = cluster.ask(async |client| client.request(1, "GET", "/metrics").await);
    let lines = metrics.lines().filter(|line| line.starts_with("chronik_replicas_refilled_total"));
    lines.map(|line| line.rsplit_once(' ').unwrap().1.parse::<usize>().unwrap()).sum()
}

fn records_at(cluster: &Cluster, node: usize) -> i32 {
    cluster.ask(async move |client| client.fetch(node, "spread", 0, 0, 11).await.records)
}

fn bad_sectors(seed: u64, reader: Reader, mutation: Option<Mutation>) -> Result<(), String> {
    let cluster = cluster(seed, reader);
    mutation.into_iter().for_each(|mutation| cluster.sim.mutate(mutation));
    let disk = cluster.disk(1);
    let segments = disk.files().into_iter().filter(|file| {
        file.starts_with("/data/topics") && file.extension().is_some_and(|it| it == "log")
    });
    assert_eq!(segments.filter(|file| disk.spoil_file(file)).count(), 1);
    match reader {
        Reader::Consumer | Reader::ConsumerWithoutRereplication => {
            assert_eq!(records_at(&cluster, 1), 0);
            cluster.sim.run_for(3 * SECOND);
            let leader = cluster.ask(async |client| client.leaders(2, "spread").await[0]);
            if records_at(&cluster, leader) != RECORDS {
                return Err(format!("STUCK: node {leader} leads, and serves no records"));
            }
        }
        Reader::Follower => cluster.revive(3),
        Reader::Scrub | Reader::ScrubOfKept => cluster.sim.run_for(60 * SECOND),
    }
    cluster.sim.run_for(20 * SECOND);
    match (rereplications(&cluster), [1, 2, 3].map(|node| records_at(&cluster, node))) {
        (0, [0, RECORDS, RECORDS]) if reader == Reader::ConsumerWithoutRereplication => Ok(()),
        (1, [RECORDS, RECORDS, RECORDS]) if reader != Reader::ConsumerWithoutRereplication => {
            Ok(())
        }
        (rereplications, records) => {
            Err(format!("STUCK: {reader:?}: {rereplications} refills, records {records:?}"))
        }
    }
}

#[test]
fn a_replica_with_bad_sectors_is_replaced_whoever_reads_them() {
    for reader in [Reader::Consumer, Reader::Follower, Reader::Scrub] {
        for_seeds(2, |seed| bad_sectors(seed, reader, None).unwrap());
    }
}

#[test]
fn an_intact_replica_leads_even_if_the_corrupt_one_is_not_replaced() {
    bad_sectors(1, Reader::ConsumerWithoutRereplication, None).unwrap();
}

#[test]
fn mutation_read_error_is_not_corruption() {
    let mutation = Mutation::ReadErrorIsNotCorruption;
    assert_revealed(mutation, 8, &["STUCK"], |seed| {
        bad_sectors(seed, [Reader::Consumer, Reader::Follower][seed as usize % 2], Some(mutation))
    });
}

#[test]
fn a_shortage_of_memory_or_files_is_not_corruption() {
    let cluster = cluster(1, Reader::Consumer);
    for code in [ENOMEM, EMFILE] {
        // The first batch is in the segment, and the last one only in the write-ahead log.
        for offset in [0, RECORDS - 1] {
            let done = cluster.begin_client(move |client| async move {
                client.fetch(1, "spread", 0, offset.into(), 11).await;
            });
            let (until, mut failures) = (cluster.sim.now() + SECOND / 2, 0);
            cluster.sim.run_until(
                |sim| {
                    let disk = cluster.disk(1);
                    failures += usize::from(disk.faults().fail_next_read.is_none());
                    disk.set_faults(DiskFaults { fail_next_read: Some(code), ..disk.faults() });
                    sim.now() >= until
                },
                SECOND,
            );
            cluster.disk(1).set_faults(DiskFaults::default());
            cluster.sim.run_for(SECOND);
            assert!(done.get() && failures > 2, "{failures} failures at offset {offset}");
        }
    }
    cluster.sim.run_for(10 * SECOND);
    assert_eq!((rereplications(&cluster), records_at(&cluster, 1)), (0, RECORDS));
}

#[test]
fn a_lost_kept_file_is_re_replicated_and_a_lost_table_rebuilt() {
    for_seeds(4, |seed| {
        let cluster = cluster(seed, Reader::ScrubOfKept);
        let suffix = [".kept", "/table"][seed as usize % 2];
        let mut files = cluster.disk(1).files().into_iter();
        let file = files.find(|it| it.to_string_lossy().ends_with(suffix)).expect("a hole");
        assert!(cluster.disk(1).remove_file(file));
        cluster.sim.run_for(60 * SECOND);
        assert_eq!(
            (rereplications(&cluster), records_at(&cluster, 1)),
            (usize::from(suffix == ".kept"), RECORDS)
        );
    });
}
