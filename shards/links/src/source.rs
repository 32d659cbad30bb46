//! The source of a link as one shard reaches it. No request here changes anything there.
//!
//! Errors are texts for the operator. FindCoordinator is never sent, because it can create a topic.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client::{text, Cluster, Error, Sent, Session};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::ListOffsetsRequest;
use net::client::ClientError;
use net::{ApiKey, ErrorCode};
use shards::coordinators::by_topic;
use shards::metadata::TopicId;
use shards::Broker;

/// For all requests but Fetch.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
const LOGIN_BACKOFF: Duration = Duration::from_secs(3);
/// Of the text of an error, parts of which come from the source.
const TEXT_MAX_CHARS: usize = 500;
const CLUSTER_ADVICE: &str =
    ": allow the link's user to Describe and DescribeConfigs the cluster there";

/// A link's name is also the stem of a file name.
pub fn is_link_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(is_allowed)
}

pub(crate) struct Source {
    broker: Broker,
    link: Arc<str>,
    session: RefCell<Option<Rc<Session>>>,
    /// The brokers of the last Metadata response.
    known: RefCell<Vec<(String, u16)>>,
    /// Each session begins with another address, since a broker that hangs still accepts connections.
    sessions: Cell<usize>,
    /// After a refused login. Each attempt may cost a request for an OAuth token.
    login_at: Cell<Option<rt::Instant>>,
}

/// One Metadata response.
pub(crate) struct Described {
    pub cluster_id: String,
    pub brokers: Vec<i32>,
    /// Each with its error code, if it has one.
    pub topics: BTreeMap<String, Result<SourceTopic, i16>>,
}

pub(crate) struct SourceTopic {
    pub id: TopicId,
    /// Of the partition with the fewest, because a reassignment adds some.
    pub replicas: usize,
    /// By partition.
    pub leaders: Vec<Option<Leader>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Leader {
    pub broker: i32,
    pub epoch: i32,
}

/// Why the source does not serve a partition or a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// It may pass by itself.
    Passing(String),
    /// If it lasts, the mirror stops.
    Fatal(String),
    /// If it lasts, the mirror stops for good.
    Diverged(String),
}

impl Source {
    pub(crate) fn new(broker: &Broker, link: Arc<str>) -> Source {
        let (session, known, sessions, login_at) = Default::default();
        Source { broker: broker.clone(), link, session, known, sessions, login_at }
    }

    /// Describes the named topics, or all, if the source has this cluster id; an empty one stands for any. Other
    /// requests need a session that this has opened.
    pub(crate) async fn describe(
        &self,
        cluster: &str,
        topics: Option<&[String]>,
    ) -> Result<Described, String> {
        let kept = self.session.borrow().clone();
        let session = match kept {
            Some(session) => session,
            None => self.open().await?,
        };
        let response = self.in_time(session.metadata(topics, false)).await;
        self.session.take();
        let response = response?;
        let cluster_id = shortened(response.cluster_id.as_deref().unwrap_or_default());
        if !cluster.is_empty() && cluster_id != cluster {
            self.known.take();
            return Err(format!(
                "{}.properties leads to cluster {cluster_id} instead of {cluster}: correct it",
                self.link
            ));
        }
        self.session.replace(Some(session));
        let address = |host: &str, port| Some((host.to_owned(), u16::try_from(port).ok()?));
        self.known
            .replace(response.brokers.iter().filter_map(|it| address(&it.host, it.port)).collect());
        let named =
            |it: &MetadataResponseTopic| Some((it.name.as_ref()?.to_string(), topic_of(it)));
        Ok(Described {
            cluster_id,
            brokers: response.brokers.iter().map(|it| it.node_id.0).collect(),
            topics: response.topics.iter().filter_map(named).collect(),
        })
    }

