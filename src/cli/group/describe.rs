//! `group describe`: the state, the members, the offsets and the lag of a group.
//!
//! Groups of the classic protocol and of the consumer protocol (KIP-848) are shown alike.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BytesMut};
use kafka_protocol::messages::consumer_group_describe_response::Member;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DescribeGroupsRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use serde_json::{json, Value};

use super::{committed, group_id, Offsets};
use crate::cli::client::connect::{checked, no_answer, Session, LATEST};
use crate::cli::client::coordinator::{coordinator, Coordinated};
use crate::cli::output::or_dash;
use crate::cli::topic::results::{table, Format};
use crate::failure::{Exit, Failure};

const COLUMNS: [(&str, &str); 8] = [
    ("TOPIC", "topic"),
    ("PARTITION", "partition"),
    ("OFFSET", "offset"),
    ("END", "end_offset"),
    ("LAG", "lag"),
    ("MEMBER", "member_id"),
    ("CLIENT", "client_id"),
    ("HOST", "host"),
];

pub async fn describe(mut session: Session, group: String, format: Format) -> Result<(), Failure> {
    let node = coordinator(&mut session, Coordinated::Group, &group).await?;
    let found = described(&mut session, node, &group).await?;
    let offsets = committed(&mut session, node, &group).await?;
    // Kafka describes an unknown group as a dead one.
    if found.group_state.as_str() == "Dead" && offsets.is_empty() {
        return Err(Failure::new(Exit::Failed, format!("there is no group `{group}`"))
            .hint("`chronik-server group list` shows the groups"));
    }
    let partitions = partitions(&mut session, &found.members, &offsets).await?;
    let assignor = Some(found.protocol_data.as_str()).filter(|name| !name.is_empty());
    let text = format!(
        "group {}\n  state        {}\n  coordinator  {node}\n  assignor     {}\n  members      {}\n{}",
        net::text::line(&group),
        found.group_state,
        or_dash(assignor),
        found.members.len(),
        table(COLUMNS, &partitions),
    );
    let document = json!({
        "name": group,
        "state": found.group_state.as_str(),
        "coordinator": node,
        "assignor": assignor,
        "members": found.members.iter().map(|it| member(Some(it))).collect::<Vec<_>>(),
        "partitions": partitions,
    });
    format.show(&text, &document);
    Ok(())
}

/// The partitions that have an offset or an owner.
async fn partitions(
    session: &mut Session,
    members: &[DescribedGroupMember],
    offsets: &Offsets,
) -> Result<Vec<Value>, Failure> {
    let owners = owners(members);
    let topics: BTreeSet<String> =
        offsets.keys().cloned().chain(owners.keys().map(|(topic, _)| topic.clone())).collect();
    let mut rows = Vec::new();
    for topic in topics {
        let ends = ends(session, &topic).await?;
        let committed = offsets.get(&topic);
        let assigned = owners.keys().filter(|(name, _)| *name == topic).map(|(_, number)| *number);
        let known = committed.into_iter().flatten().map(|(number, _)| *number);
        let partitions: BTreeSet<i32> = assigned.chain(known).collect();
        for number in partitions {
            let offset = committed.and_then(|offsets| offsets.get(&number)).copied();
            let offset = offset.filter(|offset| *offset >= 0);
            let end = ends.get(&number).copied();
            let owner = owners.get(&(topic.clone(), number));
            let mut row = member(owner.copied());
            row["topic"] = json!(topic);
            row["partition"] = json!(number);
            row["offset"] = json!(offset);
            row["end_offset"] = json!(end);
            row["lag"] = json!(lag(offset, end));
            rows.push(row);
        }
    }
    Ok(rows)
}

fn member(member: Option<&DescribedGroupMember>) -> Value {
    json!({
        "member_id": member.map(|it| it.member_id.as_str()),
        "client_id": member.map(|it| it.client_id.as_str()),
        "host": member.map(|it| it.client_host.as_str()),
    })
}

