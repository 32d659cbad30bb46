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

pub const KEYS: &[Key] = &[
    Key {
        environment: &["OBJECT_STORE_BACKEND"],
        ..key(
            Section::ObjectStore,
            "object_store.backend",
            Kind::Choice(&["local", "s3", "gcs", "azure"]),
            Default::Is("local"),
            "Where the cluster keeps its backup and the old records of tiered topics. `local` does nothing unless \
             object_store.path is set. Credentials come from the usual variables of the provider.",
            |config, value| config.object_store.location.backend = value.word(&BACKENDS),
        )
    },
    Key {
        environment: &["OBJECT_STORE_PATH"],
        ..key(
            Section::ObjectStore,
            "object_store.path",
            Kind::Path,
            Default::Unset("the backend `local` keeps no backup"),
            "The folder of the backend `local`. It belongs on another disk, and all nodes must share it.",
            |config, value| config.object_store.location.path = Some(value.text().into()),
        )
    },
    Key {
        environment: &["S3_BUCKET", "GCS_BUCKET", "AZURE_CONTAINER"],
        ..key(
            Section::ObjectStore,
            "object_store.bucket",
            Kind::Text,
            Default::Unset("needed by all backends but `local`"),
            "The bucket, or the container at Azure. It must exist, and be private.",
            |config, value| config.object_store.location.bucket = Some(value.text()),
        )
    },
    Key {
        environment: &["S3_ENDPOINT"],
        ..key(
            Section::ObjectStore,
            "object_store.endpoint",
            Kind::Text,
            Default::Unset("AWS_ENDPOINT_URL, or that of the provider"),
            "The URL of the store, such as http://minio:9000.",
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
            "The region of a bucket of the backend `s3`.",
            |config, value| config.object_store.location.region = Some(value.text()),
        )
    },
    Key {
        environment: &["S3_PREFIX"],
        ..key(
            Section::ObjectStore,
            "object_store.prefix",
            Kind::Text,
            Default::Unset("the cluster's name"),
            "The folder in the bucket. Each cluster needs its own, and a cluster that is to be restored that of the old one.",
            |config, value| config.object_store.location.prefix = value.text(),
        )
    },
    key(
        Section::ObjectStore,
        "object_store.interval_ms",
        Kind::Millis { min: 100, max: 3_600_000 },
        Default::Is("5000"),
        "The time between two restore points. A restore lacks the records of up to twice this time.",
        |config, value| config.object_store.interval = value.millis(),
    ),
    key(
        Section::ObjectStore,
        "object_store.history_ms",
        Kind::Millis { min: 10_000, max: 366 * 86_400_000 },
        Default::Is("86400000"),
        "For how long restore points are kept, and with them deleted topics and records.",
        |config, value| config.object_store.history = value.millis(),
    ),
    key(
        Section::ObjectStore,
        "object_store.cache_bytes",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Unset("64 MiB for each shard"),
        "The memory for records that consumers read from the bucket, for all shards together.",
        |config, value| config.object_store.cache_bytes = Some(value.number()),
    ),
    key(
        Section::ObjectStore,
        "object_store.threads",
        Kind::Integer { min: 1, max: 256 },
        Default::Is("1"),
        "The threads that talk to the store.",
        |config, value| config.object_store.threads = value.number(),
    ),
    key(
        Section::ObjectStore,
        "object_store.upload_bytes_per_s",
        Kind::Bytes { min: MIB, max: LONG },
        Default::Unset("no limit"),
        "Limits how fast this node uploads remote segments; each shard has an equal share. Below the rate of the \
         producers, the backup never catches up.",
        |config, value| config.object_store.upload_bytes_per_s = Some(value.number()),
    ),
];
