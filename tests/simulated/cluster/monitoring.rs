//! The metrics that need several nodes: kafka_exporter's series, and the phases of a request.

use std::time::Duration;

use rt::sim::{CrashKind, DiskFaults, Link};

use crate::cluster::catch_up::TOPIC;
use crate::cluster::dead_nodes::cluster;
use crate::cluster::ground::Cluster;

/// The responses of these nodes to one round of scrapes.
fn scrape(cluster: &Cluster, nodes: Vec<usize>, path: &'static str) -> String {
    cluster.ask(async move |client| {
        rt::join_all(nodes.into_iter().map(|node| client.request(node, "GET", path))).await.concat()
    })
}

fn values(text: &str, start: &str) -> Vec<f64> {
    let lines = text.lines().filter(|line| line.starts_with(start));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
}

#[test]
fn each_series_of_the_exporter_is_reported_once_through_a_failover() {
    for (failed, is_killed) in [(1, true), (2, true), (3, true), (1, false), (2, false), (3, false)]
    {
        let cluster = cluster(1, 3);
        cluster.ask(async |client| {
            assert_eq!(client.create(1, "__consumer_offsets", 3, 3).await, 0);
            while client.commit(client.coordinator(1, "readers").await, "readers", 0).await != 0 {
                client.shard.sleep(Duration::from_millis(100)).await;
            }
        });
        let mut nodes = vec![1, 2, 3];
        for round in 0..2 {
            let text = scrape(&cluster, nodes.clone(), "/metrics/kafka-exporter");
            assert_eq!(
                values(&text, "kafka_consumergroup_lag{"),
                [1.0, -1.0, -1.0],
                "{failed} {is_killed} {round} {text}"
            );
            assert_eq!(values(&text, "chronik_exporter_complete"), [1.0], "{text}");
            match is_killed {
                _ if round > 0 => {}
                true => cluster.crash(failed, CrashKind::Kill),
                false => cluster.sim.pause(cluster.node(failed)),
            }
            nodes.retain(|node| *node != failed);
        }
        if is_killed {
            cluster.crash(nodes.remove(0), CrashKind::Kill);
            cluster.sim.run_for(Duration::from_secs(2));
            assert_eq!(
                values(&scrape(&cluster, nodes, "/metrics/kafka-exporter"), "kafka_brokers"),
                [1.0]
            );
        }
    }
}

#[test]
fn the_exporter_adds_timestamps_to_the_series_that_must_outlast_the_controller() {
    let text = scrape(&cluster(1, 3), vec![1, 2, 3], "/metrics/kafka-exporter?timestamps=true");
    assert!(matches!(values(&text, "kafka_brokers 3 ")[..], [ms] if ms > 1e12), "{text}");
    assert_eq!(values(&text, "kafka_broker_info"), [1.0; 3]);
}

#[test]
fn the_phase_with_the_most_time_is_the_one_that_was_slowed() {
    let slowest = |slow_down: fn(&Cluster)| {
        let cluster = cluster(1, 3);
        slow_down(&cluster);
        cluster.ask(async |client| {
            let leader = client.leaders(1, TOPIC).await[0];
            for _ in 0..40 {
                assert_eq!(client.produce_bytes(leader, 0, 10).await, 0);
                client.shard.sleep(Duration::from_millis(100)).await;
            }
        });
        let text = scrape(&cluster, vec![1, 2, 3], "/metrics/topics");
        let seconds = |phase: &&str| {
            values(
                &text,
                &format!(r#"chronik_request_phase_seconds_sum{{api="Produce",phase="{phase}""#),
            )
            .iter()
            .sum::<f64>()
        };
        ["shard", "disk", "replicas", "socket"]
            .into_iter()
            .max_by(|left, right| seconds(left).total_cmp(&seconds(right)))
    };
    let disks = |cluster: &Cluster| {
        (1..=3).for_each(|node| {
            cluster
                .disk(node)
                .set_faults(DiskFaults { slow_by_ns: 15_000_000, ..DiskFaults::default() })
        })
    };
    assert_eq!(slowest(disks), Some("disk"));
    assert_eq!(
        slowest(
            |cluster| cluster.link(|_, _| Some(Link::with_round_trip(Duration::from_millis(40))))
        ),
        Some("replicas")
    );
}
