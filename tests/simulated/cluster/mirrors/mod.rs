//! Links between a simulated cluster and another one of a single node. `random_operator/migration.rs` has them under
//! overlapping faults.

mod events;
mod following;
mod schemas;
mod scripted;
mod status;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use links::documents::{AllLinks, LinkStatus, Promotion};
use rt::sim::NodeId;
use shards::config::{LinkSource, LinkSources, Options};

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{options, Cluster, PORT};
use crate::job::Job;

/// The name of the link on either side, and the host of the other cluster.
pub const OTHER: &str = "elsewhere";
const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(8);

/// Every link leads to these hosts.
#[derive(Debug)]
struct Hosts(Vec<String>);

impl LinkSources for Hosts {
    fn load(&self, _: &str) -> Result<LinkSource, String> {
        Ok((self.0.iter().map(|host| (host.clone(), PORT)).collect(), Default::default()))
    }
}

pub fn with_sources(mut options: Options, hosts: Vec<String>) -> Options {
    options.link_sources = Some(Arc::new(Hosts(hosts)));
    let replicas = if options.cluster.is_some() { "3" } else { "1" };
    for (key, value) in [
        ("default.replication.factor", replicas),
        ("offsets.topic.replication.factor", replicas),
        ("transaction.state.log.replication.factor", replicas),
        ("transaction.state.log.num.partitions", "1"),
    ] {
        options.settings = options.settings.with(key, value).unwrap();
    }
    options
}

/// Starts the other cluster. Its links lead to the first one, which has so many nodes.
pub fn start_other(cluster: &Cluster, nodes: usize) -> NodeId {
    let alone = Options { cluster: None, advertised_addr: Some(OTHER.into()), ..options(1, 1) };
    let hosts = (1..=nodes).map(|node| format!("broker{node}")).collect();
    cluster.start_foreign_node(OTHER, with_sources(alone, hosts))
}

impl ClusterClient {
    /// The status and the body of a request about the link, once any node responds with another status than 503.
    pub async fn link(&self, verb: &str, parameters: &str) -> (u16, String) {
        let method = if verb == "status" { "GET" } else { "POST" };
        // A creation connects to the source twice, and waits 5 s for each bootstrap broker that is dead.
        let timeout = if verb == "create" { 5 * TIMEOUT } else { TIMEOUT };
        loop {
            let address = SocketAddr::new(self.addresses[self.any_node() - 1], PORT);
            let head = format!(
                "{method} /links/{verb}?name={OTHER}{parameters} HTTP/1.1\r\nHost: {address}\r\n\
                 Authorization: Bearer token\r\nConnection: close\r\n\r\n"
            );
            let asking = async {
                let (stream, mut response) =
                    (self.shard.connect(address).await.ok()?, BytesMut::new());
                stream.write_all(&mut vec![Bytes::from(head)]).await.ok()?;
                while stream.read_into(&mut response).await.ok()? > 0 {}
                let response = String::from_utf8_lossy(&response).into_owned();
                Some((
                    response.get(9..12)?.parse().ok()?,
                    response.split_once("\r\n\r\n")?.1.to_owned(),
                ))
            };
            match self.shard.timeout(timeout, asking).await {
                Ok(Some((status, body))) if status != 503 => return (status, body),
                _ => self.shard.sleep(PAUSE).await,
            }
        }
    }

    pub async fn link_status(&self) -> Option<LinkStatus> {
        serde_json::from_str::<AllLinks>(&self.link("status", "").await.1).ok()?.links.pop()
    }

    /// Whether the promotion has ended, or why it is refused.
    pub async fn try_promotion(&self, parameters: &str) -> Result<Promotion, String> {
        let (_, body) = self.link("promote", parameters).await;
        serde_json::from_str(&body).map_err(|_| body)
    }

