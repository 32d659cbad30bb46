//! One attempt to check all records of a batch, within the limits of the place where it runs.
//!
//! Nearly all records name the schema of the record before them. Those cost one comparison, besides the
//! check of their contents. Synchronous; on a shard or a plain thread.

use std::sync::{Arc, Weak};

use net::batch::Batch;
use net::compress::{Codec, CompressError};
use net::decompress::decompressed_max_bytes;
use net::records::{DecompressedRecords, Record, RecordError};
use schemas::{unframe, Budget, Checker, Framed, SchemaId};
use shards::config::schema_rules::{SchemaRules, SubjectName};
use shards::shard::validators::{Confirmation, Findings};

use super::catalog::{find, Catalog};
use crate::stored::Bundle;

const PARTS: [&str; 2] = ["key", "value"];
const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];
const NO_ID: &str = "there is no schema id. Use a serializer that writes Confluent's wire format.";
/// The invalid records of a batch that get a reason.
const NAMED_MAX: usize = 100;
/// The schemas that a topic remembers on each shard. They are searched linearly.
const MEMO_MAX: usize = 64;
/// Searching the registry's state, or one import there.
const LOOKUP_STEPS: usize = 128;
/// What parsing counts besides a schema's text, since even a short one can compile large patterns.
const PARSE_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Shard,
    Thread,
    /// The last one. A batch that needs more work than it allows is invalid.
    IdleThread,
}

impl Place {
    /// Usual records take a tenth of a step for each byte in Avro and Protobuf, and about ten in JSON.
    /// Patterns, or a `oneOf` of forty objects, add about 10,000 for each record. The maxima keep a
    /// shard's turn short, a thread's below a second, and the idle thread's to seconds.
    fn steps(self, size_bytes: usize, records: usize) -> usize {
        let (base, per_byte, per_record, max) = match self {
            Place::Shard => (4 << 10, 2, 0, 128 << 10),
            Place::Thread => (32 << 10, 32, 16 << 10, 128 << 20),
            Place::IdleThread => (16 << 20, 32, 64 << 10, 2 << 30),
        };
        (base + size_bytes * per_byte + records * per_record).min(max)
    }

    /// A batch keeps the schemas that it has parsed, so that they cannot displace each other.
    fn kept_max_bytes(self) -> usize {
        match self {
            Place::IdleThread => 128 << 20,
            _ => 16 << 20,
        }
    }

    fn decompressed_max_bytes(self, batch: &Batch) -> usize {
        match self {
            Place::Shard => 256 << 10,
            _ => decompressed_max_bytes(batch),
        }
    }

    /// The idle thread can parse the largest schema. What it has parsed helps the batch's retry.
    fn parsed_max_bytes(self) -> usize {
        match self {
            Place::Shard => 0,
            Place::Thread => 128 << 10,
            Place::IdleThread => schemas::TOTAL_MAX_BYTES + PARSE_BYTES,
        }
    }
}

/// Why an attempt has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The registry may know more than this node.
    Unknown,
    /// The batch needs more than this place allows.
    Limit,
}

enum Failure {
    Stop(Stop),
    Violation(String),
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Failure {
        Failure::Stop(stop)
    }
}

/// The schemas that a topic has accepted for its keys and its values, since the state last changed.
#[derive(Default)]
pub(super) struct Memo {
    changes: u64,
    /// The cache decides how long a parsed schema lives.
    parts: [Vec<Accepted<Weak<Checker>>>; 2],
}

struct Accepted<C> {
    id: SchemaId,
    /// None if the id alone decides.
    checker: Option<C>,
    /// The record's name, if the subject depends on it.
    name: Option<Arc<str>>,
}

impl Accepted<Arc<Checker>> {
    #[inline(always)]
    fn covers(&self, record: &Framed<'_>) -> bool {
        let has_name = |name| self.checker.as_ref().and_then(|it| it.record_name(record)) == name;
        self.id == record.id && (self.name.is_none() || has_name(self.name.as_deref()))
    }
}

pub(super) struct Scan<'a> {
    pub catalog: &'a Catalog,
    pub topic: &'a str,
    pub rules: SchemaRules,
    pub place: Place,
    pub confirmation: Confirmation,
}

