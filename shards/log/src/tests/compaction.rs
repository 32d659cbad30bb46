//! What compaction passes write, and what becomes of the copy of another replica's log.
//!
//! The records of these batches cannot be decoded, so a compaction pass keeps them all. Whole brokers test which
//! records are removed (`tests/simulated/cluster`).

use std::time::Duration;

use super::*;

/// The other replica has this number of compacted batches, of about this length.
const BATCHES: i64 = 4;
const BATCH_BYTES: usize = 100_000;
const UNLIMITED: CopyLimits = CopyLimits { bytes_per_s: u64::MAX, free_bytes_min: 0 };
const RESPONSE_TIME: Duration = Duration::from_millis(100);
pub(super) const EAGER: CompactionConfig = CompactionConfig {
    dirty_ratio: 0.0,
    min_lag_ms: 0,
    max_lag_ms: i64::MAX,
    delete_retention_ms: 0,
    timestamp_after_max_ms: 0,
};
pub(super) const NO_LIMITS: CompactionLimits = CompactionLimits {
    stable: Offset(i64::MAX),
    replicated: Index(u64::MAX),
    clean_elsewhere: Offset(i64::MAX),
    elsewhere_ms: i64::MIN,
    key_map_bytes: 1 << 10,
    bytes_per_s: u64::MAX,
    free_bytes_min: 0,
};

async fn bench(shard: &Shard) -> Bench {
    Bench::start(shard.clone(), Rc::default(), LogOptions::default()).await
}

/// Each batch of [`add_and_compact`] fills a segment.
async fn table(bench: &Bench) -> Partition {
    let segments = SegmentConfig { segment_bytes: 16 << 10, ..SegmentConfig::default() };
    let partition = bench.open(0, segments).await;
    partition.batch(1, 10_000, 1);
    bench.flusher.round().await.unwrap();
    partition
}

/// Returns the length of the new batch.
async fn add_and_compact(bench: &Bench, partition: &Partition) -> u64 {
    let length = partition.batch(1, 10_000, 1).len() as u64;
    bench.flusher.round().await.unwrap();
    assert!(partition.log.compact(&EAGER, &NO_LIMITS, &Transactions::default).await.unwrap());
    length
}

#[test]
fn a_clean_segment_without_changes_is_not_written_again() {
    rt::sim::run(1, |shard| async move {
        let bench = bench(&shard).await;
        let partition = table(&bench).await;
        for pass in 1..=3 {
            let length = add_and_compact(&bench, &partition).await;
            assert_eq!(bench.context.stats().compaction_written_bytes, pass * length);
        }
    });
}

#[test]
fn a_replaced_segment_is_emptied_unless_it_has_another_name() {
    for is_linked in [false, true] {
        rt::sim::run(1, move |shard| async move {
            let bench = bench(&shard).await;
            let (partition, files) = (table(&bench).await, &bench.context.files);
            let old = files.segment(&identity(0), Offset(0)).await.unwrap();
            if is_linked {
                let name = crate::store::files::file_name(
                    Offset(0),
                    crate::store::files::FileKind::Segment,
                );
                let backup = shard.create_dir("/backup").await.unwrap();
                let directory = files.dir(&identity(0)).await.unwrap();
                directory.link_into(&name, &backup, &name).await.unwrap();
            }
            let length = add_and_compact(&bench, &partition).await;
            assert_eq!(old.size().await.unwrap(), if is_linked { length } else { 0 });
        });
    }
}

/// Lets a log copy the batches of another replica.
async fn copy(log: &PartitionLog, limits: CopyLimits) -> Result<PartitionLog, ReadError> {
    let (index, offset) = (Index(50), Offset(BATCHES));
    let beginning = Beginning {
        remote_start: None,
        index,
        offset,
        epochs: Vec::new(),
        log_start: Offset(0),
        old_bytes: BATCHES as u64 * BATCH_BYTES as u64,
        compacted: Compacted { entries_start: (index, offset), ..Compacted::NEVER },
    };
    let producers = |_, _| ProducerChanges {
        bytes: Bytes::new(),
        up_to: index,
        complete: true,
        state_bytes: 0,
    };
    let old = |from: Offset, _| -> Local<'static, Result<Bytes, String>> {
        let shard = log.inner.context.shard.clone();
        Box::pin(async move {
            shard.sleep(RESPONSE_TIME).await;
            Ok(batch(from.0, 1, 5, 1, &[7; BATCH_BYTES]))
        })
    };
    log.succeed(&beginning, FIRST_TERM, &producers, &old, limits).await.map(|(log, _)| log)
}

async fn has_copy(bench: &Bench) -> bool {
    bench.context.files.newest_generation(&identity(0)).await.unwrap() > Some(0)
}

#[test]
fn a_replica_can_be_removed_at_any_time_of_a_copy() {
    for quarters in 0..4 * (BATCHES as u32 + 1) {
        rt::sim::run(1, move |shard| async move {
            let bench = bench(&shard).await;
            let log = bench.open(0, SegmentConfig::default()).await.log;
            let copying = log.clone();
            let copying = shard.spawn(async move { copy(&copying, UNLIMITED).await.map(drop) });
            shard.sleep(RESPONSE_TIME / 4 * quarters).await;
            log.remove().await.unwrap();
            assert!(matches!(copying.await, Ok(()) | Err(ReadError::Removed)));
            assert!(bench.context.take_fault().is_none() && !has_copy(&bench).await);
        });
    }
}

#[test]
fn copies_share_the_limit_of_their_shard() {
    rt::sim::run(1, |shard| async move {
        let (bench, since) = (bench(&shard).await, shard.now());
        let limits = CopyLimits { bytes_per_s: BATCH_BYTES as u64, ..UNLIMITED };
        let first = bench.open(0, SegmentConfig::default()).await.log;
        let second = bench.open(1, SegmentConfig::default()).await.log;
        let copies = rt::join_all(vec![copy(&first, limits), copy(&second, limits)]).await;
        assert!(copies.iter().all(Result::is_ok));
        assert!(shard.now() - since > Duration::from_secs(2 * BATCHES as u64 - 2));
    });
}

#[test]
fn a_copy_ends_if_others_fill_the_disk() {
    rt::sim::run(1, |shard| async move {
        let bench = bench(&shard).await;
        let log = bench.open(0, SegmentConfig::default()).await.log;
        let available = bench.context.files.available_bytes().await;
        let limits = CopyLimits { free_bytes_min: available - 600_000, ..UNLIMITED };
        let copying = shard.spawn(async move { copy(&log, limits).await.map(drop) });
        let other = bench.open(1, SegmentConfig::default()).await;
        shard.sleep(RESPONSE_TIME / 10).await;
        other.batch(1, 500_000, 1);
        bench.flusher.round().await.unwrap();
        let error = copying.await.unwrap_err().to_string();
        assert!(error.contains("free some space") && !has_copy(&bench).await, "{error}");
    });
}

#[test]
fn unused_copies_are_removed() {
    rt::sim::run(1, |shard| async move {
        let bench = bench(&shard).await;
        let log = bench.open(0, SegmentConfig::default()).await.log;
        let unused = copy(&log, UNLIMITED).await.unwrap();
        log.remove_leftovers().await.unwrap();
        assert!(has_copy(&bench).await, "a checkpoint may be about to name it");
        unused.discard();
        shard.sleep(RESPONSE_TIME).await;
        assert!(!has_copy(&bench).await);

        copy(&log, UNLIMITED).await.unwrap();
        let restarted = bench.open(0, SegmentConfig::default()).await.log;
        restarted.remove_leftovers().await.unwrap();
        assert!(!has_copy(&bench).await);
    });
}
