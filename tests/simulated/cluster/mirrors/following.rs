//! What a link copies, what clients may do with a mirror, and planned promotions.

use std::time::Duration;

use client::Session;
use links::documents::LinkStatus;
use net::builder::BatchBuilder;
use rt::sim::CrashKind;

use super::{problem, Pair};
use crate::cluster::client::{commit_request, committed_request, ClusterClient};
use crate::cluster::ground::PORT;
use crate::cluster::transactional::{Producer, INPUT};

const NOT_ENOUGH_REPLICAS: i16 = 19;
const POLICY_VIOLATION: i16 = 44;
pub(super) const PASS: Duration = Duration::from_secs(7);

pub(super) async fn linked(source: &ClusterClient, target: &ClusterClient, records: usize) {
    assert_eq!(source.create(1, INPUT, 1, 1).await, 0);
    for number in 0..records {
        source.put(INPUT, &format!("old {number}")).await;
    }
    target.link_request("create", "").await;
    target.caught_up().await;
}

pub(super) async fn commit(client: &ClusterClient, group: &str, offset: i64) {
    let mut request = commit_request(group, INPUT, offset);
    request.topics[0].partitions[0].committed_leader_epoch = 77;
    let coordinator = client.coordinator(1, group).await;
    while client.call(coordinator, &request, 7).await.topics[0].partitions[0].error_code != 0 {
        client.shard.sleep(super::PAUSE).await;
    }
}

/// The offset and its leader epoch.
pub(super) async fn committed(client: &ClusterClient, group: &str) -> (i64, i32) {
    let coordinator = client.coordinator(1, group).await;
    let found = client
        .call(coordinator, &committed_request(group, INPUT), 7)
        .await
        .topics
        .remove(0)
        .partitions
        .remove(0);
    (found.committed_offset, found.committed_leader_epoch)
}

pub(super) fn state_of<'a>(status: &'a LinkStatus, group: &str) -> &'a str {
    status.groups.iter().find(|it| it.group == group).map_or("", |it| &it.state)
}

