//! A connection to a single broker that may crash or hang at any time.
//!
//! A request is sent once. Its caller gets the raw error code, or [`Broken`].

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::Request;
use net::client::{Client, ClientError};
use requests::text;
use rt::Shard;

pub const PRODUCE_VERSION: i16 = 9;

/// Why there is no usable response.
#[derive(Debug)]
pub struct Broken(pub String);

#[derive(Clone, Copy)]
pub struct Settings {
    pub client_id: &'static str,
    /// How long the client waits for a connection or a response.
    pub response_timeout: Duration,
    /// The time that the broker gets for a change.
    pub timeout_ms: i32,
}

pub struct Connection {
    pub shard: Shard,
    client: Client,
    settings: Settings,
}

impl Connection {
    /// Tries until the broker is there.
    pub async fn open(shard: &Shard, address: SocketAddr, settings: Settings) -> Connection {
        loop {
            let connecting = Client::connect(shard, address, settings.client_id);
            if let Ok(Ok(client)) = shard.timeout(settings.response_timeout, connecting).await {
                return Connection { shard: shard.clone(), client, settings };
            }
            shard.sleep(Duration::from_millis(20)).await;
        }
    }

    pub async fn call<R: Request>(&mut self, request: &R, version: i16) -> Reply<R::Response> {
        in_time(&self.shard, self.settings, self.client.call(request, version)).await
    }

    /// Does not wait for the response.
    pub async fn send(&mut self, request: &ProduceRequest) -> Reply<()> {
        let sent = self.client.send(request, PRODUCE_VERSION).await;
        sent.map_err(|error| Broken(error.to_string()))
    }

    /// The next response to [`Connection::send`].
    pub async fn receive(&mut self) -> Reply<ProduceResponse> {
        let response = self.client.receive::<ProduceRequest>(PRODUCE_VERSION);
        in_time(&self.shard, self.settings, response).await
    }

    pub async fn create_topic(
        &mut self,
        topic: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> Reply<i16> {
        let topic = requests::new_topic(topic, partitions, 1, configs);
        let request = requests::create_topics([topic], self.settings.timeout_ms);
        Ok(first(&self.call(&request, 5).await?.topics)?.error_code)
    }

    pub async fn delete_topic(&mut self, topic: &str) -> Reply<i16> {
        let request = requests::delete_topic(topic, self.settings.timeout_ms, 5);
        Ok(first(&self.call(&request, 5).await?.responses)?.error_code)
    }

    /// The error code and the new log start.
    pub async fn delete_records(
        &mut self,
        (topic, partition): (&str, i32),
        before: i64,
        version: i16,
    ) -> Reply<(i16, i64)> {
        let request = requests::delete_records(topic, partition, before, self.settings.timeout_ms);
        let response = self.call(&request, version).await?;
        let partition = first(&first(&response.topics)?.partitions)?;
        Ok((partition.error_code, partition.low_watermark))
    }

    pub async fn init_producer(&mut self) -> Reply<i64> {
        let response = self.call(&requests::init_producer(None, 60_000), 2).await?;
        match response.error_code {
            0 => Ok(response.producer_id.0),
            code => Err(Broken(format!("InitProducerId: {code}"))),
        }
    }

    /// The error code and the offset.
    pub async fn list_offset(&mut self, topic: &str, number: i32, time: i64) -> Reply<(i16, i64)> {
        let response = self.call(&requests::list_offsets(topic, &[number], time), 5).await?;
        let partition = first(&first(&response.topics)?.partitions)?;
        Ok((partition.error_code, partition.offset))
    }

    /// The broker creates the topic of offsets if there is none.
    pub async fn find_coordinator(&mut self, group: &str) -> Reply<i16> {
        Ok(self.call(&FindCoordinatorRequest::default().with_key(text(group)), 3).await?.error_code)
    }

    pub async fn commit(&mut self, request: &OffsetCommitRequest) -> Reply<i16> {
        Ok(first(&first(&self.call(request, 8).await?.topics)?.partitions)?.error_code)
    }

    /// The error code and the group's offset.
    pub async fn committed(&mut self, group: &str, topic: &str, number: i32) -> Reply<(i16, i64)> {
        let response = self.call(&requests::offset_fetch(group, topic, number, 6), 6).await?;
        if response.error_code != 0 {
            return Ok((response.error_code, -1));
        }
        let partition = first(&first(&response.topics)?.partitions)?;
        Ok((partition.error_code, partition.committed_offset))
    }
}

pub type Reply<T> = Result<T, Broken>;

/// The first topic or partition of a response.
pub fn first<T>(results: &[T]) -> Reply<&T> {
    results.first().ok_or_else(|| Broken(format!("no {}", std::any::type_name::<T>())))
}

async fn in_time<T>(
    shard: &Shard,
    settings: Settings,
    response: impl Future<Output = Result<T, ClientError>>,
) -> Reply<T> {
    match shard.timeout(settings.response_timeout, response).await {
        Ok(response) => response.map_err(|error| Broken(error.to_string())),
        Err(_) => Err(Broken("no answer".to_owned())),
    }
}
