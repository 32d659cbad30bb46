//! Chooses the idle transactional ids that expire early when a node is near `transactions_max_bytes`.
//!
//! An id is idle while it has no open or prepared transaction. It counts for three nested *holders*: its
//! user, its *family* (the user's ids that differ only in numbers: one job), and its *series* (those
//! that differ only in the last number: one writer of that job). The choice descends from the user that
//! holds most to the largest family and series that have ids to spare, and takes the longest-idle id there.
//!
//! Only ids that newer ones have replaced give way. One that was initialised again, or has begun a second
//! transaction, is in *repeated use* and takes no part. Nor does a holder give way whose ids have all been
//! used since it last took a new one.
//!
//! The ids of a job are spread over all coordinators, so the shards of a node share one [`Index`]. Any
//! coordinator may choose an id, which is then *due*. Only its own coordinator expires it, unless it is
//! used first. Each operation takes logarithmic time, and nothing waits while it holds the lock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use net::state_limits::StateLimit;
use rt::Shard;

use super::coordinator::id_bytes;

#[cfg(test)]
mod tests;

/// A series keeps this many ids. Flink commits the ids of its last checkpoints again after a restore, and
/// retains one by default. With more, fewer writers fit before their families must give way as a whole.
const SERIES_KEEPS: usize = 100;
/// A family or a user keeps this many, since all writers of a job share them.
const FAMILY_KEEPS: usize = 1000;
/// Under a small limit, a family or a user keeps one id per this many bytes of the limit, but at least
/// [`SERIES_KEEPS`]. More than 200 families are needed to fill the default limit with ids that cannot expire early.
const LIMIT_BYTES_PER_KEPT_ID: u64 = 128 << 10;
/// The most ids that are chosen, and that are expired, before other tasks run.
const STEP_IDS: usize = 256;
/// An id that expires sooner after its last use expires young: its producer may well be running.
const YOUNG_MS: i64 = 3_600_000;
/// The low bits of a [`Stamp`], which order the ids of one millisecond.
const SERIAL_BITS: u32 = 20;

/// The hash of the principal that last initialised an id. It is stored, so the function must not change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct User(pub u64);

impl User {
    /// Also the user of ids from older releases. It stands for many, so it never gives way as a whole.
    pub(crate) const ANONYMOUS: User = User(0);

    pub(crate) fn named(principal: &str) -> User {
        match principal {
            "User:ANONYMOUS" => User::ANONYMOUS,
            _ => User(fnv(principal.bytes())),
        }
    }
}

/// What is stored of an id's past, so that the next coordinator makes the same choice.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Origin {
    pub user: User,
    pub usage: Usage,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Usage {
    /// An older release has written the record. The id counts as created at its last use.
    #[default]
    Unknown,
    /// It was initialised once, at this wall-clock time, and has begun at most one transaction.
    Single {
        created_ms: i64,
    },
    Repeated,
}

/// The ids of one coordinator.
#[derive(Default)]
pub(super) struct IdleIds {
    /// With the number of this coordinator. None while it takes no part.
    node: Option<(NodeIds, u64)>,
    /// An id has a stamp exactly while it is in the node's index.
    all: BTreeMap<Arc<str>, (Origin, Option<Stamp>)>,
}

