//! Opens, creates and removes the partitions of one shard when the metadata changes.
//!
//! A partition is opened from what was recovered from the write-ahead log, or created if `__meta`
//! has assigned it to this shard since. It is available as soon as this replica is the leader and
//! has committed an entry in its own term. If the checkpoint of `__meta` contains a group but the
//! log does not, the log is corrupt: creating the group again would lose votes and records, so the
//! partition stays offline. The same applies to a group that the checkpoint does not contain yet,
//! if the log has lost records.
//!
//! The log and the files of a partition that could not be opened are never created again, truncated
//! or removed here, not even if the topic's configuration changes. Only a repair (`repair/`) or the
//! deletion of the topic changes them.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use log::{PartitionIdentity, PartitionLog};
use metadata::{Image, NodeId, Topic, TopicChange, META_GROUP};
use raft::driver::Opened;
use rt::Mutation;
use wal::{
    shard_of, FrameNumber, GroupId, Owner, RecordRef, RecoveredReplica, ReplicaId, Term, Wal,
};

use super::leftovers;
use super::partition_table::PartitionTable;
use super::set_aside::{self, Reason};
use crate::config::{groups_config, segment_config, BrokerConfig, TopicConfig};
use crate::partition::log_staging::staged_entries;
use crate::partition::producers::ProducerStates;
use crate::partition::validated::Validation;
use crate::partition::{Identity, Partition, PartitionRef};
use crate::shard::controller::rebuild;
use crate::shard::leaders::leaderships::campaign_in_turn;
use crate::shard::replicas::producer_rpcs::OtherReplicas;
use crate::shard::{nodes, Broker, META_SHARD};

pub use crate::shard::replicas::storage::FIRST_INDEX;

const MISSING: &str = "its replica is missing from the write-ahead log";
/// Other tasks run after this many topics or partitions of a large change.
const AT_ONCE: usize = 32;
/// The partitions that wait for the disk at the same time while they are opened.
const OPENING_MAX: usize = 2048;

/// The work that remains once the new image is in use.
pub struct Change {
    /// Groups that this shard leads now, with their terms.
    led: Vec<(GroupId, Term)>,
    removed: Vec<Removed>,
}

/// A partition whose topic was deleted, or that has no replica here any more.
struct Removed {
    identity: PartitionIdentity,
    /// None if it was offline.
    partition: Option<PartitionRef>,
}

/// A partition that an image assigns to this shard.
struct Placed {
    topic: Arc<Topic>,
    number: i32,
    owner: Owner,
    /// The index and term with which the group begins, on all of its replicas.
    first_term: Term,
    /// The voters with which the group begins. A replica that was added later is not among them.
    voters: Vec<ReplicaId>,
}

impl Broker {
    /// Sends a new image to every shard and waits until all of them use it. `known` is the state of
    /// `__meta`'s checkpoint at the start of the node.
    pub(crate) async fn install_everywhere(&self, image: Arc<Image>, known: Arc<Image>) {
        let first = self.image().version() == 0;
        // All shards have the same image now.
        let changes: Arc<[TopicChange]> = changes(&self.image(), &image).into();
        let installed = self.call_all(move |broker| {
            let (image, changes, known) = (image.clone(), changes.clone(), known.clone());
            async move { broker.install(image, &changes, &known).await }
        });
        let led: Vec<(GroupId, Term)> = installed.await.into_iter().flatten().collect();
        if !led.is_empty() {
            self.note_led(led).await;
        }
        if first {
            self.sweep().await;
        }
    }

    /// Has every shard know that this node leads these groups.
    pub(crate) async fn note_led(&self, led: Vec<(GroupId, Term)>) {
        let note = move |broker: Broker| {
            broker.cluster().note_led(&led);
            std::future::ready(())
        };
        self.call_all(note).await;
    }

    /// Has every shard know that this node does not lead these groups any more.
    pub(crate) async fn note_lost(&self, lost: Vec<GroupId>) {
        let note = move |broker: Broker| {
            broker.cluster().note_lost(&lost);
            std::future::ready(())
        };
        self.call_all(note).await;
    }

