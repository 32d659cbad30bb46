//! Clients that consume, transform and produce in transactions, and a ledger of what they have
//! done.
//!
//! A feeder writes ascending numbers to the input topic. Each worker is a group of its own. It
//! reads the input with read_committed from its committed offset, writes what it has read to some
//! of the outputs, and commits its offset with them.
//!
//! All of them abort, time out, are killed at any moment, and continue as zombies. Their requests
//! arrive late and twice. They retire their transactional ids, so that no later marker hides a
//! transaction that hangs.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use crate::cluster::client::ClusterClient;
use crate::cluster::history::Shared;
use crate::cluster::transactional::{Producer, Record, INPUT, TIMEOUT};

pub const OUTPUTS: [&str; 2] = ["left", "right"];
/// A compacted topic.
pub const TABLE: &str = "table";
pub const FEEDER: &str = "feeder";
/// The codes after which a client starts again.
const FENCED: [i16; 4] = [47, 48, 90, 120];
/// With the older protocol, a partition takes any batch as the first one of a producer. So a batch
/// that has overtaken another one ends the transaction.
const OUT_OF_ORDER: i16 = 45;
/// A worker fetches a few batches at a time.
const FETCH_BYTES: i32 = 600;

pub type SharedLedger = Rc<RefCell<Ledger>>;

/// What the workers have done and were told.
#[derive(Default)]
pub struct Ledger {
    /// The place of a transaction is its number, which is the key of its records.
    pub transactions: Vec<Transaction>,
}

#[derive(Clone, Debug)]
pub struct Transaction {
    pub worker: &'static str,
    pub inputs: Vec<i64>,
    /// Each of them gets a record for each input.
    pub topics: Vec<&'static str>,
    pub progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// No commit was requested, so nobody may read its records.
    Begun,
    Committing,
    Committed,
}

impl Ledger {
    /// The transactions whose commits were confirmed.
    pub fn confirmed(&self) -> impl Iterator<Item = &Transaction> {
        self.transactions.iter().filter(|it| it.progress == Progress::Committed)
    }

    /// The number of the transaction and the input of a record that a consumer has read.
    pub fn check(&self, record: &Record) -> Result<(usize, i64), String> {
        let may_be_read = |number: &usize| self.transactions[*number].progress != Progress::Begun;
        let number = record.0.parse().ok().filter(may_be_read);
        let input = record.1.as_ref().and_then(|value| value.parse().ok());
        number.zip(input).ok_or_else(|| format!("ABORTED: {record:?} is read"))
    }
}

/// What an input writes to the table. A key is in use for a while and never again, so a record or
/// tombstone that compaction loses is not replaced by a later one.
pub fn row(worker: &str, input: i64) -> Record {
    (format!("{worker} {} {}", input / 150, input % 9), (input % 4 > 0).then(|| input.to_string()))
}

/// Runs a worker or the feeder until the clients are to finish.
pub async fn work(
    client: ClusterClient,
    history: Shared,
    ledger: SharedLedger,
    name: &'static str,
) {
    let producer = start(&client, name).await;
    let mut worker = Worker {
        client: client.clone(),
        history: history.clone(),
        ledger,
        name,
        producer,
        zombie: None,
        position: None,
        fed: 0,
    };
    let (shard, mut has_failed) = (&client.shard, false);
    while !history.borrow().finish {
        // A kill drops the worker's connections, wherever it is.
        let lifetime =
            if client.one_in(8) { client.any_time(16) } else { Duration::from_secs(3_600) };
        let outcome = shard.timeout(lifetime, worker.step(has_failed)).await;
        if let Ok(Err(code)) = outcome {
            let is_overtaken = code == OUT_OF_ORDER && !worker.producer.bumps;
            assert!(FENCED.contains(&code) || is_overtaken, "worker {name} gets error {code}");
        }
        has_failed = !matches!(outcome, Ok(Ok(())));
        let pause_max_ms = if name == FEEDER { 450 } else { 150 };
        shard.sleep(Duration::from_millis(shard.random() % pause_max_ms)).await;
    }
    history.borrow_mut().finished += 1;
}

async fn start(client: &ClusterClient, transactional_id: &str) -> Producer {
    let mut producer = Producer::start(client, transactional_id, !client.one_in(3)).await;
    producer.copies = true;
    producer
}

struct Worker {
    client: ClusterClient,
    history: Shared,
    ledger: SharedLedger,
    /// Also the name of its group.
    name: &'static str,
    producer: Producer,
    /// An instance that is fenced. It writes and commits during the next transaction.
    zombie: Option<Producer>,
    /// The offset in the input; none if the group must be asked.
    position: Option<i64>,
    /// The numbers that the feeder has used.
    fed: i64,
}

