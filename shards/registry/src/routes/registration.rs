//! Looks a schema up in a subject, and registers it.
//!
//! An id is shared only by schemas with equal fingerprints, references, metadata and rules. Any other schema gets an id
//! above all that were ever given, or in IMPORT mode one that its context does not have.

use std::sync::Arc;

use schemas::Format;

use super::candidate::Candidate;
use super::{compatibility, not_permitted, presented, Call, Outcome};
use crate::contract;
use crate::error::{Code, Result};
use crate::names;
use crate::records::Version;
use crate::state::{self, Clue};
use crate::stored::{Fields, Stored};

const RECORD_MAX_BYTES: usize = 1 << 20;

/// What a request says about its version besides the schema.
struct Placement {
    id: Option<i32>,
    number: Option<i32>,
    /// `version: -1` makes the schema the latest version, even if an earlier one has it.
    is_latest: bool,
    /// Only an import heeds it.
    is_deleted: bool,
}

impl Placement {
    fn of(fields: &Fields) -> Placement {
        Placement {
            id: fields.id.filter(|it| *it > 0),
            number: fields.version.filter(|it| *it > 0),
            is_latest: fields.version == Some(-1),
            is_deleted: fields.deleted == Some(true),
        }
    }

    fn admits(&self, number: i32, version: &Version) -> bool {
        self.id.is_none_or(|it| it == version.id) && self.number.is_none_or(|it| it == number)
    }
}

pub(super) fn look_up(call: &Call) -> Result<Outcome> {
    call.in_any_context(|call| {
        let with_deleted = call.flag("deleted");
        let subject = call.versions(&call.state(), with_deleted)?.0.clone();
        let fields = call.json()?;
        let placement = Placement::of(&fields);
        let candidate = Candidate::of(call, fields)?;
        let counts = |it: &Version| with_deleted || !it.is_deleted;
        let found = candidate.find(|number, it| counts(it) && placement.admits(number, it));
        match found.or_else(|| candidate.find(|_, it| counts(it))) {
            Some((number, version)) => Outcome::of(presented(call, (&subject, number, &version))),
            None => candidate.parsed.and(Err(Code::UnknownSchema.because("Schema not found."))),
        }
    })
}

pub(super) fn register(call: &Call) -> Result<Outcome> {
    let subject = Arc::<str>::from(call.subject());
    let is_import = call.state().mode(&subject) == "IMPORT";
    let mut fields: Fields = call.json()?;
    let placement = Placement::of(&fields);
    let checked = contract::check(&fields);
    fields.schema.take_if(|it| it.trim().is_empty());
    let latest = call.state().latest(&subject).map(|(number, it)| (number, it.schema.clone()));
    let changes_contract = fields.metadata.is_some() || fields.rule_set.is_some();
    let keeps_schema = fields.schema.is_none() && changes_contract && !is_import;
    if let Some((_, schema)) = latest.as_ref().filter(|_| keeps_schema) {
        fields.schema = Some(schema.text.to_string());
        fields.schema_type = Some(schema.format.to_string());
        fields.references = Some(schema.references.clone());
    }
    let candidate = Candidate::of(call, fields)?;
    let first =
        latest.filter(|_| placement.is_latest || keeps_schema).map_or(0, |(number, _)| number);
    // An inherited version stays, since running producers have its id.
    let is_misread = |it: &Arc<Stored>| match it.is_pinned() {
        true => placement.is_latest,
        false => it.fingerprint.is_some() && candidate.counts_unlike(it),
    };
    let known = candidate.find(|number, it| {
        number >= first && !it.is_deleted && placement.admits(number, it) && !is_misread(&it.schema)
    });
    if let Some((number, version)) = known {
        return Outcome::of(presented(call, (&subject, number, &version)));
    }
    names::check(&subject)?;
    names::topic_of(&subject)
        .ok_or_else(|| Code::InvalidSubject.because("The subject has no name."))?;
    call.check_writable(&call.state())?;
    let last = call.state().subjects.get(&subject).and_then(|all| all.keys().next_back().copied());
    if last.is_some() && !call.may_evolve {
        return Err(Code::Denied.because("A topic validates its records with this subject."));
    }
    let next = last
        .unwrap_or(0)
        .checked_add(1)
        .ok_or_else(|| not_permitted("No version number is left."))?;
    let number = placement.number.unwrap_or(next);
    let (id, schema) = match is_import {
        true => import(call, &candidate, placement.id, number)?,
        false => checked.and_then(|()| add(call, &candidate, &placement, next))?,
    };
    let version = Version { id, schema, is_deleted: is_import && placement.is_deleted };
    let record = version.to_record(&subject, number);
    if record.1.as_ref().is_some_and(|it| it.len() > RECORD_MAX_BYTES) {
        return Err(
            Code::TooLarge.because("A stored schema has at most 1 MiB. Split it with references.")
        );
    }
    let (summary, growth_bytes) =
        (format!("version {number}, id {id}"), state::size_bytes(&subject, &version.schema));
    let response = Outcome::of(presented(call, (&subject, number, &version)))?;
    // The other registry may have given higher ids than are imported.
    let highest = id.saturating_add(if is_import { state::ID_GAP } else { 0 });
    call.store(
        &call.state(),
        Outcome { records: vec![record], summary, growth_bytes, ..response },
        highest,
    )
}

