//! Transactions and compaction under the faults of `faults.rs`, on one node and on three.
//!
//! The clients are those of `workers.rs`. On every replica each transaction must be whole or
//! absent, each committed input must be processed exactly once by each worker, and the table must
//! match. The last stable offset never goes back, and reaches the end when the workers have
//! stopped.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use net::builder::{BatchBuilder, Marker};
use rt::sim::{assert_revealed, CrashKind, DiskFaults, SimOptions, Simulation};
use rt::Mutation;
use shards::config::Options;
use shards::coordinators::consumer_groups::OFFSETS_TOPIC;
use shards::coordinators::transactions::{self, runtime::Decision};
use shards::shard::{leader_rpc, markers};

use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::faults::Stage;
use crate::cluster::ground::{options, Cluster, LIMIT, PORT};
use crate::cluster::history::{History, Shared};
use crate::cluster::transactional::{Committed, Producer, Record, INPUT};
use crate::cluster::workers::{row, work, Ledger, Progress, SharedLedger, FEEDER, OUTPUTS, TABLE};
use crate::seeds::for_seeds;

const WORKERS: [&str; 3] = ["a", "b", "c"];
/// The topics whose records name their transactions.
const STREAMS: [&str; 3] = [INPUT, OUTPUTS[0], OUTPUTS[1]];
/// By then the last late request has arrived, and a transaction that it has opened has timed out.
const STABLE_WITHIN: Duration = Duration::from_secs(20);

/// With two partitions of coordinators, and a cleaner that is always at work.
pub fn busy_options(node: usize, nodes: usize, coordinator_replicas: &str) -> Options {
    let mut options = options(node, nodes);
    for (name, value) in [
        ("transaction.state.log.num.partitions", "2"),
        ("transaction.state.log.replication.factor", coordinator_replicas),
        ("log.roll.ms", "700"),
        ("log.cleaner.backoff.ms", "300"),
        ("log.cleaner.min.cleanable.ratio", "0.1"),
        ("log.cleaner.delete.retention.ms", "3000"),
        // Fewer keys than the table has.
        ("log.cleaner.dedupe.buffer.size", "1000"),
    ] {
        options.settings = options.settings.with(name, value).unwrap();
    }
    options
}

fn stage(
    seed: u64,
    nodes: usize,
    coordinator_replicas: &'static str,
    mutation: Option<Mutation>,
) -> Stage {
    let cluster = Cluster::with_options(seed, &vec![Duration::ZERO; nodes], move |node, nodes| {
        busy_options(node, nodes, coordinator_replicas)
    });
    mutation.into_iter().for_each(|mutation| cluster.sim.mutate(mutation));
    cluster.await_starts(1);
    cluster.client(create_topics);
    Stage { cluster, nodes, history: History::new(0, 0) }
}

/// Those of the workers, with a replica on each node.
pub async fn create_topics(client: ClusterClient) {
    let nodes = client.addresses.len();
    client.acquainted(nodes).await;
    for topic in [INPUT, OUTPUTS[0], OUTPUTS[1], TABLE] {
        assert_eq!(client.create(1, topic, 1, nodes as i16).await, 0);
    }
    client.set(1, TABLE, "cleanup.policy", "compact").await;
    client.transaction_coordinator("a").await;
}

impl Stage {
    pub fn add_workers(&self) -> SharedLedger {
        let ledger = SharedLedger::default();
        self.history.borrow_mut().clients = WORKERS.len() + 1;
        for name in WORKERS.into_iter().chain([FEEDER]) {
            let ledger = ledger.clone();
            self.add_client(move |client, history| work(client, history, ledger.clone(), name));
        }
        let watched = ledger.clone();
        self.add_client(move |client, history| watch(client, history, watched.clone()));
        ledger
    }

    /// Returns the number of confirmed commits.
    fn judge(&self, ledger: SharedLedger) -> Result<usize, String> {
        self.settle()?;
        let commits = ledger.borrow().confirmed().filter(|it| it.worker != FEEDER).count();
        self.audit(async move |client, _| audit(client, &ledger).await).map(|()| commits)
    }
}

/// Checks a stream from its start.
#[derive(Default)]
struct Checker {
    /// The last input of each worker.
    last: BTreeMap<&'static str, i64>,
    /// The inputs that were read, by the numbers of their transactions.
    read: BTreeMap<usize, Vec<i64>>,
}

impl Checker {
    fn take(&mut self, ledger: &Ledger, records: &[Record]) -> Result<(), String> {
        for record in records {
            let (number, input) = ledger.check(record)?;
            let worker = ledger.transactions[number].worker;
            if let Some(last) = self.last.insert(worker, input).filter(|last| *last >= input) {
                return Err(format!("NOT ONCE: {record:?} follows input {last}"));
            }
            self.read.entry(number).or_default().push(input);
        }
        Ok(())
    }
}

