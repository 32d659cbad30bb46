//! The task that writes frames, one at a time.
//!
//! The records that arrive while a frame is being written form the next one, which is written as
//! soon as the previous one is durable and the disk's scheduler allows it. An empty frame
//! confirms the last one. A file must be prepared before frames are written to it. After any error the log has
//! failed; nothing is repeated. One task per shard.

use bytes::Bytes;
use std::rc::Rc;
use std::time::Duration;

use rt::disk::{Commit, Commits};
use rt::{Buf, Instant, Mutation};

use crate::confirming::Confirming;
use crate::core::{Core, DurableFrame, State, Stop};
use crate::error::{DiskError, WalError};
use crate::files::LogFile;
use crate::format::BLOCK_BYTES;
use crate::group_commit::Frame;
use crate::options::{Flush, WalOptions};
use crate::types::{FileSequence, FrameNumber};

pub(crate) async fn run(core: Rc<Core>) {
    let mut commits = Commits::new(core.disk.clone());
    let mut confirming = Confirming::new();
    loop {
        match next(&core, &mut commits, confirming.due()) {
            Next::Write(frame) => {
                let has_records = frame.records > 0;
                let Ok(commit) = write(&core, *frame).await else { return };
                if has_records {
                    confirming.note_frame(core.last_written.get());
                }
                if commits.done_and_saturates(core.last_written.get(), commit) {
                    // Its listener decides whether files are kept.
                    core.pressure_wakeup.notify_one();
                }
            }
            Next::WaitUntil(deadline) => {
                rt::either(core.writer_wakeup.notified(), core.shard.sleep_until(deadline)).await;
            }
            Next::Wait => core.writer_wakeup.notified().await,
            Next::Done => {
                core.notify_all();
                return;
            }
        }
    }
}

enum Next {
    Write(Box<Frame>),
    WaitUntil(Instant),
    Wait,
    Done,
}

/// Decides what to do next, without I/O.
fn next(core: &Core, commits: &mut Commits, confirm_at: Instant) -> Next {
    let mut state = core.state_mut();
    if state.poisoned.is_some() {
        return Next::Done;
    }
    let now = core.shard.now();
    let buffers_expire = state.group_commit.buffers.expire(now);
    let mut is_empty_due = false;
    if state.group_commit.is_empty() {
        let has_space = state.has_space_for_empty(&core.options);
        let confirm = state.unconfirmed && has_space;
        if state.stop == Stop::Asked {
            state.stop = Stop::Sealed;
            if has_space {
                state.group_commit.push_empty(&core.shard, true);
            }
        } else if state.stop == Stop::Running {
            if state.declare.is_some() || (confirm && now >= confirm_at) {
                is_empty_due = true;
            } else if confirm {
                return Next::WaitUntil(confirm_at);
            }
        }
    }
    if (is_empty_due || !state.group_commit.is_empty())
        && let Some(due) = commits.wait(now, state.group_commit.backlog_bytes())
    {
        return Next::WaitUntil(due);
    }
    if is_empty_due {
        state.group_commit.push_empty(&core.shard, false);
    }
    match state.group_commit.take(&core.shard) {
        Some(frame) => {
            state.in_flight = Some((frame.number, now));
            Next::Write(Box::new(frame))
        }
        None if state.stop == Stop::Sealed => {
            state.stop = Stop::Done;
            Next::Done
        }
        None => buffers_expire.map_or(Next::Wait, Next::WaitUntil),
    }
}

/// The part of the log that is used, if a frame of this size takes the disk from the flush of segments.
/// Short frames take little. A log with few live records does not wait for the flush, however many
/// files these keep in use.
fn debt(state: &State, options: &WalOptions, bytes: u64) -> f64 {
    let budget = state.budget_bytes(options);
    if bytes < options.frame_max_bytes / 4 || state.index.live_by_file().sum::<u64>() < budget / 5 {
        return 0.0;
    }
    if state.group_commit.backlog_bytes() > (budget / 16).max(8 * options.frame_max_bytes) {
        // The flush's checkpoints wait behind these frames, as on a follower that catches up.
        return 0.0;
    }
    1.0 - state.data_space_bytes(options).clamp(1, budget) as f64 / budget as f64
}

