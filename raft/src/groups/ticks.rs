//! The clock of a shard's groups, which also notices when they lack CPU time (`driver/ticks.rs`).

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::Instant;
use wal::GroupId;

use super::{run, Groups, Inner};
use crate::driver::{FEW_GROUPS, TICK_SLOTS};

/// How long timeouts stay longer after the last sign of an overload.
const EXTENDED_TIMEOUTS_FOR: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Overload {
    /// See [`Groups::take_overload`].
    is_own: Cell<bool>,
    extended_until: Cell<Instant>,
    suspects_until: Cell<Instant>,
}

/// Ticks the driver while any group needs ticks.
pub(super) async fn follow(inner: Rc<Inner>) {
    let slot = inner.tick / TICK_SLOTS as u32;
    let mut relief = Duration::ZERO;
    loop {
        let notified = inner.clock.notified();
        if !inner.driver.borrow().is_ticking() {
            notified.await;
            continue;
        }
        let slots = inner.driver.borrow().slots_to_tick();
        let due = inner.shard.now() + slot * slots as u32 + relief;
        inner.shard.sleep_until(due).await;
        let now = inner.shard.now();
        let is_stalled = inner.wal.stalled().is_some();
        {
            let mut driver = inner.driver.borrow_mut();
            let late = now.saturating_since(due);
            let is_starved = late > slot && driver.awake_count() > FEW_GROUPS;
            let is_overloaded = is_starved || driver.is_overloaded();
            if is_overloaded {
                inner.overload.is_own.set(true);
                inner.overload.extended_until.set(now + EXTENDED_TIMEOUTS_FOR);
            }
            // The messages of the last step get time before the next step adds more.
            relief = if is_overloaded { (2 * late).min(inner.tick) } else { Duration::ZERO };
            driver.set_extended_timeouts(
                now < inner.overload.extended_until.get(),
                now < inner.overload.suspects_until.get(),
            );
            driver.set_stalled(is_stalled);
            (0..slots).for_each(|_| driver.tick());
        }
        run(&inner);
    }
}

impl Groups {
    /// Whether this shard may have sent its heartbeats late since the last call. The shards of the
    /// other nodes should then get [`Groups::note_overload`].
    pub fn take_overload(&self) -> bool {
        self.inner.overload.is_own.take()
    }

    pub fn note_overload(&self) {
        self.inner.overload.extended_until.set(self.inner.shard.now() + EXTENDED_TIMEOUTS_FOR);
    }

    /// A shard of another node hangs, or replicas there have gone offline.
    pub fn suspect_leaders(&self) {
        self.inner.overload.suspects_until.set(self.inner.shard.now() + 2 * EXTENDED_TIMEOUTS_FOR);
    }

    /// How many groups are awake, but not [active](Groups::active).
    pub fn idle_awake_count(&self) -> usize {
        self.inner.driver.borrow().idle_awake_count()
    }

    /// The groups that have had entries since they last quiesced.
    pub fn active(&self) -> Vec<GroupId> {
        self.inner.driver.borrow().active()
    }

    /// The groups whose leaders here have quiesced since the last call.
    pub fn take_quiesced(&self) -> Vec<GroupId> {
        self.inner.driver.borrow_mut().take_quiesced()
    }

    /// Wakes a group if it is quiesced.
    pub fn wake_group(&self, group: GroupId) {
        self.inner.driver.borrow_mut().wake_group(group);
        self.wake();
    }
}
