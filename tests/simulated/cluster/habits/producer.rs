//! Producers without idempotence that react to errors and delays as the real libraries do.
//!
//! Each one writes numbered records to partition 0 of several topics, over one connection to node 1,
//! with one request for each batch. It never looks for another leader.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use net::batch::Batch;
use net::builder::BatchBuilder;
use net::client::{encode_frame, Client};
use net::records::DecompressedRecords;
use rt::Instant;

use crate::cluster::client::{fetch_request, ClusterClient};
use crate::cluster::NOT_LEADER;

const VERSION: i16 = 9;
const SECOND: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(50);
const BACKOFF: Duration = Duration::from_millis(100);
const BATCH_BYTES: usize = 100_000;
const REQUEST_TIMED_OUT: i16 = 7;

#[derive(Clone, Copy, Debug)]
pub struct Habits {
    /// The client id, and the key of its records.
    pub name: &'static str,
    pub acks: i16,
    pub in_flight_max: usize,
    /// The time that the broker gets.
    pub timeout_ms: i32,
    /// After this time without a response, it closes the connection and sends everything again.
    pub response_timeout: Duration,
    pub attempts_max: u32,
    /// Whether each retry goes before those that wait already.
    pub reverses_retries: bool,
    /// Whether a batch, also a retry, takes all records of its topic that are not in flight.
    pub merges: bool,
    pub interval: Duration,
    pub value_bytes: usize,
}

pub const LIBRDKAFKA: Habits = Habits {
    name: "librdkafka",
    acks: -1,
    in_flight_max: usize::MAX,
    timeout_ms: 30_000,
    response_timeout: Duration::from_secs(60),
    attempts_max: u32::MAX,
    reverses_retries: false,
    merges: true,
    interval: Duration::from_millis(500),
    value_bytes: 10,
};
pub const ACKS_1: Habits = Habits { name: "acks=1", acks: 1, ..LIBRDKAFKA };
pub const ACKS_0: Habits = Habits { name: "acks=0", acks: 0, ..LIBRDKAFKA };
pub const JAVA: Habits = Habits {
    name: "java",
    in_flight_max: 5,
    response_timeout: Duration::from_secs(30),
    reverses_retries: true,
    merges: false,
    ..LIBRDKAFKA
};
pub const SARAMA: Habits =
    Habits { name: "sarama", timeout_ms: 10_000, attempts_max: 4, reverses_retries: false, ..JAVA };
pub const ALL: [Habits; 5] = [LIBRDKAFKA, ACKS_1, ACKS_0, JAVA, SARAMA];

/// What a producer has seen.
#[derive(Debug, Default)]
pub struct Report {
    /// The records for each topic.
    pub count: u32,
    /// The records that it has given up, by topic and number.
    pub failed: BTreeSet<(&'static str, u32)>,
    /// The error codes of all responses.
    pub errors: BTreeSet<i16>,
    pub reconnections: u32,
    pub longest_wait: Duration,
}

/// The numbers of records, as a consumer finds them.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Flaws {
    pub lost: usize,
    pub doubled: usize,
    pub reordered: usize,
    pub failed: usize,
}

struct Record {
    topic: &'static str,
    number: u32,
    timestamp: i64,
    attempts: u32,
    /// When it may be sent, or when it was.
    at: Instant,
}

#[derive(Default)]
struct State {
    unsent: VecDeque<Record>,
    /// The records of each request.
    in_flight: VecDeque<Vec<Record>>,
    report: Report,
}

struct Producer<'a> {
    client: &'a ClusterClient,
    habits: Habits,
    state: RefCell<State>,
}

impl Habits {
    /// Writes to each topic for this time, and waits until no record is left.
    pub async fn run(
        self,
        client: &ClusterClient,
        topics: &[&'static str],
        time: Duration,
    ) -> Report {
        let producer = Producer { client, habits: self, state: RefCell::default() };
        let application = async {
            for number in 0..time.div_duration_f64(self.interval) as u32 {
                topics.iter().for_each(|topic| producer.add(topic, number));
                client.shard.sleep(self.interval).await;
            }
            while !producer.is_flushed() {
                client.shard.sleep(TICK).await;
            }
            // Without responses, the last requests may still be on their way.
            client.shard.sleep(SECOND).await;
        };
        rt::either(application, producer.stay_connected()).await;
        producer.state.into_inner().report
    }

    /// Compares a topic with the report.
    pub async fn flaws(
        self,
        client: &ClusterClient,
        topic: &'static str,
        report: &Report,
    ) -> Flaws {
        let (mut flaws, mut seen) = (Flaws::default(), BTreeSet::new());
        for number in self.stored(client, topic).await {
            let is_late = seen.last().is_some_and(|last| number < *last);
            match seen.insert(number) {
                true => flaws.reordered += usize::from(is_late),
                false => flaws.doubled += 1,
            }
        }
        for number in 0..report.count {
            match report.failed.contains(&(topic, number)) {
                true => flaws.failed += 1,
                false => flaws.lost += usize::from(!seen.contains(&number)),
            }
        }
        flaws
    }

    async fn stored(self, client: &ClusterClient, topic: &str) -> Vec<u32> {
        let (mut numbers, mut offset) = (Vec::new(), 0);
        loop {
            let leader = client.leaders(1, topic).await[0];
            let mut response = client.call(leader, &fetch_request(topic, 0, offset), 11).await;
            let partition = response.responses.remove(0).partitions.remove(0);
            if partition.error_code == 0 && offset == partition.high_watermark {
                return numbers;
            }
            let mut bytes = partition.records.unwrap_or_default();
            while let Ok(batch) = Batch::split_from(&mut bytes) {
                offset = batch.header.next_offset();
                let records = DecompressedRecords::new(&batch, usize::MAX).unwrap();
                let own =
                    records.iter().flatten().filter(|it| it.key == Some(self.name.as_bytes()));
                numbers.extend(
                    own.map(|it| u32::from_be_bytes(*it.value.unwrap().first_chunk().unwrap())),
                );
            }
            client.shard.sleep(TICK).await;
        }
    }
}

impl Report {
    /// Whether something has happened after which Kafka, too, doubles or reorders records.
    pub fn is_excused(&self) -> bool {
        self.errors.contains(&REQUEST_TIMED_OUT) || self.errors.contains(&NOT_LEADER)
    }
}

impl Producer<'_> {
    fn add(&self, topic: &'static str, number: u32) {
        let (shard, state) = (&self.client.shard, &mut *self.state.borrow_mut());
        let (timestamp, at) = (shard.wall_ms(), shard.now());
        state.unsent.push_back(Record { topic, number, timestamp, attempts: 0, at });
        state.report.count = number + 1;
    }

