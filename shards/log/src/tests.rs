//! The log under the simulator: a simulation of its own for partition logs, where the WAL is a list
//! that never forgets what it was given, and the tests see through files and crashes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use rt::Shard;
use wal::{FileSequence, GroupId, Index, Location, Owner, ReplicaId, Term};

use super::*;
use crate::segment::batch::testing::batch;

mod behaviour;
mod cache;
mod cache_model;
mod compaction;
mod corruption;
mod disk_corruption;
mod entries;
mod golden;
mod inspect;
mod kept;
mod power;
mod record_times;
mod restarts;
mod schedule;
mod segment_identity;
mod starts;
mod state_file;

/// What survives every crash: the entries of each partition, and the checkpoints.
#[derive(Default)]
pub(super) struct Durable {
    pub entries: RefCell<BTreeMap<Owner, Vec<LogEntry>>>,
    pub checkpoints: RefCell<BTreeMap<Owner, FlushedCheckpoint>>,
    /// Reads of entries that a checkpoint had made dead.
    pub dead_reads: Cell<u64>,
    pub wal_reads: Cell<u64>,
    /// What stands beside the pointers of staged batches.
    pub edges: RefCell<BTreeMap<(Owner, Index), (u32, Bytes)>>,
    /// Batches that were staged.
    pub staged: Cell<u64>,
    /// The producers' state has forgotten entries up to this one.
    pub forgotten: Cell<u64>,
}

pub(super) struct FakeWal(pub Rc<Durable>, Shard);

impl EntryReader for FakeWal {
    fn keep(&self, location: Location) -> Local<'_, std::io::Result<Option<wal::KeptFile>>> {
        Box::pin(kept::write_file(self, location.file))
    }

    fn read(
        &self,
        owner: Owner,
        index: Index,
        location: Location,
    ) -> Local<'static, Result<Bytes, String>> {
        let durable = &self.0;
        assert_eq!(location, self::location(owner, index, location.length));
        durable.wal_reads.set(durable.wal_reads.get() + 1);
        let checkpoint = durable.checkpoints.borrow().get(&owner).map(|c| c.index);
        if checkpoint.is_some_and(|flushed| index <= flushed) {
            durable.dead_reads.set(durable.dead_reads.get() + 1);
            return Box::pin(async { Err("dead".to_owned()) });
        }
        let entries = durable.entries.borrow();
        let entry = entries[&owner].iter().find_map(|entry| match entry {
            LogEntry::Batch(batch) if batch.index == index => Some(bytes_of(batch)),
            _ => None,
        });
        Box::pin(async move { entry.ok_or("no such entry".to_owned()) })
    }

    fn read_edges(
        &self,
        owner: Owner,
        index: Index,
        location: Location,
    ) -> Local<'static, Result<(u32, Bytes), String>> {
        assert_eq!(location, self::location(owner, index, location.length));
        let durable = &self.0;
        let checkpoint = durable.checkpoints.borrow().get(&owner).map(|c| c.index);
        if checkpoint.is_some_and(|flushed| index <= flushed) {
            durable.dead_reads.set(durable.dead_reads.get() + 1);
            return Box::pin(async { Err("dead".to_owned()) });
        }
        let edges = durable.edges.borrow().get(&(owner, index)).cloned();
        Box::pin(async move { edges.ok_or("no such pointer".to_owned()) })
    }
}

/// Entries that the producers' state of these tests is about: as if each were a batch of the producer
/// that had been silent for longest.
const REMEMBERED: u64 = 100;
/// What the state says of each: its index, and this in all. A checkpoint has space for 51, so that
/// each incarnation of `power.rs` writes to state files.
const REMEMBERED_BYTES: usize = 160;

/// What a restart has of the producers' state: that of one moment, not before the checkpoint's.
fn check_remembered(chunks: &[Bytes], flushed: Index, forgotten: u64) {
    let entries = chunks.iter().flat_map(|chunk| chunk.as_chunks::<REMEMBERED_BYTES>().0);
    let indexes = entries.map(|entry| {
        assert_eq!(entry[8..], [entry[0]; REMEMBERED_BYTES - 8]);
        u64::from_le_bytes(entry[..8].try_into().expect("8 bytes"))
    });
    let indexes: Vec<u64> = indexes.collect();
    assert!(indexes.is_sorted_by(|a, b| a < b), "changes come in their order");
    let last = indexes.last().copied().unwrap_or(FIRST.0).max(forgotten);
    assert!(last >= flushed.0, "producers up to {last}, entries up to {flushed}");
    let first = first_remembered(last, forgotten);
    let found = indexes.into_iter().filter(|index| *index >= first);
    assert!(found.eq(first..=last), "all that it had up to {last}");
}

