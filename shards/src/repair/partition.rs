//! One partition: what is wrong with it, what that costs, and how it is repaired.
//!
//! Looking changes nothing. A repair goes in this order, so that it can be interrupted anywhere and
//! begun again: fence the replica; put entries into its log; make its segments intact; write the
//! checkpoint and lift the fence. Until the last step the broker keeps the partition offline.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use coordinators::TERMS_SKIPPED;
use log::repair::{
    is_placeholder, placeholder, read_staged, read_unsealed, term_of, unsealed_batches,
    LogInspection, UnsealedBatch, RESERVED_OFFSETS,
};
use log::{LogContext, Offset, PartitionIdentity, PartitionLog, SegmentConfig};
use net::batch::BatchHeader;
use raft::eraftpb::ConfState;
use raft::{Descriptor, EntryKind, Terms};
use rt::Dir;
use wal::read_errors::is_denial;
use wal::repair::SurvivingReplica;
use wal::{
    Corruption, HardState, Index, Owner, RecordRef, RecoveredEntry, RecoveredReplica, ReplicaId,
    Term, Wal,
};

use super::entries::{mend, Base, Content, Entry, FoundBatch, Mended, Restated, Staged};
use super::producers::MendedLog;
use super::{AbortedRecords, RepairError, Site};
use crate::partition::control::Control;
use crate::partition::log_archive::changes;
use crate::partition::log_staging::staged_at;
use crate::partition::producers::{Expiry, ProducerStates};
use crate::shard::replicas::storage::FIRST_INDEX;

/// So much is written to the log before its durability is awaited.
const STEP_BYTES: usize = 4 << 20;
/// What stands before the payload in the beginning of an entry.
const HEAD_BYTES: usize = raft::DESCRIPTOR_BYTES;

/// A partition that needs a repair.
pub struct CorruptPartition {
    pub topic: Arc<str>,
    pub partition: i32,
    pub owner: Owner,
    /// What is wrong, in words; at least one.
    pub faults: Vec<String>,
    pub loss: Loss,
    pub remedy: Remedy,
}

/// What becomes of the records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Loss {
    /// From the log start to the offset that the next record takes.
    pub offsets: Range<i64>,
    /// Offsets whose records cannot be read.
    pub lost: Vec<Range<i64>>,
    /// Offsets that are skipped because records behind the first of them may be lost, too.
    pub reserved: Option<Range<i64>>,
}

pub enum Remedy {
    Repair(Box<Plan>),
    /// It cannot be repaired, and why.
    None(String),
}

/// What a repair does.
pub struct Plan {
    identity: PartitionIdentity,
    pub(super) segments: Option<LogInspection>,
    /// Nothing but closed segments is corrupt.
    only_closed: bool,
    /// Only segments are corrupt, so the log of entries stays what other replicas know it to be.
    pub(super) keeps_entries: bool,
    base: Base,
    /// Raft's part of the checkpoint.
    head: Bytes,
    restated: Vec<Restated>,
    found: Vec<Place>,
    log: MendedLog,
    /// An earlier repair may have ended before its checkpoint.
    may_be_resumed: bool,
    /// It was fenced before.
    is_fenced: bool,
    /// The term that the replica begins.
    term: Term,
}

impl Loss {}

impl Plan {
    /// The log of its shard is to be opened.
    pub(crate) fn needs_log(&self) -> bool {
        !self.only_closed
    }

    /// Files of segments are replaced, and the corrupt ones kept elsewhere.
    pub(crate) fn replaces_files(&self) -> bool {
        self.segments.as_ref().is_some_and(|segments| segments.replaces_files(self.closes()))
    }

    pub(super) fn identity(&self) -> &PartitionIdentity {
        &self.identity
    }

    /// The segment that was being written is closed: another entry may follow its last batch now.
    fn closes(&self) -> bool {
        let needed = self.segments.as_ref().is_some_and(must_close);
        needed || self.may_be_resumed || !self.restated.is_empty()
    }
}

/// Where a batch was found.
enum Place {
    /// In a segment, behind all that a checkpoint speaks of.
    Segment(UnsealedBatch),
    /// In an entry that the new checkpoint passes.
    Entry { index: Index, is_staged: bool },
}

/// What was found of one replica.
struct Findings {
    identity: PartitionIdentity,
    faults: Vec<String>,
    segments: Option<LogInspection>,
    base: Base,
    head: Bytes,
    entries: Vec<Entry>,
    /// Batches that have no place among the entries.
    found: Vec<(FoundBatch, Place)>,
    end_in_doubt: bool,
    /// The checkpoint in the log is used. Otherwise the segments tell what it would say.
    has_checkpoint: bool,
    /// The highest log start among the entries that the new checkpoint passes.
    log_start: Option<i64>,
}

