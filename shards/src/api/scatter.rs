//! Splitting a request by the shards that own its partitions, and joining their responses.
//!
//! The slots of a request are its partitions in request order. For each slot, a handler either sets
//! the response at once or sends a request to the owning shard.

use std::future::Future;

use rt::ShardId;
use wal::GroupId;

use crate::shard::Broker;

/// Most requests have no more partitions than this.
const USUAL_SLOTS: usize = 8;

/// The request to a shard for one slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ask<A> {
    pub slot: usize,
    pub group: GroupId,
    pub what: A,
}

/// The slots of one request, with their responses or the requests to be sent.
pub(crate) struct Scatter<A, T> {
    asks: Vec<(ShardId, Vec<Ask<A>>)>,
    found: Vec<Option<T>>,
}

impl<A, T> Default for Scatter<A, T> {
    fn default() -> Scatter<A, T> {
        Scatter { asks: Vec::new(), found: Vec::with_capacity(USUAL_SLOTS) }
    }
}

impl<A: Send + 'static, T: Send + 'static> Scatter<A, T> {
    /// Adds a slot that has its response already.
    pub(crate) fn add_response(&mut self, found: T) {
        self.found.push(Some(found));
    }

    /// Adds a slot whose request goes to the shard that owns `group`.
    pub(crate) fn ask(&mut self, broker: &Broker, group: GroupId, what: A) {
        let slot = self.found.len();
        self.found.push(None);
        let shard = broker.shard_of(group);
        let place = self.asks.iter().position(|(known, _)| *known == shard).unwrap_or_else(|| {
            self.asks.push((shard, Vec::new()));
            self.asks.len() - 1
        });
        self.asks[place].1.push(Ask { slot, group, what });
    }

    /// The shard of all requests, if they have the same one.
    pub(crate) fn only_shard(&self) -> Option<ShardId> {
        match self.asks[..] {
            [(shard, _)] => Some(shard),
            _ => None,
        }
    }

    /// Sends the requests to all shards. Their order is fixed when this returns; the
    /// future returns the responses of all slots in request order.
    pub(crate) fn send<F, Fut>(
        self,
        broker: &Broker,
        run: F,
    ) -> impl Future<Output = Vec<T>> + use<F, Fut, A, T>
    where
        F: Fn(Broker, Vec<Ask<A>>) -> Fut + Copy + Send + 'static,
        Fut: Future<Output = Vec<(usize, T)>> + 'static,
    {
        let Scatter { mut asks, mut found } = self;
        // This shard begins its part last, and waits for it first: the others work meanwhile, and
        // need not wake it.
        asks.sort_by_key(|(shard, _)| *shard == broker.shard().id());
        let calls: Vec<_> = asks
            .into_iter()
            .map(|(shard, asks)| broker.call(shard, move |broker| run(broker, asks)))
            .collect();
        async move {
            for call in calls.into_iter().rev() {
                for (slot, one) in call.await {
                    found[slot] = Some(one);
                }
            }
            let all = found.into_iter().map(|one| one.expect("a shard answers every request"));
            all.collect()
        }
    }
}
