//! Bits that flip in memory, and segments that vanish during a read.

use std::time::Duration;

use super::*;

/// In a batch: its offset, length, epoch, magic, checksum, last offset delta, and records.
const PLACES: [usize; 7] = [7, 11, 15, 16, 20, 26, 100];

async fn bench(shard: &Shard, cache_bytes: u64) -> Bench {
    shard.common(|| CacheBudget::new(64 << 20));
    let options = LogOptions { cache_bytes, staged_min_bytes: 10_000, ..LogOptions::default() };
    Bench::start(shard.clone(), Rc::default(), options).await
}

async fn verify_segments(partition: &Partition) {
    let verified = partition.log.verify(Offset(0), u64::MAX).await;
    assert!(verified.unwrap().is_some_and(|(_, bytes)| bytes > 0));
}

#[test]
fn a_round_takes_corrupt_batches_from_the_wal() {
    for place in PLACES {
        rt::sim::run(1, move |shard| async move {
            let bench = bench(&shard, 1 << 20).await;
            let partition = bench.open(0, SegmentConfig::default()).await;
            // The first long batch preallocates space for staging.
            partition.pipeline(&[20_000], 1, 1, false).await;
            shard.sleep(Duration::from_secs(1)).await;
            assert_eq!(partition.pipeline(&[500, 20_000, 500, 9_000], 1, 4, false).await, 1);
            partition.log.edit_cached(&|bytes| bytes[place] ^= 1);
            bench.flusher.round().await.unwrap();
            verify_segments(&partition).await;
            assert!(bench.context.corrupt_in_memory() >= 5);
        });
    }
}

#[test]
fn a_copy_takes_corrupt_batches_of_the_tail_or_a_chunk_from_the_disk() {
    for (place, cache_bytes) in PLACES.into_iter().flat_map(|it| [(it, 0), (it, 1 << 20)]) {
        rt::sim::run(1, move |shard| async move {
            let bench = bench(&shard, cache_bytes).await;
            let partition = bench.open(0, SegmentConfig::default()).await;
            (0..5).for_each(|_| drop(partition.batch(1, 3_000, 1)));
            bench.flusher.round().await.unwrap();
            let found = || bench.context.corrupt_in_memory();
            partition.log.edit_cached(&|bytes| bytes[place] ^= 1);
            partition.check_from(Offset(0), 50_000).await.unwrap();
            let by_reader = found();
            assert!(by_reader > 0, "byte {place}");

            // This read loads a chunk again.
            let (first, last) = (FIRST.next(), partition.log.flushed());
            partition.check_entries(first, last, 50_000).await.unwrap();
            partition.log.edit_cached(&|bytes| bytes[place] ^= 1);
            partition.check_entries(first, last, 50_000).await.unwrap();
            assert!(found() > by_reader, "byte {place}");
            assert_eq!(bench.context.stats().corrupt_reads, 0);
        });
    }
}

/// The round's chunk ends with its first edge, and another chunk has all of it.
#[test]
fn the_header_of_a_staged_batch_is_checked_in_the_chunk_that_is_served() {
    rt::sim::run(1, |shard| async move {
        let bench = bench(&shard, 1 << 20).await;
        let partition = bench.open(0, SegmentConfig::default()).await;
        partition.pipeline(&[20_000], 1, 1, false).await;
        shard.sleep(Duration::from_secs(1)).await;
        assert_eq!(partition.pipeline(&[20_000, 9_000], 1, 2, false).await, 1);
        bench.flusher.round().await.unwrap();
        partition.log.inner.state.borrow_mut().evict(&(Offset(0)..=Offset(1)));
        partition.log.edit_cached(&|bytes| bytes[7] ^= u8::from(bytes.len() == 20_061));
        partition.check_from(Offset(0), 100_000).await.unwrap();
        assert_eq!(bench.context.corrupt_in_memory(), 1);
    });
}

#[test]
fn a_corrupt_batch_in_an_intact_wal_record_is_corruption_and_hinders_no_other() {
    rt::sim::run(1, |shard| async move {
        let bench = bench(&shard, 1 << 20).await;
        let partition = bench.open(0, SegmentConfig::default()).await;
        (0..5).for_each(|_| drop(partition.batch(1, 3_000, 1)));
        if let LogEntry::Batch(batch) =
            &mut bench.durable.entries.borrow_mut().get_mut(&partition.owner).unwrap()[0]
        {
            let mut bytes = bytes_of(batch).to_vec();
            bytes[100] ^= 1;
            batch.payload = Payload::Memory { bytes: bytes.into(), location: None };
        }
        partition.log.abandon();
        let partition = bench.open(0, SegmentConfig::default()).await;
        let read = partition.check_from(Offset(0), 1).await;
        assert!(matches!(read, Err(ReadError::Wal { offset: Offset(0), .. })), "{read:?}");
        bench.flusher.round().await.unwrap();
        assert!(partition.log.take_failed_read().is_some());
        partition.check_from(Offset(1), 50_000).await.unwrap();
    });
}

#[test]
fn the_scrub_goes_on_after_a_segment_that_retention_deletes_meanwhile() {
    rt::sim::run(1, |shard| async move {
        let bench = bench(&shard, 0).await;
        let config = SegmentConfig { segment_bytes: 10_000, ..SegmentConfig::default() };
        let partition = bench.open(0, config).await;
        (0..12).for_each(|_| drop(partition.batch(1, 3_000, 1)));
        bench.flusher.round().await.unwrap();
        let log = &partition.log;
        // Both readers have chosen the first segment, and wait for its index.
        let index = log.inner.index_load.acquire(1).await;
        let (scrubbed, searched) = (log.clone(), log.clone());
        let scrub = shard.spawn(async move { scrubbed.verify(Offset(0), 1).await });
        let search = shard
            .spawn(async move { searched.first_at_or_after(0, Offset(12), &WholeBatches).await });
        shard.sleep(Duration::from_secs(1)).await;
        log.set_log_start(Offset(6));
        bench.flusher.round().await.unwrap();
        drop(index);
        let (verified, searched) = (scrub.await, search.await);
        assert_eq!(verified.unwrap(), Some((Offset(6), 0)));
        let error = searched.unwrap_err();
        assert!(matches!(error, ReadError::Corrupt { .. }) && log.is_deleted(&error), "{error}");
    });
}
