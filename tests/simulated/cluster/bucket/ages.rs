//! The ages of records that only the bucket has, while it is slow or does not respond.

use std::time::Duration;

use admin::untimed::{self, Purpose};
use net::builder::BatchBuilder;
use rt::sim::BucketFaults;

use super::tiered_storage::{with_topics, PLAIN, TIERED};
use super::{Plan, Site, PAUSE};
use crate::cluster::client::{commit_request, produce_request};

const HOUR_MS: i64 = 3_600_000;

/// Both topics get a record that is two hours old, one without a timestamp, and one that is an hour old.
fn site(latency: Duration) -> Site {
    let site = with_topics(Plan::new(1, 1, None));
    site.ask(|client| async move {
        client.set(1, TIERED, "segment.ms", "500").await;
        let now_ms = client.shard.wall_ms();
        for timestamp in [now_ms - 2 * HOUR_MS, -1, now_ms - HOUR_MS] {
            let batch = BatchBuilder::new().record(timestamp, None, None).build().unwrap();
            for topic in [TIERED, PLAIN] {
                let response =
                    client.call(1, &produce_request(topic, 0, batch.bytes.clone()), 9).await;
                assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
            }
        }
        while client.listed_offset(TIERED, -4).await < 3 {
            client.shard.sleep(PAUSE).await;
        }
    });
    site.bucket.set_faults(BucketFaults { latency, ..BucketFaults::default() });
    site
}

#[test]
fn a_trim_waits_for_a_slow_bucket_before_it_passes_a_record() {
    let offset = site(Duration::from_millis(700)).ask(|client| async move {
        let (session, ends, now_ms) =
            (client.session().await, [(0, 3)].into(), client.shard.wall_ms());
        let found = untimed::search(&session, TIERED, &ends, now_ms, Purpose::Deleting).await;
        found.unwrap().offsets[&0]
    });
    assert_eq!(offset, 1);
}

#[test]
fn a_bucket_that_hangs_hides_only_the_lag_of_its_own_records() {
    let site = site(Duration::from_secs(40));
    site.ask(|client| async move {
        for (group, topic) in
            (0..40).flat_map(|it| [(it.to_string(), TIERED), (it.to_string(), PLAIN)])
        {
            let (node, request) =
                (client.coordinator(1, &group).await, commit_request(&group, topic, 0));
            while client.call(node, &request, 7).await.topics[0].partitions[0].error_code != 0 {
                client.shard.sleep(PAUSE).await;
            }
        }
    });
    let known = |seconds| {
        site.wait(seconds);
        let text = site.ask(|client| async move { client.request(1, "GET", "/metrics").await });
        let lags = text.lines().filter(|line| line.starts_with("chronik_consumer_lag_seconds"));
        [TIERED, PLAIN].map(|topic| lags.clone().filter(|line| line.contains(topic)).count())
    };
    assert_eq!(known(20), [0, 40]);
    site.bucket.set_faults(BucketFaults::default());
    assert_eq!(known(60), [40, 40]);
}
