//! The topics whose records must match their schemas, and the interface of the feature that judges them.
//!
//! Each shard has its own [`Validator`] for each such topic, because it checks the batches of its own
//! connections. The broker decides what follows from the findings (`api/records/produce/schemas.rs`).

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::AtomicU64;
use std::sync::Arc;

use metadata::{Topic, TopicId};
use net::batch::Batch;
use rt::Semaphore;
use serde::{Deserialize, Serialize};

use super::feature::Features;
use super::Broker;
use crate::config::schema_rules::SchemaRules;

/// The memory of the batches that a shard has stored in the counting mode, and has yet to check. It
/// holds the whole default buffer of a Java producer. More would only make the counts later.
const DETACHED_MAX_BYTES: u64 = 32 << 20;

pub trait Validator {
    /// Takes less than a millisecond. Returns the findings unless they need [`Validator::judge`],
    /// and its work, as the bytes that could be decompressed in that time.
    fn judge_at_once(&self, batch: &Batch) -> (Option<Findings>, u64);

    /// May wait for threads and for the registry. Dropping it ends the check. An error says why the batch cannot be checked now.
    fn judge<'a>(
        &'a self,
        broker: &'a Broker,
        batch: &'a Batch,
        confirmation: &'a mut Confirmation,
    ) -> Pin<Box<dyn Future<Output = Result<Findings, String>> + 'a>>;
}

/// The records of a batch that violate their topic's rules.
#[derive(Debug, Default)]
pub struct Findings {
    pub count: u64,
    /// The records after the one at which the check has given up.
    pub unchecked: u64,
    /// The valid records that the default reading of their JSON schema would have refused.
    pub by_other_reading: u64,
    /// The first of the invalid ones: (place in the batch, reason).
    pub named: Vec<(i32, String)>,
}

/// Whether this node knows all schemas that were registered before a request arrived. The batches
/// of a request share it, so that they wait for the registry only once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Confirmation {
    #[default]
    NotAsked,
    Failed,
    /// It holds for the copy of the registry that has this number.
    Given(u64),
}

/// The records of a topic whose check has ended, in any way, and those of them without a verdict.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Totals {
    pub records: AtomicU64,
    pub unchecked: AtomicU64,
    pub by_other_reading: AtomicU64,
}

pub(crate) struct ValidatedTopic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub rules: SchemaRules,
    pub totals: OnceCell<Arc<Totals>>,
    validator: OnceCell<Option<Box<dyn Validator>>>,
}

impl ValidatedTopic {
    /// None in a build without the registry.
    pub(crate) fn validator(&self, features: &Features) -> Option<&dyn Validator> {
        let new = || features.all().iter().find_map(|it| it.validator(&self.name, self.rules));
        self.validator.get_or_init(new).as_deref()
    }
}

pub struct Validators {
    topics: RefCell<BTreeMap<TopicId, Rc<ValidatedTopic>>>,
    pub(crate) detached_bytes: Semaphore,
}

impl Default for Validators {
    fn default() -> Validators {
        let detached_bytes = Semaphore::new(DETACHED_MAX_BYTES);
        Validators { topics: RefCell::default(), detached_bytes }
    }
}

impl Validators {
    /// The name of any topic that validates its records.
    pub fn any_topic(&self) -> Option<Arc<str>> {
        self.topics.borrow().values().next().map(|it| it.name.clone())
    }

    pub(crate) fn of(&self, topic: TopicId) -> Option<Rc<ValidatedTopic>> {
        self.topics.borrow().get(&topic).cloned()
    }

    /// The topic is new, or its configurations have changed.
    pub(crate) fn configure(&self, topic: &Topic) {
        let Some(rules) = SchemaRules::of(&topic.configs) else { return self.remove(topic.id) };
        if self.of(topic.id).is_none_or(|known| known.rules != rules) {
            let (id, name) = (topic.id, topic.name.clone());
            let new = ValidatedTopic {
                id,
                name,
                rules,
                totals: OnceCell::new(),
                validator: OnceCell::new(),
            };
            self.topics.borrow_mut().insert(id, Rc::new(new));
        }
    }

    pub(crate) fn remove(&self, topic: TopicId) {
        self.topics.borrow_mut().remove(&topic);
    }
}
