//! A transactional producer and a read_committed consumer that speak the protocol.
//!
//! They ask one node after the other until one gives an answer that clients do not retry. So a request
//! whose answer is late or lost arrives several times.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use net::batch::Batches;
use net::builder::{BatchBuilder, Marker};
use net::client::Client;
use net::records::DecompressedRecords;

use crate::client::{
    committed_request, fetch_request, group_id, name, produce_request, ClusterClient,
};
use crate::ground::PORT;

/// The topic for which offsets are committed.
pub const INPUT: &str = "input";
pub const TIMEOUT: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_millis(700);
const RETRIABLE: [i16; 11] = [3, 6, 7, 14, 15, 16, 19, 20, 51, 56, 88];

/// A key, and a value unless it is a tombstone.
pub type Record = (String, Option<String>);

/// What one Fetch shows of a partition.
pub struct Committed {
    pub records: Vec<Record>,
    pub next: i64,
    pub high_watermark: i64,
}

impl ClusterClient {
    async fn attempt<R: Request>(
        &self,
        node: usize,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        let address = SocketAddr::new(self.addresses[node - 1], PORT);
        let call = async {
            Client::connect(&self.shard, address, "test")
                .await
                .ok()?
                .call(request, version)
                .await
                .ok()
        };
        self.shard.timeout(PATIENCE, call).await.ok()?
    }

    pub fn any_node(&self) -> usize {
        1 + self.shard.random() as usize % self.addresses.len()
    }

    async fn insist<R: Request>(
        &self,
        request: R,
        version: i16,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, i16> {
        let (first, nodes) = (self.any_node(), self.addresses.len());
        loop {
            for node in (first..first + nodes).map(|node| 1 + node % nodes) {
                match self
                    .attempt(node, &request, version)
                    .await
                    .map(|answer| (code(&answer), answer))
                {
                    Some((0, answer)) => return Ok(answer),
                    Some((code, _)) if !RETRIABLE.contains(&code) => return Err(code),
                    _ => {}
                }
            }
            self.shard.sleep(Duration::from_millis(40)).await;
        }
    }

    /// Creates both internal topics, and returns the coordinator of a transactional id.
    pub async fn transaction_coordinator(&self, id: &str) -> usize {
        self.coordinator(1, id).await;
        let request = FindCoordinatorRequest::default().with_key(text(id)).with_key_type(1);
        self.insist(request, 2, |answer| answer.error_code).await.unwrap().node_id.0 as usize
    }

    /// The offset of a group once no transaction may replace it; 0 if there is none.
    pub async fn stable_offset(&self, group: &str) -> i64 {
        let code = |it: &OffsetFetchResponse| {
            it.topics.first().map_or(it.error_code, |it| it.partitions[0].error_code)
        };
        let answer =
            self.insist(committed_request(group, INPUT).with_require_stable(true), 7, code).await;
        answer.unwrap().topics[0].partitions[0].committed_offset.max(0)
    }

    /// Reads from one replica, and drops aborted records as Kafka's consumer does.
    pub async fn read_committed(&self, node: usize, topic: &str, from: i64) -> Option<Committed> {
        let answer =
            self.attempt(node, &fetch_request(topic, 0, from).with_isolation_level(1), 11).await?;
        let found = answer.responses.first()?.partitions.iter().find(|it| it.error_code == 0)?;
        let (mut listed, mut aborted) =
            (found.aborted_transactions.iter().flatten().peekable(), BTreeSet::new());
        let mut read =
            Committed { records: Vec::new(), next: from, high_watermark: found.high_watermark };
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
                read.records.extend(
                    records
                        .iter()
                        .map(Result::unwrap)
                        .map(|it| (text(it.key.unwrap()), it.value.map(text))),
                );
            }
        }
        Some(read)
    }
}

/// One instance of a transactional id, which is also the name of its group. Errors are Kafka's codes.
#[derive(Clone)]
pub struct Producer {
    client: ClusterClient,
    name: String,
    id: ProducerId,
    epoch: i16,
    /// It uses the protocol of KIP-890.
    pub bumps: bool,
    /// The topic of each record that was written in this epoch.
    written: Vec<&'static str>,
}

impl Producer {
    pub async fn start(client: &ClusterClient, name: &str, bumps: bool) -> Producer {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(name).into()))
            .with_transaction_timeout_ms(TIMEOUT.as_millis() as i32);
        let answer = client.insist(request, 5, |answer| answer.error_code).await.unwrap();
        Producer {
            client: client.clone(),
            name: name.to_owned(),
            id: answer.producer_id,
            epoch: answer.producer_epoch,
            bumps,
            written: Vec::new(),
        }
    }

    /// Writes one batch to partition 0.
    pub async fn send(&mut self, topic: &'static str, records: &[Record]) -> Result<(), i16> {
        if !self.bumps {
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(text(&self.name).into())
                .with_v3_and_below_producer_id(self.id)
                .with_v3_and_below_producer_epoch(self.epoch)
                .with_v3_and_below_topics(vec![AddPartitionsToTxnTopic::default()
                    .with_name(name(topic))
                    .with_partitions(vec![0])]);
            self.client
                .insist(request, 3, |it| {
                    it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
                })
                .await?;
        }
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
        let request = produce_request(topic, 0, batch.build().unwrap().bytes)
            .with_transactional_id(Some(text(&self.name).into()));
        self.client
            .insist(request, 11 + i16::from(self.bumps), |it| {
                it.responses[0].partition_responses[0].error_code
            })
            .await
            .map(drop)
    }

    pub async fn send_offset(&self, offset: i64) -> Result<(), i16> {
        if !self.bumps {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(text(&self.name).into())
                .with_producer_id(self.id)
                .with_producer_epoch(self.epoch)
                .with_group_id(group_id(&self.name));
            self.client.insist(request, 3, |answer| answer.error_code).await?;
        }
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&self.name).into())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(group_id(&self.name))
            .with_topics(vec![TxnOffsetCommitRequestTopic::default()
                .with_name(name(INPUT))
                .with_partitions(vec![partition])]);
        self.client
            .insist(request, 4 + i16::from(self.bumps), |it| it.topics[0].partitions[0].error_code)
            .await
            .map(drop)
    }

    pub async fn end(&mut self, commits: bool) -> Result<(), i16> {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(&self.name).into())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commits);
        let answer = self
            .client
            .insist(request, 4 + i16::from(self.bumps), |answer| answer.error_code)
            .await?;
        if self.bumps {
            (self.id, self.epoch, self.written) =
                (answer.producer_id, answer.producer_epoch, Vec::new());
        }
        Ok(())
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
