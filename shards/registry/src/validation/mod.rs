//! Judges produced batches by the schemas that their records name.
//!
//! A batch is tried in up to three places, each with higher limits: on its shard, on that shard's plain
//! threads, and on one thread of the node. On threads, the checks take turns of about 2 ms, so a large
//! batch hardly delays a small one. A check ends when nobody waits for it.
//!
//! An id counts as unknown only if this node has read all that was registered before the request
//! arrived (`keeper.rs`). Known schemas need no other node.

mod catalog;
pub(crate) mod guarded;
pub(crate) mod keeper;
mod scan;
mod subjects;

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use net::batch::Batch;
use rt::Semaphore;
use shards::config::schema_rules::SchemaRules;
use shards::shard::validators::{Confirmation, Findings, Validator};
use shards::{Broker, META_SHARD};

use crate::Registry;
use catalog::Catalog;
use scan::{Place, Scan, Stop, STEP_BYTES};
use subjects::Memo;

/// The slices of work in one turn.
const TURN_SLICES: usize = 16;

/// What the topics of one shard share.
pub(crate) struct Validation {
    catalog: Catalog,
    threads: Threads,
    /// Only that of shard 0 is used.
    node_thread: Threads,
}

impl Validation {
    pub(crate) fn new(shard: &rt::Shard) -> Validation {
        let [threads, node_thread] = [(8, 2), (3, 1)].map(|(begun, running)| Threads {
            begun: Semaphore::new(begun),
            running: Semaphore::new(running),
        });
        Validation { catalog: Catalog::of(shard), threads, node_thread }
    }
}

struct Threads {
    /// The checks that have begun, and hold memory.
    begun: Semaphore,
    running: Semaphore,
}

type Check = Pin<Box<dyn Future<Output = Scanned> + Send>>;

impl Threads {
    /// `None` if there is no thread, or once the caller has gone.
    async fn run(&self, broker: &Broker, mut check: Check, caller: &Weak<()>) -> Option<Scanned> {
        let _begun = self.begun.acquire(1).await;
        loop {
            let _running = self.running.acquire(1).await;
            caller.upgrade()?;
            let turn = move || {
                for _ in 0..TURN_SLICES {
                    match check.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                        Poll::Ready(scanned) => return Ok(scanned),
                        Poll::Pending => std::thread::yield_now(),
                    }
                }
                Err(check)
            };
            match broker.shard().blocking(turn).await.ok()? {
                Ok(scanned) => return Some(scanned),
                Err(rest) => check = rest,
            }
        }
    }
}

/// The validator of one topic on one shard.
pub(crate) struct TopicValidator {
    shared: Rc<Validation>,
    topic: Arc<str>,
    rules: SchemaRules,
    memo: RefCell<Memo>,
    turn: Semaphore,
}

type Scanned = Result<Findings, Stop>;

impl TopicValidator {
    pub(crate) fn new(
        shared: Rc<Validation>,
        topic: Arc<str>,
        rules: SchemaRules,
    ) -> TopicValidator {
        TopicValidator { shared, topic, rules, memo: RefCell::default(), turn: Semaphore::new(1) }
    }

    async fn on_threads(
        &self,
        broker: &Broker,
        batch: &Batch,
        confirmation: Confirmation,
    ) -> Result<Scanned, String> {
        let turn = self.turn.acquire(1).await;
        let [first, last] = [Place::Thread, Place::NodeThread].map(|place| -> Check {
            let (catalog, topic) = (self.shared.catalog.clone(), self.topic.clone());
            let (rules, batch) = (self.rules, batch.clone());
            Box::pin(async move {
                let scan = Scan { catalog: &catalog, topic: &topic, rules, place, confirmation };
                scan.in_slices(&batch).await
            })
        });
        let (own, shared, (sender, receiver)) =
            (broker.clone(), self.shared.clone(), rt::oneshot());
        let waiting = Arc::new(());
        let caller = Arc::downgrade(&waiting);
        // A thread finishes its turn if the client disconnects, so a task of its own holds the permits.
        let running = async move {
            let mut scanned = shared.threads.run(&own, first, &caller).await;
            if matches!(scanned, Some(Err(Stop::Limit))) {
                let run = |broker: Broker| async move {
                    let validation = broker.feature::<Registry>()?.validation.clone();
                    validation.node_thread.run(&broker, last, &caller).await
                };
                scanned = own.call(META_SHARD, run).await;
            }
            let _ = sender.send(scanned);
            drop(turn);
        };
        broker.shard().spawn(running).detach();
        receiver.await.ok().flatten().ok_or_else(|| "no thread is available".to_owned())
    }
}

impl Validator for TopicValidator {
    fn judge_at_once(&self, batch: &Batch) -> (Option<Findings>, u64) {
        let scan = Scan {
            catalog: &self.shared.catalog,
            topic: &self.topic,
            rules: self.rules,
            place: Place::Shard,
            confirmation: Confirmation::NotAsked,
        };
        let (findings, steps) = scan.at_once(batch, &mut self.memo.borrow_mut());
        (findings, (steps * STEP_BYTES) as u64)
    }

    fn judge<'a>(
        &'a self,
        broker: &'a Broker,
        batch: &'a Batch,
        confirmation: &'a mut Confirmation,
    ) -> Pin<Box<dyn Future<Output = Result<Findings, String>> + 'a>> {
        Box::pin(async move {
            loop {
                let why = match self.on_threads(broker, batch, *confirmation).await? {
                    Ok(findings) => return Ok(findings),
                    Err(Stop::Unknown) if *confirmation == Confirmation::NotAsked => {
                        *confirmation = broker.call(META_SHARD, keeper::confirm).await;
                        continue;
                    }
                    Err(Stop::Unknown) => "its schema is unknown, and the registry is unavailable",
                    Err(Stop::Limit) => unreachable!("the node's thread has no limit for a batch"),
                };
                return Err(why.to_owned());
            }
        })
    }
}
