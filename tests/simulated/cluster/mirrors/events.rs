//! What can go wrong with a source: a mirror keeps its records, and says what to do.

use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::{CrashKind, DiskState};

use super::{problem, start_other, with_sources, Pair, OTHER};
use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;
use crate::cluster::transactional::{Producer, INPUT};

async fn values(client: &ClusterClient, topic: &str, from: i64) -> Vec<String> {
    client.committed_records(topic, from).await.into_iter().map(|(_, value)| value).collect()
}

/// Links the topics INPUT and `steady`, each with one record.
fn linked(seed: u64) -> Pair {
    let pair = Pair::new(seed);
    pair.run(async |source, target| {
        for topic in [INPUT, "steady"] {
            assert_eq!(source.create(1, topic, 1, 1).await, 0);
            source.put(topic, "first").await;
        }
        source.transaction_coordinator("open").await;
        target.link_request("create", "").await;
        target.caught_up().await;
    });
    pair
}

async fn open_transaction(source: &ClusterClient) {
    let mut producer = Producer::start(source, "open", true).await;
    producer.send(INPUT, &[("k".into(), Some("open".into()))]).await.unwrap();
    source.shard.sleep(Duration::from_secs(1)).await;
}

#[test]
fn a_source_that_has_lost_records_stops_the_mirror_for_good() {
    for rewritten in [0, 1, 3] {
        let pair = linked(1);
        let sim = &pair.cluster.sim;
        let earlier = sim.disk(pair.other).after(CrashKind::Kill, 0);
        pair.run(async |source, target| {
            source.put(INPUT, "lost in the source").await;
            target.caught_up().await;
            target.link_request("pause", "").await;
        });
        sim.crash(pair.other, CrashKind::Kill);
        sim.disk(pair.other).replace(&earlier);
        sim.restart(pair.other);
        pair.run(async move |source, target| {
            for _ in 0..rewritten {
                source.put(INPUT, "rewritten").await;
            }
            target.link_request("resume", "").await;
            // With one rewritten record, both logs end at the same offset.
            while let Ok(promotion) = target.try_promotion("&topics=input").await {
                assert!(promotion.waiting.is_some());
                target.shard.sleep(super::PAUSE).await;
            }
            let status = target.until(|it| it.mirrors[0].state == "diverged").await;
            assert!(problem(&status).contains("diverged"), "{status:?}");
            // Now nothing is left to compare.
            for _ in 0..3 {
                source.put(INPUT, "rewritten").await;
            }
            assert_eq!(source.trim(INPUT, -1).await, 0);
            target.link_request("resume", "").await;
            source.put("steady", "second").await;
            assert!(target.try_promotion("").await.unwrap_err().contains("only --force"));
            target.promote("&topics=steady").await;
            assert_eq!(values(&target, "steady", 0).await, ["first", "second"]);
            assert_eq!(values(&target, INPUT, 0).await, ["first", "lost in the source"]);
            let controller = target.metadata(1).await.controller_id.0 as usize;
            assert!(target
                .request(controller, "GET", "/cluster/status")
                .await
                .contains("diverged"));
        });
    }
}

#[test]
fn a_topic_that_was_created_again_is_copied_only_after_its_mirror_is_deleted() {
    linked(2).run(async |source, target| {
        source.delete(1, INPUT).await;
        assert_eq!(source.create(1, INPUT, 1, 1).await, 0);
        source.put(INPUT, "again").await;
        let status = target.until(|it| it.mirrors[0].state == "stopped").await;
        assert!(problem(&status).contains("created again"), "{status:?}");
        assert_eq!(values(&target, INPUT, 0).await, ["first"]);
        target.delete(1, INPUT).await;
        target.until(|it| it.mirrors.len() == 2 && it.mirrors[0].lag == Some(0)).await;
        assert_eq!(values(&target, INPUT, 0).await, ["again"]);
    });
}

#[test]
fn retention_that_overtakes_the_link_leaves_no_transaction_open() {
    linked(3).run(async |source, target| {
        open_transaction(&source).await;
        target.link_request("pause", "").await;
        target.shard.sleep(Duration::from_secs(15)).await;
        source.put(INPUT, "deleted").await;
        let kept = source.put(INPUT, "kept").await;
        assert_eq!(source.trim(INPUT, kept).await, 0);
        target.link_request("resume", "").await;
        target.caught_up().await;
        assert_eq!(
            (target.log_start(INPUT).await, target.committed_records(INPUT, kept).await),
            (4, vec![(4, "kept".into())])
        );
        let metrics = target.request(target.leader(INPUT).await, "GET", "/metrics").await;
        assert!(metrics
            .lines()
            .any(|it| it.starts_with("chronik_link_lost_offsets_total") && it.ends_with(" 2")));
    });
}

