//! One cycle of the backup: takes a snapshot of the cluster, has the leaders upload, and says what the next restore point changes.
//!
//! A restore point is *consistent* if every partition has had a confirmed leader at the cluster snapshot, and has been uploaded up to it.
//! One whose majority is on cleanly stopped nodes needs neither (`bucket/frozen.rs`).
//! For a partition of `__transaction_state` the first is enough: that topic is not copied, because a restore aborts
//! all transactions that are open.

use std::collections::BTreeMap;

use backup::format::{Changes, Deleted, PartitionState, TopicChanges};
use backup::Catalog;
use coordinators::transactions::TRANSACTIONS_TOPIC;
use metadata::{Image, NodeId, Partition, State, Topic, OWNERSHIP_LEVEL};
use wal::GroupId;

use crate::backup::bucket::cluster_snapshot::Step;
use crate::backup::bucket::rpcs::{self, NoUpload, Standings};
use crate::backup::bucket::upload::{self, Behind};
use crate::backup::bucket::Bucket;
use crate::shard::Broker;

/// The partitions that are looked at before other tasks run.
const PARTITIONS_AT_ONCE: usize = 1024;

pub(super) struct Cycle {
    /// The metadata at the cluster snapshot.
    pub state: State,
    pub changes: Changes,
    /// The reason of the first one names its partition.
    pub behind: Vec<Behind>,
    /// A node does not get to the catalog by the restore points, so the next one is to be full.
    pub wants_full: bool,
}

/// `None` if this node does not lead `__meta` any more.
pub(super) async fn run(broker: &Broker, catalog: &Catalog) -> Option<Cycle> {
    let (id, all) = (broker.shard().random(), rpcs::live_nodes(broker));
    let state = take_cluster_snapshot(broker, id, &all).await?;
    let standings = rt::join_all(all.iter().map(|node| rpcs::standings(broker, *node, id))).await;
    let standings = all.iter().zip(standings).filter_map(|(node, it)| Some((*node, it?))).collect();
    let image = state.image();
    let (led, mut behind) = confirm(broker, (&image, catalog), &standings).await;
    let uploads =
        led.iter().map(|(node, groups)| rpcs::upload(broker, *node, (id, catalog), groups));
    let (mut changes, mut states, mut wants_full) = (Changes::default(), BTreeMap::new(), false);
    for ((node, groups), outcome) in led.iter().zip(rt::join_all(uploads).await) {
        let why = match outcome {
            Ok(report) => {
                changes.packs.extend(report.packs);
                states.extend(report.states);
                behind.extend(report.behind);
                continue;
            }
            Err(NoUpload::Failed(why)) => why,
            Err(NoUpload::OtherCatalog) => {
                wants_full = true;
                "it sees other points, and all nodes must have the same bucket or shared directory"
                    .to_owned()
            }
        };
        let reason = format!("node {node} has uploaded nothing: {why}");
        behind.extend(groups.iter().map(|group| Behind {
            group: *group,
            bytes: 0,
            reason: reason.clone(),
        }));
    }
    // A topic that was deleted meanwhile is left out, so that it cannot spoil the restore point.
    let now = broker.controller().image();
    behind.retain(|it| now.partition_by_group(it.group).is_some());
    upload::put_losses_first(&mut behind);
    for first in behind.iter_mut().take(1) {
        let found = now.partition_by_group(first.group).expect("the others were removed");
        first.reason = format!("{}-{}: {}", found.topic.name, found.number, first.reason);
    }
    list_changes(catalog, (&image, &now), &states, &mut changes);
    Some(Cycle { state, changes, behind, wants_full })
}

/// Has all nodes note the ends of their partitions, with all or nothing of each commit. Returns the metadata of that moment.
async fn take_cluster_snapshot(broker: &Broker, id: u64, all: &[NodeId]) -> Option<State> {
    let mut nodes = all.to_vec();
    let mut take = async |step| {
        let taken =
            rt::join_all(nodes.iter().map(|node| rpcs::step(broker, *node, id, step))).await;
        let mut taken = taken.into_iter();
        nodes.retain(|_| taken.next() == Some(true));
    };
    // Only from this level on do nodes note their partitions while transactions commit.
    let resumes_early = broker.image().format_level() >= OWNERSHIP_LEVEL;
    take(Step::Pause).await;
    let notes = async {
        take(Step::NoteOffsets).await;
        if !resumes_early {
            take(Step::NoteRecords).await;
        }
        // Also those that have responded too late.
        rt::join_all(all.iter().map(|node| rpcs::step(broker, *node, id, Step::Resume))).await;
        if resumes_early {
            take(Step::NoteRecords).await;
        }
        if broker.state_topics().iter().any(|it| broker.image().topic(it.name).is_some()) {
            take(Step::NoteState).await;
        }
    };
    // Every topic of a committed transaction is in these metadata.
    futures_util::future::join(notes, committed_state(broker)).await.1
}

