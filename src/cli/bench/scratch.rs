//! The topic of a run: creates it, waits until it serves, and deletes it.
//!
//! Its name is random, and no request of `bench` names another topic. It is created only if it could
//! also be deleted. Runs on the shard of the command.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeLogDirsRequest,
};
use kafka_protocol::protocol::Request;
use net::{ErrorCode, StrBytes};

use super::plan::Plan;
use crate::cli::client::connect::{
    checked, leaders, no_answer, refused, text, topic_name, Session, LATEST, REQUEST_TIMEOUT_MS,
};
use crate::failure::{Exit, Failure};

const PREFIX: &str = "chronik-bench-";
/// How long the partitions of the new topic may be without a leader.
const READY_LIMIT: Duration = Duration::from_secs(30);
/// How long a deletion is tried again, for example while a broker restarts.
const DELETE_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);
/// If the process is killed, the records expire this long after the end of the run.
const KEPT: Duration = Duration::from_secs(3_600);
/// The first version of DescribeLogDirs that has the free space (KIP-827, Kafka 3.3).
const LOG_DIRS_VERSION: i16 = 4;

pub fn unique_name() -> String {
    format!("{PREFIX}{:016x}", fastrand::u64(..))
}

/// Call [`Scratch::delete`] after [`Scratch::create`], also if that has failed.
pub struct Scratch {
    pub name: String,
    /// The broker has created the topic for this run, or has left open whether it did.
    may_exist: bool,
}

/// Where the partitions of the topic are.
pub struct Layout {
    /// The partitions of each leader.
    pub leaders: BTreeMap<i32, Vec<i32>>,
    /// The advertised hosts of the brokers that have replicas.
    pub hosts: BTreeMap<i32, String>,
    pub replication_factor: usize,
}

/// The error code and the message that a broker gives for the topic.
type Verdict = (i16, Option<StrBytes>);

impl Scratch {
    pub fn new(name: String) -> Scratch {
        Scratch { name, may_exist: false }
    }

    pub async fn create(&mut self, session: &mut Session, plan: &Plan) -> Result<(), Failure> {
        self.check_deletable(session).await?;
        let topic = CreatableTopic::default()
            .with_name(topic_name(&self.name))
            .with_num_partitions(plan.partitions as i32)
            .with_replication_factor(plan.replication_factor.unwrap_or(-1))
            .with_configs(options(plan));
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(REQUEST_TIMEOUT_MS);
        self.may_exist = true;
        let (code, message) = at_controller(session, &request, 7, |answer| {
            answer.topics.into_iter().next().map(|topic| (topic.error_code, topic.error_message))
        })
        .await?;
        self.may_exist = code == 0 || is_retriable(code);
        checked(&format!("topic `{}` was not created", self.name), code, message.as_ref())
            .map_err(with_permissions)
    }

    /// Brokers refuse a deletion that is not allowed before they look for the topic. So the request
    /// for a topic that does not exist shows whether it will succeed.
    async fn check_deletable(&self, session: &mut Session) -> Result<(), Failure> {
        let known = session.metadata(Some(std::slice::from_ref(&self.name)), false).await?;
        if known.topics.iter().any(|topic| topic.error_code == 0) {
            let message = format!("topic `{}` already exists", self.name);
            return Err(Failure::new(Exit::Failed, message)
                .hint("run the command again: it takes a new name"));
        }
        let (code, message) = self.ask_to_delete(session).await?;
        let what = "`bench` could not delete its topic afterwards, so it does not start";
        match is_gone(code) {
            true => Ok(()),
            false => Err(with_permissions(refused(what, code, message.as_ref()))),
        }
    }

    /// Waits until the leaders of all partitions answer.
    pub async fn ready(&self, session: &mut Session, partitions: usize) -> Result<Layout, Failure> {
        let shard = session.shard().clone();
        let deadline = shard.now() + READY_LIMIT;
        loop {
            match self.layout(session, partitions).await {
                Err(failure) if !failure.is_disconnect && shard.now() < deadline => {
                    shard.sleep(PAUSE).await
                }
                outcome => return outcome,
            }
        }
    }

    async fn layout(&self, session: &mut Session, partitions: usize) -> Result<Layout, Failure> {
        let what = format!("topic `{}`", self.name);
        let answer = session.metadata(Some(std::slice::from_ref(&self.name)), false).await?;
        let topic = answer.topics.first().ok_or_else(|| no_answer(&what))?;
        checked(&what, topic.error_code, None)?;
        if session.offsets(topic, None, LATEST).await?.len() != partitions {
            return Err(no_answer(&format!("a partition of {what}")));
        }
        let replicas = || topic.partitions.iter().map(|partition| &partition.replica_nodes);
        let used =
            answer.brokers.iter().filter(|it| replicas().any(|all| all.contains(&it.node_id)));
        Ok(Layout {
            leaders: leaders(topic, None)?,
            hosts: used.map(|broker| (broker.node_id.0, broker.host.to_string())).collect(),
            replication_factor: replicas().map(Vec::len).min().unwrap_or_default(),
        })
    }

