//! A partition that cannot be opened stays as it is, whatever is done to its topic: nothing of it is
//! created anew, cut or removed, in its directory or in the log. Only the deletion of its topic ends it.

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use net::builder::BatchBuilder;
use requests::{ALL_BROKERS, TOPIC_RESOURCE};
use rt::sim::{CrashKind, NodeId, Simulation};
use shards::Broker;

use crate::connection::{Broken, Connection};
use crate::disk::author::{self, Errand, Refusal, FIRST_MS, PORT, SHARDS};
use crate::disk::wire;
use crate::job::Job;

pub const LIMIT: Duration = Duration::from_secs(120);
const STORAGE_ERROR: i16 = 56;
const UNKNOWN_TOPIC: i16 = 3;
pub const RECORDS: u32 = 40;
pub const TOPICS: [&str; 2] = ["whole", "damaged"];

pub struct Ground {
    pub sim: Simulation,
    pub node: NodeId,
    pub refusal: Refusal,
    errand: Errand,
}

impl Ground {
    /// Two topics with flushed segments, and records that stand in the log only.
    pub fn new() -> Ground {
        let sim = Simulation::new(7, author::options());
        let (refusal, errand) = (Refusal::default(), Errand::default());
        let (said, asked) = (refusal.clone(), errand.clone());
        let node = sim.add_node("broker", SHARDS, move |shard| {
            author::broker_for(shard, said.clone(), asked.clone())
        });
        let ground = Ground { sim, node, refusal, errand };
        ground.client(async |client| {
            for (number, topic) in TOPICS.into_iter().enumerate() {
                assert_eq!(client.create_topic(topic, 1, &[]).await?, 0);
                produce(client, (number, 0), 0..RECORDS - 1).await?;
            }
            Ok(())
        });
        // A round of flushes, and one more record that it does not see.
        ground.sim.run_for(Duration::from_secs(7));
        ground.client(async |client| {
            for number in 0..TOPICS.len() {
                produce(client, (number, 0), RECORDS - 1..RECORDS).await?;
            }
            Ok(())
        });
        ground
    }

    /// Has the broker do something.
    pub fn ask<F: Future<Output = ()> + 'static>(&self, errand: impl Fn(Broker) -> F + 'static) {
        *self.errand.borrow_mut() = Some(Box::new(move |broker| Box::pin(errand(broker))));
        let done = self.sim.run_until(|_| self.errand.borrow().is_none(), LIMIT);
        assert!(done, "the broker does not come to an end");
    }

    /// Runs a client to its end.
    pub fn client<T: 'static>(
        &self,
        body: impl AsyncFnOnce(&mut Connection) -> Result<T, Broken> + 'static,
    ) -> T {
        let address = SocketAddr::new(self.sim.address(self.node), PORT);
        let task = async move |shard| {
            body(&mut wire::connect(&shard, address).await).await.expect("the broker answers")
        };
        Job::start(&self.sim, "client", task).finish(&self.sim, LIMIT)
    }

    pub fn restart(&self) {
        self.sim.crash(self.node, CrashKind::Kill);
        self.sim.restart(self.node);
    }

    /// The directories' files of one topic, told by what its records say.
    pub fn segment(&self, number: usize) -> Option<String> {
        let disk = self.sim.disk(self.node);
        let first = format!("0 {number} ");
        let of_topic = |path: &String| {
            let bytes = disk.read_file(path).unwrap_or_default();
            bytes.windows(first.len()).any(|bytes| bytes == first.as_bytes())
        };
        let files = disk.files().into_iter().map(|path| path.to_string_lossy().into_owned());
        files.filter(|path| path.ends_with(".log")).find(of_topic)
    }

    /// The corrupt topic's first partition is offline; the other topic is not.
    pub fn is_offline(&self) {
        self.client(async |client| {
            let end = client.list_offset(TOPICS[0], 0, -1).await?;
            assert_eq!(end, (0, i64::from(RECORDS)));
            let end = client.list_offset(TOPICS[1], 0, -1).await?;
            assert_eq!(end.0, STORAGE_ERROR, "{end:?}");
            let (code, _, _) = client.fetch(TOPICS[1], 0, 0).await?;
            assert_eq!(code, STORAGE_ERROR);
            Ok(())
        });
    }
}

