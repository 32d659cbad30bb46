//! Finds the record that a letter stands for, and decides whether it may be replayed.
//!
//! The record at the letter's offset takes precedence, because a letter can be forged. The copy
//! counts once retention or compaction has removed that record. A letter has no topic ID, so only
//! its copy or its time can reveal that the topic was created again.

use std::collections::BTreeMap;

use net::ErrorCode;
use record_text::output::{Enough, Fetched, Place, Problem};
use record_text::unread::Unread;

use super::letter::{Content, Letter};
use super::log::Log;
use crate::failure::Failure;

/// One lookup keeps records up to this size, and one more.
const LOOKUP_BYTES: usize = 4 << 20;

pub(super) struct Source {
    pub log: Log,
    /// It is compacted, or its configuration is unknown.
    pub may_be_compacted: bool,
    /// Apache Kafka never copies headers.
    pub copies_lack_headers: bool,
    /// Whether the letters that cannot be verified are replayed too.
    pub is_forced: bool,
}

/// A whole record.
pub(super) struct Original {
    pub content: Content,
    pub is_copy: bool,
}

/// Why a letter is not replayed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Skip {
    #[error("the topic has no such partition")]
    NoPartition,
    #[error("the record is gone, and the letter has no whole copy")]
    Gone,
    #[error("the record's transaction was aborted")]
    Aborted,
    #[error("a transaction is open at or before this offset")]
    OpenTransaction,
    #[error("the letter does not match this offset: it is forged, or the topic was created again")]
    Mismatch,
    #[error(
        "the record at this offset is newer than the letter: the topic may have been created again"
    )]
    Newer,
    #[error("the record is gone, and Kafka's copy lacks any headers that it had")]
    NoHeaders,
    #[error("the record's batch is corrupt or too large: {0}")]
    Unreadable(Problem),
    #[error("the broker cannot read the record from its disk or bucket")]
    StorageError,
    #[error("the record's headers are malformed")]
    Malformed,
    #[error("the broker refused the record: {0}")]
    Refused(String),
}

/// What a partition has at an offset.
enum Found {
    Record {
        content: Content,
        timestamp_ms: i64,
    },
    /// Retention or compaction may have removed a record.
    Removed,
    /// No record can have been there.
    Nothing,
    /// A record may be there, but it cannot be read.
    Hidden(Skip),
    Unusable(Skip),
}

/// The records at the offsets of letters.
struct Records {
    by_offset: BTreeMap<i64, Found>,
    /// Why the reading has ended early.
    problem: Option<Problem>,
}

impl Skip {
    /// The value of the JSON field `cause`.
    pub(super) fn word(&self) -> &'static str {
        match self {
            Skip::NoPartition => "no_partition",
            Skip::Gone => "gone",
            Skip::Aborted => "aborted",
            Skip::OpenTransaction => "open_transaction",
            Skip::Mismatch => "mismatch",
            Skip::Newer => "newer",
            Skip::NoHeaders => "no_headers",
            Skip::Unreadable(_) => "unreadable",
            Skip::StorageError => "storage_error",
            Skip::Malformed => "malformed",
            Skip::Refused(_) => "refused",
        }
    }

    /// Whether the letter may become replayable without any change to it.
    pub(super) fn may_be_temporary(&self) -> bool {
        matches!(self, Skip::OpenTransaction | Skip::StorageError)
    }
}

impl Source {
    /// The verdicts for the first letters of a run, at least one.
    pub(super) async fn originals(
        &mut self,
        run: &[Letter],
    ) -> Result<Vec<Result<Original, Skip>>, Failure> {
        loop {
            let found = self.look_up(run).await?;
            if !found.is_empty() {
                return Ok(run
                    .iter()
                    .zip(found)
                    .map(|(it, found)| self.judge(it, found))
                    .collect());
            }
        }
    }

