//! Reads the groups of a source, with their committed offsets and their own configurations.
//!
//! The offsets are read after the states, so those of a group without members are its last.

use client::{text, Error};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{DescribeConfigsRequest, ListGroupsRequest, OffsetFetchRequest};
use net::{ErrorCode, StrBytes};
use shards::api::Admin;
use shards::config::{group, BrokerView};
use shards::metadata::{Configs, Link};
use shards::Broker;

use super::Selection;
use crate::source::{refusal, shortened, Described, Source};

/// The first version for several groups.
const BATCHED_VERSION: i16 = 8;
const GROUPS_AT_ONCE: usize = 100;
/// In DescribeConfigs.
const GROUP_RESOURCE: i8 = 32;
const SET_ON_GROUP: i8 = 8;

pub(super) struct SourceGroup {
    pub name: String,
    pub is_share: bool,
    pub has_members: bool,
    /// A transaction is about to change one of its offsets.
    pub is_pending: bool,
    pub offsets: Result<Vec<Offset>, String>,
    /// None for a classic group, to which none apply.
    configs: Option<Result<Configs, String>>,
}

pub(super) struct Offset {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

/// The groups that match, and why others may be missing.
pub(super) async fn read(
    source: &Source,
    link: &Link,
    described: &Described,
) -> (Vec<SourceGroup>, Option<String>) {
    let all = rt::join_all(described.brokers.iter().map(|id| of_broker(source, link, *id))).await;
    let failure = all.iter().find_map(|it| it.as_ref().err()).cloned();
    (all.into_iter().flatten().flatten().collect(), failure)
}

async fn of_broker(source: &Source, link: &Link, broker: i32) -> Result<Vec<SourceGroup>, String> {
    let response = source.request(Some(broker), ListGroupsRequest::default()).await?;
    (response.error_code == 0).then_some(()).ok_or_else(|| refusal(response.error_code))?;
    let selection = Selection::new(&link.groups, &link.excluded_groups)?;
    let is_any = |word: &str, words: &[&str]| words.iter().any(|it| word.eq_ignore_ascii_case(it));
    let groups = response.groups.iter().filter(|it| selection.has(&it.group_id));
    let mut groups = Vec::from_iter(groups.map(|it| SourceGroup {
        name: it.group_id.to_string(),
        is_share: is_any(&it.group_type, &["share"]),
        has_members: !is_any(&it.group_state, &["empty", "dead"]),
        is_pending: false,
        offsets: Err("the source does not give its offsets".to_owned()),
        configs: (!is_any(&it.group_type, &["", "classic"])).then(|| Ok(Configs::new())),
    }));
    for some in groups.chunks_mut(GROUPS_AT_ONCE) {
        // Only a stable read shows pending offsets, but it hides the committed ones behind them.
        read_offsets(source, broker, some.iter_mut().filter(|it| !it.is_share).collect(), true)
            .await?;
        read_offsets(source, broker, some.iter_mut().filter(|it| it.is_pending).collect(), false)
            .await?;
        read_configs(source, broker, some).await?;
    }
    let session = source.session()?;
    for group in groups.iter_mut().filter(|it| it.is_share) {
        let progress = admin::share_groups::progress(&*session, broker, &group.name);
        let start = |((topic, partition), it): (_, admin::share_groups::Progress)| Offset {
            topic,
            partition,
            offset: it.start_offset,
            metadata: String::new(),
        };
        group.offsets =
            source.in_time(progress).await.map(|it| it.into_iter().map(start).collect());
    }
    Ok(groups)
}

async fn read_offsets(
    source: &Source,
    broker: i32,
    mut groups: Vec<&mut SourceGroup>,
    is_stable: bool,
) -> Result<(), String> {
    if groups.is_empty() {
        return Ok(());
    }
    let session = source.session()?;
    let request = OffsetFetchRequest::default().with_require_stable(is_stable);
    let named =
        |name: &str| OffsetFetchRequestGroup::default().with_group_id(text(name)).with_topics(None);
    let batched = request.clone().with_groups(groups.iter().map(|it| named(&it.name)).collect());
    let versions = BATCHED_VERSION..=BATCHED_VERSION;
    let response =
        match session.send(Some(broker), &batched, versions, crate::source::TIMEOUT).await {
            Err(Error::Unsupported { .. }) => None,
            response => Some(response.map_err(|error| source.explain(&error))?),
        };
    // The two forms of the response have the same fields in different types.
    macro_rules! take {
        ($group:expr, $found:expr) => {{
            $group.offsets = if $found.error_code == 0 {
                Ok(Vec::new())
            } else {
                Err(refusal($found.error_code))
            };
            for topic in &$found.topics {
                for it in &topic.partitions {
                    let partition = (topic.name.as_str(), it.partition_index);
                    $group.add(partition, it.committed_offset, &it.metadata, it.error_code);
                }
            }
        }};
    }
    for group in &mut groups {
        if let Some(response) = &response {
            let found = response.groups.iter().find(|it| it.group_id.as_str() == group.name);
            found.inspect(|found| take!(group, found));
        } else {
            let single = request.clone().with_group_id(text(&group.name)).with_topics(None);
            let found = source.request(Some(broker), single).await?;
            take!(group, found);
        }
    }
    Ok(())
}

async fn read_configs(
    source: &Source,
    broker: i32,
    groups: &mut [SourceGroup],
) -> Result<(), String> {
    let resources = Vec::from_iter(groups.iter().filter(|it| it.configs.is_some()).map(|it| {
        let resource = DescribeConfigsResource::default().with_resource_type(GROUP_RESOURCE);
        resource.with_resource_name(text(&it.name)).with_configuration_keys(None)
    }));
    if resources.is_empty() {
        return Ok(());
    }
    let request = DescribeConfigsRequest::default().with_resources(resources);
    for result in source.request(Some(broker), request).await?.results {
        let Some(group) = groups.iter_mut().find(|it| it.name == *result.resource_name) else {
            continue;
        };
        let own = result.configs.iter().filter(|it| it.config_source == SET_ON_GROUP);
        let own = own.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())));
        group.configs = Some(if result.error_code == 0 {
            Ok(own.collect())
        } else {
            Err(refusal(result.error_code))
        });
    }
    Ok(())
}

