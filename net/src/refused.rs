//! The APIs of Kafka 4.4 whose features this broker lacks. They are advertised, and get a response with
//! UNSUPPORTED_VERSION (35), as Kafka does for a feature that is switched off.
//!
//! Monitors guess a broker's release from its table of APIs, and take one with gaps for Kafka 0.11.
//! Their requests are never decoded, and all responses have one of two layouts. Pure.

use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};

use crate::reader::{LengthWidth, Malformed, Reader};
use crate::wire::put_compact;
use crate::ErrorCode;

const CODE: ErrorCode = ErrorCode::UnsupportedVersion;
/// All these APIs are flexible: an empty array, and no tagged fields.
const EMPTY: u8 = 1;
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

#[derive(Debug)]
enum Layout {
    /// The throttle time, the error code and the message.
    Error,
    /// Only Kafka's brokers send these, and their responses are empty.
    BetweenBrokers,
}

const SHARE: &str = "Only Kafka's brokers send this API. Here the group coordinator stores the state of share groups.";
const STREAMS: &str = "The broker stores no descriptions of topologies.";
const KRAFT: &str = "Chronik has its own metadata quorum, which this API cannot change.";

/// By key.
#[rustfmt::skip]
pub static REFUSED: &[RefusedApi] = &[
    row(80, "AddRaftVoter", 0..=1, KRAFT, Layout::Error),
    row(81, "RemoveRaftVoter", 0..=0, KRAFT, Layout::Error),
    row(83, "InitializeShareGroupState", 0..=0, SHARE, Layout::BetweenBrokers),
    row(84, "ReadShareGroupState", 0..=0, SHARE, Layout::BetweenBrokers),
    row(85, "WriteShareGroupState", 0..=1, SHARE, Layout::BetweenBrokers),
    row(86, "DeleteShareGroupState", 0..=0, SHARE, Layout::BetweenBrokers),
    row(87, "ReadShareGroupStateSummary", 0..=1, SHARE, Layout::BetweenBrokers),
    row(93, "StreamsGroupTopologyDescriptionUpdate", 0..=0, STREAMS, Layout::Error),
    row(94, "UnregisterController", 0..=0, KRAFT, Layout::Error),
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

/// The refused API with this key, if it has this version.
pub(crate) fn find(key: i16, version: i16) -> Option<&'static RefusedApi> {
    REFUSED.iter().find(|api| api.key == key && api.versions.contains(&version))
}

/// The response to a request frame with its header: all bytes after the correlation id.
pub(crate) fn response(frame: &[u8]) -> Result<Bytes, Malformed> {
    let mut request = Reader::new(frame);
    let (key, version, _) = (request.i16()?, request.i16()?, request.i32()?);
    let api = find(key, version).ok_or(Malformed)?;
    request.nullable_bytes(LengthWidth::Two)?;
    request.skip_tagged_fields()?;
    let mut out = BytesMut::from(&[NO_TAGS][..]);
    match api.layout {
        Layout::BetweenBrokers => out.put_u8(EMPTY),
        Layout::Error => {
            out.put_i32(0);
            out.put_i16(CODE.code());
            put_compact(&mut out, api.reason);
        }
    }
    out.put_u8(NO_TAGS);
    Ok(out.freeze())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{ApiKey, ResponseKind};

    use super::*;

    fn frame(key: i16, version: i16, rest: &[u8]) -> Vec<u8> {
        [&key.to_be_bytes()[..], &version.to_be_bytes(), &[0; 6], rest].concat()
    }

    #[test]
    fn the_codec_reads_every_response() {
        for api in REFUSED {
            let key = ApiKey::try_from(api.key).unwrap();
            for version in api.versions.clone() {
                // One group "g", with partition 7 of topic "t".
                let rest = b"\0\x02\x02g\x02\x02t\x02\0\0\0\x07\0\0\0";
                let mut body = response(&frame(api.key, version, rest)).unwrap().slice(1..);
                let shown = format!("{:?}", ResponseKind::decode(key, &mut body, version).unwrap());
                let has_error = shown.contains("error_code: 35")
                    || matches!(api.layout, Layout::BetweenBrokers);
                assert!(body.is_empty() && has_error, "{shown}");
            }
        }
    }
}
