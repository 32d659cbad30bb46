//! Topics that validate their records. No invalid record is stored, and no valid one is rejected,
//! even if its schema was registered a moment ago on another node.
//!
//! The simulated operator runs [`Inspection`] under all its faults. `rules.rs` has the verdicts of a
//! healthy cluster, and `outages.rs` what happens while a batch has to wait.

mod outages;
mod rules;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use net::batch::Batches;
use net::builder::BatchBuilder;
use net::compress::Codec;
use net::records::DecompressedRecords;
use serde_json::{json, Value};

use crate::cluster::client::{fetch_request, produce_request, ClusterClient};
use crate::cluster::faults::Stage;
use crate::cluster::ground::{options, Cluster};
use crate::cluster::schemas::with_registry;
use crate::seeds::for_seeds;

const TOPIC: &str = "validated";
pub const VALUES: (&str, &str) = ("confluent.value.schema.validation", "true");
const CONTENTS: (&str, &str) = ("schema.validation.level", "contents");
const BY_NAME: (&str, &str) = ("confluent.value.subject.name.strategy", "RecordNameStrategy");
pub const INVALID_RECORD: i16 = 87;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const PAUSE: Duration = Duration::from_millis(100);

pub fn framed(id: i64, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &(id as i32).to_be_bytes(), payload].concat()
}

pub fn batch_of(values: &[&[u8]]) -> BatchBuilder {
    values.iter().fold(BatchBuilder::new(), |batch, it| batch.record(0, None, Some(it)))
}

/// The body that registers an Avro record with one string.
fn avro(name: &str) -> Value {
    let fields = json!([{ "name": "note", "type": "string" }]);
    json!({ "schema": json!({ "type": "record", "name": name, "fields": fields }).to_string() })
}

impl ClusterClient {
    /// Creates a topic with one partition, and returns its leader.
    pub async fn create_with(&self, topic: &str, replicas: i16, configs: &[(&str, &str)]) -> usize {
        let request =
            requests::create_topics([requests::new_topic(topic, 1, replicas, configs)], 30_000);
        let created = self.call(1, &request, 5).await.topics.remove(0);
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
        let leader = self.leaders(1, topic).await[0];
        self.leaders(leader, topic).await[0]
    }

    async fn register(&self, node: usize, subject: &str, body: &Value) -> Option<i64> {
        let path = format!("/subjects/{subject}/versions");
        let (status, body) = self.registry(node, ("POST", &path), body).await?;
        Some(body["id"].as_i64().unwrap_or_else(|| panic!("{subject} gets {status} {body}")))
    }

    async fn offer(
        &self,
        node: usize,
        topic: &str,
        batch: BatchBuilder,
    ) -> PartitionProduceResponse {
        let request = produce_request(topic, 0, batch.build().expect("a batch").bytes);
        self.call(node, &request, 9).await.responses.remove(0).partition_responses.remove(0)
    }

    /// All values of a topic's first partition.
    async fn stored_values(&self, topic: &str) -> Vec<Bytes> {
        let (mut values, mut next) = (Vec::new(), 0);
        loop {
            let response = self.ask(self.any_node(), &fetch_request(topic, 0, next), 11).await;
            let read = response.ok().and_then(|mut it| it.responses.pop()?.partitions.pop());
            let Some(read) = read.filter(|it| it.error_code == 0) else {
                self.shard.sleep(PAUSE).await;
                continue;
            };
            for batch in Batches::new(read.records.unwrap_or_default()).flatten() {
                let records = DecompressedRecords::new(&batch, usize::MAX).expect("records");
                let own = records.iter().flatten().filter(|_| !batch.header.is_control());
                values.extend(own.filter_map(|it| it.value.map(Bytes::copy_from_slice)));
                next = batch.header.next_offset();
            }
            if next >= read.high_watermark {
                return values;
            }
        }
    }
}

/// A producer that registers schemas, and at once sends valid and invalid records to any node.
#[derive(Clone, Default)]
pub struct Inspection {
    accepted: Rc<Cell<usize>>,
    rejected: Rc<Cell<usize>>,
}

