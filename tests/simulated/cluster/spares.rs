//! Topics with replication factor 2: they survive the loss of a node, and tools see two replicas.

use std::time::Duration;

use client::spares::Spare;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    AlterConfigsRequest, DescribeConfigsRequest, ListPartitionReassignmentsRequest,
};
use requests::text;
use rt::sim::CrashKind;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;
use crate::cluster::write;
use crate::seeds::for_seeds;

const ALL_BROKERS: (i8, &str) = (4, "");

fn cluster(seed: u64, nodes: usize) -> Cluster {
    let cluster = Cluster::new(seed, nodes);
    cluster.await_starts(1);
    cluster.client(move |client| async move { client.acquainted(nodes).await });
    cluster
}

/// The replicas that Metadata shows, once no reassignment is under way.
async fn assignments(client: &ClusterClient) -> Vec<Vec<i32>> {
    let reassignments = ListPartitionReassignmentsRequest::default().with_topics(None);
    loop {
        client.shard.sleep(Duration::from_secs(3)).await;
        if client.call(1, &reassignments, 0).await.topics.is_empty() {
            // A spare may still lead.
            client.shard.sleep(Duration::from_secs(12)).await;
            let partitions = client.partitions(1, "spread").await.into_iter();
            return partitions.map(|it| it.replica_nodes.iter().map(|id| id.0).collect()).collect();
        }
    }
}

/// How many nodes serve the first record of partition 0.
async fn copies(client: &ClusterClient) -> usize {
    let mut copies = 0;
    for node in 1..=client.addresses.len() {
        copies += usize::from(client.fetch(node, "spread", 0, 0, 11).await.records > 0);
    }
    copies
}

/// Each node is away in turn, and every partition takes one more record meanwhile.
fn survives_each_node(cluster: &Cluster, records: i64, end: impl Fn(usize)) {
    for node in 1..=3 {
        end(node);
        let (asked, offset) = (node % 3 + 1, records + node as i64 - 1);
        cluster.client(move |client| async move {
            client.leaders_but(asked, "spread", node).await;
            write(&client, asked, offset..offset + 1).await;
            for it in client.partitions(asked, "spread").await {
                assert_eq!(it.replica_nodes.len(), 2);
                assert!(it.replica_nodes.contains(&it.leader_id), "{it:?}");
            }
        });
        cluster.revive(node);
        cluster.sim.run_for(Duration::from_secs(8));
    }
}

#[test]
fn two_replicas_survive_a_restart_and_the_loss_of_each_node() {
    for_seeds(1, |seed| {
        let cluster = cluster(seed, 3);
        cluster.client(|client| async move {
            let topic = requests::new_topic("spread", 2, 2, &[("min.insync.replicas", "2")]);
            let created = client.call(1, &requests::create_topics([topic], 30_000), 5).await;
            assert_eq!(
                (created.topics[0].error_code, created.topics[0].replication_factor),
                (0, 2)
            );
            let more = requests::create_partitions("spread", 3, 30_000);
            assert_eq!(client.call(1, &more, 3).await.results[0].error_code, 0);
        });
        survives_each_node(&cluster, 0, |node| cluster.stop(node));
        survives_each_node(&cluster, 3, |node| cluster.crash(node, CrashKind::PowerCut));
    });
}

