//! One cluster over three sites, formed by gossip. Clients are near every node.

mod catching_up;
mod failures;
mod gossip;
mod leaders;
mod load;
mod placement;
mod timings;
mod transactions;

use std::rc::Rc;
use std::time::Duration;

use rt::sim::Link;
use shards::config::timings::NEAR;
use shards::config::{
    DiscoveryOptions, GossipOptions, Method, Options, ReplicationOptions, Timings,
};

use crate::cluster::ground::{joining, Cluster};

/// Node 1 is in the first site, node 2 in the second, node 4 in the first again.
const RACKS: [&str; 3] = ["fra", "ams", "lon"];
/// The round trip from each site to the next one.
const TRIANGLE_MS: [u64; 3] = [30, 50, 80];
const FAR_MS: [u64; 3] = [80; 3];
const TOPIC: &str = "orders";
/// The resource of the cluster's defaults.
const ALL_BROKERS: (i8, &str) = (4, "");

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn site(node: usize) -> usize {
    (node - 1) % 3
}

/// What nodes would do without `network.round_trip_ms`.
fn near() -> Timings {
    Timings::for_round_trip(NEAR)
}

/// How a cluster is laid out.
#[derive(Clone)]
struct Plan {
    seed: u64,
    nodes: usize,
    /// All zero for one datacentre.
    trips_ms: [u64; 3],
    shape: fn(Link) -> Link,
    tune: Rc<dyn Fn(&mut Options)>,
}

impl Plan {
    fn new(trips_ms: [u64; 3]) -> Plan {
        Plan { seed: 1, nodes: 3, trips_ms, shape: |link| link, tune: Rc::new(|_| {}) }
    }

    fn tuned(self, tune: impl Fn(&mut Options) + 'static) -> Plan {
        Plan { tune: Rc::new(tune), ..self }
    }

    /// The same plan with one of the timings changed.
    fn without(self, change: fn(&mut Timings)) -> Plan {
        self.tuned(move |options| change(&mut options.replication.timings))
    }

    fn options(&self, node: usize) -> Options {
        let mut options = joining(node, self.nodes);
        let longest = ms(self.trips_ms.into_iter().max().unwrap()).max(NEAR);
        options.replication = ReplicationOptions::for_round_trip(longest);
        options.settings = options.settings.with("broker.rack", RACKS[site(node)]).unwrap();
        (options.wal_file_bytes, options.wal_budget_bytes) = (Some(4 << 20), 48 << 20);
        options.staged_min_bytes = 128 << 10;
        let gossip = GossipOptions {
            bind: ([0; 4], 7946).into(),
            join: (1..=3).map(|node| format!("broker{node}:7946")).collect(),
            key: Some("a key that all nodes have".to_owned()),
        };
        let cluster = options.cluster.as_mut().unwrap();
        cluster.join.clear();
        let method = Method::Gossip(gossip);
        cluster.discovery = Some(DiscoveryOptions { method, expected: 3, forms_cluster: true });
        (self.tune)(&mut options);
        options
    }

    fn link(&self, from: usize, to: usize) -> Option<Link> {
        let (from, to) = (site(from), site(to));
        let trip = ms(self.trips_ms[if (from + 1) % 3 == to { from } else { to }]);
        (from != to && !trip.is_zero()).then(|| (self.shape)(Link::with_round_trip(trip)))
    }

    /// Starts the nodes, and waits until they have the newest format level.
    fn form(&self) -> Cluster {
        let (plan, nodes) = (self.clone(), self.nodes);
        let starts = vec![Duration::ZERO; nodes];
        let cluster = Cluster::with_options(self.seed, &starts, move |node, _| plan.options(node));
        cluster.link(|from, to| self.link(from, to));
        cluster.await_starts(1);
        cluster.id();
        cluster.ask(async move |client| {
            client.acquainted(nodes).await;
            let level = format!(r#""format_level":{}"#, shards::metadata::FORMAT_LEVEL);
            for node in 1..=nodes {
                client.shows(node, "/cluster/status", &level).await;
            }
        });
        cluster
    }

    /// The same with a default of `leader.racks`, and a topic whose replicas are in sync.
    fn with_topic(&self, racks: &'static str, partitions: usize) -> Cluster {
        let cluster = self.form();
        cluster.ask(async move |client| {
            assert_eq!(client.alter(1, ALL_BROKERS, "leader.racks", racks).await, 0);
            assert_eq!(client.create(1, TOPIC, partitions, 3).await, 0);
        });
        cluster.sim.run_for(seconds(10));
        cluster
    }
}

impl Cluster {
    /// The leaders of the topic's partitions as a node shows them.
    fn leaders(&self, asked: usize) -> Vec<usize> {
        self.ask(async move |client| client.leaders(asked, TOPIC).await)
    }

    fn controller(&self, asked: usize) -> i32 {
        let status = self.get(asked, "/cluster/status");
        let (_, rest) = status.split_once(r#""controller_id":"#).unwrap();
        rest.split(',').next().unwrap().parse().unwrap_or(-1)
    }

    fn get(&self, node: usize, path: &'static str) -> String {
        self.ask(async move |client| client.request(node, "GET", path).await)
    }

    /// The sum of the series that begin with this text.
    fn metric(&self, node: usize, name: &str) -> f64 {
        let text = self.get(node, "/metrics");
        let series: Vec<&str> = text.lines().filter(|line| line.starts_with(name)).collect();
        assert!(!series.is_empty(), "node {node} has no {name}");
        series.iter().map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }

    /// The leader epochs of all partitions, and the term of the metadata, as a node shows them.
    fn epochs(&self, asked: usize) -> Vec<i32> {
        self.ask(async move |client| {
            let topics = client.metadata(asked).await.topics;
            let partitions = topics.iter().flat_map(|topic| &topic.partitions);
            partitions
                .map(|it| it.leader_epoch)
                .chain([client.quorum(asked).await[0].leader_epoch])
                .collect()
        })
    }
}
