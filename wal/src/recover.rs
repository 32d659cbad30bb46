//! Recovery: opens a log, whatever state its directory is in.
//!
//! The steps are in this order, so that recovery can be interrupted at any point and repeated: read
//! everything; make it durable (a killed process may have left it in a volatile cache, and the sync
//! of its last frame may have failed); begin a new file whose header names the last frame, durably;
//! write the fences of replicas that may have lost records, durably; rename corrupt files; recycle
//! files while the log exceeds its budget. Nothing is appended to an old file. Spare files of
//! another size than configured are removed. New files have the configured size, unless a live
//! record needs larger ones.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::disk::Work;
use rt::{Dir, File, FileOptions, Mutation, Shard};

use crate::core::{Core, State, Stop, WalStats};
use crate::error::{DiskError, WalError};
use crate::files::{self, LogFile};
use crate::format::{blocks, BadFrame, FileBefore, FileHeader, RecordKind, BLOCK_BYTES};
use crate::group_commit::{GroupCommit, Salts, Start};
use crate::histograms::WalHistograms;
use crate::index::{Entry, LiveIndex, Marked, Replica};
use crate::options::WalOptions;
use crate::reached::{self, Mark};
use crate::record::{Corruption, Parts, RecordClass};
use crate::replay::{self, FoundFile, Replayed, WalDirectory};
use crate::types::{
    FileSequence, FrameNumber, HardState, Identity, Index, Location, Owner, Term, LOG_ITSELF,
};
use crate::{background, recycle, writer, Wal};

/// The contents of the log when it was opened.
#[derive(Debug, Clone, Default)]
pub struct Recovered {
    pub replicas: BTreeMap<Owner, RecoveredReplica>,
    pub report: RecoveryReport,
}

/// A recovered replica. If `corrupt` is set, the other fields contain only what could be read, and
/// the replica must not vote, campaign or acknowledge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveredReplica {
    /// The commit index is the larger one of hard state and checkpoint.
    pub hard_state: HardState,
    pub membership: Option<(Index, Term, Bytes)>,
    pub checkpoint: Option<(Index, Term, Bytes)>,
    /// The entries above the checkpoint, without gaps.
    pub entries: Vec<RecoveredEntry>,
    /// The replica was removed from this node; nothing else is set then.
    pub tombstone: bool,
    pub corrupt: Option<Corruption>,
}

/// An entry of the Raft log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredEntry {
    pub index: Index,
    pub term: Term,
    /// The first bytes of the body, at most [`crate::PREFIX_BYTES`].
    pub prefix: Bytes,
    /// The place of the body.
    pub location: Location,
    /// The body is a [`crate::format::Pointer`] and the payload's first bytes, not the payload.
    pub pointer: bool,
}

/// A summary for log messages and the operator.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// There was no log file.
    pub fresh: bool,
    pub files: u64,
    pub frames: u64,
    pub records: u64,
    pub last_frame: FrameNumber,
    /// The log had been stopped normally.
    pub stopped: bool,
    /// The incomplete write at the end of the log, if there was one.
    pub torn: Option<BadFrame>,
    /// Durable frames that are missing or corrupt. This happens only if the hardware is faulty or
    /// files were changed.
    pub corruption: Vec<Corruption>,
    /// Corruption that no start has handled yet ([`Wal::loss_is_settled`]): the lost frames may have
    /// contained a replica that the log does not know.
    pub lost: Option<Corruption>,
    pub took: Duration,
}

pub(crate) async fn open(
    shard: &Shard,
    dir: Dir,
    options: WalOptions,
    identity: Identity,
) -> Result<(Wal, Recovered), WalError> {
    options.check()?;
    let began = shard.now();
    let mut found =
        replay::find(&dir, files::open_options(shard, options.flush), Some(identity)).await?;
    let replayed = replay::replay(shard, &found).await?;
    if !shard.is_mutated(Mutation::RecoverWithoutSync) {
        write_last_again(shard, &found, &replayed).await?;
        sync_replayed(&found, &replayed).await?;
    }
    let last = replayed.verdict.last;
    let random = background::random(shard);
    let salts = Salts { random, accept_stale: replay::laxness(shard).accept_stale };
    let mark = Mark::open(shard, &dir, found.reached, identity, options.flush, last).await?;
    let configured = options;
    let options = configured.fitted_to(replayed.index.longest_bytes());
    let target = Target::choose(&found, &replayed);
    let (recovered, fences) = describe(&found, &replayed);
    tidy(shard, &dir, &mut found, target, &options).await?;
    reserve_space(&dir, &mut found).await?;
    let header = target.header(&found, &replayed, identity, salts);
    let file = begin_file(shard, &dir, &mut found, header, &options).await?;
    // These are checked again before their next use. A kept file is never written again.
    for old in found.files.iter().filter(|file| !files::is_kept(&file.name)) {
        is_reserved(&old.file).await?;
    }
    let wal = build(shard, dir, configured, found, replayed, file, salts);
    settle(&wal, fences).await?;
    if let Some(mark) = mark {
        // After a crash, names of files may not be durable yet.
        wal.core.mark_wakeup.notify_one();
        shard.spawn(guarded(&wal.core, reached::run(Rc::clone(&wal.core), mark))).detach();
    }
    back_into_budget(&wal.core).await?;
    let mut recovered = recovered;
    recovered.report.took = shard.now().saturating_since(began);
    Ok((wal, recovered))
}

