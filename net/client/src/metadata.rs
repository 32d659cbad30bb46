//! The topic ids, leaders and leader epochs of the topics that a producer or consumer uses.
//!
//! They expire by age, and early after an error. Then another broker is asked, because the last
//! one may be isolated or paused.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use net::ErrorCode;
use rt::{Instant, Shard};
use uuid::Uuid;

use crate::error::{explained, refusal};
use crate::{checked, ClusterError, Error, Leaders, Session, BACKOFF};

const AGE_MAX: Duration = Duration::from_secs(10);
const RESPONSE_LIMIT: Duration = Duration::from_secs(10);

/// The name of a topic, and the number of one of its partitions.
pub type Partition = (String, i32);
pub type Offsets = BTreeMap<Partition, i64>;

#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub topic_id: Uuid,
    pub leader: Option<i32>,
    pub epoch: i32,
}

pub struct Metadata {
    pub session: Session,
    pub(crate) topics: Vec<String>,
    /// Tells the user of a problem that does not end the work.
    pub(crate) warn: fn(&str),
    pub(crate) routes: RefCell<BTreeMap<Partition, Route>>,
    first_ids: RefCell<BTreeMap<String, Uuid>>,
    refreshed_at: Cell<Instant>,
    is_suspect: Cell<bool>,
}

impl Metadata {
    /// It is empty until the first refresh.
    pub fn new(session: Session<impl ClusterError>, topics: &[String], warn: fn(&str)) -> Rc<Self> {
        Rc::new(Metadata {
            session: session.with_plain_errors(),
            topics: topics.to_vec(),
            warn,
            routes: RefCell::default(),
            first_ids: RefCell::default(),
            refreshed_at: Cell::new(Instant::ZERO),
            is_suspect: Cell::new(false),
        })
    }

    pub fn shard(&self) -> &Shard {
        self.session.shard()
    }

    /// Fails if a topic does not exist. With `creates`, the broker may create it.
    pub async fn refresh(&self, creates: bool) -> Result<(), Error> {
        if self.is_suspect.replace(true) {
            self.session.prefer_another_broker();
        }
        let response = self.session.metadata_within(Some(&self.topics), creates, RESPONSE_LIMIT);
        let response = response.await;
        self.refreshed_at.set(self.shard().now());
        let mut routes = self.routes.borrow_mut();
        for topic in response?.topics {
            let name = topic.name.unwrap_or_default().to_string();
            let topic_id = topic.topic_id;
            checked(&format!("topic `{name}`"), topic.error_code, None)?;
            self.first_ids.borrow_mut().entry(name.clone()).or_insert(topic_id);
            routes.retain(|partition, route| partition.0 != name || route.topic_id == topic_id);
            routes.extend(topic.partitions.iter().map(|it| {
                let leader = Some(it.leader_id.0).filter(|id| *id >= 0);
                let route = Route { topic_id, leader, epoch: it.leader_epoch };
                ((name.clone(), it.partition_index), route)
            }));
        }
        self.is_suspect.set(false);
        Ok(())
    }

    /// Asks for an early refresh.
    pub fn expire(&self) {
        self.is_suspect.set(true);
    }

    pub(crate) fn is_expired(&self) -> bool {
        let age = if self.is_suspect.get() { BACKOFF } else { AGE_MAX };
        self.shard().now() >= self.refreshed_at.get() + age
    }

    pub fn partitions(&self) -> Vec<Partition> {
        self.routes.borrow().keys().cloned().collect()
    }

    pub fn leader(&self, partition: &Partition) -> Option<i32> {
        self.routes.borrow().get(partition)?.leader
    }

    /// For metadata of a single topic.
    pub(crate) fn leaders(&self) -> Leaders {
        self.routes.borrow().iter().map(|(it, route)| (it.1, route.leader)).collect()
    }

    pub(crate) fn first_id(&self, topic: &str) -> Option<Uuid> {
        self.first_ids.borrow().get(topic).copied()
    }

    /// Fails if the topic has another id than at first, so that offsets in it are void.
    pub fn check_id(&self, topic: &str) -> Result<(), Error> {
        let id = self.routes.borrow().get(&(topic.to_owned(), 0)).map(|it| it.topic_id);
        if id == self.first_id(topic) {
            return Ok(());
        }
        let what = format!("topic `{topic}`");
        Err(explained(what, ErrorCode::InconsistentTopicId, "it was deleted and created again"))
    }
}

/// The partition as a message names it.
pub fn named((topic, number): &Partition) -> String {
    format!("partition {number} of `{topic}`")
}

pub(crate) fn leaderless(partition: &Partition) -> Error {
    refusal(named(partition), ErrorCode::LeaderNotAvailable.code())
}

/// Collects the values of each key, as requests do with the partitions of each topic.
pub fn grouped<K: Ord, T>(items: impl IntoIterator<Item = (K, T)>) -> BTreeMap<K, Vec<T>> {
    let mut groups = BTreeMap::<K, Vec<T>>::new();
    items.into_iter().for_each(|(key, item)| groups.entry(key).or_default().push(item));
    groups
}
