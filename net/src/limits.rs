//! Limits for clients: frame sizes, times, requests in flight, and the shard's memory budget.
//!
//! [`Network`] is the state that all connections of one shard share. Limits have their unit in the
//! name or are `Duration`s. The memory budget counts the bytes of requests from their arrival to
//! their response, and the bytes of responses until they are sent. When it is used up, large frames are
//! no longer read, so TCP slows the clients down. Small frames are always read, because heartbeats
//! must not be delayed.

use std::cell::{Cell, OnceCell};
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use rt::{Rate, RateLimiter};

use crate::clients::Clients;
use crate::frames::LARGE_FRAME_BYTES;
use crate::phases::Phases;
use crate::pool::Pool;
use crate::registry::FRAME_MAX_BYTES;
use crate::stats::Stats;

/// Limits of each connection. The defaults are Kafka's if Kafka has the same limit.
#[derive(Debug, Clone)]
pub struct Limits {
    /// `socket.request.max.bytes`, for every API.
    pub frame_max_bytes: u32,
    /// `connections.max.idle.ms`: a connection without a request for this long is closed.
    pub idle: Duration,
    /// The time from the first byte of a frame to its last, plus a second for each
    /// `frame_bytes_per_s` bytes that have arrived.
    pub frame_grace: Duration,
    pub frame_bytes_per_s: u32,
    /// The maximum number of Produce requests of one connection that are processed at the same
    /// time. Further ones stay in the socket.
    pub in_flight_max: usize,
    /// The maximum bytes of these requests. One request is always allowed.
    pub in_flight_max_bytes: usize,
    /// Responses that are ready at the same time are written together, up to this number of bytes.
    pub write_together_max_bytes: usize,
    /// The maximum time for which a client may accept no bytes of a response.
    pub write_stall: Duration,
    /// The same while memory is short. It then also applies to a large frame of which no bytes
    /// arrive, and to the whole of a long response of the console.
    pub stall_when_short: Duration,
    /// How long requests in flight may run after the client has gone or was refused.
    pub linger: Duration,
    /// The time for a TLS handshake, and again for the first SASL login. See [`Network::allow_slow_logins`] for more.
    pub login: Duration,
    /// Whether GET, HEAD, POST, PUT, PATCH and DELETE on the Kafka port are served as HTTP.
    pub http_sniffing: bool,
    pub http_body_max_bytes: usize,
    /// An HTTP connection without a completed request for this long is closed.
    pub http_idle: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            frame_max_bytes: FRAME_MAX_BYTES,
            idle: Duration::from_secs(600),
            frame_grace: Duration::from_secs(60),
            frame_bytes_per_s: 1024,
            in_flight_max: 256,
            in_flight_max_bytes: 64 * 1024 * 1024,
            write_together_max_bytes: 1024 * 1024,
            write_stall: Duration::from_secs(600),
            stall_when_short: Duration::from_secs(10),
            linger: Duration::from_secs(30),
            login: Duration::from_secs(10),
            http_sniffing: true,
            http_body_max_bytes: 16 * 1024,
            http_idle: Duration::from_secs(120),
        }
    }
}

/// The state that the connections of one shard share. Cheap to clone; stays on its shard.
#[derive(Clone)]
pub struct Network {
    pub limits: Rc<Limits>,
    pub stats: Rc<Stats>,
    pub clients: Rc<Clients>,
    pub phases: Rc<Phases>,
    pub logins: Rc<crate::logins::Logins>,
    pub memory: MemoryBudget,
    /// For responses that describe state, which may be far larger than their requests. They count in `memory` too
    /// while they are sent.
    pub responses: MemoryBudget,
    /// For failed handshakes and logins.
    pub refusal_lines: Rc<LineBudget>,
    /// For requests that ACLs deny.
    pub denial_lines: Rc<LineBudget>,
    /// Passwords are hashed one at a time, because file operations need the same threads.
    pub password_checks: Rc<rt::Semaphore>,
    /// Changes of delegation tokens take turns.
    pub token_changes: Rc<rt::Semaphore>,
    /// The node's memory for requests and responses that linger, so that they leave the shard's budgets.
    pub(crate) lingering: Pool,
    /// The bytes that fetches may wait for from disks.
    disk_reads: Rc<rt::Semaphore>,
    /// Each connection that has had a long fetch response holds one.
    pub(crate) bulk_consumers: Rc<Tokens>,
    /// Only counts the bytes of the OffsetCommit requests in flight.
    pub(crate) commits: MemoryBudget,
    slow_logins: Rc<SlowLogins>,
    next_connection: Rc<Cell<u64>>,
    tls_warnings: Rc<RateLimiter>,
}

