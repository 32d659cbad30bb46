//! Incremental fetch sessions (KIP-227) of one shard.
//!
//! A session remembers the partitions that a client fetches and what it last got of each, so that
//! later requests and responses contain only changes. Sessions are a cache: losing one costs the
//! client a full request, nothing else. They belong to the shard on which they were created. For a
//! client that reconnects to another shard, the session is unknown.
//!
//! An incremental request reads only the partitions that are marked in the session's [`Watch`].
//!
//! Pure: events in, decisions out; time and session ids are arguments.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use indexmap::{IndexMap, IndexSet};
use net::pool::{Loan, Pool};
use net::ErrorCode;
use rt::Instant;
use uuid::Uuid;

use crate::partition::watch::Watch;

/// A session that was used more recently than this is not evicted for a new one
/// (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_AGE: Duration = Duration::from_secs(120);
/// The most partitions of a session. They stay in memory when the connection has ended; with more, clients
/// send full requests.
const PARTITIONS_MAX: usize = 100_000;
/// The most memory of all sessions of a shard, and that of a partition without its topic's name.
const ALL_MAX_BYTES: usize = 64 << 20;
const PARTITION_BYTES: usize = 100;
/// After this time a request reads all partitions, for the changes that set no mark: a follower may
/// have fallen behind, or have come into the consumer's rack.
const FULL_READ_AFTER: Duration = Duration::from_millis(500);
/// The epoch that follows the largest one: 0 and -1 have special meanings.
const FIRST_INCREMENTAL_EPOCH: i32 = 1;

/// How a request names a topic: by id from version 13 on, by name before.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum TopicKey {
    Name(String),
    Id(Uuid),
}

/// A client's request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    pub fetch_offset: i64,
    /// -1 if the client does not know it.
    pub current_leader_epoch: i32,
    /// -1 when the client does not want divergence to be checked (KIP-595).
    pub last_fetched_epoch: i32,
    pub max_bytes: i32,
}

/// The last response that a client got for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastResponse {
    pub high_watermark: i64,
    pub log_start: i64,
}

impl LastResponse {
    /// For a partition that has no response yet.
    const NOTHING: LastResponse = LastResponse { high_watermark: -1, log_start: -1 };
}

type PartitionKey = (TopicKey, i32);
pub(crate) type Asked = (TopicKey, i32, Ask);

/// Why a session request is refused at the top level, with no topics in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionError(pub ErrorCode);

/// The partitions to read for one request, in the order in which they get space in the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The session id for the response; 0 without one.
    pub session_id: i32,
    /// True if the response contains only partitions that have changed.
    pub incremental: bool,
    pub partitions: Vec<(TopicKey, i32, Ask)>,
}

/// The session fields and the partitions of one request.
#[derive(Clone, Debug)]
pub(crate) struct SessionRequest {
    pub session_id: i32,
    pub session_epoch: i32,
    /// Whether topics are named by id; one session never changes that.
    pub by_id: bool,
    pub asks: Vec<(TopicKey, i32, Ask)>,
    pub forgotten: Vec<(TopicKey, i32)>,
}

struct Session {
    /// Its slot, if the shard's own were taken.
    loan: Loan,
    epoch: i32,
    by_id: bool,
    last_used: Instant,
    bytes: usize,
    partitions: IndexMap<PartitionKey, Entry>,
    /// The highest turn so far.
    turns: u64,
    /// None before the first incremental request, and when the indexes have changed.
    watch: Option<Arc<Watch>>,
    /// None while a request has taken marks, which are lost if it gets no response.
    full_read: Option<FullRead>,
    /// The partitions whose last records were in the last response, by index, with the offset after
    /// these. A request that continues there needs no read, which would wake the partition's shard.
    drained: BTreeMap<usize, i64>,
}

struct Entry {
    ask: Ask,
    last: LastResponse,
    /// Lower ones get space first. A partition that returns data goes to the end.
    turn: u64,
}

/// The circumstances in which all partitions of a session were read.
#[derive(Clone, Copy)]
pub(crate) struct FullRead {
    pub at: Instant,
    pub image_version: u64,
    pub read_committed: bool,
}

