//! The handle of a shard's log: append, wait, read, stop. The documentation of the crate shows how
//! to use it. One log per shard; the handle is cheap to clone and belongs to its shard.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::{Dir, Shard};

use crate::core::{Core, DurableFrame, Placed, Stop, WalStats, STALLED_AFTER};
use crate::error::WalError;
use crate::files::LogFile;
use crate::format::RecordKind;
use crate::histograms::WalHistograms;
use crate::options::WalOptions;
use crate::record::{
    acceptance, Corruption, Head, Parts, PayloadDurable, RecordClass, RecordRef, Tail,
};
use crate::recover::{self, Recovered};
use crate::recycle;
use crate::types::{
    Backpressure, FrameNumber, HardState, Identity, Index, Location, Owner, ReplicaId, Term,
    LOG_ITSELF,
};

/// How urgently the layers above should write checkpoints, so that old files can be recycled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// Nothing to do.
    None,
    /// Space is short: write checkpoints for the owners of [`Wal::oldest_live_owners`].
    Flush,
    /// In addition, data is refused with [`WalError::Exhausted`].
    Refusing,
}

/// A shard's write-ahead log.
#[derive(Clone)]
pub struct Wal {
    pub(crate) core: Rc<Core>,
    /// Corrupt files; recovery renames them.
    pub(crate) unreadable: Rc<[String]>,
}

type Opening<'a> = Pin<Box<dyn Future<Output = Result<(Wal, Recovered), WalError>> + 'a>>;

