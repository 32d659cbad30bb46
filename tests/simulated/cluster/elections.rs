//! What clients see while leaders come and go.

use std::ops::Range;
use std::time::Duration;

use net::batch::Batches;
use net::builder::BatchBuilder;
use net::records::DecompressedRecords;
use rt::sim::{CrashKind, DiskFaults, Simulation};

use crate::cluster::client::{fetch_request, produce_request, ClusterClient};
use crate::cluster::ground::{Cluster, LIMIT};
use crate::cluster::{write, NOT_LEADER};
use crate::seeds::for_seeds;

const OFFSET_OUT_OF_RANGE: i16 = 1;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const NOT_ENOUGH_REPLICAS_AFTER_APPEND: i16 = 20;
const PAUSE: Duration = Duration::from_micros(300);
/// Whose acknowledgement a producer waits for.
const ALL: i16 = -1;
const LEADER: i16 = 1;

/// A cluster of three nodes with a topic of three partitions, each with three replicas and some records.
pub fn with_records(seed: u64, records: i64) -> Cluster {
    let cluster = Cluster::new(seed, 3);
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 3, 3).await, 0);
        assert_eq!(client.leaders(1, "spread").await, [1, 2, 3]);
        write(&client, 1, 0..records).await;
        client.in_sync(1, "spread", &[1, 2, 3]).await;
    });
    // Until then followers do not know that the last records are committed. With odd seeds, the groups quiesce.
    let pause_ms = if seed.is_multiple_of(2) { 500 } else { 3000 };
    cluster.sim.run_for(Duration::from_millis(pause_ms));
    cluster
}

/// The others see at once that a process has ended, and need not wait for an election timeout, which is
/// at least a second.
#[test]
fn a_killed_leader_is_replaced_at_once() {
    for_seeds(3, |seed| {
        let cluster = with_records(seed, 1);
        let dead = 1 + seed as usize % 3;
        cluster.crash(dead, CrashKind::Kill);
        cluster.client(move |client| async move {
            let since = client.shard.now();
            client.leaders_but(dead % 3 + 1, "spread", dead).await;
            let took = client.shard.now() - since;
            assert!(took < Duration::from_millis(700), "partitions had no leader for {took:?}");
            write(&client, dead % 3 + 1, 1..2).await;
        });
        cluster.restart(dead);
        // When it has caught up, it leads its partition again.
        cluster.client(move |client| async move {
            client.settled(dead % 3 + 1).await;
            write(&client, dead % 3 + 1, 2..3).await;
        });
    });
}

/// With `min.insync.replicas` equal to the number of replicas, a majority is not enough.
#[test]
fn a_batch_is_acknowledged_when_all_replicas_have_it_if_the_topic_asks_for_that() {
    let cluster = with_records(4, 1);
    cluster.client(|client| async move {
        client.set(1, "spread", "min.insync.replicas", "3").await;
        write(&client, 1, 1..2).await;
    });
    // The replicas on node 3 are held to be in sync for some seconds more.
    cluster.isolate(3);
    cluster.client(|client| async move {
        let leaders = client.leaders(1, "spread").await;
        let partition =
            leaders.iter().position(|leader| *leader != 3).expect("it does not lead all");
        let leader = leaders[partition];
        let sent_at = client.shard.now();
        let refused = client.produce(leader, "spread", partition, "on two nodes").await;
        assert_eq!(refused.0, NOT_ENOUGH_REPLICAS_AFTER_APPEND);
        // The response comes when the ISR shrinks, before the request's timeout of ten seconds.
        assert!(client.shard.now() < sent_at + Duration::from_secs(9));
    });
}

/// A producer that has asked the wrong node learns the right one from the response.
#[test]
fn a_node_that_does_not_lead_names_the_leader() {
    let cluster = with_records(6, 1);
    cluster.client(|client| async move {
        let response = client.write(1, "spread", 1, "for node 2").await;
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, NOT_LEADER);
        assert_eq!(partition.current_leader.leader_id.0, 2);
        let endpoint = &response.node_endpoints[0];
        assert_eq!((endpoint.node_id.0, endpoint.host.as_str()), (2, "broker2"));
    });
}

