//! Loads a queue's window from its coordinator, and fits it to the log of this leader.
//!
//! The window never keeps an offset that an unclean election has given to another record.

use std::rc::Rc;

use coordinators::consumer_groups::share_protocol::notes::Notes;
use coordinators::consumer_groups::share_protocol::{self as stored, FencedWindow};
use net::ErrorCode;
use wal::Term;

use super::{Noted, Queue};
use crate::config::group_settings::OffsetReset;
use crate::partition::{confirm_leader, epoch_of};
use crate::queues::rpcs;
use crate::queues::window::Window;
use crate::shard::replicas::time_search::search;

impl Queue {
    pub(super) async fn load(self: &Rc<Self>) -> Result<(), ErrorCode> {
        let (FencedWindow { token, mut window, .. }, mut notes) = self.load_surviving().await?;
        let loaded = window.clone();
        // A leader that was replaced without knowing it lacks records that the group may have seen.
        let is_beyond = window.clone().truncate(self.partition.borrow().high_watermark());
        if (is_beyond || window.start.is_none()) && !confirm_leader(&self.partition).await {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let end = self.partition.borrow().high_watermark();
        self.truncate(&mut window, end);
        let start = match window.start {
            Some(start) => start,
            None => self.first_offset(end).await?,
        };
        let (window, now) =
            (stored::Window { start: Some(start), ..window }, self.broker.shard().now());
        notes.truncate(end);
        notes.prune(&window);
        self.token.set(token);
        self.due_end.update(|due| due.max(notes.due_end.unwrap_or(0)));
        self.noted.set(Noted::loaded(&notes, self.settings(), now));
        self.base.set((window == loaded).then_some(0));
        self.window.replace(Some(Window::new(start, &window.runs)));
        self.change(|window, it| window.resume(notes, now, it.rules));
        if window != loaded {
            // Otherwise the next leader would choose a later start, and skip records.
            self.serial.set(1);
            self.check();
        }
        self.rescheduled.notify_all();
        self.changed.notify_all();
        Ok(())
    }

    /// A leader delivers only offsets below the end of its epoch. If its window goes further, an
    /// unclean election has given those offsets to new records, so the coordinator forgets them.
    async fn load_surviving(&self) -> Result<(FencedWindow, Notes), ErrorCode> {
        let mut asked = self.named_window();
        asked.fenced.serial = self.term.0;
        asked.fenced.window.start = Some(self.partition.borrow().log_end());
        loop {
            let (mut stored, notes) = rpcs::load(&self.broker, asked.clone()).await?;
            if stored.term == self.term.0 {
                return Ok((stored, notes));
            }
            self.is_open().then_some(()).ok_or(ErrorCode::NotLeaderOrFollower)?;
            let (_, end) = self.partition.borrow().end_of_epoch(epoch_of(Term(stored.term)));
            self.truncate(&mut stored.window, end);
            asked.fenced.serial = stored.term;
            asked.fenced.window.start = Some(end);
        }
    }

    fn truncate(&self, window: &mut stored::Window, end: i64) {
        if window.truncate(end) {
            let identity = self.partition.borrow().identity().clone();
            tracing::warn!(
                group = &*self.group,
                topic = &*identity.topic,
                partition = identity.partition,
                "the share group was beyond the end of the log, and continues at offset {end}"
            );
        }
    }

    async fn first_offset(&self, end: i64) -> Result<i64, ErrorCode> {
        match self.with_config(|config| config.offset_reset()) {
            OffsetReset::Earliest => Ok(self.partition.borrow().log_start()),
            OffsetReset::Latest => Ok(end),
            OffsetReset::ByDuration(ms) => {
                let time = self.broker.shard().wall_ms().saturating_sub(ms).max(0);
                Ok(search(&self.partition, time, end).await?.map_or(end, |hit| hit.offset.0))
            }
        }
    }
}
