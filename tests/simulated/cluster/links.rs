//! Links that are blocked in one direction, in part, or again and again: whoever can form a majority elects, and
//! keeps its leader. No partition refuses records for more than two seconds, and there is no storm of
//! elections, neither then nor when the links work again.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rt::Instant;

use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::clients::TOPIC;
use crate::cluster::ground::Cluster;
use net::builder::BatchBuilder;

/// The longest time in which a partition takes no record.
const GAP_MAX: Duration = Duration::from_secs(2);
/// For each partition: one when the links are blocked, one when its first replica leads again.
const ELECTIONS_MAX: i32 = 2;
const PROBE_PAUSE: Duration = Duration::from_millis(100);
const TIME: Duration = Duration::from_secs(5);

/// When each partition has taken a record last, and the longest time without one.
type Gaps = Rc<RefCell<Vec<(Instant, Duration)>>>;

/// Offers a node records of a partition again and again: only the leader takes them.
async fn probe(client: ClusterClient, node: usize, partition: usize, gaps: Gaps) {
    loop {
        let batch = BatchBuilder::new().record(0, None, Some(b"probe")).build().expect("a batch");
        let request = produce_request(TOPIC, partition, batch.bytes);
        let response = client.ask(node, &request, 9).await;
        let is_taken =
            response.is_ok_and(|it| it.responses[0].partition_responses[0].error_code == 0);
        if is_taken {
            let now = client.shard.now();
            let (last, longest) = &mut gaps.borrow_mut()[partition];
            *longest = (*longest).max(now.saturating_since(*last));
            *last = now;
        }
        client.shard.sleep(PROBE_PAUSE).await;
    }
}

struct Watched {
    cluster: Cluster,
    nodes: usize,
    gaps: Gaps,
}

impl Watched {
    /// Each node leads a partition, and has a replica of all others.
    fn new(seed: u64, nodes: usize) -> Watched {
        let cluster = Cluster::new(seed, nodes);
        cluster.await_starts(1);
        cluster.client(move |client| async move {
            client.acquainted(nodes).await;
            assert_eq!(client.create(1, TOPIC, nodes, nodes as i16).await, 0);
            let all: Vec<usize> = (1..=nodes).collect();
            while client.leaders(1, TOPIC).await != all {
                client.shard.sleep(PROBE_PAUSE).await;
            }
            client
                .in_sync(1, TOPIC, &all.iter().map(|node| *node as i32).collect::<Vec<_>>())
                .await;
        });
        let gaps = Gaps::new(RefCell::new(vec![(cluster.sim.now(), Duration::ZERO); nodes]));
        for node in 1..=nodes {
            for partition in 0..nodes {
                let shared = gaps.clone();
                cluster.begin_client(move |client| probe(client, node, partition, shared.clone()));
            }
        }
        cluster.sim.run_for(Duration::from_secs(1));
        Watched { cluster, nodes, gaps }
    }

    /// The newest epoch of each partition that any node knows.
    fn epochs(&self) -> Vec<i32> {
        let nodes = self.nodes;
        self.cluster.ask(async move |client| {
            let mut epochs = vec![0; nodes];
            for asked in 1..=nodes {
                for shown in client.partitions(asked, TOPIC).await {
                    let epoch = &mut epochs[shown.partition_index as usize];
                    *epoch = (*epoch).max(shown.leader_epoch);
                }
            }
            epochs
        })
    }

    /// Does something, and watches the partitions for a while.
    fn judge(&self, what: &str, act: impl FnOnce(&Cluster)) {
        let before = self.epochs();
        let start = self.cluster.sim.now();
        self.gaps.borrow_mut().iter_mut().for_each(|gap| *gap = (start, Duration::ZERO));
        act(&self.cluster);
        self.cluster.sim.run_for(TIME);
        let now = self.cluster.sim.now();
        let after = self.epochs();
        for (partition, (last, longest)) in self.gaps.borrow().iter().enumerate() {
            let longest = (*longest).max(now.saturating_since(*last));
            let elections = after[partition] - before[partition];
            println!("{what}: partition {partition} silent for {longest:?}, {elections} elections");
            assert!(
                longest <= GAP_MAX,
                "{what}: partition {partition} took nothing for {longest:?}"
            );
            assert!(
                elections <= ELECTIONS_MAX,
                "{what}: partition {partition}: {elections} elections"
            );
        }
    }

    /// Blocks links, given as (from, to), then heals them.
    fn block(&self, what: &str, links: &[(usize, usize)]) {
        self.judge(what, |cluster| links.iter().for_each(|(from, to)| cluster.block(*from, *to)));
        self.judge(&format!("{what}, healed"), |cluster| cluster.sim.heal_all());
    }
}

/// Both directions of the links between two sets of nodes.
fn between(some: &[usize], others: &[usize]) -> Vec<(usize, usize)> {
    let pairs = some.iter().flat_map(|one| others.iter().map(|other| (*one, *other)));
    pairs.flat_map(|(one, other)| [(one, other), (other, one)]).collect()
}

#[test]
fn three_nodes_keep_their_leaders_without_one_link() {
    let watched = Watched::new(1, 3);
    watched.block("one link of three", &between(&[1], &[2]));
    watched.block("one direction of one link", &[(3, 1)]);
}

#[test]
fn a_node_that_is_only_heard_or_only_hears_is_replaced() {
    let watched = Watched::new(2, 3);
    watched.block("node 1 is not heard", &[(1, 2), (1, 3)]);
    watched.block("node 2 does not hear", &[(1, 2), (3, 2)]);
}

#[test]
fn five_nodes_in_two_majorities_keep_their_leaders() {
    let watched = Watched::new(3, 5);
    watched.block("{1,2,3} and {3,4,5}", &between(&[1, 2], &[4, 5]));
}

#[test]
fn a_link_that_comes_and_goes_causes_no_storm() {
    let watched = Watched::new(4, 3);
    for pause_ms in [300, 1_300] {
        watched.judge(&format!("a link that changes every {pause_ms} ms"), |cluster| {
            for _ in 0..4 {
                between(&[1], &[3]).into_iter().for_each(|(from, to)| cluster.block(from, to));
                cluster.sim.run_for(Duration::from_millis(pause_ms));
                cluster.sim.heal_all();
                cluster.sim.run_for(Duration::from_millis(pause_ms / 2));
            }
        });
    }
}

/// Whoever leads `__meta`, a majority hears it, so that nobody replaces it. It gives way by itself to a node that
/// reaches all others.
#[test]
fn without_one_link_every_node_gets_the_metadata_and_changes_them() {
    let cluster = Cluster::new(5, 3);
    cluster.await_starts(1);
    cluster.client(|client| async move { client.acquainted(3).await });
    for (one, other) in [(1, 2), (2, 3), (3, 1)] {
        // Then only one direction.
        let cuts = [between(&[one], &[other]), vec![(one, other)], vec![(other, one)]];
        for (cut, links) in cuts.into_iter().enumerate() {
            links.iter().for_each(|(from, to)| cluster.block(*from, *to));
            let name = format!("without-{one}-{other}-{cut}");
            cluster.client(move |client| async move {
                for asked in 1..=3 {
                    let topic = format!("{name}-{asked}");
                    assert_eq!(client.create(asked, &topic, 1, 1).await, 0, "{topic}");
                    for shown in 1..=3 {
                        while client.partitions(shown, &topic).await.is_empty() {
                            client.shard.sleep(PROBE_PAUSE).await;
                        }
                    }
                }
            });
            cluster.sim.heal_all();
            cluster.sim.run_for(Duration::from_secs(2));
        }
    }
}
