//! What one load costs with more shards, partitions and disks. Only counts and virtual time are judged.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::ProduceRequest;
use net::builder::BatchBuilder;
use rt::sim::{CrashKind, DeviceModel, DiskFaults, DiskState, NodeId, SimOptions, Simulation};
use shards::config::Options;
use shards::Broker;

use crate::node::talk::{self, add_broker, begin_client, create, run_client, PRODUCE_VERSION};

const SECOND: Duration = Duration::from_secs(1);

struct Node {
    sim: Simulation,
    id: NodeId,
    address: SocketAddr,
    shards: Rc<RefCell<Vec<Broker>>>,
}

fn request(partition: i32, bytes: usize) -> ProduceRequest {
    let batch = BatchBuilder::new().record(1_000, None, Some(&vec![7; bytes])).build().unwrap();
    talk::produce_request(partition, 10_000, batch.bytes)
}

impl Node {
    fn start(count: u16, partitions: i32, tune: impl Fn(&mut Options) + 'static) -> Node {
        let sim = Simulation::new(1, SimOptions { net_fragment: false, ..SimOptions::default() });
        let shards = Rc::<RefCell<Vec<Broker>>>::default();
        let started = shards.clone();
        let options = move || {
            let mut options = talk::options(&[
                ("num.partitions", &partitions.to_string()),
                ("log.retention.ms", "-1"),
            ]);
            options.wal_file_bytes = Some(256 << 10);
            tune(&mut options);
            options
        };
        let (id, address) =
            add_broker(&sim, count, options, async move |it| started.borrow_mut().push(it.clone()));
        sim.disk_at(id, "/disk2");
        run_client(&sim, address, async |_, client| create(client).await);
        sim.run_for(6 * SECOND);
        Node { sim, id, address, shards }
    }

    /// The code and offset of each batch. `in_flight` of them are sent together.
    fn produce(
        &self,
        partitions: impl IntoIterator<Item = i32>,
        in_flight: usize,
    ) -> Vec<(i16, i64)> {
        let partitions = Vec::from_iter(partitions);
        run_client(&self.sim, self.address, async move |_, client| {
            let mut responses = Vec::new();
            for some in partitions.chunks(in_flight) {
                for partition in some {
                    client.send(&request(*partition, 16_000), PRODUCE_VERSION).await.unwrap();
                }
                for _ in some {
                    let response = client.receive::<ProduceRequest>(PRODUCE_VERSION).await;
                    responses.push(requests::produced(&response.unwrap()));
                }
            }
            responses
        })
    }

    /// Keeps 50 batches of this size in flight to each of these partitions. Counts those that are stored.
    fn flood(&self, partitions: std::ops::Range<i32>, bytes: usize) -> Rc<Cell<i64>> {
        let stored = Rc::new(Cell::new(0));
        for partition in partitions {
            let (stored, request) = (stored.clone(), request(partition, bytes));
            begin_client(&self.sim, self.address, async move |shard, client| {
                for sent in 1..=u32::MAX {
                    client.send(&request, PRODUCE_VERSION).await.unwrap();
                    if sent >= 50 {
                        let response = client.receive::<ProduceRequest>(PRODUCE_VERSION).await;
                        let (code, _) = requests::produced(&response.unwrap());
                        match code {
                            0 => stored.update(|count| count + 1),
                            _ => shard.sleep(SECOND / 10).await,
                        }
                    }
                }
            });
        }
        stored
    }

    fn restart(&self) {
        self.shards.take();
        self.sim.crash(self.id, CrashKind::PowerCut);
        self.sim.restart(self.id);
        self.sim.run_for(3 * SECOND);
    }

    fn count_files(&self, extension: &str) -> usize {
        let files = self.sim.disk(self.id).files();
        files.iter().filter(|it| it.extension().is_some_and(|it| it == extension)).count()
    }
}

