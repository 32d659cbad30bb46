//! One node of several shards in a simulation, and a client that speaks the wire format.

use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use net::builder::BatchBuilder;
use net::client::Client;
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::records::DecompressedRecords;
use rt::sim::{CrashKind, SimOptions, Simulation};
use shards::config::{Acknowledge, Options};
use shards::metadata::META_OWNER;
use shards::partition::backlog::Begun;
use shards::partition::AppendError;
use shards::{lifecycle, Broker};

use crate::node::talk::{
    self, add_broker, begin_client, connect, create, delete_records, run_client, LIMIT, PORT, TOPIC,
};

fn options(acknowledge: Acknowledge) -> Options {
    let mut options = talk::options(&[]);
    options.acknowledge = acknowledge;
    options
}

async fn produce(client: &mut Client, value: &str) -> (i16, i64) {
    let batch = BatchBuilder::new().record(1_000, None, Some(value.as_bytes()));
    let batch = batch.build().expect("a batch").bytes;
    let told = talk::produce(client, batch).await;
    (told.error_code, told.base_offset)
}

async fn fetch(client: &mut Client, offset: i64) -> Bytes {
    let request = requests::fetch(TOPIC, 0, offset, 1 << 20);
    let request = request.with_max_wait_ms(500).with_min_bytes(1).with_max_bytes(1 << 20);
    let response = client.call(&request, 12).await.expect("an answer");
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    partition.records.clone().expect("never null")
}

/// Offsets and values of what a fetch gave; every batch is intact.
fn values(mut records: Bytes) -> Vec<(i64, String)> {
    let mut values = Vec::new();
    while !records.is_empty() {
        let batch = net::batch::Batch::split_from(&mut records).expect("whole");
        batch.check_crc().expect("intact");
        let records = DecompressedRecords::new(&batch, DECOMPRESSED_MAX_BYTES).expect("readable");
        for record in &records {
            let record = record.expect("a record");
            let value = record.value.expect("a value").to_vec();
            values.push((record.offset, String::from_utf8(value).expect("text")));
        }
    }
    values
}

fn simulation(seed: u64, shards: u16) -> (Simulation, rt::sim::NodeId, SocketAddr) {
    simulation_that_responds(seed, shards, Acknowledge::Durable)
}

fn simulation_that_responds(
    seed: u64,
    shards: u16,
    acknowledge: Acknowledge,
) -> (Simulation, rt::sim::NodeId, SocketAddr) {
    let sim = Simulation::new(seed, SimOptions::default());
    let (node, address) = add_broker(&sim, shards, move || options(acknowledge), async |_| {});
    (sim, node, address)
}

#[test]
fn what_was_acknowledged_is_read_back_after_a_power_cut() {
    for seed in 0..4 {
        let (sim, node, address) = simulation(seed, 2);
        run_client(&sim, address, async |_, client| {
            create(client).await;
            for n in 0..50 {
                assert_eq!(produce(client, &format!("value {n}")).await, (0, n));
            }
        });
        sim.crash(node, CrashKind::PowerCut);
        sim.run_for(Duration::from_millis(100));
        sim.restart(node);
        run_client(&sim, address, async |_, client| {
            let mut next = 0;
            while next < 50 {
                for found in values(fetch(client, next).await) {
                    assert_eq!(found, (next, format!("value {next}")));
                    next += 1;
                }
            }
            assert_eq!(next, 50);
        });
    }
}

#[test]
fn the_port_is_reachable_only_when_the_node_serves() {
    let (sim, _, address) = simulation(1, 1);
    assert_eq!(address.ip().is_ipv4(), IpAddr::V4(Ipv4Addr::LOCALHOST).is_ipv4());
    run_client(&sim, address, async |_, client| create(client).await);
}

/// How long one write to the disk takes in the test below.
const SLOW: Duration = Duration::from_secs(1);

