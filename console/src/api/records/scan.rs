//! Searches fetched batches, and turns their records into JSON. Pure; it runs on a plain thread.
//!
//! The budget counts records after decompression, and their decoded JSON, so a small batch cannot
//! make a long scan.

use std::borrow::Cow;

use bytes::Bytes;
use net::batch::Batches;
use net::compress::CompressError;
use net::records::{Record, RecordError};
use net::ErrorCode;
use record_text::output::{Enough, Problem};
use record_text::unread::Unread;
use serde::Serialize;

use super::decode::{Decoded, Decoding};
use super::lane::{Demand, Found, Lane, Scanned, RESPONSE_MAX_BYTES};
use super::search::Search;
use crate::error::{Error, Result};
use crate::http::query::Query;

const SCANNED_MAX_BYTES: usize = 16 << 20;
/// What a record or a header counts besides its key and value.
const RECORD_BYTES: usize = 16;
/// Further headers of a record are left out.
const HEADERS_MAX: usize = 1000;
const HEADER_NAME_MAX_BYTES: usize = 4096;

pub(crate) struct Scan {
    search: Option<Search>,
    pub decoding: Option<Decoding>,
    field_max_bytes: usize,
    pub records: usize,
    pub bytes: usize,
    /// Of all JSON that was made.
    kept_bytes: usize,
}

#[derive(Serialize)]
struct Shown<'a> {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    key: Option<Data<'a>>,
    value: Option<Data<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_decoded: Option<Decoded>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_decoded: Option<Decoded>,
    headers: Vec<Header<'a>>,
    /// Inputs reject such a record, because its copy would differ.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    headers_incomplete: bool,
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
    pub(crate) fn of(query: &Query) -> Result<Scan> {
        Ok(Scan {
            search: Search::of(query)?,
            decoding: None,
            field_max_bytes: query.number("max_field_bytes", 0..=i64::MAX)?.unwrap_or(i64::MAX)
                as usize,
            records: 0,
            bytes: 0,
            kept_bytes: 0,
        })
    }

    pub(crate) fn searches(&self) -> bool {
        self.search.is_some()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.bytes.max(self.kept_bytes) >= SCANNED_MAX_BYTES
            || self.decoding.as_ref().is_some_and(|it| it.is_exhausted() && self.records > 0)
    }

    /// Gives a lane its next records. It holds on to the batches that it may need again.
    pub(crate) fn feed(
        &mut self,
        lane: &mut Lane,
        mut unread: Unread,
        demand: Demand,
    ) -> Result<()> {
        let opened = unread.open(&mut lane.place);
        let start = |it: &Unread| it.open_offsets().map_or(i64::MAX, |it| it.start);
        if lane.is_backwards() && start(&unread) < lane.held.as_ref().map_or(i64::MAX, start) {
            lane.held = Some(unread.clone());
        }
        let outcome = opened.and_then(|()| self.scan(lane, &mut unread, demand));
        let outcome = outcome.map_err(|problem| unreadable(&problem, unread.batches(), lane));
        if !lane.is_backwards() {
            lane.held = Some(unread).filter(|it| it.open_offsets().is_some() && outcome.is_ok());
        }
        outcome
    }

    fn scan(
        &mut self,
        lane: &mut Lane,
        unread: &mut Unread,
        demand: Demand,
    ) -> std::result::Result<(), Problem> {
        let (partition, is_backwards, mut found) =
            (lane.partition, lane.is_backwards(), Vec::new());
        let (earlier_bytes, mut first_ms) = (self.bytes, None);
        let kept_max_bytes = self.kept_bytes + RESPONSE_MAX_BYTES;
        let outcome = unread.visit(&mut lane.place, &mut |record| {
            let has_enough = found.len() >= demand.share || self.kept_bytes >= kept_max_bytes;
            if self.is_exhausted() || (has_enough && !is_backwards) {
                return Err(Enough);
            }
            let decoded = self.decoding.as_mut().map(|it| it.decode(record)).unwrap_or_default();
            // The key may have taken the decoder's last space.
            if self.is_exhausted() {
                return Err(Enough);
            }
            let length = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
            first_ms.get_or_insert(record.timestamp);
            self.records += 1;
            self.bytes += RECORD_BYTES + length(record.key) + length(record.value);
            let headers = record.headers().map_while(|header| header.ok());
            self.bytes +=
                headers.map(|it| RECORD_BYTES + it.key.len() + length(it.value)).sum::<usize>();
            let texts = decoded.each_ref().map(|it| Some(it.as_ref()?.json.as_ref()?.as_bytes()));
            self.bytes += length(texts[0]) + length(texts[1]);
            if self.search.as_mut().is_none_or(|search| search.matches(record, texts)) {
                let one = self.show(partition, record, decoded);
                self.kept_bytes += one.json.len();
                found.push(one);
            }
            Ok(())
        });
        lane.add(Scanned { found, bytes: self.bytes - earlier_bytes, first_ms }, demand);
        outcome
    }

    fn show(&self, partition: i32, record: &Record<'_>, decoded: [Option<Decoded>; 2]) -> Found {
        let [key_decoded, value_decoded] = decoded.map(|it| Some(it?.cut(self.field_max_bytes)));
        let data = |bytes| Data::of(bytes, self.field_max_bytes);
        let readable = record
            .headers()
            .map_while(|header| header.ok())
            .take(HEADERS_MAX)
            .take_while(|it| it.key.len() <= HEADER_NAME_MAX_BYTES);
        let headers = readable
            .map(|it| Header { key: String::from_utf8_lossy(it.key), value: it.value.map(data) });
        let headers = Vec::from_iter(headers);
        // A name that is not UTF-8 is shown with replacement characters.
        let headers_incomplete = record.headers().nth(headers.len()).is_some()
            || headers.iter().any(|it| matches!(it.key, Cow::Owned(_)));
        let shown = Shown {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            key: record.key.map(data),
            value: record.value.map(data),
            key_decoded,
            value_decoded,
            headers,
            headers_incomplete,
        };
        let json = serde_json::to_vec(&shown).expect("all keys are strings");
        let (offset, timestamp_ms) = (record.offset, record.timestamp);
        Found { offset, timestamp_ms, json, lacks_headers: headers_incomplete }
    }
}

/// Says why the scan of a lane has stopped in these batches, and how to get past that place.
fn unreadable(problem: &Problem, batches: Bytes, lane: &Lane) -> Error {
    let (partition, offset) = (lane.partition, lane.place.next);
    let mut headers = Batches::new(batches).map_while(|it| Some(it.ok()?.header));
    let next = match (headers.find(|it| it.next_offset() > offset), lane.is_backwards()) {
        (Some(header), false) => format!("from offset {}", header.next_offset()),
        (Some(header), true) => format!("before offset {}", header.base_offset),
        (None, false) => "from a later offset".into(),
        (None, true) => "before an earlier offset".into(),
    };
    match problem {
        Problem::Record(RecordError::Compress(CompressError::TooLarge { limit_bytes })) => {
            let text = format!(
                "The batch at offset {offset} of partition {partition} has more than \
                 {limit_bytes} bytes after decompression. Read it with `chronik-server consume`, \
                 or read on {next} in this partition."
            );
            Error::new(409, ErrorCode::RecordListTooLarge.name(), text)
        }
        _ => {
            let text = format!(
                "At offset {offset} of partition {partition}, {problem}. \
                 Read on {next} in this partition."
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
