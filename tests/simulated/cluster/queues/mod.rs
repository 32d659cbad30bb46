//! Workers of a share group that go on whatever happens to the cluster.
//!
//! A worker accepts, releases or rejects each record by its offset and delivery count, and sometimes drops its connection
//! while it holds records. No record may return after a confirmed acceptance or rejection. In the end, each record was
//! accepted or has a dead letter. A worker is never given an offset without a record. If the history's records have keys,
//! the group orders them and lets them wait, which `turns.rs` checks.

mod costs;
mod interruptions;
mod jobs;
mod turns;
mod waits;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::ShareFetchRequest;
use net::batch::Batches;
use net::client::Client;
use net::records::DecompressedRecords;
use requests::share::{self, ACCEPT, REJECT, RELEASE};
use rt::sim::{assert_revealed, CrashKind};
use rt::Mutation;

use self::turns::{Turns, BACKOFF_MS, DELAY_MS};
use crate::cluster::client::{fetch_request, ClusterClient};
use crate::cluster::clients::{Broken, TOPIC};
use crate::cluster::exactly_once::busy_options;
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::ground::Cluster;
use crate::cluster::history::Shared;
use crate::cluster::transactional::Producer;
use crate::seeds::for_seeds;

const GROUP: &str = "workers";
const LETTERS: &str = "dlq.history";
const TABLE: &str = "table";
const ABORTED: &str = "aborted";
const WORKERS: usize = 3;
const DELIVERY_LIMIT: i16 = 3;
/// Longer than a broker waits for the store of an acknowledgement.
const TIMEOUT: Duration = Duration::from_secs(7);
const PAUSE: Duration = Duration::from_millis(80);
/// After the faults, the lags must change within this time until they are 0.
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);

/// A partition and an offset.
type Place = (i32, i64);

#[derive(Default)]
struct Ledger {
    topic: &'static str,
    /// The records that a compacted topic has kept. In another topic, each offset has one.
    kept: Option<BTreeSet<Place>>,
    /// Acceptances that were sent, whether or not they took effect.
    accepted: BTreeSet<Place>,
    /// Acceptances and rejections that a broker has confirmed, with the order in which that happened.
    confirmed: BTreeMap<Place, usize>,
    /// A worker has received a batch from which compaction has removed records.
    has_seen_holes: bool,
    is_draining: bool,
    /// Of an ordered group.
    turns: Option<Turns>,
    /// The nodes that were dead for good when the drain began. Their timeouts would use up [`PROGRESS_LIMIT`].
    dead: Vec<usize>,
}

impl Ledger {
    fn random_node(&self, client: &ClusterClient) -> usize {
        let mut nodes = std::iter::repeat_with(|| client.any_node());
        nodes.find(|node| !self.dead.contains(node)).expect("the nodes repeat")
    }
}

pub struct Workers(Rc<RefCell<Ledger>>);

impl Workers {
    pub fn start(stage: &Stage) -> Workers {
        Workers::on(stage, TOPIC)
    }

    fn on(stage: &Stage, topic: &'static str) -> Workers {
        let replicas = stage.nodes.min(3) as i16;
        let turns = stage.history.borrow().has_keys.then(Turns::default);
        let is_ordered = turns.is_some();
        stage.cluster.ask(async move |client| {
            configure(&client, replicas).await;
            if is_ordered {
                set(&client, "share.key.ordering.enable", true).await;
                set(&client, "share.retry.backoff.ms", BACKOFF_MS).await;
                set(&client, "share.delivery.delay.ms", DELAY_MS).await;
            }
        });
        let ledger = Rc::new(RefCell::new(Ledger { topic, turns, ..Ledger::default() }));
        for number in 0..WORKERS {
            let ledger = ledger.clone();
            stage.add_client(move |client, history| {
                Worker { client, history, ledger: ledger.clone(), name: format!("worker-{number}") }
                    .run()
            });
        }
        Workers(ledger)
    }