/// The id and the stored schema of the next version.
fn add(
    call: &Call,
    candidate: &Candidate,
    placement: &Placement,
    next: i32,
) -> Result<(i32, Arc<Stored>)> {
    if placement.id.is_some() {
        return Err(not_permitted("Only in IMPORT mode can a request choose its id."));
    }
    if placement.number.is_some_and(|it| it != next) {
        let text = format!("The next version is {next}. Only IMPORT mode allows another one.");
        return Err(Code::InvalidSchema.because(text));
    }
    let mut contract = candidate.inherited_contract();
    if placement.is_latest || placement.number.is_some() || contract.number.is_some() {
        contract = contract.numbered(next);
    }
    let new = candidate.to_stored(contract);
    let twin = candidate.twin(&new);
    let latest = call.state().latest(call.subject()).map(|(_, it)| it.schema.clone());
    if twin.is_none() && !latest.is_some_and(|it| candidate.equals(&it)) {
        candidate.validate()?;
    }
    candidate.check_references()?;
    let problems = compatibility::with_subject(call, candidate);
    if !problems.is_empty() {
        return Err(Code::Incompatible.because(format!(
            "The schema is incompatible with an earlier schema of subject '{}': {}",
            call.subject(),
            problems.join("; ")
        )));
    }
    if let Some(twin) = twin {
        return Ok((twin.id, twin.schema));
    }
    let id = call.state().highest_id(&call.origin).checked_add(1);
    let exhausted = || not_permitted("No id is left, because the highest one was imported.");
    Ok((id.ok_or_else(exhausted)?, Arc::new(new)))
}

/// Another registry has accepted the schema, so it needs only a known format and its references.
fn import(
    call: &Call,
    candidate: &Candidate,
    id: Option<i32>,
    number: i32,
) -> Result<(i32, Arc<Stored>)> {
    if candidate.bundle.is_err() || Format::named(&candidate.sent.format).is_none() {
        candidate.validate()?;
    }
    let id = id.ok_or_else(|| not_permitted("In IMPORT mode, a request names its id."))?;
    let state = call.state();
    let occupant = state.subjects.get(call.subject()).and_then(|all| Some(all.get(&number)?.id));
    if let Some(other) = occupant.filter(|it| *it != id) {
        return Err(not_permitted(format!("Version {number} already has the id {other}.")));
    }
    let users = state.found_by(Clue::Id(id)).filter(|it| call.shares_context(it.0));
    let mut users = Vec::from_iter(users.map(|(.., it)| it.schema.clone()));
    drop(state);
    users.dedup_by(|a, b| Arc::ptr_eq(a, b));
    let contract = &candidate.sent.contract;
    let is_same = |it: &Arc<Stored>| it.contract.is_equivalent(contract) && candidate.equals(it);
    if !users.iter().all(is_same) {
        return Err(not_permitted(format!("The id {id} belongs to another schema.")));
    }
    let known = users.into_iter().next();
    Ok((id, known.unwrap_or_else(|| Arc::new(candidate.to_stored(contract.clone())))))
}
