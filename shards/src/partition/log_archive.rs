//! A partition's segments as the archive of its Raft group: translates between the two.
//!
//! A replica that lacks entries from before the log start of the others begins anew where their entries
//! begin. For that it needs the place, which the leader's offer tells, and the producers, which reflect
//! entries that are gone and which it fetches. It copies the batches that compaction has rewritten.
//! All other records come as entries of the group, as for any follower that was away.
//!
//! Asked by the driver within its iteration, when the partition itself may be borrowed by who proposes: so
//! it knows the log only, like `log_staging`. On the partition's shard.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use log::{
    Beginning, Compacted, CopyLimits, EntriesError, EntryContent, EpochStart, Local, Offset,
    PartitionLog, ProducerChanges, ReadError, StoredEntry,
};
use net::batch::BatchHeader;
use raft::{
    Archive, ArchivedEntry, Descriptor, EntriesRead, EntryKind, Offer, Prepared, TermsRead, Wanted,
};
use wal::{FieldError, Fields, GroupId, Index, Owner, Term};

use super::append::descriptor_of;
use super::producers::{Changes, ProducerStates};

/// Changes of producers on another node, or why they cannot be had.
pub type ChangesRead = Pin<Box<dyn Future<Output = Result<Changes, String>>>>;

/// The other replicas of this shard's partitions.
pub trait Replicas {
    /// Asks a replica for [`ProducerStates::changes`] by entries after `after`.
    fn producers(&self, of: Owner, after: Index) -> ChangesRead;

    /// Asks a replica for [`PartitionLog::read_old`].
    fn old_batches(
        &self,
        of: Owner,
        segment_swaps: u64,
        from: Offset,
        skip: usize,
    ) -> Local<'static, Result<Bytes, String>>;

    /// What a copy of these batches may use on this shard.
    fn copy_limits(&self) -> CopyLimits;

    /// Whether disks are full, and the voters with space are no majority of a group. `voters` is asked only if
    /// any disk is full.
    fn lack_space(&self, group: GroupId, voters: &dyn Fn() -> Vec<u64>) -> bool;
}

/// What takes the place of a partition's log and producers once a checkpoint names it.
pub(super) struct Successor {
    pub log: PartitionLog,
    pub producers: ProducerStates,
}

/// What a partition's archives share: the group has another one after each switch.
#[derive(Clone)]
pub(super) struct Successors {
    replicas: Rc<dyn Replicas>,
    /// By their parts of the checkpoint, all of which differ.
    prepared: Rc<RefCell<BTreeMap<Bytes, Successor>>>,
    /// Why entries could not be read for another replica.
    pub fault: Rc<RefCell<Option<ReadError>>>,
}

impl Successors {
    pub(crate) fn new(replicas: Rc<dyn Replicas>) -> Successors {
        Successors { replicas, prepared: Rc::default(), fault: Rc::default() }
    }

    pub(crate) fn lack_space(&self, group: GroupId, voters: &dyn Fn() -> Vec<u64>) -> bool {
        self.replicas.lack_space(group, voters)
    }

    /// The one that a checkpoint has switched to. No other one is needed any more.
    pub(crate) fn take(&self, application: &Bytes) -> Option<Successor> {
        self.prepared.take().remove(application)
    }

    /// Removes those that are of no use, because the replica has got their entries in another way.
    pub(crate) fn discard_up_to(&self, committed: Index) {
        self.prepared.borrow_mut().retain(|_, successor| {
            let is_ahead = successor.log.last_entry().0 > committed;
            if !is_ahead {
                successor.log.clone().discard();
            }
            is_ahead
        });
    }

