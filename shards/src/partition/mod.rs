//! One replica of one partition, on the shard that owns it.
//!
//! It connects four parts and keeps their invariants: the Raft group (which decides what is
//! committed), the partition log (which stores committed batches), the producer states (which
//! detect retries), and the requests that wait.
//!
//! Everything here is synchronous: the group driver calls it through [`raft::Machine`], request
//! handlers through the methods of [`Partition`]. It never reads a clock and never waits; time is
//! an argument, waiting is a [`rt::local::oneshot`] that the handler awaits.
//!
//! ```text
//! log_start <= local_log_start <= high_watermark <= next_offset        (offsets)
//! committed_index <= last proposed index                           (Raft indexes)
//! ```

mod append;
pub mod backlog;
pub mod control;
pub(crate) mod doubts;
pub mod elections;
mod expiry;
pub(crate) mod failed_batches;
pub mod log_archive;
pub mod log_staging;
mod machine;
mod overtaken;
pub mod producers;
pub(crate) mod refusals;
mod remote;
pub(crate) mod remote_gap;
mod traffic;
mod transaction_ages;
mod transactions;
mod unreadable;
pub(crate) mod validated;
pub(crate) mod validation;
mod waiters;
pub(crate) mod watch;
pub(crate) mod write_caching;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::transactions::TRANSACTIONS_TOPIC;
use log::{Offset, PartitionLog};
use metadata::TopicId;
use net::state_limits::{Share, StateLimits};
use raft::Groups;
use rt::{Instant, Notify};
use wal::{Index, Owner, Term};

pub(crate) use self::unreadable::Verification;
pub use append::{AppendError, Appended, Full};
pub(crate) use expiry::is_nearly_full;
pub(crate) use remote::Remote;
pub use traffic::Traffic;
pub use waiters::{Outcome, Wait};

use crate::config::{segment_config, TopicConfig};
use elections::Elections;
use expiry::LeaderClock;
use failed_batches::Latecomers;
use log_archive::{LogArchive, Replicas, Successors};
use log_staging::LogStaging;
use producers::ProducerStates;
use transaction_ages::OpenSince;
use transactions::LeaderTransactionState;
use unreadable::Unreadable;
use waiters::Waiters;

/// The longest segment of an internal topic. The active one is not compacted, and a new coordinator
/// reads all of it before it responds.
const INTERNAL_SEGMENT_MAX_BYTES: u64 = 4 << 20;

/// A partition, shared between the Raft driver and the handlers of its shard.
pub type PartitionRef = Rc<RefCell<Partition>>;

/// The index with which every replica of a new group starts. It is not 0, so that an empty replica
/// cannot be mistaken for one of the group.
pub const FIRST_INDEX: Index = Index(5);

/// Which partition of which topic this is, and which replica of it.
#[derive(Clone, Debug)]
pub struct Identity {
    pub topic_id: TopicId,
    pub topic: Arc<str>,
    pub partition: i32,
    pub owner: Owner,
}

impl Identity {
    /// Whether a coordinator writes to the partition.
    pub(crate) fn is_internal(&self) -> bool {
        matches!(&*self.topic, OFFSETS_TOPIC | TRANSACTIONS_TOPIC)
    }
}

