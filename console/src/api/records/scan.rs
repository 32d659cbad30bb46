//! Searches fetched batches, and turns their records into JSON. Pure; it runs on a plain thread.
//!
//! The budget counts records after decompression, so a small batch cannot make a long scan.

use std::borrow::Cow;

use bytes::Bytes;
use lines::output::{visit, Enough, Fetched, Problem};
use memchr::memmem::Finder;
use net::batch::Batches;
use net::compress::CompressError;
use net::records::{Record, RecordError};
use net::ErrorCode;
use serde::Serialize;

use super::lane::{Found, Lane, ANSWER_MAX_BYTES};
use crate::error::{Error, Result};
use crate::http::query::Query;

const SCANNED_MAX_BYTES: usize = 16 << 20;
/// What a record or a header counts besides its key and value.
const RECORD_BYTES: usize = 16;
const SEARCH_MAX_BYTES: usize = 1024;
/// Further headers of a record are left out.
const HEADERS_MAX: usize = 1000;
const HEADER_NAME_MAX_BYTES: usize = 4096;

pub struct Scan {
    /// In lower case.
    needle: Option<Finder<'static>>,
    in_keys: bool,
    in_values: bool,
    field_max_bytes: usize,
    pub records: usize,
    pub bytes: usize,
    /// Of all JSON that was made.
    kept_bytes: usize,
    pub lacks_headers: bool,
    lowered: Vec<u8>,
}

#[derive(Serialize)]
struct Shown<'a> {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    key: Option<Data<'a>>,
    value: Option<Data<'a>>,
    headers: Vec<Header<'a>>,
}

#[derive(Serialize)]
struct Header<'a> {
    key: Cow<'a, str>,
    value: Option<Data<'a>>,
}

#[derive(Serialize)]
struct Data<'a> {
    encoding: &'static str,
    data: Cow<'a, str>,
    size_bytes: usize,
    truncated: bool,
}

impl Scan {
    pub fn of(query: &Query) -> Result<Scan> {
        let search = query.text("search").filter(|text| !text.is_empty());
        if search.is_some_and(|text| text.len() > SEARCH_MAX_BYTES) {
            return Err(Error::invalid("search takes at most 1,024 bytes."));
        }
        let within = query.choice("search_in", &["both", "key", "value"])?;
        Ok(Scan {
            needle: search.map(|text| Finder::new(&text.to_ascii_lowercase()).into_owned()),
            in_keys: within != "value",
            in_values: within != "key",
            field_max_bytes: query.number("max_field_bytes", 0..=i64::MAX)?.unwrap_or(i64::MAX)
                as usize,
            records: 0,
            bytes: 0,
            kept_bytes: 0,
            lacks_headers: false,
            lowered: Vec::new(),
        })
    }

    pub fn searches(&self) -> bool {
        self.needle.is_some()
    }

    pub fn is_exhausted(&self) -> bool {
        self.bytes.max(self.kept_bytes) >= SCANNED_MAX_BYTES
    }

    /// Gives a lane its next records: up to `share` of them, of the `wanted` ones of all lanes.
    pub fn feed(
        &mut self,
        lane: &mut Lane,
        fetched: Fetched,
        (share, wanted): (usize, usize),
    ) -> std::result::Result<(), Problem> {
        let (partition, is_backwards, mut found) =
            (lane.partition, lane.is_backwards(), Vec::new());
        let kept_max_bytes = self.kept_bytes + ANSWER_MAX_BYTES;
        let outcome = visit(fetched, &mut lane.place, &mut |record| {
            let has_enough = found.len() >= share || self.kept_bytes >= kept_max_bytes;
            if self.is_exhausted() || (has_enough && !is_backwards) {
                return Err(Enough);
            }
            let length = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
            self.records += 1;
            self.bytes += RECORD_BYTES + length(record.key) + length(record.value);
            let headers = record.headers().map_while(|header| header.ok());
            self.bytes +=
                headers.map(|it| RECORD_BYTES + it.key.len() + length(it.value)).sum::<usize>();
            if self.matches(record) {
                let json = self.json(partition, record);
                self.kept_bytes += json.len();
                found.push(Found { offset: record.offset, timestamp_ms: record.timestamp, json });
            }
            Ok(())
        });
        lane.add(found, wanted);
        outcome
    }

    fn matches(&mut self, record: &Record<'_>) -> bool {
        let Some(needle) = &self.needle else { return true };
        let fields = [record.key.filter(|_| self.in_keys), record.value.filter(|_| self.in_values)];
        fields.into_iter().flatten().any(|field| {
            field.clone_into(&mut self.lowered);
            self.lowered.make_ascii_lowercase();
            needle.find(&self.lowered).is_some()
        })
    }

    fn json(&mut self, partition: i32, record: &Record<'_>) -> Vec<u8> {
        let data = |bytes| Data::of(bytes, self.field_max_bytes);
        let readable = record
            .headers()
            .map_while(|header| header.ok())
            .take(HEADERS_MAX)
            .take_while(|it| it.key.len() <= HEADER_NAME_MAX_BYTES);
        let headers = readable
            .map(|it| Header { key: String::from_utf8_lossy(it.key), value: it.value.map(data) });
        let shown = Shown {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            key: record.key.map(data),
            value: record.value.map(data),
            headers: headers.collect(),
        };
        self.lacks_headers |= record.headers().nth(shown.headers.len()).is_some();
        serde_json::to_vec(&shown).expect("all keys are strings")
    }
}

/// Says why a scan of these batches has stopped at an offset, and where the next batch begins.
pub fn unreadable(problem: &Problem, batches: Bytes, partition: i32, offset: i64) -> Error {
    let mut ends = Batches::new(batches).map_while(|it| Some(it.ok()?.header.next_offset()));
    let next = ends.find(|end| *end > offset);
    let next = next.map_or("a later offset".into(), |next| format!("offset {next}"));
    match problem {
        Problem::Record(RecordError::Compress(CompressError::TooLarge { limit_bytes })) => {
            let text = format!(
                "The batch at offset {offset} of partition {partition} has more than \
                 {limit_bytes} bytes after decompression. Read it with `chronik-server consume`, \
                 or read on from {next} in this partition."
            );
            Error::new(409, ErrorCode::RecordListTooLarge.name(), text)
        }
        _ => {
            let text = format!(
                "At offset {offset} of partition {partition}, {problem}. \
                 Read on from {next} in this partition."
            );
            Error::new(409, ErrorCode::CorruptMessage.name(), text)
        }
    }
}

impl Data<'_> {
    fn of(bytes: &[u8], max_bytes: usize) -> Data<'_> {
        let start = &bytes[..bytes.len().min(max_bytes)];
        // JSON takes six bytes for each control character.
        let controls = start.iter().filter(|it| **it < b' ' && !it.is_ascii_whitespace()).count();
        let is_text = str::from_utf8(bytes).is_ok()
            && !bytes.contains(&0)
            && controls <= 16 + start.len() / 16;
        let (encoding, data) = match is_text {
            // The cut may split a character.
            true => ("text", start.utf8_chunks().next().map_or("", |it| it.valid()).into()),
            false => ("base64", data_encoding::BASE64.encode(start).into()),
        };
        Data { encoding, data, size_bytes: bytes.len(), truncated: start.len() < bytes.len() }
    }
}
