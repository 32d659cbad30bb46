//! The APIs of Kafka 4.4 whose features this broker lacks. They are advertised and answered with
//! UNSUPPORTED_VERSION (35), as Kafka does for a feature that is switched off.
//!
//! Monitors guess a broker's release from its table of APIs, and take one with gaps for Kafka 0.11.
//! The codec lacks many of these messages, so their few fields are encoded here. Pure.

use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};

use crate::reader::{LengthWidth, Malformed, Reader};
use crate::wire::{put_compact, put_unsigned_varint};
use crate::ErrorCode;

/// An answer repeats the groups or partitions of its request. A request that would make it longer than
/// this closes the connection.
const ANSWER_MAX_BYTES: usize = 256 << 10;
const CODE: ErrorCode = ErrorCode::UnsupportedVersion;
/// All these APIs are flexible: an empty string or array, a null one, a null struct, and no tagged fields.
const EMPTY: u8 = 1;
const NULL: u8 = 0;
const ABSENT: u8 = 0xff;
const NO_TAGS: u8 = 0;

/// An API that is advertised and refused.
#[derive(Debug)]
pub struct RefusedApi {
    pub key: i16,
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
    /// The error message.
    pub reason: &'static str,
    layout: Layout,
}

/// Where an answer has its error. The function returns the fields after it, for a version.
#[derive(Debug)]
enum Layout {
    Top(fn(i16) -> Vec<u8>),
    PerGroup(fn(i16) -> Vec<u8>),
    /// Only Kafka's brokers send these, and their answers are empty.
    BetweenBrokers,
}

const SHARE: &str = "Only Kafka's brokers send this API. Here the group coordinator stores the state of share groups.";
const STREAMS: &str = "Streams groups (KIP-1071) are not supported; use group.protocol=classic.";
const KRAFT: &str = "Chronik has its own metadata quorum, which this API cannot change.";
const BARE: Layout = Layout::Top(|_| Vec::new());

/// By key.
#[rustfmt::skip]
pub static REFUSED: &[RefusedApi] = &[
    row(80, "AddRaftVoter", 0..=1, KRAFT, BARE),
    row(81, "RemoveRaftVoter", 0..=0, KRAFT, BARE),
    row(83, "InitializeShareGroupState", 0..=0, SHARE, Layout::BetweenBrokers),
    row(84, "ReadShareGroupState", 0..=0, SHARE, Layout::BetweenBrokers),
    row(85, "WriteShareGroupState", 0..=1, SHARE, Layout::BetweenBrokers),
    row(86, "DeleteShareGroupState", 0..=0, SHARE, Layout::BetweenBrokers),
    row(87, "ReadShareGroupStateSummary", 0..=1, SHARE, Layout::BetweenBrokers),
    row(88, "StreamsGroupHeartbeat", 0..=1, STREAMS, Layout::Top(streams_heartbeat)),
    row(89, "StreamsGroupDescribe", 0..=1, STREAMS, Layout::PerGroup(streams_group)),
    row(93, "StreamsGroupTopologyDescriptionUpdate", 0..=0, STREAMS, BARE),
    row(94, "UnregisterController", 0..=0, KRAFT, BARE),
];

const fn row(
    key: i16,
    name: &'static str,
    versions: RangeInclusive<i16>,
    reason: &'static str,
    layout: Layout,
) -> RefusedApi {
    RefusedApi { key, name, versions, reason, layout }
}

/// The state, two epochs, the assignor or topology, the members and the authorized operations.
fn described(assignor: u8, more: &[u8]) -> Vec<u8> {
    [&[EMPTY][..], &[0; 8], &[assignor, EMPTY], &i32::MIN.to_be_bytes(), more].concat()
}

fn streams_group(version: i16) -> Vec<u8> {
    described(ABSENT, if version >= 1 { &[ABSENT, 0, NULL] } else { &[] })
}

/// The member id; all later fields are zero or null.
fn streams_heartbeat(version: i16) -> Vec<u8> {
    [vec![EMPTY], vec![0; if version >= 1 { 30 } else { 25 }]].concat()
}