impl SourceGroup {
    fn add(
        &mut self,
        (topic, partition): (&str, i32),
        offset: i64,
        metadata: &Option<StrBytes>,
        code: i16,
    ) {
        match (&mut self.offsets, code) {
            (Ok(offsets), 0) if offset >= 0 => {
                let metadata = metadata.as_deref().unwrap_or_default().to_owned();
                offsets.push(Offset { topic: topic.to_owned(), partition, offset, metadata });
            }
            (_, 0) => {}
            _ if code == ErrorCode::UnstableOffsetCommit.code() => self.is_pending = true,
            _ => self.offsets = Err(refusal(code)),
        }
    }

    /// Whether it may read a copied topic. A share group without start offsets does not say which.
    pub(crate) fn is_affected(
        &self,
        is_copied: impl Fn(&str) -> bool,
        lacks_configs: bool,
    ) -> bool {
        let Ok(offsets) = &self.offsets else { return true };
        let is_unknown = self.is_pending || self.is_share && lacks_configs;
        offsets.iter().any(|it| is_copied(&it.topic)) || offsets.is_empty() && is_unknown
    }

    pub(crate) fn missing_topic(
        &self,
        described: &Described,
        is_copied: impl Fn(&str) -> bool,
    ) -> Option<String> {
        let mut topics = self.offsets.iter().flatten().map(|it| &it.topic);
        let topic = topics.find(|it| described.topics.contains_key(*it) && !is_copied(it))?;
        Some(shortened(&format!("it also reads {topic}, whose offsets this link does not copy")))
    }

    /// The configurations that are valid here, and why any other is missing.
    pub(crate) fn checked_configs(&self, broker: &Broker) -> (Configs, Option<String>) {
        let image = broker.image();
        let view = BrokerView::new(broker.settings(), &image);
        let mut valid = Configs::new();
        let mut missing = self.configs.clone().and_then(Result::err);
        for (key, value) in self.configs.iter().flatten().flatten() {
            match group::validate(&[(key.clone(), value.clone())].into(), &view) {
                Ok(checked) => valid.extend(checked),
                Err(error) => missing = Some(error.to_string()),
            }
        }
        (
            valid,
            missing.map(|why| shortened(&format!("not all its configurations are copied: {why}"))),
        )
    }
}
