//! Small facts about links that must survive every node, such as a loss that nobody has accepted.
//!
//! They are stored as the configurations of the group without a name, which no client can address.
//! Only this module knows their keys and values, whose form 0.4.0 has fixed. Add no further kind:
//! new state gets a metadata command of its own (CONTRIBUTING.md).

use std::time::Duration;

use net::audit::Origin;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shards::api::Admin;
use shards::metadata::{
    AlteredResource, Command, ConfigChange, ConfigResource, Image, Mirror, TopicId,
};
use shards::Broker;

use crate::documents::GroupStatus;

const RESOURCE: ConfigResource = ConfigResource::Group(String::new());
const CHANGES_AT_ONCE: usize = 100;

/// The place of one value of type `T`.
pub(crate) struct Note<T> {
    /// The link, a kind and a subject, separated by spaces.
    key: String,
    encode: fn(T) -> String,
    decode: fn(&str) -> Option<T>,
}

/// A group's offsets in the source, when it began to run here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Baseline {
    pub partitions: usize,
    /// -1 if it has run on both sides at once.
    pub sum: i64,
    /// It has had all of them here, so a lower offset here is an operator's rewind.
    pub is_reached: bool,
}

/// The offsets that only the source of a promoted topic has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LateWrites {
    pub count: i64,
    pub source: TopicId,
}

/// The description of the first loss since the last acknowledgement.
pub(crate) fn loss(mirror: &Mirror) -> Note<String> {
    Note { key: key_of("loss", mirror), encode: |text| text, decode: |text| Some(text.to_owned()) }
}

/// All partitions have reached the source's log start, so even an empty one may skip no offset.
pub(crate) fn begun(mirror: &Mirror) -> Note<bool> {
    json(key_of("begun", mirror))
}

/// When an operator has accepted that the mirror may lack tombstones, in milliseconds since 1970.
pub(crate) fn accepted_doubt(mirror: &Mirror) -> Note<i64> {
    json(key_of("accepted-doubt", mirror))
}

/// The late writes at the last acknowledgement.
pub(crate) fn accepted_writes(mirror: &Mirror) -> Note<LateWrites> {
    Note {
        key: key_of("accepted-writes", mirror),
        encode: |writes| format!("{} {}", writes.count, writes.source.0),
        decode: |text| {
            let (count, source) = text.split_once(' ')?;
            Some(LateWrites { count: count.parse().ok()?, source: TopicId(source.parse().ok()?) })
        },
    }
}

pub(crate) fn moved(link: &str, group: &str) -> Note<Baseline> {
    json(format!("{link} moved {group:.1000}"))
}

/// The status of a conflicting group, for a controller that cannot reach the source.
pub(crate) fn conflict(link: &str, group: &str) -> Note<GroupStatus> {
    json(format!("{link} conflict {group:.1000}"))
}

pub(crate) fn syncs_acls(link: &str) -> Note<bool> {
    json(format!("{link} syncs-acls"))
}

fn key_of(kind: &str, mirror: &Mirror) -> String {
    format!("{} {kind} {}", mirror.link, mirror.topic.0)
}

fn json<T: Serialize + DeserializeOwned>(key: String) -> Note<T> {
    Note {
        key,
        encode: |value| serde_json::json!(value).to_string(),
        decode: |text| serde_json::from_str(text).ok(),
    }
}

impl<T> Note<T> {
    pub(crate) fn read(&self, image: &Image) -> Option<T> {
        (self.decode)(image.configs(&RESOURCE)?.get(&self.key)?)
    }

    pub(crate) fn exists(&self, image: &Image) -> bool {
        image.configs(&RESOURCE).is_some_and(|notes| notes.contains_key(&self.key))
    }

    pub(crate) fn set(&self, value: T) -> ConfigChange {
        ConfigChange { name: self.key.clone(), value: Some((self.encode)(value)) }
    }

    pub(crate) fn removal(&self) -> ConfigChange {
        ConfigChange { name: self.key.clone(), value: None }
    }
}

pub(crate) fn conflicts(image: &Image, link: &str) -> Vec<GroupStatus> {
    let any = conflict(link, "");
    let notes = image.configs(&RESOURCE).into_iter().flat_map(|it| it.iter());
    let own = notes.filter(|(key, _)| key.starts_with(&any.key));
    own.filter_map(|(_, value)| (any.decode)(value)).collect()
}

/// Commits those that change anything.
pub(crate) async fn store(broker: &Broker, mut changes: Vec<ConfigChange>) -> Result<(), String> {
    let known = broker.image().configs(&RESOURCE).cloned().unwrap_or_default();
    changes.retain(|it| known.get(&it.name) != it.value.as_ref());
    for some in changes.chunks(CHANGES_AT_ONCE) {
        configure(broker, Origin::Cluster, RESOURCE, some.to_vec()).await?;
    }
    Ok(())
}

/// Removes the notes of links that do not exist.
pub(crate) async fn prune(broker: &Broker) -> Result<(), String> {
    let image = broker.image();
    let has_link =
        |key: &str| image.links().by_name.contains_key(key.split(' ').next().unwrap_or(key));
    let keys = image.configs(&RESOURCE).into_iter().flat_map(|it| it.keys());
    let removal = |key: &String| ConfigChange { name: key.clone(), value: None };
    store(broker, keys.filter(|it| !has_link(it)).map(removal).collect()).await
}

pub(crate) async fn configure(
    broker: &Broker,
    origin: Origin,
    resource: ConfigResource,
    changes: Vec<ConfigChange>,
) -> Result<(), String> {
    let resources = vec![AlteredResource { resource, replace: false, changes }];
    commit(broker, origin, Command::AlterConfigs { resources }).await
}

pub(crate) async fn commit(
    broker: &Broker,
    origin: Origin,
    command: Command,
) -> Result<(), String> {
    let outcome = Admin::submit(broker, origin, command, Duration::from_secs(20)).await;
    outcome.map(drop).map_err(|error| error.to_string())
}
