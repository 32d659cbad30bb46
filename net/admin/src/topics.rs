//! Creates, grows, trims and deletes topics.

use std::collections::BTreeMap;

use client::{checked, text, Cluster, Error, Sent};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    ListPartitionReassignmentsRequest, MetadataRequest,
};
use net::ErrorCode;

use crate::only;

/// The number of topics that share the requests of a command.
pub const TOPICS_AT_ONCE: usize = 1_000;

/// What a new topic gets. None leaves the choice to the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub settings: Vec<(String, String)>,
}

pub struct Created {
    pub partitions: i32,
    pub replication_factor: i16,
}

/// The name and the outcome of each topic. One that is refused does not stop the others.
pub type Outcomes<T> = Vec<(String, Result<T, Error>)>;

pub async fn create<C: Cluster>(
    cluster: &C,
    names: &[String],
    shape: &Shape,
) -> Result<Outcomes<Created>, C::Error> {
    create_each(cluster, &Vec::from_iter(names.iter().map(|it| (it.as_str(), shape))), false).await
}

/// The same with a shape for each topic.
pub async fn create_each<C: Cluster>(
    cluster: &C,
    topics: &[(&str, &Shape)],
    only_checks: bool,
) -> Result<Outcomes<Created>, C::Error> {
    let config = |(name, value): &(String, String)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let topic = |(name, shape): &(&str, &Shape)| {
        CreatableTopic::default()
            .with_name(text(name))
            .with_num_partitions(shape.partitions.unwrap_or(-1))
            .with_replication_factor(shape.replication_factor.unwrap_or(-1))
            .with_configs(shape.settings.iter().map(config).collect())
    };
    let request = CreateTopicsRequest::default()
        .with_topics(topics.iter().map(topic).collect())
        .with_validate_only(only_checks)
        .with_timeout_ms(C::TIMEOUT_MS);
    let response =
        at_controller(cluster, request, |it| it.topics.first().map(|it| it.error_code)).await?;
    let outcomes = response.topics.into_iter().map(|it| {
        let what = format!("topic `{}` was not created", it.name.0);
        let created =
            Created { partitions: it.num_partitions, replication_factor: it.replication_factor };
        (
            it.name.to_string(),
            checked(&what, it.error_code, it.error_message.as_ref()).map(|()| created),
        )
    });
    Ok(outcomes.collect())
}

pub async fn delete<C: Cluster>(cluster: &C, names: &[String]) -> Result<Outcomes<()>, C::Error> {
    let topic = |name: &String| DeleteTopicState::default().with_name(Some(text(name)));
    delete_these(cluster, names.iter().map(topic).collect()).await
}

/// Never deletes a later topic of the same name.
pub async fn delete_by_id<C: Cluster>(
    cluster: &C,
    id: uuid::Uuid,
) -> Result<Outcomes<()>, C::Error> {
    delete_by_ids(cluster, &[id]).await
}

pub async fn delete_by_ids<C: Cluster>(
    cluster: &C,
    ids: &[uuid::Uuid],
) -> Result<Outcomes<()>, C::Error> {
    let topic = |id: &uuid::Uuid| DeleteTopicState::default().with_name(None).with_topic_id(*id);
    delete_these(cluster, ids.iter().map(topic).collect()).await
}

async fn delete_these<C: Cluster>(
    cluster: &C,
    topics: Vec<DeleteTopicState>,
) -> Result<Outcomes<()>, C::Error> {
    let request = DeleteTopicsRequest::default().with_topics(topics).with_timeout_ms(C::TIMEOUT_MS);
    let response =
        at_controller(cluster, request, |it| it.responses.first().map(|it| it.error_code)).await?;
    let outcomes = response.responses.into_iter().map(|it| {
        let name = it.name.unwrap_or_default().to_string();
        let what = format!("topic `{name}` was not deleted");
        (name, checked(&what, it.error_code, it.error_message.as_ref()))
    });
    Ok(outcomes.collect())
}