    /// To be called when the faults have ended and nothing is produced any more.
    pub fn drain(&self, stage: &Stage) -> Result<(), String> {
        self.0.borrow_mut().is_draining = true;
        self.0.borrow_mut().dead =
            (1..=stage.nodes).filter(|node| stage.cluster.is_dead(*node)).collect();
        let ledger = self.0.clone();
        let outcome = stage.cluster.job(async move |client| {
            let (mut deadline, mut lags) = (client.shard.now() + PROGRESS_LIMIT, Vec::new());
            let node = || ledger.borrow().random_node(&client);
            while client.shard.now() < deadline {
                if let Some(new) = lags_of(&client, node()).await.ok().filter(|it| *it != lags) {
                    (deadline, lags) = (client.shard.now() + PROGRESS_LIMIT, new);
                }
                if lags.len() == PARTITIONS
                    && lags.iter().all(|(_, lag)| *lag == 0)
                    && let Ok(letters) = dead_letters(&client, node()).await
                {
                    return check(&ledger.borrow(), &lags, &letters);
                }
                client.shard.sleep(10 * PAUSE).await;
            }
            Err(format!("STUCK: the share group has the start offsets and lags {lags:?}"))
        });
        let outcome = outcome.finish(&stage.cluster.sim, 20 * PROGRESS_LIMIT);
        stage.history.borrow().violation.clone().map_or(outcome, Err)
    }
}

async fn configure(client: &ClusterClient, replicas: i16) {
    let letters = requests::new_topic(
        LETTERS,
        1,
        replicas,
        &[("errors.deadletterqueue.group.enable", "true")],
    );
    assert_eq!(
        client.call(1, &requests::create_topics([letters], 30_000), 5).await.topics[0].error_code,
        0
    );
    for (key, value) in [
        ("share.auto.offset.reset", "earliest"),
        ("share.record.lock.duration.ms", "15000"),
        ("share.delivery.count.limit", &DELIVERY_LIMIT.to_string()),
        ("share.partition.max.record.locks", "100"),
        ("errors.deadletterqueue.topic.name", LETTERS),
    ] {
        set(client, key, value).await;
    }
}

async fn set(client: &ClusterClient, key: &str, value: impl ToString) {
    assert_eq!(client.alter(1, (32, GROUP), key, &value.to_string()).await, 0);
}

fn check(ledger: &Ledger, starts: &[(i64, i64)], letters: &BTreeSet<Place>) -> Result<(), String> {
    let is_kept = |place: &Place| ledger.kept.as_ref().is_none_or(|it| it.contains(place));
    let needs_acceptance = |place: &Place| is_kept(place) && !letters.contains(place);
    ledger.turns.iter().try_for_each(|it| it.check_acceptances(needs_acceptance))?;
    let mut all = (0..)
        .zip(starts)
        .flat_map(|(partition, (end, _))| (0..*end).map(move |it| (partition, it)));
    match all.find(|place| needs_acceptance(place) && !ledger.accepted.contains(place)) {
        Some(place) => Err(format!("LOST: {place:?} was not accepted, and has no dead letter")),
        None => Ok(()),
    }
}

async fn coordinator(client: &ClusterClient, asked: usize) -> Result<usize, Broken> {
    let found = client.ask(asked, &super::client::coordinator_request(GROUP), 4).await?;
    usize::try_from(found.coordinators[0].node_id.0).or(Err(Broken))
}

/// The start offset and the lag of each partition.
async fn lags_of(client: &ClusterClient, asked: usize) -> Result<Vec<(i64, i64)>, Broken> {
    Ok(share::lags(
        &client.ask(coordinator(client, asked).await?, &share::describe_offsets(GROUP), 1).await?,
    ))
}

