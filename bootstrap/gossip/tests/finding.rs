//! Nodes that gossip in the simulator: who finds whom, how fast, and what faults of the network do.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use chronik_gossip::{run, Member, Options, Timing, View};
use rt::sim::{for_seeds, CrashKind, NodeId, SimOptions, Simulation};
use uuid::Uuid;

const PORT: u16 = 7946;
const REPLAY: &str = "-p chronik-gossip --test finding";
/// In which a node that is gone must be noticed.
const NOTICE: Duration = Duration::from_secs(2);
const HOUR_MS: i64 = 3_600_000;

/// Who each node has found.
type Found = Rc<RefCell<BTreeMap<usize, BTreeSet<usize>>>>;

/// Whether nobody has ever responded to a node at an address that it was told.
type Silent = Rc<RefCell<BTreeMap<usize, bool>>>;

struct Ground {
    sim: Simulation,
    nodes: Vec<NodeId>,
    found: Found,
    silent: Silent,
}

impl Ground {
    /// All nodes are told of the first one. `key` gives each its key.
    fn new(
        seed: u64,
        nodes: usize,
        loss: u32,
        key: impl Fn(usize) -> Option<&'static str>,
    ) -> Ground {
        let sim = Simulation::new(
            seed,
            SimOptions { datagram_loss_per_million: loss, ..Default::default() },
        );
        let (found, silent) = (Found::default(), Silent::default());
        let add = |node: usize| {
            let (found, silent, key) = (found.clone(), silent.clone(), key(node));
            sim.add_node(&format!("node{node}"), 1, move |shard| {
                let (found, silent) = (found.clone(), silent.clone());
                async move {
                    let socket = shard.datagrams(([0; 4], PORT).into()).expect("a free port");
                    let (id, uuid) = (wal::NodeId(node as i32), Uuid::from_u128(node as u128));
                    let (generation, host) = (shard.wall_ms() as u64, format!("node{node}"));
                    let options = Options {
                        own: Member::new(id, uuid, generation, host, [PORT, 9093]),
                        cluster_name: "chronik".to_owned(),
                        key: key.map(|key| key.as_bytes().to_vec()),
                        join: vec![("node1".to_owned(), PORT)],
                        timing: Timing::NEAR,
                    };
                    found.borrow_mut().insert(node, BTreeSet::new());
                    let note = move |view: View| {
                        let members = view.members.iter().map(|member| member.node.0 as usize);
                        let is_silent = !view.silent.is_empty();
                        found.borrow_mut().insert(node, members.collect());
                        silent.borrow_mut().insert(node, is_silent);
                    };
                    run(shard, socket, options, note).await;
                }
            })
        };
        let nodes = (1..=nodes).map(add).collect();
        Ground { sim, nodes, found, silent }
    }

    fn node(&self, node: usize) -> NodeId {
        self.nodes[node - 1]
    }

    /// Whether each of these nodes has found the others of them, and nobody else.
    fn is_group(&self, group: &[usize]) -> bool {
        let (found, group) = (self.found.borrow(), BTreeSet::from_iter(group.iter().copied()));
        group.iter().all(|node| {
            let others = group.iter().filter(|other| *other != node);
            found.get(node).is_some_and(|found| found.iter().eq(others))
        })
    }

    fn await_group(&self, group: &[usize], limit: Duration) {
        let reached = self.sim.run_until(|_| self.is_group(group), limit);
        assert!(reached, "after {limit:?}, not {group:?} but {:?}", self.found.borrow());
    }

