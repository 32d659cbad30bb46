//! Small facts about links that must survive every node, such as a loss that nobody has accepted.
//!
//! They are stored as the configurations of the group without a name, which no client can address.
//! So they need no format level: an older node keeps them without knowing them.

use std::time::Duration;

use shards::api::Admin;
use shards::metadata::{AlteredResource, Command, ConfigChange, ConfigResource, Image, Mirror};
use shards::Broker;

use crate::documents::GroupStatus;

const RESOURCE: ConfigResource = ConfigResource::Group(String::new());
const CHANGES_AT_ONCE: usize = 100;

/// A key is the link, a kind and a subject, separated by spaces.
#[derive(Clone, Copy)]
pub(crate) enum Note<'a> {
    /// The description of the first loss since the last acknowledgement.
    Loss(&'a Mirror),
    /// All partitions have reached the source's log start, so even an empty one may skip no offset.
    Begun(&'a Mirror),
    /// When an operator has accepted that it may lack tombstones.
    AcceptedDoubt(&'a Mirror),
    /// The number of offsets that only the source had at the last acknowledgement, and its topic id.
    AcceptedWrites(&'a Mirror),
    /// For a link and a group: a summary of its offsets in the source when it began to run here.
    Moved(&'a str, &'a str),
    /// For a link and a group: its status, for a controller that cannot reach the source.
    Conflict(&'a str, &'a str),
    SyncsAcls(&'a str),
}

impl Note<'_> {
    pub fn read(self, image: &Image) -> Option<&str> {
        image.configs(&RESOURCE)?.get(&self.key()).map(String::as_str)
    }

    pub fn exists(self, image: &Image) -> bool {
        self.read(image).is_some()
    }

    pub fn number(self, image: &Image) -> Option<i64> {
        self.read(image)?.parse().ok()
    }

    pub fn set(self, value: impl ToString) -> ConfigChange {
        ConfigChange { name: self.key(), value: Some(value.to_string()) }
    }

    pub fn removal(self) -> ConfigChange {
        ConfigChange { name: self.key(), value: None }
    }

    fn key(self) -> String {
        let of = |kind, mirror: &Mirror| format!("{} {kind} {}", mirror.link, mirror.topic.0);
        match self {
            Note::Loss(mirror) => of("loss", mirror),
            Note::Begun(mirror) => of("begun", mirror),
            Note::AcceptedDoubt(mirror) => of("accepted-doubt", mirror),
            Note::AcceptedWrites(mirror) => of("accepted-writes", mirror),
            Note::Moved(link, group) => format!("{link} moved {group:.1000}"),
            Note::Conflict(link, group) => format!("{link} conflict {group:.1000}"),
            Note::SyncsAcls(link) => format!("{link} syncs-acls"),
        }
    }
}

pub(crate) fn conflicts(image: &Image, link: &str) -> Vec<GroupStatus> {
    let prefix = Note::Conflict(link, "").key();
    let notes = image.configs(&RESOURCE).into_iter().flat_map(|it| it.iter());
    let own = notes.filter(|(key, _)| key.starts_with(&prefix));
    own.filter_map(|(_, value)| serde_json::from_str(value).ok()).collect()
}

/// Commits those that change anything.
pub(crate) async fn store(broker: &Broker, mut changes: Vec<ConfigChange>) -> Result<(), String> {
    let known = broker.image().configs(&RESOURCE).cloned().unwrap_or_default();
    changes.retain(|it| known.get(&it.name) != it.value.as_ref());
    for some in changes.chunks(CHANGES_AT_ONCE) {
        configure(broker, RESOURCE, some.to_vec()).await?;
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
    resource: ConfigResource,
    changes: Vec<ConfigChange>,
) -> Result<(), String> {
    let resources = vec![AlteredResource { resource, replace: false, changes }];
    commit(broker, Command::AlterConfigs { resources }).await
}

pub(crate) async fn commit(broker: &Broker, command: Command) -> Result<(), String> {
    let outcome = Admin::submit(broker, command, Duration::from_secs(20)).await;
    outcome.map(drop).map_err(|error| error.to_string())
}
