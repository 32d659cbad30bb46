//! Connects a command to the brokers: finds the brokers and the leaders, and explains errors.
//!
//! A command runs on one shard of its own. It uses fixed API versions that every broker since Kafka
//! 3.0 serves. This module never repeats a request; the command decides whether that is safe.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{
    BrokerId, ListOffsetsRequest, MetadataRequest, MetadataResponse, TopicName,
};
use kafka_protocol::protocol::Request;
use net::client::{Client, ClientError};
use net::{ErrorCode, StrBytes};
use rt::{uring, IoBackend, Shard};

use super::credentials;
use super::target::KAFKA_PORT;
pub use super::target::{bootstrap, host_and_port, with_bootstrap};
use crate::failure::{Exit, Failure};

pub const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The time limit for the broker to make a change. The command waits longer than that for the
/// answer, so that it gets the broker's error.
pub const REQUEST_TIMEOUT_MS: i32 = 30_000;
const ANSWER_LIMIT: Duration = Duration::from_secs(40);

/// Special timestamps of ListOffsets.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// Runs a command's body on one shard, on its own thread, and returns its result. The shard uses
/// epoll, which every host allows and which locks no memory.
pub fn on_shard<M, F, T>(body: M) -> Result<T, Failure>
where
    M: FnOnce(Shard) -> F + Send + 'static,
    F: Future<Output = Result<T, Failure>> + 'static,
    T: Send + 'static,
{
    on_shard_of(IoBackend::Epoll, body)
}

/// The same on this backend.
pub fn on_shard_of<M, F, T>(backend: IoBackend, body: M) -> Result<T, Failure>
where
    M: FnOnce(Shard) -> F + Send + 'static,
    F: Future<Output = Result<T, Failure>> + 'static,
    T: Send + 'static,
{
    let body = Arc::new(Mutex::new(Some(body)));
    let output = Arc::new(Mutex::new(None));
    let slot = output.clone();
    let options = uring::Options { shards: Some(1), cpus: Some(Vec::new()) };
    let main = move |shard: Shard| {
        let body = body.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).take();
        let future = body.map(|body| body(shard));
        let slot = slot.clone();
        async move {
            if let Some(future) = future {
                let result = future.await;
                *slot.lock().unwrap_or_else(|poisoned| poisoned.into_inner()) = Some(result);
            }
        }
    };
    let unable = |error: uring::LaunchError| {
        Failure::new(Exit::Machine, error.to_string())
            .hint("`chronik-server doctor` shows what to change on this machine")
    };
    uring::launch_on(backend, options, main).map_err(unable)?.join().map_err(unable)?;
    let result = output.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).take();
    result.unwrap_or_else(|| Err(Failure::new(Exit::Failed, "the command was stopped")))
}

/// Opens a session and runs a command's body in it.
pub fn in_session<M, F, T>(body: M) -> Result<T, Failure>
where
    M: FnOnce(Session) -> F + Send + 'static,
    F: Future<Output = Result<T, Failure>> + 'static,
    T: Send + 'static,
{
    let bootstrap = bootstrap();
    on_shard(move |shard| async move { body(Session::open(shard, &bootstrap).await?).await })
}

/// Connections to the brokers of one cluster.
pub struct Session {
    shard: Shard,
    bootstrap: Vec<(String, u16)>,
    /// The broker that is asked for metadata.
    first: Client,
    first_address: String,
    /// The brokers in the last Metadata answer.
    brokers: BTreeMap<i32, (String, u16)>,
    clients: BTreeMap<i32, Client>,
    /// Whether a partition ends at its last stable offset for this session (KIP-98).
    pub reads_committed: bool,
}

impl Session {
    /// Connects to the first of the bootstrap brokers that can be reached.
    pub async fn open(shard: Shard, bootstrap: &str) -> Result<Session, Failure> {
        let places = bootstrap.split(',').map(str::trim).filter(|place| !place.is_empty());
        let bootstrap = places.map(host_and_port).collect::<Result<Vec<_>, _>>()?;
        let (first, first_address) = first_reachable(&shard, bootstrap.iter()).await?;
        let (brokers, clients) = Default::default();
        Ok(Session {
            shard,
            bootstrap,
            first,
            first_address,
            brokers,
            clients,
            reads_committed: false,
        })
    }

    /// Replaces all connections. Any broker will do that is known by now.
    pub async fn reconnect(&mut self) -> Result<(), Failure> {
        self.clients.clear();
        let places = self.bootstrap.iter().chain(self.brokers.values());
        (self.first, self.first_address) = first_reachable(&self.shard, places).await?;
        Ok(())
    }

