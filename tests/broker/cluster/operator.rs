//! A small version of the simulated operator, with real processes under load: it grows, shrinks, loses disks and flips
//! bits in a random order. `CHRONIK_SEED` repeats the order of a run.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use super::growing::{command, corrupt_segments, json, node, raft_address, reserve_pair, succeeds};
use super::{replicas, tell, TOPIC};
use crate::load::Load;
use crate::support::{eventually, Broker};

const NODES: usize = 4;

struct Operator {
    /// Node ids are the places in this list. Node 0 always runs, and the commands ask it.
    nodes: Vec<Broker>,
    ports: [u16; NODES],
}

impl Operator {
    fn start() -> Operator {
        let ports = [(); NODES].map(|()| reserve_pair());
        let begin = |id: usize| {
            let (join, number) = (raft_address(ports[0]), id.to_string());
            let way = if id == 0 { vec!["--bootstrap"] } else { vec!["--join", &join] };
            node(
                ports[id],
                &[&["--node-id", &number, "--raft-snapshot-threshold", "8"], &way[..]].concat(),
            )
        };
        let mut nodes: Vec<Broker> = (0..NODES).map(begin).collect();
        nodes.iter_mut().for_each(Broker::wait_until_ready);
        Operator { nodes, ports }
    }

    fn wipe(&mut self, id: usize) {
        std::fs::remove_dir_all(self.nodes[id].data_dir()).unwrap();
    }

    fn act(&mut self, action: usize, id: usize) {
        let asked = self.ports[0];
        let names =
            ["loses its disk", "is replaced by order", "is damaged", "leaves and joins again"];
        tell(&format!("node {id} {}", names[action]));
        match action {
            0 | 1 => {
                self.nodes[id].kill();
                self.wipe(id);
                let replace = format!("cluster remove {id} --replace");
                eventually("it is replaced", || action == 0 || command(asked, &replace).0);
                self.nodes[id].restart();
            }
            2 => {
                self.nodes[id].terminate();
                assert!(corrupt_segments(&self.nodes[id].data_dir().join("topics")) > 0);
                self.nodes[id].restart();
                self.nodes[id].wait_for_line("the damaged replica is filled again");
                let scanned = || crate::support::http::get(self.ports[id], "/metrics").body;
                eventually("all damage is gone", || {
                    let before = scanned();
                    std::thread::sleep(std::time::Duration::from_secs(3));
                    let bytes = |text: &str| {
                        text.lines()
                            .find(|it| it.starts_with("chronik_scan_bytes"))
                            .map(str::to_owned)
                    };
                    bytes(&before) == bytes(&scanned())
                        && json(self.ports[id], "/health")["status"] == "ready"
                });
            }
            _ => {
                succeeds(asked, &format!("cluster remove {id}"));
                assert!(self.nodes[id].wait_for_end().success());
                self.wipe(id);
                self.nodes[id].restart();
                eventually("it gets its share", || {
                    command(asked, "cluster rebalance --replicas").0
                });
            }
        }
        self.wait_until_healthy();
    }

    fn wait_until_healthy(&self) {
        eventually("the cluster is whole", || {
            let status = json(self.ports[0], "/cluster/status");
            status["reachable"] == NODES
                && status["partitions"]["under_replicated"] == 0
                && json(self.ports[0], "/cluster/moves")["partitions"] == 0
        });
    }
}

#[test]
#[ignore = "it takes a minute: run tests/broker/cluster/run.sh"]
fn nothing_acknowledged_is_lost_to_an_operator() {
    let seed = std::env::var("CHRONIK_SEED").ok().and_then(|text| text.parse().ok());
    let seed: usize = seed.unwrap_or_else(|| RandomState::new().hash_one(0) as usize % 1_000);
    tell(&format!("CHRONIK_SEED={seed}"));
    let mut operator = Operator::start();
    succeeds(operator.ports[0], &format!("topic create {TOPIC} --partitions 4"));
    let load = Load::start_slow(&operator.nodes[0].address(), TOPIC);
    load.wait_for_group();
    let (mut actions, mut left) = (vec![0, 1, 2, 3], seed);
    while !actions.is_empty() {
        let (count, id) = (actions.len(), 1 + left % (NODES - 1));
        load.wait_for_acknowledged(500);
        operator.act(actions.remove(left / (NODES - 1) % count), id);
        left = left / count + seed;
    }
    load.wait_for_acknowledged(500);
    let outcome = load.finish();
    outcome.assert_sound();
    operator.wait_until_healthy();
    let described = succeeds(operator.ports[0], &format!("topic describe {TOPIC}"));
    let rows = described.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let placed: BTreeMap<i32, &str> =
        rows.filter_map(|row| Some((row.first()?.parse().ok()?, *row.get(3)?))).collect();
    for (partition, end) in &outcome.ends {
        let read = |id: &str| {
            replicas::read(operator.ports[id.parse::<usize>().unwrap()], TOPIC, *partition, *end)
        };
        let all: Vec<_> = placed[partition].split(',').map(read).collect();
        assert!(
            all.len() == 3 && all.iter().all(|it| *it == all[0]),
            "partition {partition} differs"
        );
    }
}
