//! The options of the object store.

use cloud::Backend;

use super::{LONG, MIB};
use crate::config::declare::key;
use crate::config::registry::{Default, Key, Section};
use crate::config::value::Kind;

const BACKENDS: [(&str, Backend); 4] = [
    ("local", Backend::Local),
    ("s3", Backend::S3),
    ("gcs", Backend::Gcs),
    ("azure", Backend::Azure),
];

pub(crate) const KEYS: &[Key] = &[
    Key {
        environment: &["OBJECT_STORE_BACKEND"],
        ..key(
            Section::ObjectStore,
            "object_store.backend",
            Kind::Choice(&["local", "s3", "gcs", "azure"]),
            Default::Is("local"),
            "The type of object store for backup and tiered storage. `local` is inactive unless \
             object_store.path is set. Credentials are read from the provider's standard \
             environment variables.",
            |config, value| config.object_store.location.backend = value.word(&BACKENDS),
        )
    },
    Key {
        environment: &["OBJECT_STORE_PATH"],
        ..key(
            Section::ObjectStore,
            "object_store.path",
            Kind::Path,
            Default::Unset("the `local` backend is inactive"),
            "The directory of the `local` object store backend. Put it on a different disk from \
             the data directories. All nodes must share it.",
            |config, value| config.object_store.location.path = Some(value.text().into()),
        )
    },
    Key {
        environment: &["S3_BUCKET", "GCS_BUCKET", "AZURE_CONTAINER"],
        ..key(
            Section::ObjectStore,
            "object_store.bucket",
            Kind::Text,
            Default::Unset("required for all backends except `local`"),
            "The bucket or Azure container for backup and tiered storage. It must already exist \
             and be private.",
            |config, value| config.object_store.location.bucket = Some(value.text()),
        )
    },
    Key {
        environment: &["S3_ENDPOINT"],
        ..key(
            Section::ObjectStore,
            "object_store.endpoint",
            Kind::Text,
            Default::Unset("AWS_ENDPOINT_URL, or the provider's endpoint"),
            "The endpoint URL of the object store, such as http://minio:9000.",
            |config, value| config.object_store.location.endpoint = Some(value.text()),
        )
    },
    Key {
        environment: &["S3_REGION"],
        ..key(
            Section::ObjectStore,
            "object_store.region",
            Kind::Text,
            Default::Unset("AWS_REGION, or us-east-1"),
            "The region of the bucket, for the `s3` backend.",
            |config, value| config.object_store.location.region = Some(value.text()),
        )
    },
    Key {
        environment: &["S3_PREFIX"],
        ..key(
            Section::ObjectStore,
            "object_store.prefix",
            Kind::Text,
            Default::Unset("the cluster name"),
            "The key prefix of the cluster's objects in the bucket. Each cluster needs its own \
             prefix. To restore into a new cluster, use the prefix of the original cluster.",
            |config, value| config.object_store.location.prefix = value.text(),
        )
    },
    key(
        Section::ObjectStore,
        "object_store.interval_ms",
        Kind::Millis { min: 100, max: 3_600_000 },
        Default::Is("5000"),
        "The interval between restore points. The recovery point objective (RPO) is twice this \
         interval, provided that uploads keep up with producers.",
        |config, value| config.object_store.interval = value.millis(),
    ),
    key(
        Section::ObjectStore,
        "object_store.history_ms",
        Kind::Millis { min: 10_000, max: 366 * 86_400_000 },
        Default::Is("86400000"),
        "The retention time of restore points, including the deleted topics and records that they \
         contain. It has one value for the cluster.",
        |config, value| config.object_store.history = Some(value.millis()),
    ),
    key(
        Section::ObjectStore,
        "object_store.cache_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Unset("64 MiB per shard, up to 1/16 of the memory"),
        "The total size, across all shards, of the in-memory cache for reads from tiered storage.",
        |config, value| config.object_store.cache_bytes = Some(value.number()),
    ),
    key(
        Section::ObjectStore,
        "object_store.threads",
        Kind::Integer { min: 1, max: 256 },
        Default::Is("1"),
        "The number of threads for object store requests.",
        |config, value| config.object_store.threads = value.number(),
    ),
    key(
        Section::ObjectStore,
        "object_store.upload_bytes_per_s",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Unset("unlimited"),
        "The maximum rate, in bytes per second, at which this node uploads segments to the object \
         store. It is divided equally among the shards. If it is below the produce rate, the \
         backup never catches up.",
        |config, value| config.object_store.upload_bytes_per_s = Some(value.number()),
    ),
    key(
        Section::ObjectStore,
        "object_store.scrub_bytes_per_s",
        Kind::Bytes { min: 0, max: LONG },
        Default::Is("1MiB"),
        "The maximum rate, in bytes per second, at which this node reads the bucket to find \
         missing and corrupt objects. Each request counts as at least 256 KiB. 0 disables the \
         scrub; tiered storage still reads records back before it deletes them locally.",
        |config, value| config.object_store.scrub_bytes_per_s = value.number(),
    ),
];
