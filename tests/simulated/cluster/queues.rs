//! Workers of a share group that go on whatever happens to the cluster.
//!
//! A worker accepts, releases or rejects each record by its offset and delivery count, and sometimes drops its connection
//! while it holds records. No record may return after a confirmed acceptance or rejection. In the end, each record was
//! accepted or has a dead letter.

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
use rt::sim::CrashKind;

use crate::cluster::client::{fetch_request, ClusterClient};
use crate::cluster::clients::{Broken, TOPIC};
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::ground::Cluster;
use crate::cluster::history::Shared;
use crate::seeds::for_seeds;

const GROUP: &str = "workers";
const LETTERS: &str = "dlq.history";
const WORKERS: usize = 3;
const DELIVERY_LIMIT: i16 = 3;
/// Longer than a broker waits for the store of an acknowledgement.
const PATIENCE: Duration = Duration::from_secs(7);
const PAUSE: Duration = Duration::from_millis(80);
/// After the faults, the lags must change within this time until they are 0.
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);

/// A partition and an offset.
type Place = (i32, i64);

#[derive(Default)]
struct Ledger {
    /// Acceptances that were sent, whether or not they took effect.
    accepted: BTreeSet<Place>,
    /// Acceptances and rejections that a broker has confirmed, with the order in which that happened.
    confirmed: BTreeMap<Place, usize>,
    is_draining: bool,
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
        let replicas = stage.nodes.min(3) as i16;
        stage.cluster.client(move |client| async move {
            let letters = requests::new_topic(
                LETTERS,
                1,
                replicas,
                &[("errors.deadletterqueue.group.enable", "true")],
            );
            assert_eq!(
                client.call(1, &requests::create_topics([letters], 30_000), 5).await.topics[0]
                    .error_code,
                0
            );
            for (key, value) in [
                ("share.auto.offset.reset", "earliest"),
                ("share.record.lock.duration.ms", "15000"),
                ("share.delivery.count.limit", &DELIVERY_LIMIT.to_string()),
                ("share.partition.max.record.locks", "100"),
                ("errors.deadletterqueue.topic.name", LETTERS),
            ] {
                assert_eq!(client.alter(1, (32, GROUP), key, value).await, 0);
            }
        });
        let ledger = Rc::<RefCell<Ledger>>::default();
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
                if lags.len() == PARTITIONS && lags.iter().all(|(_, lag)| *lag == 0) {
                    if let Ok(letters) = dead_letters(&client, node()).await {
                        return check(&ledger.borrow(), &lags, &letters);
                    }
                }
                client.shard.sleep(10 * PAUSE).await;
            }
            Err(format!("STUCK: the share group has the start offsets and lags {lags:?}"))
        });
        let outcome = outcome.finish(&stage.cluster.world, 20 * PROGRESS_LIMIT);
        stage.history.borrow().violation.clone().map_or(outcome, Err)
    }
}

fn check(ledger: &Ledger, starts: &[(i64, i64)], letters: &BTreeSet<Place>) -> Result<(), String> {
    let mut all = (0..)
        .zip(starts)
        .flat_map(|(partition, (end, _))| (0..*end).map(move |it| (partition, it)));
    match all.find(|place| !ledger.accepted.contains(place) && !letters.contains(place)) {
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
            false => self.client.pace(&self.history, pause).await,
        }
    }

    /// Joins, and works at the leader of some partition until something fails. It also asks for partitions that other
    /// nodes lead, and keeps asking a leader that was replaced.
    async fn session(&self) -> Result<(), Broken> {
        let (client, shard) = (&self.client, &self.client.shard);
        let node = || self.ledger.borrow().random_node(client);
        client
            .ask(
                coordinator(client, node()).await?,
                &share::heartbeat(GROUP, &self.name, 0, TOPIC),
                1,
            )
            .await?;
        let topic = client.ask(node(), &requests::metadata(&[TOPIC]), 12).await?.topics.remove(0);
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
        let confirmed_before = self.ledger.borrow().confirmed.len();
        let response = self.client.shard.timeout(PATIENCE, connection.call(request, 2)).await;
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
        let batches =
            Vec::from_iter(Batches::new(found.records.clone().unwrap_or_default()).flatten());
        let mut verdicts = Vec::new();
        for acquired in &found.acquired_records {
            for offset in acquired.first_offset..=acquired.last_offset {
                let (place, count) = ((found.partition_index, offset), acquired.delivery_count);
                let is_sent = batches
                    .iter()
                    .any(|it| (it.header.base_offset..it.header.next_offset()).contains(&offset));
                if was_confirmed(place) || count > DELIVERY_LIMIT || !is_sent {
                    let what = format!(
                        "REDELIVERED: {place:?} with count {count}, with its batch: {is_sent}"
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

fn run(seed: u64) -> Result<usize, String> {
    let stage = Stage::on(Cluster::new(seed, 3), 3, 3);
    stage.history.borrow_mut().is_light = true;
    let workers = Workers::start(&stage);
    stage.run_for(2_000, 3_000)?;
    for _ in 0..6 {
        stage.round()?;
    }
    stage.cluster.crash(stage.any_node(), CrashKind::PowerCut);
    stage.settle()?;
    workers.drain(&stage)?;
    let confirmed = workers.0.borrow().confirmed.len();
    Ok(confirmed)
}

#[test]
fn queues_survive_every_fault() {
    let confirmed =
        for_seeds(2, |seed| run(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}")));
    assert!(confirmed.iter().all(|count| *count > 0), "{confirmed:?}");
}
