//! An upgrade while replicas move: every node stops in order and starts again, one after the other. Reassignments go on
//! where they were, and no partition refuses records for long.

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::ListPartitionReassignmentsRequest;
use net::builder::BatchBuilder;
use rt::Instant;

use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::ground::{Cluster, LIMIT};
use crate::seeds::for_seeds;

const NODES: usize = 4;
const PARTITIONS: usize = 20;
/// Of each partition; all together 200.
const REASSIGNMENTS: usize = 10;
const GAP_MAX: Duration = Duration::from_secs(2);

/// For each partition: when it has taken a record last, and the longest time without one.
type Gaps = Rc<RefCell<Vec<(Instant, Duration)>>>;

/// The replicas after a number of reassignments; each differs from the one before in one node at least.
fn replicas(partition: usize, reassignments: usize) -> Vec<i32> {
    (0..3).map(|place| 1 + ((partition + reassignments + place) % NODES) as i32).collect()
}

async fn probe(client: ClusterClient, gaps: Gaps) {
    loop {
        for partition in 0..PARTITIONS {
            let asked = client.any_node();
            let batch = BatchBuilder::new().record(0, None, Some(b"probe")).build();
            let request = produce_request("moving", partition, batch.expect("a batch").bytes);
            // Whoever is asked names the leader.
            let mut next = Some(asked);
            for _ in 0..2 {
                let Some(node) = next.take() else { break };
                let Ok(response) = client.ask(node, &request, 10).await else { break };
                let told = &response.responses[0].partition_responses[0];
                if told.error_code == 0 {
                    let now = client.shard.now();
                    let (last, longest) = &mut gaps.borrow_mut()[partition];
                    *longest = (*longest).max(now.saturating_since(*last));
                    *last = now;
                }
                let leader = usize::try_from(told.current_leader.leader_id.0).ok();
                next = leader.filter(|_| told.error_code != 0);
            }
        }
        client.shard.sleep(Duration::from_millis(100)).await;
    }
}

/// Asks for these rounds of reassignments, one after the other, without waiting for the last one.
async fn reassign_all(client: ClusterClient, rounds: RangeInclusive<usize>) {
    for reassignments in rounds {
        for partition in 0..PARTITIONS {
            let nodes = replicas(partition, reassignments);
            while !client.try_assign(client.any_node(), "moving", partition as i32, &nodes).await {
                client.shard.sleep(Duration::from_millis(50)).await;
            }
        }
        client.shard.sleep(Duration::from_millis(500)).await;
    }
}

#[test]
fn nodes_restart_in_turn_while_replicas_move() {
    for_seeds(1, |seed| {
        let cluster = Cluster::new(seed, NODES);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            client.acquainted(NODES).await;
            assert_eq!(client.create(1, "moving", PARTITIONS, 3).await, 0);
            client.leaders(1, "moving").await;
        });
        let gaps = Gaps::new(RefCell::new(vec![(cluster.sim.now(), Duration::ZERO); PARTITIONS]));
        let probed = gaps.clone();
        cluster.begin_client(move |client| probe(client, probed.clone()));
        for node in 1..=NODES {
            cluster.sim.run_for(Duration::from_secs(2));
            let rounds = (node - 1) * REASSIGNMENTS / NODES + 1..=node * REASSIGNMENTS / NODES;
            let moved = cluster.begin_client(move |client| reassign_all(client, rounds.clone()));
            let asked = node % NODES + 1;
            // The node stops and starts again while partitions are moving.
            cluster.client(move |client| async move {
                client.reassignments_under_way(asked, PARTITIONS / 4).await
            });
            let began = cluster.sim.now();
            cluster.stop(node);
            println!("node {node} has stopped in {:?}", cluster.sim.now() - began);
            // Only the reassignments to that node are sure to wait for it.
            cluster.client(
                move |client| async move { client.reassignments_under_way(asked, 1).await },
            );
            cluster.revive(node);
            assert!(cluster.sim.run_until(|_| moved.get(), LIMIT), "moves are refused");
        }
        cluster.client(|client| async move {
            for partition in 0..PARTITIONS {
                let nodes = replicas(partition, REASSIGNMENTS);
                client.arrived("moving", partition, &nodes).await;
            }
        });
        // A partition that never takes a record again has one long gap at the end.
        cluster.sim.run_for(GAP_MAX);
        let now = cluster.sim.now();
        let gap = |(last, longest): &(Instant, Duration)| now.saturating_since(*last).max(*longest);
        let longest = gaps.borrow().iter().map(gap).max();
        println!("seed {seed}: no partition took nothing for more than {longest:?}");
        assert!(longest <= Some(GAP_MAX), "a partition took nothing for {longest:?}");
    });
}

impl ClusterClient {
    /// Waits until a node lists reassignments of at least this many partitions.
    async fn reassignments_under_way(&self, asked: usize, least: usize) {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        loop {
            let topics = self.call(asked, &request, 0).await.topics;
            if topics.iter().any(|topic| topic.partitions.len() >= least) {
                return;
            }
            self.shard.sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until a partition has exactly these replicas, all in sync, and no reassignment is under way.
    async fn arrived(&self, topic: &str, partition: usize, nodes: &[i32]) {
        loop {
            let shown = self.partitions(self.any_node(), topic).await;
            let Some(shown) = shown.get(partition) else { continue };
            let replicas: Vec<i32> = shown.replica_nodes.iter().map(|node| node.0).collect();
            if replicas == nodes && shown.isr_nodes.len() == nodes.len() {
                return;
            }
            self.shard.sleep(Duration::from_millis(50)).await;
        }
    }
}
