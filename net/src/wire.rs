//! Encodes Produce and Fetch responses for every served version, without the codec.
//!
//! The codec would copy the records of a Fetch into one buffer. Here they stay slices between the
//! other fields, and are sent with one vectored write. Fields that do not exist in a version are
//! left out, so handlers can always set all fields. Tests compare the bytes with those of the
//! codec. Pure; on the shard of the connection.

pub mod share;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::error::ErrorCode;
use crate::put::Put;

/// Records up to this size are copied, which is cheaper than another slice.
pub(crate) const COPY_MAX_BYTES: usize = 512;

/// The body of a Fetch response.
#[derive(Debug, Clone, PartialEq)]
pub struct FetchResponseBody {
    pub throttle_time_ms: i32,
    pub error: ErrorCode,
    /// 0 without a session.
    pub session_id: i32,
    pub topics: Vec<FetchTopic>,
    pub node_endpoints: Vec<NodeEndpoint>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct FetchTopic {
    pub name: StrBytes,
    pub id: Uuid,
    pub partitions: Vec<FetchPartition>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct FetchPartition {
    pub index: i32,
    pub error: ErrorCode,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    pub diverging_epoch: Option<EpochEnd>,
    pub current_leader: Option<Leader>,
    /// Null for read_uncommitted.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// -1 for none.
    pub preferred_read_replica: i32,
    /// Complete batches in order, in any number of slices. Without records this is empty, never
    /// null.
    pub records: Vec<Bytes>,
}

impl FetchPartition {
    /// A partition with an error: all offsets are -1, and there are no records.
    pub fn refused(index: i32, error: ErrorCode) -> FetchPartition {
        FetchPartition {
            index,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging_epoch: None,
            current_leader: None,
            aborted_transactions: None,
            preferred_read_replica: -1,
            records: Vec::new(),
        }
    }
}

/// The end offset of a leader epoch (KIP-595).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    pub end_offset: i64,
}

/// The current leader (KIP-951).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    pub id: i32,
    pub epoch: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
}

/// The address of a current leader (KIP-951).
#[derive(Debug, Clone, PartialEq)]
pub struct NodeEndpoint {
    pub node_id: i32,
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
}

