//! A lane is a connection to a leader, with the partitions that it writes to.
//!
//! Owns the requests of the phases and the checks of their responses. A request is encoded once and
//! may be sent many times, so all have one correlation id, and no batch has a producer id. Each lane
//! is used by one future on the shard of the command.

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use client::Credentials;
use futures_util::stream::{FuturesUnordered, TryStreamExt};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiVersionsRequest, BrokerId, FetchRequest, ProduceRequest, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};
use net::builder::BatchBuilder;
use net::client::{Client, ClientError};
use net::{ErrorCode, StrBytes};
use rt::Shard;

use super::plan::Plan;
use super::scratch::{with_permissions, Layout};
use crate::cli::client::connect::{
    broken, checked, no_response, text, Session, CONNECT_LIMIT, REQUEST_TIMEOUT_MS,
};
use crate::cli::client::credentials;
use crate::failure::{Exit, Failure};

const PRODUCE_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 12;
/// The first version of ApiVersions with tagged fields, and a tag that no broker knows.
const PADDED_VERSION: i16 = 3;
const PADDING_TAG: i32 = 10_000;
const FETCH_WAIT_MS: i32 = 500;
/// The default of Kafka's consumers.
const PARTITION_BYTES: i32 = 1 << 20;
const FETCH_BYTES: i32 = 4 << 20;
/// Longer than the broker's own limit, so that its error arrives first.
const RESPONSE_LIMIT: Duration = Duration::from_millis(REQUEST_TIMEOUT_MS as u64 + 10_000);

/// Opens about `connections` lanes. Each leader gets its share by partitions, and each partition is in
/// at least one lane.
pub(crate) async fn open(
    session: &mut Session,
    topic: &str,
    layout: &Layout,
    connections: usize,
) -> Result<Vec<Lane>, Failure> {
    let routes = routes(session, topic, layout, connections).await?;
    connect(session.shard(), &credentials::of_process(), routes).await
}

/// A lane that is not connected yet. Another thread can connect it.
#[derive(Clone)]
pub(crate) struct Route {
    host: String,
    peer: SocketAddr,
    topic: TopicName,
    partitions: Vec<i32>,
}

pub(crate) async fn routes(
    session: &mut Session,
    topic: &str,
    layout: &Layout,
    connections: usize,
) -> Result<Vec<Route>, Failure> {
    let mut routes = Vec::new();
    let all: usize = layout.leaders.values().map(Vec::len).sum();
    for (leader, partitions) in &layout.leaders {
        let peer = session.client(*leader).await?.stream().peer_addr();
        let host =
            layout.hosts.get(leader).ok_or_else(|| no_response(&format!("broker {leader}")))?;
        let count = ((connections * partitions.len() + all / 2) / all).max(1);
        routes.extend((0..count).map(|nth| Route {
            host: host.clone(),
            peer,
            topic: text(topic),
            partitions: share(partitions, nth, count),
        }));
    }
    Ok(routes)
}

pub(crate) async fn connect(
    shard: &Shard,
    credentials: &Credentials,
    routes: Vec<Route>,
) -> Result<Vec<Lane>, Failure> {
    let mut lanes = Vec::new();
    for Route { host, peer, topic, partitions } in routes {
        let address = format!("{host}:{}", peer.port());
        let client =
            limited(shard, &address, CONNECT_LIMIT, credentials.connect(shard, &host, peer))
                .await?;
        let mut lane = Lane {
            client,
            shard: shard.clone(),
            address,
            topic,
            partitions,
            round_trip: Duration::MAX,
            is_throttled: false,
        };
        lane.ping().await?;
        lanes.push(lane);
    }
    Ok(lanes)
}

/// The partitions of one of `count` lanes. Lanes share a partition only if they outnumber them.
fn share(partitions: &[i32], nth: usize, count: usize) -> Vec<i32> {
    partitions.iter().skip(nth % partitions.len()).step_by(count).copied().collect()
}

/// Runs the futures of all lanes until the first one fails.
pub(crate) async fn together(
    futures: impl Iterator<Item = impl Future<Output = Result<(), Failure>>>,
) -> Result<(), Failure> {
    futures.collect::<FuturesUnordered<_>>().try_collect().await
}

pub(crate) struct Lane {
    shard: Shard,
    client: Client,
    address: String,
    topic: TopicName,
    /// Never empty.
    pub partitions: Vec<i32>,
    /// The time for a request that costs the broker nothing.
    pub round_trip: Duration,
    /// A quota has delayed a request (KIP-219).
    pub is_throttled: bool,
}

impl Lane {
    /// Whether the broker seems to run on this machine.
    pub(crate) fn is_local(&self) -> bool {
        let (ours, theirs) = (self.client.stream().local_addr(), self.client.stream().peer_addr());
        theirs.ip().is_loopback() || theirs.ip() == ours.ip()
    }

    /// Encodes the request that writes one batch.
    pub(crate) fn produce_request(
        &self,
        partition: i32,
        batch: Bytes,
        acks: i16,
    ) -> Result<Bytes, Failure> {
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(self.topic.clone())
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(acks)
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        self.encode(&request, PRODUCE_VERSION)
    }

