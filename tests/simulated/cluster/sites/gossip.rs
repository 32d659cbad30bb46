//! Gossip between sites, without brokers.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use ::gossip::{Member, Options, Timing, View};
use rt::sim::{CrashKind, Link, NodeId, SimOptions, Simulation};
use rt::Shard;
use shards::config::Timings;
use uuid::Uuid;

use super::{ms, near, seconds};

/// Three nodes.
struct Pool {
    sim: Simulation,
    nodes: Vec<NodeId>,
    seen: Rc<Seen>,
}

#[derive(Default)]
struct Seen {
    /// How often a node has called another one lost.
    losses: Cell<usize>,
    /// The nodes that have had a response from all configured addresses.
    responded: Cell<usize>,
}

impl Pool {
    /// Their links have 20% jitter.
    fn new(round_trip: Duration, loss_per_million: u32, timings: Timings) -> Pool {
        let (sim, seen) = (Simulation::new(1, SimOptions::default()), Rc::<Seen>::default());
        let add = |node| {
            let seen = seen.clone();
            sim.add_node(&format!("node{node}"), 1, move |shard| {
                talk(shard, node, timings, seen.clone())
            })
        };
        let nodes: Vec<NodeId> = (1..=3).map(add).collect();
        let link =
            Link { jitter_percent: 20, loss_per_million, ..Link::with_round_trip(round_trip) };
        for (from, to) in nodes.iter().flat_map(|from| nodes.iter().map(move |to| (*from, *to))) {
            if from != to {
                sim.set_link(from, to, link);
            }
        }
        Pool { sim, nodes, seen }
    }

    fn losses_in(&self, time: Duration) -> usize {
        self.sim.run_for(time);
        self.seen.losses.take()
    }
}

async fn talk(shard: Shard, node: i32, timings: Timings, seen: Rc<Seen>) {
    let socket = shard.datagrams(([0; 4], 7946).into()).unwrap();
    let (uuid, generation) = (Uuid::from_u128(node as u128), shard.wall_ms() as u64);
    let Timings { probe_wait, probe_period, response_wait, .. } = timings;
    let options = Options {
        own: Member::new(wal::NodeId(node), uuid, generation, format!("node{node}"), [7946, 9093]),
        cluster_name: "test".to_owned(),
        key: None,
        join: (1..=3).map(|node| (format!("node{node}"), 7946)).collect(),
        timing: Timing { probe_wait, probe_period, response_wait },
    };
    let (known, is_waiting) = (Cell::new(0_usize), Cell::new(true));
    let note = move |View { members, silent }| {
        let has_response = silent.is_empty() && is_waiting.replace(false);
        seen.responded.set(seen.responded.get() + usize::from(has_response));
        seen.losses
            .set(seen.losses.get() + known.replace(members.len()).saturating_sub(members.len()));
    };
    ::gossip::run(shard, socket, options, note).await;
}

/// With less loss, a suspect objects in time even with the timings of one datacentre.
#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn only_a_node_that_is_gone_is_lost_although_a_fifth_of_all_datagrams_is() {
    assert!(Pool::new(ms(80), 200_000, near()).losses_in(seconds(900)) > 0);
    let pool = Pool::new(ms(80), 200_000, Timings::for_round_trip(ms(80)));
    assert_eq!(pool.losses_in(seconds(900)), 0);
    pool.sim.crash(pool.nodes[0], CrashKind::PowerCut);
    assert_eq!(pool.losses_in(seconds(5)), 2);
}

/// No cluster is formed before that. At 120 ms, a second call still hides that the wait is too short.
#[test]
fn distant_addresses_count_as_reached_after_the_first_call() {
    let timings = Timings::for_round_trip(ms(160));
    for (response_wait, is_in_time) in
        [(timings.response_wait, true), (near().response_wait, false)]
    {
        let pool = Pool::new(ms(160), 0, Timings { response_wait, ..timings });
        pool.sim.run_for(ms(700));
        assert_eq!(pool.seen.responded.get() == 3, is_in_time);
    }
}

#[test]
#[ignore = "tests/simulate.sh --day runs it"]
fn a_day_with_jitter_and_loss_has_no_lost_node() {
    let pool = Pool::new(ms(80), 10_000, Timings::for_round_trip(ms(80)));
    assert_eq!((pool.losses_in(seconds(86_400)), pool.seen.responded.get()), (0, 3));
}
