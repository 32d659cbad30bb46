//! Gives a member only one range of failing records at a time, from all leaders together.
//!
//! A client merges the responses of several brokers into one poll, and a bad record fails the whole
//! poll. So a leader first takes a lease at the group's coordinator. Leases are only in memory, and
//! a leader that gets no response delivers without one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rt::Instant;

use super::queue::Queue;
use super::window::Holder;
use super::{rpcs, Queues};
use crate::shard::coordination::leader_rpc::LeaderRpc;
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::Broker;

/// To the coordinator, which responds whether the lease is granted.
pub(super) const LEASE: LeaderRpc<LeaseRequest, bool> =
    Rpc::binary_with_exact_response(RpcId::Lease);

/// By then, the client has polled the record, or has stopped fetching.
const DURATION: Duration = Duration::from_secs(3);
const RPC_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before a fetch asks again.
pub(super) const RETRY: Duration = Duration::from_millis(5);

/// At the coordinator: the id and the end of each lease, by group and member.
#[derive(Default)]
pub(super) struct Leases(RefCell<BTreeMap<Vec<u8>, (Id, Instant)>>);

type Id = [u8; 8];

pub(super) struct LeaseRequest {
    /// Otherwise it returns the lease.
    takes: bool,
    id: Id,
    /// Names the member and its group. The coordinator only compares these.
    holder: Vec<u8>,
}

impl LeaseRequest {
    fn new(takes: bool, id: Id, group: &str, member: &str) -> LeaseRequest {
        let holder = [&[member.len() as u8], member.as_bytes(), group.as_bytes()].concat();
        LeaseRequest { takes, id, holder }
    }
}

impl Wire for LeaseRequest {
    fn encode(&self, out: &mut Vec<u8>) {
        self.takes.encode(out);
        self.id.encode(out);
        out.extend_from_slice(&self.holder);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(LeaseRequest {
            takes: reader.read::<u8>()? == 1,
            id: reader.read()?,
            holder: reader.rest().to_vec(),
        })
    }
}

pub(super) struct Lease {
    queue: Rc<Queue>,
    holder: Holder,
    offset: i64,
    id: Id,
}

impl Lease {
    /// `None` while the member has another one.
    pub(crate) async fn take(queue: &Rc<Queue>, holder: &Holder, offset: i64) -> Option<Lease> {
        let id = queue.broker.shard().random().to_le_bytes();
        let lease = Lease { queue: queue.clone(), holder: holder.clone(), offset, id };
        (lease.send(true).await != Some(false)).then_some(lease)
    }

    /// Returns the lease once its first record is not locked.
    pub(crate) async fn end(self) {
        let queue = &self.queue;
        while queue.is_open() && queue.look(|it| it.is_locked(self.offset)) == Some(true) {
            queue.changed.notified().await;
        }
        self.send(false).await;
    }

    async fn send(&self, takes: bool) -> Option<bool> {
        let broker = &self.queue.broker;
        let Holder { group, member, .. } = &self.holder;
        let request = LeaseRequest::new(takes, self.id, group, member);
        let asking = LEASE.send(broker, rpcs::home(broker, group)?, &request);
        broker.shard().timeout(RPC_TIMEOUT, asking).await.ok()?
    }
}

pub(super) fn respond(broker: &Broker, LeaseRequest { takes, id, holder }: LeaseRequest) -> bool {
    let queues = Queues::of(broker);
    let now = broker.shard().now();
    let mut leases = queues.leases.0.borrow_mut();
    leases.retain(|_, (known, end)| *known != id && *end > now);
    takes && leases.entry(holder).or_insert((id, now + DURATION)).0 == id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        LEASE.request.assert_bytes(
            &LeaseRequest::new(true, [7; 8], "g", "ab"),
            "01 0707070707070707 02 6162 67",
        );
        LEASE.response.assert_bytes(&false, "00");
        LEASE.response.assert_bytes(&true, "01");
        assert!(LEASE.response.read("00 00").is_err());
    }
}
