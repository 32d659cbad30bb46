//! The replica from which a corrupt one is to be filled reads all its records first. Until somebody has read them,
//! a replica only seems intact, and the corrupt one may have the last good copy.

use std::time::Duration;

use metadata::NodeId;
use replication::Place;
use wal::{GroupId, Owner, ReplicaId};

use super::scrub::scrub;
use crate::partition::Verification;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

/// Whether that replica has just been read without a fault. It goes to the shard of the group, and is repeated.
pub(crate) const VERIFY: Rpc<Owner, bool> = Rpc::binary_with_exact_response(RpcId::VerifyReplica);
const TIMEOUT: Duration = Duration::from_secs(2);
/// The result holds for this time plus the duration of the read, so that the results of several
/// replicas overlap.
const VALID_FOR: Duration = Duration::from_secs(10);
/// For so long after a request the leadership does not return to a preferred replica, which may be the corrupt one.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// Whether a replica has just read all its records. If not, it begins to. On the shard of the group.
pub(crate) async fn is_verified(
    broker: &Broker,
    group: GroupId,
    (node, replica): (NodeId, ReplicaId),
) -> bool {
    let Some(network) = broker.nodes().network() else { return false };
    let owner = Owner { group, replica };
    if node == broker.node_id() {
        return respond(broker, owner).unwrap_or(false);
    }
    VERIFY.send(network, node, Place::Group(group), &owner, TIMEOUT).await.unwrap_or(false)
}

pub(crate) fn respond(broker: &Broker, Owner { group, replica }: Owner) -> Option<bool> {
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
            let is_intact = scrub(&broker, &partition, u64::MAX).await;
            let end = broker.shard().now();
            let until = end + end.saturating_since(now) + VALID_FOR;
            let passed = is_intact.then_some(Verification::Passed(until));
            partition.borrow_mut().verification = passed.unwrap_or_default();
        };
        shard.spawn(verifying).detach();
    }
    Some(is_verified)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        VERIFY.request.assert_bytes(
            &Owner { group: GroupId(7), replica: ReplicaId(2) },
            "0700000000000000 0200000000000000",
        );
        VERIFY.response.assert_bytes(&true, "01");
        VERIFY.response.assert_bytes(&false, "00");
        assert!(VERIFY.response.read("01 00").is_err());
    }
}
