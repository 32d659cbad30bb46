//! Back-offs, delays and shared keys, in virtual time.

use net::builder::BatchBuilder;
use net::compress::Codec;
use requests::share::{ACCEPT, RELEASE};
use rt::sim::CrashKind;
use rt::Instant;

use super::jobs::{cluster, Worker, SECOND, TOPIC};
use super::{dead_letters, set, GROUP};
use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;

/// With timestamps from 1970, which no delay may rely on.
pub(super) async fn produce(client: &ClusterClient, keys: impl IntoIterator<Item = u32>) {
    let mut batch = BatchBuilder::new().codec(Codec::Lz4);
    keys.into_iter().for_each(|key| batch.push(1, Some(&key.to_be_bytes()), Some(b"job"), &[]));
    let leader = client.leaders(1, TOPIC).await[0];
    assert_eq!(client.produce_batch(leader, TOPIC, 0, batch).await.0, 0);
}

/// The lag, and its waiting part.
async fn lag(client: &ClusterClient) -> (i64, i64) {
    let node = client.coordinator(1, GROUP).await as i32;
    let details = admin::share_groups::details(&client.session().await, node, GROUP).await;
    let (progress, waits) = details.unwrap().pop_first().unwrap().1;
    (progress.lag.unwrap(), waits.unwrap().records)
}

/// The offsets of the next response with records, and the whole seconds until then.
pub(super) async fn next(client: &ClusterClient, worker: &mut Worker) -> (Vec<i64>, u64) {
    let began = client.shard.now();
    let offsets = worker.take().await.into_iter().map(|(_, offset)| offset).collect();
    (offsets, (client.shard.now().saturating_since(began) + SECOND / 4).as_secs())
}

/// Its one partition is on node 3.
pub(super) fn queue(configs: &'static [(&str, &str)]) -> Cluster {
    let cluster = cluster(1);
    cluster.ask(async move |client| {
        client.assign(1, TOPIC, 0, &[3]).await;
        client.set(1, TOPIC, "retention.ms", "-1").await;
        for (key, value) in configs {
            set(&client, key, value).await;
        }
        client.shard.sleep(5 * SECOND).await;
    });
    cluster
}

/// Returns the time of the crash.
pub(super) fn restart_leader(cluster: &Cluster) -> Instant {
    let now = cluster.sim.now();
    cluster.crash(3, CrashKind::PowerCut);
    cluster.restart(3);
    cluster.ask(async |client| client.shard.sleep(10 * SECOND).await);
    now
}

#[test]
fn a_back_off_doubles_up_to_its_limit_and_continues_at_the_next_leader() {
    let cluster = queue(&[
        ("share.retry.backoff.ms", "2000"),
        ("share.retry.backoff.max.ms", "7000"),
        ("share.delivery.count.limit", "6"),
    ]);
    cluster.ask(async |client| {
        produce(&client, [1]).await;
        let mut worker = Worker::join(&client).await;
        let held = worker.take().await;
        for seconds in [2, 4, 7] {
            assert_eq!(worker.poll(&held, RELEASE).await, []);
            assert_eq!(lag(&client).await, (1, 1));
            assert_eq!(next(&client, &mut worker).await, (vec![0], seconds));
        }
        // The lock expires.
        assert_eq!(next(&client, &mut worker).await, (vec![0], 15 + 7));
        set(&client, "share.retry.backoff.max.ms", 32_000).await;
        worker.poll(&held, RELEASE).await;
        client.shard.sleep(15 * SECOND).await;
    });
    let restarted = restart_leader(&cluster);
    cluster.ask(async move |client| {
        let mut worker = Worker::join(&client).await;
        assert_eq!(worker.take().await, [(0, 0)]);
        let seconds = client.shard.now().saturating_since(restarted).as_secs();
        assert!((17..25).contains(&seconds), "{seconds} s");
        worker.poll(&[(0, 0)], RELEASE).await;
        client.shard.sleep(SECOND).await;
        assert_eq!(dead_letters(&client, 1).await.ok(), Some([(0, 0)].into()));
    });
}

