//! Appends batches to a partition that this replica leads: checks sequence numbers, assigns
//! offsets, and proposes the batch to the Raft group.
//!
//! Called by the produce handler and by the group coordinator, on the shard that owns the
//! partition. The batch was validated before (CRC, counts, sizes, timestamps): the checks here need
//! the partition's state. When an append returns, the batch is proposed: its order among all
//! appends of the partition is fixed, and the caller waits for its commit.

use std::sync::Arc;

use bytes::Bytes;
use net::batch::{Batch, BatchHeader};
use net::builder::Marker;
use net::ErrorCode;
use raft::driver::ProposeError;
use raft::{Descriptor, EntryKind, Proposal};
use thiserror::Error;
use wal::{Index, Term};

use super::producers::{BatchInfo, Kind, Reject, Verdict};
use super::waiters::Wait;
use super::{epoch_of, Leadership, Partition};

/// An append that was proposed, or the earlier one that it repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The append can be acknowledged when the entry with this index is committed, ...
    pub index: Index,
    /// ... if this replica leads in this term until then: later another entry may have the index.
    pub term: Term,
    pub base_offset: i64,
    /// The time in the response to a repeated append: the maximum timestamp of the original batch, in
    /// milliseconds. None for a first append.
    pub duplicate_of_ms: Option<i64>,
}

/// Why a batch was not appended.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum AppendError {
    #[error("this replica is not the partition's leader")]
    NotLeader,
    #[error("too few replicas can be reached for a majority")]
    NoMajority,
    #[error("the topic was deleted")]
    Deleted,
    /// The sequence neither follows the producer's last one nor repeats a remembered one.
    #[error("out of order sequence number")]
    OutOfOrderSequence,
    /// The batch would overtake the retry of the producer's previous batch.
    #[error("the producer's previous batch is missing; send this one again after it")]
    AheadOfRetry,
    /// The producer has been replaced by one with a higher epoch.
    #[error("producer epoch is older than the latest")]
    FencedProducer,
    #[error("the partition is not part of an ongoing transaction of this producer")]
    NotInTransaction,
    #[error("the producer has an open transaction, and this batch is not transactional")]
    TransactionIsOpen,
    #[error("an old transaction is still open, and the partition has too many producers since")]
    TooManyProducers,
    #[error("the node remembers as many producers as producers_max allows; raise that setting, or wait until idle ones expire")]
    NodeHasTooManyProducers,
    #[error(
        "the node remembers as many aborted transactions as aborted_transactions_max allows; raise that \
         setting, or wait until retention removes old records"
    )]
    TooManyAborted,
    #[error("the disks of most replicas have reached disk_reserve_bytes")]
    NoSpace,
    #[error("the topic is being restored from the bucket")]
    Restoring,
    #[error("the topic is a mirror of link {0}, and takes no records until `chronik-server link promote {0}`")]
    Mirror(Arc<str>),
    /// There is no space at the moment.
    #[error("{0}")]
    Full(Full),
    /// The batch is longer than a request may be, or than the log of a node holds that may run an older release.
    #[error(
        "the batch is longer than 100 MiB, or than the write-ahead log of one broker accepts below \
         format level 2; `chronik-server cluster upgrade` raises the level"
    )]
    TooLarge,
    /// The log has failed, and the broker is about to stop.
    #[error("the log has failed: {0}")]
    Failed(String),
}