impl IdleIds {
    /// Takes part in the node's choice, with these idle ids and the times of their last use.
    pub(crate) fn join<'a>(&mut self, node: NodeIds, idle: impl Iterator<Item = (&'a str, i64)>) {
        let number = {
            let mut index = node.lock();
            self.all.iter().for_each(|(id, (origin, _))| index.count(origin.user, id, true));
            index.coordinators += 1;
            index.coordinators
        };
        self.node = Some((node, number));
        idle.for_each(|(id, used_ms)| self.enter(id, used_ms, |index| index.stamp_at(used_ms)));
    }

    pub(crate) fn leave(&mut self) {
        let Some((node, _)) = self.node.take() else { return };
        for (id, (origin, stamp)) in &mut self.all {
            let mut index = node.lock();
            index.count(origin.user, id, false);
            stamp.take().into_iter().for_each(|stamp| index.remove(stamp));
        }
    }

    pub(crate) fn origin(&self, id: &str) -> Origin {
        self.all.get(id).map(|(origin, _)| *origin).unwrap_or_default()
    }

    /// To be called before any other event of this id. The id then takes no part until it is [`Self::used`].
    pub(crate) fn set_origin(&mut self, id: &str, origin: Origin) {
        self.remove(id);
        self.node.iter().for_each(|(node, _)| node.lock().count(origin.user, id, true));
        self.all.insert(id.into(), (origin, None));
    }

    pub(crate) fn note_repetition(&mut self, id: &str) {
        self.withdraw(id);
        self.all.get_mut(id).expect("it has an origin").0.usage = Usage::Repeated;
    }

    /// Whether a user has so few ids on this node that it may take one from the reserve.
    pub(crate) fn holds_little(&self, user: User) -> bool {
        self.node.as_ref().is_some_and(|(node, _)| {
            let bytes = node.lock().user_bytes.get(&user).copied().unwrap_or(0);
            user != User::ANONYMOUS && node.state_limit.is_little(bytes as u64)
        })
    }

    pub(crate) fn used(&mut self, id: &str, wall_ms: i64, is_idle: bool) {
        self.withdraw(id);
        if is_idle {
            // A clock that was set back must not make the newest ids the oldest.
            self.enter(id, wall_ms, |index| index.stamp_at(wall_ms).max(Stamp(index.newest.0 + 1)));
        }
    }

    /// To be called after its memory was given back. Otherwise another shard would choose an id in its place.
    pub(crate) fn remove(&mut self, id: &str) {
        self.withdraw(id);
        if let (Some((origin, _)), Some((node, _))) = (self.all.remove(id), &self.node) {
            node.lock().count(origin.user, id, false);
        }
    }

    /// Chooses ids for the excess of the node. Returns those that this coordinator must expire, and
    /// whether it should ask again at once.
    pub(crate) fn choose(&self) -> (Vec<Arc<str>>, bool) {
        let Some((node, number)) = &self.node else { return (Vec::new(), false) };
        if !node.state_limit.is_nearly_full() {
            return (Vec::new(), false);
        }
        let mut index = node.lock();
        let mut chosen = 0;
        while let Some(stamp) = index.next(&node.state_limit).filter(|_| chosen < STEP_IDS) {
            index.make_due(stamp);
            chosen += 1;
        }
        let own = index.due.range((*number, Stamp(0))..(number + 1, Stamp(0))).take(STEP_IDS);
        let own = Vec::from_iter(own.map(|(_, stamp)| index.ids[stamp].id.clone()));
        let has_more = chosen.max(own.len()) == STEP_IDS;
        (own, has_more)
    }

    /// Whether ids of this node are about to expire.
    pub(crate) fn make_space(&self) -> bool {
        self.node.as_ref().is_some_and(|(node, _)| {
            let index = node.lock();
            node.state_limit.is_nearly_full() && !index.due.is_empty()
                || index.next(&node.state_limit).is_some()
        })
    }

    /// Counts an id that has expired early, and logs the young ones more and more rarely.
    pub(crate) fn count_expiry(&self, id: &str, idle_ms: i64) {
        let Some((node, _)) = &self.node else { return };
        let young = {
            let expired = &mut node.lock().expired;
            expired.early += 1;
            expired.young += u64::from(idle_ms < YOUNG_MS);
            expired.young
        };
        if idle_ms < YOUNG_MS && (young.is_power_of_two() || young.is_multiple_of(100_000)) {
            tracing::warn!(
                "the transactional id {id:?} expired {} s after its last use ({young} young ids \
                 since the start): raise transactions_max_bytes, or let its application reuse its ids",
                idle_ms / 1000
            );
        }
    }

    fn enter(&mut self, id: &str, used_ms: i64, stamp: impl FnOnce(&Index) -> Stamp) {
        let Some((node, coordinator)) = &self.node else { return };
        let (id, (origin, _)) = self.all.get_key_value(id).expect("it has an origin");
        let created = match origin.usage {
            Usage::Repeated => return,
            Usage::Single { created_ms } if created_ms != used_ms => Some(Stamp::at(created_ms)),
            Usage::Single { .. } | Usage::Unknown => None,
        };
        let (id, origin, series) = (id.clone(), *origin, Holder::series_of(origin.user, id));
        let mut index = node.lock();
        let stamp = stamp(&index);
        let created = created.unwrap_or(stamp);
        index.insert(stamp, Entry { id: id.clone(), series, coordinator: *coordinator, created });
        self.all.insert(id, (origin, Some(stamp)));
    }

    fn withdraw(&mut self, id: &str) {
        let stamp = self.all.get_mut(id).and_then(|(_, stamp)| stamp.take());
        if let (Some(stamp), Some((node, _))) = (stamp, &self.node) {
            node.lock().remove(stamp);
        }
    }
}