/// Any replica serves consumers that know what a follower is, but not beyond what it has.
#[test]
fn followers_serve_consumers() {
    let cluster = with_records(3, 4);
    cluster.client(|client| async move {
        for node in 1..=3 {
            for partition in 0..3 {
                while client.fetch(node, "spread", partition, 0, 11).await.records < 4 {
                    client.shard.sleep(PAUSE).await;
                }
                let leads = client.leaders(1, "spread").await[partition] == node;
                let beyond = client.fetch(node, "spread", partition, 5, 11).await.code;
                assert_eq!(beyond, if leads { OFFSET_OUT_OF_RANGE } else { NOT_LEADER });
                let nearer = client.nearer(node, "spread", partition, "rack3").await;
                assert_eq!(nearer, if leads && node != 3 { 3 } else { -1 });
                let old = client.fetch(node, "spread", partition, 0, 10).await.code;
                assert_eq!(old, if leads { 0 } else { NOT_LEADER });
            }
        }
    });
}

/// A follower that is isolated gives what it has. Then it sends consumers away, instead of saying that there is no
/// more.
#[test]
fn a_follower_that_is_isolated_does_not_end_the_log() {
    let cluster = with_records(7, 4);
    cluster.isolate(3);
    cluster.client(|client| async move {
        client.leaders_but(1, "spread", 3).await;
        write(&client, 1, 4..7).await;
        for partition in 0..3 {
            let found = client.fetch(3, "spread", partition, 0, 11).await;
            assert_eq!((found.code, found.records), (0, 4));
            for offset in [4, 5, 7] {
                let found = client.fetch(3, "spread", partition, offset, 11).await;
                assert_eq!((found.code, found.records), (NOT_LEADER, 0), "offset {offset}");
            }
        }
    });
    cluster.sim.heal_all();
    cluster.client(|client| async move {
        for partition in 0..3 {
            let mut position = 4;
            while position < 7 {
                let found = client.fetch(3, "spread", partition, position, 11).await;
                assert!(matches!(found.code, 0 | NOT_LEADER), "error {}", found.code);
                position += i64::from(found.records);
            }
        }
    });
}

/// A leader that is isolated takes records that nobody else gets, and its successor puts others at their offsets.
/// Consumers that read from it before, during and after the truncation get only the committed ones.
#[test]
fn a_follower_that_is_truncated_serves_only_committed_records() {
    for_seeds(2, |seed| {
        let cluster = with_records(seed, 4);
        cluster.isolate(1);
        cluster.client(|client| async move {
            let mut batch = BatchBuilder::new();
            (0..5).for_each(|_| batch.push(0, None, Some(b"replaced"), &[]));
            assert_ne!(client.produce_batch(1, "spread", 0, batch).await.0, 0);
            client.leaders_but(2, "spread", 1).await;
            write(&client, 2, 4..7).await;
            for offset in 4..=9 {
                assert_eq!(client.fetch(1, "spread", 0, offset, 11).await.code, NOT_LEADER);
            }
        });
        let disk = cluster.disk(1);
        let mut files = disk.files().into_iter().filter_map(|path| disk.read_file(path));
        let has_them = files.any(|file| file.windows(8).any(|text| text == b"replaced"));
        assert!(has_them, "there is nothing to truncate");
        // So the consumers ask several times between the steps of the truncation.
        disk.set_faults(DiskFaults { slow_by_ns: 20_000_000, ..DiskFaults::default() });
        let consumers = [0, 4, 6].map(|first| {
            cluster
                .begin_client(move |client| async move { client.read_from_node_1(first..7).await })
        });
        cluster.sim.heal_all();
        let have_read = |_: &Simulation| consumers.iter().all(|done| done.get());
        assert!(cluster.sim.run_until(have_read, LIMIT), "node 1 does not serve the new records");
    });
}

