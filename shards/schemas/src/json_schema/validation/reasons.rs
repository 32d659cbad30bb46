//! Says where and why a record is invalid. A valid record never gets here.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::document::{Document, Kind};
use super::machine::Fault;
use super::rules::{Check, Rules, INTEGER, TYPES};
use crate::error::shorten;
use crate::DataError;

pub(super) fn explain(rules: &Rules, document: Document<'_>, fault: Fault) -> DataError {
    let (rule, found) = (&rules.list[fault.rule as usize], shown(document, fault.value));
    let reason = match fault.check {
        Some(check) => broken(&rule.checks[check as usize].1, document, fault.value),
        None if rule.types == 0 => "the schema allows no such value or property here".to_owned(),
        None => {
            let is_implied = rule.types & Kind::Number.bit() != 0;
            let types = if is_implied { rule.types & !INTEGER } else { rule.types };
            let names = (0..TYPES.len()).filter(|it| types >> it & 1 == 1).map(|it| TYPES[it]);
            format!("expected {}, but found {found}", Vec::from_iter(names).join(" or "))
        }
    };
    DataError::Invalid { field: path(document, fault.value), reason: shorten(&reason) }
}

fn broken(check: &Check, document: Document<'_>, value: u32) -> String {
    let (found, kind) = (shown(document, value), document.token(value).kind);
    match check {
        Check::Listed(_, text) => format!("{found} is not one of {text}"),
        Check::Bound(bound, side, is_exclusive) => {
            let relation = match (*side == Ordering::Less, is_exclusive) {
                (true, true) => "greater than",
                (true, false) => "at least",
                (false, true) => "less than",
                (false, false) => "at most",
            };
            format!("{found} must be {relation} {bound}")
        }
        Check::MultipleOf(factor) => format!("{found} is not a multiple of {factor}"),
        Check::Size(sizes) => {
            let unit = match kind {
                Kind::String => "characters",
                Kind::Array => "items",
                _ => "properties",
            };
            format!("the number of {unit} must be {}", range(sizes))
        }
        Check::Pattern(pattern) => format!("{found} does not match the pattern {}", pattern.text),
        Check::Unique => "the items must be unique".to_owned(),
        Check::Required(names) => {
            let keys = BTreeSet::from_iter(document.children(value).map(|it| document.bytes(it)));
            let missing = names.iter().find(|it| !keys.contains(it)).unwrap_or_default();
            format!("the required property '{}' is missing", text(missing))
        }
        Check::Contains(_, matches, _) => {
            format!("the number of items that match `contains` must be {}", range(matches))
        }
        Check::Count(_, matches) => match matches.end() {
            0 => format!("{found} must not match the schema of `not`"),
            1 => format!("{found} must match exactly one alternative of `oneOf`"),
            _ => format!("{found} matches no alternative of `anyOf`"),
        },
        _ => unreachable!("the other checks fail only with the fault of a call"),
    }
}

fn range(counts: &RangeInclusive<usize>) -> String {
    match (counts.start(), counts.end()) {
        (min, &usize::MAX) => format!("at least {min}"),
        (0, max) => format!("at most {max}"),
        (min, max) => format!("from {min} to {max}"),
    }
}

/// A key has the path of its value.
fn path(document: Document<'_>, value: u32) -> String {
    let (mut path, mut container) = (String::new(), 0);
    while container < value {
        let children = document.children(container).take_while(|it| *it <= value);
        let (position, child) = children.enumerate().last().expect("the value lies within");
        let is_object = document.token(container).kind == Kind::Object;
        path.push('/');
        path += &if is_object { text(document.bytes(child)) } else { position.to_string() };
        container = child + u32::from(is_object);
    }
    shorten(&path)
}

fn shown(document: Document<'_>, value: u32) -> String {
    match document.token(value).kind {
        Kind::Array => "an array".to_owned(),
        Kind::Object => "an object".to_owned(),
        Kind::String => crate::json::quote(&text(document.bytes(value))),
        _ => text(document.bytes(value)),
    }
}

fn text(bytes: &[u8]) -> String {
    let end = if bytes.len() > 100 { "..." } else { "" };
    String::from_utf8_lossy(&bytes[..bytes.len().min(100)]).into_owned() + end
}
