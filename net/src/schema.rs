//! The fields of every served request, and a check of all counts before a request is decoded.
//!
//! The codec only compares the count of an array with the remaining bytes, and an element of one byte can take a hundred
//! in memory. Before a body is decoded, [`check`] reads it by
//! the definitions below: every length and count must fit into the remaining bytes, and all arrays
//! together must have at most [`ELEMENTS_MAX`] elements, or fewer if a string is long. It allocates
//! nothing, its recursion is limited by the nesting of the definitions, and it reads the body once,
//! without payloads. A test generates bodies from the definitions and decodes them with the codec,
//! for every version.

pub mod responses;
pub mod sample;

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, RequestKind};

use crate::reader::{LengthWidth, Malformed, Reader};
use crate::registry::Api;

/// The maximum number of elements of all arrays and tagged fields in one request. A decoded element
/// takes about a hundred bytes, so this limits the memory of a request. It is far more than clients
/// send (a Fetch of 200,000 partitions), and far less than would be harmful.
pub(crate) const ELEMENTS_MAX: u32 = 1 << 19;

/// The longest string, even if its length field allows more: as in Kafka. Names are repeated in
/// messages, so they must not be as long as a frame.
const STRING_MAX_BYTES: usize = i16::MAX as usize;

/// The most bytes that copies of the longest string may take if there is one for each element. Requests
/// name a thing once and then list its parts, and responses and messages often repeat the name for each
/// part. All elements with the longest legal name of a topic stay below.
const COPIES_MAX_BYTES: u64 = 256 << 20;

/// The most bytes in all strings of a request. Handlers copy names and values several times: into commands,
/// messages and the audit log. Only commits of offsets need more, for their metadata.
const STRINGS_MAX_BYTES: usize = 16 << 20;

/// The longest request to a streams group. Its coordinator handles a heartbeat without yielding.
const STREAMS_MAX_BYTES: usize = 1 << 20;

/// The position of the length of the metrics in a PushTelemetry request.
const PUSHED_METRICS_AT: usize = 22;

