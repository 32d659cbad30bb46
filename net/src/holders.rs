//! How much of each limit on state a user holds on this node. All shards share it.
//!
//! Nothing is stored: state counts for the user whose request has made this node keep it, so what a
//! start or a failover has loaded belongs to nobody at first. Anonymous clients hold nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// The number of state limits.
pub(crate) const LIMITS: usize = 6;
/// A producer is looked up a moment after it was noted. With fewer, a flood could displace it meanwhile.
const PRODUCERS_MAX: usize = 8192;

/// One user. It is forgotten with its last connection and its last state.
#[derive(Clone, Debug)]
pub struct Holder(Arc<Held>);

#[derive(Debug)]
struct Held {
    user: Arc<str>,
    amounts: [AtomicU64; LIMITS],
}

impl Holder {
    pub fn user(&self) -> &str {
        &self.0.user
    }

    pub(crate) fn amount(&self, limit: usize) -> u64 {
        self.0.amounts[limit].load(Relaxed)
    }

    pub(crate) fn add(&self, limit: usize, amount: usize) {
        self.0.amounts[limit].fetch_add(amount as u64, Relaxed);
    }

    pub(crate) fn subtract(&self, limit: usize, amount: usize) {
        let before = self.0.amounts[limit].fetch_sub(amount as u64, Relaxed);
        debug_assert!(before >= amount as u64, "a user gives back only what it holds");
    }

    pub(crate) fn is(&self, other: &Holder) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Holders(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    users: BTreeMap<Arc<str>, Weak<Held>>,
    /// The size of `users` after forgotten ones were last removed.
    swept: usize,
    /// The newer and the older half.
    producers: [BTreeMap<i64, Holder>; 2],
}

impl Holders {
    pub fn named(&self, user: &str) -> Holder {
        let mut known = self.lock();
        if let Some(held) = known.users.get(user).and_then(Weak::upgrade) {
            return Holder(held);
        }
        if known.users.len() >= 2 * known.swept {
            known.users.retain(|_, held| held.strong_count() > 0);
            known.swept = known.users.len();
        }
        let held = Arc::new(Held { user: user.into(), amounts: Default::default() });
        known.users.insert(held.user.clone(), Arc::downgrade(&held));
        Holder(held)
    }

    pub fn all(&self) -> Vec<Holder> {
        self.lock().users.values().filter_map(Weak::upgrade).map(Holder).collect()
    }

    /// Tells the partitions, on any shard, whose producer this is.
    pub fn note_producer(&self, id: i64, holder: &Holder) {
        let [newer, older] = &mut self.lock().producers;
        if newer.len() >= PRODUCERS_MAX / 2 {
            *older = std::mem::take(newer);
        }
        newer.insert(id, holder.clone());
    }

    pub fn of_producer(&self, id: i64) -> Option<Holder> {
        self.lock().producers.iter().find_map(|half| half.get(&id)).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