/// The refused API with this key, if it has this version.
pub fn find(key: i16, version: i16) -> Option<&'static RefusedApi> {
    REFUSED.iter().find(|api| api.key == key && api.versions.contains(&version))
}

/// The answer to a request frame with its header: all bytes after the correlation id.
pub(crate) fn answer(frame: &[u8]) -> Result<Bytes, Malformed> {
    let mut request = Reader::new(frame);
    let (key, version, _) = (request.i16()?, request.i16()?, request.i32()?);
    let api = find(key, version).ok_or(Malformed)?;
    request.nullable_bytes(LengthWidth::Two)?;
    let mut echo = Echo { request, out: BytesMut::new(), reason: api.reason };
    echo.end_struct()?;
    if !matches!(api.layout, Layout::BetweenBrokers) {
        // The throttle time.
        echo.out.put_i32(0);
    }
    match api.layout {
        Layout::BetweenBrokers => echo.out.put_u8(EMPTY),
        Layout::Top(rest) => {
            echo.put_error();
            echo.out.put_slice(&rest(version));
        }
        Layout::PerGroup(rest) => echo.each(|echo| {
            echo.put_error();
            echo.copy_string()?;
            echo.out.put_slice(&rest(version));
            echo.put_tags();
            Ok(())
        })?,
    }
    echo.put_tags();
    Ok(echo.out.freeze())
}

/// Reads a request, and writes an answer that repeats its names.
struct Echo<'a> {
    request: Reader<'a>,
    out: BytesMut,
    reason: &'static str,
}

impl Echo<'_> {
    fn each(
        &mut self,
        element: impl Fn(&mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let count = self.count()?;
        put_unsigned_varint(&mut self.out, count as u32 + 1);
        (0..count).try_for_each(|_| self.check_room(0).and_then(|()| element(self)))
    }

    fn check_room(&self, bytes: usize) -> Result<(), Malformed> {
        (self.out.len() + bytes <= ANSWER_MAX_BYTES).then_some(()).ok_or(Malformed)
    }

    fn count(&mut self) -> Result<usize, Malformed> {
        Ok(self.request.length(LengthWidth::Compact)?.unwrap_or(0))
    }

    fn copy_string(&mut self) -> Result<(), Malformed> {
        let mut start = self.request;
        self.request.nullable_bytes(LengthWidth::Compact)?.ok_or(Malformed)?;
        let encoded = start.take(self.request.position() - start.position())?;
        self.check_room(encoded.len()).map(|()| self.out.put_slice(encoded))
    }

    fn put_error(&mut self) {
        self.out.put_i16(CODE.code());
        put_compact(&mut self.out, self.reason);
    }

    fn put_tags(&mut self) {
        self.out.put_u8(NO_TAGS);
    }

    fn end_struct(&mut self) -> Result<(), Malformed> {
        self.put_tags();
        self.request.skip_tagged_fields()
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{ApiKey, ResponseKind};

    use super::*;

    fn frame(key: i16, version: i16, rest: &[u8]) -> Vec<u8> {
        [&key.to_be_bytes()[..], &version.to_be_bytes(), &[0; 6], rest].concat()
    }

    #[test]
    fn the_codec_reads_the_answers_that_it_knows() {
        for api in REFUSED {
            let Ok(key) = ApiKey::try_from(api.key) else { continue };
            for version in api.versions.clone().filter(|it| *it <= key.valid_versions().max) {
                // One group "g", with partition 7 of topic "t".
                let rest = b"\0\x02\x02g\x02\x02t\x02\0\0\0\x07\0\0\0";
                let mut body = answer(&frame(api.key, version, rest)).unwrap().slice(1..);
                let shown = format!("{:?}", ResponseKind::decode(key, &mut body, version).unwrap());
                let has_error = shown.contains("error_code: 35")
                    || matches!(api.layout, Layout::BetweenBrokers);
                assert!(body.is_empty() && has_error, "{shown}");
            }
        }
    }

    #[test]
    fn a_request_with_countless_groups_gets_no_answer() {
        let groups = [&[NO_TAGS, 0xff, 0x7f][..], &[EMPTY; 1 << 14]].concat();
        assert!(answer(&frame(89, 1, &groups)).is_err());
    }
}
