//! The cache never serves what the log no longer has.
//!
//! Seeds mix appends, truncation, compaction, re-replication, retention, tiered storage and recreated
//! topics with reads that overlap them. After each step, a read through the cache must give what
//! the disk gives. Batches have one length, so that a stale one would pass every other check.

use net::builder::BatchBuilder;
use rt::sim::{assert_revealed, for_seeds, SimOptions, Simulation};
use rt::Mutation;

use super::compaction::{EAGER, NO_LIMITS};
use super::power::Dice;
use super::*;

const SEEDS: u64 = 60;

struct Model {
    bench: Bench,
    partition: Partition,
    dice: Dice,
    value_bytes: usize,
}

impl Model {
    fn batch(&mut self, offset: i64) -> Bytes {
        let key = [self.dice.below(12) as u8];
        let value = vec![self.dice.below(256) as u8; self.value_bytes];
        let builder = BatchBuilder::new().base_offset(offset).leader_epoch(FIRST_TERM.0 as i32);
        builder.record(1, Some(&key), Some(&value)).build().unwrap().bytes
    }

    async fn append(&mut self, is_truncated: bool) {
        let log = self.partition.log.clone();
        let index = log.last_entry().0.next();
        let base_offset = log.log_end();
        let mut bytes = self.batch(base_offset.0);
        let length = bytes.len() as u32;
        let next = Upcoming { index, base_offset, records: 1, length, max_timestamp: 1 };
        let mut staged = None;
        if length >= log.staged_min_bytes() && log.would_stage(&next, &|_| None) {
            let batch = log.stage(&next, &|_| None, std::slice::from_ref(&bytes)).unwrap();
            batch.durable.await.unwrap().unwrap();
            let key = (self.partition.owner, index);
            self.bench.durable.edges.borrow_mut().insert(key, (batch.crc, batch.edges));
            bytes = batch.bytes.take().unwrap();
            staged = Some(batch.at);
        }
        if is_truncated {
            self.check().await;
            return log.unstage(index);
        }
        self.partition.add(LogEntry::Batch(CommittedBatch {
            index,
            term: FIRST_TERM,
            base_offset,
            records: 1,
            length,
            max_timestamp: 1,
            crc: crc_of(&bytes),
            payload: Payload::Memory {
                bytes,
                location: Some(location(self.partition.owner, index, length)),
            },
            staged,
        }));
    }

    /// Replaces the log with that of another replica, which has other records.
    async fn re_replicate(&mut self) {
        let old = self.partition.log.clone();
        let index = old.last_entry().0;
        let batches = [0, 1, 2].map(|offset| self.batch(offset));
        let beginning = Beginning {
            index,
            offset: Offset(3),
            epochs: Vec::new(),
            log_start: Offset(0),
            remote_start: None,
            old_bytes: 3 * batches[0].len() as u64,
            compacted: Compacted { entries_start: (index, Offset(3)), ..Compacted::NEVER },
        };
        let producers = |_, _| ProducerChanges {
            bytes: Bytes::new(),
            up_to: index,
            complete: true,
            state_bytes: 0,
        };
        let source = |from: Offset, _| -> Local<'static, Result<Bytes, String>> {
            Box::pin(std::future::ready(Ok(batches[from.0 as usize].clone())))
        };
        let limits = CopyLimits { bytes_per_s: u64::MAX, free_bytes_min: 0 };
        let made = old.succeed(&beginning, FIRST_TERM, &producers, &source, limits).await;
        self.partition.log = made.unwrap().0;
        // A consumer of the old log continues until the switch.
        read_all(&old, 50_000).await.unwrap();
        old.abandon();
    }

    /// The new topic has its first records before the old one is removed.
    async fn recreate(&mut self) {
        let old = self.partition.log.clone();
        let mut identity = PartitionIdentity { generation: 0, ..*old.identity() };
        identity.topic[0] -= 1;
        identity.owner.group.0 += 1;
        self.partition = self.bench.open_as(identity, segments()).await.unwrap();
        for _ in 0..6 {
            self.append(false).await;
        }
        self.bench.flusher.round().await.unwrap();
        read_all(&old, 50_000).await.unwrap();
        old.remove().await.unwrap();
    }

    async fn step(&mut self) {
        let log = self.partition.log.clone();
        let offset = Offset(self.dice.below(log.log_end().0 as u64 / 2 + 1) as i64);
        match self.dice.below(24) {
            0..=1 => drop(log.compact(&EAGER, &NO_LIMITS, &Transactions::default).await.unwrap()),
            2 => log.set_log_start(offset),
            3 => log.set_local_log_start(offset),
            4 => self.re_replicate().await,
            5 => self.recreate().await,
            6..=8 => {
                self.with_limit_of_0(async |context| context.trim_cache().await).await;
                self.append(true).await;
            }
            _ => {
                for _ in 0..1 + self.dice.below(5) {
                    self.append(false).await;
                }
                self.bench.flusher.round().await.unwrap();
            }
        }
    }

    async fn check(&mut self) {
        let log = &self.partition.log;
        let cached = read_all(log, 1 + self.dice.below(100_000)).await;
        let stored = self.with_limit_of_0(async |_| read_all(log, u64::MAX).await.unwrap()).await;
        // A reader that meets a stale chunk may recover from the disk in either way.
        let context = &self.bench.context;
        let recoveries = context.stats().index_rebuilds + context.corrupt_in_memory();
        assert!(
            cached.is_ok_and(|it| it == stored) && recoveries == 0,
            "stale: it differs from disk"
        );
        let from = Offset(log.log_start().0 - 1);
        let below = ReadRequest { from, up_to: log.log_end(), max_bytes: 0, at_least_one: true };
        assert!(log.read(below).await.is_err(), "stale: it is below the log start");
    }

    async fn with_limit_of_0<T>(&self, act: impl AsyncFnOnce(&LogContext) -> T) -> T {
        let budget = &self.bench.context.files.cache.budget;
        let limit_bytes = budget.limit_bytes();
        budget.set_limit_bytes(0);
        let outcome = act(&self.bench.context).await;
        budget.set_limit_bytes(limit_bytes);
        outcome
    }
}

