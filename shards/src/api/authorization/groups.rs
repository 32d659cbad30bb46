//! The screens of requests about consumer groups and their offsets. The group is checked first.

use std::collections::BTreeMap;

use kafka_protocol::messages::*;
use metadata::access::Resource::{Cluster, Group, Topic, TransactionalId};
use metadata::access::CLUSTER_NAME;
use uuid::Uuid;

use super::caller::{CLUSTER_DENIED, GROUP_DENIED, TOPIC_DENIED, TRANSACTION_DENIED};
use super::{take_denied, Caller, Verdict};
use crate::api::names::topic_in;

/// From this version on, OffsetCommit and OffsetFetch name topics by id.
const TOPIC_IDS_SINCE: i16 = 10;

pub(super) fn find_coordinator(caller: Caller, request: &mut FindCoordinatorRequest) -> Verdict {
    use find_coordinator_response::Coordinator;
    let (resource, code) = match request.key_type {
        0 => (Group, GROUP_DENIED),
        1 => (TransactionalId, TRANSACTION_DENIED),
        _ => (Cluster, CLUSTER_DENIED),
    };
    let may =
        |key: &str| caller.may(resource, if resource == Cluster { CLUSTER_NAME } else { key });
    if caller.version < 4 {
        return match may(&request.key) {
            true => Verdict::Pass,
            false => Verdict::refuse(message!(FindCoordinatorResponse {
                error_code: code,
                node_id: BrokerId(-1),
                port: -1
            })),
        };
    }
    let denied = take_denied(&mut request.coordinator_keys, |key| may(key));
    let denied = denied.map(move |key| {
        message!(Coordinator { key: key, error_code: code, node_id: BrokerId(-1), port: -1 })
    });
    match request.coordinator_keys.is_empty() {
        // The handler would create the internal topic.
        true => {
            Verdict::refuse(message!(FindCoordinatorResponse { coordinators: denied.collect() }))
        }
        false => amend!(FindCoordinator, |response| response.coordinators.extend(denied)),
    }
}

/// The requests of the members of a classic group.
pub(super) fn membership(caller: Caller, body: &RequestKind) -> Verdict {
    use RequestKind as Q;
    let code = GROUP_DENIED;
    let (group, refusal): (_, ResponseKind) = match body {
        Q::JoinGroup(q) => (&q.group_id, message!(JoinGroupResponse { error_code: code }).into()),
        Q::SyncGroup(q) => (&q.group_id, message!(SyncGroupResponse { error_code: code }).into()),
        Q::Heartbeat(q) => (&q.group_id, message!(HeartbeatResponse { error_code: code }).into()),
        Q::LeaveGroup(q) => (&q.group_id, message!(LeaveGroupResponse { error_code: code }).into()),
        _ => return Verdict::Close,
    };
    match caller.may(Group, group) {
        true => Verdict::Pass,
        false => Verdict::refuse(refusal),
    }
}

pub(super) fn consumer_heartbeat(
    caller: Caller,
    request: &ConsumerGroupHeartbeatRequest,
) -> Verdict {
    let refuse =
        |code| Verdict::refuse(message!(ConsumerGroupHeartbeatResponse { error_code: code }));
    if !caller.may(Group, &request.group_id) {
        return refuse(GROUP_DENIED);
    }
    if !request.subscribed_topic_names.iter().flatten().all(|name| caller.may(Topic, name)) {
        return refuse(TOPIC_DENIED);
    }
    // The coordinator asks `visible_topics` for the matches of a regular expression.
    Verdict::Pass
}

pub(super) fn consumer_describe(
    caller: Caller,
    request: &mut ConsumerGroupDescribeRequest,
) -> Verdict {
    use consumer_group_describe_response::DescribedGroup;
    let refused = |id, code| message!(DescribedGroup { group_id: id, error_code: code });
    let denied = take_denied(&mut request.group_ids, |id| caller.may(Group, id));
    amend!(ConsumerGroupDescribe, |response| {
        for group in &mut response.groups {
            caller.mask(&mut group.authorized_operations, Group, &group.group_id);
            let assignments =
                group.members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
            let is_visible = assignments
                .flat_map(|it| &it.topic_partitions)
                .all(|it| caller.may(Topic, &it.topic_name));
            if !is_visible {
                *group = refused(group.group_id.clone(), TOPIC_DENIED);
            }
        }
        response.groups.extend(denied.map(|id| refused(id, GROUP_DENIED)));
    })
}

pub(super) fn describe(caller: Caller, request: &mut DescribeGroupsRequest) -> Verdict {
    use describe_groups_response::DescribedGroup;
    let denied = take_denied(&mut request.groups, |id| caller.may(Group, id));
    let denied =
        denied.map(|id| message!(DescribedGroup { group_id: id, error_code: GROUP_DENIED }));
    amend!(DescribeGroups, |response| {
        for group in &mut response.groups {
            caller.mask(&mut group.authorized_operations, Group, &group.group_id);
        }
        response.groups.extend(denied);
    })
}

pub(super) fn list(caller: Caller) -> Verdict {
    if caller.sees(Cluster, CLUSTER_NAME) {
        return Verdict::Pass;
    }
    amend!(ListGroups, |response| response.groups.retain(|it| caller.sees(Group, &it.group_id)))
}