    /// Removes the tombstones of replicas that were deleted up to this version of the image, on
    /// every shard.
    pub async fn forget_buried_everywhere(&self, version: u64) {
        if !self.options().offline_data_dirs.is_empty() {
            // The start with which the directory returns needs them to find the files that it still has.
            return;
        }
        let forget = move |broker: Broker| async move {
            broker.partition_table().forget_buried(broker.wal(), version);
        };
        self.call_all(forget).await;
    }

    /// Removes files of deleted topics that remain after a crash, and starts the search for those
    /// of former replicas, if the metadata knows all replicas in the logs of all shards. To be called
    /// only between two images, because a topic that is created in the meantime would be treated as
    /// deleted.
    async fn sweep(&self) {
        let unknown_replicas =
            self.call_all(|broker| async move { broker.partition_table().has_unknown_replicas() });
        if unknown_replicas.await.contains(&true) {
            return;
        }
        let (storage, image) = (self.partition_table().storage(), self.image());
        if !image.is_formed() {
            return;
        }
        for data in self.directories().iter() {
            if let Err(error) = storage.sweep(data, &image).await {
                tracing::warn!("cannot remove files of deleted topics: {error}");
            }
        }
        let search = |broker: Broker| async move {
            broker.shard().spawn(leftovers::follow(broker.clone())).detach();
        };
        self.call_all(search).await;
    }

    /// Opens the partitions that `image` adds to this shard, uses the image, and closes the
    /// partitions that it removes. Returns the groups that this shard leads now. To be called for
    /// one image after the other.
    async fn install(
        &self,
        image: Arc<Image>,
        changes: &[TopicChange],
        known: &Image,
    ) -> Vec<(GroupId, Term)> {
        let old = self.image();
        self.metadata().resolve_topics(self.shard(), &image, changes, self.validators()).await;
        let mut change = self.partition_table().follow(self, changes, &image, known).await;
        if old.broker_configs_version() != image.broker_configs_version() {
            let config = BrokerConfig::resolve(&self.options().settings, &image);
            self.coordinators().set_config(groups_config(&config));
            self.transactions().set_config(config.transactions);
            self.metadata().set_config(config);
        }
        self.partition_table().storage().keeper.configure(&self.options().settings, &image);
        self.partition_table().storage().context().cordon(self.directories().cordoned(&image));
        self.inner.validation.set(Validation::of(self.options(), &image));
        self.cluster().note_new_image();
        self.metadata().set_image(image.clone());
        if !std::ptr::eq(old.access(), image.access()) {
            self.network().logins.close_ended(self, self.shard().now());
        }
        if old.format_level() != image.format_level() {
            self.use_format_level(image.format_level());
            self.metadata().level_raised.notify_all();
        }
        for new in image.members().filter(|new| old.member(new.node) != Some(new)) {
            self.nodes().departures().note_new(new.node, self.shard().now());
        }
        // Another shard may lead new partitions already, and this one had no image with their replicas.
        let moved = changes.iter().filter_map(|TopicChange { old, new }| {
            new.as_ref().filter(|new| old.as_ref().is_none_or(|old| !Arc::ptr_eq(old, new)))
        });
        let groups = moved.flat_map(|topic| &topic.partitions).map(|partition| partition.group);
        self.cluster().announce(groups.filter(|group| self.cluster().led_in(*group).is_some()));
        self.limit_batches();
        let deleted = || changes.iter().filter_map(TopicChange::deleted);
        for partition in deleted().flat_map(|topic| &topic.partitions) {
            self.cluster().note_deleted(partition.group);
        }
        if deleted().next().is_some() {
            self.coordinators()
                .named_topics_deleted(&Vec::from_iter(deleted().map(|topic| &*topic.name)));
            self.nodes().note_deleted(&image, deleted().map(|topic| topic.partitions.len()).sum());
        }
        while change.removed.len() > AT_ONCE {
            let removed = change.removed.split_off(change.removed.len() - AT_ONCE);
            self.partition_table().finish(self, Change { led: Vec::new(), removed });
            self.shard().yield_now().await;
        }
        self.partition_table().finish(self, change)
    }
}

