//! Finds schemas by id or GUID.
//!
//! Imported ids may repeat in several contexts, so the parameter `subject` decides. An id of another context is found
//! too, if that is unambiguous.

use std::collections::BTreeSet;

use serde_json::{json, Value};

use super::{formatted, text_of, Call, Freshness, Outcome};
use crate::error::{Code, Result};
use crate::names::{self, Visible, DEFAULT_CONTEXT};
use crate::state::{Clue, Found, State};

/// The shard looks at no more of the versions with one id.
const ON_SHARD_VERSIONS_MAX: usize = 32;

pub(super) fn schema(call: &Call) -> Result<Outcome> {
    Outcome::of(find(call, |_| id(call))?)
}

pub(super) fn schema_of_guid(call: &Call) -> Result<Outcome> {
    Outcome::of(find(call, |state| guid(call, state))?)
}

pub(super) fn ids(call: &Call) -> Result<Outcome> {
    let state = call.state();
    let all = state.found_by(guid(call, &state)?).filter(|it| call.visible.has(it.0));
    let all = BTreeSet::from_iter(all.map(|(subject, _, it)| (names::split(subject).0, it.id)));
    call.page(all.iter().map(|(context, id)| json!({ "context": context, "id": id })))
}

pub(super) fn text(call: &Call) -> Result<Outcome> {
    text_of(&find(call, |_| id(call))?)
}

pub(super) fn subjects(call: &Call) -> Result<Outcome> {
    let mut all = Vec::from_iter(users(call)?.into_iter().map(|(subject, _)| subject));
    all.dedup();
    call.page(all.iter())
}

pub(super) fn versions(call: &Call) -> Result<Outcome> {
    let all = users(call)?.into_iter();
    call.page(all.map(|(subject, version)| json!({ "subject": subject, "version": version })))
}

/// The readable version that a client means, which knows its subject or context.
pub(crate) fn choose<'a>(
    state: &'a State,
    clue: Clue,
    subject: &str,
    visible: &Visible,
) -> Result<Found<'a>> {
    let named = under_subject(state, &clue, subject);
    if let Some(found) = named.filter(|it| visible.has(it.0)) {
        return Ok(found);
    }
    let context = names::split(subject).0;
    let all = || state.found_by(clue.clone());
    let elsewhere = || {
        let first =
            all().next().filter(|first| all().all(|it| it.2.schema.guid == first.2.schema.guid));
        first.filter(|_| context == DEFAULT_CONTEXT)
    };
    let meant = named
        .or_else(|| all().find(|it| is_in(&clue, context, it)))
        .or_else(elsewhere)
        .ok_or_else(unknown)?;
    let mut same = all().filter(|it| is_in(&clue, names::split(meant.0).0, it));
    same.find(|it| visible.has(it.0)).ok_or_else(|| {
        Code::Denied.because("Your ACLs allow Describe on no topic with this schema.")
    })
}

/// The version in that subject, or else in a subject of that name in another context.
fn under_subject<'a>(state: &'a State, clue: &Clue, subject: &str) -> Option<Found<'a>> {
    let own = state.found_from(clue.clone(), subject).take_while(|it| **it.0 == *subject);
    let namesake = || in_contexts(state, clue).find(|it| names::split(it.0).1 == subject);
    own.take(ON_SHARD_VERSIONS_MAX).last().or_else(namesake)
}

/// The versions outside the default context.
fn in_contexts<'a>(state: &'a State, clue: &Clue) -> impl Iterator<Item = Found<'a>> + use<'a> {
    state.found_from(clue.clone(), ":.").take_while(|it| it.0.starts_with(":."))
}

/// A GUID means the same in all contexts.
fn is_in(clue: &Clue, context: &str, (subject, ..): &Found<'_>) -> bool {
    matches!(clue, Clue::Guid(_) | Clue::Alias(_)) || names::split(subject).0 == context
}

fn find(call: &Call, clue: impl Fn(&State) -> Result<Clue>) -> Result<Value> {
    let subject = named_subject(call);
    formatted(call, |state| match call.freshness {
        Freshness::Current => choose(state, clue(state)?, &subject, &call.visible),
        // Newer records could change any other choice.
        freshness => {
            let clue = clue(state)?;
            let is_on_shard = freshness == Freshness::OnShard;
            if is_on_shard && in_contexts(state, &clue).nth(ON_SHARD_VERSIONS_MAX).is_some() {
                return Err(Code::Unavailable.because(""));
            }
            let named = under_subject(state, &clue, &subject);
            let context = names::split(named.map_or(&*subject, |it| it.0)).0;
            let mut all = named.into_iter().chain(state.found_by(clue.clone()));
            let mut first =
                all.by_ref().take(if is_on_shard { ON_SHARD_VERSIONS_MAX } else { usize::MAX });
            let found = first.find(|it| is_in(&clue, context, it) && call.visible.has(it.0));
            found.ok_or_else(|| all.next().map_or_else(unknown, |_| Code::Unavailable.because("")))
        }
    })
}

fn users(call: &Call) -> Result<Vec<(String, i32)>> {
    let (state, clue) = (call.state(), id(call)?);
    let context =
        names::split(choose(&state, clue.clone(), &named_subject(call), &call.visible)?.0).0;
    let all = state
        .found_by(clue.clone())
        .filter(|it| is_in(&clue, context, it) && call.visible.has(it.0));
    let all = all.filter(|(.., it)| !it.is_deleted || call.flag("deleted"));
    Ok(all.map(|(subject, number, _)| (subject.to_string(), number)).collect())
}

fn named_subject(call: &Call) -> String {
    names::qualified(&call.target.context, call.parameters("subject").next().unwrap_or_default())
}

fn id(call: &Call) -> Result<Clue> {
    call.target.item.parse().map(Clue::Id).map_err(|_| unknown())
}

fn guid(call: &Call, state: &State) -> Result<Clue> {
    let guid = uuid::Uuid::try_parse(&call.target.item).map_err(|_| unknown())?;
    Ok(state.clue_of_guid(guid.into_bytes()))
}

fn unknown() -> crate::error::Error {
    Code::UnknownSchema.because("Schema not found.")
}
