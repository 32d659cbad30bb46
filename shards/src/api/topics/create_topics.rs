//! CreateTopics (key 19), versions 2 to 7. KIP-4, KIP-464 (defaults by -1), KIP-525 (effective
//! configurations in the response), KIP-516 (topic ids).
//!
//! Responds when the partitions accept Produce. Departure: of two names in one request that differ
//! only in `.` and `_` the second is refused, where Kafka checks only against existing topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use kafka_protocol::messages::TopicName;
use metadata::{Assignment, Command, Configs, Image, MetaError, NewTopic, NodeId, TopicId};
use net::audit::Origin;
use net::ErrorCode;
use uuid::Uuid;

use super::replica_assignment;
use crate::api::admin::{Admin, SUBMIT_TIMEOUT};
use crate::api::errors::Refusal;
use crate::api::items;
use crate::api::names::{check_topic_name, text, METADATA_LOG};
use crate::api::steps;
use crate::cluster::placement::{provisional, Placer};
use crate::config::spare_replicas::{self, SHOWN_REPLICAS};
use crate::config::{topic, topic_rules, BrokerConfig, BrokerView, ConfigError};

/// The maximum number of new partitions in one request.
const PARTITIONS_MAX: usize = 10_000;

pub(crate) async fn handle<A: Admin>(
    admin: &A,
    origin: Origin,
    version: i16,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    if !request.validate_only && !request.topics.is_empty() {
        admin.expect_topic().await;
    }
    let image = admin.image();
    let mut plan = plan(admin, &image, &request);
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    if !request.validate_only {
        let manual = request.topics.iter().filter(|topic| !topic.assignments.is_empty());
        let manual = BTreeSet::from_iter(manual.map(|topic| &topic.name));
        let items = plan.iter_mut().filter(|(name, _)| manual.contains(name)).map(|(_, item)| item);
        replica_assignment::mark_manual(admin, items, |topic| Some(topic.id)).await;
        let unchosen = request.topics.iter().filter(|topic| topic.replication_factor == -1);
        let unchosen = unchosen.filter(|topic| topic.assignments.is_empty());
        let unchosen = BTreeSet::from_iter(unchosen.map(|topic| topic.name.as_str()));
        let default = BrokerConfig::resolve(admin.settings(), &image).default_replication_factor;
        let full_factor = |name: &str| unchosen.contains(name).then_some(default);
        submit(admin, origin, &mut plan, timeout, full_factor).await;
    }
    let topics = plan.into_iter().map(|(name, planned)| match planned {
        Ok(topic) => created(admin, version, topic),
        Err(refusal) => refused(name, &refusal),
    });
    CreateTopicsResponse::default()
        .with_topics(steps::collect(admin, topics, |_| steps::CONFIGS).await)
}

/// The topics of a request, in order and without duplicates: what to do, or why it is refused.
pub(super) type Plan<T> = Vec<(TopicName, Result<T, Refusal>)>;

pub(super) fn plan<A: Admin>(
    admin: &A,
    image: &Image,
    request: &CreateTopicsRequest,
) -> Plan<NewTopic> {
    let config = BrokerConfig::resolve(admin.settings(), image);
    let (view, partitions) =
        (BrokerView::new(admin.settings(), image), asked_partitions(&request.topics, &config));
    let whole = Whole { timeout_ms: request.timeout_ms, partitions };
    let (mut names, mut placer) = (BTreeMap::new(), replica_assignment::placer(image, admin));
    whole.plan(
        &request.topics,
        |topic| &topic.name,
        |topic| {
            let (partitions, configs) = check(image, &config, &view, &mut placer, topic)?;
            let name = topic.name.as_str();
            if let Some(existing) = names.insert(name.replace('.', "_"), name) {
                return Err(collision(name, existing));
            }
            let name = name.to_owned();
            Ok(NewTopic { id: new_topic_id(admin, image), name, partitions, configs })
        },
    )
}