/// After this time, a request counts as lingering. With less, more of those that only compute or read
/// would overlap; with more, others would wait longer behind it.
const LINGER_AFTER: Duration = Duration::from_secs(1);

/// Counts the clones of its field.
#[derive(Default)]
pub(crate) struct Tokens(pub Rc<()>);

/// The connections that have exceeded [`Limits::login`].
#[derive(Default)]
struct SlowLogins {
    count_max: Cell<usize>,
    /// Each of them holds a clone.
    token: Rc<()>,
}

impl Network {
    pub fn new(limits: Limits, memory_max_bytes: usize) -> Network {
        Network {
            limits: Rc::new(limits),
            stats: Rc::new(Stats::new()),
            clients: Rc::default(),
            phases: Rc::default(),
            logins: Rc::default(),
            memory: MemoryBudget::new(memory_max_bytes),
            responses: MemoryBudget::new(memory_max_bytes.div_ceil(4)),
            lingering: Pool::default(),
            refusal_lines: Rc::default(),
            denial_lines: Rc::default(),
            password_checks: Rc::new(rt::Semaphore::new(1)),
            token_changes: Rc::new(rt::Semaphore::new(1)),
            disk_reads: Rc::new(rt::Semaphore::new(memory_max_bytes as u64 / 2)),
            bulk_consumers: Rc::default(),
            commits: MemoryBudget::new(usize::MAX),
            slow_logins: Rc::default(),
            next_connection: Rc::default(),
            tls_warnings: Rc::default(),
        }
    }

    /// Lets requests and responses that linger leave this shard's budgets, while this pool of the node has space.
    pub fn with_lingering(self, lingering: Pool) -> Network {
        Network { lingering, ..self }
    }

    /// Awaits `work`, for which the caller holds `bytes` of this shard's budgets. If it takes long,
    /// they count in the node's pool for lingering requests instead, and `release` is called.
    pub async fn hold_briefly<T>(
        &self,
        shard: &rt::Shard,
        bytes: usize,
        release: impl FnOnce(),
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        loop {
            if let Ok(result) = shard.timeout(LINGER_AFTER, &mut work).await {
                return result;
            }
            if let Some(_loan) = self.lingering.overdraw(bytes) {
                release();
                return work.await;
            }
        }
    }

    /// What a connection may hold without giving way to others. All shares together are the reserve
    /// of prompt producers, so that those within their share cannot use up the memory.
    pub(crate) fn fair_share_bytes(&self) -> usize {
        let connections = self.stats.connections_open.get().max(1) as usize;
        (self.memory.max_bytes() / PROMPT_SHARE / connections).max(LARGE_FRAME_BYTES)
    }

    /// The most that one fetch reads from segments, so that several can do so at a time.
    pub fn disk_read_max_bytes(&self) -> usize {
        (self.memory.max_bytes() / 8).max(GRANT_MIN_BYTES)
    }

    /// Waits for the turn of a read that may need the disk. Such reads get half of the memory,
    /// which leaves space for producers and for consumers of the newest records.
    pub async fn admit_disk_read(&self, bytes: usize) -> rt::Permit {
        self.disk_reads.acquire(bytes.min(self.memory.max_bytes() / 2) as u64).await
    }

    /// This number of connections may take up to [`Limits::idle`] for their handshake or login. Java's consumer makes
    /// one step of them in each call of `poll`, however seldom that is.
    pub fn allow_slow_logins(&self, count_max: usize) {
        self.slow_logins.count_max.set(count_max);
    }

    /// Resolves when a handshake or login that begins now has taken too long.
    pub(crate) async fn login_timeout(&self, shard: &rt::Shard) {
        shard.sleep(self.limits.login).await;
        let SlowLogins { count_max, token } = &*self.slow_logins;
        if Rc::strong_count(token) <= count_max.get() {
            let _held = Rc::clone(token);
            shard.sleep(self.limits.idle.saturating_sub(self.limits.login)).await;
        }
    }

    pub(crate) fn connection_id(&self) -> u64 {
        let id = self.next_connection.get() + 1;
        self.next_connection.set(id);
        id
    }

