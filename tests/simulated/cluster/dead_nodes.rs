//! The replicas of a node that stays dead move to other nodes.

use std::time::Duration;

use rt::sim::{CrashKind, Link};
use shards::config::Settings;
use shards::metadata::NodeId;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{options, Cluster};
use crate::cluster::write;
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);
const BROKER: i8 = 4;

/// Nodes without racks, a delay of 20 seconds, and one record in a partition for each node.
pub fn cluster(seed: u64, nodes: usize) -> Cluster {
    let without_rack = |node, nodes| {
        let mut options = options(node, nodes);
        options.settings = Settings::new(NodeId(node as i32));
        options
    };
    let cluster = Cluster::with_options(seed, &vec![Duration::ZERO; nodes], without_rack);
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.acquainted(nodes).await;
        client.voters(1, nodes.min(5)).await;
        let key = "dead.node.reassignment.delay.ms";
        assert_eq!(client.alter(1, (BROKER, ""), key, "20000").await, 0);
        assert_eq!(client.create(1, "spread", nodes, 3).await, 0);
        client.shard.sleep(2 * SECOND).await;
        write(&client, 1, 0..1).await;
    });
    cluster
}

impl ClusterClient {
    pub async fn assignments(&self, asked: usize) -> Vec<Vec<usize>> {
        let partitions = self.partitions(asked, "spread").await;
        partitions
            .iter()
            .map(|it| it.replica_nodes.iter().map(|it| it.0 as usize).collect())
            .collect()
    }

    /// Waits until every partition has three replicas in sync, none of them on `dead`.
    pub async fn await_replicas_off(&self, asked: usize, dead: usize) {
        loop {
            let partitions = self.partitions(asked, "spread").await;
            let is_healthy =
                partitions.iter().all(|it| (it.replica_nodes.len(), it.isr_nodes.len()) == (3, 3));
            if is_healthy && !self.assignments(asked).await.concat().contains(&dead) {
                return self.shard.sleep(2 * SECOND).await;
            }
            self.shard.sleep(SECOND).await;
        }
    }

    async fn controller(&self, asked: usize) -> usize {
        self.quorum(asked).await[0].leader_id.0 as usize
    }
}

#[test]
fn partitions_stay_writable_when_two_of_seven_nodes_die_in_turn() {
    for_seeds(1, |seed| {
        let cluster = cluster(seed, 7);
        // The controller dies first, and then a node that shared a partition with it.
        let (first, second, asked) = cluster.ask(async |client| {
            let (first, all) = (client.controller(1).await, client.assignments(1).await);
            let mut others = all.into_iter().find(|it| it.contains(&first)).expect("a replica");
            others.retain(|node| *node != first);
            (first, others[0], others[1])
        });
        for (records, dead) in [(1, first), (2, second)] {
            let before = cluster.ask(async move |client| client.assignments(asked).await);
            cluster.crash(dead, CrashKind::PowerCut);
            cluster.sim.run_for(15 * SECOND);
            assert_eq!(cluster.ask(async move |client| client.assignments(asked).await), before);
            cluster.client(move |client| async move {
                write(&client, asked, records..records + 1).await;
                client.await_replicas_off(asked, dead).await;
            });
        }
        cluster.sim.run_for(15 * SECOND);
        cluster.client(move |client| async move {
            write(&client, asked, 3..4).await;
            let voters = client.voting(asked).await;
            assert!(voters.len() == 5 && !voters.contains(&first) && !voters.contains(&second));
        });
    });
}

#[test]
fn nothing_moves_while_two_nodes_are_away_and_a_node_can_return_during_its_reassignments() {
    let cluster = cluster(1, 5);
    let before = cluster.ask(async |client| client.assignments(1).await);
    [4, 5].into_iter().for_each(|node| cluster.crash(node, CrashKind::Kill));
    cluster.sim.run_for(30 * SECOND);
    cluster.client(|client| async move {
        client.shows(1, "/health", "node 4 are not reassigned: node 5 is unreachable too").await;
    });
    cluster.revive(5);
    cluster.sim.run_for(10 * SECOND);
    assert_eq!(cluster.ask(async |client| client.assignments(1).await), before);
    cluster.client(|client| async move {
        while client.assignments(1).await.iter().all(|replicas| replicas.len() == 3) {
            client.shard.sleep(Duration::from_millis(20)).await;
        }
    });
    cluster.revive(4);
    cluster.client(|client| async move {
        client.await_replicas_off(1, 4).await;
        write(&client, 4, 1..2).await;
    });
}

#[test]
fn a_new_controller_does_not_restart_the_delay() {
    let cluster = cluster(2, 5);
    let old = cluster.ask(async |client| client.controller(1).await);
    let (dead, asked) = (old % 5 + 1, (old + 1) % 5 + 1);
    cluster.crash(dead, CrashKind::Kill);
    cluster.sim.run_for(14 * SECOND);
    cluster.client(move |client| async move {
        let response = client.post(asked, &format!("/admin/transfer-leader?from={old}")).await;
        assert_ne!(client.controller(asked).await, old, "{response}");
        let moved = client.shard.timeout(14 * SECOND, client.await_replicas_off(asked, dead));
        assert!(moved.await.is_ok());
    });
}

/// One of the operator's reassignments is still being committed when the controller makes its plan.
#[test]
fn an_operators_reassignment_is_not_overwritten() {
    const PARTITIONS: usize = 60;
    let cluster = cluster(3, 5);
    let controller = cluster.ask(async |client| client.controller(1).await);
    let [dead, first, second] = [0, 1, 2].map(|it| ((controller + it) % 5 + 1) as i32);
    cluster.ask(async move |client| {
        assert_eq!(client.create(1, "moved", PARTITIONS, 3).await, 0);
        for partition in 0..PARTITIONS as i32 {
            client.assign(1, "moved", partition, &[first, second, dead]).await;
        }
        client.shows(1, "/cluster/moves", r#""partitions":0"#).await;
    });
    cluster.link(|_, _| Some(Link::with_round_trip(SECOND / 20)));
    cluster.crash(dead as usize, CrashKind::Kill);
    cluster.sim.run_for(19 * SECOND + SECOND / 2);
    for partition in 0..PARTITIONS as i32 {
        cluster.begin_client(move |client| async move {
            client.assign(controller, "moved", partition, &[first, second]).await;
        });
        cluster.sim.run_for(SECOND / 30);
    }
    cluster.ask(async move |client| {
        client.await_replicas_off(controller, dead as usize).await;
        client.shows(controller, "/cluster/moves", r#""partitions":0"#).await;
        for partition in client.partitions(controller, "moved").await {
            assert_eq!(partition.replica_nodes.len(), 2, "{partition:?}");
        }
    });
}
