//! What the bucket loses is uploaded again or reported, and a restore says what it will lack.

use backup::format::Summary;
use net::builder::BatchBuilder;
use rt::sim::{BucketFaults, CrashKind, DiskFaults};

use super::tiered_storage::{with_topics, PLAIN, TIERED};
use super::{consistent_restore_points, newest, require_intact, restore_points, Plan, Site};

const DAY_MS: i64 = 86_400_000;

impl Site {
    pub(super) fn start_of(&self, topic: &'static str, kind: i64) -> i64 {
        self.ask(move |client| async move { client.listed_offset(topic, kind).await })
    }

    pub(super) fn configure(&self, topic: &'static str, key: &'static str, value: &'static str) {
        self.ask(move |client| async move { client.set(1, topic, key, value).await });
    }

    fn remove(&self, directories: &[&str]) {
        directories
            .iter()
            .flat_map(|it| self.keys_in(it))
            .for_each(|key| self.bucket.tamper(&key, None));
    }

    /// One record for each of so many restore points.
    fn write_for_restore_points(&self, count: usize) {
        for _ in 0..count {
            self.write_one();
            self.await_backup().unwrap();
        }
    }
}

#[test]
fn records_leave_the_disk_only_after_a_lost_segment_is_uploaded_again() {
    let site = with_topics(Plan::new(1, 1, None));
    site.configure(TIERED, "local.retention.ms", "600000");
    site.write_more(4);
    site.await_backup().unwrap();
    site.remove(&["segments/"]);
    site.configure(TIERED, "local.retention.ms", "1");
    site.wait(6);
    assert!(site.start_of(TIERED, -4) > 100);
    site.compare(TIERED).unwrap();
}

#[test]
fn the_scrub_uploads_again_whatever_the_disk_has() {
    for directory in ["segments/", "packs/", "manifests/", "metadata/"] {
        let site = with_topics(Plan::new(1, 1, None));
        site.configure(TIERED, "local.retention.ms", "600000");
        site.wait(18);
        site.write_more(3);
        site.await_backup().unwrap();
        site.remove(&[directory]);
        site.wait(45);
        site.restored_whole().unwrap().compare(TIERED).unwrap();
    }
}

