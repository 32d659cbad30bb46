//! `chronik-server schema`, and the schemas of `consume --decode` and `produce --schema`.
//!
//! All of it uses only the REST API of Confluent's schema registry, so it works with other
//! registries too. Without the Cargo feature `schema-registry`, `absent.rs` replaces this module.

pub(super) mod address;
mod decode;
mod delete;
mod encode;
pub(super) mod register;
pub(super) mod registry;
mod show;

use std::fmt;

use clap::{Arg, ArgMatches, Command};
use percent_encoding::{utf8_percent_encode, NON_ALPHANUMERIC};

pub(crate) use self::decode::{consume_flags, decoder};
pub(crate) use self::encode::{encoder, produce_flags};
use super::client::connect::with_bootstrap;
use super::output::format_flag;
use super::Entry;
use crate::failure::Failure;

pub(crate) const COMMANDS: &[Entry] = &[(command, run)];

fn command() -> Command {
    with_bootstrap(Command::new("schema"))
        .about("List, describe, create, check and delete schemas in the schema registry")
        .args([address::flag().global(true), format_flag()])
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([show::list_command(), show::describe_command()])
        .subcommands([register::create_command(), register::check_command(), delete::command()])
}

fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("list", matches)) => show::list(matches),
        Some(("describe", matches)) => show::describe(matches),
        Some(("create", matches)) => register::create(matches),
        Some(("check", matches)) => register::check(matches),
        Some(("delete", matches)) => delete::run(matches),
        other => unreachable!("clap knows no such subcommand: {other:?}"),
    }
}

/// `SUBJECT[:VERSION]`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Named {
    subject: String,
    /// A number, or `latest`.
    version: Option<String>,
}

impl Named {
    fn argument(name: &'static str, help: &'static str) -> Arg {
        Arg::new(name).value_name("SUBJECT[:VERSION]").value_parser(Named::parse).help(help)
    }

    fn parse(text: &str) -> Result<Named, &'static str> {
        let is_version = |it: &str| it == "latest" || it.parse::<i32>().is_ok();
        let start = context_of(text).len();
        let (subject, version) = match text[start..].rsplit_once(':') {
            Some((name, last)) if is_version(last) => (&text[..start + name.len()], Some(last)),
            _ => (text, None),
        };
        let named = Named { subject: subject.into(), version: version.map(str::to_owned) };
        (subject.len() > start).then_some(named).ok_or("the subject has no name")
    }

    fn subject_path(&self) -> String {
        format!("/subjects/{}", utf8_percent_encode(&self.subject, NON_ALPHANUMERIC))
    }

    /// The default is the latest version.
    fn version_path(&self) -> String {
        format!("{}/versions/{}", self.subject_path(), self.version.as_deref().unwrap_or("latest"))
    }
}

impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.version {
            Some(version) => write!(f, "version {version} of subject `{}`", self.subject),
            None => write!(f, "subject `{}`", self.subject),
        }
    }
}

/// The prefix `:.context:` of a subject. It is empty in the default context.
pub(super) fn context_of(subject: &str) -> &str {
    let length = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    length.map_or("", |length| &subject[..length + 3])
}

/// The subject that a reference in a schema of `referrer` means.
pub(super) fn referenced(referrer: &str, subject: &str) -> String {
    let context = if context_of(subject).is_empty() { context_of(referrer) } else { "" };
    format!("{context}{subject}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_last_number_is_a_version() {
        for (text, subject, version) in [
            ("a:b", "a:b", None),
            ("a:1:latest", "a:1", Some("latest")),
            (":.team:7", ":.team:7", None),
            (":.team:a:2", ":.team:a", Some("2")),
        ] {
            let named = Named::parse(text).unwrap();
            assert_eq!((&*named.subject, named.version.as_deref()), (subject, version));
        }
        assert!(["", ":1", ":.team:"].iter().all(|it| Named::parse(it).is_err()));
    }
}