/// The sync of the last frame may have failed. Then its bytes can be read, but another sync would
/// not make them durable, because the kernel considers them clean. So the same bytes are written
/// once more. A power failure during this write cannot change them, since old and new bytes are
/// equal. All earlier frames were durable before the last one was written.
async fn write_last_again(
    shard: &Shard,
    found: &WalDirectory,
    replayed: &Replayed,
) -> Result<(), WalError> {
    let Some((place, frame)) = &replayed.last_frame else { return Ok(()) };
    let whole = blocks(frame.header.whole_bytes()) as usize;
    let mut buf = shard.buffer(whole);
    buf.extend_from_slice(&frame.bytes);
    buf.resize_zeroed(whole);
    found.files[*place].file.write_at(buf, frame.header.position).await?;
    Ok(())
}

async fn sync_replayed(found: &WalDirectory, replayed: &Replayed) -> Result<(), WalError> {
    for (file, frames) in found.files.iter().zip(&replayed.verdict.frames) {
        if *frames > 0 {
            file.file.sync().await?;
        }
    }
    Ok(())
}

/// Removes unfinished files and spares of another size than configured. Prepared files without
/// frames become spares again: if the disk is full, the log can continue in them.
async fn tidy(
    shard: &Shard,
    dir: &Dir,
    found: &mut WalDirectory,
    target: Target,
    options: &WalOptions,
) -> Result<(), WalError> {
    let (fit, unfit): (Vec<_>, Vec<_>) =
        found.spares.drain(..).partition(|(_, bytes)| *bytes == options.file_bytes);
    found.spares = fit;
    for name in found.unfinished.drain(..).chain(unfit.into_iter().map(|(name, _)| name)) {
        dir.unlink(&name).await?;
    }
    // A killed process may have renamed a file without making that durable. The old name must be
    // removed durably before the spare gets a new header.
    dir.sync().await?;
    // A short spare is only used for the first file after a start.
    let whole = |file: &FoundFile| file.length == options.file_bytes;
    let mut alone = found.spares.is_empty() && !found.files[target.keep..].iter().any(whole);
    // The newest first, each durably: a remaining file after a gap would look as if a log file was
    // missing.
    for file in found.files.drain(target.keep..).rev() {
        let begins = alone && file.length == options.first_file_bytes;
        if (whole(&file) || begins) && !files::is_kept(&file.name) {
            let spare = files::spare_name(shard);
            dir.rename(&file.name, &spare).await?;
            found.spares.push((spare, file.length));
            alone = false;
        } else {
            dir.unlink(&file.name).await?;
        }
        dir.sync().await?;
    }
    Ok(())
}

/// The log relies on its files having their disk space, but a copy of the data directory may have
/// made them sparse. A spare for which the disk has no space is removed, so that the log knows how
/// much space it really has.
async fn reserve_space(dir: &Dir, found: &mut WalDirectory) -> Result<(), WalError> {
    for (name, bytes) in std::mem::take(&mut found.spares) {
        let spare = dir.open_file(&name, FileOptions::READ_WRITE_DIRECT).await?;
        match is_reserved(&spare).await? {
            true => found.spares.push((name, bytes)),
            false => dir.unlink(&name).await?,
        }
    }
    Ok(())
}

async fn is_reserved(file: &File) -> Result<bool, DiskError> {
    match file.reserve().await.map_err(DiskError::from) {
        Err(error) if error.is_no_space() => Ok(false),
        reserved => reserved.map(|()| true),
    }
}

/// The file that recovery begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Target {
    sequence: FileSequence,
    /// From this index on, files have no frames and are removed from the log.
    keep: usize,
}

