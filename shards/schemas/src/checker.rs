//! Checks records against a schema without converting them, for a broker that validates its input.
//!
//! Avro and Protobuf records are walked in place, with a table that has only what determines the
//! bytes. A valid record costs no allocation, except for Protobuf's required fields. JSON records
//! reuse the buffers of a [`Workspace`]. With a small [`Budget`], a check may therefore run on a shard.

use std::task::{ready, Poll};

use crate::error::shorten;
use crate::json::Json;
use crate::json_schema::{Validator, Workspace};
use crate::walk::Budget;
use crate::{avro, protobuf, Body, DataError, Framed, Schema};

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
    Json(Validator),
    Protobuf(protobuf::Layout),
}

impl Checker {
    /// For JSON, it builds the other readings, which can take as long as parsing.
    pub fn new(schema: Schema) -> Checker {
        let (name, size_bytes, form) = match schema.body {
            Body::Avro(avro) => {
                let layout = avro::Layout::new(&avro);
                (avro.name().map(str::to_owned), layout.size_bytes(), Form::Avro(layout))
            }
            Body::Json(json) => {
                let root = Json::parse(&schema.text).ok();
                let title = root.as_ref().and_then(|it| it.get("title")?.as_str());
                let validator = json.new_validator();
                let size_bytes = validator.size_bytes() + title.map_or(0, str::len);
                (title.map(str::to_owned), size_bytes, Form::Json(validator))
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

    /// Such a check takes about a step for each byte, which is ten times as much as the others.
    pub fn is_json(&self) -> bool {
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
    /// says nothing about the record. A long check of JSON pauses, and continues when it is called
    /// with the same arguments.
    #[inline]
    pub fn check(
        &self,
        record: &Framed<'_>,
        budget: &mut Budget,
        workspace: &mut Workspace,
    ) -> Poll<Result<(), DataError>> {
        let (payload, steps) = (record.payload, record.payload.len() / STEP_BYTES);
        let checked = match &self.form {
            Form::Avro(layout) => budget.spend(steps).and_then(|()| layout.check(payload, budget)),
            Form::Json(validator) => ready!(validator.poll(payload, budget, workspace)),
            Form::Protobuf(layout) => {
                budget.spend(steps).and_then(|()| layout.check(record, budget))
            }
        };
        Poll::Ready(checked.map_err(|error| reported(*error, budget)))
    }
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
