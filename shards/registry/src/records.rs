//! The records of `_schemas`, which are Confluent's JSON. Pure.
//!
//! Reading accepts any spelling of a key, and Redpanda's further fields. It parses no schema.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{json, Value};

use crate::stored::{Digest, Fields, Stored};

/// The subject of the NOOP key under which [`Ids`] are stored. Other registries skip such records.
const IDS_SUBJECT: &str = "__chronik_ids";

/// An empty subject stands for the whole registry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(String, i32),
    Config(String),
    Mode(String),
    DeleteSubject(String),
    ClearSubject(String),
    Ids,
}

/// What a record does to its key.
pub(crate) enum Change {
    Tombstone,
    Version(Version),
    Config(Config),
    Mode(String),
    /// Soft-deletes the versions up to this one.
    DeleteUpTo(i32),
    Clear,
    Ids(Ids),
}

#[derive(Clone)]
pub(crate) struct Version {
    pub id: i32,
    pub schema: Arc<Stored>,
    pub is_deleted: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Config {
    #[serde(rename = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    pub level: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
}

/// The highest id that was ever given, and the log in which that is certain.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Ids {
    pub highest: i32,
    pub origin: String,
}

/// A record that was read.
pub(crate) enum Entry {
    /// The bytes of its key come last, if we would spell them differently.
    Known(Key, Change, Option<Bytes>),
    /// A NOOP or CONTEXT record of another registry.
    Meaningless,
    /// A control batch, such as the one that `repair` leaves for lost records.
    Gap,
    /// It may still name an id that is taken.
    Skipped(i32),
}

/// A key and its value, to be appended.
pub(crate) type Record = (Bytes, Option<Bytes>);

#[derive(Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
    /// Redpanda writes the offset that the record must get. One that got another has lost a race.
    seq: Option<i64>,
}

impl Key {
    pub(crate) fn encode(&self) -> Bytes {
        let (kind, subject) = match self {
            Key::Schema(subject, version) => {
                let subject = json!(subject);
                return format!(
                    r#"{{"keytype":"SCHEMA","subject":{subject},"version":{version},"magic":1}}"#
                )
                .into();
            }
            Key::Config(subject) => ("CONFIG", subject.as_str()),
            Key::Mode(subject) => ("MODE", subject.as_str()),
            Key::DeleteSubject(subject) => ("DELETE_SUBJECT", subject.as_str()),
            Key::ClearSubject(subject) => ("CLEAR_SUBJECT", subject.as_str()),
            Key::Ids => ("NOOP", IDS_SUBJECT),
        };
        let subject = json!(Some(subject).filter(|it| !it.is_empty()));
        format!(r#"{{"keytype":"{kind}","subject":{subject},"magic":0}}"#).into()
    }

    pub(crate) fn with(&self, value: &Value) -> Record {
        (self.encode(), Some(value.to_string().into()))
    }
}

impl Version {
    pub(crate) fn to_record(&self, subject: &str, number: i32) -> Record {
        let (mut value, base64) =
            (self.schema.to_json(), |it: &Digest| data_encoding::BASE64.encode(it));
        (value["subject"], value["version"]) = (json!(subject), json!(number));
        (value["id"], value["deleted"]) = (json!(self.id), json!(self.is_deleted));
        value["md5"] = json!(base64(&self.schema.guid));
        if let Some(fingerprint) = &self.schema.fingerprint {
            value["chronikFingerprint2"] = json!(base64(fingerprint));
        }
        Key::Schema(subject.to_owned(), number).with(&value)
    }
}

impl Entry {
    pub(crate) fn read(offset: i64, key: Option<&[u8]>, value: Option<&[u8]>) -> Entry {
        let known = || {
            let (bytes, fields): (_, KeyFields) = (key?, serde_json::from_slice(key?).ok()?);
            let subject = fields.subject.unwrap_or_default();
            let key = match fields.keytype.as_str() {
                "SCHEMA" => Key::Schema(subject, fields.version.filter(|it| *it > 0)?),
                "CONFIG" => Key::Config(subject),
                "MODE" => Key::Mode(subject),
                "DELETE_SUBJECT" => Key::DeleteSubject(subject),
                "CLEAR_SUBJECT" => Key::ClearSubject(subject),
                "NOOP" if subject == IDS_SUBJECT => Key::Ids,
                "NOOP" | "CONTEXT" => return Some(Entry::Meaningless),
                _ => return None,
            };
            let change = match value {
                None => Change::Tombstone,
                Some(_) if fields.seq.is_some_and(|seq| seq != offset) => return None,
                // Redpanda deletes whole subjects, whatever version it writes.
                Some(_) if fields.seq.is_some() && matches!(key, Key::DeleteSubject(_)) => {
                    Change::DeleteUpTo(i32::MAX)
                }
                Some(value) => change(&key, value)?,
            };
            let spelling = (key.encode() != bytes).then(|| Bytes::copy_from_slice(bytes));
            Some(Entry::Known(key, change, spelling))
        };
        #[derive(Deserialize)]
        struct Id {
            id: i32,
        }
        let id = || Some(serde_json::from_slice::<Id>(value?).ok()?.id);
        known().unwrap_or_else(|| Entry::Skipped(id().unwrap_or(0)))
    }
}

fn change(key: &Key, value: &[u8]) -> Option<Change> {
    let field = |name: &str| Some(serde_json::from_slice::<Value>(value).ok()?.get(name)?.clone());
    Some(match key {
        Key::Schema(..) => {
            let fields: Fields = serde_json::from_slice(value).ok()?;
            let (id, is_deleted) = (fields.id?, fields.deleted == Some(true));
            let counts_map_entries = fields.chronik_fingerprint.is_some();
            let mut schema = Stored::of(fields)?;
            if counts_map_entries {
                schema.text = schema.pinned_text().unwrap_or(schema.text);
            }
            Change::Version(Version { id, is_deleted, schema: Arc::new(schema) })
        }
        Key::Config(_) => Change::Config(serde_json::from_slice(value).ok()?),
        Key::Mode(_) => Change::Mode(field("mode")?.as_str()?.to_owned()),
        Key::DeleteSubject(_) => Change::DeleteUpTo(field("version")?.as_i64()?.try_into().ok()?),
        Key::ClearSubject(_) => Change::Clear,
        Key::Ids => Change::Ids(serde_json::from_slice(value).ok()?),
    })
}
