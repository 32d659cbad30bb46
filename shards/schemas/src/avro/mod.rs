//! Avro schemas, as a graph of types.
//!
//! apache-avro reads the binary encoding, but does not parse the client's text. Its
//! parser reports no lines, rejects the invalid defaults that old schemas have, and copies a type
//! once for each of its aliases, which lets a megabyte of text take gigabytes. So [`parse`] builds
//! this graph, and [`binary`] derives the library's schema from it.

mod attributes;
mod binary;
mod compatibility;
mod decode;
mod encode;
mod layout;
mod parse;
mod print;
mod scalar;

use indexmap::{IndexMap, IndexSet};

use crate::json::Json;
use crate::logical::Time;
use crate::text::without_comments;
use crate::{Format, Import, SchemaError};
use attributes::Attributes;
pub(crate) use layout::Layout;

/// The members of the logical type `duration`, each a little-endian `u32`.
const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

pub(crate) struct Avro {
    pub(crate) fingerprint: [u8; 16],
    /// Why Java clients cannot parse the schema. Only a stored schema may have a flaw.
    pub(crate) flaw: Option<SchemaError>,
    /// See [`crate::Schema::with_raw_bytes`].
    pub(crate) has_raw_bytes: bool,
    /// Whether two files define one name differently.
    has_conflict: bool,
    /// Types refer to each other by their position here.
    types: Vec<Type>,
    root: usize,
    binary: apache_avro::Schema,
}

struct Type {
    /// The full name of a named type, and otherwise a word like `int` or `array`.
    name: String,
    /// Whether a record is declared as `error`.
    is_error: bool,
    attributes: Attributes,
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
    Enum { symbols: IndexSet<String>, default: Option<usize> },
    Fixed(usize),
}

struct Field {
    type_: usize,
    attributes: Attributes,
    /// It is validated only when a record or a comparison needs it.
    default: Option<Json>,
    /// `None` for `ascending`.
    order: Option<Json>,
}

#[derive(Clone, Copy)]
enum Logical {
    Time { time: Time, unit_ns: i128 },
    Decimal { precision: usize, scale: usize },
    Uuid,
    Duration,
}

impl Avro {
    pub(crate) fn parse(json: &Json, imports: &[Import]) -> Result<Avro, SchemaError> {
        let mut parser = parse::Parser::default();
        for import in imports {
            let parsed =
                Json::parse(&without_comments(import.text)).and_then(|json| parser.file(&json));
            parsed.map_err(|error| error.in_import(import.name))?;
        }
        // The imports are stored already.
        parser.flaw.take_if(|_| !parser.has_conflict);
        let root = parser.file(json)?;
        let mut avro = Avro {
            fingerprint: [0; 16],
            flaw: parser.flaw,
            has_raw_bytes: false,
            has_conflict: parser.has_conflict,
            binary: binary::schema(&parser.types, root)?,
            types: parser.types,
            root,
        };
        avro.fingerprint = crate::fingerprint(Format::Avro, &avro.print(true)?);
        Ok(avro)
    }

    /// The full name of the outermost type, if it has one.
    pub(crate) fn name(&self) -> Option<&str> {
        Some(&self.types[self.root]).filter(|it| it.is_named()).map(|it| &*it.name)
    }
}

impl Type {
    fn new(name: &str, kind: Kind) -> Type {
        Type {
            name: name.to_string(),
            is_error: false,
            attributes: Attributes::default(),
            kind,
            logical: None,
        }
    }

    fn is_named(&self) -> bool {
        matches!(self.kind, Kind::Record(_) | Kind::Enum { .. } | Kind::Fixed(_))
    }

    /// The value of `type` in the definition.
    fn word(&self) -> &str {
        match self.kind {
            Kind::Record(_) if self.is_error => "error",
            Kind::Record(_) => "record",
            Kind::Enum { .. } => "enum",
            Kind::Fixed(_) => "fixed",
            _ => &self.name,
        }
    }

    fn namespace(&self) -> &str {
        self.name.rsplit_once('.').map_or("", |(namespace, _)| namespace)
    }

    fn simple_name(&self) -> &str {
        self.name.rsplit('.').next().unwrap_or_default()
    }
}
