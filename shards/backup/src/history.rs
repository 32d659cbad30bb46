//! The chain of restore points: finds the newest one, loads the catalog of any one, searches by time, and adds the next.
//!
//! A restore point is created only if its number is free, so each number has one winner. That fences every writer that has
//! not seen the newest restore point. The winner also writes a copy, because a restore point may have the only reference to objects
//! with the only copy of records. It is read if the restore point is missing or corrupt.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{stream, Stream, StreamExt};

use crate::format::{Changes, FormatError, Kind, Quality, Summary, SUMMARY_MAX_BYTES};
use crate::salvage::newest_readable;
use crate::{Catalog, Error, Store};

pub use crate::salvage::{load_despite_corruption, Unreadable};
pub use crate::search::at;

/// At least every so many restore points one is full.
const FULL_EVERY: u64 = 60;
pub(crate) const COPIES: &str = "point-copies";
/// The restore points that are read at the same time.
const READ_AT_ONCE: usize = 16;
/// A restore point of up to this size takes one request.
const FIRST_READ_BYTES: u64 = 256 << 10;
/// For the list of the last restore points, and for that of all.
const SHORT_LIST: Duration = Duration::from_secs(10);
pub(crate) const LONG_LIST: Duration = Duration::from_secs(120);

/// The numbers of the restore points from `first` on, ascending.
pub async fn numbers(store: &Store, first: u64) -> Result<Vec<u64>, Error> {
    numbers_in(store, Kind::RestorePoint.directory(), first).await
}

pub(crate) async fn numbers_in(
    store: &Store,
    directory: &str,
    first: u64,
) -> Result<Vec<u64>, Error> {
    let (after, timeout) = match first {
        0 => (String::new(), LONG_LIST),
        _ => (format!("{:020}", first - 1), SHORT_LIST),
    };
    let names = store.list(directory, &after, timeout).await?;
    let mut numbers: Vec<u64> =
        names.iter().filter(|it| it.len() == 20).filter_map(|it| it.parse().ok()).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// The catalog of the newest restore point. `known` is an earlier result, which saves reads.
pub async fn newest(store: &Store, known: Option<&Arc<Catalog>>) -> Result<Arc<Catalog>, Error> {
    if let Some(known) = known.filter(|known| known.number() > 0) {
        match numbers(store, known.number()).await?.last() {
            Some(last) if *last == known.number() => return Ok(known.clone()),
            Some(last) if last - known.number() <= FULL_EVERY => {
                match extend(store, Catalog::clone(known), known.number() + 1..=*last).await {
                    (catalog, Ok(())) => return Ok(Arc::new(catalog)),
                    (_, Err(error)) if error.is_loss() => {}
                    (_, Err(error)) => return Err(error),
                }
            }
            _ => {}
        }
    }
    let mut all = numbers(store, 0).await?;
    all.extend(numbers_in(store, COPIES, all.last().map_or(0, |last| last + 1)).await?);
    newest_readable(store, &all).await.map(Arc::new)
}

/// The catalog of exactly this restore point.
pub async fn load(store: &Store, number: u64) -> Result<Catalog, Error> {
    let full = summary(store, number).await?.full;
    let (catalog, outcome) = extend(store, Catalog::default(), full..=number).await;
    outcome.map(|()| catalog)
}

/// Applies restore points up to the first one that fails.
pub(crate) async fn extend(
    store: &Store,
    mut catalog: Catalog,
    numbers: RangeInclusive<u64>,
) -> (Catalog, Result<(), Error>) {
    let mut restore_points = std::pin::pin!(restore_points(store, numbers));
    while let Some((number, restore_point)) = restore_points.next().await {
        let mut next = catalog.clone();
        let applied = restore_point.and_then(|(summary, changes, crc)| {
            next.apply(summary, changes, crc)
                .map_err(|fault| Error::of_format(&Summary::key(number), fault))
        });
        if applied.is_err() {
            return (catalog, applied);
        }
        catalog = next;
        store.shard().yield_now().await;
    }
    (catalog, Ok(()))
}

pub(crate) type RestorePoint = (Summary, Changes, u32);

pub(crate) fn restore_points(
    store: &Store,
    numbers: RangeInclusive<u64>,
) -> impl Stream<Item = (u64, Result<RestorePoint, Error>)> + '_ {
    let read = async |number| {
        either_copy(number, async |key| restore_point_at(store, key, number).await).await
    };
    stream::iter(numbers)
        .map(move |number| async move { (number, read(number).await) })
        .buffered(READ_AT_ONCE)
}

/// The same without recourse to the copies.
pub(crate) fn originals(
    store: &Store,
    numbers: RangeInclusive<u64>,
) -> impl Stream<Item = (u64, Result<RestorePoint, Error>)> + '_ {
    let read = move |number| async move {
        (number, restore_point_at(store, &Summary::key(number), number).await)
    };
    stream::iter(numbers).map(read).buffered(READ_AT_ONCE)
}

