//! The state of a streams group. What is stored changes only by [`Group::replay_streams`]. Pure.

use std::collections::BTreeMap;
use std::rc::Rc;

use rt::Instant;

use super::layout::Layout;
use super::records::{Holding, Profile, Progress, StreamsRecord};
use super::{Role, Task, Tasks, Topology};
use crate::consumer_groups::alarms::Alarm;
use crate::consumer_groups::coordinator::{Coordinator, Turn};
use crate::consumer_groups::group::Group;
use crate::consumer_groups::memory::{ITEM_BYTES, MEMBER_BYTES};
use crate::consumer_groups::types::{Commit, CommittedOffset, GroupError};
use crate::flexible::Flexible;

/// A task in a map or a list.
pub(super) const TASK_BYTES: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct StreamsGroup {
    pub(super) topology: Topology,
    /// The subtopology that reads a topic.
    pub(super) readers: BTreeMap<String, u16>,
    topology_bytes: usize,
    /// Rises when members, topics or the number of standbys change.
    pub(super) epoch: i32,
    /// The epoch for which the targets were computed.
    pub(super) assignment_epoch: i32,
    pub(super) members: BTreeMap<Rc<str>, StreamsMember>,
    /// With the version of the catalog from which it was derived.
    pub(super) layout: Option<(u64, Rc<Layout>)>,
    /// `None` until the first heartbeat at this coordinator.
    pub(super) standby_replicas: Option<usize>,
    /// The assignor does not run before this time, for this reason.
    pub(super) delay: Option<(Instant, &'static str)>,
    /// Random, and replaced when an endpoint or its tasks change. A counter could repeat a number after a failover.
    pub(super) endpoint_epoch: i32,
    /// The member that has asked the application to shut down. It lasts until the group is empty.
    pub(super) stopped_by: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct StreamsMember {
    pub profile: Profile,
    pub progress: Progress,
    pub target: Tasks,
    /// The offsets and the end offsets of the changelogs, as the member has reported them.
    pub offsets: [BTreeMap<Task, i64>; 2],
    pub session: Alarm,
    pub rebalance: Alarm,
}

impl Holding {
    pub(super) fn find(sorted: &[Holding], task: Task) -> Option<&Holding> {
        sorted.binary_search_by_key(&task, Holding::task).ok().map(|at| &sorted[at])
    }

    pub(super) fn task(&self) -> Task {
        (self.subtopology, self.partition)
    }

    pub(super) fn role(&self) -> Role {
        if self.is_active {
            Role::Active
        } else {
            Role::Standby
        }
    }

    pub(super) fn is_in(&self, tasks: &Tasks) -> bool {
        tasks.get(&self.task()) == Some(&self.role())
    }
}

impl Progress {
    pub(super) fn held(&self) -> impl Iterator<Item = &Holding> {
        self.assigned.iter().chain(&self.revoking)
    }

    /// A task that is being demoted is still active.
    pub(super) fn holding(&self, task: Task) -> Option<&Holding> {
        Holding::find(&self.revoking, task).or_else(|| Holding::find(&self.assigned, task))
    }

    /// Whether the member may run a task in this role. It may not yet know of a promotion.
    pub(super) fn permits(&self, task: Task, role: Role) -> bool {
        Holding::find(&self.assigned, task).is_some_and(|it| it.is_active || role == Role::Standby)
    }

    pub(super) fn tasks(&self) -> Tasks {
        self.assigned.iter().map(|it| (it.task(), it.role())).collect()
    }
}

impl Profile {
    pub(super) fn kept_bytes(&self, id: &str) -> usize {
        2 * MEMBER_BYTES + 2 * id.len() + self.tags.len() * ITEM_BYTES + self.encode().len()
    }
}

impl StreamsMember {
    pub(super) fn reported_bytes(&self) -> usize {
        self.offsets.iter().map(|it| it.len() * TASK_BYTES).sum()
    }

    pub(super) fn is_reconciled(&self, epoch: i32) -> bool {
        let Progress { assigned, revoking, .. } = &self.progress;
        let assigned = assigned.iter().map(|it| (it.task(), it.role()));
        let target = self.target.iter().map(|(task, role)| (*task, *role));
        self.progress.epoch == epoch && revoking.is_empty() && assigned.eq(target)
    }
}

/// The layout and the index of readers repeat its names.
pub(super) fn topology_bytes(topology: &Topology) -> usize {
    let items = topology.subtopologies.iter().map(|it| {
        let internal = it.state_changelog_topics.iter().chain(&it.repartition_source_topics);
        2 + it.topics().count()
            + it.copartition_groups.len()
            + internal.map(|it| it.configs.len()).sum::<usize>()
    });
    3 * (topology.encode().len() + items.sum::<usize>() * ITEM_BYTES)
}

impl Group {
    /// Applies a record. Compaction removes records one by one, so any of the earlier ones may be missing.
    fn replay_streams(&mut self, record: StreamsRecord) {
        use StreamsRecord as R;
        let is_tombstone =
            matches!(record, R::Epoch(None) | R::Profile(_, None) | R::Progress(_, None));
        if record == R::Topology(None) || is_tombstone && self.streams.is_none() {
            self.streams = None;
            return;
        }
        if matches!(record, R::Epoch(Some(_))) {
            self.empty_time.outdate();
        }
        let group = self.streams.get_or_insert_default();
        match record {
            R::Topology(topology) => group.set_topology(topology.unwrap_or_default()),
            R::Epoch(epoch) => group.epoch = epoch.unwrap_or(0),
            R::Profile(id, Some(it)) => group.members.entry(id.into()).or_default().profile = it,
            R::Profile(id, None) => drop(group.members.remove(id.as_str())),
            R::Progress(id, Some(it)) => group.members.entry(id.into()).or_default().progress = it,
            R::Progress(id, None) => group
                .members
                .get_mut(id.as_str())
                .into_iter()
                .for_each(|it| it.progress = Progress::default()),
        }
    }
}

impl StreamsGroup {
    fn set_topology(&mut self, topology: Topology) {
        let all = (0..).zip(&topology.subtopologies);
        self.readers =
            all.flat_map(|(at, it)| it.inputs().map(move |name| (name.clone(), at))).collect();
        (self.topology_bytes, self.topology, self.layout) =
            (topology_bytes(&topology), topology, None);
    }

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn state(&self) -> &'static str {
        match self.stable_epoch() {
            _ if self.members.is_empty() => "Empty",
            _ if self.layout.as_ref().is_none_or(|(_, it)| it.status.is_some()) => "NotReady",
            Some(_) => "Stable",
            None if self.epoch > self.assignment_epoch => "Assigning",
            None => "Reconciling",
        }
    }

    pub(crate) fn stable_epoch(&self) -> Option<i32> {
        self.members.values().all(|it| it.is_reconciled(self.epoch)).then_some(self.epoch)
    }

    pub(crate) fn reads(&self, topic: &str) -> bool {
        self.readers.contains_key(topic)
    }

    /// The client id and the host of a member.
    pub(crate) fn client(&self, id: &str) -> Option<(&String, &String)> {
        self.members.get(id).map(|it| (&it.profile.client_id, &it.profile.client_host))
    }

    pub(crate) fn kept_bytes(&self) -> usize {
        let member = |(id, it): (&Rc<str>, &StreamsMember)| {
            let tasks = it.target.len() + it.progress.assigned.len() + it.progress.revoking.len();
            it.profile.kept_bytes(id) + it.reported_bytes() + tasks * TASK_BYTES
        };
        MEMBER_BYTES + self.topology_bytes + self.members.iter().map(member).sum::<usize>()
    }

    /// A member may commit with an earlier epoch for tasks that it has held since then.
    pub(crate) fn check_committer(&self, request: &Commit) -> Result<(), GroupError> {
        let progress = &self.member(&request.member_id, None)?.progress;
        if !request.knows_group_id_not_found {
            return Err(GroupError::CommitVersionTooOld);
        }
        let has_held = |offset: &CommittedOffset| {
            let held = self
                .readers
                .get(&offset.topic)
                .and_then(|at| progress.holding((*at, offset.partition)));
            held.is_some_and(|it| {
                it.is_active && (it.since..progress.epoch).contains(&request.generation)
            })
        };
        let is_valid = request.generation == progress.epoch || request.offsets.iter().all(has_held);
        is_valid.then_some(()).ok_or(GroupError::StaleMemberEpoch)
    }

    /// The member from which a request comes.
    pub(super) fn member(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Result<&StreamsMember, GroupError> {
        let is_it = |it: &&StreamsMember| {
            instance_id.is_none() || it.profile.instance_id.as_deref() == instance_id
        };
        self.members.get(id).filter(is_it).ok_or_else(|| match self.static_member(instance_id) {
            Some(_) => GroupError::FencedInstanceId,
            None => GroupError::UnknownMemberId,
        })
    }

    pub(super) fn static_member(&self, instance_id: Option<&str>) -> Option<Rc<str>> {
        let wanted = Some(instance_id?);
        self.members
            .iter()
            .find(|(_, it)| it.profile.instance_id.as_deref() == wanted)
            .map(|(id, _)| id.clone())
    }

    pub(super) fn subtopology(&self, id: &str) -> Option<u16> {
        self.topology
            .subtopologies
            .binary_search_by(|it| it.id.as_str().cmp(id))
            .ok()
            .map(|at| at as u16)
    }
}

impl Turn<'_> {
    pub(super) fn streams(&mut self) -> &mut StreamsGroup {
        self.group.streams.as_mut().expect("it is a streams group")
    }

    /// Changes the group, and writes the change to the log.
    pub(super) fn write_streams(&mut self, record: StreamsRecord) {
        self.encoded.push(record.encode(&self.group.id));
        self.group.replay_streams(record);
    }

    /// Removes the records of a streams group without members, if it is one. The offsets stay.
    pub(crate) fn dissolve_streams(&mut self) {
        if self.group.streams.is_some() {
            self.write_streams(StreamsRecord::Epoch(None));
            self.write_streams(StreamsRecord::Topology(None));
        }
    }
}

impl Coordinator {
    pub(crate) fn replay_streams(&mut self, group: &str, record: StreamsRecord) {
        self.group_or_new(group).replay_streams(record);
        self.drop_if_vacant(group);
    }
}
