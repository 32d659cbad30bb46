//! Creates the topics and partitions that a link copies, with the checks and the placement of a client's request.

use coordinators::consumer_groups::OFFSETS_TOPIC;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use metadata::{Command, LinkStep, MorePartitions, NewTopic, Topic, TopicId};
use net::audit::Origin;

use super::create_topics;
use super::replica_assignment::placer;
use crate::api::admin::SUBMIT_TIMEOUT;
use crate::api::errors::Refusal;
use crate::api::groups::find_coordinator::ensure_topic;
use crate::api::items;
use crate::cluster::placement::provisional;
use crate::shard::Broker;

/// Creates mirrors, or only checks them. Each topic has a distinct name, and comes with its id in the source.
pub async fn create(
    broker: &Broker,
    link: &str,
    topics: Vec<(TopicId, CreatableTopic)>,
    only_checks: bool,
) -> Vec<Result<(), String>> {
    let (sources, topics): (Vec<_>, Vec<_>) = topics.into_iter().unzip();
    let request = CreateTopicsRequest::default().with_topics(topics);
    let plan = create_topics::plan(broker, &broker.image(), &request).into_iter().zip(sources);
    let mut plan = Vec::from_iter(plan.map(|((_, new), source)| new.map(|new| (source, new))));
    let command = |planned: Vec<(TopicId, NewTopic)>| {
        let (sources, topics) = planned.into_iter().unzip();
        let creation = Box::new(Command::CreateTopics { topics });
        let step = LinkStep::Create { link: link.to_owned(), sources, creation };
        // The link has asked for no more replicas than there are nodes.
        let default = broker.metadata().config().default_replication_factor;
        provisional::marked(&broker.image(), Command::Link { step }, |_| Some(default))
    };
    if !only_checks {
        items::submit(
            broker,
            Origin::Link(link.to_owned()),
            plan.iter_mut(),
            SUBMIT_TIMEOUT,
            command,
        )
        .await;
    }
    plan.into_iter().map(explained).collect()
}

/// Adds partitions to a mirror.
pub async fn grow(broker: &Broker, topic: &Topic, more: usize) -> Result<(), String> {
    let (image, expected) = (broker.image(), topic.partitions.len() as u32);
    let added = placer(&image, broker)
        .place(&topic.partitions, more, topic.replication_factor())
        .map_err(Into::into);
    let mut plan = added.map(|added| MorePartitions { topic: topic.id, expected, added });
    let command = |topics| provisional::more_partitions(&image, topics);
    let origin =
        image.mirror(topic.id).map_or(Origin::Cluster, |it| Origin::Link(it.link.to_string()));
    items::submit(broker, origin, [&mut plan].into_iter(), SUBMIT_TIMEOUT, command).await;
    explained(plan)
}

/// Creates the topic of the group coordinators if it is missing.
pub async fn ensure_coordinators(broker: &Broker) {
    ensure_topic(broker, OFFSETS_TOPIC).await;
}

fn explained<T>(outcome: Result<T, Refusal>) -> Result<(), String> {
    outcome.map(drop).map_err(|refusal| refusal.message.unwrap_or(refusal.code.name().to_owned()))
}