/// The last of three nodes cannot append anything. It says why, and its records can be read.
#[test]
fn a_node_that_is_left_alone_refuses_writes_and_serves_reads() {
    for_seeds(3, |seed| {
        let cluster = with_records(seed, 4);
        let left = 1 + seed as usize % 3;
        if seed == 1 {
            // A node that was silent before its process ended.
            cluster.sim.pause(cluster.node(1 + left % 3));
            cluster.sim.run_for(Duration::from_secs(3));
        }
        for dead in (1..=3).filter(|node| *node != left) {
            cluster.crash(dead, CrashKind::Kill);
            cluster.sim.resume(cluster.node(dead));
        }
        cluster.sim.run_for(Duration::from_secs(5));
        cluster.client(move |client| async move {
            let partitions = client.partition_leaders(left, "spread").await;
            let led = partitions.iter().position(|leader| *leader == left as i32);
            let led = led.expect("clients are sent to the last leader");
            let refused = client.produce(left, "spread", led, "nobody's").await;
            assert_eq!(refused.0, NOT_ENOUGH_REPLICAS);
            for partition in 0..3 {
                assert_eq!(client.fetch(left, "spread", partition, 0, 11).await.records, 4);
            }
        });
        for dead in (1..=3).filter(|node| *node != left) {
            cluster.restart(dead);
        }
        cluster.await_start_of(1 + left as i32 % 3, 2);
        cluster.client(move |client| async move {
            client.settled(left).await;
            write(&client, left, 4..5).await;
        });
    });
}

/// A leader that is isolated gives way: the others have elected a new one, and clients must look for it.
#[test]
fn a_leader_that_is_isolated_gives_way() {
    let cluster = with_records(5, 2);
    let isolated = 2;
    cluster.isolate(isolated);
    cluster.sim.run_for(Duration::from_secs(5));
    cluster.client(move |client| async move {
        let leaders = client.partition_leaders(isolated, "spread").await;
        assert!(!leaders.contains(&(isolated as i32)), "{leaders:?}");
        // It reaches nobody, but clients that happen to ask it must find the way to the others.
        assert_eq!(client.metadata(isolated).await.brokers.len(), 3);
        write(&client, isolated, 2..3).await;
    });
    cluster.sim.heal_all();
    cluster.client(move |client| async move {
        client.in_sync(isolated, "spread", &[1, 2, 3]).await;
        while client.fetch(isolated, "spread", 0, 0, 11).await.records < 3 {
            client.shard.sleep(PAUSE).await;
        }
    });
}

/// A leader that is isolated has been replaced without knowing it. It must not respond with offsets that are
/// older than those that the new coordinator has acknowledged: a consumer would read records again.
#[test]
fn committed_offsets_never_go_back() {
    for_seeds(3, |seed| {
        let cluster = with_records(seed, 1);
        let old = cluster.ask(async |client| {
            let coordinator = client.coordinator(1, "readers").await;
            while client.commit(coordinator, "readers", 300).await != 0 {
                client.shard.sleep(PAUSE).await;
            }
            coordinator
        });
        cluster.isolate(old);
        cluster.client(move |client| async move {
            let mut is_moved = false;
            let until = client.shard.now() + Duration::from_secs(6);
            while client.shard.now() < until {
                for other in (1..=3).filter(|node| *node != old) {
                    is_moved = is_moved || client.commit(other, "readers", 500).await == 0;
                }
                let committed = client.committed(old, "readers").await;
                assert!(!is_moved || committed != Some(300), "the offset goes back");
                client.shard.sleep(Duration::from_millis(20)).await;
            }
            assert!(is_moved, "there is no other coordinator");
        });
    });
}