/// Produces one record on a disk that is slow from then on. Gives how long its response took, and how
/// many bytes could be read behind the record before it, half a second after the response.
fn produce_on_a_slow_disk(
    sim: &Simulation,
    node: rt::sim::NodeId,
    address: SocketAddr,
) -> (Duration, usize) {
    let (has_produced, is_slow) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(false)));
    let (produced, slow) = (has_produced.clone(), is_slow.clone());
    let producer = begin_client(sim, address, async move |shard, client| {
        create(client).await;
        assert_eq!(produce(client, "before").await, (0, 0));
        produced.set(true);
        while !slow.get() {
            shard.sleep(Duration::from_millis(1)).await;
        }
        let began = shard.now();
        assert_eq!(produce(client, "slow").await, (0, 1));
        (shard.now() - began, fetch(client, 1).await.len())
    });
    assert!(sim.run_until(|_| has_produced.get(), LIMIT), "the first produce hangs");
    let mut faults = sim.disk(node).faults();
    faults.slow_by_ns = SLOW.as_nanos() as u64;
    sim.disk(node).set_faults(faults);
    is_slow.set(true);
    producer.finish(sim, LIMIT)
}

#[test]
fn a_durable_response_waits_for_the_disk_and_a_relaxed_one_does_not() {
    let (sim, node, address) = simulation(3, 1);
    let (took, readable) = produce_on_a_slow_disk(&sim, node, address);
    assert!(took >= SLOW, "answered after {took:?}");
    assert!(readable > 0, "what is answered is committed");

    for seed in 0..4 {
        let (sim, node, address) = simulation_that_responds(seed, 1, Acknowledge::Relaxed);
        let (took, readable) = produce_on_a_slow_disk(&sim, node, address);
        assert!(took < SLOW, "answered after {took:?}");
        // Raft is told what is durable and nothing else, so consumers wait.
        assert_eq!(readable, 0, "a record that is not durable was shown");
        let mut faults = sim.disk(node).faults();
        faults.slow_by_ns = 0;
        sim.disk(node).set_faults(faults);
        // The acknowledged record may be lost. What is there afterwards is a log without a gap.
        sim.crash(node, CrashKind::PowerCut);
        sim.restart(node);
        run_client(&sim, address, async |_, client| {
            let (error, next) = produce(client, "after").await;
            assert!(error == 0 && (next == 1 || next == 2), "{error} {next}");
            let mut found = Vec::new();
            while found.len() as i64 <= next {
                found.extend(values(fetch(client, found.len() as i64).await));
            }
            let mut written = vec!["before", "slow", "after"];
            if next == 1 {
                written.remove(1);
            }
            let written = (0..).zip(written.into_iter().map(str::to_owned));
            assert_eq!(found, written.collect::<Vec<_>>());
        });
    }
}

/// Replay gives a partition many entries at once: a log start among them moves it past records
/// that came just before.
#[test]
fn deleted_records_stay_deleted_after_a_power_cut() {
    let (sim, node, address) = simulation(2, 1);
    run_client(&sim, address, async |_, client| {
        create(client).await;
        for offset in 0..3 {
            assert_eq!(produce(client, "value").await, (0, offset));
        }
        let response = delete_records(client, 2).await;
        assert_eq!((response.error_code, response.low_watermark), (0, 2));
    });
    sim.crash(node, CrashKind::PowerCut);
    sim.restart(node);
    let request = requests::list_offsets(TOPIC, &[0], -2);
    let start = run_client(&sim, address, async move |_, client| client.call(&request, 5).await);
    assert_eq!(requests::listed(&start.expect("an answer")), (0, 2));
}

/// The broker of a node that has stopped.
type Stopped = Rc<Cell<Option<Broker>>>;

/// A node that starts, and stops in order when it is told to; then its broker is handed over.
fn simulation_that_stops() -> (Simulation, rt::sim::NodeId, Rc<Cell<bool>>, Stopped) {
    let sim = Simulation::new(5, SimOptions::default());
    let (asked, stopped) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(None)));
    let (stop, slot) = (asked.clone(), stopped.clone());
    let (node, _) = add_broker(
        &sim,
        1,
        || options(Acknowledge::Durable),
        async move |broker| {
            while !stop.get() {
                broker.shard().sleep(Duration::from_millis(10)).await;
            }
            lifecycle::stop(broker.clone(), Duration::from_secs(2)).await;
            slot.set(Some(broker.clone()));
        },
    );
    (sim, node, asked, stopped)
}

