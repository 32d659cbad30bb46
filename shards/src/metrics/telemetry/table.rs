//! The last push of each client instance, within limits for each user and for the node.
//!
//! An instance belongs to its user, so nobody can replace another user's series. When it has closed or is silent, only
//! the two series remain that an alert may still need. Pure.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use rt::Instant;
use uuid::Uuid;

use super::otlp::{Pushed, PREFIX};
use crate::metrics::Labels;

/// For the series as they are exported, so that these also limit a scrape.
const USER_MAX_BYTES: usize = 8 << 20;
const NODE_MAX_BYTES: usize = 32 << 20;
/// What an instance counts besides its series.
const INSTANCE_BYTES: usize = 1024;
/// The punctuation and the value of a series.
const SERIES_BYTES: usize = 28;
/// A user may push 4 MiB in a second, after decompression, and save that for ten seconds.
const TIME_PER_BYTE: Duration = Duration::from_nanos(240);
const SAVED_MAX: Duration = Duration::from_secs(10);
/// What a push counts at least.
const PUSH_BYTES: usize = 4096;
/// An instance that has missed three pushes has gone. A short pause must not end its series.
const KEPT_MIN: Duration = Duration::from_secs(30);
/// Records that a producer has given up stay for this long, so that a scrape sees them.
const FAILURES_KEPT: Duration = Duration::from_secs(300);
/// A consumer that hangs may stop pushing. The time since its last poll then grows while it is connected, for this long.
const LAST_POLL_KEPT: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Table {
    users: BTreeMap<String, User>,
    /// Of all users together.
    size_bytes: usize,
    /// The series that have exceeded a limit, and the pushes that were refused.
    pub dropped: u64,
    pub refused: u64,
}

#[derive(Default)]
struct User {
    instances: BTreeMap<Uuid, Instance>,
    size_bytes: usize,
    /// When its pushes so far are paid for.
    paid_at: Instant,
}

#[derive(Clone)]
pub(super) struct Instance {
    pub client_id: String,
    /// The labels that each of its series gets.
    pub owner: Labels,
    size_bytes: usize,
    pub series: Arc<[(String, String, f64)]>,
    pushed_at: Instant,
    interval: Duration,
    /// Of its last push, unless it has closed or a later push was refused.
    connection: Weak<()>,
    /// Up to this time, the time since its last poll is known.
    known_until: Instant,
    has_ended: bool,
}

impl Instance {
    /// Returns whether any series is left.
    fn expire(&mut self, now: Instant) -> bool {
        let silence = now.saturating_since(self.pushed_at);
        if !self.has_ended && silence < KEPT_MIN.max(3 * self.interval) {
            return true;
        }
        let is_hanging = self.connection.strong_count() > 0 && silence < LAST_POLL_KEPT;
        let more_s = now.saturating_since(self.known_until).as_secs_f64();
        let remaining = |(name, labels, value): &(String, String, f64)| {
            let value = match name.strip_prefix(PREFIX).filter(|_| labels.is_empty())? {
                "producer_record_error_total" if *value > 0.0 && silence < FAILURES_KEPT => *value,
                "consumer_last_poll_seconds_ago" if *value >= 0.0 && is_hanging => value + more_s,
                _ => return None,
            };
            Some((name.clone(), String::new(), value))
        };
        self.series = self.series.iter().filter_map(remaining).collect();
        self.known_until = now;
        let sizes = self.series.iter().map(|it| series_bytes(&self.owner, it));
        self.size_bytes = INSTANCE_BYTES + self.owner.as_str().len() + sizes.sum::<usize>();
        !self.series.is_empty()
    }
}

fn series_bytes(owner: &Labels, (name, labels, _): &(String, String, f64)) -> usize {
    SERIES_BYTES + name.len() + owner.as_str().len() + labels.len()
}

impl Table {
    /// Whether the rates of the instance and of its user allow a push.
    pub(crate) fn admits(&mut self, (user, id): (&str, Uuid), is_last: bool, now: Instant) -> bool {
        let is_early = |it: &Instance| !is_last && now < it.pushed_at + it.interval / 2;
        let is_refused = self.users.get(user).is_some_and(|user| {
            user.paid_at > now + SAVED_MAX || user.instances.get(&id).is_some_and(is_early)
        });
        if !is_refused {
            self.charge(user, PUSH_BYTES, now);
        }
        !is_refused
    }

    pub(crate) fn charge(&mut self, user: &str, bytes: usize, now: Instant) {
        let user = self.users.entry(user.to_owned()).or_default();
        user.paid_at = user.paid_at.max(now) + TIME_PER_BYTE * bytes as u32;
    }