impl Session {
    fn update(&mut self, topic: TopicKey, partition: i32, ask: Ask) {
        let key = (topic, partition);
        if let Some((index, _, entry)) = self.partitions.get_full_mut(&key) {
            let before = std::mem::replace(&mut entry.ask, ask);
            let at_end = self.drained.remove(&index).map(|end| Ask { fetch_offset: end, ..before });
            if let Some(watch) = self.watch.as_ref().filter(|_| at_end != Some(ask)) {
                watch.mark(index);
            }
            return;
        }
        self.watch = None;
        self.turns += 1;
        self.bytes += bytes_of(&key.0);
        self.partitions.insert(key, Entry { ask, last: LastResponse::NOTHING, turn: self.turns });
    }

    /// The client has not taken the records of these partitions, so it gets them again.
    fn mark_drained(&mut self) {
        let drained = std::mem::take(&mut self.drained);
        if let Some(watch) = &self.watch {
            drained.into_keys().for_each(|index| watch.mark(index));
        }
    }

    fn in_turn(&self, mut indexes: Vec<usize>) -> Vec<(usize, Asked)> {
        indexes.sort_unstable_by_key(|index| self.partitions[*index].turn);
        let partition = |index| {
            let ((topic, partition), entry) = self.partitions.get_index(index)?;
            Some((index, (topic.clone(), *partition, entry.ask)))
        };
        indexes.into_iter().filter_map(partition).collect()
    }
}

/// All sessions of one shard, `slots_max` at most, and those in borrowed slots.
pub(crate) struct Sessions {
    slots_max: usize,
    max_bytes: usize,
    pool: Pool,
    sessions: BTreeMap<i32, Session>,
}

impl Sessions {
    #[cfg(test)]
    fn new(slots_max: usize) -> Sessions {
        Sessions::with_pool(slots_max, Pool::default())
    }

    pub(crate) fn with_pool(slots_max: usize, pool: Pool) -> Sessions {
        Sessions { slots_max, max_bytes: ALL_MAX_BYTES, pool, sessions: BTreeMap::new() }
    }

    /// Lowers the memory of all sessions together.
    pub(crate) fn limit_memory(&mut self, max_bytes: u64) {
        self.max_bytes = max_bytes.min(self.max_bytes as u64) as usize;
    }

    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// The partitions of a session, each with the offset from which its client reads.
    pub(crate) fn offsets(&self, id: i32) -> impl Iterator<Item = (&TopicKey, i32, i64)> {
        let partitions = self.sessions.get(&id).into_iter().flat_map(|it| &it.partitions);
        partitions.map(|((topic, partition), entry)| (topic, *partition, entry.ask.fetch_offset))
    }

    #[cfg(test)]
    fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the partitions that a request reads. `random` becomes the id of a new session.
    #[cfg(test)]
    fn plan(
        &mut self,
        request: SessionRequest,
        now: Instant,
        random: u64,
    ) -> Result<Plan, SessionError> {
        let mut plan = self.begin(request, now, random)?;
        if let Some(session) = self.sessions.get(&plan.session_id).filter(|_| plan.incremental) {
            let all = session.in_turn((0..session.partitions.len()).collect());
            plan.partitions.extend(all.into_iter().map(|(_, partition)| partition));
        }
        Ok(plan)
    }

    /// The same, but an incremental plan lists no partitions. Its request calls [`Self::watch`],
    /// then [`Self::take_changed`] for each read, and [`Self::finish`] with its response.
    pub(crate) fn begin(
        &mut self,
        request: SessionRequest,
        now: Instant,
        random: u64,
    ) -> Result<Plan, SessionError> {
        match (request.session_id, request.session_epoch) {
            (0, -1) => Ok(full(0, request.asks)),
            (id, -1) => {
                self.sessions.remove(&id);
                Ok(full(0, request.asks))
            }
            (id, 0) => {
                self.sessions.remove(&id);
                Ok(self.open(request.by_id, request.asks, now, random))
            }
            (id, epoch) => self.resume(id, epoch, request, now),
        }
    }