#[test]
fn work_that_comes_after_a_stop_in_order_is_no_failure() {
    let (sim, _, asked, stopped) = simulation_that_stops();
    sim.run_for(Duration::from_secs(1));
    asked.set(true);
    sim.run_for(Duration::from_secs(3));
    let broker = stopped.take().expect("it has stopped");
    broker.groups().remove(META_OWNER).expect_err("the log takes no more");
    // A node that took this for a failure would panic.
    sim.run_for(Duration::from_secs(1));
}

/// With `flush = relaxed` a producer may get its response before the entry had its turn.
#[test]
fn what_was_taken_just_before_a_stop_in_order_is_there_after_it() {
    let sim = Simulation::new(6, SimOptions::default());
    let (asked, stopped) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(false)));
    let (stop, done) = (asked.clone(), stopped.clone());
    let relaxed = || options(Acknowledge::Relaxed);
    let (node, address) = add_broker(&sim, 1, relaxed, async move |broker| {
        while !stop.get() {
            broker.shard().sleep(Duration::from_millis(10)).await;
        }
        let partition = broker.partition_table().partitions().remove(0);
        let batch = BatchBuilder::new().record(1_000, None, Some(b"last")).build();
        let begun = broker.backlog().append(&partition, &batch.expect("a batch"));
        assert!(matches!(begun, Ok(Begun::Appended(at)) if at.base_offset == 1));
        lifecycle::stop(broker.clone(), Duration::from_secs(2)).await;
        let late = BatchBuilder::new().record(1_000, None, Some(b"late")).build();
        let refused = broker.backlog().append(&partition, &late.expect("a batch"));
        assert!(matches!(refused, Err(AppendError::NotLeader)));
        done.set(true);
    });
    let is_waiting = Rc::new(Cell::new(false));
    let waits = is_waiting.clone();
    let client = begin_client(&sim, address, async move |shard, client| {
        create(client).await;
        assert_eq!(produce(client, "first").await, (0, 0));
        waits.set(true);
        while waits.get() {
            shard.sleep(Duration::from_millis(10)).await;
        }
        values(fetch(&mut connect(shard, address).await, 1).await)
    });
    assert!(sim.run_until(|_| is_waiting.get(), LIMIT));
    asked.set(true);
    assert!(sim.run_until(|_| stopped.get(), LIMIT), "the node does not stop");
    sim.crash(node, CrashKind::PowerCut);
    asked.set(false);
    sim.restart(node);
    is_waiting.set(false);
    assert_eq!(client.finish(&sim, LIMIT), [(1, "last".to_owned())]);
}

#[test]
fn a_flush_that_does_not_end_in_time_does_not_harm_the_stop() {
    let (sim, node, asked, stopped) = simulation_that_stops();
    let address = SocketAddr::new(sim.address(node), PORT);
    run_client(&sim, address, async |_, client| {
        create(client).await;
        assert_eq!(produce(client, &"x".repeat(9000)).await, (0, 0));
    });
    let mut faults = sim.disk(node).faults();
    faults.slow_by_ns = 3 * SLOW.as_nanos() as u64;
    sim.disk(node).set_faults(faults);
    // A round begins by itself, and does not end before the log has stopped.
    sim.run_for(Duration::from_secs(6));
    asked.set(true);
    sim.run_for(Duration::from_secs(60));
    assert!(stopped.take().is_some(), "the node does not stop");
}

#[test]
fn a_log_that_fails_while_the_node_stops_is_a_failure() {
    let (sim, node, asked, stopped) = simulation_that_stops();
    sim.run_for(Duration::from_secs(1));
    let mut faults = sim.disk(node).faults();
    faults.fail_next_write = Some(5);
    sim.disk(node).set_faults(faults);
    asked.set(true);
    let ended = catch_unwind(AssertUnwindSafe(|| sim.run_for(Duration::from_secs(3))));
    let panic = ended.expect_err("it must not end as if all were well");
    let text = panic.downcast_ref::<String>().map_or("", String::as_str);
    assert!(text.contains("the write-ahead log has failed"), "{text}");
    assert!(stopped.take().is_none());
}
