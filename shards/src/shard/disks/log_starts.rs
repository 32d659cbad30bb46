//! Lets retention free a follower whose disk is full. One task per shard.
//!
//! The entry that advances the log start offset follows records which that follower does not accept. So it asks the
//! leader for the offset, and applies it early. The leader knows only committed offsets, and they never decrease.

use std::time::Duration;

use log::Offset;
use replication::Place;
use rt::Mutation;
use wal::{GroupId, Term};

use crate::partition::PartitionRef;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

/// To the shard of the group. A node rejects it unless it leads the group in that term.
pub(crate) const LOG_STARTS: Rpc<(GroupId, Term), LogStarts> = Rpc::binary(RpcId::LogStarts);
const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct LogStarts {
    start: Offset,
    local_log_start: Offset,
}

crate::wire_struct!(LogStarts { start, local_log_start });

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
    let network = broker.nodes().network()?;
    let request = (group, leader.term);
    let response = LOG_STARTS.send(network, leader.node, Place::Group(group), &request, TIMEOUT);
    let LogStarts { start, local_log_start } = response.await.ok().filter(|_| follows())?;
    let mut partition = partition.borrow_mut();
    if local_log_start > start {
        partition.log().set_local_log_start(local_log_start);
    }
    partition.log().set_log_start(start);
    partition.forget_aborted();
    Some(())
}

/// Responds to a follower.
pub(crate) fn respond(broker: &Broker, group: GroupId, term: Term) -> Option<LogStarts> {
    let partition = broker.partition(group)?;
    let partition = Some(partition.borrow()).filter(|it| it.is_leader() && it.term() == term)?;
    Some(LogStarts {
        start: Offset(partition.log_start()),
        local_log_start: partition.log().log_start(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        LOG_STARTS
            .request
            .assert_bytes(&(GroupId(7), Term(3)), "0700000000000000 0300000000000000");
        let starts = LogStarts { start: Offset(4), local_log_start: Offset(9) };
        LOG_STARTS.response.assert_bytes(&starts, "0400000000000000 0900000000000000");
    }
}
