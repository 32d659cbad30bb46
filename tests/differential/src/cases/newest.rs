//! The command `raw KEY VERSION FIELD…`, which encodes Kafka's newest versions without the codec that the broker uses.
//!
//! Requests and layouts follow Kafka's JSON schemas and share nothing with the broker's code.
//! A field is `i8:`, `i16:`, `i32:` or `i64:` with a number, `s:` with a text, `name:` or `id:` with
//! a topic, `producer`, `cluster`, `null`, `[N]` before N elements, or `.` for no tagged fields.

use std::str::SplitWhitespace;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};
use kafka_protocol::protocol::Decodable;
use uuid::Uuid;

use super::line::number;
use super::{Line, Request, Side};
use crate::tree::Node;

pub(super) fn build_request(side: &Side, line: &Line) -> Option<Request> {
    let ("raw", [key, version, fields @ ..]) = (line.command, &line.words[..]) else { return None };
    let mut body = BytesMut::new();
    for field in fields {
        match field.split_once(':').unwrap_or((field, "")) {
            ("." | "null", _) => body.put_u8(0),
            ("i8", value) => body.put_i8(number(value)),
            ("i16", value) => body.put_i16(number(value)),
            ("i32", value) => body.put_i32(number(value)),
            ("i64", value) => body.put_i64(number(value)),
            ("s", text) => put_text(&mut body, text),
            ("name", letter) => put_text(&mut body, &side.topic(letter).0),
            ("id", letter) => body.put_slice(side.topic(letter).1.as_bytes()),
            ("producer", _) => body.put_i64(side.producer(line)),
            ("cluster", _) => put_text(&mut body, &side.cluster_id),
            (count, _) => body.put_u8(number::<u8>(count.trim_matches(['[', ']'])) + 1),
        }
    }
    let key = ApiKey::iter().find(|known| format!("{known:?}") == *key)?;
    Some(Request { key, version: number(version), body, decode })
}

pub(super) fn put_text(body: &mut BytesMut, text: &str) {
    body.put_i8(i8::try_from(text.len() + 1).expect("a length of one byte"));
    body.put_slice(text.as_bytes());
}

pub(super) fn decode(key: ApiKey, _: i16, body: &mut Bytes) -> Node {
    let layout = match key {
        ApiKey::ApiVersions => {
            // The response is that of version 4, whose lists the section `versions` compares.
            let mut response = ApiVersionsResponse::decode(body, 4).expect("an answer");
            response.api_keys.retain(|api| api.api_key == key as i16);
            response.supported_features.clear();
            response.finalized_features.retain(|feature| &*feature.name == "transaction.version");
            response.finalized_features_epoch = response.finalized_features_epoch.min(0);
            return Node::read(&format!("{response:?}"));
        }
        ApiKey::ListOffsets => {
            "throttle:4 topics:[ name:s partitions:[ index:4 error_code:2 timestamp:8 offset:8 \
             leader_epoch:4 ] ]"
        }
        ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit => {
            "throttle:4 topics:[ topic_id:id partitions:[ index:4 error_code:2 ] ]"
        }
        ApiKey::OffsetFetch => {
            "throttle:4 groups:[ group_id:s topics:[ topic_id:id partitions:[ index:4 offset:8 \
             committed_leader_epoch:4 metadata:s error_code:2 ] ] error_code:2 ]"
        }
        ApiKey::WriteTxnMarkers => {
            "markers:[ producer_id:8 topics:[ name:s partitions:[ index:4 error_code:2 ] ] ]"
        }
        ApiKey::DescribeLogDirs => {
            "throttle:4 error_code:2 results:[ error_code:2 log_dir:s topics:[ name:s \
             partitions:[ index:4 size:8 lag:8 is_future:1 ] ] total_bytes:8 usable_bytes:8 \
             is_cordoned:1 ]"
        }
        ApiKey::DeleteGroups => "throttle:4 results:[ group_id:s error_code:2 error_message:s ]",
        ApiKey::ShareAcknowledge => {
            "throttle:4 error_code:2 error_message:s lock_timeout:4 responses:[ topic_id:id \
             partitions:[ index:4 error_code:2 error_message:s leader:8 tags:1 ] ] nodes:[ ]"
        }
        ApiKey::DescribeShareGroupOffsets => {
            "throttle:4 groups:[ group_id:s topics:[ name:s topic_id:id partitions:[ index:4 \
             start_offset:8 epoch:4 lag:8 error_code:2 error_message:s ] ] error_code:2 error_message:s ]"
        }
        _ => panic!("{key:?} has no layout"),
    };
    structure(layout.split_whitespace(), body)
}

/// `[` begins an array and `{` a nullable structure; both end with `]`.
pub(super) fn structure(mut layout: SplitWhitespace, body: &mut Bytes) -> Node {
    let mut fields = Vec::new();
    while let Some((name, kind)) = layout.next().and_then(|field| field.split_once(':')) {
        let value = match kind {
            "[" | "{" => {
                let count = if kind == "[" {
                    varint(body).checked_sub(1)
                } else {
                    (body.get_i8() > 0).then_some(1)
                };
                let items =
                    (0..count.unwrap_or(0)).map(|_| structure(layout.clone(), body)).collect();
                let mut depth = 1;
                while depth > 0 {
                    let field = layout.next().expect("a closing bracket");
                    depth += i32::from(field.ends_with(['[', '{'])) - i32::from(field == "]");
                }
                count.map_or(Node::Token("null".into()), |_| Node::List(items))
            }
            "numbers" => Node::List(
                (1..varint(body)).map(|_| Node::Token(body.get_i32().to_string())).collect(),
            ),
            "texts" => Node::List((1..varint(body)).map(|_| text(body)).collect()),
            "s" => text(body),
            "id" => Node::Token(Uuid::from_u128(body.get_u128()).to_string()),
            bytes => Node::Token(body.get_int(number(bytes)).to_string()),
        };
        fields.push((name.to_owned(), value));
    }
    assert_eq!(varint(body), 0, "these answers have no tagged fields");
    Node::Fields(fields)
}

fn text(body: &mut Bytes) -> Node {
    match varint(body) {
        0 => Node::Token("null".into()),
        length => Node::Text(String::from_utf8_lossy(&body.split_to(length - 1)).into()),
    }
}

fn varint(body: &mut Bytes) -> usize {
    match usize::from(body.get_u8()) {
        last @ ..0x80 => last,
        first => (first & 0x7f) | (varint(body) << 7),
    }
}
