//! Decodes requests and encodes responses, also of versions that are newer than the codec.
//!
//! Such a request is translated to the codec's last version, and its response back. Handlers find
//! each field that the codec does not know in `unknown_tagged_fields` of its structure, as it was on
//! the wire: the first under [`FIRST_FIELD`], the second under the next number. They put fields of the
//! response there too; a field that is not set is null or zero. Pure; on any shard.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};

use super::{array, fixed, request, string, Field, Kind, Walk};
use crate::reader::{LengthWidth, Malformed, Reader};
use crate::registry::Api;

/// The tag of the first new field of a structure. Kafka numbers its own tags from 0.
pub const FIRST_FIELD: i32 = 100;

/// The tag of a field that only Chronik has. It stays a tagged field, which other clients skip.
#[doc(hidden)]
pub const OWN_FIELD: i32 = 10_000;

/// The responses that have changed since the codec's last version, from that version on.
#[rustfmt::skip]
static RESPONSES: &[(ApiKey, &[Field])] = &[
    (ApiKey::OffsetCommit, &[fixed(4), array(&[string().until(9), fixed(16).from(10),
        array(&[fixed(6)])])]),
    (ApiKey::OffsetFetch, &[fixed(4), array(&[string(), array(&[string().until(9),
        fixed(16).from(10), array(&[fixed(16), string(), fixed(2)])]), fixed(2)])]),
    (ApiKey::TxnOffsetCommit, &[fixed(4), array(&[string().until(5), fixed(16).from(6),
        array(&[fixed(6)])])]),
    (ApiKey::DescribeLogDirs, &[fixed(6), array(&[fixed(2), string(), array(&[string(),
        array(&[fixed(21)])]), fixed(16), fixed(1).from(5)])]),
    (ApiKey::DeleteGroups, &[fixed(4), array(&[string(), fixed(2), string().from(3)])]),
    (ApiKey::DescribeShareGroupOffsets, super::responses::SHARE_GROUP_OFFSETS),
];

/// The place of the length of the metrics in a PushTelemetry request.
const PUSHED_METRICS_AT: usize = 22;

/// Removes a request from `body`, which [`super::check`] must have accepted.
pub fn decode_request(api: &Api, version: i16, body: &mut Bytes) -> Result<RequestKind, Malformed> {
    if version > api.codec_max {
        *body = translate(request(api.key).ok_or(Malformed)?, body, version, api.codec_max)?;
    }
    // If no metric matches, librdkafka before 2.10 pushes null, which the codec refuses.
    if api.key == ApiKey::PushTelemetry && body.get(PUSHED_METRICS_AT) == Some(&0) {
        *body = [&body[..PUSHED_METRICS_AT], &[1], &body[PUSHED_METRICS_AT + 1..]].concat().into();
    }
    RequestKind::decode(api.key, body, version.min(api.codec_max)).map_err(|_| Malformed)
}

/// Appends a response. Fails if it has a field that does not exist in this version.
pub fn encode_response(
    api: &Api,
    version: i16,
    response: &ResponseKind,
    out: &mut BytesMut,
) -> Result<(), String> {
    let start = out.len();
    response.encode(out, version.min(api.codec_max)).map_err(|error| error.to_string())?;
    let changed = RESPONSES.iter().find(|(key, _)| *key == api.key && version > api.codec_max);
    if let Some((_, fields)) = changed {
        let newer = translate(fields, &out[start..], api.codec_max, version);
        out.truncate(start);
        out.put(newer.map_err(|_| "it does not have the fields of its definition")?);
    }
    Ok(())
}

/// For clients: a request in a newer version than the codec's, with the new fields where handlers find them.
pub(crate) fn request_from_codec(api: &Api, version: i16, body: &[u8]) -> Result<Bytes, Malformed> {
    translate(request(api.key).ok_or(Malformed)?, body, api.codec_max, version)
}

/// For clients: a response in the codec's last version, with its new fields as handlers set them.
pub(crate) fn response_for_codec(api: &Api, version: i16, body: Bytes) -> Result<Bytes, Malformed> {
    match RESPONSES.iter().find(|(key, _)| *key == api.key && version > api.codec_max) {
        Some((_, fields)) => translate(fields, &body, version, api.codec_max),
        None => Ok(body),
    }
}

fn translate(fields: &[Field], body: &[u8], from: i16, to: i16) -> Result<Bytes, Malformed> {
    let reader = Reader::new(body);
    let walk = Walk {
        reader,
        version: from,
        flexible: true,
        elements_left: u32::MAX,
        longest_string: 0,
        string_bytes: 0,
    };
    let mut translation = Translation { walk, body, to, out: Vec::new() };
    translation.structure(fields)?;
    Ok(translation.out.into())
}

struct Translation<'a> {
    walk: Walk<'a>,
    body: &'a [u8],
    to: i16,
    out: Vec<u8>,
}

impl<'a> Translation<'a> {
    fn structure(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        let (mut left_over, mut missing) = (Vec::new(), Vec::new());
        for field in fields {
            match (field.is_in(self.walk.version), field.is_in(self.to)) {
                (true, true) => self.copy(field.kind)?,
                (true, false) => left_over.push(self.take(field.kind)?),
                (false, true) => missing.push((self.out.len(), field.kind)),
                (false, false) => {}
            }
        }
        let (tagged, is_request) = (self.tagged()?, self.to < self.walk.version);
        for (number, (at, kind)) in missing.into_iter().enumerate().rev() {
            let value = match (tagged.get(&(FIRST_FIELD as usize + number)), kind) {
                // New versions have dropped only names, for which the codec gets empty strings.
                _ if is_request => &[1],
                (Some(value), _) => *value,
                (None, Kind::Fixed(bytes)) => &[0; 16][..bytes],
                (None, _) => &[0],
            };
            self.out.splice(at..at, value.iter().copied());
        }
        if !is_request {
            left_over.clear();
        }
        let own = tagged.get(&(OWN_FIELD as usize)).map(|value| (OWN_FIELD as usize, *value));
        self.varint(left_over.len() + own.iter().len());
        for (tag, value) in (FIRST_FIELD as usize..).zip(left_over).chain(own) {
            self.varint(tag);
            self.varint(value.len());
            self.out.put_slice(value);
        }
        Ok(())
    }

    fn copy(&mut self, kind: Kind) -> Result<(), Malformed> {
        if let Kind::Array(element) = kind {
            let count = self.walk.reader.length(LengthWidth::Compact)?;
            self.varint(count.map_or(0, |count| count + 1));
            return (0..count.unwrap_or(0)).try_for_each(|_| self.structure(element));
        }
        self.take(kind).map(|value| self.out.put_slice(value))
    }

    fn take(&mut self, kind: Kind) -> Result<&'a [u8], Malformed> {
        let start = self.walk.reader.position();
        self.walk.value(kind)?;
        Ok(&self.body[start..self.walk.reader.position()])
    }

    fn tagged(&mut self) -> Result<BTreeMap<usize, &'a [u8]>, Malformed> {
        let (reader, mut tagged) = (&mut self.walk.reader, BTreeMap::new());
        for _ in 0..reader.unsigned_varint()? {
            let (tag, length) = (reader.unsigned_varint()?, reader.unsigned_varint()?);
            tagged.insert(tag as usize, reader.take(length as usize)?);
        }
        Ok(tagged)
    }

    fn varint(&mut self, mut value: usize) {
        while value >= 0x80 {
            self.out.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.out.push(value as u8);
    }
}