fn first_remembered(last: u64, forgotten: u64) -> u64 {
    (FIRST.0 + 1).max(forgotten + 1).max((last + 1).saturating_sub(REMEMBERED))
}

impl CheckpointSink for FakeWal {
    fn give_up(&self, _: Owner, reason: String) {
        panic!("{reason}");
    }

    fn producers(&self, owner: Owner, after: Index, bytes_max: usize) -> ProducerChanges {
        let entries = self.0.entries.borrow();
        let last = entries.get(&owner).and_then(|entries| entries.last()).map_or(FIRST, index_of);
        let first = first_remembered(last.0, self.0.forgotten.get());
        let from = first.max(after.0 + 1);
        let to = last.0.min(from + (bytes_max / REMEMBERED_BYTES) as u64 - 1);
        let bytes: Vec<u8> = (from..=to)
            .flat_map(|index| {
                let mut entry = [index as u8; REMEMBERED_BYTES];
                entry[..8].copy_from_slice(&index.to_le_bytes());
                entry
            })
            .collect();
        let state_bytes = (last.0 + 1 - first) as usize * REMEMBERED_BYTES;
        ProducerChanges {
            bytes: bytes.into(),
            up_to: Index(to),
            complete: to == last.0,
            state_bytes,
        }
    }

    fn checkpoint(
        &self,
        checkpoints: Vec<FlushedCheckpoint>,
    ) -> Local<'static, Result<Vec<Owner>, String>> {
        let durable = Rc::clone(&self.0);
        Box::pin(async move {
            let mut kept = durable.checkpoints.borrow_mut();
            for checkpoint in checkpoints {
                let owner = checkpoint.identity.owner;
                let before = kept.insert(owner, checkpoint.clone());
                assert!(before.is_none_or(|b| b.index <= checkpoint.index), "never goes back");
            }
            Ok(Vec::new())
        })
    }
}

fn bytes_of(batch: &CommittedBatch) -> Bytes {
    match &batch.payload {
        Payload::Memory { bytes, .. } => bytes.clone(),
        Payload::Wal(_) => panic!("the test's own entries are in memory"),
    }
}

fn crc_of(batch: &Bytes) -> u32 {
    BatchHead::parse(batch).expect("a batch").crc
}

pub(super) const FIRST: Index = Index(5);
pub(super) const FIRST_TERM: Term = Term(5);

pub(super) fn identity(partition: i32) -> PartitionIdentity {
    let group = GroupId(partition as u64 + 1);
    let owner = Owner { group, replica: ReplicaId(group.0 + 100) };
    PartitionIdentity::new([0xab; 16], partition, owner)
}

/// One shard's logs, as a broker would hold them.
pub(super) struct Bench {
    pub context: Rc<LogContext>,
    pub durable: Rc<Durable>,
    pub flusher: Flusher,
}

impl Bench {
    pub(crate) async fn start(shard: Shard, durable: Rc<Durable>, options: LogOptions) -> Bench {
        Bench::start_in("/data/topics", shard, durable, options).await
    }

    pub(crate) async fn start_in(
        directory: &str,
        shard: Shard,
        durable: Rc<Durable>,
        options: LogOptions,
    ) -> Bench {
        let topics = shard.create_dir(directory).await.expect("the folder of topics");
        let wal = Rc::new(FakeWal(Rc::clone(&durable), shard.clone()));
        let reader: Rc<dyn EntryReader> = wal.clone();
        let context = LogContext::new(shard, vec![topics], reader, options);
        let flusher = Flusher::new(&context, wal);
        Bench { context, durable, flusher }
    }

    /// Opens or creates a partition, and replays what is above its checkpoint.
    pub(crate) async fn open(&self, partition: i32, config: SegmentConfig) -> Partition {
        self.try_open(partition, config).await.expect("what a checkpoint names is there")
    }

    pub(crate) async fn try_open(
        &self,
        partition: i32,
        config: SegmentConfig,
    ) -> Result<Partition, OpenError> {
        self.open_as(identity(partition), config).await
    }