    pub fn shard(&self) -> &Shard {
        &self.shard
    }

    /// Sends a request to the bootstrap broker.
    pub async fn any<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Failure> {
        exchange(&self.shard, &mut self.first, &self.first_address, request, version).await
    }

    /// Sends a request to one broker, which must be in the last Metadata answer.
    pub async fn at<R: Request>(
        &mut self,
        broker: i32,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Failure> {
        let address = self.address_of(broker)?;
        let shard = self.shard.clone();
        let client = self.client(broker).await?;
        exchange(&shard, client, &address, request, version).await
    }

    /// The connection to one broker, opened at its first use.
    pub async fn client(&mut self, broker: i32) -> Result<&mut Client, Failure> {
        if !self.clients.contains_key(&broker) {
            self.address_of(broker)?;
            let (host, port) = self.brokers[&broker].clone();
            let client = connect(&self.shard, &host, port).await.map_err(|reason| {
                Failure::new(Exit::Failed, format!("broker {broker} cannot be reached"))
                    .disconnect()
                    .detail(reason)
                    .hint(
                        "this command connects to the address that the broker advertises; set a \
                         reachable one with `standalone --advertised-addr`",
                    )
            })?;
            self.clients.insert(broker, client);
        }
        Ok(self.clients.get_mut(&broker).expect("inserted above"))
    }

    fn address_of(&self, broker: i32) -> Result<String, Failure> {
        let known = self.brokers.get(&broker).map(|(host, port)| format!("{host}:{port}"));
        known.ok_or_else(|| {
            Failure::new(Exit::Failed, format!("broker {broker} is not part of the cluster now"))
                .hint("try again in a moment; the cluster is changing")
        })
    }

    /// Metadata of the named topics, or of all.
    pub async fn metadata(
        &mut self,
        topics: Option<&[String]>,
        create: bool,
    ) -> Result<MetadataResponse, Failure> {
        let named =
            |name: &String| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let topics = topics.map(|names| names.iter().map(named).collect());
        let request =
            MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(create);
        let answer = self.any(&request, 12).await?;
        let address =
            |broker: &kafka_protocol::messages::metadata_response::MetadataResponseBroker| {
                let port = u16::try_from(broker.port).unwrap_or(KAFKA_PORT);
                (broker.node_id.0, (broker.host.to_string(), port))
            };
        self.brokers = answer.brokers.iter().map(address).collect();
        Ok(answer)
    }

    /// Metadata of one topic that must exist.
    pub async fn topic(&mut self, name: &str) -> Result<MetadataResponseTopic, Failure> {
        let answer = self.metadata(Some(&[name.to_owned()]), false).await?;
        let topic = answer.topics.into_iter().next();
        let topic = topic.ok_or_else(|| no_answer(&format!("topic `{name}`")))?;
        checked(&format!("topic `{name}`"), topic.error_code, None)?;
        Ok(topic)
    }

    /// The offset of every partition of a topic, or of the only one that is wanted; fails if a broker
    /// does not tell one of them.
    pub async fn offsets(
        &mut self,
        topic: &MetadataResponseTopic,
        only: Option<i32>,
        timestamp: i64,
    ) -> Result<BTreeMap<i32, i64>, Failure> {
        let answers = self.each_offset(topic, timestamp).await?;
        let wanted = answers.into_iter().filter(|(number, _)| is_wanted(only, *number));
        let told = wanted.map(|(number, answer)| match answer {
            Ok(offset) => Ok((number, offset)),
            Err(code) => Err(refused(&partition_of(topic, number), code, None)),
        });
        told.collect()
    }

    /// What the brokers say of every partition of a topic: its offset at a timestamp, or at one end of
    /// its log (-1 where no record is that young), or the code of an error.
    pub async fn each_offset(
        &mut self,
        topic: &MetadataResponseTopic,
        timestamp: i64,
    ) -> Result<BTreeMap<i32, Result<i64, i16>>, Failure> {
        let name = topic.name.clone().unwrap_or_default();
        let unknown = |number: &i32| (*number, Err(ErrorCode::LeaderNotAvailable.code()));
        let (leaders, leaderless) = by_leader(topic);
        let mut offsets: BTreeMap<i32, _> = leaderless.iter().map(unknown).collect();
        for (leader, partitions) in leaders {
            let ask = |partition: i32| {
                ListOffsetsPartition::default()
                    .with_partition_index(partition)
                    .with_current_leader_epoch(-1)
                    .with_timestamp(timestamp)
            };
            let wanted = ListOffsetsTopic::default()
                .with_name(name.clone())
                .with_partitions(partitions.into_iter().map(ask).collect());
            let request = ListOffsetsRequest::default()
                .with_isolation_level(self.reads_committed.into())
                .with_replica_id(BrokerId(-1))
                .with_topics(vec![wanted]);
            let answer = self.at(leader, &request, 7).await?;
            for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
                let answer = match partition.error_code {
                    0 => Ok(partition.offset),
                    code => Err(code),
                };
                offsets.insert(partition.partition_index, answer);
            }
        }
        Ok(offsets)
    }
}

