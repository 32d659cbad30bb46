//! Gives the mirrors of a link the topics, partitions and configurations of the source. It never deletes a topic.

use std::collections::{BTreeMap, BTreeSet};

use client::text;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::DescribeConfigsRequest;
use net::audit::Origin;
use shards::api::topics::mirrors;
use shards::api::Admin;
use shards::config::{topic, BrokerView, ConfigError};
use shards::metadata::{
    is_internal, ConfigChange, ConfigResource, Configs, Image, Link, Mirror, Stage,
};
use shards::Broker;

use super::explicit_configs::{self, ExplicitConfigs};
use super::{acls, Selection, View};
use crate::notes;
use crate::source::{refusal, shortened, Described, Source, SourceTopic};

/// In DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
/// The limits of one request or command.
const TOPICS_AT_ONCE: usize = 50;
const PARTITIONS_AT_ONCE: usize = 2000;
/// The configurations of a topic take about 1 KB.
const IDLE_TOPICS_AT_ONCE: usize = 20;
/// Kafka before 4.0 allows shorter segments.
const SEGMENT_MIN_BYTES: i64 = 1 << 20;
/// Before Kafka 3.6, it limits timestamps in both directions.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

#[derive(Default)]
pub(super) struct SourceConfigs {
    /// The effective values of [`topic::MIRRORED_KEYS`].
    pub copied: Configs,
    pub explicit: ExplicitConfigs,
    /// The keys that are set on the topic in the source, and are not copied.
    pub left_out: Vec<String>,
}

impl SourceConfigs {
    /// The configurations of a new mirror, and why it lacks some of the explicit ones.
    pub(crate) fn of_new_mirror(&self, broker: &Broker) -> (Configs, Option<ConfigError>) {
        let image = broker.image();
        let brokers = BrokerView::new(broker.settings(), &image);
        let mut configs = self.copied.clone();
        let refusal = self.explicit.apply(&mut configs, &Configs::new(), &brokers).err();
        (configs, refusal)
    }
}

/// By topic: its configurations, or why they are unknown.
pub(super) type AllConfigs = BTreeMap<String, Result<SourceConfigs, String>>;

/// A topic of the source, or its error code.
pub(super) type Named<'a> = (&'a str, &'a Result<SourceTopic, i16>);

/// The topics that match the filter, and for which the link has no entry yet. One that was refused counts as new.
pub(super) fn unmirrored<'a>(
    image: &Image,
    (name, link): (&str, &Link),
    described: &'a Described,
) -> Result<Vec<Named<'a>>, String> {
    let selection = Selection::new(&link.topics, &link.excluded_topics)?;
    let taken = image.links().of(name).filter(|it| it.stage != Stage::Refused);
    let taken = BTreeSet::from_iter(taken.map(|it| &*it.name));
    // Brokers and their plugins keep their state in topics with the first prefix, and the mirror of
    // a benchmark would outlast it. So a filter must name them.
    let is_hidden = |topic: &str| {
        let is_unnamed = |prefix: &&str| topic.starts_with(prefix) && !link.topics.contains(prefix);
        is_internal(topic) || ["__", shards::balancer::BENCH_PREFIX].iter().any(is_unnamed)
    };
    let is_new = |topic: &str| !is_hidden(topic) && !taken.contains(topic) && selection.has(topic);
    Ok(described
        .topics
        .iter()
        .map(|(topic, it)| (topic.as_str(), it))
        .filter(|(topic, _)| is_new(topic))
        .collect())
}

