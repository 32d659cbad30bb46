//! A log that takes the place of another one of the same replica, because that one lacks entries which no
//! other replica has any more.
//!
//! It begins where the entries of another replica begin, with its epochs and producers up to there and a
//! copy of its compacted batches, and gets the rest as committed entries. It is made durable beside the
//! present log, in a directory of a later generation. The group's checkpoint is the switch; the older
//! directories are removed after it. Belongs to one shard.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use net::batch::{Batch, BatchError, BatchHeader};
use wal::{Index, Term};

use super::compaction::{swap_segments, Compacted, SegmentWriter, Space, Throttle};
use super::epochs::{EpochList, EpochStart};
use super::partition::{PartitionInner, PartitionLog, Strays};
use super::read::{ReadError, ReadRequest};
use super::state::{Flushed, LogState};
use super::state_file;
use super::syncs::is_full;
use super::types::{Local, Offset, PartitionIdentity};
use crate::flush::segment_flush::ProducerChanges;
use crate::store::debt::late_debt;

/// How much of the batches before the entries is read at once by default.
pub const CHUNK_BYTES: u64 = 512 << 10;
/// The most of them that is sent at once.
pub const CHUNK_MAX_BYTES: u64 = 8 << 20;
/// The pause after a failed copy, and after one for which the disk had no space. The leader repeats its
/// offer as soon as it hears of the failure.
const FAILED_PAUSE: Duration = Duration::from_secs(1);
const NO_SPACE_PAUSE: Duration = Duration::from_secs(10);

/// Asks the other replica for [`PartitionLog::read_old`], with an offset and the bytes to skip.
pub type OldBatches<'a> = &'a dyn Fn(Offset, usize) -> Local<'static, Result<Bytes, String>>;

/// What the copy of another replica's batches may use.
#[derive(Debug, Clone, Copy)]
pub struct CopyLimits {
    /// For all copies of the shard together, those of compaction included.
    pub bytes_per_s: u64,
    /// A copy is refused or given up if it would leave fewer free bytes.
    pub free_bytes_min: u64,
}

/// Where the entries begin that a log still has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Beginning {
    /// Raft index of the entry before them.
    pub index: Index,
    /// The offset that the next record takes.
    pub offset: Offset,
    /// The epochs that began at or below that offset, as far as the log start has not passed them.
    pub epochs: Vec<EpochStart>,
    /// At most `offset`. The batches in between are not entries any more, and must be copied.
    pub log_start: Offset,
    /// Below `log_start`: see [`PartitionLog::remote_start`].
    pub remote_start: Option<Offset>,
    /// The length of the segments that hold these batches.
    pub old_bytes: u64,
    pub compacted: Compacted,
}

impl PartitionLog {
    /// Where the entries begin that can be read back. `None` if that is not known yet.
    pub fn beginning(&self) -> Option<Beginning> {
        let state = self.inner.state.borrow();
        let index = state.entries_start;
        let Some(offset) = state.entries_offset else {
            let log = self.clone();
            let find = async move { log.find_entries_start(index).await };
            self.inner.context.shard.spawn(find).detach();
            return None;
        };
        let epochs = state.epochs.below(offset).entries().to_vec();
        let (log_start, compacted) = (state.log_start.min(offset), state.compacted);
        let old = state.closed.iter().filter(|it| log_start < it.next_offset);
        let old_bytes = old.filter(|it| it.next_offset <= offset).map(|it| it.length).sum();
        let remote_start = state.remote_start.filter(|start| *start < log_start);
        Some(Beginning { index, offset, epochs, log_start, remote_start, old_bytes, compacted })
    }

    /// Bytes of the batches before the entries: from the batch with offset `from`, without its first
    /// `skip` bytes. `None` if the log has changed since it had this number of segment swaps.
    /// It returns about `max_bytes`.
    pub async fn read_old(
        &self,
        segment_swaps: u64,
        from: Offset,
        skip: usize,
        max_bytes: u64,
    ) -> Result<Option<Bytes>, ReadError> {
        let Some(up_to) = self.inner.state.borrow().entries_offset else { return Ok(None) };
        let mut bytes = Vec::new();
        if from < up_to {
            let request = ReadRequest { from, up_to, max_bytes, at_least_one: true };
            bytes = match self.read(request).await {
                // Retention may also have removed a segment during the read.
                Err(_) if from < self.log_start() || self.inner.removed.get() => return Ok(None),
                read => read?.batches.concat(),
            };
        }
        bytes.truncate(skip.saturating_add(CHUNK_MAX_BYTES as usize));
        let is_same = self.compacted().segment_swaps == segment_swaps && skip <= bytes.len();
        Ok(is_same.then(|| Bytes::from(bytes).slice(skip..)))
    }

