//! The workload of a simulated node and of a real one.
//!
//! The producers are the load generator's [`Replay`]. The simulator has no epoll, so they run on
//! the sockets of `rt` here.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use net::builder::BatchBuilder;
use net::client::Client;
use perf::load::{check_produced, Client as _, Next, Period, Replay, Schedule};
use rt::{Instant, Shard};

const TOPIC: &str = "load";
const VERSION: i16 = 9;
const IN_FLIGHT: usize = 5;
const TIMEOUT_MS: i32 = 60_000;
/// Each producer repeats this many requests, because encoding would take longer than serving them.
const REQUESTS: usize = 61;

/// Producers with `acks=all`, whose requests go to random partitions of one topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub producers: u32,
    pub partitions: u32,
    /// In each request.
    pub batches: u32,
    /// In each batch, with 256 bytes each.
    pub records: u32,
    /// Of all producers together; 0 is full speed.
    pub requests_per_second: u32,
}

impl Load {
    pub(crate) fn batch(&self) -> Bytes {
        let record = |batch: BatchBuilder, _| batch.record(1_000, Some(&[0; 8]), Some(&[0; 248]));
        (0..self.records).fold(BatchBuilder::new(), record).build().expect("it has records").bytes
    }

    /// Creates the topic, and produces for ever. `acknowledged` counts the batches.
    pub(crate) async fn run(self, shard: Shard, address: SocketAddr, acknowledged: Rc<Cell<u64>>) {
        let mut client = connect(&shard, address).await;
        let topic =
            requests::new_topic(TOPIC, self.partitions as i32, 1, &[("retention.ms", "-1")]);
        let creation = requests::create_topics([topic], TIMEOUT_MS);
        let created = client.call(&creation, 5).await.expect("the node responds");
        assert_eq!(created.topics[0].error_code, 0, "the topic is created");
        shard.sleep(Duration::from_secs(1)).await;
        let produce = |number| {
            shard.spawn(self.produce(shard.clone(), address, number, acknowledged.clone()))
        };
        rt::join_all((0..self.producers).map(produce)).await;
    }

    async fn produce(self, shard: Shard, address: SocketAddr, number: u32, count: Rc<Cell<u64>>) {
        let (mut client, batch) = (connect(&shard, address).await, self.batch());
        let encode =
            |_| client.encode(&self.request(&shard, &batch), VERSION).expect("it is valid");
        let requests = Vec::from_iter((0..REQUESTS).map(encode));
        let now_ns = || shard.now().as_nanos();
        let rate = self.requests_per_second.into();
        let schedule =
            Schedule::share(now_ns(), rate, None, number as usize, self.producers as usize);
        let mut producer = Replay::new(requests, IN_FLIGHT, schedule, check_produced);
        let mut period = Period::default();
        loop {
            match producer.poll(now_ns()).expect("a replay encodes nothing") {
                Next::Send { copies } => {
                    for _ in 0..copies {
                        client
                            .send_bytes(producer.frame().clone())
                            .await
                            .expect("the node is there");
                    }
                }
                Next::WaitUntil(due_ns) if producer.in_flight() == 0 => {
                    shard.sleep_until(Instant::from_nanos(due_ns)).await;
                }
                _ => {
                    let response = client.receive_frame().await.expect("the node responds");
                    producer.receive(&response, now_ns(), &mut period).expect("no batch fails");
                    count.update(|count| count + u64::from(self.batches));
                }
            }
        }
    }

    fn request(&self, shard: &Shard, batch: &Bytes) -> ProduceRequest {
        let mut partitions = BTreeSet::new();
        while partitions.len() < self.batches.min(self.partitions) as usize {
            partitions.insert((shard.random() % u64::from(self.partitions)) as i32);
        }
        requests::produce_each(TOPIC, partitions.iter().map(|it| (*it, batch.clone())), TIMEOUT_MS)
    }
}

async fn connect(shard: &Shard, address: SocketAddr) -> Client {
    for _ in 0..600 {
        if let Ok(client) = Client::connect(shard, address, "hosts").await {
            return client;
        }
        shard.sleep(Duration::from_millis(100)).await;
    }
    panic!("the node at {address} has not started");
}