    pub(crate) async fn open_as(
        &self,
        identity: PartitionIdentity,
        config: SegmentConfig,
    ) -> Result<Partition, OpenError> {
        let checkpoint = self.durable.checkpoints.borrow().get(&identity.owner).cloned();
        let owner = identity.owner;
        let entries = self.durable.entries.borrow().get(&owner).cloned().unwrap_or_default();
        let above = checkpoint.as_ref().map_or(FIRST, |checkpoint| checkpoint.index);
        let staged: Vec<StagedEntry> = entries
            .iter()
            .filter(|entry| index_of(entry) > above)
            .filter_map(|it| staged_of(owner, it))
            .collect();
        let context = &self.context;
        let (log, flushed) = match &checkpoint {
            None => {
                let (index, term) = (FIRST, FIRST_TERM);
                let log = PartitionLog::create(context, identity, config, index, term, &staged);
                (log, FIRST)
            }
            Some(checkpoint) => {
                let bytes = &checkpoint.bytes;
                let opened = PartitionLog::open(context, identity, config, bytes, &staged).await?;
                assert_eq!(opened.flushed, checkpoint.index);
                check_remembered(&opened.producers, opened.flushed, self.durable.forgotten.get());
                (opened.log, opened.flushed)
            }
        };
        log.verify_staged(&staged).await.expect("every pointer leads to its batch");
        let replayed = entries.iter().filter(|entry| index_of(entry) > flushed).cloned();
        log.commit(replayed.map(|it| in_wal(owner, it)).collect::<Vec<_>>());
        check_epochs(&log, &entries);
        Ok(Partition { log, durable: Rc::clone(&self.durable), owner })
    }
}

/// The epochs of a log are those of its batches, but for the beginning that was deleted.
fn check_epochs(log: &PartitionLog, entries: &[LogEntry]) {
    let mut whole = EpochList::new();
    for entry in entries {
        if let LogEntry::Batch(batch) = entry {
            whole.assign(batch.term.0 as i32, batch.base_offset);
        }
    }
    assert_eq!(log.last_epoch(), whole.last_epoch());
    let found = log.epochs();
    let Some(first) = found.first() else { return };
    assert!(first.start <= log.log_start().max(whole.entries()[0].start), "{first:?} is missing");
    let newer = whole.after(Some(first.epoch));
    assert_eq!(found[1..], *newer.entries());
}

pub(super) fn index_of(entry: &LogEntry) -> Index {
    match entry {
        LogEntry::Batch(batch) => batch.index,
        LogEntry::Bare { index, .. } => *index,
    }
}

/// What recovery tells of an entry whose batch is staged.
fn staged_of(owner: Owner, entry: &LogEntry) -> Option<StagedEntry> {
    let LogEntry::Batch(batch) = entry else { return None };
    let CommittedBatch { index, base_offset, length, .. } = *batch;
    let location = location(owner, index, length);
    batch.staged.map(|at| StagedEntry { index, base_offset, length, at, location })
}

/// Four entries share a file.
fn location(owner: Owner, index: Index, length: u32) -> Location {
    let file = FileSequence(owner.group.0 << 32 | (index.0 / 4));
    Location { file, position: 7 + index.0 % 4 * 32_000, length }
}

/// The entry as recovery gives it: without its bytes.
fn in_wal(owner: Owner, entry: LogEntry) -> LogEntry {
    match entry {
        LogEntry::Batch(batch) => {
            let payload = Payload::Wal(location(owner, batch.index, batch.length));
            LogEntry::Batch(CommittedBatch { payload, ..batch })
        }
        empty => empty,
    }
}

/// A partition of the bench, with what was committed to it.
pub(super) struct Partition {
    pub log: PartitionLog,
    durable: Rc<Durable>,
    owner: Owner,
}

impl Partition {
    fn add(&self, entry: LogEntry) {
        let mut entries = self.durable.entries.borrow_mut();
        entries.entry(self.owner).or_default().push(entry.clone());
        drop(entries);
        self.log.commit([entry]);
    }

    /// Commits a batch; its payload is made of its offset and its partition. Returns its bytes.
    pub(crate) fn batch(&self, records: u32, payload_bytes: usize, timestamp: i64) -> Bytes {
        let (index, term) = self.log.last_entry();
        self.batch_in(index.next(), term, records, payload_bytes, timestamp)
    }

