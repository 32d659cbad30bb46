//! A transactional producer and a read_committed consumer that speak the protocol.
//!
//! They ask one node after the other until one gives a response that clients do not retry. So a request
//! whose response is late or lost arrives several times. A producer has several batches in flight,
//! and can send copies of its requests on other connections, at once or seconds later.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use net::batch::Batches;
use net::builder::{BatchBuilder, Marker};
use net::client::Client;
use net::records::DecompressedRecords;
use requests::text;

use crate::cluster::client::{
    committed_request, end_request, fetch_request, name, produce_request, ClusterClient,
};
use crate::cluster::ground::PORT;

/// The topic for which offsets are committed.
pub const INPUT: &str = "input";
pub const TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(700);
const RETRIABLE: [i16; 11] = [3, 6, 7, 14, 15, 16, 19, 20, 51, 56, 88];
/// A request is copied with a chance of one in this number.
const COPIED_ONE_IN: u64 = 12;

/// A key, and a value unless it is a tombstone.
pub type Record = (String, Option<String>);

/// Finds the error code in the response to a request.
type Code<R> = fn(&<R as Request>::Response) -> i16;

/// What one Fetch shows of a partition.
pub struct Committed {
    pub records: Vec<Record>,
    /// The offset of each of these records.
    pub offsets: Vec<i64>,
    pub next: i64,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
}

impl ClusterClient {
    pub fn any_node(&self) -> usize {
        1 + self.shard.random() as usize % self.addresses.len()
    }

    pub fn one_in(&self, cases: u64) -> bool {
        self.shard.random().is_multiple_of(cases)
    }

    /// A time below 2 to this power in microseconds. All orders of magnitude from 64 on are equally
    /// likely.
    pub fn any_time(&self, power: u64) -> Duration {
        let limit = 1 << (6 + self.shard.random() % (power - 5));
        Duration::from_micros(self.shard.random() % limit)
    }

    pub async fn attempt<R: Request>(
        &self,
        node: usize,
        request: R,
        version: i16,
    ) -> Option<R::Response> {
        self.attempt_all(node, &[request], version, &Cell::new(0)).await.pop()
    }

    /// Sends all requests on a new connection, and returns the responses that come in time.
    /// `in_flight` counts the requests that may still take effect.
    async fn attempt_all<R: Request>(
        &self,
        node: usize,
        requests: &[R],
        version: i16,
        in_flight: &Cell<usize>,
    ) -> Vec<R::Response> {
        let (address, mut responses) =
            (SocketAddr::new(self.addresses[node - 1], PORT), Vec::new());
        let calls = async {
            let mut client = Client::connect(&self.shard, address, "test").await.ok()?;
            for request in requests {
                in_flight.set(in_flight.get() + 1);
                client.send(request, version).await.ok()?;
            }
            for _ in requests {
                responses.push(client.receive::<R>(version).await.ok()?);
                in_flight.set(in_flight.get() - 1);
            }
            Some(())
        };
        let _ = self.shard.timeout(REQUEST_TIMEOUT, calls).await;
        responses
    }

    async fn insist<R: Request>(
        &self,
        request: R,
        version: i16,
        code: Code<R>,
    ) -> Result<R::Response, i16> {
        self.insist_on_all(&[request], version, code, &Cell::new(0)).await
    }

    /// Sends the requests again from the first one that has failed. Returns the last response.
    async fn insist_on_all<R: Request>(
        &self,
        mut requests: &[R],
        version: i16,
        code: Code<R>,
        in_flight: &Cell<usize>,
    ) -> Result<R::Response, i16> {
        let (first, nodes) = (self.any_node(), self.addresses.len());
        loop {
            for node in (first..first + nodes).map(|node| 1 + node % nodes) {
                for response in self.attempt_all(node, requests, version, in_flight).await {
                    match code(&response) {
                        0 if requests.len() == 1 => return Ok(response),
                        0 => requests = &requests[1..],
                        code if RETRIABLE.contains(&code) => break,
                        code => return Err(code),
                    }
                }
            }
            self.shard.sleep(Duration::from_millis(40)).await;
        }
    }

