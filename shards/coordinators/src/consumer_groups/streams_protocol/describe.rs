//! A streams group and its tasks as responses show them. Getters of the coordinator; pure.

use std::collections::BTreeMap;

use kafka_protocol::messages::streams_group_describe_response as described;
use kafka_protocol::messages::streams_group_heartbeat_response as heartbeat;
use net::StrBytes;

use super::group::{StreamsGroup, StreamsMember};
use super::layout::Layout;
use super::topology::{KeyValue, Subtopology, TopicInfo};
use super::{Role, Task, Tasks, ASSIGNOR};
use crate::by_topic;
use crate::consumer_groups::coordinator::{check_group_id, Coordinator};
use crate::consumer_groups::types::GroupError;

impl Coordinator {
    pub(crate) fn describe_streams_group(
        &self,
        name: &str,
    ) -> Result<described::DescribedGroup, GroupError> {
        check_group_id(name)?;
        let group = self
            .groups
            .get(name)
            .and_then(|it| it.streams.as_ref())
            .ok_or(GroupError::GroupIdNotFound)?;
        let subtopologies =
            group.topology.subtopologies.iter().map(|it| group.described_subtopology(it));
        let topology = described::Topology::default()
            .with_epoch(group.topology.epoch)
            .with_subtopologies(Some(subtopologies.collect()));
        Ok(described::DescribedGroup::default()
            .with_group_state(group.state().into())
            .with_group_epoch(group.epoch)
            .with_assignment_epoch(group.assignment_epoch)
            .with_topology(Some(topology))
            .with_members(
                group.members.iter().map(|(id, it)| group.described_member(id, it)).collect(),
            )
            .with_assignor_name(Some(ASSIGNOR.into())))
    }
}

impl StreamsGroup {
    fn described_subtopology(&self, subtopology: &Subtopology) -> described::Subtopology {
        let names = |all: &[String]| all.iter().map(|name| text(name)).collect();
        let counted = |topic: &TopicInfo| {
            let count = self.layout.as_ref().and_then(|(_, it)| it.counts.get(&topic.name));
            described::TopicInfo::default()
                .with_name(text(&topic.name))
                .with_partitions(count.copied().unwrap_or(topic.partitions))
                .with_replication_factor(topic.replication_factor)
                .with_topic_configs(pairs(&topic.configs))
        };
        described::Subtopology::default()
            .with_subtopology_id(text(&subtopology.id))
            .with_source_topics(names(&subtopology.source_topics))
            .with_repartition_sink_topics(names(&subtopology.repartition_sink_topics))
            .with_state_changelog_topics(
                subtopology.state_changelog_topics.iter().map(counted).collect(),
            )
            .with_repartition_source_topics(
                subtopology.repartition_source_topics.iter().map(counted).collect(),
            )
    }

    fn described_member(&self, id: &str, member: &StreamsMember) -> described::Member {
        let offsets = |all: &BTreeMap<Task, i64>| {
            let shown = all.iter().filter_map(|(&(at, partition), &offset)| {
                let id = &self.topology.subtopologies.get(usize::from(at))?.id;
                let task = described::TaskOffset::default().with_subtopology_id(text(id));
                Some(task.with_partition(partition).with_offset(offset))
            });
            shown.collect()
        };
        let profile = &member.profile;
        let endpoint = profile
            .endpoint
            .as_ref()
            .map(|it| described::Endpoint::default().with_host(text(&it.host)).with_port(it.port));
        described::Member::default()
            .with_member_id(text(id))
            .with_member_epoch(member.progress.epoch)
            .with_instance_id(profile.instance_id.as_deref().map(text))
            .with_rack_id(profile.rack.as_deref().map(text))
            .with_client_id(text(&profile.client_id))
            .with_client_host(text(&profile.client_host))
            .with_topology_epoch(profile.topology_epoch)
            .with_process_id(text(&profile.process_id))
            .with_user_endpoint(endpoint)
            .with_client_tags(pairs(&profile.tags))
            .with_task_offsets(offsets(&member.offsets[0]))
            .with_task_end_offsets(offsets(&member.offsets[1]))
            .with_assignment(self.assignment(&member.progress.tasks()))
            .with_target_assignment(self.assignment(&member.target))
    }

    fn assignment(&self, tasks: &Tasks) -> described::Assignment {
        let [active, standby] = [Role::Active, Role::Standby].map(|role| {
            let all = self.by_subtopology(tasks, role).map(|(it, numbers)| {
                described::TaskIds::default()
                    .with_subtopology_id(text(&it.id))
                    .with_partitions(numbers)
            });
            all.collect()
        });
        described::Assignment::default().with_active_tasks(active).with_standby_tasks(standby)
    }

    pub(super) fn task_ids(&self, tasks: &Tasks, role: Role) -> Vec<heartbeat::TaskIds> {
        let all = self.by_subtopology(tasks, role).map(|(it, numbers)| {
            heartbeat::TaskIds::default().with_subtopology_id(text(&it.id)).with_partitions(numbers)
        });
        all.collect()
    }

    /// For interactive queries: the partitions that each member with an endpoint reads.
    pub(super) fn endpoints(&self, layout: &Layout) -> Vec<heartbeat::EndpointToPartitions> {
        let partitions = |tasks: &Tasks, role| {
            let mut topics = Vec::new();
            for (subtopology, numbers) in self.by_subtopology(tasks, role) {
                topics.extend(subtopology.inputs().filter_map(|topic| {
                    let count = layout.counts.get(topic)?;
                    let partitions =
                        Vec::from_iter(numbers.iter().copied().take_while(|it| it < count));
                    (!partitions.is_empty()).then(|| {
                        heartbeat::TopicPartition::default()
                            .with_topic(text(topic))
                            .with_partitions(partitions)
                    })
                }));
            }
            topics
        };
        let all = self.members.values().filter_map(|member| {
            let endpoint = member.profile.endpoint.as_ref()?;
            let endpoint = heartbeat::Endpoint::default()
                .with_host(text(&endpoint.host))
                .with_port(endpoint.port);
            let tasks = member.progress.tasks();
            Some(
                heartbeat::EndpointToPartitions::default()
                    .with_user_endpoint(endpoint)
                    .with_active_partitions(partitions(&tasks, Role::Active))
                    .with_standby_partitions(partitions(&tasks, Role::Standby)),
            )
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

fn pairs(all: &[KeyValue]) -> Vec<described::KeyValue> {
    let pair = |it: &KeyValue| {
        described::KeyValue::default().with_key(text(&it.key)).with_value(text(&it.value))
    };
    all.iter().map(pair).collect()
}

fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}
