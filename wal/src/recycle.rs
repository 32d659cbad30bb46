//! Recycles log files, strictly oldest first, after their live records were relocated.
//!
//! The steps, each durable before the next: live records are appended to the log again (state from
//! memory, bodies read back and checked); a frame states that the log does not need the file any
//! more, so that its absence does not count as corruption; readers finish; the file loses its name and
//! becomes a spare. There is one task per shard. It works when space is short, or when a file has
//! few live records: otherwise one idle partition would keep half of the log in use.
//!
//! Why the log always accepts data again, where F is the size of a file:
//! 1. Data leaves [`RESERVED_FILES`] whole files of the budget free; only data is refused.
//! 2. Every live record fits into a file: F is large enough for older records too
//!    ([`WalOptions::fitted_to`]), even if the current budget requires smaller files.
//! 3. A file is recycled if the relocation of its live records needs at most 7/8 of it
//!    (`relocation_bytes`), so each recycling of a whole file frees space, even beyond the budget.
//!    (The exceptions are a file smaller than F, from a start without a spare or from a smaller
//!    budget, which is recycled only once, and records so long that they leave the end of a file
//!    empty.)
//! 4. While the disk is full, a file is recycled only if the existing files have space for the
//!    relocation and for F/8 of votes and checkpoints. So nothing that frees space waits for the
//!    disk.
//! 5. So only two things can prevent recycling: more than about 7/8 of the oldest file is live, or
//!    long records are relocated again and again. The layers above get the owners of these records
//!    and write checkpoints, for which there is space. Some records cannot be replaced by
//!    checkpoints, such as a partition's last batch if it does not fill a block. When the layers
//!    above report that ([`go_on_with_what_lives`]), all files are recycled one after the other,
//!    and the log may use twice the size of the live records plus three files, if the budget is
//!    smaller. The records in any two consecutive files fill more than one file, so the live
//!    records need no more than that, and there is space for data.

use std::rc::Rc;

use bytes::Bytes;
use rt::Mutation;

use crate::core::{Core, State, RESERVED_FILES};
use crate::error::{DiskError, WalError};
use crate::files::{self, LogFile};
use crate::format::{RecordHeader, RecordKind, BLOCK_BYTES};
use crate::index::{log_bytes, Replica};
use crate::options::{relocation_bytes, relocation_step_bytes, WalOptions};
use crate::record::{Corruption, Head, Parts, RecordClass};
use crate::types::{FileSequence, Index, Location, Owner, Term};

pub(crate) async fn run(core: Rc<Core>) {
    while core.running() {
        let Some(oldest) = candidate(&core.state(), &core.options) else {
            core.recycler_wakeup.notified().await;
            continue;
        };
        match recycle(&core, oldest).await {
            Ok(()) => core.preparer_wakeup.notify_one(),
            Err(WalError::Stopped | WalError::Poisoned(_)) => return,
            Err(WalError::Disk(error)) => core.poison(error),
            Err(error) => core.poison(std::io::Error::other(error.to_string())),
        }
    }
}

/// Relocates the live records of the oldest file, then removes the file from the log.
async fn recycle(core: &Rc<Core>, oldest: FileSequence) -> Result<(), WalError> {
    if !core.is_mutated(Mutation::RecycleWithoutRelocation) {
        relocate(core, oldest).await?;
    }
    declare_gone(core, oldest).await?;
    retire(core, oldest).await
}

/// The oldest file, if it should be recycled now.
pub(crate) fn candidate(state: &State, options: &WalOptions) -> Option<FileSequence> {
    let oldest = &state.oldest()?.header;
    if oldest.sequence >= state.current {
        return None;
    }
    let live = state.index.live_bytes(oldest.sequence);
    let cost = relocation_bytes(live, options);
    let files = state.budget_bytes(options) / options.file_bytes;
    let free_files = state.free_files(options);
    let worth = match free_files {
        _ if state.refusing => oldest.file_bytes,
        free if free < RESERVED_FILES => oldest.file_bytes,
        RESERVED_FILES => oldest.file_bytes / 2,
        free if free <= (files / 4).max(RESERVED_FILES + 2) => oldest.file_bytes / 4,
        free if free <= files * 3 / 4 => oldest.file_bytes / 64,
        _ => 0,
    };
    let gains = live <= worth && cost <= options.file_bytes.max(oldest.file_bytes) / 8 * 7;
    let short = state.refusing || free_files <= RESERVED_FILES;
    let in_the_way = short && oldest.sequence <= state.compact_up_to;
    let fits = !state.disk_full || fits_full_disk(state, options, cost);
    (live == 0 || ((gains || in_the_way) && fits)).then_some(oldest.sequence)
}

