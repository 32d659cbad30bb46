//! The producer of one partition.
//!
//! It has its own thread, because it blocks while it looks for a leader. It outlives its
//! connections, and sends the pending batch again on the next one.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net::builder::BatchBuilder;
use net::ErrorCode;

use super::{Shared, SILENCE_MAX};
use crate::connection::frame;
use crate::error::PerfError;
use crate::load::clock::Schedule;
use crate::load::driver::{self, Client, Next};
use crate::load::encode::first_error;
use crate::load::topics::code_of;
use crate::single;

const PRODUCE_VERSION: i16 = 9;
const PRODUCE_TIMEOUT_MS: i32 = 10_000;
const RECORD_BYTES: usize = 1_024;
/// Of one batch, when many are due after a silence.
const BATCH_RECORDS_MAX: u64 = 500;
const TRY_AGAIN: Duration = Duration::from_millis(10);
/// After this time without a response, the producer begins to ask whether the leader has changed.
const TIMEOUT: Duration = Duration::from_millis(250);
/// Longer than a broker may take to say that a request has timed out.
const RESPONSE_LIMIT: Duration = Duration::from_secs(35);

/// What one producer saw.
#[derive(Default)]
pub(crate) struct Written {
    /// Numbers 0 to this one were acknowledged.
    pub records: u64,
    /// When each batch was.
    pub acknowledged_ns: Vec<u64>,
    /// For each record, when it was due and when it was acknowledged.
    pub waits_ns: Vec<(u64, u64)>,
}

pub(crate) struct Writer {
    shared: Arc<Shared>,
    partition: usize,
    producer: (i64, i16),
    schedule: Schedule,
    /// The address of the latest connection.
    leader: String,
    pending: Option<Pending>,
    written: Written,
}

/// The batch that is not acknowledged yet. It has the numbers from `written.records` up to `end`.
struct Pending {
    end: u64,
    request: Bytes,
    /// None until it is sent on the present connection.
    sent_ns: Option<u64>,
    give_up_ns: u64,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, partition: usize, producer: (i64, i16)) -> Writer {
        let schedule = Schedule::share(0, shared.rate, None, partition, shared.reached_ns.len());
        Writer {
            shared,
            partition,
            producer,
            schedule,
            leader: String::new(),
            pending: None,
            written: Written::default(),
        }
    }

    /// Writes what is due until it is told to stop.
    pub(crate) fn run(mut self) -> Result<Written, PerfError> {
        let clock = self.shared.clock;
        let mut failed_ns = 0;
        loop {
            match self.prepare(clock.now_ns())? {
                Some(Next::WaitUntil(due_ns)) => {
                    clock.sleep_until(due_ns);
                    continue;
                }
                Some(_) => return Ok(self.written),
                None => {}
            }
            let code = match self.write_to_leader(failed_ns) {
                Ok(()) => return Ok(self.written),
                Err(PerfError::Refused { code, .. }) => code,
                Err(PerfError::Io { .. } | PerfError::Closed) => ErrorCode::NetworkException,
                Err(error) => return Err(error),
            };
            failed_ns = clock.now_ns();
            if let Some(pending) = &mut self.pending {
                pending.sent_ns = None;
                if !is_passing(code) || failed_ns > pending.give_up_ns {
                    return Err(self.refused(code));
                }
            }
            std::thread::sleep(TRY_AGAIN);
        }
    }

    /// Writes on one connection, to a leader that a broker has named after `failed_ns`.
    fn write_to_leader(&mut self, failed_ns: u64) -> Result<(), PerfError> {
        let clock = self.shared.clock;
        let leader = self.shared.routes.leader(self.partition, failed_ns, &clock);
        let leader = leader.ok_or_else(|| self.refused(ErrorCode::LeaderNotAvailable))?;
        self.leader.clone_from(&leader);
        driver::run(&leader, clock, self, &mut ())
    }

    /// Makes the due records the pending batch, unless there is one. Without a batch, it returns
    /// what to do instead.
    fn prepare(&mut self, now_ns: u64) -> Result<Option<Next>, PerfError> {
        if self.pending.is_some() {
            return Ok(None);
        }
        if self.shared.stop.load(Ordering::Acquire) {
            return Ok(Some(Next::Done));
        }
        let first = self.written.records;
        let end = self.schedule.count_due(now_ns).min(first + BATCH_RECORDS_MAX);
        if end <= first {
            return Ok(Some(Next::WaitUntil(self.schedule.due_ns(first))));
        }
        let batch = self.batch(first, end)?;
        let request =
            requests::produce(&self.shared.topic, self.partition as i32, batch, PRODUCE_TIMEOUT_MS);
        self.pending = Some(Pending {
            end,
            request: frame(0, &request, PRODUCE_VERSION)?,
            sent_ns: None,
            give_up_ns: now_ns + SILENCE_MAX.as_nanos() as u64,
        });
        Ok(None)
    }

    /// A leader that is isolated may not respond for long, so the producer leaves it once another is named.
    fn await_response(&self, sent_ns: u64, now_ns: u64) -> Result<Next, PerfError> {
        let waited = Duration::from_nanos(now_ns - sent_ns);
        if waited < TIMEOUT {
            return Ok(Next::WaitUntil(sent_ns + TIMEOUT.as_nanos() as u64));
        }
        let Shared { routes, clock, .. } = &*self.shared;
        let interval_ns = TRY_AGAIN.as_nanos() as u64;
        let named = routes.leader(self.partition, now_ns.saturating_sub(interval_ns), clock);
        if waited > RESPONSE_LIMIT || named.is_some_and(|named| named != self.leader) {
            return Err(PerfError::io("waiting for a response")(ErrorKind::TimedOut.into()));
        }
        Ok(Next::WaitUntil(clock.now_ns() + interval_ns))
    }

    fn refused(&self, code: ErrorCode) -> PerfError {
        let first = self.written.records;
        let end = self.pending.as_ref().map_or(first, |pending| pending.end);
        let what = format!("records {first} to {end} of partition {}", self.partition);
        PerfError::Refused { what, code }
    }

    fn batch(&self, first: u64, end: u64) -> Result<Bytes, PerfError> {
        let (id, epoch) = self.producer;
        let sequence = (first % (1 << 31)) as i32;
        let mut batch = BatchBuilder::new().producer(id, epoch, sequence);
        for number in first..end {
            let mut value = [b'.'; RECORD_BYTES];
            value[..8].copy_from_slice(&number.to_be_bytes());
            batch.push(single::now_ms(), None, Some(&value), &[]);
        }
        Ok(batch.build().map_err(|error| PerfError::Codec(error.to_string()))?.bytes)
    }
}