/// What counts for a request that creates partitions as a whole.
pub(super) struct Whole {
    pub timeout_ms: i32,
    /// How many partitions it asks for.
    pub partitions: usize,
}

impl Whole {
    /// Checks each topic, if nothing is wrong with the request.
    pub(crate) fn plan<'a, T, P>(
        &self,
        topics: &'a [T],
        name: impl Fn(&'a T) -> &'a TopicName,
        mut check: impl FnMut(&'a T) -> Result<P, Refusal>,
    ) -> Plan<P> {
        let mut times: BTreeMap<&str, usize> = BTreeMap::new();
        for topic in topics {
            *times.entry(name(topic).as_str()).or_default() += 1;
        }
        let mut planned = Plan::new();
        for topic in topics {
            let name = name(topic);
            // The first of several responses for all.
            let Some(times) = times.remove(name.as_str()) else { continue };
            let result = if self.timeout_ms <= 0 {
                Err(Refusal::bare(ErrorCode::RequestTimedOut))
            } else if self.partitions > PARTITIONS_MAX {
                Err(excessive_partitions())
            } else if times > 1 {
                Err(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
            } else {
                check(topic)
            };
            planned.push((name.clone(), result));
        }
        planned
    }
}

fn excessive_partitions() -> Refusal {
    let message = "Excessively large number of partitions per request.";
    Refusal::new(ErrorCode::PolicyViolation, message)
}

pub(crate) fn asked_partitions(topics: &[CreatableTopic], config: &BrokerConfig) -> usize {
    let asked = topics.iter().map(|topic| match (topic.assignments.len(), topic.num_partitions) {
        (0, -1) => usize::try_from(config.num_partitions).unwrap_or_default(),
        (0, count) => usize::try_from(count).unwrap_or_default(),
        (assigned, _) => assigned,
    });
    asked.fold(0, usize::saturating_add)
}

/// A topic that may be created: its partitions and what is set on it.
type Checked = (Vec<Assignment>, Vec<(String, String)>);

/// Checks one topic in Kafka's order: name, existence, configurations, assignment, counts.
fn check(
    image: &Image,
    config: &BrokerConfig,
    view: &BrokerView<'_>,
    placer: &mut Placer<'_>,
    topic: &CreatableTopic,
) -> Result<Checked, Refusal> {
    check_new_name(image, &topic.name)?;
    let mut configs = check_configs(view, topic)?;
    let mut assignments = if topic.assignments.is_empty() {
        place(placer, config, topic.num_partitions, topic.replication_factor)?
    } else {
        manual(image, topic)?
    };
    if !metadata::is_internal(&topic.name) {
        check_rules(image, &assignments)?;
    }
    add_spares(placer, view, &mut assignments, &mut configs);
    Ok((assignments, configs.into_iter().collect()))
}

fn check_rules(image: &Image, assignments: &[Assignment]) -> Result<(), Refusal> {
    topic_rules::check_partitions(image, assignments.len()).map_err(Refusal::by_rule)?;
    let check = |nodes: &Assignment| topic_rules::check_replicas(image, nodes.len());
    assignments.iter().try_for_each(check).map_err(Refusal::by_rule)
}

/// Gives a topic with two replicas its spare replicas, if there is a third node and the operator has not refused them.
fn add_spares(
    placer: &mut Placer<'_>,
    view: &BrokerView<'_>,
    assignments: &mut [Assignment],
    configs: &mut Configs,
) {
    let has_two = assignments.iter().all(|nodes| nodes.len() == SHOWN_REPLICAS);
    if !has_two || spare_replicas::is_refused(configs, view) {
        return;
    }
    // If the third member has not registered yet, the controller adds the spares when it has.
    let has_third = placer.possible(3) == 3;
    for nodes in assignments {
        if placer.add_spare(nodes, &[], &[]) || has_third {
            spare_replicas::mark(configs);
        }
    }
}

/// The replication factor that clients see.
fn shown_replicas(topic: &NewTopic) -> usize {
    match topic.partitions.first().map_or(0, Vec::len) {
        3 if spare_replicas::is_marked(&topic.configs.iter().cloned().collect()) => SHOWN_REPLICAS,
        replicas => replicas,
    }
}

pub(crate) fn check_new_name(image: &Image, name: &str) -> Result<(), Refusal> {
    if name == METADATA_LOG {
        let message = format!("Creation of internal topic {METADATA_LOG} is prohibited.");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    check_topic_name(name)?;
    if image.topic(name).is_some() {
        return Err(MetaError::TopicExists { name: name.to_owned() }.into());
    }
    match image.colliding_topic(name) {
        Some(existing) => Err(collision(name, &existing.name)),
        None => Ok(()),
    }
}

fn collision(name: &str, existing: &str) -> Refusal {
    let (name, existing) = (name.to_owned(), existing.to_owned());
    MetaError::TopicCollides { name, existing }.into()
}

fn check_configs(view: &BrokerView<'_>, topic: &CreatableTopic) -> Result<Configs, Refusal> {
    let without_value: Vec<&str> =
        topic.configs.iter().filter(|c| c.value.is_none()).map(|c| c.name.as_str()).collect();
    if !without_value.is_empty() {
        return Err(ConfigError::NullAtCreation(without_value.join(",")).into());
    }
    let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let set = topic.configs.iter().filter_map(|c| Some((c.name.as_str(), c.value.as_deref()?)));
    Ok(topic::validate(&set.map(pair).collect(), &Configs::new(), view)?)
}

/// Counts of -1 are the broker's defaults.
fn place(
    placer: &mut Placer<'_>,
    config: &BrokerConfig,
    partitions: i32,
    replicas: i16,
) -> Result<Vec<Assignment>, Refusal> {
    let replicas =
        if replicas == -1 { placer.possible(config.default_replication_factor) } else { replicas };
    if replicas <= 0 {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
    }
    let partitions = if partitions == -1 { config.num_partitions } else { partitions };
    if partitions <= 0 {
        let message = "Number of partitions was set to an invalid non-positive value.";
        return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    }
    Ok(placer.place(&[], partitions as usize, replicas)?)
}

/// The assignment that the client chose.
fn manual(image: &Image, topic: &CreatableTopic) -> Result<Vec<Assignment>, Refusal> {
    let given = |what| {
        let message =
            format!("A manual partition assignment was specified, but {what} was not set to -1.");
        Err(Refusal::new(ErrorCode::InvalidRequest, message))
    };
    if topic.replication_factor != -1 {
        return given("replication factor");
    }
    if topic.num_partitions != -1 {
        return given("numPartitions");
    }
    let refuse = |message| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    let mut partitions: BTreeMap<i32, Assignment> = BTreeMap::new();
    for assignment in &topic.assignments {
        let nodes: Assignment = assignment.broker_ids.iter().map(|id| NodeId(id.0)).collect();
        replica_assignment::check_manual(image, &nodes, None)?;
        let number = assignment.partition_index;
        if partitions.insert(number, nodes).is_some() {
            return refuse(format!(
                "Found multiple manual partition assignments for partition {number}"
            ));
        }
    }
    if !partitions.keys().copied().eq(0..partitions.len() as i32) {
        return refuse("partitions should be a consecutive 0-based integer sequence".to_owned());
    }
    Ok(partitions.into_values().collect())
}

/// A new random topic id.
pub(crate) fn new_topic_id<A: Admin>(admin: &A, image: &Image) -> TopicId {
    loop {
        if let Some(id) = TopicId::from_random(admin.entropy())
            && image.topic_by_id(id).is_none()
        {
            return id;
        }
    }
}

/// Creates the planned topics. If `__meta` refuses one, the plan contains the reason. `full_factor` is
/// the replication factor that a topic is owed, or none if the user has chosen its factor or its replicas.
async fn submit<A: Admin>(
    admin: &A,
    origin: Origin,
    plan: &mut Plan<NewTopic>,
    timeout: Duration,
    full_factor: impl Fn(&str) -> Option<i16>,
) {
    let command = |mut topics: Vec<NewTopic>| {
        let image = admin.image();
        let view = BrokerView::new(admin.settings(), &image);
        let mut factors = BTreeMap::new();
        for topic in &mut topics {
            let Some(factor) = full_factor(&topic.name) else { continue };
            factors.insert(topic.id, factor);
            if factor as usize == SHOWN_REPLICAS && shown_replicas(topic) < SHOWN_REPLICAS {
                promise_spares(topic, &view);
            }
        }
        let creation = Command::CreateTopics { topics };
        provisional::marked(&image, creation, |topic| factors.get(&topic).copied())
    };
    let topics = plan.iter_mut().map(|(_, topic)| topic);
    items::submit(admin, origin, topics, timeout, command).await;
    log_shortfalls(admin, plan);
}

/// The controller adds the spares of such a topic when it has its two replicas, and there is a third node.
fn promise_spares(topic: &mut NewTopic, view: &BrokerView<'_>) {
    let mut configs: Configs = std::mem::take(&mut topic.configs).into_iter().collect();
    if !spare_replicas::is_refused(&configs, view) {
        spare_replicas::mark(&mut configs);
    }
    topic.configs = configs.into_iter().collect();
}

fn log_shortfalls<A: Admin>(admin: &A, plan: &Plan<NewTopic>) {
    let image = admin.image();
    let default = BrokerConfig::resolve(admin.settings(), &image).default_replication_factor;
    let nodes = image.staying().count();
    for topic in plan.iter().filter_map(|(_, topic)| topic.as_ref().ok()) {
        let (name, replicas) = (&topic.name, topic.partitions.first().map_or(0, Vec::len));
        let owed = image.provisional().get(&topic.id).map_or(0, |it| usize::from(it.replicas));
        if replicas < owed {
            tracing::info!(
                "topic {name} has {replicas} replica(s) for now, and gets {owed} when as many nodes have joined"
            );
        } else if replicas == nodes && (replicas as i16) < default && !metadata::is_internal(name) {
            tracing::warn!(
                "topic {name} has {replicas} replica(s), because the cluster has no more nodes: when more have \
                 joined, run `chronik-server cluster rebalance --replication-factor {default}`"
            );
        }
        if replicas == 2 {
            tracing::warn!(
                "topic {name} has 2 replicas: both must run for a write, so the failure of one node stops \
                 writes; 3 replicas survive it"
            );
        } else if shown_replicas(topic) < replicas {
            tracing::warn!(
                "topic {name} has 2 replicas and gets a third, spare replica, so that it survives the failure of \
                 a node. It needs the disk space of 3 replicas; set spare.replicas=none to create topics without it"
            );
        }
    }
}

fn created<A: Admin>(admin: &A, version: i16, topic: NewTopic) -> CreatableTopicResult {
    let replicas = shown_replicas(&topic);
    let result = CreatableTopicResult::default()
        .with_name(TopicName(text(&topic.name)))
        .with_error_message(None)
        .with_topic_id(if version >= 7 { topic.id.0 } else { Uuid::nil() })
        .with_num_partitions(topic.partitions.len() as i32)
        .with_replication_factor(i16::try_from(replicas).unwrap_or(i16::MAX));
    if version < 5 {
        return result;
    }
    let image = admin.image();
    let view = BrokerView::new(admin.settings(), &image);
    let set: Configs = topic.configs.into_iter().collect();
    let configs = topic::describe(&set, &view).into_iter().map(|described| {
        CreatableTopicConfigs::default()
            .with_name(text(described.definition.name))
            .with_value(described.value.as_deref().map(text))
            .with_config_source(described.source as i8)
    });
    result.with_configs(Some(configs.collect()))
}

fn refused(name: TopicName, refusal: &Refusal) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name)
        .with_error_code(refusal.code.code())
        .with_error_message(refusal.text())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(Some(Vec::new()))
}

/// Creates topics with the broker's defaults, for a client that asked for their metadata, or for
/// the broker itself (`__consumer_offsets`, with its own counts and configurations). It is no error
/// if another request has created the topic in the meantime.
pub(crate) async fn ensure<A: Admin>(
    admin: &A,
    origin: Origin,
    names: &[&str],
) -> Vec<Result<(), (ErrorCode, Option<String>)>> {
    if !names.is_empty() {
        admin.expect_topic().await;
    }
    let image = admin.image();
    let config = BrokerConfig::resolve(admin.settings(), &image);
    let each = usize::try_from(config.num_partitions).unwrap_or_default();
    let excessive = names.len().saturating_mul(each) > PARTITIONS_MAX;
    let (mut plan, mut placer) = (Plan::new(), replica_assignment::placer(&image, admin));
    for name in names {
        let topic = match excessive {
            true => Err(excessive_partitions()),
            false => default_topic(admin, &image, &config, &mut placer, name),
        };
        plan.push((TopicName(text(name)), topic));
    }
    let full_factor = |name: &str| {
        let internal = internal_shape(admin, &config, name);
        Some(internal.map_or(config.default_replication_factor, |(_, replicas)| replicas))
    };
    submit(admin, origin, &mut plan, SUBMIT_TIMEOUT, full_factor).await;
    let exists = |code| code == ErrorCode::TopicAlreadyExists;
    plan.into_iter()
        .map(|(_, result)| match result {
            Ok(_) => Ok(()),
            Err(refusal) if exists(refusal.code) => Ok(()),
            Err(refusal) => Err((refusal.code, refusal.message)),
        })
        .collect()
}

fn default_topic<A: Admin>(
    admin: &A,
    image: &Image,
    config: &BrokerConfig,
    placer: &mut Placer<'_>,
    name: &str,
) -> Result<NewTopic, Refusal> {
    check_new_name(image, name)?;
    let internal = internal_shape(admin, config, name);
    let (partitions, replicas, configs) = match internal {
        // It gets the other replicas when more nodes have joined (`cluster/membership/growth.rs`).
        Some((partitions, replicas)) => {
            let possible = match image.staying().count().max(1) as i16 {
                // With two replicas, all groups would stop with either node.
                2 if replicas > 2 && config.default_replication_factor == 1 => 1,
                nodes => replicas.min(nodes),
            };
            (partitions, possible, internal_configs())
        }
        _ => (-1, -1, Vec::new()),
    };
    let mut partitions = place(placer, config, partitions, replicas)?;
    if internal.is_none() {
        check_rules(image, &partitions)?;
    }
    let mut configs: Configs = configs.into_iter().collect();
    if internal.is_none_or(|(_, replicas)| replicas as usize == SHOWN_REPLICAS) {
        add_spares(
            placer,
            &BrokerView::new(admin.settings(), image),
            &mut partitions,
            &mut configs,
        );
    }
    let configs = configs.into_iter().collect();
    Ok(NewTopic { id: new_topic_id(admin, image), name: name.to_owned(), partitions, configs })
}

/// The partitions and replicas of a topic that the broker or one of its features writes.
fn internal_shape<A: Admin>(admin: &A, config: &BrokerConfig, name: &str) -> Option<(i32, i16)> {
    let of_feature =
        || admin.setting_that_uses(name).map(|_| (1, config.offsets_topic_replication_factor));
    config.internal_topic(name).or_else(of_feature)
}

/// The configurations that Kafka sets on the topics of its coordinators.
fn internal_configs() -> Vec<(String, String)> {
    let configs = [
        ("cleanup.policy", "compact"),
        ("compression.type", "producer"),
        ("segment.bytes", "104857600"),
    ];
    configs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