impl Scan<'_> {
    /// Also returns the steps that it has taken.
    pub fn run(&self, batch: &Batch, memo: &mut Memo) -> (Result<Findings, Stop>, usize) {
        let changes = self.catalog.progress.changes();
        if memo.changes != changes {
            *memo = Memo { changes, ..Memo::default() };
        }
        let limit_bytes = self.place.decompressed_max_bytes(batch);
        let is_compressed = batch.header.codec() != Some(Codec::None);
        if is_compressed && batch.bytes.len() > limit_bytes {
            return (Err(Stop::Limit), 0);
        }
        let count = batch.header.record_count.max(1) as usize;
        let records = match DecompressedRecords::new(batch, limit_bytes) {
            Ok(records) => records,
            Err(error) => return (self.unreadable(error, count), limit_bytes / 8),
        };
        // A header may claim more records than the batch has room for.
        let steps = self.place.steps(records.size_bytes(), count.min(records.size_bytes() / 7));
        let mut pass = Pass {
            scan: self,
            memo,
            last: [None, None],
            budget: if self.place == Place::Shard { Budget::new } else { Budget::yielding }(steps),
            parsed_bytes: 0,
            kept: Vec::new(),
        };
        let scanned = pass.records(&records, count);
        let decompression_steps = usize::from(is_compressed) * records.size_bytes() / 8;
        (scanned, decompression_steps + steps - pass.budget.left())
    }

    fn unreadable(&self, error: RecordError, count: usize) -> Result<Findings, Stop> {
        let reason = match error {
            _ if self.place == Place::Shard => return Err(Stop::Limit),
            RecordError::Compress(CompressError::TooLarge { limit_bytes }) => {
                format!("the batch decompresses to over {limit_bytes} bytes. Send smaller batches.")
            }
            _ => format!("the records of the batch cannot be read: {error}"),
        };
        Ok(Findings { count: 1, unchecked: count as u64 - 1, named: vec![(0, reason)] })
    }

    /// This node does not find something that the record needs.
    fn missing(&self, reason: impl FnOnce() -> String) -> Failure {
        match self.confirmation == Confirmation::Given(self.catalog.progress.copy()) {
            true => Failure::Violation(reason()),
            false => Failure::Stop(Stop::Unknown),
        }
    }
}

struct Pass<'a> {
    scan: &'a Scan<'a>,
    memo: &'a mut Memo,
    /// The schemas of the previous key and the previous value.
    last: [Option<Accepted<Arc<Checker>>>; 2],
    budget: Budget,
    parsed_bytes: usize,
    /// What it has parsed.
    kept: Vec<Arc<Checker>>,
}