    /// Whether to log a TLS hello now. At most one line is logged in ten seconds, because a
    /// misconfigured client repeats its attempts.
    pub(crate) fn should_warn_of_tls(&self, now: rt::Instant) -> bool {
        self.tls_warnings.admits(now, Rate::once_in(Duration::from_secs(10)))
    }
}

/// Limits the log lines of one kind, so that clients cannot flood the log. Metrics count all events.
#[derive(Default)]
pub struct LineBudget(RateLimiter);

impl LineBudget {
    pub fn allows(&self, now: rt::Instant) -> bool {
        self.0.admits(now, Rate::per_second(20))
    }
}

/// The memory that requests and responses of one shard use. Invariant: `used` is the sum of the live
/// charges, and at most one of them has each overdraft.
///
/// Large frames are read only while there is space. If the budget were used up by incomplete frames,
/// they would wait for each other. So one request at a time may exceed it (the overdraft), from its
/// frame to its response. Frames that arrive slowly have an overdraft of their own, because they keep
/// it for long. Memory is therefore limited by the budget, two frames, the small frames, and a
/// reserve for responses.
#[derive(Clone)]
pub struct MemoryBudget {
    shared: Rc<Shared>,
}

struct Shared {
    max_bytes: usize,
    used: Cell<usize>,
    /// The part of `used` that requests have.
    of_requests: Cell<usize>,
    /// The part of those that slow producers have.
    of_slow: Cell<usize>,
    /// Counts what is used beyond `max_bytes`.
    pool: OnceCell<Pool>,
    /// By [`ArrivalSpeed`].
    lanes: [Lane; 2],
}

/// How fast a frame arrives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ArrivalSpeed {
    Prompt,
    /// It may use only the memory of slow producers.
    Trickle,
}

/// Each speed has its own waiters, so that a prompt request does not wake hundreds of slow frames.
#[derive(Default)]
struct Lane {
    overdrawn: Cell<bool>,
    freed: rt::Notify,
}

impl Shared {
    fn set_used(&self, bytes: usize) {
        let before = self.used.replace(bytes);
        if let Some(pool) = self.pool.get().filter(|_| before.max(bytes) > self.max_bytes) {
            pool.replace(
                before.saturating_sub(self.max_bytes),
                bytes.saturating_sub(self.max_bytes),
            );
        }
    }

    /// Only then can a task wait. The next charge that shrinks here wakes it.
    fn may_have_waiters(&self) -> bool {
        self.used.get() >= self.max_bytes - self.max_bytes / PROMPT_SHARE
    }

    fn leaves_only_reserve(&self, bytes: usize) -> bool {
        bytes >= self.max_bytes - self.max_bytes / PROMPT_SHARE
            && self.pool.get().is_none_or(|pool| pool.free() <= pool.size() / PROMPT_SHARE)
    }

    fn free_bytes(&self) -> usize {
        self.max_bytes.saturating_sub(self.used.get()) + self.pool.get().map_or(0, Pool::free)
    }
}

impl MemoryBudget {
    /// Lets this shard exceed its own bytes while the node's pool has space. Call it before the first charge.
    pub fn borrow_from(&self, pool: Pool) {
        assert_eq!(self.used_bytes(), 0);
        self.shared.pool.get_or_init(|| pool);
    }

    pub fn new(max_bytes: usize) -> MemoryBudget {
        MemoryBudget {
            shared: Rc::new(Shared {
                max_bytes,
                used: Cell::new(0),
                of_requests: Cell::new(0),
                of_slow: Cell::new(0),
                pool: OnceCell::new(),
                lanes: Default::default(),
            }),
        }
    }

    pub fn used_bytes(&self) -> usize {
        self.shared.used.get()
    }

    pub fn max_bytes(&self) -> usize {
        self.shared.max_bytes
    }

    /// Whether the budget is used up. Requests that use memory without making progress are then
    /// closed.
    pub fn is_short(&self) -> bool {
        self.used_bytes() >= self.shared.max_bytes && self.shared.free_bytes() == 0
    }

    /// Whether slow producers have all of the budget that they may take.
    pub(crate) fn needs_backpressure(&self) -> bool {
        self.shared.leaves_only_reserve(self.shared.of_slow.get())
    }

    /// Whether no more than the reserve of prompt producers is free.
    pub(crate) fn is_wanted(&self) -> bool {
        self.shared.leaves_only_reserve(self.used_bytes())
    }

    /// Resolves when a charge shrinks while the budget is short or needs backpressure.
    pub(crate) async fn freed(&self) {
        self.lane(ArrivalSpeed::Prompt).freed.notified().await;
    }