fn segments() -> SegmentConfig {
    SegmentConfig { segment_bytes: 120_000, ..small_segments() }
}

async fn read_all(log: &PartitionLog, max_bytes: u64) -> Result<Vec<u8>, ReadError> {
    let mut all = Vec::new();
    let mut from = log.log_start();
    while from < log.log_end() {
        let request = ReadRequest { from, up_to: log.log_end(), max_bytes, at_least_one: true };
        let read = log.read_joined(request).await?;
        all.extend(read.batches.concat());
        from = read.next_offset;
    }
    Ok(all)
}

fn run(seed: u64, mutation: Option<Mutation>) {
    let sim = Simulation::new(seed, SimOptions::default());
    mutation.inspect(|it| sim.mutate(*it));
    let node = sim.add_node("node", 1, move |shard| async move {
        let mut dice = Dice(shard.random());
        shard.common(|| CacheBudget::new([200 << 10, 64 << 20][dice.below(2) as usize]));
        let cache_bytes = dice.below(30_000);
        let options = LogOptions { cache_bytes, staged_min_bytes: 5_000, ..LogOptions::default() };
        let bench = Bench::start(shard.clone(), Rc::default(), options).await;
        let partition = bench.open(0, segments()).await;
        let value_bytes = 3_000 + dice.below(12_000) as usize;
        let mut model = Model { bench, partition, dice, value_bytes };
        for _ in 0..50 {
            let log = model.partition.log.clone();
            let (context, logs) = (model.bench.context.clone(), [log.clone()]);
            context.set_keeping((seed % 2 == 1).then(Keeping::default));
            let debt = if shard.random().is_multiple_of(4) { 1.0 } else { 0.4 };
            let filling = shard.spawn(async move { context.fill_holes(&logs, debt).await });
            // It may fail, but must leave nothing behind.
            let _reader = shard.spawn(async move { read_all(&log, 20_000).await });
            model.step().await;
            model.check().await;
            filling.await;
        }
    });
    assert!(sim.run_until(|it| !it.is_running(node), std::time::Duration::from_secs(3600)));
}

#[test]
fn the_cache_serves_only_what_the_log_has() {
    for_seeds("-p chronik-log the_cache_serves", 12, |seed| run(seed, None));
}

#[test]
fn each_stale_cache_is_noticed() {
    use Mutation::*;
    let all = [
        CacheUnsealed,
        CacheOutlivesSegment,
        CacheIgnoresGeneration,
        CacheIgnoresTopic,
        ServeExpired,
        ServeTiered,
    ];
    for mutation in all {
        assert_revealed(mutation, SEEDS, &["stale", "Corrupt"], |seed| {
            run(seed, Some(mutation));
            Ok(())
        });
    }
}
