//! Turns keys and values in Confluent's wire format into JSON and back, for the console. For plain threads only.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use schemas::{Schema, SchemaId};

use crate::log::follower::Shared;
use crate::names::{self, Visible};
use crate::routes::by_id;
use crate::state::Clue;
use crate::stored::{Bundle, Meaning};

/// One decoder parses no more schemas than this, and no more of their text.
const SCHEMAS_MAX: usize = 256;
const PARSED_MAX_BYTES: usize = 8 << 20;

/// It keeps the schemas that it has parsed, so it should serve one request.
pub struct Decoder {
    state: Shared,
    visible: Visible,
    /// By context, in which references are resolved, and meaning.
    parsed: BTreeMap<(String, Meaning), Result<Schema, String>>,
    parsed_bytes: usize,
}

pub struct Decoded {
    /// None if the record names an unknown GUID.
    pub schema_id: Option<i32>,
    /// The JSON, or why there is none.
    pub json: Result<String, String>,
}

/// Writes JSON in the wire format of one schema.
pub struct Encoder {
    id: i32,
    schema: Schema,
}

/// Why a schema cannot be used, or why a record does not match it.
#[derive(Debug)]
pub struct Unencodable(pub String);

impl Encoder {
    /// `message` names a Protobuf message. The default is the first one.
    pub fn encode(&self, json: &[u8], message: Option<&str>) -> Result<Vec<u8>, Unencodable> {
        let json = str::from_utf8(json).map_err(|_| Unencodable("it is not UTF-8".into()))?;
        let payload = self.schema.encode(json, message);
        Ok(schemas::frame(self.id, &payload.map_err(|error| Unencodable(error.to_string()))?))
    }
}

impl Decoder {
    /// For a version of a subject that the client may read.
    pub fn encoder(&self, subject: &str, number: i32) -> Result<Encoder, Unencodable> {
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        let version = state.subjects.get(subject).and_then(|versions| versions.get(&number));
        let version = version
            .filter(|_| state.is_readable(subject, number, &self.visible))
            .ok_or_else(|| Unencodable("this version does not exist".into()))?;
        let (id, bundle) = (version.id, state.bundle(subject, &version.schema));
        drop(state);
        let schema = bundle.and_then(|it| it.parse());
        Ok(Encoder { id, schema: schema.map_err(|error| Unencodable(error.message))? })
    }

    pub(crate) fn new(state: Shared, visible: Visible) -> Decoder {
        Decoder { state, visible, parsed: BTreeMap::new(), parsed_bytes: 0 }
    }

    /// Whether it takes no further schema.
    pub fn is_full(&self) -> bool {
        self.parsed.len() >= SCHEMAS_MAX || self.parsed_bytes >= PARSED_MAX_BYTES
    }

    /// `subject` is `TOPIC-key` or `TOPIC-value`, and `header` the value of `__key_schema_id` or `__value_schema_id`. None
    /// if the data names no schema.
    pub fn decode(&mut self, subject: &str, data: &[u8], header: Option<&[u8]>) -> Option<Decoded> {
        let framed = schemas::unframe(data, header)?;
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        let (clue, named) = match framed.id {
            SchemaId::Id(id) => (Clue::Id(id), Some(id)),
            SchemaId::Guid(guid) => (state.clue_of_guid(guid), None),
        };
        let (subject, _, version) = match by_id::choose(&state, clue, subject, &self.visible) {
            Ok(found) => found,
            Err(error) => return Some(Decoded { schema_id: named, json: Err(error.message) }),
        };
        let (schema_id, key) =
            (Some(version.id), (names::split(subject).0.to_owned(), version.schema.meaning()));
        let bundle =
            (!self.parsed.contains_key(&key)).then(|| state.bundle(subject, &version.schema));
        drop(state);
        if let Some(bundle) = bundle {
            if self.is_full() {
                let why = "These records have too many different schemas. Read fewer at once.";
                return Some(Decoded { schema_id, json: Err(why.to_owned()) });
            }
            let files = bundle.iter().flat_map(Bundle::files);
            self.parsed_bytes += files.map(|it| it.text.len()).sum::<usize>();
            self.parsed.insert(
                key.clone(),
                bundle.and_then(|it| it.parse()).map_err(|error| error.message),
            );
        }
        let schema = self.parsed[&key].as_ref().map_err(String::clone);
        let json = schema.and_then(|it| {
            it.decode(framed.payload, framed.indexes).map_err(|error| error.to_string())
        });
        Some(Decoded { schema_id, json })
    }
}