impl Findings {
    /// Restarts the replica after the last batch in its segments. That is done only to a partition with one
    /// replica, so this one is the voter.
    fn without_checkpoint(segments: LogInspection) -> Findings {
        let ((index, term), identity) = (segments.flushed(), segments.identity());
        let voter = identity.owner.replica;
        let head = raft::RaftHead {
            hard_state: HardState { term, vote: ReplicaId(0), commit: index },
            membership_index: index,
            membership: ConfState { voters: vec![voter.0], ..ConfState::default() },
            terms: Terms::since(index, term),
        };
        Findings {
            identity,
            faults: segments.faults(),
            base: Base { index, term, offset: segments.offsets().end.0 },
            segments: Some(segments),
            head: head.encode().into(),
            entries: Vec::new(),
            found: Vec::new(),
            end_in_doubt: true,
            has_checkpoint: false,
            log_start: None,
        }
    }

    /// Takes an entry of the log: one that the checkpoint has passed counts only if its records are
    /// not in segments.
    fn take(&mut self, entry: &RecoveredEntry, known: Entry) {
        if entry.index > self.base.index {
            self.entries.push(known);
            return;
        }
        self.log_start = self.log_start.max(log_start_of(entry));
        let Some(offsets) = known.offsets.filter(|offsets| offsets.start >= self.base.offset)
        else {
            return;
        };
        if known.staged != Some(Staged::Lost) {
            let place = Place::Entry { index: entry.index, is_staged: entry.pointer };
            self.found.push((FoundBatch { term: known.term, offsets }, place));
        }
    }

    /// The checkpoint remembers that more entries were committed than there are.
    fn missing_end(&self, replica: &RecoveredReplica) -> Option<String> {
        let committed = raft::decode_checkpoint(&self.head).ok()?.0.hard_state.commit;
        let last = replica.entries.last().map_or(self.base.index, |last| last.index);
        let last = last.max(self.base.index);
        (committed > last)
            .then(|| format!("its log ends with entry {last}, and {committed} were committed"))
    }

    async fn add_unsealed(
        &mut self,
        context: &LogContext,
        checkpoint: Option<&(Index, Term, Bytes)>,
    ) -> Result<(), RepairError> {
        let Some((_, _, body)) = checkpoint else { return Ok(()) };
        let app = Some(body.slice(self.head.len()..)).filter(|app| !app.is_empty());
        let unsealed = unsealed_batches(context, &self.identity, app.as_ref()).await;
        let unsealed = unsealed.map_err(|error| RepairError::Segments(error.to_string()))?;
        self.found.extend(unsealed.into_iter().map(|batch| {
            let offsets = batch.head.base_offset.0..batch.head.next_offset().0;
            let found = FoundBatch { term: term_of(Some(batch.head.epoch)), offsets };
            (found, Place::Segment(batch))
        }));
        Ok(())
    }
}

impl Site {
    /// Why a start would leave a replica offline, if it would.
    pub(super) async fn refusal(
        &self,
        identity: PartitionIdentity,
        surviving: &SurvivingReplica,
    ) -> Result<Option<String>, RepairError> {
        let replica = &surviving.replica;
        if let Some(corruption) = replica.corrupt {
            return Ok(Some(corruption.to_string()));
        }
        let mut identity = identity;
        if let Some((_, _, body)) = &replica.checkpoint {
            let app = match raft::decode_checkpoint(body) {
                Ok((_, app)) => app,
                Err(error) => return Ok(Some(error.to_string())),
            };
            if !app.is_empty() {
                let config = SegmentConfig::default();
                match PartitionLog::open(&self.context, identity, config, &app, &[]).await {
                    Ok(opened) => identity = *opened.log.identity(),
                    Err(log::OpenError::Io(error)) if is_denial(&error.to_string()) => {
                        return Err(error.into())
                    }
                    Err(refusal) => return Ok(Some(refusal.to_string())),
                }
            }
        }
        for entry in &replica.entries {
            if let Ok((_, Some(fault))) | Err(fault) = self.read_entry(&identity, entry).await? {
                return Ok(Some(fault));
            }
        }
        Ok(None)
    }