/// The topics that shards must look at: all of them if the defaults of their configurations have changed.
pub(crate) fn changes(old: &Image, new: &Image) -> Vec<TopicChange> {
    let mut changes = new.topics_changed_since(old);
    if old.broker_configs_version() != new.broker_configs_version() {
        changes.retain(|change| change.new.is_none());
        let pair = |topic: &Arc<Topic>| TopicChange {
            old: old.topic_by_id(topic.id).cloned(),
            new: Some(topic.clone()),
        };
        changes.extend(new.topics().map(pair));
    }
    changes
}

impl PartitionTable {
    /// Opens or creates the partitions that `new` adds to this shard, and reconfigures those that
    /// it changes. `known` is the state of `__meta`'s checkpoint at the start of the node.
    pub(crate) async fn follow(
        &self,
        broker: &Broker,
        changes: &[TopicChange],
        new: &Image,
        known: &Image,
    ) -> Change {
        let node = broker.node_id();
        let removed = self.take_removed(broker, changes, new);
        let mut added = Vec::new();
        let mut yielder = rt::Yielder::new(broker.shard(), AT_ONCE);
        for topic in changes.iter().filter_map(|change| change.new.as_ref()) {
            yielder.step().await;
            let Some(config) = broker.metadata().topic_config(topic.id) else { continue };
            for placed in self.placed_here(topic, node) {
                let group = placed.owner.group;
                match self.partition(group) {
                    Some(partition) => partition.borrow_mut().configure(config.clone()),
                    // It exists and stays offline.
                    None if self.inner.offline.borrow().contains_key(&group) => {}
                    None => added.push((placed, config.clone())),
                }
            }
        }
        let groups: Vec<GroupId> = added.iter().map(|(placed, _)| placed.owner.group).collect();
        self.add(broker, added, known).await;
        let led = groups.into_iter().filter_map(|group| {
            let partition = self.partition(group)?;
            let partition = partition.borrow();
            // Elections in a cluster are followed elsewhere (`leaderships.rs`).
            let leads = partition.is_leader() && !partition.is_replicated();
            leads.then(|| (group, partition.term()))
        });
        let led: Vec<(GroupId, Term)> = led.collect();
        self.drop_unclaimed(broker, new, known);
        // Groups that are created from now on cannot be in the recovered log.
        if self.inner.lost.take().is_some() {
            // This fails only if the log has failed, and then the process ends.
            let _ = broker.wal().loss_is_settled();
        }
        Change { led, removed }
    }

    /// Takes the partitions out of use that `new` does not have here any more.
    fn take_removed(&self, broker: &Broker, changes: &[TopicChange], new: &Image) -> Vec<Removed> {
        let (node, mut removed) = (broker.node_id(), Vec::new());
        for topic in changes.iter().filter_map(|change| change.old.as_ref()) {
            let placed = self.placed_here(topic, node);
            for placed in placed.into_iter().filter(|placed| !names(new, placed.owner)) {
                let group = placed.owner.group;
                self.inner.diverged.borrow_mut().remove(&group);
                if self.inner.offline.borrow_mut().remove(&group).is_some() {
                    broker.shard().spawn(tell_offline(broker.clone())).detach();
                }
                let partition = self.inner.storage.partitions().borrow_mut().remove(&group);
                let returns =
                    new.partition_by_group(group).is_some_and(|it| it.partition.is_on(node));
                if returns {
                    // The group has another replica here now, which cannot run beside the old one. This
                    // fails only if the log has failed, and then the process ends.
                    let _ = self.bury(broker, placed.owner);
                }
                removed.push(Removed { identity: placed.identity(), partition });
            }
        }
        removed
    }

    /// Closes the partitions that the new image does not contain. Returns the groups that this
    /// shard leads now.
    fn finish(&self, broker: &Broker, change: Change) -> Vec<(GroupId, Term)> {
        for Removed { identity, partition } in change.removed {
            let is_corrupt = partition.as_ref().is_none_or(|it| it.borrow().unreadable().is_some());
            let reason = Reason::of(broker, &broker.image(), &identity, is_corrupt);
            let log = partition.map(|partition| {
                let mut partition = partition.borrow_mut();
                partition.mark_deleted();
                broker.backlog().look_again();
                broker.cease_coordinator(partition.identity());
                partition.log().clone()
            });
            // This fails only if the log has failed, and then the process ends.
            let Ok(frame) = self.bury(broker, identity.owner) else { continue };
            remove_files(broker, identity, log, reason, (frame, broker.image().version()));
        }
        // Only now, because the coordinators compare offsets with the topics of the current image.
        for (group, _) in &change.led {
            self.partition(*group).into_iter().for_each(|led| broker.lead_coordinator(led));
        }
        change.led
    }

