//! The state that the handle, the writer and the background tasks of one shard's log share.
//!
//! [`State`] is changed only synchronously; no borrow of it is held across an await. Order of
//! events for a file: planned by `group_commit`, prepared (named `*.wal`, durable header), written, and
//! retired once all of its live records are written again elsewhere and no frame needs it.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rt::disk::Disk;
use rt::{Dir, Gate, Instant, Mutation, Notify, Semaphore, Shard};

use crate::error::{DiskError, WalError};
use crate::files::LogFile;
use crate::format::{record_bytes, RecordKind};
use crate::group_commit::{GroupCommit, Pushed};
use crate::histograms::WalHistograms;
use crate::index::{LiveIndex, Replica};
use crate::options::WalOptions;
use crate::read_cache::ReadCache;
use crate::record::{Corruption, Parts, RecordClass};
use crate::recover::fence_parts;
use crate::types::{Backpressure, FileSequence, FrameNumber, Identity, Index, Location, Owner};

/// A write that takes longer than this is reported ([`crate::Wal::stalled`]).
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(1);

/// A durable frame and its bytes.
#[derive(Debug, Clone)]
pub struct DurableFrame {
    pub number: FrameNumber,
    /// The frame, at least up to the end of its records; [`Placed::offset`] is a position in it.
    pub bytes: Bytes,
}

/// The place of an appended record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placed {
    /// The record is durable when this frame is.
    pub frame: FrameNumber,
    /// The position of the body in the frame.
    pub offset: u32,
    pub length: u32,
    /// The place of the body in the log.
    pub location: Location,
}

/// Counters since the log was opened, and gauges.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WalStats {
    pub frames: u64,
    pub records: u64,
    /// The size of all frames written, padding included.
    pub frame_bytes: u64,
    /// The size of the records' bodies in them.
    pub body_bytes: u64,
    /// Frames without records, which only confirm earlier ones or release a file.
    pub empty_frames: u64,
    pub relocated_records: u64,
    pub relocated_bytes: u64,
    pub recycled_files: u64,
    /// Log files and spare files on disk.
    pub files: u64,
    pub file_bytes: u64,
    /// The size of the log files up to the one of the current frame.
    pub used_bytes: u64,
    pub live_bytes_oldest: u64,
    /// The age of the write in flight.
    pub in_flight: Option<Duration>,
}

pub(crate) struct Core {
    pub shard: Shard,
    pub dir: Dir,
    /// As configured, except for changes that older records require ([`WalOptions::fitted_to`]).
    pub options: WalOptions,
    /// The limits for new records, which do not depend on older ones.
    pub configured: WalOptions,
    pub identity: Identity,
    state: RefCell<State>,
    /// There is something to write, or the log must stop.
    pub writer_wakeup: Notify,
    /// A file is needed, or space has become free.
    pub preparer_wakeup: Notify,
    /// A file may have become recyclable.
    pub recycler_wakeup: Notify,
    /// The log may run short of space; one listener.
    pub pressure_wakeup: Notify,
    /// There may be space for data again.
    pub space_wakeup: Notify,
    /// A frame is durable, or the log has ended; one consumer.
    pub frame_wakeup: Notify,
    /// A running replica was fenced; one consumer.
    pub fence_wakeup: Notify,
    /// The file `reached` is older than the last durable frame.
    pub mark_wakeup: Notify,
    /// The log begins to stop, has stopped, or is poisoned; for the task that updates `reached`.
    pub end_wakeup: Notify,
    /// For all other waits: durable frames, prepared files, poison, stop.
    pub change: Notify,
    /// The background tasks hold it.
    pub tasks: Gate,
    pub last_written: Cell<Instant>,
    /// Held while a file is being kept.
    pub keeping: Semaphore,
    /// Until then, further files will probably be kept.
    pub keeps_until: Cell<Instant>,
    pub disk: Disk,
    pub read_cache: ReadCache,
    /// The last entry of each replica that was found to be corrupt by a read; one consumer.
    pub unreadable: RefCell<BTreeMap<Owner, Index>>,
}

