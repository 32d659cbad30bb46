//! Compaction that falls behind on a single node: it is too slow, blocked, or on a hanging disk.
//!
//! Each record replaces the one before it, so a compacted partition takes hardly any space.

use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::DiskState;
use rt::Mutation;
use shards::config::Options;

use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::ground::{options, Cluster};
use crate::cluster::habits::producer::{Habits, LIBRDKAFKA};

const SECOND_DISK: &str = "/disk2";
const VALUE_BYTES: usize = 50_000;
/// So a producer writes 500 KB a second, unless it is throttled.
const INTERVAL: Duration = Duration::from_millis(100);
const SPACE_BYTES: u64 = 10 << 20;

/// The topic `table` is compacted, and `spread` is not.
fn node(partitions: usize, cleaner_rate: &'static str, tune: fn(&mut Options)) -> Cluster {
    let cluster = Cluster::with_options(1, &[Duration::from_secs(1)], move |node, nodes| {
        let mut options = Options { cluster: None, ..options(node, nodes) };
        for (name, value) in [
            ("log.cleaner.backoff.ms", "1000"),
            ("log.cleaner.io.max.bytes.per.second", cleaner_rate),
            ("log.retention.check.interval.ms", "1000"),
            ("log.segment.bytes", "1048576"),
            ("offsets.topic.replication.factor", "1"),
            ("transaction.state.log.num.partitions", "1"),
        ] {
            options.settings = options.settings.with(name, value).unwrap();
        }
        tune(&mut options);
        options
    });
    cluster.sim.disk_at(cluster.node(1), SECOND_DISK);
    cluster.await_starts(1);
    cluster.ask(async move |client| {
        assert_eq!(client.create(1, "table", partitions, 1).await, 0);
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        client.set(1, "table", "cleanup.policy", "compact").await;
        client.transaction_coordinator("job").await;
    });
    cluster.sim.run_for(Duration::from_secs(5));
    cluster
}

fn leave_little_space(cluster: &Cluster) {
    let space = cluster.disk(1).space();
    cluster.disk(1).set_capacity(space.total_bytes - space.available_bytes + SPACE_BYTES);
}

/// Returns the error code and the throttle time.
async fn write(client: &ClusterClient, topic: &str, partition: usize, bytes: usize) -> (i16, i32) {
    let value = vec![b'v'; bytes];
    let batch = BatchBuilder::new().record(client.shard.wall_ms(), Some(b"key"), Some(&value));
    let request = produce_request(topic, partition, batch.build().unwrap().bytes);
    let response = client.call(1, &request, 9).await;
    (response.responses[0].partition_responses[0].error_code, response.throttle_time_ms)
}

/// Writes to a partition of `table`, beside a bystander. Returns whether it was throttled, or the first error.
fn produce_for(cluster: &Cluster, partition: usize, seconds: u64) -> Result<bool, i16> {
    cluster.ask(async move |client| {
        let (until, mut is_throttled) = (client.shard.now() + Duration::from_secs(seconds), false);
        while client.shard.now() < until {
            let (code, throttle_ms) = write(&client, "table", partition, VALUE_BYTES).await;
            if code != 0 {
                return Err(code);
            }
            assert_eq!(write(&client, "spread", 0, 1).await.1, 0, "the bystander is throttled");
            is_throttled |= throttle_ms > 0;
            client.shard.sleep(INTERVAL.max(Duration::from_millis(throttle_ms as u64))).await;
        }
        Ok(is_throttled)
    })
}

fn page(cluster: &Cluster, path: &'static str) -> String {
    cluster.ask(async move |client| client.request(1, "GET", path).await)
}

