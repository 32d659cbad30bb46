//! Leads a restore to its end while this node leads `__meta`: creates its topics, and waits until they are filled.
//!
//! Each step follows from the metadata and the catalog, so another leader goes on where this one has stopped. Commands
//! are proposed only here and never passed on, or a deposed leader could repeat one after the end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::format::MetadataHead;
use backup::{history, Catalog, Error, Store};
use coordinators::consumer_groups::OFFSETS_TOPIC;
use metadata::retention::RetentionStep;
use metadata::{
    AlteredResource, Command, ConfigChange, ConfigResource, Image, MorePartitions, NewTopic,
    Outcome, Restore, RestoreStep, State, Topic, POLICY_LEVEL, SAFE_DEFAULTS_LEVEL,
};
use net::audit::Origin;
use wal::GroupId;

use super::restored_users;
use crate::api::topics::create_topics::new_topic_id;
use crate::api::topics::packing::pack;
use crate::api::topics::replica_assignment::placer;
use crate::backup::bucket::ownership::Ownership;
use crate::backup::bucket::{rpcs, Bucket};
use crate::cluster::membership::decides;
use crate::cluster::placement::provisional;
use crate::shard::audit::Entries;
use crate::shard::Broker;

const PAUSE: Duration = Duration::from_millis(200);
const FAILED_PAUSE: Duration = Duration::from_secs(2);
/// The limits of one command.
const PARTITIONS_AT_ONCE: usize = 2000;
const ITEMS_AT_ONCE: usize = 100;

/// A restore point with its metadata.
pub(crate) struct Source {
    pub catalog: Catalog,
    pub state: State,
    pub image: Arc<Image>,
    /// The restore points of its chain whose changes it lacks.
    pub unreadable: Vec<history::Unreadable>,
}

impl Source {
    pub(crate) async fn load(store: &Store, restore_point: u64) -> Result<Source, Error> {
        let (catalog, unreadable) = history::load_despite_corruption(store, restore_point).await?;
        let empty = || {
            Error::Refused(format!(
                "point {restore_point} has nothing: the backup has only begun with it"
            ))
        };
        let MetadataHead(state) =
            store.head(&catalog.metadata.ok_or_else(empty)?, MetadataHead::decode).await?;
        Ok(Source { catalog, image: state.image(), state, unreadable })
    }

    /// The clients' topics that it has whole.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let is_whole = |it: &&Arc<Topic>| {
            self.catalog.topics.contains_key(&it.id) && !self.image.is_restoring(it)
        };
        self.image.topics().filter(|topic| !topic.is_internal()).filter(is_whole)
    }
}