#[test]
fn a_forced_promotion_needs_no_source_and_the_diverged_topic_is_not_adopted() {
    let pair = linked(4);
    pair.run(async |source, _| open_transaction(&source).await);
    pair.cluster.sim.pause(pair.other);
    pair.run(async |_, target| {
        let status = target.until(|it| problem(it).contains("does not respond")).await;
        assert_eq!(status.mirrors[0].details[0].open_transactions, [1]);
        assert!(target
            .try_promotion("")
            .await
            .unwrap()
            .waiting
            .unwrap()
            .contains("does not respond"));
        let began = target.shard.now();
        target.promote("&force=true").await;
        assert!(target.shard.now() - began < Duration::from_secs(2));
        for topic in [INPUT, "steady"] {
            target.put(topic, "new").await;
            assert_eq!(values(&target, topic, 0).await, ["first", "new"]);
        }
    });
    pair.cluster.sim.resume(pair.other);
    pair.run(async |old, new| {
        old.shard.sleep(Duration::from_secs(15)).await;
        old.put(INPUT, "only here").await;
        new.until(|it| problem(it).contains("offsets 2 to 3 of partition 0")).await;
        new.link_request("delete", "").await;
        old.link_request("create", "&adopt=true&topics=.*").await;
        let status =
            old.until(|it| it.mirrors[0].state == "refused" && it.mirrors[1].lag == Some(0)).await;
        assert!(problem(&status).contains("diverged"), "{status:?}");
        assert_eq!(values(&old, INPUT, 0).await, ["first", "only here"]);
        assert_eq!(values(&old, "steady", 0).await, ["first", "new"]);
        assert_eq!(old.put(INPUT, "it is writable again").await, 4);
    });
}

#[test]
fn a_compacted_mirror_that_was_behind_for_too_long_needs_consent() {
    Pair::new(5).run(async |source, target| {
        let configs = [("cleanup.policy", "compact"), ("delete.retention.ms", "60000")];
        let request = requests::create_topics([requests::new_topic(INPUT, 1, 1, &configs)], 10_000);
        assert_eq!(source.call(1, &request, 5).await.topics[0].error_code, 0);
        assert_eq!(
            source
                .produce_batch(1, INPUT, 0, BatchBuilder::new().record(0, Some(b"k"), Some(b"v")))
                .await
                .0,
            0
        );
        target.link_request("create", "").await;
        target.shard.sleep(Duration::from_secs(70)).await;
        assert!(!target.link_status().await.unwrap().mirrors[0].may_lack_tombstones);
        for _ in 0..2 {
            target.link_request("acknowledge", "").await;
            target.until(|it| it.problem.is_none()).await;
            target.link_request("pause", "").await;
            target.shard.sleep(Duration::from_secs(61)).await;
            target.link_request("resume", "").await;
            target.caught_up().await;
            target.until(|it| problem(it).contains("delete.retention.ms")).await;
        }
        assert!(target.try_promotion("").await.unwrap_err().contains("--accept-loss"));
        target.promote("&accept_loss=true").await;
    });
}

#[test]
fn a_full_disk_delays_the_mirror_and_does_not_stop_it() {
    let pair = linked(6);
    let fill = |free: u64| {
        for disk in (1..=3).map(|node| pair.cluster.disk(node)) {
            disk.set_capacity(disk.space().total_bytes - disk.space().available_bytes + free);
        }
    };
    fill(400 << 10);
    pair.run(async |source, target| {
        target.shard.sleep(Duration::from_secs(5)).await;
        source.put(INPUT, "second").await;
        assert_eq!(source.trim(INPUT, 1).await, 0);
        target.until(|it| problem(it).contains("disk_reserve_bytes")).await;
        assert_eq!(target.log_start(INPUT).await, 1, "the source's retention can free the disk");
    });
    fill(1 << 28);
    pair.run(async |_, target| {
        target.promote("").await;
        assert_eq!(values(&target, INPUT, 1).await, ["second"]);
    });
}

