//! Deletes subjects and versions, first softly and then permanently.
//!
//! A soft-deleted schema is still served by its id, so what it references cannot be deleted permanently.

use serde_json::json;

use super::{Call, Outcome};
use crate::error::{Code, Result};
use crate::records::{Key, Version};
use crate::state::State;

/// Their tombstones fit into one batch of the usual limit.
const VERSIONS_AT_ONCE: usize = 1000;

pub(super) fn subject(call: &Call) -> Result<Outcome> {
    let (state, is_permanent) = (call.state(), call.flag("permanent"));
    let (subject, all) = call.versions(&state, true)?;
    let numbers = Vec::from_iter(
        all.iter().filter(|(_, it)| is_permanent || !it.is_deleted).map(|(number, _)| *number),
    );
    if is_permanent && all.values().any(|it| !it.is_deleted) {
        let text =
            format!("Subject '{subject}' must be soft-deleted before it is deleted permanently.");
        return Err(Code::SubjectIsNotDeleted.because(text));
    }
    if numbers.is_empty() {
        let text = format!("Subject '{subject}' is already soft-deleted. Set permanent=true to delete it permanently.");
        return Err(Code::SubjectIsDeleted.because(text));
    }
    check(call, &state, &numbers)?;
    let response = Outcome::of(&numbers)?;
    if is_permanent {
        return remove(call, &state, &numbers, response);
    }
    // Compaction keeps only the last such record, so it also covers the versions that an earlier one has deleted.
    let value = json!({ "subject": &**subject, "version": all.keys().next_back() });
    let mut records = state.tombstones_of_cleared(subject);
    records.push(Key::DeleteSubject(subject.to_string()).with(&value));
    call.store(&state, Outcome { records, summary: counted(&numbers), ..response }, 0)
}

pub(super) fn version(call: &Call) -> Result<Outcome> {
    let (state, is_permanent) = (call.state(), call.flag("permanent"));
    let (subject, number, version) = call.version(&state, is_permanent || !call.names_latest())?;
    if is_permanent != version.is_deleted {
        let (code, text) = match is_permanent {
            true => {
                (Code::VersionIsNotDeleted, "must be soft-deleted before it is deleted permanently")
            }
            false => (
                Code::VersionIsDeleted,
                "is already soft-deleted. Set permanent=true to delete it permanently",
            ),
        };
        return Err(code.because(format!("Version {number} of subject '{subject}' {text}.")));
    }
    check(call, &state, &[number])?;
    let response = Outcome::of(number)?;
    if is_permanent {
        return remove(call, &state, &[number], response);
    }
    let records = vec![Version { is_deleted: true, ..version.clone() }.to_record(subject, number)];
    call.store(&state, Outcome { records, summary: counted(&[number]), ..response }, 0)
}

/// `numbers` are sorted.
fn check(call: &Call, state: &State, numbers: &[i32]) -> Result<()> {
    call.check_writable(state)?;
    for number in numbers {
        let blocking = state.referrers(call.subject(), *number).find(|(subject, number, it)| {
            let goes_too = ***subject == *call.subject() && numbers.binary_search(number).is_ok();
            !goes_too && (!it.is_deleted || call.flag("permanent"))
        });
        if let Some((subject, other, _)) = blocking {
            let named = format!("version {other} of subject '{subject}'");
            let referrer =
                if call.visible.has(subject) { &named } else { "a subject that you may not read" };
            return Err(Code::Referenced.because(format!(
                "Version {number} is referenced by {referrer}. Delete that first."
            )));
        }
    }
    Ok(())
}

/// The newest versions go first. The settings of a subject go with its last version.
fn remove(call: &Call, state: &State, numbers: &[i32], response: Outcome) -> Result<Outcome> {
    let (subject, now) =
        (call.subject().to_owned(), &numbers[numbers.len().saturating_sub(VERSIONS_AT_ONCE)..]);
    let mut keys = Vec::from_iter(now.iter().map(|number| Key::Schema(subject.clone(), *number)));
    if state.subjects[call.subject()].len() == now.len() {
        keys.extend([Key::DeleteSubject, Key::Config, Key::Mode].map(|key| key(subject.clone())));
    }
    let mut records = state.tombstones_of_cleared(&subject);
    records.extend(keys.into_iter().flat_map(|key| state.tombstones(key)));
    call.store(
        state,
        Outcome {
            records,
            summary: counted(now),
            is_partial: now.len() < numbers.len(),
            ..response
        },
        0,
    )
}

fn counted(numbers: &[i32]) -> String {
    match numbers {
        [first, .., last] => format!("versions {first} to {last}"),
        _ => format!("version {}", numbers[0]),
    }
}
