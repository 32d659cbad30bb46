//! StreamsGroupHeartbeat: how members join, stay and leave. Part of the coordinator; pure.
//!
//! Every check comes before the first change, so a refused heartbeat leaves the group as it was.

use std::rc::Rc;

use kafka_protocol::messages::streams_group_heartbeat_request::TaskOffset;
use kafka_protocol::messages::streams_group_heartbeat_response::Status;
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::group::{topology_bytes, StreamsGroup, TASK_BYTES};
use super::layout::Layout;
use super::records::{Profile, Progress, StreamsRecord};
use super::status::{ASSIGNMENT_DELAYED, SHUTDOWN_APPLICATION, STALE_TOPOLOGY};
use super::{status_with, validation, Role, StreamsError, StreamsHeartbeat, StreamsOutcome, Tasks};
use crate::consumer_groups::consumer_protocol::{Catalog, AWAY, JOIN};
use crate::consumer_groups::coordinator::{check_group_id, Coordinator, Turn};
use crate::consumer_groups::group::duration;
use crate::consumer_groups::history::Why;
use crate::consumer_groups::types::{GroupError, Now};
use crate::journal::max_bytes;

const TOPOLOGY_CHANGED: &str =
    "The topology differs from that of the running members. Stop all of them first.";
const INITIAL_DELAY: &str = "Assignment delayed due to the configured initial rebalance delay.";

/// A heartbeat of a member that joins or stays, after its checks.
struct Accepted {
    profile: Profile,
    /// The static member whose place it takes.
    replaces: Option<Rc<str>>,
    has_new_topology: bool,
    layout: Rc<Layout>,
    owned: Option<Tasks>,
}

impl Coordinator {
    pub(crate) fn streams_heartbeat(
        &mut self,
        now: Now,
        mut beat: StreamsHeartbeat,
    ) -> Result<StreamsOutcome, StreamsError> {
        validation::check(&beat)?;
        beat.topology.iter_mut().for_each(|it| it.subtopologies.sort_by(|a, b| a.id.cmp(&b.id)));
        let (request, none) = (&beat.request, StreamsGroup::default());
        let (name, group) =
            (request.group_id.as_str(), self.streams_group_for(request)?.unwrap_or(&none));
        if request.member_epoch < JOIN {
            group.member(&request.member_id, request.instance_id.as_deref())?;
            return Ok(self.turn(name, now).expect("it has the member").leave_streams(request));
        }
        let accepted = group.accept(&beat, &*self.catalog)?;
        self.check_streams_capacity(group, &beat, &accepted)?;
        self.group_or_new(name);
        let mut turn = self.turn(name, now).expect("the group was created above");
        let records = turn.encoded.len();
        let outcome = turn.stay_in_streams(&beat, accepted);
        if turn.encoded.len() == records
            && request.task_offsets.is_none()
            && request.task_end_offsets.is_none()
        {
            self.members_are_unchanged(name);
        }
        Ok(outcome)
    }

    /// A heartbeat is rejected because the log is behind. The member is alive, so its timeouts start again.
    pub(crate) fn streams_heartbeat_refused(
        &mut self,
        now: Now,
        request: &StreamsGroupHeartbeatRequest,
    ) {
        let turn = self.turn(&request.group_id, now).filter(|it| it.group.streams.is_some());
        turn.into_iter().for_each(|mut it| it.time_streams_member(&request.member_id, true));
    }

