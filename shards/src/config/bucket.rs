//! The bucket of a node, and what topics may ask of it. Pure; any shard.

use std::sync::Arc;
use std::time::Duration;

use metadata::{Configs, BUCKET_LEVEL};

use super::retention::HISTORY;
use super::{BrokerView, ConfigError, Options, TopicConfig};

#[derive(Clone, Debug)]
pub struct BucketOptions {
    pub objects: Arc<dyn rt::Objects>,
    /// Between two restore points.
    pub interval: Duration,
    /// For how long restore points and deleted data are kept, if the operator has set it. `BrokerConfig` has the cluster's value.
    pub history: Option<Duration>,
    /// For the remote reads of all shards together. None: 64 MiB for each.
    pub cache_bytes: Option<u64>,
    /// For the remote segments of all shards together.
    pub upload_bytes_per_s: Option<u64>,
    /// For the scrub of all shards together. 0 switches it off.
    pub scrub_bytes_per_s: u64,
    pub sizes: ObjectSizes,
}

/// Only tests change these.
#[derive(Clone, Copy, Debug)]
pub struct ObjectSizes {
    pub block_bytes: u64,
    /// A remote segment or a pack is closed at this size.
    pub object_bytes: u64,
    /// A partition with so many bytes outside remote segments writes one, and so does any other after about this time.
    pub segment_upload_bytes: u64,
    pub segment_upload_after: Duration,
    pub page_entries: usize,
}

impl BucketOptions {
    /// With the defaults.
    pub fn new(objects: Arc<dyn rt::Objects>) -> BucketOptions {
        let sizes = ObjectSizes {
            block_bytes: 1 << 20,
            object_bytes: 15 << 20,
            segment_upload_bytes: 4 << 20,
            segment_upload_after: Duration::from_secs(3600),
            page_entries: 256,
        };
        BucketOptions {
            objects,
            interval: Duration::from_secs(5),
            history: None,
            cache_bytes: None,
            upload_bytes_per_s: None,
            scrub_bytes_per_s: 1 << 20,
            sizes,
        }
    }
}

impl Options {
    pub fn with_bucket(mut self, bucket: Option<BucketOptions>) -> Options {
        self.settings.has_bucket = bucket.is_some();
        match bucket.as_ref().and_then(|it| it.history) {
            Some(history) => {
                self.settings.set.insert(HISTORY.to_owned(), history.as_millis().to_string())
            }
            None => self.settings.set.remove(HISTORY),
        };
        Options { bucket, ..self }
    }
}

/// Kafka's settings of tiered storage, as they apply to a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieredStorageConfig {
    /// Never for a compacted topic.
    pub is_enabled: bool,
    /// `remote.log.copy.disable`: nothing more leaves the disks.
    pub is_paused: bool,
    /// Tiered storage is off. If it was on, the records that only the bucket has are to be deleted.
    pub deletes_remote: bool,
    /// Negative for no limit.
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
}

/// Checks what the configurations of a topic ask of the bucket. `before` are those that it has had so far.
pub(super) fn check(
    configs: &Configs,
    before: &Configs,
    brokers: &BrokerView<'_>,
) -> Result<(), ConfigError> {
    let is_on =
        |configs: &Configs| configs.get("remote.storage.enable").is_some_and(|it| it == "true");
    let (is_on, was_on, config) =
        (is_on(configs), is_on(before), TopicConfig::resolve(configs, brokers));
    if is_on && !was_on && !brokers.has_bucket() {
        return Err(ConfigError::TieredStorage);
    }
    let exceeds = |local: i64, all: i64| all >= 0 && (local < 0 || local > all);
    let (TieredStorageConfig { local_retention_ms, local_retention_bytes, .. }, all) =
        (config.tiered_storage, super::retention_config(&config));
    let mistake = if (is_on || configs.contains_key("backup.enable"))
        && brokers.format_level() < BUCKET_LEVEL
    {
        "remote.storage.enable and backup.enable need format level 4: upgrade all nodes, and run `chronik-server cluster \
         upgrade`."
    } else if was_on && !is_on && !config.tiered_storage.deletes_remote {
        "Switching remote.storage.enable off deletes the records that only the bucket has. Set \
         remote.log.delete.on.disable=true with it, or keep them and set remote.log.copy.disable=true."
    } else if !is_on {
        return Ok(());
    } else if config.cleanup.compact {
        "A compacted topic cannot have remote.storage.enable=true. It stays whole on the disks, and is backed up anyway."
    } else if !config.is_backed_up {
        "A topic with remote.storage.enable=true cannot have backup.enable=false."
    } else if exceeds(local_retention_ms, all.retention_ms) {
        "local.retention.ms must not be longer than retention.ms."
    } else if exceeds(local_retention_bytes, all.retention_bytes) {
        "local.retention.bytes must not be larger than retention.bytes."
    } else {
        return Ok(());
    };
    Err(ConfigError::InvalidTieredStorage(mistake))
}