/// With `finds_left_out`, it asks for all keys.
pub(super) async fn configs(
    source: &Source,
    topics: &[&str],
    finds_left_out: bool,
) -> Result<AllConfigs, String> {
    let resource = |name: &&str| {
        let keys = topic::MIRRORED_KEYS.into_iter().chain([TIMESTAMP_DIFFERENCE]);
        let keys = keys.chain(explicit_configs::keys());
        let keys = (!finds_left_out).then(|| keys.map(text).collect());
        let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
        resource.with_resource_name(text(name)).with_configuration_keys(keys)
    };
    let unknown = |name: &&str| {
        (name.to_string(), Err("the source does not give its configurations".to_owned()))
    };
    let mut all = AllConfigs::from_iter(topics.iter().map(unknown));
    for some in topics.chunks(20 * TOPICS_AT_ONCE) {
        let request =
            DescribeConfigsRequest::default().with_resources(some.iter().map(resource).collect());
        for result in source.request(None, request).await?.results {
            let pairs = result
                .configs
                .iter()
                .map(|it| (it.name.as_str(), it.value.as_deref(), it.config_source));
            let read = if result.error_code == 0 {
                read_configs(pairs)
            } else {
                Err(refusal(result.error_code))
            };
            all.entry(result.resource_name.to_string()).and_modify(|it| *it = read);
        }
    }
    Ok(all)
}

fn read_configs<'a>(
    pairs: impl Iterator<Item = (&'a str, Option<&'a str>, i8)>,
) -> Result<SourceConfigs, String> {
    let mut configs = SourceConfigs::default();
    let mut difference = None;
    for (name, value, set_by) in pairs {
        let is_copied = topic::MIRRORED_KEYS.contains(&name);
        match topic::definition(name).filter(|_| is_copied).zip(value) {
            Some((definition, value)) => {
                let is_short = name == "segment.bytes"
                    && value.parse().is_ok_and(|it: i64| it < SEGMENT_MIN_BYTES);
                let value = if is_short { SEGMENT_MIN_BYTES.to_string() } else { value.to_owned() };
                configs.copied.insert(
                    name.to_owned(),
                    definition.check(&value).map_err(|it| shortened(&it.to_string()))?,
                );
            }
            None if name == TIMESTAMP_DIFFERENCE => {
                difference = value.and_then(|it| it.parse::<i64>().ok())
            }
            None if set_by != SET_ON_TOPIC => {}
            None => match value.filter(|_| explicit_configs::keys().any(|key| key == name)) {
                Some(value) => configs.explicit.insert(name, value),
                None => configs.left_out.push(shortened(name)),
            },
        }
    }
    for key in ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"] {
        if configs.copied.get(key).is_none_or(|it| it.parse() == Ok(i64::MAX)) {
            configs.copied.extend(difference.map(|it| (key.to_owned(), it.max(0).to_string())));
        }
    }
    // With our defaults, the promotion could delete what the source keeps.
    let is_whole = ["cleanup.policy", "retention.ms", "retention.bytes"]
        .iter()
        .all(|it| configs.copied.contains_key(*it));
    is_whole.then_some(configs).ok_or_else(|| "the source does not give its retention".to_owned())
}