    /// Finds the segment that begins after an entry. The first one in the directory may lie before it, if
    /// the process ended before it had removed that.
    async fn find_entries_start(&self, start: Index) {
        let found = {
            let state = self.inner.state.borrow();
            let active =
                state.active.as_ref().filter(|active| active.first_index.previous() == start);
            let is_empty = state.flushed.index == start;
            let end = is_empty.then_some(state.flushed.next_offset);
            active.map(|active| active.base_offset).or(end)
        };
        if let Some(offset) = found {
            return self.inner.state.borrow_mut().note_entries_start(start, offset);
        }
        let parts = self.inner.state.borrow().parts();
        for part in parts.iter().filter(|part| part.closed) {
            // A corrupt one is reported to its readers.
            let Ok(Ok((map, _))) = self.inner.read_map(part.base_offset).await else { continue };
            if map.first_index.previous() == start {
                let mut state = self.inner.state.borrow_mut();
                return state.note_entries_start(start, part.base_offset);
            }
        }
    }

    /// Makes a log that begins there, durable beside this one; `term` is that of the entry before it.
    /// Returns it with its part of the checkpoint that switches to it. `producers`: as
    /// `CheckpointSink::producers`, of a state that includes that entry.
    pub async fn succeed(
        &self,
        beginning: &Beginning,
        term: Term,
        producers: &dyn Fn(Index, usize) -> ProducerChanges,
        old: OldBatches<'_>,
        limits: CopyLimits,
    ) -> Result<(PartitionLog, Bytes), ReadError> {
        let made = self.make_successor(beginning, term, producers, old, limits).await;
        if let Err(ReadError::Io(error)) = &made {
            self.inner.lacks_space.set(is_full(error));
            let pause = if is_full(error) { NO_SPACE_PAUSE } else { FAILED_PAUSE };
            self.inner.context.shard.sleep(pause).await;
            self.inner.lacks_space.set(false);
        }
        made
    }

    /// Whether this replica cannot catch up, because its disk has no space for [`PartitionLog::succeed`].
    pub fn lacks_space(&self) -> bool {
        self.inner.lacks_space.get()
    }

