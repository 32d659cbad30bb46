//! A backlog shrinks within the limits of real stores, and little is uploaded twice.

use std::time::Duration;

use rt::sim::BucketFaults;

use super::{newest, restore_points, Plan, Site};

const RECORD_BYTES: usize = 1_000;

impl Site {
    /// Writes records at this rate, spread over so many partitions.
    fn write_at(&self, partitions: usize, bytes_per_s: u64, seconds: u64) {
        self.ask(move |client| async move {
            client.create(1, "spread", partitions, 1).await;
            client.leaders(1, "spread").await;
            let (mut due, pause) =
                (client.shard.now(), Duration::from_secs(RECORD_BYTES as u64) / bytes_per_s as u32);
            for number in 0..(bytes_per_s * seconds) as usize / RECORD_BYTES {
                // With its header, a batch has about `RECORD_BYTES`.
                let value = ".".repeat(RECORD_BYTES - 75);
                assert_eq!(client.produce(1, "spread", number % partitions, &value).await.0, 0);
                due = due + pause;
                client.shard.sleep_until(due).await;
            }
        });
    }

    fn behind_bytes(&self) -> u64 {
        restore_points(&self.bucket).last().unwrap().behind_bytes
    }
}

/// Many partitions fill packs, and one fills remote segments.
#[test]
fn finished_uploads_count_although_the_store_throttles() {
    for partitions in [1, 100] {
        let site = Plan::new(1, 1, None).form();
        site.set_isolated(true);
        site.write_at(partitions, 200_000, 1);
        let throttle = Some((50_000, Duration::from_secs(20)));
        site.bucket.set_faults(BucketFaults { throttle, limits_names: true, ..Default::default() });
        site.set_isolated(false);
        site.wait(150);
        site.await_backup().unwrap();
        let kept = site
            .bucket
            .objects()
            .into_iter()
            .filter(|(key, _)| key.starts_with("segments/") || key.starts_with("packs/"));
        // Records in packs are written once more, to remote segments.
        let bytes_max = if partitions == 1 { 260_000 } else { 520_000 };
        assert!(kept.map(|(_, bytes)| bytes.len()).sum::<usize>() < bytes_max);
        assert_eq!(site.restored_whole().unwrap().write_one(), 200 / partitions as i64);
    }
}

/// Four objects of the full size would take a minute.
#[test]
fn the_first_objects_on_a_slow_link_are_small() {
    let site = Plan::new(1, 1, None).form();
    site.set_isolated(true);
    site.write_at(1, 100_000, 1);
    site.bucket.set_faults(BucketFaults { upload_bytes_per_s: 400, ..Default::default() });
    site.set_isolated(false);
    site.wait(45);
    assert!(!site.keys_in("manifests/").is_empty());
}

#[test]
fn a_slow_upload_is_not_abandoned_and_a_stalled_one_is() {
    let site = Plan::new(1, 1, None).form();
    site.write_at(1, 1_000, 1);
    site.await_backup().unwrap();
    site.bucket.set_faults(BucketFaults { upload_bytes_per_s: 1_000, ..Default::default() });
    site.ask(|client| async move { client.produce(1, "spread", 0, &".".repeat(60_000)).await });
    site.await_backup().unwrap();
    site.bucket.set_faults(BucketFaults { stalls: 1000, ..Default::default() });
    site.wait(2);
    site.heal_bucket();
    let before = super::newest(&site.bucket);
    site.wait(12);
    assert!(super::newest(&site.bucket) > before);
}

#[test]
fn a_listing_goes_on_after_a_failed_page() {
    let site = Plan::new(1, 1, None).form();
    site.write_one();
    site.wait(60);
    site.while_stopped(|| {
        site.bucket.set_faults(BucketFaults { page_names: 2, refusals: 200, ..Default::default() })
    });
    site.await_backup().unwrap();
}

#[test]
fn a_backlog_shrinks_on_a_link_that_is_a_fifth_faster_than_the_producers() {
    let site = Plan::new(1, 1, None).form();
    site.set_isolated(true);
    site.write_at(2, 50_000, 12);
    site.bucket.set_faults(BucketFaults { upload_bytes_per_s: 60_000, ..Default::default() });
    site.set_isolated(false);
    site.write_at(2, 50_000, 14);
    let before = site.behind_bytes();
    site.write_at(2, 50_000, 30);
    assert!(site.behind_bytes() < before, "{before} bytes become {}", site.behind_bytes());
}

/// The command waits 70 seconds for the plan.
#[test]
fn a_restore_is_planned_in_time_on_a_distant_store() {
    let old = Plan::new(1, 1, None).form();
    old.write_one();
    while newest(&old.bucket) < 56 {
        old.wait(1);
    }
    let new = old.successor();
    new.await_status("has the backup of cluster");
    new.bucket
        .set_faults(BucketFaults { latency: Duration::from_millis(1500), ..Default::default() });
    let now = || new.ask(|client| async move { client.shard.wall_ms() });
    let began = now();
    new.request_restore("take_over=true").unwrap();
    assert!(now() - began < 50_000);
}
