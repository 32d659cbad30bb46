//! The schema of a request, and the stored versions that are equal to it.
//!
//! A candidate need not parse: another registry or release may have stored its text, by which it
//! is then found. Several stored schemas can be equal to it, and the closest spelling wins, so
//! that each of them keeps its id.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemas::Schema;
use serde_json::Value;

use super::Call;
use crate::contract::Contract;
use crate::error::{Code, Result};
use crate::names;
use crate::records::Version;
use crate::state::{self, Clue, Found};
use crate::stored::{Bundle, Digest, Fields, Reference, Stored};

/// How much of the schemas without a stored fingerprint is searched for an id to share.
const UNINDEXED_MAX_BYTES: usize = 4 << 20;

pub(super) struct Candidate<'a> {
    call: &'a Call,
    /// As the request has it.
    pub sent: Arc<Stored>,
    pub bundle: Result<Bundle>,
    pub parsed: Result<Schema>,
    /// What would be stored.
    text: Box<str>,
    /// What the sent text has become if an older release has stored it.
    pinned: Option<Box<str>>,
    normalizes: bool,
    /// As `normalizes` says.
    fingerprint: Option<Digest>,
}

/// The name and the GUID of each schema that another one imports.
fn imports_of(bundle: &Result<Bundle>) -> BTreeMap<&str, Digest> {
    bundle.iter().flat_map(|it| &it.imports).map(|(name, it)| (&**name, it.guid)).collect()
}

fn is_descriptor(text: &str) -> bool {
    !text.contains(['{', '"', ';'])
}

impl<'a> Candidate<'a> {
    pub(crate) fn of(call: &'a Call, mut fields: Fields) -> Result<Candidate<'a>> {
        pin_references(call, fields.references.as_deref_mut().unwrap_or_default())?;
        let no_schema = || Code::InvalidSchema.because("The field `schema` is missing or empty.");
        let sent = Arc::new(Stored::of(fields).ok_or_else(no_schema)?);
        let state = call.state();
        let bundle = state.bundle(call.subject(), &sent);
        let normalizes =
            call.flag("normalize") || state.config(call.subject()).normalize == Some(true);
        let is_import = state.mode(call.subject()) == "IMPORT";
        drop(state);
        let parsed = bundle.as_ref().map_err(Clone::clone).and_then(Bundle::parse);
        let text = match &parsed {
            Ok(it) if !is_import || normalizes || is_descriptor(&sent.text) => {
                it.text(normalizes).into()
            }
            // An imported text stays as it is, and so keeps its GUID.
            _ => sent.text.clone(),
        };
        let fingerprint = parsed.as_ref().ok().map(|it| it.fingerprint(normalizes));
        let pinned = sent.pinned_text();
        Ok(Candidate { call, sent, bundle, parsed, text, pinned, normalizes, fingerprint })
    }

    /// The checks for a schema that the registry does not have yet.
    pub(crate) fn validate(&self) -> Result<()> {
        Ok(self.parsed.as_ref().map_err(Clone::clone)?.validate()?)
    }

    /// Its own metadata and rules, or else those of the subject's latest version.
    pub(crate) fn inherited_contract(&self) -> Contract {
        match self.call.state().latest(self.call.subject()) {
            Some((_, latest)) => self.sent.contract.inheriting(&latest.schema.contract),
            None => self.sent.contract.clone(),
        }
    }

    /// The eligible version of the subject that the request means.
    pub(crate) fn find(
        &self,
        is_eligible: impl Fn(i32, &Version) -> bool,
    ) -> Option<(i32, Version)> {
        let subject = self.call.subject();
        let own = &self.sent.contract;
        let inherited = self.inherited_contract();
        let fit =
            |it: &Version| [own, &inherited].map(|terms| terms.has_terms_of(&it.schema.contract));
        let mut all = self.call.state().subjects.get(subject)?.clone();
        all.retain(|number, it| {
            is_eligible(*number, it)
                && own.number.is_none_or(|own| own == it.schema.contract.number.unwrap_or(*number))
                // A serializer knows no metadata or rules.
                && (own.is_absent() || fit(it).contains(&true))
                && (self.equals(&it.schema) || self.inlines(&it.schema))
        });
        let rank = |it: &Version| (fit(it), self.closeness(&it.schema), !it.is_deleted);
        all.into_iter().max_by(|a, b| rank(&a.1).cmp(&rank(&b.1)))
    }

    /// A version in the request's context whose id the result of [`Self::to_stored`] shares.
    pub(crate) fn twin(&self, new: &Stored) -> Option<Version> {
        let state = self.call.state();
        let imports = self.bundle.iter().flat_map(|it| &it.imports);
        let imports_bytes: usize = imports.map(|(_, it)| it.text.len()).sum();
        let is_similar = |found: &Found<'_>| {
            let other = &found.2.schema;
            self.call.shares_context(found.0)
                && other.is_comparable(new)
                && other.contract.is_equivalent(&new.contract)
        };
        let mut searched_bytes = 0;
        let unindexed = state.found_by(Clue::Fingerprint(None)).filter(is_similar);
        let unindexed = unindexed.take_while(|(subject, _, it)| {
            searched_bytes += state::size_bytes(subject, &it.schema) + imports_bytes;
            searched_bytes <= UNINDEXED_MAX_BYTES
        });
        let clues = [Clue::Guid(new.guid), Clue::Alias(new.guid)].into_iter();
        let clues = clues.chain(self.fingerprint.map(|it| Clue::Fingerprint(Some(it))));
        let indexed = clues.flat_map(|it| state.found_by(it));
        let all = state.within(self.call.subject()).chain(indexed).filter(is_similar);
        let mut all = Vec::from_iter(all.chain(unindexed).map(|it| it.2.clone()));
        drop(state);
        all.dedup_by_key(|it| it.id);
        // A new version counts message indexes as its own text does.
        all.retain(|it| {
            !it.schema.is_pinned() && self.equals(&it.schema) && !self.counts_unlike(&it.schema)
        });
        all.into_iter().rev().max_by_key(|it| self.closeness(&it.schema))
    }

