//! Checks records against a schema without converting them, for a broker that validates its input.
//!
//! Avro and Protobuf records are walked in place, with a table that has only what determines the
//! bytes. A valid record costs no allocation, except for Protobuf's required fields. With a small
//! [`Budget`], such a check may therefore run on a shard. JSON needs a tree, and so a plain thread.

use crate::error::shorten;
use crate::json::Json;
use crate::json_schema::JsonSchema;
use crate::limits::{check_record, Steps};
use crate::walk::{Budget, Walked};
use crate::{avro, protobuf, Body, DataError, Framed, Schema};

/// A step of JSON's validation takes as long as this many steps of a walk.
pub(crate) const JSON_STEP: usize = 16;
/// Building the two trees of a JSON record.
const JSON_BYTE_STEPS: usize = 2;
/// Checking that text is UTF-8 takes one step for this many bytes.
const STEP_BYTES: usize = 32;
/// Building an error, besides its path.
const ERROR_STEPS: usize = 64;

/// What is left of a [`Schema`] if it only checks records.
pub struct Checker {
    form: Form,
    /// Protobuf has one for each message instead.
    name: Option<String>,
    size_bytes: usize,
}

enum Form {
    Avro(avro::Layout),
    Json(Box<JsonSchema>),
    Protobuf(protobuf::Layout),
}

impl Checker {
    pub fn new(schema: Schema) -> Checker {
        let (name, size_bytes, form) = match schema.body {
            Body::Avro(avro) => {
                let layout = avro::Layout::new(&avro);
                (avro.name().map(str::to_owned), layout.size_bytes(), Form::Avro(layout))
            }
            Body::Json(json) => {
                let root = Json::parse(&schema.text).ok();
                let title = root.as_ref().and_then(|it| it.get("title")?.as_str());
                let size_bytes = json.size_bytes() + title.map_or(0, str::len);
                (title.map(str::to_owned), size_bytes, Form::Json(json))
            }
            Body::Protobuf(protobuf) => {
                let layout = protobuf::Layout::new(&protobuf);
                (None, layout.size_bytes(), Form::Protobuf(layout))
            }
        };
        Checker { form, name, size_bytes }
    }

    /// An estimate of its memory.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Whether [`Checker::check`] must not run on a shard, whatever its budget.
    pub fn needs_thread(&self) -> bool {
        matches!(self.form, Form::Json(_))
    }

    /// The name that Confluent's subject name strategies use: the full name of an Avro type or of
    /// the record's Protobuf message, or the title of a JSON schema.
    pub fn record_name(&self, record: &Framed<'_>) -> Option<&str> {
        match &self.form {
            Form::Protobuf(layout) => layout.name(record),
            _ => self.name.as_deref(),
        }
    }

    /// Whether the record is one value of the schema. If the budget is spent afterwards, the result
    /// says nothing about the record.
    #[inline]
    pub fn check(&self, record: &Framed<'_>, budget: &mut Budget) -> Result<(), DataError> {
        let checked = budget.spend(record.payload.len() / STEP_BYTES);
        let checked = checked.and_then(|()| match &self.form {
            Form::Avro(layout) => layout.check(record.payload, budget),
            Form::Json(schema) => check_json(schema, record.payload, budget),
            Form::Protobuf(layout) => layout.check(record, budget),
        });
        checked.map_err(|error| reported(*error, budget))
    }
}

fn check_json(schema: &JsonSchema, payload: &[u8], budget: &mut Budget) -> Walked {
    check_record(payload).map_err(DataError::from)?;
    budget.spend(payload.len() * JSON_BYTE_STEPS)?;
    let json = Json::parse_record(str::from_utf8(payload).map_err(DataError::invalid)?)?;
    let mut steps = Steps::leaving(budget.left() / JSON_STEP);
    let before = steps.spent();
    let validated = schema.validate_within(&json, &mut steps);
    budget.spend((steps.spent() - before).saturating_mul(JSON_STEP))?;
    Ok(validated?)
}

/// Each level of a path has copied the levels below it, so a long one is expensive.
#[cold]
fn reported(mut error: DataError, budget: &mut Budget) -> DataError {
    if let DataError::Invalid { field, .. } = &mut error {
        let _ = budget.spend(ERROR_STEPS + 4 * field.len());
        *field = shorten(field);
    }
    error
}
