//! Retention, searches by time and compaction with stored batches whose headers have wrong timestamps.

use std::ops::ControlFlow;
use std::time::Duration;

use net::batch::{Batch, HEADER_BYTES};
use net::builder::BatchBuilder;
use net::compress::Codec;
use net::record_scan::scan;

use super::*;

const HOUR_MS: i64 = 3_600_000;
const AN_HOUR: RetentionConfig =
    RetentionConfig { delete: true, retention_ms: HOUR_MS, retention_bytes: -1 };

struct Records;

impl RecordSearch for Records {
    fn first_at_or_after(
        &self,
        batch: &Bytes,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<(Offset, i64)>, String> {
        let (batch, mut found) = (Batch::split_from(&mut batch.clone()).unwrap(), None);
        let scanned = scan(&batch, usize::MAX, |seen| {
            let is_hit = seen.timestamp >= timestamp && seen.offset >= from.0;
            found = found.or(is_hit.then_some((Offset(seen.offset), seen.timestamp)));
            ControlFlow::Continue(())
        });
        scanned.map(|()| found).map_err(|error| error.to_string())
    }
}

/// Each segment takes two batches of [`store`].
async fn open(shard: &Shard) -> (Bench, Partition) {
    let bench = Bench::start(shard.clone(), Rc::default(), LogOptions::default()).await;
    let segments =
        SegmentConfig { segment_bytes: 12_000, segment_ms: i64::MAX, ..SegmentConfig::default() };
    let partition = bench.open(0, segments).await;
    (bench, partition)
}

/// Commits a compressed batch of about 5,000 bytes with these records and this largest timestamp.
fn store(partition: &Partition, times: &[i64], max_timestamp: i64) {
    let (base_offset, (last, term)) = (partition.log.log_end(), partition.log.last_entry());
    let mut builder = BatchBuilder::new()
        .codec(Codec::Gzip)
        .base_offset(base_offset.0)
        .leader_epoch(term.0 as i32);
    for (offset, time) in (base_offset.0..).zip(times) {
        let noise = |at: usize| rt::crc32c_append(offset as u32, &(at * at).to_le_bytes()) as u8;
        let value: Vec<u8> = (0..5_000 / times.len()).map(noise).collect();
        builder.push(*time, Some(&offset.to_le_bytes()), Some(&value), &[]);
    }
    let Batch { mut header, bytes } = builder.build().unwrap();
    header.set_create_time(max_timestamp);
    let bytes = Bytes::from([&header.encode(), &bytes[HEADER_BYTES..]].concat());
    let (index, length) = (last.next(), bytes.len() as u32);
    partition.add(LogEntry::Batch(CommittedBatch {
        index,
        term,
        base_offset,
        records: times.len() as u32,
        length,
        max_timestamp,
        crc: header.crc,
        payload: Payload::Memory {
            bytes,
            location: Some(location(partition.owner, index, length)),
        },
        staged: None,
    }));
}

#[test]
fn a_segment_expires_by_its_records_not_by_its_headers() {
    for (is_closed, is_missing) in [(false, false), (false, true), (true, false), (true, true)] {
        rt::sim::run(1, move |shard| async move {
            let (bench, partition) = open(&shard).await;
            let (old, young) = (shard.wall_ms() - 2 * HOUR_MS, shard.wall_ms() - HOUR_MS / 2);
            store(&partition, &[old], old);
            store(&partition, &[old, young], if is_missing { -1 } else { old });
            if is_closed {
                store(&partition, &[old], old);
                bench.flusher.round().await.unwrap();
                assert_eq!(partition.log.segments(), 2);
            }
            assert_eq!(partition.log.retention(&AN_HOUR).await.unwrap(), None);
            shard.sleep(Duration::from_secs(31 * 60)).await;
            let start = partition.log.retention(&AN_HOUR).await.unwrap();
            assert_eq!(start, Some(partition.log.log_end()), "and no later than its records");
        });
    }
}

#[test]
fn a_search_finds_every_record_whatever_the_headers_say() {
    rt::sim::run(1, |shard| async move {
        let (bench, partition) = open(&shard).await;
        let first = shard.wall_ms() - HOUR_MS;
        // Segments without a timestamp, with a mix and with correct headers, then pending batches.
        for (nth, lack_ms) in (0..).zip([i64::MAX, i64::MAX, i64::MAX, 0, 0, 0, 0, 1, 2, i64::MAX])
        {
            let times = [0, 1, 2].map(|place| first + 3 * nth + place);
            store(&partition, &times, (times[2] - lack_ms).max(-1));
            if nth == 7 {
                bench.flusher.round().await.unwrap();
            }
        }
        for offset in 0..=30 {
            let hit = partition.log.first_at_or_after(first + offset, Offset(30), &Records).await;
            assert_eq!(hit.unwrap().map(|hit| hit.offset.0), (offset < 30).then_some(offset));
        }
        let newest = partition.log.max_timestamp(&Records).await.unwrap().unwrap();
        assert_eq!((newest.offset, newest.timestamp), (Offset(29), first + 29));
    });
}

#[test]
fn only_the_headers_of_validated_batches_are_trusted() {
    rt::sim::run(1, |shard| async move {
        let (bench, partition) = open(&shard).await;
        let (old, young) = (shard.wall_ms() - 2 * HOUR_MS, shard.wall_ms() - HOUR_MS / 2);
        // A wrong header shows whether the records are read.
        (0..4).for_each(|_| store(&partition, &[old, young], old));
        bench.flusher.round().await.unwrap();
        let (log, end) = (&partition.log, Offset(8));
        for (from, hit, start) in [(0, None, Some(end)), (4, Some(Offset(1)), None)] {
            log.set_validated_from(Some(Offset(from)));
            let found = log.first_at_or_after(young, end, &Records).await.unwrap();
            assert_eq!(found.map(|it| it.offset), hit);
            assert_eq!(log.retention(&AN_HOUR).await.unwrap(), start);
        }
    });
}

#[test]
fn compaction_waits_for_the_lag_of_the_records_and_corrects_their_header() {
    rt::sim::run(1, |shard| async move {
        let (bench, partition) = open(&shard).await;
        let (old, young) = (shard.wall_ms() - 2 * HOUR_MS, shard.wall_ms() - HOUR_MS / 2);
        for (times, max_timestamp) in [([old, young], -1), ([old, old], old), ([old, old], old)] {
            store(&partition, &times, max_timestamp);
        }
        bench.flusher.round().await.unwrap();
        let config = CompactionConfig { min_lag_ms: HOUR_MS, ..compaction::EAGER };
        let pass =
            || partition.log.compact(&config, &compaction::NO_LIMITS, &Transactions::default);
        assert!(!pass().await.unwrap());
        shard.sleep(Duration::from_secs(31 * 60)).await;
        assert!(pass().await.unwrap());
        let first =
            ReadRequest { from: Offset(0), up_to: Offset(2), max_bytes: 0, at_least_one: true };
        let batch =
            Batch::split_from(&mut partition.log.read(first).await.unwrap().batches[0]).unwrap();
        assert_eq!((batch.header.max_timestamp, batch.header.record_count), (young, 2));
    });
}