#[test]
fn a_mirror_follows_its_source_and_takes_writes_only_after_its_promotion() {
    Pair::new(1).run(async |source, target| {
        assert_eq!(source.create(1, "left-out", 1, 1).await, 0);
        assert_eq!(source.create(1, INPUT, 1, 1).await, 0);
        let three = (0..3).fold(BatchBuilder::new(), |it, _| it.record(0, None, Some(b"of three")));
        assert_eq!(source.produce_batch(1, INPUT, 0, three).await, (0, 0));
        assert_eq!(source.trim(INPUT, 1).await, 0);
        source.set(1, INPUT, "retention.ms", "-1").await;
        assert!(target
            .link_request("create", "&exclude_topics=left.*&dry_run=true")
            .await
            .contains(r#""topics":["input"]"#));
        assert_eq!(target.link("status", "").await.0, 409);
        target.link_request("create", "&exclude_topics=left.*").await;
        target.caught_up().await;
        assert_eq!(target.log_start(INPUT).await, 1, "the start lies inside a batch");

        let (leader, more) =
            (target.leader(INPUT).await, |count| requests::create_partitions(INPUT, count, 10_000));
        let refusal = target
            .write(leader, INPUT, 0, "early")
            .await
            .responses
            .remove(0)
            .partition_responses
            .remove(0);
        assert_eq!(refusal.error_code, NOT_ENOUGH_REPLICAS);
        assert!(refusal.error_message.unwrap().contains("link promote elsewhere"));
        assert_eq!(target.trim(INPUT, 2).await, POLICY_VIOLATION);
        assert_eq!(target.call(1, &more(5), 2).await.results[0].error_code, POLICY_VIOLATION);
        assert_eq!(
            target.alter(1, (2, INPUT), "cleanup.policy", "compact").await,
            POLICY_VIOLATION
        );
        assert_eq!(target.alter(1, (2, INPUT), "min.insync.replicas", "2").await, 0);
        assert_eq!(target.link("delete", "").await.0, 409);

        assert_eq!(source.trim(INPUT, 2).await, 0);
        assert_eq!(source.call(1, &more(2), 2).await.results[0].error_code, 0);
        source.set(1, INPUT, "max.message.bytes", "200").await;
        target.shard.sleep(PASS).await;
        assert_eq!(
            (target.log_start(INPUT).await, target.partitions(1, INPUT).await.len()),
            (2, 2)
        );
        assert_eq!(source.put(INPUT, "last").await, 3);
        let began = target.shard.now();
        target.promote("").await;
        assert!((5..10).contains(&(target.shard.now() - began).as_secs()));
        assert_eq!(target.put(INPUT, "new").await, 4);
        assert_eq!(
            target.produce(target.leader(INPUT).await, INPUT, 0, &"x".repeat(300)).await.0,
            10
        );
        let expected = [(2, "of three".to_owned()), (3, "last".into()), (4, "new".into())];
        assert_eq!(target.committed_records(INPUT, 2).await, expected);
        assert!(target.partitions(1, "left-out").await.is_empty());

        source.put(INPUT, "late").await;
        target.until(|it| problem(it).contains("offsets 4 to 4 of partition 0")).await;
        target.link_request("delete", "").await;
    });
}

#[test]
fn a_group_continues_where_it_has_stopped_and_is_never_set_back() {
    Pair::new(2).run(async |source, target| {
        linked(&source, &target, 10).await;
        for (group, offset) in [("early", 3), ("late", 4), ("ahead", 12)] {
            commit(&source, group, offset).await;
        }
        let status = target.until(|it| it.groups.len() == 3 && it.problem.is_none()).await;
        assert_eq!(["early", "ahead"].map(|it| state_of(&status, it)), ["can_move", "behind"]);
        assert_eq!(
            [committed(&target, "early").await, committed(&target, "ahead").await],
            [(3, -1), (10, -1)]
        );
        commit(&target, "early", 8).await;
        commit(&source, "early", 5).await;
        for value in ["ten", "eleven"] {
            source.put(INPUT, value).await;
        }
        commit(&source, "late", 6).await;
        target.promote("").await;
        let offsets =
            rt::join_all(["early", "late", "ahead"].map(|it| committed(&target, it))).await;
        assert_eq!(offsets, [(8, 77), (6, -1), (12, -1)]);

        commit(&source, "late", 7).await;
        commit(&source, "first after the promotion", 2).await;
        target.shard.sleep(PASS).await;
        assert_eq!(
            [
                committed(&target, "late").await.0,
                committed(&target, "first after the promotion").await.0
            ],
            [7, 2]
        );
        assert_eq!(state_of(&target.link_status().await.unwrap(), "early"), "moved");
    });
}

#[test]
fn producers_that_move_early_or_keep_their_id_lose_nothing() {
    Pair::new(3).run(async |source, target| {
        let batch = |value: &str| {
            BatchBuilder::new().producer(0, 0, 0).record(0, None, Some(value.as_bytes()))
        };
        linked(&source, &target, 0).await;
        assert_eq!(source.produce_batch(1, INPUT, 0, batch("there")).await, (0, 0));
        target.transaction_coordinator("early").await;
        let new_id = target.call(1, &requests::init_producer(None, 1000), 2).await.producer_id.0;
        assert!(new_id >= 1 << 40, "{new_id}");
        // Its transactions time out on the mirror, and their markers must not block the coordinator.
        let client = target.clone();
        let early = target.shard.spawn(async move {
            loop {
                let mut producer = Producer::start(&client, "early", false).await;
                let sent = producer.send(INPUT, &[("k".into(), Some("early".into()))]).await;
                if sent.is_ok() && producer.end(true).await.is_ok() {
                    return;
                }
            }
        });
        target.promote("").await;
        early.await;
        let leader = target.leader(INPUT).await;
        assert_eq!(target.produce_batch(leader, INPUT, 0, batch("here")).await.0, 0);
        target.shard.sleep(PASS).await;
        let values =
            Vec::from_iter(target.committed_records(INPUT, 0).await.into_iter().map(|it| it.1));
        assert_eq!(values, ["there", "early", "here"]);
    });
}

#[test]
fn no_copied_batch_follows_a_promotion_whichever_node_has_missed_it() {
    for missing in 1..=3 {
        let pair = Pair::new(missing as u64);
        pair.run(async |source, target| linked(&source, &target, 2).await);
        pair.cluster.crash(missing, CrashKind::Kill);
        pair.run(async |source, target| {
            target.promote("").await;
            source.put(INPUT, "late").await;
        });
        (1..=3).for_each(|node| pair.cluster.crash(node, CrashKind::PowerCut));
        [missing, missing % 3 + 1, (missing + 1) % 3 + 1]
            .into_iter()
            .for_each(|node| pair.cluster.restart(node));
        pair.run(async |_, target| {
            target.shard.sleep(PASS).await;
            assert_eq!(target.put(INPUT, "new").await, 2);
        });
    }
}

#[test]
fn a_failback_copies_only_the_new_records() {
    Pair::new(5).run(async |old, new| {
        linked(&old, &new, 20).await;
        commit(&old, "group", 5).await;
        new.promote("").await;
        new.link_request("delete", "").await;
        new.put(INPUT, "meanwhile").await;
        commit(&new, "group", 21).await;
        assert!(old.link_request("create", "").await.contains("a topic of this name exists here"));
        assert!(old
            .link_request("create", "&adopt=true&topics=.*")
            .await
            .contains(r#""adopted":["input"]"#));
        old.promote("").await;
        assert_eq!(old.committed_records(INPUT, 0).await, new.committed_records(INPUT, 0).await);
        assert_eq!((old.put(INPUT, "back").await, committed(&old, "group").await.0), (21, 21));
        let metrics = old.request(1, "GET", "/metrics").await;
        let copied = metrics.lines().filter(|it| it.starts_with("chronik_link_copied_bytes_total"));
        assert_eq!(
            copied.map(|it| it.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>(),
            77
        );
    });
}

#[test]
fn a_promotion_of_all_mirrors_includes_a_topic_of_the_last_moment() {
    Pair::new(6).run(async |source, target| {
        linked(&source, &target, 1).await;
        target.shard.sleep(Duration::from_secs(4)).await;
        assert_eq!(source.create(1, "fresh", 1, 1).await, 0);
        target.promote("").await;
        assert_eq!(target.put("fresh", "new").await, 0);
    });
}

#[test]
fn a_share_group_follows_a_rewind_in_the_source_until_it_is_reset_here() {
    Pair::new(7).run(async |source, target| {
        linked(&source, &target, 10).await;
        let open = async |client: &ClusterClient| {
            let address = vec![(client.addresses[0].to_string(), PORT)];
            let session: Session =
                Session::open(client.shard.clone(), address, Default::default()).await.unwrap();
            (session, client.coordinator(1, "workers").await as i32)
        };
        let ((theirs, there), (ours, here)) = (open(&source).await, open(&target).await);
        for (session, coordinator, reset, expected) in
            [(&theirs, there, 8, 8), (&theirs, there, 4, 4), (&ours, here, 2, 2)]
        {
            let offsets = [(INPUT.to_owned(), [(0, reset)].into())].into();
            admin::share_groups::reset(session, coordinator, "workers", &offsets)
                .await
                .unwrap()
                .remove(0)
                .unwrap();
            target.shard.sleep(PASS).await;
            let progress = admin::share_groups::progress(&ours, here, "workers").await.unwrap();
            assert_eq!(progress[&(INPUT.to_owned(), 0)].start_offset, expected);
        }
    });
}