#[derive(Debug, thiserror::Error)]
enum Setback {
    #[error(transparent)]
    Bucket(#[from] Error),
    #[error("{0}")]
    Metadata(String),
}

/// Runs for as long as shard 0 lives.
pub(super) async fn run(broker: Broker) {
    let Some(bucket) = broker.bucket() else { return };
    loop {
        broker.shard().sleep(PAUSE).await;
        let Some(restore) =
            broker.controller().image().restore().filter(|_| decides(&broker)).cloned()
        else {
            continue;
        };
        let outcome = advance(&broker, bucket, &restore).await;
        let problem = outcome.err().map(|setback| setback.to_string());
        bucket.note_restore(restore.id, problem.clone());
        if problem.is_some() {
            broker.shard().sleep(FAILED_PAUSE).await;
        }
    }
}

/// The partitions whose leaders have something to fill.
pub(crate) fn groups(image: &Image, restore: &Restore) -> Vec<GroupId> {
    let has_part = |it: &&Arc<Topic>| {
        image.is_restoring(it) || (restore.with_offsets && &*it.name == OFFSETS_TOPIC)
    };
    image
        .topics()
        .filter(has_part)
        .flat_map(|topic| &topic.partitions)
        .map(|partition| partition.group)
        .collect()
}

async fn advance(broker: &Broker, bucket: &Bucket, restore: &Restore) -> Result<(), Setback> {
    // Before the claim, the old cluster could still delete what is needed.
    let view = bucket.view();
    let Some(catalog) =
        view.catalog.filter(|it| it.number() > 0 && view.ownership == Ownership::Own)
    else {
        return Ok(());
    };
    let is_adopted =
        restore.topic.as_ref().is_none_or(|topic| catalog.topics.contains_key(&topic.id));
    if !is_adopted && restore.point < catalog.summary.oldest {
        return Err(Setback::Metadata(
            "its point has left the history: run `chronik-server backup restore --cancel`"
                .to_owned(),
        ));
    }
    let proposer = Proposer { broker, restore };
    if !restore.is_prepared {
        let source = Source::load(bucket.store(), restore.point).await?;
        if restore.topic.is_none() {
            proposer.settings(&source.image).await?;
        }
        while let Some(command) = proposer.next_partitions(&source)? {
            let image = broker.controller().image();
            proposer
                .propose(pack(
                    command,
                    &image,
                    broker.shard().count(),
                    broker.options().partitions_per_shard,
                ))
                .await?;
        }
        return proposer.propose(Command::Restore { step: RestoreStep::Prepare(restore.id) }).await;
    }
    let filled = rpcs::progress(broker, restore.id).await.filled;
    if is_adopted
        && groups(&broker.controller().image(), restore).iter().all(|group| filled.contains(group))
    {
        proposer.propose(Command::Restore { step: RestoreStep::Finish(restore.id) }).await?;
        tracing::info!("point {} is restored", restore.point);
    }
    Ok(())
}

/// The step that brings back the old cluster's defaults for retention, if it has stored any.
pub(super) fn retention_step(old: &Image) -> Option<RetentionStep> {
    let values = old.retention().values();
    (!values.is_empty()).then(|| RetentionStep::Restore(values.clone()))
}

struct Proposer<'a> {
    broker: &'a Broker,
    restore: &'a Restore,
}