/// A consumer of one stream, which reads from any replica.
#[derive(Default)]
struct Watcher {
    checker: Checker,
    next: i64,
    /// The highest last stable offset that any replica has told.
    stable: i64,
}

impl Watcher {
    async fn look(
        &mut self,
        client: &ClusterClient,
        ledger: &SharedLedger,
        topic: &str,
    ) -> Result<(), String> {
        let node = client.any_node();
        if let Some(read) = client.read_committed(node, topic, self.next).await {
            self.checker.take(&ledger.borrow(), &read.records)?;
            let Committed { next, last_stable_offset: stable, high_watermark, .. } = read;
            if stable > high_watermark || next > stable.max(self.next) {
                return Err(format!(
                    "UNSTABLE: node {node} gives {topic} up to {next}, with the last stable offset \
                     {stable} and the high watermark {high_watermark}"
                ));
            }
            (self.next, self.stable) = (next, self.stable.max(stable));
        }
        // A follower may know less than was told, but no leader.
        let stable = client.stable_end(node, topic, 0).await.unwrap_or(self.stable);
        match std::mem::replace(&mut self.stable, stable) {
            before if before > stable => Err(format!(
                "WENTBACK: {topic} is stable up to {stable} on node {node}, after {before}"
            )),
            _ => Ok(()),
        }
    }
}

/// Follows the streams while the faults happen.
async fn watch(client: ClusterClient, history: Shared, ledger: SharedLedger) {
    let mut watchers = STREAMS.map(|topic| (topic, Watcher::default()));
    while !history.borrow().finish {
        for (topic, watcher) in &mut watchers {
            if let Err(what) = watcher.look(&client, &ledger, topic).await {
                history.borrow_mut().violate(what);
            }
            client.shard.sleep(Duration::from_millis(50)).await;
        }
    }
}

/// All records of a replica, once it has the leader's end and no transaction is open.
async fn all(client: &ClusterClient, node: usize, topic: &str) -> Vec<Record> {
    read_all(client, node, topic).await.records
}

async fn read_all(client: &ClusterClient, node: usize, topic: &str) -> Committed {
    loop {
        let leader = client.leaders(node, topic).await[0];
        let end = client.end(leader, topic, 0).await;
        match read_stable(client, node, topic).await {
            Some(read) if read.next == read.high_watermark && (0, read.next) == end => return read,
            _ => client.shard.sleep(Duration::from_millis(500)).await,
        }
    }
}

/// Records that are in a bucket take several requests.
async fn read_stable(client: &ClusterClient, node: usize, topic: &str) -> Option<Committed> {
    let mut all = client.read_committed(node, topic, 0).await?;
    while all.next < all.last_stable_offset {
        let more = client.read_committed(node, topic, all.next).await;
        let more = more.filter(|more| more.next > all.next)?;
        let (records, offsets) = (more.records, more.offsets);
        let (records, offsets) = ([all.records, records].concat(), [all.offsets, offsets].concat());
        all = Committed { records, offsets, ..more };
    }
    Some(all)
}

/// Waits until no transaction is open in any partition to which the workers have written.
async fn await_stable(client: &ClusterClient) -> Result<(), String> {
    let until = client.shard.now() + STABLE_WITHIN;
    let offsets = (0..client.leaders(1, OFFSETS_TOPIC).await.len()).map(|it| (OFFSETS_TOPIC, it));
    for (topic, partition) in STREAMS.into_iter().chain([TABLE]).map(|it| (it, 0)).chain(offsets) {
        loop {
            let leader = client.leaders(1, topic).await[partition];
            let (code, end) = client.end(leader, topic, partition).await;
            match client.stable_end(leader, topic, partition).await {
                Some(stable) if code == 0 && stable >= end => break,
                stable if client.shard.now() > until => {
                    return Err(format!(
                        "STUCK: {topic}-{partition} ends at {end}, and is stable up to {stable:?}"
                    ))
                }
                _ => client.shard.sleep(Duration::from_millis(500)).await,
            }
        }
    }
    Ok(())
}