    async fn open(&self) -> Result<Rc<Session>, String> {
        let (link, shard, node) = (self.link.clone(), self.broker.shard(), self.broker.node_id());
        let Some(sources) = self.broker.options().link_sources.clone() else {
            return Err(format!(
                "node {node} has no link_sources_dir: set it to a directory with {link}.properties"
            ));
        };
        shard.sleep_until(self.login_at.take().unwrap_or(shard.now())).await;
        let loaded =
            shard.blocking(move || sources.load(&link)).await.map_err(|it| it.to_string())?;
        let (mut addresses, credentials) =
            loaded.map_err(|why| format!("on node {node}, {why}"))?;
        let others =
            Vec::from_iter(self.known.take().into_iter().filter(|it| !addresses.contains(it)));
        addresses.extend(others.iter().cloned());
        self.known.replace(others);
        let first = self.sessions.replace(self.sessions.get() + 1) % addresses.len().max(1);
        addresses.rotate_left(first);
        let opened = Session::open(shard.clone(), addresses, Arc::new(credentials)).await;
        opened.map(Rc::new).map_err(|error| self.explain(&error))
    }

    pub(crate) fn session(&self) -> Result<Rc<Session>, String> {
        self.session.borrow().clone().ok_or_else(|| "the source cannot be reached".to_owned())
    }

    pub(crate) async fn request<R: Sent>(
        &self,
        broker: Option<i32>,
        request: R,
    ) -> Result<R::Response, String> {
        self.in_time(self.session()?.request(broker, request)).await
    }

    pub(crate) async fn in_time<T>(
        &self,
        asking: impl std::future::Future<Output = Result<T, Error>>,
    ) -> Result<T, String> {
        let silent = |_| format!("the source does not respond within {} s", TIMEOUT.as_secs());
        let outcome = self.broker.shard().timeout(TIMEOUT, asking).await.map_err(silent)?;
        outcome.map_err(|error| self.explain(&error))
    }

    /// After a refused login, the next session reads the credentials again.
    pub(crate) fn explain(&self, error: &Error) -> String {
        let file = format!("{}.properties", self.link);
        let (what, advice) = match error {
            Error::Unreachable { attempts, .. } if attempts.iter().any(|it| it.is_login) => {
                self.session.take();
                self.login_at.set(Some(self.broker.shard().now() + LOGIN_BACKOFF));
                let refused = attempts.iter().find(|it| it.is_login).map(|it| it.reason.clone());
                (
                    refused.unwrap_or_default(),
                    format!("; check the TLS and SASL settings in {file}"),
                )
            }
            Error::Unreachable { broker, attempts } => {
                let first = attempts.first().map_or("no address is known", |it| &it.reason);
                let advice = match broker {
                    Some(_) => "; every node must reach the addresses that the source advertises"
                        .to_owned(),
                    None => format!("; check bootstrap.servers in {file}"),
                };
                (format!("{error}: {first}"), advice)
            }
            Error::Connection {
                error: ClientError::Closed | ClientError::BadLength(_), ..
            } => (
                error.to_string(),
                format!("; if this lasts, check the port and security.protocol in {file}"),
            ),
            Error::Unsupported { .. } => {
                (error.to_string(), "; a link needs Kafka 2.8 or later".to_owned())
            }
            _ if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                (error.to_string(), CLUSTER_ADVICE.to_owned())
            }
            _ => (error.to_string(), String::new()),
        };
        format!("the source: {}{advice}", shortened(&what))
    }

    /// The offsets of partitions at [`admin::offsets::LATEST`] or [`admin::offsets::EARLIEST`], as far as their leaders
    /// give them, and the first error.
    pub(crate) async fn offsets(
        &self,
        partitions: impl IntoIterator<Item = (&str, i32, Leader)>,
        timestamp: i64,
    ) -> (BTreeMap<(String, i32), i64>, Option<String>) {
        let mut led = BTreeMap::<i32, Vec<_>>::new();
        for (topic, number, leader) in partitions {
            let partition = ListOffsetsPartition::default().with_partition_index(number);
            let partition =
                partition.with_current_leader_epoch(leader.epoch).with_timestamp(timestamp);
            led.entry(leader.broker).or_default().push((topic, partition));
        }
        let asking = led.into_iter().map(|(broker, partitions)| {
            let topic = |(name, all)| {
                ListOffsetsTopic::default().with_name(text(name)).with_partitions(all)
            };
            let topics = by_topic(partitions).into_iter().map(topic).collect();
            let request =
                ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics);
            self.request(Some(broker), request)
        });
        let (mut found, mut failure) = (BTreeMap::new(), None);
        for response in rt::join_all(asking).await {
            let topics = response.map_or_else(
                |why| {
                    failure = Some(why);
                    Vec::new()
                },
                |it| it.topics,
            );
            for (topic, it) in
                topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
            {
                match it.error_code {
                    0 if it.offset >= 0 => {
                        found.insert((topic.name.to_string(), it.partition_index), it.offset);
                    }
                    code => failure = failure.or_else(|| Some(refusal(code))),
                }
            }
        }
        (found, failure)
    }
}

