//! Checks batches from clients and converts them to the form in which they are stored: everything
//! in a Produce that depends on the topic's configuration but not on the partition's state.
//!
//! Pure. The order of the checks is Kafka's (kafka-semantics.md), so that a batch with two faults gets
//! the same error. The records of an uncompressed batch are checked: their number, offsets and
//! times. Those of a compressed batch are decompressed only if the header is not enough: to find
//! missing keys for a compacted topic, when the header's times are out of bounds, or to change the
//! compression. So the contents of a compressed batch may contradict its header, and every reader
//! must expect that.

use std::cell::Cell;
use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;
use net::batch::{Batch, BatchError, BatchHeader};
use net::compress::{Codec, CompressError};
use net::decompress::decompressed_max_bytes;
use net::record_scan::{recompress, scan, Seen, Target};
use net::record_summary::{summary, Summary};
use net::records::RecordError;
use net::ErrorCode;

use crate::config::{Compression, TimestampType, TopicConfig};

/// The maximum number of invalid records that an answer lists.
const OFFENDERS_MAX: usize = 100;

/// What the batches of one request may still cost together.
pub struct Effort {
    /// Bytes that may be decompressed. The batch that uses them up is completed.
    unfolding: Cell<usize>,
    /// Refusals that may list their invalid records.
    listings: Cell<usize>,
}

impl Effort {
    pub fn of_request(size_bytes: usize) -> Effort {
        Effort { unfolding: ((64 << 20) + 8 * size_bytes).into(), listings: 100.into() }
    }

    /// The limit for decompressing this batch.
    fn allowed(&self, batch: &Batch) -> Result<usize, Refused> {
        if self.unfolding.get() == 0 && batch.header.codec() != Some(Codec::None) {
            let message = "the batches of this request decompress to too much; send this one again";
            // Clients retry, and the first batches of each request pass.
            return Err(Refused::with_message(ErrorCode::NotEnoughReplicas, message.to_owned()));
        }
        Ok(decompressed_max_bytes(batch))
    }

    fn spend(&self, bytes: usize) {
        self.unfolding.update(|left| left.saturating_sub(bytes));
    }

    /// Nobody knows how far a batch was decompressed that cannot be read.
    fn wasted(&self, batch: &Batch, error: RecordError) -> Refused {
        if batch.header.codec() != Some(Codec::None) {
            self.spend(decompressed_max_bytes(batch));
        }
        unreadable(error)
    }

    fn shortened(&self, refused: Refused) -> Refused {
        match self.listings.replace(self.listings.get().saturating_sub(1)) {
            0 => Refused { record_errors: Vec::new(), ..refused },
            _ => refused,
        }
    }
}

/// Why a batch is refused, for the answer to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    pub error: ErrorCode,
    /// Kafka finds this before it looks at the log: the answer has log start -1.
    pub hides_log_start: bool,
    /// (place in the batch, message)
    pub record_errors: Vec<(i32, String)>,
    pub message: Option<String>,
}

impl Refused {
    /// An error code without a message.
    pub fn code(error: ErrorCode) -> Refused {
        Refused { error, hides_log_start: true, record_errors: Vec::new(), message: None }
    }

    pub fn with_message(error: ErrorCode, message: String) -> Refused {
        Refused { message: Some(message), ..Refused::code(error) }
    }
}

impl From<BatchError> for Refused {
    fn from(error: BatchError) -> Refused {
        Refused {
            error: error.code(),
            hides_log_start: error.hides_log_start(),
            record_errors: Vec::new(),
            message: Some(error.to_string()),
        }
    }
}

/// A batch in the form in which it will be stored, except for its base offset and leader epoch.
#[derive(Clone, Debug)]
pub struct Stored {
    pub batch: Batch,
    /// The time that was stamped into it; -1 unless the topic says LogAppendTime.
    pub log_append_time_ms: i64,
}

