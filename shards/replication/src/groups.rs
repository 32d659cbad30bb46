//! Implements [`RaftGroups`] for the groups of a shard.

use bytes::Bytes;
use raft::transport::Incoming;
use raft::Groups;
use wal::{GroupId, Index, Owner, ReplicaId, Term};

use crate::handlers::{LocalFuture, RaftGroups};

impl RaftGroups for Groups {
    fn receive(&self, message: Incoming, payloads_crc: Option<u32>) {
        Groups::receive(self, message, payloads_crc);
    }

    fn read_payload(&self, owner: Owner, index: Index, term: Term) -> LocalFuture<Option<Bytes>> {
        let groups = self.clone();
        Box::pin(async move {
            groups.read_to_send(owner, index, term).await.unwrap_or_else(|error| {
                let group = owner.group.0;
                tracing::warn!(group, "cannot send an entry to a follower: {error}");
                None
            })
        })
    }

    fn report_unreachable(&self, group: GroupId, replica: ReplicaId) {
        Groups::report_unreachable(self, group, replica);
    }
}