pub struct Partition {
    identity: Identity,
    groups: Groups,
    config: Arc<TopicConfig>,
    /// See [`TopicConfig::is_imported`]. With this copy, a produce makes one test.
    is_imported: bool,
    pub(crate) pending_deletions: remote::PendingDeletions,
    write_caching: write_caching::WriteCaching,
    overtaken: overtaken::Overtaken,
    log: PartitionLog,
    producers: ProducerStates,
    transaction_state: LeaderTransactionState,
    donor: Option<Box<doubts::Donor>>,
    /// Only while this replica leads, and another one may have led before it.
    latecomers: Option<Latecomers>,
    open_since: OpenSince,
    /// What the node counts for `producers`.
    producers_share: RefCell<Share>,
    aborted_share: RefCell<Share>,
    /// Known once the group runs.
    successors: Option<Successors>,
    /// The clock of the last term in which this replica was the leader.
    clock: Option<LeaderClock>,
    leadership: Leadership,
    /// The offset of the next record: the end of the log, including uncommitted records.
    next_offset: i64,
    committed_index: Index,
    waiters: Waiters,
    traffic: Traffic,
    /// Set when the topic is deleted: all waiting and later requests are refused.
    deleted: bool,
    /// Some records cannot be read.
    unreadable: Option<Unreadable>,
    /// When this replica last gave up its leadership for that reason.
    last_leadership_transfer: Option<Instant>,
    pub(crate) verification: Verification,
    /// When another replica last asked this one for the batches of a snapshot.
    pub(crate) snapshot_asked_at: Option<Instant>,
    /// Why this replica cannot continue and must be taken offline.
    failure: Option<String>,
    /// Notified when there is a failure.
    alarm: Notify,
    /// None on a node that stands alone.
    elections: Option<Elections>,
    /// How many replicas are in sync and how many there are, this one included. Not known at the
    /// beginning of a term; a majority has the records in any case.
    in_sync: Option<(usize, usize)>,
    /// None on a node without a bucket.
    reader: Option<backup::Reader>,
    /// When this replica last began to serve as the leader.
    leads_since: rt::Instant,
    /// Tiered storage was switched off while this replica was open, with consent to delete the remote records.
    disables_tiered_storage: bool,
    /// The same for all partitions of a shard.
    pub(crate) validation: Rc<Cell<validated::Validation>>,
    proposed_validated_from: Option<(Term, Option<i64>)>,
}

/// Whether this replica is the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leadership {
    /// Another replica is the leader, or none.
    Follower { term: Term },
    /// This replica was elected, but has not committed an entry of its own term: it may not know
    /// yet that records which earlier leaders acknowledged are committed.
    Elected { term: Term, first_index: Index },
    /// This replica is the leader, and its high watermark is at least as high as any that clients
    /// have seen.
    Leader { term: Term },
    /// This replica was the leader until it lost contact with a majority, and knows of no other one.
    /// Clients are still sent here, where they can read; nothing is appended.
    Isolated { term: Term },
}

impl Partition {
    pub fn new(
        groups: &Groups,
        identity: Identity,
        config: Arc<TopicConfig>,
        log: PartitionLog,
        producers: ProducerStates,
        alarm: Notify,
        elections: Option<Elections>,
    ) -> Partition {
        let state_limits = StateLimits::of(groups.shard());
        log.set_mirror(config.link.is_some());
        Partition {
            producers_share: state_limits.producers.share(0).into(),
            aborted_share: state_limits.aborted.share(0).into(),
            groups: groups.clone(),
            is_imported: config.is_imported(),
            pending_deletions: Default::default(),
            overtaken: Default::default(),
            write_caching: Default::default(),
            config,
            next_offset: log.log_end().0,
            // Raft delivers only what follows, which may be nothing for a long time.
            committed_index: log.last_entry().0,
            producers,
            transaction_state: LeaderTransactionState::default(),
            donor: None,
            latecomers: None,
            open_since: OpenSince::default(),
            successors: None,
            clock: None,
            leadership: Leadership::Follower { term: Term(0) },
            waiters: Waiters::default(),
            traffic: Traffic::default(),
            deleted: false,
            unreadable: None,
            last_leadership_transfer: None,
            verification: Verification::Unknown,
            snapshot_asked_at: None,
            failure: None,
            alarm,
            elections,
            in_sync: None,
            reader: None,
            leads_since: groups.shard().now(),
            disables_tiered_storage: false,
            validation: Rc::default(),
            proposed_validated_from: None,
            identity,
            log,
        }
    }

