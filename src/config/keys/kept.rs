//! The options that limit what clients can make a node keep.

use super::{LONG, MIB};
use crate::config::declare::key;
use crate::config::registry::{Default, Key, Section};
use crate::config::value::Kind;

pub const KEYS: &[Key] = &[
    key(
        Section::Limits,
        "partitions_max",
        Kind::Integer { min: 1, max: LONG },
        Default::Is("200000"),
        "The most replicas of partitions that clients may create on one node.",
        |config, value| config.kept.partitions = value.number(),
    ),
    key(
        Section::Limits,
        "metadata_max_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Is("268435456"),
        "The most memory for topics, configurations, users, ACLs, quotas and tokens. Under a memory \
         limit the default may be lower.",
        |config, value| config.kept.metadata_bytes = value.number(),
    ),
    key(
        Section::Limits,
        "groups_max_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Is("268435456"),
        "The most memory for the consumer groups that this node coordinates, with their offsets. \
         Under a memory limit the default may be lower.",
        |config, value| config.kept.groups_bytes = value.number(),
    ),
    key(
        Section::Limits,
        "transactions_max_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Is("134217728"),
        "The most memory for the transactional ids that this node coordinates. Under a memory limit \
         the default may be lower.",
        |config, value| config.kept.transactions_bytes = value.number(),
    ),
    key(
        Section::Limits,
        "producers_max",
        Kind::Integer { min: 1, max: LONG },
        Default::Is("1000000"),
        "The most idempotent producers that this node remembers, counted once for each partition. \
         Under a memory limit the default may be lower.",
        |config, value| config.kept.producers = value.number(),
    ),
    key(
        Section::Limits,
        "aborted_transactions_max",
        Kind::Integer { min: 1, max: LONG },
        Default::Is("16000000"),
        "The most aborted transactions that this node remembers, counted once for each partition. \
         Under a memory limit the default may be lower.",
        |config, value| config.kept.aborted = value.number(),
    ),
];
