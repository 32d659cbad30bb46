//! Applies the compatibility level of a subject: which versions are compared with a new schema, and in which directions.

use serde_json::json;

use super::candidate::Candidate;
use super::{Call, Outcome};
use crate::error::{Code, Result};
use crate::records::Version;

pub(super) fn test(call: &Call) -> Result<Outcome> {
    let problems = match problems(call) {
        Err(error) if error.code == Code::InvalidSchema && call.flag("verbose") => {
            vec![error.message]
        }
        problems => problems?,
    };
    match call.flag("verbose") {
        true => Outcome::of(json!({ "is_compatible": problems.is_empty(), "messages": problems })),
        false => Outcome::of(json!({ "is_compatible": problems.is_empty() })),
    }
}

fn problems(call: &Call) -> Result<Vec<String>> {
    let named = match call.version(&call.state(), false) {
        Ok((_, number, version)) => Some((number, version.clone())),
        // Every valid schema can be the first version.
        Err(_) if call.target.item.is_empty() || call.names_latest() => None,
        Err(error) if error.code == Code::UnknownSubject => {
            return Err(Code::UnknownVersion.because(error.message))
        }
        Err(error) => return Err(error),
    };
    let new = Candidate::of(call, call.json()?)?;
    new.validate().or_else(|error| new.find(|_, _| true).map(drop).ok_or(error))?;
    Ok(match named {
        Some(version) => with_version(call, &new, &level(call), version),
        None => with_subject(call, &new),
    })
}

/// The problems with the newest version that has any.
pub(super) fn with_subject(call: &Call, new: &Candidate) -> Vec<String> {
    let (level, state) = (level(call), call.state());
    let live = state
        .subjects
        .get(call.subject())
        .into_iter()
        .flatten()
        .rev()
        .filter(|(_, it)| !it.is_deleted);
    let compared = live.take(if level.ends_with("_TRANSITIVE") { usize::MAX } else { 1 });
    let compared = Vec::from_iter(compared.map(|(number, it)| (*number, it.clone())));
    drop(state);
    compared
        .into_iter()
        .map(|it| with_version(call, new, &level, it))
        .find(|it| !it.is_empty())
        .unwrap_or_default()
}

fn level(call: &Call) -> String {
    call.state().config(call.subject()).level.unwrap_or_default()
}

fn with_version(
    call: &Call,
    new: &Candidate,
    level: &str,
    (number, version): (i32, Version),
) -> Vec<String> {
    if level == "NONE" || new.equals(&version.schema) {
        return Vec::new();
    }
    let new = match &new.parsed {
        Ok(new) => new,
        Err(error) => return vec![error.message.clone()],
    };
    let bundle = call.state().bundle(call.subject(), &version.schema);
    let old = match bundle.and_then(|it| it.parse()) {
        Ok(old) => old,
        Err(error) => {
            return vec![format!(
                "version {number} cannot be compared; delete it, or use the level NONE. {}",
                error.message
            )]
        }
    };
    let backward =
        if level.starts_with("FORWARD") { Vec::new() } else { new.problems_reading(&old) };
    let forward =
        if level.starts_with("BACKWARD") { Vec::new() } else { old.problems_reading(new) };
    let backward = backward
        .iter()
        .map(|it| format!("it cannot read data of version {number} ({level}): {it}"));
    backward
        .chain(
            forward
                .iter()
                .map(|it| format!("version {number} cannot read its data ({level}): {it}")),
        )
        .collect()
}