/// See [`crate::Wal::nothing_to_flush`].
pub(crate) fn go_on_with_what_lives(core: &Core) {
    let mut state = core.state_mut();
    let oldest = state.oldest().map(|file| file.header.sequence);
    let compacting = oldest.is_some_and(|oldest| oldest <= state.compact_up_to);
    if !state.refusing || compacting {
        // More was asked than even an empty log takes at once, so no recycling would end the refusal.
        if oldest == Some(state.group_commit.file()) && !state.disk_full {
            state.refusing = false;
        }
        return;
    }
    state.compact_up_to = state.group_commit.file();
    let (before, needed) =
        (state.budget_bytes(&core.options), needed_budget_bytes(&state, &core.options));
    state.budget_min_bytes = needed;
    drop(state);
    if needed > before {
        tracing::warn!(
            shard = core.shard.id().0,
            budget_bytes = before,
            needed_bytes = needed,
            "live records leave no room for data within the log's budget, so it takes more disk \
             space"
        );
        core.has_gained_space();
    }
    core.recycler_wakeup.notify_one();
}

/// The maximum size of a log in which all files were recycled, plus space for data.
fn needed_budget_bytes(state: &State, options: &WalOptions) -> u64 {
    let relocated_bytes: u64 =
        state.index.live_by_file().map(|live| relocation_bytes(live, options)).sum();
    2 * relocated_bytes + (RESERVED_FILES + 1) * options.file_bytes
}

/// Whether the existing files have space for this much, and for the records that free space.
fn fits_full_disk(state: &State, options: &WalOptions, cost: u64) -> bool {
    let beside = options.file_bytes / 8;
    let whole_file = options.file_bytes - BLOCK_BYTES;
    let surely_filled = match state.free_files(options) {
        0 => 0,
        // Any two consecutive files contain more than one file can.
        files => (files / 2).max(1) * whole_file,
    };
    cost + beside <= state.group_commit.space_in_file() || cost + beside <= surely_filled
}

/// Appends every live record of `file` again, and waits until all of them are durable.
async fn relocate(core: &Rc<Core>, file: FileSequence) -> Result<(), WalError> {
    let log_file = core.state().files.get(&file).cloned();
    let log_file = log_file.expect("the oldest file is open");
    let owners: Vec<Owner> = {
        let state = core.state();
        state.index.file(file).map(|live| live.owners().into_keys().collect()).unwrap_or_default()
    };
    let mut step = Step::default();
    for owner in owners {
        let records =
            core.state().index.replica(owner).map(|replica| live_in(owner, replica, file));
        for record in records.unwrap_or_default() {
            match step.add(core, &log_file, record).await {
                Err(WalError::Corrupt(_)) => give_up(core, &record)?,
                added => added?,
            }
            if step.bytes >= relocation_step_bytes(&core.options) {
                std::mem::take(&mut step).restate(core).await?;
            }
        }
    }
    // The last step also waits for the records that have replaced others.
    step.restate(core).await
}

/// A corrupt record cannot be relocated, so its replica is fenced before the file is removed.
fn give_up(core: &Core, record: &Live) -> Result<(), WalError> {
    let Live { owner, location: Location { file, position, .. }, .. } = *record;
    if core.state().index.is_live(&record.header(), record.location) {
        let corruption = Corruption::CorruptRecord { file, position };
        tracing::error!(shard = core.shard.id().0, %owner, damage = %corruption, "a replica has a damaged \
                                                                     record and is fenced");
        core.fence_running(owner, corruption)?;
        core.state_mut().files.get_mut(&file).expect("it is being relocated").corrupt = true;
    }
    Ok(())
}

/// Live records with their bodies, which are appended without an await in between, so that they
/// share a frame.
#[derive(Default)]
struct Step {
    records: Vec<(Live, Bytes)>,
    bytes: u64,
}

impl Step {
    async fn add(&mut self, core: &Core, file: &LogFile, record: Live) -> Result<(), WalError> {
        let body = match record.has_own_body() {
            true => Bytes::new(),
            false => core.read_cache.read_body(&file.file, record.location).await?,
        };
        self.bytes += log_bytes(record.location);
        self.records.push((record, body));
        Ok(())
    }

    /// Appends the records that are still live, and waits until all are durable.
    async fn restate(self, core: &Core) -> Result<(), WalError> {
        core.state_mut().group_commit.expect(self.bytes);
        for (record, body) in self.records {
            // The record may have been replaced while bodies were read.
            if core.state().index.is_live(&record.header(), record.location) {
                let placed = core.put(&record.parts(&[&body]), RecordClass::Needed)?;
                core.state_mut().moved.insert(record.location, placed.location);
            }
        }
        let newest = core.state().group_commit.newest();
        core.wait_durable(newest).await
    }
}

/// A live record, as known from memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Live {
    pub kind: RecordKind,
    pub owner: Owner,
    pub index: Index,
    pub term: Term,
    pub location: Location,
    /// The body, if the log itself defines it.
    pub head: Head,
}