    /// Whether a quarter of the budget is used. Fetches then keep no records that they cannot send.
    pub fn is_tight(&self) -> bool {
        self.used_bytes() >= self.shared.max_bytes / 4
    }

    /// Whether half of the budget would still be free with these bytes. For memory that may not be
    /// needed.
    pub(crate) fn has_plenty(&self, bytes: usize) -> bool {
        self.used_bytes() + bytes <= self.shared.max_bytes / 2
    }

    /// Counts bytes that are already in memory, even if the budget is used up.
    pub fn charge(&self, bytes: usize) -> Charge {
        self.shared.set_used(self.shared.used.get() + bytes);
        Charge { budget: self.clone(), bytes, overdraft: None, is_request: false, is_slow: false }
    }

    /// An empty charge for the requests of a connection.
    pub(crate) fn charge_for_requests(&self) -> Charge {
        Charge { budget: self.clone(), bytes: 0, overdraft: None, is_request: true, is_slow: false }
    }

    /// Waits until there is space, then charges the bytes that a fetch may read now: `wanted`, but
    /// only a share of the free bytes, so that other fetches can run too. Call [`Charge::set`] with
    /// the actual size afterwards.
    pub async fn grant(&self, wanted: usize) -> Charge {
        loop {
            let notified = self.lane(ArrivalSpeed::Prompt).freed.notified();
            // Batches that wait for a full log can use the budget up, and must not stop consumers.
            let of_responses = self.used_bytes() - self.shared.of_requests.get();
            let reserve = (self.shared.max_bytes / RESERVE_SHARE).saturating_sub(of_responses);
            let free = self.shared.free_bytes().max(reserve);
            if free > 0 {
                return self.charge(wanted.min((free / GRANT_SHARE).max(GRANT_MIN_BYTES)));
            }
            notified.await;
        }
    }

    /// Waits until a frame may be read further: there is space, or `charge` has an overdraft, or it
    /// gets that of its speed, which is possible while `may_overdraw` returns true.
    pub(crate) async fn wait_for_space(
        &self,
        charge: &mut Charge,
        speed: ArrivalSpeed,
        may_overdraw: impl Fn() -> bool,
    ) {
        let lane = self.lane(speed);
        while !charge.is_overdraft() && !self.has_space(speed) {
            if !lane.overdrawn.get() && may_overdraw() {
                lane.overdrawn.set(true);
                charge.overdraft = Some(speed);
                return;
            }
            lane.freed.notified().await;
        }
    }

    pub(crate) fn has_space(&self, speed: ArrivalSpeed) -> bool {
        !self.is_short() && (speed == ArrivalSpeed::Prompt || !self.needs_backpressure())
    }

    fn lane(&self, speed: ArrivalSpeed) -> &Lane {
        &self.shared.lanes[speed as usize]
    }
}

/// One part in this many of the budget is reserved for producers that get their responses soon. They
/// return it many times a second, so a quarter carries more than a disk can write.
const PROMPT_SHARE: usize = 4;
/// Responses can always use one part in this many of the budget.
const RESERVE_SHARE: usize = 8;
/// A fetch gets one part in this many of the free bytes.
const GRANT_SHARE: usize = 4;
/// A fetch gets at least this many bytes, which suffices for a batch of the usual size.
const GRANT_MIN_BYTES: usize = 1024 * 1024;

/// Bytes counted against a budget until this is dropped.
pub struct Charge {
    budget: MemoryBudget,
    bytes: usize,
    overdraft: Option<ArrivalSpeed>,
    is_request: bool,
    is_slow: bool,
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether its budget is used up.
    pub(crate) fn is_short(&self) -> bool {
        self.budget.is_short()
    }

    /// Whether this charge has an overdraft.
    pub(crate) fn is_overdraft(&self) -> bool {
        self.overdraft.is_some()
    }

    /// Lets another request have the overdraft, even if the budget is still used up.
    pub(crate) fn return_overdraft(&mut self) {
        if let Some(lane) = self.overdraft.take().map(|speed| self.budget.lane(speed)) {
            assert!(lane.overdrawn.replace(false), "only its holder returns an overdraft");
            lane.freed.notify_all();
        }
    }

