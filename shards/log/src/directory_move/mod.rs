//! Moves a replica to another data directory of its node while it serves (KIP-113).
//!
//! The files are copied into a *future* directory (`copy`), first the parts that no longer change. For
//! the rest, all writers and readers of the files wait. Then renames make the future directory the
//! partition's (`store/switch`). Compaction pauses for the whole move. Belongs to one shard, whose caller
//! runs one move at a time.

mod copy;

use std::io;
use std::time::Duration;

use crate::compaction::READERS_MAX;
use crate::partition::PartitionLog;
use crate::successor::CopyLimits;
use crate::types::DirectoryMove;
use copy::Copier;

/// The switch is attempted after a pass that had no more than this to copy.
const LAST_PASS_BYTES: u64 = 4 << 20;
/// How long an attempt waits for staged writes and readers, and the pause before the next one.
const QUIESCE_TIMEOUT: Duration = Duration::from_secs(2);
const ATTEMPTS_MAX: u32 = 30;

impl PartitionLog {
    /// Requests a move to this data directory, in place of any earlier one. The present directory
    /// cancels a move. [`Self::run_move`] does the work.
    pub fn request_move(&self, disk: usize) {
        if self.pending_move().is_none_or(|pending| pending.disk != disk) {
            let requested = DirectoryMove { disk, copied_bytes: 0, copied_to: self.log_start() };
            self.inner.context.files.moves.borrow_mut().insert(self.identity().owner, requested);
        }
    }

    pub fn pending_move(&self) -> Option<DirectoryMove> {
        self.inner.context.files.moves.borrow().get(&self.identity().owner).copied()
    }

    /// Runs the requested move, or the one that an earlier process has begun, and returns whether the
    /// replica has moved. `limits` is asked before each step; its rate is for the whole node. After
    /// an error the replica stays where it was, and the request is dropped.
    pub async fn run_move(&self, limits: &dyn Fn() -> CopyLimits) -> io::Result<bool> {
        let (inner, identity) = (&*self.inner, self.identity());
        let files = &inner.context.files;
        if inner.may_have_moved.take() {
            let begun = files.disks.future_disk(identity).await?;
            match begun.filter(|_| self.pending_move().is_none()) {
                Some(disk) => self.request_move(disk),
                None => files.disks.remove_move_leftovers(identity).await?,
            }
        }
        let Some(DirectoryMove { disk, .. }) = self.pending_move() else { return Ok(false) };
        let moved = self.move_to(disk, limits).await;
        if inner.context.closing.get() {
            // The next start finds the future directory.
            return Ok(false);
        }
        // Otherwise another target was requested, or the log that replaces this one continues.
        let is_over = self.check_wanted(disk).is_ok();
        if is_over {
            files.moves.borrow_mut().remove(&identity.owner);
        }
        files.disks.remove_move_leftovers(identity).await?;
        moved.or_else(|error| if is_over { Err(error) } else { Ok(false) })
    }

    fn check_wanted(&self, disk: usize) -> io::Result<()> {
        let is_gone = self.inner.removed.get() || self.inner.context.closing.get();
        match self.pending_move() {
            Some(pending) if pending.disk == disk && !is_gone => Ok(()),
            _ => Err(io::Error::other("the move was cancelled")),
        }
    }

    async fn move_to(&self, disk: usize, limits: &dyn Fn() -> CopyLimits) -> io::Result<bool> {
        let (context, identity) = (&self.inner.context, self.identity());
        self.remove_leftovers().await.map_err(io::Error::other)?;
        let source = {
            // The replica's removal takes this too, so no directory is made after it.
            let _turn = self.inner.files_turn.acquire(1).await;
            self.check_wanted(disk)?;
            context.files.make_dir(identity).await?
        };
        if context.disk_of(identity).await? == Some(disk) {
            return Ok(false);
        }
        let _no_compaction = self.inner.compacting.acquire(READERS_MAX).await;
        let target = context.files.disks.make_future(identity, disk).await?;
        let mut copier = Copier::new(self, disk, (source, target), limits);
        for _ in 0..ATTEMPTS_MAX {
            while copier.copy_sealed().await? > LAST_PASS_BYTES {}
            if self.try_switch(disk, &mut copier).await? {
                return Ok(true);
            }
            context.shard.sleep(QUIESCE_TIMEOUT).await;
        }
        Err(io::Error::other("its directory stays busy, or has the files of another replica"))
    }

    /// Copies the rest and switches, unless the partition's directory is busy.
    async fn try_switch(&self, disk: usize, copier: &mut Copier<'_>) -> io::Result<bool> {
        let (inner, context) = (&*self.inner, &self.inner.context);
        let _no_successor = inner.succession.acquire(1).await;
        let _no_round = context.between_rounds(self.identity()).await;
        let _turn = inner.files_turn.acquire(1).await;
        // No batch is staged without a preallocation, and a new preallocation needs the turn.
        inner.state.borrow_mut().preallocation = None;
        inner.close_lost_preallocation();
        let quiesce = async {
            (inner.staging.acquire(READERS_MAX).await, inner.readers.acquire(READERS_MAX).await)
        };
        let Ok(_alone) = context.shard.timeout(QUIESCE_TIMEOUT, quiesce).await else {
            return Ok(false);
        };
        let _directories = context.files.directory_locks.acquire(&[*self.identity()]).await;
        self.check_wanted(disk)?;
        let identity = self.identity();
        let home = context.files.disks.find(identity).await?.ok_or(io::ErrorKind::NotFound)?;
        if home.partition.list().await?.iter().any(|it| it.name != identity.replica_directory()) {
            return Ok(false);
        }
        inner.can_link.set(true);
        copier.copy_rest().await?;
        self.check_wanted(disk)?;
        match context.files.disks.switch(identity, &home).await? {
            Ok(directory) => context.files.relocate(identity, directory),
            Err(error) => {
                // The files may be in either place. The process ends, and its next start finds them.
                inner.removed.set(true);
                context.fail(error);
                return Err(io::Error::other("the switch to the copy has failed"));
            }
        }
        Ok(true)
    }
}
