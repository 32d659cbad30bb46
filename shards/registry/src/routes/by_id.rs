//! Finds schemas by id or GUID.
//!
//! Imported ids may repeat in several contexts, so the parameter `subject` decides. An id of another context is found
//! too, if that is unambiguous.

use serde_json::{json, Value};

use super::{formatted, text_of, Call, Freshness, Outcome};
use crate::error::{Code, Result};
use crate::names::{self, Visible, DEFAULT_CONTEXT};
use crate::state::{Clue, Found, State};

/// The shard looks at no more of the versions with one id.
const ON_SHARD_VERSIONS_MAX: usize = 32;

pub(super) fn schema(call: &Call) -> Result<Outcome> {
    Outcome::of(find(call, id(call)?)?)
}

pub(super) fn schema_of_guid(call: &Call) -> Result<Outcome> {
    let guid = uuid::Uuid::try_parse(&call.target.item).map_err(|_| unknown())?;
    Outcome::of(find(call, Clue::Guid(guid.into_bytes()))?)
}

pub(super) fn text(call: &Call) -> Result<Outcome> {
    text_of(&find(call, id(call)?)?)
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
    let (context, name) = names::split(subject);
    let all = || state.found_by(clue.clone());
    let elsewhere = || {
        let first =
            all().next().filter(|first| all().all(|it| it.2.schema.guid == first.2.schema.guid));
        all()
            .find(|it| names::split(it.0).1 == name)
            .or(first)
            .filter(|_| context == DEFAULT_CONTEXT)
    };
    let meant =
        all().find(|it| is_in(&clue, context, it)).or_else(elsewhere).ok_or_else(unknown)?;
    let mut same = all().filter(|it| is_in(&clue, names::split(meant.0).0, it));
    same.find(|it| visible.has(it.0)).ok_or_else(|| {
        Code::Denied.because("Your ACLs allow Describe on no topic with this schema.")
    })
}

/// A GUID means the same in all contexts.
fn is_in(clue: &Clue, context: &str, (subject, ..): &Found<'_>) -> bool {
    matches!(clue, Clue::Guid(_)) || names::split(subject).0 == context
}

fn find(call: &Call, clue: Clue) -> Result<Value> {
    let subject = named_subject(call);
    formatted(call, |state| match call.freshness {
        Freshness::Current => choose(state, clue, &subject, &call.visible),
        // Newer records could change any other choice.
        freshness => {
            let is_on_shard = freshness == Freshness::OnShard;
            let mut all = state.found_by(clue.clone());
            let mut first =
                all.by_ref().take(if is_on_shard { ON_SHARD_VERSIONS_MAX } else { usize::MAX });
            let found = first
                .find(|it| is_in(&clue, names::split(&subject).0, it) && call.visible.has(it.0));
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

fn unknown() -> crate::error::Error {
    Code::UnknownSchema.because("Schema not found.")
}
