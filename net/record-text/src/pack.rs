//! Makes records of lines, and packs them into rounds: one batch for each partition.
//!
//! It remembers the lines of each batch, so that a [`Resume`] can follow the acknowledgements.
//! It sends nothing, and knows neither brokers nor the command line.

use std::collections::BTreeMap;

use net::builder::BatchBuilder;

use crate::input::{split, Spread};
use crate::json::{self, Header, NoRecord};
use crate::partitioner::Partitioner;
use crate::resume::Resume;
use crate::schema::Encode;
use crate::splitter::Block;

/// What a line means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Syntax {
    Text {
        /// What stands between key and value; none if lines have no keys. Not empty.
        separator: Option<Vec<u8>>,
        /// The key or value that stands for null.
        null_marker: Option<Vec<u8>>,
        is_empty_value_null: bool,
    },
    Json {
        ignores_partitions: bool,
    },
}

/// Why a line is not a record. The text follows the words "line N".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadLine {
    #[error("has no `{0}` after its key")]
    NoKey(String),
    #[error("names partition {0}, which the topic does not have")]
    NoPartition(i32),
    #[error("has no key, which a compacted topic needs")]
    Keyless,
    #[error(transparent)]
    Json(#[from] NoRecord),
}

/// How lines become batches.
pub struct Packer<'a> {
    pub syntax: &'a Syntax,
    /// Every record gets them, after its own.
    pub headers: &'a [Header],
    pub spread: Spread,
    pub partitioner: Partitioner,
    /// The timestamp of records that have none.
    pub now_ms: i64,
    /// A batch grows up to about this size. A larger record is alone in its round.
    pub batch_bytes: usize,
    /// A line without a key is bad. If the broker refused it instead, other partitions would get ahead of the line,
    /// and with a key it could belong to one of those.
    pub needs_keys: bool,
    /// Returns the empty batch of a partition.
    pub begin: &'a dyn Fn(i32) -> BatchBuilder,
}

/// Batches that are sent together.
#[derive(Debug, Default)]
pub struct Round {
    pub batches: BTreeMap<i32, Packed>,
    /// The first line that the round has not taken.
    pub next_line: u64,
    /// What is wrong with that line, if the round ended for this reason.
    pub bad_line: Option<BadLine>,
    /// The first line in the round with a tombstone whose key has chosen the partition.
    pub hashed_tombstone: Option<u64>,
}

/// The batch of one partition.
#[derive(Debug)]
pub struct Packed {
    pub builder: BatchBuilder,
    pub first_line: u64,
    /// The last line that had to go to this partition, or 0.
    last_bound_line: u64,
    /// The last line that could have gone to any partition, or 0.
    last_keyless_line: u64,
}

struct Entry<'a> {
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: &'a [(&'a str, Option<&'a [u8]>)],
    partition: Option<i32>,
    timestamp_ms: i64,
}

impl Entry<'_> {
    fn is_hashed_tombstone(&self) -> bool {
        self.value.is_none() && self.key.is_some() && self.partition.is_none()
    }
}