/// A group of either protocol, in the form of the classic one.
async fn described(
    session: &mut Session,
    node: i32,
    group: &str,
) -> Result<DescribedGroup, Failure> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
    if let Some(found) =
        session.at(node, &request, 0).await?.groups.pop().filter(|found| found.error_code == 0)
    {
        let described = DescribedGroup::default()
            .with_group_state(found.group_state)
            .with_protocol_data(found.assignor_name);
        return Ok(described.with_members(found.members.into_iter().map(classic_member).collect()));
    }
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(group)]);
    let answer = session.at(node, &request, 5).await?;
    let what = format!("group `{group}`");
    let found = answer.groups.into_iter().next().ok_or_else(|| no_answer(&what))?;
    checked(&what, found.error_code, found.error_message.as_ref())?;
    Ok(found)
}

fn classic_member(member: Member) -> DescribedGroupMember {
    let topics = member.assignment.topic_partitions.into_iter().map(|it| {
        TopicPartition::default().with_topic(it.topic_name).with_partitions(it.partitions)
    });
    // An assignment begins with its version.
    let mut bytes = BytesMut::zeroed(2);
    let assignment =
        ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect());
    let assignment = assignment.encode(&mut bytes, 0).map(|()| bytes.freeze()).unwrap_or_default();
    DescribedGroupMember::default()
        .with_member_id(member.member_id)
        .with_client_id(member.client_id)
        .with_client_host(member.client_host)
        .with_member_assignment(assignment)
}

/// The number of records that are not consumed yet, if it is known.
fn lag(offset: Option<i64>, end: Option<i64>) -> Option<i64> {
    Some(end?.saturating_sub(offset?).max(0))
}

/// The end offsets of a topic, as far as brokers tell them; none if it was deleted since.
async fn ends(session: &mut Session, topic: &str) -> Result<BTreeMap<i32, i64>, Failure> {
    let answer = session.metadata(Some(&[topic.to_owned()]), false).await?;
    match answer.topics.first() {
        Some(topic) if topic.error_code == 0 => {
            let ends = session.each_offset(topic, LATEST).await?;
            Ok(ends.into_iter().filter_map(|(number, end)| Some((number, end.ok()?))).collect())
        }
        _ => Ok(BTreeMap::new()),
    }
}

/// Who consumes which partition.
fn owners(members: &[DescribedGroupMember]) -> BTreeMap<(String, i32), &DescribedGroupMember> {
    let mut owners = BTreeMap::new();
    for member in members {
        for topic in assignment(member.member_assignment.clone()) {
            for number in topic.partitions {
                owners.insert((topic.topic.to_string(), number), member);
            }
        }
    }
    owners
}

/// The partitions that a member was assigned. Groups with other protocols (Connect, for example)
/// have other data there, and their members own no partitions.
fn assignment(mut bytes: bytes::Bytes) -> Vec<TopicPartition> {
    if bytes.len() < 2 {
        return Vec::new();
    }
    let version = bytes.get_i16().clamp(0, 3);
    let decoded = ConsumerProtocolAssignment::decode(&mut bytes, version);
    decoded.map(|assignment| assignment.assigned_partitions).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_known_when_both_ends_are() {
        assert_eq!(lag(Some(3), Some(10)), Some(7));
        assert_eq!(lag(None, Some(10)), None);
        assert_eq!(lag(Some(12), Some(10)), Some(0));
    }

    #[test]
    fn an_assignment_of_a_consumer_is_read_and_others_own_nothing() {
        let mut bytes = vec![0, 1, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 4];
        bytes.extend([0xff; 4]);
        let topics = assignment(bytes.into());
        assert_eq!((topics[0].topic.to_string(), &topics[0].partitions), ("t".into(), &vec![0, 4]));
        assert!(assignment(bytes::Bytes::from_static(b"{\"a\":1}")).is_empty());
        assert!(assignment(bytes::Bytes::new()).is_empty());
    }
}