    /// Removes a replica, whether its group runs or not. Returns the frame that makes its tombstone
    /// durable.
    fn bury(&self, broker: &Broker, owner: Owner) -> Result<FrameNumber, String> {
        let removed = self.inner.groups.remove(owner).map_err(|error| error.to_string())?;
        match removed {
            Some(frame) => Ok(frame),
            None => match broker.wal().append(RecordRef::Tombstone { owner }) {
                Ok(placed) => Ok(placed.frame),
                Err(error) => Err(error.to_string()),
            },
        }
    }

    fn placed_here(&self, topic: &Arc<Topic>, node: NodeId) -> Vec<Placed> {
        let here = |group| shard_of(group, self.inner.shard.count()) == self.inner.shard.id();
        let partitions = topic.partitions.iter().enumerate();
        partitions
            .filter(|(_, partition)| here(partition.group))
            .filter_map(|(number, partition)| {
                let replica = partition.replica_on(node)?;
                Some(Placed {
                    topic: topic.clone(),
                    number: number as i32,
                    owner: Owner { group: partition.group, replica: replica.id },
                    first_term: partition.first_term,
                    voters: partition.first_voters.clone(),
                })
            })
            .collect()
    }

    /// Opens or creates partitions, all of them in as few frames as possible, and waits until
    /// they accept appends.
    async fn add(&self, broker: &Broker, added: Vec<(Placed, Arc<TopicConfig>)>, known: &Image) {
        // One task for each: there may be thousands of partitions.
        let open = |(placed, config): (Placed, _)| {
            let known = names(known, placed.owner);
            let (this, broker) = (self.clone(), broker.clone());
            let open = async move { this.open(&broker, placed, config, known).await };
            self.inner.shard.spawn(open)
        };
        let mut opening = VecDeque::new();
        let mut yielder = rt::Yielder::new(broker.shard(), AT_ONCE);
        for one in added {
            opening.push_back(open(one));
            yielder.step().await;
            if opening.len() > OPENING_MAX {
                opening.pop_front().expect("it is not empty").await;
            }
        }
        for one in opening {
            one.await;
        }
    }

    /// `known`: the checkpoint of the metadata contained this partition at the start of the node.
    async fn open(&self, broker: &Broker, placed: Placed, config: Arc<TopicConfig>, known: bool) {
        let owner = placed.owner;
        let recovered = self.inner.recovered.borrow_mut().remove(&owner);
        if recovered.is_some() && !broker.options().offline_data_dirs.is_empty() {
            // It may have a directory in the offline directory: see `disks/returned.rs`.
            self.inner.storage.context().pin_to_first_disk(owner);
        }
        let refused = match &recovered {
            None if known => Some(MISSING.to_owned()),
            None => self.fence_if_lost(broker, owner).await,
            Some(replica) => replica.corrupt.as_ref().map(|corruption| {
                self.note_corruption(owner.group, corruption);
                corruption.to_string()
            }),
        };
        let result = match refused {
            Some(reason) => Err(reason),
            None => self.start(broker, &placed, config, recovered).await,
        };
        if let Err(reason) = result {
            let (topic, number) = (&placed.topic.name, placed.number);
            self.take_offline(broker, owner, (topic, number), reason);
        }
    }