impl Target {
    /// Files at the end without frames were only prepared. The new file replaces the first of them,
    /// so that starts without traffic do not use up the budget. If a file is corrupt, no file is
    /// removed.
    fn choose(found: &WalDirectory, replayed: &Replayed) -> Target {
        let next = found.next_sequence();
        let all = found.files.len();
        if !found.unreadable.is_empty() {
            return Target { sequence: next, keep: all };
        }
        let verdict = &replayed.verdict;
        let holds =
            |place: &usize| verdict.frames[*place] > 0 || verdict.corrupt_files.contains(place);
        let keep = (0..all).rev().find(holds).map_or(0, |last| last + 1);
        let sequence = found.files.get(keep).map_or(next, |file| file.header.sequence);
        // A file that must be kept has the name of one that is removed.
        if found.files[..keep].iter().any(|file| file.name == files::log_name(sequence)) {
            return Target { sequence: next, keep: all };
        }
        Target { sequence, keep }
    }

    fn header(
        self,
        found: &WalDirectory,
        replayed: &Replayed,
        identity: Identity,
        salts: Salts,
    ) -> FileHeader {
        let before = self.keep.checked_sub(1).and_then(|last| {
            let (file, first) = (&found.files[last].header, replayed.verdict.first[last]);
            let known = file.sequence.next() == self.sequence && first > FrameNumber(0);
            let (salt, file_bytes) = (file.salt, file.file_bytes);
            known.then_some(FileBefore { salt, file_bytes, first })
        });
        FileHeader {
            identity,
            sequence: self.sequence,
            salt: salts.of(self.sequence),
            // The spare that is used for it.
            file_bytes: 0,
            base: Some(replayed.verdict.last),
            before,
        }
    }
}

async fn begin_file(
    shard: &Shard,
    dir: &Dir,
    found: &mut WalDirectory,
    header: FileHeader,
    options: &WalOptions,
) -> Result<LogFile, WalError> {
    let (spare, file_bytes) = match found.spares.pop() {
        Some(spare) => spare,
        None => {
            let bytes = options.first_file_bytes;
            let made = files::make_spare(shard, dir, bytes, |_| Some(Work::flush(1.0))).await;
            let made = made.map_err(|error| no_space(bytes, error.into()))?;
            (made.expect("the first log file cannot be refused"), bytes)
        }
    };
    let header = FileHeader { file_bytes, ..header };
    let file = files::put_in_line(shard, dir, &spare, header, options.flush).await?;
    dir.sync().await?;
    Ok(file)
}

fn no_space(bytes: u64, error: DiskError) -> WalError {
    match error.is_no_space() {
        true => WalError::NoSpace { bytes, error },
        false => WalError::Disk(error),
    }
}

/// A fence to be written, and its owner.
type Fences = Vec<(Owner, Corruption)>;

pub(crate) fn describe(found: &WalDirectory, replayed: &Replayed) -> (Recovered, Fences) {
    let verdict = &replayed.verdict;
    let mut fences = Fences::new();
    let mut replicas = BTreeMap::new();
    for (owner, replica) in
        replayed.index.replicas().into_iter().filter(|(owner, _)| **owner != LOG_ITSELF)
    {
        let recovered = describe_replica(replica);
        if let (Some(corruption), None) = (recovered.corrupt, replica.fence) {
            fences.push((*owner, corruption));
        }
        replicas.insert(*owner, recovered);
    }
    // In one frame with the others, so that this start remembers either all or nothing of the loss.
    let remembered = replayed.index.replica(LOG_ITSELF).is_some_and(|log| log.fence.is_some());
    if let (Some(corruption), false) = (replayed.lost(), remembered) {
        fences.push((LOG_ITSELF, corruption));
    }
    let report = RecoveryReport {
        fresh: found.files.is_empty() && found.unreadable.is_empty(),
        files: found.files.len() as u64,
        frames: verdict.frames.iter().sum(),
        records: replayed.records,
        last_frame: verdict.last,
        stopped: verdict.stopped,
        torn: verdict.torn,
        corruption: verdict.corruption.clone(),
        lost: replayed.lost(),
        took: Duration::ZERO,
    };
    (Recovered { replicas, report }, fences)
}

fn describe_replica(replica: &Replica<Bytes>) -> RecoveredReplica {
    let state = replica.hard_state.map(|(state, _)| state).unwrap_or_default();
    let mark = |mark: &Marked<Bytes>| (mark.index, mark.term, mark.payload.clone());
    let entry = |(index, entry): (Index, &Entry<Bytes>)| RecoveredEntry {
        index,
        term: entry.term,
        prefix: entry.payload.clone(),
        location: entry.location,
        pointer: entry.pointer,
    };
    RecoveredReplica {
        hard_state: HardState { commit: replica.commit(), ..state },
        membership: replica.membership.as_ref().map(mark),
        checkpoint: replica.checkpoint.as_ref().map(mark),
        entries: replica.entries.iter().filter(|(_, entry)| !entry.corrupt).map(entry).collect(),
        tombstone: replica.tombstone.is_some(),
        corrupt: replica.fence.map(|(corruption, _)| corruption).or_else(|| replica.corruption()),
    }
}