    /// The least free space of a disk, among the brokers that tell. Older ones do not, and the question
    /// needs the permission Describe for the cluster.
    pub async fn free_bytes(&self, session: &mut Session, layout: &Layout) -> Option<u64> {
        let mut free = Vec::new();
        for broker in layout.hosts.keys() {
            free.extend(free_bytes_of(session, *broker).await);
        }
        free.into_iter().min()
    }

    pub async fn delete(&self, session: &mut Session) -> Result<(), Failure> {
        if !self.may_exist {
            return Ok(());
        }
        let shard = session.shard().clone();
        let deadline = shard.now() + DELETE_LIMIT;
        loop {
            // A signal may have left a request without its answer, and brokers close idle connections.
            let verdict = match session.reconnect().await {
                Ok(()) => self.ask_to_delete(session).await,
                Err(failure) => Err(failure),
            };
            let (reason, may_pass) = match verdict {
                Ok((code, _)) if is_gone(code) => return Ok(()),
                Ok((code, message)) => {
                    (refused("deleting", code, message.as_ref()), is_retriable(code))
                }
                Err(failure) => (failure, true),
            };
            if !may_pass || shard.now() >= deadline {
                let message = format!("topic `{}` was not deleted: {}", self.name, reason.message);
                let hint = format!("delete it with `chronik-server topic delete {}`", self.name);
                return Err(Failure { message, ..reason }.hint(hint));
            }
            shard.sleep(PAUSE).await;
        }
    }

    async fn ask_to_delete(&self, session: &mut Session) -> Result<Verdict, Failure> {
        let topic = DeleteTopicState::default().with_name(Some(topic_name(&self.name)));
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(REQUEST_TIMEOUT_MS);
        at_controller(session, &request, 6, |answer| {
            answer.responses.into_iter().next().map(|topic| (topic.error_code, topic.error_message))
        })
        .await
    }
}

/// The defaults of a cluster could refuse records without a key, or remove them before they are read.
fn options(plan: &Plan) -> Vec<CreatableTopicConfig> {
    let retention_ms = (plan.duration + KEPT).as_millis().to_string();
    let mut options = BTreeMap::from([
        ("cleanup.policy", "delete"),
        ("retention.bytes", "-1"),
        ("retention.ms", retention_ms.as_str()),
    ]);
    options.extend(plan.topic_options.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let option = |(name, value)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    options.into_iter().map(option).collect()
}

/// Sends a request about the topic. Kafka with ZooKeeper takes it only at its controller.
async fn at_controller<R: Request>(
    session: &mut Session,
    request: &R,
    version: i16,
    verdict: impl Fn(R::Response) -> Option<Verdict>,
) -> Result<Verdict, Failure> {
    let mut found = verdict(session.any(request, version).await?);
    if found.as_ref().is_some_and(|(code, _)| *code == ErrorCode::NotController.code()) {
        let controller = session.metadata(Some(&[]), false).await?.controller_id.0;
        found = verdict(session.at(controller, request, version).await?);
    }
    found.ok_or_else(|| no_answer("the topic of the run"))
}

async fn free_bytes_of(session: &mut Session, broker: i32) -> Option<u64> {
    let served = session.at(broker, &ApiVersionsRequest::default(), 0).await.ok()?.api_keys;
    let api = served.iter().find(|api| api.api_key == DescribeLogDirsRequest::KEY)?;
    (api.min_version..=api.max_version).contains(&LOG_DIRS_VERSION).then_some(())?;
    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let folders = session.at(broker, &request, LOG_DIRS_VERSION).await.ok()?.results;
    folders.iter().filter_map(|folder| u64::try_from(folder.usable_bytes).ok()).min()
}

/// Names what the command needs, if the failure is a missing permission.
pub fn with_permissions(failure: Failure) -> Failure {
    match failure.message.ends_with(ErrorCode::TopicAuthorizationFailed.name()) {
        true => failure.hint(format!(
            "`bench` needs Create, Write, Read and Delete for topics with the prefix {PREFIX}"
        )),
        false => failure,
    }
}

fn is_gone(code: i16) -> bool {
    code == 0 || code == ErrorCode::UnknownTopicOrPartition.code()
}

fn is_retriable(code: i16) -> bool {
    ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable)
}