fn topic_of(topic: &MetadataResponseTopic) -> Result<SourceTopic, i16> {
    let mut leaders = vec![None; topic.partitions.len()];
    for it in topic.partitions.iter().filter(|it| it.leader_id.0 >= 0) {
        let slot = usize::try_from(it.partition_index).ok().and_then(|at| leaders.get_mut(at));
        slot.into_iter().for_each(|slot| {
            *slot = Some(Leader { broker: it.leader_id.0, epoch: it.leader_epoch })
        });
    }
    let replicas = topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0);
    match topic.error_code {
        0 if topic.topic_id.is_nil() => Err(ErrorCode::UnsupportedVersion.code()),
        0 => Ok(SourceTopic { id: TopicId(topic.topic_id), replicas, leaders }),
        code => Err(code),
    }
}

impl Described {
    /// The topic that a mirror follows. The request must have named it.
    pub(crate) fn topic(&self, name: &str, id: TopicId) -> Result<&SourceTopic, Trouble> {
        const REMEDY: &str = "promote the mirror with --force to keep it, or delete it";
        match self.topics.get(name) {
            Some(Ok(topic)) if topic.id == id => Ok(topic),
            Some(Ok(_)) => {
                Err(Trouble::Fatal(format!("the topic was created again in the source: {REMEDY}")))
            }
            Some(Err(code)) if *code == ErrorCode::UnknownTopicOrPartition.code() => {
                Err(Trouble::Fatal(format!("the topic was deleted in the source: {REMEDY}")))
            }
            Some(Err(code)) => Err(Trouble::Passing(refusal(*code))),
            None => Err(Trouble::Passing("the source does not describe the topic".to_owned())),
        }
    }
}

impl Trouble {
    pub(crate) fn text(&self) -> &str {
        let (Trouble::Passing(text) | Trouble::Fatal(text) | Trouble::Diverged(text)) = self;
        text
    }
}

/// An error code of the source.
pub(crate) fn refusal(code: i16) -> String {
    let known = ErrorCode::from_code(code);
    let advice = match known {
        Some(ErrorCode::TopicAuthorizationFailed) => {
            ": allow the link's user to Read, Describe and DescribeConfigs the topic there"
        }
        Some(ErrorCode::GroupAuthorizationFailed) => {
            ": allow the link's user to Describe and DescribeConfigs the group there, or use --exclude-groups"
        }
        Some(ErrorCode::ClusterAuthorizationFailed) => CLUSTER_ADVICE,
        Some(ErrorCode::UnsupportedVersion) => ": a link needs Kafka 2.8 or later, with topic ids",
        _ => "",
    };
    let name = known.map_or(format!("error {code}"), |it| it.name().to_owned());
    format!("the source responds with {name}{advice}")
}

/// One line of limited length.
pub(crate) fn shortened(text: &str) -> String {
    net::text::line(text).chars().take(TEXT_MAX_CHARS).collect()
}

/// Whether this node reaches all brokers of the source with this cluster id.
pub(crate) async fn probe(
    broker: &Broker,
    (link, cluster_id): (String, String),
) -> Result<(), String> {
    is_link_name(&link).then_some(()).ok_or("this is not the name of a link")?;
    let source = Source::new(broker, link.into());
    let described = source.describe(&cluster_id, Some(&[])).await?;
    let session = source.session()?;
    let reach = |id: &i32| source.in_time(session.serves(*id, ApiKey::Fetch));
    rt::join_all(described.brokers.iter().map(reach))
        .await
        .into_iter()
        .try_for_each(|it| it.map(drop))
}
