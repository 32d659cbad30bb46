//! Sends changed windows to their coordinators, as a group commit.
//!
//! A shard has at most one RPC in flight to each partition of `__consumer_offsets`. The RPC carries the changes of
//! all windows that wait, and a failed one is repeated until its queues close.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::Instant;
use wal::GroupId;

use super::messages::Stored;
use super::queue::Queue;
use super::rpcs::{self, RETRY};
use super::Queues;
use crate::shard::Broker;

/// An RPC takes no further window beyond this size. The longest window has about 730 KB.
pub(super) const RPC_BYTES: usize = replication::RPC_MAX_BYTES / 4;
/// A shard sends longer stores of sparse windows at 10 MB/s together, so that it and the coordinators have time for others.
const UNTHROTTLED_MAX_BYTES: usize = 16 << 10;
const THROTTLE_TIME_PER_BYTE: Duration = Duration::from_nanos(100);

/// A queue, and the version and the serial number that an RPC carries.
type Sent = (Rc<Queue>, u64, u64);

#[derive(Default)]
pub(super) struct Stores {
    /// By coordinator partition. An entry exists while its task runs.
    waiting: RefCell<BTreeMap<GroupId, VecDeque<Rc<Queue>>>>,
    /// When the next long window may be stored.
    throttled_until: Cell<Instant>,
}

impl Stores {
    pub(crate) fn add(&self, queue: &Rc<Queue>) {
        if queue.is_queued_for_store.replace(true) {
            return;
        }
        let bytes = queue.stored_bytes.get();
        if bytes <= UNTHROTTLED_MAX_BYTES || !queue.settings().rules.is_sparse() {
            return self.enqueue(queue);
        }
        let (throttled, at) =
            (queue.clone(), self.throttled_until.get().max(queue.broker.shard().now()));
        self.throttled_until.set(at + THROTTLE_TIME_PER_BYTE * bytes as u32);
        let later = async move {
            throttled.broker.shard().sleep_until(at).await;
            throttled.queues.stores.enqueue(&throttled);
        };
        queue.broker.shard().spawn(later).detach();
    }

    fn enqueue(&self, queue: &Rc<Queue>) {
        let Some(home) = rpcs::home(&queue.broker, &queue.group) else { return queue.close() };
        let mut waiting = self.waiting.borrow_mut();
        let waiting = waiting.entry(home).or_insert_with(|| {
            let sending = send_all(queue.broker.clone(), queue.queues.clone(), home);
            queue.broker.shard().spawn(sending).detach();
            VecDeque::new()
        });
        waiting.push_back(queue.clone());
    }

    pub(crate) fn clear(&self) {
        drop(self.waiting.take());
    }

    /// The next queues with their versions, and their windows. `None` ends the task.
    fn take(&self, home: GroupId, level: u16) -> Option<(Vec<Sent>, Vec<Bytes>)> {
        let (mut queues, mut windows, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut waiting = self.waiting.borrow_mut();
        while bytes < RPC_BYTES {
            let Some(queue) = waiting.get_mut(&home)?.pop_front() else { break };
            queue.is_queued_for_store.set(false);
            if queue.is_open() {
                let ((window, serial), version) = (queue.take_store(level), queue.version());
                queue.stored_bytes.set(window.len());
                bytes += window.len();
                windows.push(window);
                queues.push((queue, version, serial));
            }
        }
        if queues.is_empty() {
            waiting.remove(&home);
        }
        (!queues.is_empty()).then_some((queues, windows))
    }
}

async fn send_all(broker: Broker, all: Rc<Queues>, home: GroupId) {
    loop {
        let (level, began) =
            (broker.metadata().with_image(|it| it.format_level()), broker.shard().now());
        let Some((queues, windows)) = all.stores.take(home, level) else { return };
        let Some(outcomes) = rpcs::store(&broker, home, windows, level).await else {
            queues.iter().for_each(|(queue, ..)| all.stores.add(queue));
            broker.shard().sleep(RETRY).await;
            continue;
        };
        all.counts.stored(broker.shard().now().saturating_since(began));
        for ((queue, version, serial), outcome) in queues.into_iter().zip(outcomes) {
            match outcome {
                Stored::Yes => queue.note_stored(version, serial),
                Stored::WithoutBase => all.stores.add(&queue),
                Stored::Refused(_) => queue.close(),
            }
        }
    }
}
