//! Avro, Protobuf and JSON Schema for the schema registry: parsing, identity, compatibility, the
//! validation of records, and their conversion to and from JSON.
//!
//! Schemas and records come from clients, and a panic ends the node. So every function bounds the
//! size, depth and work of its input before a library sees it, and needs less than 2 MiB of stack.
//! A call can still take about a second, so it belongs on a plain thread and not on a shard.
//! The crate never reads a clock, starts a thread, or opens a file or URL.

mod avro;
mod check;
mod checker;
mod error;
mod json;
mod json_schema;
mod limits;
mod logical;
mod output;
mod protobuf;
mod text;
mod walk;
mod wire;

use ring::digest;

use avro::Avro;
pub use checker::Checker;
pub use error::{DataError, SchemaError};
use json::Json;
use json_schema::JsonSchema;
pub use json_schema::Workspace;
pub use limits::{DEPTH_MAX, FILES_MAX, TOTAL_MAX_BYTES};
use output::Output;
use protobuf::Protobuf;
pub use protobuf::{pin_message_indexes, unpinned};
pub use walk::Budget;
pub use wire::{frame, unframe, Framed, SchemaId};

/// The compatibility levels of a subject, as the registry's API names them.
pub const COMPATIBILITY_LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
];

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    Avro,
    Json,
    Protobuf,
}

impl Format {
    pub const ALL: [Format; 3] = [Format::Avro, Format::Json, Format::Protobuf];

    /// The value of `schemaType` in the registry's API.
    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Json => "JSON",
            Format::Protobuf => "PROTOBUF",
        }
    }

    /// The reverse of [`Format::name`].
    pub fn named(name: &str) -> Option<Format> {
        Format::ALL.into_iter().find(|format| format.name() == name)
    }
}

/// A schema that another one refers to, under the name of the reference.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    pub name: &'a str,
    pub text: &'a str,
}

/// A valid schema with its references resolved.
pub struct Schema {
    text: String,
    body: Body,
}

enum Body {
    Avro(Box<Avro>),
    Json(Box<JsonSchema>),
    Protobuf(Box<Protobuf>),
}

impl Schema {
    /// Parses a schema. Protobuf may be text or a base64 `FileDescriptorProto`.
    ///
    /// `imports` are the transitive references, each once, with dependencies first.
    pub fn parse(format: Format, text: &str, imports: &[Import]) -> Result<Schema, SchemaError> {
        limits::check_files(text, imports)?;
        Schema::build(format, text, imports).map_err(|it| text::suggest_format(it, format, text))
    }

    fn build(format: Format, text: &str, imports: &[Import]) -> Result<Schema, SchemaError> {
        let (text, body) = match format {
            Format::Avro => {
                let json = Json::parse(&text::without_comments(text))?;
                (json.compact(false), Body::Avro(Box::new(Avro::parse(&json, imports)?)))
            }
            Format::Json => {
                let json = Json::parse(text)?;
                (json.compact(false), Body::Json(Box::new(JsonSchema::parse(json, imports)?)))
            }
            Format::Protobuf => {
                let (text, protobuf) = Protobuf::parse(text, imports)?;
                (text, Body::Protobuf(Box::new(protobuf)))
            }
        };
        Ok(Schema { text, body })
    }

    /// Declares that no record of a top-level Avro `bytes` schema has a length. Otherwise it is
    /// recognized by its value, because release 0.3.0 writes one.
    pub fn with_raw_bytes(mut self, are_raw: bool) -> Schema {
        if let Body::Avro(avro) = &mut self.body {
            avro.has_raw_bytes = are_raw;
        }
        self
    }

    pub fn format(&self) -> Format {
        match self.body {
            Body::Avro(_) => Format::Avro,
            Body::Json(_) => Format::Json,
            Body::Protobuf(_) => Format::Protobuf,
        }
    }

    /// What the registry stores and returns: compact JSON in the author's key order, or Protobuf
    /// text. `normalize` sorts JSON keys, and Protobuf fields, imports and options.
    ///
    /// Parsing the result gives the same `fingerprint(normalize)`.
    pub fn text(&self, normalize: bool) -> String {
        match &self.body {
            _ if !normalize => self.text.clone(),
            Body::Protobuf(protobuf) => protobuf.normalized(),
            _ => Json::parse(&self.text).map_or_else(|_| self.text.clone(), |it| it.compact(true)),
        }
    }

    /// A hash of the format and the schema. For Avro, it is that of [`Schema::resolved`]; in other
    /// formats, the texts of imports do not count.
    ///
    /// It ignores white space, comments, the order of JSON keys, the spelling of fractions, and all
    /// that Avro's Java library changes when it prints a schema. With `normalize`, it also ignores
    /// the order of Protobuf fields and imports.
    pub fn fingerprint(&self, normalize: bool) -> [u8; 16] {
        match &self.body {
            Body::Avro(avro) => avro.fingerprint,
            Body::Json(json) => json.fingerprint,
            Body::Protobuf(protobuf) => {
                fingerprint(Format::Protobuf, &protobuf.identity(normalize))
            }
        }
    }