/// 100 producers each send a record every 50 ms to random ones of 64 partitions. Returns the disk
/// operations, messages between shards and wake-ups for each request, and the p99 in milliseconds.
fn costs(shards: u16, iops: u64) -> [f64; 4] {
    const INTERVAL: Duration = Duration::from_millis(50);
    let node = Node::start(shards, 64, move |it| {
        (it.wal_budget_bytes, it.wal_file_bytes) =
            (128 << 20, Some((32 << 20) / u64::from(shards)));
    });
    let (sim, delays) = (&node.sim, Rc::new(RefCell::new(Vec::new())));
    sim.disk(node.id).set_iops(iops);
    let (seen, address) = (delays.clone(), node.address);
    begin_client(sim, address, async move |shard, _| {
        for number in 0..100 {
            let (own, seen) = (shard.clone(), seen.clone());
            let mut due = shard.now() + INTERVAL * number / 100;
            let producer = async move {
                let mut client = talk::connect(&own, address).await;
                loop {
                    own.sleep_until(due).await;
                    let (request, began) = (request((own.random() % 64) as i32, 10), own.now());
                    let response = client.call(&request, PRODUCE_VERSION).await.unwrap();
                    assert_eq!(requests::produced(&response).0, 0);
                    seen.borrow_mut().push(own.now() - began);
                    while due < own.now() {
                        due = due + INTERVAL;
                    }
                }
            };
            shard.spawn(producer).detach();
        }
        std::future::pending::<()>().await
    });
    let counts_after = |time| {
        delays.take();
        sim.run_for(time);
        let messages = node.shards.borrow().iter().map(Broker::messages_to_shards).sum();
        [sim.disk(node.id).operations() / 2, messages, sim.wake_ups(node.id)]
    };
    let (before, after) = (counts_after(2 * SECOND), counts_after(2 * SECOND));
    let mut delays = delays.take();
    delays.sort();
    let each = |at: usize| (after[at] - before[at]) as f64 / delays.len() as f64;
    let costs = [each(0), each(1), each(2), delays[delays.len() * 99 / 100].as_secs_f64() * 1e3];
    println!("{shards} shards, {iops} IOPS, {} requests: {costs:.2?}", delays.len());
    costs
}

#[test]
fn the_costs_of_a_request_grow_far_more_slowly_than_the_shards() {
    for (shards, most) in
        [(1, [1.3, 0.0, 2.7]), (4, [1.3, 1.6, 4.5]), (16, [1.6, 2.0, 6.3]), (64, [2.2, 2.1, 8.0])]
    {
        assert!(costs(shards, u64::MAX).iter().zip(most).all(|(cost, most)| *cost <= most));
        let [operations, .., p99_ms] = costs(shards, 1_500);
        assert!(operations <= 0.8 && p99_ms <= 10.0 + f64::from(shards));
    }
}

#[test]
fn many_slow_partitions_are_flushed_later_and_spread_over_time() {
    let node = Node::start(1, 512, |it| it.wal_budget_bytes = 128 << 20);
    node.produce(0..512, 1);
    for (seconds, segments) in [(15, 0..=0), (12, 100..=400), (15, 512..=512)] {
        node.sim.run_for(seconds * SECOND);
        assert!(segments.contains(&node.count_files("log")), "{}", node.count_files("log"));
    }
}

#[test]
fn files_are_kept_by_default_but_only_while_the_disk_is_saturated() {
    let node = Node::start(1, 1, |it| it.wal_file_bytes = Some(2 << 20));
    node.produce([0; 1000], 1);
    assert_eq!(node.count_files("kept"), 0);
    let faults = DiskFaults { slow_by_ns: 10_000_000, ..DiskFaults::default() };
    node.sim.disk(node.id).set_faults(faults);
    node.produce([0; 4000], 50);
    assert!(node.count_files("kept") > 0);
    node.sim.run_for(60 * SECOND);
    assert_eq!(node.count_files("kept"), 0);
}

#[test]
fn a_hanging_disk_stops_only_its_own_partitions() {
    for (state, restarts) in [(DiskState::WritesHang, true), (DiskState::Hangs, false)] {
        let node = Node::start(1, 2, |it| {
            (it.more_data_dirs, it.wal_budget_bytes) = (vec!["/disk2".into()], 4 << 20);
        });
        node.produce([0, 1], 1);
        node.sim.run_for(10 * SECOND);
        if restarts {
            node.restart();
        }
        let second = node.sim.disk_at(node.id, "/disk2");
        second.set_state(state);
        let responses = node.produce([0, 1].repeat(600), 1);
        let count =
            |partition| responses.iter().skip(partition).step_by(2).filter(|it| it.0 == 0).count();
        assert!(count(0) == 600 && count(1) < 300, "{state:?}: {} and {}", count(0), count(1));
        second.set_state(DiskState::Working);
        node.sim.run_for(10 * SECOND);
        let next = 1 + count(1) as i64;
        assert_eq!(node.produce([1], 1), [(0, next)]);
        node.restart();
        assert_eq!(node.produce([0, 1], 1), [(0, 601), (0, next + 1)]);
    }
}

