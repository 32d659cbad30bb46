//! Parts of objects in memory, within a fixed budget. Belongs to one shard.
//!
//! Space is reserved before a load. A load is a task of its own, so all readers of a part share it, and one that
//! gives up loses nothing. A part that nobody has used yet keeps its space for a while, so that many readers cannot
//! drive out each other's parts for ever. Parts without space wait in a queue, or else the readers that have space
//! would keep it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use rt::{Instant, Notify, Shard};

use crate::Error;

/// For how long an unused part keeps its space.
const PROTECTION: Duration = Duration::from_secs(3);
/// For how long a failed load is the response.
const FAILURE_KEPT: Duration = Duration::from_secs(1);
/// How often a reader without space looks whether a protection has ended.
const SPACE_CHECK: Duration = Duration::from_millis(250);
/// For how long a part keeps its place in the queue while nobody asks for it, as between two fetches.
const WISH_KEPT: Duration = Duration::from_secs(2);
/// Readers of further parts try again later.
const WISHES_MAX: usize = 4096;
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
    /// The keys of `wishes`, the oldest first. None of them is in `parts`.
    queue: RefCell<VecDeque<Key>>,
    wishes: RefCell<BTreeMap<Key, Wish<T>>>,
}

/// A part that waits for space.
struct Wish<T> {
    bytes: u64,
    loading: Loading<T>,
    loaded: Notify,
    asked: Instant,
}

type Loading<T> = Pin<Box<dyn Future<Output = Result<T, Error>>>>;

struct Part<T> {
    bytes: u64,
    /// None during the load.
    value: Option<Result<T, Error>>,
    loaded: Notify,
    touched: Instant,
    is_used: bool,
}

impl<T: Clone + 'static> Cache<T> {
    pub(crate) fn new(shard: &Shard, budget_bytes: u64) -> Cache<T> {
        let (parts, used_bytes, loads, queue, wishes) = Default::default();
        let shard = shard.clone();
        Cache(Rc::new(Inner { shard, budget_bytes, parts, used_bytes, loads, queue, wishes }))
    }

    pub(crate) fn budget_bytes(&self) -> u64 {
        self.0.budget_bytes
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.0.used_bytes.get()
    }

    pub(crate) fn loads(&self) -> u64 {
        self.0.loads.get()
    }

    /// Waits for space and for the load. May be cancelled.
    pub(crate) async fn get<F>(
        &self,
        key: Key,
        bytes: u64,
        load: impl Fn() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>> + 'static,
    {
        loop {
            self.advance();
            if !self.start(key, bytes, &load) {
                let loaded = self.wish(key, bytes, &load);
                rt::either(loaded.notified(), self.0.shard.sleep(SPACE_CHECK)).await;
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

    /// Begins a load unless the part is there. False if there is no space, or if others wait for some.
    pub(crate) fn start<F>(&self, key: Key, bytes: u64, load: impl Fn() -> F) -> bool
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
        let has_space = inner.queue.borrow().is_empty() && inner.make_space(inner.cost(bytes), now);
        if has_space {
            self.begin(key, inner.cost(bytes), Box::pin(load()), Notify::new());
        }
        has_space
    }

    /// Puts a part into the queue, or keeps it there. Returns what tells of the end of its load.
    fn wish<F>(&self, key: Key, bytes: u64, load: impl Fn() -> F) -> Notify
    where
        F: Future<Output = Result<T, Error>> + 'static,
    {
        let (mut wishes, asked) = (self.0.wishes.borrow_mut(), self.0.shard.now());
        if let Some(wish) = wishes.get_mut(&key) {
            wish.asked = asked;
            return wish.loaded.clone();
        }
        let loaded = Notify::new();
        if wishes.len() < WISHES_MAX {
            let (bytes, loading) = (self.0.cost(bytes), Box::pin(load()));
            wishes.insert(key, Wish { bytes, loading, loaded: loaded.clone(), asked });
            self.0.queue.borrow_mut().push_back(key);
        }
        loaded
    }

    /// Begins the loads at the head of the queue for which there is space.
    fn advance(&self) {
        let (inner, now) = (&self.0, self.0.shard.now());
        let (mut queue, mut wishes) = (inner.queue.borrow_mut(), inner.wishes.borrow_mut());
        while let Some(key) = queue.front().copied() {
            let is_wanted = wishes[&key].asked + WISH_KEPT > now;
            if is_wanted && !inner.make_space(wishes[&key].bytes, now) {
                return;
            }
            queue.pop_front();
            if let Some(wish) = wishes.remove(&key).filter(|_| is_wanted) {
                self.begin(key, wish.bytes, wish.loading, wish.loaded);
            }
        }
    }

    /// The space must be there.
    fn begin(&self, key: Key, bytes: u64, loading: Loading<T>, loaded: Notify) {
        let inner = &self.0;
        let part = Part { bytes, value: None, loaded, touched: inner.shard.now(), is_used: false };
        inner.parts.borrow_mut().insert(key, part);
        inner.used_bytes.set(inner.used_bytes.get() + bytes);
        inner.loads.set(inner.loads.get() + 1);
        let own = inner.clone();
        let fill = async move {
            let value = loading.await;
            let mut parts = own.parts.borrow_mut();
            let part = parts.get_mut(&key).expect("a part stays during its load");
            (part.is_used, part.touched) = (value.is_err(), own.shard.now());
            part.value = Some(value);
            part.loaded.notify_all();
        };
        inner.shard.spawn(fill).detach();
    }

    /// A reader has got something of a part. If that was its end, the part may go.
    pub(crate) fn touch(&self, key: Key, is_used: bool) {
        if let Some(part) = self.0.parts.borrow_mut().get_mut(&key) {
            (part.is_used, part.touched) = (is_used, self.0.shard.now());
        }
        if is_used {
            self.advance();
        }
    }
}

impl<T> Inner<T> {
    /// A part that is longer than the budget takes the whole cache.
    fn cost(&self, bytes: u64) -> u64 {
        bytes.max(PART_MIN_BYTES).min(self.budget_bytes)
    }

    fn make_space(&self, bytes: u64, now: Instant) -> bool {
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

#[cfg(test)]
mod tests {
    use rt::sim::{SimOptions, Simulation};

    use super::*;

    #[test]
    fn readers_without_space_get_their_turn() {
        const READERS: usize = 10;
        let (sim, served) =
            (Simulation::new(1, SimOptions::default()), Rc::new(RefCell::new([0; READERS])));
        let counts = served.clone();
        sim.add_node("node", 1, move |shard| {
            let cache = Rc::new(Cache::new(&shard, 2 * PART_MIN_BYTES));
            let read = |reader: usize| {
                let (cache, shard, counts) = (cache.clone(), shard.clone(), counts.clone());
                async move {
                    for position in 0..u64::MAX {
                        let key = ([reader as u8; 16], position);
                        let load = || {
                            let shard = shard.clone();
                            async move {
                                shard.sleep(Duration::from_millis(47)).await;
                                Ok(())
                            }
                        };
                        cache.get(key, PART_MIN_BYTES, load).await.unwrap();
                        cache.touch(key, true);
                        counts.borrow_mut()[reader] += 1;
                    }
                }
            };
            let readers = futures_util::future::join_all((0..READERS).map(read));
            async move { drop(readers.await) }
        });
        sim.run_for(Duration::from_secs(5));
        // The space suffices for 21 parts each.
        assert!(served.borrow().iter().all(|parts| *parts >= 10), "{served:?}");
    }
}
