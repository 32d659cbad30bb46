//! The compatibility level and the mode of a subject, a context or the whole registry.

use std::collections::BTreeMap;

use serde_json::{json, Value};

use super::{not_permitted, Call, Outcome};
use crate::error::{Code, Result};
use crate::names;
use crate::records::Key;
use crate::state::{State, ENTRY_BYTES};

const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

pub(super) fn config(call: &Call) -> Result<Outcome> {
    let state = call.state();
    check_own(
        call,
        state.configs.contains_key(call.subject()),
        Code::NoLevel,
        "compatibility level",
    )?;
    Outcome::of(state.config(call.subject()))
}

pub(super) fn set_config(call: &Call) -> Result<Outcome> {
    let (fields, state): (BTreeMap<String, Value>, _) = (call.json()?, call.state());
    call.check_writable(&state)?;
    let before = state.configs.get(call.subject());
    let (mut config, mut changed) = (before.cloned().unwrap_or_default(), json!({}));
    for (name, value) in fields {
        match (name.as_str(), &value) {
            (_, Value::Null) => {}
            ("compatibility" | "compatibilityLevel", _) => {
                let level = one_of(&value, &schemas::COMPATIBILITY_LEVELS, Code::InvalidLevel)?;
                (changed["compatibility"], config.level) = (json!(level), Some(level));
            }
            ("normalize", Value::Bool(normalize)) => {
                (config.normalize, changed["normalize"]) = (Some(*normalize), value.clone())
            }
            _ if [json!(false), json!(""), json!({})].contains(&value) => {}
            _ => {
                let text = format!("This registry takes compatibility and a Boolean normalize, and not this {name:.100}.");
                return Err(Code::InvalidLevel.because(text));
            }
        }
    }
    if changed == json!({}) {
        return Err(Code::InvalidLevel.because("The body has neither compatibility nor normalize."));
    }
    put(call, &state, (Key::Config, before.is_none()), json!(config), &changed)
}

pub(super) fn delete_config(call: &Call) -> Result<Outcome> {
    let state = call.state();
    call.check_writable(&state)?;
    delete(
        call,
        &state,
        (Key::Config, state.configs.contains_key(call.subject())),
        json!(state.config(call.subject())),
    )
}

pub(super) fn mode(call: &Call) -> Result<Outcome> {
    let state = call.state();
    check_own(call, state.modes.contains_key(call.subject()), Code::NoMode, "mode")?;
    Outcome::of(json!({ "mode": state.mode(call.subject()) }))
}

pub(super) fn set_mode(call: &Call) -> Result<Outcome> {
    let (mode, state) =
        (one_of(&call.json::<Value>()?["mode"], &MODES, Code::InvalidMode)?, call.state());
    if mode == "IMPORT" && !call.is_admin {
        return Err(Code::Denied.because(
            "All subjects share the ids, so IMPORT mode needs AlterConfigs on the cluster.",
        ));
    }
    let begins_import = mode == "IMPORT" && state.mode(call.subject()) != "IMPORT";
    if begins_import
        && !call.flag("force")
        && state.within(call.subject()).any(|(.., it)| !it.is_deleted)
    {
        return Err(not_permitted(
            "There are schemas here already. Add force=true to import beside them.",
        ));
    }
    let value = json!({ "mode": mode });
    put(call, &state, (Key::Mode, !state.modes.contains_key(call.subject())), value.clone(), &value)
}

pub(super) fn delete_mode(call: &Call) -> Result<Outcome> {
    let state = call.state();
    delete(
        call,
        &state,
        (Key::Mode, state.modes.contains_key(call.subject())),
        json!({ "mode": state.mode(call.subject()) }),
    )
}

/// A setting's kind of key, and a fact about it.
type Setting = (fn(String) -> Key, bool);

fn put(
    call: &Call,
    state: &State,
    (key, is_new): Setting,
    mut value: Value,
    response: &Value,
) -> Result<Outcome> {
    names::check(call.subject())?;
    if !call.subject().is_empty() {
        value["subject"] = json!(call.subject());
    }
    let (records, summary) =
        (vec![key(call.subject().to_owned()).with(&value)], response.to_string());
    let growth_bytes = if is_new { ENTRY_BYTES } else { 0 };
    call.store(state, Outcome { records, summary, growth_bytes, ..Outcome::of(response)? }, 0)
}

fn delete(call: &Call, state: &State, (key, exists): Setting, before: Value) -> Result<Outcome> {
    match exists {
        true => {
            let (records, summary) =
                (state.tombstones(key(call.subject().to_owned())), format!("was {before}"));
            call.store(state, Outcome { records, summary, ..Outcome::of(before)? }, 0)
        }
        false if call.subject().is_empty() => Outcome::of(before),
        false => Err(Code::UnknownSubject
            .because(format!("Subject '{:.300}' has no such setting.", call.subject()))),
    }
}

fn check_own(call: &Call, has_own: bool, code: Code, what: &str) -> Result<()> {
    if has_own || call.subject().is_empty() || call.flag("defaultToGlobal") {
        return Ok(());
    }
    Err(code.because(format!("Subject '{:.300}' has no {what} of its own.", call.subject())))
}

fn one_of(value: &Value, names: &[&str], code: Code) -> Result<String> {
    let name = value
        .as_str()
        .map(|it| it.trim().to_ascii_uppercase())
        .filter(|it| names.contains(&it.as_str()));
    name.ok_or_else(|| code.because(format!("Write one of {}.", names.join(", "))))
}