    /// Returns the watch and the last full read, which is `now` if all partitions had to be marked.
    pub(crate) fn watch(&mut self, id: i32, now: FullRead) -> Option<(Arc<Watch>, FullRead)> {
        let session = self.sessions.get_mut(&id)?;
        let last = session.full_read.take().filter(|last| {
            (last.image_version, last.read_committed) == (now.image_version, now.read_committed)
                && now.at < last.at + FULL_READ_AFTER
                && session.watch.is_some()
        });
        let count = session.partitions.len();
        let watch = session.watch.get_or_insert_with(|| Watch::new(count));
        if last.is_none() {
            (0..count).for_each(|index| watch.mark(index));
        }
        Some((watch.clone(), last.unwrap_or(now)))
    }

    /// The marked partitions with their indexes. `None` if the session has been lost meanwhile.
    pub(crate) fn take_changed(&self, id: i32, watch: &Arc<Watch>) -> Option<Vec<(usize, Asked)>> {
        let session = self.sessions.get(&id)?;
        let own = session.watch.as_ref().filter(|own| Arc::ptr_eq(own, watch))?;
        Some(session.in_turn(own.take()))
    }

    /// The request has marked all partitions again that have more to give, except for `drained`.
    pub(crate) fn finish(
        &mut self,
        (id, watch): (i32, &Arc<Watch>),
        full_read: FullRead,
        drained: BTreeMap<usize, i64>,
    ) {
        let is_own = |it: &&mut Session| it.watch.as_ref().is_some_and(|it| Arc::ptr_eq(it, watch));
        if let Some(session) = self.sessions.get_mut(&id).filter(is_own) {
            session.full_read = Some(full_read);
            // Another connection may have sent a request for this session meanwhile.
            session.mark_drained();
            session.drained = drained;
        }
    }

    /// Records the response for one partition. False if an incremental response must omit the
    /// partition, because nothing has changed. `has_news`: records, an error or a divergence.
    pub(crate) fn note(
        &mut self,
        session_id: i32,
        topic: &TopicKey,
        partition: i32,
        told: LastResponse,
        has_news: bool,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(&session_id) else { return true };
        let key = (topic.clone(), partition);
        let Some(entry) = session.partitions.get_mut(&key) else { return true };
        let changed = std::mem::replace(&mut entry.last, told) != told;
        if has_news {
            session.turns += 1;
            entry.turn = session.turns;
        }
        has_news || changed
    }

    fn open(
        &mut self,
        by_id: bool,
        asks: Vec<(TopicKey, i32, Ask)>,
        now: Instant,
        random: u64,
    ) -> Plan {
        let bytes = asks.iter().map(|(topic, ..)| bytes_of(topic)).sum();
        if asks.is_empty() || asks.len() > PARTITIONS_MAX || !self.has_memory(bytes, now) {
            return full(0, asks);
        }
        let Some(loan) = self.make_space(now) else { return full(0, asks) };
        let mut id = (random as i32) & i32::MAX;
        while id == 0 || self.sessions.contains_key(&id) {
            id = id.wrapping_add(1) & i32::MAX;
        }
        let mut session = Session {
            loan,
            epoch: FIRST_INCREMENTAL_EPOCH,
            by_id,
            last_used: now,
            bytes: 0,
            partitions: IndexMap::with_capacity(asks.len()),
            turns: 0,
            watch: None,
            full_read: None,
            drained: BTreeMap::new(),
        };
        for (topic, partition, ask) in &asks {
            session.update(topic.clone(), *partition, *ask);
        }
        self.sessions.insert(id, session);
        full(id, asks)
    }

    fn resume(
        &mut self,
        id: i32,
        epoch: i32,
        request: SessionRequest,
        now: Instant,
    ) -> Result<Plan, SessionError> {
        let Some(session) = self.sessions.get_mut(&id) else {
            return Err(SessionError(ErrorCode::FetchSessionIdNotFound));
        };
        if session.epoch != epoch {
            return Err(SessionError(ErrorCode::InvalidFetchSessionEpoch));
        }
        if session.by_id != request.by_id {
            return Err(SessionError(ErrorCode::FetchSessionTopicIdError));
        }
        session.epoch = next_epoch(epoch);
        session.last_used = now;
        let bytes_before = session.bytes;
        if !request.forgotten.is_empty() {
            let forgotten: IndexSet<PartitionKey> = request.forgotten.into_iter().collect();
            session.partitions.retain(|key, _| !forgotten.contains(key));
            session.bytes = session.partitions.keys().map(|(topic, _)| bytes_of(topic)).sum();
            session.watch = None;
        }
        for (topic, partition, ask) in request.asks {
            session.update(topic, partition, ask);
        }
        session.mark_drained();
        let has_grown = bytes_before < session.bytes;
        if session.partitions.len() > PARTITIONS_MAX || has_grown && !self.has_memory(0, now) {
            self.sessions.remove(&id);
            return Err(SessionError(ErrorCode::FetchSessionIdNotFound));
        }
        Ok(Plan { session_id: id, incremental: true, partitions: Vec::new() })
    }