#[test]
fn waiting_records_do_not_fill_the_window() {
    queue(&[("share.retry.backoff.ms", "600000")]).ask(async |client| {
        produce(&client, 0..5000).await;
        let (mut worker, mut delivered) = (Worker::join(&client).await, Vec::new());
        let mut held = worker.take().await;
        while delivered.len() < 5000 {
            delivered.extend(held.iter().map(|it| it.1));
            held = worker.poll(&held, RELEASE).await;
        }
        assert_eq!(delivered, Vec::from_iter(0..5000));
        assert_eq!(lag(&client).await, (5000, 5000));
        set(&client, "share.retry.backoff.ms", 1000).await;
        let (offsets, seconds) = next(&client, &mut worker).await;
        assert_eq!((offsets[0], seconds), (0, 2));
    });
}

#[test]
fn nothing_waits_for_deleted_records_or_for_a_former_delay() {
    let configs = &[("share.retry.backoff.ms", "600000"), ("share.key.ordering.enable", "true")];
    queue(configs).ask(async |client| {
        produce(&client, [1, 1, 1, 1, 2]).await;
        let mut worker = Worker::join(&client).await;
        let held = worker.take().await;
        worker.poll(&held, RELEASE).await;
        assert_eq!(client.trim(TOPIC, 3).await, 0);
        assert_eq!(next(&client, &mut worker).await, (vec![3], 0));
        assert_eq!(lag(&client).await, (2, 1));

        set(&client, "share.delivery.delay.ms", 600_000_000).await;
        client.shard.sleep(2 * SECOND).await;
        produce(&client, [3]).await;
        // Any change makes the leader note the arrival.
        set(&client, "share.retry.backoff.max.ms", 600_000).await;
        assert_eq!(worker.poll(&[], ACCEPT).await, []);
        set(&client, "share.delivery.delay.ms", 100).await;
        assert_eq!(next(&client, &mut worker).await, (vec![5], 0));
    });
}

#[test]
fn a_busy_key_lets_others_pass() {
    queue(&[("share.key.ordering.enable", "true")]).ask(async |client| {
        produce(&client, (0..10_000).map(|_| 0).chain([1])).await;
        let mut worker = Worker::join(&client).await;
        let (mut held, mut turns) = (worker.take().await, 0);
        while !held.contains(&(0, 10_000)) {
            (held, turns) = (worker.poll(&held, ACCEPT).await, turns + 1);
            assert!(turns < 10);
        }
    });
}

#[test]
fn restarts_that_are_more_frequent_than_the_delay_starve_no_record() {
    let cluster = queue(&[("share.delivery.delay.ms", "60000")]);
    let arrival = cluster.ask(async |client| {
        Worker::join(&client).await.poll(&[], ACCEPT).await;
        let now = client.shard.now();
        produce(&client, [1]).await;
        client.shard.sleep(3 * SECOND).await;
        now
    });
    // No worker loads the queue in between.
    for _ in 0..4 {
        restart_leader(&cluster);
        cluster.ask(async |client| client.shard.sleep(2 * SECOND).await);
    }
    cluster.ask(async move |client| {
        assert_eq!(Worker::join(&client).await.take().await, [(0, 0)]);
        let seconds = client.shard.now().saturating_since(arrival).as_secs();
        assert!((60..90).contains(&seconds), "{seconds} s");
    });
}

#[test]
fn a_new_delay_holds_only_new_records() {
    // After 30 seconds without a fetch, the leader has no queue.
    for idle_seconds in [0, 40] {
        let cluster = queue(&[]);
        cluster.ask(async move |client| {
            Worker::join(&client).await.poll(&[], ACCEPT).await;
            client.shard.sleep(idle_seconds * SECOND).await;
            produce(&client, [1, 2]).await;
            set(&client, "share.delivery.delay.ms", 3_600_000).await;
            client.shard.sleep(SECOND / 10).await;
            produce(&client, [3]).await;
            client.shard.sleep(3 * SECOND).await;
        });
        restart_leader(&cluster);
        cluster.ask(async |client| {
            assert_eq!(next(&client, &mut Worker::join(&client).await).await, (vec![0, 1], 0));
            assert_eq!(lag(&client).await, (3, 1));
        });
    }
}

#[test]
fn a_longer_delay_spares_the_backlog_after_a_restart() {
    let cluster = queue(&[("share.delivery.delay.ms", "50")]);
    cluster.ask(async |client| {
        Worker::join(&client).await.poll(&[], ACCEPT).await;
        client.shard.sleep(2 * SECOND).await;
        produce(&client, [1, 2]).await;
        client.shard.sleep(2 * SECOND).await;
        set(&client, "share.delivery.delay.ms", 3_600_000).await;
        client.shard.sleep(3 * SECOND).await;
    });
    restart_leader(&cluster);
    cluster.ask(async |client| {
        assert_eq!(next(&client, &mut Worker::join(&client).await).await, (vec![0, 1], 0));
    });
}

