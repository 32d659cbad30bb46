//! The subjects of a schema registry in files of definitions: their format, and their export.
//!
//! A version's number in a file is only a label for references, because each registry numbers its versions itself.
//! It uses only Confluent's REST API. Without the Cargo feature `schema-registry`, `absent.rs` replaces this module.

mod compare;
mod execute;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Write as _;
use std::path::Path;

use admin::names::name;
use clap::{Arg, ArgMatches};
use schemas::{Format, COMPATIBILITY_LEVELS};
use serde::Deserialize;
use serde_json::Value;

pub(super) use self::compare::Registrar;
use super::export::{begin, is_plain, quoted};
use super::files::Fields;
use super::model::{Kind, Scope, Source, SCHEMAS_TOPIC};
use crate::cli::access::security::encoded;
use crate::cli::output::note;
use crate::cli::schema::registry::{Reference, Registry};
use crate::cli::schema::{address, register};
use crate::cli::topic::flags::within;
use crate::failure::{Exit, Failure};
use crate::input::text;

const PAGE_SIZE: usize = 1_000;

pub(super) struct Subject {
    compatibility: Option<String>,
    /// By their labels.
    versions: BTreeMap<i32, (Content, Source)>,
}

#[derive(Clone, PartialEq, Deserialize)]
struct Content {
    #[serde(rename = "schemaType", default = "avro")]
    format: String,
    schema: String,
    #[serde(default)]
    references: Vec<Reference>,
}

fn avro() -> String {
    Format::Avro.name().into()
}

/// A live version in the registry.
#[derive(Deserialize)]
struct Stored {
    subject: String,
    version: i32,
    #[serde(flatten)]
    content: Content,
    metadata: Option<Value>,
    #[serde(rename = "ruleSet")]
    rule_set: Option<Value>,
}

/// By subject and version.
type Live = BTreeMap<String, BTreeMap<i32, Stored>>;

pub(super) fn flags() -> [Arg; 1] {
    [address::flag()]
}

pub(super) fn parse(fields: &mut Fields<'_>) -> Result<Subject, Failure> {
    let level = |text: &str| {
        let found = COMPATIBILITY_LEVELS.iter().find(|it| it.eq_ignore_ascii_case(text));
        found
            .map(|it| it.to_string())
            .ok_or_else(|| format!("choose from {}", COMPATIBILITY_LEVELS.join(", ")))
    };
    let (compatibility, mut versions) = (fields.optional("compatibility", level)?, BTreeMap::new());
    for mut fields in fields.tables("versions")? {
        let next = versions.last_key_value().map_or(1, |(last, _): (&i32, _)| last + 1);
        let label = fields.optional("version", within(next..=i32::MAX - 1))?.unwrap_or(next);
        versions.insert(label, (content(&mut fields)?, fields.finish()?));
    }
    match versions.is_empty() {
        true => Err(fields.missing("versions")),
        false => Ok(Subject { compatibility, versions }),
    }
}

fn content(fields: &mut Fields<'_>) -> Result<Content, Failure> {
    let format = |text: &str| {
        Format::named(&text.to_ascii_uppercase())
            .map(Format::name)
            .ok_or("choose from avro, protobuf, json")
    };
    let format = fields.optional("type", format)?;
    let inline = fields.optional("schema", |text| Ok::<_, Infallible>(text.to_owned()))?;
    let directory = fields.file.path.parent().unwrap_or(Path::new(""));
    let read = |name: &str| {
        let path = directory.join(name);
        let schema = text::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok::<_, String>((register::format_of(&path, &schema), schema))
    };
    let (guessed, schema) = match (inline, fields.optional("file", read)?) {
        (Some(schema), None) => (None, schema),
        (None, Some(found)) => found,
        _ => return Err(fields.source.mistake("", "a version needs either `schema` or `file`")),
    };
    let mut references = Vec::new();
    for mut fields in fields.tables("references")? {
        references.push(Reference {
            name: fields.required("name", name)?,
            subject: fields.required("subject", name)?,
            version: fields.required("version", within(1..=i32::MAX))?,
        });
        fields.finish()?;
    }
    let format = format.or(guessed).ok_or_else(|| fields.missing("type"))?;
    Ok(Content { format: format.into(), schema, references })
}

