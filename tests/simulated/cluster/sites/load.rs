//! Producers with acks=all that note when they got their responses, and how long they had waited.
//!
//! Each has a connection of its own and one request in flight. They stand for clients with a short request timeout.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::MetadataRequest;
use net::builder::BatchBuilder;
use rt::Instant;

use super::{ms, TOPIC};
use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::ground::Cluster;

const TIMEOUT: Duration = Duration::from_millis(500);

/// Each of the first `partitions` partitions has `producers` producers, which send one batch in every interval.
#[derive(Clone, Copy)]
pub struct Rate {
    pub partitions: usize,
    pub producers: usize,
    pub interval: Duration,
    pub batch_bytes: usize,
}

impl Rate {
    pub fn trickle(partitions: usize) -> Rate {
        Rate { partitions, producers: 1, interval: ms(100), batch_bytes: 100 }
    }
}

/// The producers end when this is dropped.
pub struct Load {
    shared: Rc<Shared>,
    partitions: usize,
}

#[derive(Default)]
struct Shared {
    responses: RefCell<Vec<Response>>,
    ends: Cell<bool>,
}

struct Response {
    partition: usize,
    at: Instant,
    latency: Duration,
}

pub fn batch(bytes: usize, key: &str) -> Bytes {
    let batch = BatchBuilder::new().record(0, Some(key.as_bytes()), Some(&vec![b'x'; bytes]));
    batch.build().unwrap().bytes
}

impl Load {
    /// Returns when all producers have been writing for a while.
    pub fn start(cluster: &Cluster, rate: Rate) -> Load {
        let load = Load { shared: Rc::default(), partitions: rate.partitions };
        let shared = load.shared.clone();
        cluster.begin_client(move |client| {
            let (shared, count) = (shared.clone(), rate.partitions * rate.producers);
            let producer = |number: usize| {
                let first = client.shard.now() + rate.interval * number as u32 / count as u32;
                let writing =
                    write(client.clone(), shared.clone(), rate, number % rate.partitions, first);
                client.shard.spawn(writing)
            };
            let all: Vec<_> = (0..count).map(producer).collect();
            async move { drop(rt::join_all(all).await) }
        });
        cluster.sim.run_for(ms(1000));
        load.shared.responses.take();
        load
    }

    pub fn end(&self) {
        self.shared.ends.set(true);
    }

    /// The median and the 99th percentile of the latencies since the last call.
    pub fn latencies(&self) -> (Duration, Duration) {
        let mut all: Vec<Duration> =
            self.shared.responses.take().iter().map(|it| it.latency).collect();
        all.sort_unstable();
        (all[all.len() / 2], all[all.len() * 99 / 100])
    }

    /// The longest time between two moments in which a partition has acknowledged nothing.
    pub fn pause(&self, since: Instant, until: Instant) -> Duration {
        let responses = self.shared.responses.borrow();
        let longest = |partition| {
            let own = responses.iter().filter(|it| it.partition == partition && it.at > since);
            let times: Vec<Instant> =
                [since].into_iter().chain(own.map(|it| it.at)).chain([until]).collect();
            times.windows(2).map(|pair| pair[1].saturating_since(pair[0])).max().unwrap()
        };
        (0..self.partitions).map(longest).max().unwrap()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.end();
    }
}

async fn write(
    client: ClusterClient,
    shared: Rc<Shared>,
    rate: Rate,
    partition: usize,
    mut due: Instant,
) {
    let shard = &client.shard;
    let request = produce_request(TOPIC, partition, batch(rate.batch_bytes, "key"));
    for asked in (1..=3).cycle().take_while(|_| !shared.ends.get()) {
        let connecting =
            async { client.connect(leader(&client, asked, partition).await?).await.ok() };
        if let Ok(Some(mut connection)) = shard.timeout(TIMEOUT, connecting).await {
            while !shared.ends.get() {
                shard.sleep_until(due).await;
                let sent = shard.now();
                let Ok(Ok(response)) = shard.timeout(TIMEOUT, connection.call(&request, 9)).await
                else {
                    break;
                };
                if response.responses[0].partition_responses[0].error_code != 0 {
                    break;
                }
                let at = shard.now();
                shared.responses.borrow_mut().push(Response { partition, at, latency: at - sent });
                due = sent + rate.interval;
            }
        }
        shard.sleep(ms(10)).await;
    }
}

/// The leader as a node shows it. A node that is silent does not hold the client up for long.
async fn leader(client: &ClusterClient, asked: usize, partition: usize) -> Option<usize> {
    let all = MetadataRequest::default().with_topics(None);
    let topics = client.shard.timeout(ms(50), client.ask(asked, &all, 12)).await.ok()?.ok()?.topics;
    let topic = topics.iter().find(|it| it.name.as_ref().is_some_and(|name| &*name.0 == TOPIC))?;
    usize::try_from(topic.partitions[partition].leader_id.0).ok()
}