pub async fn audit(client: &ClusterClient, ledger: &SharedLedger) -> Result<(), String> {
    await_stable(client).await?;
    let (mut offsets, mut first) = (Vec::new(), None);
    for name in WORKERS {
        offsets.push((name, client.stable_offset(name).await));
    }
    for node in 1..=client.addresses.len() {
        let mut streams = BTreeMap::new();
        for topic in STREAMS {
            streams.insert(topic, read_all(client, node, topic).await);
        }
        let found = table(all(client, node, TABLE).await.into_iter());
        let (ledger, here) = (ledger.borrow(), |what: String| format!("{what}, on node {node}"));
        let visible = whole_transactions(&ledger, &streams).map_err(here)?;
        if *first.get_or_insert(visible.clone()) != visible {
            return Err(here("DIVERGED: other transactions are committed".to_owned()));
        }
        let (input, visible) =
            (&streams[INPUT], visible.iter().map(|it| &ledger.transactions[*it]));
        for (name, offset) in &offsets {
            let consumed = &input.records[..input.offsets.partition_point(|at| at < offset)];
            let consumed: Vec<i64> =
                consumed.iter().map(|it| ledger.check(it).unwrap().1).collect();
            let own = visible.clone().filter(|transaction| transaction.worker == *name);
            let processed: Vec<i64> = own.flat_map(|it| it.inputs.clone()).collect();
            if processed != consumed {
                return Err(here(format!("NOT ONCE: {name} has {processed:?} of {consumed:?}")));
            }
        }
        let updates = visible.filter(|transaction| transaction.topics.contains(&TABLE));
        let expected =
            table(updates.flat_map(|it| it.inputs.iter().map(|input| row(it.worker, *input))));
        if found != expected {
            return Err(format!("TABLE: node {node} has {found:?}, not {expected:?}"));
        }
    }
    Ok(())
}

/// The numbers of the transactions that a replica shows. It must show all records of each one, and
/// each one whose commit was confirmed.
fn whole_transactions(
    ledger: &Ledger,
    streams: &BTreeMap<&str, Committed>,
) -> Result<BTreeSet<usize>, String> {
    let mut checkers = BTreeMap::<&str, Checker>::new();
    for (topic, read) in streams {
        checkers.entry(topic).or_default().take(ledger, &read.records)?;
    }
    let visible: BTreeSet<usize> =
        checkers.values().flat_map(|it| it.read.keys()).copied().collect();
    for (number, transaction) in ledger.transactions.iter().enumerate() {
        if transaction.progress == Progress::Committed && !visible.contains(&number) {
            return Err(format!("LOST: the confirmed commit of {transaction:?}"));
        }
        for (topic, checker) in checkers.iter().filter(|_| visible.contains(&number)) {
            let read = checker.read.get(&number);
            if read != transaction.topics.contains(topic).then_some(&transaction.inputs) {
                return Err(format!("PARTIAL: {topic} has {read:?} of {transaction:?}"));
            }
        }
    }
    Ok(visible)
}

fn table(records: impl Iterator<Item = Record>) -> Vec<Record> {
    records.collect::<BTreeMap<_, _>>().into_iter().filter(|(_, value)| value.is_some()).collect()
}

fn run(seed: u64, nodes: usize, mutation: Option<Mutation>) -> Result<usize, String> {
    let stage = stage(seed, nodes, "3", mutation);
    let ledger = stage.add_workers();
    for _ in 0..stage.below(4, 7) {
        stage.run_for(0, 5_000)?;
        stage.round()?;
    }
    stage.judge(ledger)
}

#[test]
fn transactions_are_atomic_under_every_fault() {
    let commits = for_seeds(4, |seed| {
        run(seed, if seed.is_multiple_of(3) { 1 } else { 3 }, None)
            .unwrap_or_else(|what| panic!("seed {seed}: {what}"))
    });
    println!("transactions committed: {commits:?}");
}

/// The others compact past the entries that it lacks, and remove tombstones that it has never seen.
#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn a_replica_that_was_away_copies_the_compacted_log() {
    let stage = stage(1, 3, "3", None);
    let ledger = stage.add_workers();
    stage.run_for(2_000, 2_000).unwrap();
    stage.cluster.crash(3, CrashKind::Kill);
    stage.run_for(16_000, 16_000).unwrap();
    for operations in [300, 600, 900] {
        stage.cluster.restart_until(3, operations, CrashKind::PowerCut);
    }
    assert!(stage.judge(ledger.clone()).unwrap() > 100);
    stage.cluster.crash(3, CrashKind::PowerCut);
    stage.judge(ledger).unwrap();
    stage.cluster.client(|client| async move {
        client.shard.sleep(Duration::from_secs(10)).await;
        for node in 1..=3 {
            let mut outputs = BTreeSet::new();
            for topic in OUTPUTS {
                outputs.extend(all(&client, node, topic).await);
            }
            let (rows, inputs) = (all(&client, node, TABLE).await.len(), outputs.len());
            assert!(rows < inputs / 5, "node {node} keeps {rows} of {inputs} records");
        }
    });
}