    /// Takes a partition offline and leaves its files and log records unchanged. Its group may be
    /// running already.
    fn take_offline(
        &self,
        broker: &Broker,
        owner: Owner,
        (topic, partition): (&str, i32),
        reason: String,
    ) {
        let inner = &self.inner;
        inner.storage.partitions().borrow_mut().remove(&owner.group);
        inner.groups.fence(owner, &reason);
        if inner.offline.borrow().contains_key(&owner.group) {
            return;
        }
        let remedy = match broker.nodes().network() {
            _ if wal::read_errors::is_denial(&reason) => wal::read_errors::DENIAL_HINT.to_owned(),
            _ if !broker.options().offline_data_dirs.is_empty() => {
                "it returns with the offline data directory if its data is there, unless it is re-replicated first"
                    .to_owned()
            }
            Some(_) if broker.rereplicates() && !inner.diverged.borrow().contains(&owner.group) => {
                "it is filled again as soon as the other replicas are healthy. If there are none, stop the broker \
                 and run `chronik-server repair`"
                    .to_owned()
            }
            Some(_) if !inner.diverged.borrow().contains(&owner.group) => {
                "if the topic has other replicas, they have the records: enable heal.refill_replicas, which needs \
                 format level 2, or reassign the partition with `chronik-server partition move`. If it has not, \
                 stop the broker and run `chronik-server repair`"
                    .to_owned()
            }
            Some(_) => format!(
                "if the topic has other replicas, they have the records: {}. If it has not, stop the \
                 broker and run `chronik-server repair`",
                nodes::replacement(broker.node_id()),
            ),
            None if broker.directories().count() > 1 => {
                "stop the broker and run `chronik-server repair` with its --data-dir and --more-data-dirs, or restore \
                 all data directories from one backup"
                    .to_owned()
            }
            None => format!(
                "stop the broker and run `chronik-server repair --data-dir {}`, or restore the data \
                 directory from a backup",
                broker.directories().first().path().display()
            ),
        };
        tracing::error!(topic, partition, "partition is offline: {reason}; {remedy}");
        inner.offline.borrow_mut().insert(owner.group, reason);
        let of = broker.clone();
        let told = async move {
            of.note_lost(vec![owner.group]).await;
            tell_offline(of).await;
        };
        broker.shard().spawn(told).detach();
    }

    /// Takes partitions offline that cannot continue, as long as the shard runs.
    pub(crate) async fn watch_failures(&self, broker: &Broker) {
        loop {
            self.inner.alarm.notified().await;
            for partition in self.partitions() {
                let (identity, reason) = {
                    let partition = partition.borrow();
                    let Some(reason) = partition.failure() else { continue };
                    (partition.identity().clone(), reason.to_owned())
                };
                broker.cease_coordinator(&identity);
                broker.backlog().look_again();
                let partition = (&*identity.topic, identity.partition);
                self.take_offline(broker, identity.owner, partition, reason);
            }
        }
    }

    /// Takes partitions offline whose records in the log are found to be corrupt, as long as the
    /// shard runs.
    pub(crate) async fn watch_log(&self, broker: &Broker) {
        loop {
            let (owner, corruption) = broker.wal().next_fenced().await;
            if owner.group == META_GROUP {
                rebuild::fenced(broker, &corruption);
            }
            let partition = self.partition(owner.group);
            if let Some(partition) = partition.filter(|it| it.borrow().identity().owner == owner) {
                self.note_corruption(owner.group, &corruption);
                partition.borrow_mut().fail(corruption.to_string());
            }
        }
    }

    /// A replica whose records may be among those that the log has lost is never created again, not
    /// even by a later start.
    async fn fence_if_lost(&self, broker: &Broker, owner: Owner) -> Option<String> {
        let lost = self.inner.lost.get()?;
        let fenced = match broker.wal().fence(owner, lost) {
            Ok(placed) => broker.wal().wait_durable(placed.frame).await,
            Err(error) => Err(error),
        };
        Some(match fenced {
            Ok(()) => format!("{MISSING}: {lost}"),
            Err(error) => error.to_string(),
        })
    }