/// After an error the log has failed already.
async fn write(core: &Rc<Core>, mut frame: Frame) -> Result<Commit, WalError> {
    let file = prepared(core, &frame).await?;
    if let Err(error) = payloads_durable(core, &mut frame).await {
        core.poison(error);
        return Err(WalError::Stopped);
    }
    let written = Written {
        number: frame.number,
        file: frame.file,
        position: frame.position,
        records: frame.records,
        records_end: frame.records_end(),
    };
    let buf = {
        let mut state = core.state_mut();
        state.current = frame.file;
        state.declare = state.declare.filter(|first| frame.number < *first);
        assert_eq!(
            frame.salt, file.header.salt,
            "records are sealed for the file to which they \
                                                  are written"
        );
        frame.seal(state.durable, state.oldest_declared)
    };
    assert_place(core, &file, &written, buf.len() as u64);
    match make_durable(core, &file, buf, written.position).await {
        Ok(buf) => {
            let bytes = buf.len() as u64;
            let took = complete(core, &written, buf);
            Ok(Commit { bytes, took, debt: debt(&core.state(), &core.options, bytes) })
        }
        Err(error) => {
            core.poison(error);
            Err(WalError::Stopped)
        }
    }
}

/// Checks a frame before it is written: it is the next one, it fits into its planned file, and it
/// overwrites nothing durable.
fn assert_place(core: &Core, file: &LogFile, frame: &Written, bytes: u64) {
    let state = core.state();
    assert_eq!(frame.number, state.durable.next(), "one frame is in flight at a time");
    assert_eq!(frame.file, file.header.sequence, "a frame is written to its planned file");
    assert!(
        frame.position.is_multiple_of(BLOCK_BYTES) && bytes.is_multiple_of(BLOCK_BYTES),
        "frames are whole blocks"
    );
    assert!(frame.position + bytes <= file.header.file_bytes, "a frame ends within its file");
    assert!(
        (frame.file, frame.position) >= state.written_up_to,
        "a durable frame is never overwritten"
    );
}

/// Waits until the payloads of the frame's pointers are durable, since a replay must find them.
async fn payloads_durable(core: &Core, frame: &mut Frame) -> Result<(), DiskError> {
    let payloads = std::mem::take(&mut frame.payloads);
    if core.is_mutated(Mutation::PointerBeforePayload) {
        return Ok(());
    }
    for payload in payloads {
        let abandoned = |_| std::io::Error::other("a payload was given up before it was durable");
        payload.await.map_err(abandoned)??;
    }
    Ok(())
}

async fn make_durable(
    core: &Core,
    file: &LogFile,
    buf: Buf,
    position: u64,
) -> std::io::Result<Buf> {
    let _committing = core.disk.begin_commit();
    let buf = file.file.write_at(buf, position).await?;
    let early = core.is_mutated(Mutation::AcknowledgeBeforeSync);
    if core.options.flush == Flush::Fdatasync && !early {
        file.file.sync().await?;
    }
    Ok(buf)
}

/// Waits until the file of the frame is prepared.
async fn prepared(core: &Rc<Core>, frame: &Frame) -> Result<LogFile, WalError> {
    let sequence = frame.file;
    if !core.state().files.contains_key(&sequence) {
        core.preparer_wakeup.notify_one();
        core.wait_for(|state| state.files.contains_key(&sequence)).await?;
    }
    let state = core.state();
    let file = state.files.get(&sequence).cloned();
    Ok(file.expect("a file without frames is never recycled"))
}

/// The data of a frame that is needed after its buffer was passed to the disk.
struct Written {
    number: FrameNumber,
    file: FileSequence,
    position: u64,
    records: u32,
    records_end: usize,
}

/// Returns the time that the frame has taken.
fn complete(core: &Rc<Core>, written: &Written, buf: Buf) -> Duration {
    let (number, records) = (written.number, written.records);
    let now = core.shard.now();
    let mut state = core.state_mut();
    assert_eq!(number, state.durable.next(), "frames become durable in order");
    let since = state.in_flight.take().map_or(now, |(_, since)| since);
    state.histograms.written(now.saturating_since(since), buf.len() as u64);
    state.durable = number;
    state.written_up_to = (written.file, written.position + buf.len() as u64);
    state.unconfirmed = records > 0;
    state.stats.frames += 1;
    state.stats.frame_bytes += buf.len() as u64;
    if records == 0 {
        state.stats.empty_frames += 1;
    } else {
        state.reached = number;
        state.outbox.push_back(DurableFrame { number, bytes: kept(buf, written.records_end) });
    }
    drop(state);
    core.last_written.set(now);
    core.frame_wakeup.notify_one();
    if records > 0 {
        core.mark_wakeup.notify_one();
    }
    core.change.notify_all();
    core.recycler_wakeup.notify_one();
    now.saturating_since(since)
}

/// The records of a durable frame, for callers that cache slices of them. They are copied if they
/// fill little of their block, because a slice keeps the whole buffer in memory.
fn kept(buf: Buf, records_end: usize) -> Bytes {
    match records_end * 2 <= buf.len() {
        true => Bytes::copy_from_slice(&buf[..records_end]),
        false => buf.freeze(),
    }
}