/// One field of a message, in wire order.
#[derive(Debug, Clone, Copy)]
struct Field {
    kind: Kind,
    from: i16,
    until: i16,
    /// The number of a tagged field, which is in the tagged section instead.
    tag: Option<u32>,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    /// A field with this number of bytes.
    Fixed(usize),
    /// Possibly null.
    String,
    /// Possibly null.
    Bytes,
    /// Possibly null; each element has this number of bytes.
    FixedArray(usize),
    /// Possibly null.
    Strings,
    /// Possibly null; the elements are structures.
    Array(&'static [Field]),
    Structure(&'static [Field]),
    /// An optional structure, after a byte that says whether it exists.
    Maybe(&'static [Field]),
}

const fn field(kind: Kind) -> Field {
    Field { kind, from: 0, until: i16::MAX, tag: None }
}

const fn fixed(bytes: usize) -> Field {
    field(Kind::Fixed(bytes))
}

const fn string() -> Field {
    field(Kind::String)
}

const fn bytes() -> Field {
    field(Kind::Bytes)
}

const fn fixed_array(element_bytes: usize) -> Field {
    field(Kind::FixedArray(element_bytes))
}

const fn strings() -> Field {
    field(Kind::Strings)
}

const fn array(element: &'static [Field]) -> Field {
    field(Kind::Array(element))
}

const fn structure(fields: &'static [Field]) -> Field {
    field(Kind::Structure(fields))
}

const fn maybe(fields: &'static [Field]) -> Field {
    field(Kind::Maybe(fields))
}

impl Field {
    /// First version that has the field.
    const fn from(self, from: i16) -> Field {
        Field { from, ..self }
    }

    /// Last version that has the field.
    const fn until(self, until: i16) -> Field {
        Field { until, ..self }
    }

    const fn tagged(self, tag: u32) -> Field {
        Field { tag: Some(tag), ..self }
    }

    fn is_in(&self, version: i16) -> bool {
        self.from <= version && version <= self.until
    }
}

/// The fields of every served request, by key.
#[rustfmt::skip]
static REQUESTS: &[(ApiKey, &[Field])] = &[
    (ApiKey::Produce, &[string(), fixed(2), fixed(4), array(&[string().until(12),
        fixed(16).from(13), array(&[fixed(4), bytes()])])]),
    (ApiKey::Fetch, &[fixed(4).until(14), fixed(4), fixed(4), fixed(4), fixed(1),
        fixed(4).from(7), fixed(4).from(7), array(&[string().until(12), fixed(16).from(13),
        array(&[fixed(4), fixed(4).from(9), fixed(8), fixed(4).from(12), fixed(8).from(5),
        fixed(4), fixed(16).from(17).tagged(0), fixed(8).from(18).tagged(1)])]),
        array(&[string().until(12), fixed(16).from(13), fixed_array(4)]).from(7),
        string().from(11), string().from(12).tagged(0), structure(&[fixed(4),
        fixed(8)]).from(15).tagged(1)]),
    (ApiKey::ListOffsets, &[fixed(4), fixed(1).from(2), array(&[string(), array(&[fixed(4),
        fixed(4).from(4), fixed(8)])]), fixed(4).from(10)]),
    (ApiKey::Metadata, &[array(&[fixed(16).from(10), string()]), fixed(1).from(4),
        fixed(1).from(8).until(10), fixed(1).from(8)]),
    (ApiKey::OffsetCommit, &[string(), fixed(4), string(), string().from(7), fixed(8).until(4),
        array(&[string().until(9), fixed(16).from(10), array(&[fixed(4), fixed(8), fixed(4).from(6),
        string()])])]),
    (ApiKey::OffsetFetch, &[string().until(7), array(&[string().until(7),
        fixed_array(4).until(7)]).until(7), array(&[string().from(8), string().from(9),
        fixed(4).from(9), array(&[string().until(9), fixed(16).from(10), fixed_array(4)])]).from(8),
        fixed(1).from(7)]),
    (ApiKey::FindCoordinator, &[string().until(3), fixed(1).from(1), strings().from(4)]),
    (ApiKey::JoinGroup, &[string(), fixed(4), fixed(4).from(1), string(), string().from(5),
        string(), array(&[string(), bytes()]), string().from(8)]),
    (ApiKey::Heartbeat, &[string(), fixed(4), string(), string().from(3)]),
    (ApiKey::LeaveGroup, &[string(), string().until(2), array(&[string().from(3),
        string().from(3), string().from(5)]).from(3)]),
    (ApiKey::SyncGroup, &[string(), fixed(4), string(), string().from(3), string().from(5),
        string().from(5), array(&[string(), bytes()])]),
    (ApiKey::DescribeGroups, &[strings(), fixed(1).from(3)]),
    (ApiKey::ListGroups, &[strings().from(4), strings().from(5)]),
    (ApiKey::SaslHandshake, &[string()]),
    (ApiKey::ApiVersions, &[string().from(3), string().from(3), string().from(5), fixed(4).from(5)]),
    (ApiKey::CreateTopics, &[array(&[string(), fixed(4), fixed(2), array(&[fixed(4),
        fixed_array(4)]), array(&[string(), string()])]), fixed(4), fixed(1)]),
    (ApiKey::DeleteTopics, &[array(&[string().from(6), fixed(16).from(6)]).from(6),
        strings().until(5), fixed(4)]),
    (ApiKey::DeleteRecords, &[array(&[string(), array(&[fixed(4), fixed(8)])]), fixed(4)]),
    (ApiKey::InitProducerId, &[string(), fixed(4), fixed(8).from(3), fixed(2).from(3)]),
    (ApiKey::OffsetForLeaderEpoch, &[fixed(4).from(3), array(&[string(), array(&[fixed(4),
        fixed(4), fixed(4)])])]),
    (ApiKey::AddPartitionsToTxn, &[array(&[string(), fixed(8), fixed(2), fixed(1), array(&[string(),
        fixed_array(4)])]).from(4), string().until(3), fixed(8).until(3), fixed(2).until(3),
        array(&[string(), fixed_array(4)]).until(3)]),
    (ApiKey::AddOffsetsToTxn, &[string(), fixed(8), fixed(2), string()]),
    (ApiKey::EndTxn, &[string(), fixed(8), fixed(2), fixed(1)]),
    (ApiKey::WriteTxnMarkers, &[array(&[fixed(8), fixed(2), fixed(1), array(&[string(),
        fixed_array(4)]), fixed(4), fixed(1).from(2)])]),
    (ApiKey::TxnOffsetCommit, &[string(), string(), fixed(8), fixed(2), fixed(4).from(3),
        string().from(3), string().from(3), array(&[string().until(5), fixed(16).from(6),
        array(&[fixed(4), fixed(8), fixed(4).from(2), string()])])]),
    (ApiKey::DescribeAcls, &[fixed(1), string(), fixed(1), string(), string(), fixed(1), fixed(1)]),
    (ApiKey::CreateAcls, &[array(&[fixed(1), string(), fixed(1), string(), string(), fixed(1),
        fixed(1)])]),
    (ApiKey::DeleteAcls, &[array(&[fixed(1), string(), fixed(1), string(), string(), fixed(1),
        fixed(1)])]),
    (ApiKey::DescribeConfigs, &[array(&[fixed(1), string(), strings()]), fixed(1),
        fixed(1).from(3)]),
    (ApiKey::AlterConfigs, &[array(&[fixed(1), string(), array(&[string(), string()])]), fixed(1)]),
    (ApiKey::AlterReplicaLogDirs, &[array(&[string(), array(&[string(), fixed_array(4)])])]),
    (ApiKey::DescribeLogDirs, &[array(&[string(), fixed_array(4)])]),
    (ApiKey::SaslAuthenticate, &[bytes()]),
    (ApiKey::CreatePartitions, &[array(&[string(), fixed(4), array(&[fixed_array(4)])]), fixed(4),
        fixed(1)]),
    (ApiKey::CreateDelegationToken, &[string().from(3), string().from(3), array(&[string(),
        string()]), fixed(8)]),
    (ApiKey::RenewDelegationToken, &[bytes(), fixed(8)]),
    (ApiKey::ExpireDelegationToken, &[bytes(), fixed(8)]),
    (ApiKey::DescribeDelegationToken, &[array(&[string(), string()])]),
    (ApiKey::DeleteGroups, &[strings()]),
    (ApiKey::ElectLeaders, &[fixed(1).from(1), array(&[string(), fixed_array(4)]), fixed(4)]),
    (ApiKey::IncrementalAlterConfigs, &[array(&[fixed(1), string(), array(&[string(), fixed(1),
        string()])]), fixed(1)]),
    (ApiKey::AlterPartitionReassignments, &[fixed(4), fixed(1).from(1), array(&[string(),
        array(&[fixed(4), fixed_array(4)])])]),
    (ApiKey::ListPartitionReassignments, &[fixed(4), array(&[string(), fixed_array(4)])]),
    (ApiKey::OffsetDelete, &[string(), array(&[string(), array(&[fixed(4)])])]),
    (ApiKey::DescribeClientQuotas, &[array(&[string(), fixed(1), string()]), fixed(1)]),
    (ApiKey::AlterClientQuotas, &[array(&[array(&[string(), string()]), array(&[string(), fixed(8),
        fixed(1)])]), fixed(1)]),
    (ApiKey::DescribeUserScramCredentials, &[array(&[string()])]),
    (ApiKey::AlterUserScramCredentials, &[array(&[string(), fixed(1)]), array(&[string(), fixed(1),
        fixed(4), bytes(), bytes()])]),
    (ApiKey::DescribeQuorum, &[array(&[string(), array(&[fixed(4)])])]),
    (ApiKey::UpdateFeatures, &[fixed(4), array(&[string(), fixed(2), fixed(1).until(0),
        fixed(1).from(1)]), fixed(1).from(1)]),
    (ApiKey::DescribeCluster, &[fixed(1), fixed(1).from(1), fixed(1).from(2)]),
    (ApiKey::DescribeProducers, &[array(&[string(), fixed_array(4)])]),
    (ApiKey::UnregisterBroker, &[fixed(4)]),
    (ApiKey::DescribeTransactions, &[strings()]),
    (ApiKey::ListTransactions, &[strings(), fixed_array(8), fixed(8).from(1), string().from(2)]),
    (ApiKey::ConsumerGroupHeartbeat, &[string(), string(), fixed(4), string(), string(), fixed(4),
        strings(), string().from(1), string(), array(&[fixed(16), fixed_array(4)])]),
    (ApiKey::ConsumerGroupDescribe, &[strings(), fixed(1)]),
    (ApiKey::GetTelemetrySubscriptions, &[fixed(16)]),
    (ApiKey::PushTelemetry, &[fixed(16), fixed(4), fixed(1), fixed(1), bytes()]),
    (ApiKey::ListConfigResources, &[fixed_array(1).from(1)]),
    (ApiKey::DescribeTopicPartitions, &[array(&[string()]), fixed(4), maybe(&[string(),
        fixed(4)])]),
    (ApiKey::ShareGroupHeartbeat, &[string(), string(), fixed(4), string(), strings()]),
    (ApiKey::ShareGroupDescribe, &[strings(), fixed(1)]),
    (ApiKey::ShareFetch, &[string(), string(), fixed(4), fixed(4), fixed(4), fixed(4), fixed(4),
        fixed(4), fixed(1).from(2), fixed(1).from(2), array(ACKNOWLEDGED_TOPIC),
        array(&[fixed(16), fixed_array(4)])]),
    (ApiKey::ShareAcknowledge, &[string(), string(), fixed(4), fixed(1).from(2),
        array(ACKNOWLEDGED_TOPIC)]),
    (ApiKey::StreamsGroupHeartbeat, &[string(), string(), fixed(4), fixed(4), string(), string(), fixed(4),
        maybe(&[fixed(4), array(&[string(), strings(), strings(), array(INTERNAL_TOPIC), strings(),
        array(INTERNAL_TOPIC), array(&[fixed_array(2), fixed_array(2), fixed_array(2)])])]),
        array(TASKS), array(TASKS), array(TASKS), string(), maybe(ENDPOINT), array(KEY_VALUE),
        array(TASK_OFFSET), array(TASK_OFFSET), fixed(1)]),
    (ApiKey::StreamsGroupDescribe, &[strings(), fixed(1), fixed(1).from(1)]),
    (ApiKey::DescribeShareGroupOffsets, &[array(&[string(), array(&[string(), fixed_array(4)])])]),
    (ApiKey::AlterShareGroupOffsets, &[string(), array(&[string(), array(&[fixed(4), fixed(8)])])]),
    (ApiKey::DeleteShareGroupOffsets, &[string(), array(&[string()])]),
];

const ACKNOWLEDGED_TOPIC: &[Field] =
    &[fixed(16), array(&[fixed(4), array(&[fixed(8), fixed(8), fixed_array(1)])])];

// Parts of the messages of streams groups.
const KEY_VALUE: &[Field] = &[string(), string()];
const INTERNAL_TOPIC: &[Field] = &[string(), fixed(4), fixed(2), array(KEY_VALUE)];
const TASKS: &[Field] = &[string(), fixed_array(4)];
const TASK_OFFSET: &[Field] = &[string(), fixed(4), fixed(8)];
const ENDPOINT: &[Field] = &[string(), fixed(2)];

/// The fields of a request; `None` for an API that is not served.
fn request(key: ApiKey) -> Option<&'static [Field]> {
    let at = REQUESTS.binary_search_by_key(&(key as i16), |(key, _)| *key as i16).ok()?;
    Some(REQUESTS[at].1)
}

/// Checks a body, and returns the number of elements of all its arrays. Fails if the body is longer
/// than the given bytes. Bytes after the body are allowed.
pub fn check(api: &Api, version: i16, body: &[u8]) -> Result<u32, Malformed> {
    let fields = request(api.key).ok_or(Malformed)?;
    let is_streams =
        matches!(api.key, ApiKey::StreamsGroupHeartbeat | ApiKey::StreamsGroupDescribe);
    if is_streams && body.len() > STREAMS_MAX_BYTES {
        return Err(Malformed);
    }
    let mut walk = Walk::over(body, api, version, ELEMENTS_MAX);
    walk.structure(fields)?;
    let elements = ELEMENTS_MAX - walk.elements_left;
    let is_commit = matches!(api.key, ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit);
    let has_few_strings = is_commit || walk.string_bytes <= STRINGS_MAX_BYTES;
    match has_few_strings && u64::from(elements) * walk.longest_string as u64 <= COPIES_MAX_BYTES {
        true => Ok(elements),
        false => Err(Malformed),
    }
}

/// Removes a request from `body`, which [`check`] must have accepted.
pub fn decode(api: &Api, version: i16, body: &mut Bytes) -> Result<RequestKind, Malformed> {
    // If no metric matches, librdkafka before 2.10 pushes null, which the codec refuses.
    if api.key == ApiKey::PushTelemetry && body.get(PUSHED_METRICS_AT) == Some(&0) {
        *body = [&body[..PUSHED_METRICS_AT], &[1], &body[PUSHED_METRICS_AT + 1..]].concat().into();
    }
    RequestKind::decode(api.key, body, version).map_err(|_| Malformed)
}

struct Walk<'a> {
    reader: Reader<'a>,
    version: i16,
    flexible: bool,
    elements_left: u32,
    /// In bytes.
    longest_string: usize,
    string_bytes: usize,
}

impl<'a> Walk<'a> {
    fn over(body: &'a [u8], api: &Api, version: i16, elements_left: u32) -> Walk<'a> {
        let (reader, flexible) = (Reader::new(body), api.is_flexible(version));
        Walk { reader, version, flexible, elements_left, longest_string: 0, string_bytes: 0 }
    }

    fn structure(&mut self, fields: &'static [Field]) -> Result<(), Malformed> {
        for field in fields {
            match field.kind {
                _ if field.tag.is_some() || !field.is_in(self.version) => {}
                // These are the fields of each partition in a Produce or Fetch.
                Kind::Fixed(bytes) => self.reader.skip(bytes)?,
                Kind::Bytes => drop(self.reader.nullable_bytes(self.array_width())?),
                kind => self.value(kind)?,
            }
        }
        if !self.flexible {
            return Ok(());
        }
        match self.reader.unsigned_varint()? {
            0 => Ok(()),
            count => self.tagged_fields(fields, count),
        }
    }

    /// A known tagged field must have exactly the size that it claims. The codec ignores that size,
    /// and would continue at another position than this check.
    #[inline(never)]
    fn tagged_fields(&mut self, fields: &'static [Field], count: u32) -> Result<(), Malformed> {
        self.count(count as usize, 2)?;
        for _ in 0..count {
            let tag = self.reader.unsigned_varint()?;
            let size = self.reader.unsigned_varint()? as usize;
            match fields.iter().find(|field| field.tag == Some(tag)) {
                None => self.reader.skip(size)?,
                Some(field) if field.is_in(self.version) => {
                    let start = self.reader.position();
                    self.value(field.kind)?;
                    if self.reader.position() - start != size {
                        return Err(Malformed);
                    }
                }
                Some(_) => return Err(Malformed),
            }
        }
        Ok(())
    }

    fn value(&mut self, kind: Kind) -> Result<(), Malformed> {
        match kind {
            Kind::Fixed(bytes) => self.reader.skip(bytes),
            Kind::String => match self.reader.nullable_bytes(self.string_width())? {
                Some(text) if text.len() > STRING_MAX_BYTES => Err(Malformed),
                text => {
                    let bytes = text.map_or(0, <[u8]>::len);
                    self.longest_string = self.longest_string.max(bytes);
                    self.string_bytes += bytes;
                    Ok(())
                }
            },
            Kind::Bytes => self.reader.nullable_bytes(self.array_width()).map(|_| ()),
            Kind::FixedArray(element_bytes) => {
                let count = self.array_count(element_bytes)?;
                // This cannot overflow: `array_count` has compared the product with the remaining
                // bytes.
                self.reader.skip(count * element_bytes)
            }
            Kind::Strings => {
                for _ in 0..self.array_count(1)? {
                    self.value(Kind::String)?;
                }
                Ok(())
            }
            Kind::Array(element) => {
                for _ in 0..self.array_count(1)? {
                    self.structure(element)?;
                }
                Ok(())
            }
            Kind::Structure(fields) => self.structure(fields),
            Kind::Maybe(fields) => match self.reader.i8()? {
                1 => self.structure(fields),
                _ => Ok(()),
            },
        }
    }

    /// The number of elements of an array. Fails if they cannot fit into the remaining bytes; an
    /// element has at least `element_bytes`.
    fn array_count(&mut self, element_bytes: usize) -> Result<usize, Malformed> {
        let count = self.reader.length(self.array_width())?.unwrap_or(0);
        self.count(count, element_bytes)?;
        Ok(count)
    }

    fn count(&mut self, count: usize, element_bytes: usize) -> Result<(), Malformed> {
        if count > self.reader.remaining() / element_bytes {
            return Err(Malformed);
        }
        let count = u32::try_from(count).map_err(|_| Malformed)?;
        self.elements_left = self.elements_left.checked_sub(count).ok_or(Malformed)?;
        Ok(())
    }

    fn string_width(&self) -> LengthWidth {
        match self.flexible {
            true => LengthWidth::Compact,
            false => LengthWidth::Two,
        }
    }

    fn array_width(&self) -> LengthWidth {
        match self.flexible {
            true => LengthWidth::Compact,
            false => LengthWidth::Four,
        }
    }
}

#[cfg(test)]
mod tests;
