//! Judges produced batches by the schemas that their records name.
//!
//! A batch is tried in up to three places, each with a higher limit of work: on its shard, on a plain
//! thread, and on one thread of the node that gets only idle CPU time. A topic has one batch on a thread
//! for each shard, so an expensive one delays only itself and other expensive ones.
//!
//! An id counts as unknown only if this node has read all that was registered before the request
//! arrived (`keeper.rs`). Known schemas need no other node.

mod catalog;
pub(crate) mod keeper;
mod scan;

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use net::batch::Batch;
use rt::Semaphore;
use shards::config::schema_rules::SchemaRules;
use shards::shard::validators::{Confirmation, Findings, Validator};
use shards::{Broker, META_SHARD};

use crate::Registry;
use catalog::Catalog;
use scan::{Memo, Place, Scan, Stop};

/// Decompressing this many bytes takes about as long as a step.
const STEP_BYTES: u64 = 8;

/// What the topics of one shard share.
pub(crate) struct Validation {
    catalog: Catalog,
    /// There are two, so that one topic cannot take all.
    threads: Semaphore,
    /// Only that of shard 0 is used.
    idle_thread: Semaphore,
}

impl Validation {
    pub fn new(shard: &rt::Shard) -> Validation {
        let [threads, idle_thread] = [2, 1].map(Semaphore::new);
        Validation { catalog: Catalog::of(shard), threads, idle_thread }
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
    pub fn new(shared: Rc<Validation>, topic: Arc<str>, rules: SchemaRules) -> TopicValidator {
        TopicValidator { shared, topic, rules, memo: RefCell::default(), turn: Semaphore::new(1) }
    }

    async fn on_threads(
        &self,
        broker: &Broker,
        batch: &Batch,
        confirmation: Confirmation,
    ) -> Result<Scanned, String> {
        let turn = self.turn.acquire(1).await;
        let (catalog, topic) = (self.shared.catalog.clone(), self.topic.clone());
        let (rules, batch) = (self.rules, batch.clone());
        let job = move |place| {
            let scan = Scan { catalog: &catalog, topic: &topic, rules, place, confirmation };
            scan.run(&batch, &mut Memo::default()).0
        };
        let (own, shared, (sender, receiver)) =
            (broker.clone(), self.shared.clone(), rt::oneshot());
        // A thread goes on if its client disconnects, so a task of its own holds the permits.
        let running = async move {
            let _ = sender.send(run(&own, &shared, job).await);
            drop(turn);
        };
        broker.shard().spawn(running).detach();
        receiver.await.ok().flatten().ok_or_else(|| "no thread is available".to_owned())
    }
}

async fn run(
    broker: &Broker,
    shared: &Validation,
    job: impl Fn(Place) -> Scanned + Clone + Send + 'static,
) -> Option<Scanned> {
    let (thread, first) = (shared.threads.acquire(1).await, job.clone());
    let scanned = broker.shard().blocking(move || first(Place::Thread)).await.ok()?;
    drop(thread);
    if !matches!(scanned, Err(Stop::Limit)) {
        return Some(scanned);
    }
    let last = |broker: Broker| async move {
        let _thread = broker.feature::<Registry>()?.validation.idle_thread.acquire(1).await;
        broker.shard().when_idle(move || job(Place::IdleThread)).await.ok()
    };
    broker.call(META_SHARD, last).await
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
        let (scanned, steps) = scan.run(batch, &mut self.memo.borrow_mut());
        (scanned.ok(), steps as u64 * STEP_BYTES)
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
                    Err(Stop::Limit) => "it names too many schemas that have yet to be parsed",
                };
                return Err(why.to_owned());
            }
        })
    }
}