#[test]
fn an_adoption_trusts_neither_an_emptied_topic_nor_one_that_may_have_missed_tombstones() {
    Pair::new(7).run(async |old, new| {
        let configs = [("cleanup.policy", "compact"), ("delete.retention.ms", "60000")];
        let topics = [
            requests::new_topic("emptied", 1, 1, &[]),
            requests::new_topic("table", 1, 1, &configs),
        ];
        old.call(1, &requests::create_topics(topics, 10_000), 5).await;
        let put = async |client: &ClusterClient, topic| {
            let batch = BatchBuilder::new().record(client.shard.wall_ms(), Some(b"k"), Some(b"v"));
            assert_eq!(
                client.produce_batch(client.leader(topic).await, topic, 0, batch).await.0,
                0
            );
        };
        put(&old, "table").await;
        new.link_request("create", "").await;
        new.caught_up().await;
        new.promote("").await;
        new.link_request("delete", "").await;
        for (client, topic) in [(&old, "emptied"), (&new, "emptied"), (&new, "table")] {
            put(client, topic).await;
        }
        assert_eq!(old.trim("emptied", -1).await, 0);
        old.shard.sleep(Duration::from_secs(60)).await;
        assert_eq!(old.link("create", "&adopt=true").await.0, 400, "the topics must be named");
        old.link_request("create", "&adopt=true&topics=.*").await;
        let status = old.until(|it| it.mirrors[0].state == "refused").await;
        assert!(problem(&status).contains("offset 0 cannot be compared"), "{status:?}");
        assert!(old.try_promotion("").await.unwrap_err().contains("--accept-loss"));
    });
}

#[test]
fn a_promotion_waits_for_a_group_whose_coordinator_is_down() {
    let pair = Pair::new(1);
    let survivor = pair.run(async |target, source| {
        assert_eq!(source.create(1, "spread", 1, 1).await, 0);
        source.put("spread", "read").await;
        let survivor = source.leader("spread").await;
        target.link_request("create", "&topics=spread").await;
        target.caught_up().await;
        survivor
    });
    let group = pair.run(async move |_, source| {
        let mut group = "g".to_owned();
        while source.coordinator(1, &group).await == survivor {
            group.push('1');
        }
        while source.commit(source.coordinator(1, &group).await, &group, 1).await != 0 {}
        group
    });
    let others = || (1..=3).filter(|node| *node != survivor);
    others().for_each(|node| pair.cluster.crash(node, CrashKind::Kill));
    pair.run(async |target, _| {
        let mut waiting = String::new();
        while !waiting.contains("__consumer_offsets") {
            target.shard.sleep(Duration::from_millis(200)).await;
            waiting = target.try_promotion("").await.unwrap().waiting.expect("it waits");
        }
    });
    others().for_each(|node| pair.cluster.restart(node));
    pair.run(async move |target, _| {
        target.promote("").await;
        assert_eq!(target.committed(1, &group).await, Some(1));
    });
}

/// The next controller cannot open a new topic, so its shards have the metadata from before the link.
#[test]
fn a_controller_with_old_metadata_does_not_deny_a_link() {
    let cluster = Cluster::tuned(1, &[Duration::ZERO; 3], |options| {
        *options = with_sources(options.clone(), vec![OTHER.into()]);
        options.more_data_dirs.push("/second/data".into());
    });
    let disks = [1, 2, 3].map(|node| cluster.sim.disk_at(cluster.node(node), "/second"));
    cluster.await_starts(1);
    start_other(&cluster, 3);
    let first = cluster.ask(async |client| {
        client.acquainted(3).await;
        client.voters(1, 3).await;
        client.quorum(1).await[0].leader_id.0 as usize
    });
    let others = (1..=3).filter(|node| *node != first);
    others.for_each(|node| disks[node - 1].set_state(DiskState::Hangs));
    cluster.ask(async move |client| {
        client.create(first, "new", 4, 3).await;
        client.link_request("create", "").await;
    });
    cluster.crash(first, CrashKind::Kill);
    let status = cluster.job(async |client| client.link("status", "").await);
    cluster.sim.run_for(Duration::from_secs(10));
    disks.iter().for_each(|disk| disk.set_state(DiskState::Working));
    let (code, body) = status.finish(&cluster.sim, Duration::from_secs(60));
    assert_eq!(code, 200, "{body}");
}
