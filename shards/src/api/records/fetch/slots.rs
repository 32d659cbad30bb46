//! The partitions that one Fetch looks at, in the order in which they get space in its response.
//!
//! A full request has all from its start. An incremental one adds those of its session that have
//! changed, so its cost does not depend on the quiet ones. On the connection's shard.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::{Image, NodeId, TopicId};
use net::ErrorCode;
use rt::Instant;
use wal::GroupId;

use crate::api::authorization::Caller;
use crate::config::spare_replicas::shown;
use crate::fetch::sessions::{Asked, FullRead, Plan, Sessions, TopicKey};
use crate::fetch::{FetchedPartition, Item};
use crate::partition::watch::Watch;
use crate::shard::cluster_view::ClusterView;
use crate::shard::nodes::view::NodeView;

/// A request with more partitions must name each one once, because each costs a read.
const REPEATS_MAX: usize = 16;

pub(super) struct Consumer<'a> {
    pub caller: Option<Caller>,
    /// Its rack, if it has named one in which this node is not.
    pub other_rack: Option<&'a str>,
    pub read_committed: bool,
    pub knows_followers: bool,
    /// It calls itself a replica, but there is nothing here that it could follow.
    pub is_replica: bool,
}

pub(super) struct Slot {
    pub topic: TopicKey,
    pub partition: i32,
    pub group: Option<GroupId>,
    /// Its index in the watch.
    pub index: usize,
    /// None if it has been refused.
    pub item: Option<Item>,
    pub found: FetchedPartition,
    /// Of the records in `found`.
    pub bytes: usize,
    /// The number of leading slices in `found.records` that have been copied.
    pub copied: usize,
}

pub(super) struct Slots<'a> {
    sessions: &'a RefCell<Sessions>,
    cluster: &'a ClusterView,
    consumer: Consumer<'a>,
    pub all: Vec<Slot>,
    pub watch: Arc<Watch>,
    /// Set in an incremental request.
    session: Option<(i32, FullRead)>,
    /// The places in `all` by index. In a full request the two are equal.
    places: BTreeMap<usize, usize>,
}

impl<'a> Slots<'a> {
    /// Takes the partitions out of the plan.
    pub(crate) fn new(
        sessions: &'a RefCell<Sessions>,
        cluster: &'a ClusterView,
        consumer: Consumer<'a>,
        plan: &mut Plan,
        at: Instant,
    ) -> Self {
        let image_version = cluster.metadata.with_image(Image::version);
        let now = FullRead { at, image_version, read_committed: consumer.read_committed };
        let watch = || sessions.borrow_mut().watch(plan.session_id, now);
        let (watch, session) = match plan.incremental.then(watch).flatten() {
            Some((watch, full_read)) => (watch, Some((plan.session_id, full_read))),
            None => (Watch::new(plan.partitions.len()), None),
        };
        let all = Vec::with_capacity(plan.partitions.len());
        let mut slots =
            Slots { sessions, cluster, consumer, all, watch, session, places: BTreeMap::new() };
        let has_many = plan.partitions.len() > REPEATS_MAX;
        let mut known = BTreeSet::new();
        for (index, asked) in plan.partitions.drain(..).enumerate() {
            let mut slot = slots.resolve(index, asked);
            if has_many && slot.item.is_some_and(|item| !known.insert(item.group)) {
                slot.refuse(ErrorCode::InvalidRequest);
            }
            slots.all.push(slot);
        }
        slots.take_changed();
        slots
    }

    /// The places of the partitions that have changed. `None` if the session has been lost.
    pub(crate) fn take_changed(&mut self) -> Option<Vec<usize>> {
        let Some((id, _)) = self.session else { return Some(self.watch.take()) };
        let changed = self.sessions.borrow().take_changed(id, &self.watch)?;
        let place = |(index, asked)| {
            let place = *self.places.entry(index).or_insert(self.all.len());
            if place == self.all.len() {
                self.all.push(self.resolve(index, asked));
            }
            place
        };
        Some(changed.into_iter().map(place).collect())
    }