impl Wal {
    /// Recovers the log in `dir` and opens it. Everything that it returns is durable.
    ///
    /// The future is boxed, so that recovery is compiled here, and not in each crate that calls it.
    pub fn open(shard: &Shard, dir: Dir, options: WalOptions, identity: Identity) -> Opening<'_> {
        Box::pin(recover::open(shard, dir, options, identity))
    }

    pub(crate) fn new(core: Rc<Core>, unreadable: Vec<String>) -> Wal {
        Wal { core, unreadable: unreadable.into() }
    }

    /// Copies a record into the current frame. It is durable when [`Placed::frame`] is. If only the
    /// reserved files of the budget are left, data is refused with [`WalError::Exhausted`], and
    /// nothing has changed. Other records are never refused because of space.
    ///
    /// # Panics
    /// If there is a gap between the owner's last entry and this one; if an entry is not above its
    /// checkpoint, or has a lower term than the previous one; if a checkpoint or a term goes back.
    pub fn append(&self, record: RecordRef<'_>) -> Result<Placed, WalError> {
        self.append_checked(record, record.class())
    }

    /// As [`Self::append`], but an entry is never refused because of space. For entries that free
    /// space or that the group needs (log starts, membership, the empty entry of an election), and
    /// for those that [`Self::has_data_space`] has admitted before.
    pub fn append_reserved(&self, record: RecordRef<'_>) -> Result<Placed, WalError> {
        self.append_checked(record, RecordClass::Needed)
    }

    /// As [`Self::append_reserved`], for a pointer whose payload is being written: its frame is
    /// written when `payload` is durable, so every pointer in the log refers to an existing
    /// payload. If writing the payload fails, the log fails.
    pub fn append_pointer(
        &self,
        record: RecordRef<'_>,
        payload: PayloadDurable,
    ) -> Result<Placed, WalError> {
        assert!(
            matches!(record, RecordRef::Pointer { .. }),
            "only pointers have a separate payload"
        );
        let placed = self.append_reserved(record)?;
        self.core.state_mut().group_commit.await_payload(payload);
        Ok(placed)
    }

    fn append_checked(
        &self,
        record: RecordRef<'_>,
        class: RecordClass,
    ) -> Result<Placed, WalError> {
        if let RecordRef::First { owner, .. } = record {
            let known = self.core.state().index.replica(owner).map(|known| known.tombstone);
            match known {
                Some(Some(_)) => return Err(WalError::Tombstoned(owner)),
                Some(None) => return Err(WalError::Known(owner)),
                None => {}
            }
        }
        if let RecordRef::Checkpoint { owner, index, term, .. } = record
            && self.core.state().index.conflicts(owner, index, term)
        {
            // Truncated explicitly, so that a replay does the same without further rules.
            let cut = RecordRef::Truncate { owner, from: index.next(), term };
            self.core.put(&cut.parts(), RecordClass::Needed)?;
        }
        self.core.put(&record.parts(), class)
    }

    /// The last frame with a record in it: when it is durable, everything appended so far is
    /// durable.
    pub fn newest(&self) -> FrameNumber {
        self.core.state().group_commit.newest()
    }

    /// All frames up to this one are durable.
    pub fn durable(&self) -> FrameNumber {
        self.core.state().durable
    }

    /// Waits for the next durable frame with records, in order. There must be only one consumer,
    /// the Raft driver; frames are kept until it takes them.
    pub async fn next_durable(&self) -> Result<DurableFrame, WalError> {
        loop {
            {
                let mut state = self.core.state_mut();
                if let Some(frame) = state.outbox.pop_front() {
                    return Ok(frame);
                }
                state.check_alive()?;
            }
            self.core.frame_wakeup.notified().await;
        }
    }

    /// Waits for the next replica that is fenced while it runs, because a corrupt record could not be
    /// relocated, or because of [`Wal::fence_running`]. There must be only one consumer.
    pub async fn next_fenced(&self) -> (Owner, Corruption) {
        loop {
            if let Some(fenced) = self.core.state_mut().fenced.pop_front() {
                return fenced;
            }
            self.core.fence_wakeup.notified().await;
        }
    }

    /// Drops the durable frames that were not taken; for logs without a consumer.
    pub fn discard_frames(&self) {
        self.core.state_mut().outbox.clear();
    }

    /// Waits until `frame` and all before it are durable.
    pub async fn wait_durable(&self, frame: FrameNumber) -> Result<(), WalError> {
        self.core.wait_durable(frame).await
    }

    /// The current place of a live entry's body; relocation changes it.
    pub fn locate(&self, owner: Owner, index: Index) -> Option<Location> {
        self.core.state().index.entry(owner, index).map(|entry| entry.location)
    }

    /// Reads the body of a live record and checks it. Waits until it is durable. A location remains
    /// valid while its record is live, even after a relocation.
    pub async fn read(&self, location: Location) -> Result<Bytes, WalError> {
        let place = loop {
            let changed = self.core.change.notified();
            if let Some(place) = self.readable(location)? {
                break place;
            }
            changed.await;
        };
        let (file, place) = place;
        // There was no await since the file was found to be open for readers.
        let _reading = file.readers.enter().ok_or(WalError::Gone(location))?;
        self.core.read_cache.read_body(&file.file, place).await
    }

    /// Frees the blocks that recent reads have shared, once nothing reads. To be called every now
    /// and then.
    pub fn trim_read_cache(&self) {
        self.core.read_cache.trim();
    }

    /// Lowers the size of the cache of blocks with short records.
    pub fn limit_read_cache(&self, max_bytes: u64) {
        self.core.read_cache.limit(max_bytes);
    }

    /// Where the record can be read now; `None` if it is not durable yet.
    fn readable(&self, location: Location) -> Result<Option<(LogFile, Location)>, WalError> {
        let state = self.core.state();
        state.check_alive()?;
        let mut place = location;
        loop {
            match state.files.get(&place.file) {
                Some(file) if !file.readers.is_closed() => {
                    let written = state.written_up_to > (place.file, place.position);
                    return Ok(written.then(|| (file.clone(), place)));
                }
                // The file is planned, but not prepared yet.
                None if place.file > state.current => return Ok(None),
                _ => place = *state.moved.get(&place).ok_or(WalError::Gone(location))?,
            }
        }
    }

    /// Reads the body of a live entry. `None` if it is not live; [`WalError::Gone`] if it was
    /// corrupt when its file was recycled.
    pub async fn read_entry(&self, owner: Owner, index: Index) -> Result<Option<Bytes>, WalError> {
        let mut gone_from = None;
        while let Some(location) = self.locate(owner, index) {
            match self.read(location).await {
                // Relocation may have moved it in the meantime.
                Err(WalError::Gone(_)) if gone_from != Some(location) => gone_from = Some(location),
                Err(WalError::Disk(error))
                    if error.kind() == std::io::ErrorKind::PermissionDenied =>
                {
                    return Err(WalError::Disk(error));
                }
                Err(corrupt @ (WalError::Corrupt(_) | WalError::Disk(_))) => {
                    self.core.unreadable.borrow_mut().insert(owner, index);
                    return Err(corrupt);
                }
                body => return body.map(Some),
            }
        }
        Ok(None)
    }

    /// The replicas of which [`Wal::read_entry`] has found a corrupt or unreadable entry since the last call.
    pub fn take_unreadable(&self) -> Vec<(Owner, Index)> {
        self.core.unreadable.take().into_iter().collect()
    }

    /// Whether the log has live records of a replica, or its tombstone.
    pub fn knows(&self, owner: Owner) -> bool {
        self.core.state().index.replica(owner).is_some()
    }

    /// Forgets a removed replica: its tombstone is not relocated any more. To be called when the
    /// replica cannot be created again, because the checkpoint of `__meta` includes its removal.
    pub fn forget(&self, owner: Owner) -> bool {
        self.core.state_mut().index.forget(owner)
    }

    /// Puts an entry into the log of a fenced replica, in the place of one that is lost or that is to
    /// be another. Entries behind it stay. For a repair ([`crate::repair`]).
    ///
    /// # Panics
    /// If the replica is not fenced: what it has acknowledged would change.
    pub fn restate(
        &self,
        owner: Owner,
        index: Index,
        term: Term,
        body: &[u8],
    ) -> Result<Placed, WalError> {
        let fenced =
            self.core.state().index.replica(owner).is_some_and(|replica| replica.fence.is_some());
        assert!(fenced, "{owner}: an entry of a replica that is not fenced is restated");
        let (kind, head, tail) = (RecordKind::Relocated, Head::default(), Tail::default());
        let slices: &[&[u8]] = &[body];
        let parts = Parts { kind, relocated: true, owner, index, term, head, slices, tail };
        self.core.put(&parts, RecordClass::Needed)
    }

    /// An operator accepts what a replica may have lost. Its log is cut at a gap, its commit
    /// lowered to its last entry, and it begins `term`, or its own if that is later, without a vote.
    /// The fence is gone when the returned frame is durable. The running replica does not change: it
    /// must be opened again, from a new recovery.
    pub fn accept_corruption(&self, owner: Owner, term: Term) -> Result<Placed, WalError> {
        let corruption =
            self.core.state().index.replica(owner).and_then(|replica| replica.corruption());
        if let Some(Corruption::Gap { expected, .. }) = corruption {
            let cut = RecordRef::Truncate { owner, from: expected, term: Term(0) };
            self.core.put(&cut.parts(), RecordClass::Needed)?;
        }
        let state = self.core.state().index.replica(owner).map(|replica| {
            let own = replica.hard_state.map_or(Term(0), |(state, _)| state.term);
            let commit = replica.commit().min(replica.last_index().unwrap_or_default());
            HardState { term: term.max(own), vote: ReplicaId(0), commit }
        });
        if let Some(state) = state {
            self.core.put(&RecordRef::HardState { owner, state }.parts(), RecordClass::Needed)?;
        }
        self.core.put(&recover::fence_parts(owner, acceptance()), RecordClass::Needed)
    }

    /// Fences a replica for a reason that the layer above has found.
    pub fn fence(&self, owner: Owner, corruption: Corruption) -> Result<Placed, WalError> {
        self.core.put(&recover::fence_parts(owner, corruption.encode()), RecordClass::Needed)
    }

    /// Fences a running replica for a reason that the layer above has found, and reports it as
    /// [`Wal::next_fenced`] does.
    pub fn fence_running(&self, owner: Owner, corruption: Corruption) -> Result<Placed, WalError> {
        self.core.fence_running(owner, corruption)
    }

    /// Records that all replicas affected by [`crate::RecoveryReport::lost`] are fenced: from now
    /// on, a replica that the log does not know is a new one. This record follows their fences in
    /// the log, so it is never durable without them.
    pub fn loss_is_settled(&self) -> Result<Placed, WalError> {
        self.core.put(&recover::fence_parts(LOG_ITSELF, acceptance()), RecordClass::Needed)
    }

    /// The longest body that a record can have: [`WalError::TooLarge`] beyond it.
    pub fn body_max_bytes(&self) -> u64 {
        self.core.configured.body_max_bytes()
    }

    /// Owners with entries in the oldest files: the flusher frees space by advancing their
    /// checkpoints. The owners in the oldest file come first.
    pub fn oldest_live_owners(&self, at_most: usize) -> Vec<Owner> {
        let state = self.core.state();
        let mut owners = Vec::new();
        for file in state.files.keys().filter(|file| **file < state.group_commit.file()) {
            let Some(live) = state.index.file(*file) else { continue };
            for (owner, records) in &live.owners() {
                let replica = state.index.replica(*owner);
                let lasting = replica.map_or(0, |replica| replica.lasting_in(*file));
                if *records > lasting && !owners.contains(owner) {
                    owners.push(*owner);
                }
                if owners.len() == at_most {
                    return owners;
                }
            }
        }
        owners
    }

    /// See [`Pressure`].
    pub fn pressure(&self) -> Pressure {
        let state = self.core.state();
        let options = &self.core.options;
        let files = state.budget_bytes(options) / options.file_bytes;
        match state.free_files(options) {
            _ if state.refusing => Pressure::Refusing,
            free if free <= files / 2 => Pressure::Flush,
            _ => Pressure::None,
        }
    }

    /// Whether the log would accept this many bytes of data now. For callers that must know it in
    /// advance, since an entry that Raft has accepted cannot be withdrawn. If there is no space, the
    /// log begins to free space.
    pub fn has_data_space(&self, bytes: u64) -> bool {
        self.has_space_to_follow(bytes) && self.core.state().backpressure == Backpressure::Off
    }

    /// The same for the entries of a leader on another node.
    pub fn has_space_to_follow(&self, bytes: u64) -> bool {
        let space = self.core.state().data_space_bytes(&self.core.options);
        if bytes > space {
            self.core.refuse();
        }
        bytes <= space && self.core.state().backpressure < Backpressure::All
    }

    /// What was admitted before is still taken.
    pub fn apply_backpressure(&self, who: Backpressure) {
        if std::mem::replace(&mut self.core.state_mut().backpressure, who) > who {
            self.core.space_wakeup.notify_all();
        }
    }

    /// Reports that no checkpoint can replace further records. If data is refused nevertheless,
    /// every file is recycled, however full of live records it is, and if these leave no space in
    /// the budget, the log exceeds it. To be called by the flusher when no data is in flight, but
    /// not while segments cannot be written: then the log would grow with all new data.
    pub fn nothing_to_flush(&self) {
        recycle::go_on_with_what_lives(&self.core);
    }

    /// Resolves when there may be space for data again, or when the log has ended.
    pub async fn wait_for_space(&self) {
        self.core.space_wakeup.notified().await;
    }

    /// Resolves when [`Self::pressure`] may have risen. There must be only one listener, the
    /// flusher.
    pub async fn pressure_may_rise(&self) {
        self.core.pressure_wakeup.notified().await;
    }

    /// The age of the write in flight, if it is older than a second: the disk is too slow, and
    /// other nodes should become leaders.
    pub fn stalled(&self) -> Option<Duration> {
        self.in_flight().filter(|since| *since >= STALLED_AFTER)
    }

    fn in_flight(&self) -> Option<Duration> {
        let (_, since) = self.core.state().in_flight?;
        Some(self.core.shard.now().saturating_since(since))
    }

    /// The error that poisoned the log, if one did.
    pub fn poisoned(&self) -> Option<WalError> {
        self.core.state().poisoned.clone().map(WalError::Poisoned)
    }

    /// Whether [`Self::stop`] was called. Records that are refused since then are no sign of a
    /// failure, unless the log is [`Self::poisoned`] too.
    pub fn is_stopped(&self) -> bool {
        self.core.state().stop != Stop::Running
    }

    pub fn stats(&self) -> WalStats {
        let state = self.core.state();
        let options = &self.core.options;
        let oldest = state.oldest().map(|file| file.header.sequence).unwrap_or_default();
        WalStats {
            files: (state.files.len() + state.spares.len()) as u64,
            file_bytes: state.total_bytes(options),
            used_bytes: state.used_bytes(options),
            live_bytes_oldest: state.index.live_bytes(oldest),
            in_flight: self.in_flight(),
            ..state.stats
        }
    }

    /// The durations and sizes of frames since the log was opened.
    pub fn histograms(&self) -> WalHistograms {
        self.core.state().histograms.clone()
    }

    /// Writes all appended records and a last frame that confirms them, then ends the log. Further
    /// records are refused. A log that has failed writes nothing.
    pub async fn stop(&self) {
        {
            let mut state = self.core.state_mut();
            if state.stop == Stop::Running {
                state.stop = Stop::Asked;
            }
        }
        self.core.notify_all();
        self.core.tasks.close().await;
    }
}
