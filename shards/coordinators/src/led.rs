//! The partitions of one internal topic that a shard leads, each with its coordinator.
//!
//! A task for each partition loads the coordinator from the log and then writes its journal. If the
//! log refuses a batch, the state has changes that the log lacks, so it is loaded again.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rt::{Notify, Shard};

use crate::journal::{AppendError, CoordinatorLog, Journal};

/// The first and the longest pause before another attempt to read a partition's log.
const LOAD_RETRY: Duration = Duration::from_secs(1);
pub(crate) const LOAD_RETRY_MAX: Duration = Duration::from_secs(30);
/// How long a request may wait for a partition that is being loaded. librdkafka asks three
/// times within a second; then it never reads the partitions that it asked for.
pub(crate) const LOAD_WAIT: Duration = Duration::from_secs(1);

/// A coordinator that is loaded.
pub(crate) trait Running: 'static {
    const TOPIC: &'static str;

    fn journal(&self) -> &Journal;

    /// Ends its journal and its tasks. Waiting requests get an error.
    fn end(&self);
}

/// Why a partition has no coordinator here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absent {
    NotLeader,
    Loading,
}

pub(crate) struct Led<T> {
    shard: Shard,
    partitions: RefCell<BTreeMap<i32, Entry<T>>>,
    /// A partition was loaded.
    loaded: Notify,
}

struct Entry<T> {
    /// None while the log is being read.
    ready: Option<Rc<T>>,
    /// The task that loads and writes; it ends when this is dropped.
    _task: rt::Task<()>,
}

impl<T: Running> Led<T> {
    pub(crate) fn new(shard: &Shard) -> Rc<Led<T>> {
        Rc::new(Led { shard: shard.clone(), partitions: RefCell::default(), loaded: Notify::new() })
    }

    /// Loads the coordinator of a partition in the background, in place of an earlier one.
    pub(crate) fn lead(
        self: &Rc<Self>,
        partition: i32,
        log: Rc<dyn CoordinatorLog>,
        load: impl AsyncFn(Journal) -> Result<Rc<T>, String> + 'static,
    ) {
        self.cease(partition);
        let this = self.clone();
        let task = self.shard.spawn(async move { this.run(partition, log, load).await });
        self.partitions.borrow_mut().insert(partition, Entry { ready: None, _task: task });
    }

    pub(crate) fn cease(&self, partition: i32) {
        let entry = self.partitions.borrow_mut().remove(&partition);
        if let Some(running) = entry.and_then(|entry| entry.ready) {
            running.end();
        }
    }

    /// Includes those that are being loaded.
    pub(crate) fn partitions(&self) -> Vec<i32> {
        self.partitions.borrow().keys().copied().collect()
    }

    pub(crate) fn ready(&self) -> Vec<Rc<T>> {
        self.partitions.borrow().values().filter_map(|entry| entry.ready.clone()).collect()
    }

    pub(crate) fn find(&self, partition: i32) -> Result<Rc<T>, Absent> {
        self.partitions
            .borrow()
            .get(&partition)
            .ok_or(Absent::NotLeader)?
            .ready
            .clone()
            .ok_or(Absent::Loading)
    }

    /// The same after a short wait, if the partition is being loaded.
    pub(crate) async fn wait_for(&self, partition: i32) -> Result<Rc<T>, Absent> {
        let until = self.shard.now() + LOAD_WAIT;
        while matches!(self.find(partition), Err(Absent::Loading)) && self.shard.now() < until {
            rt::either(self.loaded.notified(), self.shard.sleep_until(until)).await;
        }
        self.find(partition)
    }

    async fn run(
        &self,
        partition: i32,
        log: Rc<dyn CoordinatorLog>,
        load: impl AsyncFn(Journal) -> Result<Rc<T>, String>,
    ) {
        log.topics_are_known().await;
        let (name, mut pause) = (format!("{}-{partition}", T::TOPIC), LOAD_RETRY);
        loop {
            match load(Journal::new(&self.shard, log.clone())).await {
                Ok(running) => {
                    self.set_ready(partition, Some(running.clone()));
                    let error = running.journal().write().await;
                    running.end();
                    if let AppendError::Lost(why) = error {
                        return tracing::info!(
                            "this node is no longer the coordinator of {name}: {why}"
                        );
                    }
                    tracing::error!("the coordinator of {name} is loaded again: {error}");
                    self.set_ready(partition, None);
                    pause = LOAD_RETRY;
                }
                Err(error) => {
                    tracing::error!("{name} cannot be read, so it has no coordinator: {error}")
                }
            }
            self.shard.sleep(pause).await;
            pause = (pause * 2).min(LOAD_RETRY_MAX);
        }
    }

    fn set_ready(&self, partition: i32, ready: Option<Rc<T>>) {
        if let Some(entry) = self.partitions.borrow_mut().get_mut(&partition) {
            entry.ready = ready;
        }
        self.loaded.notify_all();
    }
}
