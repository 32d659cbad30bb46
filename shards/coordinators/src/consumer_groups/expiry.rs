//! The expiry of committed offsets (KIP-211). Part of the coordinator; pure.
//!
//! The retention of an offset starts at its commit or when its group became empty, whichever is
//! later. Offsets of topics that members read never expire. A classic group's record has the time
//! at which it became empty. Consumer and streams groups have a separate record for it, which
//! outlasts a change of the group's type, and which Kafka's tools and older releases skip:
//!
//! ```text
//! key            value, after the version i16 0
//! 1020, group    wall clock in milliseconds, i64
//! ```

use super::coordinator::{Coordinator, Turn};
use super::group::State;
use super::records::OffsetValue;
use super::types::Now;
use crate::wire::{Reader, RecordError, Writer};

const EMPTY_TIME_KEY: i16 = 1020;

/// What the log says of the time at which a group became empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EmptyTime {
    Unrecorded,
    Recorded {
        wall_ms: i64,
    },
    /// The group has had members since the record.
    Outdated,
}

impl EmptyTime {
    /// To be called for each record of a group epoch. Older releases write those too.
    pub(super) fn outdate(&mut self) {
        if *self != EmptyTime::Unrecorded {
            *self = EmptyTime::Outdated;
        }
    }

    fn wall_ms(self) -> Option<i64> {
        match self {
            EmptyTime::Recorded { wall_ms } => Some(wall_ms),
            EmptyTime::Unrecorded | EmptyTime::Outdated => None,
        }
    }
}

impl Coordinator {
    /// Removes expired offsets, and groups without members and offsets. To be called every
    /// `retention_check_interval`.
    pub(crate) fn expire_offsets(&mut self, now: Now) {
        for id in Vec::from_iter(self.groups.keys().cloned()) {
            let mut turn = self.turn(&id, now).expect("listed");
            turn.record_missing_empty_time();
            for (topic, partition) in turn.expired() {
                turn.forget_offset(&topic, partition);
            }
            if turn.group.is_deserted() {
                turn.delete();
                self.groups.remove(&id);
            }
        }
    }

    pub(super) fn replay_empty_time(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), RecordError> {
        let mut key = Reader::new(key);
        let kind = key.i16("key version")?;
        if kind != EMPTY_TIME_KEY {
            return Err(RecordError::UnknownKey(kind));
        }
        let group = key.string("group")?;
        key.finish()?;
        let time = Reader::value(kind, value, |reader| reader.i64("time"))?;
        self.group_or_new(&group).empty_time =
            time.map_or(EmptyTime::Unrecorded, |wall_ms| EmptyTime::Recorded { wall_ms });
        self.drop_if_vacant(&group);
        Ok(())
    }
}

impl Turn<'_> {
    /// To be called when the last member is gone, after the record of the new group epoch.
    pub(super) fn record_empty_time(&mut self) {
        self.write_empty_time(EmptyTime::Recorded { wall_ms: self.now.wall_ms });
    }

    pub(super) fn forget_empty_time(&mut self) {
        if self.group.empty_time != EmptyTime::Unrecorded {
            self.write_empty_time(EmptyTime::Unrecorded);
        }
    }

    /// A group that became empty under an older release gets the full retention from now on.
    fn record_missing_empty_time(&mut self) {
        let needs_record = self.group.consumers.is_some() || self.group.streams.is_some();
        if needs_record && self.group.is_empty() && self.group.empty_time.wall_ms().is_none() {
            self.record_empty_time();
        }
    }

    fn write_empty_time(&mut self, time: EmptyTime) {
        let mut key = Writer::new();
        key.i16(EMPTY_TIME_KEY);
        key.string(&self.group.id);
        let value = Writer::value(&time.wall_ms(), |out, wall_ms| out.i64(*wall_ms));
        self.encoded.push((key.finish(), value));
        self.group.empty_time = time;
    }

    fn expired(&self) -> Vec<(String, i32)> {
        let group = &self.group;
        let empty_since = match group.state() {
            State::Empty if group.is_empty() => {
                let classic = group.protocol_type.is_some().then_some(group.state_since_ms);
                classic.max(group.empty_time.wall_ms())
            }
            // It has members of another protocol.
            State::Empty => None,
            State::Stable if group.is_consumer_group() && group.knows_subscriptions() => None,
            _ => return Vec::new(),
        };
        let is_expired = |value: &OffsetValue| match value.expire_timestamp {
            -1 => {
                let since = value.commit_timestamp.max(empty_since.unwrap_or(i64::MIN));
                self.now.wall_ms.saturating_sub(since) >= self.config.offsets_retention_ms
            }
            expire_timestamp => self.now.wall_ms >= expire_timestamp,
        };
        let mut expired = Vec::new();
        for (topic, known) in &group.offsets {
            if !group.is_empty() && group.is_subscribed_to(topic) {
                continue;
            }
            let past = known.iter().filter(|(_, value)| is_expired(value));
            expired.extend(past.map(|(partition, _)| (topic.clone(), *partition)));
        }
        expired.retain(|key| !group.pending_offsets.contains_key(key));
        expired
    }
}