    /// What the fingerprint of a request must equal to share the id of this stored schema.
    ///
    /// Normalizing can change Protobuf's message indexes, but those of a stored schema are fixed.
    pub fn stored_fingerprint(&self, normalize: bool) -> [u8; 16] {
        match &self.body {
            Body::Protobuf(it) => fingerprint(Format::Protobuf, &it.stored_identity(normalize)),
            _ => self.fingerprint(normalize),
        }
    }

    /// Protobuf text without extensions and custom options, for `format=ignore_extensions`.
    pub fn without_extensions(&self) -> Option<String> {
        match &self.body {
            Body::Protobuf(protobuf) => Some(protobuf.without_extensions()),
            _ => None,
        }
    }

    /// The base64 `FileDescriptorProto` of a Protobuf schema, for `format=serialized`.
    pub fn serialized(&self) -> Option<String> {
        match &self.body {
            Body::Protobuf(protobuf) => Some(protobuf.serialized()),
            _ => None,
        }
    }

    /// An Avro schema with its references inlined, for `format=resolved`.
    pub fn resolved(&self) -> Option<String> {
        match &self.body {
            Body::Avro(avro) => avro.print(false).ok(),
            _ => None,
        }
    }

    /// Runs the checks that only a new schema must pass. [`Schema::parse`] leaves them out, so that
    /// stored schemas stay readable.
    pub fn validate(&self) -> Result<(), SchemaError> {
        match &self.body {
            Body::Avro(avro) => avro.flaw.clone().map_or(Ok(()), Err),
            _ => Ok(()),
        }
    }

    /// Why this schema cannot read data written with `writer`; empty if it can.
    ///
    /// Each of the at most 20 problems names a path and a rule. Schemas of different formats are
    /// incompatible, and so are those whose comparison exceeds the limit of work.
    pub fn problems_reading(&self, writer: &Schema) -> Vec<String> {
        match (&self.body, &writer.body) {
            (Body::Avro(reader), Body::Avro(writer)) => reader.problems_reading(writer),
            (Body::Json(reader), Body::Json(writer)) => reader.problems_reading(writer),
            (Body::Protobuf(reader), Body::Protobuf(writer)) => reader.problems_reading(writer),
            _ => {
                let (reader, writer) = (self.format().name(), writer.format().name());
                vec![format!("/: the reader's format is {reader}, but the writer's is {writer}")]
            }
        }
    }

    /// Converts a record to compact JSON of at most `DECODED_MAX_BYTES`.
    ///
    /// `payload` and `indexes` are those of [`Framed`]. A JSON record is not validated.
    pub fn decode(&self, payload: &[u8], indexes: Option<&[u8]>) -> Result<String, DataError> {
        limits::check_record(payload)?;
        let mut output = Output::default();
        match &self.body {
            Body::Avro(avro) => avro.decode(payload, &mut output)?,
            Body::Json(_) => {
                let text = str::from_utf8(payload).map_err(DataError::invalid)?;
                output.raw(Json::parse_record(text)?.compact(false))?;
            }
            Body::Protobuf(protobuf) => protobuf.decode(payload, indexes, &mut output)?,
        }
        Ok(output.finish())
    }

    /// Validates JSON and converts it to the payload for [`frame`], with Protobuf's message
    /// indexes.
    ///
    /// `message` is the Protobuf message's name, with or without the package. The default is the
    /// first message. Equal values give equal bytes in Avro and Protobuf, whatever the order of
    /// their members. A JSON record keeps that order.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, DataError> {
        limits::check_record(json.as_bytes())?;
        let json = Json::parse_record(json)?;
        match &self.body {
            Body::Avro(avro) => avro.encode(&json),
            Body::Json(schema) => {
                let record = json.compact(false).into_bytes();
                schema.validate(&record).map(|()| record)
            }
            Body::Protobuf(protobuf) => protobuf.encode(&json, message),
        }
    }
}

impl std::fmt::Debug for Schema {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple(self.format().name()).field(&self.text).finish()
    }
}

/// SHA-256, cut to 16 bytes.
fn fingerprint(format: Format, canonical: &str) -> [u8; 16] {
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(format.name().as_bytes());
    context.update(canonical.as_bytes());
    let hash = context.finish();
    std::array::from_fn(|at| hash.as_ref()[at])
}

const _: () = {
    const fn is_shared_between_threads<T: Send + Sync>() {}
    is_shared_between_threads::<Schema>();
};
