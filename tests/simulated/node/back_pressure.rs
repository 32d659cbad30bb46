//! Produce against a log that is full at times, in the simulator: it waits for space, in order, and
//! is refused only when its time is over.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::{CrashKind, NodeId, SimOptions, Simulation};
use shards::config::Options;

use crate::node::talk::{
    self, add_broker, begin_client, create, produce_request, run_client, LIMIT, PRODUCE_VERSION,
};

const DISK_BYTES: u64 = 1 << 30;
const PARTITIONS: i32 = 2;
const TIMEOUT_MS: i32 = 4000;
/// Requests in flight of each producer, as Kafka's own has them.
const IN_FLIGHT: usize = 5;

/// Four files of 128 KiB.
fn options(partitions: &str) -> Options {
    let mut options = talk::options(&[("num.partitions", partitions)]);
    options.wal_file_bytes = Some(128 << 10);
    options.wal_budget_bytes = 512 << 10;
    options
}

/// The most appends that waited at once.
type Waiting = Rc<Cell<usize>>;

fn simulation(seed: u64) -> (Simulation, NodeId, SocketAddr, Waiting) {
    let options_of_simulation = SimOptions { disk_bytes: DISK_BYTES, ..SimOptions::default() };
    let sim = Simulation::new(seed, options_of_simulation);
    let most: Waiting = Rc::default();
    let seen = most.clone();
    let (node, address) = add_broker(
        &sim,
        1,
        || options("2"),
        async move |broker| loop {
            seen.set(seen.get().max(broker.backlog().waiting()));
            broker.shard().sleep(Duration::from_millis(1)).await;
        },
    );
    (sim, node, address, most)
}

/// One record of `bytes` bytes, with its sequence as an idempotent producer numbers it.
fn batch(producer: i64, sequence: i32, bytes: usize) -> Bytes {
    let value = vec![sequence as u8; bytes];
    let builder = BatchBuilder::new().producer(producer, 0, sequence);
    builder.record(1_000, None, Some(&value)).build().expect("a batch").bytes
}

/// The next response: code and offset.
async fn read_response(client: &mut Client) -> (i16, i64) {
    requests::produced(&client.receive::<ProduceRequest>(PRODUCE_VERSION).await.expect("an answer"))
}

/// Ten times the budget, pipelined by several producers: what comes too fast waits, nobody is
/// refused, and no sequence is out of order.
#[test]
fn what_comes_too_fast_waits_for_its_turn() {
    for seed in 0..3 {
        let (sim, _, address, most) = simulation(seed);
        let done = Rc::new(Cell::new(0));
        for producer in 0..4 {
            let done = done.clone();
            begin_client(&sim, address, async move |_, client| {
                create(client).await;
                let partition = (producer % i64::from(PARTITIONS)) as i32;
                let (mut sent, mut last) = (0, -1);
                for told in 0..40 {
                    while sent < 40 && sent - told < IN_FLIGHT as i32 {
                        let records = batch(producer, sent, 32_000);
                        let request = produce_request(partition, TIMEOUT_MS, records);
                        client.send(&request, PRODUCE_VERSION).await.expect("sent");
                        sent += 1;
                    }
                    let (error, offset) = read_response(client).await;
                    assert_eq!(error, 0, "producer {producer}, sequence {told}");
                    assert!(offset > last, "offset {offset} after {last}");
                    last = offset;
                }
                done.set(done.get() + 1);
            });
        }
        assert!(sim.run_until(|_| done.get() == 4, LIMIT), "seed {seed}: produce hangs");
        assert!(most.get() > 0, "seed {seed}: nothing ever waited");
    }
}

/// The producers have far more in flight than the shard of their partition has memory.
#[test]
fn producers_of_a_hot_partition_wait_on_a_node_with_many_shards() {
    let machine = SimOptions { net_fragment: false, ..SimOptions::default() };
    let sim = Simulation::new(1, machine);
    let many =
        || Options { wal_budget_bytes: 8 << 20, request_memory_bytes: 2 << 20, ..options("1") };
    let (_, address) = add_broker(&sim, 16, many, async |_| {});
    talk::run_client(&sim, address, async |_, client| create(client).await);
    let producers = (0..16).map(|producer| {
        begin_client(&sim, address, async move |_, client| {
            for sequence in 0..20 {
                let records = batch(producer, sequence, [8_000, 30_000][producer as usize % 2]);
                client.send(&produce_request(0, 60_000, records), PRODUCE_VERSION).await.unwrap();
            }
            for _ in 0..20 {
                assert_eq!(read_response(client).await.0, 0);
            }
        })
    });
    Vec::from_iter(producers).into_iter().for_each(|producer| producer.finish(&sim, LIMIT));
}

