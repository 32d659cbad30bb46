//! Decides whether a topic allows the schema that a record names, and finds its parsed form.
//!
//! Nearly all records name the schema of the record before them, and do not get here. The others are
//! searched among those that the topic has accepted, and then in the registry's state. On a shard or a
//! plain thread.

use std::sync::{Arc, Weak};

use schemas::{Checker, Framed, SchemaId};
use shards::config::schema_rules::SubjectName;
use shards::shard::validators::Confirmation;

use super::catalog::find;
use super::scan::{Failure, Place, Scan, Stop, PARTS, SLICE_STEPS};
use crate::stored::Bundle;

/// The schemas that a topic remembers on each shard. They are searched linearly.
const MEMO_MAX: usize = 256;
/// Searching the registry's state, or one import there.
const LOOKUP_STEPS: usize = 128;
/// What parsing counts besides a schema's text, since even a short one can compile large patterns.
const PARSE_BYTES: usize = 16 << 10;
/// What an attempt on a shard's thread may parse.
const PARSED_MAX_BYTES: usize = 128 << 10;

/// The schemas that a topic has accepted for its keys and its values, since the state last changed.
#[derive(Default)]
pub(super) struct Memo {
    changes: u64,
    /// The cache decides how long a parsed schema lives.
    parts: [Vec<Accepted<Weak<Checker>>>; 2],
    /// Ids that any subject has.
    registered: Vec<SchemaId>,
}

pub(super) struct Accepted<C = Arc<Checker>> {
    id: SchemaId,
    /// None if the id alone decides.
    pub checker: Option<C>,
    /// The record's name, if the subject depends on it.
    name: Option<Arc<str>>,
}

impl Accepted {
    #[inline(always)]
    pub(crate) fn covers(&self, record: &Framed<'_>) -> bool {
        let has_name = |name| self.checker.as_ref().and_then(|it| it.record_name(record)) == name;
        self.id == record.id && (self.name.is_none() || has_name(self.name.as_deref()))
    }
}

/// The lookups of one attempt.
pub(super) struct Subjects<'a> {
    pub scan: Scan<'a>,
    /// The work of the whole attempt so far.
    pub steps: usize,
    memo: &'a mut Memo,
    parsed_bytes: usize,
    /// What it has parsed, so that the schemas of one batch do not displace each other.
    kept: Vec<Arc<Checker>>,
}

impl<'a> Subjects<'a> {
    pub(crate) fn new(scan: Scan<'a>, memo: &'a mut Memo) -> Subjects<'a> {
        let changes = scan.catalog.progress.changes();
        if memo.changes != changes {
            *memo = Memo { changes, ..Memo::default() };
        }
        Subjects { scan, steps: 0, memo, parsed_bytes: 0, kept: Vec::new() }
    }

    /// For the id in a header that a later one overrides.
    pub(crate) fn require_registered(&mut self, id: SchemaId) -> Result<(), Failure> {
        self.steps += 4 + self.memo.registered.len() / 4;
        if !self.memo.registered.contains(&id) {
            if self.scan.place == Place::Shard && self.steps > SLICE_STEPS {
                return Err(Stop::Limit.into());
            }
            self.version(id, (None, "any subject, but an earlier header names it"), false)?;
            remember(&mut self.memo.registered, id);
        }
        Ok(())
    }

    /// Decides whether the topic allows this schema.
    #[inline(never)]
    pub(crate) fn accept(
        &mut self,
        part: usize,
        strategy: SubjectName,
        record: &Framed<'_>,
    ) -> Result<Accepted, Failure> {
        self.steps += 4 + self.memo.parts[part].len() / 4;
        let remembered = self.memo.parts[part].iter().filter(|it| it.id == record.id);
        let mut alive = remembered.filter_map(|Accepted { id, checker, name }| {
            let checker = checker.as_ref().map_or(Some(None), |it| it.upgrade().map(Some))?;
            Some(Accepted { id: *id, checker, name: name.clone() })
        });
        if let Some(accepted) = alive.find(|it| it.covers(record)) {
            return Ok(accepted);
        }
        let Accepted { id, checker, name } = self.look_up(part, strategy, record)?;
        let weak =
            Accepted { id, checker: checker.as_ref().map(Arc::downgrade), name: name.clone() };
        remember(&mut self.memo.parts[part], weak);
        Ok(Accepted { id, checker, name })
    }

    /// A reason never has the record's name, because the producer may lack the right to read it.
    fn look_up(
        &mut self,
        part: usize,
        strategy: SubjectName,
        record: &Framed<'_>,
    ) -> Result<Accepted, Failure> {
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
        self.steps += name.len() / 8;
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
        self.steps += LOOKUP_STEPS;
        let state = scan.catalog.state(scan.place != Place::Shard).ok_or(Stop::Limit)?;
        let Some((subject, _, version)) = find(&state, id, subject) else {
            return Err(self.missing(|| format!("{} is not registered in {wanted}", named(id))));
        };
        let bundle = needs_bundle.then(|| state.bundle(subject, &version.schema)).transpose();
        let files = bundle.as_ref().map_or(schemas::FILES_MAX, |it| {
            it.iter().flat_map(Bundle::files).map(|it| it.references.len()).sum()
        });
        self.steps += LOOKUP_STEPS * files;
        bundle.map_err(|error| self.missing(|| unusable(id, &error.message)))
    }

    fn checker(&mut self, id: SchemaId, bundle: &Bundle) -> Result<Arc<Checker>, Failure> {
        let Scan { catalog, place, .. } = self.scan;
        let parsed = match catalog.cached(bundle, place != Place::Shard) {
            Some(parsed) => parsed,
            None => {
                let text_bytes: usize = bundle.files().map(|it| it.text.len()).sum();
                self.parsed_bytes += PARSE_BYTES + text_bytes;
                let kept_bytes: usize = self.kept.iter().map(|it| it.size_bytes()).sum();
                match place {
                    Place::NodeThread if kept_bytes > 128 << 20 => self.kept.clear(),
                    Place::NodeThread => {}
                    Place::Thread
                        if self.parsed_bytes <= PARSED_MAX_BYTES && kept_bytes <= 16 << 20 => {}
                    _ => return Err(Stop::Limit.into()),
                }
                self.steps += 16 * (PARSE_BYTES + text_bytes);
                catalog.parse(bundle).inspect(|it| self.kept.push(it.clone()))
            }
        };
        parsed.map_err(|why| Failure::Violation(unusable(id, &why)))
    }

    /// This node does not find something that the record needs.
    fn missing(&self, reason: impl FnOnce() -> String) -> Failure {
        match self.scan.confirmation == Confirmation::Given(self.scan.catalog.progress.copy()) {
            true => Failure::Violation(reason()),
            false => Failure::Stop(Stop::Unknown),
        }
    }
}

fn remember<T>(memo: &mut Vec<T>, new: T) {
    if memo.len() == MEMO_MAX {
        memo.remove(0);
    }
    memo.push(new);
}

fn unusable(id: SchemaId, why: &str) -> String {
    format!("{} cannot be used: {why}", named(id))
}

pub(super) fn named(id: SchemaId) -> String {
    match id {
        SchemaId::Id(id) => format!("schema {id}"),
        SchemaId::Guid(guid) => format!("schema {}", uuid::Uuid::from_bytes(guid)),
    }
}