impl Proposer<'_> {
    async fn propose(&self, command: Command) -> Result<(), Setback> {
        let (controller, refused) = (self.broker.controller(), |why: &dyn std::fmt::Display| {
            Setback::Metadata(why.to_string())
        });
        if controller.image().restore().is_none_or(|it| it.id != self.restore.id) {
            return Err(refused(&"it has ended"));
        }
        let placed = controller
            .propose(&command.encode(self.broker.shard().wall_ms()))
            .map_err(|it| refused(&it))?;
        // Nothing was awaited since the proposal, so this image is from before it.
        let origin = Origin::Restore(self.restore.point);
        let entries = Entries::begin(&origin, &command, &controller.image());
        match controller.audited_outcome(placed, entries).await.map_err(|it| refused(&it))? {
            Outcome::Each(results) => {
                results.into_iter().try_for_each(|result| result.map_err(|it| refused(&it)))
            }
            _ => Ok(()),
        }
    }

    /// Users and their groups, ACLs, quotas, tokens, and all configurations but those of topics.
    async fn settings(&self, old: &Image) -> Result<(), Setback> {
        let image = self.broker.controller().image();
        let exists = |it: &ConfigResource| !matches!(it, ConfigResource::Broker(node) if image.member(*node).is_none());
        let altered =
            old.configured().filter(|(resource, _)| exists(resource)).map(|(resource, configs)| {
                let changes = configs.iter().map(|(name, value)| ConfigChange {
                    name: name.clone(),
                    value: Some(value.clone()),
                });
                AlteredResource {
                    resource: resource.clone(),
                    replace: true,
                    changes: changes.collect(),
                }
            });
        for some in altered.collect::<Vec<_>>().chunks(ITEMS_AT_ONCE) {
            self.propose(Command::AlterConfigs { resources: some.to_vec() }).await?;
        }
        // This precedes the topics, whose records the new nodes' defaults might delete.
        if let Some(step) = retention_step(old) {
            let needed =
                image.require_level(SAFE_DEFAULTS_LEVEL, "a restore of the defaults for retention");
            needed.map_err(|error| Setback::Metadata(error.to_string()))?;
            self.propose(Command::Retention(step)).await?;
        }
        // The groups come first, so that no ACL allows what one for a group denies.
        for step in old.policy().group_steps() {
            let needed = image.require_level(POLICY_LEVEL, "a restore of groups of users");
            needed.map_err(|error| Setback::Metadata(error.to_string()))?;
            self.propose(Command::Policy(step)).await?;
        }
        for some in old.access().as_changes().chunks(ITEMS_AT_ONCE) {
            self.propose(Command::ChangeAccess { changes: some.to_vec() }).await?;
        }
        // This comes last: the cluster always has a user, and no start creates one from here on.
        let (image, security) = (self.broker.controller().image(), &self.broker.options().security);
        let surplus = restored_users::surplus(image.access(), old.access(), security);
        for some in surplus.chunks(ITEMS_AT_ONCE) {
            self.propose(Command::ChangeAccess { changes: some.to_vec() }).await?;
        }
        Ok(())
    }

    /// The next command that creates partitions which are missing.
    fn next_partitions(&self, source: &Source) -> Result<Option<Command>, Setback> {
        let (broker, image) = (self.broker, self.broker.controller().image());
        let mut placer = placer(&image, broker);
        let mut place = |old: &Topic, count: usize| {
            let replicas = old.replication_factor().min(image.staying().count() as i16);
            let placed = placer.place(&[], count.min(PARTITIONS_AT_ONCE), replicas);
            placed.map_err(|error| Setback::Metadata(error.to_string()))
        };
        let wanted = source.topics().filter_map(|old| match &self.restore.topic {
            None => Some((old.id, &*old.name, old)),
            Some(one) => (one.source == old.id).then_some((one.id, &*one.name, old)),
        });
        let offsets = source
            .image
            .topic(OFFSETS_TOPIC)
            .filter(|_| self.restore.with_offsets && image.topic(OFFSETS_TOPIC).is_none());
        // The new cluster may still lack nodes or racks.
        let full_factor = |old: &Topic| {
            let owed = source.image.provisional().get(&old.id).map_or(0, |it| it.replicas as i16);
            old.replication_factor().max(owed)
        };
        let mut factors = BTreeMap::new();
        let (mut topics, mut count) = (Vec::new(), 0);
        for (id, name, old) in
            wanted.chain(offsets.map(|old| (new_topic_id(broker, &image), OFFSETS_TOPIC, old)))
        {
            match image.topic_by_id(id).map(|topic| topic.partitions.len()) {
                _ if count >= PARTITIONS_AT_ONCE || topics.len() >= ITEMS_AT_ONCE => break,
                None => {
                    let (partitions, configs) =
                        (place(old, old.partitions.len())?, old.configs.iter());
                    let configs =
                        configs.map(|(name, value)| (name.clone(), value.clone())).collect();
                    count += partitions.len();
                    factors.insert(id, full_factor(old));
                    topics.push(NewTopic { id, name: name.to_owned(), partitions, configs });
                }
                Some(has) if has < old.partitions.len() && topics.is_empty() => {
                    let more = MorePartitions {
                        topic: id,
                        expected: has as u32,
                        added: place(old, old.partitions.len() - has)?,
                    };
                    let creation = Command::CreatePartitions { topics: vec![more] };
                    let factor = Some(full_factor(old));
                    return Ok(Some(provisional::marked(&image, creation, |_| factor)));
                }
                Some(_) => {}
            }
        }
        let creation = (!topics.is_empty()).then_some(Command::CreateTopics { topics });
        Ok(creation.map(|it| provisional::marked(&image, it, |id| factors.get(&id).copied())))
    }
}