impl Client for Writer {
    type Results = ();

    fn poll(&mut self, now_ns: u64) -> Result<Next, PerfError> {
        if let Some(idle) = self.prepare(now_ns)? {
            return Ok(idle);
        }
        let pending = self.pending.as_mut().expect("it is prepared");
        if let Some(sent_ns) = pending.sent_ns {
            return self.await_response(sent_ns, now_ns);
        }
        pending.sent_ns = Some(now_ns);
        Ok(Next::Send { copies: 1 })
    }

    fn request(&self) -> &[u8] {
        self.pending.as_ref().map_or(&[], |pending| &pending.request)
    }

    fn receive(&mut self, response: &[u8], now_ns: u64, (): &mut ()) -> Result<(), PerfError> {
        let code = code_of(first_error(response)?);
        if !matches!(code, ErrorCode::None | ErrorCode::DuplicateSequenceNumber) {
            return Err(self.refused(code));
        }
        let Some(Pending { end, sent_ns: Some(sent_ns), .. }) = self.pending.take() else {
            return Err(PerfError::Malformed("no request"));
        };
        let Writer { shared, partition, schedule, written, .. } = self;
        written.waits_ns.extend((written.records..end).map(|it| (schedule.due_ns(it), now_ns)));
        written.records = end;
        written.acknowledged_ns.push(now_ns);
        shared.reached_ns[*partition].store(sent_ns, Ordering::Release);
        shared.next_due_ns[*partition].store(schedule.due_ns(end), Ordering::Release);
        Ok(())
    }
}

/// Whether a producer tries again after such a response.
fn is_passing(code: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        code,
        NetworkException
            | LeaderNotAvailable
            | NotLeaderOrFollower
            | UnknownTopicOrPartition
            | NotEnoughReplicas
            | NotEnoughReplicasAfterAppend
            | RequestTimedOut
            | KafkaStorageError
    )
}
