//! The status compares both sides: it names each loss, and whatever a link leaves behind.

use std::time::Duration;

use admin::acls::{self, Acl, ALLOW, DENY, LITERAL};
use net::builder::BatchBuilder;
use rt::sim::CrashKind;
use shards::config::Options;

use super::following::{commit, committed, linked, state_of, PASS};
use super::{problem, with_sources, Pair, OTHER};
use crate::cluster::client::commit_request;
use crate::cluster::ground::{options, Cluster};
use crate::cluster::transactional::{Producer, INPUT};

fn cut_power(pair: &Pair) {
    (1..=3).for_each(|node| pair.cluster.crash(node, CrashKind::PowerCut));
    (1..=3).for_each(|node| pair.cluster.restart(node));
}

#[test]
fn a_rehearsed_group_is_in_conflict_whether_the_trial_has_read_less_or_more() {
    let pair = Pair::new(1);
    pair.run(async |source, target| {
        linked(&source, &target, 10).await;
        for (group, trial) in [("less", 2), ("more", 9)] {
            commit(&source, group, 1).await;
            commit(&target, group, trial).await;
        }
        target.shard.sleep(PASS).await;
        target.until(|it| ["less", "more"].map(|name| state_of(it, name)) == ["moved"; 2]).await;
    });
    cut_power(&pair);
    pair.run(async |source, target| {
        commit(&target, "unseen", 2).await;
        for group in ["less", "more", "unseen"] {
            commit(&source, group, 5).await;
        }
        target.until(|it| it.groups.iter().filter(|it| it.state == "conflict").count() == 3).await;
        target.link_request("acknowledge", "").await;
        target.shard.sleep(PASS).await;
        assert_eq!(problem(&target.link_status().await.unwrap()), "");
        commit(&source, "less", 4).await;
        target.until(|it| problem(it).starts_with("group less")).await;
        assert_eq!(committed(&target, "less").await.0, 2);
        target.shard.sleep(PASS).await;
        target.link_request("pause", "").await;
    });
    cut_power(&pair);
    pair.run(async |_, target| drop(target.until(|it| problem(it).contains("rewound")).await));
}

#[test]
fn the_topic_of_a_benchmark_is_not_mirrored() {
    Pair::new(10).run(async |source, target| {
        for topic in ["chronik-bench-1", "other"] {
            assert_eq!(source.create(1, topic, 1, 1).await, 0);
        }
        linked(&source, &target, 10).await;
        let status = target.until(|it| it.mirrors.iter().any(|it| it.topic == "other")).await;
        assert_eq!(status.mirrors.len(), 2, "{status:?}");
    });
}

#[test]
fn a_trial_shows_beside_an_excluded_topic_and_on_a_topic_that_the_group_has_not_read() {
    Pair::new(10).run(async |source, target| {
        for topic in ["__excluded", "unread"] {
            assert_eq!(source.create(1, topic, 1, 1).await, 0);
        }
        linked(&source, &target, 10).await;
        commit(&source, "g", 1).await;
        commit(&source, "h", 1).await;
        source.call(1, &commit_request("g", "__excluded", 0), 7).await;
        commit(&target, "g", 9).await;
        let node = target.coordinator(1, "h").await;
        target.call(node, &commit_request("h", "unread", 7), 7).await;
        target.until(|it| [state_of(it, "g"), state_of(it, "h")] == ["moved", "incomplete"]).await;
        commit(&source, "g", 2).await;
        target.until(|it| state_of(it, "g") == "conflict").await;
    });
}

#[test]
fn a_deletion_copies_the_last_commit_and_names_the_last_write() {
    Pair::new(11).run(async |source, target| {
        linked(&source, &target, 10).await;
        target.promote("").await;
        commit(&source, "g", 7).await;
        source.put(INPUT, "late").await;
        assert!(target.link_request("delete", "").await.contains("offsets 10 to 10"));
        assert_eq!(committed(&target, "g").await.0, 7);
    });
}

#[test]
fn the_loss_of_a_forced_promotion_outlives_its_controller() {
    let pair = Pair::new(12);
    pair.run(async |source, target| {
        linked(&source, &target, 1).await;
        target.link_request("create", "&bytes_per_second=1024").await;
        for _ in 0..3 {
            source.put(INPUT, &"x".repeat(100_000)).await;
        }
        target.until(|it| it.mirrors[0].lag > Some(0)).await;
        target.link_request("pause", "").await;
        target.promote("&force=true").await;
    });
    cut_power(&pair);
    pair.run(async |_, target| drop(target.until(|it| problem(it).contains("not copied")).await));
}

