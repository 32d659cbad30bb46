//! What the cache reads from disk, keeps and gives back.

use std::time::Duration;

use super::*;

const MIB: u64 = 1 << 20;

/// A shard whose newest batches are only in chunks too.
async fn bench(shard: &Shard, limit_bytes: u64) -> (Bench, CacheBudget) {
    let budget = shard.common(|| CacheBudget::new(limit_bytes));
    let options = LogOptions { cache_bytes: 0, write_bytes: 64 << 10, ..LogOptions::default() };
    (Bench::start(shard.clone(), Rc::default(), options).await, budget)
}

async fn filled(bench: &Bench, number: i32, bytes: u64) -> Partition {
    let partition = bench.open(number, SegmentConfig::default()).await;
    (0..bytes / 10_000).for_each(|_| drop(partition.batch(1, 9_939, 1)));
    bench.flusher.round().await.unwrap();
    partition
}

/// Reads the whole partition with concurrent readers, and returns the bytes read from disk.
async fn loaded(bench: &Bench, partition: &Partition, readers: u64) -> u64 {
    let before = bench.context.cache_loaded_bytes();
    let reads = (0..readers).map(|it| partition.check_from(Offset(0), 40_000 + 9_000 * it));
    rt::join_all(reads).await.into_iter().for_each(Result::unwrap);
    bench.context.cache_loaded_bytes() - before
}

#[test]
fn readers_share_one_read_and_a_scan_leaves_the_recent_records() {
    rt::sim::run(1, |shard| async move {
        let (bench, budget) = bench(&shard, 2 * MIB).await;
        let old = filled(&bench, 0, 6 * MIB).await;
        let recent = filled(&bench, 1, MIB).await;
        assert!((5 * MIB..=6 * MIB).contains(&loaded(&bench, &old, 1).await));
        assert_eq!(loaded(&bench, &recent, 1).await, 0);
        assert!(loaded(&bench, &old, 4).await < 7 * MIB);
        assert!(budget.used_bytes() <= 2 * MIB);
    });
}

#[test]
fn a_busy_shard_takes_the_memory_of_an_idle_one_and_all_can_be_given_back() {
    rt::sim::run(1, |shard| async move {
        let (idle, budget) = bench(&shard, 4 * MIB).await;
        let (busy, _) = bench(&shard, 4 * MIB).await;
        let _old = filled(&idle, 0, 4 * MIB).await;
        for number in 1..40 {
            filled(&busy, number, MIB / 8).await;
            idle.context.trim_cache().await;
            assert!(budget.used_bytes() <= 4 * MIB);
        }
        assert!(busy.context.stats().cache_bytes > 3 * MIB);
        budget.set_limit_bytes(0);
        idle.context.trim_cache().await;
        busy.context.trim_cache().await;
        assert_eq!(budget.used_bytes(), 0);
    });
}

#[test]
fn the_tail_grows_for_batches_that_a_round_will_write_and_follows_the_limit() {
    rt::sim::run(1, |shard| async move {
        let budget = shard.common(|| CacheBudget::new(64 * MIB));
        let options = LogOptions { cache_bytes: MIB, ..LogOptions::default() };
        let bench = Bench::start(shard.clone(), Rc::default(), options).await;
        filled(&bench, 0, 3 * MIB).await;
        assert_eq!(bench.durable.wal_reads.get(), 0);
        let partition = filled(&bench, 1, 5 * MIB).await;
        assert!(bench.durable.wal_reads.get() > 100, "it grows to four times its size at most");
        budget.set_limit_bytes(0);
        bench.context.trim_cache().await;
        assert!(budget.used_bytes() == 0 && bench.context.stats().cache_bytes <= MIB);
        partition.check_from(Offset(0), 50_000).await.unwrap();
    });
}

