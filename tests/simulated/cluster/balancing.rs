//! The balancer's throttle and dry run, and cordoned nodes. The simulated operator adds faults.

mod provisional;

use std::time::Duration;

use net::builder::BatchBuilder;
use net::ErrorCode;
use rt::sim::CrashKind;

use crate::cluster::catch_up::TOPIC;
use crate::cluster::client::ClusterClient;
use crate::cluster::dead_nodes::cluster;

const SECOND: Duration = Duration::from_secs(1);
const BROKERS: (i8, &str) = (4, "");

async fn replicas_on(client: &ClusterClient, topic: &str, node: i32) -> usize {
    let partitions = client.partitions(1, topic).await;
    partitions.iter().filter(|partition| partition.replica_nodes.contains(&node.into())).count()
}

/// Each partition of `table` has 600 KB once it is compacted. Node 1 must be the first of `nodes`.
async fn compacted_table(client: &ClusterClient, partitions: i32, nodes: &[i32]) {
    let create =
        requests::create_topics([requests::placed_topic("table", partitions, nodes)], 30_000);
    assert_eq!(client.call(1, &create, 7).await.topics[0].error_code, 0);
    for (key, value) in
        [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("auto.balance", "true")]
    {
        client.set(1, "table", key, value).await;
    }
    client.leaders(1, "table").await;
    for (key, partition) in
        (0..81u8).flat_map(|key| (0..partitions).map(move |it| (key / 2, it as usize)))
    {
        if key == 40 {
            client.shard.sleep(2 * SECOND).await;
        }
        let batch =
            BatchBuilder::new().record(client.shard.wall_ms(), Some(&[key]), Some(&[0; 15_000]));
        assert_eq!(client.produce_batch(1, "table", partition, batch).await.0, 0);
    }
}

