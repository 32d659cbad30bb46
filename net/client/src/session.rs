//! Connections to the brokers of one cluster, which are opened when they are needed.
//!
//! A request takes its connection, and returns it with the response. So a connection whose request has failed or was
//! dropped is closed, and the next request opens another. A session never repeats a request.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::Request;
use net::client::{Client, ClientError};
use rt::Shard;

use crate::{
    checked, text, Cluster, ClusterError, Credentials, Error, FailedAttempt, Leaders, Sent,
};

pub const CONNECT_LIMIT: Duration = Duration::from_secs(5);
pub(crate) const RESPONSE_LIMIT: Duration = Duration::from_secs(40);

/// A host and a port.
type Address = (String, u16);

/// Its methods fail with `E`.
pub struct Session<E = Error> {
    shard: Shard,
    credentials: Arc<Credentials>,
    bootstrap: Vec<Address>,
    /// The brokers in the last Metadata response.
    brokers: RefCell<BTreeMap<i32, Address>>,
    /// The one without a broker is for the requests that any broker takes.
    connections: RefCell<BTreeMap<Option<i32>, Connection>>,
    /// The known address that such requests try first.
    preferred: Cell<usize>,
    error: PhantomData<E>,
}

struct Connection {
    client: Client,
    address: String,
    /// Empty until a request needs them.
    versions: Vec<ApiVersion>,
}

impl<E: ClusterError> Session<E> {
    /// Connects to the first of the bootstrap brokers that can be reached.
    pub async fn open(
        shard: Shard,
        bootstrap: Vec<Address>,
        credentials: Arc<Credentials>,
    ) -> Result<Self, E> {
        let (brokers, connections, preferred, error) = Default::default();
        let session =
            Session { shard, credentials, bootstrap, brokers, connections, preferred, error };
        session.reconnect().await.map(|()| session)
    }

    /// A session with the same cluster, and no connections yet.
    pub(crate) fn fork(&self) -> Session {
        Session {
            shard: self.shard.clone(),
            credentials: self.credentials.clone(),
            bootstrap: self.bootstrap.clone(),
            brokers: self.brokers.clone(),
            connections: RefCell::default(),
            preferred: self.preferred.clone(),
            error: PhantomData,
        }
    }

    pub(crate) fn with_plain_errors(self) -> Session {
        Session { connections: self.connections.take().into(), ..self.fork() }
    }

    pub(crate) fn prefer_another_broker(&self) {
        self.connections.borrow_mut().remove(&None);
        self.preferred.update(|index| index + 1);
    }

    pub(crate) fn disconnect(&self) {
        self.connections.borrow_mut().clear();
    }

    /// Replaces all connections. Any broker will do that is known by now.
    pub async fn reconnect(&self) -> Result<(), E> {
        self.disconnect();
        let connection = self.take(None).await?;
        self.connections.borrow_mut().insert(None, connection);
        Ok(())
    }

    pub fn shard(&self) -> &Shard {
        &self.shard
    }

    /// Sends a request in exactly this version. A broker must be in the last Metadata response.
    pub async fn exchange<R: Request>(
        &self,
        broker: Option<i32>,
        request: &R,
        version: i16,
    ) -> Result<R::Response, E> {
        let mut connection = self.take(broker).await?;
        let response = connection.call(&self.shard, request, version, RESPONSE_LIMIT).await?;
        self.connections.borrow_mut().insert(broker, connection);
        Ok(response)
    }

    /// Sends a request in the highest of these versions that the broker serves.
    pub async fn send<R: Sent>(
        &self,
        broker: Option<i32>,
        request: &R,
        versions: RangeInclusive<i16>,
        limit: Duration,
    ) -> Result<R::Response, E> {
        let (mut connection, version) = self.negotiate(broker, R::API, versions, limit).await?;
        let response = connection.call(&self.shard, request, version, limit).await?;
        self.connections.borrow_mut().insert(broker, connection);
        Ok(response)
    }