    /// Looks at a replica that the log knows; `None` if nothing is wrong with it.
    pub(super) async fn examine(
        &self,
        identity: PartitionIdentity,
        surviving: &SurvivingReplica,
    ) -> Result<Option<(Vec<String>, Loss, Remedy)>, RepairError> {
        let corrupt = surviving.replica.corrupt.map(|corruption| corruption.to_string());
        let found = match self.read_replica(identity, surviving).await? {
            Ok(found) => found,
            Err(why) => {
                let faults = corrupt.into_iter().chain([why.clone()]).collect();
                return Ok(Some((faults, Loss::default(), Remedy::None(why))));
            }
        };
        let mut faults: Vec<String> = corrupt.into_iter().collect();
        faults.extend(found.faults.iter().cloned());
        if faults.is_empty() {
            return Ok(None);
        }
        Ok(Some(match self.plan(found, surviving) {
            Ok((plan, loss)) => (faults, loss, Remedy::Repair(Box::new(plan))),
            Err(why) => (faults, Loss::default(), Remedy::None(why)),
        }))
    }

    /// Reads what there is, or says why nothing can be made of it.
    async fn read_replica(
        &self,
        identity: PartitionIdentity,
        surviving: &SurvivingReplica,
    ) -> Result<Result<Findings, String>, RepairError> {
        let replica = &surviving.replica;
        let last = replica.entries.last().map_or(FIRST_INDEX, |last| last.index);
        let above = last.max(replica.hard_state.commit).max(FIRST_INDEX);
        let found = match &replica.checkpoint {
            Some((index, term, body)) => {
                self.read_checkpoint(identity, (*index, *term), body, above).await?
            }
            None => Ok(Findings::without_checkpoint(
                LogInspection::without_checkpoint(&self.context, &identity, above).await?,
            )),
        };
        let mut found = match found {
            Ok(found) => found,
            Err(why) => return Ok(Err(why)),
        };
        found.end_in_doubt |= surviving.end_in_doubt;
        if let Some(fault) = found.missing_end(replica) {
            found.end_in_doubt = true;
            // The corruption of the log says as much.
            found.faults.extend(replica.corrupt.is_none().then_some(fault));
        }
        for entry in &replica.entries {
            let (known, fault) = match self.read_entry(&found.identity, entry).await? {
                Ok(read) => read,
                Err(why) => return Ok(Err(format!("entry {} of its log: {why}", entry.index))),
            };
            found.faults.extend(fault);
            found.take(entry, known);
        }
        // An earlier repair has come as far as its end.
        let last = replica.entries.iter().rev().find(|entry| is_data(entry));
        if last.is_some_and(|last| is_reserved(&identity, last)) && found.has_checkpoint {
            found.end_in_doubt = false;
        }
        if found.end_in_doubt && replica.corrupt.is_some() && found.has_checkpoint {
            found.add_unsealed(&self.context, replica.checkpoint.as_ref()).await?;
        }
        Ok(Ok(found))
    }

    /// `above`: the last entry of which the log knows.
    async fn read_checkpoint(
        &self,
        identity: PartitionIdentity,
        (index, term): (Index, Term),
        body: &Bytes,
        above: Index,
    ) -> Result<Result<Findings, String>, RepairError> {
        let app = match raft::decode_checkpoint(body) {
            Ok((_, app)) => app,
            Err(error) => return Ok(Err(error.to_string())),
        };
        match LogInspection::if_outdated(&self.context, &identity, &app, above.max(index)).await {
            Ok(None) => {}
            Ok(Some(segments)) => return Ok(Ok(Findings::without_checkpoint(segments))),
            Err(log::OpenError::Io(error)) => return Err(error.into()),
            Err(error) => return Ok(Err(error.to_string())),
        }
        let segments = match app.is_empty() {
            true => None,
            false => match LogInspection::take(&self.context, &identity, &app).await {
                Ok(inspection) => Some(inspection),
                Err(log::OpenError::Io(error)) => return Err(error.into()),
                Err(error) => return Ok(Err(error.to_string())),
            },
        };
        let offset = segments.as_ref().map_or(0, |segments| segments.offsets().end.0);
        Ok(Ok(Findings {
            identity: segments.as_ref().map_or(identity, LogInspection::identity),
            faults: segments.as_ref().map(LogInspection::faults).unwrap_or_default(),
            segments,
            base: Base { index, term, offset },
            head: body.slice(..body.len() - app.len()),
            entries: Vec::new(),
            found: Vec::new(),
            end_in_doubt: false,
            has_checkpoint: true,
            log_start: None,
        }))
    }