pub(crate) struct State {
    pub index: LiveIndex<()>,
    pub group_commit: GroupCommit,
    /// Log files by sequence, prepared ones included; the first is the oldest.
    pub files: BTreeMap<FileSequence, LogFile>,
    /// The size of all of `files`, which every append needs.
    pub files_bytes: u64,
    pub spares: VecDeque<String>,
    /// The new places of relocated records, so that earlier locations remain valid. An entry is
    /// removed when the file of the new place is recycled and the record was not relocated again.
    pub moved: BTreeMap<Location, Location>,
    /// The file that the writer writes to.
    pub current: FileSequence,
    pub durable: FrameNumber,
    /// The last durable frame with a record in it.
    pub reached: FrameNumber,
    /// The end of the last durable frame: records before it can be read back.
    pub written_up_to: (FileSequence, u64),
    pub in_flight: Option<(FrameNumber, Instant)>,
    pub outbox: VecDeque<DurableFrame>,
    /// Replicas that were fenced since the log was opened and are not reported yet.
    pub fenced: VecDeque<(Owner, Corruption)>,
    /// The oldest file that the log needs, as frames state it from now on.
    pub oldest_declared: FileSequence,
    /// The first frame that states this; it is written even without records.
    pub declare: Option<FrameNumber>,
    /// The last frame has records and is not confirmed by a later one.
    pub unconfirmed: bool,
    pub poisoned: Option<DiskError>,
    pub stop: Stop,
    /// Data was refused for want of space, and no space has been made since.
    pub refusing: bool,
    /// See [`crate::Wal::apply_backpressure`].
    pub backpressure: Backpressure,
    /// Files up to this one are recycled even if they are full of live records, because the layers
    /// above cannot replace those.
    pub compact_up_to: FileSequence,
    /// The minimum size of the log for its live records (`recycle.rs`).
    pub budget_min_bytes: u64,
    /// The disk was full when a file had to be created, so only existing files count.
    pub disk_full: bool,
    pub stats: WalStats,
    pub histograms: WalHistograms,
}

/// The number of whole files that data must leave free: one for votes and checkpoints, one for
/// relocation.
pub(crate) const RESERVED_FILES: u64 = 2;

/// The progress of a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stop {
    Running,
    /// No further records; the writer finishes what is buffered.
    Asked,
    /// The last frame is planned or written.
    Sealed,
    Done,
}

impl Core {
    pub(crate) fn new(
        shard: Shard,
        dir: Dir,
        options: WalOptions,
        configured: WalOptions,
        identity: Identity,
        state: State,
    ) -> Core {
        Core {
            disk: Disk::of(&shard, &state.oldest().expect("a log has a file").file),
            read_cache: ReadCache::new(&shard, options.budget_bytes),
            shard,
            dir,
            options,
            configured,
            identity,
            state: RefCell::new(state),
            writer_wakeup: Notify::new(),
            preparer_wakeup: Notify::new(),
            recycler_wakeup: Notify::new(),
            pressure_wakeup: Notify::new(),
            space_wakeup: Notify::new(),
            frame_wakeup: Notify::new(),
            fence_wakeup: Notify::new(),
            unreadable: RefCell::default(),
            mark_wakeup: Notify::new(),
            end_wakeup: Notify::new(),
            change: Notify::new(),
            tasks: Gate::new(),
            keeping: Semaphore::new(1),
            keeps_until: Cell::new(Instant::ZERO),
            last_written: Cell::new(Instant::ZERO),
        }
    }

