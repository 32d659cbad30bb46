//! The options that limit what clients can make a node keep.

use super::{LONG, MIB};
use crate::config::declare::key;
use crate::config::registry::{Default, Key, Section};
use crate::config::value::Kind;

pub(crate) const KEYS: &[Key] = &[
    key(
        Section::Limits,
        "partitions_max",
        Kind::Integer { min: 1, max: LONG },
        Default::Is("200000"),
        "The maximum number of partition replicas that clients can create on one node.",
        |config, value| config.broker.kept.partitions = value.number(),
    ),
    key(
        Section::Limits,
        "metadata_max_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Is("268435456"),
        "The maximum memory for cluster metadata: topics, configurations, users, ACLs, quotas and \
         delegation tokens. The default may be lower under a cgroup memory limit.",
        |config, value| config.broker.kept.metadata_bytes = value.number(),
    ),
    key(
        Section::Limits,
        "groups_max_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Is("268435456"),
        "The maximum memory for the consumer groups that this node coordinates, including their \
         committed offsets. The default may be lower under a cgroup memory limit.",
        |config, value| config.broker.kept.groups_bytes = value.number(),
    ),
    key(
        Section::Limits,
        "transactions_max_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Is("134217728"),
        "The maximum memory for the transactional IDs that this node coordinates. The default may \
         be lower under a cgroup memory limit.",
        |config, value| config.broker.kept.transactions_bytes = value.number(),
    ),
    key(
        Section::Limits,
        "producers_max",
        Kind::Integer { min: 1, max: LONG },
        Default::Is("1000000"),
        "The maximum number of idempotent producer states on this node, one per producer and \
         partition. The default may be lower under a cgroup memory limit.",
        |config, value| config.broker.kept.producers = value.number(),
    ),
    key(
        Section::Limits,
        "aborted_transactions_max",
        Kind::Integer { min: 1, max: LONG },
        Default::Is("16000000"),
        "The maximum number of aborted transactions that this node tracks, counted once per \
         partition. The default may be lower under a cgroup memory limit.",
        |config, value| config.broker.kept.aborted = value.number(),
    ),
    key(
        Section::Limits,
        "schemas_max_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Is("67108864"),
        "The maximum memory for the schema registry's schemas and settings. A version counts with \
         its text and 512 bytes. The default may be lower under a cgroup memory limit.",
        |config, value| config.schemas_max_bytes = value.number(),
    ),
];
