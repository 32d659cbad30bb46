//! Decodes request headers and encodes response headers (kafka-semantics.md section 1).
//!
//! A request header has version 1, or version 2 if the API's version is flexible. The client id has
//! a 16-bit length in both. A response header is the correlation id, followed by an empty set of
//! tagged fields if the version is flexible, except for ApiVersions. Pure functions over the bytes
//! of one frame.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::StrBytes;

use crate::reader::{LengthWidth, Malformed, Reader};
use crate::refused;
use crate::registry::{self, Api};

/// The part of a request before its body.
#[derive(Debug, Clone)]
pub struct RequestHeader {
    pub api: &'static Api,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<StrBytes>,
}

/// Why a frame has no usable header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// The frame ends inside its header, or the client id is not UTF-8. The connection is closed.
    #[error("malformed request header")]
    Malformed,
    /// The API does not exist or is not served. The connection is closed.
    #[error("API key {0} is not supported")]
    UnknownKey(i16),
    /// The API is served, but not in this version. The connection is closed.
    #[error("version {version} of {key:?} is not supported")]
    UnknownVersion { key: ApiKey, version: i16 },
    /// An unknown version of ApiVersions. It gets a response in version 0 (KIP-511).
    #[error("version {version} of ApiVersions is unknown")]
    UnknownApiVersions { version: i16, correlation_id: i32 },
    /// The API is advertised, but `refused.rs` has it instead of the registry.
    #[error("the API is refused")]
    Refused { correlation_id: i32 },
}

impl From<Malformed> for HeaderError {
    fn from(_: Malformed) -> HeaderError {
        HeaderError::Malformed
    }
}

/// The number of bytes at the start of a frame that [`peek`] needs.
pub const PEEK_BYTES: usize = 8;

/// Reads key, version and correlation id. Every header version begins with them, so they can be
/// checked before the rest of the frame is read.
pub fn peek(frame_start: &[u8]) -> Result<(&'static Api, i16, i32), HeaderError> {
    let mut reader = Reader::new(frame_start);
    let (key, version, correlation_id) = (reader.i16()?, reader.i16()?, reader.i32()?);
    let api = registry::find(key).ok_or_else(|| match refused::find(key, version) {
        Some(_) => HeaderError::Refused { correlation_id },
        None => HeaderError::UnknownKey(key),
    })?;
    if api.serves(version) {
        return Ok((api, version, correlation_id));
    }
    Err(match api.key {
        ApiKey::ApiVersions => HeaderError::UnknownApiVersions { version, correlation_id },
        key => HeaderError::UnknownVersion { key, version },
    })
}

/// Removes the header from a frame, so that the body is left.
pub fn decode_request_header(frame: &mut Bytes) -> Result<RequestHeader, HeaderError> {
    let (api, version, correlation_id) = peek(frame)?;
    let mut reader = Reader::new(frame);
    reader.skip(PEEK_BYTES)?;
    let client_id = reader.nullable_bytes(LengthWidth::Two)?.map(|bytes| frame.slice_ref(bytes));
    let client_id =
        client_id.map(StrBytes::from_utf8).transpose().map_err(|_| HeaderError::Malformed)?;
    if api.is_flexible(version) {
        reader.skip_tagged_fields()?;
    }
    let body = reader.position();
    let header = RequestHeader { api, version, correlation_id, client_id };
    *frame = frame.split_off(body);
    Ok(header)
}

/// Appends a response header.
pub fn encode_response_header(out: &mut BytesMut, api: &Api, version: i16, correlation_id: i32) {
    out.put_i32(correlation_id);
    if api.response_header_version(version) == 1 {
        out.put_u8(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::protocol::{decode_request_header_from_buffer, Decodable, Encodable};

    fn encoded(key: i16, version: i16, client_id: Option<&'static str>) -> Bytes {
        let theirs = kafka_protocol::messages::RequestHeader::default()
            .with_request_api_key(key)
            .with_request_api_version(version)
            .with_correlation_id(77)
            .with_client_id(client_id.map(StrBytes::from_static_str));
        let mut out = BytesMut::new();
        let header_version = ApiKey::try_from(key).expect("a key").request_header_version(version);
        theirs.encode(&mut out, header_version).expect("encodes");
        out.put_slice(b"body");
        out.freeze()
    }

    #[test]
    fn agrees_with_the_codec_for_every_served_version() {
        for api in registry::advertised() {
            for version in api.served_min..=api.max {
                for client_id in [None, Some(""), Some("kafka-cli")] {
                    let mut frame = encoded(api.key as i16, version, client_id);
                    let theirs =
                        decode_request_header_from_buffer(&mut frame.clone()).expect("decodes");
                    let header = decode_request_header(&mut frame).expect("decodes");
                    assert_eq!(header.api.key, api.key);
                    assert_eq!((header.version, header.correlation_id), (version, 77));
                    assert_eq!(header.client_id, theirs.client_id);
                    assert_eq!(&frame[..], b"body");
                }
            }
        }
    }

    #[test]
    fn unknown_keys_and_versions_are_distinguished() {
        let frame = |key: i16, version: i16| {
            let mut bytes = BytesMut::new();
            bytes.put_i16(key);
            bytes.put_i16(version);
            bytes.put_i32(5);
            bytes.put_i16(-1);
            bytes.freeze()
        };
        let error = |key, version| decode_request_header(&mut frame(key, version)).unwrap_err();
        assert_eq!(error(9999, 0), HeaderError::UnknownKey(9999));
        assert_eq!(error(-1, 0), HeaderError::UnknownKey(-1));
        assert_eq!(error(80, 1), HeaderError::Refused { correlation_id: 5 });
        let produce = HeaderError::UnknownVersion { key: ApiKey::Produce, version: 2 };
        assert_eq!(error(0, 2), produce);
        let future = HeaderError::UnknownApiVersions { version: 99, correlation_id: 5 };
        assert_eq!(error(18, 99), future);
        let negative = HeaderError::UnknownApiVersions { version: -1, correlation_id: 5 };
        assert_eq!(error(18, -1), negative);
    }

    #[test]
    fn truncated_headers_are_malformed() {
        let whole = encoded(3, 12, Some("client"));
        let header_length = whole.len() - b"body".len();
        for length in 0..header_length {
            let mut cut = whole.slice(..length);
            assert_eq!(decode_request_header(&mut cut).unwrap_err(), HeaderError::Malformed);
        }
    }

    #[test]
    fn the_codec_can_read_response_headers() {
        for api in registry::advertised() {
            for version in api.served_min..=api.max {
                let mut out = BytesMut::new();
                encode_response_header(&mut out, api, version, 9);
                let header_version = api.key.response_header_version(version);
                let mut out = out.freeze();
                let theirs =
                    kafka_protocol::messages::ResponseHeader::decode(&mut out, header_version)
                        .expect("decodes");
                assert_eq!(theirs.correlation_id, 9);
                assert!(out.is_empty());
            }
        }
    }
}
