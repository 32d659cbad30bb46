//! Looks a schema up in a subject, and registers it.
//!
//! An id is shared only by schemas with equal fingerprints, references, metadata and rules. Any other schema gets an id
//! above all that were ever given, or in IMPORT mode one that its context does not have.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemas::Schema;

use super::{compatibility, described, not_permitted, Call, Outcome};
use crate::error::{Code, Result};
use crate::names;
use crate::records::Version;
use crate::state::{self, Clue};
use crate::stored::{Bundle, Digest, Fields, Stored};

const RECORD_MAX_BYTES: usize = 1 << 20;

/// The schema of a request.
pub(super) struct Candidate {
    stored: Arc<Stored>,
    pub parsed: Schema,
    normalizes: bool,
    /// As `normalizes` says.
    fingerprint: Digest,
    imports: Imports,
    id: Option<i32>,
    number: Option<i32>,
    /// Only an import heeds it.
    is_deleted: bool,
}

/// The name and the GUID of each schema that another one imports.
type Imports = BTreeMap<String, Digest>;

fn imports_of(bundle: &Bundle) -> Imports {
    bundle.imports.iter().map(|(name, it)| (name.clone(), it.guid)).collect()
}

pub(super) fn look_up(call: &Call) -> Result<Outcome> {
    let with_deleted = call.flag("deleted");
    let subject = call.versions(&call.state(), with_deleted)?.0.clone();
    let found = Candidate::of(call)?.find(call, with_deleted);
    let (number, version) =
        found.ok_or_else(|| Code::UnknownSchema.because("Schema not found."))?;
    Outcome::of(described((&subject, number, &version)))
}

pub(super) fn register(call: &Call) -> Result<Outcome> {
    let (subject, candidate) = (Arc::<str>::from(call.subject()), Candidate::of(call)?);
    if let Some((number, version)) = candidate.find(call, false) {
        return Outcome::of(described((&subject, number, &version)));
    }
    names::check(&subject)?;
    names::topic_of(&subject)
        .ok_or_else(|| Code::InvalidSubject.because("The subject has no name."))?;
    call.check_writable(&call.state())?;
    let last = call.state().subjects.get(&subject).and_then(|all| all.keys().next_back().copied());
    let next = last
        .unwrap_or(0)
        .checked_add(1)
        .ok_or_else(|| not_permitted("No version number is left."))?;
    let is_import = call.state().mode(&subject) == "IMPORT";
    let number = candidate.number.unwrap_or(next);
    let (id, schema) =
        if is_import { candidate.import(call, number)? } else { candidate.add(call, next)? };
    let version = Version { id, schema, is_deleted: is_import && candidate.is_deleted };
    let record = version.to_record(&subject, number);
    if record.1.as_ref().is_some_and(|it| it.len() > RECORD_MAX_BYTES) {
        return Err(
            Code::TooLarge.because("A stored schema has at most 1 MiB. Split it with references.")
        );
    }
    let (summary, growth_bytes) =
        (format!("version {number}, id {id}"), state::size_bytes(&subject, &version.schema));
    let response = Outcome::of(described((&subject, number, &version)))?;
    // The other registry may have given higher ids than are imported.
    let highest = id.saturating_add(if is_import { state::ID_GAP } else { 0 });
    call.store(
        &call.state(),
        Outcome { records: vec![record], summary, growth_bytes, ..response },
        highest,
    )
}