async fn dead_letters(client: &ClusterClient, asked: usize) -> Result<BTreeSet<Place>, Broken> {
    let shown = client.ask(asked, &requests::metadata(&[LETTERS]), 12).await?;
    let leader = usize::try_from(shown.topics[0].partitions.first().ok_or(Broken)?.leader_id.0)
        .or(Err(Broken))?;
    let (mut letters, mut offset) = (BTreeSet::new(), 0);
    loop {
        let found = client.ask(leader, &fetch_request(LETTERS, 0, offset), 10).await?;
        let found = Some(&found.responses[0].partitions[0])
            .filter(|it| it.error_code == 0)
            .ok_or(Broken)?;
        if offset >= found.high_watermark {
            return Ok(letters);
        }
        for batch in Batches::new(found.records.clone().unwrap_or_default()).flatten() {
            for record in DecompressedRecords::new(&batch, 1 << 20).unwrap().iter().flatten() {
                let texts = Vec::from_iter(
                    record.headers().flatten().map(|it| String::from_utf8_lossy(it.value.unwrap())),
                );
                letters.insert((texts[1].parse().unwrap(), texts[2].parse().unwrap()));
            }
            offset = batch.header.next_offset();
        }
    }
}

struct Worker {
    client: ClusterClient,
    history: Shared,
    ledger: Rc<RefCell<Ledger>>,
    name: String,
}

impl Worker {
    async fn run(self) {
        loop {
            let _ = self.session().await;
            self.pause().await;
        }
    }

    async fn pause(&self) {
        let (pause, is_draining) =
            (self.client.any_time(19) + PAUSE, self.ledger.borrow().is_draining);
        match is_draining {
            true => self.client.shard.sleep(PAUSE).await,
            false => self.client.pause_between_requests(&self.history, pause).await,
        }
    }

    /// Joins, and works at the leader of some partition until something fails. It also asks for partitions that other
    /// nodes lead, and keeps asking a leader that was replaced.
    async fn session(&self) -> Result<(), Broken> {
        let (client, shard) = (&self.client, &self.client.shard);
        let topic = self.ledger.borrow().topic;
        let node = || self.ledger.borrow().random_node(client);
        client
            .ask(
                coordinator(client, node()).await?,
                &share::heartbeat(GROUP, &self.name, 0, topic),
                1,
            )
            .await?;
        let topic = client.ask(node(), &requests::metadata(&[topic]), 12).await?.topics.remove(0);
        let partition = topic.partitions.get(shard.random() as usize % PARTITIONS).ok_or(Broken)?;
        let mut connection =
            client.connect(usize::try_from(partition.leader_id.0).or(Err(Broken))?).await?;
        let mut verdicts = vec![Vec::new(); PARTITIONS];
        let (wait_ms, max_records) =
            if self.ledger.borrow().is_draining { (50, 500) } else { (500, 40) };
        for epoch in 0..2 + shard.random() as i32 % 8 {
            let partitions = Vec::from_iter((0..).zip(verdicts.iter().map(Vec::as_slice)));
            let request = share::fetch((GROUP, &self.name, epoch), topic.topic_id, &partitions)
                .with_max_wait_ms(wait_ms)
                .with_max_records(max_records);
            verdicts = self.exchange(&mut connection, &request, &verdicts).await?;
            self.pause().await;
        }
        Ok(())
    }

