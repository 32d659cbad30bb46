//! The rules for topics: protection from deletion, a minimum of replicas, and a maximum of partitions.
//!
//! They follow from the metadata alone, so all nodes apply the same ones. They restrict requests,
//! and never change a topic that exists. An error is the reason for the client. Pure; any shard.

use metadata::{ConfigResource, Configs, Image, Topic, POLICY_LEVEL};

use super::error::ConfigError;

pub(super) const PROTECTION: &str = "delete.protection.enable";
pub(super) const REPLICAS_MIN: &str = "topic.min.replication.factor";
pub(super) const PARTITIONS_MAX: &str = "topic.max.partitions";

/// An unfinished restore is only a copy, and deleting it is the way to copy it again.
pub(crate) fn check_deletion(image: &Image, topic: &Topic) -> Result<(), String> {
    match topic.configs.get(PROTECTION).is_some_and(|it| it == "true") && !image.is_restoring(topic)
    {
        true => {
            Err(format!("{} cannot be deleted until its {PROTECTION} is set to false.", topic.name))
        }
        false => Ok(()),
    }
}

pub(crate) fn check_replicas(image: &Image, count: usize) -> Result<(), String> {
    limit(image, REPLICAS_MIN).filter(|min| count < *min).map_or(Ok(()), |min| {
        Err(format!(
            "The replication factor {count} is below the cluster's {REPLICAS_MIN} of {min}."
        ))
    })
}

pub(crate) fn check_partitions(image: &Image, count: usize) -> Result<(), String> {
    limit(image, PARTITIONS_MAX).filter(|max| count > *max).map_or(Ok(()), |max| {
        Err(format!("{count} partitions exceed the cluster's {PARTITIONS_MAX} of {max}."))
    })
}

fn limit(image: &Image, key: &str) -> Option<usize> {
    image.configs(&ConfigResource::AllBrokers)?.get(key)?.parse().ok()
}

/// Refuses a new rule while an older node could ignore it.
pub(crate) fn check_level(
    configs: &Configs,
    before: &Configs,
    level: u16,
) -> Result<(), ConfigError> {
    let is_new = |key: &&str| configs.get(*key).is_some_and(|it| before.get(*key) != Some(it));
    let new = [PROTECTION, REPLICAS_MIN, PARTITIONS_MAX].into_iter().find(is_new);
    new.filter(|_| level < POLICY_LEVEL)
        .map_or(Ok(()), |name| Err(ConfigError::NeedsLevel { name, level: POLICY_LEVEL }))
}