    fn is_flushed(&self) -> bool {
        let state = self.state.borrow();
        state.unsent.is_empty() && state.in_flight.is_empty()
    }

    async fn stay_connected(&self) {
        loop {
            if let Ok(connection) = self.client.connect(1).await {
                let stream = connection.stream().clone();
                let write = async |frame| stream.write_all(&mut vec![frame]).await.is_ok();
                let halves = rt::either(self.send_all(write), self.receive_all(connection));
                rt::either(halves, self.time_out()).await;
            }
            let in_flight = std::mem::take(&mut self.state.borrow_mut().in_flight);
            in_flight.into_iter().flatten().for_each(|record| self.retry(record));
            self.state.borrow_mut().report.reconnections += 1;
            self.client.shard.sleep(BACKOFF).await;
        }
    }

    async fn send_all(&self, write: impl AsyncFn(Bytes) -> bool) {
        for correlation_id in 1.. {
            let request = loop {
                match self.next_request() {
                    Some(request) => break request,
                    None => self.client.shard.sleep(TICK).await,
                }
            };
            let frame = encode_frame(&self.habits.name.into(), correlation_id, &request, VERSION);
            if !write(frame.unwrap()).await {
                return;
            }
        }
    }

    /// A record that backs off holds up the later ones of its topic.
    fn next_request(&self) -> Option<ProduceRequest> {
        let (state, now) = (&mut *self.state.borrow_mut(), self.client.shard.now());
        let mut topics = BTreeSet::new();
        let place = state.unsent.iter().position(|it| topics.insert(it.topic) && it.at <= now);
        let place = place.filter(|_| state.in_flight.len() < self.habits.in_flight_max)?;
        let (habits, topic) = (self.habits, state.unsent[place].topic);
        let count = if habits.merges { BATCH_BYTES.div_ceil(habits.value_bytes) } else { 1 };
        let (mut batch, mut records) = (BatchBuilder::new(), Vec::new());
        while records.len() < count {
            let Some(place) = state.unsent.iter().position(|it| it.topic == topic) else { break };
            let record = state.unsent.remove(place)?;
            let mut value = record.number.to_be_bytes().to_vec();
            value.resize(habits.value_bytes, 0);
            batch.push(record.timestamp, Some(habits.name.as_bytes()), Some(&value), &[]);
            records.push(Record { attempts: record.attempts + 1, at: now, ..record });
        }
        let request = requests::produce(topic, 0, batch.build().unwrap().bytes, habits.timeout_ms);
        if habits.acks != 0 {
            state.in_flight.push_back(records);
        }
        Some(request.with_acks(self.habits.acks))
    }

    async fn receive_all(&self, mut connection: Client) {
        while let Ok(response) = connection.receive::<ProduceRequest>(VERSION).await {
            let (code, mut state) = (requests::produced(&response).0, self.state.borrow_mut());
            let (records, report) = (state.in_flight.pop_front().unwrap(), &mut state.report);
            report.longest_wait = report.longest_wait.max(self.client.shard.now() - records[0].at);
            if code != 0 {
                report.errors.insert(code);
                drop(state);
                records.into_iter().for_each(|record| self.retry(record));
            }
        }
    }

    async fn time_out(&self) {
        let shard = &self.client.shard;
        let is_late =
            |oldest: &Vec<Record>| shard.now() >= oldest[0].at + self.habits.response_timeout;
        while !self.state.borrow().in_flight.front().is_some_and(is_late) {
            shard.sleep(SECOND / 2).await;
        }
    }

    fn retry(&self, record: Record) {
        let state = &mut *self.state.borrow_mut();
        if record.attempts == self.habits.attempts_max || state.report.errors.contains(&NOT_LEADER)
        {
            state.report.failed.insert((record.topic, record.number));
            return;
        }
        let place = match self.habits.reverses_retries {
            true => 0,
            false => state.unsent.iter().take_while(|it| it.number <= record.number).count(),
        };
        state.unsent.insert(place, Record { at: self.client.shard.now() + BACKOFF, ..record });
    }
}
