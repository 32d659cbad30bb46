//! Checks batches from clients and converts them to the form in which they are stored: everything
//! in a Produce that depends on the topic's configuration but not on the partition's state.
//!
//! Pure. The order of the checks is Kafka's (kafka-semantics.md), so that a batch with two faults gets
//! the same error. All records are checked: their number, form, offsets, keys and times. Compressed
//! ones are streamed, and stored as they came unless the topic has another codec.
//! The largest timestamp in the header is corrected.
//!
//! Earlier releases did not look into compressed batches, and an operator can turn that off. So the
//! contents of a stored batch may contradict its header, and every reader must expect that.

mod effort;
mod workers;

use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;
use net::batch::{Batch, BatchError, BatchHeader};
use net::compress::{Codec, CompressError};
use net::decompress::has_dependent_blocks;
use net::record_scan::{recompress, scan, Seen, Target};
use net::record_summary::{summary, Summary};
use net::records::RecordError;
use net::ErrorCode;

use crate::config::{Compression, TimestampType, TopicConfig};
pub(crate) use effort::Effort;
use effort::Purpose;
pub(crate) use workers::Workers;

/// The maximum number of invalid records that a response lists.
const OFFENDERS_MAX: usize = 100;

/// Why a batch is refused, for the response to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    pub error: ErrorCode,
    /// Kafka finds this before it looks at the log: the response has log start -1.
    pub hides_log_start: bool,
    /// (place in the batch, message)
    pub record_errors: Vec<(i32, String)>,
    pub message: Option<String>,
}

impl Refused {
    /// An error code without a message.
    pub(crate) fn code(error: ErrorCode) -> Refused {
        Refused { error, hides_log_start: true, record_errors: Vec::new(), message: None }
    }

    pub(crate) fn with_message(error: ErrorCode, message: String) -> Refused {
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
pub(crate) struct Stored {
    pub batch: Batch,
    /// The time that was stamped into it; -1 unless the topic says LogAppendTime.
    pub log_append_time_ms: i64,
}

/// Checks the records of one partition of a Produce of `version`, and converts them as the topic
/// requires. `partition` is (topic, number), for messages.
pub(crate) fn batch(
    records: Option<&Bytes>,
    config: &TopicConfig,
    partition: (&str, i32),
    now_ms: i64,
    (version, effort): (i16, &Effort),
) -> Result<Stored, Refused> {
    let mut batch = Batch::from_produce(records, version)?;
    batch.check_integrity(limit(config.max_message_bytes), limit(config.segment_bytes))?;
    batch.check_fields()?;
    if has_dependent_blocks(&batch) {
        let message = "LZ4 frames with dependent blocks are not supported; use independent blocks";
        let refused = Refused::with_message(ErrorCode::InvalidRecord, message.to_owned());
        return Err(Refused { hides_log_start: false, ..refused });
    }
    batch.header.clear_delete_horizon();
    // The records have their own times, whatever timestamp type the client has set.
    batch.header.set_create_time(batch.header.max_timestamp);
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
    if target.is_some() || rules.must_look_into(&batch.header) {
        let copy;
        (copy, max_timestamp) = rules.check(&batch, target)?;
        if let Some(copy) = copy {
            copy.check_integrity(limit(config.max_message_bytes), limit(config.segment_bytes))?;
            batch = copy;
        }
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
    /// Whether the records must be checked. If the operator trusts the headers of compressed batches,
    /// that is only where the header is not enough.
    fn must_look_into(&self, header: &BatchHeader) -> bool {
        !self.effort.trusts_headers
            || self.keys
            || header.codec() == Some(Codec::None)
            || header.lacks_max_timestamp()
            || self.is_outside(header.base_timestamp)
            || self.is_outside(header.max_timestamp)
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

    /// Checks all records. Returns the batch in the target's codec, if there is one, and their largest time.
    /// The error lists the invalid ones.
    fn check(
        &self,
        batch: &Batch,
        target: Option<Target>,
    ) -> Result<(Option<Batch>, i64), Refused> {
        let usual = target.is_none().then(|| summary(batch)).flatten();
        if let Some(summary) = usual.filter(|summary| self.allow(summary)) {
            return Ok((None, summary.latest_ms.max(-1)));
        }
        let purpose = if self.keys || target.is_some() { Purpose::Copy } else { Purpose::Scan };
        let (limit_bytes, mut found) =
            (self.effort.allowed(batch, purpose)?, RecordFindings::default());
        let mut judge = |seen: Seen| {
            self.effort.spend(purpose, seen.unfolded_bytes);
            self.judge(seen, &mut found);
        };
        let copy = match target {
            Some(target) => recompress(batch, target, limit_bytes, judge).map(Some),
            None => {
                let see = |seen| {
                    judge(seen);
                    ControlFlow::Continue(())
                };
                scan(batch, limit_bytes, see).map(|()| None)
            }
        };
        let copy = copy.inspect_err(|error| self.effort.wasted(batch, purpose, *error));
        let copy = copy.map_err(unreadable)?;
        Ok((copy, found.largest_time().map_err(|refused| self.effort.shortened(refused))?))
    }

    #[inline]
    fn judge(&self, seen: Seen, found: &mut RecordFindings) {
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

    /// Where records break both rules, the response is about the times.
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
