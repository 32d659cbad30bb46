//! Transactions and compaction under the faults of `faults.rs`, on one node and on three (R18, R20).
//!
//! The input of a worker is the numbers from 0, and its committed offset says how far it is. In each
//! transaction it writes some of them to two topics, updates a table in a compacted topic, and commits
//! its offset. Workers abort, time out, are replaced in mid-transaction, and continue as zombies.
//! On every replica each input must be in the outputs exactly once, and the table must match.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use rt::sim::{assert_revealed, for_seeds, CrashKind, DiskFaults};
use rt::Mutation;

use crate::client::ClusterClient;
use crate::faults::Stage;
use crate::ground::{options, Cluster};
use crate::history::{History, Shared};
use crate::transactional::{Producer, Record, INPUT, TIMEOUT};

const OUTPUTS: [&str; 2] = ["left", "right"];
const TABLE: &str = "table";
const WORKERS: [&str; 3] = ["a", "b", "c"];
/// The codes after which a client starts again.
const FENCED: [i16; 4] = [47, 48, 90, 120];

/// What the workers have done and were told.
#[derive(Default)]
struct Ledger {
    /// Each transaction has a number, which is the key of its output.
    transactions: u64,
    /// Those for which a commit was requested, and those for which it was confirmed.
    committing: BTreeSet<u64>,
    committed: BTreeSet<u64>,
}

type SharedLedger = Rc<RefCell<Ledger>>;

fn stage(
    seed: u64,
    nodes: usize,
    coordinator_replicas: &'static str,
    mutation: Option<Mutation>,
) -> Stage {
    let cluster = Cluster::with_options(seed, &vec![Duration::ZERO; nodes], move |node, nodes| {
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
    });
    mutation.into_iter().for_each(|mutation| cluster.world.set_mutation(mutation, true));
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.acquainted(nodes).await;
        for topic in [INPUT, OUTPUTS[0], OUTPUTS[1], TABLE] {
            assert_eq!(client.create(1, topic, 1, nodes as i16).await, 0);
        }
        client.set(1, TABLE, "cleanup.policy", "compact").await;
        client.transaction_coordinator("a").await;
    });
    Stage { cluster, nodes, history: History::new(0, 0) }
}

