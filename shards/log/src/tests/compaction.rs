//! What passes of compaction write, and what becomes of the copy of another replica's log.
//!
//! The records of these batches cannot be decoded, so a pass keeps them all. Whole brokers test which
//! records are removed (`bootstrap/tests/cluster`).

use super::*;

async fn bench(shard: &Shard) -> Bench {
    Bench::start(shard.clone(), Rc::default(), LogOptions::default()).await
}

#[test]
fn a_clean_segment_without_changes_is_not_written_again() {
    rt::sim::run(1, |shard| async move {
        let bench = bench(&shard).await;
        let segments = SegmentConfig { segment_bytes: 16 << 10, ..SegmentConfig::default() };
        let partition = bench.open(0, segments).await;
        let config = CompactionConfig {
            dirty_ratio: 0.0,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            delete_retention_ms: 0,
            timestamp_after_max_ms: 0,
        };
        let limits = CompactionLimits {
            stable: Offset(i64::MAX),
            replicated: Index(u64::MAX),
            clean_elsewhere: Offset(i64::MAX),
            elsewhere_ms: i64::MIN,
            key_map_bytes: 1 << 10,
            bytes_per_s: u64::MAX,
            free_bytes_min: 0,
        };
        // Each batch fills a segment.
        partition.batch(1, 10_000, 1);
        for pass in 1..=3 {
            let length = partition.batch(1, 10_000, 1).len() as u64;
            bench.flusher.round().await.unwrap();
            assert!(partition.log.compact(&config, &limits, &Transactions::default).await.unwrap());
            assert_eq!(bench.context.stats().compaction_written_bytes, pass * length);
        }
    });
}