async fn restore_point_at(store: &Store, key: &str, number: u64) -> Result<RestorePoint, Error> {
    let check = |bytes: bytes::Bytes| match summary_in(&bytes, number)? {
        (_, length) if length > FIRST_READ_BYTES => Ok(Err(length)),
        _ => Summary::decode_whole(&bytes).map(Ok),
    };
    match store.read(key, 0..FIRST_READ_BYTES, check).await? {
        Ok(restore_point) => Ok(restore_point),
        Err(length) => store.read(key, 0..length, |bytes| Summary::decode_whole(&bytes)).await,
    }
}

pub(crate) fn copy_key(number: u64) -> String {
    format!("{COPIES}/{number:020}")
}

/// Reads a restore point, or else its copy. If both are lost, the error is that of the restore point.
async fn either_copy<T>(
    number: u64,
    read: impl AsyncFn(&str) -> Result<T, Error>,
) -> Result<T, Error> {
    match read(&Summary::key(number)).await {
        Err(loss) if loss.is_loss() => {
            read(&copy_key(number))
                .await
                .map_err(|error| if error.is_loss() { loss } else { error })
        }
        outcome => outcome,
    }
}

/// The checksum by which the next restore point refers to this one.
pub async fn checksum(store: &Store, number: u64) -> Result<u32, Error> {
    let check = |bytes: bytes::Bytes| Ok(Kind::RestorePoint.open(&bytes)?.1);
    either_copy(number, async |key| store.read(key, 0..SUMMARY_MAX_BYTES, check).await).await
}

pub async fn summary(store: &Store, number: u64) -> Result<Summary, Error> {
    let check = |bytes: bytes::Bytes| Ok(summary_in(&bytes, number)?.0);
    either_copy(number, async |key| store.read(key, 0..SUMMARY_MAX_BYTES, check).await).await
}

/// The summaries of these restore points, as far as they are not lost.
pub async fn summaries(store: &Store, numbers: RangeInclusive<u64>) -> Result<Vec<Summary>, Error> {
    let read = stream::iter(numbers).map(|number| summary(store, number)).buffered(READ_AT_ONCE);
    read.collect::<Vec<_>>()
        .await
        .into_iter()
        .filter(|it| !it.as_ref().is_err_and(Error::is_loss))
        .collect()
}

/// The summary at the start of a restore point, and the length of that restore point.
fn summary_in(start: &[u8], number: u64) -> Result<(Summary, u64), FormatError> {
    let decoded = Summary::decode(start)?;
    let is_it = decoded.0.number == number;
    is_it.then_some(decoded).ok_or(FormatError::Contradiction("it is another point"))
}

/// Writes the restore point after `before`, and returns its catalog. Of `summary`, this sets the numbers of restore points other than
/// `oldest`. A claim has only what `changes` lists.
///
/// After [`Error::Taken`] or [`Error::Missing`], `before` was not the newest catalog.
/// `announce` gets the catalog before its restore point is written, and can prevent that.
pub async fn append(
    store: &Store,
    before: &Catalog,
    (mut summary, changes): (Summary, Changes),
    wants_full: bool,
    announce: impl AsyncFnOnce(&Catalog) -> Result<(), Error>,
) -> Result<Catalog, Error> {
    let (last, number) = (&before.summary, before.number() + 1);
    let is_claim = summary.quality == Quality::Claim;
    let is_full = wants_full || is_claim || before.is_broken() || number - last.full >= FULL_EVERY;
    (summary.number, summary.previous_crc) = (number, before.crc);
    summary.full = if is_full { number } else { last.full };
    summary.claim = if is_claim { number } else { last.claim };
    (summary.consistent, summary.consistent_ms) = match summary.quality {
        Quality::Consistent => (number, summary.time_ms),
        _ => (last.consistent, last.consistent_ms),
    };
    let mut next = if is_claim { Catalog::default() } else { before.clone() };
    next.summary = summary;
    next.change(changes.clone()).expect("new partitions are listed in order");
    let (chunks, crc) = next.summary.encode(&if is_full { next.as_changes() } else { changes });
    next.crc = crc;
    announce(&next).await?;
    let key = Summary::key(number);
    if !store.create(&key, chunks.clone()).await? {
        return Err(Error::Taken(number));
    }
    // The number is free again when its restore point is garbage-collected, and all are free in a bucket that was emptied.
    let listed = numbers(store, before.number()).await?;
    if before.number() > 0
        && listed.first() != Some(&before.number())
        && numbers_in(store, COPIES, before.number()).await?.first() != Some(&before.number())
    {
        if listed.last() == Some(&number) {
            store.delete(&[key]).await?;
        }
        return Err(Error::Missing(Summary::key(before.number())));
    }
    if listed.last() > Some(&number) {
        return Err(Error::Taken(number + 1));
    }
    if let Err(error) = store.create(&copy_key(number), chunks).await {
        tracing::warn!("point {number} has no copy: {error}");
    }
    Ok(next)
}
