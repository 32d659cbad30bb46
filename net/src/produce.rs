//! Produce requests, which take a shorter way through a connection than all others.
//!
//! A small request costs little more than its bookkeeping. So it is decoded into lists that are used again, and it
//! gets neither a future nor a timer: the connection's [`ProduceQueue`] holds it until its response is written.

use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::{ProduceRequest, TopicName, TransactionalId};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::reader::{LengthWidth, Malformed, Reader};
use crate::service::{LocalFuture, Request};

const FLEXIBLE_SINCE: i16 = 9;
/// From this version on, topics are named by id.
pub const TOPIC_IDS_SINCE: i16 = 13;
/// The maximum capacity that a reused request keeps: topics, and partitions per topic.
const KEPT_TOPICS: usize = 4;
const KEPT_PARTITIONS: usize = 16;

/// The Produce requests of one connection that are in flight, in their order.
pub trait ProduceQueue {
    /// Adds a request whose turn has come at `now`. `body` is that of `request`.
    fn start(&self, request: &Request, body: &ProduceRequest, now: rt::Instant) -> Start;

    /// Removes the oldest request when it is complete. Only then may it append to `response`.
    fn poll_oldest(&self, context: &mut Context<'_>, response: &mut BytesMut) -> Poll<Reply>;
}

/// The result of [`ProduceQueue::start`].
pub enum Start {
    Queued,
    /// The request is queued when this future ends. The next one must not start earlier.
    After(LocalFuture<()>),
    /// The request must go through [`crate::Service::call`].
    Declined,
}

/// What a complete request gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    /// The body of its response was appended.
    Written,
    /// No response (acks=0).
    None,
    /// As [`crate::Response::Close`].
    Close { reason: &'static str },
}

/// Decodes a body that [`crate::schema::check`] has accepted, into an [`emptied`] request. Names and
/// records are slices of the body.
pub(crate) fn decode(
    body: &Bytes,
    version: i16,
    mut request: ProduceRequest,
) -> Result<ProduceRequest, Malformed> {
    let mut fields =
        Fields { body, reader: Reader::new(body), is_flexible: version >= FLEXIBLE_SINCE };
    request.transactional_id = fields.string()?.map(TransactionalId);
    request.acks = fields.reader.i16()?;
    request.timeout_ms = fields.reader.i32()?;
    request.topic_data.resize_with(fields.count()?, Default::default);
    for topic in &mut request.topic_data {
        topic.topic_id = Uuid::nil();
        if version >= TOPIC_IDS_SINCE {
            topic.topic_id = Uuid::from_slice(fields.reader.take(16)?).map_err(|_| Malformed)?;
        } else {
            topic.name = TopicName(fields.string()?.ok_or(Malformed)?);
        }
        for _ in 0..fields.count()? {
            let (index, records) = (fields.reader.i32()?, fields.bytes(LengthWidth::Four)?);
            let partition = PartitionProduceData::default().with_index(index);
            topic.partition_data.push(partition.with_records(records));
            fields.skip_tags()?;
        }
        fields.skip_tags()?;
    }
    fields.skip_tags()?;
    Ok(request)
}

/// Releases the frame of a request, and keeps its lists for the next one.
pub(crate) fn emptied(mut request: ProduceRequest) -> ProduceRequest {
    request.transactional_id = None;
    request.topic_data.truncate(KEPT_TOPICS);
    request.topic_data.shrink_to(KEPT_TOPICS);
    for topic in &mut request.topic_data {
        topic.name = TopicName::default();
        topic.partition_data.clear();
        topic.partition_data.shrink_to(KEPT_PARTITIONS);
    }
    request
}

struct Fields<'a> {
    body: &'a Bytes,
    reader: Reader<'a>,
    is_flexible: bool,
}

impl Fields<'_> {
    fn width(&self, fixed: LengthWidth) -> LengthWidth {
        if self.is_flexible {
            LengthWidth::Compact
        } else {
            fixed
        }
    }

    fn count(&mut self) -> Result<usize, Malformed> {
        self.reader.length(self.width(LengthWidth::Four))?.ok_or(Malformed)
    }

    fn bytes(&mut self, fixed: LengthWidth) -> Result<Option<Bytes>, Malformed> {
        Ok(self.reader.nullable_bytes(self.width(fixed))?.map(|bytes| self.body.slice_ref(bytes)))
    }

    fn string(&mut self) -> Result<Option<StrBytes>, Malformed> {
        self.bytes(LengthWidth::Two)?.map(StrBytes::from_utf8).transpose().map_err(|_| Malformed)
    }

    fn skip_tags(&mut self) -> Result<(), Malformed> {
        match self.is_flexible {
            true => self.reader.skip_tagged_fields(),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    use super::*;
    use crate::registry;
    use crate::schema::sample::{sample, Palette};

    fn without_tags(mut request: ProduceRequest) -> ProduceRequest {
        request.unknown_tagged_fields.clear();
        for topic in &mut request.topic_data {
            topic.unknown_tagged_fields.clear();
            topic.partition_data.iter_mut().for_each(|it| it.unknown_tagged_fields.clear());
        }
        request
    }

    proptest! {
        /// Each request gets the lists of the one before it, which had another version.
        #[test]
        fn whole_and_corrupt_requests_decode_as_with_the_codec(
            choices in proptest::collection::vec(any::<u8>(), 1..64),
            (place, byte) in (any::<usize>(), prop_oneof![Just(0u8), Just(0xff), any::<u8>()]),
        ) {
            let api = registry::api(ApiKey::Produce).unwrap();
            let palette = Palette { strings: &["", "x", "xyz"], blobs: &[b"", b"\x01\x02\x03"] };
            let mut spare = ProduceRequest::default();
            for version in api.served_min..=api.max {
                let whole = sample(api, version, &choices, &palette).unwrap();
                let mut corrupt = whole.to_vec();
                corrupt[place % whole.len()] = byte;
                for body in [corrupt.into(), whole] {
                    if crate::schema::check(api, version, &body).is_err() {
                        continue;
                    }
                    let theirs = ProduceRequest::decode(&mut body.clone(), version);
                    let ours = decode(&body, version, spare).ok();
                    prop_assert_eq!(&ours, &theirs.ok().map(without_tags));
                    spare = ours.map(emptied).unwrap_or_default();
                }
            }
        }
    }
}