impl Stage {
    fn add_workers(&self) -> SharedLedger {
        let ledger = SharedLedger::default();
        self.history.borrow_mut().clients = WORKERS.len();
        for name in WORKERS {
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
        let commits = ledger.borrow().committed.len();
        self.audit(async move |client, _| audit(client, &ledger).await).map(|()| commits)
    }
}

async fn work(client: ClusterClient, history: Shared, ledger: SharedLedger, name: &'static str) {
    let (shard, mut zombie) = (&client.shard, None);
    while !history.borrow().finish {
        let mut producer = Producer::start(&client, name, !shard.random().is_multiple_of(3)).await;
        let mut next = client.stable_offset(name).await;
        while !history.borrow().finish {
            let before = producer.clone();
            match transform(&client, &ledger, (name, &mut producer), next, zombie.take()).await {
                Ok(end) => next = end,
                Err(code) => {
                    assert!(FENCED.contains(&code), "worker {name} gets error {code}");
                    zombie = Some(producer);
                    break;
                }
            }
            // With the older protocol, a late request cannot be told from one of the next transaction.
            zombie = Some(before).filter(|before| before.bumps && shard.random().is_multiple_of(4));
            shard.sleep(Duration::from_millis(shard.random() % 150)).await;
        }
    }
    history.borrow_mut().finished += 1;
}

/// One transaction, during which a `zombie` with an earlier epoch writes and commits. Returns the next input.
async fn transform(
    client: &ClusterClient,
    ledger: &SharedLedger,
    (name, producer): (&str, &mut Producer),
    first: i64,
    zombie: Option<Producer>,
) -> Result<i64, i16> {
    ledger.borrow_mut().transactions += 1;
    let (number, shard) = (ledger.borrow().transactions, &client.shard);
    let inputs = first..first + 1 + (shard.random() % 4) as i64;
    let output: Vec<Record> =
        inputs.clone().map(|input| (number.to_string(), Some(format!("{name} {input}")))).collect();
    producer.send(OUTPUTS[0], &output).await?;
    if let Some(mut zombie) = zombie {
        let _ = zombie.send(OUTPUTS[1], &[("0".to_owned(), Some("zombie 0".to_owned()))]).await;
        let _ = zombie.end(true).await;
    }
    producer.send(TABLE, &inputs.clone().map(|input| row(name, input)).collect::<Vec<_>>()).await?;
    producer.send_offset(inputs.end).await?;
    producer.send(OUTPUTS[1], &output).await?;
    match shard.random() % 60 {
        0 => shard.sleep(TIMEOUT * 2).await,
        1..=4 => return Err(FENCED[0]),
        5..=14 => return producer.end(false).await.map(|()| first),
        _ => {}
    }
    ledger.borrow_mut().committing.insert(number);
    producer.end(true).await?;
    ledger.borrow_mut().committed.insert(number);
    Ok(inputs.end)
}

/// What an input writes to the table. A key is in use for a while and never again, so a record or
/// tombstone that compaction loses is not replaced by a later one.
fn row(worker: &str, input: i64) -> Record {
    (format!("{worker} {} {}", input / 100, input % 9), (input % 4 > 0).then(|| input.to_string()))
}

/// Checks an output from its start.
#[derive(Default)]
struct Checker {
    next: BTreeMap<String, i64>,
    transactions: BTreeSet<u64>,
}

impl Checker {
    fn take(&mut self, ledger: &Ledger, records: Vec<Record>) -> Result<(), String> {
        for (key, value) in records {
            let (number, value) = (key.parse().unwrap(), value.unwrap());
            if !ledger.committing.contains(&number) {
                return Err(format!("ABORTED: `{value}` of transaction {number} is read"));
            }
            let (worker, input) = value.split_once(' ').unwrap();
            let next = self.next.entry(worker.to_owned()).or_default();
            if input != next.to_string() {
                return Err(format!("NOT ONCE: `{value}` instead of input {next}"));
            }
            *next += 1;
            self.transactions.insert(number);
        }
        Ok(())
    }
}

/// Follows an output while the faults happen, on any replica.
async fn watch(client: ClusterClient, history: Shared, ledger: SharedLedger) {
    let (mut checker, mut offset) = (Checker::default(), 0);
    while !history.borrow().finish {
        if let Some(read) = client.read_committed(client.any_node(), OUTPUTS[0], offset).await {
            offset = read.next;
            checker
                .take(&ledger.borrow(), read.records)
                .unwrap_or_else(|what| history.borrow_mut().violate(what));
        }
        client.shard.sleep(Duration::from_millis(50)).await;
    }
}

/// All records of a replica, once it has the leader's end and no transaction is open.
async fn all(client: &ClusterClient, node: usize, topic: &str) -> Vec<Record> {
    loop {
        let leader = client.leaders(node, topic).await[0];
        let end = client.end(leader, topic, 0).await;
        match client.read_committed(node, topic, 0).await {
            Some(read) if read.next == read.high_watermark && (0, read.next) == end => {
                return read.records
            }
            _ => client.shard.sleep(Duration::from_millis(500)).await,
        }
    }
}

async fn audit(client: &ClusterClient, ledger: &SharedLedger) -> Result<(), String> {
    let mut offsets = BTreeMap::new();
    for name in WORKERS {
        offsets.insert(name.to_owned(), client.stable_offset(name).await);
    }
    offsets.retain(|_, offset| *offset > 0);
    let expected =
        table(offsets.iter().flat_map(|(name, end)| (0..*end).map(|input| row(name, input))));
    let mut visible = None;
    for node in 1..=client.addresses.len() {
        for topic in OUTPUTS {
            let (records, mut checker) = (all(client, node, topic).await, Checker::default());
            checker.take(&ledger.borrow(), records)?;
            if !checker.transactions.is_superset(&ledger.borrow().committed) {
                return Err(format!("LOST: a confirmed commit in {topic} on node {node}"));
            }
            if checker.next != offsets
                || *visible.get_or_insert(checker.transactions.clone()) != checker.transactions
            {
                return Err(format!(
                    "PARTIAL: {topic} on node {node}: {:?}, not {offsets:?}",
                    checker.next
                ));
            }
        }
        let found = table(all(client, node, TABLE).await.into_iter());
        if found != expected {
            return Err(format!("TABLE: node {node} has {found:?}, not {expected:?}"));
        }
    }
    Ok(())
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
    let commits =
        for_seeds("-p chronik-bootstrap --test cluster atomic_under_every_fault", 3, |seed| {
            run(seed, if seed.is_multiple_of(3) { 1 } else { 3 }, None)
                .unwrap_or_else(|what| panic!("seed {seed}: {what}"))
        });
    println!("transactions committed: {commits:?}");
}

/// The others compact past the entries that it lacks, and remove tombstones that it has never seen.
#[test]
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
            let (rows, inputs) =
                (all(&client, node, TABLE).await.len(), all(&client, node, OUTPUTS[0]).await.len());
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
        cluster.world.crash_at_disk_operation(
            id,
            cluster.disk(1).operations() + stage.below(1, 300),
            kind,
        );
        if cluster.world.run_until(|world| !world.is_running(id), Duration::from_secs(4)) {
            cluster.revive(1);
        }
    }
    stage.judge(ledger)
}

#[test]
fn compaction_survives_a_crash_at_any_step() {
    for_seeds("-p chronik-bootstrap --test cluster crash_at_any_step", 4, |seed| {
        interrupt_compaction(seed, None).unwrap()
    });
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
    stage.cluster.world.run_until(|_| found.borrow().is_some(), crate::ground::LIMIT);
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
fn mutation_marker_before_decision() {
    let mutation = Mutation::MarkerBeforeDecision;
    assert_revealed(mutation, 20, &["ABORTED"], |seed| {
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
fn mutation_swap_before_sync() {
    let mutation = Mutation::SwapBeforeSync;
    assert_revealed(mutation, 10, &["STUCK"], |seed| {
        interrupt_compaction(seed, Some(mutation)).map(drop)
    });
}
