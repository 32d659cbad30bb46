//! The broker's safeguards beside producers with the habits of real libraries.
//!
//! Each producer writes to a troubled and a healthy topic over one connection. Node 1 leads both.

pub mod producer;

use std::time::Duration;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::AlterClientQuotasRequest;
use rt::sim::{DiskFaults, DiskState};
use shards::config::Options;

use self::producer::{Flaws, Habits, Report, ACKS_0, ACKS_1, JAVA, LIBRDKAFKA};
use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{options, Cluster};
use crate::job::Job;

const SECOND: Duration = Duration::from_secs(1);
const TROUBLED: &str = "troubled";
const HEALTHY: &str = "healthy";
const NOT_ENOUGH_REPLICAS: i16 = 19;
/// It fills the WAL of `options`, and a request memory of 1 MiB, within seconds.
const HEAVY: Habits = Habits { name: "heavy", value_bytes: 200_000, ..LIBRDKAFKA };
/// Hardly ever has two requests in flight.
const LIGHT: Habits = Habits { name: "light", interval: Duration::from_secs(6), ..LIBRDKAFKA };

/// The replicas of the troubled topic, and of the healthy one.
fn cluster(nodes: usize, replicas: [&'static [i32]; 2], tune: fn(&mut Options)) -> Cluster {
    let cluster = Cluster::with_network(1, &vec![SECOND; nodes], false, move |node, nodes| {
        let mut options = options(node, nodes);
        options.staged_min_bytes = 1 << 20;
        options.wal_file_bytes = Some(512 << 10);
        tune(&mut options);
        options
    });
    cluster.await_starts(1);
    cluster.ask(async move |client| {
        client.acquainted(nodes).await;
        for (name, replicas) in [TROUBLED, HEALTHY].into_iter().zip(replicas) {
            let configs = requests::new_topic(name, -1, -1, &[("spare.replica", "false")]).configs;
            let topic = requests::placed_topic(name, 1, replicas).with_configs(configs);
            let response = client.call(1, &requests::create_topics([topic], 30_000), 5).await;
            assert_eq!(response.topics[0].error_code, 0);
            assert_eq!(client.leaders(1, name).await, [1]);
        }
    });
    cluster
}

/// What happened to a producer, in the troubled topic and in the healthy one.
type Outcome = (Report, [Flaws; 2]);

fn start(cluster: &Cluster, habits: Habits, seconds: u32) -> Job<Outcome> {
    cluster.job(async move |client| {
        let report = habits.run(&client, &[TROUBLED, HEALTHY], seconds * SECOND).await;
        // Requests that the producer has given up could still be stored.
        client.shard.sleep(40 * SECOND).await;
        let flaws = async |topic| habits.flaws(&client, topic, &report).await;
        let flaws = [flaws(TROUBLED).await, flaws(HEALTHY).await];
        (report, flaws)
    })
}

/// Pauses the writes of a node's disk for `seconds`, while these producers run.
fn pause<const N: usize>(
    cluster: &Cluster,
    node: usize,
    seconds: u32,
    all: [Habits; N],
) -> [Outcome; N] {
    let jobs = all.map(|habits| start(cluster, habits, seconds + 6));
    cluster.sim.run_for(SECOND);
    cluster.disk(node).set_state(DiskState::WritesHang);
    cluster.sim.run_for(seconds * SECOND);
    cluster.disk(node).set_state(DiskState::Working);
    jobs.map(|job| job.finish(&cluster.sim, 300 * SECOND))
}

#[track_caller]
fn assert_unharmed(outcomes: &[Outcome]) {
    for (report, flaws) in outcomes {
        assert_eq!((flaws, report.reconnections), (&Default::default(), 0), "{report:?}");
    }
}

fn refusals(cluster: &Cluster, cause: &'static str) -> u64 {
    let page = cluster.ask(async |client| client.request(1, "GET", "/metrics").await);
    let series = format!("chronik_produce_refusals_total{{cause=\"{cause}\"}} ");
    page.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
}

#[test]
fn a_paused_follower_delays_no_producer_that_does_not_wait_for_it() {
    let cluster = cluster(3, [&[1, 2], &[1, 3]], |_| {});
    let outcomes = pause(&cluster, 2, 24, [ACKS_0, ACKS_1, LIBRDKAFKA]);
    assert_unharmed(&outcomes);
    assert!(outcomes[1].0.longest_wait < SECOND, "{:?}", outcomes[1]);
}

#[test]
fn a_pause_of_the_leader_within_the_timeout_causes_no_error_although_the_wal_is_full() {
    let cluster = cluster(1, [&[1], &[1]], |_| {});
    let outcomes = pause(&cluster, 1, 24, [HEAVY, LIGHT, LIBRDKAFKA, ACKS_1, ACKS_0, JAVA]);
    assert_unharmed(&outcomes);
    assert!(outcomes.iter().all(|(report, _)| report.errors.is_empty()), "{outcomes:?}");
}

/// The light producer's oldest batch is refused while later ones wait in the same queue.
#[test]
fn refusals_after_a_long_wait_keep_the_order() {
    let cluster = cluster(1, [&[1], &[1]], |_| {});
    let [_, (light, flaws)] = pause(&cluster, 1, 45, [HEAVY, LIGHT]);
    assert!(light.errors.contains(&NOT_ENOUGH_REPLICAS), "{light:?}");
    assert_unharmed(&[(light, flaws)]);
    assert!(refusals(&cluster, "wal_full") + refusals(&cluster, "uncommitted") > 0);
    assert!(refusals(&cluster, "ahead_of_retry") > 0);
}

/// The queued batches are refused just before the pause ends. Many more are still in the socket, and
/// their refusals take longer than the client's back-off, because the healthy topic's disks are slow.
#[test]
fn a_retry_that_is_filled_with_new_records_overtakes_none_in_flight() {
    let cluster = cluster(3, [&[1, 2], &[1, 3]], |options| options.wal_budget_bytes = 16 << 20);
    let write_ns = (150_000_000, 150_000_000);
    cluster.disk(3).set_faults(DiskFaults { write_ns, ..DiskFaults::default() });
    let long_timeout = Habits { timeout_ms: 60_000, response_timeout: 120 * SECOND, ..LIBRDKAFKA };
    let outcomes = pause(&cluster, 2, 59, [Habits { interval: SECOND / 5, ..long_timeout }]);
    assert!(outcomes[0].0.errors.contains(&NOT_ENOUGH_REPLICAS), "{outcomes:?}");
    assert_unharmed(&outcomes);
}

#[test]
fn a_pause_beyond_the_timeout_doubles_only_the_records_of_its_first_seconds() {
    let cluster = cluster(1, [&[1], &[1]], |_| {});
    for (report, flaws) in pause(&cluster, 1, 45, [LIBRDKAFKA, ACKS_1]) {
        let is_mild = |it: &Flaws| it.doubled <= 9 && it.lost + it.failed == 0;
        assert!(flaws.iter().all(is_mild), "{report:?} {flaws:?}");
    }
}

#[test]
fn write_caching_that_begins_during_a_stall_keeps_the_order() {
    let cluster = cluster(3, [&[1, 2], &[1, 3]], |_| {});
    cluster.job(async |client| {
        client.shard.sleep(7 * SECOND).await;
        client.set(1, TROUBLED, "write.caching", "true").await;
    });
    assert_unharmed(&pause(&cluster, 2, 9, [LIBRDKAFKA]));
}

#[test]
fn only_the_producer_that_holds_the_request_memory_must_yield() {
    let cluster = cluster(1, [&[1], &[1]], |options| {
        (options.request_memory_bytes, options.wal_budget_bytes) = (2 << 20, 64 << 20);
    });
    let outcomes = pause(&cluster, 1, 20, [HEAVY, LIGHT, LIBRDKAFKA, JAVA]);
    assert_unharmed(&outcomes);
    assert!(refusals(&cluster, "request_memory") > 0);
    assert!(outcomes[1..].iter().all(|(report, _)| report.errors.is_empty()), "{outcomes:?}");
}

#[test]
fn a_refusal_without_a_response_loses_no_record_of_another_topic() {
    let cluster = cluster(3, [&[1, 2], &[1, 3]], |_| {});
    let fast = Habits { interval: SECOND / 50, ..ACKS_0 };
    let producer = start(&cluster, fast, 10);
    cluster.crash(2, rt::sim::CrashKind::Kill);
    cluster.sim.run_for(12 * SECOND);
    assert!(refusals(&cluster, "no_majority") > 0);
    cluster.restart(2);
    let (report, [_, healthy]) = producer.finish(&cluster.sim, 300 * SECOND);
    assert_eq!((report.reconnections, healthy), (0, Flaws::default()));
}

/// Only the request that the broker is working on when the client gives up can be stored twice.
#[test]
fn requests_that_time_out_behind_a_throttle_are_not_stored_as_well() {
    let cluster = cluster(1, [&[1], &[1]], |_| {});
    let habits = Habits { value_bytes: 500, response_timeout: 10 * SECOND, ..LIBRDKAFKA };
    cluster.ask(async move |client| limit_rate(&client, habits.name, 500.0).await);
    let (report, flaws) = start(&cluster, habits, 15).finish(&cluster.sim, 300 * SECOND);
    assert!(report.reconnections > 1, "{report:?}");
    let doubled = flaws[0].doubled + flaws[1].doubled;
    assert!(doubled <= report.reconnections as usize, "{report:?} {flaws:?}");
    assert!(flaws.iter().all(|it| it.lost == 0 && it.reordered == 0), "{flaws:?}");
}

/// Sets the `producer_byte_rate` of a client id.
pub async fn limit_rate(client: &ClusterClient, client_id: &'static str, bytes_per_s: f64) {
    let entity = EntityData::default()
        .with_entity_type("client-id".into())
        .with_entity_name(Some(client_id.into()));
    let rate = OpData::default().with_key("producer_byte_rate".into()).with_value(bytes_per_s);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![rate]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    assert_eq!(client.call(1, &request, 1).await.entries[0].error_code, 0);
}