/// The other nodes take over from one whose disk does not respond, although it responds to them; and from one whose
/// process is paused.
#[test]
fn a_node_that_hangs_is_replaced_soon() {
    for seed in [1, 2] {
        let cluster = with_records(seed, 1);
        let hung = 1 + seed as usize % 3;
        let is_paused = seed == 2;
        match is_paused {
            true => cluster.sim.pause(cluster.node(hung)),
            false => cluster.disk(hung).set_faults(DiskFaults {
                slow_by_ns: Duration::from_secs(8).as_nanos() as u64,
                ..DiskFaults::default()
            }),
        }
        cluster.client(move |client| async move {
            let since = client.shard.now();
            let asked = hung % 3 + 1;
            // Otherwise nothing is written, and nobody can know.
            let writing = (!is_paused).then(|| {
                let writer = client.clone();
                let write = async move {
                    writer.produce(hung, "spread", hung - 1, "durable elsewhere").await
                };
                client.shard.spawn(write)
            });
            client.leaders_but(asked, "spread", hung).await;
            let took = client.shard.now() - since;
            assert!(took < Duration::from_secs(2), "no other leader for {took:?}");
            if let Some(writing) = writing {
                assert_eq!(writing.await, (0, 1), "both followers have it");
                let leader = client.leaders(asked, "spread").await[hung - 1];
                assert_eq!(client.end(leader, "spread", hung - 1).await, (0, 2));
            }
        });
        cluster.sim.resume(cluster.node(hung));
        cluster.disk(hung).set_faults(DiskFaults::default());
        cluster.client(move |client| async move { client.settled(hung).await });
    }
}

/// A node whose disk is full leads nothing, and does not hold the others up. Its records can be read, and what
/// fills the disk can be deleted. When it has space again, it catches up and leads again.
#[test]
fn a_full_disk_stops_one_node_only() {
    for_seeds(1, |seed| {
        let cluster = with_records(seed, 1);
        let full = 1 + seed as usize % 3;
        let has = cluster.disk(full).space();
        let used = has.total_bytes - has.available_bytes;
        cluster.disk(full).set_capacity(used + (400 << 10));
        cluster.client(move |client| async move {
            let asked = full % 3 + 1;
            client.leaders_but(asked, "spread", full).await;
            // More than the log of a node takes.
            let value = "x".repeat(40_000);
            for partition in (0..3).cycle().take(150) {
                let mut code = NOT_LEADER;
                while code != 0 {
                    let leader = client.leaders(asked, "spread").await[partition];
                    code = client.produce(leader, "spread", partition, &value).await.0;
                }
            }
            assert!(!client.leaders(asked, "spread").await.contains(&full));
            for (partition, leader) in client.leaders(asked, "spread").await.into_iter().enumerate()
            {
                for node in [leader, full] {
                    let read = client.fetch(node, "spread", partition, 0, 11).await;
                    assert_eq!((read.code, read.records > 0), (0, true), "node {node}");
                }
            }
            // Its log still has space for what is no data.
            assert_eq!(client.create(full, "more", 1, 3).await, 0);
            client.delete(full, "more").await;
            let leader = client.leaders(asked, "spread").await[0];
            client.delete_records(leader, "spread", 0).await;
        });
        cluster.disk(full).set_capacity(1 << 30);
        cluster.client(move |client| async move {
            client.settled(full).await;
            for partition in 0..3 {
                let (_, end) = client.end(partition + 1, "spread", partition).await;
                while client.fetch(full, "spread", partition, end, 11).await.code != 0 {
                    client.shard.sleep(PAUSE).await;
                }
            }
        });
    });
}

