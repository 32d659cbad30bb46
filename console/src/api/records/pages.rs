//! What the last pages have fetched and not returned, for the requests that continue them.
//!
//! A page takes only a few records of each partition's batch. Without this, each page would fetch and decompress all those
//! batches again. It is only a cache: a cursor says everything that a request needs. On shard 0.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use shards::metadata::TopicId;

use super::lane::Lane;
use crate::Console;

const KEPT_MAX_BYTES: usize = 48 << 20;
const PAGES_MAX: usize = 64;
const KEPT_TIME: Duration = Duration::from_secs(10);
/// They say where a page begins and ends. All other parameters may change its records.
pub(super) const RANGE_PARAMETERS: &str =
    "from offset time_ms time group partitions cursor before max_lag limit wait_ms";

/// Only the same request of the same user continues a page.
#[derive(PartialEq, Eq)]
pub(super) struct Continuation {
    pub user: String,
    pub topic: TopicId,
    pub parameters: Vec<(String, String)>,
    pub is_backwards: bool,
    pub offsets: BTreeMap<i32, i64>,
}

#[derive(Default)]
pub(crate) struct Pages {
    /// The oldest first.
    kept: RefCell<VecDeque<Page>>,
    is_expiring: Cell<bool>,
}

struct Page {
    continuation: Continuation,
    lanes: Vec<Lane>,
    size_bytes: usize,
    until: rt::Instant,
}

pub(super) fn take(console: &Console, continuation: &Continuation) -> Vec<Lane> {
    let mut pages = console.pages.kept.borrow_mut();
    let at = pages.iter().position(|page| page.continuation == *continuation);
    at.and_then(|at| pages.remove(at)).map(|page| page.lanes).unwrap_or_default()
}

pub(super) fn keep(console: &Console, continuation: Continuation, mut lanes: Vec<Lane>) {
    lanes.retain(Lane::has_leftovers);
    if lanes.is_empty() {
        return;
    }
    let size_bytes = lanes.iter().map(Lane::kept_bytes).sum();
    let (mut pages, until) = (console.pages.kept.borrow_mut(), console.shard().now() + KEPT_TIME);
    pages.push_back(Page { continuation, lanes, size_bytes, until });
    while pages.len() > PAGES_MAX
        || pages.iter().map(|it| it.size_bytes).sum::<usize>() > KEPT_MAX_BYTES
    {
        pages.pop_front();
    }
    if !console.pages.is_expiring.replace(true) {
        console.shard().spawn(expire(console.clone())).detach();
    }
}

/// Runs while there are pages.
async fn expire(console: Console) {
    let Pages { kept, is_expiring } = &console.pages;
    let oldest = || kept.borrow().front().map(|page| page.until);
    while let Some(until) = oldest() {
        console.shard().sleep_until(until).await;
        kept.borrow_mut().retain(|page| page.until > until);
    }
    is_expiring.set(false);
}