#[test]
fn tools_see_what_they_have_asked_for() {
    let cluster = cluster(1, 4);
    cluster.client(|client| async move {
        let request =
            requests::create_topics([requests::placed_topic("spread", 1, &[1, 2])], 30_000);
        assert_eq!(client.call(1, &request, 5).await.topics[0].error_code, 0);
        write(&client, 1, 0..1).await;
        let resource = DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("spread"))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let configs = client.call(1, &request, 4).await.results.remove(0).configs;
        assert!(!configs.is_empty() && configs.iter().all(|it| it.config_source != 1));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("spread"));
        let replace_all = AlterConfigsRequest::default().with_resources(vec![resource]);
        assert_eq!(client.call(1, &replace_all, 2).await.responses[0].error_code, 0);
        assert_eq!(assignments(&client).await, [[1, 2]]);
        for rack in ["rack3", "rack4"] {
            assert_eq!(client.nearer(1, "spread", 0, rack).await, -1, "a spare is not offered");
        }
        for rack in ["rack3", "rack4"] {
            client.set(1, "spread", "leader.racks", rack).await;
            assert_eq!(assignments(&client).await, [[1, 2]], "a spare is no preferred leader");
        }
        client.set(1, "spread", "leader.racks", "").await;
        assert_eq!(client.alter(1, ALL_BROKERS, "spare.replicas", "none").await, 0);
    });
    for nodes in [&[4, 3][..], &[3, 1], &[3, 1, 2]] {
        cluster.client(move |client| async move {
            client.assign(1, "spread", 0, nodes).await;
            assert_eq!(
                (assignments(&client).await, copies(&client).await),
                (vec![nodes.to_vec()], 3)
            );
        });
    }
}

#[test]
fn a_third_replica_does_not_become_a_spare_by_itself() {
    cluster(1, 3).client(|client| async move {
        assert_eq!(client.alter(1, ALL_BROKERS, "spare.replicas", "all").await, 0);
        assert_eq!(client.create(1, "spread", 2, 3).await, 0);
        client.assign(1, "spread", 1, &[1, 2]).await;
        assert_eq!(Vec::from_iter(assignments(&client).await.iter().map(Vec::len)), [3, 2]);
    });
}

#[test]
fn an_operator_refuses_spares_and_adds_them_later() {
    let cluster = cluster(1, 3);
    cluster.client(|client| async move {
        assert_eq!(client.alter(1, ALL_BROKERS, "spare.replicas", "none").await, 0);
        assert_eq!(client.create(1, "spread", 2, 2).await, 0);
        write(&client, 1, 0..1).await;
        assert!(!client.request(1, "GET", "/health").await.contains("two_replicas"));
        assert_eq!(client.alter(1, ALL_BROKERS, "spare.replicas", "new").await, 0);
        client.shows(1, "/health", "`chronik-server broker config set spare.replicas=all`").await;
        let before = assignments(&client).await;
        assert_eq!(copies(&client).await, 2);
        assert_eq!(client.alter(1, ALL_BROKERS, "spare.replicas", "all").await, 0);
        assert_eq!((assignments(&client).await, copies(&client).await), (before, 3));
        assert!(!client.request(1, "GET", "/health").await.contains("two_replicas"));
    });
    survives_each_node(&cluster, 1, |node| cluster.stop(node));
    cluster.client(|client| async move {
        client.set(1, "spread", "spare.replica", "false").await;
        client.assign(1, "spread", 0, &[1, 2]).await;
        assert_eq!((assignments(&client).await.remove(0), copies(&client).await), (vec![1, 2], 2));
    });
}

#[test]
fn an_operators_transfer_avoids_the_spare() {
    cluster(1, 3).client(|client| async move {
        let request =
            requests::create_topics([requests::placed_topic("spread", 4, &[1, 2])], 30_000);
        assert_eq!(client.call(1, &request, 5).await.topics[0].error_code, 0);
        assert_eq!(assignments(&client).await, [[1, 2]; 4]);
        client.post(1, "/admin/transfer-leader?from=1").await;
        assert_eq!(client.leaders(1, "spread").await, [2; 4]);
    });
}

#[test]
fn a_higher_replication_factor_shows_the_spares() {
    cluster(1, 3).client(|client| async move {
        assert_eq!(client.create(1, "spread", 1, 2).await, 0);
        client.post(1, "/admin/rebalance?replication_factor=3").await;
        assert_eq!(assignments(&client).await[0].len(), 3);
    });
}

