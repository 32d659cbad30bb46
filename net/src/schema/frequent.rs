//! Calls the codec for a request or a response.
//!
//! The crate of the codec is large, and is not optimised. Its functions are generic, so those of the
//! APIs that clients use all the time are compiled here, with optimisation. Pure; on any shard.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::reader::Malformed;

macro_rules! frequent {
    (requests: $($request:ident)*; both: $($api:ident)*) => {
        pub fn decode(key: ApiKey, body: &mut Bytes, version: i16) -> Result<RequestKind, Malformed> {
            let decoded = match key {
                $(ApiKey::$request => Decodable::decode(body, version).map(RequestKind::$request),)*
                $(ApiKey::$api => Decodable::decode(body, version).map(RequestKind::$api),)*
                _ => RequestKind::decode(key, body, version),
            };
            decoded.map_err(|_| Malformed)
        }

        pub fn encode(response: &ResponseKind, out: &mut BytesMut, version: i16) -> Result<(), String> {
            let encoded = match response {
                $(ResponseKind::$api(response) => response.encode(out, version),)*
                _ => response.encode(out, version),
            };
            encoded.map_err(|error| error.to_string())
        }
    };
}

frequent! {
    // Their handlers encode the responses.
    requests: Produce Fetch;
    both: Metadata ListOffsets OffsetCommit OffsetFetch Heartbeat ConsumerGroupHeartbeat
        AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn
}
