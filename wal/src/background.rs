//! The task that prepares the next log file and creates spare files up to the budget.
//!
//! A full disk is not an error of the log: it continues with the files that exist, and the task
//! tries again to create more. Any other error poisons the log. One task per shard's log.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use rt::disk::Work;
use rt::Either;

use crate::core::{Core, Stop};
use crate::error::DiskError;
use crate::files;
use crate::format::FileHeader;
use crate::types::FileSequence;

/// Spare files are created this long after the start, so that they do not delay the first requests.
const FILL_DELAY: Duration = Duration::from_secs(2);
/// The pause before another attempt if the disk is full.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

pub(crate) async fn run(core: Rc<Core>) {
    let mut fill_from = core.shard.now() + FILL_DELAY;
    while core.preparing() {
        let next = next(&core);
        let filling = matches!(next, Next::Fill);
        let done = match next {
            Next::Prepare(sequence) => prepare(&core, sequence).await,
            Next::Fill if core.shard.now() < fill_from => {
                rt::either(core.preparer_wakeup.notified(), core.shard.sleep_until(fill_from))
                    .await;
                continue;
            }
            Next::Fill => fill(&core).await,
            Next::Wait => {
                core.preparer_wakeup.notified().await;
                continue;
            }
        };
        let Err(error) = done else { continue };
        if !error.is_no_space() {
            core.poison(error);
            return;
        }
        note_full_disk(&core, &error);
        if filling {
            // There may be spare files, and they may be needed before the next attempt.
            fill_from = core.shard.now() + FULL_DISK_RETRY;
        } else {
            wait_for_space(&core, error).await;
        }
    }
}

enum Next {
    Prepare(FileSequence),
    Fill,
    Wait,
}

fn next(core: &Core) -> Next {
    let state = core.state();
    let newest = state.files.last_key_value().map_or(state.current, |(sequence, _)| *sequence);
    if newest < state.group_commit.file() {
        // Frames are planned in this file already, so it is needed even beyond the budget.
        return Next::Prepare(newest.next());
    }
    if state.stop != Stop::Running {
        return Next::Wait;
    }
    let has_space = crate::recycle::fits_spare(&state, &core.options);
    if newest == state.group_commit.file() && (!state.spares.is_empty() || has_space) {
        return Next::Prepare(newest.next());
    }
    // After the disk was full, creating a file is the only way to notice that there is space again.
    // The file may exceed the budget, because the log begins no files beyond the budget until then.
    if (has_space && core.options.fill_ahead) || state.disk_full {
        return Next::Fill;
    }
    Next::Wait
}

async fn prepare(core: &Rc<Core>, sequence: FileSequence) -> Result<(), DiskError> {
    let spare = {
        // Written spares are saved for short frames, which suffer most from journal commits.
        let will_keep = core.is_keeping() && core.disk.is_saturated();
        let spares = &mut core.state_mut().spares;
        let best = spares.iter().position(|it| files::is_unwritten(it) == will_keep);
        spares.remove(best.unwrap_or(0))
    };
    let spare = match spare {
        Some(spare) => spare,
        None => match make_spare(core, Core::preparing).await? {
            Some(spare) => spare,
            None => return Ok(()),
        },
    };
    let header = {
        let state = core.state();
        let before = state
            .files
            .get(&sequence.previous())
            .and_then(|before| state.group_commit.file_before(sequence, before.header.file_bytes));
        FileHeader {
            identity: core.identity,
            sequence,
            salt: state.group_commit.salt_of(sequence),
            file_bytes: core.options.file_bytes,
            base: None,
            before,
        }
    };
    let flush = core.options.flush;
    let file = match files::put_in_line(&core.shard, &core.dir, &spare, header, flush).await {
        Ok(file) => file,
        Err(error) => {
            core.state_mut().spares.push_front(spare);
            return Err(error.into());
        }
    };
    sync_names(core).await?;
    core.state_mut().add_file(file);
    core.change.notify_all();
    core.writer_wakeup.notify_one();
    Ok(())
}