    /// The group runs: it stages long batches in this partition's log from now on, and reads back what
    /// its checkpoints have passed. `replicas` are asked if this one lacks too much.
    pub fn serve_group(&mut self, replicas: Rc<dyn Replicas>) {
        self.use_log(Successors::new(replicas));
    }

    fn use_log(&mut self, successors: Successors) {
        self.note_open_transactions();
        self.count_producers();
        let (log, group) = (self.log.clone(), self.identity.owner.group);
        self.configure(self.config.clone());
        log.set_validated_from(self.producers.validated_from().map(Offset));
        log.resume();
        self.groups.set_staging(group, Rc::new(LogStaging(log.clone())));
        let archive = LogArchive { log, successors: successors.clone() };
        self.groups.set_archive(group, Rc::new(archive));
        self.successors = Some(successors);
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    pub fn config(&self) -> &Arc<TopicConfig> {
        &self.config
    }

    /// The log of this partition, for reads. The handle may be kept across an await.
    pub fn log(&self) -> &PartitionLog {
        &self.log
    }

    /// The counters of this partition, for metrics.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Whether there are, or can be, replicas on other nodes.
    pub(crate) fn is_replicated(&self) -> bool {
        self.elections.is_some()
    }

    /// How many of `replicas` are in sync.
    pub(crate) fn note_in_sync(&mut self, in_sync: usize, replicas: usize) {
        self.in_sync = Some((in_sync, replicas));
    }

    /// Whether enough replicas are in sync for a batch with acks=all. `min.insync.replicas` cannot ask
    /// for more than there are.
    pub(crate) fn has_min_in_sync(&self) -> bool {
        let needed = self.config.min_insync_replicas as usize;
        self.in_sync.is_none_or(|(in_sync, replicas)| in_sync >= needed.min(replicas))
    }

    /// True once this replica leads and knows the high watermark.
    pub fn is_leader(&self) -> bool {
        matches!(self.leadership, Leadership::Leader { .. })
    }

    /// True if clients are to be sent to this replica: it was elected, even if it does not know the
    /// high watermark yet, or it is the last leader while there can be no other.
    pub(crate) fn leads(&self) -> bool {
        !matches!(self.leadership, Leadership::Follower { .. })
    }

    /// True if this replica was the leader until it lost contact with a majority of the replicas.
    pub(crate) fn is_isolated(&self) -> bool {
        matches!(self.leadership, Leadership::Isolated { .. })
    }

    /// An isolated leader stays the one to which clients are sent: no other can have been elected.
    pub(crate) fn refuse_appends(&mut self) {
        assert!(self.is_isolated(), "the partition has a leader");
        self.waiters.majority_lost();
    }

    /// An isolated leader gives way: the other replicas may have elected another one.
    pub(crate) fn become_follower(&mut self) {
        assert!(self.is_isolated(), "the partition has a leader");
        self.leadership = Leadership::Follower { term: self.term() };
        self.waiters.leadership_lost();
        self.note_election();
    }

    /// The term in which this replica leads or follows; the leader epoch that clients see.
    pub fn term(&self) -> Term {
        match self.leadership {
            Leadership::Follower { term }
            | Leadership::Elected { term, .. }
            | Leadership::Leader { term }
            | Leadership::Isolated { term } => term,
        }
    }

    pub(crate) fn leader_epoch(&self) -> i32 {
        epoch_of(self.term())
    }

    pub fn high_watermark(&self) -> i64 {
        self.log.log_end().0
    }

    /// The largest epoch that is not above `epoch`, and its end offset; (-1, -1) if there is none
    /// (KIP-101).
    pub fn end_of_epoch(&self, epoch: i32) -> (i32, i64) {
        let end = self.log.epoch_end(epoch, self.leader_epoch(), Offset(self.log_end()));
        end.map_or((-1, -1), |(epoch, end)| (epoch, end.0))
    }

    /// Whether [`Partition::end_of_epoch`] needs no confirmation by a majority. Earlier epochs have ended for good once
    /// an entry of this term is committed. Nobody else appends in this term, so an isolated leader has all of it.
    pub(crate) fn knows_end_of(&self, epoch: i32) -> bool {
        let own = self.leader_epoch();
        (self.is_leader() && epoch < own) || (self.is_isolated() && epoch <= own)
    }

    pub fn log_start(&self) -> i64 {
        self.log.remote_start().unwrap_or(self.log.log_start()).0
    }

    /// The end of the log, including uncommitted records.
    pub fn log_end(&self) -> i64 {
        self.next_offset
    }

    /// Replaces the topic's configuration; appends and retention follow it from now on.
    pub(crate) fn configure(&mut self, config: Arc<TopicConfig>) {
        let mut segments = segment_config(&config);
        if self.identity.is_internal() {
            segments.segment_bytes = segments.segment_bytes.min(INTERNAL_SEGMENT_MAX_BYTES);
        }
        self.log.set_config(segments);
        self.log.set_mirror(config.link.is_some());
        self.is_imported = config.is_imported();
        let was_tiered = std::mem::replace(&mut self.config, config).tiered_storage.is_enabled;
        self.apply_tiered_storage_config(was_tiered);
    }

    /// Ends all requests that wait for this partition, because its topic was deleted.
    pub(crate) fn mark_deleted(&mut self) {
        self.deleted = true;
        self.waiters.fail_all();
    }

    /// This replica cannot continue, for this reason: it is not the leader any more, applies no
    /// further entries, and leaves its files unchanged. If it is called again, the first reason is
    /// kept.
    pub(crate) fn fail(&mut self, reason: String) {
        self.log.abandon();
        self.leadership = Leadership::Follower { term: self.term() };
        self.waiters.give_up();
        self.failure.get_or_insert(reason);
        self.alarm.notify_one();
    }

    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted
    }

