//! The topic of a run: creates it, waits until it serves, and deletes it.
//!
//! Its name is random, and no request of `bench` names another topic. It is created only if it could
//! also be deleted. Runs on the shard of the command.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::topics::{self, Shape};
use client::ClusterError;
use net::ErrorCode;
use shards::balancer::BENCH_PREFIX;

use super::plan::Plan;
use crate::cli::client::connect::{checked, no_response, Session, LATEST};
use crate::cli::output::note;
use crate::failure::{Exit, Failure};

/// How long the partitions of the new topic may be without a leader.
const READY_LIMIT: Duration = Duration::from_secs(30);
/// How long a deletion is tried again, for example while a broker restarts.
const DELETE_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);
/// If the process is killed, the records expire this long after the end of the run.
const KEPT: Duration = Duration::from_secs(3_600);
const BACKUP: &str = "backup.enable";

pub(crate) fn unique_name() -> String {
    format!("{BENCH_PREFIX}{:016x}", fastrand::u64(..))
}

/// Call [`Scratch::delete`] after [`Scratch::create`], also if that has failed.
#[derive(Clone)]
pub(crate) struct Scratch {
    pub name: String,
    /// The broker has created the topic for this run, or has left open whether it did.
    may_exist: bool,
}

/// Where the partitions of the topic are.
pub(crate) struct Layout {
    /// The partitions of each leader.
    pub leaders: BTreeMap<i32, Vec<i32>>,
    /// The advertised hosts of the brokers that have replicas.
    pub hosts: BTreeMap<i32, String>,
    /// The brokers that may store records. With two replicas, any can have a hidden spare.
    pub holders: Vec<i32>,
    pub replication_factor: usize,
    /// The nodes of each partition.
    pub replicas: BTreeMap<i32, Vec<i32>>,
}

impl Scratch {
    pub(crate) fn new(name: String) -> Scratch {
        Scratch { name, may_exist: false }
    }

    /// Adds to the plan what keeps the topic out of the backup, unless the user has asked for the bucket.
    pub(crate) async fn create(
        &mut self,
        session: &Session,
        plan: &mut Plan,
    ) -> Result<(), Failure> {
        self.check_deletable(session).await?;
        let is_chosen = plan.topic_options.iter().any(|(name, value)| {
            name == BACKUP || name == "remote.storage.enable" && value.eq_ignore_ascii_case("true")
        });
        if !is_chosen {
            plan.topic_options.push((BACKUP.into(), "false".into()));
            match self.ask_to_create(session, plan).await {
                // Other brokers do not know that configuration.
                Err(failure)
                    if matches!(
                        failure.code,
                        Some(ErrorCode::InvalidConfig | ErrorCode::PolicyViolation)
                    ) =>
                {
                    if failure.details.iter().any(|it| it.contains("format level 4")) {
                        note("warning: below format level 4, a backup includes the benchmark");
                    }
                }
                outcome => return outcome,
            }
            plan.topic_options.pop();
        }
        self.ask_to_create(session, plan).await
    }

    async fn ask_to_create(&mut self, session: &Session, plan: &Plan) -> Result<(), Failure> {
        let (partitions, replication_factor) =
            (Some(plan.partitions as i32), plan.replication_factor);
        let shape = Shape { partitions, replication_factor, settings: options(plan) };
        self.may_exist = true;
        let created = topics::single(
            topics::create(session, std::slice::from_ref(&self.name), &shape).await?,
        );
        self.may_exist =
            created.as_ref().err().is_none_or(|it| it.code().is_none_or(ErrorCode::is_retriable));
        created.map(drop).map_err(|error| with_permissions(error.into()))
    }

    /// Brokers refuse a deletion that is not allowed before they look for the topic. So the request
    /// for a topic that does not exist shows whether it will succeed.
    async fn check_deletable(&self, session: &Session) -> Result<(), Failure> {
        let known = session.metadata(Some(std::slice::from_ref(&self.name)), false).await?;
        if known.topics.iter().any(|topic| topic.error_code == 0) {
            let message = format!("topic `{}` already exists", self.name);
            return Err(Failure::new(Exit::Failed, message)
                .hint("run the command again: it takes a new name"));
        }
        self.ask_to_delete(session).await.map_err(|failure| match failure.code {
            Some(code) => {
                let what = "`bench` could not delete its topic afterwards, so it does not start";
                with_permissions(Failure { message: format!("{what}: {}", code.name()), ..failure })
            }
            None => failure,
        })
    }