impl Pass<'_> {
    fn records(&mut self, records: &DecompressedRecords, count: usize) -> Result<Findings, Stop> {
        let mut findings = Findings::default();
        for (place, record) in (0..).zip(records) {
            let record = match record {
                Ok(record) => record,
                Err(error) => return self.scan.unreadable(error, count),
            };
            let checked = match self.part(0, record.key, &record) {
                Ok(()) => self.part(1, record.value, &record).map_err(|it| (1, it)),
                Err(failure) => Err((0, failure)),
            };
            let reason = match (self.budget.take(2), checked) {
                (true, Ok(())) => continue,
                (true, Err((_, Failure::Stop(stop)))) => return Err(stop),
                (true, Err((part, Failure::Violation(why)))) => format!("{}: {why}", PARTS[part]),
                (false, _) if self.scan.place != Place::IdleThread => return Err(Stop::Limit),
                (false, _) => "checking the batch up to this record takes too much work. Send \
                               smaller batches or records, or simplify the schema."
                    .to_owned(),
            };
            findings.count += 1;
            findings.named.extend((findings.named.len() < NAMED_MAX).then_some((place, reason)));
            if self.budget.is_spent() {
                findings.unchecked = (count as u64).saturating_sub(place as u64 + 1);
                break;
            }
            self.budget.take(LOOKUP_STEPS / 4);
        }
        Ok(findings)
    }

    #[inline(always)]
    fn part(&mut self, part: usize, data: Option<&[u8]>, record: &Record) -> Result<(), Failure> {
        let rules = &self.scan.rules;
        let (Some(strategy), Some(data)) = (rules.strategies[part], data) else { return Ok(()) };
        let mut header = None;
        for found in record.headers() {
            self.budget.take(1);
            let found = found.map_err(|_| violation("the record's headers are malformed"))?;
            // Some consumers take the first of them, and others the last.
            if found.key == HEADERS[part] && *header.get_or_insert(found.value) != found.value {
                return Err(violation(
                    "the record has headers with different schema ids. Send one.",
                ));
            }
        }
        let framed = unframe(data, header.flatten()).ok_or_else(|| violation(NO_ID))?;
        if !self.last[part].as_ref().is_some_and(|it| it.covers(&framed)) {
            self.last[part] = Some(self.accept(part, strategy, &framed)?);
        }
        let checker = self.last[part].as_ref().and_then(|it| it.checker.as_ref());
        let Some(checker) = checker.filter(|_| rules.checks_contents) else { return Ok(()) };
        if checker.needs_thread() && self.scan.place == Place::Shard {
            return Err(Stop::Limit.into());
        }
        checker.check(&framed, &mut self.budget).map_err(|error| {
            Failure::Violation(format!("{} does not match: {error}", named(framed.id)))
        })
    }

    /// Decides whether the topic allows this schema.
    #[inline(never)]
    fn accept(
        &mut self,
        part: usize,
        strategy: SubjectName,
        record: &Framed<'_>,
    ) -> Result<Accepted<Arc<Checker>>, Failure> {
        self.budget.take(4 + self.memo.parts[part].len() / 4);
        let remembered = self.memo.parts[part].iter().filter(|it| it.id == record.id);
        let mut alive = remembered.filter_map(|Accepted { id, checker, name }| {
            let checker = checker.as_ref().map_or(Some(None), |it| it.upgrade().map(Some))?;
            Some(Accepted { id: *id, checker, name: name.clone() })
        });
        if let Some(accepted) = alive.find(|it| it.covers(record)) {
            return Ok(accepted);
        }
        let Accepted { id, checker, name } = self.look_up(part, strategy, record)?;
        let memo = &mut self.memo.parts[part];
        if memo.len() == MEMO_MAX {
            memo.remove(0);
        }
        memo.push(Accepted {
            id,
            checker: checker.as_ref().map(Arc::downgrade),
            name: name.clone(),
        });
        Ok(Accepted { id, checker, name })
    }

    /// A reason never has the record's name, because the producer may lack the right to read it.
    fn look_up(
        &mut self,
        part: usize,
        strategy: SubjectName,
        record: &Framed<'_>,
    ) -> Result<Accepted<Arc<Checker>>, Failure> {
        let (topic, rules, id) = (self.scan.topic, self.scan.rules, record.id);
        if strategy == SubjectName::Topic {
            let subject = format!("{topic}-{}", PARTS[part]);
            let wanted = format!("the subject {subject}");
            let bundle = self.version(id, (Some(&subject), &wanted), rules.checks_contents)?;
            let checker = bundle.map(|it| self.checker(id, &it)).transpose()?;
            return Ok(Accepted { id, checker, name: None });
        }
        let bundle = self.version(id, (None, "any subject"), true)?.expect("it was asked for");
        let checker = self.checker(id, &bundle)?;
        let name = checker.record_name(record).ok_or_else(|| {
            let reason = "gives this record no name, which the topic's subject name strategy needs";
            Failure::Violation(format!("{} {reason}", named(id)))
        })?;
        // A JSON schema's title can be as long as the schema.
        self.budget.take(name.len() / 8);
        let prefix = if strategy == SubjectName::Record { "" } else { &format!("{topic}-") };
        let wanted = format!("the subject {prefix}NAME, where NAME is the record's full name");
        self.version(id, (Some(&format!("{prefix}{name}")), &wanted), false)?;
        Ok(Accepted { id, name: Some(name.into()), checker: Some(checker) })
    }

    /// Fails unless the subject has a version with this id. `wanted` describes the subject.
    fn version(
        &mut self,
        id: SchemaId,
        (subject, wanted): (Option<&str>, &str),
        needs_bundle: bool,
    ) -> Result<Option<Bundle>, Failure> {
        let scan = self.scan;
        self.budget.take(LOOKUP_STEPS);
        let state = scan.catalog.state(scan.place != Place::Shard).ok_or(Stop::Limit)?;
        let Some((subject, _, version)) = find(&state, id, subject) else {
            return Err(scan.missing(|| format!("{} is not registered in {wanted}", named(id))));
        };
        let bundle = needs_bundle.then(|| state.bundle(subject, &version.schema)).transpose();
        let files = bundle.as_ref().map_or(schemas::FILES_MAX, |it| {
            it.iter().flat_map(Bundle::files).map(|it| it.references.len()).sum()
        });
        self.budget.take(LOOKUP_STEPS * files);
        bundle.map_err(|error| scan.missing(|| unusable(id, &error.message)))
    }

    fn checker(&mut self, id: SchemaId, bundle: &Bundle) -> Result<Arc<Checker>, Failure> {
        let Scan { catalog, place, .. } = *self.scan;
        let parsed = match catalog.cached(bundle, place != Place::Shard) {
            Some(parsed) => parsed,
            None => {
                let text_bytes: usize = bundle.files().map(|it| it.text.len()).sum();
                self.parsed_bytes += PARSE_BYTES + text_bytes.min(schemas::TOTAL_MAX_BYTES);
                if self.parsed_bytes > place.parsed_max_bytes() {
                    return Err(Stop::Limit.into());
                }
                let kept_bytes: usize = self.kept.iter().map(|it| it.size_bytes()).sum();
                if kept_bytes > place.kept_max_bytes() {
                    // A retry would fare no better.
                    self.budget.take(usize::MAX);
                    return Err(Stop::Limit.into());
                }
                catalog.parse(bundle).inspect(|it| self.kept.push(it.clone()))
            }
        };
        parsed.map_err(|why| Failure::Violation(unusable(id, &why)))
    }
}

#[cold]
fn violation(reason: &str) -> Failure {
    Failure::Violation(reason.to_owned())
}

fn unusable(id: SchemaId, why: &str) -> String {
    format!("{} cannot be used: {why}", named(id))
}

fn named(id: SchemaId) -> String {
    match id {
        SchemaId::Id(id) => format!("schema {id}"),
        SchemaId::Guid(guid) => format!("schema {}", uuid::Uuid::from_bytes(guid)),
    }
}
