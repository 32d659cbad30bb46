//! One attempt to check all records of a batch, within the limits of the place where it runs.
//!
//! The records are read as a stream. On a thread, the attempt is a future that pauses after each slice
//! of work, and waits for nothing else. Only the last place rejects a record for its cost, and never
//! for that of its batch.

use std::future::{poll_fn, Future};
use std::pin::pin;
use std::task::{ready, Context, Poll, Waker};

use net::batch::record_stream::RecordStream;
use net::batch::Batch;
use net::compress::{Codec, CompressError};
use net::decompress::{decompressed_max_bytes, SCANNED_MAX_BYTES};
use net::records::{DecompressedRecords, Record, RecordError, Records};
use schemas::{unframe, Budget, Framed, Workspace};
use shards::config::schema_rules::SchemaRules;
use shards::shard::validators::{Confirmation, Findings};

use super::catalog::Catalog;
use super::subjects::{named, Accepted, Memo, Subjects};

pub(super) const PARTS: [&str; 2] = ["key", "value"];
const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];
const NO_ID: &str = "there is no schema id. Use a serializer that writes Confluent's wire format.";
/// The invalid records of a batch that get a reason.
const NAMED_MAX: usize = 100;
/// An attempt pauses after this many steps, which take about 0.1 ms.
pub(super) const SLICE_STEPS: usize = 1 << 15;
/// Decompressing this many bytes takes about as long as a step.
pub(super) const STEP_BYTES: usize = 8;
/// Building the reason for an invalid record.
const REASON_STEPS: usize = 32;
/// The largest record in a compressed batch, unless other work may decompress more of that batch.
const RECORD_MAX_BYTES: usize = 64 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// It never pauses, and takes less than a millisecond.
    Shard,
    /// Its limits bound the memory of a paused attempt, and the work that cannot pause.
    Thread,
    /// It has only the limits of a single record.
    NodeThread,
}

/// Why an attempt has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The registry may know more than this node.
    Unknown,
    /// The batch needs more than this place allows.
    Limit,
}

pub(super) enum Failure {
    Stop(Stop),
    Violation(String),
    /// A key or value exceeds the limit of work.
    TooExpensive,
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Failure {
        Failure::Stop(stop)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Scan<'a> {
    pub catalog: &'a Catalog,
    pub topic: &'a str,
    pub rules: SchemaRules,
    pub place: Place,
    pub confirmation: Confirmation,
}

impl<'a> Scan<'a> {
    /// For a shard. Also returns the steps that it has taken.
    pub(crate) fn at_once(self, batch: &Batch, memo: &'a mut Memo) -> (Option<Findings>, usize) {
        const DECOMPRESSED_MAX_BYTES: usize = 256 << 10;
        let is_compressed = batch.header.codec() != Some(Codec::None);
        if is_compressed && batch.bytes.len() > DECOMPRESSED_MAX_BYTES {
            return (None, 0);
        }
        let Ok(records) = DecompressedRecords::new(batch, DECOMPRESSED_MAX_BYTES) else {
            return (None, DECOMPRESSED_MAX_BYTES / STEP_BYTES);
        };
        let size_bytes = records.size_bytes();
        let mut pass = Pass::new(self, memo, ((4 << 10) + 8 * size_bytes).min(128 << 10));
        // The counting mode takes no more of a producer's time than the way to a thread would.
        pass.leaves_json = size_bytes > if self.rules.only_counts { 4 << 10 } else { 64 << 10 };
        let polled =
            pin!(pass.records(records.iter())).poll(&mut Context::from_waker(Waker::noop()));
        let steps = pass.subjects.steps + usize::from(is_compressed) * size_bytes / STEP_BYTES;
        (matches!(polled, Poll::Ready(Ok(true))).then_some(pass.findings), steps)
    }