impl Packer<'_> {
    /// Takes the lines that are not yet written, up to a full batch or a bad line.
    /// With an encoder the input is JSON, so a blank line is no record.
    pub fn pack(&self, block: &Block, resume: &Resume, mut encode: Option<Encode<'_>>) -> Round {
        let mut round = Round { next_line: block.next_line(), ..Round::default() };
        let headers: Vec<_> = self.headers.iter().map(borrowed).collect();
        for (number, line) in block.lines_from(resume.line()) {
            let mut is_large = line.len() > self.batch_bytes;
            let add = |entry: Entry<'_>| match &mut encode {
                Some(_) if entry.value.is_some() && line.trim_ascii().is_empty() => Ok(true),
                _ if entry.key.is_none() && self.needs_keys => Err(BadLine::Keyless),
                None => Ok(self.add(&mut round, resume, number, line.len(), entry)),
                Some(encode) => Ok(encode([entry.key, entry.value]).is_ok_and(|[key, value]| {
                    let bytes = line.len().max(key.iter().chain(&value).map(Vec::len).sum());
                    is_large |= bytes > self.batch_bytes;
                    let (key, value) =
                        (key.as_deref().or(entry.key), value.as_deref().or(entry.value));
                    self.add(&mut round, resume, number, bytes, Entry { key, value, ..entry })
                })),
            };
            let taken = self.read(line, &headers, add);
            if taken != Ok(true) {
                (round.next_line, round.bad_line) = (number, taken.err());
                break;
            }
            if is_large {
                round.next_line = number + 1;
                break;
            }
        }
        round
    }

    /// The first line that a round would note in [`Round::hashed_tombstone`]. It skips bad lines.
    pub fn hashed_tombstone(&self, block: &Block, resume: &Resume) -> Option<u64> {
        let is_one = |line| self.read(line, &[], |it| Ok(it.is_hashed_tombstone())) == Ok(true);
        block.lines_from(resume.line()).find(|(_, line)| is_one(line)).map(|(number, _)| number)
    }

    /// Gives the record of a line to `add`, which says whether it took it.
    #[inline]
    fn read(
        &self,
        line: &[u8],
        headers: &[(&str, Option<&[u8]>)],
        add: impl FnOnce(Entry<'_>) -> Result<bool, BadLine>,
    ) -> Result<bool, BadLine> {
        match self.syntax {
            Syntax::Text { separator, null_marker, is_empty_value_null } => {
                let separator = separator.as_deref();
                let no_key = || {
                    BadLine::NoKey(String::from_utf8_lossy(separator.unwrap_or_default()).into())
                };
                let (key, value) = split(line, separator).ok_or_else(no_key)?;
                let is_given = |field: &&[u8]| null_marker.as_deref() != Some(*field);
                let is_tombstone = *is_empty_value_null && value.is_empty();
                let (key, value) =
                    (key.filter(is_given), (!is_tombstone).then_some(value).filter(is_given));
                add(Entry { key, value, headers, partition: None, timestamp_ms: self.now_ms })
            }
            Syntax::Json { .. } if line.trim_ascii().is_empty() => Ok(true),
            Syntax::Json { ignores_partitions } => {
                let record = json::read(line)?;
                let partition =
                    match (self.spread, record.partition.filter(|_| !ignores_partitions)) {
                        (Spread::Only(_), _) => None,
                        (Spread::ByKey { partitions, .. }, Some(named))
                            if named as usize >= partitions =>
                        {
                            return Err(BadLine::NoPartition(named));
                        }
                        (Spread::ByKey { .. }, named) => named,
                    };
                let all: Vec<_> =
                    record.headers.iter().map(borrowed).chain(headers.iter().copied()).collect();
                let (key, value) = (record.key.as_deref(), record.value.as_deref());
                let timestamp_ms = record.timestamp_ms.unwrap_or(self.now_ms);
                add(Entry { key, value, headers: &all, partition, timestamp_ms })
            }
        }
    }

    /// False if the record must wait for the next round.
    #[inline]
    fn add(
        &self,
        round: &mut Round,
        resume: &Resume,
        line: u64,
        line_bytes: usize,
        entry: Entry<'_>,
    ) -> bool {
        let partition = entry
            .partition
            .unwrap_or_else(|| self.spread.partition_by(self.partitioner, entry.key));
        let is_bound = entry.key.is_some() || entry.partition.is_some();
        if resume.is_written(is_bound.then_some(partition), line) {
            return true;
        }
        // The broker may refuse a large record. If it is alone, no later line is written then.
        if line_bytes > self.batch_bytes && !round.batches.is_empty() {
            return false;
        }
        let batch = round.batches.entry(partition).or_insert_with(|| Packed {
            builder: (self.begin)(partition),
            first_line: line,
            last_bound_line: 0,
            last_keyless_line: 0,
        });
        if batch.first_line < line && batch.builder.size_bytes() + line_bytes > self.batch_bytes {
            return false;
        }
        batch.builder.push(entry.timestamp_ms, entry.key, entry.value, entry.headers);
        if entry.is_hashed_tombstone() {
            round.hashed_tombstone.get_or_insert(line);
        }
        match is_bound {
            true => batch.last_bound_line = line,
            false => batch.last_keyless_line = line,
        }
        true
    }
}