    /// Sends a request to every node within four seconds, whatever the caller does meanwhile.
    fn send_late<R: Request + Clone + 'static>(&self, request: R, version: i16) {
        let client = self.clone();
        let sending = async move {
            client.shard.sleep(client.any_time(22)).await;
            let nodes = 1..=client.addresses.len();
            rt::join_all(nodes.map(|node| client.attempt(node, request.clone(), version))).await;
        };
        self.shard.spawn(sending).detach();
    }

    /// Creates both internal topics, and returns the coordinator of a transactional id.
    pub async fn transaction_coordinator(&self, id: &str) -> usize {
        self.coordinator(1, id).await;
        let request = FindCoordinatorRequest::default().with_key(text(id)).with_key_type(1);
        self.insist(request, 2, |response| response.error_code).await.unwrap().node_id.0 as usize
    }

    /// The offset of a group once no transaction may replace it; 0 if there is none.
    pub async fn stable_offset(&self, group: &str) -> i64 {
        let code = |it: &OffsetFetchResponse| {
            it.topics.first().map_or(it.error_code, |it| it.partitions[0].error_code)
        };
        let response =
            self.insist(committed_request(group, INPUT).with_require_stable(true), 7, code).await;
        response.unwrap().topics[0].partitions[0].committed_offset.max(0)
    }

    /// The last stable offset by ListOffsets; none unless this node leads the partition.
    pub async fn stable_end(&self, node: usize, topic: &str, partition: usize) -> Option<i64> {
        let response = self.attempt(node, end_request(topic, partition).with_isolation_level(1), 5);
        let found = response.await?.topics.remove(0).partitions.remove(0);
        (found.error_code == 0).then_some(found.offset)
    }

    /// Reads from one replica, and drops aborted records as Kafka's consumer does.
    pub async fn read_committed(&self, node: usize, topic: &str, from: i64) -> Option<Committed> {
        self.read_at_most(node, topic, from, 1 << 20).await
    }

    pub async fn read_at_most(
        &self,
        node: usize,
        topic: &str,
        from: i64,
        max_bytes: i32,
    ) -> Option<Committed> {
        let request = fetch_request(topic, 0, from).with_max_bytes(max_bytes);
        let response = self.attempt(node, request.with_isolation_level(1), 11).await?;
        let found = response.responses.first()?.partitions.iter().find(|it| it.error_code == 0)?;
        let (mut listed, mut aborted) =
            (found.aborted_transactions.iter().flatten().peekable(), BTreeSet::new());
        let mut read = Committed {
            records: Vec::new(),
            offsets: Vec::new(),
            next: from,
            last_stable_offset: found.last_stable_offset,
            high_watermark: found.high_watermark,
        };
        for batch in Batches::new(found.records.clone().unwrap_or_default()).map(Result::unwrap) {
            read.next = batch.header.next_offset();
            while let Some(begun) = listed.next_if(|it| it.first_offset < read.next) {
                aborted.insert(begun.producer_id.0);
            }
            if let Some((Marker::Abort, _)) = Marker::read(&batch.header, &batch.bytes) {
                aborted.remove(&batch.header.producer_id);
            } else if !batch.header.is_control() && !aborted.contains(&batch.header.producer_id) {
                let (records, text) = (DecompressedRecords::new(&batch, 0).unwrap(), |bytes| {
                    String::from_utf8_lossy(bytes).into_owned()
                });
                for record in records.iter().map(Result::unwrap).filter(|it| it.offset >= from) {
                    read.offsets.push(record.offset);
                    read.records
                        .push((text(record.key.unwrap_or_default()), record.value.map(text)));
                }
            }
        }
        Some(read)
    }
}

/// One instance of a transactional id. Errors are Kafka's codes.
#[derive(Clone)]
pub struct Producer {
    client: ClusterClient,
    pub name: String,
    id: ProducerId,
    epoch: i16,
    /// It uses the protocol of KIP-890.
    pub bumps: bool,
    /// It sends late copies of some requests.
    pub copies: bool,
    /// Of its transactions, from the next [`Producer::init`] on.
    pub timeout: Duration,
    /// The topic of each record that was written in this epoch.
    written: Vec<&'static str>,
    /// Requests of this epoch that may still arrive, and that would change a later transaction of
    /// it.
    strays: Cell<usize>,
}

impl Producer {
    pub async fn start(client: &ClusterClient, name: &str, bumps: bool) -> Producer {
        let mut producer = Producer::new(client, name, bumps);
        producer.init().await.unwrap();
        producer
    }

    /// It needs [`Producer::init`] first.
    pub fn new(client: &ClusterClient, name: &str, bumps: bool) -> Producer {
        Producer {
            client: client.clone(),
            name: name.to_owned(),
            id: ProducerId(-1),
            epoch: -1,
            bumps,
            copies: false,
            timeout: TIMEOUT,
            written: Vec::new(),
            strays: Cell::new(0),
        }
    }

    /// The same instance in a later job.
    pub fn on(self, client: &ClusterClient) -> Producer {
        Producer { client: client.clone(), ..self }
    }