    /// `None` if the group is new, or a classic one without members.
    fn streams_group_for(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Option<&StreamsGroup>, GroupError> {
        check_group_id(&request.group_id)?;
        let Some(group) = self.groups.get(request.group_id.as_str()) else { return Ok(None) };
        let is_free = group.is_empty() && group.consumers.is_none() && group.share_group.is_none();
        (is_free || group.streams.is_some())
            .then_some(group.streams.as_deref())
            .ok_or(GroupError::GroupIdNotFound)
    }

    fn check_streams_capacity(
        &self,
        group: &StreamsGroup,
        beat: &StreamsHeartbeat,
        accepted: &Accepted,
    ) -> Result<(), GroupError> {
        let (request, id) = (&beat.request, beat.request.member_id.as_str());
        let known = group.members.get(accepted.replaces.as_deref().unwrap_or(id));
        if known.is_none() && group.size() >= beat.max_size {
            return Err(GroupError::GroupMaxSizeReached);
        }
        let topology = beat.topology.as_ref().filter(|_| accepted.has_new_topology);
        let profile = StreamsRecord::Profile(id.to_owned(), Some(accepted.profile.clone()));
        let records = [profile, StreamsRecord::Topology(topology.cloned())];
        if records.iter().any(|it| max_bytes(&it.encode(&request.group_id)) > self.batch_max_bytes)
        {
            return Err(GroupError::GroupTooLarge);
        }
        let reported = [&request.task_offsets, &request.task_end_offsets].into_iter().flatten();
        let reported = reported.map(|it| it.len() * TASK_BYTES).sum::<usize>();
        let tasks =
            accepted.layout.tasks.iter().sum::<i32>() as usize * (1 + beat.standby_replicas);
        let bytes = accepted
            .profile
            .kept_bytes(id)
            .saturating_sub(known.map_or(0, |it| it.profile.kept_bytes(id)))
            + topology.map_or(0, topology_bytes)
            + if group.size() == 0 { 2 * tasks * TASK_BYTES } else { 0 };
        // A running member is not refused for the offsets of the group's own tasks.
        let is_usual =
            known.is_some_and(|it| reported <= it.reported_bytes().max(2 * tasks * TASK_BYTES));
        self.check_capacity(&request.group_id, bytes + if is_usual { 0 } else { reported })
    }
}

impl StreamsGroup {
    fn accept(
        &self,
        beat: &StreamsHeartbeat,
        catalog: &dyn Catalog,
    ) -> Result<Accepted, StreamsError> {
        let request = &beat.request;
        let differs = |it: &&_| **it != self.topology || self.epoch == 0;
        let new = beat.topology.as_ref().filter(differs);
        let new = new.filter(|it| it.epoch >= self.topology.epoch || self.members.is_empty());
        if new.is_some() && !self.members.is_empty() {
            return Err(GroupError::InvalidRequest(TOPOLOGY_CHANGED).into());
        }
        let (replaces, owned) = match request.member_epoch {
            JOIN => (self.check_joiner(request)?, Some(Tasks::new())),
            _ => (None, self.check_stayer(request)?),
        };
        let layout = match &self.layout {
            Some((version, layout)) if new.is_none() && *version == catalog.version() => {
                layout.clone()
            }
            _ => Rc::new(Layout::of(new.unwrap_or(&self.topology), catalog)?),
        };
        Ok(Accepted {
            profile: self.profile_after(beat),
            replaces,
            has_new_topology: new.is_some(),
            layout,
            owned,
        })
    }