    /// Whether this many more bytes fit, if need be without the sessions that are old enough to go.
    fn has_memory(&mut self, bytes: usize, now: Instant) -> bool {
        let fits = |all: &Sessions| {
            all.sessions.values().map(|it| it.bytes).sum::<usize>() + bytes <= all.max_bytes
        };
        if !fits(self) {
            self.sessions.retain(|_, it| now.saturating_since(it.last_used) < EVICTION_AGE);
        }
        fits(self)
    }

    /// Finds a slot: one of the shard's own, that of the session that was unused for longest if it
    /// is old enough to go, or a borrowed one.
    fn make_space(&mut self, now: Instant) -> Option<Loan> {
        if self.sessions.values().filter(|session| session.loan.amount() == 0).count()
            < self.slots_max
        {
            return Some(self.pool.lend(0));
        }
        let oldest = self.sessions.iter().min_by_key(|(_, session)| session.last_used);
        match oldest.map(|(id, session)| (*id, session.last_used)) {
            Some((id, used)) if now.saturating_since(used) >= EVICTION_AGE => {
                self.sessions.remove(&id).map(|session| session.loan)
            }
            _ => Some(self.pool.lend(1)).filter(|loan| loan.amount() > 0),
        }
    }
}

fn bytes_of(topic: &TopicKey) -> usize {
    PARTITION_BYTES + if let TopicKey::Name(name) = topic { name.len() } else { 0 }
}

