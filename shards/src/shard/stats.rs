//! The counters of one shard. Plain cells: one writer, no locks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use net::{ApiKey, ConnectionContext, ErrorCode};
use rt::{Instant, Rate, RateLimiter};

/// Larger batches are counted with this size; frames are smaller.
const BATCH_MAX_BYTES: u64 = 1 << 31;
/// A client that sends one Produce request without records sends many.
const EMPTY_PRODUCE_LOGGED_EVERY: Duration = Duration::from_secs(10);

use crate::config::ConnectionRefusal;
use crate::partition::refusals::Refusals;
use crate::shard::disks::backlog::Backlog;
use crate::shard::health::{Cache, Failures};

/// No retry of the same batch can succeed. Clients recover from the other errors that Kafka calls final, such as a wrong sequence.
const REJECTIONS: [ErrorCode; 6] = [
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::InvalidRecord,
    ErrorCode::InvalidTimestamp,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::UnsupportedCompressionType,
];

/// Totals since the start.
#[derive(Debug)]
pub struct Stats {
    bytes_in: Cell<u64>,
    records_in: Cell<u64>,
    bytes_out: Cell<u64>,
    elections_won: Cell<u64>,
    rereplications: Cell<u64>,
    scrubbed_bytes: Cell<u64>,
    over_total_max: Cell<u64>,
    over_address_max: Cell<u64>,
    blocked_compactions: Cell<(usize, usize)>,
    batch_bytes: RefCell<Histogram<u64>>,
    /// Errors returned to clients, by API key and code.
    errors: RefCell<BTreeMap<(i16, i16), u64>>,
    empty_produce_warnings: RateLimiter,
    pub(crate) refusals: Refusals,
    pub(crate) failures: Failures,
    pub(super) health: Cache,
    pub(crate) backlog: Backlog,
}

impl Default for Stats {
    fn default() -> Stats {
        let batch_bytes = Histogram::new_with_bounds(1, BATCH_MAX_BYTES, 2);
        Stats {
            bytes_in: Cell::default(),
            records_in: Cell::default(),
            bytes_out: Cell::default(),
            elections_won: Cell::default(),
            rereplications: Cell::default(),
            scrubbed_bytes: Cell::default(),
            over_total_max: Cell::default(),
            over_address_max: Cell::default(),
            blocked_compactions: Cell::default(),
            batch_bytes: RefCell::new(batch_bytes.expect("constant, legal bounds")),
            errors: RefCell::default(),
            empty_produce_warnings: RateLimiter::default(),
            refusals: Refusals::default(),
            failures: Failures::default(),
            health: Cache::default(),
            backlog: Backlog::default(),
        }
    }
}

impl Stats {
    pub(crate) fn should_warn_of_empty_produce(&self, now: Instant) -> bool {
        self.empty_produce_warnings.admits(now, Rate::once_in(EMPTY_PRODUCE_LOGGED_EVERY))
    }

    /// A batch was appended; bytes with its header.
    pub(crate) fn appended(&self, bytes: u64, records: u64) {
        self.bytes_in.set(self.bytes_in.get() + bytes);
        self.records_in.set(self.records_in.get() + records);
        self.batch_bytes.borrow_mut().saturating_record(bytes);
    }

    /// This node has begun to lead so many partitions.
    pub(crate) fn won_elections(&self, count: usize) {
        self.elections_won.set(self.elections_won.get() + count as u64);
    }

    pub(crate) fn elections_won(&self) -> u64 {
        self.elections_won.get()
    }

    /// A corrupt replica has given way to a new one.
    pub(crate) fn count_rereplication(&self) {
        self.rereplications.set(self.rereplications.get() + 1);
    }

    pub(crate) fn rereplications(&self) -> u64 {
        self.rereplications.get()
    }

    /// The scrub has found so many bytes to be intact.
    pub(crate) fn count_scrubbed(&self, bytes: u64) {
        self.scrubbed_bytes.set(self.scrubbed_bytes.get() + bytes);
    }

    pub fn scrubbed_bytes(&self) -> u64 {
        self.scrubbed_bytes.get()
    }

    /// The cleaner has looked at all partitions: the number in which it has failed, and the number
    /// that wait for another replica.
    pub(crate) fn note_blocked_compactions(&self, failed: usize, waiting: usize) {
        self.blocked_compactions.set((failed, waiting));
    }

    /// What [`Stats::note_blocked_compactions`] was told last.
    pub(crate) fn blocked_compactions(&self) -> (usize, usize) {
        self.blocked_compactions.get()
    }

    /// Batches were sent to a consumer.
    pub(crate) fn fetched(&self, bytes: u64) {
        self.bytes_out.set(self.bytes_out.get() + bytes);
    }

    /// Counts an error that is returned to a client for one partition or other item. Success is not
    /// counted.
    fn told(&self, api: ApiKey, code: i16) {
        if code != ErrorCode::None.code() {
            *self.errors.borrow_mut().entry((api as i16, code)).or_default() += 1;
        }
    }

    /// The same, and counts it for the connection's client too.
    pub(crate) fn count_error(&self, context: &ConnectionContext, api: ApiKey, code: i16) {
        if code != ErrorCode::None.code() {
            self.told(api, code);
            let is_rejection =
                api == ApiKey::Produce && REJECTIONS.iter().any(|it| it.code() == code);
            context.count(|usage| {
                usage.errors += 1;
                usage.rejected_batches += u64::from(is_rejection);
            });
        }
    }

    /// A new connection was refused.
    pub(crate) fn refused_connection(&self, refusal: &ConnectionRefusal) {
        let count = match refusal {
            ConnectionRefusal::Total { .. } => &self.over_total_max,
            ConnectionRefusal::Address { .. } => &self.over_address_max,
        };
        count.set(count.get() + 1);
    }

    /// Refused connections, by the limit's name in the metric.
    pub(crate) fn connections_over_limit(&self) -> [(&'static str, u64); 2] {
        [
            ("max_connections", self.over_total_max.get()),
            ("max_connections_per_ip", self.over_address_max.get()),
        ]
    }

    pub fn bytes_in(&self) -> u64 {
        self.bytes_in.get()
    }

    pub fn records_in(&self) -> u64 {
        self.records_in.get()
    }

    pub fn bytes_out(&self) -> u64 {
        self.bytes_out.get()
    }

    pub(crate) fn batch_bytes(&self) -> Histogram<u64> {
        self.batch_bytes.borrow().clone()
    }

    /// (API key, code, how often), in that order.
    pub(crate) fn errors(&self) -> Vec<(i16, i16, u64)> {
        let errors = self.errors.borrow();
        errors.iter().map(|((api, code), count)| (*api, *code, *count)).collect()
    }
}
