//! `consume --decode`: turns keys and values in Confluent's wire format into JSON.
//!
//! A fault of a record or of its schema is a warning, and the field stays as it is. A fault of the
//! registry, or a denial, is an error, because the record could be decoded later.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use clap::{Arg, ArgMatches};
use net::records::Record;
use record_text::schema::{fields, Field};
use schemas::{DataError, Schema, SchemaId};
use serde::de::IgnoredAny;
use uuid::Uuid;

use super::address;
use super::registry::Registry;
use crate::cli::convert::Decoder;
use crate::cli::output::note;
use crate::cli::topic::flags::switch;
use crate::failure::Failure;

/// Binary data without a schema may seem to name ever new ones.
const SCHEMAS_MAX: usize = 1000;
/// A missing schema may still arrive, for example through a link.
const MISSING_FOR: Duration = Duration::from_secs(1);
const WARNINGS_MAX: usize = 20;

pub(crate) fn consume_flags() -> [Arg; 2] {
    let help = "Print keys and values that have a schema (Avro, Protobuf or JSON Schema) as JSON; \
                with --output json, add them as key_decoded and value_decoded";
    [switch("decode", help), address::flag().requires("decode")]
}

/// Fails at once if the registry cannot be reached.
pub(crate) fn decoder(matches: &ArgMatches, prints_keys: bool) -> Result<Option<Decoder>, Failure> {
    if !matches.get_flag("decode") {
        return Ok(None);
    }
    let mut registry = Registry::of(matches)?;
    registry
        .get::<IgnoredAny>("/schemas/types")?
        .map_err(|it| it.hint("check the URL of the registry"))?;
    let mut decoding = Decoding { registry, schemas: BTreeMap::new(), warned: BTreeSet::new() };
    Ok(Some(Box::new(move |topic: &str, partition, record: &Record<'_>| {
        let ([key, value], offset) = (fields(record), record.offset);
        // Plain keys are usual beside values with a schema.
        let key =
            key.filter(|(data, header)| prints_keys && schemas::unframe(data, *header).is_some());
        let value = value.or(record.value.map(|_| Field::default()));
        let mut decode = |name, field: Option<Field<'_>>| match field {
            Some(field) => decoding.decode(Place { topic, partition, offset, name }, field),
            None => Ok(None),
        };
        Ok([decode("key", key)?, decode("value", value)?])
    })))
}

struct Decoding {
    registry: Registry,
    /// By topic and name of the field, because an id may differ from context to context.
    schemas: BTreeMap<(String, &'static str, SchemaId), Loaded>,
    warned: BTreeSet<(String, &'static str, Cause)>,
}

/// A schema, or why and when it was missing.
type Loaded = Result<Schema, (Failure, Instant)>;

#[derive(Clone, Copy)]
struct Place<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    /// `key` or `value`.
    name: &'static str,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    NoPrefix,
    NoSchema(SchemaId),
    Mismatch(SchemaId),
    TooLarge,
}

impl Decoding {
    fn decode(
        &mut self,
        place: Place<'_>,
        (data, header): Field<'_>,
    ) -> Result<Option<String>, Failure> {
        let Some(framed) = schemas::unframe(data, header) else {
            self.warn(place, Cause::NoPrefix, "it names no schema");
            return Ok(None);
        };
        let (Place { topic, name, .. }, id) = (place, framed.id);
        let named = || match id {
            SchemaId::Id(id) => ("ids", id.to_string()),
            SchemaId::Guid(guid) => ("guids", Uuid::from_bytes(guid).to_string()),
        };
        let key = (topic.to_owned(), name, id);
        let is_old = |it: &Loaded| it.as_ref().is_err_and(|(_, at)| at.elapsed() > MISSING_FOR);
        if self.schemas.get(&key).is_none_or(is_old) {
            if self.schemas.len() == SCHEMAS_MAX {
                self.schemas.clear();
            }
            let (kind, id) = named();
            let loaded =
                self.registry.load(&format!("/schemas/{kind}/{id}?subject={topic}-{name}"));
            let loaded = loaded.map_err(|it| {
                it.detail(format!("{place} needs schema {id}, and is not printed"))
            })?;
            let loaded = loaded.map(|(_, schema)| schema).map_err(|it| (it, Instant::now()));
            self.schemas.insert(key.clone(), loaded);
        }
        let decoded =
            self.schemas[&key].as_ref().map(|it| it.decode(framed.payload, framed.indexes));
        let (cause, reason) = match decoded {
            Ok(Ok(json)) => return Ok(Some(json)),
            Ok(Err(DataError::TooLarge(reason))) => (Cause::TooLarge, reason),
            Ok(Err(error)) => {
                (Cause::Mismatch(id), format!("it does not match schema {}: {error}", named().1))
            }
            Err((failure, _)) => {
                (Cause::NoSchema(id), format!("it names schema {}; {}", named().1, failure.message))
            }
        };
        self.warn(place, cause, &reason);
        Ok(None)
    }

    fn warn(&mut self, place: Place<'_>, cause: Cause, reason: &str) {
        if self.warned.len() < WARNINGS_MAX
            && self.warned.insert((place.topic.into(), place.name, cause))
        {
            note(&format!("warning: {place} and others like it are not decoded: {reason}"));
            if self.warned.len() == WARNINGS_MAX {
                note("warning: further records that are not decoded get no warning");
            }
        }
    }
}

impl std::fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Place { topic, partition, offset, name } = self;
        write!(f, "the {name} at offset {offset} of partition {partition} of `{topic}`")
    }
}