    /// Returns whether the instance is new here.
    pub(crate) fn put(
        &mut self,
        (name, id): (&str, Uuid),
        (client_id, interval, connection): (String, Duration, Weak<()>),
        Pushed { mut series, dropped }: Pushed,
        now: Instant,
    ) -> bool {
        let is_new = !self.remove(name, id);
        let user = self.users.entry(name.to_owned()).or_default();
        let space = (USER_MAX_BYTES - user.size_bytes).min(NODE_MAX_BYTES - self.size_bytes);
        let text = metadata::base64url(id);
        let owner =
            Labels::of(&[("user", name), ("client_id", &client_id), ("client_instance_id", &text)]);
        let (mut size_bytes, count) = (INSTANCE_BYTES + owner.as_str().len(), series.len());
        series.retain(|it| {
            let more = series_bytes(&owner, it);
            (size_bytes + more <= space).then(|| size_bytes += more).is_some()
        });
        self.dropped += dropped + (count - series.len()) as u64;
        if size_bytes > space {
            return false;
        }
        user.size_bytes += size_bytes;
        self.size_bytes += size_bytes;
        let instance = Instance {
            client_id,
            owner,
            size_bytes,
            series: series.into(),
            pushed_at: now,
            interval,
            connection,
            known_until: now + interval,
            has_ended: false,
        };
        user.instances.insert(id, instance);
        is_new
    }

    /// The client has closed.
    pub(crate) fn end(&mut self, (name, id): (&str, Uuid), now: Instant) {
        let Some(user) = self.users.get_mut(name) else { return };
        let Some(instance) = user.instances.get_mut(&id) else { return };
        (instance.has_ended, instance.connection) = (true, Weak::new());
        let before = instance.size_bytes;
        let stays = instance.expire(now);
        user.size_bytes -= before - instance.size_bytes;
        self.size_bytes -= before - instance.size_bytes;
        if !stays {
            self.remove(name, id);
        }
    }

    /// The client is not silent, although its series get older.
    pub(crate) fn note_refusal(&mut self, (user, id): (&str, Uuid)) {
        self.refused += 1;
        if let Some(instance) = self.users.get_mut(user).and_then(|it| it.instances.get_mut(&id)) {
            instance.connection = Weak::new();
        }
    }

    /// Returns whether the instance was here.
    pub(crate) fn remove(&mut self, user: &str, id: Uuid) -> bool {
        let Some(user) = self.users.get_mut(user) else { return false };
        let Some(instance) = user.instances.remove(&id) else { return false };
        user.size_bytes -= instance.size_bytes;
        self.size_bytes -= instance.size_bytes;
        true
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        for user in self.users.values_mut() {
            user.instances.retain(|_, it| it.expire(now));
            user.size_bytes = user.instances.values().map(|it| it.size_bytes).sum();
        }
        self.users.retain(|_, user| !user.instances.is_empty() || user.paid_at > now);
        self.size_bytes = self.users.values().map(|it| it.size_bytes).sum();
    }

    /// Each with its user.
    pub(crate) fn instances(&self) -> impl Iterator<Item = (&str, &Instance)> {
        let users = self.users.iter();
        users.flat_map(|(name, user)| user.instances.values().map(move |it| (&**name, it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn put(table: &mut Table, user: &str, id: u128, count: usize) -> bool {
        let pushed = Pushed { series: vec![Default::default(); count], dropped: 0 };
        table.put(
            (user, Uuid::from_u128(id)),
            (String::new(), SECOND, Weak::new()),
            pushed,
            Instant::ZERO,
        )
    }

    #[test]
    fn a_silent_client_keeps_its_failures_and_a_connected_one_its_last_poll() {
        let (mut table, connection) = (Table::default(), Arc::new(()));
        let names = ["producer_record_error_total", "consumer_last_poll_seconds_ago", "other"];
        let series = names.map(|it| (format!("{PREFIX}{it}"), String::new(), 2.0)).into();
        let terms = (String::new(), SECOND, Arc::downgrade(&connection));
        table.put(("a", Uuid::nil()), terms, Pushed { series, dropped: 0 }, Instant::ZERO);
        let mut values = |seconds| {
            table.expire(Instant::ZERO + seconds * SECOND);
            Vec::from_iter(table.instances().flat_map(|(_, it)| it.series.iter().map(|it| it.2)))
        };
        assert_eq!([29, 31, 301].map(&mut values), [&[2.0; 3][..], &[2.0, 32.0], &[302.0]]);
        drop(connection);
        assert!(values(302).is_empty());
    }

    #[test]
    fn one_user_cannot_take_the_series_or_the_rate_of_another() {
        let (mut table, start) = (Table::default(), Instant::ZERO);
        (0..100).for_each(|id| _ = put(&mut table, "greedy", id, 2000));
        assert!((USER_MAX_BYTES - 2000..=USER_MAX_BYTES).contains(&table.size_bytes));
        assert!(table.dropped > 100_000 && put(&mut table, "modest", 0, 10));
        let before = table.size_bytes;
        assert!(!put(&mut table, "modest", 0, 10) && table.size_bytes == before);
        assert_eq!(table.instances().last().unwrap().1.series.len(), 10);

        let new = Uuid::from_u128(500);
        assert!(!table.admits(("modest", Uuid::nil()), false, start + SECOND / 4));
        let admitted = (0..20_000).filter(|_| table.admits(("greedy", new), false, start)).count();
        assert!((10_000..10_500).contains(&admitted), "{admitted}");
        assert!(table.admits(("modest", Uuid::nil()), false, start + SECOND));
        assert!(table.admits(("greedy", new), false, start + SECOND));

        table.expire(start + 29 * SECOND);
        assert_eq!(table.size_bytes, before);
        table.expire(start + 31 * SECOND);
        assert!(table.size_bytes == 0 && table.users.is_empty());
    }
}
