//! The commands of share groups.
//!
//! `take MEMBER t0` is a ShareFetch and `ack MEMBER t0` a ShareAcknowledge, with the session's next epoch unless `epoch=`
//! names one. `acks=0-4:1,5-6:23` lists offsets with one type, or with one for each offset. `renew` sets IsRenewAck.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable};

use super::line::number;
use super::{newest, Line, Request, Side};
use crate::message;
use crate::message::text;
use crate::tree::Node;

pub(super) fn build_request(side: &Side, line: &Line) -> Option<Request> {
    let group = side.group(line);
    Some(match line.command {
        "take" => taking(side, line),
        "ack" => acknowledging(side, line),
        "share-beat" => {
            let epoch = side.ids.get(&side.name(line.word(1))).map_or(line.word(1), |last| last);
            let names =
                line.value("topics").map(|it| side.each(it, |name, _, _| TopicName(text(name))));
            let request = message!(ShareGroupHeartbeatRequest {
                group_id: group,
                member_id: line.text("member", line.word(0)),
                member_epoch: number::<i32>(epoch),
                rack_id: line.nullable("rack"),
                subscribed_topic_names: names,
            });
            line.asks(1, request)
        }
        "share-group" => line
            .asks(1, message!(ShareGroupDescribeRequest { group_ids: vec![GroupId(text(group))] })),
        "starts" => {
            use describe_share_group_offsets_request::*;
            let topics = (!line.has("all")).then(|| {
                side.each(line.word(0), |name, _, numbers| {
                    message!(DescribeShareGroupOffsetsRequestTopic {
                        topic_name: name,
                        partitions: numbers
                    })
                })
            });
            let group =
                message!(DescribeShareGroupOffsetsRequestGroup { group_id: group, topics: topics });
            newer(
                line,
                1,
                message!(DescribeShareGroupOffsetsRequest { groups: vec![group] }),
                (0, &[]),
            )
        }
        "reset" => {
            use alter_share_group_offsets_request::*;
            let partition = |number: i32| {
                message!(AlterShareGroupOffsetsRequestPartition {
                    partition_index: number,
                    start_offset: line.number("to", 0i64)
                })
            };
            let topics = side.each(line.word(0), |name, _, numbers| {
                let partitions: Vec<_> = numbers.into_iter().map(partition).collect();
                message!(AlterShareGroupOffsetsRequestTopic {
                    topic_name: name,
                    partitions: partitions
                })
            });
            line.asks(
                0,
                message!(AlterShareGroupOffsetsRequest { group_id: group, topics: topics }),
            )
        }
        "forget" => {
            use delete_share_group_offsets_request::*;
            let topics = side.each(line.word(0), |name, _, _| {
                message!(DeleteShareGroupOffsetsRequestTopic { topic_name: name })
            });
            line.asks(
                0,
                message!(DeleteShareGroupOffsetsRequest { group_id: group, topics: topics }),
            )
        }
        _ => return None,
    })
}

/// Each API has its own types for these.
macro_rules! topics {
    ($side:expr, $line:expr, $topic:path, $partition:path, $batch:path) => {
        $side.each($line.word(1), |_, id, numbers| {
            let batch = |item: &str| {
                let (first, rest) = item.split_once('-').expect("a range");
                let (last, types) = rest.split_once(':').expect("types");
                let types: Vec<i8> = types.bytes().map(|digit| (digit - b'0') as i8).collect();
                message!($batch {
                    first_offset: number::<i64>(first),
                    last_offset: number::<i64>(last),
                    acknowledge_types: types
                })
            };
            let batches: Vec<_> = $line.text("acks", "").split_terminator(',').map(batch).collect();
            let partition = |it: i32| {
                message!($partition {
                    partition_index: it,
                    acknowledgement_batches: batches.clone()
                })
            };
            message!($topic {
                topic_id: id,
                partitions: numbers.into_iter().map(partition).collect::<Vec<_>>()
            })
        })
    };
}

fn taking(side: &Side, line: &Line) -> Request {
    use share_fetch_request::*;
    let (group, member, usual) =
        (side.group(line), line.text("member", line.word(0)), i32::from(!line.has("renew")));
    let request = message!(ShareFetchRequest {
        group_id: Some(GroupId(text(group))),
        member_id: member,
        share_session_epoch: epoch(side, line),
        max_wait_ms: line.number("wait", 5000 * usual),
        min_bytes: usual,
        max_bytes: usual << 20,
        max_records: line.number("max", 500 * usual),
        batch_size: line.number("size", 500),
        topics: topics!(side, line, FetchTopic, FetchPartition, AcknowledgementBatch),
    });
    newer(
        line,
        2,
        request,
        (group.len() + member.len() + 26, &[line.number("mode", 0), line.has("renew").into()]),
    )
}

fn acknowledging(side: &Side, line: &Line) -> Request {
    use share_acknowledge_request::*;
    let (group, member) = (side.group(line), line.word(0));
    let request = message!(ShareAcknowledgeRequest {
        group_id: Some(GroupId(text(group))),
        member_id: member,
        share_session_epoch: epoch(side, line),
        topics: topics!(side, line, AcknowledgeTopic, AcknowledgePartition, AcknowledgementBatch),
    });
    newer(line, 2, request, (group.len() + member.len() + 6, &[line.has("renew").into()]))
}

fn epoch(side: &Side, line: &Line) -> i32 {
    let mut epochs = side.session_epochs.borrow_mut();
    let next = epochs.entry(side.name(line.word(0))).or_default();
    let epoch = line.number("epoch", *next);
    if epoch == *next || epoch <= 0 && line.code == "0" {
        *next = epoch + 1;
    }
    epoch
}

/// A request in `version`, which adds these bytes at this position to the one before, or else in `v=`.
fn newer<R: crate::pair::Ask>(
    line: &Line,
    version: i16,
    request: R,
    (at, bytes): (usize, &[u8]),
) -> Request {
    if line.value("v").is_some() {
        return line.asks(version, request);
    }
    let mut body = Vec::new();
    Encodable::encode(&request, &mut body, version - 1).expect("a request of this version");
    body.splice(at..at, bytes.iter().copied());
    let key = ApiKey::try_from(R::KEY).expect("a known key");
    Request { key, version, body: BytesMut::from(&body[..]), decode }
}

fn decode(key: ApiKey, version: i16, body: &mut Bytes) -> Node {
    match key {
        ApiKey::ShareFetch => {
            Node::read(&format!("{:?}", ShareFetchResponse::decode(body, 1).expect("an answer")))
        }
        _ => newest::decode(key, version, body),
    }
}

/// Hides the epochs of groups and members, which count different steps, and the messages of errors.
pub(super) fn tidy(node: &mut Node) {
    match node {
        Node::List(items) => items.iter_mut().for_each(tidy),
        Node::Fields(fields) => {
            fields.retain(|(name, _)| !name.ends_with("error_message"));
            for (name, value) in fields {
                match (name.as_str(), &mut *value) {
                    (
                        "member_epoch" | "group_epoch" | "assignment_epoch" | "endpoint_epoch",
                        Node::Token(it),
                    ) if it != "-1" => *it = "<epoch>".into(),
                    _ => tidy(value),
                }
            }
        }
        _ => {}
    }
}