    async fn link_request(&self, verb: &str, parameters: &str) -> String {
        let (status, body) = self.link(verb, parameters).await;
        assert_eq!(status, 200, "{verb}: {body}");
        body
    }

    async fn until(&self, holds: impl Fn(&LinkStatus) -> bool) -> LinkStatus {
        let limit = self.shard.now() + Duration::from_secs(40);
        loop {
            let status = self.link_status().await.unwrap();
            if holds(&status) {
                return status;
            }
            assert!(self.shard.now() < limit, "{status:#?}");
            self.shard.sleep(PAUSE).await;
        }
    }

    /// Waits until there are mirrors, and all have what the source has now.
    async fn caught_up(&self) {
        self.shard.sleep(Duration::from_secs(2)).await;
        self.until(|it| !it.mirrors.is_empty() && it.mirrors.iter().all(|it| it.lag == Some(0)))
            .await;
    }

    async fn promote(&self, parameters: &str) {
        while self.try_promotion(parameters).await.unwrap().waiting.is_some() {
            self.shard.sleep(PAUSE).await;
        }
    }

    /// The records of partition 0 that a read_committed consumer gets from an offset on, each after its offset.
    pub async fn committed_records(&self, topic: &str, mut from: i64) -> Vec<(i64, String)> {
        let mut records = Vec::new();
        loop {
            let node = self.any_node();
            let found = self
                .stable_end(node, topic, 0)
                .await
                .zip(self.read_committed(node, topic, from).await);
            let Some((end, read)) = found else {
                self.shard.sleep(PAUSE / 4).await;
                continue;
            };
            records.extend(
                read.offsets
                    .into_iter()
                    .zip(read.records.into_iter().map(|it| it.1.unwrap_or_default())),
            );
            from = read.next;
            if from >= end {
                return records;
            }
        }
    }

    async fn leader(&self, topic: &str) -> usize {
        self.leaders(1, topic).await[0]
    }

    /// Writes one record to partition 0, and returns its offset.
    async fn put(&self, topic: &str, value: &str) -> i64 {
        let (code, offset) = self.produce(self.leader(topic).await, topic, 0, value).await;
        assert_eq!(code, 0, "{value}");
        offset
    }

    async fn log_start(&self, topic: &str) -> i64 {
        let request = requests::list_offsets(topic, &[0], -2);
        requests::listed(&self.call(self.leader(topic).await, &request, 5).await).1
    }

    pub async fn trim(&self, topic: &str, before: i64) -> i16 {
        let request = requests::delete_records(topic, 0, before, 10_000);
        self.call(self.leader(topic).await, &request, 2).await.topics[0].partitions[0].error_code
    }
}

/// Three nodes, whose link leads to the other cluster.
struct Pair {
    cluster: Cluster,
    other: NodeId,
}

impl Pair {
    fn new(seed: u64) -> Pair {
        let cluster = target(seed);
        let other = start_other(&cluster, 3);
        Pair { cluster, other }
    }

    /// Runs a client of the other cluster and of the three nodes.
    #[track_caller]
    fn run<T: 'static>(
        &self,
        body: impl AsyncFnOnce(ClusterClient, ClusterClient) -> T + 'static,
    ) -> T {
        let addresses = vec![self.cluster.sim.address(self.other)];
        let job: Job<T> = self.cluster.job(async move |target| {
            body(ClusterClient { shard: target.shard.clone(), addresses }, target).await
        });
        job.finish(&self.cluster.sim, Duration::from_secs(300))
    }
}

fn target(seed: u64) -> Cluster {
    let tune = |options: &mut Options| *options = with_sources(options.clone(), vec![OTHER.into()]);
    let cluster = Cluster::tuned(seed, &[Duration::ZERO; 3], tune);
    cluster.await_starts(1);
    cluster.ask(async |client| client.acquainted(3).await);
    cluster
}

fn problem(status: &LinkStatus) -> &str {
    status.problem.as_deref().unwrap_or_default()
}
