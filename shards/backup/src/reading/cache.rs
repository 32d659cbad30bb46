//! Parts of objects in memory, within a fixed budget. Belongs to one shard.
//!
//! Room is reserved before a load. A load is a task of its own, so all readers of a part share it, and one that
//! gives up loses nothing. A part that nobody has used yet keeps its room for a while, so that many readers cannot
//! drive out each other's parts for ever.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use rt::{Instant, Notify, Shard};

use crate::Error;

/// For how long an unused part keeps its room.
const PROTECTION: Duration = Duration::from_secs(3);
/// For how long a failed load is the answer.
const FAILURE_KEPT: Duration = Duration::from_secs(1);
/// How often a reader without room looks whether a protection has ended.
const ROOM_CHECK: Duration = Duration::from_millis(250);
/// What a part costs at least.
const PART_MIN_BYTES: u64 = 4096;

/// The id of an object, and a position in it.
pub(super) type Key = ([u8; 16], u64);

pub(super) struct Cache<T>(Rc<Inner<T>>);

struct Inner<T> {
    shard: Shard,
    budget_bytes: u64,
    parts: RefCell<BTreeMap<Key, Part<T>>>,
    /// The sum over `parts`; at most `budget_bytes`.
    used_bytes: Cell<u64>,
    loads: Cell<u64>,
    freed: Notify,
}

struct Part<T> {
    bytes: u64,
    /// None during the load.
    value: Option<Result<T, Error>>,
    loaded: Notify,
    touched: Instant,
    is_used: bool,
}

impl<T: Clone + 'static> Cache<T> {
    pub fn new(shard: &Shard, budget_bytes: u64) -> Cache<T> {
        let (parts, used_bytes, loads) = Default::default();
        Cache(Rc::new(Inner {
            shard: shard.clone(),
            budget_bytes,
            parts,
            used_bytes,
            loads,
            freed: Notify::new(),
        }))
    }

    pub fn budget_bytes(&self) -> u64 {
        self.0.budget_bytes
    }

    pub fn used_bytes(&self) -> u64 {
        self.0.used_bytes.get()
    }

    pub fn loads(&self) -> u64 {
        self.0.loads.get()
    }

    /// Waits for room and for the load. May be cancelled.
    pub async fn get<F>(&self, key: Key, bytes: u64, load: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>> + 'static,
    {
        loop {
            if !self.start(key, bytes, &load) {
                rt::either(self.0.freed.notified(), self.0.shard.sleep(ROOM_CHECK)).await;
                continue;
            }
            let loaded = {
                let parts = self.0.parts.borrow();
                match &parts[&key].value {
                    Some(value) => return value.clone(),
                    None => parts[&key].loaded.clone(),
                }
            };
            loaded.notified().await;
        }
    }

    /// Begins a load unless the part is there. False if there is no room.
    pub fn start<F>(&self, key: Key, bytes: u64, load: impl Fn() -> F) -> bool
    where
        F: Future<Output = Result<T, Error>> + 'static,
    {
        let (inner, now) = (&self.0, self.0.shard.now());
        let is_over = |part: &Part<T>| {
            matches!(part.value, Some(Err(_))) && part.touched + FAILURE_KEPT <= now
        };
        if inner.parts.borrow().get(&key).is_some_and(|part| !is_over(part)) {
            return true;
        }
        inner.remove(key);
        // A longer part takes the whole cache.
        let bytes = bytes.max(PART_MIN_BYTES).min(inner.budget_bytes);
        if !inner.make_room(bytes, now) {
            return false;
        }
        let part = Part { bytes, value: None, loaded: Notify::new(), touched: now, is_used: false };
        inner.parts.borrow_mut().insert(key, part);
        inner.used_bytes.set(inner.used_bytes.get() + bytes);
        inner.loads.set(inner.loads.get() + 1);
        let (own, loading) = (inner.clone(), load());
        let fill = async move {
            let value = loading.await;
            let mut parts = own.parts.borrow_mut();
            let part = parts.get_mut(&key).expect("a part stays during its load");
            (part.is_used, part.touched) = (value.is_err(), own.shard.now());
            part.value = Some(value);
            part.loaded.notify_all();
        };
        inner.shard.spawn(fill).detach();
        true
    }

    /// A reader has got something of a part. If that was its end, the part may go.
    pub fn touch(&self, key: Key, is_used: bool) {
        if let Some(part) = self.0.parts.borrow_mut().get_mut(&key) {
            (part.is_used, part.touched) = (is_used, self.0.shard.now());
        }
        if is_used {
            self.0.freed.notify_one();
        }
    }
}

impl<T> Inner<T> {
    fn make_room(&self, bytes: u64, now: Instant) -> bool {
        let fits = |bytes| self.used_bytes.get() + bytes <= self.budget_bytes;
        if fits(bytes) {
            return true;
        }
        let may_go = |(key, part): (&Key, &Part<T>)| {
            let is_free =
                part.value.is_some() && (part.is_used || part.touched + PROTECTION <= now);
            is_free.then_some((!part.is_used, part.touched, *key))
        };
        let mut candidates: Vec<_> = self.parts.borrow().iter().filter_map(may_go).collect();
        candidates.sort_unstable();
        for (.., key) in candidates {
            // A little more than is needed, so that not every load pays for this search.
            if fits(bytes + self.budget_bytes / 32) {
                break;
            }
            self.remove(key);
        }
        fits(bytes)
    }

    fn remove(&self, key: Key) {
        if let Some(part) = self.parts.borrow_mut().remove(&key) {
            self.used_bytes.set(self.used_bytes.get() - part.bytes);
        }
    }
}