impl Candidate {
    pub fn of(call: &Call) -> Result<Candidate> {
        let mut fields: Fields = call.json()?;
        // Clients send 0 or -1 for what they leave to the registry.
        let (id, number) = (fields.id.filter(|it| *it > 0), fields.version.filter(|it| *it > 0));
        let is_deleted = fields.deleted == Some(true);
        (fields.md5, fields.chronik_fingerprint) = (None, None);
        let state = call.state();
        let references = fields.references.as_deref_mut().unwrap_or_default();
        if references.len() >= schemas::FILES_MAX {
            return Err(Code::TooLarge
                .because(format!("A schema has fewer than {} references.", schemas::FILES_MAX)));
        }
        for reference in references {
            let subject = names::qualified(names::split(call.subject()).0, &reference.subject);
            if !call.visible.has(&subject) {
                return Err(Code::Denied.because(format!(
                    "Your ACLs do not allow you to read the referenced subject '{subject:.300}'."
                )));
            }
            if reference.version == -1 {
                let latest = state
                    .subjects
                    .get(&*subject)
                    .and_then(|all| all.iter().rfind(|(_, it)| !it.is_deleted));
                reference.version = latest.map_or(-1, |(number, _)| *number);
            }
        }
        let stored = Stored::of(fields)
            .ok_or_else(|| Code::InvalidSchema.because("The body has no field `schema`."))?;
        let bundle = state.bundle(call.subject(), &Arc::new(stored))?;
        let normalizes =
            call.flag("normalize") || state.config(call.subject()).normalize == Some(true);
        let is_import = state.mode(call.subject()) == "IMPORT";
        drop(state);
        let parsed = bundle.parse()?;
        let (imports, schema) = (imports_of(&bundle), bundle.schema);
        let mut stored = Arc::into_inner(schema).expect("nothing else has seen it");
        // An imported text stays as it is, and so keeps its GUID. Only a descriptor has none of these characters.
        if !is_import || normalizes || !stored.text.contains(['{', '"', ';']) {
            stored.text = parsed.text(normalizes).into();
        }
        let fingerprint = parsed.fingerprint(normalizes);
        (stored.guid, stored.fingerprint) = (stored.digest(&[]), Some(fingerprint));
        // One text can be valid in two formats, and one reference can mean another schema in another context.
        let state = call.state();
        let differs = |(subject, _, it): state::Found<'_>| {
            !it.schema.is_copy_of(&stored)
                || !state.bundle(subject, &it.schema).is_ok_and(|it| imports_of(&it) == imports)
        };
        if state.found_by(Clue::Guid(stored.guid)).next().is_some_and(differs) {
            let salt = stored.format.bytes().chain(imports.values().flatten().copied());
            stored.guid = stored.digest(&Vec::from_iter(salt));
        }
        Ok(Candidate {
            stored: Arc::new(stored),
            parsed,
            normalizes,
            fingerprint,
            imports,
            id,
            number,
            is_deleted,
        })
    }

    /// The newest version of the subject with this schema, and with the id and the number that the request names.
    fn find(&self, call: &Call, with_deleted: bool) -> Option<(i32, Version)> {
        let state = call.state();
        let all = state.subjects.get(call.subject())?.iter().filter(|(number, it)| {
            (with_deleted || !it.is_deleted)
                && self.id.is_none_or(|id| id == it.id)
                && self.number.is_none_or(|it| it == **number)
        });
        // A serializer knows no metadata or rules, and must not register a version without them.
        let is_bare = self.stored.metadata.is_none() && self.stored.rules.is_none();
        let all = all.filter(|(_, it)| is_bare || it.schema.has_same_extras(&self.stored));
        let all = Vec::from_iter(all.map(|(number, it)| (*number, it.clone())));
        drop(state);
        all.into_iter().rfind(|(_, it)| self.equals(call, call.subject(), &it.schema))
    }

    /// Apart from metadata and rules.
    fn equals(&self, call: &Call, subject: &str, other: &Arc<Stored>) -> bool {
        let bundle = || call.state().bundle(subject, other).ok();
        let parse = || bundle()?.parse().ok();
        // Of two imports with one name the first counts, so the order of references can matter.
        other.is_comparable(&self.stored)
            && (other.references == self.stored.references
                || bundle().is_some_and(|it| imports_of(&it) == self.imports))
            && (other.text == self.stored.text
                || other.fingerprint_by(self.normalizes, parse) == Some(self.fingerprint))
    }

    /// The versions in the context of the request that a clue leads to, one for each stored schema.
    fn in_context(call: &Call, clue: Clue) -> Vec<(Arc<str>, Version)> {
        let (state, context) = (call.state(), names::split(call.subject()).0);
        let all = state.found_by(clue).filter(|it| names::split(it.0).0 == context);
        let mut all = Vec::from_iter(all.map(|(subject, _, it)| (subject.clone(), it.clone())));
        all.dedup_by(|a, b| Arc::ptr_eq(&a.1.schema, &b.1.schema));
        all
    }

    fn is_same(&self, call: &Call, (subject, version): &(Arc<str>, Version)) -> bool {
        version.schema.has_same_extras(&self.stored) && self.equals(call, subject, &version.schema)
    }

    /// The id and the stored schema of the next version.
    fn add(&self, call: &Call, next: i32) -> Result<(i32, Arc<Stored>)> {
        if self.id.is_some() || self.number.is_some_and(|it| it != next) {
            return Err(not_permitted(
                "Only in IMPORT mode can a request choose its id or its version.",
            ));
        }
        let problems = compatibility::with_subject(call, &self.parsed);
        if !problems.is_empty() {
            let (subject, problems) = (call.subject(), problems.join("; "));
            let text = format!("The schema is incompatible with an earlier schema of subject '{subject}': {problems}");
            return Err(Code::Incompatible.because(text));
        }
        let deleted = self.find(call, true).map(|(_, version)| (call.subject().into(), version));
        let others = [Clue::Guid(self.stored.guid), Clue::Fingerprint(self.fingerprint)];
        let mut all =
            deleted.into_iter().chain(others.into_iter().flat_map(|it| Self::in_context(call, it)));
        if let Some((_, version)) = all.find(|it| self.is_same(call, it)) {
            return Ok((version.id, version.schema));
        }
        let id = call.state().highest_id(&call.origin).checked_add(1);
        Ok((
            id.ok_or_else(|| {
                not_permitted("No id is left, because the highest one was imported.")
            })?,
            self.stored.clone(),
        ))
    }

    fn import(&self, call: &Call, number: i32) -> Result<(i32, Arc<Stored>)> {
        let id = self.id.ok_or_else(|| not_permitted("In IMPORT mode, a request names its id."))?;
        let occupant =
            call.state().subjects.get(call.subject()).and_then(|all| Some(all.get(&number)?.id));
        if let Some(other) = occupant.filter(|it| *it != id) {
            return Err(not_permitted(format!("Version {number} already has the id {other}.")));
        }
        let users = Self::in_context(call, Clue::Id(id));
        if !users.iter().all(|it| self.is_same(call, it)) {
            return Err(not_permitted(format!("The id {id} belongs to another schema.")));
        }
        Ok((id, users.first().map_or(&self.stored, |(_, it)| &it.schema).clone()))
    }
}