    /// An entry as its descriptor has it, and what is wrong with its staged records.
    async fn read_entry(
        &self,
        identity: &PartitionIdentity,
        entry: &RecoveredEntry,
    ) -> Result<Result<(Entry, Option<String>), String>, RepairError> {
        let Some((kind, descriptor)) = raft::head_of(entry) else {
            return Ok(Err("it is of no known kind".to_owned()));
        };
        let (index, term) = (entry.index, entry.term);
        let mut known = Entry { index, term, offsets: None, staged: None };
        match kind {
            EntryKind::Data => {
                let start = descriptor.base_offset;
                known.offsets = Some(start..start + i64::from(descriptor.records));
            }
            EntryKind::Control(_) => {
                if let Err(unknown) = Control::decode(&entry.prefix[HEAD_BYTES..]) {
                    return Ok(Err(format!("{unknown}; start the version that wrote it")));
                }
            }
            EntryKind::Empty | EntryKind::Membership => {}
        }
        if !entry.pointer {
            return Ok(Ok((known, None)));
        }
        let body = self.log_of(identity.owner).body(entry).await?;
        let fault = match self.staged(identity, &body).await {
            Ok(_) => None,
            Err(what) if is_denial(&what) => return Err(RepairError::Segments(what)),
            Err(what) => Some(format!("the records of entry {index}, in a segment: {what}")),
        };
        known.staged = Some(if fault.is_some() { Staged::Lost } else { Staged::Readable });
        Ok(Ok((known, fault)))
    }

    /// The records that a pointer leads to.
    async fn staged(&self, identity: &PartitionIdentity, body: &Bytes) -> Result<Bytes, String> {
        let (pointer, edges) = raft::edges_of(body).ok_or("its pointer is too short")?;
        let place = (staged_at(&pointer), pointer.length);
        read_staged(&self.context, identity, place, pointer.crc, &edges).await
    }

    fn plan(&self, found: Findings, surviving: &SurvivingReplica) -> Result<(Plan, Loss), String> {
        let log_start = found.log_start;
        let Findings { identity, segments, base, head, entries, found, end_in_doubt, .. } = found;
        let corrupt = surviving.replica.corrupt;
        let (batches, found): (Vec<FoundBatch>, Vec<Place>) = found.into_iter().unzip();
        let mut mended = mend(base, &entries, &batches, end_in_doubt)
            .map_err(|why| format!("its log contradicts itself: {why}"))?;
        let needs_checkpoint = segments.as_ref().is_some_and(must_close);
        let keeps_entries =
            matches!(corrupt, None | Some(Corruption::UnderRepair)) && !mended.changes_entries();
        let only_closed = corrupt.is_none() && !needs_checkpoint && !mended.changes_entries();
        let is_placeholder = |entry: &RecoveredEntry| {
            entry.prefix.get(HEAD_BYTES..).is_some_and(|batch| is_placeholder(&identity, batch))
        };
        let may_be_resumed =
            corrupt.is_some() && surviving.replica.entries.iter().any(is_placeholder);
        if needs_checkpoint || may_be_resumed || mended.changes_entries() {
            mended.restate_staged(&entries);
        }
        if let Some(start) = log_start.filter(|_| mended.changes_entries()) {
            mended.append(&entries, Content::LogStart(start));
        }
        if mended.changes_entries()
            && records_validation(segments.as_ref(), &surviving.replica.entries)
        {
            mended.append(&entries, Content::Unvalidated);
        }
        let loss = loss(segments.as_ref(), &mended);
        let own = surviving.replica.hard_state.term;
        let last = entries.last().map_or(base.term, |entry| entry.term);
        let restated = mended.restated.last().map_or(Term(0), |restated| restated.term);
        let (mut head, _) = raft::decode_checkpoint(&head).map_err(|error| error.to_string())?;
        let in_head = head.hard_state.term;
        // Committed entries may be among what is lost, and no start takes a log that is too short. The
        // only voter commits again what is left.
        head.hard_state.commit = base.index;
        let head = Bytes::from(head.encode());
        // Above every term that the replica may have been in, and every epoch that clients may have
        // seen: Raft's promises may be among what is lost.
        let terms = [own, last, restated, in_head, self.metadata.image.epochs_max()];
        let term = Term(terms.into_iter().max().unwrap_or_default().0 + TERMS_SKIPPED);
        let log = MendedLog::of(base.index, &entries, &mended.restated);
        let is_fenced = corrupt.is_some();
        let restated = mended.restated;
        let plan = Plan {
            identity,
            segments,
            only_closed,
            keeps_entries,
            base,
            head,
            restated,
            found,
            log,
            may_be_resumed,
            is_fenced,
            term,
        };
        Ok((plan, loss))
    }