/// None if nothing suggests that the cluster has a registry.
pub(super) fn export(
    matches: &ArgMatches,
    has_topic: Option<bool>,
    scope: &Scope,
) -> Result<Option<String>, Failure> {
    let mut registry = Registry::of(matches)?;
    let is_expected = has_topic == Some(true) || address::is_named(matches)?;
    let live = match list(&mut registry) {
        Err(failure) if failure.is_disconnect && !is_expected => return Ok(None),
        listed => listed?,
    };
    check_owner(matches, has_topic, &live)?;
    let mut out = String::new();
    for (subject, versions) in live.iter().filter(|(name, _)| scope.contains(Kind::Subject, name)) {
        begin(&mut out, Kind::Subject, subject);
        own_level(&mut registry, subject)?
            .inspect(|it| _ = writeln!(out, "compatibility = {}", quoted(it)));
        if versions.values().any(|it| it.metadata.is_some() || it.rule_set.is_some()) {
            note(&format!(
                "warning: the metadata and rules of subject {} are not exported",
                quoted(subject)
            ));
        }
        for (number, Stored { content, .. }) in versions {
            let format = quoted(&content.format.to_ascii_lowercase());
            _ = writeln!(out, "\n[[subjects.versions]]\nversion = {number}\ntype = {format}");
            let references = Vec::from_iter(content.references.iter().map(|it| {
                let (name, subject, version) = (quoted(&it.name), quoted(&it.subject), it.version);
                format!("{{ name = {name}, subject = {subject}, version = {version} }}")
            }));
            if !references.is_empty() {
                _ = writeln!(out, "references = [{}]", references.join(", "));
            }
            _ = writeln!(out, "schema = {}", verbatim(&content.schema));
        }
    }
    Ok(Some(out))
}

/// The default address may be that of another cluster on the same host. `has_topic` says whether this cluster has
/// the registry's topic.
fn check_owner(matches: &ArgMatches, has_topic: Option<bool>, live: &Live) -> Result<(), Failure> {
    if has_topic != Some(false) || live.is_empty() || address::is_named(matches)? {
        return Ok(());
    }
    let message = "the schema registry at the default address may belong to another cluster";
    Err(Failure::new(Exit::Failed, message)
        .detail(format!("it has schemas, but this cluster has no topic {SCHEMAS_TOPIC}"))
        .hint("name this cluster's registry with --schema-registry"))
}

/// A string of TOML without escapes, if the text allows that.
fn verbatim(text: &str) -> String {
    let is_literal = text.chars().all(|it| is_plain(it) || it == '\n' || it == '\t');
    match is_literal && !text.contains("'''") && !text.ends_with('\'') {
        true => format!("'''\n{text}'''"),
        false => quoted(text),
    }
}

/// All live versions that the caller may see, in all contexts.
fn list(registry: &mut Registry) -> Result<Live, Failure> {
    let (mut live, mut offset) = (Live::new(), 0);
    loop {
        let path =
            format!("/schemas?subjectPrefix={}&offset={offset}&limit={PAGE_SIZE}", encoded(":*:"));
        let (page, mut is_new): (Vec<Stored>, _) = (registry.get(&path)??, false);
        offset += page.len();
        for stored in page {
            is_new |= live
                .entry(stored.subject.clone())
                .or_default()
                .insert(stored.version, stored)
                .is_none();
        }
        if !is_new {
            return Ok(live);
        }
    }
}

fn own_level(registry: &mut Registry, subject: &str) -> Result<Option<String>, Failure> {
    level(registry, &format!("/config/{}?defaultToGlobal=false", encoded(subject)))
}

fn level(registry: &mut Registry, path: &str) -> Result<Option<String>, Failure> {
    let config = registry.get::<Value>(path)?.unwrap_or_default();
    Ok(config["compatibilityLevel"].as_str().map(str::to_owned))
}
