//! Lets retention free a follower whose disk is full. One task per shard.
//!
//! The entry that advances the log start offset follows records which that follower does not accept. So it asks the
//! leader for the offset, and applies it early. The leader knows only committed offsets, and they never decrease.
//!
//! ```text
//! call 40  request:  group u64, term u64; it goes to the shard of the group
//!          response: log start offset i64, local log start offset i64; none unless the node leads in that term
//! ```

use std::time::Duration;

use bytes::Bytes;
use log::Offset;
use replication::Place;
use rt::Mutation;
use wal::{Fields, GroupId, Term};

use crate::partition::PartitionRef;
use crate::shard::Broker;

pub(crate) const LOG_STARTS: u16 = 40;
const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    loop {
        broker.shard().sleep(INTERVAL).await;
        if broker.directories().is_full()
            && !broker.shard().is_mutated(Mutation::LogStartBehindRecords)
        {
            for partition in broker.partition_table().partitions() {
                advance(&broker, &partition).await;
            }
        }
    }
}

async fn advance(broker: &Broker, partition: &PartitionRef) -> Option<()> {
    let group = partition.borrow().identity().owner.group;
    let leader = broker.nodes().leader_of(group).filter(|_| broker.nodes().lags_behind(group))?;
    // A replica whose log has diverged from the leader's is fenced, and keeps its records.
    let follows = || {
        let partition = partition.borrow();
        let status = broker.groups().status(group).filter(|it| it.leader.is_some());
        status.is_some_and(|it| it.term == leader.term && it.fence.is_none())
            && partition.failure().is_none()
            && !partition.is_deleted()
    };
    follows().then_some(())?;
    let request = [group.0, leader.term.0].into_iter().flat_map(u64::to_le_bytes).collect();
    let call = broker.nodes().network()?.call(
        leader.node,
        Place::Group(group),
        LOG_STARTS,
        request,
        TIMEOUT,
    );
    let response = call.await.ok().filter(|_| follows())?;
    let mut fields = Fields::new(&response);
    let (start, local_start) = (Offset(fields.i64().ok()?), Offset(fields.i64().ok()?));
    let mut partition = partition.borrow_mut();
    if local_start > start {
        partition.log().set_local_start(local_start);
    }
    partition.log().set_log_start(start);
    partition.forget_aborted();
    Some(())
}

/// Responds to a follower.
pub(crate) fn respond(broker: &Broker, request: &[u8]) -> Option<Bytes> {
    let mut fields = Fields::new(request);
    let (group, term) = (GroupId(fields.u64().ok()?), Term(fields.u64().ok()?));
    let partition = broker.partition(group)?;
    let partition = Some(partition.borrow()).filter(|it| it.is_leader() && it.term() == term)?;
    let starts = [partition.log_start(), partition.log().log_start().0];
    Some(starts.into_iter().flat_map(i64::to_le_bytes).collect())
}