impl Worker {
    /// One transaction, if there is input.
    async fn step(&mut self, has_failed: bool) -> Result<(), i16> {
        if has_failed || self.producer.needs_epoch() || self.client.one_in(15) {
            self.restart().await;
        }
        let Some((transaction, offset)) = self.plan().await else { return Ok(()) };
        let number = self.ledger.borrow().transactions.len();
        self.ledger.borrow_mut().transactions.push(transaction.clone());
        self.position = None;
        self.write(number, &transaction, offset).await?;
        let before = self.producer.clone();
        match self.client.shard.random() % 80 {
            0 => self.client.shard.sleep(TIMEOUT * 2).await,
            1..=3 => return Err(FENCED[0]),
            4..=9 => return self.producer.end(false).await,
            10..=15 => {
                let topic = if self.name == FEEDER { INPUT } else { self.any_output() };
                self.producer.send_late(topic, &[("late".to_owned(), None)]).await?;
                return self.producer.end(false).await;
            }
            _ => {}
        }
        self.ledger.borrow_mut().transactions[number].progress = Progress::Committing;
        self.producer.end(true).await?;
        self.ledger.borrow_mut().transactions[number].progress = Progress::Committed;
        self.position = offset;
        self.zombie = Some(before).filter(|before| before.bumps && self.client.one_in(4));
        Ok(())
    }

    /// Continues in one of the ways that clients use after an error or a new start.
    async fn restart(&mut self) {
        let before = self.producer.clone();
        (self.position, self.zombie) = (None, None);
        if !before.needs_epoch() && self.client.one_in(3) {
            // Nothing fences the former id. Its pending offsets hold the worker up until they are
            // decided.
            let id = format!("{} {}", self.name, self.client.shard.random());
            self.producer = start(&self.client, &id).await;
            return;
        }
        let has_recovered = match self.client.shard.random() % 3 {
            0 => self.producer.init().await.is_ok(),
            1 => before.bumps && self.producer.end(false).await.is_ok(),
            _ => false,
        };
        if !has_recovered {
            self.producer = start(&self.client, &before.name).await;
        }
        self.zombie = Some(before);
    }

    /// The next transaction, and the offset that a worker commits with it.
    async fn plan(&mut self) -> Option<(Transaction, Option<i64>)> {
        let (worker, progress) = (self.name, Progress::Begun);
        if worker == FEEDER {
            let first = self.fed;
            self.fed += 6 + (self.client.shard.random() % 11) as i64;
            let inputs = (first..self.fed).collect();
            return Some((Transaction { worker, inputs, topics: vec![INPUT], progress }, None));
        }
        let (inputs, offset) = self.consume().await?;
        let mut topics = vec![self.any_output(), TABLE, self.any_output()];
        topics.retain(|topic| *topic != TABLE || !self.client.one_in(4));
        if topics.first() == topics.last() {
            topics.pop();
        }
        Some((Transaction { worker, inputs, topics, progress }, Some(offset)))
    }

    /// Some inputs from any replica, and the offset after them.
    async fn consume(&mut self) -> Option<(Vec<i64>, i64)> {
        let client = &self.client;
        let position = match self.position {
            Some(position) => position,
            None => client.stable_offset(self.name).await,
        };
        let position = self.position.insert(position);
        for _ in 0..3 {
            let read = client.read_at_most(client.any_node(), INPUT, *position, FETCH_BYTES).await;
            let Some(read) = read else { continue };
            let count = read.records.len().min(1 + client.shard.random() as usize % 4);
            if count == 0 {
                *position = read.next;
                continue;
            }
            let ledger = self.ledger.borrow();
            let inputs = read.records[..count].iter().map(|record| Ok(ledger.check(record)?.1));
            let inputs: Result<_, String> = inputs.collect();
            let inputs = inputs.map_err(|what| self.history.borrow_mut().violate(what)).ok()?;
            return Some((inputs, read.offsets[count - 1] + 1));
        }
        None
    }

    async fn write(
        &mut self,
        number: usize,
        Transaction { inputs, topics, .. }: &Transaction,
        mut offset: Option<i64>,
    ) -> Result<(), i16> {
        for topic in topics {
            let record = |input: &i64| match *topic {
                TABLE => row(self.name, *input),
                _ => (number.to_string(), Some(input.to_string())),
            };
            self.producer.send(topic, &inputs.iter().map(record).collect::<Vec<_>>()).await?;
            // Only now is it certain that the partitions have the markers which fence it.
            if let Some(mut zombie) = self.zombie.take() {
                let _ = zombie.send(self.any_output(), &[("zombie".to_owned(), None)]).await;
                let _ = zombie.end(true).await;
            }
            let is_last = Some(topic) == topics.last();
            if let Some(offset) = offset.take_if(|_| is_last || self.client.one_in(3)) {
                self.producer.send_offset(self.name, offset).await?;
            }
        }
        Ok(())
    }

    fn any_output(&self) -> &'static str {
        OUTPUTS[self.client.shard.random() as usize % OUTPUTS.len()]
    }
}