    /// Blocks all links between two groups, or heals all.
    fn block(&self, some: &[usize], others: &[usize]) {
        for (one, other) in some.iter().flat_map(|one| others.iter().map(move |it| (*one, *it))) {
            self.sim.block_link(self.node(one), self.node(other));
            self.sim.block_link(self.node(other), self.node(one));
        }
    }
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn a_node_that_is_gone_is_noticed_in_time() {
    for_seeds(REPLAY, 10, |seed| {
        let all: Vec<usize> = (1..=if seed % 2 == 0 { 3 } else { 5 }).collect();
        let ground = Ground::new(seed, all.len(), 0, |_| Some("a key that all have"));
        ground.await_group(&all, seconds(1));
        ground.sim.run_for(Duration::from_millis(ground.sim.random() % 3_000));
        // Also the one that all others were told.
        let victim = 1 + seed as usize % all.len();
        let left: Vec<usize> = all.iter().copied().filter(|node| *node != victim).collect();
        ground.sim.crash(ground.node(victim), CrashKind::PowerCut);
        ground.await_group(&left, NOTICE);
        ground.sim.run_for(Duration::from_millis(ground.sim.random() % 3_000));
        ground.sim.restart(ground.node(victim));
        ground.await_group(&all, seconds(2));
    });
}

#[test]
fn lost_datagrams_hide_nobody_for_long() {
    for_seeds(REPLAY, 2, |seed| {
        let ground = Ground::new(seed, 5, 100_000, |_| None);
        ground.await_group(&[1, 2, 3, 4, 5], seconds(5));
        ground.sim.run_for(seconds(60));
        ground.await_group(&[1, 2, 3, 4, 5], seconds(5));
    });
}

#[test]
fn two_halves_of_a_partitioned_network_find_each_other_again() {
    for_seeds(REPLAY, 4, |seed| {
        let ground = Ground::new(seed, 5, 0, |_| None);
        ground.await_group(&[1, 2, 3, 4, 5], seconds(1));
        ground.block(&[1, 2], &[3, 4, 5]);
        ground.await_group(&[1, 2], seconds(3));
        ground.await_group(&[3, 4, 5], seconds(3));
        ground.sim.run_for(seconds(ground.sim.random() % 100));
        ground.sim.heal_all();
        ground.await_group(&[1, 2, 3, 4, 5], seconds(5));
    });
}

/// They ask a third one whether the other is there.
#[test]
fn nodes_that_do_not_reach_each_other_do_not_lose_each_other() {
    for_seeds(REPLAY, 4, |seed| {
        let ground = Ground::new(seed, 3, 0, |_| None);
        ground.await_group(&[1, 2, 3], seconds(1));
        ground.block(&[2], &[3]);
        let lost = ground.sim.run_until(|_| !ground.is_group(&[1, 2, 3]), seconds(60));
        assert!(!lost, "{:?}", ground.found.borrow());
    });
}

/// Both halves of a network that was partitioned before the nodes started know that there may be more.
#[test]
fn an_address_at_which_nobody_responds_is_named() {
    let ground = Ground::new(1, 3, 0, |_| None);
    ground.block(&[1], &[2, 3]);
    ground.sim.run_for(seconds(10));
    assert!(ground.found.borrow().values().all(BTreeSet::is_empty), "2 and 3 know only 1");
    assert_eq!(*ground.silent.borrow(), BTreeMap::from([(1, false)]), "1 has found itself there");
    ground.sim.heal_all();
    ground.await_group(&[1, 2, 3], seconds(2));
    ground.sim.run_for(seconds(2));
    assert!(ground.silent.borrow().values().all(|is_silent| !is_silent));
}

#[test]
fn a_node_without_the_key_finds_nobody() {
    for other in [None, Some("a key of its own")] {
        let ground = Ground::new(1, 4, 0, |node| if node == 4 { other } else { Some("the key") });
        ground.await_group(&[1, 2, 3], seconds(1));
        ground.sim.run_for(seconds(10));
        assert!(ground.is_group(&[1, 2, 3]), "{:?}", ground.found.borrow());
    }
}

#[test]
fn a_node_whose_clock_has_gone_back_is_found_again() {
    for (key, limit) in [(None, 5), (Some("the key"), 15)] {
        let ground = Ground::new(1, 3, 0, |_| key);
        ground.await_group(&[1, 2, 3], seconds(1));
        ground.sim.crash(ground.node(2), CrashKind::Kill);
        ground.sim.jump_wall_clock(ground.node(2), -HOUR_MS);
        ground.sim.run_for(seconds(1));
        ground.sim.restart(ground.node(2));
        ground.await_group(&[1, 2, 3], seconds(limit));
    }
}