    /// Waits until records after `offset` can be read.
    pub(crate) fn wait_for_data(&mut self, offset: i64) -> Wait {
        self.waiters.wait_for_data(offset, self.high_watermark(), self.deleted)
    }

    /// Marks `index` in the watch at the next commit, change of leadership or deletion.
    pub(crate) fn subscribe(&mut self, watch: &Arc<watch::Watch>, index: usize) {
        self.waiters.watchers.subscribe(watch, index);
    }

    /// Whether this replica has been the leader since this append.
    pub(crate) fn has_led_since(&self, appended: &Appended) -> bool {
        self.is_leader() && self.term() == appended.term
    }

    /// Waits until this replica is the leader and knows the high watermark.
    pub(crate) fn wait_for_leadership(&mut self) -> Wait {
        self.waiters.wait_for_leadership(self.is_leader())
    }

    /// Waits until the entry at `index` is committed.
    pub fn wait_for_commit(&mut self, index: Index) -> Wait {
        self.waiters.wait_for_commit(index, self.committed_index)
    }

    /// Waits until all entries are committed that the log has now.
    pub fn wait_for_appended(&mut self) -> Wait {
        let status = self.groups.status(self.identity.owner.group);
        self.wait_for_commit(status.map_or(self.committed_index, |status| status.last_index))
    }
}

/// Whether this replica still leads a partition. If so, it has been given everything that was acknowledged to
/// any client before this call, except for cached writes. With several replicas a majority must confirm that.
pub async fn confirm_leader(partition: &PartitionRef) -> bool {
    if partition.borrow().is_replicated() {
        let (groups, group) = {
            let partition = partition.borrow();
            (partition.groups.clone(), partition.identity.owner.group)
        };
        if groups.read_index(group).await.is_err() {
            return false;
        }
    }
    partition.borrow().is_leader()
}

/// A Raft term as the leader epoch on the wire. Terms increase by one per election, so a group
/// never reaches 2^31; an overflow would break every consumer.
pub fn epoch_of(term: Term) -> i32 {
    i32::try_from(term.0).expect("a Raft term beyond 2^31")
}