    pub(crate) async fn send_without_response<R: Sent>(
        &self,
        broker: Option<i32>,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<(), E> {
        let (mut connection, version) =
            self.negotiate(broker, R::API, versions, RESPONSE_LIMIT).await?;
        let sent = connection.client.send_without_response(request, version).await;
        sent.map_err(|error| Error::Connection { address: connection.address.clone(), error })?;
        self.connections.borrow_mut().insert(broker, connection);
        Ok(())
    }

    /// The connection to one broker, for pipelining. After a failure, the caller must reconnect.
    pub async fn client(&mut self, broker: i32) -> Result<&mut Client, E> {
        let connection = self.take(Some(broker)).await?;
        Ok(&mut self.connections.get_mut().entry(Some(broker)).or_insert(connection).client)
    }

    /// Metadata of the named topics, or of all.
    pub async fn metadata(
        &self,
        topics: Option<&[String]>,
        create: bool,
    ) -> Result<MetadataResponse, E> {
        self.metadata_within(topics, create, RESPONSE_LIMIT).await
    }

    pub(crate) async fn metadata_within(
        &self,
        topics: Option<&[String]>,
        create: bool,
        limit: Duration,
    ) -> Result<MetadataResponse, E> {
        self.send_metadata(metadata_request(topics, create), limit).await
    }

    /// Metadata in which [`crate::spares::Spare::of`] finds the spare replicas.
    pub async fn metadata_with_spares(
        &self,
        topics: Option<&[String]>,
    ) -> Result<MetadataResponse, E> {
        let request = metadata_request(topics, false)
            .with_unknown_tagged_field(crate::spares::TAG, Default::default());
        self.send_metadata(request, RESPONSE_LIMIT).await
    }

    async fn send_metadata(
        &self,
        request: MetadataRequest,
        limit: Duration,
    ) -> Result<MetadataResponse, E> {
        let response = self.send(None, &request, MetadataRequest::SENT_VERSIONS, limit).await?;
        let brokers = response.brokers.iter().filter_map(|broker| {
            Some((broker.node_id.0, (broker.host.to_string(), u16::try_from(broker.port).ok()?)))
        });
        self.brokers.replace(brokers.collect());
        Ok(response)
    }

    /// Metadata of one topic that must exist.
    pub async fn topic(&self, name: &str) -> Result<MetadataResponseTopic, E> {
        let (what, mut response) =
            (format!("topic `{name}`"), self.metadata(Some(&[name.to_owned()]), false).await?);
        let topic = response.topics.pop().ok_or_else(|| Error::Missing(what.clone()))?;
        Ok(checked(&what, topic.error_code, None).map(|()| topic)?)
    }

    /// Takes a connection, with the highest of these versions that it serves. It is not generic, so
    /// all request types share its code.
    async fn negotiate(
        &self,
        broker: Option<i32>,
        api: net::ApiKey,
        sent: RangeInclusive<i16>,
        limit: Duration,
    ) -> Result<(Connection, i16), E> {
        let mut connection = self.find_and_take(broker).await?;
        let served = connection.versions_of(&self.shard, api as i16, limit).await?;
        let is_served = |version: &i16| served.as_ref().is_some_and(|it| it.contains(version));
        let Some(version) = sent.rev().find(is_served) else {
            let address = connection.address.clone();
            self.connections.borrow_mut().insert(broker, connection);
            return Err(Error::Unsupported { address, api }.into());
        };
        Ok((connection, version))
    }

    /// As [`Session::take`], also for a broker that the last Metadata response lacked.
    async fn find_and_take(&self, broker: Option<i32>) -> Result<Connection, E> {
        if broker.is_some_and(|id| !self.brokers.borrow().contains_key(&id)) {
            Box::pin(self.metadata(Some(&[]), false)).await?;
        }
        Ok(self.take(broker).await?)
    }

    async fn take(&self, broker: Option<i32>) -> Result<Connection, Error> {
        if let Some(connection) = self.connections.borrow_mut().remove(&broker) {
            return Ok(connection);
        }
        let mut addresses = match broker {
            Some(id) => {
                vec![self.brokers.borrow().get(&id).cloned().ok_or(Error::UnknownBroker(id))?]
            }
            None => self.bootstrap.iter().chain(self.brokers.borrow().values()).cloned().collect(),
        };
        let (first, count) = (self.preferred.get(), addresses.len());
        addresses.rotate_left(first % count.max(1));
        let mut attempts = Vec::new();
        for (tried, (host, port)) in addresses.into_iter().enumerate() {
            let mut connection = match self.connect(&host, port).await {
                Ok(client) => {
                    Connection { client, address: format!("{host}:{port}"), versions: Vec::new() }
                }
                Err(attempt) => {
                    attempts.push(attempt);
                    continue;
                }
            };
            // The kernel accepts connections for a broker that hangs. Only the last one gets more time.
            if tried + 1 < count {
                match connection.learn_versions(&self.shard, CONNECT_LIMIT).await {
                    Err(error @ Error::Timeout { .. }) => {
                        attempts.push(FailedAttempt { reason: error.to_string(), is_login: false });
                        self.preferred.set(first + tried + 1);
                        continue;
                    }
                    learnt => learnt?,
                }
            }
            return Ok(connection);
        }
        Err(Error::Unreachable { broker, attempts })
    }

    /// Connects to the first address of the host that responds.
    async fn connect(&self, host: &str, port: u16) -> Result<Client, FailedAttempt> {
        let failed = |reason| FailedAttempt { reason, is_login: false };
        let addresses = self.shard.resolve(host, port).await;
        let mut reason = format!("{host}:{port}: the name has no address");
        for address in addresses.map_err(|error| failed(format!("{host}:{port}: {error}")))? {
            let opened = self.credentials.connect(&self.shard, host, address);
            reason = match self.shard.timeout(CONNECT_LIMIT, opened).await {
                Ok(Ok(client)) => return Ok(client),
                Ok(Err(error @ ClientError::Login(_))) => {
                    return Err(FailedAttempt {
                        reason: format!("{host}:{port}: {error}"),
                        is_login: true,
                    })
                }
                // The error names the address.
                Ok(Err(error)) if host.parse() == Ok(address.ip()) => error.to_string(),
                Ok(Err(error)) => format!("{host}:{port}: {error}"),
                Err(_) => {
                    let seconds = CONNECT_LIMIT.as_secs();
                    format!("{host}:{port}: {address} does not respond within {seconds} s")
                }
            };
        }
        Err(failed(reason))
    }
}

impl<E: ClusterError> Cluster for Session<E> {
    type Error = E;
    const TIMEOUT_MS: i32 = 30_000;
    const RETRY_LIMIT: Duration = Duration::from_secs(5);