impl Drop for IdleIds {
    fn drop(&mut self) {
        self.leave();
    }
}

/// How many transactional ids of a node have expired because of `transactions_max_bytes`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Expired {
    pub early: u64,
    /// Those of them that were idle for less than an hour.
    pub young: u64,
}

/// The idle ids of all coordinators of a node.
#[derive(Clone)]
pub(super) struct NodeIds {
    index: Arc<Mutex<Index>>,
    state_limit: StateLimit,
}

impl NodeIds {
    pub(crate) fn of(shard: &Shard) -> NodeIds {
        let state_limit = net::state_limits::StateLimits::of(shard).transactions;
        shard.common(|| NodeIds::new(state_limit))
    }

    pub(crate) fn new(state_limit: StateLimit) -> NodeIds {
        let affordable = (state_limit.max() / LIMIT_BYTES_PER_KEPT_ID).min(FAMILY_KEEPS as u64);
        let family_keeps = SERIES_KEEPS.max(affordable as usize);
        NodeIds {
            index: Arc::new(Mutex::new(Index { family_keeps, ..Index::default() })),
            state_limit,
        }
    }

    pub(crate) fn expired(&self) -> Expired {
        self.lock().expired
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// When an id was last used: wall-clock milliseconds and a serial number. Unique on a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Stamp(u64);

impl Stamp {
    /// The first one of this millisecond.
    fn at(wall_ms: i64) -> Stamp {
        Stamp((wall_ms.clamp(0, i64::MAX >> SERIAL_BITS) as u64) << SERIAL_BITS)
    }
}

/// A series, a family (`series` is 0), or a user (`family` is 0 too). Equal hashes only merge two
/// holders of one user.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Holder {
    user: User,
    family: u32,
    series: u32,
}

impl Holder {
    fn series_of(user: User, id: &str) -> Holder {
        let parts = parts(id);
        let last = parts.iter().rposition(|(_, is_number)| *is_number);
        let hash = |hides: &dyn Fn(usize) -> bool| {
            // No text in UTF-8 has this byte.
            let shown = parts.iter().enumerate().flat_map(|(at, (text, is_number))| {
                if *is_number && hides(at) {
                    &[0xff][..]
                } else {
                    text
                }
            });
            (fnv(shown.copied()) >> 32).max(1) as u32
        };
        Holder { user, family: hash(&|_| true), series: hash(&|at| Some(at) == last) }
    }

    fn parent(self) -> Option<Holder> {
        match self {
            Holder { family: 0, .. } => None,
            Holder { series: 0, .. } => Some(Holder { family: 0, ..self }),
            _ => Some(Holder { series: 0, ..self }),
        }
    }
}

/// Splits an id, and says of each part whether it is a number: a run of digits, a word of at least four
/// hexadecimal digits as in a UUID, or a word of at least 16 characters with a digit, as in a ULID.
fn parts(id: &str) -> Vec<(&[u8], bool)> {
    let mut parts = Vec::new();
    for word in
        id.as_bytes().chunk_by(|a, b| a.is_ascii_alphanumeric() == b.is_ascii_alphanumeric())
    {
        let is_hexadecimal = word.len() >= 4 && word.iter().all(u8::is_ascii_hexdigit);
        if is_hexadecimal || word.len() >= 16 && word.iter().any(u8::is_ascii_digit) {
            parts.push((word, true));
        } else {
            let runs = word.chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
            parts.extend(runs.map(|run| (run, run[0].is_ascii_digit())));
        }
    }
    parts
}

/// FNV-1a with 64 bits.
pub(super) fn fnv(bytes: impl Iterator<Item = u8>) -> u64 {
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, it| {
        (hash ^ u64::from(it)).wrapping_mul(0x100_0000_01b3)
    })
}

struct Entry {
    id: Arc<str>,
    series: Holder,
    coordinator: u64,
    created: Stamp,
}

/// Each of `ids` is either among `due`, or held by its three holders.
#[derive(Default)]
struct Index {
    ids: BTreeMap<Stamp, Entry>,
    held: BTreeSet<(Holder, Stamp)>,
    /// The number and the bytes of the ids of each holder that has any, and when it last took a new one.
    sizes: BTreeMap<Holder, (usize, usize, Stamp)>,
    /// The bytes of all ids of each user, also of those that take no part.
    user_bytes: BTreeMap<User, usize>,
    /// By parent and bytes: the holders that have ids to spare, and the parents of those.
    sparing: BTreeSet<(Option<Holder>, usize, Holder)>,
    /// By coordinator.
    due: BTreeSet<(u64, Stamp)>,
    due_bytes: usize,
    newest: Stamp,
    coordinators: u64,
    family_keeps: usize,
    expired: Expired,
}

