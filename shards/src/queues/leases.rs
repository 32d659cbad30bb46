//! Gives a member only one range of failing records at a time, from all leaders together.
//!
//! A client merges the responses of several brokers into one poll, and a bad record fails the whole
//! poll. So a leader first takes a lease at the group's coordinator. Leases are only in memory, and
//! a leader that gets no response delivers without one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::Instant;

use super::queue::Queue;
use super::window::Holder;
use super::{calls, Queues};
use crate::shard::coordination::leader_calls::{addressed, ask};
use crate::shard::Broker;

/// By then, the client has polled the record, or has stopped fetching.
const DURATION: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before a fetch asks again.
pub(super) const RETRY: Duration = Duration::from_millis(5);

/// At the coordinator: the id and the end of each lease, by group and member.
#[derive(Default)]
pub(super) struct Leases(RefCell<BTreeMap<Vec<u8>, (Id, Instant)>>);

type Id = [u8; 8];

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
        (lease.call(true).await.as_deref() != Some(&[0])).then_some(lease)
    }

    /// Returns the lease once its first record is not locked.
    pub(crate) async fn end(self) {
        let queue = &self.queue;
        while queue.is_open() && queue.look(|it| it.is_locked(self.offset)) == Some(true) {
            queue.changed.notified().await;
        }
        self.call(false).await;
    }

    async fn call(&self, takes: bool) -> Option<Bytes> {
        let broker = &self.queue.broker;
        let Holder { group, member, .. } = &self.holder;
        let fields: [&[u8]; 5] =
            [&[takes.into()], &self.id, &[member.len() as u8], member.as_bytes(), group.as_bytes()];
        let asking = ask(broker, calls::home(broker, group)?, calls::LEASE, &fields);
        broker.shard().timeout(CALL_TIMEOUT, asking).await.ok()?
    }
}

pub(super) fn respond(broker: &Broker, request: &[u8]) -> Option<Bytes> {
    let (takes, rest) = addressed(broker, request)?.1.split_first()?;
    let (id, names) = rest.split_first_chunk()?;
    let queues = Queues::of(broker);
    let now = broker.shard().now();
    let mut leases = queues.leases.0.borrow_mut();
    leases.retain(|_, (known, end)| known != id && *end > now);
    let is_granted =
        *takes == 1 && leases.entry(names.to_vec()).or_insert((*id, now + DURATION)).0 == *id;
    Some(vec![is_granted.into()].into())
}