pub(super) fn delete(caller: Caller, request: &mut DeleteGroupsRequest) -> Verdict {
    use delete_groups_response::DeletableGroupResult as Result;
    let denied = take_denied(&mut request.groups_names, |id| caller.may(Group, id));
    let denied = denied.map(|id| message!(Result { group_id: id, error_code: GROUP_DENIED }));
    amend!(DeleteGroups, |response| response.results.extend(denied))
}

pub(super) fn commit(caller: Caller, request: &mut OffsetCommitRequest) -> Verdict {
    use offset_commit_response::*;
    let has_group = caller.may(Group, &request.group_id);
    let code = if has_group { TOPIC_DENIED } else { GROUP_DENIED };
    let by_id = caller.version >= TOPIC_IDS_SINCE;
    let denied = take_denied(&mut request.topics, |it| {
        has_group && may_use_topic(&caller, &it.name, it.topic_id, by_id)
    });
    let denied = denied.map(move |topic| {
        let partitions = topic.partitions.iter().map(|it| {
            message!(OffsetCommitResponsePartition {
                partition_index: it.partition_index,
                error_code: code
            })
        });
        message!(OffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect()
        })
    });
    match request.topics.is_empty() {
        true => Verdict::refuse(message!(OffsetCommitResponse { topics: denied.collect() })),
        false => amend!(OffsetCommit, |response| response.topics.extend(denied)),
    }
}

pub(super) fn fetch_of_one(caller: Caller, request: &mut OffsetFetchRequest) -> Verdict {
    use offset_fetch_response::*;
    let has_group = caller.may(Group, &request.group_id);
    let code = if has_group { TOPIC_DENIED } else { GROUP_DENIED };
    let denied = request
        .topics
        .as_mut()
        .map(|topics| take_denied(topics, |it| has_group && caller.may(Topic, &it.name)));
    let denied = denied.unwrap_or_default().map(move |topic| {
        let partitions = topic.partition_indexes.iter().map(|index| {
            message!(OffsetFetchResponsePartition {
                partition_index: *index,
                committed_offset: -1,
                error_code: code
            })
        });
        message!(OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() })
    });
    match has_group {
        false if caller.version < 2 => {
            Verdict::refuse(message!(OffsetFetchResponse { topics: denied.collect() }))
        }
        false => Verdict::refuse(message!(OffsetFetchResponse { error_code: code })),
        true => amend!(OffsetFetch, |response| {
            response.topics.retain(|topic| caller.sees(Topic, &topic.name));
            response.topics.extend(denied);
        }),
    }
}

pub(super) fn fetch_of_several(caller: Caller, request: &mut OffsetFetchRequest) -> Verdict {
    use offset_fetch_response::*;
    let by_id = caller.version >= TOPIC_IDS_SINCE;
    let groups = take_denied(&mut request.groups, |group| caller.may(Group, &group.group_id));
    let groups = groups.map(|it| {
        message!(OffsetFetchResponseGroup { group_id: it.group_id, error_code: GROUP_DENIED })
    });
    let mut topics = BTreeMap::<GroupId, Vec<_>>::new();
    for group in &mut request.groups {
        let Some(asked) = &mut group.topics else { continue };
        let denied = take_denied(asked, |it| may_use_topic(&caller, &it.name, it.topic_id, by_id));
        topics.entry(group.group_id.clone()).or_default().extend(denied.map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|index| {
                message!(OffsetFetchResponsePartitions {
                    partition_index: *index,
                    committed_offset: -1,
                    error_code: TOPIC_DENIED
                })
            });
            message!(OffsetFetchResponseTopics {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: partitions.collect()
            })
        }));
    }
    amend!(OffsetFetch, |response| {
        for group in &mut response.groups {
            group.topics.retain(|topic| {
                let name = name_of(&caller, &topic.name, topic.topic_id, by_id);
                let has_no_offsets = || topic.partitions.iter().all(|it| it.error_code != 0);
                name.map_or_else(has_no_offsets, |name| caller.sees(Topic, name))
            });
            group.topics.extend(topics.remove(&group.group_id).unwrap_or_default());
        }
        response.groups.extend(groups);
    })
}

pub(super) fn delete_offsets(caller: Caller, request: &mut OffsetDeleteRequest) -> Verdict {
    use offset_delete_response::*;
    if !caller.may(Group, &request.group_id) {
        return Verdict::refuse(message!(OffsetDeleteResponse { error_code: GROUP_DENIED }));
    }
    let denied = take_denied(&mut request.topics, |it| caller.may(Topic, &it.name)).map(|topic| {
        let partitions = topic.partitions.iter().map(|it| {
            message!(OffsetDeleteResponsePartition {
                partition_index: it.partition_index,
                error_code: TOPIC_DENIED
            })
        });
        message!(OffsetDeleteResponseTopic { name: topic.name, partitions: partitions.collect() })
    });
    amend!(OffsetDelete, |response| response.topics.extend(denied))
}

/// An unknown id passes, and the handler refuses it.
pub(super) fn may_use_topic(caller: &Caller, name: &TopicName, id: Uuid, by_id: bool) -> bool {
    name_of(caller, name, id, by_id).is_none_or(|name| caller.may(Topic, name))
}

fn name_of<'a>(caller: &'a Caller, name: &'a TopicName, id: Uuid, by_id: bool) -> Option<&'a str> {
    match by_id {
        true => Some(&topic_in(&caller.image, name, id, true).ok()?.name),
        false => Some(name),
    }
}