    pub(crate) fn finish(mut self) -> Vec<Slot> {
        // After the last read, so that no record is sent that was written after a revocation.
        self.consumer.caller = self.consumer.caller.and_then(Caller::with_newer_image);
        for slot in &mut self.all {
            let denied = ErrorCode::TopicAuthorizationFailed;
            if slot.found.error != denied && self.consumer.is_denied(&slot.topic) {
                slot.refuse(denied);
            }
        }
        if let Some((id, full_read)) = self.session {
            let mut drained = BTreeMap::new();
            for slot in self.all.iter().filter(|it| !it.is_quiet()) {
                match slot.drained_at() {
                    Some(end) => drop(drained.insert(slot.index, end)),
                    None => self.watch.mark(slot.index),
                }
            }
            self.sessions.borrow_mut().finish((id, &self.watch), full_read, drained);
        }
        self.all
    }

    fn resolve(&self, index: usize, (topic, partition, ask): Asked) -> Slot {
        let Slots { cluster, consumer, .. } = self;
        let located = cluster.metadata.with_image(|image| locate(image, &topic, partition));
        let found = FetchedPartition::failed(index, ErrorCode::None);
        let group = located.ok();
        let mut slot =
            Slot { topic, partition, group, index, item: None, found, bytes: 0, copied: 0 };
        match located {
            _ if consumer.is_denied(&slot.topic) => {
                slot.refuse(ErrorCode::TopicAuthorizationFailed)
            }
            Err(error) => slot.refuse(error),
            Ok(_) if consumer.is_replica => slot.refuse(ErrorCode::NotLeaderOrFollower),
            Ok(group) => cluster.metadata.with_image(|image| {
                slot.found.nearer =
                    consumer.other_rack.and_then(|rack| follower_in(rack, cluster, image, group));
                slot.item = slot.found.nearer.is_none().then(|| Item {
                    slot: index,
                    group,
                    ask,
                    read_committed: consumer.read_committed,
                    from_follower: consumer.knows_followers && !cluster.nodes.lags_behind(group),
                    may_be_outdated: cluster.nodes.may_be_outdated(image, group),
                });
            }),
        }
        slot
    }
}

impl Consumer<'_> {
    fn is_denied(&self, topic: &TopicKey) -> bool {
        self.caller.as_ref().is_some_and(|caller| !caller.may_fetch(topic, self.is_replica))
    }
}

impl Slot {
    /// Whether the same request would get nothing until the partition changes.
    fn is_quiet(&self) -> bool {
        let is_at_end = |item: Item| item.ask.fetch_offset >= self.found.end_for(&item);
        self.item.is_some_and(is_at_end) && self.found.error.is_none() && !self.found.ends_wait()
    }

    /// The offset after its records, if a request from there would be quiet.
    fn drained_at(&self) -> Option<i64> {
        // An outdated replica refuses such a request.
        let end = self.found.end_for(&self.item.filter(|item| !item.may_be_outdated)?);
        let is_plain = self.found.error.is_none() && !self.found.ends_wait();
        self.found.next_offset().filter(|next| is_plain && *next == end)
    }

    fn refuse(&mut self, error: ErrorCode) {
        self.item = None;
        self.found = FetchedPartition::failed(self.index, error);
    }
}

pub(crate) fn locate(image: &Image, key: &TopicKey, partition: i32) -> Result<GroupId, ErrorCode> {
    let topic = match key {
        TopicKey::Name(name) => image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition),
        TopicKey::Id(id) => image.topic_by_id(TopicId(*id)).ok_or(ErrorCode::UnknownTopicId),
    };
    topic?.partition(partition).map(|it| it.group).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// A follower in the consumer's rack, if this node leads the partition from another one.
fn follower_in(rack: &str, cluster: &ClusterView, image: &Image, group: GroupId) -> Option<NodeId> {
    cluster.led_in(group)?;
    let found = image.partition_by_group(group)?;
    // The Java consumer retries indefinitely if Metadata does not list its preferred replica.
    let shown = shown(found.topic, found.partition, Some(cluster.nodes.own()));
    cluster.nodes.in_sync(image, group).into_iter().find(|node| {
        let serves = |view: NodeView| view.stays().and(view.wants_clients()).is_ok();
        image.broker(*node).is_some_and(|it| it.rack.as_deref() == Some(rack))
            && serves(cluster.view_of(*node))
            && shown.contains(node)
    })
}
