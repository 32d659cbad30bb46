//! Finds the topics that allow longer batches than the cluster accepts (`shard/nodes/batch_limits.rs`).
//!
//! Kafka accepts any `max.message.bytes`, and so does this broker. Pure; any shard.

use metadata::Image;

use super::layers::BrokerView;
use super::topic::TopicConfig;

/// The names of topics that allow larger batches than these.
pub(crate) fn beyond(image: &Image, brokers: &BrokerView<'_>, batch_max_bytes: u64) -> Vec<String> {
    let allows = |configs| u64::from(TopicConfig::resolve(configs, brokers).max_message_bytes);
    let topics = image.topics().filter(|topic| allows(&topic.configs) > batch_max_bytes);
    topics.map(|topic| topic.name.to_string()).collect()
}