#[test]
fn a_trial_on_a_lagging_mirror_becomes_a_conflict() {
    Pair::new(9).run(async |source, target| {
        linked(&source, &target, 1).await;
        commit(&source, "g", 2).await;
        commit(&target, "g", 1).await;
        target.shard.sleep(PASS).await;
        source.put(INPUT, "read in the source").await;
        target.until(|it| state_of(it, "g") == "conflict").await;
    });
}

#[test]
fn a_group_can_move_only_with_all_its_topics_and_without_pending_offsets() {
    Pair::new(2).run(async |source, target| {
        linked(&source, &target, 10).await;
        assert_eq!(source.create(1, "__own", 1, 1).await, 0);
        commit(&source, "g", 3).await;
        source.call(1, &commit_request("g", "__own", 0), 7).await;
        let status = target.until(|it| state_of(it, "g") == "incomplete").await;
        assert!(status.warnings.concat().contains("__own"), "{status:?}");
        target.link_request("create", "&topics=input%7C__.*").await;
        assert_eq!(target.until(|it| state_of(it, "g") == "can_move").await.mirrors.len(), 2);

        source.transaction_coordinator("t").await;
        let mut producer = Producer::start(&source, "t", true).await;
        for _ in 0..8 {
            producer.send_offset("g", 4).await.unwrap();
            producer.end(true).await.unwrap();
            producer.send_offset("g", 5).await.unwrap();
            target.shard.sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(committed(&target, "g").await.0, 4);
        assert_eq!(state_of(&target.link_status().await.unwrap(), "g"), "behind");
    });
}

#[test]
fn a_loss_outlives_all_nodes_and_its_evidence_until_it_is_acknowledged() {
    for copied in [0, 2] {
        let pair = Pair::new(3);
        pair.run(async move |source, target| {
            linked(&source, &target, copied).await;
            target.shard.sleep(PASS).await;
            target.link_request("pause", "").await;
            target.shard.sleep(PASS).await;
            source.put(INPUT, "lost").await;
            assert_eq!(source.trim(INPUT, -1).await, 0);
            target.link_request("resume", "").await;
            target.caught_up().await;
        });
        cut_power(&pair);
        pair.run(async move |source, target| {
            target.until(|it| problem(it).contains(&format!("offsets {copied} to {copied}"))).await;
            assert!(target.try_promotion("").await.unwrap_err().contains("--accept-loss"));
            target.link_request("acknowledge", "").await;
            target.promote("").await;
            source.delete(1, INPUT).await;
            assert_eq!(source.create(1, INPUT, 1, 1).await, 0);
            source.put(INPUT, "late").await;
            target.shard.sleep(PASS).await;
            source.delete(1, INPUT).await;
        });
        cut_power(&pair);
        pair.run(async |_, target| {
            target.until(|it| problem(it).contains("not copied, such as the offsets 0 to 0")).await;
            target.link_request("acknowledge", "").await;
            target.until(|it| it.problem.is_none()).await;
        });
    }
}

#[test]
fn an_offline_partition_is_a_problem_and_blocks_no_other_topic() {
    let pair = Pair::new(4);
    pair.run(async |source, target| {
        assert_eq!(source.create(1, "debug", 1, 1).await, 0);
        linked(&source, &target, 1).await;
        target.assign(1, "debug", 0, &[3]).await;
        target.shard.sleep(PASS).await;
    });
    pair.cluster.crash(3, CrashKind::Kill);
    pair.run(async |_, target| {
        target.shard.sleep(Duration::from_secs(60)).await;
        target.until(|it| problem(it).contains("debug: partition 0 has had no leader")).await;
        assert!(target.try_promotion("&force=true").await.unwrap().waiting.is_some());
        target.promote("&force=true&topics=input").await;
        assert_eq!(target.put(INPUT, "new").await, 1);
    });
}

#[test]
fn a_long_batch_gets_its_turn_between_busy_partitions() {
    // The single node is the target, so its partitions share fetches.
    Pair::new(5).run(async |target, source| {
        assert_eq!(source.create(1, INPUT, 12, 1).await, 0);
        let leaders = source.leaders(1, INPUT).await;
        target.link_request("create", "&bytes_per_second=20000").await;
        target.caught_up().await;
        for round in 0..200 {
            for (number, leader) in leaders.iter().enumerate() {
                let length = if (round, number) == (20, 5) { 100_000 } else { 10 };
                assert_eq!(source.produce(*leader, INPUT, number, &"x".repeat(length)).await.0, 0);
            }
            source.shard.sleep(Duration::from_millis(100)).await;
        }
        assert!(target.end(1, INPUT, 5).await.1 > 20);
    });
}

#[test]
fn a_queue_keeps_its_configurations() {
    Pair::new(6).run(async |source, target| {
        linked(&source, &target, 1).await;
        let level = "share.isolation.level";
        let letters = "errors.deadletterqueue.group.enable";
        assert_eq!(source.alter(1, (32, "workers"), level, "read_committed").await, 0);
        source.set(1, INPUT, letters, "true").await;
        source.coordinator(1, "workers").await;
        let offsets = [(INPUT.to_owned(), [(0, 0)].into())].into();
        admin::share_groups::reset(&source.session().await, 1, "workers", &offsets).await.unwrap();
        target.promote("").await;
        for (kind, name, key, value) in
            [(32, "workers", level, "read_committed"), (2, INPUT, letters, "true")]
        {
            let mut request = kafka_protocol::messages::DescribeConfigsRequest::default();
            request.resources.push(Default::default());
            request.resources[0].resource_type = kind;
            request.resources[0].resource_name = client::text(name);
            request.resources[0].configuration_keys = Some(vec![client::text(key)]);
            let response = target.call(1, &request, 4).await;
            assert_eq!(response.results[0].configs[0].value.as_deref(), Some(value));
        }
    });
}

#[test]
fn a_sparse_history_takes_few_segments() {
    let pair = Pair::new(7);
    pair.run(async |source, target| {
        assert_eq!(source.create(1, INPUT, 1, 1).await, 0);
        source.set(1, INPUT, "retention.ms", "-1").await;
        for minute in 0..200 {
            // A segment gets its file with its first whole block.
            let value = vec![0; if minute == 199 { 5000 } else { 100 }];
            let batch = BatchBuilder::new().record(minute * 60_000, None, Some(&value));
            assert_eq!(source.produce_batch(1, INPUT, 0, batch).await.0, 0);
        }
        source.set(1, INPUT, "segment.ms", "1000").await;
        target.link_request("create", "").await;
        target.shard.sleep(3 * PASS).await;
    });
    pair.cluster.stop(1);
    let count = pair.cluster.corrupt_segments(1);
    assert!((2..10).contains(&count), "{count}");
}

#[test]
fn acls_are_compared_or_synced_until_the_promotion() {
    fn secure(options: &mut Options) {
        *options = with_sources(options.clone(), vec![OTHER.into()]);
        options.security.has_acls = true;
        options.security.admin_token =
            Some(security::Reloadable::new(security::Secret::new("token")));
        options.security.super_users = vec!["User:ANONYMOUS".into()];
    }
    let cluster = Cluster::tuned(8, &[Duration::ZERO; 3], secure);
    cluster.await_starts(1);
    let mut alone = Options { cluster: None, advertised_addr: Some(OTHER.into()), ..options(1, 1) };
    secure(&mut alone);
    let other = cluster.start_foreign_node(OTHER, alone);
    Pair { cluster, other }.run(async |source, target| {
        target.acquainted(3).await;
        linked(&source, &target, 1).await;
        let theirs = source.session().await;
        let ours = target.session().await;
        let write = |user: &str, permission| Acl {
            principal: format!("User:{user}"),
            resource: 2,
            name: INPUT.into(),
            pattern: LITERAL,
            permission,
            operation: 4,
            host: "*".into(),
        };
        acls::create(&theirs, &[write("analyst", DENY), write("*", DENY)]).await.unwrap();
        let deny_on = |topic: &str| Acl { name: topic.into(), ..write("analyst", DENY) };
        assert_eq!(target.create(1, "own", 1, 1).await, 0);
        acls::create(&ours, &[write("revoked", ALLOW), deny_on("own")]).await.unwrap();
        target.until(|it| it.warnings.concat().contains("lacks 1 ACL of the source")).await;
        assert!(target.link_request("create", "&sync_acls=true").await.contains("deletes 1 ACL"));
        target.promote("").await;
        acls::delete(&theirs, &[write("analyst", DENY)]).await.unwrap();
        target.shard.sleep(PASS).await;
        assert_eq!(acls::list(&ours).await.unwrap(), [write("analyst", DENY), deny_on("own")]);
        acls::create(&theirs, &[deny_on("secret")]).await.unwrap();
        for topic in ["public", "secret"] {
            assert_eq!(source.create(1, topic, 1, 1).await, 0);
        }
        target.until(|it| it.mirrors.len() == 2 && problem(it).starts_with("topic secret")).await;
        target.promote("").await;
    });
}
