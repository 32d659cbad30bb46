//! The screens of requests to the coordinator of a share group. The group is checked first.

use std::collections::BTreeMap;

use kafka_protocol::messages::*;
use metadata::access::Resource::{Group, Topic};

use super::caller::{GROUP_DENIED, TOPIC_DENIED};
use super::{take_denied, Caller, Verdict};
use crate::config::group_settings::{GroupSettings, DEAD_LETTERS_COPY, DEAD_LETTER_TOPIC};

/// The broker writes dead letters for the user who names their topic, or has records copied to it.
pub(super) fn dead_letter_denial<'a>(
    caller: &Caller,
    group: &str,
    changes: impl Iterator<Item = (&'a str, &'a str)>,
) -> Option<(i16, &'static str)> {
    let settings = GroupSettings::of(&caller.broker.options().settings, &caller.image, group);
    // The handler refuses a key that occurs twice.
    let changes = BTreeMap::from_iter(changes.map(|(key, value)| (key, value.trim())));
    let before = settings.dead_letter_topic();
    let topic = changes.get(DEAD_LETTER_TOPIC).copied().or(before).filter(|it| !it.is_empty())?;
    let copies = changes.get(DEAD_LETTERS_COPY).is_some_and(|it| it.eq_ignore_ascii_case("true"));
    (Some(topic) != before || copies && !settings.copies_dead_letters()).then_some(())?;
    if !caller.asking(net::ApiKey::Produce).may(Topic, topic) {
        return Some((TOPIC_DENIED, "The dead-letter topic needs the Write permission."));
    }
    let is_created = settings.creates_dead_letter_topics() && caller.image.topic(topic).is_none();
    (is_created && !caller.asking(net::ApiKey::CreateTopics).may_use_cluster_or_topic(topic))
        .then_some((TOPIC_DENIED, "A missing dead-letter topic needs the Create permission."))
}

pub(super) fn heartbeat(caller: Caller, request: &ShareGroupHeartbeatRequest) -> Verdict {
    let mut topics = request.subscribed_topic_names.iter().flatten();
    let code = match caller.may(Group, &request.group_id) {
        true if topics.all(|name| caller.may(Topic, name)) => return Verdict::Pass,
        true => TOPIC_DENIED,
        false => GROUP_DENIED,
    };
    Verdict::refuse(message!(ShareGroupHeartbeatResponse { error_code: code }))
}

pub(super) fn describe(caller: Caller, request: &mut ShareGroupDescribeRequest) -> Verdict {
    use share_group_describe_response::DescribedGroup;
    let refused = |id, code| message!(DescribedGroup { group_id: id, error_code: code });
    let denied = take_denied(&mut request.group_ids, |id| caller.may(Group, id));
    amend!(ShareGroupDescribe, |response| {
        for group in &mut response.groups {
            caller.mask(&mut group.authorized_operations, Group, &group.group_id);
            let mut topics = group.members.iter().flat_map(|it| &it.assignment.topic_partitions);
            if !topics.all(|it| caller.may(Topic, &it.topic_name)) {
                *group = refused(group.group_id.clone(), TOPIC_DENIED);
            }
        }
        response.groups.extend(denied.map(|id| refused(id, GROUP_DENIED)));
    })
}

pub(super) fn describe_offsets(
    caller: Caller,
    request: &mut DescribeShareGroupOffsetsRequest,
) -> Verdict {
    use describe_share_group_offsets_response::*;
    let groups = take_denied(&mut request.groups, |it| caller.may(Group, &it.group_id)).map(|it| {
        message!(DescribeShareGroupOffsetsResponseGroup {
            group_id: it.group_id,
            error_code: GROUP_DENIED
        })
    });
    let partition = |index: &i32| {
        message!(DescribeShareGroupOffsetsResponsePartition {
            partition_index: *index,
            start_offset: -1,
            error_code: TOPIC_DENIED,
        })
    };
    let mut topics = BTreeMap::<GroupId, Vec<_>>::new();
    for group in &mut request.groups {
        let Some(asked) = &mut group.topics else { continue };
        let denied = take_denied(asked, |it| caller.may(Topic, &it.topic_name)).map(|it| {
            let partitions = it.partitions.iter().map(partition).collect();
            message!(DescribeShareGroupOffsetsResponseTopic {
                topic_name: it.topic_name,
                partitions: partitions
            })
        });
        topics.entry(group.group_id.clone()).or_default().extend(denied);
    }
    amend!(DescribeShareGroupOffsets, |response| {
        for group in &mut response.groups {
            group.topics.retain(|topic| caller.sees(Topic, &topic.topic_name));
            group.topics.extend(topics.remove(&group.group_id).unwrap_or_default());
        }
        response.groups.extend(groups);
    })
}

pub(super) fn alter_offsets(
    caller: Caller,
    request: &mut AlterShareGroupOffsetsRequest,
) -> Verdict {
    use alter_share_group_offsets_response::*;
    if !caller.may(Group, &request.group_id) {
        return Verdict::refuse(message!(AlterShareGroupOffsetsResponse {
            error_code: GROUP_DENIED
        }));
    }
    let denied =
        take_denied(&mut request.topics, |it| caller.may(Topic, &it.topic_name)).map(|topic| {
            let partitions = topic.partitions.iter().map(|it| {
                message!(AlterShareGroupOffsetsResponsePartition {
                    partition_index: it.partition_index,
                    error_code: TOPIC_DENIED
                })
            });
            message!(AlterShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name,
                partitions: partitions.collect()
            })
        });
    amend!(AlterShareGroupOffsets, |response| response.responses.extend(denied))
}

pub(super) fn delete_offsets(
    caller: Caller,
    request: &mut DeleteShareGroupOffsetsRequest,
) -> Verdict {
    use delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as Deleted;
    if !caller.may(Group, &request.group_id) {
        return Verdict::refuse(message!(DeleteShareGroupOffsetsResponse {
            error_code: GROUP_DENIED
        }));
    }
    let denied = take_denied(&mut request.topics, |it| caller.may(Topic, &it.topic_name));
    let denied =
        denied.map(|it| message!(Deleted { topic_name: it.topic_name, error_code: TOPIC_DENIED }));
    amend!(DeleteShareGroupOffsets, |response| response.responses.extend(denied))
}