#[test]
fn an_ordered_retry_waits_through_restarts_without_a_worker() {
    let cluster =
        queue(&[("share.retry.backoff.ms", "30000"), ("share.key.ordering.enable", "true")]);
    cluster.ask(async |client| {
        produce(&client, [1]).await;
        let mut worker = Worker::join(&client).await;
        let held = worker.take().await;
        worker.poll(&held, RELEASE).await;
    });
    // A crash loses the seconds since the time was last stored.
    (0..7).for_each(|_| _ = restart_leader(&cluster));
    cluster.ask(async |client| {
        assert_eq!(next(&client, &mut Worker::join(&client).await).await, (vec![0], 0));
    });
}

#[test]
fn a_reset_ends_what_is_shown_of_the_old_window() {
    queue(&[("share.key.ordering.enable", "true")]).ask(async |client| {
        produce(&client, [1, 1, 1]).await;
        let mut worker = Worker::join(&client).await;
        worker.take().await;
        worker.leave(&client).await;
        let (session, node) = (client.session().await, client.coordinator(1, GROUP).await as i32);
        let is_shown = async || {
            client.request(3, "GET", "/metrics").await.contains("chronik_share_blocking_offset{")
        };
        assert!(is_shown().await);
        let offsets = [(TOPIC.to_owned(), [(0, 3)].into())].into();
        admin::share_groups::reset(&session, node, GROUP, &offsets).await.unwrap();
        assert!(!is_shown().await);
        let details = admin::share_groups::details(&session, node, GROUP).await.unwrap();
        assert!(details.values().all(|(it, waits)| it.start_offset == 3 && waits.is_none()));
    });
}

#[test]
fn a_delay_counts_from_the_arrival_and_survives_a_restart() {
    for (timestamps, rest) in [("CreateTime", 8..=16), ("LogAppendTime", 7..=11)] {
        let cluster = queue(&[("share.delivery.delay.ms", "48000")]);
        cluster.ask(async move |client| {
            client.set(1, TOPIC, "message.timestamp.type", timestamps).await;
            let mut worker = Worker::join(&client).await;
            worker.poll(&[], ACCEPT).await;
            // No worker fetches meanwhile.
            for key in [1, 2] {
                produce(&client, [key]).await;
                client.shard.sleep(18 * SECOND).await;
            }
            assert_eq!(lag(&client).await, (2, 2));
            let (offsets, seconds) = next(&client, &mut worker).await;
            assert!(offsets == [0] && seconds == 12, "{offsets:?} after {seconds} s");
            assert_eq!(worker.poll(&[(0, 0)], ACCEPT).await, []);
        });
        restart_leader(&cluster);
        cluster.ask(async move |client| {
            let (offsets, seconds) = next(&client, &mut Worker::join(&client).await).await;
            assert!(offsets == [1] && rest.contains(&seconds), "{offsets:?} after {seconds} s");
        });
    }
}

#[test]
fn waiting_workers_share_the_free_keys() {
    queue(&[("share.key.ordering.enable", "true")]).ask(async |client| {
        let mut workers = Vec::new();
        for number in 0..8 {
            workers.push(Worker::join_as(&client, number.to_string()).await);
            workers[number].poll(&[], ACCEPT).await;
        }
        produce(&client, (0..800).map(|it| it % 8)).await;
        let mut taken = rt::join_all(workers.iter_mut().map(Worker::take)).await;
        taken.sort();
        assert_eq!(taken, Vec::from_iter((0..8).map(|offset| vec![(0, offset)])));
    });
}

#[test]
fn a_key_that_lags_does_not_take_every_response() {
    queue(&[("share.key.ordering.enable", "true")]).ask(async |client| {
        set(&client, "share.partition.max.record.locks", 4000).await;
        for _ in 0..15 {
            produce(&client, [0; 500]).await;
        }
        produce(&client, 1..=50).await;
        let mut worker = Worker::join(&client).await;
        let (mut held, mut others) = (worker.take().await, 0);
        for _ in 0..40 {
            others += held.iter().filter(|it| it.1 >= 7500).count();
            // As with `commitSync`, so the first key is always free for the fetch.
            worker.max_records = 0;
            worker.poll(&held, ACCEPT).await;
            worker.max_records = 500;
            held = worker.take().await;
        }
        assert_eq!(others, 50);
    });
}