fn metric(cluster: &Cluster, name: &str) -> f64 {
    let text = page(cluster, "/metrics");
    let series = text.lines().filter(|line| line.starts_with(name));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

/// The partition's shard may read 400 KB a second, and reads each byte twice.
fn with_slow_cleaner() -> Cluster {
    node(1, "800000", |_| {})
}

#[test]
fn producers_are_slowed_down_before_the_disk_is_full() {
    let cluster = with_slow_cleaner();
    leave_little_space(&cluster);
    assert_eq!(produce_for(&cluster, 0, 8), Ok(false), "the disk is not nearly full yet");
    assert_eq!(produce_for(&cluster, 0, 50), Ok(true));
    assert!(metric(&cluster, "chronik_io_backlog_bytes") > 1e6);
    assert!(page(&cluster, "/health").contains("slows down the producers of 1 partition"));

    cluster.sim.run_for(Duration::from_secs(60));
    assert_eq!(metric(&cluster, "chronik_io_backlog_bytes"), 0.0);
    assert!(!page(&cluster, "/health").contains("slows down"));
}

#[test]
fn a_light_producer_does_not_wait_for_what_a_heavy_one_has_written() {
    let cluster = with_slow_cleaner();
    leave_little_space(&cluster);
    let light = cluster.job(async |client| {
        let habits = Habits { interval: INTERVAL, ..LIBRDKAFKA };
        habits.run(&client, &["table", "spread"], Duration::from_secs(60)).await
    });
    assert_eq!(produce_for(&cluster, 0, 58), Ok(true));
    let report = light.finish(&cluster.sim, Duration::from_secs(200));
    assert!(report.longest_wait < Duration::from_secs(1), "{report:?}");
    assert!(report.errors.is_empty(), "{report:?}");
}

#[test]
fn the_disk_fills_if_the_backlog_is_ignored() {
    let cluster = with_slow_cleaner();
    cluster.sim.mutate(Mutation::CompactionIgnoresBacklog);
    leave_little_space(&cluster);
    assert_eq!(produce_for(&cluster, 0, 50), Err(56));
}

#[test]
fn a_backlog_on_a_large_disk_raises_the_debt_but_slows_nobody_down() {
    let cluster = with_slow_cleaner();
    let debt_after_a_second = |_| {
        assert_eq!(produce_for(&cluster, 0, 1), Ok(false));
        let text = page(&cluster, "/metrics");
        let mut debts = text.lines().filter(|it| it.starts_with("chronik_io_debt"));
        let debt = debts.find(|it| it.contains("maintenance")).unwrap();
        debt.rsplit(' ').next().unwrap().parse::<f64>().unwrap()
    };
    let debts = Vec::from_iter((0..20).map(debt_after_a_second));
    assert!(debts.contains(&0.5), "{debts:?}");
}

#[test]
fn compaction_behind_an_open_transaction_is_reported_and_slows_nobody_down() {
    let cluster = with_slow_cleaner();
    cluster.ask(async |client| {
        let init = requests::init_producer(Some("job"), 600_000);
        let mut response = client.call(1, &init, 5).await;
        while response.error_code != 0 {
            client.shard.sleep(INTERVAL).await;
            response = client.call(1, &init, 5).await;
        }
        let batch =
            BatchBuilder::new().producer(response.producer_id.0, response.producer_epoch, 0);
        let batch = batch.transactional().record(client.shard.wall_ms(), Some(b"key"), Some(b"v"));
        let request = produce_request("table", 0, batch.build().unwrap().bytes)
            .with_transactional_id(Some(requests::text("job")));
        assert_eq!(requests::produced(&client.call(1, &request, 12).await).0, 0);
    });
    leave_little_space(&cluster);
    assert_eq!(produce_for(&cluster, 0, 16), Ok(false));
    assert!(metric(&cluster, "chronik_compaction_blocked_bytes") > 5e6);
    assert_eq!(metric(&cluster, "chronik_io_backlog_bytes"), 0.0);
    assert!(page(&cluster, "/health").contains("compaction is blocked in 1 partition"));
}

/// One shard has all partitions, and a compaction pass is running on the second disk when that hangs.
#[test]
fn a_hanging_disk_stops_no_compaction_on_another() {
    const COMPACTION_PASSES: &str = "chronik_compaction_passes_total";
    let cluster = node(6, "400000", |options| {
        options.more_data_dirs = vec![SECOND_DISK.into()];
        options.partitions_per_shard = 100;
    });
    let second = cluster.sim.disk_at(cluster.node(1), SECOND_DISK);
    for partition in 0..6 {
        cluster.ask(async move |client| write(&client, "table", partition, VALUE_BYTES).await);
    }
    cluster.sim.run_for(Duration::from_secs(10));
    let is_on_second = |partition: &usize| {
        let segments =
            second.files().into_iter().filter(|it| it.extension() == Some("log".as_ref()));
        let mut directories = segments.filter_map(|it| Some(it.parent()?.parent()?.to_owned()));
        directories.any(|it| it.ends_with(partition.to_string()))
    };
    let hanging = (1..6).find(is_on_second).unwrap();
    let healthy = (hanging..6).find(|it| !is_on_second(it)).unwrap();
    for partition in [hanging, healthy] {
        produce_for(&cluster, partition, 4).unwrap();
    }
    cluster.sim.run_for(Duration::from_secs(2));
    assert!(metric(&cluster, "chronik_compaction_read_bytes_total") > 0.0);
    assert_eq!(metric(&cluster, COMPACTION_PASSES), 0.0);
    second.set_state(DiskState::WritesHang);
    // The other pass begins once the hang is detected, and its rate allows two segments in 40 seconds.
    cluster.sim.run_for(Duration::from_secs(65));
    assert_eq!(metric(&cluster, COMPACTION_PASSES), 1.0);
}
