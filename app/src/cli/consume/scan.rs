//! Reads ranges of offsets without printing them: to count records, to sample keys, or to find one.
//!
//! It succeeds only if it has read every range to its end, or to its limit of records.

use std::collections::BTreeMap;

use net::records::Record;
use record_text::output::{visit, Place};

use super::fetcher::{records_of, Fetcher};
use super::filter::Filter;
use super::{named, Partition, Places};
use crate::failure::{Exit, Failure};

/// The part of a partition that is left to read.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    pub place: Place,
    /// The number of records that may still pass the filter; above 0 at first.
    pub left: u64,
}

pub(crate) type Windows = BTreeMap<Partition, Window>;

impl Window {
    pub(crate) fn new(first: i64, end: i64) -> Window {
        Window { place: Place { next: first, end: Some(end) }, left: u64::MAX }
    }

    /// The number of its offsets.
    pub(crate) fn span(&self) -> u64 {
        self.place.end.map_or(0, |end| end.saturating_sub(self.place.next).max(0) as u64)
    }
}

/// Gives each record that passes the filter to `take`, with its partition, and advances the windows.
/// Before each fetch, `report` gets the number of offsets that are left.
pub(crate) async fn scan(
    fetcher: &mut Fetcher,
    filter: &Filter,
    windows: &mut Windows,
    take: &mut (dyn FnMut(i32, &Record<'_>) + Send),
    report: &dyn Fn(u64),
) -> Result<(), Failure> {
    let mut places: Places = windows.iter().map(|(it, open)| (it.clone(), open.place)).collect();
    while !places.values().all(Place::is_done) {
        report(windows.values().map(Window::span).fold(0, u64::saturating_add));
        for (partition, data) in fetcher.fetch(&places).await? {
            let Some(window) = windows.get_mut(&partition).filter(|it| !it.place.is_done()) else {
                continue;
            };
            let (fetched, mut left) = (records_of(&partition, data)?, Some(window.left));
            let visited = filter.decoding(&partition, |decode| {
                let take = &mut |record: &Record<'_>| take(partition.1, record);
                visit(fetched, filter.key.as_ref(), &mut window.place, &mut left, decode, take)
            })?;
            visited.failure.map_or(Ok(()), Err)?;
            let failed =
                |problem| Failure::new(Exit::Failed, format!("{}: {problem}", named(&partition)));
            if visited.result.map_err(failed)?.is_err() {
                window.place.end = Some(window.place.next);
            }
            window.left = left.unwrap_or_default();
            places.insert(partition, window.place);
        }
    }
    Ok(())
}