    async fn start(
        &self,
        broker: &Broker,
        placed: &Placed,
        config: Arc<TopicConfig>,
        recovered: Option<RecoveredReplica>,
    ) -> Result<(), String> {
        let inner = &self.inner;
        let is_clustered = broker.nodes().network().is_some();
        let (log, mut producers) = self.open_log(placed, &config, recovered.as_ref()).await?;
        if inner.shard.is_mutated(Mutation::DedupeWindowOfOne) {
            producers.forget_all_but_the_last();
        }
        let identity = Identity {
            topic_id: placed.topic.id,
            topic: placed.topic.name.clone(),
            partition: placed.number,
            owner: placed.owner,
        };
        let alarm = inner.alarm.clone();
        // In a cluster any partition can get more replicas, and another leader.
        let elections = is_clustered.then(|| inner.elections.clone());
        let mut partition =
            Partition::new(&inner.groups, identity, config, log, producers, alarm, elections);
        partition.validation = broker.inner.validation.clone();
        partition.use_bucket(broker.archive().map(|archive| archive.reader().clone()));
        let partition = Rc::new(RefCell::new(partition));
        let opened = partition.clone();
        let leads = partition.borrow_mut().wait_for_leadership();
        inner.storage.partitions().borrow_mut().insert(placed.owner.group, partition.clone());
        let (groups, owner) = (&inner.groups, placed.owner);
        let created = match recovered {
            Some(replica) => match groups.open(owner, &replica, partition) {
                Ok(Opened::Running) => None,
                Ok(Opened::Fenced(fence)) => return Err(fence.to_string()),
                Err(error) => return Err(error.to_string()),
            },
            None => {
                let (voters, first_term) = (&placed.voters, placed.first_term);
                let created = groups.create(owner, voters, FIRST_INDEX, first_term, partition);
                let created = created.map_err(|error| error.to_string())?;
                campaign_in_turn(broker, (&placed.topic, placed.number), owner);
                Some(created)
            }
        };
        opened.borrow_mut().serve_group(Rc::new(OtherReplicas::new(broker)));
        if placed.voters == [placed.owner.replica] && !is_clustered {
            // When the first entry of its own term is committed, the records that created the group
            // are durable too. This depends only on the log of the shard; if the log fails, the
            // process ends.
            leads.await;
            // It may never be used, and there may be thousands like it.
            groups.release_memory(owner.group);
        } else if let Some(frame) = created {
            // A checkpoint of `__meta` may say that this replica exists as soon as this returns.
            groups.wait_durable(frame).await.map_err(|error| error.to_string())?;
        }
        let failure = opened.borrow().failure().map(str::to_owned);
        failure.map_or(Ok(()), Err)
    }

    /// The partition's log and producers: from the checkpoint, or empty.
    async fn open_log(
        &self,
        placed: &Placed,
        config: &TopicConfig,
        recovered: Option<&RecoveredReplica>,
    ) -> Result<(PartitionLog, ProducerStates), String> {
        let (context, identity) = (self.inner.storage.context(), placed.identity());
        if recovered.is_none() {
            let found = context.has_segments(&identity).await.map_err(|error| error.to_string())?;
            if found {
                return Err(format!("{MISSING}, and its directory has segments"));
            }
        }
        let segments = segment_config(config);
        let staged = recovered.map(staged_entries).unwrap_or_default();
        let checkpoint = match recovered.and_then(|replica| replica.checkpoint.as_ref()) {
            Some((_, _, body)) => {
                let (_, app) = raft::decode_checkpoint(body).map_err(|error| error.to_string())?;
                // The first checkpoint of a group contains nothing of the partition.
                Some(app).filter(|app| !app.is_empty())
            }
            None => None,
        };
        let Some(checkpoint) = checkpoint else {
            let (index, term) = (FIRST_INDEX, placed.first_term);
            let log = PartitionLog::create(context, identity, segments, index, term, &staged);
            log.verify_staged(&staged).await.map_err(|error| error.to_string())?;
            return Ok((log, ProducerStates::new(FIRST_INDEX)));
        };
        let opened = PartitionLog::open(context, identity, segments, &checkpoint, &staged).await;
        let opened = opened.map_err(|error| error.to_string())?;
        opened.log.verify_staged(&staged).await.map_err(|error| error.to_string())?;
        let producers = ProducerStates::restore(&opened.producers).map_err(|error| {
            format!("the producer states in its checkpoint are invalid: {error}")
        })?;
        Ok((opened.log, producers))
    }