fn full(session_id: i32, partitions: Vec<(TopicKey, i32, Ask)>) -> Plan {
    Plan { session_id, incremental: false, partitions }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(FIRST_INCREMENTAL_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    fn ask(offset: i64) -> Ask {
        Ask {
            fetch_offset: offset,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            max_bytes: 1 << 20,
        }
    }

    fn topic() -> TopicKey {
        TopicKey::Name("t".to_owned())
    }

    fn request(id: i32, epoch: i32, asks: &[(i32, i64)], forgotten: &[i32]) -> SessionRequest {
        SessionRequest {
            session_id: id,
            session_epoch: epoch,
            by_id: false,
            asks: asks.iter().map(|(p, offset)| (topic(), *p, ask(*offset))).collect(),
            forgotten: forgotten.iter().map(|p| (topic(), *p)).collect(),
        }
    }

    #[test]
    fn long_names_do_not_fill_the_memory() {
        let mut sessions = Sessions::new(9);
        let mut plan = |id, epoch, seconds| {
            let asks = vec![(TopicKey::Name("t".repeat(ALL_MAX_BYTES / 2)), epoch, ask(0))];
            sessions
                .plan(SessionRequest { asks, ..request(id, epoch, &[], &[]) }, at(seconds), 7)
                .map(|it| it.session_id)
        };
        assert_eq!([plan(0, 0, 0), plan(0, 0, 1), plan(0, 0, 200)], [Ok(7), Ok(0), Ok(7)]);
        assert_eq!(plan(7, 1, 200), Err(SessionError(ErrorCode::FetchSessionIdNotFound)));
    }

    #[test]
    fn a_session_carries_changes_only() {
        let mut sessions = Sessions::new(2);
        let plan = sessions.plan(request(0, 0, &[(0, 5), (1, 6)], &[]), at(0), 7).unwrap();
        assert_eq!((plan.session_id, plan.incremental), (7, false));
        let told = LastResponse { high_watermark: 9, log_start: 0 };
        assert!(sessions.note(7, &topic(), 0, told, true));
        assert!(sessions.note(7, &topic(), 1, told, false));

        // Nothing is asked again: both are read, the one that gave data comes last.
        let plan = sessions.plan(request(7, 1, &[(0, 8)], &[]), at(1), 0).unwrap();
        assert!(plan.incremental);
        let order: Vec<_> = plan.partitions.iter().map(|(_, p, a)| (*p, a.fetch_offset)).collect();
        assert_eq!(order, [(1, 6), (0, 8)]);
        assert!(!sessions.note(7, &topic(), 1, told, false), "no news, left out");
        let moved = LastResponse { high_watermark: 10, log_start: 0 };
        assert!(sessions.note(7, &topic(), 0, moved, false), "a new high watermark is news");

        let plan = sessions.plan(request(7, 2, &[], &[0]), at(2), 0).unwrap();
        assert_eq!(plan.partitions.len(), 1);
    }

    #[test]
    fn wrong_epochs_and_ids_are_refused() {
        let mut sessions = Sessions::new(2);
        sessions.plan(request(0, 0, &[(0, 0)], &[]), at(0), 7).unwrap();
        let refused = |r: Result<Plan, SessionError>| r.unwrap_err().0;
        let skipped = sessions.plan(request(7, 2, &[], &[]), at(0), 0);
        assert_eq!(refused(skipped), ErrorCode::InvalidFetchSessionEpoch);
        let unknown = sessions.plan(request(8, 1, &[], &[]), at(0), 0);
        assert_eq!(refused(unknown), ErrorCode::FetchSessionIdNotFound);
        sessions.plan(request(7, 1, &[], &[]), at(0), 0).unwrap();
        let repeated = sessions.plan(request(7, 1, &[], &[]), at(0), 0);
        assert_eq!(refused(repeated), ErrorCode::InvalidFetchSessionEpoch);
    }

    #[test]
    fn closing_and_reopening_frees_the_slot() {
        let mut sessions = Sessions::new(1);
        sessions.plan(request(0, 0, &[(0, 0)], &[]), at(0), 7).unwrap();
        assert_eq!(sessions.plan(request(7, -1, &[(0, 0)], &[]), at(0), 0).unwrap().session_id, 0);
        assert!(sessions.is_empty());
        sessions.plan(request(0, 0, &[(0, 0)], &[]), at(0), 8).unwrap();
        let reopened = sessions.plan(request(8, 0, &[(0, 0)], &[]), at(0), 9).unwrap();
        assert_eq!((reopened.session_id, sessions.len()), (9, 1));
    }

    #[test]
    fn a_full_cache_serves_without_a_session_until_one_is_old() {
        let mut sessions = Sessions::new(1);
        sessions.plan(request(0, 0, &[(0, 0)], &[]), at(0), 7).unwrap();
        let second = sessions.plan(request(0, 0, &[(0, 0)], &[]), at(60), 8).unwrap();
        assert_eq!(second.session_id, 0);
        let third = sessions.plan(request(0, 0, &[(0, 0)], &[]), at(180), 9).unwrap();
        assert_eq!(third.session_id, 9);
    }

    #[test]
    fn a_session_does_not_grow_without_limit() {
        let mut sessions = Sessions::new(1);
        let many = |from: i32, count: usize| -> Vec<(i32, i64)> {
            (from..).take(count).map(|partition| (partition, 0)).collect()
        };
        let all = many(0, PARTITIONS_MAX + 1);
        assert_eq!(sessions.plan(request(0, 0, &all, &[]), at(0), 7).unwrap().session_id, 0);
        let most = many(0, PARTITIONS_MAX);
        assert_eq!(sessions.plan(request(0, 0, &most, &[]), at(0), 7).unwrap().session_id, 7);
        let one_more = sessions.plan(request(7, 1, &many(-1, 1), &[]), at(0), 0);
        assert_eq!(one_more.unwrap_err().0, ErrorCode::FetchSessionIdNotFound);
        assert!(sessions.is_empty());
    }

    #[test]
    fn a_session_does_not_mix_names_and_ids() {
        let mut sessions = Sessions::new(1);
        sessions.plan(request(0, 0, &[(0, 0)], &[]), at(0), 7).unwrap();
        let mixed = SessionRequest { by_id: true, ..request(7, 1, &[], &[]) };
        let refused = sessions.plan(mixed, at(0), 0).unwrap_err();
        assert_eq!(refused, SessionError(ErrorCode::FetchSessionTopicIdError));
    }
}