    async fn make_successor(
        &self,
        beginning: &Beginning,
        term: Term,
        producers: &dyn Fn(Index, usize) -> ProducerChanges,
        old: OldBatches<'_>,
        limits: CopyLimits,
    ) -> Result<(PartitionLog, Bytes), ReadError> {
        // The replica's directories are not removed while this is held.
        let _turn = self.inner.succession.acquire(1).await;
        self.check_present()?;
        let Beginning { index, offset, epochs, log_start, .. } = beginning;
        let context = &self.inner.context;
        let epochs = EpochList::from_entries(epochs.clone())
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "its epochs do not rise"))?;
        let mut state = LogState::new(*index, term, context.shard.wall_ms());
        (state.log_start, state.next_offset) = (*log_start, *offset);
        state.remote_start = beginning.remote_start.filter(|start| start < log_start);
        state.entries_offset = Some(*offset);

        state.epochs = epochs;
        let flushed = Flushed { next_offset: *offset, ..state.flushed };
        let identity =
            PartitionIdentity { generation: self.next_generation().await?, ..*self.identity() };
        let config = self.inner.config.borrow().clone();
        let strays = Strays::These(Vec::new());
        let log = PartitionLog::with(context, identity, config, state, strays);
        log.inner.has_leftovers.set(false);
        let filling = async {
            self.copy_old(&log.inner, beginning, old, limits).await?;
            log.inner.state.borrow_mut().flushed = flushed;
            log.inner.settled.set(*offset);
            Ok::<_, ReadError>(state_file::keep(&log.inner, producers, flushed).await?)
        };
        let kept = filling.await;
        if kept.is_err() {
            context.files.remove_generation(&identity).await?;
        }
        let kept = kept?;
        let checkpoint = log.inner.state.borrow_mut().checkpoint(identity.generation, kept);
        Ok((log, checkpoint.encode(&identity).into()))
    }

    /// Fills the new log with the batches before the entries.
    async fn copy_old(
        &self,
        log: &PartitionInner,
        beginning: &Beginning,
        old: OldBatches<'_>,
        limits: CopyLimits,
    ) -> Result<(), ReadError> {
        let context = &self.inner.context;
        let mut space = Space::new(&self.inner, limits.free_bytes_min);
        if beginning.old_bytes > 0 && space.usable_bytes().await < beginning.old_bytes {
            return Err(no_space(beginning));
        }
        let (next, end) = (beginning.log_start, beginning.offset);
        // Even if there are none: a later segment swap would have removed aborted transactions from the producers.
        let rest = old(next, 0).await.map_err(io::Error::other)?;
        let mut source = Source { old, next, end, rest, is_first: true };
        let (mut batch, mut throttle) =
            (source.next().await?, Throttle::new(context, limits.bytes_per_s));
        while batch.is_some() {
            context.files.make_dir(&log.identity).await?;
            let mut writer = SegmentWriter::new(log, late_debt(throttle.lateness()));
            while let Some(fitting) = batch.take_if(|batch| writer.fits(&batch.header)) {
                self.check_present()?;
                let BatchHeader { base_offset, partition_leader_epoch, .. } = fitting.header;
                let epoch = log.state.borrow().epochs.epoch_at(Offset(base_offset));
                if epoch.is_some_and(|epoch| epoch != partition_leader_epoch) {
                    let what = format!("it sent offset {base_offset} with another leader epoch");
                    return Err(io::Error::other(what).into());
                }
                if !space.take(fitting.bytes.len() as u64).await {
                    return Err(no_space(beginning));
                }
                writer.append(&fitting).await?;
                throttle.after(fitting.bytes.len() as u64).await;
                batch = source.next().await?;
            }
            let segment = writer.finish(Ok(()), context.shard.wall_ms()).await?;
            swap_segments(log, segment, beginning.compacted).await?;
        }
        Ok(())
    }

    /// A copy is not needed any more if the replica is gone, or if the broker stops.
    fn check_present(&self) -> Result<(), ReadError> {
        match self.inner.removed.get() || self.inner.context.closing.get() {
            true => Err(ReadError::Removed),
            false => Ok(()),
        }
    }

    /// One that neither a directory has nor an earlier call has returned.
    async fn next_generation(&self) -> io::Result<u32> {
        let (newest, identity) = (&self.inner.newest_generation, self.identity());
        let (files, has_leftovers) = (&self.inner.context.files, self.inner.has_leftovers.take());
        let next = newest.get().max(files.newest_generation(identity).await?.unwrap_or(0)) + 1;
        newest.set(next);
        for generation in (identity.generation + 1..next).filter(|_| has_leftovers) {
            files.remove_generation(&PartitionIdentity { generation, ..*identity }).await?;
        }
        Ok(next)
    }

    /// Removes what an earlier process has left of logs that were to take the place of this one. Only the
    /// first call does anything.
    pub async fn remove_leftovers(&self) -> Result<(), ReadError> {
        if self.inner.has_leftovers.get() {
            let _turn = self.inner.succession.acquire(1).await;
            self.check_present()?;
            self.next_generation().await?;
        }
        Ok(())
    }

    /// Removes the directory of a result of [`PartitionLog::succeed`] that no checkpoint will name.
    pub fn discard(self) {
        let shard = self.inner.context.shard.clone();
        let removal = async move {
            if let Err(error) = self.inner.context.files.remove_generation(self.identity()).await {
                tracing::warn!("cannot remove the unused copy {}: {error}", self.identity().path());
            }
        };
        shard.spawn(removal).detach();
    }
}

fn no_space(beginning: &Beginning) -> ReadError {
    let text = format!(
        "the copy of the compacted log needs {} free bytes besides disk_reserve_bytes; free some \
         space, or move this replica to another node",
        beginning.old_bytes
    );
    io::Error::new(io::ErrorKind::StorageFull, text).into()
}

/// The batches that another replica sends.
struct Source<'a> {
    old: OldBatches<'a>,
    next: Offset,
    end: Offset,
    /// Bytes that have arrived, from the batch with offset `next`.
    rest: Bytes,
    /// The first batch may begin below the log start.
    is_first: bool,
}

impl Source<'_> {
    async fn next(&mut self) -> io::Result<Option<Batch>> {
        while self.next < self.end {
            match Batch::split_from(&mut self.rest) {
                Err(BatchError::Truncated) => self.ask().await?,
                split => return self.checked(split.map_err(io::Error::other)?).map(Some),
            }
        }
        Ok(None)
    }

    async fn ask(&mut self) -> io::Result<()> {
        let more = (self.old)(self.next, self.rest.len()).await.map_err(io::Error::other)?;
        if more.is_empty() {
            return Err(io::Error::other(format!("its batches end at offset {}", self.next)));
        }
        let mut all = BytesMut::from(&self.rest[..]);
        all.extend_from_slice(&more);
        self.rest = all.freeze();
        Ok(())
    }

    fn checked(&mut self, batch: Batch) -> io::Result<Batch> {
        batch.check_crc().map_err(io::Error::other)?;
        let (base, next) = (Offset(batch.header.base_offset), Offset(batch.header.next_offset()));
        let follows = base == self.next || self.is_first && base < self.next;
        if !follows || next <= self.next || next > self.end {
            return Err(io::Error::other(format!(
                "it sent offset {base} instead of {}",
                self.next
            )));
        }
        (self.next, self.is_first) = (next, false);
        Ok(batch)
    }
}