/// Creates another spare file. This is slow under load, so recycled files are prepared in the meantime.
async fn fill(core: &Rc<Core>) -> Result<(), DiskError> {
    let mut making = pin!(make_spare(core, Core::running));
    let made = loop {
        match rt::either(&mut making, can_use_spare(core)).await {
            Either::Left(made) => break made?,
            Either::Right(sequence) => match prepare(core, sequence).await {
                Err(error) if error.is_no_space() => break making.await?,
                prepared => prepared?,
            },
        }
    };
    if let Some(spare) = made {
        // If the disk is full by then, the next start may need this file.
        sync_names(core).await?;
        core.state_mut().spares.push_back(spare);
    }
    Ok(())
}

/// Waits until a file is to be prepared and there is a spare for it.
async fn can_use_spare(core: &Core) -> FileSequence {
    loop {
        match next(core) {
            Next::Prepare(sequence) if core.preparing() && !core.state().spares.is_empty() => {
                return sequence
            }
            _ => core.preparer_wakeup.notified().await,
        }
    }
}

/// A failed sync is never repeated, whatever its error.
async fn sync_names(core: &Core) -> io::Result<()> {
    core.dir.sync().await.map_err(|error| io::Error::other(format!("sync of the log: {error}")))
}

/// `None` if `goes_on` has become false.
async fn make_spare(
    core: &Rc<Core>,
    goes_on: impl Fn(&Core) -> bool,
) -> Result<Option<String>, DiskError> {
    let bytes = core.options.file_bytes;
    let work = |left| {
        let is_next = matches!(next(core), Next::Prepare(_));
        let state = core.state();
        let lag = state.group_commit.fill_lag(left, bytes) as f64 / bytes as f64;
        goes_on(core).then(|| match state.files.contains_key(&state.group_commit.file()) {
            false => Work::flush(1.0),
            // The whole debt is due when the file is an eighth behind, which is its margin.
            true if is_next => Work::flush(8.0 * lag),
            // Without another spare, frames could soon wait for this one.
            true if state.spares.is_empty() => Work::flush(0.0),
            true => Work::maintenance(0.0),
        })
    };
    let made = match core.is_keeping() {
        true => Some(files::allocate_spare(&core.shard, &core.dir, bytes).await?),
        false => files::make_spare(&core.shard, &core.dir, bytes, work).await?,
    };
    if made.is_some() && std::mem::take(&mut core.state_mut().disk_full) {
        tracing::info!(shard = core.shard.id().0, "there is space for further log files again");
        core.has_gained_space();
    }
    Ok(made)
}

fn note_full_disk(core: &Core, error: &DiskError) {
    let first = !std::mem::replace(&mut core.state_mut().disk_full, true);
    if first {
        tracing::warn!(shard = core.shard.id().0, %error, "there is no space for further log files");
    }
    core.change.notify_all();
}

async fn wait_for_space(core: &Rc<Core>, error: DiskError) {
    if !core.running() {
        // Frames wait for a file that will not be created. They were never acknowledged.
        core.poison(error);
        return;
    }
    let deadline = core.shard.now() + FULL_DISK_RETRY;
    rt::either(core.gains_spare_or_stops(), core.shard.sleep_until(deadline)).await;
}

/// The seed of the salts until the log is opened again.
pub(crate) fn random(shard: &rt::Shard) -> u64 {
    let entropy = shard.entropy();
    let mut random = [0; 8];
    random.copy_from_slice(&entropy[..8]);
    u64::from_le_bytes(random)
}

impl Core {
    /// Waits until a file was recycled, or until background tasks must end.
    async fn gains_spare_or_stops(&self) {
        let there = self.state().spares.len();
        loop {
            let changed = self.change.notified();
            if !self.preparing() || self.state().spares.len() > there {
                return;
            }
            changed.await;
        }
    }
}
