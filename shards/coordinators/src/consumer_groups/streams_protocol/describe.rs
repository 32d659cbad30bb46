//! A streams group and its tasks as responses show them. Getters of the coordinator; pure.

use std::collections::BTreeMap;

use net::streams::{
    Assignment, DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology,
    EndpointPartitions, Subtopology, TaskIds, TaskOffset, TopicInfo, TopicPartitions,
};

use super::group::{StreamsGroup, StreamsMember};
use super::layout::Layout;
use super::{Role, Task, Tasks, ASSIGNOR};
use crate::by_topic;
use crate::consumer_groups::coordinator::{check_group_id, Coordinator};
use crate::consumer_groups::types::GroupError;

impl Coordinator {
    pub fn describe_streams_group(&self, name: &str) -> Result<DescribedGroup, GroupError> {
        check_group_id(name)?;
        let group = self
            .groups
            .get(name)
            .and_then(|it| it.streams.as_ref())
            .ok_or(GroupError::GroupIdNotFound)?;
        let counted = |topics: &[TopicInfo]| {
            let count =
                |name| group.layout.as_ref().and_then(|(_, it)| it.counts.get(name).copied());
            topics
                .iter()
                .map(|it| TopicInfo {
                    partitions: count(it.name.as_str()).unwrap_or(it.partitions),
                    ..it.clone()
                })
                .collect()
        };
        let subtopologies = group.topology.subtopologies.iter().map(|it| DescribedSubtopology {
            id: it.id.clone(),
            source_topics: it.source_topics.clone(),
            repartition_sink_topics: it.repartition_sink_topics.clone(),
            state_changelog_topics: counted(&it.state_changelog_topics),
            repartition_source_topics: counted(&it.repartition_source_topics),
        });
        Ok(DescribedGroup {
            group_state: group.state().to_owned(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            topology: Some(DescribedTopology {
                epoch: group.topology.epoch,
                subtopologies: Some(subtopologies.collect()),
            }),
            members: group.members.iter().map(|(id, it)| group.described(id, it)).collect(),
            assignor_name: Some(ASSIGNOR.to_owned()),
            ..DescribedGroup::default()
        })
    }
}

impl StreamsGroup {
    fn described(&self, id: &str, member: &StreamsMember) -> DescribedMember {
        let offsets = |all: &BTreeMap<Task, i64>| {
            let shown = all.iter().filter_map(|(&(at, partition), &offset)| {
                let subtopology_id = self.topology.subtopologies.get(usize::from(at))?.id.clone();
                Some(TaskOffset { subtopology_id, partition, offset })
            });
            shown.collect()
        };
        let profile = member.profile.clone();
        DescribedMember {
            member_id: id.to_owned(),
            member_epoch: member.progress.epoch,
            instance_id: profile.instance_id,
            rack_id: profile.rack,
            client_id: profile.client_id,
            client_host: profile.client_host,
            topology_epoch: profile.topology_epoch,
            process_id: profile.process_id,
            user_endpoint: profile.endpoint,
            client_tags: profile.tags,
            task_offsets: offsets(&member.offsets[0]),
            task_end_offsets: offsets(&member.offsets[1]),
            assignment: self.assignment(&member.progress.tasks()),
            target_assignment: self.assignment(&member.target),
            is_classic: false,
        }
    }

    pub(super) fn assignment(&self, tasks: &Tasks) -> Assignment {
        let [active_tasks, standby_tasks] = [Role::Active, Role::Standby].map(|role| {
            let all = self.by_subtopology(tasks, role);
            all.map(|(it, partitions)| TaskIds { subtopology_id: it.id.clone(), partitions })
                .collect()
        });
        Assignment { active_tasks, standby_tasks, warmup_tasks: Vec::new() }
    }

    /// For interactive queries: the partitions that each member with an endpoint reads.
    pub(super) fn endpoints(&self, layout: &Layout) -> Vec<EndpointPartitions> {
        let partitions = |tasks: &Tasks, role| {
            let mut topics = Vec::new();
            for (subtopology, numbers) in self.by_subtopology(tasks, role) {
                topics.extend(subtopology.inputs().filter_map(|topic| {
                    let count = layout.counts.get(topic)?;
                    let partitions =
                        Vec::from_iter(numbers.iter().copied().take_while(|it| it < count));
                    (!partitions.is_empty())
                        .then(|| TopicPartitions { topic: topic.clone(), partitions })
                }));
            }
            topics
        };
        let all = self.members.values().filter_map(|member| {
            let (user_endpoint, tasks) =
                (member.profile.endpoint.clone()?, member.progress.tasks());
            let [active_partitions, standby_partitions] =
                [Role::Active, Role::Standby].map(|it| partitions(&tasks, it));
            Some(EndpointPartitions { user_endpoint, active_partitions, standby_partitions })
        });
        all.collect()
    }

    fn by_subtopology(
        &self,
        tasks: &Tasks,
        role: Role,
    ) -> impl Iterator<Item = (&Subtopology, Vec<i32>)> + use<'_> {
        let all = by_topic(tasks.iter().filter(|(_, it)| **it == role).map(|(task, _)| *task));
        all.into_iter().filter_map(|(at, numbers)| {
            Some((self.topology.subtopologies.get(usize::from(at))?, numbers))
        })
    }
}