/// The body of a Produce response.
#[derive(Debug, Clone, PartialEq)]
pub struct ProduceResponseBody {
    pub topics: Vec<ProduceTopic>,
    pub throttle_time_ms: i32,
    pub node_endpoints: Vec<NodeEndpoint>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ProduceTopic {
    pub name: StrBytes,
    pub id: Uuid,
    pub partitions: Vec<ProducePartition>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ProducePartition {
    pub index: i32,
    pub error: ErrorCode,
    /// -1 with an error.
    pub base_offset: i64,
    /// -1 unless the topic has LogAppendTime.
    pub log_append_time_ms: i64,
    /// -1 for an error that was found before the log was read.
    pub log_start_offset: i64,
    pub record_errors: Vec<RefusedRecord>,
    pub error_message: Option<String>,
    pub current_leader: Option<Leader>,
}

impl ProducePartition {
    /// A partition to which nothing was appended.
    pub fn refused(index: i32, error: ErrorCode, message: Option<String>) -> ProducePartition {
        ProducePartition {
            index,
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            record_errors: Vec::new(),
            error_message: message,
            current_leader: None,
        }
    }
}

/// A record because of which its batch was refused (KIP-467).
#[derive(Debug, Clone, PartialEq)]
pub struct RefusedRecord {
    pub batch_index: i32,
    pub message: Option<String>,
}

/// Encodes a Fetch response without copying large records.
pub fn encode_fetch(response: FetchResponseBody, version: i16) -> Vec<Bytes> {
    let mut head = BytesMut::with_capacity(256);
    let mut writer = Writer::new(&mut head, version >= 12);
    writer.head.put_i32(response.throttle_time_ms);
    if version >= 7 {
        writer.head.put_i16(response.error.code());
        writer.head.put_i32(response.session_id);
    }
    writer.count(response.topics.len());
    for topic in response.topics {
        writer.topic(&topic.name, topic.id, version);
        writer.count(topic.partitions.len());
        for partition in topic.partitions {
            writer.fetch_partition(partition, version);
        }
        writer.tags(0);
    }
    writer.node_endpoints(&response.node_endpoints, version >= 16);
    writer.finish()
}

/// Encodes a Produce response.
pub fn encode_produce(response: &ProduceResponseBody, version: i16) -> Vec<Bytes> {
    let mut body = BytesMut::new();
    let mut writer = ProduceWriter::new(&mut body, version, response.topics.len());
    for topic in &response.topics {
        writer.topic(&topic.name, topic.id, topic.partitions.iter().cloned());
    }
    writer.finish(response.throttle_time_ms, &response.node_endpoints);
    vec![body.freeze()]
}

/// Appends the body of a Produce response to a buffer, topic by topic.
pub struct ProduceWriter<'a> {
    writer: Writer<'a>,
    version: i16,
}

impl ProduceWriter<'_> {
    pub fn new(out: &mut BytesMut, version: i16, topics: usize) -> ProduceWriter<'_> {
        let mut writer = Writer::new(out, version >= 9);
        writer.count(topics);
        ProduceWriter { writer, version }
    }

    pub fn topic(
        &mut self,
        name: &str,
        id: Uuid,
        partitions: impl ExactSizeIterator<Item = ProducePartition>,
    ) {
        self.writer.topic(name, id, self.version);
        self.writer.count(partitions.len());
        partitions.for_each(|partition| self.writer.produce_partition(&partition, self.version));
        self.writer.tags(0);
    }

    pub fn finish(mut self, throttle_time_ms: i32, endpoints: &[NodeEndpoint]) {
        self.writer.head.put_i32(throttle_time_ms);
        self.writer.node_endpoints(endpoints, self.version >= 10);
    }
}

/// Collects the bytes of a message: small fields are written to `head`, and slices are added after
/// it.
struct Writer<'a> {
    flexible: bool,
    head: &'a mut BytesMut,
    parts: Vec<Bytes>,
}