/// The outcome of a request for one topic.
pub fn single<T>(outcomes: Outcomes<T>) -> Result<T, Error> {
    only("the topic", outcomes)?.1
}

/// Gives a topic `count` partitions in all.
pub async fn grow<C: Cluster>(
    cluster: &C,
    name: &str,
    count: i32,
    only_checks: bool,
) -> Result<(), C::Error> {
    Ok(single(grow_each(cluster, &[(name, count)], only_checks).await?)?)
}

/// The same for several topics.
pub async fn grow_each<C: Cluster>(
    cluster: &C,
    counts: &[(&str, i32)],
    only_checks: bool,
) -> Result<Outcomes<()>, C::Error> {
    let topic = |(name, count): &(&str, i32)| {
        let topic = CreatePartitionsTopic::default().with_name(text(name));
        topic.with_count(*count).with_assignments(None)
    };
    let request = CreatePartitionsRequest::default()
        .with_topics(counts.iter().map(topic).collect())
        .with_timeout_ms(C::TIMEOUT_MS)
        .with_validate_only(only_checks);
    let outcomes = cluster.request(None, request).await?.results.into_iter().map(|it| {
        let what = format!("no partitions were added to topic `{}`", it.name.0);
        (it.name.to_string(), checked(&what, it.error_code, it.error_message.as_ref()))
    });
    Ok(outcomes.collect())
}

/// For each topic with a reassignment, the number of replicas that its partitions are moving to.
pub async fn target_factors<C: Cluster>(cluster: &C) -> Result<BTreeMap<String, usize>, C::Error> {
    let request = ListPartitionReassignmentsRequest::default().with_timeout_ms(C::TIMEOUT_MS);
    let response = cluster.request(None, request.with_topics(None)).await?;
    checked("reassignments", response.error_code, response.error_message.as_ref())?;
    let factors = response.topics.iter().filter_map(|topic| {
        let counts = topic.partitions.iter();
        let counts = counts.map(|it| it.replicas.len().saturating_sub(it.removing_replicas.len()));
        Some((topic.name.to_string(), counts.min()?))
    });
    Ok(factors.collect())
}

/// Deletes the records before these offsets, in partitions of one leader (KIP-107).
pub async fn trim<C: Cluster>(
    cluster: &C,
    leader: i32,
    name: &str,
    offsets: &BTreeMap<i32, i64>,
) -> Result<BTreeMap<i32, Result<(), Error>>, C::Error> {
    let partition = |(number, offset): (&i32, &i64)| {
        DeleteRecordsPartition::default().with_partition_index(*number).with_offset(*offset)
    };
    let topic = DeleteRecordsTopic::default()
        .with_name(text(name))
        .with_partitions(offsets.iter().map(partition).collect());
    let request =
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(C::TIMEOUT_MS);
    let topics = cluster.request(Some(leader), request).await?.topics;
    let outcomes = topics.iter().flat_map(|it| &it.partitions).map(|it| {
        let what = format!("partition {} of topic `{name}` was not trimmed", it.partition_index);
        (it.partition_index, checked(&what, it.error_code, None))
    });
    Ok(outcomes.collect())
}

/// Kafka with ZooKeeper takes such a request only at its controller.
async fn at_controller<C: Cluster, R: Sent + Clone>(
    cluster: &C,
    request: R,
    code: impl Fn(&R::Response) -> Option<i16>,
) -> Result<R::Response, C::Error> {
    let response = cluster.request(None, request.clone()).await?;
    if code(&response) != Some(ErrorCode::NotController.code()) {
        return Ok(response);
    }
    let metadata = MetadataRequest::default().with_topics(Some(Vec::new()));
    match cluster.request(None, metadata).await?.controller_id.0 {
        ..0 => Ok(response),
        controller => cluster.request(Some(controller), request).await,
    }
}
