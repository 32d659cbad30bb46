//! The parameters in the address of a request. Pure.
//!
//! An unknown or repeated parameter is refused, because it would be ignored without a sign.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::error::{Error, Result};

pub(crate) struct Query(BTreeMap<String, String>);

impl Query {
    /// `known` has the allowed names, with spaces between them.
    pub(crate) fn parse(text: &str, known: &str) -> Result<Query> {
        let mut all = BTreeMap::new();
        for (name, value) in net::http::router::parameters(text).ok_or_else(not_utf8)? {
            if !known.split_whitespace().any(|it| it == name) {
                let known = if known.is_empty() { "none".into() } else { known.replace(' ', ", ") };
                let text = format!("The parameter {name:?} is unknown. This path takes {known}.");
                return Err(Error::invalid(text));
            }
            if all.insert(name.clone(), value.unwrap_or_default()).is_some() {
                return Err(Error::invalid(format!("Give the parameter {name} only once.")));
            }
        }
        Ok(Query(all))
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The parameters that this list, which is separated by spaces, does not name.
    pub(crate) fn except(&self, names: &str) -> Vec<(String, String)> {
        let others = self.0.iter().filter(|(name, _)| !names.split(' ').any(|it| it == *name));
        others.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    pub(crate) fn number(&self, name: &str, range: RangeInclusive<i64>) -> Result<Option<i64>> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let number = text.trim().parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| {
            let (from, to) = (range.start(), range.end());
            let to = if *to == i64::MAX { "on".into() } else { format!("to {to}") };
            Error::invalid(format!("{name} takes a whole number from {from} {to}, not {text:?}."))
        })
    }

    /// The first choice is the default.
    pub(crate) fn choice(&self, name: &str, choices: &[&'static str]) -> Result<&'static str> {
        let text = self.text(name).unwrap_or(choices[0]);
        choices.iter().copied().find(|choice| *choice == text).ok_or_else(|| {
            Error::invalid(format!("{name} takes one of {}, not {text:?}.", choices.join(", ")))
        })
    }
}

pub(crate) fn not_utf8() -> Error {
    Error::invalid("Encode the address in UTF-8.")
}
