//! Calls to the leader of a partition, on whichever node and shard that is. Transactions, share groups and links use them.
//!
//! A question begins with the group u64 and the term u64 in which the caller believes it to be led.
//! A leader of another term does not answer, so a question that was delayed has no effect there.

use std::time::Duration;

use bytes::Bytes;
use coordinators::partition_of;
use metadata::Image;
use net::LocalFuture;
use replication::Place;
use wal::{Fields, GroupId, Term};

use super::{admission, markers};
use crate::partition::PartitionRef;
use crate::shard::Broker;

pub(crate) const ADMIT: u16 = 6;
pub(crate) const MARK: u16 = 7;

const PATIENCE: Duration = Duration::from_secs(2);

/// The partition of an internal topic that keeps a group or a transactional id: its Raft group and its number.
pub fn home_of(image: &Image, topic: &str, id: &str) -> Option<(GroupId, i32)> {
    let partitions = &image.topic(topic)?.partitions;
    let number = partition_of(id, partitions.len() as i32);
    Some((partitions[number as usize].group, number))
}

/// The question is for the leader and term that are known now, and is sent when the future is
/// polled. `None` if the leader is not known or does not answer; the call may have had its effect.
pub fn ask(
    broker: &Broker,
    group: GroupId,
    kind: u16,
    fields: &[&[u8]],
) -> LocalFuture<Option<Bytes>> {
    let question = |term: Term| {
        Bytes::from([&group.0.to_le_bytes()[..], &term.0.to_le_bytes(), &fields.concat()].concat())
    };
    let broker = broker.clone();
    if let Some(question) = broker.cluster().led_in(group).map(question) {
        return Box::pin(async move {
            let call = broker.call(broker.shard_of(group), async move |broker| {
                (broker.features().call(kind)?.respond)(broker.clone(), question).await
            });
            broker.shard().timeout(PATIENCE, call).await.ok()?
        });
    }
    let remote = broker.nodes().leader_of(group).map(|leader| (leader.node, question(leader.term)));
    Box::pin(async move {
        let ((node, question), network) = (remote?, broker.nodes().network()?);
        network.call(node, Place::Group(group), kind, question, PATIENCE).await.ok()
    })
}

/// The partition of a question and its further fields, if this shard leads it in that term.
pub fn addressed<'a>(broker: &Broker, question: &'a [u8]) -> Option<(PartitionRef, &'a [u8])> {
    let mut fields = Fields::new(question);
    let (group, term) = (GroupId(fields.u64().ok()?), Term(fields.u64().ok()?));
    let partition = broker.partition(group).filter(|it| it.borrow().check_open() == Ok(term))?;
    Some((partition, fields.bytes(fields.remaining()).ok()?))
}

/// The calls of transactions. Runs on the partition's shard.
pub(crate) async fn answer(broker: &Broker, kind: u16, question: &[u8]) -> Option<Bytes> {
    let (partition, fields) =
        addressed(broker, question).map(|(it, rest)| (it, Fields::new(rest)))?;
    match kind {
        ADMIT => admission::answer(broker, &partition, fields).await.ok(),
        _ => markers::answer(broker, &partition, fields).await.ok(),
    }
}