    fn batch_in(
        &self,
        index: Index,
        term: Term,
        records: u32,
        payload_bytes: usize,
        timestamp: i64,
    ) -> Bytes {
        let base = self.log.log_end();
        let salt = base.0 as u64 * 7 + self.owner.group.0 * 3;
        let payload: Vec<u8> = (0..payload_bytes as u64).map(|at| (at * 31 + salt) as u8).collect();
        let bytes = batch(base.0, records, term.0 as i32, timestamp, &payload);
        let (length, crc) = (bytes.len() as u32, crc_of(&bytes));
        let payload = Payload::Memory {
            bytes: bytes.clone(),
            location: Some(location(self.owner, index, length)),
        };
        self.add(LogEntry::Batch(CommittedBatch {
            index,
            term,
            base_offset: base,
            records,
            length,
            max_timestamp: timestamp,
            crc,
            payload,
            staged: None,
        }));
        bytes
    }

    /// Appends batches one after the other, long ones staged if there is space; takes all after the
    /// first `kept` back again; commits the others together when all are durable. Returns how many
    /// were staged. With `hasty` the WAL does not wait for what its pointers name.
    pub(crate) async fn pipeline(
        &self,
        payloads: &[usize],
        timestamp: i64,
        kept: usize,
        hasty: bool,
    ) -> u64 {
        let (last, term) = self.log.last_entry();
        let first = last.next();
        let mut base = self.log.log_end();
        let mut appended: Vec<(Upcoming, Bytes, Option<StagedBatch>)> = Vec::new();
        for (payload_bytes, index) in payloads.iter().zip(first.0..) {
            let payload: Vec<u8> = (0..*payload_bytes)
                .map(|at| (at as u64 * 31 + at as u64 / 256 + base.0 as u64 * 7) as u8)
                .collect();
            let bytes = batch(base.0, 1, term.0 as i32, timestamp, &payload);
            let length = bytes.len() as u32;
            let next = Upcoming {
                index: Index(index),
                base_offset: base,
                records: 1,
                length,
                max_timestamp: timestamp,
            };
            let known: Vec<Upcoming> = appended.iter().map(|(next, ..)| *next).collect();
            let before = |index: Index| known.iter().find(|next| next.index == index).copied();
            let long = length >= self.log.staged_min_bytes();
            let staged = long && self.log.would_stage(&next, &before);
            let parts = [bytes.slice(..61), bytes.slice(61..)];
            let staged = staged.then(|| {
                self.log.stage(&next, &before, &parts).expect("as it was asked just before")
            });
            base = Offset(base.0 + 1);
            appended.push((next, bytes, staged));
        }
        let taken_back = appended.split_off(kept.min(appended.len()));
        if let Some((first, ..)) = taken_back.first() {
            self.log.unstage(first.index);
        }
        let mut count = 0;
        for (next, bytes, staged) in appended {
            let mut kept = bytes.clone();
            let at = staged.as_ref().map(|staged| staged.at);
            if let Some(staged) = staged {
                let edges = (staged.crc, staged.edges.clone());
                self.durable.edges.borrow_mut().insert((self.owner, next.index), edges);
                count += 1;
                if !hasty {
                    staged.durable.await.expect("it answers").expect("it is written");
                    kept = staged.bytes.borrow_mut().take().expect("it is in memory");
                    assert!(kept == bytes, "the batch in memory");
                }
            }
            let place = Some(location(self.owner, next.index, next.length));
            self.add(LogEntry::Batch(CommittedBatch {
                index: next.index,
                term,
                base_offset: next.base_offset,
                records: 1,
                length: next.length,
                max_timestamp: timestamp,
                crc: crc_of(&bytes),
                payload: Payload::Memory { bytes: kept, location: place },
                staged: at,
            }));
        }
        // Nothing is staged again before their truncation is durable, and so are they before it.
        for staged in taken_back.into_iter().filter_map(|(.., staged)| staged) {
            staged.durable.await.expect("it answers").expect("it is written");
        }
        self.durable.staged.set(self.durable.staged.get() + count);
        count
    }