    /// The producers of another replica, as of the entry `upto` or a later one.
    pub(crate) async fn fetch_producers(
        &self,
        of: Owner,
        upto: Index,
    ) -> Result<ProducerStates, String> {
        let (mut chunks, mut after) = (Vec::new(), Index(0));
        loop {
            let Changes { bytes, up_to, complete } = self.replicas.producers(of, after).await?;
            chunks.push(bytes);
            if complete {
                break;
            }
            if up_to <= after {
                return Err("its producers do not fit into a response".to_owned());
            }
            after = up_to;
        }
        let producers = ProducerStates::restore(&chunks).map_err(|error| error.to_string())?;
        match producers.committed_index() >= upto {
            true => Ok(producers),
            false => Err("it knows less than it has offered".to_owned()),
        }
    }
}

pub(super) struct LogArchive {
    pub log: PartitionLog,
    pub successors: Successors,
}

impl Archive for LogArchive {
    fn start(&self) -> Index {
        self.log.entries_start()
    }

    fn read(&self, wanted: Wanted) -> EntriesRead {
        Box::pin(read(self.log.clone(), wanted, self.successors.fault.clone()))
    }

    fn describes(&self, term: Term, descriptor: &Descriptor, payload: &[u8]) -> bool {
        BatchHeader::parse(payload).is_ok_and(|header| {
            // A repair puts the effective maximum into a descriptor.
            let max_timestamp = descriptor.max_timestamp;
            Descriptor { max_timestamp, ..descriptor_of(&header) } == *descriptor
                && u64::try_from(header.partition_leader_epoch) == Ok(term.0)
        })
    }

    fn note_corrupt_memory(&self, index: Index) {
        self.log.note_corrupt_memory(&format_args!("entry {index}"));
    }

    fn cached(&self, index: Index, term: Term) -> Option<Bytes> {
        self.log.cached_batch(index, term)
    }

    fn terms(&self) -> TermsRead {
        let log = self.log.clone();
        Box::pin(async move {
            let start = log.entries_start();
            let mut terms = log.read_terms().await.map_err(|error| error.to_string())?;
            if let Some((_, first)) = terms.first_mut().filter(|(_, first)| *first == start.next())
            {
                let wanted = Wanted { from: *first, last: *first, max_bytes: 0 };
                let entries = read(log, wanted, Rc::default()).await?;
                if entries.iter().any(|entry| entry.kind != EntryKind::Empty) {
                    // It does not begin its term.
                    *first = start;
                }
            }
            Ok(terms)
        })
    }

    fn offer(&self, _: Index) -> Option<(Index, Bytes)> {
        let beginning = self.log.beginning()?;
        Some((beginning.index, encode(&beginning)))
    }

    fn take_over(&self, offer: Offer) -> Prepared {
        let (log, successors) = (self.log.clone(), self.successors.clone());
        Box::pin(async move {
            let Offer { from, index, term, manifest } = offer;
            let beginning = decode(index, &manifest).map_err(|error| error.to_string())?;
            let of = Owner { replica: from, ..log.identity().owner };
            let producers = successors.fetch_producers(of, index).await?;
            let changes = |after, bytes_max| changes(&producers, after, bytes_max);
            let old = |from, skip| {
                successors.replicas.old_batches(of, beginning.compacted.segment_swaps, from, skip)
            };
            let limits = successors.replicas.copy_limits();
            let made = log.succeed(&beginning, term, &changes, &old, limits).await;
            let (log, application) = made.map_err(|error| error.to_string())?;
            let successor = Successor { log, producers };
            successors.prepared.borrow_mut().insert(application.clone(), successor);
            Ok(application)
        })
    }
}

async fn read(
    log: PartitionLog,
    wanted: Wanted,
    fault: Rc<RefCell<Option<ReadError>>>,
) -> Result<Vec<ArchivedEntry>, String> {
    let Wanted { from, last, max_bytes } = wanted;
    let entries = log.read_entries(from, last, max_bytes).await.map_err(|error| {
        let reason = error.to_string();
        if let EntriesError::Read(error) = error {
            fault.replace(Some(error));
        }
        reason
    })?;
    entries.into_iter().map(archived).collect()
}