#[cfg(test)]
mod tests {
    use metadata::{Command, NodeId, State};

    use super::super::{topic, Settings};
    use super::*;

    const ON: &str = "remote.storage.enable=true";

    /// From `name=value` pairs between spaces.
    fn configs(text: &str) -> Configs {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn on_broker<T>(has_bucket: bool, level: u16, run: impl FnOnce(&BrokerView<'_>) -> T) -> T {
        let (mut settings, mut state) = (Settings::new(NodeId(1)), State::new());
        settings.has_bucket = has_bucket;
        state.apply(Command::SetFormatLevel { level }, 0).unwrap();
        run(&BrokerView::new(&settings, &state.image()))
    }

    /// Empty if the change is accepted.
    fn refusal(has_bucket: bool, level: u16, before: &str, after: &str) -> String {
        let (before, after) = (configs(before), configs(after));
        let checked = on_broker(has_bucket, level, |view| topic::validate(&after, &before, view));
        checked.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn tiered_storage_needs_a_bucket_and_the_format_level() {
        assert_eq!(refusal(true, BUCKET_LEVEL, "", ON), "");
        assert!(refusal(false, BUCKET_LEVEL, "", ON).starts_with("Tiered Storage functionality"));
        assert_eq!(refusal(false, BUCKET_LEVEL, ON, ON), "", "a tiered topic can still be changed");
        for after in [ON, "backup.enable=true", "backup.enable=false"] {
            assert!(refusal(true, BUCKET_LEVEL - 1, "", after).contains("need format level 4"));
        }
        assert_eq!(refusal(false, 0, "", "remote.storage.enable=false local.retention.ms=-1"), "");
    }

    #[test]
    fn contradictions_are_refused() {
        let with = |more: &str| refusal(true, BUCKET_LEVEL, "", &format!("{ON} {more}"));
        for (more, reason) in [
            ("cleanup.policy=compact", "A compacted topic"),
            ("cleanup.policy=delete,compact", "A compacted topic"),
            ("backup.enable=false", "cannot have backup.enable=false"),
            ("retention.ms=5 local.retention.ms=6", "must not be longer"),
            ("local.retention.ms=-1", "must not be longer"),
            ("retention.bytes=5 local.retention.bytes=6", "must not be larger"),
            ("retention.bytes=5 local.retention.bytes=-1", "must not be larger"),
        ] {
            assert!(with(more).contains(reason), "{more}: {}", with(more));
        }
        for more in [
            "retention.ms=5 local.retention.ms=5",
            "retention.ms=-1 local.retention.ms=-1",
            "retention.bytes=5",
            "local.retention.bytes=6",
        ] {
            assert_eq!(with(more), "", "{more}");
        }
    }

    #[test]
    fn tiered_storage_is_switched_off_only_with_consent_to_the_deletion() {
        let change = |after: &str| refusal(true, BUCKET_LEVEL, ON, after);
        for after in ["", "remote.storage.enable=false", "remote.log.copy.disable=true"] {
            assert!(change(after).starts_with("Switching remote.storage.enable off"), "{after}");
        }
        assert_eq!(change("remote.log.delete.on.disable=true"), "");
        assert_eq!(change(&format!("{ON} remote.log.copy.disable=true")), "");
    }

    #[test]
    fn the_local_retention_follows_the_whole_one_unless_it_is_set() {
        let more = "retention.ms=9 retention.bytes=8 local.retention.bytes=7 remote.log.delete.on.disable=true";
        let configs = configs(&format!("{ON} {more}"));
        let expected = TieredStorageConfig {
            is_enabled: true,
            is_paused: false,
            deletes_remote: false,
            local_retention_ms: 9,
            local_retention_bytes: 7,
        };
        let config = on_broker(true, BUCKET_LEVEL, |view| TopicConfig::resolve(&configs, view));
        assert_eq!(config.tiered_storage, expected);
    }

    #[test]
    fn the_key_that_kafka_lacks_is_described_only_if_it_is_set() {
        let is_shown = |text: &str| {
            let all = on_broker(true, BUCKET_LEVEL, |view| topic::describe(&configs(text), view));
            all.iter().any(|it| it.definition.name == "backup.enable")
        };
        assert!(is_shown("backup.enable=false") && !is_shown(""));
    }
}