pub async fn produce(
    client: &mut Connection,
    (number, partition): (usize, i32),
    records: std::ops::Range<u32>,
) -> Result<(), Broken> {
    for record in records {
        let value = format!("{record} {number} {:4000}", "");
        let batch = BatchBuilder::new().record(FIRST_MS, None, Some(value.as_bytes())).build();
        assert_eq!(
            client.produce(TOPICS[number], partition, batch.expect("a batch").bytes).await?,
            (0, i64::from(record))
        );
    }
    Ok(())
}

#[test]
fn an_offline_partition_is_left_as_it_is() {
    let ground = Ground::new();
    let disk = ground.sim.disk(ground.node);
    ground.sim.crash(ground.node, CrashKind::Kill);
    let path = ground.segment(1).expect("it was flushed");
    let whole = disk.read_file(&path).expect("it is there");
    assert!(disk.truncate_file(&path, whole.len() as u64 / 2));
    let corrupted = disk.read_file(&path);
    ground.sim.restart(ground.node);
    // At first the metadata's checkpoint does not know the topic.
    for _ in 0..2 {
        ground.is_offline();
        ground.client(async |client| {
            let value = ["7200000", "3600000"][client.shard.random() as usize % 2];
            assert_eq!(client.alter((TOPIC_RESOURCE, TOPICS[1]), "retention.ms", value).await?, 0);
            Ok(())
        });
        ground.is_offline();
        ground.client(async |client| {
            let name = "log.retention.ms";
            assert_eq!(client.alter(ALL_BROKERS, name, "9000000").await?, 0);
            Ok(())
        });
        ground.is_offline();
        // Some rounds of flushes.
        ground.sim.run_for(Duration::from_secs(12));
        assert!(disk.read_file(&path) == corrupted, "its file has changed");
        ground.restart();
    }
    ground.client(async |client| {
        assert_eq!(client.create_partitions(TOPICS[1], 3).await?, 0);
        for partition in 1..3 {
            let end = client.list_offset(TOPICS[1], partition, -1).await?;
            assert_eq!(end, (0, 0), "new partitions serve");
        }
        Ok(())
    });
    ground.is_offline();
    ground.restart();
    ground.is_offline();
    ground.sim.run_for(Duration::from_secs(12));
    assert!(disk.read_file(&path) == corrupted, "its file has changed");
    // With its file it is intact again, so the log has not lost its part either.
    ground.sim.crash(ground.node, CrashKind::Kill);
    assert!(disk.write_file(&path, &whole));
    ground.sim.restart(ground.node);
    ground.client(async |client| {
        let mut at = 0;
        while at < i64::from(RECORDS) {
            let (code, end, mut records) = client.fetch(TOPICS[1], 0, at).await?;
            assert_eq!((code, end), (0, i64::from(RECORDS)));
            while let Ok(batch) = net::batch::Batch::split_from(&mut records) {
                batch.check_crc().expect("intact");
                assert_eq!(batch.header.base_offset, at);
                at = batch.header.next_offset();
            }
        }
        Ok(())
    });
}

#[test]
fn the_deletion_of_its_topic_ends_an_offline_partition() {
    let ground = Ground::new();
    let disk = ground.sim.disk(ground.node);
    ground.sim.crash(ground.node, CrashKind::Kill);
    let path = ground.segment(1).expect("it was flushed");
    assert!(disk.truncate_file(&path, 4096));
    ground.sim.restart(ground.node);
    ground.is_offline();
    ground.client(async |client| {
        assert_eq!(client.delete_topic(TOPICS[1]).await?, 0);
        Ok(())
    });
    ground.sim.run_for(Duration::from_secs(1));
    assert!(disk.read_file(&path).is_none(), "its space is free at once");
    for _ in 0..2 {
        ground.restart();
        ground.client(async |client| {
            let end = client.list_offset(TOPICS[0], 0, -1).await?;
            assert_eq!(end, (0, i64::from(RECORDS)));
            let end = client.list_offset(TOPICS[1], 0, -1).await?;
            assert_eq!(end.0, UNKNOWN_TOPIC);
            Ok(())
        });
    }
    assert_eq!(ground.segment(1), None);
}
