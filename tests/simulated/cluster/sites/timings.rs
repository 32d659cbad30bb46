//! Each timing that follows from the round trip: what clients see with it, and with its value for one datacentre.
//! `gossip.rs`, `catching_up.rs` and `transactions.rs` do the same for theirs.

use std::time::Duration;

use rt::sim::{CrashKind, Link};

use super::load::{Load, Rate};
use super::{ms, near, seconds, Plan, FAR_MS, TOPIC, TRIANGLE_MS};
use crate::disk::said::{heard, Lines};
use crate::seeds::for_seeds;

#[test]
fn a_produce_takes_the_round_trip_to_the_nearest_site() {
    for (rack, nearest) in [("fra", ms(30)), ("ams", ms(30)), ("lon", ms(50))] {
        let cluster = Plan::new(TRIANGLE_MS).with_topic(rack, 3);
        let load = Load::start(&cluster, Rate { producers: 5, ..Rate::trickle(3) });
        cluster.sim.run_for(seconds(5));
        let (p50, p99) = load.latencies();
        println!("{rack}: p50 {p50:?}, p99 {p99:?}");
        assert!(nearest < p50 && p50 <= nearest + ms(5) && p99 <= nearest + ms(25));
    }
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn a_thousand_appends_a_second_wait_for_no_other() {
    let p99 = |plan: Plan| {
        let cluster = plan.with_topic("fra", 1);
        let load =
            Load::start(&cluster, Rate { producers: 200, interval: ms(200), ..Rate::trickle(1) });
        cluster.sim.run_for(seconds(1));
        load.latencies().1
    };
    let far = Plan::new(FAR_MS);
    let without =
        p99(far.clone().without(|it| it.messages_in_flight_max = near().messages_in_flight_max));
    let with = p99(far);
    println!("p99: {with:?}, and without the timing {without:?}");
    assert!(with < ms(90) && without > ms(105));
}

#[test]
fn the_ends_of_many_partitions_take_one_round_trip() {
    const PARTITIONS: usize = 300;
    let time = |plan: Plan| {
        plan.with_topic("fra", PARTITIONS).ask(async |client| {
            let request = requests::list_offsets(TOPIC, &Vec::from_iter(0..PARTITIONS as i32), -1);
            // The first request also opens the connections for RPCs.
            client.call(1, &request, 5).await;
            let since = client.shard.now();
            let response = client.call(1, &request, 5).await;
            assert!(response.topics[0].partitions.iter().all(|it| it.error_code == 0));
            client.shard.now() - since
        })
    };
    let time = time(Plan::new(FAR_MS));
    assert!(time < ms(120), "{time:?}");
}

/// The times of campaigns and the limit of a leadership transfer are those of one datacentre, and are enough.
#[test]
fn leaders_move_to_the_next_site_within_a_second_at_80_ms() {
    for_seeds(2, |seed| {
        let cluster = Plan { seed, ..Plan::new(FAR_MS) }.with_topic("fra,lon", 30);
        let load = Load::start(&cluster, Rate { interval: ms(10), ..Rate::trickle(3) });
        let since = cluster.sim.now();
        match seed % 2 {
            0 => cluster.crash(1, CrashKind::Kill),
            _ => cluster.stop(1),
        }
        cluster.sim.run_for(seconds(2));
        let pause = load.pause(since, cluster.sim.now());
        println!("pause: {pause:?}");
        assert!(pause < seconds(1));
        assert_eq!(cluster.leaders(2), [3; 30]);
    });
}

/// Runs over links with 20% jitter and this loss. Gives the number of elections and of nodes that were taken for dead.
fn false_alarms(plan: Plan, loss_per_million: u32, time: Duration) -> (usize, usize) {
    let lines = Lines::default();
    let cluster = plan.with_topic("", 3);
    cluster.link(|from, to| {
        Some(Link { jitter_percent: 20, loss_per_million, ..plan.link(from, to)? })
    });
    let (before, _load) =
        (cluster.epochs(1), Load::start(&cluster, Rate { interval: ms(900), ..Rate::trickle(2) }));
    heard(&lines, || cluster.sim.run_for(time));
    let elections =
        cluster.epochs(1).iter().zip(before).map(|(now, before)| (now - before) as usize).sum();
    (elections, lines.take().iter().filter(|line| line.contains("is considered down")).count())
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn retransmissions_in_a_row_cause_few_elections() {
    let far = Plan::new(FAR_MS);
    let without =
        far.clone().tuned(|it| it.replication.election_timeout = near().election_timeout());
    let [with, without] = [far, without].map(|plan| false_alarms(plan, 150_000, seconds(200)));
    println!("elections and silent nodes: {with:?}, and without the timing {without:?}");
    assert!(3 * (with.0 + with.1) < without.0 + without.1);
}

#[test]
#[ignore = "tests/simulate.sh --day runs it"]
fn a_day_with_jitter_and_loss_has_no_election() {
    assert_eq!(false_alarms(Plan::new(TRIANGLE_MS), 10_000, seconds(86_400)), (0, 0));
}

#[test]
fn nodes_measure_the_round_trip_and_say_what_to_set() {
    for is_set in [false, true] {
        let (lines, mut plan) = (Lines::default(), Plan::new(TRIANGLE_MS));
        if !is_set {
            plan = plan.tuned(|options| options.replication = Default::default());
        }
        let cluster = heard(&lines, || {
            let cluster = plan.form();
            cluster.sim.run_for(seconds(30));
            cluster
        });
        let advice =
            "to node 3 is 80 ms, but network.round_trip_ms is 1: set network.round_trip_ms to 80";
        let lines = lines.take();
        let count = |text| lines.iter().filter(|line| line.contains(text)).count();
        assert_eq!(
            (count(advice), count("round trip")),
            if is_set { (0, 0) } else { (1, 3) },
            "{lines:?}"
        );
        assert_eq!(cluster.get(1, "/cluster/status").contains(advice), !is_set);
        for (peer, trip) in [(2, 0.03), (3, 0.08)] {
            let measured =
                cluster.metric(1, &format!("chronik_peer_round_trip_seconds{{peer=\"{peer}\"}}"));
            assert!((trip..trip + 0.001).contains(&measured), "{measured}");
        }
    }
}