    /// Sends the verdicts, and returns those on the new records.
    async fn exchange(
        &self,
        connection: &mut Client,
        request: &ShareFetchRequest,
        verdicts: &[Vec<(i64, i8)>],
    ) -> Result<Vec<Vec<(i64, i8)>>, Broken> {
        for (partition, own) in (0..).zip(verdicts) {
            let accepted = own.iter().filter(|it| it.1 == ACCEPT).map(|it| (partition, it.0));
            self.ledger.borrow_mut().accepted.extend(accepted);
        }
        let (confirmed_before, sent) =
            (self.ledger.borrow().confirmed.len(), self.client.shard.now());
        self.ledger.borrow_mut().turns.iter_mut().for_each(|it| it.note_sent(verdicts, sent));
        let response = self.client.shard.timeout(TIMEOUT, connection.call(request, 2)).await;
        let response = response.or(Err(Broken))?.or(Err(Broken))?;
        (response.error_code == 0).then_some(()).ok_or(Broken)?;
        let mut next = vec![Vec::new(); PARTITIONS];
        for found in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let (number, mut ledger) = (found.partition_index, self.ledger.borrow_mut());
            for (offset, _) in verdicts[number as usize]
                .iter()
                .filter(|it| it.1 != RELEASE && found.acknowledge_error_code == 0)
            {
                let order = ledger.confirmed.len();
                ledger.confirmed.entry((number, *offset)).or_insert(order);
            }
            if let Some(turns) = &mut ledger.turns {
                let times = sent..self.client.shard.now();
                let checked = turns.note_response(found, &verdicts[number as usize], times);
                checked.unwrap_or_else(|what| self.history.borrow_mut().violate(what));
            }
            let mut batches = Batches::new(found.records.clone().unwrap_or_default()).flatten();
            ledger.has_seen_holes |=
                batches.any(|it| it.header.record_count <= it.header.last_offset_delta);
            next[number as usize] = self.judge(found, ledger.is_draining, |place| {
                ledger.confirmed.get(&place).is_some_and(|it| *it < confirmed_before)
            });
        }
        Ok(next)
    }

    fn judge(
        &self,
        found: &PartitionData,
        is_draining: bool,
        was_confirmed: impl Fn(Place) -> bool,
    ) -> Vec<(i64, i8)> {
        let mut received = BTreeSet::new();
        let batches = Batches::new(found.records.clone().unwrap_or_default()).flatten();
        for batch in batches.filter(|it| !it.header.is_control()) {
            let records = DecompressedRecords::new(&batch, 1 << 20).unwrap();
            let jobs = records.iter().flatten().filter(|it| it.value != Some(ABORTED.as_bytes()));
            received.extend(jobs.map(|it| it.offset));
        }
        let mut verdicts = Vec::new();
        for acquired in &found.acquired_records {
            for offset in acquired.first_offset..=acquired.last_offset {
                let (place, count) = ((found.partition_index, offset), acquired.delivery_count);
                let is_sent = received.contains(&offset);
                if was_confirmed(place) || count > DELIVERY_LIMIT || !is_sent {
                    let what = format!(
                        "REDELIVERED: {place:?} with count {count}, with its record: {is_sent}"
                    );
                    self.history.borrow_mut().violate(what);
                }
                verdicts.push(match offset % 23 {
                    3 => (offset, REJECT),
                    _ if is_draining => (offset, ACCEPT),
                    7 => (offset, RELEASE),
                    9..=11 if count == 1 => (offset, RELEASE),
                    _ => (offset, ACCEPT),
                });
            }
        }
        verdicts
    }
}

/// Compaction removes most records of these transactions, and a third of them is aborted.
async fn write_table(client: ClusterClient) {
    for round in 0..60 {
        let mut producer = Producer::start(&client, TABLE, true).await;
        let commits = round % 3 != 0;
        let records = Vec::from_iter((0..12).map(|at| match (commits, client.one_in(4)) {
            (false, _) => (format!("{at}"), Some(ABORTED.to_owned())),
            (_, true) => (format!("{round}-{at}"), Some("unique".to_owned())),
            _ => (format!("{at}"), Some("replaced".to_owned())),
        }));
        if producer.send(TABLE, &records).await.is_ok() {
            let _ = producer.end(commits).await;
        }
        client.shard.sleep(4 * PAUSE).await;
    }
    // It ends an open transaction.
    Producer::start(&client, TABLE, true).await;
}

