//! The record of validated batches outlasts its leader and its cluster. Each restore point shows what the leader knows.

use std::sync::Arc;

use backup::{history, Store};
use rt::sim::{CrashKind, SimOptions, Simulation};

use super::{Plan, Site};
use crate::cluster::ground::LIMIT;
use crate::job::Job;

impl Site {
    /// Writes a record through the present leader. Returns that node, and the record of the next restore point.
    fn write_and_back_up(&self) -> (usize, Option<i64>) {
        let leader = self.ask(|client| async move {
            client.in_sync(1, "spread", &[1, 2, 3]).await;
            let leader = client.leaders(1, "spread").await[0];
            assert_eq!(client.produce(leader, "spread", 0, "record").await.0, 0);
            leader
        });
        self.await_backup().unwrap();
        let (sim, bucket) = (Simulation::new(0, SimOptions::default()), self.bucket.client());
        let read = Job::start(&sim, "operator", async move |shard| {
            let catalog =
                history::newest(&Store::new(&shard, Arc::new(bucket)), None).await.unwrap();
            let topic = catalog.topics.values().find(|it| it.name == "spread").unwrap();
            topic.partitions[0].validated_from
        });
        (leader, read.finish(&sim, LIMIT))
    }
}

#[test]
fn the_record_survives_a_failover_and_a_restore() {
    let site = Plan::new(1, 3, None).form();
    site.ask(|client| async move { assert_eq!(client.create(1, "spread", 1, 3).await, 0) });
    let (leader, validated_from) = site.write_and_back_up();
    assert_eq!(validated_from, Some(0));
    let cluster = &site.stage.cluster;
    cluster.crash(leader, CrashKind::PowerCut);
    site.ask(
        move |client| async move { client.leaders_but(leader % 3 + 1, "spread", leader).await },
    );
    cluster.sim.restart(cluster.node(leader));
    cluster.await_start_of(leader as i32, 2);
    assert_eq!(site.write_and_back_up().1, Some(0));
    assert_eq!(site.restored_whole().unwrap().write_and_back_up().1, Some(0));
}