/// Power is lost again and again while the cleaner works through its backlog.
fn interrupt_compaction(seed: u64, mutation: Option<Mutation>) -> Result<usize, String> {
    let stage = stage(seed, 1, "1", mutation);
    stage
        .cluster
        .client(|client| async move { client.set(1, TABLE, "cleanup.policy", "delete").await });
    let ledger = stage.add_workers();
    stage.run_for(8_000, 8_000)?;
    stage.settle()?;
    stage
        .cluster
        .client(|client| async move { client.set(1, TABLE, "cleanup.policy", "compact").await });
    for _ in 0..20 {
        let (cluster, id) = (&stage.cluster, stage.cluster.node(1));
        let kind = if stage.below(0, 2) == 0 { CrashKind::Kill } else { CrashKind::PowerCut };
        cluster.sim.crash_at_disk_operation(
            id,
            cluster.disk(1).operations() + stage.below(1, 300),
            kind,
        );
        if cluster.sim.run_until(|sim| !sim.is_running(id), Duration::from_secs(4)) {
            cluster.revive(1);
        }
    }
    stage.judge(ledger)
}

#[test]
fn compaction_survives_a_crash_at_any_step() {
    for_seeds(4, |seed| interrupt_compaction(seed, None).unwrap());
}

/// A batch that ends with its block is moved to its segment as a whole. Then the checkpoint
/// includes the last entry, and a restarted follower is given none.
#[test]
fn a_restarted_follower_serves_read_committed_without_a_new_entry() {
    let Stage { cluster, .. } = stage(1, 3, "3", None);
    let follower = cluster.ask(async |client| {
        client.in_sync(1, INPUT, &[1, 2, 3]).await;
        let (leader, now_ms) = (client.leaders(1, INPUT).await[0], client.shard.wall_ms());
        let batch = |bytes| BatchBuilder::new().record(now_ms, None, Some(&vec![b'.'; bytes]));
        let mut batches = (4_000..4_096).map(|bytes| batch(bytes).build().unwrap().bytes);
        let block = batches.find(|batch| batch.len() == rt::BLOCK_BYTES).unwrap();
        let response = client.call(leader, &produce_request(INPUT, 0, block), 10).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        client.shard.sleep(Duration::from_secs(1)).await;
        leader % 3 + 1
    });
    cluster.stop(follower);
    cluster.revive(follower);
    cluster.client(move |client| async move {
        client.in_sync(follower, INPUT, &[1, 2, 3]).await;
        let read = client.read_committed(follower, INPUT, 0).await.unwrap();
        assert_eq!((read.high_watermark, read.last_stable_offset, read.offsets), (1, 1, vec![0]));
    });
}

/// The transaction stays open, and the last stable offset is never below the log start.
#[test]
fn records_are_deleted_under_an_open_transaction() {
    let Stage { cluster, .. } = stage(1, 3, "3", None);
    cluster.client(|client| async move {
        let leader = client.leaders(1, INPUT).await[0];
        let mut producer = Producer::start(&client, "a", true).await;
        assert_eq!(client.produce(leader, INPUT, 0, "plain").await, (0, 0));
        producer.send(INPUT, &[row("a", 1), row("a", 2)]).await.unwrap();
        assert_eq!(client.produce(leader, INPUT, 0, "plain").await, (0, 3));
        assert_eq!(client.stable_end(leader, INPUT, 0).await, Some(1));
        let request = requests::delete_records(INPUT, 0, 2, 5_000);
        assert_eq!(client.call(leader, &request, 2).await.topics[0].partitions[0].low_watermark, 2);
        assert_eq!(client.stable_end(leader, INPUT, 0).await, Some(2));
        let read = client.read_committed(leader, INPUT, 2).await.unwrap();
        assert_eq!((read.next, read.last_stable_offset, read.high_watermark), (2, 2, 4));
    });
    // The next leader knows the transaction too, which times out.
    (1..=3).for_each(|node| cluster.crash(node, CrashKind::PowerCut));
    (1..=3).for_each(|node| cluster.restart(node));
    cluster.await_starts(2);
    cluster.client(|client| async move {
        loop {
            match client.stable_end(client.any_node(), INPUT, 0).await {
                None | Some(2) => client.shard.sleep(Duration::from_millis(50)).await,
                stable => break assert_eq!(stable, Some(5)),
            }
        }
        client.shard.sleep(Duration::from_secs(1)).await;
        for node in 1..=3 {
            let read = client.read_committed(node, INPUT, 2).await.unwrap();
            assert_eq!((read.offsets, read.next), (vec![3], 5), "node {node}");
        }
    });
}

