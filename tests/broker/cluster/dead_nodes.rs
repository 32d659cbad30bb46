//! An operator sets the delay after which the replicas of a dead node are reassigned.

use super::growing::{command, json, node, raft_address, reserve_pair, succeeds};
use crate::support::{eventually, Broker};

const KEY: &str = "dead.node.reassignment.delay.ms";

#[test]
fn the_replicas_of_a_dead_node_move_after_the_delay() {
    let ports = [(); 4].map(|()| reserve_pair());
    let (first, seed) = (ports[0], raft_address(ports[0]));
    let mut nodes = vec![node(first, &["--node-id", "1", "--bootstrap"])];
    nodes[0].wait_until_ready();
    for (id, port) in ["2", "3", "4"].into_iter().zip(&ports[1..]) {
        nodes.push(node(*port, &["--node-id", id, "--join", &seed]));
    }
    nodes[1..].iter_mut().for_each(Broker::wait_until_ready);
    eventually("all nodes vote", || {
        let status = json(first, "/cluster/status");
        (0..4).all(|at| status["nodes"][at]["votes"] == true)
    });
    let shown = succeeds(first, &format!("broker config list {KEY} --output json"));
    assert!(shown.contains("900000"), "{shown}");
    let (is_set, said) = command(first, &format!("broker config set {KEY}=2s --node 1"));
    assert!(!is_set && said.contains("must be the same on all brokers"), "{said}");
    succeeds(first, &format!("broker config set {KEY}=2s"));
    succeeds(first, "topic create t --partitions 4 --replication-factor 3");
    eventually("all replicas are in sync", || {
        json(first, "/cluster/status")["partitions"]["under_replicated"] == 0
    });
    nodes[3].kill();
    eventually("the other nodes have all replicas", || {
        let said = command(first, "cluster status").1;
        said.contains("3 of 4 nodes up")
            && said.contains("all replicas of 4 partitions are in sync")
    });
}