    /// Encodes a request with these bytes, which the broker only has to receive.
    pub(crate) fn padded_request(&self, padding: Bytes) -> Result<Bytes, Failure> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("chronik-bench"))
            .with_client_software_version(text(env!("CARGO_PKG_VERSION")))
            .with_unknown_tagged_field(PADDING_TAG, padding);
        self.encode(&request, PADDED_VERSION)
    }

    pub(crate) async fn skip_response(&mut self) -> Result<(), Failure> {
        limited(&self.shard, &self.address, RESPONSE_LIMIT, self.client.receive_frame())
            .await
            .map(drop)
    }

    pub(crate) async fn send(&mut self, request: Bytes) -> Result<(), Failure> {
        limited(&self.shard, &self.address, RESPONSE_LIMIT, self.client.send_bytes(request)).await
    }

    /// Waits for the response to the oldest request, which wrote to `partition`. Returns the offset of
    /// its batch.
    pub(crate) async fn acknowledged(&mut self, partition: i32) -> Result<i64, Failure> {
        let response = self.receive::<ProduceRequest>(PRODUCE_VERSION).await?;
        self.is_throttled |= response.throttle_time_ms > 0;
        let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let result = result.filter(|result| result.index == partition);
        let result = result.ok_or_else(|| no_response(&format!("partition {partition}")))?;
        check("writing to", partition, result.error_code, result.error_message.as_ref())?;
        Ok(result.base_offset)
    }

    /// Reads partitions, each from an offset.
    pub(crate) async fn fetch(
        &mut self,
        places: impl Iterator<Item = (i32, i64)>,
    ) -> Result<Vec<PartitionData>, Failure> {
        let partition = |(number, offset)| {
            FetchPartition::default()
                .with_partition(number)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(PARTITION_BYTES)
        };
        let partitions = places.map(partition).collect();
        let topic =
            FetchTopic::default().with_topic(self.topic.clone()).with_partitions(partitions);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(FETCH_WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        self.send(self.encode(&request, FETCH_VERSION)?).await?;
        let response = self.receive::<FetchRequest>(FETCH_VERSION).await?;
        self.is_throttled |= response.throttle_time_ms > 0;
        checked("reading", response.error_code, None)?;
        let all: Vec<_> =
            response.responses.into_iter().flat_map(|topic| topic.partitions).collect();
        all.iter().try_for_each(|it| check("reading", it.partition_index, it.error_code, None))?;
        Ok(all)
    }

    async fn ping(&mut self) -> Result<(), Failure> {
        let (request, begun) = (self.encode(&ApiVersionsRequest::default(), 0)?, self.shard.now());
        self.send(request).await?;
        self.receive::<ApiVersionsRequest>(0).await?;
        self.round_trip = self.shard.now().saturating_since(begun);
        Ok(())
    }

    fn encode<R: Request>(&self, request: &R, version: i16) -> Result<Bytes, Failure> {
        self.client.encode(request, version).map_err(|error| broken(&self.address, error))
    }

    async fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response, Failure> {
        let receiving = self.client.receive_frame();
        let mut frame = limited(&self.shard, &self.address, RESPONSE_LIMIT, receiving).await?;
        ResponseHeader::decode(&mut frame, R::Response::header_version(version))
            .and_then(|_| R::Response::decode(&mut frame, version))
            .map_err(|error| broken(&self.address, ClientError::Decode(error.to_string())))
    }
}

fn check(
    doing: &str,
    partition: i32,
    code: i16,
    message: Option<&StrBytes>,
) -> Result<(), Failure> {
    if code == 0 {
        return Ok(());
    }
    let outcome = checked(&format!("{doing} partition {partition}"), code, message);
    outcome.map_err(|failure| match ErrorCode::from_code(code) {
        Some(ErrorCode::MessageTooLarge) => failure.hint(
            "lower --batch-size and --record-size, or add --topic-config max.message.bytes=N",
        ),
        _ => with_permissions(failure),
    })
}

async fn limited<T>(
    shard: &Shard,
    address: &str,
    limit: Duration,
    call: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, Failure> {
    let failure =
        |reason: String| Failure::new(Exit::Failed, format!("broker {address}: {reason}"));
    let outcome = match shard.timeout(limit, call).await {
        Ok(outcome) => outcome.map_err(|error| failure(error.to_string())),
        Err(_) => Err(failure(format!("no response within {} s", limit.as_secs()))),
    };
    outcome.map_err(|failure| failure.hint("the broker's log may say why"))
}

/// The values of a full batch. They are random, so that no compression shortens them.
pub(crate) struct Values {
    bytes: Vec<u8>,
    record_bytes: usize,
}

impl Values {
    pub(crate) fn new(plan: &Plan) -> Values {
        let mut bytes = vec![0; (plan.batch_records() * plan.record_bytes) as usize];
        fastrand::Rng::new().fill(&mut bytes);
        Values { bytes, record_bytes: plan.record_bytes as usize }
    }

    /// A batch of at most [`Plan::batch_records`] records.
    pub(crate) fn batch(&self, records: u64, timestamp_ms: i64) -> Result<Bytes, Failure> {
        let mut builder = BatchBuilder::new();
        for value in self.bytes[..records as usize * self.record_bytes].chunks(self.record_bytes) {
            builder.push(timestamp_ms, None, Some(value), &[]);
        }
        let built = builder.build().map(|batch| batch.bytes);
        built.map_err(|error| Failure::new(Exit::Failed, format!("a batch: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_lane_has_a_partition_and_every_partition_a_lane() {
        let shares =
            |count| (0..count).map(|nth| share(&[4, 5, 6], nth, count)).collect::<Vec<_>>();
        assert_eq!(shares(2), [vec![4, 6], vec![5]]);
        assert_eq!(shares(4), [[4], [5], [6], [4]]);
    }
}
