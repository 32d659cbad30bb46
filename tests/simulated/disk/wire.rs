//! The requests that only the clients of these simulations send.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use net::builder::BatchBuilder;
use rt::Shard;

use crate::connection::{first, Broken, Connection, Reply, Settings};

pub const GROUP: &str = "readers";
const TIMEOUT_MS: i32 = 30_000;
/// Virtual time in which a broker without faults must have responded.
const TIMEOUT: Duration = Duration::from_secs(20);

pub async fn connect(shard: &Shard, address: SocketAddr) -> Connection {
    let settings =
        Settings { client_id: "disk", response_timeout: TIMEOUT, timeout_ms: TIMEOUT_MS };
    Connection::open(shard, address, settings).await
}

impl Connection {
    pub async fn alter(&mut self, resource: (i8, &str), key: &str, value: &str) -> Reply<i16> {
        let response = self.call(&requests::set_config(resource, key, value), 0).await?;
        Ok(first(&response.responses)?.error_code)
    }

    pub async fn create_partitions(&mut self, topic: &str, count: i32) -> Reply<i16> {
        let response = self.call(&requests::create_partitions(topic, count, TIMEOUT_MS), 2).await?;
        Ok(first(&response.results)?.error_code)
    }

    /// All topics, by name.
    pub async fn topics(&mut self) -> Reply<Vec<String>> {
        let response = self.call(&MetadataRequest::default().with_topics(None), 9).await?;
        let names = response.topics.iter().filter_map(|topic| topic.name.clone());
        Ok(names.map(|name| name.0.to_string()).collect())
    }

    /// Code and base offset.
    pub async fn produce(&mut self, topic: &str, number: i32, batch: Bytes) -> Reply<(i16, i64)> {
        self.send(&produce(topic, number, batch)).await?;
        self.produced().await
    }

    /// The next response to a pipelined Produce: code and base offset.
    pub async fn produced(&mut self) -> Reply<(i16, i64)> {
        let response = self.receive().await?;
        let partition = first(&first(&response.responses)?.partition_responses)?;
        Ok((partition.error_code, partition.base_offset))
    }

    /// Code, high watermark and records.
    pub async fn fetch(&mut self, topic: &str, number: i32, at: i64) -> Reply<(i16, i64, Bytes)> {
        let request = requests::fetch(topic, number, at, 256 << 10);
        let response = self.call(&request.with_min_bytes(1).with_max_bytes(1 << 20), 12).await?;
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        let partition = partition.ok_or(Broken(format!("fetch: {}", response.error_code)))?;
        let records = partition.records.clone().unwrap_or_default();
        Ok((partition.error_code, partition.high_watermark, records))
    }

    /// Commits an offset of partition 0 for [`GROUP`].
    pub async fn commit_offset(&mut self, topic: &str, offset: i64) -> Reply<i16> {
        self.commit(&requests::commit(GROUP, topic, [(0, offset)], "")).await
    }
}

/// A batch whose records say `<first> <partition> …`, `<first + 1> <partition> …`.
pub fn batch(
    id: i64,
    partition: usize,
    first: u32,
    count: u32,
    padding: usize,
    timestamp: i64,
) -> Bytes {
    let mut builder = BatchBuilder::new().producer(id, 0, first as i32);
    for sequence in first..first + count {
        let value = format!("{sequence} {partition} {:padding$}", "");
        builder.push(timestamp, None, Some(value.as_bytes()), &[]);
    }
    builder.build().expect("a batch").bytes
}

pub fn produce(topic: &str, partition: i32, records: Bytes) -> ProduceRequest {
    requests::produce(topic, partition, records, TIMEOUT_MS)
}