    /// Changes the number of bytes.
    pub fn set(&mut self, bytes: usize) {
        let shared = &self.budget.shared;
        let is_awaited = shared.may_have_waiters();
        shared.set_used(shared.used.get() - self.bytes + bytes);
        if self.is_request {
            shared.of_requests.update(|all| all - self.bytes + bytes);
        }
        if self.is_slow {
            shared.of_slow.update(|all| all - self.bytes + bytes);
        }
        let less = bytes < self.bytes;
        self.bytes = bytes;
        if is_awaited && less {
            self.budget.lane(ArrivalSpeed::Prompt).freed.notify_all();
            if self.budget.has_space(ArrivalSpeed::Trickle) {
                self.budget.lane(ArrivalSpeed::Trickle).freed.notify_all();
            }
        }
    }

    /// Sets whether the bytes belong to a slow producer.
    pub(crate) fn set_slow(&mut self, is_slow: bool) {
        if std::mem::replace(&mut self.is_slow, is_slow) != is_slow {
            let of_slow = &self.budget.shared.of_slow;
            of_slow.update(|all| if is_slow { all + self.bytes } else { all - self.bytes });
        }
    }

    /// Moves this number of bytes, and the overdraft, to a new charge.
    pub(crate) fn split(&mut self, bytes: usize) -> Charge {
        assert!(bytes <= self.bytes, "a charge cannot be split into a larger part");
        self.bytes -= bytes;
        let overdraft = std::mem::take(&mut self.overdraft);
        Charge { budget: self.budget.clone(), bytes, overdraft, ..*self }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
        self.return_overdraft();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Poll, Waker};

    #[test]
    fn the_budget_counts_live_charges() {
        let budget = MemoryBudget::new(10);
        let first = budget.charge(8);
        let second = budget.charge(8);
        assert_eq!(budget.used_bytes(), 16);
        drop(first);
        assert_eq!(budget.used_bytes(), 8);
        drop(second);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn a_busy_shard_borrows_and_the_others_keep_their_own_bytes() {
        let pool = Pool::new(100);
        let [busy, other] = [(); 2].map(|()| MemoryBudget::new(10));
        busy.borrow_from(pool.clone());
        other.borrow_from(pool.clone());
        let mut large = busy.charge(109);
        assert!(!busy.is_short());
        large.set(110);
        assert!(busy.is_short() && !other.is_short());
        let _own = other.charge(10);
        assert!(other.is_short());
        drop(large);
        assert_eq!((other.is_short(), pool.free()), (false, 100));
    }

    #[test]
    fn one_charge_at_a_time_may_exceed_the_limit() {
        let budget = MemoryBudget::new(10);
        let full = budget.charge(10);
        let (mut first, mut second) = (budget.charge(0), budget.charge(0));
        let ready = |charge: &mut Charge, may| {
            let space = budget.wait_for_space(charge, ArrivalSpeed::Prompt, || may);
            std::pin::pin!(space).poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        assert!(!ready(&mut first, false), "not while another request must be answered first");
        assert!(ready(&mut first, true));
        assert!(!ready(&mut second, true), "one at a time");
        first.set(8);
        let request = first.split(8);
        drop(first);
        assert!(!ready(&mut second, true), "it stays with the request until its answer");
        drop(request);
        assert!(ready(&mut second, true));
        drop((full, second));
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn a_fetch_gets_a_share_of_the_free_bytes() {
        let budget = MemoryBudget::new(40 << 20);
        let grant = |wanted| {
            let grant = budget.grant(wanted);
            match std::pin::pin!(grant).poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(charge) => Some(charge),
                Poll::Pending => None,
            }
        };
        assert_eq!(grant(100).expect("room").bytes(), 100);
        let large = grant(50 << 20).expect("room");
        assert_eq!(large.bytes(), 10 << 20);
        let _rest = budget.charge((30 << 20) - 1);
        let last = grant(50 << 20).expect("some room");
        assert_eq!(last.bytes(), GRANT_MIN_BYTES);
        assert!(grant(1).is_none(), "no room");
        drop((large, _rest, last));
        let mut requests = budget.charge_for_requests();
        requests.set(50 << 20);
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| grant(1 << 20))).len(), 5, "the reserve");
    }

    #[test]
    fn tls_warnings_are_rare() {
        let network = Network::new(Limits::default(), 1);
        let at = |ms| rt::Instant::ZERO + Duration::from_millis(ms);
        assert!(network.should_warn_of_tls(at(0)));
        assert!(!network.should_warn_of_tls(at(9_999)));
        assert!(network.should_warn_of_tls(at(10_000)));
    }
}