#[test]
fn a_log_without_readers_is_cached_while_it_displaces_nothing() {
    rt::sim::run(1, |shard| async move {
        let (bench, budget) = bench(&shard, 8 * MIB).await;
        let read = filled(&bench, 0, 2 * MIB).await;
        let unread = bench.open(1, SegmentConfig::default()).await;
        unread.log.set_unread(true);
        let follow = async |bytes: u64| {
            (0..bytes / 10_000).for_each(|_| drop(unread.batch(1, 9_939, 1)));
            bench.flusher.round().await.unwrap();
        };
        follow(2 * MIB).await;
        assert_eq!(loaded(&bench, &unread, 1).await, 0);

        follow(10 * MIB).await;
        assert!(unread.log.is_cached(Offset(unread.log.log_end().0 - 400), 3 * MIB));
        assert!(!unread.log.is_cached(Offset(0), 1) && budget.used_bytes() <= 8 * MIB);
        let newer = filled(&bench, 2, 5 * MIB).await;
        follow(2 * MIB).await;
        assert_eq!(loaded(&bench, &read, 1).await + loaded(&bench, &newer, 1).await, 0);
    });
}

#[test]
fn a_removed_partition_leaves_only_the_open_slab() {
    rt::sim::run(1, |shard| async move {
        let (bench, budget) = bench(&shard, 4 * MIB).await;
        filled(&bench, 0, MIB).await.log.remove().await.unwrap();
        bench.context.trim_cache().await;
        assert!(budget.used_bytes() <= 64 << 10);
    });
}

#[test]
fn the_chunks_of_a_large_segment_are_hidden_at_once_and_freed_in_steps() {
    rt::sim::run(1, |shard| async move {
        let (bench, _) = bench(&shard, 256 * MIB).await;
        let _partition = filled(&bench, 0, 20 * MIB).await;
        let (files, last) = (&bench.context.files, 19 * MIB);
        let segment =
            crate::store::cache::Sealed { identity: &identity(0), base: Offset(0), end: last + 1 };
        let (_, origin) = files.read_cached(segment, last, 1, 1).await.unwrap();
        files.forget_chunks(&identity(0), Offset(0));
        assert!(!files.has_cached(&identity(0), Offset(0), last..last + 1));
        assert!(origin.is_shared());
        shard.sleep(Duration::from_millis(1)).await;
        assert!(!origin.is_shared());
    });
}

#[test]
fn the_memory_of_a_removed_partition_is_used_again_and_returned_later() {
    rt::sim::run(1, |shard| async move {
        let (bench, budget) = bench(&shard, 256 * MIB).await;
        filled(&bench, 0, 30 * MIB).await.log.remove().await.unwrap();
        let trim = async || {
            for _ in 0..20 {
                shard.yield_now().await;
                bench.context.trim_cache().await;
            }
            budget.used_bytes()
        };
        let kept_bytes = trim().await;
        assert!(kept_bytes > 20 * MIB, "{kept_bytes}");
        let second = filled(&bench, 1, 12 * MIB).await;
        assert_eq!((trim().await, loaded(&bench, &second, 1).await), (kept_bytes, 0));
        shard.sleep(Duration::from_secs(121)).await;
        assert!(trim().await <= 16 * MIB);
        assert_eq!(loaded(&bench, &second, 1).await, 0);
    });
}

#[test]
fn the_scrub_finds_corruption_that_the_cache_hides() {
    rt::sim::run(1, |shard| async move {
        let (bench, _) = bench(&shard, 4 * MIB).await;
        let partition = filled(&bench, 0, MIB / 8).await;
        let mut zeros = shard.buffer(4096);
        zeros.resize_zeroed(4096);
        let file = bench.context.files.segment(&identity(0), Offset(0)).await.unwrap();
        file.write_at(zeros, 4096).await.unwrap();
        assert_eq!(loaded(&bench, &partition, 1).await, 0);
        assert!(matches!(
            partition.log.verify(Offset(0), MIB).await,
            Err(ReadError::Corrupt { .. })
        ));
    });
}

#[test]
fn a_reader_that_continues_finds_its_next_records_in_memory() {
    rt::sim::run(1, |shard| async move {
        let (bench, _) = bench(&shard, MIB).await;
        let log = filled(&bench, 0, 2 * MIB).await.log;
        let mut from = Offset(0);
        for turn in 0..10 {
            shard.sleep(Duration::from_secs(5)).await;
            let began = shard.now();
            let request =
                ReadRequest { from, up_to: log.log_end(), max_bytes: 35_000, at_least_one: true };
            from = log.read(request).await.unwrap().next_offset;
            assert_eq!(shard.now() == began, turn >= 2, "read {turn}");
        }
    });
}
