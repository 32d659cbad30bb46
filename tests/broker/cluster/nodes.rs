//! The processes of one cluster, on loopback ports, each with a configuration file of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{BrokerId, MetadataResponse};

use super::links::Links;
use super::tell;
use crate::support::wire::Wire;
use crate::support::{ports, run, Broker, Host};

/// In which a cluster must have done what it does by itself, beside a load that takes all that it gets.
const LIMIT: Duration = Duration::from_secs(180);
/// What a node on a small disk keeps free.
const SMALL_RESERVE: &str = "16MiB";

/// Dropping it kills all of its processes.
pub struct Cluster {
    /// None for a node that was never started. Dropped before their directory.
    nodes: Vec<Option<Broker>>,
    /// Kafka ports, of nodes 1, 2, ...
    ports: Vec<u16>,
    pub raft_ports: [u16; 3],
    pub links: Links,
    directory: tempfile::TempDir,
    /// The small disks of some nodes; the data of all others are in `directory`.
    places: BTreeMap<usize, PathBuf>,
}

/// A partition as the cluster shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub leader: i32,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
}

impl Cluster {
    /// Three nodes, none of them started.
    pub fn new() -> Cluster {
        tell("a new cluster");
        let directory = tempfile::Builder::new().prefix("chronik-test-").tempdir().unwrap();
        let [kafka, raft] = [(); 2].map(|()| [(); 3].map(|()| ports::reserve()));
        let links = Links::default();
        for own in 1..=3 {
            let mut text = format!("node_id = {own}\nshards = 2\nnum_partitions = 3\n");
            for (id, (kafka, raft)) in (1..).zip(kafka.into_iter().zip(raft)) {
                let port = if id == own { raft } else { links.relay(own, id, raft) };
                let address = format!("addr = \"127.0.0.1:{kafka}\"\nraft_port = {port}");
                writeln!(text, "[[peers]]\nid = {id}\n{address}").unwrap();
            }
            std::fs::write(directory.path().join(format!("{own}.toml")), text).unwrap();
        }
        let (ports, nodes) = (kafka.to_vec(), vec![None, None, None]);
        Cluster { directory, links, ports, raft_ports: raft, nodes, places: BTreeMap::new() }
    }

    /// Has a node that was not started yet keep its data on a small disk.
    pub fn place(&mut self, node: usize, directory: PathBuf) {
        self.places.insert(node, directory);
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Three nodes that serve.
    pub fn start() -> Cluster {
        let mut cluster = Cluster::new();
        cluster.begin(&[1, 2, 3]);
        cluster.wait_until_ready();
        cluster
    }

    /// Starts nodes, for the first time or again, and returns at once.
    pub fn begin(&mut self, nodes: &[usize]) {
        for node in nodes {
            match &mut self.nodes[node - 1] {
                Some(broker) => broker.begin_again(),
                new => {
                    let file = self.directory.path().join(format!("{node}.toml"));
                    let port = self.ports[node - 1].to_string();
                    let file = file.display().to_string();
                    let mut arguments = vec!["--cluster-config", &file, "--kafka-port", &port];
                    let place = self.places.get(node);
                    if place.is_some() {
                        arguments.extend(["--disk-reserve-bytes", SMALL_RESERVE]);
                    }
                    let place = place.map_or(self.directory.path(), PathBuf::as_path);
                    *new = Some(Broker::begin_in(place, &arguments));
                }
            }
        }
    }

    /// Starts a node for the first time, on a host, with the data directory in `directory` and with further flags.
    pub fn begin_at(
        &mut self,
        node: usize,
        host: Host,
        directory: tempfile::TempDir,
        flags: &[&str],
    ) {
        let file = self.directory.path().join(format!("{node}.toml")).display().to_string();
        let port = self.port(node).to_string();
        let port = if flags.contains(&"--listeners") { &[][..] } else { &["--kafka-port", &port] };
        let arguments = [&["--cluster-config", &file], port, flags].concat();
        self.nodes[node - 1] = Some(Broker::begin_at(host, directory, &arguments));
    }

    /// Waits until these nodes, which were begun, serve clients.
    pub fn wait_for(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.node(*node).wait_until_ready());
    }

    /// Waits until all nodes serve clients.
    pub fn wait_until_ready(&mut self) {
        self.wait_for(&[1, 2, 3]);
    }

    pub fn node(&mut self, node: usize) -> &mut Broker {
        self.nodes[node - 1].as_mut().expect("a node that was started")
    }

    pub fn port(&self, node: usize) -> u16 {
        self.ports[node - 1]
    }

    pub fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.port(node))
    }

    /// What a client is given as `bootstrap.servers`.
    pub fn addresses(&self) -> String {
        [1, 2, 3].map(|node| self.address(node)).join(",")
    }

    /// Creates a topic with three replicas.
    pub fn create_topic(&self, topic: &str, partitions: usize) {
        let (partitions, addresses) = (partitions.to_string(), self.addresses());
        let created = ["topic", "create", topic, "--partitions", &partitions, "-b", &addresses];
        let created = run(&created);
        assert!(created.status.success(), "{created:?}");
    }

    /// What a node shows, of one topic or of none.
    fn metadata(&self, asked: usize, topic: Option<&str>) -> MetadataResponse {
        let request = requests::metadata(topic.as_slice()).with_allow_auto_topic_creation(false);
        Wire::connect(self.port(asked)).request(12, &request)
    }

    /// The brokers that a node lists.
    pub fn brokers(&self, asked: usize) -> BTreeSet<i32> {
        self.metadata(asked, None).brokers.iter().map(|broker| broker.node_id.0).collect()
    }

    /// A topic's partitions as a node shows them.
    pub fn partitions(&self, asked: usize, topic: &str) -> Vec<Partition> {
        let nodes = |listed: &[BrokerId]| listed.iter().map(|node| node.0).collect();
        let partition = |found: &MetadataResponsePartition| Partition {
            leader: found.leader_id.0,
            replicas: nodes(&found.replica_nodes),
            in_sync: nodes(&found.isr_nodes),
        };
        let mut shown = self.metadata(asked, Some(topic)).topics[0].partitions.clone();
        shown.sort_by_key(|partition| partition.partition_index);
        shown.iter().map(partition).collect()
    }

    /// Waits until a node shows a topic's partitions so.
    pub fn wait_for_partitions(
        &self,
        asked: usize,
        topic: &str,
        are: impl Fn(&Partition) -> bool,
    ) -> Vec<Partition> {
        let deadline = Instant::now() + LIMIT;
        loop {
            let found = self.partitions(asked, topic);
            if !found.is_empty() && found.iter().all(&are) {
                return found;
            }
            assert!(Instant::now() < deadline, "node {asked} shows {found:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Waits until all replicas of a topic are in sync, and every node says so.
    pub fn wait_until_in_sync(&self, topic: &str) {
        for asked in 1..=3 {
            let complete = |it: &Partition| it.leader > 0 && it.in_sync.len() == it.replicas.len();
            self.wait_for_partitions(asked, topic, complete);
        }
    }

    /// The node that leads most partitions of a topic, as `asked` shows it.
    pub fn busiest(&self, asked: usize, topic: &str) -> usize {
        let found = self.wait_for_partitions(asked, topic, |partition| partition.leader > 0);
        let leads = |node: &i32| found.iter().filter(|it| it.leader == *node).count();
        (1..=3).max_by_key(leads).unwrap_or(1) as usize
    }
}