    /// Reads entries from `from` to `last` in chunks of `max_bytes`; each must be the one that was
    /// committed.
    pub(crate) async fn check_entries(
        &self,
        from: Index,
        last: Index,
        max_bytes: u64,
    ) -> Result<(), EntriesError> {
        let mut next = from;
        while next <= last {
            let read = self.log.read_entries(next, last, max_bytes).await?;
            assert!(!read.is_empty(), "nothing from {next} to {last}");
            let entries = self.durable.entries.borrow();
            let committed = &entries[&self.owner][(next.0 - FIRST.0 - 1) as usize..];
            let mut bytes = 0;
            for (found, entry) in read.iter().zip(committed) {
                let (index, term, content) = match entry {
                    LogEntry::Batch(batch) => {
                        (batch.index, batch.term, EntryContent::Batch(bytes_of(batch)))
                    }
                    LogEntry::Bare { index, term, body } => {
                        (*index, *term, EntryContent::Bare(body.clone()))
                    }
                };
                assert!(*found == StoredEntry { index, term, content }, "entry {index} differs");
                let (EntryContent::Batch(found) | EntryContent::Bare(found)) = &found.content;
                bytes += found.len() as u64;
            }
            assert!(read.len() == 1 || bytes <= max_bytes, "{bytes} over {max_bytes}");
            next = Index(next.0 + read.len() as u64);
        }
        assert_eq!(next, last.next(), "no more than was asked for");
        Ok(())
    }

    /// No entry is given up whose records can be read.
    pub(crate) fn check_entries_start(&self) {
        let (start, log_start) = (self.log.entries_start(), self.log.log_start());
        let entries = self.durable.entries.borrow();
        let readable = entries.get(&self.owner).into_iter().flatten().find(|entry| match entry {
            LogEntry::Batch(batch) => batch.next_offset() > log_start,
            LogEntry::Bare { .. } => false,
        });
        assert!(readable.is_none_or(|first| index_of(first) > start), "{start} is given up");
    }

    /// Commits an entry without records, under the next term.
    pub(crate) fn election(&self) {
        let (index, term) = self.log.last_entry();
        self.add(LogEntry::Bare { index: index.next(), term: term.next(), body: Bytes::new() });
    }

    /// Commits an entry without records that says something.
    pub(crate) fn control(&self, body: &[u8]) {
        let (index, term) = self.log.last_entry();
        let body = Bytes::copy_from_slice(body);
        self.add(LogEntry::Bare { index: index.next(), term, body });
    }

    /// All batches ever committed, with their base offsets.
    pub(crate) fn committed(&self) -> Vec<(Offset, Offset, Bytes)> {
        let entries = self.durable.entries.borrow();
        let entries = entries.get(&self.owner).map(Vec::as_slice).unwrap_or_default();
        let batches = entries.iter().filter_map(|entry| match entry {
            LogEntry::Batch(batch) => {
                Some((batch.base_offset, batch.next_offset(), bytes_of(batch)))
            }
            LogEntry::Bare { .. } => None,
        });
        batches.collect()
    }

    /// Reads from `from` to the end in chunks of `max_bytes`; every chunk must be what was
    /// committed.
    pub(crate) async fn check_from(&self, from: Offset, max_bytes: u64) -> Result<(), ReadError> {
        let end = self.log.log_end();
        let mut expected =
            self.committed().into_iter().filter(|(_, next, _)| *next > from).peekable();
        let mut at = from;
        while at < end {
            let request = ReadRequest { from: at, up_to: end, max_bytes, at_least_one: true };
            let response = self.log.read(request).await?;
            assert!(!response.batches.is_empty(), "nothing at {at} below {end}");
            for bytes in &response.batches {
                let (base, next, committed) = expected.next().expect("nothing is invented");
                assert!(*bytes == committed, "the batch at {base} differs");
                at = next;
            }
            assert_eq!(response.next_offset, at);
            let more = response.batches.len() > 1;
            assert!(!more || response.bytes <= max_bytes, "{} over {max_bytes}", response.bytes);
        }
        assert!(expected.peek().is_none(), "everything came");
        Ok(())
    }
}

/// Finds records of the tests' batches: they all have their batch's largest timestamp.
pub(super) struct WholeBatches;

impl RecordSearch for WholeBatches {
    fn first_at_or_after(
        &self,
        batch: &Bytes,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<(Offset, i64)>, String> {
        let head = BatchHead::parse(batch).map_err(|fault| fault.to_string())?;
        let offset = head.base_offset.max(from);
        let inside = head.max_timestamp >= timestamp && offset < head.next_offset();
        Ok(inside.then_some((offset, head.max_timestamp)))
    }
}

pub(super) fn small_segments() -> SegmentConfig {
    SegmentConfig { segment_bytes: 40_000, index_interval_bytes: 512, ..SegmentConfig::default() }
}