/// Changes of producers in the form that checkpoints need.
pub(crate) fn changes(
    producers: &ProducerStates,
    after: Index,
    bytes_max: usize,
) -> ProducerChanges {
    let Changes { bytes, up_to, complete } = producers.changes(after, bytes_max);
    let state_bytes = producers.snapshot_bytes();
    ProducerChanges { bytes: bytes.into(), up_to, complete, state_bytes }
}

/// The manifest of an offer, little-endian: offset i64, then a list of { epoch i32, its start i64 },
/// log start i64, and of compaction: segment swaps u64, clean offset i64, delete horizon i64, first batch
/// without one i64, bytes before the entries u64. The remote start i64 follows only if there is one.
fn encode(beginning: &Beginning) -> Bytes {
    let Beginning { offset, epochs, log_start, old_bytes, compacted, .. } = beginning;
    let mut bytes = offset.0.to_le_bytes().to_vec();
    bytes.extend_from_slice(&(epochs.len() as u32).to_le_bytes());
    for EpochStart { epoch, start } in epochs {
        bytes.extend_from_slice(&epoch.to_le_bytes());
        bytes.extend_from_slice(&start.0.to_le_bytes());
    }
    let Compacted { segment_swaps, clean, horizon_ms, without_horizon, .. } = *compacted;
    let numbers = [log_start.0, segment_swaps as i64, clean.0, horizon_ms, without_horizon.0];
    bytes.extend(numbers.into_iter().flat_map(i64::to_le_bytes));
    bytes.extend_from_slice(&old_bytes.to_le_bytes());
    bytes.extend(beginning.remote_start.iter().flat_map(|start| start.0.to_le_bytes()));
    bytes.into()
}

fn decode(index: Index, manifest: &[u8]) -> Result<Beginning, FieldError> {
    let mut fields = Fields::new(manifest);
    let offset = Offset(fields.i64()?);
    let epochs = fields.list(|fields| {
        let (epoch, start) = (fields.i32()?, Offset(fields.i64()?));
        Ok::<_, FieldError>(EpochStart { epoch, start })
    })?;
    let log_start = Offset(fields.i64()?);
    let compacted = Compacted {
        segment_swaps: fields.u64()?,
        clean: Offset(fields.i64()?),
        horizon_ms: fields.i64()?,
        without_horizon: Offset(fields.i64()?),
        entries_start: (index, offset),
    };
    let old_bytes = fields.u64()?;
    let remote_start = if fields.remaining() > 0 { Some(Offset(fields.i64()?)) } else { None };
    fields.end()?;
    Ok(Beginning { index, offset, epochs, log_start, remote_start, old_bytes, compacted })
}

/// The entry as it was proposed.
fn archived(entry: StoredEntry) -> Result<ArchivedEntry, String> {
    let StoredEntry { index, term, content } = entry;
    match content {
        EntryContent::Bare(body) => ArchivedEntry::from_body(index, term, &body)
            .ok_or_else(|| format!("entry {index} is of no known kind")),
        EntryContent::Batch(payload) => {
            let header = BatchHeader::parse(&payload)
                .map_err(|error| format!("entry {index} holds no record batch: {error}"))?;
            let (kind, descriptor) = (EntryKind::Data, descriptor_of(&header));
            Ok(ArchivedEntry { index, term, kind, descriptor, payload })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_is_read_back() {
        let epochs = vec![EpochStart { epoch: 7, start: Offset(40) }];
        let beginning = Beginning {
            log_start: Offset(5),
            remote_start: Some(Offset(2)),
            old_bytes: 700,
            compacted: Compacted {
                segment_swaps: 2,
                clean: Offset(6),
                horizon_ms: 3,
                without_horizon: Offset(4),
                entries_start: (Index(9), Offset(41)),
            },
            index: Index(9),
            offset: Offset(41),
            epochs,
        };
        let manifest = encode(&beginning);
        assert_eq!(decode(Index(9), &manifest), Ok(beginning));
        assert!(decode(Index(9), &manifest[..manifest.len() - 1]).is_err());
    }
}