impl AppendError {
    /// The code for the client.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            AppendError::NotLeader => ErrorCode::NotLeaderOrFollower,
            AppendError::Deleted => ErrorCode::UnknownTopicOrPartition,
            AppendError::OutOfOrderSequence => ErrorCode::OutOfOrderSequenceNumber,
            AppendError::FencedProducer => ErrorCode::InvalidProducerEpoch,
            // Nothing was appended. All clients retry after this code, and they do not refresh
            // their metadata first.
            AppendError::Full(_)
            | AppendError::NoMajority
            | AppendError::Restoring
            | AppendError::Mirror(_)
            | AppendError::TooManyProducers
            | AppendError::NodeHasTooManyProducers
            | AppendError::TooManyAborted
            | AppendError::AheadOfRetry => ErrorCode::NotEnoughReplicas,
            AppendError::NotInTransaction | AppendError::TransactionIsOpen => {
                ErrorCode::InvalidTxnState
            }
            AppendError::TooLarge => ErrorCode::MessageTooLarge,
            AppendError::NoSpace | AppendError::Failed(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// What is full.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Full {
    /// The write-ahead log has no space until files are recycled.
    #[error("the write-ahead log has no room until older data is flushed to segments")]
    Log,
    /// The group has the maximum of uncommitted bytes.
    #[error("the partition has not committed its earlier batches yet")]
    Group,
    /// The batch is too long for the write-ahead log, and its segment has no preallocation yet.
    #[error("the disk has no room for such a long batch")]
    Segment,
    /// The partition's disk has used up its part of the write-ahead log.
    #[error("the partition's disk has not written its earlier batches yet")]
    Disk,
    /// Too many appends wait for one of the above.
    #[error("the batch would have to wait, and other clients need its request_memory_bytes")]
    Backlog,
}

impl Partition {
    /// Appends a client's batch, unless the disks of so many replicas are full that it could not be committed.
    /// Retention could not free them either then: its entries would wait behind the batch.
    pub fn append_of_client(&mut self, batch: &Batch) -> Result<Appended, AppendError> {
        self.check_open()?;
        match self.lacks_space() {
            _ if self.is_imported => {
                Err(self.config.link.clone().map_or(AppendError::Restoring, AppendError::Mirror))
            }
            true => Err(AppendError::NoSpace),
            _ if self.log.is_stuck() && !batch.header.is_control() => {
                Err(AppendError::Failed("its disk does not respond".into()))
            }
            false => self.append(batch),
        }
    }

    /// Whether the log may lack batches that the producer has sent before this one.
    pub(crate) fn may_lack_earlier(&self, batch: &Batch) -> bool {
        let info = producer_of(&batch.header, &batch.bytes);
        info.is_some_and(|info| self.producers.may_lack_earlier(&info))
    }

    /// Whether a batch must be refused once, because earlier ones may have gone to another node.
    pub(super) fn refuses_latecomer(&mut self, batch: &Batch) -> bool {
        self.latecomers.is_some()
            && batch.header.base_sequence > 0
            && self.is_leader()
            && self.may_lack_earlier(batch)
            && self.latecomers.as_mut().is_some_and(|it| it.refuse(&batch.header))
    }

    pub(crate) fn lacks_space(&self) -> bool {
        let group = self.identity.owner.group;
        let voters = || self.groups.membership(group).map_or(Vec::new(), |it| it.voters);
        let replicas = self.successors.as_ref().filter(|_| self.is_replicated());
        replicas.is_some_and(|replicas| replicas.lack_space(group, &voters))
    }

    /// The append that a batch repeats, if any. It appends nothing.
    pub(crate) fn earlier_append(
        &mut self,
        batch: &Batch,
    ) -> Result<Option<Appended>, AppendError> {
        self.check_open()?;
        let verdict = producer_of(&batch.header, &batch.bytes).map(|it| self.producers.check(&it));
        matches!(verdict, Some(Verdict::Duplicate { .. })).then(|| self.append(batch)).transpose()
    }

    /// Appends a batch in this replica's term, or finds the earlier append that it repeats.
    pub fn append(&mut self, batch: &Batch) -> Result<Appended, AppendError> {
        let term = self.check_open()?;
        let info = producer_of(&batch.header, &batch.bytes);
        if let Some(info) = &info {
            // Markers, and the offsets that a coordinator writes for a producer, have no sequences.
            let is_own = batch.header.is_control() || self.identity.is_internal();
            let verdict = if is_own { Verdict::Append } else { self.producers.check(info) };
            match verdict {
                Verdict::Append => self.check_transaction(info)?,
                Verdict::Duplicate { base_offset, max_timestamp, index } => {
                    return Ok(Appended {
                        index,
                        term,
                        base_offset,
                        duplicate_of_ms: Some(max_timestamp),
                    });
                }
                Verdict::Reject(Reject::OutOfOrderSequence) => {
                    return Err(AppendError::OutOfOrderSequence)
                }
                Verdict::Reject(Reject::FencedEpoch) => return Err(AppendError::FencedProducer),
            }
        }
        if !batch.header.is_control() && !self.identity.is_internal() {
            self.record_validation(term)?;
        }
        self.propose_batch(batch, term, info)
    }