    /// For a thread.
    pub(crate) async fn in_slices(self, batch: &Batch) -> Result<Findings, Stop> {
        let mut memo = Memo::default();
        let (steps_max, limits) = match self.place {
            Place::NodeThread => (
                usize::MAX,
                (SCANNED_MAX_BYTES, RECORD_MAX_BYTES.max(decompressed_max_bytes(batch))),
            ),
            _ => (128 << 20, (16 << 20, 2 << 20)),
        };
        let mut pass = Pass::new(self, &mut memo, steps_max);
        pass.stream(batch, limits).await?;
        let Pass { mut findings, checked, .. } = pass;
        findings.unchecked =
            (i64::from(batch.header.record_count) - i64::from(checked)).max(0) as u64;
        Ok(findings)
    }
}

struct Pass<'a> {
    /// It also counts the steps.
    subjects: Subjects<'a>,
    steps_max: usize,
    /// The steps after which it pauses.
    pause_at: usize,
    /// Whether the contents of JSON records are too much for this place.
    leaves_json: bool,
    /// The schemas of the previous key and the previous value.
    last: [Option<Accepted>; 2],
    workspace: Workspace,
    /// What is left for the key or value whose check has paused.
    paused: Option<Budget>,
    /// The records that have a verdict.
    checked: i32,
    findings: Findings,
}