#[test]
fn the_loss_of_an_only_copy_is_reported_until_it_is_put_back() {
    let site = with_topics(Plan::new(1, 1, None));
    site.fill().unwrap();
    let objects = site.bucket.objects();
    site.remove(&["segments/"]);
    site.await_status("has lost the only copy of offsets");
    let refusal = site.successor().request_restore("take_over=true").unwrap_err();
    assert!(
        refusal.contains("of tiered-0 are lost") && refusal.contains("--accept-loss"),
        "{refusal}"
    );
    objects.into_iter().for_each(|(key, bytes)| site.bucket.tamper(&key, Some(bytes)));
    site.await_status(r#""problem":null"#);
    site.compare(TIERED).unwrap();
}

#[test]
fn no_restore_point_is_consistent_while_a_loss_lasts_whoever_leads() {
    for (nodes, directory) in [(1, "segments/"), (1, "manifests/"), (3, "segments/")] {
        let site = with_topics(Plan::new(1, nodes, None));
        site.fill().unwrap();
        let objects = site.bucket.objects();
        site.remove(&[directory]);
        site.await_status("has lost the only copy of offsets");
        let consistent = || restore_points(&site.bucket).last().unwrap().consistent;
        let before = consistent();
        for node in 1..=nodes {
            site.stage.cluster.crash(node, CrashKind::Kill);
            site.wait(5);
            site.stage.cluster.revive(node);
            site.wait(5);
        }
        assert_eq!(consistent(), before, "{nodes} nodes without {directory}");
        site.await_status("has lost the only copy of offsets");
        // A new leader has no fault to check again, only the stored offsets.
        (1..=nodes).for_each(|node| site.stage.cluster.crash(node, CrashKind::Kill));
        objects.into_iter().for_each(|(key, bytes)| site.bucket.tamper(&key, Some(bytes)));
        (1..=nodes).for_each(|node| site.stage.cluster.restart(node));
        site.restored_whole().unwrap().compare(TIERED).unwrap();
    }
}

#[test]
fn a_restore_that_goes_on_with_other_defaults_keeps_what_it_has_left_in_the_bucket() {
    let old = with_topics(Plan::new(1, 1, None));
    old.fill().unwrap();
    old.wait(12);
    for _ in 0..2 {
        old.ask(
            |client| async move { assert_eq!(client.produce(1, PLAIN, 0, "packed").await.0, 0) },
        );
        old.await_backup().unwrap();
    }
    let new = old.successor();
    let last_pack = new.keys_in("packs/").pop().unwrap();
    let intact = new.bucket.objects().remove(&last_pack).unwrap();
    // The request reads only the heads of packs.
    let mut corrupt = intact.to_vec();
    corrupt[intact.len() - 4..].fill(0xff);
    new.bucket.tamper(&last_pack, Some(corrupt.into()));
    new.request_restore("take_over=true").unwrap();
    new.wait(10);
    let status = new.ask(|client| async move { client.request(1, "GET", "/backup/restore").await });
    assert!(status.contains("are lost") && !status.contains(r#""filled_bytes":0"#), "{status}");
    new.while_stopped(|| {
        new.bucket.tamper(&last_pack, Some(intact));
        new.cleanup_policy.set("compact");
    });
    new.await_restore();
    assert!(new.start_of(PLAIN, -4) > 0, "the local log begins with the gap");
    assert_eq!(new.compare(PLAIN), old.compare(PLAIN));
}

#[test]
fn only_the_end_of_tiered_storage_deletes_remote_records() {
    let old = with_topics(Plan::new(1, 1, None));
    old.fill().unwrap();
    let site = old.restored_whole().unwrap();
    for topic in [PLAIN, TIERED] {
        assert!(site.start_of(topic, -4) > 0);
        site.configure(topic, "remote.log.delete.on.disable", "true");
        site.configure(topic, "remote.storage.enable", "false");
    }
    site.wait(3);
    assert_eq!(
        (site.start_of(PLAIN, -2), site.start_of(TIERED, -2)),
        (0, site.start_of(TIERED, -4))
    );
}

#[test]
fn a_corrupt_restore_point_costs_only_its_own_records_and_needs_consent() {
    let old = Plan::new(1, 1, None).form();
    old.write_for_restore_points(2);
    let packs = old.keys_in("packs/");
    old.write_for_restore_points(3);
    let pack = old.keys_in("packs/").into_iter().find(|key| !packs.contains(key)).unwrap();
    let restore_point = pack["packs/".len()..][..20].parse::<u64>().unwrap() + 1;
    old.bucket.tamper(&Summary::key(restore_point), None);
    old.successor().request_restore("take_over=true").expect("the copy is used");
    old.lose_restore_point(restore_point);
    let new = old.successor();
    let refusal = new.request_restore("take_over=true").unwrap_err();
    assert!(refusal.contains(&format!("point {restore_point} cannot be read")), "{refusal}");
    assert!(refusal.contains("offsets 2 to 2 of spread-0 are lost"), "{refusal}");
    new.request_restore("take_over=true&accept_loss=true").unwrap();
    new.await_restore();
    let records = new.ask(|client| async move { client.whole_topic(1, "spread").await });
    assert_eq!(Vec::from_iter(records.into_iter().map(|(offset, _)| offset)), [0, 1, 3, 4]);
}

#[test]
fn an_undelete_offers_the_inconsistent_restore_point_that_has_more() {
    let site = Plan::new(1, 3, None).form();
    site.ask(|client| async move {
        for topic in ["spread", "scratch"] {
            assert_eq!(client.create(1, topic, 1, 1).await, 0);
        }
        for (topic, node) in [("spread", 1), ("scratch", 3)] {
            client.assign(1, topic, 0, &[node]).await;
            client.in_sync(1, topic, &[node]).await;
        }
        client.produce(3, "scratch", 0, "record").await
    });
    site.write_for_restore_points(1);
    site.stage.cluster.crash(3, CrashKind::Kill);
    site.wait(3);
    site.write_one();
    site.wait(15);
    site.ask(|client| async move { client.delete_topic("spread").await });
    site.stage.cluster.revive(3);
    site.await_backup().unwrap();
    let refusal = site.request_restore("topic=spread").unwrap_err();
    let later = refusal.rsplit_once("`--point ").unwrap().1.split_once('`').unwrap().0;
    site.request_restore(&format!("topic=spread&point={later}")).unwrap();
    site.await_restore();
    assert_eq!(site.start_of("spread", -1), 2);
}

#[test]
fn a_time_finds_its_restore_point_after_the_clock_was_wrong() {
    let site = Plan::new(1, 1, None).form();
    site.write_one();
    let (sim, node) = (&site.stage.cluster.sim, site.stage.cluster.node(1));
    for (offset_ms, seconds) in [(0, 5), (3 * DAY_MS, 25), (0, 4), (-3 * DAY_MS, 9), (0, 3)] {
        sim.set_wall_clock(node, offset_ms);
        site.wait(seconds);
    }
    let (all, usable) = (restore_points(&site.bucket), consistent_restore_points(&site.bucket));
    let is_right =
        |it: &&Summary| (it.time_ms - all[0].time_ms).abs() < DAY_MS && it.number >= usable[0];
    for restore_point in all.iter().filter(is_right).filter(|it| it.number > 10) {
        let path = format!("/backup/points?limit=1&at_ms={}", restore_point.time_ms);
        let found = site.ask(move |client| async move { client.request(1, "GET", &path).await });
        let listed = found.split_once(r#""points":"#).unwrap().1;
        assert!(
            listed.contains(&format!(r#""number":{},"#, restore_point.number)),
            "{restore_point:?}: {listed}"
        );
    }
}

#[test]
fn a_restore_names_what_the_default_retention_would_delete() {
    let mut old = Plan::new(1, 1, None).form();
    old.ask(|client| async move {
        client.create(1, "spread", 1, 1).await;
        let batch = BatchBuilder::new().record(client.shard.wall_ms(), None, Some(b"record"));
        client.produce_batch(1, "spread", 0, batch).await
    });
    old.await_backup().unwrap();
    let early = newest(&old.bucket);
    old.stage.cluster.sim.set_wall_clock(old.stage.cluster.node(1), 30 * DAY_MS);
    old.await_backup().unwrap();
    assert!(!old
        .successor()
        .post("/backup/restore?take_over=true".to_owned())
        .unwrap()
        .contains("retention"));
    old.plan.retention_ms = "604800000";
    let new = old.successor();
    let refusal = new.request_restore("take_over=true").unwrap_err();
    assert!(
        refusal.contains("about 1 offset of topic spread") && refusal.contains("log_retention_ms"),
        "{refusal}"
    );
    // The record was new at that restore point, so any cluster may have had it.
    let plan = new.post(format!("/backup/restore?take_over=true&point={early}")).unwrap();
    assert!(
        plan.contains(r#""losses":[]"#) && plan.contains("about 1 offset of topic spread"),
        "{plan}"
    );
}

#[test]
fn the_copy_of_the_newest_restore_point_keeps_its_tiered_records() {
    let site = with_topics(Plan::new(1, 1, None));
    site.fill().unwrap();
    site.while_stopped(|| site.remove(&["points/"]));
    site.compare(TIERED).unwrap();
    site.restored_whole().unwrap().compare(TIERED).unwrap();
}

#[test]
fn a_lost_first_restore_point_does_not_stop_the_backup() {
    let site = Plan::new(1, 1, None).form();
    site.write_for_restore_points(1);
    site.while_stopped(|| site.lose_restore_point(1));
    assert_eq!(site.restored_whole().unwrap().write_one(), 1);
}

#[test]
fn a_lost_claim_does_not_bring_undone_records_back() {
    let old = with_topics(Plan::new(1, 1, None));
    old.await_backup().unwrap();
    let empty = newest(&old.bucket);
    old.fill().unwrap();
    let site = old.restored(empty).unwrap();
    site.ask(|client| async move { client.transaction_coordinator("a").await });
    site.fill().unwrap();
    let (records, claim) =
        (site.compare(TIERED).unwrap(), restore_points(&site.bucket).last().unwrap().claim);
    site.while_stopped(|| site.lose_restore_point(claim));
    assert_eq!(site.compare(TIERED), Ok(records));
    site.await_status(r#""problem":null"#);
}

#[test]
fn a_restore_names_the_topics_that_only_a_lost_claim_had() {
    let old = Plan::new(1, 1, None).form();
    old.write_for_restore_points(1);
    let site = old.restored_whole().unwrap();
    site.await_backup().unwrap();
    site.lose_restore_point(restore_points(&site.bucket).last().unwrap().claim);
    let refusal = site.successor().request_restore("take_over=true").unwrap_err();
    assert!(refusal.contains("topic spread is missing"), "{refusal}");
}

#[test]
fn a_repair_counts_only_with_its_restore_point() {
    let site = with_topics(Plan::new(1, 1, None));
    site.configure(TIERED, "local.retention.ms", "600000");
    site.write_more(4);
    site.await_backup().unwrap();
    site.remove(&["segments/"]);
    site.bucket.set_faults(BucketFaults { refusals: 400, ..Default::default() });
    site.wait(100);
    site.heal_bucket();
    site.wait(40);
    let last = newest(&site.bucket);
    site.restored(last).unwrap().compare(TIERED).unwrap();
    assert!(require_intact(&site.bucket).is_ok());
}

#[test]
fn a_loss_that_a_consumer_meets_is_reported_before_the_next_scrub() {
    let site = with_topics(Plan::new(1, 1, None));
    site.fill().unwrap();
    site.while_stopped(|| site.remove(&["segments/"]));
    let first = newest(&site.bucket);
    site.ask(|client| async move {
        client.leaders(1, TIERED).await;
        for _ in 0..10 {
            client.read_committed(1, TIERED, 0).await;
            client.shard.sleep(super::PAUSE).await;
        }
    });
    site.await_status("has lost the only copy of offsets");
    assert!(newest(&site.bucket) < first + 40);
}

/// The application commits the end of each acknowledged record, at a coordinator with a fast disk.
#[test]
fn a_restore_point_has_what_a_stalled_leader_has_acknowledged_before_its_committed_offsets() {
    let site = Plan::new(1, 3, None).form();
    let (coordinator, leader, partition) = site.ask(|client| async move {
        assert_eq!(client.create(1, "spread", 3, 3).await, 0);
        let coordinator = client.coordinator(1, "g").await;
        let leaders = client.leaders(1, "spread").await;
        let partition = leaders.iter().rposition(|it| *it != coordinator).unwrap();
        // Partition 0 must be long enough for the committed offsets.
        for _ in 0..400 {
            client.produce(leaders[0], "spread", 0, "input").await;
        }
        (coordinator, leaders[partition], partition)
    });
    site.await_backup().unwrap();
    site.stage
        .cluster
        .disk(leader)
        .set_faults(DiskFaults { slow_by_ns: 30_000_000, ..DiskFaults::default() });
    site.ask(move |client| async move {
        for _ in 0..400 {
            let (code, offset) = client.produce(leader, "spread", partition, "output").await;
            assert_eq!((code, client.commit(coordinator, "g", offset + 1).await), (0, 0));
        }
    });
    let restored = site.restored(consistent_restore_points(&site.bucket).pop().unwrap()).unwrap();
    restored.wait(5);
    restored.ask(move |client| async move {
        let committed = client.committed(client.coordinator(1, "g").await, "g").await.unwrap();
        let leader = client.leaders(1, "spread").await[partition];
        let end = client.end(leader, "spread", partition).await.1;
        assert!((1..=end).contains(&committed), "{committed} of {end}");
    });
}
