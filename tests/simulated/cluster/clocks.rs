//! A node whose clock is wrong.

use std::time::Duration;

use net::builder::BatchBuilder;

use crate::cluster::ground::Cluster;

const DAY_MS: i64 = 24 * 3600 * 1000;
const EARLIEST: i64 = -2;
const PAUSE: Duration = Duration::from_millis(50);

/// Retention is a week. The replicas on the other nodes would delete everything too.
#[test]
fn a_clock_that_is_ahead_deletes_nothing() {
    let cluster = Cluster::tuned(4, &[Duration::ZERO; 3], |options| {
        for check in ["log.retention.check.interval.ms", "offsets.retention.check.interval.ms"] {
            options.settings = options.settings.clone().with(check, "1000").expect("known");
        }
    });
    cluster.await_starts(1);
    let wrong = cluster.ask(async |client| {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 3, 3).await, 0);
        for (partition, leader) in client.leaders(1, "spread").await.into_iter().enumerate() {
            let batch = BatchBuilder::new().record(client.shard.wall_ms(), None, Some(b"new"));
            assert_eq!(client.produce_batch(leader, "spread", partition, batch).await.0, 0);
        }
        let coordinator = client.coordinator(1, "readers").await;
        while client.commit(coordinator, "readers", 1).await != 0 {
            client.shard.sleep(PAUSE).await;
        }
        coordinator
    });
    cluster.sim.set_wall_clock(cluster.node(wrong), 30 * DAY_MS);
    cluster.sim.run_for(Duration::from_secs(5));
    cluster.client(move |client| async move {
        for (partition, leader) in client.leaders(1, "spread").await.into_iter().enumerate() {
            assert_eq!(client.offset_at(leader, partition, EARLIEST).await, (0, 0));
        }
        assert_eq!(client.committed(wrong, "readers").await, Some(1));
    });
}