/// With a full disk nothing leaves the log. A produce then ends in its time with an error that
/// says that nothing was appended, and the same sequences are taken when there is space again.
#[test]
fn who_waits_in_vain_is_told_in_time_and_taken_later() {
    let (sim, node, address, most) = simulation(7);
    let refused = Rc::new(RefCell::new(Vec::new()));
    let taken = Rc::new(Cell::new(0));
    let (errors, count) = (refused.clone(), taken.clone());
    begin_client(&sim, address, async move |shard, client| {
        create(client).await;
        let mut next = 0;
        while next < 60 {
            let began = shard.now();
            let request = produce_request(0, TIMEOUT_MS, batch(9, next, 32_000));
            client.send(&request, PRODUCE_VERSION).await.expect("sent");
            let (error, offset) = read_response(client).await;
            match error {
                0 => {
                    assert_eq!(offset, i64::from(next));
                    next += 1;
                    count.set(next);
                }
                _ => {
                    let took = shard.now().saturating_since(began);
                    assert!(took < Duration::from_millis(TIMEOUT_MS as u64), "{took:?}");
                    errors.borrow_mut().push(error);
                }
            }
        }
    });
    assert!(sim.run_until(|_| taken.get() > 0, LIMIT), "produce hangs");
    let space = sim.disk(node).space();
    sim.disk(node).set_capacity(space.total_bytes - space.available_bytes);
    assert!(sim.run_until(|_| refused.borrow().len() >= 2, LIMIT), "nobody is refused");
    assert!(most.get() > 0, "it was refused without a wait");
    sim.disk(node).set_capacity(DISK_BYTES);
    assert!(sim.run_until(|_| taken.get() == 60, LIMIT), "no data is taken again");
    // NOT_ENOUGH_REPLICAS: retriable, nothing was appended.
    assert!(refused.borrow().iter().all(|error| *error == 19), "{:?}", refused.borrow());
}

/// The producer's next batch was already on its way, and arrives when there is space again.
#[test]
fn a_batch_does_not_overtake_one_that_has_waited_in_vain() {
    let (sim, node, address, _) = simulation(7);
    let (sent, is_refused) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(false)));
    let flags = (sent.clone(), is_refused.clone());
    let producer = begin_client(&sim, address, async move |shard, client| {
        let (sent, is_refused) = flags;
        create(client).await;
        let mut produce =
            async |sequence| talk::produce(client, batch(9, sequence, 32_000)).await.error_code;
        while produce(sent.get()).await == 0 {
            sent.set(sent.get() + 1);
        }
        is_refused.set(true);
        shard.sleep(Duration::from_secs(10)).await;
        let failed = sent.get();
        for (sequence, code) in [(failed + 1, 19), (failed, 0), (failed + 1, 0)] {
            assert_eq!(produce(sequence).await, code, "{sequence}, after {failed} failed");
        }
    });
    assert!(sim.run_until(|_| sent.get() > 0, LIMIT), "produce hangs");
    let space = sim.disk(node).space();
    sim.disk(node).set_capacity(space.total_bytes - space.available_bytes);
    assert!(sim.run_until(|_| is_refused.get(), LIMIT), "nobody is refused");
    sim.disk(node).set_capacity(DISK_BYTES);
    producer.finish(&sim, LIMIT);
}

/// A log whose files are of another size with every start.
fn simulation_of_files(partitions: &str) -> (Simulation, NodeId, SocketAddr, Rc<Cell<u64>>) {
    let sim = Simulation::new(11, SimOptions::default());
    let file_bytes = Rc::new(Cell::new(128 << 10));
    let (wanted, partitions) = (file_bytes.clone(), partitions.to_owned());
    let options = move || {
        let mut options = options(&partitions);
        options.wal_file_bytes = Some(wanted.get());
        options.wal_budget_bytes = 4 * wanted.get();
        options
    };
    let (node, address) = add_broker(&sim, 1, options, async |_| {});
    (sim, node, address, file_bytes)
}

/// Produces such batches, one after the other, each until it is taken.
fn pour(sim: &Simulation, address: SocketAddr, batches: Vec<(i32, usize)>) {
    run_client(sim, address, async move |_, client| {
        create(client).await;
        for (partition, bytes) in batches {
            loop {
                let records = batch(-1, -1, bytes);
                let request = produce_request(partition, TIMEOUT_MS, records);
                client.send(&request, PRODUCE_VERSION).await.expect("sent");
                match read_response(client).await {
                    (0, _) => break,
                    told => assert_eq!(told.0, 19, "NOT_ENOUGH_REPLICAS"),
                }
            }
        }
    });
}

/// The last batch of a partition stays in the log while a part of it fills no block. Here it is
/// longer than the files of the next start.
#[test]
fn a_budget_may_shrink_below_what_is_in_use() {
    let (sim, node, address, file_bytes) = simulation_of_files("2");
    file_bytes.set(1 << 20);
    pour(&sim, address, vec![(0, 600_000)]);
    sim.crash(node, CrashKind::Kill);
    file_bytes.set(128 << 10);
    sim.restart(node);
    pour(&sim, address, vec![(1, 32_000); 60]);
    // And grow.
    sim.crash(node, CrashKind::Kill);
    file_bytes.set(1 << 20);
    sim.restart(node);
    pour(&sim, address, vec![(1, 32_000); 200]);
}

/// The last batches of all partitions are more than the budget.
#[test]
fn what_stays_in_the_log_holds_nothing_up() {
    let (sim, _, address, _) = simulation_of_files("40");
    let last = (0..40).map(|partition| (partition, 30_000));
    pour(&sim, address, last.chain([(0, 30_000); 40]).collect());
}
