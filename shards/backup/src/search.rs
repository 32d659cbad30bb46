//! Finds the restore point of a time, although the clocks that wrote the restore points may have been wrong for a while.
//!
//! This is a binary search that keeps the times of its two bounds. A restore point whose time is outside them, or that cannot be
//! read, says nothing about where the wanted one is, so both sides of it are searched, the later one first.

use crate::format::Summary;
use crate::history::summary;
use crate::{Error, Store};

/// One end of a range of restore points, which it does not include.
#[derive(Clone, Copy)]
struct Bound {
    number: u64,
    time_ms: i64,
    /// False if the time is that of a restore point further out.
    is_exact: bool,
}

/// The last restore point that can be restored and is not later than a time.
pub async fn at(store: &Store, newest: &Summary, time_ms: i64) -> Result<Option<Summary>, Error> {
    let oldest = newest.oldest.max(1);
    let end = |number, time_ms| Bound { number, time_ms, is_exact: true };
    let (mut low, mut high, mut found) =
        (end(oldest - 1, i64::MIN), end(newest.number + 1, i64::MAX), None);
    match readable(store, newest.number).await? {
        Some(last) if last.time_ms <= time_ms => return Ok(Some(last)),
        Some(last) => high = end(last.number, last.time_ms),
        None => {}
    }
    if let Some(first) = readable(store, oldest).await?.filter(|it| it.time_ms <= time_ms) {
        (low, found) = (end(oldest, first.time_ms), Some(first));
    }
    let mut ranges = vec![(low, high)];
    while let Some((low, high)) = ranges.pop() {
        // Between two useless restore points, all are taken for useless.
        if high.number - low.number < 2 || !(low.is_exact || high.is_exact) {
            continue;
        }
        let number = low.number + (high.number - low.number) / 2;
        match readable(store, number).await? {
            Some(restore_point) if (low.time_ms..=time_ms).contains(&restore_point.time_ms) => {
                ranges = vec![(end(number, restore_point.time_ms), high)];
                found = Some(restore_point);
            }
            Some(restore_point) if (time_ms..=high.time_ms).contains(&restore_point.time_ms) => {
                ranges.push((low, end(number, restore_point.time_ms)));
            }
            _ => {
                let useless = |outer| Bound { number, is_exact: false, ..outer };
                ranges.extend([(low, useless(high)), (useless(low), high)]);
            }
        }
    }
    Ok(found)
}

async fn readable(store: &Store, number: u64) -> Result<Option<Summary>, Error> {
    match summary(store, number).await {
        Err(error) if error.is_loss() => Ok(None),
        read => read.map(Some),
    }
}
