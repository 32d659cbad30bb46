//! Tests of the coordinator: scenarios in text, and random events against its invariants.

pub(super) mod consumers;
mod expiry;
mod expressions;
mod history;
mod migration;
mod properties;
mod scenarios;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rt::Instant;
use uuid::Uuid;

use crate::consumer_groups::consumer_protocol::Catalog;
use crate::consumer_groups::coordinator::{Coordinator, GroupsConfig};
use crate::consumer_groups::records::Record;
use crate::consumer_groups::types::*;

/// Topics as the metadata has them: every name has one, but for those that were deleted last. A name
/// that was created again has another id. The second field counts how often all names were listed.
#[derive(Clone, Default)]
pub(super) struct Topics(Rc<RefCell<BTreeMap<String, (u128, bool)>>>, Rc<Cell<usize>>);

impl Topics {
    pub(super) fn delete(&self, name: &str) {
        self.0.borrow_mut().entry(name.to_owned()).or_default().1 = true;
    }

    pub(super) fn create(&self, name: &str) {
        let mut topics = self.0.borrow_mut();
        let (incarnation, deleted) = topics.entry(name.to_owned()).or_default();
        (*incarnation, *deleted) = (*incarnation + 1, false);
    }

    pub(super) fn ids(&self) -> Rc<TopicIds> {
        let topics = self.clone();
        Rc::new(move |name| {
            let (incarnation, deleted) = topics.0.borrow().get(name).copied().unwrap_or_default();
            (!deleted).then(|| Uuid::from_u128(incarnation + 1))
        })
    }
}

/// Members of the consumer protocol read `t` and the topics that a test creates. Each has seven partitions.
impl Catalog for Topics {
    fn keeps_all_waits(&self) -> bool {
        true
    }

    fn may_pack_windows(&self) -> bool {
        true
    }

    fn topic(&self, name: &str) -> Option<(Uuid, i32)> {
        self.ids()(name).map(|id| (id, 7))
    }

    fn name(&self, id: Uuid) -> Option<String> {
        (self.ids()("t") == Some(id)).then(|| "t".to_owned())
    }

    fn names(&self) -> Vec<String> {
        self.1.set(self.1.get() + 1);
        let created = self.0.borrow();
        created.keys().filter(|name| *name != "t").cloned().chain(["t".to_owned()]).collect()
    }

    fn version(&self) -> u64 {
        self.0
            .borrow()
            .values()
            .map(|(incarnation, deleted)| 2 * *incarnation as u64 + u64::from(*deleted))
            .sum()
    }

    fn setting(&self, _: &str, _: &str) -> Option<i32> {
        None
    }
}

/// A coordinator with its log and its clock.
struct Harness {
    coordinator: Coordinator,
    topics: Topics,
    batch_max_bytes: usize,
    config: GroupsConfig,
    log: Vec<Record>,
    elapsed: Duration,
}

/// Member ids count up, so that a test can name them.
fn counting_uuids(from: u8) -> Box<dyn FnMut() -> [u8; 16]> {
    let mut count = from;
    Box::new(move || {
        count += 1;
        let mut bytes = [0; 16];
        bytes[15] = count;
        bytes
    })
}

impl Harness {
    fn new(config: GroupsConfig) -> Harness {
        let topics = Topics::default();
        let coordinator =
            Coordinator::new(config.clone(), counting_uuids(0), Rc::new(topics.clone()));
        Harness {
            coordinator,
            topics,
            batch_max_bytes: usize::MAX,
            config,
            log: Vec::new(),
            elapsed: Duration::ZERO,
        }
    }

    fn set_batch_max_bytes(&mut self, max_bytes: usize) {
        self.batch_max_bytes = max_bytes;
        self.coordinator.set_batch_max_bytes(max_bytes);
    }

    /// One pass over all groups, in small steps.
    fn forget_deleted_topics(&mut self) {
        let (now, topics, mut after) = (self.now(), self.topics.ids(), None);
        loop {
            let last = self.coordinator.forget_deleted_topics(now, &*topics, after.as_deref(), 1);
            if last.is_none() {
                break;
            }
            after = last;
        }
    }

    fn now(&self) -> Now {
        let mono = Instant::from_nanos(self.elapsed.as_nanos() as u64);
        Now { mono, wall_ms: 1_000_000 + self.elapsed.as_millis() as i64 }
    }

    /// Takes the output: records go to the log at once.
    fn settle(&mut self) -> Output {
        let output = self.coordinator.take_output();
        self.log.extend(output.records.iter().cloned());
        output
    }

    /// A coordinator that knows only the log, read through its bytes.
    fn reloaded(&self, first_uuid: u8) -> Coordinator {
        let mut coordinator = Coordinator::new(
            self.config.clone(),
            counting_uuids(first_uuid),
            Rc::new(self.topics.clone()),
        );
        coordinator.set_batch_max_bytes(self.batch_max_bytes);
        for record in &self.log {
            let (key, value) = record.encode();
            coordinator.replay(Record::decode(&key, value.as_deref()).unwrap());
        }
        coordinator
    }

    fn live(&self) -> Vec<Record> {
        self.coordinator.live_records().collect()
    }
}

#[test]
fn an_offset_without_a_topic_id_does_not_pass_to_the_next_topic_of_that_name() {
    use crate::consumer_groups::records::{OffsetKey, OffsetValue};
    let mut harness = Harness::new(GroupsConfig::default());
    let key = OffsetKey { group: "g".to_owned(), topic: "t".to_owned(), partition: 0 };
    let value = OffsetValue {
        offset: 77,
        leader_epoch: -1,
        metadata: Default::default(),
        commit_timestamp: 1_000_000,
        expire_timestamp: -1,
        topic_id: Uuid::nil(),
    };
    harness.coordinator.replay(Record::Offset(key, Some(value)));
    harness.forget_deleted_topics();
    assert_eq!(harness.coordinator.committed(1).1, 1);
    harness.topics.create("t");
    harness.forget_deleted_topics();
    assert_eq!(harness.coordinator.committed(1).1, 0);
}
