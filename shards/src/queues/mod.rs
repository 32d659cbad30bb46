//! The partition leader's side of share groups: which member holds which record.
//!
//! A [`queue::Queue`] is one group's window in one partition that this shard leads. It is loaded from the group's
//! coordinator at the first fetch or when that asks for it, and every change is stored there before an acknowledgement
//! is confirmed. Locks are only in memory. `Partition` knows nothing of queues, so a produce does not pay for them. One
//! instance per shard.

pub(crate) mod busy_members;
mod dead_letters;
mod delay;
pub(crate) mod delivery;
mod gaps;
mod keys;
mod leases;
mod letter_batches;
mod messages;
mod metrics;
mod queue;
mod reads;
pub(crate) mod rpcs;
mod settings;
mod stores;
#[cfg(test)]
mod tests;
mod thinning;
mod unpacked;
pub(crate) mod window;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use net::{ErrorCode, LocalFuture};
use wal::GroupId;

use self::queue::Queue;
use self::window::{Acknowledgement, Holder};
use crate::config::group_settings::{GroupSettings, DELAY};
use crate::shard::feature::Feature;
use crate::shard::rpc::RpcHandler;
use crate::shard::samples::Samples;
use crate::shard::Broker;

const REMINDER_INTERVAL: Duration = Duration::from_secs(5);
/// A leader that follows a delay is reminded in one of so many rounds, in case it has lost the queue.
const FOLLOWED_ROUNDS: u64 = 12;

/// Creates a dead-letter topic of this name.
type CreateTopic = fn(Broker, String) -> LocalFuture<Result<(), (ErrorCode, String)>>;

/// A share group and a partition.
type Key = (Arc<str>, GroupId);

pub(crate) struct Queues {
    /// None of them is closed.
    table: RefCell<BTreeMap<Key, Rc<Queue>>>,
    stores: stores::Stores,
    counts: metrics::Counts,
    leases: leases::Leases,
    unpacked: unpacked::Cache,
    busy: busy_members::Unsent,
    /// Counts the queues.
    started: Cell<u64>,
    create_topic: CreateTopic,
}

/// Breaks the reference cycle between the queues and their broker when the shard drops its tasks.
struct Ending(Rc<Queues>);

impl Drop for Ending {
    fn drop(&mut self) {
        drop(self.0.table.take());
        self.0.stores.clear();
    }
}

impl Feature for Queues {
    fn start(&self, broker: &Broker) {
        let (ending, reminding) = (Ending(Queues::of(broker)), remind_leaders(broker.clone()));
        let task = async move {
            let _ending = ending;
            reminding.await;
        };
        broker.shard().spawn(task).detach();
    }

    fn rpcs(&self) -> &'static [RpcHandler] {
        rpcs::table()
    }

    fn metrics(&self, broker: &Broker, samples: &mut Samples) {
        let queues = Vec::from_iter(self.table.borrow().values().cloned());
        self.counts.add_to(broker, samples, &queues);
        metrics::add_waits(broker, samples, &queues);
    }
}

impl Queues {
    pub(crate) fn new(create_topic: CreateTopic) -> Queues {
        let (table, stores, counts, leases, unpacked, busy, started) = Default::default();
        Queues { table, stores, counts, leases, unpacked, busy, started, create_topic }
    }

    pub(crate) fn of(broker: &Broker) -> Rc<Queues> {
        broker.feature().expect("every shard has queues")
    }

    /// A session has added a partition. The group may have been reset or created since its queue was loaded. A missing
    /// queue is loaded now, because that decides where a new group starts.
    pub(crate) fn check(self: &Rc<Self>, broker: &Broker, group: &Arc<str>, partition: GroupId) {
        self.find(group, partition).into_iter().for_each(|queue| queue.check());
        // The fetch reports an error.
        let _ = self.open(broker, group, partition);
    }

    /// Applies the acknowledgements of one partition at once. The future resolves when they are stored.
    pub(crate) fn acknowledge(
        &self,
        holder: &Holder,
        partition: GroupId,
        broker: &Broker,
        acknowledgements: &[Acknowledgement],
    ) -> impl Future<Output = Result<(), ErrorCode>> + use<> {
        let applied = match self.find(&holder.group, partition) {
            Some(queue) => queue.acknowledge(holder, acknowledgements).map(|it| (queue, it)),
            None => {
                queue::led_partition(broker, partition).and(Err(ErrorCode::UnknownTopicOrPartition))
            }
        };
        async move {
            let (queue, version) = applied?;
            queue.stored_in_time(version).await
        }
    }

    /// A session has ended, so its records are available again.
    pub(crate) fn release(&self, holder: &Holder) {
        let [first, last] = [0, u64::MAX].map(|it| (holder.group.clone(), GroupId(it)));
        let queues =
            Vec::from_iter(self.table.borrow().range(first..=last).map(|(_, it)| it.clone()));
        queues.iter().for_each(|queue| queue.release(holder));
    }

    /// The queue, unless it is of an earlier term.
    fn find(&self, group: &Arc<str>, partition: GroupId) -> Option<Rc<Queue>> {
        let queue = self.table.borrow().get(&(group.clone(), partition)).cloned()?;
        queue.is_open().then_some(queue)
    }

    /// The queue, which begins to load if it is new.
    fn open(
        self: &Rc<Self>,
        broker: &Broker,
        group: &Arc<str>,
        partition: GroupId,
    ) -> Result<Rc<Queue>, ErrorCode> {
        if let Some(queue) = self.find(group, partition) {
            return Ok(queue);
        }
        let led = queue::led_partition(broker, partition)?;
        if !broker.state_limits().groups.admits_despite_overflow(queue::kept_bytes(group)) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        let queue = Queue::start(broker, self, group, led);
        self.table.borrow_mut().insert((group.clone(), partition), queue.clone());
        Ok(queue)
    }
}

/// Runs on the coordinators' side. A new leader loads a queue only when it is asked, and a group may have no worker.
async fn remind_leaders(broker: Broker) {
    for round in (1..=FOLLOWED_ROUNDS).cycle() {
        broker.shard().sleep(REMINDER_INTERVAL).await;
        let (image, settings) = (broker.image(), &broker.options().settings);
        let has_delay = |group: &str| GroupSettings::of(settings, &image, group).number(DELAY) > 0;
        let term_of = |partition| {
            let group = rpcs::raft_group(&image, partition)?;
            let term = broker
                .cluster()
                .led_in(group)
                .or_else(|| Some(broker.nodes().leader_of(group)?.term));
            term.map(|it| it.0).filter(|_| round < FOLLOWED_ROUNDS)
        };
        rpcs::open(&broker, &broker.coordinators().windows_with_work(&has_delay, &term_of)).await;
    }
}