    /// Waits until the leaders of all partitions respond.
    pub(crate) async fn ready(
        &self,
        session: &Session,
        partitions: usize,
    ) -> Result<Layout, Failure> {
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

    async fn layout(&self, session: &Session, partitions: usize) -> Result<Layout, Failure> {
        let what = format!("topic `{}`", self.name);
        let response = session.metadata(Some(std::slice::from_ref(&self.name)), false).await?;
        let topic = response.topics.first().ok_or_else(|| no_response(&what))?;
        checked(&what, topic.error_code, None)?;
        let numbers = Vec::from_iter(0..partitions as i32);
        admin::offsets::of(session, &self.name, &numbers, LATEST).await?;
        let leaders = client::by_leader(&client::leaders_of(topic));
        if leaders.values().map(Vec::len).sum::<usize>() != partitions {
            return Err(no_response(&format!("a partition of {what}")));
        }
        let replicas = || topic.partitions.iter().map(|partition| &partition.replica_nodes);
        let used =
            response.brokers.iter().filter(|it| replicas().any(|all| all.contains(&it.node_id)));
        let holders = response
            .brokers
            .iter()
            .map(|it| it.node_id)
            .filter(|node| replicas().any(|all| all.len() == 2 || all.contains(node)));
        Ok(Layout {
            holders: holders.map(|node| node.0).collect(),
            leaders,
            replicas: topic
                .partitions
                .iter()
                .map(|partition| {
                    (
                        partition.partition_index,
                        partition.replica_nodes.iter().map(|node| node.0).collect(),
                    )
                })
                .collect(),
            hosts: used.map(|broker| (broker.node_id.0, broker.host.to_string())).collect(),
            replication_factor: replicas().map(Vec::len).min().unwrap_or_default(),
        })
    }

    pub(crate) async fn delete(&self, session: &Session) -> Result<(), Failure> {
        if !self.may_exist {
            return Ok(());
        }
        let shard = session.shard().clone();
        let deadline = shard.now() + DELETE_LIMIT;
        loop {
            // A signal may have left a request without its response, and brokers close idle connections.
            let verdict = match session.reconnect().await {
                Ok(()) => self.ask_to_delete(session).await,
                Err(failure) => Err(failure),
            };
            let Err(reason) = verdict else { return Ok(()) };
            if (reason.code.is_some() && !reason.is_retriable()) || shard.now() >= deadline {
                let why = reason.code.map_or(reason.message.as_str(), |code| code.name());
                let message = format!("topic `{}` was not deleted: {why}", self.name);
                let hint = format!("delete it with `chronik-server topic delete {}`", self.name);
                return Err(Failure { message, ..reason }.hint(hint));
            }
            shard.sleep(PAUSE).await;
        }
    }

    /// Succeeds if the topic does not exist afterwards.
    async fn ask_to_delete(&self, session: &Session) -> Result<(), Failure> {
        match topics::single(topics::delete(session, std::slice::from_ref(&self.name)).await?) {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(()),
            deleted => Ok(deleted?),
        }
    }
}

/// The defaults of a cluster could refuse records without a key, or remove them before they are read.
fn options(plan: &Plan) -> Vec<(String, String)> {
    let retention_ms = (plan.duration + KEPT).as_millis().to_string();
    let mut options = BTreeMap::from([
        ("cleanup.policy", "delete"),
        ("retention.bytes", "-1"),
        ("retention.ms", retention_ms.as_str()),
    ]);
    options.extend(plan.topic_options.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    options.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// Names what the command needs, if the failure is a missing permission.
pub(crate) fn with_permissions(failure: Failure) -> Failure {
    match failure.code == Some(ErrorCode::TopicAuthorizationFailed) {
        true => failure.hint(format!(
            "`bench` needs Create, Write, Read and Delete for topics with the prefix {BENCH_PREFIX}"
        )),
        false => failure,
    }
}
