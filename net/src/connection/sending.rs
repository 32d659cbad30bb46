//! Writes responses to the socket, and bounds the memory of those that a client does not read.
//!
//! While memory is tight, a stalled fetch response drops its records, and reads them again when the
//! client continues (`unsent`). Other slow responses leave the shard's budgets for the node's pool of
//! lingering responses. They end their connection only if that pool is used up too.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};

use super::{Connection, TURN_MAX_BYTES};
use crate::limits::Charge;
use crate::pool::Loan;
use crate::stats::add;
use crate::unsent::{length, Chunk, Outline, Run};

/// After this time, a response that is still being written gets its own memory.
const UNSHARE_AFTER: Duration = Duration::from_secs(1);
/// Longer parts are most of their buffer.
const UNSHARE_MAX_BYTES: usize = 4 << 20;
/// Records are dropped after this time without progress.
const RELEASE_AFTER: Duration = Duration::from_millis(10);
/// How often a stalled response looks whether memory has become tight.
const MEMORY_CHECK: Duration = Duration::from_millis(100);
/// Dropping a shorter response would gain little.
const RELEASE_MIN_BYTES: usize = 32 << 10;
/// What a response keeps, so that it learns when the socket has space. It is more than the runtime
/// would buffer.
const PROBE_BYTES: usize = 8 << 10;
/// The lowest limit of the unsent bytes in the kernel.
const UNSENT_MIN_BYTES: usize = 128 << 10;

impl Connection {
    /// `has_state` is set if a response describes the broker's state.
    pub(super) async fn send(&self, parts: &mut Vec<Bytes>, bytes: usize, has_state: bool) {
        let sections = self.context.sections.replace(Some(Vec::new())).unwrap_or_default();
        if bytes > 0 && !self.pipeline.borrow().hung_up {
            let held = self.network.memory.charge(bytes);
            let written = match sections.is_empty() || bytes < RELEASE_MIN_BYTES {
                true => {
                    let _of_state = has_state.then(|| self.network.responses.charge(bytes));
                    self.write(parts, Stall::Linger { held, _of_state }).await.map(drop)
                }
                false => {
                    let outline = Outline::of(parts, sections);
                    Box::pin(self.write_records(parts, outline, held)).await
                }
            };
            match written {
                Ok(()) => {
                    add(&self.network.stats.bytes_out, bytes as u64);
                    self.context.count(|usage| usage.sent_bytes += bytes as u64);
                }
                Err(_) => {
                    self.note_hang_up();
                    // This ends the reading half too.
                    self.stream.socket().shutdown();
                }
            }
        }
        parts.clear();
    }

    async fn write_records(
        &self,
        parts: &mut Vec<Bytes>,
        mut outline: Outline,
        mut held: Charge,
    ) -> io::Result<()> {
        self.limit_unsent(held.bytes());
        // The bytes that follow `parts`.
        let mut left = 0;
        loop {
            if !self.write(parts, Stall::Release(&mut outline)).await? {
                outline.describe(&self.shard).await;
                let probe = Bytes::from_iter(parts.iter().flatten().copied().take(PROBE_BYTES));
                left += length(parts) - probe.len();
                *parts = vec![probe];
                held.set(outline.memory_bytes());
                let is_small = held.bytes() < RELEASE_MIN_BYTES;
                self.write(parts, if is_small { Stall::Wait } else { Stall::CloseIfShort }).await?;
            }
            held.set(outline.memory_bytes());
            let Some((chunk, mut sent)) = outline.next(left) else { return Ok(()) };
            *parts = match chunk {
                Chunk::Kept(part) => vec![part.clone()],
                Chunk::Run(run) => self.read_again(run).await.ok_or_else(|| self.give_up())?,
            };
            held.set(held.bytes() + length(parts));
            for part in parts.iter_mut() {
                let skipped = sent.min(part.len());
                part.advance(skipped);
                sent -= skipped;
            }
            left -= length(parts);
            self.shard.yield_now().await;
        }
    }