    /// Repairs a partition; `wal` is the log of its shard, unless that is not needed, and `aside` the
    /// directory for its corrupt files, if some are replaced. Returns the records that it has had to abort.
    pub(super) async fn carry_out(
        &self,
        plan: &Plan,
        wal: Option<&Wal>,
        aside: Option<&Dir>,
    ) -> Result<Vec<AbortedRecords>, RepairError> {
        let owner = plan.identity.owner;
        let Some(wal) = wal.filter(|_| plan.needs_log()) else {
            if let Some(segments) = &plan.segments {
                segments.repair(aside, false).await?;
            }
            return Ok(Vec::new());
        };
        let close = plan.closes();
        if close && !plan.is_fenced {
            let fenced = wal.fence(owner, Corruption::UnderRepair)?;
            wal.wait_durable(fenced.frame).await?;
        }
        self.restate(plan, wal).await?;
        if let Some(segments) = &plan.segments {
            segments.repair(aside, close).await?;
        }
        let aborted = if close { self.write_checkpoint(plan, wal).await? } else { Vec::new() };
        let accepted = wal.accept_corruption(owner, plan.term)?;
        wal.wait_durable(accepted.frame).await?;
        wal.discard_frames();
        Ok(aborted)
    }

    async fn write_checkpoint(
        &self,
        plan: &Plan,
        wal: &Wal,
    ) -> Result<Vec<AbortedRecords>, RepairError> {
        let Base { index, term, .. } = plan.base;
        let new_log = LogInspection::of_new_log(&self.context, &plan.identity, index, term);
        let segments = plan.segments.as_ref().unwrap_or(&new_log);
        let producers = self.new_producers(segments, &plan.log, wal).await?;
        let app = match &producers {
            Some(new) => {
                let changes = |after, bytes_max| changes(&new.states, after, bytes_max);
                segments.checkpoint(Some(&changes)).await?
            }
            None if plan.segments.is_some() => segments.checkpoint(None).await?,
            None => return Ok(Vec::new()),
        };
        let body: &[&[u8]] = &[&plan.head, &app];
        wal.append(RecordRef::Checkpoint { owner: plan.identity.owner, index, term, body })?;
        Ok(producers.map(|new| new.aborted).unwrap_or_default())
    }

    /// The lengths of the entries that these repairs put into the log.
    pub(super) async fn restated_lengths(
        &self,
        plans: &[&Plan],
        wal: &Wal,
    ) -> Result<Vec<u64>, RepairError> {
        let mut lengths = Vec::new();
        for plan in plans.iter().filter(|plan| plan.needs_log()) {
            for Restated { index, term, content } in &plan.restated {
                lengths.push(self.body(plan, wal, *index, *term, content).await?.len() as u64);
            }
        }
        Ok(lengths)
    }

    /// Puts the missing entries into the log, durably.
    async fn restate(&self, plan: &Plan, wal: &Wal) -> Result<(), RepairError> {
        let owner = plan.identity.owner;
        let mut bytes = 0;
        for Restated { index, term, content } in &plan.restated {
            let body = self.body(plan, wal, *index, *term, content).await?;
            wal.restate(owner, *index, *term, &body)?;
            bytes += body.len();
            if bytes >= STEP_BYTES {
                bytes = 0;
                wal.wait_durable(wal.newest()).await?;
                wal.discard_frames();
            }
        }
        Ok(wal.wait_durable(wal.newest()).await?)
    }