impl<'a> Pass<'a> {
    fn new(scan: Scan<'a>, memo: &'a mut Memo, steps_max: usize) -> Pass<'a> {
        Pass {
            subjects: Subjects::new(scan, memo),
            steps_max,
            pause_at: if scan.place == Place::Shard { usize::MAX } else { SLICE_STEPS },
            leaves_json: false,
            last: [None, None],
            workspace: Workspace::default(),
            paused: None,
            checked: 0,
            findings: Findings::default(),
        }
    }

    /// The limits are for all records together, and for each one.
    async fn stream(&mut self, batch: &Batch, limits: (usize, usize)) -> Result<(), Stop> {
        let mut stream = match RecordStream::new(batch, limits.0, limits.1) {
            Ok(stream) => stream,
            Err(error) => return self.unreadable(error),
        };
        loop {
            let has_more = match stream.next_chunk() {
                Ok(Some(records)) => self.records(records).await?,
                Ok(None) => false,
                Err(error) => return self.unreadable(error),
            };
            if !has_more {
                return Ok(());
            }
            self.subjects.steps += RecordStream::CHUNK_BYTES / STEP_BYTES;
            self.pause().await;
        }
    }

    /// Returns whether the records after these are to be checked.
    async fn records(&mut self, records: Records<'_>) -> Result<bool, Stop> {
        for record in records {
            let record = match record {
                Ok(record) => record,
                Err(error) => return self.unreadable(error).map(|()| false),
            };
            let mut part = 0;
            let checked = loop {
                match self.part(part, &record) {
                    Poll::Pending => self.pause().await,
                    Poll::Ready(Ok(())) if part == 0 => part = 1,
                    Poll::Ready(checked) => break checked,
                }
            };
            let other_readings = self.workspace.take_other_readings();
            match checked {
                Ok(()) => {
                    self.checked += 1;
                    self.findings.by_other_reading += other_readings.min(1);
                }
                Err(Failure::Stop(stop)) => return Err(stop),
                Err(Failure::Violation(why)) => self.note(format_args!("{}: {why}", PARTS[part])),
                Err(Failure::TooExpensive) => {
                    let why = "checking it takes too much work. Simplify the record or its schema.";
                    self.note(format_args!("{}: {why}", PARTS[part]));
                    return Ok(false);
                }
            }
            self.subjects.steps += 2;
            if self.subjects.steps > self.steps_max {
                return Err(Stop::Limit);
            }
            if self.subjects.steps >= self.pause_at {
                self.pause().await;
            }
        }
        Ok(true)
    }

    /// Is pending once for each slice that has passed, so long work takes as many turns as short work.
    async fn pause(&mut self) {
        let has_caught_up = |_: &mut Context<'_>| match self.subjects.steps >= self.pause_at {
            true => {
                self.pause_at += SLICE_STEPS;
                Poll::Pending
            }
            false => Poll::Ready(()),
        };
        poll_fn(has_caught_up).await
    }

    /// The next record is invalid.
    #[cold]
    fn note(&mut self, reason: std::fmt::Arguments<'_>) {
        let Findings { count, named, .. } = &mut self.findings;
        named.extend((named.len() < NAMED_MAX).then(|| (self.checked, reason.to_string())));
        *count += 1;
        self.checked += 1;
        self.subjects.steps += REASON_STEPS;
    }

    fn unreadable(&mut self, error: RecordError) -> Result<(), Stop> {
        match (self.subjects.scan.place, error) {
            (Place::NodeThread, RecordError::Compress(CompressError::TooLarge { limit_bytes })) => {
                self.note(format_args!("it decompresses to over {limit_bytes} bytes. Send less."));
            }
            (Place::Shard, _) | (_, RecordError::Compress(CompressError::TooLarge { .. })) => {
                return Err(Stop::Limit);
            }
            _ => self.note(format_args!("the records of the batch cannot be read: {error}")),
        }
        Ok(())
    }

    /// After `Pending`, it must be called with the same arguments.
    #[inline(always)]
    fn part(&mut self, part: usize, record: &Record) -> Poll<Result<(), Failure>> {
        let rules = self.subjects.scan.rules;
        let data = if part == 0 { record.key } else { record.value };
        let (Some(strategy), Some(data)) = (rules.strategies[part], data) else {
            return Poll::Ready(Ok(()));
        };
        let mut header = None;
        for found in record.headers() {
            self.subjects.steps += 1;
            let found = found.map_err(|_| violation("the record's headers are malformed"))?;
            // Kafka Streams forwards the header of its input, and the serializer appends its own.
            if found.key == HEADERS[part] {
                let earlier = header.replace(found.value).flatten();
                if let Some(earlier) = earlier.filter(|_| self.paused.is_none()) {
                    let id = unframe(data, Some(earlier)).ok_or_else(|| violation(NO_ID))?.id;
                    self.subjects.require_registered(id)?;
                }
            }
        }
        let framed = unframe(data, header.flatten()).ok_or_else(|| violation(NO_ID))?;
        if !self.last[part].as_ref().is_some_and(|it| it.covers(&framed)) {
            self.last[part] = Some(self.subjects.accept(part, strategy, &framed)?);
        }
        match rules.checks_contents {
            true => self.contents(part, &framed),
            false => Poll::Ready(Ok(())),
        }
    }

    #[inline(always)]
    fn contents(&mut self, part: usize, record: &Framed<'_>) -> Poll<Result<(), Failure>> {
        let checker = self.last[part].as_ref().and_then(|it| it.checker.as_ref());
        let checker = checker.expect("a schema is parsed if contents are checked");
        if self.leaves_json && checker.is_json() {
            return Poll::Ready(Err(Stop::Limit.into()));
        }
        let (place, size_bytes) = (self.subjects.scan.place, record.payload.len());
        let mut budget = self.paused.take().unwrap_or_else(|| match place {
            Place::Shard => Budget::new(self.steps_max.saturating_sub(self.subjects.steps)),
            Place::Thread => Budget::new((1 << 20) + 16 * size_bytes).yielding(),
            Place::NodeThread => Budget::of_record(size_bytes).yielding(),
        });
        let (before, polled) =
            (budget.left(), checker.check(record, &mut budget, &mut self.workspace));
        self.subjects.steps += before - budget.left();
        if budget.is_spent() {
            let is_last = place == Place::NodeThread;
            return Poll::Ready(Err(if is_last {
                Failure::TooExpensive
            } else {
                Stop::Limit.into()
            }));
        }
        if polled.is_pending() {
            self.paused = Some(budget);
        }
        Poll::Ready(ready!(polled).map_err(|error| {
            Failure::Violation(format!("{} does not match: {error}", named(record.id)))
        }))
    }
}

#[cold]
fn violation(reason: &str) -> Failure {
    Failure::Violation(reason.to_owned())
}
