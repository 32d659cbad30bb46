//! What an operator must know before clients move: what a link leaves behind, and whether it fits.
//!
//! It only reads. Whatever the source does not reveal becomes a warning, and prevents nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::text;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeLogDirsRequest, MetadataRequest};
use net::text::counted;
use shards::api::Admin;
use shards::config::{broker, BrokerView};
use shards::metadata::{is_internal, Link};
use shards::Broker;

use super::topics::{self, AllConfigs};
use super::{source_groups, Selection};
use crate::documents::Plan;
use crate::rpcs;
use crate::source::{refusal, shortened, Described, Source};

const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
/// The bit of Read among the authorized operations.
const READ: i32 = 1 << 3;
const BROKER_RESOURCE: i8 = 4;
const NAMED_MAX: usize = 5;
/// The defaults that decide whether requests succeed, or how later topics keep their records.
const COMPARED_DEFAULTS: [&str; 16] = [
    "auto.create.topics.enable",
    "default.replication.factor",
    "group.max.session.timeout.ms",
    "group.min.session.timeout.ms",
    "log.cleanup.policy",
    "log.message.timestamp.after.max.ms",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.ms",
    "message.max.bytes",
    "min.insync.replicas",
    "num.partitions",
    "offsets.retention.minutes",
    "transaction.max.timeout.ms",
];

pub(super) struct Preflight<'a> {
    pub broker: &'a Broker,
    pub source: &'a Source,
    pub name: &'a str,
    pub link: &'a Link,
    pub described: &'a Described,
}