    /// Returns the static member that this one replaces.
    fn check_joiner(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Option<Rc<str>>, GroupError> {
        let other = self
            .static_member(request.instance_id.as_deref())
            .filter(|id| **id != *request.member_id);
        let is_free = |id| {
            self.members[id].progress.epoch == AWAY
                && !self.members.contains_key(request.member_id.as_str())
        };
        other
            .as_ref()
            .is_none_or(is_free)
            .then(|| other.clone())
            .ok_or(GroupError::UnreleasedInstanceId)
    }

    /// Returns the tasks that the member says it owns.
    fn check_stayer(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Option<Tasks>, GroupError> {
        let progress = &self.member(&request.member_id, request.instance_id.as_deref())?.progress;
        let mut owned = request.active_tasks.as_ref().map(|_| Tasks::new());
        let lists = [
            (&request.warmup_tasks, Role::Standby),
            (&request.standby_tasks, Role::Standby),
            (&request.active_tasks, Role::Active),
        ];
        for (list, role) in lists {
            for ids in list.iter().flatten() {
                let unknown =
                    GroupError::InvalidRequest("A task belongs to no subtopology of the topology.");
                let at = self.subtopology(&ids.subtopology_id).ok_or(unknown)?;
                owned
                    .get_or_insert_default()
                    .extend(ids.partitions.iter().map(|number| ((at, *number), role)));
            }
        }
        let owns_no_more =
            |owned: &Tasks| owned.iter().all(|(task, role)| progress.permits(*task, *role));
        let has_missed_response = request.member_epoch == progress.previous_epoch
            && request.member_epoch < progress.epoch;
        let is_valid = request.member_epoch == progress.epoch
            || has_missed_response && owned.as_ref().is_some_and(owns_no_more);
        is_valid.then_some(owned).ok_or(GroupError::FencedMemberEpoch)
    }

    fn profile_after(&self, beat: &StreamsHeartbeat) -> Profile {
        let request = &beat.request;
        let known =
            self.members.get(request.member_id.as_str()).filter(|_| request.member_epoch != JOIN);
        let known = known.map(|it| it.profile.clone()).unwrap_or_default();
        Profile {
            instance_id: request.instance_id.as_deref().map(str::to_owned).or(known.instance_id),
            rack: request.rack_id.as_deref().map(str::to_owned).or(known.rack),
            client_id: beat.client_id.clone(),
            client_host: beat.client_host.clone(),
            process_id: request
                .process_id
                .as_deref()
                .map(str::to_owned)
                .unwrap_or(known.process_id),
            endpoint: request.user_endpoint.as_ref().map(Into::into).or(known.endpoint),
            tags: request
                .client_tags
                .as_ref()
                .map_or(known.tags, |it| it.iter().map(Into::into).collect()),
            topology_epoch: beat.topology.as_ref().map_or(known.topology_epoch, |it| it.epoch),
            rebalance_timeout_ms: Some(request.rebalance_timeout_ms)
                .filter(|it| *it >= 0)
                .unwrap_or(known.rebalance_timeout_ms),
            session_timeout_ms: beat.session_timeout_ms,
        }
    }

    fn note_offsets(&mut self, request: &StreamsGroupHeartbeatRequest) {
        let entry = |it: &TaskOffset| {
            Some(((self.subtopology(&it.subtopology_id)?, it.partition), it.offset))
        };
        let lists = [&request.task_offsets, &request.task_end_offsets];
        let reported =
            lists.map(|list| list.as_ref().map(|it| it.iter().filter_map(entry).collect()));
        let member = self.members.get_mut(request.member_id.as_str()).expect("it was added");
        for (kept, new) in member.offsets.iter_mut().zip(reported) {
            *kept = new.unwrap_or_else(|| std::mem::take(kept));
        }
    }

    fn statuses(&self, id: &str, layout: &Layout) -> Vec<Status> {
        let (own, current) = (self.members[id].profile.topology_epoch, self.topology.epoch);
        let stale = (own < current).then(|| {
            status_with(
                STALE_TOPOLOGY,
                format!(
                "The member's topology epoch {own} is behind the group's topology epoch {current}."
            ),
            )
        });
        let delay = self.delay.filter(|_| self.epoch > self.assignment_epoch);
        let delay = delay.map(|(_, why)| status_with(ASSIGNMENT_DELAYED, why.to_owned()));
        let stop = self.stopped_by.as_ref().map(|id| status_with(SHUTDOWN_APPLICATION, format!("Streams group member {id:.255} encountered a fatal error and requested a shutdown for the entire application.")));
        [stale, delay, layout.status.clone(), stop].into_iter().flatten().collect()
    }
}

impl Turn<'_> {
    fn stay_in_streams(&mut self, beat: &StreamsHeartbeat, accepted: Accepted) -> StreamsOutcome {
        let Accepted { profile, replaces, has_new_topology, layout, owned } = accepted;
        let (request, id) = (&beat.request, beat.request.member_id.as_str());
        if self.group.streams.is_none() {
            // The group is new, or a classic one without members. Its committed offsets are kept.
            self.delete();
            self.group.clear_classic();
        }
        if has_new_topology {
            self.write_streams(StreamsRecord::Topology(beat.topology.clone()));
        }
        let delay_end = self.now.mono + duration(beat.initial_delay_ms);
        let group = self.streams();
        if group.members.is_empty() {
            // A member epoch of 0 would mean "join".
            (group.assignment_epoch, group.delay) =
                (group.epoch.max(1), Some((delay_end, INITIAL_DELAY)));
        }
        self.update_streams_member(request, profile, replaces);
        let group = self.streams();
        group.note_offsets(request);
        group.note_shutdown(request);
        self.update_targets(beat, &layout);
        let has_changed = self.reconcile_tasks(id, owned.as_ref());
        self.time_streams_member(id, has_changed);
        let group = self.streams();
        let progress = &group.members[id].progress;
        let has_missed = progress.epoch != request.member_epoch
            || owned.is_some_and(|it| it != progress.tasks());
        let lacks_endpoints = request.endpoint_information_epoch != group.endpoint_epoch;
        let mut response = StreamsGroupHeartbeatResponse::default()
            .with_member_epoch(progress.epoch)
            .with_status(Some(group.statuses(id, &layout)))
            .with_endpoint_information_epoch(group.endpoint_epoch)
            .with_partitions_by_user_endpoint(lacks_endpoints.then(|| group.endpoints(&layout)));
        if has_changed || has_missed {
            let tasks = progress.tasks();
            response.active_tasks = Some(group.task_ids(&tasks, Role::Active));
            response.standby_tasks = Some(group.task_ids(&tasks, Role::Standby));
            response.warmup_tasks = Some(Vec::new());
        }
        // Topics are created with the caller's permissions, so only those of its own topology.
        let is_own_topology = group.members[id].profile.topology_epoch == group.topology.epoch;
        let missing_topics = if is_own_topology { layout.missing.clone() } else { Vec::new() };
        StreamsOutcome { response, missing_topics }
    }

    /// A member that joins owns nothing. One that was known, or replaces a static member, keeps the target.
    fn update_streams_member(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        profile: Profile,
        replaces: Option<Rc<str>>,
    ) {
        let id = request.member_id.as_str();
        let known = self.streams().members.get(replaces.as_deref().unwrap_or(id));
        if known.is_some_and(|it| it.profile == profile) && request.member_epoch != JOIN {
            return;
        }
        let why = known.map_or(Some(Why::Joined), |it| {
            (it.profile.process_id != profile.process_id).then_some(Why::Returned)
        });
        let (target, has_endpoint) =
            known.map(|it| (it.target.clone(), it.profile.endpoint.is_some())).unwrap_or_default();
        if has_endpoint || profile.endpoint.is_some() {
            self.endpoints_have_changed();
        }
        replaces.into_iter().for_each(|old| self.forget_streams_member(&old));
        if why.is_some() {
            self.raise_streams_epoch();
        }
        self.write_streams(StreamsRecord::Profile(id.to_owned(), Some(profile)));
        let member = self.streams().members.get_mut(id).expect("it was just written");
        member.target = target;
        if request.member_epoch == JOIN && member.progress != Progress::default() {
            self.write_streams(StreamsRecord::Progress(id.to_owned(), None));
        }
        why.into_iter().for_each(|why| self.because(why, Some(id)));
    }

    fn leave_streams(&mut self, request: &StreamsGroupHeartbeatRequest) -> StreamsOutcome {
        let id = request.member_id.as_str();
        self.streams().note_shutdown(request);
        if request.member_epoch == AWAY {
            let progress = self.streams().members[id].progress.clone();
            let progress = Progress { epoch: AWAY, revoking: Vec::new(), ..progress };
            self.write_streams(StreamsRecord::Progress(id.to_owned(), Some(progress)));
            self.time_streams_member(id, true);
        } else {
            self.remove_streams_member(id, Why::Left);
        }
        let response = StreamsGroupHeartbeatResponse::default()
            .with_member_epoch(request.member_epoch)
            .with_status(Some(Vec::new()));
        StreamsOutcome { response, missing_topics: Vec::new() }
    }
}

impl StreamsGroup {
    fn note_shutdown(&mut self, request: &StreamsGroupHeartbeatRequest) {
        if request.shutdown_application {
            self.stopped_by.get_or_insert_with(|| format!("{:.255}", request.member_id));
        }
    }
}