    pub(crate) fn state(&self) -> Ref<'_, State> {
        self.state.borrow()
    }

    pub(crate) fn state_mut(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    pub(crate) fn is_mutated(&self, mutation: Mutation) -> bool {
        self.shard.is_mutated(mutation)
    }

    /// Fences a replica, and reports it to the layer above.
    pub(crate) fn fence_running(
        &self,
        owner: Owner,
        corruption: Corruption,
    ) -> Result<Placed, WalError> {
        let placed = self.put(&fence_parts(owner, corruption.encode()), RecordClass::Needed)?;
        self.state_mut().fenced.push_back((owner, corruption));
        self.fence_wakeup.notify_one();
        Ok(placed)
    }

    /// Appends a record, if there is space for one of its class.
    pub(crate) fn put(&self, parts: &Parts<'_>, class: RecordClass) -> Result<Placed, WalError> {
        let mut state = self.state_mut();
        let max = match parts.relocated {
            true => self.options.record_max_bytes(),
            false => self.configured.record_max_bytes(),
        };
        if let Err(error) = state.admit(parts, class, max, &self.options) {
            drop(state);
            if error == WalError::Exhausted {
                self.refuse();
            }
            return Err(error);
        }
        let planned = state.group_commit.file();
        let pushed = state.group_commit.push(&self.shard, parts);
        let Pushed { header, frame, offset, location } = pushed;
        state.index.apply(&header, location, parts.head.bytes(), ());
        state.stats.records += 1;
        state.stats.body_bytes += u64::from(location.length);
        if header.relocated {
            state.stats.relocated_records += 1;
            state.stats.relocated_bytes += u64::from(location.length);
        }
        let begun = state.group_commit.file() != planned;
        let unprepared = !state.files.contains_key(&state.group_commit.file().next());
        drop(state);
        if begun {
            self.pressure_wakeup.notify_one();
        }
        self.writer_wakeup.notify_one();
        if unprepared {
            self.preparer_wakeup.notify_one();
        }
        Ok(Placed { frame, offset, length: location.length, location })
    }

    /// Data is refused, so the flusher must make space.
    pub(crate) fn refuse(&self) {
        self.state_mut().refusing = true;
        self.recycler_wakeup.notify_one();
        self.pressure_wakeup.notify_one();
    }

    /// There is more space now.
    pub(crate) fn has_gained_space(&self) {
        self.state_mut().refusing = false;
        self.recycler_wakeup.notify_one();
        self.space_wakeup.notify_all();
        self.change.notify_all();
    }

    /// Nothing is written any more. The first error is kept.
    pub(crate) fn poison(&self, error: impl Into<DiskError>) {
        let error = error.into();
        tracing::error!(shard = self.shard.id().0, %error, "the write-ahead log has failed");
        self.state_mut().poisoned.get_or_insert(error);
        self.notify_all();
    }

    pub(crate) fn notify_all(&self) {
        self.writer_wakeup.notify_one();
        self.preparer_wakeup.notify_one();
        self.recycler_wakeup.notify_one();
        self.frame_wakeup.notify_one();
        self.end_wakeup.notify_one();
        self.pressure_wakeup.notify_one();
        self.space_wakeup.notify_all();
        self.change.notify_all();
    }

    /// Waits until a frame is durable.
    pub(crate) async fn wait_durable(&self, frame: FrameNumber) -> Result<(), WalError> {
        self.wait_for(|state| state.durable >= frame).await
    }

    /// Waits for a condition that can change only when a frame becomes durable or a file is
    /// prepared.
    pub(crate) async fn wait_for(&self, holds: impl Fn(&State) -> bool) -> Result<(), WalError> {
        loop {
            let changed = self.change.notified();
            {
                let state = self.state();
                if holds(&state) {
                    return Ok(());
                }
                state.check_alive()?;
            }
            changed.await;
        }
    }

    /// Files are prepared as long as frames are written.
    pub(crate) fn preparing(&self) -> bool {
        let state = self.state();
        state.poisoned.is_none() && state.stop != Stop::Done
    }

    /// Recycling and the creation of spare files end when this becomes false.
    pub(crate) fn running(&self) -> bool {
        let state = self.state();
        state.poisoned.is_none() && state.stop == Stop::Running
    }
}

impl State {
    /// An error if nothing will become durable any more.
    pub(crate) fn check_alive(&self) -> Result<(), WalError> {
        match &self.poisoned {
            Some(error) => Err(WalError::Poisoned(error.clone())),
            None if self.stop == Stop::Done => Err(WalError::Stopped),
            None => Ok(()),
        }
    }

    fn admit(
        &self,
        parts: &Parts<'_>,
        class: RecordClass,
        max: u64,
        options: &WalOptions,
    ) -> Result<(), WalError> {
        self.check_alive()?;
        if self.stop != Stop::Running {
            return Err(WalError::Stopped);
        }
        let body_length = parts.body_length();
        let bytes = record_bytes(body_length) as u64;
        if bytes > max {
            return Err(WalError::TooLarge { bytes, max });
        }
        let replica = self.index.replica(parts.owner).inspect(|it| rt::prefetch(*it));
        if replica.is_some_and(|replica| replica.tombstone.is_some())
            && parts.kind != RecordKind::Tombstone
        {
            return Err(WalError::Tombstoned(parts.owner));
        }
        if class == RecordClass::Data && !self.has_data_space(body_length, options) {
            return Err(WalError::Exhausted);
        }
        if let Some(replica) = replica.filter(|_| !parts.relocated) {
            State::check_order(replica, parts);
        }
        Ok(())
    }

    /// Whether data with a body of this size fits without the reserved files.
    fn has_data_space(&self, body_length: usize, options: &WalOptions) -> bool {
        let begun = u64::from(self.group_commit.switches_file(body_length));
        self.free_files(options) >= RESERVED_FILES + begun
    }

    /// Approximately how many bytes of data the log would accept now.
    pub(crate) fn data_space_bytes(&self, options: &WalOptions) -> u64 {
        match self.free_files(options).checked_sub(RESERVED_FILES) {
            Some(files) => files * options.file_bytes + self.group_commit.space_in_file(),
            None => 0,
        }
    }

