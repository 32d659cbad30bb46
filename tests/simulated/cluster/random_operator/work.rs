//! Drills beside the bystander that bound the bytes that a node reads and writes for a task.
//!
//! Each runs twice, the second time with ten times the stored data, and has the same bound both times.
//! The counts include the work for the bystander.

use std::path::Path;

use kafka_protocol::messages::ProduceRequest;

use super::bystander::{batch, Neighbourhood, SECOND, VICTIM};

const BATCH_BYTES: usize = 100_000;
/// The batches that are added before each round, which makes ten times as many in the second one.
const ADDED: [usize; 2] = [15, 135];
/// What a node may read once, for indexes and read-ahead.
const READ_SLACK_BYTES: u64 = 3 << 20;
const SENSORS: i32 = 100;
const READINGS: usize = 30;

impl Neighbourhood {
    /// Writes, restarts a node cleanly, writes on, and reads from the middle of the log.
    pub(super) fn restart(&self) -> Result<(), String> {
        self.create("stored", 1, &[VICTIM as i32], &[]);
        let (disk, mut batches) = (self.cluster.disk(VICTIM), 0);
        for added in ADDED {
            let before = disk.written_bytes();
            self.fill(VICTIM, "stored", added, BATCH_BYTES);
            self.run_for(6 * SECOND)?;
            // Once for the records, and as much again for their pointers, indexes and new WAL files.
            let bound = 2 * (added * BATCH_BYTES) as u64 + self.wal_budget_bytes;
            self.bound("producing writes", disk.written_bytes() - before, bound)?;
            batches += added;

            self.cluster.stop(VICTIM);
            let wal_bytes: u64 = self.stored(VICTIM, Path::new("/data/wal")).iter().sum();
            let before = disk.read_bytes();
            self.cluster.revive(VICTIM);
            let bound = 2 * wal_bytes + READ_SLACK_BYTES;
            self.bound("a clean start reads", disk.read_bytes() - before, bound)?;

            let before = disk.read_bytes();
            self.cluster.ask(async |client| client.leaders(VICTIM, "stored").await);
            self.fill(VICTIM, "stored", 1, BATCH_BYTES);
            self.run_for(6 * SECOND)?;
            self.bound("the first flush reads", disk.read_bytes() - before, READ_SLACK_BYTES)?;

            let before = disk.read_bytes();
            let request = requests::fetch("stored", 0, batches as i64 / 2, BATCH_BYTES as i32);
            let responses = self.cluster.ask(async move |client| {
                rt::join_all((0..4).map(|_| client.call(VICTIM, &request, 11))).await
            });
            for response in responses {
                let records = response.responses[0].partitions[0].records.clone();
                assert!(records.unwrap_or_default().len() > BATCH_BYTES, "{response:?}");
            }
            self.bound("four equal fetches read", disk.read_bytes() - before, READ_SLACK_BYTES)?;
        }
        Ok(())
    }

    /// A follower misses short records in many partitions, one of which has a long log.
    pub(super) fn catch_up(&self) -> Result<(), String> {
        self.create("sensors", SENSORS, &[1, 2, 3], &[]);
        let (sim, victim) = (&self.cluster.sim, self.cluster.node(VICTIM));
        for added in ADDED {
            self.fill(1, "sensors", added / 3, BATCH_BYTES);
            self.run_for(6 * SECOND)?;
            sim.pause(victim);
            let missed = self.cluster.ask(async |client| {
                let records = batch(&client, 1);
                let batches = (0..SENSORS).map(|partition| (partition, records.clone()));
                let request: ProduceRequest = requests::produce_each("sensors", batches, 10_000);
                for round in 0..=READINGS {
                    assert_eq!(requests::produced(&client.call(1, &request, 9).await).0, 0);
                    match round {
                        0 => client.in_sync(1, "sensors", &[1, 2]).await,
                        _ => client.shard.sleep(SECOND / 10).await,
                    }
                }
                (READINGS * SENSORS as usize * records.len()) as u64
            });
            let before = self.cluster.disk(1).read_bytes();
            sim.resume(victim);
            self.cluster.ask(async |client| client.in_sync(1, "sensors", &[1, 2, 3]).await);
            let read = self.cluster.disk(1).read_bytes() - before;
            self.bound("a catch-up reads", read, 20 * missed + READ_SLACK_BYTES)?;
        }
        Ok(())
    }

    fn bound(&self, work: &str, bytes: u64, bytes_max: u64) -> Result<(), String> {
        let result = format!("{work} {bytes} bytes, and the bound is {bytes_max}");
        self.note(&result);
        if bytes > bytes_max {
            return Err(format!("WASTED: {result}"));
        }
        self.run_for(std::time::Duration::ZERO)
    }
}