/// A reassignment that waits for the lost node would hide that the other replica has every record.
#[test]
fn a_partition_gets_no_spare_while_one_of_its_replicas_is_down() {
    let cluster = cluster(1, 3);
    cluster.client(|client| async move {
        assert_eq!(client.alter(1, ALL_BROKERS, "spare.replicas", "none").await, 0);
        let request =
            requests::create_topics([requests::placed_topic("spread", 1, &[1, 2])], 30_000);
        assert_eq!(client.call(1, &request, 5).await.topics[0].error_code, 0);
    });
    cluster.stop(2);
    cluster.client(|client| async move {
        assert_eq!(client.alter(1, ALL_BROKERS, "spare.replicas", "all").await, 0);
        assert_eq!(assignments(&client).await, [[1, 2]]);
    });
}

#[test]
fn a_corrupt_leader_is_rereplicated_from_the_spare() {
    let cluster = cluster(1, 3);
    cluster.client(|client| async move {
        let request =
            requests::create_topics([requests::placed_topic("spread", 1, &[1, 2])], 30_000);
        assert_eq!(client.call(1, &request, 5).await.topics[0].error_code, 0);
        for offset in 0..5 {
            assert_eq!(client.produce(1, "spread", 0, &".".repeat(3_000)).await, (0, offset));
        }
    });
    cluster.stop(1);
    assert_eq!(cluster.corrupt_segments(1), 1);
    cluster.revive(1);
    cluster.sim.run_for(Duration::from_secs(60));
    assert_eq!(cluster.ask(async |client| client.fetch(1, "spread", 0, 0, 11).await.records), 5);
}

#[test]
fn two_nodes_do_not_share_the_offsets_if_topics_have_one_replica() {
    cluster(1, 2).client(|client| async move {
        client.coordinator(1, "readers").await;
        assert_eq!(client.partitions(1, "__consumer_offsets").await[0].replica_nodes.len(), 1);
    });
}

#[test]
fn offsets_with_one_replica_are_reported() {
    let cluster = Cluster::tuned(1, &[Duration::ZERO; 3], |options| {
        let settings = options.settings.clone();
        options.settings = settings.with("offsets.topic.replication.factor", "1").expect("known");
    });
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        client.coordinator(1, "readers").await;
        client.shows(1, "/health", "internal_topic_unreplicated").await;
        let response = client.post(1, "/admin/rebalance?replication_factor=3").await;
        assert!(response.starts_with("HTTP/1.1 20"), "{response}");
        client.in_sync(1, "__consumer_offsets", &[1, 2, 3]).await;
        assert!(!client.request(1, "GET", "/health").await.contains("internal_topic"));
    });
}

#[test]
fn a_missing_spare_is_shown_stops_no_write_and_is_replaced_when_its_node_is_unregistered() {
    let cluster = cluster(1, 4);
    cluster.client(|client| async move {
        let request =
            requests::create_topics([requests::placed_topic("spread", 1, &[1, 2])], 30_000);
        assert_eq!(client.call(1, &request, 5).await.topics[0].error_code, 0);
        client.set(1, "spread", "min.insync.replicas", "3").await;
        assert_eq!(spare(&client).await, Some(Spare { node: 3, is_in_sync: true }));
    });
    cluster.stop(3);
    cluster.client(|client| async move {
        client.in_sync(1, "spread", &[1]).await;
        client.shard.sleep(Duration::from_secs(2)).await;
        write(&client, 1, 0..1).await;
        assert!(!client.request(1, "GET", "/health").await.contains("too_few_in_sync"));
        client.unregister(1, 3).await;
        client.in_sync(1, "spread", &[1, 2]).await;
        assert_eq!(spare(&client).await, Some(Spare { node: 4, is_in_sync: true }));
    });
}

async fn spare(client: &ClusterClient) -> Option<Spare> {
    let response = client.session().await.metadata_with_spares(None).await.unwrap();
    Spare::of(&response.topics[0].partitions[0])
}