/// Two of three nodes have full disks. If their leaders took more, retention could not free them: its entries
/// would wait for ever behind records that only one node has.
#[test]
fn retention_frees_the_disks_of_a_majority() {
    let cluster = Cluster::tuned(3, &[Duration::ZERO; 3], |options| {
        let check = ("log.retention.check.interval.ms", "1000");
        options.settings =
            options.settings.clone().with(check.0, check.1).expect("a known setting");
    });
    cluster.await_starts(1);
    let value = "x".repeat(40_000);
    cluster.client(move |client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        client.set(1, "spread", "segment.bytes", "1048576").await;
        assert_eq!(client.leaders(1, "spread").await, [1]);
        for offset in 0..100 {
            assert_eq!(client.produce_now(1, &value, ALL).await, (0, offset));
        }
        client.in_sync(1, "spread", &[1, 2, 3]).await;
    });
    // All of it is in segments.
    cluster.sim.run_for(Duration::from_secs(12));
    for full in 2..=3 {
        let space = cluster.disk(full).space();
        cluster.disk(full).set_capacity(space.total_bytes - space.available_bytes + (300 << 10));
    }
    cluster.sim.run_for(Duration::from_secs(2));
    let value = "x".repeat(40_000);
    cluster.client(move |client| async move {
        let until = client.shard.now() + Duration::from_secs(10);
        while client.shard.now() < until {
            client.produce_now(1, &value, LEADER).await;
            client.shard.sleep(Duration::from_millis(20)).await;
        }
        client.set(1, "spread", "retention.bytes", "1500000").await;
        let until = client.shard.now() + Duration::from_secs(40);
        while client.produce_now(1, &value, ALL).await.0 != 0 {
            assert!(client.shard.now() < until, "the disks stay full");
            client.shard.sleep(Duration::from_secs(1)).await;
        }
    });
}

impl ClusterClient {
    /// Reads partition 0 from node 1. It must show what [`write`] has written, and deny no offset.
    async fn read_from_node_1(&self, mut offsets: Range<i64>) {
        while !offsets.is_empty() {
            let response = self.call(1, &fetch_request("spread", 0, offsets.start), 11).await;
            let found = &response.responses[0].partitions[0];
            assert!(matches!(found.error_code, 0 | NOT_LEADER), "error {}", found.error_code);
            assert!(found.high_watermark <= offsets.end, "the end is {}", found.high_watermark);
            for batch in Batches::new(found.records.clone().unwrap_or_default()) {
                let batch = batch.expect("a whole batch");
                for record in &DecompressedRecords::new(&batch, 1 << 20).expect("its records") {
                    let (record, due) = (record.expect("a record"), offsets.next());
                    assert_eq!(Some(record.offset), due);
                    assert_eq!(record.value, Some(format!("0 {}", record.offset).as_bytes()));
                }
            }
            self.shard.sleep(Duration::from_millis(3)).await;
        }
    }

    /// Writes a record to partition 0 with the present time; gives code and offset.
    async fn produce_now(&self, leader: usize, value: &str, acks: i16) -> (i16, i64) {
        let batch = BatchBuilder::new().record(self.shard.wall_ms(), None, Some(value.as_bytes()));
        let request = produce_request("spread", 0, batch.build().expect("a batch").bytes);
        requests::produced(&self.call(leader, &request.with_acks(acks), 9).await)
    }

    /// Waits until each node leads the partition that has its first replica there.
    pub async fn settled(&self, asked: usize) {
        while self.leaders(asked, "spread").await != [1, 2, 3] {
            self.shard.sleep(PAUSE).await;
        }
    }

    /// The leaders of a topic's partitions as node `asked` shows them now; -1 for none.
    async fn partition_leaders(&self, asked: usize, topic: &str) -> Vec<i32> {
        self.partitions(asked, topic).await.iter().map(|one| one.leader_id.0).collect()
    }
}

/// Its partitions have other leaders at once. Clients must have dealt with that before the node leaves their list.
#[test]
fn a_silent_node_stays_among_the_brokers_for_some_seconds() {
    let cluster = with_records(1, 1);
    cluster.isolate(3);
    cluster.client(|client| async move {
        client.shard.sleep(Duration::from_secs(4)).await;
        assert!(!client.leaders(1, "spread").await.contains(&3));
        assert_eq!(client.metadata(1).await.brokers.len(), 3);
        client.shard.sleep(Duration::from_secs(8)).await;
        assert_eq!(client.metadata(1).await.brokers.len(), 2);
    });
}