/// The live records of a replica, in the order of relocation.
pub(crate) fn live_of<P>(owner: Owner, replica: &Replica<P>) -> Vec<Live> {
    let at = |kind, index, term, location, head| Live { kind, owner, index, term, location, head };
    let mut live = Vec::new();
    if let Some((state, location)) = replica.hard_state {
        let head = Head::of(&state.vote.0.to_le_bytes());
        live.push(at(RecordKind::HardState, state.commit, state.term, location, head));
    }
    for (kind, mark) in [
        (RecordKind::Membership, &replica.membership),
        (RecordKind::Checkpoint, &replica.checkpoint),
    ] {
        if let Some(mark) = mark {
            live.push(at(kind, mark.index, mark.term, mark.location, Head::default()));
        }
    }
    for (index, entry) in replica.entries.iter().filter(|(_, entry)| !entry.corrupt) {
        let kind = if entry.pointer { RecordKind::Pointer } else { RecordKind::Relocated };
        live.push(at(kind, index, entry.term, entry.location, Head::default()));
    }
    if let Some(location) = replica.tombstone {
        live.push(at(RecordKind::Tombstone, Index(0), Term(0), location, Head::default()));
    }
    if let Some((corruption, location)) = replica.fence {
        live.push(at(
            RecordKind::Fence,
            Index(0),
            Term(0),
            location,
            Corruption::encode(&corruption),
        ));
    }
    live
}

fn live_in(owner: Owner, replica: &Replica<()>, file: FileSequence) -> Vec<Live> {
    let mut live = live_of(owner, replica);
    live.retain(|record| record.location.file == file);
    live
}

impl Live {
    /// The body is known from memory.
    pub(crate) fn has_own_body(&self) -> bool {
        matches!(self.kind, RecordKind::HardState | RecordKind::Fence | RecordKind::Tombstone)
    }

    fn header(&self) -> RecordHeader {
        RecordHeader {
            kind: self.kind,
            relocated: true,
            owner: self.owner,
            index: self.index,
            term: self.term,
            body_length: self.location.length,
            body_crc: 0,
        }
    }

    pub(crate) fn parts<'a>(&self, slices: &'a [&'a [u8]]) -> Parts<'a> {
        Parts {
            kind: self.kind,
            relocated: true,
            owner: self.owner,
            index: self.index,
            term: self.term,
            head: self.head,
            slices,
            tail: crate::Tail::default(),
        }
    }
}

/// Writes durably that the log does not need `file` any more.
async fn declare_gone(core: &Rc<Core>, file: FileSequence) -> Result<(), WalError> {
    let frame = {
        let mut state = core.state_mut();
        state.oldest_declared = file.next();
        let frame = state.group_commit.next_written();
        state.declare = Some(frame);
        frame
    };
    core.writer_wakeup.notify_one();
    core.wait_durable(frame).await
}

/// Removes the file from the log: it becomes a spare or is deleted.
async fn retire(core: &Rc<Core>, sequence: FileSequence) -> Result<(), WalError> {
    let file = core.state().files.get(&sequence).cloned();
    let file = file.expect("only this task removes files");
    {
        let state = core.state();
        assert_eq!(state.oldest().map(|oldest| oldest.header.sequence), Some(sequence));
        assert!(sequence < state.oldest_declared, "its absence is declared first");
        let relocated = state.index.live_bytes(sequence) == 0;
        let skipped = core.is_mutated(Mutation::RecycleWithoutRelocation);
        assert!(relocated || skipped || file.corrupt, "a file with live records stays");
    }
    file.readers.close().await;
    drop(file);
    let (name, fate, replacement) = {
        let mut state = core.state_mut();
        // Its last reader may have kept it.
        let file = state.files[&sequence].clone();
        state.remove_file(sequence);
        state.stats.recycled_files += 1;
        state.budget_min_bytes =
            state.budget_min_bytes.min(needed_budget_bytes(&state, &core.options));
        let fate = fate(core, &state, &file);
        (file.name, fate, file.replacement.map(|name| (name, fits_spare(&state, &core.options))))
    };
    match replacement {
        Some((name, true)) => core.state_mut().spares.push_back(name),
        Some((name, false)) => core.dir.unlink(&name).await?,
        None => {}
    }
    let spare = dispose(core, &name, fate).await?;
    core.state_mut().spares.extend(spare);
    core.has_gained_space();
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Spare,
    /// The file is corrupt; it is kept for the operator.
    PutAside,
    Remove,
}

pub(crate) fn fits_spare(state: &State, options: &WalOptions) -> bool {
    state.total_bytes(options) + options.file_bytes <= state.budget_bytes(options)
}

fn fate(core: &Core, state: &State, file: &LogFile) -> Fate {
    let fits =
        file.header.file_bytes == core.options.file_bytes && fits_spare(state, &core.options);
    let is_kept = files::is_kept(&file.name) && !core.shard.is_mutated(Mutation::RecycleKept);
    match (file.corrupt, fits && !is_kept) {
        (true, _) => Fate::PutAside,
        (false, true) => Fate::Spare,
        (false, false) => Fate::Remove,
    }
}

async fn dispose(core: &Core, name: &str, fate: Fate) -> Result<Option<String>, DiskError> {
    let mut spare = None;
    match fate {
        Fate::Spare => {
            let target = files::spare_name(&core.shard);
            core.dir.rename(name, &target).await?;
            spare = Some(target);
        }
        Fate::PutAside => core.dir.rename(name, &files::damaged_name(name)).await?,
        Fate::Remove => core.dir.unlink(name).await?,
    }
    core.dir.sync().await?;
    Ok(spare)
}
