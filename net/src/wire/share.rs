//! Encodes the responses to ShareFetch and ShareAcknowledge, which have the same outline.
//!
//! As in a Fetch response, the records stay slices. Pure; on the shard of the connection.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use uuid::Uuid;

use super::{Leader, NodeEndpoint, Writer};
use crate::put::Put;
use crate::{ApiKey, ErrorCode};

#[derive(Debug, Default)]
pub struct ShareResponse {
    pub throttle_time_ms: i32,
    /// With its message.
    pub error: Option<(ErrorCode, String)>,
    pub lock_timeout_ms: i32,
    pub topics: BTreeMap<Uuid, BTreeMap<i32, SharePartition>>,
    pub node_endpoints: Vec<NodeEndpoint>,
}

#[derive(Debug, Default)]
pub struct SharePartition {
    pub fetch_error: Option<ErrorCode>,
    pub acknowledge_error: Option<ErrorCode>,
    pub current_leader: Option<Leader>,
    /// Whole batches, which may have more records than were acquired.
    pub records: Vec<Bytes>,
    pub acquired: Vec<AcquiredRecords>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquiredRecords {
    pub offsets: Range<i64>,
    pub delivery_count: u8,
}

impl ShareResponse {
    /// `api` is ShareFetch or ShareAcknowledge.
    pub fn encode(self, api: ApiKey, version: i16) -> Vec<Bytes> {
        let (mut head, is_fetch) = (BytesMut::with_capacity(256), api == ApiKey::ShareFetch);
        let mut writer = Writer::new(&mut head, true);
        writer.head.put_i32(self.throttle_time_ms);
        writer.head.put_i16(self.error.as_ref().map_or(0, |(code, _)| code.code()));
        writer.string(self.error.as_ref().map(|(_, message)| message.as_str()));
        if is_fetch || version >= 2 {
            writer.head.put_i32(self.lock_timeout_ms);
        }
        writer.count(self.topics.len());
        for (id, partitions) in self.topics {
            writer.head.put_slice(id.as_bytes());
            writer.count(partitions.len());
            for (index, partition) in partitions {
                writer.head.put_i32(index);
                writer.share_partition(partition, is_fetch);
            }
            writer.tags(0);
        }
        writer.endpoints(&self.node_endpoints);
        writer.tags(0);
        writer.finish()
    }
}

impl Writer<'_> {
    fn share_partition(&mut self, partition: SharePartition, is_fetch: bool) {
        let errors = [partition.fetch_error, partition.acknowledge_error];
        for error in &errors[usize::from(!is_fetch)..] {
            self.head.put_i16(error.map_or(0, ErrorCode::code));
            self.string(None);
        }
        // Kafka sends zeros unless the error is about the leader.
        let none = -i32::from(errors.contains(&Some(ErrorCode::NotLeaderOrFollower)));
        let leader = partition.current_leader.unwrap_or(Leader { id: none, epoch: none });
        self.head.put_i32(leader.id);
        self.head.put_i32(leader.epoch);
        self.tags(0);
        if is_fetch {
            self.records(partition.records);
            self.count(partition.acquired.len());
            for AcquiredRecords { offsets, delivery_count } in partition.acquired {
                self.head.put_i64(offsets.start);
                self.head.put_i64(offsets.end - 1);
                self.head.put_i16(delivery_count.into());
                self.tags(0);
            }
        }
        self.tags(0);
    }
}
