//! Stands for the module `schema` in a binary without the Cargo feature `schema-registry`.
//!
//! It adds no command and no flag.

use clap::{Arg, ArgMatches};

use super::convert::{Decoder, Encoder};
use super::Entry;
use crate::failure::Failure;

pub(crate) const COMMANDS: &[Entry] = &[];

pub(crate) fn consume_flags() -> [Arg; 0] {
    []
}

pub(crate) fn produce_flags() -> [Arg; 0] {
    []
}

pub(crate) fn decoder(_: &ArgMatches, _: bool) -> Result<Option<Decoder>, Failure> {
    Ok(None)
}

pub(crate) fn encoder(_: &ArgMatches, _: bool) -> Result<Option<Encoder>, Failure> {
    Ok(None)
}
