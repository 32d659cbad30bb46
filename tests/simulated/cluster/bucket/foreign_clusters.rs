//! Two clusters on one prefix, and stores that cannot be trusted: nothing is overwritten.

use std::time::Duration;

use rt::sim::{Bucket, BucketFaults, CrashKind};

use super::tiered_storage::{with_topics, TIERED};
use super::{newest, require_intact, restore_points, Plan, Site};

impl Site {
    pub(super) fn write_one(&self) -> i64 {
        self.ask(|client| async move {
            client.create(1, "spread", 1, 1).await;
            client.leaders(1, "spread").await;
            let (code, offset) = client.produce(1, "spread", 0, "record").await;
            assert_eq!(code, 0);
            offset
        })
    }

    #[track_caller]
    pub(super) fn await_status(&self, text: &'static str) {
        self.ask(move |client| async move { client.shows(1, "/backup/status", text).await });
    }
}

#[test]
fn an_old_cluster_that_goes_on_changes_nothing_after_a_take_over() {
    let plan = Plan { history: Duration::from_secs(6), ..Plan::new(1, 1, None) };
    let old = plan.form();
    old.write_one();
    old.await_backup().unwrap();
    let before = old.bucket.objects();
    let new = Plan { seed: 2, ..plan }.start(&old.bucket);
    new.await_status("has the backup of cluster");
    new.wait(30);
    assert_eq!(old.bucket.objects(), before, "the second cluster writes");
    old.wait(2);
    new.wait(2);
    assert!(new.request_restore("").unwrap_err().contains("--take-over"));
    new.request_restore("take_over=true").unwrap();
    new.await_restore();
    assert_eq!(new.write_one(), 1);
    new.wait(200);
    // For the old one, no time has passed, and the restore point that it would write next is garbage-collected by now.
    let before = new.bucket.objects();
    assert!(restore_points(&new.bucket)[0].number > 30);
    old.write_one();
    old.await_status("belongs to cluster");
    old.wait(200);
    let after = new.bucket.objects();
    assert!(before.iter().all(|(key, bytes)| after.get(key) == Some(bytes)));
    new.await_backup().unwrap();
    require_intact(&new.bucket).unwrap();
    assert_eq!(new.restored_whole().unwrap().write_one(), 2);
}

#[test]
fn a_store_that_ignores_conditions_gets_no_restore_point() {
    let bucket = Bucket::default();
    bucket.set_faults(BucketFaults { ignores_conditions: true, ..BucketFaults::default() });
    let site = Plan::new(1, 1, None).start(&bucket);
    site.await_status("condition");
    site.write_one();
    site.wait(10);
    assert_eq!(newest(&bucket), 0);
    site.heal_bucket();
    assert_eq!(site.restored_whole().unwrap().write_one(), 1);
}

