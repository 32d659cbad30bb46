//! Stands for the module `subjects` in a binary without the Cargo feature `schema-registry`.
//!
//! It refuses what concerns schemas, so that they are never omitted silently.

use clap::{Arg, ArgMatches};

use super::files::Fields;
use super::model::{Definitions, Scope};
use super::plan::{Change, Plan};
use crate::failure::{Exit, Failure};

const ABSENT: &str = "this binary was built without the feature `schema-registry`";

pub(super) enum Subject {}

pub(super) enum Registrar {}

pub(super) fn flags() -> [Arg; 0] {
    []
}

pub(super) fn parse(fields: &mut Fields<'_>) -> Result<Subject, Failure> {
    Err(fields.source.mistake("", ABSENT))
}

pub(super) fn export(
    _: &ArgMatches,
    has_topic: Option<bool>,
    _: &Scope,
) -> Result<Option<String>, Failure> {
    if has_topic == Some(true) {
        Err(Failure::new(Exit::Failed, ABSENT))
    } else {
        Ok(None)
    }
}

impl Registrar {
    pub(super) fn compare(
        _: &ArgMatches,
        _: Option<bool>,
        _: &Definitions,
        _: &mut Plan,
    ) -> Result<Registrar, Failure> {
        Err(Failure::new(Exit::Failed, ABSENT))
    }

    pub(super) fn check(&mut self, _: &[Change]) -> Result<(), Failure> {
        match *self {}
    }

    pub(super) fn register(&mut self, _: &[Change], _: impl Fn(usize)) -> Result<(), Failure> {
        match *self {}
    }

    pub(super) fn delete(&mut self, _: &[Change], _: impl Fn(usize)) -> Result<(), Failure> {
        match *self {}
    }
}
