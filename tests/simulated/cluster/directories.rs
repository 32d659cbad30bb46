//! A node gets additional data directories, and loses its power or its process at any moment of that start.

mod moves;
mod offline;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::sim::CrashKind;
use shards::config::Options;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{options, Cluster};
use crate::seeds::for_seeds;

const PARTITIONS: usize = 4;

/// Writes a record that fills a block to each partition, all of which must have `offset` records.
async fn write(client: &ClusterClient, topic: &str, offset: i64) {
    for partition in 0..PARTITIONS {
        assert_eq!(client.produce(1, topic, partition, &"x".repeat(4_500)).await, (0, offset));
        let fetched = client.fetch(1, topic, partition, 0, 11).await;
        assert_eq!((fetched.code, i64::from(fetched.records)), (0, offset + 1));
    }
}

#[test]
fn directories_are_added_whatever_interrupts_that() {
    for_seeds(6, |seed| {
        let more = Rc::new(Cell::new(seed % 2));
        let count = more.clone();
        let cluster = Cluster::with_options(seed, &[Duration::ZERO], move |node, nodes| Options {
            cluster: None,
            more_data_dirs: (0..count.get()).rev().map(|it| format!("/disk{it}").into()).collect(),
            ..options(node, nodes)
        });
        cluster.await_starts(1);
        for offset in 0..3 {
            cluster.client(move |client| async move {
                assert_eq!(client.create(1, &format!("t{offset}"), PARTITIONS, 1).await, 0);
                for topic in 0..=offset {
                    write(&client, &format!("t{topic}"), offset - topic).await;
                }
            });
            // Perhaps during a flush round.
            cluster.sim.run_for(Duration::from_millis(4_000 + cluster.sim.random() % 6_000));
            cluster.crash(1, CrashKind::PowerCut);
            more.set(more.get() + 1);
            for attempt in 0..12 {
                let kind =
                    [CrashKind::Kill, CrashKind::PowerCut][cluster.sim.random() as usize % 2];
                cluster.restart_until(1, 1 + attempt * 30 + cluster.sim.random() % 30, kind);
            }
            cluster.revive(1);
        }
        cluster.client(|client| async move { write(&client, "t0", 3).await });
        assert_eq!(cluster.take_refusals(), []);
    });
}