#[test]
fn the_backup_goes_on_when_the_credentials_are_renewed() {
    let site = Plan::new(1, 1, None).form();
    site.bucket.set_faults(BucketFaults { has_expired_credentials: true, ..Default::default() });
    site.await_status("ExpiredToken");
    site.write_one();
    site.heal_bucket();
    site.await_status(r#""problem":null"#);
    assert_eq!(site.restored_whole().unwrap().write_one(), 1);
}

#[test]
fn no_backup_begins_in_the_place_of_one_that_has_gone() {
    let site = Plan::new(1, 1, None).form();
    site.write_one();
    site.await_backup().unwrap();
    // A restore point that is being written would arrive after the deletion.
    let (sim, last) = (&site.stage.cluster.sim, newest(&site.bucket));
    assert!(sim.run_until(|_| newest(&site.bucket) > last, 20 * super::INTERVAL));
    sim.run_for(super::INTERVAL / 5);
    let objects = site.bucket.objects();
    objects.keys().for_each(|key| site.bucket.tamper(key, None));
    site.wait(10);
    site.while_stopped(|| {});
    site.wait(10);
    assert_eq!(newest(&site.bucket), 0);
    site.await_status("all points have gone");
    objects.into_iter().for_each(|(key, bytes)| site.bucket.tamper(&key, Some(bytes)));
    site.write_one();
    assert_eq!(site.restored_whole().unwrap().write_one(), 2);
}

#[test]
fn a_request_that_is_lost_at_a_start_delays_the_backup_only_briefly() {
    let site = Plan::new(1, 1, None).form();
    let (sim, node) = (&site.stage.cluster.sim, site.stage.cluster.node(1));
    site.set_isolated(true);
    sim.crash(node, CrashKind::Kill);
    site.stage.restart_stopped();
    site.wait(5);
    site.set_isolated(false);
    let before = newest(&site.bucket);
    site.wait(20);
    assert!(newest(&site.bucket) > before);
}

/// Either of the two may write first.
#[test]
fn a_copy_of_the_cluster_never_changes_what_the_original_serves() {
    for copy_is_first in [false, true] {
        let original = with_topics(Plan::new(1, 1, None));
        original.fill().unwrap();
        original.stage.cluster.stop(1);
        let disk = original.stage.cluster.disk(1).after(CrashKind::Kill, 0);
        if !copy_is_first {
            original.stage.cluster.revive(1);
            original.write_more(3);
            original.stage.cluster.stop(1);
        }
        let copy = Plan::new(2, 1, None).start(&original.bucket);
        copy.while_stopped(|| copy.stage.cluster.replace_disk(1, &disk));
        let before = original.bucket.objects();
        copy.write_more(4);
        assert_eq!(original.bucket.objects() != before, copy_is_first);
        copy.compare(TIERED).unwrap();
        original.stage.cluster.revive(1);
        original.write_more(3);
        original.compare(TIERED).unwrap();
        [&copy, &original][usize::from(copy_is_first)].await_status("that it has not written");
        original.post("/backup/reclaim".to_owned()).unwrap();
        original.restored_whole().unwrap().compare(TIERED).unwrap();
        copy.await_status("that it has not written");
    }
}

#[test]
fn a_cluster_whose_uploads_crawl_is_not_taken_for_stopped() {
    let production = Plan::new(1, 1, None).form();
    production.write_one();
    production.await_backup().unwrap();
    production.bucket.set_faults(BucketFaults { upload_bytes_per_s: 400, ..Default::default() });
    production
        .ask(|client| async move { client.produce(1, "spread", 0, &".".repeat(40_000)).await });
    production.wait(10);
    let (staging, restore_point) =
        (Plan::new(2, 1, None).start(&production.bucket), newest(&production.bucket));
    for _ in 0..100 {
        for site in [&production, &staging] {
            site.stage.cluster.sim.run_for(Duration::from_millis(100));
        }
    }
    assert_eq!(newest(&production.bucket), restore_point, "the upload is not slow");
    assert!(staging.request_restore("").unwrap_err().contains("--take-over"));
}

#[test]
fn a_takeover_is_undone_without_a_loss() {
    let production = with_topics(Plan::new(1, 3, None));
    production.fill().unwrap();
    let staging = Plan::new(2, 3, None).start(&production.bucket);
    staging.request_restore("take_over=true").unwrap();
    staging.await_restore();
    staging.ask(|client| async move { client.transaction_coordinator("a").await });
    staging.write_more(3);
    production.while_stopped(|| {});
    production.write_more(3);
    production.await_status("backup reclaim");
    production.compare(TIERED).unwrap();
    production.post("/backup/reclaim".to_owned()).unwrap();
    production.restored_whole().unwrap().compare(TIERED).unwrap();
    staging.await_status("belongs to cluster");
}

#[test]
fn a_cluster_that_never_owned_a_prefix_cannot_reclaim_it() {
    let old = Plan::new(1, 1, None).form();
    old.write_one();
    old.await_backup().unwrap();
    let other = Plan::new(2, 1, None).form();
    other.await_backup().unwrap();
    other.while_stopped(|| {
        other.bucket.objects().keys().for_each(|key| other.bucket.tamper(key, None));
        old.bucket.objects().into_iter().for_each(|(key, it)| other.bucket.tamper(&key, Some(it)));
    });
    let refusal = other.post("/backup/reclaim?take_over=true&accept_loss=true".to_owned());
    assert!(refusal.unwrap_err().contains("has no backup of this cluster"));
}

#[test]
fn no_backup_begins_among_the_objects_of_another_one() {
    let old = Plan::new(1, 1, None).form();
    old.write_one();
    old.await_backup().unwrap();
    let (restore_points, others): (Vec<_>, Vec<_>) =
        old.bucket.objects().into_iter().partition(|(key, _)| key.starts_with("point"));
    let copy = Bucket::default();
    others.into_iter().for_each(|(key, bytes)| copy.tamper(&key, Some(bytes)));
    let new = Plan::new(2, 1, None).start(&copy);
    new.await_status("objects of a backup but no restore point");
    new.wait(10);
    assert_eq!(newest(&copy), 0);
    restore_points.into_iter().for_each(|(key, bytes)| copy.tamper(&key, Some(bytes)));
    new.request_restore("take_over=true").unwrap();
    new.await_restore();
    assert_eq!(new.write_one(), 1);
}

/// The cluster cannot know whether its last restore point was written, so local retention must not rely on that one.
#[test]
fn a_bucket_that_lacks_its_last_restore_points_loses_no_tiered_record() {
    for lacking in [1, 2] {
        let site = with_topics(Plan::new(1, 1, None));
        site.fill().unwrap();
        site.configure(TIERED, "local.retention.ms", "600000");
        site.write_more(4);
        let before = site.start_of(TIERED, -4);
        site.configure(TIERED, "local.retention.ms", "1");
        while site.start_of(TIERED, -4) == before {}
        site.stage.cluster.stop(1);
        let (objects, last) = (site.bucket.objects(), newest(&site.bucket));
        (0..lacking).for_each(|back| site.lose_restore_point(last - back));
        site.stage.cluster.revive(1);
        if lacking > 1 {
            site.await_status("lacks the restore points");
            objects.into_iter().for_each(|(key, bytes)| site.bucket.tamper(&key, Some(bytes)));
        }
        site.restored_whole().unwrap().compare(TIERED).unwrap();
    }
}

#[test]
fn a_time_at_which_another_cluster_had_the_prefix_needs_consent() {
    let production = Plan::new(1, 1, None).form();
    production.write_one();
    production.await_backup().unwrap();
    let staging = Plan::new(2, 1, None).start(&production.bucket);
    staging.request_restore("take_over=true").unwrap();
    staging.await_restore();
    staging.await_backup().unwrap();
    let theirs = restore_points(&staging.bucket).pop().unwrap();
    production.wait(120);
    let done = production.post("/backup/reclaim".to_owned()).unwrap();
    assert!(done.contains(&format!(r#""displaced_point":{}"#, theirs.number)), "{done}");
    production.await_backup().unwrap();
    let refusal =
        production.request_restore(&format!("topic=spread&as=old&at_ms={}", theirs.time_ms));
    assert!(refusal.unwrap_err().contains("is from another writer"));
    production.request_restore(&format!("topic=spread&as=old&point={}", theirs.number)).unwrap();
}