#[test]
fn a_manual_topic_moves_only_when_it_is_released_and_then_at_the_set_rate() {
    let cluster = cluster(1, 4);
    cluster.ask(async |client| {
        for (partition, leader) in client.leaders(1, TOPIC).await.into_iter().enumerate() {
            for _ in 0..100 {
                assert_eq!(client.produce_bytes(leader, partition, 40_000).await, 0);
            }
            client.assign(1, TOPIC, partition as i32, &[1, 2, 3]).await;
        }
        client.shows(1, "/cluster/moves", r#""partitions":0"#).await;
        client.shard.sleep(15 * SECOND).await;
        let plan = client.post(2, "/cluster/balancer/dry-run").await;
        assert!(plan.contains(r#""state":"limited""#), "{plan}");
        assert!(plan.contains("for example spread, which was placed by hand"), "{plan}");
        client.set(2, TOPIC, "auto.balance", "true").await;
        let plan = client.post(2, "/cluster/balancer/dry-run").await;
        assert_eq!(plan.matches(r#""kind":"replica""#).count(), 3, "{plan}");
    });
    cluster.sim.run_for(40 * SECOND);
    cluster.ask(async |client| {
        assert_eq!(replicas_on(&client, TOPIC, 4).await, 0, "it is off by default");
        assert_eq!(client.alter(1, BROKERS, "auto.balance.bytes.per.second", "300000").await, 0);
        assert_eq!(client.alter(1, BROKERS, "auto.balance.enable", "true").await, 0);
        client.shows(3, "/cluster/status", "node 4 has 0% of its share").await;
    });
    // The first step copies 8 MB.
    cluster.sim.run_for(12 * SECOND);
    cluster.ask(async |client| {
        let reassignments = client.request(1, "GET", "/cluster/moves").await;
        assert!(!reassignments.contains(r#""partitions":0"#), "{reassignments}");
        assert_eq!(replicas_on(&client, TOPIC, 4).await, 2);
        client.shows(3, "/cluster/balancer", r#""state":"balanced""#).await;
        assert_eq!(replicas_on(&client, TOPIC, 4).await, 3);
    });
}

#[test]
fn a_cordoned_node_keeps_its_replicas_and_gets_no_others() {
    cluster(1, 4).ask(async |client| {
        assert_eq!(client.alter(4, (4, "4"), "cordoned.log.dirs", "*").await, 0);
        client.shows(1, "/cluster/status", r#""cordoned":true"#).await;
        assert_eq!(client.create(1, "three", 8, 3).await, 0);
        assert_eq!(
            client.create(1, "four", 1, 4).await,
            ErrorCode::InvalidReplicationFactor.code()
        );
        assert!(!client.try_assign(1, "three", 0, &[1, 2, 4]).await);
        client.post(1, "/admin/rebalance?replicas=true").await;
        assert_eq!(
            [replicas_on(&client, "three", 4).await, replicas_on(&client, TOPIC, 4).await],
            [0, 3]
        );
        assert_eq!(client.alter(4, (4, "4"), "cordoned.log.dirs", "").await, 0);
        assert_eq!(client.create(4, "four", 1, 4).await, 0);
    });
}

#[test]
fn a_slow_reassignment_holds_up_neither_a_restart_nor_a_repair() {
    let cluster = cluster(1, 4);
    cluster.ask(async |client| {
        for (partition, leader) in client.leaders(1, TOPIC).await.into_iter().enumerate() {
            for _ in 0..200 {
                assert_eq!(client.produce_bytes(leader, partition, 15_000).await, 0);
            }
            client.assign(1, TOPIC, partition as i32, &[1, 2, 3]).await;
        }
        client.set(2, TOPIC, "auto.balance", "true").await;
        assert_eq!(client.alter(1, BROKERS, "auto.balance.bytes.per.second", "2048").await, 0);
        assert_eq!(client.alter(1, BROKERS, "auto.balance.enable", "true").await, 0);
    });
    cluster.sim.run_for(70 * SECOND);
    cluster.crash(4, CrashKind::Kill);
    cluster.revive(4);
    cluster.sim.run_for(15 * SECOND);
    cluster.ask(async |client| {
        assert_eq!(replicas_on(&client, TOPIC, 4).await, 1);
        client.shows(4, "/health/synced", "200 OK").await;
    });
    cluster.crash(4, CrashKind::Kill);
    cluster.ask(async |client| client.await_replicas_off(1, 4).await);
}

#[test]
fn the_copy_of_a_single_compacted_replica_is_throttled_and_waits_for_no_dead_target() {
    let cluster = cluster(1, 4);
    cluster.ask(async |client| {
        compacted_table(&client, 8, &[1]).await;
        client.set(1, TOPIC, "auto.balance", "false").await;
        assert_eq!(client.alter(1, BROKERS, "auto.balance.bytes.per.second", "5000").await, 0);
    });
    cluster.sim.run_for(40 * SECOND);
    cluster.ask(async |client| {
        assert_eq!(client.alter(1, BROKERS, "auto.balance.enable", "true").await, 0);
        client.shows(1, "/cluster/balancer", r#""kind":"replica""#).await;
    });
    cluster.sim.run_for(30 * SECOND);
    let target = cluster.ask(async |client| {
        let partitions = client.partitions(1, "table").await.into_iter();
        let copied = Vec::from_iter(partitions.filter(|it| it.replica_nodes != [1]));
        assert!(matches!(&copied[..], [one] if one.replica_nodes.len() == 2), "{copied:?}");
        copied[0].replica_nodes.iter().find(|node| node.0 != 1).unwrap().0
    });
    let response =
        cluster.ask(async |client| client.request(1, "GET", "/cluster/allow-stop").await);
    assert!(response.contains(" 200 ") && response.contains("during any stop"), "{response}");
    cluster.crash(target as usize, CrashKind::Kill);
    cluster.sim.run_for(25 * SECOND);
    cluster.ask(async move |client| assert_eq!(replicas_on(&client, "table", target).await, 0));
}

#[test]
fn a_throttled_snapshot_goes_on_when_its_sender_no_longer_leads() {
    let cluster = cluster(1, 4);
    cluster.ask(async |client| {
        compacted_table(&client, 1, &[1, 2, 3]).await;
        client.shard.sleep(40 * SECOND).await;
        client.post(1, "/admin/rebalance?rate=20000").await;
        client.assign(1, "table", 0, &[1, 2, 4]).await;
    });
    cluster.sim.run_for(10 * SECOND);
    cluster.ask(async |client| {
        assert_eq!(client.partitions(1, "table").await[0].isr_nodes, [1, 2, 3], "it is throttled");
        client.post(1, "/cluster/allow-stop?node=1&maintenance=true").await;
        client.leaders_but(1, "table", 1).await;
        client.shows(1, "/cluster/moves", r#""partitions":0"#).await;
    });
}

#[test]
fn a_partition_on_a_cordoned_node_gets_its_spare_elsewhere() {
    cluster(1, 3).ask(async |client| {
        assert_eq!(client.alter(3, (4, "3"), "cordoned.log.dirs", "*").await, 0);
        client.shows(1, "/cluster/status", r#""cordoned":true"#).await;
        assert_eq!(client.create(1, "two", 1, 2).await, 0);
        assert_eq!(client.alter(1, (4, "1"), "cordoned.log.dirs", "*").await, 0);
        assert_eq!(client.alter(3, (4, "3"), "cordoned.log.dirs", "").await, 0);
        client.shows(3, "/metrics", r#"topic="two""#).await;
    });
}