    /// Without `info`, the producer states learn of the batch when it is committed.
    pub(super) fn propose_batch(
        &mut self,
        batch: &Batch,
        term: Term,
        info: Option<BatchInfo>,
    ) -> Result<Appended, AppendError> {
        let base_offset = self.next_offset;
        let mut header = batch.header;
        header.place(base_offset, epoch_of(term));
        let descriptor = descriptor_of(&header);
        let payload = [rt::short_lived_copy(&header.encode()), batch.body()];
        let proposal = Proposal { kind: EntryKind::Data, descriptor, payload: &payload };
        let (index, proposed_term) =
            self.groups.propose(self.identity.owner.group, proposal).map_err(append_error)?;
        assert_eq!(proposed_term, term, "the batch contains the term in which it was proposed");
        assert!(index > self.committed_index, "an entry is appended after all committed ones");
        assert!(base_offset >= self.high_watermark(), "a record never replaces a committed one");
        if let Some(info) = &info {
            self.producers.appended(info, base_offset, index, batch.header.max_timestamp);
            self.count_producers();
        }
        if header.is_transactional() {
            self.overtaken.last_transactional = index;
        }
        self.next_offset = header.next_offset();
        Ok(Appended { index, term, base_offset, duplicate_of_ms: None })
    }

    /// The term in which this replica accepts appends; none if it does not.
    pub fn check_open(&self) -> Result<Term, AppendError> {
        match self.leadership {
            _ if self.deleted => Err(AppendError::Deleted),
            Leadership::Leader { term } => Ok(term),
            Leadership::Isolated { .. } => Err(AppendError::NoMajority),
            _ => Err(AppendError::NotLeader),
        }
    }

    /// Proposes a control entry and returns its index.
    pub fn propose_control(
        &mut self,
        control: super::control::Control,
    ) -> Result<Index, AppendError> {
        self.check_open()?;
        let payload = [Bytes::copy_from_slice(&control.encode())];
        let proposal = Proposal {
            kind: EntryKind::Control(control.kind()),
            descriptor: Descriptor { base_offset: self.next_offset, ..Descriptor::default() },
            payload: &payload,
        };
        let proposed = self.groups.propose(self.identity.owner.group, proposal);
        let (index, term) = proposed.map_err(append_error)?;
        if let super::control::Control::LocalLogStart(offset) = control {
            let pending = &mut self.pending_deletions.local_log_start;
            *pending = (term, offset).max(*pending);
        }
        Ok(index)
    }

    /// Waits until the entry at `index` is durable on this replica.
    pub(crate) fn wait_for_persist(&mut self, index: Index) -> Wait {
        self.waiters.wait_for_persist(index)
    }
}

/// What Raft is told of a batch that has its offset.
pub(super) fn descriptor_of(header: &BatchHeader) -> Descriptor {
    Descriptor {
        base_offset: header.base_offset,
        // The placeholder of a repair has one record, and takes the offsets of all that were lost.
        records: (header.last_offset_delta as u32).saturating_add(1),
        // A frame is at most 100 MiB, so this fits.
        length: header.size_bytes() as u32,
        crc: header.crc,
        max_timestamp: header.max_timestamp,
    }
}

/// The producer fields of a header; none if the producer is not idempotent.
/// `bytes` are the first ones of the batch, enough for a marker.
pub(super) fn producer_of(header: &BatchHeader, bytes: &[u8]) -> Option<BatchInfo> {
    let kind = match Marker::read(header, bytes) {
        Some((marker, coordinator_epoch)) => Kind::Marker(marker, coordinator_epoch),
        None if header.is_transactional() => Kind::Transactional,
        None => Kind::Plain,
    };
    let BatchHeader { producer_id, producer_epoch, base_sequence, last_offset_delta, .. } = *header;
    header.has_producer().then(|| BatchInfo {
        kind,
        ..BatchInfo::new(producer_id, producer_epoch, base_sequence, last_offset_delta)
    })
}

fn append_error(error: ProposeError) -> AppendError {
    match error {
        // A node that stops, or whose disk does not respond, is not a leader any more, so
        // clients look for another one.
        ProposeError::NotLeader { .. }
        | ProposeError::UnknownGroup
        | ProposeError::Closed
        | ProposeError::Stalled => AppendError::NotLeader,
        ProposeError::LogFull => AppendError::Full(Full::Log),
        ProposeError::TooMuchUncommitted => AppendError::Full(Full::Group),
        ProposeError::StagingFull => AppendError::Full(Full::Segment),
        ProposeError::DiskBehind => AppendError::Full(Full::Disk),
        ProposeError::TooLarge => AppendError::TooLarge,
        failed @ (ProposeError::Fenced | ProposeError::LogFailed) => {
            AppendError::Failed(failed.to_string())
        }
    }
}
