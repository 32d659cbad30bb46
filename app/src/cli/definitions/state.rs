//! Reads what a cluster has, with a few requests for each kind.
//!
//! What the caller may not see is an error, and never counts as absent. A reader returns None if the cluster lacks
//! the feature. Nothing here changes the cluster.

use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{self, Acl};
use admin::configs::{self, Overrides, Scope};
use admin::{quotas, topics};
use net::ErrorCode;
use shards::http::security::Groups;
use uuid::Uuid;

use super::model::{is_internal, Configs, Entity, Limits, Topic, SCHEMAS_TOPIC, THROTTLES};
use crate::cli::client::connect::{bootstrap, checked, Session};
use crate::cli::client::http;
use crate::failure::Failure;

/// The topics, groups, ACLs or quotas in one request.
pub(super) const AT_ONCE: usize = topics::TOPICS_AT_ONCE;
/// Kafka's number for groups in ListConfigResources.
const GROUP_RESOURCE: i8 = 32;

pub(super) struct Live {
    pub id: Uuid,
    pub is_mirror: bool,
    pub leaders: client::Leaders,
    /// The replication factor is None if the partitions differ in it.
    pub topic: Topic,
}

/// The wanted topics that the caller may describe, without the internal ones.
pub(super) async fn topics(
    session: &Session,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, Live>, Failure> {
    let mut all = BTreeMap::new();
    for found in session.metadata(None, false).await?.topics {
        let name = found.name.unwrap_or_default().to_string();
        if found.is_internal || is_internal(&name) || !is_wanted(&name) {
            continue;
        }
        checked(&format!("topic `{name}`"), found.error_code, None)?;
        let factors = BTreeSet::from_iter(found.partitions.iter().map(|it| it.replica_nodes.len()));
        let topic = Topic {
            partitions: found.partitions.len().try_into().ok(),
            replication_factor: factors.first().filter(|_| factors.len() == 1).map(|it| *it as i16),
            configs: Configs::new(),
        };
        let leaders = found.partitions.iter();
        let leaders =
            leaders.map(|it| (it.partition_index, Some(it.leader_id.0).filter(|id| *id >= 0)));
        let live = Live { id: found.topic_id, is_mirror: false, leaders: leaders.collect(), topic };
        all.insert(name, live);
    }
    let described =
        overrides(session, &Vec::from_iter(all.keys().map(|it| Scope::Topic(it)))).await?;
    for (live, own) in all.values_mut().zip(described) {
        (live.topic.configs, live.is_mirror) = (own.values, own.is_mirror);
    }
    Ok(all)
}

/// Gives the topics that are being reassigned the replication factor of their target, if the caller may know it.
pub(super) async fn anticipate_reassignments(session: &Session, all: &mut BTreeMap<String, Live>) {
    for (name, factor) in topics::target_factors(session).await.unwrap_or_default() {
        all.entry(name).and_modify(|it| it.topic.replication_factor = factor.try_into().ok());
    }
}

/// Nodes before 0.8.0 tell of a mirror only when they refuse to give it partitions. This asks for no further one.
pub(super) async fn drop_unmarked_mirrors(
    session: &Session,
    all: &mut BTreeMap<String, Live>,
) -> Result<(), Failure> {
    let counts = all.iter().map(|(name, it)| (name.as_str(), it.topic.partitions.unwrap_or(1)));
    let mut mirrors = BTreeSet::new();
    for some in Vec::from_iter(counts).chunks(AT_ONCE) {
        for (name, outcome) in topics::grow_each(session, some, true).await? {
            if let Err(client::Error::Refused { message: Some(message), .. }) = outcome
                && message.contains(" is a mirror of link ")
            {
                mirrors.insert(name);
            }
        }
    }
    all.retain(|name, _| !mirrors.contains(name));
    Ok(())
}

/// Those of these topics of which the broker does not say whether they exist.
pub(super) async fn hidden_topics(
    session: &Session,
    names: &[String],
) -> Result<Vec<String>, Failure> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let found = session.metadata(Some(names), false).await?.topics.into_iter();
    let hidden = found.filter(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
    Ok(hidden.map(|it| it.name.unwrap_or_default().to_string()).collect())
}

/// None if the broker does not tell.
pub(super) async fn has_schemas_topic(session: &Session) -> Result<Option<bool>, Failure> {
    let found = session.metadata(Some(&[SCHEMAS_TOPIC.to_owned()]), false).await?.topics;
    Ok(match found.first().map(|it| it.error_code) {
        Some(0) => Some(true),
        Some(code) if code == ErrorCode::UnknownTopicOrPartition.code() => Some(false),
        _ => None,
    })
}

/// The groups that have configurations.
pub(super) async fn group_names(session: &Session) -> Result<Option<Vec<String>>, Failure> {
    let what = "the groups with configurations cannot be listed";
    available(configs::list_resources(session, GROUP_RESOURCE, what).await)
}

pub(super) async fn groups(
    session: &Session,
    names: BTreeSet<String>,
) -> Result<BTreeMap<String, Configs>, Failure> {
    let described =
        overrides(session, &Vec::from_iter(names.iter().map(|it| Scope::Group(it)))).await?;
    Ok(names.into_iter().zip(described.into_iter().map(|it| it.values)).collect())
}

async fn overrides(session: &Session, scopes: &[Scope<'_>]) -> Result<Vec<Overrides>, Failure> {
    let mut all = Vec::new();
    for some in scopes.chunks(AT_ONCE) {
        for own in configs::overrides(session, some).await? {
            let mut own = own?;
            own.values.retain(|name, _| !THROTTLES.contains(&name.as_str()));
            all.push(own);
        }
    }
    Ok(all)
}

pub(super) async fn acls(session: &Session) -> Result<Option<BTreeSet<Acl>>, Failure> {
    available(acls::list(session).await.map(BTreeSet::from_iter))
}

pub(super) async fn quotas(session: &Session) -> Result<BTreeMap<Entity, Limits>, Failure> {
    let all = quotas::list(session).await?.into_iter();
    Ok(all.map(|it| (Entity::from_iter(it.entity), it.limits)).collect())
}

/// Only Chronik has them, and other brokers must not get an HTTP request.
pub(super) async fn user_groups(session: &Session) -> Result<Option<Groups>, Failure> {
    if !admin::users::stores_groups(session).await? {
        return Ok(None);
    }
    let response = http::of_any(session.shard(), &bootstrap(), "GET", "/security/groups").await?;
    response.document().map(Some)
}

fn available<T>(read: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match read.as_ref().err().and_then(|it| it.code) {
        Some(ErrorCode::SecurityDisabled | ErrorCode::UnsupportedVersion) => Ok(None),
        _ => read.map(Some),
    }
}