impl Writer<'_> {
    fn new(head: &mut BytesMut, flexible: bool) -> Writer<'_> {
        Writer { flexible, head, parts: Vec::new() }
    }

    fn finish(mut self) -> Vec<Bytes> {
        self.cut();
        self.parts
    }

    fn cut(&mut self) {
        if !self.head.is_empty() {
            self.parts.push(self.head.split().freeze());
        }
    }

    fn count(&mut self, count: usize) {
        match self.flexible {
            true => put_unsigned_varint(self.head, count as u32 + 1),
            false => self.head.put_i32(count as i32),
        }
    }

    fn string(&mut self, text: Option<&str>) {
        match (self.flexible, text) {
            (true, None) => self.head.put_u8(0),
            (false, None) => self.head.put_i16(-1),
            (true, Some(text)) => put_compact(self.head, text),
            (false, Some(text)) => {
                // Text that is too long is truncated. This happens only to error messages: names
                // have at most 249 bytes.
                let cut = cut_text(text, i16::MAX as usize);
                self.head.put_i16(cut.len() as i16);
                self.head.put_slice(cut.as_bytes());
            }
        }
    }

    /// Writes the number of tagged fields at the end of a flexible structure. The fields follow.
    fn tags(&mut self, count: usize) {
        if self.flexible {
            put_unsigned_varint(self.head, count as u32);
        }
    }

    /// Both messages contain the topic's name up to version 12, and its id from version 13 on.
    fn topic(&mut self, name: &str, id: Uuid, version: i16) {
        match version {
            ..=12 => self.string(Some(name)),
            _ => self.head.put_slice(id.as_bytes()),
        }
    }

    fn fetch_partition(&mut self, partition: FetchPartition, version: i16) {
        self.head.put_i32(partition.index);
        self.head.put_i16(partition.error.code());
        self.head.put_i64(partition.high_watermark);
        self.head.put_i64(partition.last_stable_offset);
        if version >= 5 {
            self.head.put_i64(partition.log_start_offset);
        }
        match &partition.aborted_transactions {
            None if self.flexible => self.head.put_u8(0),
            None => self.head.put_i32(-1),
            Some(aborted) => {
                self.count(aborted.len());
                for transaction in aborted {
                    self.head.put_i64(transaction.producer_id);
                    self.head.put_i64(transaction.first_offset);
                    self.tags(0);
                }
            }
        }
        if version >= 11 {
            self.head.put_i32(partition.preferred_read_replica);
        }
        self.records(partition.records);
        if !self.flexible {
            return;
        }
        // Earlier versions lack the leader's address, and kafka-python fails if it does not know that.
        let leader = partition.current_leader.filter(|_| version >= 16);
        let diverging = partition.diverging_epoch;
        self.tags(usize::from(diverging.is_some()) + usize::from(leader.is_some()));
        if let Some(EpochEnd { epoch, end_offset }) = diverging {
            self.head.put_slice(&[0, 4 + 8 + 1]);
            self.head.put_i32(epoch);
            self.head.put_i64(end_offset);
            self.tags(0);
        }
        self.leader(1, leader);
    }

    fn records(&mut self, records: Vec<Bytes>) {
        let bytes: usize = records.iter().map(Bytes::len).sum();
        self.count(bytes);
        if bytes <= COPY_MAX_BYTES {
            for slice in &records {
                self.head.put_slice(slice);
            }
            return;
        }
        self.cut();
        self.parts.extend(records.into_iter().filter(|slice| !slice.is_empty()));
    }

    fn produce_partition(&mut self, partition: &ProducePartition, version: i16) {
        self.head.put_i32(partition.index);
        self.head.put_i16(partition.error.code());
        self.head.put_i64(partition.base_offset);
        self.head.put_i64(partition.log_append_time_ms);
        if version >= 5 {
            self.head.put_i64(partition.log_start_offset);
        }
        if version >= 8 {
            self.count(partition.record_errors.len());
            for refused in &partition.record_errors {
                self.head.put_i32(refused.batch_index);
                self.string(refused.message.as_deref());
                self.tags(0);
            }
            self.string(partition.error_message.as_deref());
        }
        let leader = partition.current_leader.filter(|_| version >= 10);
        self.tags(usize::from(leader.is_some()));
        self.leader(0, leader);
    }

    fn leader(&mut self, tag: u8, leader: Option<Leader>) {
        if let Some(Leader { id, epoch }) = leader {
            self.head.put_slice(&[tag, 4 + 4 + 1]);
            self.head.put_i32(id);
            self.head.put_i32(epoch);
            self.tags(0);
        }
    }

    fn endpoints(&mut self, endpoints: &[NodeEndpoint]) {
        self.count(endpoints.len());
        for endpoint in endpoints {
            self.head.put_i32(endpoint.node_id);
            self.string(Some(&endpoint.host));
            self.head.put_i32(endpoint.port);
            self.string(endpoint.rack.as_deref());
            self.tags(0);
        }
    }

    /// Writes the last field of the message.
    fn node_endpoints(&mut self, endpoints: &[NodeEndpoint], has_field: bool) {
        if endpoints.is_empty() || !has_field {
            return self.tags(0);
        }
        let mut field = BytesMut::new();
        Writer::new(&mut field, true).endpoints(endpoints);
        self.tags(1);
        self.head.put_u8(0);
        put_unsigned_varint(self.head, field.len() as u32);
        self.head.put_slice(&field);
    }
}

pub fn put_compact(out: &mut BytesMut, text: &str) {
    put_unsigned_varint(out, text.len() as u32 + 1);
    out.put_slice(text.as_bytes());
}

pub fn put_unsigned_varint(out: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// The longest prefix of a text that has at most `bytes_max` bytes and ends between characters.
fn cut_text(text: &str, bytes_max: usize) -> &str {
    let mut end = text.len().min(bytes_max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

#[cfg(test)]
mod tests;
