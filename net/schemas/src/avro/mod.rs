//! Avro schemas, as a graph of types.
//!
//! apache-avro reads the binary encoding, but does not parse the client's text. Its
//! parser reports no lines, rejects the invalid defaults that old schemas have, and copies a type
//! once for each of its aliases, which lets a megabyte of text take gigabytes. So [`parse`] builds
//! this graph, and [`binary`] derives the library's schema from it.

mod binary;
mod compatibility;
mod decode;
mod encode;
mod parse;
mod scalar;

use std::collections::BTreeSet;

use indexmap::{IndexMap, IndexSet};

use crate::json::Json;
use crate::logical::Time;
use crate::text::without_comments;
use crate::{Format, Import, SchemaError};

/// The members of the logical type `duration`, each a little-endian `u32`.
const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

pub(crate) struct Avro {
    pub(crate) fingerprint: [u8; 16],
    /// Types refer to each other by their position here.
    types: Vec<Type>,
    root: usize,
    binary: apache_avro::Schema,
}

struct Type {
    /// The full name of a named type, and otherwise a word like `int` or `array`.
    name: String,
    /// Full names.
    aliases: BTreeSet<String>,
    kind: Kind,
    logical: Option<Logical>,
}

enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(IndexMap<String, Field>),
    Enum { symbols: IndexSet<String>, has_default: bool },
    Fixed(usize),
}

struct Field {
    type_: usize,
    aliases: BTreeSet<String>,
    /// It is validated only when a record or a comparison needs it.
    default: Option<Json>,
}

#[derive(Clone, Copy)]
enum Logical {
    Time { time: Time, unit_ns: i128 },
    Decimal { precision: usize, scale: usize },
    Uuid,
    Duration,
}

impl Avro {
    pub(crate) fn parse(mut json: Json, imports: &[Import]) -> Result<Avro, SchemaError> {
        let mut parser = parse::Parser::default();
        for import in imports {
            let parsed = Json::parse(&without_comments(import.text))
                .and_then(|mut json| parser.file(&mut json));
            parsed.map_err(|error| error.in_import(import.name))?;
        }
        let root = parser.file(&mut json)?;
        let types = parser.finish();
        let binary = binary::schema(&types, root)?;
        let fingerprint = crate::fingerprint(Format::Avro, &json.compact(true));
        Ok(Avro { fingerprint, types, root, binary })
    }
}

impl Type {
    fn new(name: &str, kind: Kind) -> Type {
        Type { name: name.to_string(), aliases: BTreeSet::new(), kind, logical: None }
    }

    fn is_named(&self) -> bool {
        matches!(self.kind, Kind::Record(_) | Kind::Enum { .. } | Kind::Fixed(_))
    }

    fn simple_name(&self) -> &str {
        self.name.rsplit('.').next().unwrap_or_default()
    }
}
