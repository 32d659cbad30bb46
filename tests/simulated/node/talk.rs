//! The broker and the clients of these tests: one topic, and the requests that most need.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::delete_records_response::DeleteRecordsPartitionResult;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use net::client::Client;
use rt::sim::{NodeId, Simulation};
use rt::Shard;
use shards::config::Options;
use shards::Broker;

use crate::job::Job;

pub const PORT: u16 = 9092;
/// Of virtual time, for whatever a test waits for.
pub const LIMIT: Duration = Duration::from_secs(120);
pub const PRODUCE_VERSION: i16 = 9;
pub const TOPIC: &str = "t";

/// A small log, and these settings.
pub fn options(settings: &[(&str, &str)]) -> Options {
    let mut options = Options::new(shards::metadata::NodeId(1), "/data".into());
    (options.wal_budget_bytes, options.disk_reserve_bytes) = (64 << 20, 0);
    for (key, value) in settings {
        options.settings = options.settings.with(key, value).expect("a known setting");
    }
    options
}

/// Adds a node that starts a broker, and then runs `then` on each shard. Both closures are called for each start.
pub fn add_broker(
    sim: &Simulation,
    shards: u16,
    options: impl Fn() -> Options + 'static,
    then: impl AsyncFn(&Broker) + 'static,
) -> (NodeId, SocketAddr) {
    let then = Rc::new(then);
    let node = sim.add_node("broker", shards, move |shard| {
        let (options, then) = (Arc::new(options()), then.clone());
        async move {
            let broker = bootstrap::start(&shard, &options, |_| {}).await.expect("the node starts");
            then(&broker).await;
            std::future::pending().await
        }
    });
    (node, SocketAddr::new(sim.address(node), PORT))
}

/// Starts a client that connects to the broker.
pub fn begin_client<T: 'static>(
    sim: &Simulation,
    address: SocketAddr,
    body: impl AsyncFnOnce(&Shard, &mut Client) -> T + 'static,
) -> Job<T> {
    Job::start(sim, "client", async move |shard| {
        body(&shard, &mut connect(&shard, address).await).await
    })
}

/// Runs such a client to its end.
#[track_caller]
pub fn run_client<T: 'static>(
    sim: &Simulation,
    address: SocketAddr,
    body: impl AsyncFnOnce(&Shard, &mut Client) -> T + 'static,
) -> T {
    begin_client(sim, address, body).finish(sim, LIMIT)
}

/// Tries until the broker is there.
pub async fn connect(shard: &Shard, address: SocketAddr) -> Client {
    loop {
        if let Ok(client) = Client::connect(shard, address, "test").await {
            return client;
        }
        shard.sleep(Duration::from_millis(20)).await;
    }
}

/// Has the topic created automatically.
pub async fn create(client: &mut Client) {
    let response = client.call(&requests::metadata(&[TOPIC]), 9).await.expect("an answer");
    assert_eq!(response.topics[0].error_code, 0);
}

/// With acks=all.
pub fn produce_request(partition: i32, timeout_ms: i32, records: Bytes) -> ProduceRequest {
    requests::produce(TOPIC, partition, records, timeout_ms)
}

/// What is told of the one partition that a produce request named.
pub fn told(mut response: ProduceResponse) -> PartitionProduceResponse {
    response.responses.remove(0).partition_responses.remove(0)
}

/// Produces one batch to partition 0.
pub async fn produce(client: &mut Client, batch: Bytes) -> PartitionProduceResponse {
    let request = produce_request(0, 5000, batch);
    told(client.call(&request, PRODUCE_VERSION).await.expect("an answer"))
}

/// Deletes the records of partition 0 before an offset.
pub async fn delete_records(client: &mut Client, before: i64) -> DeleteRecordsPartitionResult {
    let request = requests::delete_records(TOPIC, 0, before, 5000);
    let mut response = client.call(&request, 2).await.expect("an answer");
    response.topics.remove(0).partitions.remove(0)
}
