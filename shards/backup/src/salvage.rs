//! Builds a catalog although some restore points of its chain cannot be read.
//!
//! It begins with the longest readable part of the chain, and adds what the later restore points say. What only an unreadable
//! restore point has said is unknown: its packs, and the state of partitions that have not changed since.

use std::sync::Arc;

use futures_util::StreamExt;

use crate::format::{Changes, Kind, PartitionState, Quality, Reference};
use crate::history::{extend, load, restore_points, summary};
use crate::{Catalog, Error, Store};

/// How many restore points are passed in the search for a readable one.
const CORRUPT_MAX: usize = 200;

/// A restore point, and why it cannot be used.
pub type Unreadable = (u64, Error);

/// If the newest restore point cannot be read, the result is a broken catalog with its number. It has the remote segments of the
/// later restore points, because the disks may not have their records any more. What was in packs is uploaded again.
pub(crate) async fn newest_readable(store: &Store, numbers: &[u64]) -> Result<Catalog, Error> {
    let Some(&newest) = numbers.last() else { return Ok(Catalog::default()) };
    let mut catalog = last_intact(store, numbers).await?;
    let whole = catalog.number();
    if whole < newest {
        let unreadable =
            add_later(store, &mut catalog, newest, PartitionState::without_packs).await?;
        let loss = unreadable.into_iter().next().map_or(Error::Gap, |(_, loss)| loss);
        if catalog.summary.cluster.is_empty() {
            return Err(Error::Refused(format!(
                "none of the last points can be read ({loss}): put them back, or set another object_store.prefix"
            )));
        }
        tracing::error!("{loss}; the backup goes on with what the other points say");
        catalog.packs.retain(|pack| pack.born < whole);
        // An unreadable restore point may have been an adoption. The next one is full, and has its objects too.
        catalog.adoptions.push(newest + 1);
        (catalog.summary.number, catalog.summary.quality, catalog.crc) =
            (newest, Quality::Inconsistent, 0);
    }
    Ok(catalog)
}

/// The catalog of a restore point as far as it is known, for a restore, and the restore points that it lacks.
pub async fn load_despite_corruption(
    store: &Store,
    number: u64,
) -> Result<(Catalog, Vec<Unreadable>), Error> {
    match load(store, number).await {
        Err(error) if error.is_loss() => {}
        loaded => return Ok((loaded?, Vec::new())),
    }
    let first = number.saturating_sub(CORRUPT_MAX as u64).max(1);
    let mut catalog = last_intact(store, &Vec::from_iter(first..=number)).await?;
    let unreadable = add_later(store, &mut catalog, number, |state| *state).await?;
    if catalog.summary.cluster.is_empty() {
        return Err(unreadable.into_iter().next_back().map_or(Error::Gap, |(_, loss)| loss));
    }
    catalog.summary.number = number;
    if let Some((first, _)) = unreadable.first() {
        catalog.summary.quality = Quality::Inconsistent;
        catalog.summary.reason = format!("point {first} cannot be read");
    }
    Ok((catalog, unreadable))
}

/// The catalog of the last of these restore points whose chain is intact. Without one, an empty catalog before the restore points searched.
async fn last_intact(store: &Store, numbers: &[u64]) -> Result<Catalog, Error> {
    let mut below = u64::MAX;
    for &number in numbers.iter().rev().take(CORRUPT_MAX) {
        if number >= below {
            continue;
        }
        let (catalog, outcome) = match summary(store, number).await {
            Ok(summary) => {
                below = summary.full;
                extend(store, Catalog::default(), summary.full..=number).await
            }
            Err(error) => (Catalog::default(), Err(error)),
        };
        if let Some(error) = outcome.err().filter(|error| !error.is_loss()) {
            return Err(error);
        }
        if catalog.number() > 0 {
            return Ok(catalog);
        }
    }
    let mut empty = Catalog::default();
    empty.summary.number = numbers.last().map_or(0, |last| last.saturating_sub(CORRUPT_MAX as u64));
    Ok(empty)
}

/// Applies the readable restore points up to `last`, with their partitions as `adapt` makes them.
async fn add_later(
    store: &Store,
    catalog: &mut Catalog,
    last: u64,
    adapt: fn(&PartitionState) -> PartitionState,
) -> Result<Vec<Unreadable>, Error> {
    let mut restore_points = std::pin::pin!(restore_points(store, catalog.number() + 1..=last));
    let (mut unreadable, mut is_first) = (Vec::new(), true);
    while let Some((number, restore_point)) = restore_points.next().await {
        match restore_point {
            Ok((summary, changes, crc)) => {
                // A claim has replaced the whole catalog, which had other records at the same offsets.
                if summary.claim != catalog.summary.claim {
                    catalog.topics.clear();
                    catalog.packs.retain(|pack| pack.born + 1 >= summary.claim);
                }
                // The chain has ended here, so the restore point does not follow the one before it.
                if is_first {
                    unreadable.push((number - 1, Error::Gap));
                }
                (catalog.summary, catalog.crc) = (summary, crc);
                merge(catalog, changes, adapt);
            }
            Err(error) if !error.is_loss() => return Err(error),
            Err(loss) => {
                unreadable.push((number, loss));
                catalog.packs.push(unknown_pack(number));
            }
        }
        is_first = false;
    }
    Ok(unreadable)
}

/// Stands for the packs of an unreadable restore point. No object has its name, so a reader reports the offsets that it lacks.
fn unknown_pack(restore_point: u64) -> Reference {
    Reference {
        born: restore_point - 1,
        id: [0; 16],
        kind: Kind::Pack,
        head_bytes: 0,
        body_bytes: 0,
        crc: 0,
    }
}

fn merge(catalog: &mut Catalog, changes: Changes, adapt: fn(&PartitionState) -> PartitionState) {
    catalog.metadata = changes.metadata.or(catalog.metadata);
    catalog.packs.extend(changes.packs);
    changes.removed.iter().for_each(|id| drop(catalog.topics.remove(id)));
    catalog.deleted.extend(changes.deleted);
    catalog.adoptions.extend(changes.adoptions);
    for topic in changes.topics {
        let known = Arc::make_mut(catalog.topics.entry(topic.id).or_default());
        known.name = topic.name;
        for (number, state) in topic.partitions {
            let count = known.partitions.len().max(number as usize + 1);
            known.partitions.resize(count, PartitionState::empty(0));
            known.partitions[number as usize] = adapt(&state);
        }
    }
}