impl Round {
    /// Advances `resume` over the lines of the batches whose partition `is_stored`.
    pub fn settle(&self, resume: &mut Resume, is_stored: &dyn Fn(i32) -> bool) {
        let mut first_missing = self.next_line;
        for (partition, batch) in &self.batches {
            if is_stored(*partition) {
                resume.advance_lane(Some(*partition), batch.last_bound_line + 1);
                resume.advance_lane(None, batch.last_keyless_line + 1);
            } else {
                first_missing = first_missing.min(batch.first_line);
            }
        }
        resume.advance(first_missing);
    }
}

impl Packed {
    pub fn last_line(&self) -> u64 {
        self.last_bound_line.max(self.last_keyless_line)
    }
}

fn borrowed((name, value): &Header) -> (&str, Option<&[u8]>) {
    (name, value.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::{Kind, Splitter};

    const JSON: Syntax = Syntax::Json { ignores_partitions: false };

    fn pack(input: &str, keyless: i32, resume: &Resume) -> Round {
        let mut splitter = Splitter::new(Kind::Saved);
        splitter.push(input.as_bytes());
        let (spread, begin) = (Spread::ByKey { partitions: 3, keyless }, &|_| BatchBuilder::new());
        let packer = Packer {
            syntax: &JSON,
            headers: &[],
            spread,
            partitioner: Partitioner::Java,
            now_ms: 7,
            batch_bytes: 200,
            needs_keys: false,
            begin,
        };
        packer.pack(&splitter.take(crate::input::BATCH_BYTES).unwrap(), resume, None)
    }

    fn lines_for(partitions: &[i32]) -> String {
        partitions
            .iter()
            .map(|number| format!("{{\"value\":\"\",\"partition\":{number}}}\n"))
            .collect()
    }

    fn counts(round: &Round) -> Vec<(i32, i32)> {
        round
            .batches
            .iter()
            .map(|(number, batch)| (*number, batch.builder.record_count()))
            .collect()
    }

    #[test]
    fn the_next_run_takes_exactly_the_lines_that_were_not_stored() {
        let (input, mut resume) = (lines_for(&[0, 1, 2, -1, 0, 1, 2]), Resume::at(1));
        pack(&input, 0, &resume).settle(&mut resume, &|partition| partition == 0);
        assert_eq!(resume.to_string(), "2,keyless:5,0:6");
        let second = pack(&input, 1, &resume);
        assert_eq!(counts(&second), [(1, 2), (2, 2)]);
        second.settle(&mut resume, &|partition| partition == 1);
        assert_eq!(resume.to_string(), "3,keyless:5,0:6,1:7");
        let third = pack(&input, 2, &resume);
        assert_eq!(counts(&third), [(2, 2)]);
        third.settle(&mut resume, &|_| true);
        assert_eq!(resume, Resume::at(8));
    }

    #[test]
    fn a_round_ends_at_a_bad_line_and_a_large_record_is_alone() {
        let large = format!("{{\"value\":\"{}\"}}\n", "v".repeat(200));
        let input = [lines_for(&[0]), large, lines_for(&[1, 3])].concat();
        let from = |line| pack(&input, 2, &Resume::at(line));
        assert_eq!((counts(&from(1)), from(1).next_line), (vec![(0, 1)], 2));
        assert_eq!((counts(&from(2)), from(2).next_line), (vec![(2, 1)], 3));
        assert_eq!((counts(&from(3)), from(3).next_line), (vec![(1, 1)], 4));
        assert_eq!(from(3).bad_line, Some(BadLine::NoPartition(3)));
    }
}
