//! The last push of each client instance, within limits for each user and for the node.
//!
//! An instance belongs to its user, so nobody can replace another user's series. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rt::Instant;
use uuid::Uuid;

use super::otlp::Pushed;

const USER_SERIES_MAX: usize = 50_000;
const NODE_SERIES_MAX: usize = 200_000;
/// What an instance counts besides its series.
const INSTANCE_SERIES: usize = 5;
/// A user may push 4 MiB in a second, after decompression, and save that for ten seconds.
const TIME_PER_BYTE: Duration = Duration::from_nanos(240);
const SAVED_MAX: Duration = Duration::from_secs(10);
/// What a push counts at least.
const PUSH_BYTES: usize = 4096;
/// An instance that has missed three pushes has gone. A short pause must not end its series.
const KEPT_MIN: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Table {
    users: BTreeMap<String, User>,
    /// Of all users together.
    series: usize,
    /// The series that have exceeded a limit, and the pushes that were refused.
    pub dropped: u64,
    pub refused: u64,
}

#[derive(Default)]
struct User {
    instances: BTreeMap<Uuid, Instance>,
    series: usize,
    /// When its pushes so far are paid for.
    paid_at: Instant,
}

#[derive(Clone)]
pub(super) struct Instance {
    pub client_id: String,
    pub series: Arc<[(String, String, f64)]>,
    pushed_at: Instant,
    interval: Duration,
}

impl Table {
    /// Whether the rates of the instance and of its user allow a push.
    pub fn admits(&mut self, (user, id): (&str, Uuid), now: Instant) -> bool {
        let is_early = |it: &Instance| now < it.pushed_at + it.interval / 2;
        let is_refused = self.users.get(user).is_some_and(|user| {
            user.paid_at > now + SAVED_MAX || user.instances.get(&id).is_some_and(is_early)
        });
        if !is_refused {
            self.charge(user, PUSH_BYTES, now);
        }
        !is_refused
    }

    pub fn charge(&mut self, user: &str, bytes: usize, now: Instant) {
        let user = self.users.entry(user.to_owned()).or_default();
        user.paid_at = user.paid_at.max(now) + TIME_PER_BYTE * bytes as u32;
    }

    /// Returns whether the instance is new here.
    pub fn put(
        &mut self,
        (name, id): (&str, Uuid),
        (client_id, interval): (String, Duration),
        Pushed { mut series, dropped }: Pushed,
        now: Instant,
    ) -> bool {
        let is_new = !self.remove(name, id);
        let user = self.users.entry(name.to_owned()).or_default();
        let room = (USER_SERIES_MAX - user.series).min(NODE_SERIES_MAX - self.series);
        let kept = series.len().min(room.saturating_sub(INSTANCE_SERIES));
        self.dropped += dropped + (series.len() - kept) as u64;
        if room < INSTANCE_SERIES {
            return false;
        }
        series.truncate(kept);
        user.series += INSTANCE_SERIES + kept;
        self.series += INSTANCE_SERIES + kept;
        let series = series.into();
        user.instances.insert(id, Instance { client_id, series, pushed_at: now, interval });
        is_new
    }

    /// Returns whether the instance was here.
    pub fn remove(&mut self, user: &str, id: Uuid) -> bool {
        let Some(user) = self.users.get_mut(user) else { return false };
        let Some(instance) = user.instances.remove(&id) else { return false };
        user.series -= INSTANCE_SERIES + instance.series.len();
        self.series -= INSTANCE_SERIES + instance.series.len();
        true
    }

    pub fn expire(&mut self, now: Instant) {
        for user in self.users.values_mut() {
            user.instances.retain(|_, it| now < it.pushed_at + KEPT_MIN.max(3 * it.interval));
            user.series = user.instances.values().map(|it| INSTANCE_SERIES + it.series.len()).sum();
        }
        self.users.retain(|_, user| !user.instances.is_empty() || user.paid_at > now);
        self.series = self.users.values().map(|it| it.series).sum();
    }

    /// Each with its user.
    pub fn instances(&self) -> impl Iterator<Item = (&str, Uuid, &Instance)> {
        let users = self.users.iter();
        users.flat_map(|(name, user)| user.instances.iter().map(move |(id, it)| (&**name, *id, it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn put(table: &mut Table, user: &str, id: u128, count: usize) -> bool {
        let pushed = Pushed { series: vec![Default::default(); count], dropped: 0 };
        table.put((user, Uuid::from_u128(id)), (String::new(), SECOND), pushed, Instant::ZERO)
    }

    #[test]
    fn one_user_cannot_take_the_series_or_the_rate_of_another() {
        let (mut table, start) = (Table::default(), Instant::ZERO);
        (0..100).for_each(|id| _ = put(&mut table, "greedy", id, 2000));
        assert_eq!(table.series, USER_SERIES_MAX);
        assert!(table.dropped > 150_000 && put(&mut table, "modest", 0, 10));
        assert_eq!(table.series, USER_SERIES_MAX + 15);
        assert!(!put(&mut table, "modest", 0, 20) && table.series == USER_SERIES_MAX + 25);

        let new = Uuid::from_u128(500);
        assert!(!table.admits(("modest", Uuid::nil()), start + SECOND / 4));
        let admitted = (0..20_000).filter(|_| table.admits(("greedy", new), start)).count();
        assert!((10_000..10_500).contains(&admitted), "{admitted}");
        assert!(table.admits(("modest", Uuid::nil()), start + SECOND));
        assert!(table.admits(("greedy", new), start + SECOND));

        table.expire(start + 29 * SECOND);
        assert_eq!(table.series, USER_SERIES_MAX + 25);
        table.expire(start + 31 * SECOND);
        assert!(table.series == 0 && table.users.is_empty());
    }
}