    /// Whether there is space for a frame without records, without waiting for a new file.
    pub(crate) fn has_space_for_empty(&self, options: &WalOptions) -> bool {
        let next = self.group_commit.file().next();
        let next_is_ready = || self.files.contains_key(&next) && self.free_files(options) > 0;
        !self.group_commit.empty_switches_file() || next_is_ready()
    }

    /// Whether frames wait for a file for which the disk has no space.
    pub(crate) fn lacks_file(&self) -> bool {
        self.disk_full && !self.files.contains_key(&self.group_commit.file())
    }

    pub(crate) fn add_file(&mut self, file: LogFile) {
        self.files_bytes += file.header.file_bytes;
        let replaced = self.files.insert(file.header.sequence, file);
        assert!(replaced.is_none(), "a file is prepared once");
    }

    pub(crate) fn remove_file(&mut self, sequence: FileSequence) {
        self.files_bytes -= self.files.remove(&sequence).map_or(0, |file| file.header.file_bytes);
        self.forget_moves_into(sequence);
    }

    /// A file is removed: old places in it now refer to the new places of its records.
    fn forget_moves_into(&mut self, file: FileSequence) {
        let moved = &mut self.moved;
        let stale: Vec<(Location, Option<Location>)> = moved
            .iter()
            .filter(|(_, new)| new.file == file)
            .map(|(old, new)| (*old, moved.get(new).copied()))
            .collect();
        for (old, newer) in stale {
            match newer {
                Some(newer) => moved.insert(old, newer),
                None => moved.remove(&old),
            };
        }
    }

    /// Checks the order of an owner's records. A caller that skips an entry or goes back does not
    /// know what is in the log, so it must not write to it.
    fn check_order(replica: &Replica<()>, parts: &Parts<'_>) {
        let (owner, index, term) = (parts.owner, parts.index, parts.term);
        match parts.kind {
            RecordKind::Append | RecordKind::Pointer => {}
            RecordKind::Checkpoint => {
                let before = replica.checkpoint.as_ref().map(|mark| mark.index);
                let back = before.filter(|before| index < *before);
                assert_eq!(back, None, "{owner}: a checkpoint at {index} after a later one");
                return;
            }
            RecordKind::HardState => {
                let before = replica.hard_state.map(|(state, _)| state.term);
                let back = before.filter(|before| term < *before);
                assert_eq!(back, None, "{owner}: term {term} after a later one");
                return;
            }
            _ => return,
        }
        let Some(last) = replica.last_index() else { return };
        let checkpoint = replica.checkpoint.as_ref().map(|mark| mark.index);
        assert!(index <= last.next(), "{owner}: entry {index} appended after {last}");
        assert!(Some(index) > checkpoint, "{owner}: entry {index} is not above its checkpoint");
        let before = replica.entries.before(index).map(|entry| entry.term);
        let before = before.or(replica.checkpoint.as_ref().map(|mark| mark.term));
        assert!(
            Some(term) >= before,
            "{owner}: entry {index} has a lower term than the one before"
        );
    }

    /// The size of the log files up to the one of the current frame, existing or planned.
    pub(crate) fn used_bytes(&self, options: &WalOptions) -> u64 {
        let planned = self.group_commit.file();
        let newest = self.files.last_key_value().map_or(planned, |(sequence, _)| *sequence);
        let ahead = self.files.iter().rev().take_while(|(sequence, _)| **sequence > planned);
        let made = self.files_bytes - ahead.map(|(_, file)| file.header.file_bytes).sum::<u64>();
        made + planned.0.saturating_sub(newest.0) * options.file_bytes
    }

    /// Bytes of all files that exist.
    pub(crate) fn total_bytes(&self, options: &WalOptions) -> u64 {
        self.files_bytes + self.spares.len() as u64 * options.file_bytes
    }

    fn limit_bytes(&self, options: &WalOptions) -> u64 {
        if self.disk_full {
            self.total_bytes(options)
        } else {
            self.budget_bytes(options)
        }
    }

    /// The maximum size of all files: the budget, or more if live records leave no space in it.
    pub(crate) fn budget_bytes(&self, options: &WalOptions) -> u64 {
        options.budget_bytes.max(self.budget_min_bytes)
    }

    /// The number of whole files that could still be begun.
    pub(crate) fn free_files(&self, options: &WalOptions) -> u64 {
        let used = self.used_bytes(options);
        self.limit_bytes(options).saturating_sub(used) / options.file_bytes
    }

    pub(crate) fn oldest(&self) -> Option<&LogFile> {
        self.files.first_key_value().map(|(_, file)| file)
    }
}