/// The metadata with all that was committed before this call, if this node leads `__meta`.
pub(super) async fn committed_state(broker: &Broker) -> Option<State> {
    let controller = broker.controller();
    if broker.nodes().network().is_some() {
        let index = broker.groups().read_index(metadata::META_GROUP).await.ok()?;
        while !controller.has_applied(index) {
            broker.shard().sleep(std::time::Duration::from_millis(1)).await;
        }
    }
    Some(controller.state())
}

/// The partitions that each node is to upload, and those that have had no leader.
async fn confirm(
    broker: &Broker,
    (image, catalog): (&Image, &Catalog),
    standings: &BTreeMap<NodeId, Standings>,
) -> (BTreeMap<NodeId, Vec<GroupId>>, Vec<Behind>) {
    let (mut led, mut behind) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    let topics = image.topics().filter(|topic| !image.is_restoring(topic));
    let partitions =
        topics.flat_map(|topic| (0..).zip(&topic.partitions).map(move |it| (topic, it)));
    let mut yielder = rt::Yielder::new(broker.shard(), PARTITIONS_AT_ONCE);
    for (topic, (number, partition)) in partitions {
        let key = is_copied(topic).then_some((topic.id, number));
        let is_frozen =
            |bucket: &Bucket| bucket.has_frozen(broker, (image, catalog), key, partition);
        match leader_of(partition, standings) {
            Some(_) if !is_copied(topic) => {}
            Some(node) => led.entry(node).or_default().push(partition.group),
            None if is_empty(partition, standings) => {}
            None if broker.bucket().is_some_and(is_frozen) => {}
            None => {
                let silent = partition.replicas.iter().find(|it| !standings.contains_key(&it.node));
                let reason = match silent.map(|it| it.node) {
                    Some(node) if broker.nodes().is_alive(node) => {
                        format!("node {node} takes no part: it starts, or has no object store")
                    }
                    _ if is_copied(topic) => "it has had no leader with a majority".to_owned(),
                    _ => "it has had no coordinator, or a commit has lacked markers".to_owned(),
                };
                behind.push(Behind { group: partition.group, bytes: 0, reason });
            }
        }
        yielder.step().await;
    }
    (led, behind)
}

fn is_copied(topic: &Topic) -> bool {
    &*topic.name != TRANSACTIONS_TOPIC
}

/// The node whose note counts: those that are silent are too few to have elected another leader.
fn leader_of(partition: &Partition, standings: &BTreeMap<NodeId, Standings>) -> Option<NodeId> {
    let of = |node| Some((node, *standings.get(&node)?.replicas.get(&partition.group)?));
    let responses = || partition.replicas.iter().filter_map(|replica| of(replica.node));
    let (node, best) = responses().max_by_key(|(_, it)| (it.term, it.is_noted))?;
    let silent = partition.replicas.len() - responses().count();
    (best.is_noted && silent < partition.needed_in_sync(0)).then_some(node)
}

/// Whether no batch can have been committed. A partition that was created a moment ago has no leader yet.
fn is_empty(partition: &Partition, standings: &BTreeMap<NodeId, Standings>) -> bool {
    let has_nothing = |node: &Standings| {
        node.replicas
            .get(&partition.group)
            .map_or(partition.group >= node.first_unknown, |it| it.is_empty)
    };
    let others =
        partition.replicas.iter().filter(|it| !standings.get(&it.node).is_some_and(has_nothing));
    partition.reassignment.is_none() && others.count() < partition.needed_in_sync(0)
}

/// Lists the topics that exist both at the cluster snapshot and now, as far as they differ from the catalog.
fn list_changes(
    catalog: &Catalog,
    (image, now): (&Image, &Image),
    states: &BTreeMap<GroupId, PartitionState>,
    changes: &mut Changes,
) {
    let stays =
        |topic: &&std::sync::Arc<Topic>| is_copied(topic) && now.topic_by_id(topic.id).is_some();
    for topic in image.topics().filter(stays).filter(|topic| !image.is_restoring(topic)) {
        let known = catalog.topics.get(&topic.id).map_or(0, |it| it.partitions.len());
        let state = |(number, partition): (u32, &Partition)| {
            let empty = (number as usize >= known).then(|| PartitionState::empty(0));
            Some((number, states.get(&partition.group).copied().or(empty)?))
        };
        let partitions: Vec<_> = (0..).zip(&topic.partitions).filter_map(state).collect();
        if !partitions.is_empty() {
            changes.topics.push(TopicChanges {
                id: topic.id,
                name: topic.name.to_string(),
                partitions,
            });
        }
    }
    let (point, time_ms) = (catalog.number(), catalog.summary.time_ms);
    for (id, topic) in catalog.topics.iter().filter(|(id, _)| now.topic_by_id(**id).is_none()) {
        changes.removed.push(*id);
        if point > 0 && !metadata::is_internal(&topic.name) {
            changes.deleted.push(Deleted { name: topic.name.clone(), point, time_ms });
        }
    }
}
