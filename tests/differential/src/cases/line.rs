//! One line of a case, taken apart.
//!
//! The parent module describes the syntax. A mistake in a line is a panic.

use std::str::FromStr;

use kafka_protocol::protocol::StrBytes;

use crate::tree::Node;

pub(super) struct Line<'a> {
    pub command: &'a str,
    pub words: Vec<&'a str>,
    pub values: Vec<(&'a str, &'a str)>,
    pub code: &'a str,
    until: Option<(&'a str, &'a str)>,
}

impl<'a> Line<'a> {
    pub(super) fn read(text: &'a str) -> Line<'a> {
        let (text, until) = text.split_once(" until ").unwrap_or((text, ""));
        let (text, code) = text.split_once(" => ").unwrap_or((text, "0"));
        let mut parts = text.split_whitespace();
        Line {
            command: parts.next().expect("a command"),
            words: parts.clone().filter(|part| !part.contains('=')).collect(),
            values: parts.filter_map(|part| part.split_once('=')).collect(),
            code,
            until: until.split_once('='),
        }
    }

    pub(super) fn is_met_by(&self, response: &Node) -> bool {
        self.until.is_none_or(|(field, value)| {
            let found = super::values(response, field.trim_start_matches('!'));
            found.iter().any(|one| one == value) != field.starts_with('!')
        })
    }

    pub(super) fn word(&self, position: usize) -> &str {
        self.words.get(position).unwrap_or(&"")
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.words.contains(&word)
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.values.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
    }

    pub(super) fn nullable(&self, name: &str) -> Option<StrBytes> {
        self.value(name).map(crate::message::text)
    }

    pub(super) fn list(&self, name: &str) -> Vec<StrBytes> {
        self.text(name, "").split_terminator(',').map(crate::message::text).collect()
    }

    pub(super) fn text<'b>(&'b self, name: &str, default: &'b str) -> &'b str {
        self.value(name).unwrap_or(default)
    }

    pub(super) fn number<T: FromStr>(&self, name: &str, default: T) -> T {
        self.value(name).map_or(default, number)
    }

    /// The request in the version `v=`, or else in `version`.
    pub(super) fn asks(&self, version: i16, request: impl crate::pair::Ask) -> super::Request {
        super::Request::new(self.number("v", version), request)
    }
}

pub(super) fn number<T: FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("'{text}' is not a number"))
}
