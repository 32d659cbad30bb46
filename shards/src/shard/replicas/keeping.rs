//! Decides when a shard keeps WAL files instead of copying their batches, and when it fills the holes.
//!
//! It keeps them while the scheduler finds the disk saturated, because kept files make cold reads
//! slower, and deleted records stay in them. One per shard.

use std::cell::Cell;
use std::rc::Rc;

use log::{Keeping, LogContext};
use metadata::{Image, KEPT_FILES_LEVEL};
use rt::Shard;
use wal::Wal;

use super::storage::Partitions;
use crate::config::{broker, BrokerView, Options, Settings};

const BATCH_MIN_BYTES: u64 = 4 << 10;
const LINK_MIN_BYTES: u64 = 32 << 10;
/// Each link takes memory, and time at a start.
const LINKS_MAX: u64 = 200_000;
/// Deleted records stay on the disk for as long as their file is kept.
const AGE_MAX_MS: i64 = 24 * HOUR_MS;
const HOUR_MS: i64 = 3600 * 1000;
/// The debt of filling rises with the age of the oldest file, and reaches [`LATE_DEBT`] after this
/// time. Otherwise the holes of a long peak would reach [`AGE_MAX_MS`], and be filled during the next one.
const LATE_MS: i64 = 6 * HOUR_MS;
const LATE_DEBT: f64 = 0.5;
/// An operator waits for the holes to be filled, or the next peak needs the links. Only above 0.5 are
/// several of the short reads of a hole in flight.
const AWAITED_DEBT: f64 = 0.6;
/// A limit is exceeded.
const URGENT_DEBT: f64 = 0.8;

/// The values of `wal.keep.files`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Never,
    Auto,
    Always,
}

pub(crate) struct Keeper {
    shard: Shard,
    context: Rc<LogContext>,
    partitions: Partitions,
    /// This shard's part of the WAL's budget.
    budget_bytes: u64,
    reserve_bytes: u64,
    /// Filling stops below this free space, because its files may be held by an offline replica.
    floor_bytes: Cell<u64>,
    /// The live bytes after the last step of filling. Fewer mean that records were deleted.
    live_bytes: Cell<u64>,
    mode: Cell<Mode>,
    /// The WAL's records and their bytes at the last tick.
    counted: Cell<(u64, u64)>,
    /// Whether the disk is saturated with batches that are worth keeping.
    is_saturated: Cell<bool>,
    /// The limits have been checked, and allow further kept files.
    has_space: Cell<bool>,
    is_working: Cell<bool>,
    /// On shard 0: the size of the kept files that have links below `damaged`.
    pub set_aside_bytes: Cell<u64>,
}

impl Keeper {
    pub(crate) fn new(
        shard: &Shard,
        context: &Rc<LogContext>,
        partitions: &Partitions,
        options: &Options,
    ) -> Rc<Keeper> {
        Rc::new(Keeper {
            shard: shard.clone(),
            context: context.clone(),
            partitions: partitions.clone(),
            budget_bytes: options.shard_wal_bytes(shard.count()),
            reserve_bytes: options.disk_reserve_bytes,
            floor_bytes: Cell::new(0),
            live_bytes: Cell::new(u64::MAX),
            mode: Cell::new(Mode::Never),
            counted: Cell::default(),
            is_saturated: Cell::new(false),
            has_space: Cell::new(false),
            is_working: Cell::new(false),
            set_aside_bytes: Cell::new(0),
        })
    }

    pub(crate) fn configure(&self, settings: &Settings, image: &Image) {
        let definition = broker::definition("wal.keep.files").expect("the table has it");
        self.mode.set(match BrokerView::new(settings, image).value(definition) {
            _ if image.format_level() < KEPT_FILES_LEVEL => Mode::Never,
            Some("auto") => Mode::Auto,
            Some("always") => Mode::Always,
            _ => Mode::Never,
        });
    }

    /// To be called a few times a second.
    pub(crate) fn tick(self: &Rc<Self>, wal: &Wal) {
        self.measure(wal);
        let is_needed = self.wanted().is_some() || self.context.kept().links > 0;
        self.has_space.set(self.has_space.get() && is_needed);
        self.apply();
        if is_needed && !self.is_working.replace(true) {
            self.shard.spawn(self.clone().work()).detach();
        }
    }

    fn measure(&self, wal: &Wal) {
        let stats = wal.stats();
        let (records, bytes) = self.counted.replace((stats.records, stats.body_bytes));
        // Rounds would only wait longer for batches that they copy anyway. Each batch may bring a
        // second record for its commit.
        let are_short = stats.body_bytes - bytes < (stats.records - records) * BATCH_MIN_BYTES / 2;
        self.is_saturated.set(wal.is_disk_saturated() && !are_short);
    }

    fn wanted(&self) -> Option<Keeping> {
        match self.mode.get() {
            Mode::Never => None,
            Mode::Auto => self.is_saturated.get().then_some(Keeping {
                batch_min_bytes: BATCH_MIN_BYTES,
                link_min_bytes: LINK_MIN_BYTES,
                round_max_bytes: self.budget_bytes / 4,
            }),
            Mode::Always => Some(Keeping::default()),
        }
    }

    fn apply(&self) {
        self.context.set_keeping(self.wanted().filter(|_| self.has_space.get()));
    }

    /// Checks the limits, and fills holes while they are exceeded or the disk has time.
    async fn work(self: Rc<Self>) {
        loop {
            let free_bytes = self.context.available_bytes().await;
            let kept = self.context.kept();
            // One offline replica can keep every file, so filling must fit without freeing any.
            // The budget is for the replacements of the WAL's files.
            let needed_bytes =
                (kept.live_bytes + self.budget_bytes) * u64::from(self.shard.count());
            let age_ms = kept.oldest_ms.map_or(0, |ms| self.shard.wall_ms() - ms);
            let has_space = free_bytes.saturating_sub(self.reserve_bytes) >= needed_bytes
                && kept.dead_bytes() <= kept.live_bytes + self.budget_bytes / 2
                && age_ms <= AGE_MAX_MS;
            self.has_space.set(has_space && kept.links <= LINKS_MAX);
            self.apply();
            if kept.links == 0 || (has_space && self.wanted().is_some()) {
                break;
            }
            let has_deletions = kept.live_bytes < self.live_bytes.replace(kept.live_bytes);
            if has_deletions || free_bytes >= self.reserve_bytes {
                self.floor_bytes.set(free_bytes.min(self.reserve_bytes) / 2);
            }
            if free_bytes < self.floor_bytes.get() {
                break;
            }
            let logs: Vec<_> =
                self.partitions.borrow().values().map(|it| it.borrow().log().clone()).collect();
            let debt = match self.mode.get() {
                _ if !has_space => URGENT_DEBT,
                Mode::Auto if kept.links <= LINKS_MAX / 2 => debt_at(age_ms),
                _ => AWAITED_DEBT,
            };
            let has_filled = self.context.fill_holes(&logs, debt).await;
            self.live_bytes.set(self.context.kept().live_bytes);
            if !has_filled {
                break;
            }
        }
        self.is_working.set(false);
    }
}

fn debt_at(age_ms: i64) -> f64 {
    LATE_DEBT * age_ms.clamp(0, LATE_MS) as f64 / LATE_MS as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filling_speeds_up_long_before_it_becomes_urgent() {
        let debts = [-5, 0, 3, 6, 100].map(|hours| debt_at(hours * HOUR_MS));
        assert_eq!(debts, [0.0, 0.0, 0.25, 0.5, 0.5]);
    }
}
