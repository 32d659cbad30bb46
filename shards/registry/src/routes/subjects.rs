//! Lists contexts, subjects and versions, and returns single versions. Lists have only what the caller may read.

use std::collections::BTreeSet;
use std::sync::Arc;

use schemas::Format;
use serde_json::Value;

use super::{described, formatted, text_of, Call, Freshness, Outcome};
use crate::contract;
use crate::error::{Code, Result};
use crate::names::{self, DEFAULT_CONTEXT};
use crate::records::Version;
use crate::state::{State, Versions};

/// In one response with whole schemas, as in Confluent's registry.
const SCHEMAS_MAX: usize = 1000;

pub(super) fn types(_: &Call) -> Result<Outcome> {
    Outcome::of(Format::ALL.map(Format::name))
}

pub(super) fn contexts(call: &Call) -> Result<Outcome> {
    let state = call.state();
    let all = state.subjects.keys().filter(|it| call.visible.has(it)).map(|it| names::split(it).0);
    call.page(BTreeSet::from_iter(all.chain([DEFAULT_CONTEXT])).iter())
}

pub(super) fn list(call: &Call) -> Result<Outcome> {
    let (state, only_deleted) = (call.state(), call.flag("deletedOnly"));
    let is_listed = |all: &Versions| match all.values().rev().any(|it| !it.is_deleted) {
        true => !only_deleted,
        false => only_deleted || call.flag("deleted"),
    };
    call.page(selected(call, &state).filter(|(_, all)| is_listed(all)).map(|(it, _)| &**it))
}

pub(super) fn schemas(call: &Call) -> Result<Outcome> {
    let (state, only_latest) = (call.state(), call.flag("latestOnly"));
    let all = selected(call, &state).flat_map(|(subject, all)| {
        let listed = || all.iter().filter(|(_, it)| is_listed(call, it));
        let first =
            if only_latest { listed().next_back().map_or(0, |(number, _)| *number) } else { 0 };
        listed()
            .filter(move |(number, _)| **number >= first)
            .map(move |(number, it)| (subject, *number, it))
    });
    Outcome::of(Vec::from_iter(call.window(all, SCHEMAS_MAX).map(described)))
}

pub(super) fn versions(call: &Call) -> Result<Outcome> {
    let state = call.state();
    let (_, all) = call.versions(&state, call.flag("deleted") || call.flag("deletedOnly"))?;
    if call.flag("deletedAsNegative") {
        return call
            .page(all.iter().map(|(number, it)| if it.is_deleted { -number } else { *number }));
    }
    call.page(all.iter().filter(|(_, it)| is_listed(call, it)).map(|(number, _)| number))
}

pub(super) fn version(call: &Call) -> Result<Outcome> {
    Outcome::of(call.in_any_context(named)?)
}

pub(super) fn text(call: &Call) -> Result<Outcome> {
    text_of(&call.in_any_context(named)?)
}

pub(super) fn referrers(call: &Call) -> Result<Outcome> {
    let state = call.state();
    let (subject, number, _) = call.version(&state, true)?;
    let all = state
        .referrers(subject, number)
        .filter(|it| is_listed(call, it.2) && call.visible.has(it.0));
    call.page(BTreeSet::from_iter(all.map(|(.., it)| it.id)).iter())
}

/// The latest version whose metadata has each `key` with its `value` among its properties.
pub(super) fn with_metadata(call: &Call) -> Result<Outcome> {
    let has_all = |version: &Version| {
        let Some(metadata) = version.schema.contract.metadata() else { return false };
        let mut wanted = call.parameters("key").zip(call.parameters("value"));
        wanted.all(|(key, value)| {
            contract::text(&metadata["properties"][key]).is_some_and(|it| it == value)
        })
    };
    Outcome::of(formatted(call, |state| {
        let (subject, all) = call.versions(state, call.flag("deleted"))?;
        let found = all.iter().rfind(|(_, it)| is_listed(call, it) && has_all(it));
        let unknown = || Code::UnknownSchema.because("No version has this metadata.");
        found.map(|(number, it)| (subject, *number, it)).ok_or_else(unknown)
    })?)
}

fn named(call: &Call) -> Result<Value> {
    formatted(call, |state| {
        // A reference names a number, so `latest` needs access to the subject itself.
        let asked = call.target.item.parse().unwrap_or(-1);
        if !state.is_readable(call.subject(), asked, &call.visible) {
            return Err(Code::Denied.because("Your ACLs do not allow you to read this version."));
        }
        let found @ (subject, number, _) = call.version(state, call.flag("deleted"))?;
        // Clients need it to use a known id, and it cannot be replaced while it is referenced.
        let is_fixed = || {
            call.target.item == number.to_string()
                && state.referrers(subject, number).next().is_some()
        };
        (call.freshness == Freshness::Current || is_fixed())
            .then_some(found)
            .ok_or_else(|| Code::Unavailable.because(""))
    })
}

fn is_listed(call: &Call, version: &Version) -> bool {
    match version.is_deleted {
        true => call.flag("deleted") || call.flag("deletedOnly"),
        false => !call.flag("deletedOnly"),
    }
}

/// The subjects that `subjectPrefix` names. Without it, and with the context `:*:`, those of all contexts count.
fn selected<'a>(
    call: &'a Call,
    state: &'a State,
) -> impl Iterator<Item = (&'a Arc<str>, &'a Versions)> {
    let in_path = call.target.context.as_str();
    let all = if in_path == DEFAULT_CONTEXT { ":*:" } else { "" };
    let prefix = call.parameters("subjectPrefix").next().filter(|it| !it.is_empty()).unwrap_or(all);
    let (context, start) = match prefix.strip_prefix(":*:") {
        Some(start) => (None, start),
        None if prefix.starts_with(":.") => (Some(names::split(prefix).0), names::split(prefix).1),
        None => (Some(in_path), prefix),
    };
    state.subjects.iter().filter(move |(subject, _)| {
        let (own, name) = names::split(subject);
        context.is_none_or(|it| it == own) && name.starts_with(start) && call.visible.has(subject)
    })
}
