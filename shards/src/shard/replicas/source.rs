//! The replica from which a damaged one is to be filled reads all its records first. Until somebody has read them,
//! a replica only seems whole, and the damaged one may have the last good copy.
//!
//! ```text
//! call 11  question: group u64, replica u64; it goes to the shard of the group, and is repeated
//!          answer:   1 if that replica has just been read without a fault, else 0 (u8)
//! ```

use std::time::Duration;

use bytes::Bytes;
use metadata::NodeId;
use replication::Place;
use wal::{Fields, GroupId, ReplicaId};

use super::scan::scan;
use crate::partition::Verification;
use crate::shard::Broker;

pub(crate) const VERIFY: u16 = 11;
const PATIENCE: Duration = Duration::from_secs(2);
/// The result holds for this time plus the duration of the read, so that the results of several
/// replicas overlap.
const VALID_FOR: Duration = Duration::from_secs(10);
/// For so long after a question the leadership does not return to a preferred replica, which may be the damaged one.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// Whether a replica has just read all its records. If not, it begins to. On the shard of the group.
pub(crate) async fn is_verified(
    broker: &Broker,
    group: GroupId,
    (node, replica): (NodeId, ReplicaId),
) -> bool {
    let Some(network) = broker.nodes().network() else { return false };
    let question: Bytes = [group.0, replica.0].into_iter().flat_map(u64::to_le_bytes).collect();
    if node == broker.node_id() {
        return answer(broker, &question).is_some_and(|answer| answer[..] == [1]);
    }
    let answer = network.call(node, Place::Group(group), VERIFY, question, PATIENCE).await;
    answer.is_ok_and(|answer| answer[..] == [1])
}

pub(crate) fn answer(broker: &Broker, question: &[u8]) -> Option<Bytes> {
    let mut fields = Fields::new(question);
    let (group, replica) = (GroupId(fields.u64().ok()?), ReplicaId(fields.u64().ok()?));
    let partition =
        broker.partition(group).filter(|it| it.borrow().identity().owner.replica == replica)?;
    let now = broker.shard().now();
    if !broker.nodes().is_kept(group, now + KEPT_FOR) {
        broker.nodes().keep(group, Some(now + KEPT_FOR));
    }
    let state = partition.borrow().verification;
    let is_verified = matches!(state, Verification::Passed(until) if now < until)
        && partition.borrow().unreadable().is_none();
    if !is_verified && state != Verification::Running {
        partition.borrow_mut().verification = Verification::Running;
        let (shard, broker) = (broker.shard(), broker.clone());
        let verifying = async move {
            let is_whole = scan(&broker, &partition, u64::MAX).await;
            let end = broker.shard().now();
            let until = end + end.saturating_since(now) + VALID_FOR;
            let passed = is_whole.then_some(Verification::Passed(until));
            partition.borrow_mut().verification = passed.unwrap_or_default();
        };
        shard.spawn(verifying).detach();
    }
    Some(Bytes::copy_from_slice(&[is_verified.into()]))
}
