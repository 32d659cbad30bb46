//! Sites and links that fail. Idempotent producers write meanwhile, and every replica is judged at the end.

use std::time::Duration;

use rt::sim::{CrashKind, Link};

use super::load::{Load, Rate};
use super::{ms, seconds, Plan, TRIANGLE_MS};
use crate::cluster::clients;
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::history::History;
use crate::seeds::for_seeds;

const REQUEST_MEMORY_BYTES: u64 = 4 << 20;

/// Three sites whose leaders should be in the first of these racks.
struct Trial {
    stage: Stage,
    load: Load,
    plan: Plan,
}

impl Trial {
    fn new(seed: u64, racks: &'static str) -> Trial {
        let plan = Plan { seed, ..Plan::new(TRIANGLE_MS) }
            .tuned(|it| it.request_memory_bytes = REQUEST_MEMORY_BYTES);
        let cluster = plan.with_topic(racks, 3);
        cluster.ask(async |client| {
            assert_eq!(client.create(1, clients::TOPIC, PARTITIONS, 3).await, 0)
        });
        let stage = Stage { cluster, nodes: 3, history: History::new(PARTITIONS, 1) };
        stage.add_client(|client, history| clients::write(client, history, 0));
        stage.history.borrow_mut().clients = 1;
        let load = Load::start(&stage.cluster, Rate::trickle(3));
        stage.run_for(0, 1000).unwrap();
        Trial { stage, load, plan }
    }

    /// Runs for a time, and gives the longest pause of writes in it.
    fn pause_in(&self, time: Duration) -> Duration {
        let sim = &self.stage.cluster.sim;
        let since = sim.now();
        sim.run_for(time);
        self.load.pause(since, sim.now())
    }

    fn assert_led_by(&self, node: usize) {
        let cluster = &self.stage.cluster;
        assert_eq!((cluster.leaders(node), cluster.controller(node)), (vec![node; 3], node as i32));
    }

    /// The faults end. Nothing is lost, and the leaders are on this node after at most so long.
    fn finish(self, node: usize, time: Duration) {
        let stage = &self.stage;
        stage.settle().unwrap();
        stage
            .audit(async |client, history| clients::audit(client, history, PARTITIONS).await)
            .unwrap();
        assert!(stage.history.borrow().acknowledged() > 20);
        self.load.end();
        stage.cluster.sim.run_for(time);
        self.assert_led_by(node);
    }
}

/// The seed chooses the site with the leaders, and the one that fails.
fn lose_a_site(seed: u64, limit: Duration, fault: impl Fn(&Stage, usize)) {
    let (first, lost) = (1 + seed as usize % 3, 1 + (seed + seed / 3) as usize % 3);
    let trial = Trial::new(seed, ["fra,ams", "ams,lon", "lon,fra"][first - 1]);
    fault(&trial.stage, lost);
    let pause = trial.pause_in(seconds(12));
    println!("leaders on node {first}, node {lost} is lost: {pause:?}");
    assert!(pause <= limit, "seed {seed}: {pause:?}");
    trial.assert_led_by(if lost == first { first % 3 + 1 } else { first });
    trial.finish(first, seconds(40));
}

#[test]
fn writes_go_on_within_a_second_when_a_site_is_killed() {
    for_seeds(4, |seed| {
        lose_a_site(seed, seconds(1), |stage, lost| stage.cluster.crash(lost, CrashKind::Kill));
    });
}

#[test]
fn writes_go_on_within_three_seconds_when_a_site_is_isolated() {
    for_seeds(4, |seed| {
        lose_a_site(seed, seconds(3), |stage, lost| match seed % 2 {
            0 => stage.cluster.isolate(lost),
            _ => stage.cluster.crash(lost, CrashKind::PowerCut),
        });
    });
}

/// The metadata must reach every node, whatever `leader.racks` says.
#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn leaders_stay_where_they_are_while_one_link_is_blocked() {
    for_seeds(3, |seed| {
        let trial = Trial::new(seed, "fra,ams");
        let cluster = &trial.stage.cluster;
        [&[(1, 2), (2, 1)][..], &[(1, 2)], &[(2, 1)]][seed as usize % 3]
            .iter()
            .for_each(|(from, to)| cluster.block(*from, *to));
        assert!(trial.pause_in(seconds(15)) <= seconds(3));
        let epochs = cluster.epochs(3);
        assert!(trial.pause_in(seconds(35)) <= ms(200));
        assert_eq!(
            (cluster.epochs(3), cluster.leaders(3), cluster.controller(3)),
            (epochs, vec![1; 3], 3)
        );
        trial.finish(1, seconds(75));
    });
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn a_site_that_flaps_stops_writes_only_once() {
    let trial = Trial::new(1, "fra,ams");
    let cluster = &trial.stage.cluster;
    for round in 0..3 {
        cluster.isolate(1);
        assert!(trial.pause_in(seconds(20)) <= if round == 0 { seconds(3) } else { ms(200) });
        cluster.sim.heal_all();
        assert!(trial.pause_in(seconds(20)) <= ms(200));
        trial.assert_led_by(2);
    }
    trial.load.end();
    // After two more failures it must be in sync for two minutes.
    cluster.sim.run_for(seconds(90));
    trial.assert_led_by(2);
    trial.finish(1, seconds(20));
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn links_that_are_slower_than_the_clients_slow_those_down() {
    let trial = Trial::new(1, "fra,ams");
    let (cluster, plan) = (&trial.stage.cluster, &trial.plan);
    let epochs = cluster.epochs(1);
    cluster
        .link(|from, to| Some(Link { bytes_per_second: Some(1_000_000), ..plan.link(from, to)? }));
    // They send again after half a second without a response, which is 6 MB/s.
    let flood =
        Load::start(cluster, Rate { producers: 10, batch_bytes: 100_000, ..Rate::trickle(3) });
    for _ in 0..5 {
        cluster.sim.run_for(seconds(1));
        let used = cluster.metric(1, "chronik_request_memory_bytes");
        // Short requests are always read.
        assert!(used < 1.1 * REQUEST_MEMORY_BYTES as f64, "{used}");
    }
    assert!(cluster.metric(1, "chronik_request_memory_waits_total") > 0.0);
    drop(flood);
    assert_eq!(cluster.epochs(1), epochs);
    cluster.link(|from, to| plan.link(from, to));
    trial.finish(1, seconds(5));
}

#[test]
fn acknowledged_records_survive_random_faults_of_three_sites() {
    for_seeds(2, |seed| {
        let shape = |link| Link { jitter_percent: 20, loss_per_million: 10_000, ..link };
        let plan = Plan { seed, shape, ..Plan::new(TRIANGLE_MS) };
        let stage = Stage::on(plan.with_topic("fra,ams", 1), 3, 3);
        (0..5).try_for_each(|_| stage.round()).and_then(|()| stage.settle()).unwrap();
        stage
            .audit(async |client, history| clients::audit(client, history, PARTITIONS).await)
            .unwrap();
    });
}
