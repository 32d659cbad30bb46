//! Who belongs to a cluster: replacements, clones, duplicate node ids, second clusters, and nodes
//! with corrupt metadata.
//!
//! Each scenario runs with every method of discovery. It fails if the broker has its mutation.

mod clones;
mod corrupt_metadata;
mod duplicates;
mod replacing;
mod second_clusters;

use std::time::Duration;

use rt::sim::{assert_revealed, CrashKind};
use rt::Mutation;
use shards::config::{DiscoveryOptions, GossipOptions, Method, Options};
use shards::metadata::NodeId;

use crate::cluster::ground::{discovering, joining, options, Cluster};

const SECOND: Duration = Duration::from_secs(1);
/// The machine that is configured with the id of node 3.
const TWIN: usize = 4;

/// How the nodes find each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Discovery {
    List,
    Join,
    Dns,
    Gossip,
}

impl Discovery {
    const ALL: [Discovery; 4] =
        [Discovery::List, Discovery::Join, Discovery::Dns, Discovery::Gossip];

    fn of_seed(seed: u64) -> Discovery {
        Discovery::ALL[seed as usize % Discovery::ALL.len()]
    }

    /// The options of a machine. With a list, the twin has exactly those of node 3. Otherwise it
    /// advertises its own host name.
    fn options(self, machine: usize) -> Options {
        let node = machine.min(3);
        let mut options = match self {
            Discovery::List => return options(node, 3),
            Discovery::Dns => discovering(node, 3),
            Discovery::Join | Discovery::Gossip => joining(node, 3),
        };
        let cluster = options.cluster.as_mut().expect("a cluster");
        if self == Discovery::Gossip {
            let join = vec!["broker1:7946".to_owned(), "broker2:7946".to_owned()];
            let gossip = GossipOptions { bind: ([0; 4], 7946).into(), join, key: None };
            let method = Method::Gossip(gossip);
            cluster.join.clear();
            cluster.discovery = Some(DiscoveryOptions { method, expected: 3, forms_cluster: true });
        }
        assert_eq!(cluster.peers[0].node, NodeId(node as i32));
        cluster.peers[0].host = format!("broker{machine}");
        options.advertised_addr = Some(format!("broker{machine}"));
        options
    }
}

/// Three nodes and the twin, which is switched off. The topic "spread" has three replicas.
fn three_nodes(
    seed: u64,
    mutation: Option<Mutation>,
    options: impl Fn(usize) -> Options + Clone + 'static,
) -> Cluster {
    let times = [Duration::ZERO; TWIN];
    let cluster = Cluster::with_network(seed, &times, false, move |machine, _| options(machine));
    cluster.wipe(TWIN);
    mutation.into_iter().for_each(|mutation| cluster.sim.mutate(mutation));
    publish(&cluster, &["broker1", "broker2", "broker3"]);
    (1..=3).for_each(|node| cluster.await_start_of(node, 1));
    cluster.client(|client| async move {
        client.acquainted(3).await;
        client.voters(1, 3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
    });
    cluster.sim.run_for(2 * SECOND);
    cluster
}

/// Creates the topic "single", with one record and its only replica on node 3.
fn create_single(cluster: &Cluster) {
    cluster.client(|client| async move {
        assert_eq!(client.create(1, "single", 1, 1).await, 0);
        client.assign(1, "single", 0, &[3]).await;
        client.shows(1, "/cluster/moves", r#""partitions":0"#).await;
        while client.produce(3, "single", 0, "first").await.0 != 0 {
            client.shard.sleep(SECOND / 10).await;
        }
    });
}

fn assert_single_has(cluster: &Cluster, machine: usize, records: i64) {
    cluster.client(move |client| async move {
        while client.end(machine, "single", 0).await.0 != 0 {
            client.shard.sleep(SECOND / 10).await;
        }
        assert_eq!(client.end(machine, "single", 0).await, (0, records), "LOST");
    });
}

fn publish(cluster: &Cluster, hosts: &[&str]) {
    let records: Vec<_> = hosts.iter().map(|host| (*host, 9093)).collect();
    cluster.sim.set_services("_chronik-raft._tcp.test.", Ok(&records));
}

/// Restarts nodes 1 and 2 together, and waits until both serve clients.
fn restart_others(cluster: &Cluster) {
    let starts = [1, 2].map(|node| (node, cluster.starts_of(node)));
    (1..=2).for_each(|node| cluster.crash(node, CrashKind::Kill));
    (1..=2).for_each(|node| cluster.restart(node));
    starts.into_iter().for_each(|(node, starts)| cluster.await_start_of(node as i32, starts + 1));
}

/// Restarts the twin whenever it exits, as a supervisor does. Returns its last error.
fn supervise_twin(cluster: &Cluster, seconds: u32) -> String {
    for _ in 0..seconds {
        if !cluster.is_running(TWIN) {
            cluster.restart(TWIN);
        }
        cluster.sim.run_for(SECOND);
    }
    assert_eq!(cluster.starts_of(TWIN), 0, "ADMITTED: the twin serves clients as node 3");
    let mut errors = cluster.take_refusals();
    assert!(errors.iter().all(|(machine, _)| *machine == TWIN as i32), "ADMITTED: {errors:?}");
    errors.pop().map(|(_, error)| error).unwrap_or_default()
}

fn health(cluster: &Cluster, machine: usize) -> String {
    cluster.ask(async move |client| client.request(machine, "GET", "/health").await)
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_of_an_identity() {
    type Scenario = fn(u64, Option<Mutation>);
    let faults: [(Mutation, Scenario, &str); 4] = [
        (Mutation::AdmitClone, clones::clone_of_a_running_node, "ADMITTED"),
        (Mutation::RefusedNodeReplacesMember, duplicates::duplicate_during_a_reboot, "ADMITTED"),
        (Mutation::SecondClusterUnnoticed, second_clusters::late_mounts, "UNNOTICED"),
        (Mutation::CorruptMetadataStopsNode, corrupt_metadata::flipped_bit, "STOPPED"),
    ];
    for (mutation, scenario, sign) in faults {
        assert_revealed(mutation, 20, &[sign], |seed| {
            scenario(seed, Some(mutation));
            Ok(())
        });
    }
}