/// A node that wins a partition again reloads its groups. The former coordinator may have
/// appended a marker just before, and the partition takes its repetition for done.
#[test]
fn groups_that_are_loaded_get_the_marker_that_is_not_committed_yet() {
    let (sim, found) = (Simulation::new(1, SimOptions::default()), Rc::new(Cell::new(None)));
    let told = found.clone();
    sim.add_node("broker", 1, move |shard| {
        let told = told.clone();
        async move {
            let options = Arc::new(Options::new(shards::metadata::NodeId(1), "/data".into()));
            let broker = bootstrap::start(&shard, &options, |_| {}).await.unwrap();
            let addresses = vec![shard.resolve("broker", PORT).await.unwrap()[0].ip()];
            let client = ClusterClient { shard, addresses };
            assert_eq!(client.create(1, INPUT, 1, 1).await, 0);
            client.transaction_coordinator("a").await;
            Producer::start(&client, "a", false).await.send_offset("a", 7).await.unwrap();
            let (group, _) = leader_rpc::home_of(&broker.image(), OFFSETS_TOPIC, "a").unwrap();
            let partition = broker.partition(group).unwrap();
            let open = partition.borrow().producers().active().next().unwrap();
            let producer = transactions::Producer { id: open.producer_id, epoch: open.epoch };
            let decision =
                Decision { producer, marker: Marker::Commit, coordinator_epoch: 0, serial: 1 };
            rt::either(markers::write(&broker, &partition, decision), ready(())).await;
            assert_eq!((partition.borrow().high_watermark(), partition.borrow().log_end()), (1, 2));
            broker.lead_coordinator(partition.clone());
            while markers::write(&broker, &partition, decision).await.is_err() {
                client.shard.sleep(Duration::from_millis(10)).await;
            }
            told.set(Some(client.stable_offset("a").await));
        }
    });
    sim.run_until(|_| found.get().is_some(), LIMIT);
    assert_eq!(found.get(), Some(7));
}

/// The coordinator loses its power before a decision to commit is durable. Then the client aborts.
fn lose_a_decision(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let (stage, found) = (stage(seed, 3, "1", mutation), Rc::new(RefCell::new(None)));
    let told = found.clone();
    stage.history.borrow_mut().clients = 1;
    stage.add_client(move |client, history| {
        let told = told.clone();
        async move {
            let mut producer = Producer::start(&client, "a", true).await;
            producer.send(OUTPUTS[0], &[("1".to_owned(), Some("a 0".to_owned()))]).await.unwrap();
            told.replace(Some(client.transaction_coordinator("a").await));
            assert!(client
                .shard
                .timeout(Duration::from_millis(100), producer.end(true))
                .await
                .is_err());
            client.shard.sleep(Duration::from_secs(1)).await;
            if producer.end(false).await.is_ok() && !all(&client, 1, OUTPUTS[0]).await.is_empty() {
                history.borrow_mut().violate("ABORTED: a record is read".to_owned());
            }
            history.borrow_mut().finished += 1;
        }
    });
    stage.cluster.sim.run_until(|_| found.borrow().is_some(), LIMIT);
    let coordinator = found.take().unwrap();
    stage
        .cluster
        .disk(coordinator)
        .set_faults(DiskFaults { slow_by_ns: 1_000_000_000, ..DiskFaults::default() });
    stage.run_for(200, 200)?;
    stage.cluster.crash(coordinator, CrashKind::PowerCut);
    stage.settle()
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_marker_before_decision() {
    let mutation = Mutation::MarkerBeforeDecision;
    assert_revealed(mutation, 40, &["ABORTED"], |seed| {
        lose_a_decision(seed, None).unwrap();
        lose_a_decision(seed, Some(mutation))
    });
}

#[test]
fn mutation_accept_fenced_epoch() {
    let mutation = Mutation::AcceptFencedEpoch;
    assert_revealed(mutation, 8, &["ABORTED", "NOT ONCE"], |seed| {
        run(seed, 1, Some(mutation)).map(drop)
    });
}

#[test]
fn mutation_stable_offset_ahead() {
    let mutation = Mutation::StableOffsetAhead;
    assert_revealed(mutation, 8, &["ABORTED", "NOT ONCE"], |seed| {
        run(seed, 1, Some(mutation)).map(drop)
    });
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_segment_swap_before_sync() {
    let mutation = Mutation::SegmentSwapBeforeSync;
    assert_revealed(mutation, 10, &["STUCK"], |seed| {
        interrupt_compaction(seed, None).unwrap();
        interrupt_compaction(seed, Some(mutation)).map(drop)
    });
}
