//! Encodes the keys and values of one write with the schemas that `key_subject` and `value_subject` name.
//!
//! Each gets the latest version of its subject, and null stays null. It registers no schema. Parsing and
//! encoding run on a plain thread.

use record_text::json::Described;
use shards::config::schema_rules::{SchemaRules, SubjectName};
use shards::metadata::Topic;

use crate::api::schemas::{self, Encoder};
use crate::api::Call;
use crate::error::{Error, Result};

const PARTS: [&str; 2] = ["key", "value"];

/// For the key and the value.
pub(super) struct Encoding([Option<Encoder>; 2]);

impl Encoding {
    pub(super) async fn of(call: &Call, topic: &Topic) -> Result<Encoding> {
        let strategies = SchemaRules::of(&topic.configs).map_or([None; 2], |it| it.strategies);
        let mut encoders = [None, None];
        for ((encoder, part), strategy) in encoders.iter_mut().zip(PARTS).zip(strategies) {
            let Some(subject) = call.query.text(&format!("{part}_subject")) else { continue };
            // With these strategies, the subject says which message of a Protobuf schema is meant.
            let message = match strategy {
                Some(SubjectName::Record) => Some(subject),
                Some(SubjectName::TopicAndRecord) => {
                    subject.strip_prefix(&format!("{}-", topic.name))
                }
                Some(SubjectName::Topic) | None => None,
            };
            *encoder = Some(schemas::encoder(call, subject, message.map(str::to_owned)).await?);
        }
        Ok(Encoding(encoders))
    }

    /// `number` counts the records of the request, from 1.
    pub(super) fn apply(&self, record: &mut Described, number: usize) -> Result<()> {
        let fields = [&mut record.key, &mut record.value];
        for ((field, encoder), part) in fields.into_iter().zip(&self.0).zip(PARTS) {
            let (Some(json), Some(encode)) = (field, encoder) else { continue };
            *json = encode(json).map_err(|Error { message, .. }| {
                Error::invalid(format!(
                    "The {part} of record {number} {message}. Nothing is written."
                ))
            })?;
        }
        Ok(())
    }
}
