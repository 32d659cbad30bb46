//! Gets commits to a follower at once while consumers read from it. One task per shard.
//!
//! A follower usually learns of a commit with the next append or heartbeat, which saves a message
//! for each batch. One with consumers asks its leader to send that message, and renews the request
//! for as long as they stay.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use replication::Place;
use rt::{Instant, Notify, Shard};
use wal::{GroupId, Term};

use crate::partition::Partition;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

/// To the shard of the group. A node without a replica of that partition rejects it.
pub(crate) const FOLLOWER_READS: Rpc<GroupId, ()> = Rpc::binary(RpcId::FollowerReads);
const RENEW_AFTER: Duration = Duration::from_secs(30);
const VALID_FOR: Duration = Duration::from_secs(90);
/// The time limit of an RPC, and the pause after one that has failed.
const TIMEOUT: Duration = Duration::from_secs(2);
const RPCS_AT_ONCE: usize = 32;

#[derive(Default)]
pub(crate) struct FollowerReads {
    /// As a follower: the groups whose leaders are to be asked, and until when that is not needed.
    due: RefCell<BTreeMap<GroupId, Term>>,
    asked: RefCell<BTreeMap<GroupId, (Term, Instant)>>,
    /// On the leader: the time at which the commit notifications of each group expire.
    told: RefCell<BTreeMap<GroupId, Instant>>,
    added: Notify,
}

/// A consumer reads this replica.
pub(crate) fn note(shard: &Shard, reads: &FollowerReads, partition: &Partition) {
    if partition.leads() {
        return;
    }
    partition.log().set_unread(false);
    let group = partition.identity().owner.group;
    let now = shard.now();
    let mut asked = reads.asked.borrow_mut();
    if asked.get(&group).is_none_or(|(term, until)| *term != partition.term() || *until <= now) {
        asked.insert(group, (partition.term(), now + TIMEOUT));
        reads.due.borrow_mut().insert(group, partition.term());
        reads.added.notify_one();
    }
}

/// Runs for as long as the shard lives.
pub(crate) async fn run(broker: Broker) {
    let reads = broker.follower_reads();
    let mut swept_at = broker.shard().now();
    loop {
        let _ = broker.shard().timeout(RENEW_AFTER, reads.added.notified()).await;
        for groups in Vec::from_iter(reads.due.take()).chunks(RPCS_AT_ONCE) {
            rt::join_all(groups.iter().map(|(group, term)| ask(&broker, *group, *term))).await;
        }
        let now = broker.shard().now();
        if now < swept_at + RENEW_AFTER {
            continue;
        }
        swept_at = now;
        reads.asked.borrow_mut().retain(|_, (_, until)| now < *until);
        reads.told.borrow_mut().retain(|group, until| {
            if *until <= now {
                broker.groups().set_tells_commits(*group, false);
            }
            now < *until
        });
    }
}

async fn ask(broker: &Broker, group: GroupId, term: Term) -> Option<()> {
    let leader = broker.nodes().leader_of(group).filter(|leader| leader.term == term)?;
    let network = broker.nodes().network().filter(|_| leader.node != broker.node_id())?;
    FOLLOWER_READS.send(network, leader.node, Place::Group(group), &group, TIMEOUT).await.ok()?;
    let until = broker.shard().now() + RENEW_AFTER;
    broker.follower_reads().asked.borrow_mut().insert(group, (term, until));
    Some(())
}

/// Responds to a follower.
pub(crate) fn respond(broker: &Broker, group: GroupId) -> Option<()> {
    broker.partition(group)?;
    broker.groups().set_tells_commits(group, true);
    broker.follower_reads().told.borrow_mut().insert(group, broker.shard().now() + VALID_FOR);
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        FOLLOWER_READS.request.assert_bytes(&GroupId(7), "0700000000000000");
    }
}