    /// Normalization makes a descriptor equal to text with other message indexes.
    pub(crate) fn counts_unlike(&self, other: &Arc<Stored>) -> bool {
        let bundle = || self.call.state().bundle(self.call.subject(), other).ok();
        let differs =
            |it: &Schema| other.fingerprint_by(true, bundle) != Some(it.stored_fingerprint(true));
        self.normalizes && is_descriptor(&self.sent.text) && self.parsed.as_ref().is_ok_and(differs)
    }

    /// A reference grants access, so it must not name a future version, even under a repeated name.
    pub(crate) fn check_references(&self) -> Result<()> {
        let state = self.call.state();
        self.sent.references.iter().try_for_each(|Reference { subject, version, .. }| {
            let subject = names::qualified(names::split(self.call.subject()).0, subject);
            let found = state.subjects.get(&*subject).and_then(|all| all.get(version));
            found.map(drop).ok_or_else(|| {
                Code::InvalidSchema.because(format!(
                    "The referenced subject '{subject:.300}' has no version {version}."
                ))
            })
        })
    }

    /// Compares it with a schema of the same context, apart from metadata and rules.
    pub(crate) fn equals(&self, other: &Arc<Stored>) -> bool {
        let bundle = || self.call.state().bundle(self.call.subject(), other);
        // Of two imports with one name the first counts, so the order of references can matter.
        other.is_comparable(&self.sent)
            && (other.references == self.sent.references
                || imports_of(&bundle()) == imports_of(&self.bundle))
            && (self.has_text_of(other) || self.has_fingerprint_of(other))
    }

    /// Java's Avro serializer sends referenced types written out, and no references.
    fn inlines(&self, other: &Arc<Stored>) -> bool {
        self.sent.references.is_empty()
            && !other.references.is_empty()
            && self.has_fingerprint_of(other)
    }

    fn has_text_of(&self, other: &Stored) -> bool {
        let sent = (!self.normalizes).then_some(&self.sent.text);
        let mut spellings = [&self.text].into_iter().chain(sent).chain(&self.pinned);
        spellings.any(|it| it.trim() == other.text.trim())
    }

    fn has_fingerprint_of(&self, other: &Arc<Stored>) -> bool {
        let bundle = || self.call.state().bundle(self.call.subject(), other).ok();
        self.fingerprint.is_some()
            && other.fingerprint_by(self.normalizes, bundle) == self.fingerprint
    }

    /// Orders the schemas that are equal to it.
    fn closeness(&self, other: &Stored) -> [bool; 4] {
        let json = |text: &str| serde_json::from_str::<Value>(text).ok();
        [
            other.is_comparable(&self.sent),
            self.has_text_of(other),
            self.has_text_of(other) || json(&other.text) == json(&self.text),
            other.contract == self.sent.contract,
        ]
    }

    /// What a new id would stand for.
    pub(crate) fn to_stored(&self, contract: Contract) -> Stored {
        let fingerprint = match &self.parsed {
            Ok(it) if is_descriptor(&self.sent.text) => {
                Some(it.stored_fingerprint(self.normalizes))
            }
            _ => self.fingerprint,
        };
        let mut new = Stored {
            format: self.sent.format.clone(),
            text: self.text.clone(),
            references: self.sent.references.clone(),
            contract,
            fingerprint,
            ..Stored::default()
        };
        new.guid = new.digest(&[]);
        // One text can be valid in two formats, one reference can mean another schema in another
        // context, and different metadata can hash alike.
        let state = self.call.state();
        let imports = imports_of(&self.bundle);
        let differs = |(subject, _, it): Found<'_>| {
            it.schema.text != new.text
                || !it.schema.is_comparable(&new)
                || !it.schema.contract.is_equivalent(&new.contract)
                || imports_of(&state.bundle(subject, &it.schema)) != imports
        };
        if state.found_by(state.clue_of_guid(new.guid)).next().is_some_and(differs) {
            let contract = new.contract.metadata().into_iter().chain(new.contract.rules());
            let mut salt = Vec::from(new.format.as_bytes());
            salt.extend(imports.values().flatten());
            salt.extend(contract.flat_map(|it| it.to_string().into_bytes()));
            new.guid = new.digest(&salt);
        }
        new
    }
}

/// Replaces the version -1 with the latest one, and checks that the caller may read each.
fn pin_references(call: &Call, references: &mut [Reference]) -> Result<()> {
    if references.len() >= schemas::FILES_MAX {
        let text = format!("A schema has fewer than {} references.", schemas::FILES_MAX);
        return Err(Code::TooLarge.because(text));
    }
    for reference in references {
        let state = call.state();
        let subject = names::qualified(names::split(call.subject()).0, &reference.subject);
        if reference.version == -1 {
            reference.version = state.latest(&subject).map_or(-1, |(number, _)| number);
        }
        if !state.is_readable(&subject, reference.version, &call.visible) {
            return Err(Code::Denied.because(format!(
                "Your ACLs do not allow you to read the referenced subject '{subject:.300}'."
            )));
        }
    }
    Ok(())
}
