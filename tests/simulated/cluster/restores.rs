//! Two of three nodes are restored from a copy, and go on without the third. It must never be shown in sync with
//! other records than theirs.

use std::time::Duration;

use rt::sim::CrashKind;

use crate::cluster::elections::with_records;
use crate::cluster::ground::Cluster;
use crate::cluster::write;
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);

fn restart(cluster: &Cluster, nodes: &[usize]) {
    let starts: Vec<u32> = nodes.iter().map(|node| cluster.starts_of(*node)).collect();
    nodes.iter().for_each(|node| cluster.restart(*node));
    nodes
        .iter()
        .zip(starts)
        .for_each(|(node, starts)| cluster.await_start_of(*node as i32, starts + 1));
}

/// After a restart of all nodes, both histories elect the same terms, also for the metadata. Without one, the copies
/// are snapshots of running machines, and only the partitions have two histories.
#[test]
fn a_node_with_another_history_is_fenced_or_ends() {
    for_seeds(6, |seed| {
        let cluster = with_records(seed, 3);
        let (is_cold, lost, new) = (seed % 2 == 0, 3, [1, 3, 6][seed as usize % 3]);
        let copies = [1, 2].map(|node| cluster.disk(node).after(CrashKind::Kill, 0));
        if is_cold {
            (1..=3).for_each(|node| cluster.crash(node, CrashKind::Kill));
            restart(&cluster, &[1, 2, 3]);
        } else {
            cluster.client(|client| async move {
                let response =
                    client.post(1, "/admin/transfer-leader?topic=spread&from=1&to=2").await;
                assert!(response.starts_with("HTTP/1.1 200"), "{response}");
            });
        }
        cluster.client(move |client| async move { write(&client, 1, 3..3 + lost).await });
        cluster.sim.run_for(SECOND);
        (1..=3).for_each(|node| cluster.crash(node, CrashKind::Kill));
        (1..=2).zip(&copies).for_each(|(node, copy)| cluster.replace_disk(node, copy));
        restart(&cluster, &[1, 2]);
        cluster.client(move |client| async move { write(&client, 1, 3..3 + new).await });
        cluster.restart(3);
        cluster.sim.run_for(20 * SECOND);
        if let Some((node, reason)) = cluster.take_refusals().pop() {
            assert!(node == 3 && reason.contains("restored from a copy"), "{node}: {reason}");
            return;
        }
        cluster.client(|client| async move {
            client.in_sync(1, "spread", &[1, 2]).await;
            let health = client.request(3, "GET", "/health").await;
            assert_eq!(health.matches(r#""offline":true"#).count(), 3, "{health}");
        });
    });
}