impl Inspection {
    /// The client ends with the others of the stage.
    pub fn start(stage: &Stage, pause_max_ms: u64) -> Inspection {
        let (inspection, replicas) = (Inspection::default(), stage.nodes.min(3) as i16);
        let configs = [VALUES, CONTENTS, BY_NAME, ("retention.ms", "-1")];
        stage.cluster.ask(async move |client| client.create_with(TOPIC, replicas, &configs).await);
        let own = inspection.clone();
        stage.add_client(move |client, history| {
            let own = own.clone();
            async move {
                while !history.borrow().finish {
                    if let Err(what) = own.step(&client).await {
                        history.borrow_mut().violate(what);
                    }
                    let pause = Duration::from_millis(client.shard.random() % pause_max_ms);
                    client.pause_between_requests(&history, pause).await;
                }
            }
        });
        inspection
    }

    /// Every valid value contains `good`, and no invalid one does.
    async fn step(&self, client: &ClusterClient) -> Result<(), String> {
        let (name, is_json) = (format!("V{}", client.shard.random()), client.one_in(3));
        let text = json!({ "title": name, "type": "string" }).to_string();
        let (body, good, bad): (_, &[u8], &[u8]) = match is_json {
            true => (json!({ "schemaType": "JSON", "schema": text }), b"\"good\"", b"7"),
            false => (avro(&name), b"\x08good", b"\x08bad"),
        };
        let Some(id) = client.register(client.any_node(), &name, &body).await else {
            return Ok(());
        };
        let good = framed(id, good);
        let bad = [framed(id, bad), framed(i32::MAX.into(), b"\x06bad"), b"bad".to_vec()];
        for _ in 0..6 {
            let is_valid = client.one_in(2);
            let second = if is_valid { &good } else { &bad[client.shard.random() as usize % 3] };
            let codec = if client.one_in(3) { Codec::Lz4 } else { Codec::None };
            let batch = batch_of(&[&good, second]).codec(codec).build().expect("a batch");
            let request = produce_request(TOPIC, 0, batch.bytes);
            let Ok(response) = client.ask(client.any_node(), &request, 9).await else { continue };
            let result = &response.responses[0].partition_responses[0];
            let places = Vec::from_iter(result.record_errors.iter().map(|it| it.batch_index));
            match (result.error_code, is_valid) {
                (0, true) => self.accepted.update(|it| it + 1),
                (INVALID_RECORD, false) if places == [1] => self.rejected.update(|it| it + 1),
                (0, false) => return Err(format!("INVALID STORED: {second:?}")),
                (INVALID_RECORD, _) => return Err(format!("VALID REJECTED: {result:?}")),
                _ => {}
            }
        }
        Ok(())
    }

    /// After all faults: both verdicts are given again, and the log has only valid records. Returns
    /// the numbers of accepted and rejected batches.
    pub fn finish(&self, stage: &Stage) -> Result<[usize; 2], String> {
        let (own, counts) = (Inspection::default(), [self.accepted.get(), self.rejected.get()]);
        let audit = stage.cluster.job(async move |client| {
            while own.accepted.get().min(own.rejected.get()) == 0 {
                own.step(&client).await?;
                client.shard.sleep(PAUSE).await;
            }
            let values = client.stored_values(TOPIC).await;
            match values.iter().find(|value| !value.windows(4).any(|it| it == b"good")) {
                Some(value) => Err(format!("INVALID STORED: {value:?}")),
                None if values.len() < 2 * counts[0] => Err("LOST: validated records".to_owned()),
                None => Ok(counts),
            }
        });
        stage.cluster.sim.run_until(|_| audit.is_done(), Duration::from_secs(600));
        audit.take().ok_or("STUCK: the validated topic gives no verdicts")?
    }
}

/// Only the first so many nodes have the registry's port.
fn three(seed: u64, with_port: usize) -> Cluster {
    let cluster = Cluster::with_options(seed, &[Duration::ZERO; 3], move |node, nodes| {
        match node <= with_port {
            true => with_registry(options(node, nodes)),
            false => options(node, nodes),
        }
    });
    cluster.await_starts(1);
    cluster.ask(async |client| client.acquainted(3).await);
    cluster
}

#[test]
fn verdicts_are_right_under_races_and_failovers() {
    let counts = for_seeds(2, |seed| {
        let stage = Stage::on(three(seed, 2), 3, 3);
        stage.history.borrow_mut().is_light = true;
        let inspection = Inspection::start(&stage, 30);
        let run = (0..4).try_for_each(|_| stage.round()).and_then(|()| stage.settle());
        let counts = run.and_then(|()| inspection.finish(&stage));
        counts.unwrap_or_else(|what| panic!("seed {seed}: {what}"))
    });
    for verdict in 0..2 {
        assert!(counts.iter().map(|it| it[verdict]).sum::<usize>() > counts.len(), "{counts:?}");
    }
}