/// Checks the records of one partition of a Produce of `version`, and converts them as the topic
/// requires. `partition` is (topic, number), for messages.
pub fn batch(
    records: Option<&Bytes>,
    config: &TopicConfig,
    partition: (&str, i32),
    now_ms: i64,
    (version, effort): (i16, &Effort),
) -> Result<Stored, Refused> {
    let mut batch = Batch::from_produce(records, version)?;
    batch.check_integrity(limit(config.max_message_bytes), limit(config.segment_bytes))?;
    batch.check_fields()?;
    batch.header.clear_delete_horizon();
    let append_time = config.timestamp_type == TimestampType::LogAppendTime;
    let rules = Rules {
        effort,
        partition,
        keys: config.cleanup.compact,
        times: (!append_time).then(|| {
            let from = now_ms.saturating_sub(config.timestamp_before_max_ms);
            from..=now_ms.saturating_add(config.timestamp_after_max_ms)
        }),
    };
    let target = target(config).filter(|target| batch.header.codec() != Some(target.codec));
    let mut max_timestamp = batch.header.max_timestamp;
    if let Some(target) = target {
        (batch, max_timestamp) = rules.check_and_recompress(&batch, target)?;
        batch.check_integrity(limit(config.max_message_bytes), limit(config.segment_bytes))?;
    } else if rules.must_look_into(&batch.header) {
        max_timestamp = rules.check(&batch)?;
    }
    if append_time {
        batch.header.set_log_append_time(now_ms);
    } else {
        batch.header.set_create_time(max_timestamp);
    }
    let log_append_time_ms = if append_time { now_ms } else { -1 };
    Ok(Stored { batch, log_append_time_ms })
}

/// The compression that the topic requires; none if it keeps that of the producer.
fn target(config: &TopicConfig) -> Option<Target> {
    let (codec, level) = match config.compression {
        Compression::Producer => return None,
        Compression::Uncompressed => (Codec::None, None),
        Compression::Gzip { level } => (Codec::Gzip, Some(level)),
        Compression::Snappy => (Codec::Snappy, None),
        Compression::Lz4 { level } => (Codec::Lz4, Some(level)),
        Compression::Zstd { level } => (Codec::Zstd, Some(level)),
    };
    Some(Target { codec, level, batch_max_bytes: config.max_message_bytes as usize })
}

/// Sizes were validated, so they fit into the field of the protocol.
fn limit(bytes: u32) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}

/// The topic's rules for each record.
struct Rules<'a> {
    effort: &'a Effort,
    partition: (&'a str, i32),
    /// Every record has a key.
    keys: bool,
    /// Every record's time lies within, or is -1 (none).
    times: Option<RangeInclusive<i64>>,
}