#[test]
fn a_slow_disk_slows_only_its_own_partitions() {
    // These batches would fill the WAL, the bookkeeping of unflushed batches, and the staging area.
    // No write takes so long that the disk counts as hanging.
    for (bytes, bytes_per_second) in [(16_000, 500_000), (10, 80_000), (140_000, 500_000)] {
        let node = Node::start(1, 2, |it| {
            (it.more_data_dirs, it.wal_budget_bytes) = (vec!["/disk2".into()], 4 << 20);
            it.cache_bytes = 4 << 20;
        });
        node.produce([0, 1], 1);
        node.sim.run_for(10 * SECOND);
        let slow = DeviceModel { bytes_per_second, ..DeviceModel::VIRTUAL_DISK };
        node.sim.disk_at(node.id, "/disk2").set_model(slow);
        let stored = node.flood(1..2, bytes);
        // It writes more than the WAL holds.
        let slowest = run_client(&node.sim, node.address, async |shard, client| {
            let mut slowest = Duration::ZERO;
            for _ in 0..400 {
                shard.sleep(SECOND / 100).await;
                let began = shard.now();
                let response = client.call(&request(0, 16_000), PRODUCE_VERSION).await.unwrap();
                assert_eq!(requests::produced(&response).0, 0);
                slowest = slowest.max(shard.now() - began);
            }
            slowest
        });
        let (before, wal_bytes) = (stored.get(), node.shards.borrow()[0].wal().stats().file_bytes);
        println!("{bytes} bytes: {slowest:?}, {before} batches, a WAL of {wal_bytes} bytes");
        assert!(slowest < 4 * SECOND && wal_bytes < 8 << 20, "{bytes}: {slowest:?}, {wal_bytes}");
        node.sim.run_for(3 * SECOND);
        assert!(stored.get() > before, "{bytes}: the slow disk still takes records");
    }
}

#[test]
fn the_entries_that_wait_for_a_slow_disk_follow_the_memory() {
    // With many partitions, the one entry that each may always have would take too much.
    for (partitions, bytes, most_mib) in [(2, 100_000, 5), (100, 200_000, 13)] {
        let node = Node::start(1, partitions, |it| {
            (it.memory_bytes, it.wal_budget_bytes) = (Some(64 << 20), 128 << 20);
            (it.wal_file_bytes, it.request_memory_bytes) = (Some(1 << 20), 32 << 20);
        });
        node.sim.disk(node.id).set_state(DiskState::WritesHang);
        for partition in 0..partitions {
            let request = request(partition, bytes).with_acks(0);
            begin_client(&node.sim, node.address, async move |shard, client| {
                for _ in 0..100 / partitions {
                    client.send(&request, PRODUCE_VERSION).await.unwrap();
                }
                shard.sleep(SECOND).await;
            });
        }
        node.sim.run_for(SECOND / 2);
        let broker = node.shards.borrow()[0].clone();
        let groups = broker.partition_table().storage().partitions().borrow();
        let statuses = groups.keys().filter_map(|group| broker.groups().status(*group));
        let held_bytes: u64 = statuses.map(|status| status.uncommitted_bytes).sum();
        assert!((3 << 20..most_mib << 20).contains(&held_bytes), "{partitions}: {held_bytes}");
    }
}

#[test]
fn the_staged_batches_of_a_hanging_disk_leave_memory_to_the_others() {
    const PARTITIONS: i32 = 40;
    let node = Node::start(1, PARTITIONS, |it| {
        (it.more_data_dirs, it.memory_bytes) = (vec!["/disk2".into()], Some(64 << 20));
        (it.wal_budget_bytes, it.wal_file_bytes) = (256 << 20, Some(8 << 20));
    });
    node.produce(0..PARTITIONS, 1);
    node.sim.run_for(10 * SECOND);
    let send_long_batches = || {
        for partition in 0..PARTITIONS {
            begin_client(&node.sim, node.address, async move |shard, client| {
                client.send(&request(partition, 900_000), PRODUCE_VERSION).await.unwrap();
                shard.sleep(SECOND).await;
            });
        }
        node.sim.run_for(10 * SECOND);
    };
    // These preallocate space for the next ones.
    send_long_batches();
    node.sim.disk_at(node.id, "/disk2").set_state(DiskState::WritesHang);
    send_long_batches();
    let response = run_client(&node.sim, node.address, async |_, client| {
        client.call(&request(0, 40_000), PRODUCE_VERSION).await.unwrap()
    });
    assert_eq!(requests::produced(&response).0, 0);
    let broker = node.shards.borrow()[0].clone();
    assert!(broker.partition_table().storage().context().staged_in_flight() > Some(SECOND));
}

#[test]
fn a_deletion_on_a_hanging_disk_does_not_stop_the_flushes() {
    let node = Node::start(1, 1, |it| {
        (it.more_data_dirs, it.wal_budget_bytes) = (vec!["/disk2".into()], 4 << 20);
    });
    node.produce([0], 1);
    node.sim.run_for(10 * SECOND);
    run_client(&node.sim, node.address, async |shard, client| {
        client.call(&requests::metadata(&["other"]), 9).await.unwrap();
        let mut request = request(0, 16_000);
        request.topic_data[0].name.0 = "other".into();
        client.call(&request, PRODUCE_VERSION).await.unwrap();
        shard.sleep(10 * SECOND).await;
    });
    assert_eq!(node.count_files("log"), 1, "the other segment is on the second disk");
    node.sim.disk_at(node.id, "/disk2").set_state(DiskState::WritesHang);
    begin_client(&node.sim, node.address, async |_, client| {
        client.call(&requests::delete_topic("other", 5000, 5), 5).await.unwrap();
    });
    assert_eq!(node.produce([0; 600], 1).pop(), Some((0, 600)));
}
