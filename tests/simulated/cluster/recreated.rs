//! A topic is deleted and created again while a node is down. The node's replicas belong to the topic that is gone,
//! which has the same name.

use std::collections::BTreeSet;
use std::time::Duration;

use rt::sim::CrashKind;

use crate::cluster::ground::Cluster;
use crate::cluster::write;
use crate::seeds::for_seeds;

#[test]
fn replicas_of_a_topic_that_is_gone_are_not_taken_for_those_of_its_successor() {
    for_seeds(4, |seed| {
        let cluster = Cluster::new(seed, 3);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            assert_eq!(client.create(1, "spread", 3, 3).await, 0);
            let long = "long enough to fill blocks ".repeat(400);
            for (partition, leader) in client.leaders(1, "spread").await.into_iter().enumerate() {
                assert_eq!(client.produce(leader, "spread", partition, &long).await, (0, 0));
            }
            client.in_sync(1, "spread", &[1, 2, 3]).await;
        });
        // Its records are in segments by now.
        cluster.sim.run_for(Duration::from_secs(7));
        let away = 1 + seed as usize % 3;
        let asked = away % 3 + 1;
        let topics = move |cluster: &Cluster| -> BTreeSet<String> {
            let files = cluster.disk(away).files().into_iter();
            let topic = |file: std::path::PathBuf| {
                let mut parts = file.iter().map(|part| part.to_string_lossy().into_owned());
                parts.find(|part| part == "topics").and_then(|_| parts.next())
            };
            files.filter_map(topic).collect()
        };
        let old = topics(&cluster);
        assert_eq!(old.len(), 1, "{old:?}");
        cluster.crash(away, [CrashKind::Kill, CrashKind::PowerCut][seed as usize % 2]);
        cluster.client(move |client| async move {
            client.leaders_but(asked, "spread", away).await;
            client.delete(asked, "spread").await;
            assert_eq!(client.create(asked, "spread", 3, 3).await, 0);
            write(&client, asked, 0..2).await;
        });
        cluster.revive(away);
        cluster.client(move |client| async move {
            client.in_sync(asked, "spread", &[1, 2, 3]).await;
            client.settled(asked).await;
            write(&client, away, 2..4).await;
            for partition in 0..3 {
                let mut found = client.fetch(away, "spread", partition, 0, 11).await;
                while found.records < 4 {
                    client.shard.sleep(Duration::from_millis(20)).await;
                    found = client.fetch(away, "spread", partition, 0, 11).await;
                }
                assert_eq!((found.code, found.records), (0, 4));
            }
        });
        cluster.sim.run_for(Duration::from_secs(8));
        assert!(topics(&cluster).is_disjoint(&old), "{:?} and {old:?}", topics(&cluster));
    });
}
