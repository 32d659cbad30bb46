//! Reads a dead letter (KIP-1191) from a record, and separates the copy from the broker's headers.
//!
//! Anybody with Write on the dead-letter topic can forge a letter, so nothing in it is trusted. Pure.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use net::records::Record;
use serde_json::{json, Value};

const PREFIX: &[u8] = b"__dlq.errors.";
/// The broker writes these after the headers of the copy, which may have the same names.
const FIELDS: [&str; 6] = ["topic", "partition", "offset", "group", "delivery.count", "message"];
/// Longer texts are cut for display. No topic has a longer name.
const TEXT_MAX_BYTES: usize = 255;
const KEY_SHOWN_BYTES: usize = 64;

/// The position of a letter in the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LetterId {
    pub partition: i32,
    pub offset: i64,
}

pub(super) struct Letter {
    pub id: LetterId,
    pub timestamp_ms: i64,
    pub group: Vec<u8>,
    /// The topic, partition and offset of the record.
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub delivery_count: Option<u16>,
    pub message: Option<String>,
    /// The broker has left out a part of the copy.
    pub is_shortened: bool,
    pub copy: Content,
}

/// What a replay preserves of a record.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Content {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<Header>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Header {
    pub name: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

impl fmt::Display for LetterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.partition, self.offset)
    }
}

impl Letter {
    /// `None` if the record lacks the headers of a letter.
    pub(super) fn read(partition: i32, record: &Record<'_>) -> Option<Letter> {
        let mut copy = Content::of(record)?;
        let last = |name: &&str| copy.headers.iter().rposition(|it| it.is_field(name));
        let first_field = FIELDS.iter().filter_map(last).min()?;
        let fields = copy.headers.split_off(first_field);
        let field = |name| fields.iter().rfind(|it| it.is_field(name))?.value.as_deref();
        let number = |name| str::from_utf8(field(name)?).ok()?.parse::<u64>().ok();
        Some(Letter {
            id: LetterId { partition, offset: record.offset },
            timestamp_ms: record.timestamp,
            group: field("group")?.to_vec(),
            topic: shown(field("topic")?, TEXT_MAX_BYTES),
            partition: number("partition")?.try_into().ok()?,
            offset: number("offset")?.try_into().ok()?,
            delivery_count: number("delivery.count").and_then(|it| it.try_into().ok()),
            message: field("message").map(|it| shown(it, TEXT_MAX_BYTES)),
            is_shortened: fields.iter().any(|it| it.is_field("omitted")),
            copy,
        })
    }

    /// A letter without a copy looks like the copy of an empty record, so that counts as none.
    pub(super) fn has_whole_copy(&self) -> bool {
        !self.is_shortened && self.copy != Content::default()
    }

    pub(super) fn reason(&self) -> &'static str {
        match self.message.as_deref() {
            Some("Offset rejected by client.") => "rejected",
            Some("Offset delivery count exceeded the threshold.") => "exhausted",
            _ => "other",
        }
    }

    /// The JSON fields that `list` and `replay` have in common.
    pub(super) fn row(&self) -> Value {
        json!({ "letter": self.id.to_string(), "partition": self.partition, "offset": self.offset })
    }

    pub(super) fn shown_key(&self) -> Option<String> {
        self.copy.key.as_deref().map(|it| shown(it, KEY_SHOWN_BYTES))
    }
}

impl Content {
    /// `None` if the headers are malformed.
    pub(super) fn of(record: &Record<'_>) -> Option<Content> {
        record.check_headers().ok()?;
        let headers = record.headers().flatten();
        let headers =
            headers.map(|it| Header { name: it.key.to_vec(), value: it.value.map(Vec::from) });
        let (key, value) = (record.key.map(Vec::from), record.value.map(Vec::from));
        Some(Content { key, value, headers: headers.collect() })
    }

    /// About the memory that it takes, which exceeds its size in a batch.
    pub(super) fn size_bytes(&self) -> usize {
        let length = |field: &Option<Vec<u8>>| field.as_ref().map_or(0, Vec::len);
        let header = |it: &Header| size_of::<Header>() + it.name.len() + length(&it.value);
        let headers: usize = self.headers.iter().map(header).sum();
        size_of::<Content>() + length(&self.key) + length(&self.value) + headers
    }

    pub(super) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

impl Header {
    fn is_field(&self, name: &str) -> bool {
        self.name.strip_prefix(PREFIX) == Some(name.as_bytes())
    }
}

fn shown(bytes: &[u8], max_bytes: usize) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(max_bytes)]);
    format!("{text}{}", if bytes.len() > max_bytes { "…" } else { "" })
}