/// The partitions of a topic by the broker that leads them, and those that none leads.
fn by_leader(topic: &MetadataResponseTopic) -> (BTreeMap<i32, Vec<i32>>, Vec<i32>) {
    let (mut leaders, mut leaderless) = (BTreeMap::<i32, Vec<i32>>::new(), Vec::new());
    for partition in &topic.partitions {
        match partition.leader_id.0 {
            ..0 => leaderless.push(partition.partition_index),
            leader => leaders.entry(leader).or_default().push(partition.partition_index),
        }
    }
    (leaders, leaderless)
}

/// The brokers that lead the partitions of a topic, or the only one that is wanted. Fails if one has no
/// leader.
pub fn leaders(
    topic: &MetadataResponseTopic,
    only: Option<i32>,
) -> Result<BTreeMap<i32, Vec<i32>>, Failure> {
    let (mut leaders, leaderless) = by_leader(topic);
    if let Some(number) = leaderless.into_iter().find(|number| is_wanted(only, *number)) {
        let code = ErrorCode::LeaderNotAvailable.code();
        return Err(refused(&partition_of(topic, number), code, None));
    }
    for partitions in leaders.values_mut() {
        partitions.retain(|number| is_wanted(only, *number));
    }
    leaders.retain(|_, partitions| !partitions.is_empty());
    Ok(leaders)
}

fn is_wanted(only: Option<i32>, number: i32) -> bool {
    only.is_none_or(|only| only == number)
}

fn partition_of(topic: &MetadataResponseTopic, number: i32) -> String {
    format!("partition {number} of topic `{}`", topic.name.clone().unwrap_or_default().0)
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Fails if the broker's answer contains an error.
pub fn checked(what: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Failure> {
    match code {
        0 => Ok(()),
        code => Err(refused(what, code, message)),
    }
}

/// Describes an error of the broker.
pub fn refused(what: &str, code: i16, message: Option<&StrBytes>) -> Failure {
    let known = ErrorCode::from_code(code);
    let name = known.map_or_else(|| format!("error {code}"), |code| code.name().to_owned());
    let failure = Failure::new(Exit::Failed, format!("{what}: {name}"));
    let failure = match message {
        Some(message) if !message.is_empty() => failure.detail(message.as_str()),
        _ => failure,
    };
    // Of these the broker says itself what is wrong.
    let is_explained = !failure.details.is_empty()
        && matches!(
            known,
            Some(
                ErrorCode::InvalidTopicException
                    | ErrorCode::InvalidConfig
                    | ErrorCode::KafkaStorageError
            )
        );
    match known.and_then(what_to_do).filter(|_| !is_explained) {
        Some(hint) => failure.hint(hint),
        None => failure,
    }
}

/// The broker's answer lacks what was asked for.
pub fn no_answer(what: &str) -> Failure {
    Failure::new(Exit::Failed, format!("{what}: the broker's answer does not contain it"))
        .hint("this is a bug in the broker; please report it with the broker's log")
}

fn what_to_do(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition => {
            "`chronik-server topic list` shows the topics, `topic describe` their partitions"
        }
        ErrorCode::TopicAlreadyExists => {
            "use --if-not-exists to ignore this, or `topic alter` to change the topic"
        }
        ErrorCode::InvalidPartitions => {
            "partitions can only be added; `topic describe` shows how many there are"
        }
        ErrorCode::InvalidReplicationFactor => {
            "a node has one replica of a partition at most: start or add nodes (`chronik-server \
             cluster status` shows the missing ones), or name fewer replicas with --replication-factor"
        }
        ErrorCode::InvalidTopicException => {
            "a name has 1 to 249 of the characters a-z A-Z 0-9 . _ -"
        }
        ErrorCode::InvalidConfig => "`topic describe --all` shows every option with its value",
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => {
            "stop the group's consumers first; `group describe` shows them"
        }
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            "the broker's log names the missing permission, and `chronik-server acl create` \
             grants it"
        }
        ErrorCode::GroupIdNotFound => "`chronik-server group list` shows the groups",
        ErrorCode::OffsetOutOfRange => "`topic describe` shows the first and the next offset",
        ErrorCode::MessageTooLarge => {
            "the topic's max.message.bytes is the limit; `topic alter --config \
             max.message.bytes=N` raises it"
        }
        ErrorCode::InvalidRecord => {
            "a topic with cleanup.policy=compact accepts only records with a key; use \
             --key-separator"
        }
        ErrorCode::KafkaStorageError => {
            "the broker's disk is full, or it cannot read this from its disk or its bucket; `chronik-server \
             cluster status` shows the cause and the remedy"
        }
        code if code.is_retriable() => {
            "try again in a moment; if this lasts, the broker's log says why"
        }
        _ => return None,
    })
}