fn build(
    shard: &Shard,
    dir: Dir,
    configured: WalOptions,
    found: WalDirectory,
    replayed: Replayed,
    file: LogFile,
    salts: Salts,
) -> Wal {
    let options = configured.fitted_to(replayed.index.longest_bytes());
    let group_commit = GroupCommit::new(Start {
        file: file.header.sequence,
        file_bytes: file.header.file_bytes,
        next_number: replayed.verdict.last.next(),
        next_file_bytes: options.file_bytes,
        frame_max_bytes: options.frame_max_bytes,
        salts,
    });
    let (identity, current) = (file.header.identity, file.header.sequence);
    let mut log_files = BTreeMap::new();
    let mut spares = found.spares.into_iter().map(|(name, _)| name);
    for (place, old) in found.files.into_iter().enumerate() {
        if old.header.sequence < current {
            let corrupt = replayed.verdict.corrupt_files.contains(&place);
            let header = old.header;
            let replacement = files::is_kept(&old.name).then(|| spares.next()).flatten();
            let old = LogFile { corrupt, replacement, ..LogFile::new(old.name, header, old.file) };
            log_files.insert(header.sequence, old);
        }
    }
    let oldest = log_files.keys().next().copied().unwrap_or(current);
    log_files.insert(current, file);
    let mut index: LiveIndex<()> = replayed.index.without_payloads();
    // Their fences are appended before any file can be removed.
    index.drop_corrupt();
    let state = State {
        index,
        group_commit,
        files_bytes: log_files.values().map(|file| file.header.file_bytes).sum(),
        files: log_files,
        spares: spares.collect(),
        moved: BTreeMap::new(),
        current,
        durable: replayed.verdict.last,
        reached: replayed.verdict.last,
        written_up_to: (current, BLOCK_BYTES),
        in_flight: None,
        outbox: VecDeque::new(),
        fenced: VecDeque::new(),
        oldest_declared: oldest,
        declare: None,
        unconfirmed: false,
        poisoned: None,
        stop: Stop::Running,
        refusing: false,
        backpressure: Default::default(),
        compact_up_to: FileSequence(0),
        budget_min_bytes: 0,
        disk_full: false,
        stats: WalStats::default(),
        histograms: WalHistograms::default(),
    };
    let core = Rc::new(Core::new(shard.clone(), dir, options, configured, identity, state));
    spawn(shard, &core);
    Wal::new(core, found.unreadable.into_iter().map(|file| file.name).collect())
}

fn spawn(shard: &Shard, core: &Rc<Core>) {
    shard.spawn(guarded(core, writer::run(Rc::clone(core)))).detach();
    shard.spawn(guarded(core, background::run(Rc::clone(core)))).detach();
    shard.spawn(guarded(core, recycle::run(Rc::clone(core)))).detach();
}

/// A task that a stop of the log waits for.
fn guarded<F: Future<Output = ()>>(core: &Core, task: F) -> impl Future<Output = ()> + use<F> {
    let guard = core.tasks.enter();
    async move {
        task.await;
        drop(guard);
    }
}

/// Writes fences durably, then renames the corrupt files.
async fn settle(wal: &Wal, fences: Fences) -> Result<(), WalError> {
    let core = &wal.core;
    for (owner, corruption) in &fences {
        if *owner != LOG_ITSELF {
            // The report names the corruption, and the caller the partitions.
            tracing::debug!(%owner, damage = %corruption, "a replica may have lost records and is fenced");
        }
        core.put(&fence_parts(*owner, corruption.encode()), RecordClass::Needed)?;
    }
    if !fences.is_empty() {
        let newest = core.state().group_commit.newest();
        core.wait_durable(newest).await?;
    }
    for name in wal.unreadable.iter() {
        core.dir.rename(name, &files::damaged_name(name)).await?;
    }
    if !wal.unreadable.is_empty() {
        core.dir.sync().await?;
    }
    Ok(())
}

/// Each start begins a file. If the log exceeds its budget, files are recycled first if possible,
/// so that many starts in a row do not use more and more disk space.
async fn back_into_budget(core: &Core) -> Result<(), WalError> {
    let options = &core.options;
    core.wait_for(|state| {
        let within = state.used_bytes(options) <= state.budget_bytes(options);
        within || state.disk_full || recycle::candidate(state, options).is_none()
    })
    .await
}

pub(crate) fn fence_parts(owner: Owner, head: crate::record::Head) -> Parts<'static> {
    Parts {
        kind: RecordKind::Fence,
        relocated: false,
        owner,
        index: Index(0),
        term: Term(0),
        head,
        slices: &[],
        tail: crate::Tail::default(),
    }
}