    /// The kernel would keep up to 4 MiB for each consumer that does not read, which count towards
    /// a container's limit. A low limit costs a fifth of the throughput, so it grows with what the
    /// consumer has read, up to its share of the request memory.
    fn limit_unsent(&self, response_bytes: usize) {
        if response_bytes > UNSENT_MIN_BYTES {
            let all = &self.network.bulk_consumers.0;
            let (token, read_bytes) = self.bulk.take().unwrap_or_else(|| (all.clone(), 0));
            let share = self.network.memory.max_bytes() / Rc::strong_count(all);
            let limit = share.min(read_bytes / 16).clamp(UNSENT_MIN_BYTES, i32::MAX as usize);
            self.stream.socket().limit_unsent(limit as u32);
            self.bulk.set(Some((token, read_bytes + response_bytes)));
        }
    }

    /// `None` if the log has lost or changed the records. The client then fetches again.
    async fn read_again(&self, run: &Run) -> Option<Vec<Bytes>> {
        let turn = self.network.admit_disk_read(run.bytes).await;
        let held = (turn, self.network.memory.charge(run.bytes));
        let reading = self.service.read_again(run.source, run.offset, run.bytes);
        let slices =
            self.network.hold_briefly(&self.shard, run.bytes, || drop(held), reading).await?;
        run.matches(&slices).then_some(slices)
    }

    /// Writes all parts, or returns false if they are to be released. It fails if the client
    /// accepts no bytes for too long.
    async fn write(&self, parts: &mut Vec<Bytes>, mut stall: Stall<'_>) -> io::Result<bool> {
        let network = &self.network;
        let timeout = network.limits.stall_when_short.min(network.limits.write_stall);
        let [mut waited, mut stalled] = [Duration::ZERO; 2];
        loop {
            let look = timeout.min(match stall {
                Stall::Release(_) if waited.is_zero() || network.memory.is_tight() => RELEASE_AFTER,
                Stall::Release(_) | Stall::Linger { .. } => MEMORY_CHECK,
                _ if waited < UNSHARE_AFTER => UNSHARE_AFTER,
                _ => timeout,
            });
            let before = length(parts);
            if let Ok(written) = self.shard.timeout(look, self.stream.write_all(parts)).await {
                return written.map(|()| true);
            }
            stalled = if length(parts) < before { Duration::ZERO } else { stalled + look };
            let is_short = network.memory.is_short() || network.responses.is_short();
            match &stall {
                _ if stalled >= network.limits.write_stall => return Err(self.give_up()),
                Stall::Linger { held, .. } => match network.lingering.overdraw(held.bytes()) {
                    Some(_loan) => stall = Stall::Lingering { _loan },
                    // Even a client that keeps reading must not make others wait for long.
                    None if waited >= timeout && is_short => return Err(self.give_up()),
                    None => {}
                },
                Stall::Lingering { .. } if stalled >= timeout && network.lingering.free() == 0 => {
                    return Err(self.give_up())
                }
                Stall::CloseIfShort if stalled >= timeout && is_short => return Err(self.give_up()),
                Stall::Release(_) if !stalled.is_zero() && network.memory.is_tight() => {
                    return Ok(false)
                }
                _ => {}
            }
            if waited < UNSHARE_AFTER && UNSHARE_AFTER <= waited + look {
                if let Stall::Release(outline) = &mut stall {
                    outline.describe(&self.shard).await;
                }
                unshare(&self.shard, parts).await;
            }
            waited += look;
        }
    }

    fn give_up(&self) -> io::Error {
        add(&self.network.stats.connections_stalled_closed, 1);
        io::ErrorKind::TimedOut.into()
    }
}

/// What a write does if it makes no progress while others need memory.
enum Stall<'a> {
    Wait,
    CloseIfShort,
    /// Exchanges these charges for a loan as soon as it can.
    Linger {
        held: Charge,
        _of_state: Option<Charge>,
    },
    Lingering {
        _loan: Loan,
    },
    Release(&'a mut Outline),
}

/// Replaces short parts by copies. A batch from the cache is a slice of a far larger buffer, which
/// a client that does not read would keep in memory, beyond every budget.
async fn unshare(shard: &rt::Shard, parts: &mut [Bytes]) {
    let mut yielder = rt::Yielder::new(shard, TURN_MAX_BYTES);
    for part in parts.iter_mut().filter(|part| part.len() <= UNSHARE_MAX_BYTES) {
        *part = Bytes::copy_from_slice(part);
        yielder.steps(part.len()).await;
    }
}
