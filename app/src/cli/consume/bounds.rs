//! Finds the offsets at which the reading of each partition starts and ends.
//!
//! Offsets are not a count of records: transaction markers, aborted records and compaction leave
//! gaps. So the last N records are found by counting them.

use std::collections::BTreeMap;

use admin::untimed::{self, Purpose};
use client::metadata::grouped;
use record_text::output::Place;

use super::fetcher::Fetcher;
use super::filter::Filter;
use super::job::{Job, Start};
use super::scan::{scan, Window, Windows};
use super::{Offsets, Partition, Places};
use crate::cli::client::connect::{EARLIEST, LATEST};
use crate::cli::output::note;
use crate::failure::Failure;

/// The places of these partitions.
pub(crate) async fn places(
    fetcher: &mut Fetcher,
    job: &Job,
    filter: &Filter,
    start: Start,
    partitions: &[Partition],
) -> Result<Places, Failure> {
    let latest = fetcher.offsets(partitions, LATEST).await?;
    let starts = match start {
        Start::Beginning => fetcher.offsets(partitions, EARLIEST).await?,
        Start::End => latest.clone(),
        Start::Offset(offset) => partitions.iter().map(|it| (it.clone(), offset)).collect(),
        Start::Last(records) => last(fetcher, filter, &latest, records).await?,
        Start::Time(ms) => from_time(fetcher, &latest, ms).await?,
    };
    let ends = match job.period.until_ms {
        // The output stops at the first later record. A search by time would stop at a marker too.
        Some(ms) if ms <= fetcher.metadata.shard().wall_ms() => latest,
        _ if job.until_end => latest,
        _ => Offsets::new(),
    };
    let place = |(partition, next)| {
        let end = ends.get(&partition).copied();
        (partition, Place { next, end })
    };
    Ok(starts.into_iter().map(place).collect())
}

/// Lets each place that has no end yet stop at the current end of its partition.
pub(crate) async fn close(fetcher: &mut Fetcher, places: &mut Places) -> Result<(), Failure> {
    let latest = fetcher.offsets(&partitions_of(places), LATEST).await?;
    for (partition, place) in places {
        place.end = place.end.or(latest.get(partition).copied());
    }
    Ok(())
}

/// Where a group goes on whose offset the log does not have: at the first record, if the records
/// before it were deleted, and otherwise as if the group had no offset.
pub(crate) async fn reset(
    fetcher: &mut Fetcher,
    start: Start,
    partition: &Partition,
    lost: i64,
) -> Result<i64, Failure> {
    let only = std::slice::from_ref(partition);
    let earliest = fetcher.offsets(only, EARLIEST).await?[partition];
    match lost < earliest || start == Start::Beginning {
        true => Ok(earliest),
        false => Ok(fetcher.offsets(only, LATEST).await?[partition]),
    }
}

/// As [`at_time`], but behind transaction markers, and before any records that may be as recent and have no timestamp.
async fn from_time(fetcher: &mut Fetcher, latest: &Offsets, ms: i64) -> Result<Offsets, Failure> {
    let mut starts = at_time(fetcher, latest, ms).await?;
    let by_topic =
        grouped(latest.iter().map(|((topic, number), at)| (topic.clone(), (*number, *at))));
    for (topic, ends) in by_topic {
        let (session, ends) = (&fetcher.metadata.session, ends.into_iter().collect());
        match untimed::search(session, &topic, &ends, ms, Purpose::Reading).await {
            Ok(found) => {
                found.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
                starts.extend(
                    found.offsets.into_iter().map(|(number, at)| ((topic.clone(), number), at)),
                );
            }
            Err(error) => note(&format!(
                "warning: the start may be too early, or pass records without a timestamp: {error}"
            )),
        }
    }
    Ok(starts)
}

/// The first offset of each partition with this timestamp or a later one; at most its `latest`.
async fn at_time(fetcher: &mut Fetcher, latest: &Offsets, ms: i64) -> Result<Offsets, Failure> {
    let mut offsets = fetcher.offsets(&partitions_of(latest), ms).await?;
    for (partition, offset) in &mut offsets {
        if !(0..latest[partition]).contains(offset) {
            *offset = latest[partition];
        }
    }
    Ok(offsets)
}

/// The offsets after which each partition has so many records. It counts backwards, in windows that double.
async fn last(
    fetcher: &mut Fetcher,
    filter: &Filter,
    latest: &Offsets,
    records: i64,
) -> Result<Offsets, Failure> {
    let earliest = fetcher.offsets(&partitions_of(latest), EARLIEST).await?;
    let mut starts = Offsets::new();
    // For each partition that is not settled: the offset down to which it is counted, and the records it lacks.
    let mut open: Vec<_> =
        latest.iter().map(|(partition, end)| (partition, *end, records)).collect();
    let (mut surplus, mut reach) = (Windows::new(), records);
    while !open.is_empty() {
        let mut windows = Windows::new();
        for (partition, end, missing) in &open {
            let first = earliest[*partition];
            if *missing == 0 || end - first <= *missing {
                starts.insert((*partition).clone(), if *missing == 0 { *end } else { first });
            } else {
                let window = Window::new(first.max(end.saturating_sub(reach)), *end);
                windows.insert((*partition).clone(), window);
            }
        }
        let mut read = windows.clone();
        scan(fetcher, filter, &mut read, &mut |_, _| {}, &drop).await?;
        open.retain_mut(|(partition, end, missing)| {
            let Some(window) = windows.get(*partition) else { return false };
            let counted = window.left - read[*partition].left;
            (*end, *missing) = (window.place.next, *missing - counted as i64);
            if *missing < 0 {
                surplus.insert(
                    (*partition).clone(),
                    Window { left: missing.unsigned_abs(), ..*window },
                );
            }
            *missing >= 0
        });
        reach = reach.saturating_mul(2);
    }
    scan(fetcher, filter, &mut surplus, &mut |_, _| {}, &drop).await?;
    starts.extend(surplus.into_iter().map(|(partition, window)| (partition, window.place.next)));
    Ok(starts)
}

fn partitions_of<T>(map: &BTreeMap<Partition, T>) -> Vec<Partition> {
    map.keys().cloned().collect()
}