    /// Gets a new epoch. A producer that has one says which it expects (KIP-360).
    pub async fn init(&mut self) -> Result<(), i16> {
        let request = requests::init_producer(Some(&self.name), self.timeout.as_millis() as i32)
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch);
        let response =
            self.call(&[request], 5, |response| response.error_code, &Cell::new(0)).await?;
        self.begin_epoch(response.producer_id, response.producer_epoch);
        Ok(())
    }

    /// Whether no further transaction may have this epoch. With the older protocol, a broker cannot
    /// tell a late request from one of the next transaction, unless it repeats a batch that is
    /// stored.
    pub fn needs_epoch(&self) -> bool {
        !self.bumps && self.strays.get() > 0
    }

    /// Writes to partition 0, in up to three batches that are in flight together.
    pub async fn send(&mut self, topic: &'static str, records: &[Record]) -> Result<(), i16> {
        self.add_partition(topic).await?;
        let batches =
            records.chunks(records.len().div_ceil(1 + self.client.shard.random() as usize % 3));
        let requests: Vec<_> = batches.map(|batch| self.produce_request(topic, batch)).collect();
        let code = |it: &ProduceResponse| it.responses[0].partition_responses[0].error_code;
        self.call(&requests, 11 + i16::from(self.bumps), code, &Cell::new(0)).await.map(drop)
    }

    /// Sends a batch that is delayed on its way. The caller must abort.
    pub async fn send_late(&mut self, topic: &'static str, records: &[Record]) -> Result<(), i16> {
        self.add_partition(topic).await?;
        self.strays.set(self.strays.get() + 1);
        let request = self.produce_request(topic, records);
        self.client.send_late(request, 11 + i16::from(self.bumps));
        Ok(())
    }

    pub async fn send_offset(&self, group: &str, offset: i64) -> Result<(), i16> {
        if !self.bumps {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(text(&self.name))
                .with_producer_id(self.id)
                .with_producer_epoch(self.epoch)
                .with_group_id(text(group));
            self.call(&[request], 3, |response| response.error_code, &Cell::new(0)).await?;
        }
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&self.name))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(text(group))
            .with_topics(vec![TxnOffsetCommitRequestTopic::default()
                .with_name(name(INPUT))
                .with_partitions(vec![partition])]);
        let code = |it: &TxnOffsetCommitResponse| it.topics[0].partitions[0].error_code;
        self.call(&[request], 4 + i16::from(self.bumps), code, &self.strays).await.map(drop)
    }

    pub async fn end(&mut self, commits: bool) -> Result<(), i16> {
        let request = requests::end_transaction((&self.name, self.id, self.epoch), commits);
        let version = 4 + i16::from(self.bumps);
        let response = self.call(&[request], version, |it| it.error_code, &self.strays).await?;
        if self.bumps {
            self.begin_epoch(response.producer_id, response.producer_epoch);
        }
        Ok(())
    }

    async fn add_partition(&self, topic: &str) -> Result<(), i16> {
        if self.bumps {
            return Ok(());
        }
        let request = requests::add_partitions((&self.name, self.id, self.epoch), topic, &[0]);
        let code = |it: &AddPartitionsToTxnResponse| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        self.call(&[request], 3, code, &Cell::new(0)).await.map(drop)
    }

    /// The producer's next batch for partition 0.
    pub fn produce_request(&mut self, topic: &'static str, records: &[Record]) -> ProduceRequest {
        let sequence = self.written.iter().filter(|written| **written == topic).count();
        let mut batch =
            BatchBuilder::new().producer(self.id.0, self.epoch, sequence as i32).transactional();
        for (key, value) in records {
            batch.push(
                self.client.shard.wall_ms(),
                Some(key.as_bytes()),
                value.as_deref().map(str::as_bytes),
                &[],
            );
            self.written.push(topic);
        }
        produce_request(topic, 0, batch.build().unwrap().bytes)
            .with_transactional_id(Some(text(&self.name)))
    }

    async fn call<R: Request + Clone + 'static>(
        &self,
        requests: &[R],
        version: i16,
        code: Code<R>,
        in_flight: &Cell<usize>,
    ) -> Result<R::Response, i16> {
        for request in requests.iter().filter(|_| self.copies && self.client.one_in(COPIED_ONE_IN))
        {
            in_flight.set(in_flight.get() + 1);
            self.client.send_late(request.clone(), version);
        }
        self.client.insist_on_all(requests, version, code, in_flight).await
    }

    fn begin_epoch(&mut self, id: ProducerId, epoch: i16) {
        (self.id, self.epoch, self.written, self.strays) = (id, epoch, Vec::new(), Cell::new(0));
    }
}