    /// Handles replicas that the log contains and the image does not. Their topics were deleted,
    /// and a crash prevented their tombstones, so those are written now; existing tombstones are
    /// not needed any more. If the group id was never assigned, the topic was not deleted: the
    /// metadata has lost changes.
    fn drop_unclaimed(&self, broker: &Broker, image: &Image, known: &Image) {
        let unclaimed = std::mem::take(&mut *self.inner.recovered.borrow_mut());
        for (owner, replica) in unclaimed {
            if !image.has_given_replica(owner.replica) {
                tracing::error!(
                    "the write-ahead log contains {owner}, but the metadata does not know this \
                     group: the metadata has lost its last changes; the data of the group is kept"
                );
                self.inner.has_unknown_replicas.set(true);
                continue;
            }
            // The files of deleted topics are removed as a whole.
            let files = image.partition_by_group(owner.group).map(|found| {
                PartitionIdentity::new(*found.topic.id.0.as_bytes(), found.number, owner)
            });
            let forgets = broker.shard().is_mutated(Mutation::ForgetMovedReplica);
            let files = files.filter(|_| !(forgets && replica.tombstone));
            let is_gone = known.has_given_replica(owner.replica) && !names(known, owner);
            let is_set_aside =
                files.is_some_and(|it| Reason::of(broker, image, &it, false).is_some());
            // An additional data directory may have been offline when the files were removed.
            if replica.tombstone && is_gone && !is_set_aside && broker.options().has_one_data_dir()
            {
                // The checkpoint of `__meta` does not contain it any more. If its removal was
                // interrupted, `leftovers.rs` finds the files.
                broker.wal().forget(owner);
                continue;
            }
            // This fails only if the log has failed, and then the process ends.
            if !replica.tombstone && self.bury(broker, owner).is_err() {
                continue;
            }
            let Some(identity) = files else {
                self.inner.buried.borrow_mut().push((owner, image.version()));
                continue;
            };
            let reason = Reason::of(broker, image, &identity, true);
            remove_files(broker, identity, None, reason, (broker.wal().newest(), image.version()));
        }
    }

    /// The checkpoint of `__meta` includes the image with this version. So replicas that were
    /// removed up to then cannot be created again, and their tombstones are removed from the log.
    fn forget_buried(&self, wal: &Wal, version: u64) {
        self.inner.buried.borrow_mut().retain(|(owner, since)| {
            let done = *since <= version;
            if done {
                wal.forget(*owner);
            }
            !done
        });
    }
}

/// Removes the files of a replica in the background, once the frame of its tombstone is durable. The
/// tombstone stays until they are gone, so that a restart continues. `version` is that of an image
/// without the replica.
fn remove_files(
    broker: &Broker,
    identity: PartitionIdentity,
    log: Option<PartitionLog>,
    reason: Option<Reason>,
    (frame, version): (FrameNumber, u64),
) {
    let of = broker.clone();
    let files = async move {
        if of.wal().wait_durable(frame).await.is_err() {
            return;
        }
        match remove_replica(&of, &identity, log, reason).await {
            Ok(()) => {
                of.partition_table().inner.buried.borrow_mut().push((identity.owner, version))
            }
            Err(error) => tracing::warn!(
                "cannot remove the files of a former replica; the next start tries again: {error}"
            ),
        }
    };
    broker.shard().spawn(files).detach();
}

/// Removes the files of a replica whose tombstone is durable. With a `reason`, they are set aside.
async fn remove_replica(
    broker: &Broker,
    identity: &PartitionIdentity,
    log: Option<PartitionLog>,
    reason: Option<Reason>,
) -> std::io::Result<()> {
    if let Some(reason) = reason {
        log.iter().for_each(PartitionLog::abandon);
        set_aside::keep(broker, identity, reason).await?;
    }
    match log {
        Some(log) => log.remove().await,
        None => broker.partition_table().storage().context().remove_unopened(identity).await,
    }
}

/// Has the other nodes told which replicas of this one cannot be used.
async fn tell_offline(broker: Broker) {
    broker.call(META_SHARD, |broker| async move { broker.nodes().tell_again() }).await;
}

/// Whether the metadata have this replica.
fn names(image: &Image, owner: Owner) -> bool {
    let found = image.partition_by_group(owner.group);
    found.is_some_and(|it| it.partition.replicas.iter().any(|placed| placed.id == owner.replica))
}

impl Placed {
    fn identity(&self) -> PartitionIdentity {
        PartitionIdentity::new(*self.topic.id.0.as_bytes(), self.number, self.owner)
    }
}