async fn exchange<R: Request>(
    shard: &Shard,
    client: &mut Client,
    address: &str,
    request: &R,
    version: i16,
) -> Result<R::Response, Failure> {
    match shard.timeout(ANSWER_LIMIT, client.call(request, version)).await {
        Ok(answer) => answer.map_err(|error| broken(address, &error)),
        Err(_) => {
            let seconds = ANSWER_LIMIT.as_secs();
            let message = format!("broker {address}: no answer within {seconds} s");
            Err(Failure::new(Exit::Failed, message)
                .disconnect()
                .hint("the request may or may not have taken effect; check the broker's log"))
        }
    }
}

/// Describes the failure of a connection.
pub fn broken(address: &str, error: &ClientError) -> Failure {
    let failure = Failure::new(Exit::Failed, format!("broker {address}: {error}"));
    match error {
        ClientError::Closed => failure.disconnect().hint(
            "the broker may still wait for its cluster, or for a restore: see `cluster status` and its log. This \
             command needs Kafka 3.0 or newer, and --command-config for TLS or SASL",
        ),
        ClientError::Io(_) => failure.disconnect(),
        _ => failure.hint("check that this is the Kafka port of a broker"),
    }
}

/// A connection to the first broker that can be reached, and its address.
async fn first_reachable(
    shard: &Shard,
    places: impl Iterator<Item = &(String, u16)>,
) -> Result<(Client, String), Failure> {
    let mut tried = Failure::new(Exit::Failed, "cannot connect to any broker").disconnect();
    for (host, port) in places {
        match connect(shard, host, *port).await {
            Ok(client) => return Ok((client, format!("{host}:{port}"))),
            Err(reason) => tried = tried.detail(reason),
        }
    }
    Err(tried.hint(
        "start one with `chronik-server standalone`, or name another with \
         --bootstrap-server HOST:PORT",
    ))
}

/// The first address of the host that answers, or the reason why none does.
async fn connect(shard: &Shard, host: &str, port: u16) -> Result<Client, String> {
    let addresses = shard.resolve(host, port).await;
    let addresses = addresses.map_err(|error| format!("{host}:{port}: {error}"))?;
    let mut reason = format!("{host}:{port}: the name has no address");
    for address in addresses {
        let opened = credentials::connect(shard, host, address);
        reason = match shard.timeout(CONNECT_LIMIT, opened).await {
            Ok(Ok(client)) => return Ok(client),
            Ok(Err(error @ ClientError::Login(_))) => {
                return Err(format!("{host}:{port}: {error}; check --command-config"))
            }
            // The error names the address.
            Ok(Err(error)) if host.parse() == Ok(address.ip()) => error.to_string(),
            Ok(Err(error)) => format!("{host}:{port}: {error}"),
            Err(_) => {
                let seconds = CONNECT_LIMIT.as_secs();
                format!("{host}:{port}: {address} does not answer within {seconds} s")
            }
        };
    }
    Err(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_contains_code_reason_and_hint() {
        let failure = refused("topic `a`", 36, Some(&text("Topic 'a' already exists.")));
        assert_eq!(
            failure.to_string(),
            "error: topic `a`: TOPIC_ALREADY_EXISTS\n  Topic 'a' already exists.\n  hint: use \
             --if-not-exists to ignore this, or `topic alter` to change the topic\n"
        );
        let collides = "Topic 'a_b' collides with existing topic: a.b";
        let failure = refused("topic `a_b`", 17, Some(&text(collides)));
        assert_eq!((failure.details[0].as_str(), failure.hint), (collides, None));
        assert!(refused("x", 17, None).hint.unwrap().contains("249"));
        assert!(refused("x", 29, None).hint.unwrap().contains("`chronik-server acl create`"));
        assert!(refused("x", 6, None).hint.unwrap().contains("try again"));
        assert_eq!(refused("x", 4242, None).message, "x: error 4242");
    }
}