/// Creates mirrors, or only checks them. Returns why each of the others is skipped.
pub(super) async fn create(
    broker: &Broker,
    link: &str,
    (topics, configs): (&[Named<'_>], &AllConfigs),
    only_checks: bool,
) -> BTreeMap<String, String> {
    let (mut skipped, mut wanted) = (BTreeMap::new(), Vec::new());
    for (name, topic) in topics {
        match creatable(broker, name, (topic, &configs[*name])) {
            Ok(topic) => wanted.push(topic),
            Err(why) => drop(skipped.insert(shortened(name), why)),
        }
    }
    while !wanted.is_empty() {
        let mut partitions = 0;
        let fits = |(_, topic): &&(_, CreatableTopic)| {
            partitions += topic.num_partitions as usize;
            partitions <= PARTITIONS_AT_ONCE
        };
        let count = wanted.iter().take(TOPICS_AT_ONCE).take_while(fits).count().max(1);
        let some = Vec::from_iter(wanted.drain(..count));
        let names = Vec::from_iter(some.iter().map(|(_, topic)| shortened(&topic.name)));
        let outcomes = mirrors::create(broker, link, some, only_checks).await;
        skipped.extend(
            names
                .into_iter()
                .zip(outcomes)
                .filter_map(|(name, it)| Some((name, shortened(&it.err()?)))),
        );
    }
    skipped
}

/// Those of the source or the default, whichever is more, as far as there are nodes.
pub(super) fn replicas(broker: &Broker, source: &SourceTopic) -> usize {
    let default = broker.metadata().config().default_replication_factor;
    source.replicas.max(default as usize).min(broker.image().staying().count())
}

fn creatable(
    broker: &Broker,
    name: &str,
    (topic, configs): (&Result<SourceTopic, i16>, &Result<SourceConfigs, String>),
) -> Result<(shards::metadata::TopicId, CreatableTopic), String> {
    let image = broker.image();
    if let Some(own) = image.topic(name) {
        return Err(match image.mirror(own.id) {
            Some(mirror) => format!("it is a mirror of link {} here", mirror.link),
            None => "a topic of this name exists here: delete it, exclude it, or use --adopt if the source has copied it".to_owned(),
        });
    }
    let (topic, configs) = (topic.as_ref().map_err(|code| refusal(*code))?, configs.as_ref()?);
    let config = |(name, value): (&String, &String)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let new = CreatableTopic::default()
        .with_name(text(name))
        .with_replication_factor(replicas(broker, topic) as i16);
    let new = new.with_num_partitions(topic.leaders.len() as i32);
    // The records are worth copying anyway. The next pass reports what the mirror lacks.
    let (configs, _) = configs.of_new_mirror(broker);
    Ok((topic.id, new.with_configs(configs.iter().map(config).collect())))
}

/// One pass over all topics of the source.
pub(super) async fn follow(
    broker: &Broker,
    source: &Source,
    view: &View,
    (link, described): (&Link, &Described),
) -> Result<(), String> {
    let image = broker.image();
    // A restore needs the names of its topics.
    if image.restore().is_some() || broker.keeps_clients_out() {
        return Ok(());
    }
    let mut new = unmirrored(&image, (&view.name, link), described)?;
    let refused = BTreeSet::from_iter(image.links().of(&view.name).map(|it| &*it.name));
    new.retain(|(name, _)| !refused.contains(name));
    // A topic must not be readable here before its ACLs have arrived.
    let is_synced = acls::are_synced(&image, &view.name);
    let mut missing = Ok(Vec::new());
    if is_synced || !new.is_empty() && notes::syncs_acls(&view.name).exists(&image) {
        missing = acls::sync(broker, source, &view.name, described).await;
    }
    let missing = missing.map_err(|why| format!("the ACLs are not synced: {why}"));
    let mut skipped = BTreeMap::from_iter(new.iter().filter_map(|(name, _)| {
        let why = match &missing {
            Ok(acls) => format!(
                "add its ACL with `acl create`: {}",
                acls.iter().find(|it| it.applies_to(name))?
            ),
            Err(why) => why.clone(),
        };
        Some((name.to_string(), shortened(&why)))
    }));
    new.retain(|(name, _)| !skipped.contains_key(*name));
    let names = Vec::from_iter(new.iter().map(|(name, _)| *name));
    let of_new = configs(source, &names, false).await?;
    skipped.extend(create(broker, &view.name, (&new, &of_new), false).await);
    {
        let mut seen = view.seen.borrow_mut();
        seen.copied_configs.retain(|name, _| image.topic(name).is_some());
        let created = of_new.into_iter().filter(|(name, _)| !skipped.contains_key(name));
        seen.copied_configs
            .extend(created.filter_map(|(name, it)| Some((name, it.ok()?.explicit.0))));
        seen.skipped = skipped;
    }
    let (due, began) = (due(&image, view, described), broker.shard().now());
    let outdated = update(broker, source, view, described, &due).await?;
    let mut seen = view.seen.borrow_mut();
    seen.outdated = outdated.into_iter().map(|(mirror, why)| (mirror.topic, why)).collect();
    for mirror in due {
        seen.sources.entry(mirror.topic).and_modify(|it| it.configured_at = Some(began));
    }
    missing.err().filter(|_| is_synced).map_or(Ok(()), Err)
}

/// The mirrors whose configurations are copied in this pass. Idle ones go round-robin.
fn due<'a>(image: &'a Image, view: &'a View, described: &Described) -> Vec<&'a Mirror> {
    let seen = view.seen.borrow();
    let idle_since = |mirror: &&Mirror| {
        let ends = seen.sources.get(&mirror.topic)?;
        let partitions = described.topic(&mirror.name, mirror.source).ok()?.leaders.len();
        let is_current = partitions == image.topic_by_id(mirror.topic)?.partitions.len()
            && !seen.outdated.contains_key(&mirror.topic)
            && ends.goal.is_none();
        ends.configured_at.filter(|at| is_current && ends.still.is_some_and(|it| it.1 <= *at))
    };
    let mut mirrors = Vec::from_iter(image.links().of(&view.name).map(|it| &**it));
    mirrors.retain(|it| it.stage == Stage::Following && it.stopped.is_none());
    mirrors.sort_by_cached_key(idle_since);
    mirrors.truncate(mirrors.partition_point(|it| idle_since(it).is_none()) + IDLE_TOPICS_AT_ONCE);
    mirrors
}

/// Adds partitions and copies configurations. Returns the mirrors for which that has failed.
pub(super) async fn update<'a>(
    broker: &Broker,
    source: &Source,
    view: &View,
    described: &Described,
    mirrors: &[&'a Mirror],
) -> Result<Vec<(&'a Mirror, String)>, String> {
    let all = configs(source, &Vec::from_iter(mirrors.iter().map(|it| &*it.name)), false).await?;
    let mut failed = Vec::new();
    for mirror in mirrors {
        // The leaders report a source that is gone.
        let Ok(topic) = described.topic(&mirror.name, mirror.source) else { continue };
        let updating =
            async { update_one(broker, view, mirror, topic, all[&*mirror.name].as_ref()?).await };
        failed.extend(updating.await.err().map(|why| (*mirror, shortened(&why))));
    }
    Ok(failed)
}

async fn update_one(
    broker: &Broker,
    view: &View,
    mirror: &Mirror,
    source: &SourceTopic,
    wanted: &SourceConfigs,
) -> Result<(), String> {
    let image = broker.image();
    let is_same = image.mirror(mirror.topic).is_some_and(|it| it.attempt == mirror.attempt);
    let Some(own) = image.topic_by_id(mirror.topic).filter(|_| is_same) else { return Ok(()) };
    let missing = source.leaders.len().saturating_sub(own.partitions.len());
    if missing > 0 {
        mirrors::grow(broker, own, missing.min(PARTITIONS_AT_ONCE)).await?;
    }
    let impossible = |error: ConfigError| {
        format!("the configurations of the source are not possible here: {error}")
    };
    let brokers = BrokerView::new(broker.settings(), &image);
    let mut merged = Configs::clone(&own.configs);
    merged.extend(wanted.copied.clone());
    let copied_before = view.seen.borrow().copied_configs.get(&*mirror.name).cloned();
    let applied = wanted.explicit.apply(&mut merged, &copied_before.unwrap_or_default(), &brokers);
    if merged != *own.configs {
        topic::validate(&merged, &own.configs, &brokers).map_err(impossible)?;
        let origin = Origin::Link(mirror.link.to_string());
        let changes = changes(&own.configs, &merged);
        notes::configure(broker, origin, ConfigResource::Topic(own.id), changes).await?;
    }
    applied.map_err(impossible)?;
    let explicit = wanted.explicit.0.clone();
    view.seen.borrow_mut().copied_configs.insert(mirror.name.to_string(), explicit);
    Ok(())
}

fn changes(old: &Configs, new: &Configs) -> Vec<ConfigChange> {
    let names = old.keys().chain(new.keys().filter(|name| !old.contains_key(*name)));
    let changed = names.filter(|name| old.get(*name) != new.get(*name));
    changed.map(|name| ConfigChange { name: name.clone(), value: new.get(name).cloned() }).collect()
}