impl Index {
    /// An unused stamp after those of this millisecond.
    fn stamp_at(&self, wall_ms: i64) -> Stamp {
        let Stamp(first) = Stamp::at(wall_ms);
        let last = self.ids.range(Stamp(first)..Stamp(first + (1 << SERIAL_BITS))).next_back();
        let mut later = (last.map_or(first, |(stamp, _)| stamp.0)..u64::MAX).map(Stamp);
        later.find(|stamp| !self.ids.contains_key(stamp)).expect("half of all stamps are later")
    }

    fn insert(&mut self, stamp: Stamp, entry: Entry) {
        self.newest = self.newest.max(stamp);
        assert!(self.ids.insert(stamp, entry).is_none(), "stamps are unique");
        self.set_held(stamp, true);
    }

    fn remove(&mut self, stamp: Stamp) {
        let entry = &self.ids[&stamp];
        match self.due.remove(&(entry.coordinator, stamp)) {
            true => self.due_bytes -= id_bytes(&entry.id),
            false => self.set_held(stamp, false),
        }
        self.ids.remove(&stamp);
        let is_balanced = self.sizes.is_empty() && self.sparing.is_empty() && self.due_bytes == 0;
        assert!(is_balanced || !self.ids.is_empty(), "nothing is counted without an id");
    }

    /// The id that gives way next, if the node would still be nearly full without those that are due.
    fn next(&self, state_limit: &StateLimit) -> Option<Stamp> {
        if state_limit.excess() <= self.due_bytes as u64 {
            return None;
        }
        let descent = std::iter::successors(self.largest(None), |it| self.largest(Some(*it)));
        descent.last().map(|holder| self.longest_idle(holder))
    }

    fn longest_idle(&self, holder: Holder) -> Stamp {
        self.held.range((holder, Stamp(0))..).next().expect("it has ids").1
    }

    fn count(&mut self, user: User, id: &str, is_added: bool) {
        let before = self.user_bytes.remove(&user).unwrap_or(0);
        let bytes = if is_added { before + id_bytes(id) } else { before - id_bytes(id) };
        self.user_bytes.extend((bytes > 0).then_some((user, bytes)));
    }

    fn make_due(&mut self, stamp: Stamp) {
        self.set_held(stamp, false);
        let entry = &self.ids[&stamp];
        self.due.insert((entry.coordinator, stamp));
        self.due_bytes += id_bytes(&entry.id);
    }

    /// The holder with most bytes among the children of `parent` that have ids to spare.
    fn largest(&self, parent: Option<Holder>) -> Option<Holder> {
        let any = Holder::default();
        let found = self.sparing.range((parent, 0, any)..(parent, usize::MAX, any)).next_back();
        found.map(|(_, _, holder)| *holder)
    }

    fn set_held(&mut self, stamp: Stamp, is_held: bool) {
        let entry = &self.ids[&stamp];
        let (series, more, created) = (entry.series, id_bytes(&entry.id), entry.created);
        // The series comes first, since a parent's entry in `sparing` depends on its children.
        for holder in std::iter::successors(Some(series), |it| it.parent()) {
            let (count, bytes, grown) = self.sizes.remove(&holder).unwrap_or_default();
            let grown = grown.max(created);
            self.sparing.remove(&(holder.parent(), bytes, holder));
            let (has_changed, count, bytes) = match is_held {
                true => (self.held.insert((holder, stamp)), count + 1, bytes + more),
                false => (self.held.remove(&(holder, stamp)), count - 1, bytes - more),
            };
            assert!(has_changed, "an id is counted once");
            self.sizes.extend((count > 0).then_some((holder, (count, bytes, grown))));
            let keeps = match holder {
                Holder { user: User::ANONYMOUS, family: 0, .. } => usize::MAX,
                Holder { series: 0, .. } => self.family_keeps,
                _ => SERIES_KEEPS,
            };
            let has_spare = count > keeps && self.longest_idle(holder) < grown;
            if has_spare || self.largest(Some(holder)).is_some() {
                self.sparing.insert((holder.parent(), bytes, holder));
            }
        }
    }
}
