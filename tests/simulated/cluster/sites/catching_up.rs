//! A site that returns, and gets what it has missed.

use std::time::Duration;

use rt::sim::{CrashKind, Link};

use super::load::{batch, Load, Rate};
use super::{ms, near, seconds, Plan, FAR_MS, TOPIC};
use crate::cluster::client::produce_request;
use crate::cluster::ground::Cluster;

const BATCH_BYTES: usize = 250_000;
/// About 1 MB/s.
const WRITES: Rate = Rate {
    partitions: 1,
    producers: 20,
    interval: Duration::from_millis(200),
    batch_bytes: 10_000,
};

/// A cluster whose node 3 is down, and lacks `batches` batches, which are in the segments of the others.
fn with_gap(plan: Plan, batches: usize, settings: &'static [(&str, &str)]) -> Cluster {
    let cluster = plan.with_topic("fra", 1);
    cluster.crash(3, CrashKind::Kill);
    cluster.ask(async move |client| {
        for (key, value) in settings {
            client.set(1, TOPIC, key, value).await;
        }
        for number in 0..batches {
            let request = produce_request(TOPIC, 0, batch(BATCH_BYTES, &number.to_string()));
            assert_eq!(
                client.call(1, &request, 9).await.responses[0].partition_responses[0].error_code,
                0
            );
        }
    });
    cluster.sim.run_for(seconds(12));
    cluster
}

/// Starts node 3. Gives the time in which its disk receives the middle 80% of the batches.
fn catch_up(cluster: &Cluster, batches: usize) -> Duration {
    let (sim, written) = (&cluster.sim, || cluster.disk(3).written_bytes() as usize);
    let (before, began) = (written(), sim.now());
    let has = |percent: usize| {
        while written() - before < batches * BATCH_BYTES * percent / 100 {
            assert!(sim.now() - began < seconds(60), "it does not catch up");
            sim.run_for(ms(5));
        }
        sim.now()
    };
    cluster.restart(3);
    let first = has(10);
    has(90) - first
}

/// Its group is quiesced when it returns.
#[test]
fn a_replica_is_not_shown_in_sync_before_it_has_caught_up() {
    let cluster = with_gap(
        Plan::new(FAR_MS).tuned(|it| it.replication.catch_up_bytes_per_second = 100_000),
        8,
        &[],
    );
    cluster.restart(3);
    cluster.ask(async |client| {
        for _ in 0..50 {
            assert_eq!(client.partitions(1, TOPIC).await[0].isr_nodes.len(), 2);
            client.shard.sleep(ms(100)).await;
        }
    });
}

#[test]
fn a_distant_site_gets_12_mb_in_two_round_trips_while_clients_write() {
    const BATCHES: usize = 60;
    let run = |plan: Plan| {
        let cluster = with_gap(plan, BATCHES, &[]);
        let load = Load::start(&cluster, WRITES);
        cluster.sim.run_for(seconds(2));
        let (_, before) = load.latencies();
        let took = catch_up(&cluster, BATCHES);
        let (_, during) = load.latencies();
        println!("{took:?}; p99 {before:?} before, {during:?} meanwhile");
        (took, during.as_secs_f64() / before.as_secs_f64())
    };
    let (far, rise) = run(Plan::new(FAR_MS));
    assert!(far < ms(2 * FAR_MS[0]) && rise <= 1.2);
    let (without, _) = run(Plan::new(FAR_MS).without(|it| it.catch_up_window_bytes = 0));
    assert!(without > 2 * far);
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn an_idle_cluster_fills_a_distant_site_as_fast_as_its_socket_buffers_allow() {
    const BATCHES: usize = 200;
    let rate = |plan: Plan| {
        let took = catch_up(&with_gap(plan, BATCHES, &[]), BATCHES);
        0.8 * (BATCHES * BATCH_BYTES) as f64 / 1e6 / took.as_secs_f64()
    };
    let far = Plan::new(FAR_MS);
    let small_buffers =
        rate(Plan { shape: |link| Link { window_bytes: 4 << 20, ..link }, ..far.clone() });
    let large_buffers = rate(far);
    println!("MB/s: {large_buffers:.0}, and with buffers of 4 MiB {small_buffers:.0}");
    assert!(large_buffers > 100.0 && small_buffers < 70.0);
}

#[test]
fn the_limit_holds_and_a_site_still_gains_on_clients_that_write_faster() {
    const BATCHES: usize = 20;
    for writes in [None, Some(WRITES)] {
        let plan = Plan::new(FAR_MS).tuned(|it| it.replication.catch_up_bytes_per_second = 500_000);
        let cluster = with_gap(plan, BATCHES, &[]);
        let _load = writes.map(|rate| Load::start(&cluster, rate));
        let since = cluster.sim.now();
        cluster.revive(3);
        cluster.ask(async |client| client.in_sync(1, TOPIC, &[1, 2, 3]).await);
        let took = cluster.sim.now() - since;
        println!("5 MB at 500 kB/s: {took:?}");
        assert!(took > seconds(if writes.is_some() { 4 } else { 9 }) && took < seconds(16));
    }
}

#[test]
fn the_limit_does_not_hold_for_a_follower_that_a_new_leader_needs() {
    let plan = Plan::new(FAR_MS).tuned(|it| it.replication.catch_up_bytes_per_second = 100_000);
    let cluster = with_gap(plan, 20, &[]);
    cluster.revive(3);
    cluster.crash(1, CrashKind::Kill);
    let since = cluster.sim.now();
    cluster.ask(async |client| client.leaders_but(2, TOPIC, 1).await);
    assert!(cluster.sim.now() - since < seconds(5));
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn compacted_batches_are_copied_in_large_chunks() {
    const BATCHES: usize = 80;
    const COMPACTED: [(&str, &str); 3] = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "5000000"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    let time = |plan: Plan| {
        let cluster = with_gap(plan, BATCHES + 2, &COMPACTED);
        cluster.sim.run_for(seconds(40));
        assert!(cluster.metric(1, "chronik_compaction_read_bytes_total") > 0.0);
        cluster.revive(3);
        let since = cluster.sim.now();
        cluster.ask(async |client| client.in_sync(1, TOPIC, &[1, 2, 3]).await);
        cluster.sim.now() - since
    };
    let far = Plan::new(FAR_MS);
    let (without, with) =
        (time(far.clone().without(|it| it.chunk_bytes = near().chunk_bytes)), time(far));
    println!("20 MB: {with:?}, and without the timing {without:?}");
    assert!(with + seconds(2) < without);
}