impl Rules<'_> {
    /// Whether the records must be checked: always in an uncompressed batch, where it costs little;
    /// in a compressed one only if its header is not enough.
    fn must_look_into(&self, header: &BatchHeader) -> bool {
        let suspect = |time| self.is_outside(time);
        self.keys
            || header.codec() == Some(Codec::None)
            || suspect(header.base_timestamp)
            || suspect(header.max_timestamp)
    }

    fn is_outside(&self, time: i64) -> bool {
        time != -1 && self.times.as_ref().is_some_and(|range| !range.contains(&time))
    }

    fn allow(&self, summary: &Summary) -> bool {
        let Summary { earliest_ms, latest_ms, all_have_keys } = summary;
        let is_within =
            |range: &RangeInclusive<i64>| range.contains(earliest_ms) && range.contains(latest_ms);
        (*all_have_keys || !self.keys) && self.times.as_ref().is_none_or(is_within)
    }

    /// Checks all records and returns their largest time. The error lists the invalid ones.
    fn check(&self, batch: &Batch) -> Result<i64, Refused> {
        if let Some(summary) = summary(batch).filter(|summary| self.allow(summary)) {
            return Ok(summary.latest_ms.max(-1));
        }
        let mut found = RecordFindings::default();
        let scanned = scan(batch, self.effort.allowed(batch)?, |seen| {
            self.judge(seen, &mut found);
            ControlFlow::Continue(())
        });
        scanned.map_err(|error| self.effort.wasted(batch, error))?;
        found.largest_time().map_err(|refused| self.effort.shortened(refused))
    }

    /// The same, and the batch in another codec.
    fn check_and_recompress(&self, batch: &Batch, target: Target) -> Result<(Batch, i64), Refused> {
        let (limit, mut found) = (self.effort.allowed(batch)?, RecordFindings::default());
        let anew = recompress(batch, target, limit, |seen| self.judge(seen, &mut found));
        let anew = anew.map_err(|error| self.effort.wasted(batch, error))?;
        Ok((anew, found.largest_time().map_err(|refused| self.effort.shortened(refused))?))
    }

    #[inline]
    fn judge(&self, seen: Seen, found: &mut RecordFindings) {
        self.effort.spend(seen.unfolded_bytes);
        found.largest = found.largest.max(seen.timestamp);
        if self.keys && !seen.has_key {
            found.offender(ErrorCode::InvalidRecord, || self.keyless());
        } else if self.is_outside(seen.timestamp) {
            found.offender(ErrorCode::InvalidTimestamp, || self.untimely(&seen));
        }
        found.place += 1;
    }

    fn keyless(&self) -> String {
        let (topic, number) = self.partition;
        format!(
            "Compacted topic cannot accept message without key in topic partition {topic}-{number}"
        )
    }

    fn untimely(&self, record: &Seen) -> String {
        let range = self.times.clone().unwrap_or(i64::MIN..=i64::MAX);
        format!(
            "Timestamp {} of message with offset {} is out of range. The timestamp should be \
             within [{}, {}]",
            record.timestamp,
            record.offset,
            range.start(),
            range.end()
        )
    }
}

/// The result of checking the records of a batch: the first [`OFFENDERS_MAX`] invalid ones with
/// their messages.
struct RecordFindings {
    /// Of the next record in the batch.
    place: i32,
    largest: i64,
    named: Vec<(i32, String)>,
    count: usize,
    untimely: bool,
}

impl Default for RecordFindings {
    fn default() -> RecordFindings {
        RecordFindings { place: 0, largest: -1, named: Vec::new(), count: 0, untimely: false }
    }
}

impl RecordFindings {
    #[cold]
    fn offender(&mut self, error: ErrorCode, message: impl FnOnce() -> String) {
        self.count += 1;
        self.untimely |= error == ErrorCode::InvalidTimestamp;
        if self.named.len() < OFFENDERS_MAX {
            self.named.push((self.place, message()));
        }
    }

    /// Where records break both rules, the answer is about the times.
    fn largest_time(self) -> Result<i64, Refused> {
        if self.count == 0 {
            return Ok(self.largest);
        }
        let (error, message) = match self.untimely {
            true => (
                ErrorCode::InvalidTimestamp,
                "One or more records have been rejected due to invalid timestamp".to_owned(),
            ),
            false => (
                ErrorCode::InvalidRecord,
                format!(
                    "One or more records have been rejected due to {} record errors in total",
                    self.count
                ),
            ),
        };
        Err(Refused {
            hides_log_start: false,
            record_errors: self.named,
            ..Refused::with_message(error, message)
        })
    }
}

/// The records of the batch contradict its header.
fn unreadable(error: RecordError) -> Refused {
    let code = match error {
        // The error is the same as if the producer had sent them like this.
        RecordError::Compress(CompressError::CompressedTooLarge { .. }) => {
            ErrorCode::MessageTooLarge
        }
        RecordError::Compress(_) => ErrorCode::CorruptMessage,
        _ => ErrorCode::InvalidRecord,
    };
    let message = format!("the records of the batch cannot be read: {error}");
    Refused { hides_log_start: false, ..Refused::with_message(code, message) }
}

#[cfg(test)]
mod tests;