    async fn body(
        &self,
        plan: &Plan,
        wal: &Wal,
        index: Index,
        term: Term,
        content: &Content,
    ) -> Result<Bytes, RepairError> {
        let identity = &plan.identity;
        let unreadable = |what| RepairError::Segments(format!("entry {index}: {what}"));
        let records = match content {
            Content::Empty => {
                return Ok(entry_body(EntryKind::Empty, Descriptor::default(), &[]));
            }
            Content::ForgetProducers => {
                let leader_ms = self.shard.wall_ms();
                return Ok(control_body(Control::Expiry(Expiry { leader_ms, up_to: index })));
            }
            Content::LogStart(start) => return Ok(control_body(Control::LogStart(*start))),
            Content::Unvalidated => return Ok(control_body(Control::ValidatedFrom(None))),
            Content::Placeholder(offsets) => {
                let offsets = Offset(offsets.start)..Offset(offsets.end);
                placeholder(identity, &offsets, crate::partition::epoch_of(term))
            }
            Content::Found(number) => match &plan.found[*number] {
                Place::Segment(batch) => {
                    read_unsealed(&self.context, identity, batch).await.map_err(unreadable)?
                }
                Place::Entry { index, is_staged } => {
                    self.logged(identity, wal, *index, *is_staged).await?
                }
            },
            Content::Staged => self.logged(identity, wal, index, true).await?,
        };
        let header = BatchHeader::parse(&records).map_err(|error| unreadable(error.to_string()))?;
        let descriptor = Descriptor {
            base_offset: header.base_offset,
            records: (header.last_offset_delta as u32).saturating_add(1),
            length: 0,
            crc: header.crc,
            max_timestamp: header.effective_max_timestamp(),
        };
        Ok(entry_body(EntryKind::Data, descriptor, &records))
    }
}

impl Site {
    /// The records of an entry that is in the log.
    pub(super) async fn logged(
        &self,
        identity: &PartitionIdentity,
        wal: &Wal,
        index: Index,
        is_staged: bool,
    ) -> Result<Bytes, RepairError> {
        let unreadable = |what| RepairError::Segments(format!("entry {index}: {what}"));
        let body = wal.read_entry(identity.owner, index).await?;
        let body = body.ok_or_else(|| unreadable("it is not in the log".to_owned()))?;
        match is_staged {
            true => self.staged(identity, &body).await.map_err(unreadable),
            false => Ok(raft::payload_of(&body)),
        }
    }
}

/// Placeholders are not the entries that were there, so a checkpoint must say that none is read back from them.
fn must_close(segments: &LogInspection) -> bool {
    segments.needs_checkpoint() || !segments.lost().is_empty()
}

fn loss(segments: Option<&LogInspection>, mended: &Mended) -> Loss {
    let start = segments.map_or(0, |segments| segments.offsets().start.0);
    let lost = segments.map(LogInspection::lost).unwrap_or_default();
    let lost = lost.into_iter().map(|lost| lost.start.0..lost.end.0);
    let mut all: Vec<Range<i64>> = Vec::new();
    for lost in lost.chain(mended.lost.iter().cloned()) {
        match all.last_mut().filter(|last| last.end == lost.start) {
            Some(last) => last.end = lost.end,
            None => all.push(lost),
        }
    }
    Loss { offsets: start..mended.end, lost: all, reserved: mended.reserved.clone() }
}

fn entry_body(kind: EntryKind, descriptor: Descriptor, payload: &[u8]) -> Bytes {
    let length = u32::try_from(payload.len()).expect("a payload fits into a record");
    raft::body_of(kind, &Descriptor { length, ..descriptor }, payload)
}

fn control_body(control: Control) -> Bytes {
    entry_body(EntryKind::Control(control.kind()), Descriptor::default(), &control.encode())
}

/// The offset below which an entry deletes records, if it does.
fn log_start_of(entry: &RecoveredEntry) -> Option<i64> {
    let Control::LogStart(start) = control_of(entry)? else { return None };
    Some(start)
}

fn control_of(entry: &RecoveredEntry) -> Option<Control> {
    let (EntryKind::Control(_), _) = raft::head_of(entry)? else { return None };
    Control::decode(&entry.prefix[HEAD_BYTES..]).ok()
}

/// Whether the checkpoint or an entry says that batches were validated. Otherwise the format level may lack that record.
fn records_validation(segments: Option<&LogInspection>, entries: &[RecoveredEntry]) -> bool {
    let stored = segments.and_then(|it| ProducerStates::restore(it.producers()?).ok());
    stored.is_some_and(|states| states.validated_from().is_some())
        || entries.iter().any(|it| matches!(control_of(it), Some(Control::ValidatedFrom(Some(_)))))
}

/// Whether an entry carries records.
pub(super) fn is_data(entry: &RecoveredEntry) -> bool {
    matches!(raft::head_of(entry), Some((EntryKind::Data, _)))
}

/// Whether an entry skips offsets behind an end that was in doubt.
fn is_reserved(identity: &PartitionIdentity, entry: &RecoveredEntry) -> bool {
    let many = raft::head_of(entry)
        .is_some_and(|(_, descriptor)| i64::from(descriptor.records) == RESERVED_OFFSETS);
    many && !entry.pointer && is_placeholder(identity, &entry.prefix[HEAD_BYTES..])
}