fn run_on_table(seed: u64, is_ordered: bool) -> Result<bool, String> {
    let cluster = Cluster::with_options(seed, &[Duration::ZERO; 3], |node, nodes| {
        busy_options(node, nodes, "3")
    });
    let stage = Stage::on(cluster, 3, 3);
    stage.history.borrow_mut().is_light = true;
    stage.history.borrow_mut().has_keys = is_ordered;
    stage.cluster.ask(async |client| {
        assert_eq!(client.create(1, TABLE, PARTITIONS, 3).await, 0);
        client.set(1, TABLE, "cleanup.policy", "compact").await;
        assert_eq!(
            client.alter(1, (32, GROUP), "share.isolation.level", "read_committed").await,
            0
        );
        client.transaction_coordinator(TABLE).await;
    });
    let writing = stage.cluster.job(write_table);
    stage.run_for(5_000, 8_000)?;
    let workers = Workers::on(&stage, TABLE);
    (0..4).try_for_each(|_| stage.round().map(drop))?;
    stage.settle()?;
    writing.finish(&stage.cluster.sim, 10 * PROGRESS_LIMIT);
    let kept = stage.cluster.ask(async |client| {
        // A replica that compacts later may have other records, but all keep the unique keys.
        let kept = client.committed_records(TABLE, 0).await.into_iter();
        BTreeSet::from_iter(kept.filter(|it| it.1 == "unique").map(|it| (0, it.0)))
    });
    assert!(kept.len() > 20, "{kept:?}");
    workers.0.borrow_mut().kept = Some(kept);
    workers.drain(&stage).map(|()| workers.0.borrow().has_seen_holes)
}

#[test]
fn compacted_and_transactional_queues_survive_every_fault() {
    for is_ordered in [false, true] {
        let run = |seed| {
            run_on_table(seed, is_ordered).unwrap_or_else(|what| panic!("seed {seed}: {what}"))
        };
        assert!(for_seeds(2, run).contains(&true));
    }
}

/// A leader keeps its majority but cannot reach the coordinator, and then crashes.
fn lose_unstored_changes(stage: &Stage) -> Result<(), String> {
    let coordinator = stage.cluster.ask(async |client| client.coordinator(1, GROUP).await);
    let leader = (coordinator + stage.below(0, 1) as usize) % 3 + 1;
    stage.cluster.block(leader, coordinator);
    // Only after their acknowledgements have timed out do workers see what they have acquired.
    stage.run_for(6_000, 8_000)?;
    stage.cluster.crash(leader, CrashKind::Kill);
    stage.heal();
    stage.restart_stopped();
    stage.run_for(3_000, 5_000)
}

fn allow_dead_letters(stage: &Stage, is_allowed: bool) {
    stage.cluster.ask(async move |client| {
        let key = "errors.deadletterqueue.group.enable";
        client.set(1, LETTERS, key, &is_allowed.to_string()).await;
    });
}

fn run(seed: u64, is_ordered: bool, mutation: Option<Mutation>) -> Result<usize, String> {
    let stage = Stage::on(Cluster::new(seed, 3), 3, 3);
    mutation.inspect(|it| stage.cluster.sim.mutate(*it));
    stage.history.borrow_mut().is_light = true;
    stage.history.borrow_mut().has_keys = is_ordered;
    let workers = Workers::start(&stage);
    stage.run_for(2_000, 3_000)?;
    // With every other seed, the dead letters wait through all faults.
    allow_dead_letters(&stage, seed.is_multiple_of(2));
    for _ in 0..if is_ordered { 3 } else { 0 } {
        lose_unstored_changes(&stage)?;
    }
    for _ in 0..6 {
        stage.round()?;
    }
    stage.cluster.crash(stage.any_node(), CrashKind::PowerCut);
    stage.settle()?;
    allow_dead_letters(&stage, true);
    workers.drain(&stage)?;
    let confirmed = workers.0.borrow().confirmed.len();
    Ok(confirmed)
}

#[test]
fn queues_survive_every_fault() {
    for is_ordered in [false, true] {
        let confirmed = for_seeds(2, |seed| {
            run(seed, is_ordered, None).unwrap_or_else(|what| panic!("seed {seed}: {what}"))
        });
        assert!(confirmed.iter().all(|count| *count > 0), "{confirmed:?}");
    }
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_key_freed_before_store() {
    let mutation = Mutation::KeyFreedBeforeStore;
    assert_revealed(mutation, 100, &["DISORDERED"], |seed| {
        run(seed, true, Some(mutation)).map(drop)
    });
}