    /// What is at the offsets of the first letters. It is empty if the bounds have changed.
    async fn look_up(&mut self, run: &[Letter]) -> Result<Vec<Found>, Failure> {
        let outside = Vec::from_iter(run.iter().map_while(|it| self.outside_log(it)));
        if !outside.is_empty() {
            return Ok(outside);
        }
        let (number, first) = (run[0].partition, run[0].offset);
        let fetched = match self.log.read(number, first).await {
            Ok(Some(fetched)) => fetched,
            Ok(None) => return Ok(Vec::new()),
            Err(failure) if failure.code == Some(ErrorCode::KafkaStorageError) => {
                return Ok(vec![Found::Hidden(Skip::StorageError)]);
            }
            Err(failure) => return Err(failure),
        };
        let last = run[run.len() - 1].offset.min(self.log.bounds[&number].readable.end - 1);
        let mut place = Place { next: first, end: Some(last + 1) };
        let all = Fetched { partition: number, records: fetched.records.clone(), aborted: vec![] };
        let has_aborted = !fetched.aborted.is_empty();
        let Records { by_offset: mut committed, mut problem } =
            records_of(run, fetched, &mut place);
        let mut written = BTreeMap::new();
        if has_aborted && place.next > first {
            place = Place { next: first, end: Some(place.next) };
            Records { by_offset: written, problem } = records_of(run, all, &mut place);
        }
        // A problem behind the first letter comes up again in a later lookup.
        if let Some(problem) = problem.filter(|_| place.next == first) {
            return Ok(vec![Found::Hidden(Skip::Unreadable(problem))]);
        }
        let found = run.iter().take_while(|it| it.offset < place.next).map(|letter| {
            committed.remove(&letter.offset).unwrap_or(match self.may_be_compacted {
                _ if written.contains_key(&letter.offset) => Found::Unusable(Skip::Aborted),
                true => Found::Removed,
                false => Found::Nothing,
            })
        });
        Ok(found.collect())
    }

    fn outside_log(&self, letter: &Letter) -> Option<Found> {
        match self.log.bounds.get(&letter.partition) {
            None => Some(Found::Unusable(Skip::NoPartition)),
            Some(it) if letter.offset < it.readable.start => Some(Found::Removed),
            Some(it) if letter.offset < it.readable.end => None,
            Some(it) if letter.offset < it.end => Some(Found::Unusable(Skip::OpenTransaction)),
            Some(_) => Some(Found::Nothing),
        }
    }

    fn judge(&self, letter: &Letter, found: Found) -> Result<Original, Skip> {
        let copy = || Original { content: letter.copy.clone(), is_copy: true };
        let has_copy = letter.has_whole_copy();
        let doubt = match found {
            Found::Unusable(skip) => return Err(skip),
            Found::Record { content, timestamp_ms } if is_copy_of(letter, &content) => {
                let is_newer = !has_copy && timestamp_ms > letter.timestamp_ms;
                return match is_newer && !self.is_forced {
                    true => Err(Skip::Newer),
                    false => Ok(Original { content, is_copy: false }),
                };
            }
            Found::Record { .. } | Found::Nothing => Skip::Mismatch,
            Found::Hidden(skip) => skip,
            Found::Removed if !has_copy => Skip::Gone,
            Found::Removed if self.copies_lack_headers => Skip::NoHeaders,
            Found::Removed => return Ok(copy()),
        };
        (self.is_forced && has_copy).then(copy).ok_or(doubt)
    }
}

/// Reads up to the new `place`.
fn records_of(run: &[Letter], fetched: Fetched, place: &mut Place) -> Records {
    let (mut by_offset, mut bytes) = (BTreeMap::new(), 0);
    let visited = Unread::in_client(fetched).visit(place, &mut |record| {
        if bytes > LOOKUP_BYTES {
            return Err(Enough);
        }
        if run.binary_search_by_key(&record.offset, |it| it.offset).is_ok() {
            let found = Content::of(record).map(|content| {
                bytes += content.size_bytes();
                Found::Record { content, timestamp_ms: record.timestamp }
            });
            by_offset.insert(record.offset, found.unwrap_or(Found::Unusable(Skip::Malformed)));
        }
        Ok(())
    });
    Records { by_offset, problem: visited.err() }
}

/// Whether the parts that the letter has are the record's. Older brokers copy no headers.
fn is_copy_of(letter: &Letter, record: &Content) -> bool {
    let (copy, is_partial) = (&letter.copy, !letter.has_whole_copy());
    (copy.key == record.key || is_partial && copy.key.is_none())
        && (copy.value == record.value || is_partial && copy.value.is_none())
        && (copy.headers == record.headers || copy.headers.is_empty())
}