    fn shard(&self) -> &Shard {
        &self.shard
    }

    async fn request<R: Sent>(&self, broker: Option<i32>, request: R) -> Result<R::Response, E> {
        self.send(broker, &request, R::SENT_VERSIONS, RESPONSE_LIMIT).await
    }

    async fn serves(&self, broker: i32, api: net::ApiKey) -> Result<bool, E> {
        let mut connection = self.find_and_take(Some(broker)).await?;
        let is_served =
            connection.versions_of(&self.shard, api as i16, RESPONSE_LIMIT).await?.is_some();
        self.connections.borrow_mut().insert(Some(broker), connection);
        Ok(is_served)
    }

    async fn leaders(&self, topic: &str) -> Result<Leaders, E> {
        self.topic(topic).await.map(|topic| leaders_of(&topic))
    }
}

impl Connection {
    /// `None` if the broker lacks the API.
    async fn versions_of(
        &mut self,
        shard: &Shard,
        key: i16,
        limit: Duration,
    ) -> Result<Option<RangeInclusive<i16>>, Error> {
        if self.versions.is_empty() {
            self.learn_versions(shard, limit).await?;
        }
        Ok(self
            .versions
            .iter()
            .find(|api| api.api_key == key)
            .map(|api| api.min_version..=api.max_version))
    }

    async fn learn_versions(&mut self, shard: &Shard, limit: Duration) -> Result<(), Error> {
        self.versions = self.call(shard, &ApiVersionsRequest::default(), 0, limit).await?.api_keys;
        Ok(())
    }

    async fn call<R: Request>(
        &mut self,
        shard: &Shard,
        request: &R,
        version: i16,
        limit: Duration,
    ) -> Result<R::Response, Error> {
        in_time(shard, &self.address, limit, self.client.call(request, version)).await
    }
}

async fn in_time<T>(
    shard: &Shard,
    address: &str,
    limit: Duration,
    calling: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, Error> {
    match shard.timeout(limit, calling).await {
        Ok(response) => {
            response.map_err(|error| Error::Connection { address: address.to_owned(), error })
        }
        Err(_) => Err(Error::Timeout { address: address.to_owned(), limit }),
    }
}

pub fn leaders_of(topic: &MetadataResponseTopic) -> Leaders {
    let partitions = topic.partitions.iter();
    partitions.map(|it| (it.partition_index, Some(it.leader_id.0).filter(|id| *id >= 0))).collect()
}

pub(crate) fn metadata_request(topics: Option<&[String]>, create: bool) -> MetadataRequest {
    let named = |name: &String| MetadataRequestTopic::default().with_name(Some(text(name)));
    let topics = topics.map(|names| names.iter().map(named).collect());
    MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(create)
}