impl Preflight<'_> {
    /// Adds the groups, sizes, defaults and warnings. `configs` are those of the new mirrors.
    pub(crate) async fn complete(&self, plan: &mut Plan, configs: &AllConfigs) {
        let Preflight { broker, name, link, .. } = *self;
        let request = (name.to_string(), link.source_cluster.to_string());
        for (node, failure) in rpcs::ask_all(broker, &rpcs::PROBE, &request, PROBE_TIMEOUT).await {
            let failure: Option<String> = failure.unwrap_or(Some("it does not respond".to_owned()));
            plan.warnings.extend(failure.map(|why| format!("node {node} cannot copy: {why}")));
        }
        if broker.image().links().by_name.get(name).is_some_and(|it| it.is_paused) {
            plan.warnings.push(format!("the link stays paused until `link resume {name}`"));
        }
        if let Some(sources) = broker.options().link_sources.clone() {
            let name = name.to_owned();
            let warnings = broker.shard().blocking(move || sources.warnings(&name)).await;
            plan.warnings.extend(warnings.unwrap_or_default());
        }
        self.check_topics(plan, configs).await;
        self.check_groups(plan).await;
        plan.warnings.extend(self.left_behind());
        if let Err(why) = self.check_sizes(plan).await {
            plan.warnings.push(format!("the sizes are not checked: {why}"));
        }
        match self.different_defaults().await {
            Ok(different) => plan.different_defaults = different,
            Err(why) => plan.warnings.push(format!("the defaults are not compared: {why}")),
        }
    }

    /// Warnings for the topics that no filter mentions, and for those that get fewer replicas.
    pub(crate) fn left_behind(&self) -> Vec<String> {
        let image = self.broker.image();
        let known = BTreeSet::from_iter(image.links().mirrors.values().map(|it| &*it.name));
        let matching = topics::unmirrored(&image, (self.name, self.link), self.described);
        let matching = BTreeMap::from_iter(matching.unwrap_or_default());
        let Ok(wanted) = Selection::new(".*", &self.link.excluded_topics) else {
            return Vec::new();
        };
        let mut unmatched = Vec::new();
        let mut reduced = Vec::new();
        for (name, topic) in self.described.topics.iter().filter(|it| !is_internal(it.0)) {
            let replicas = image.topic(name).map(|it| it.replication_factor() as usize);
            if !known.contains(&**name) && !matching.contains_key(&**name) {
                unmatched.extend(wanted.has(name).then_some(&**name));
            } else if topic
                .as_ref()
                .is_ok_and(|it| it.replicas > replicas.unwrap_or(image.staying().count()))
            {
                reduced.push(&**name);
            }
        }
        let unmatched =
            affecting("nothing is copied, because --topics does not match,", &unmatched);
        unmatched
            .into_iter()
            .chain(affecting("this cluster has fewer replicas than the source", &reduced))
            .collect()
    }

    async fn check_topics(&self, plan: &mut Plan, configs: &AllConfigs) {
        if configs.is_empty() && self.broker.image().links().of(self.name).next().is_none() {
            plan.warnings.push(no_match("topic"));
        }
        let mut lacks = BTreeMap::<String, Vec<&str>>::new();
        for (topic, configs) in configs {
            let Ok(configs) = configs else { continue };
            let (_, refusal) = configs.of_new_mirror(self.broker);
            let refusal = refusal.map(|why| format!("only --force can promote ({why})"));
            let left_out = configs.left_out.iter().map(|key| format!("{key} is not copied"));
            for what in left_out.chain(refusal) {
                lacks.entry(what).or_default().push(topic);
            }
        }
        for (what, topics) in lacks {
            plan.warnings.extend(affecting(&what, &topics));
        }
        let topics =
            configs.keys().map(|it| MetadataRequestTopic::default().with_name(Some(text(it))));
        let request = MetadataRequest::default()
            .with_topics(Some(topics.collect()))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let topics = self.source.request(None, request).await.unwrap_or_default().topics;
        let denied = topics.iter().filter(|it| {
            it.topic_authorized_operations >= 0 && it.topic_authorized_operations & READ == 0
        });
        let denied = Vec::from_iter(denied.filter_map(|it| Some(it.name.as_ref()?.as_str())));
        plan.warnings.extend(affecting("the link's user may not Read the records", &denied));
    }

    async fn check_groups(&self, plan: &mut Plan) {
        let (groups, failure) = source_groups::read(self.source, self.link, self.described).await;
        plan.warnings.extend(failure.map(|why| format!("some groups cannot be listed: {why}")));
        if groups.is_empty() && !self.link.groups.is_empty() {
            plan.warnings.push(no_match("group"));
        }
        let image = self.broker.image();
        let new = plan.topics.iter().chain(&plan.adopted).map(String::as_str);
        let copied =
            BTreeSet::from_iter(image.links().of(self.name).map(|it| &*it.name).chain(new));
        for group in groups {
            let is_copied = |topic: &str| copied.contains(topic);
            let unconfigured = group.checked_configs(self.broker).1;
            if group.is_affected(is_copied, unconfigured.is_some()) {
                let missing = group.missing_topic(self.described, is_copied);
                let missing = missing.or(unconfigured).or(group.offsets.err());
                plan.warnings
                    .extend(missing.map(|why| format!("group {:.200}: {why}", group.name)));
            }
            plan.groups.push(group.name);
        }
        plan.groups.sort();
    }

    async fn check_sizes(&self, plan: &mut Plan) -> Result<(), String> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let requests =
            self.described.brokers.iter().map(|it| self.source.request(Some(*it), request.clone()));
        let mut sizes = BTreeMap::<String, BTreeMap<i32, u64>>::new();
        for response in rt::join_all(requests).await {
            // Kafka before 3.2 denies this request without an error.
            let directories = Some(response?.results).filter(|it| !it.is_empty());
            let directories = directories.ok_or("allow the link's user to Describe the cluster")?;
            for topic in directories.into_iter().flat_map(|it| it.topics) {
                let partitions = sizes.entry(topic.name.to_string()).or_default();
                for replica in topic.partitions {
                    let size = partitions.entry(replica.partition_index).or_default();
                    *size = (replica.partition_size.max(0) as u64).max(*size);
                }
            }
        }
        let needed = plan.topics.iter().filter_map(|name| {
            let replicas =
                topics::replicas(self.broker, self.described.topics[name].as_ref().ok()?);
            // Two replicas get a spare.
            let replicas = if replicas == 2 { 3 } else { replicas as u64 };
            Some(sizes.get(name)?.values().map(move |it| it.saturating_mul(replicas)))
        });
        let needed = needed.flatten().fold(0, u64::saturating_add);
        let free = rpcs::ask_all(self.broker, &rpcs::SPACE, &(), PROBE_TIMEOUT).await;
        let free = free.into_iter().map(|it| it.1).sum::<Option<u64>>();
        let free = free.ok_or("a node does not report its free space")?;
        if needed > free {
            plan.warnings
                .push(format!("the new mirrors need {needed} bytes, and only {free} are free"));
        }
        plan.needed_bytes = Some(needed);
        plan.free_bytes = Some(free);
        Ok(())
    }

    async fn different_defaults(&self) -> Result<Vec<String>, String> {
        let id = *self.described.brokers.first().ok_or("the source has no broker")?;
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER_RESOURCE)
            .with_resource_name(text(&id.to_string()))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let result =
            self.source.request(Some(id), request).await?.results.pop().unwrap_or_default();
        (result.error_code == 0).then_some(()).ok_or_else(|| refusal(result.error_code))?;
        let value = |key: &str| result.configs.iter().find(|it| *it.name == *key)?.value.as_deref();
        let image = self.broker.image();
        let view = BrokerView::new(self.broker.settings(), &image);
        let different = COMPARED_DEFAULTS.iter().filter_map(|key| {
            let older = key.replace("after", "difference").replace("before", "difference");
            let theirs = value(key).or(value(&older))?;
            let ours = view.value(broker::definition(key)?).unwrap_or("not set");
            (theirs != ours)
                .then(|| shortened(&format!("{key} is {theirs} in the source, and {ours} here")))
        });
        Ok(different.collect())
    }
}

fn no_match(kind: &str) -> String {
    format!("no {kind} matches; a filter is a regular expression, and the source hides {kind}s that the link's user may not Describe")
}

fn affecting(what: &str, topics: &[&str]) -> Option<String> {
    let named = shortened(&topics.chunks(NAMED_MAX).next()?.join(", "));
    Some(format!("{what} for {}, such as {named}", counted(topics.len(), "topic")))
}
