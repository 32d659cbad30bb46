//! Offsets expire from the time at which their group became empty, whatever its type. Before each
//! check, another coordinator takes over from the compacted log.

use std::time::Duration;

use kafka_protocol::messages::{GroupId, StreamsGroupHeartbeatRequest};

use super::consumers::heartbeat;
use super::migration::join;
use super::Harness;
use crate::consumer_groups::consumer_protocol::JOIN;
use crate::consumer_groups::coordinator::GroupsConfig;
use crate::consumer_groups::records::{RawRecord, Record};
use crate::consumer_groups::streams_protocol::{StreamsHeartbeat, Subtopology, Topology};
use crate::consumer_groups::types::*;

const DAY: Duration = Duration::from_secs(24 * 3600);

type Joiner = fn(&mut Harness);

fn classic(harness: &mut Harness) {
    harness.coordinator.join(harness.now(), Token(0), join("", &[]));
}

fn consumer(harness: &mut Harness) {
    harness.send(heartbeat("a", JOIN)).unwrap();
}

fn streams(harness: &mut Harness) {
    let subtopology = Subtopology { source_topics: vec!["t".into()], ..Subtopology::default() };
    let request = StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_member_id("a".into())
        .with_rebalance_timeout_ms(0)
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()));
    let topology = Some(Topology { epoch: 0, subtopologies: vec![subtopology] });
    let beat = StreamsHeartbeat { request, topology, max_size: 1, ..StreamsHeartbeat::default() };
    harness.coordinator.streams_heartbeat(harness.now(), beat).unwrap();
}

struct Subject {
    harness: Harness,
    compacted: Vec<RawRecord>,
    /// The coordinator writes no record of the time.
    is_older_release: bool,
}

impl Subject {
    /// A group that has just become empty, with an offset older than the retention of 7 days.
    fn stopped(joiner: Joiner) -> Subject {
        let harness = Harness::new(GroupsConfig::default());
        let mut subject = Subject { harness, compacted: Vec::new(), is_older_release: false };
        subject.commit();
        subject.run_for_a_month(joiner);
        subject
    }

    fn commit(&mut self) {
        let offset = CommittedOffset {
            topic: "t".into(),
            topic_id: None,
            partition: 0,
            offset: 1,
            leader_epoch: -1,
            metadata: None,
        };
        let request = Commit {
            group: "g".into(),
            generation: -1,
            member_id: String::new(),
            instance_id: None,
            retention_ms: None,
            knows_group_id_not_found: true,
            offsets: vec![offset],
        };
        let harness = &mut self.harness;
        harness.coordinator.commit(harness.now(), &*harness.topics.ids(), request).unwrap();
    }

    fn run_for_a_month(&mut self, joiner: Joiner) {
        joiner(&mut self.harness);
        self.harness.elapsed += 30 * DAY;
        self.harness.coordinator.tick(self.harness.now());
        self.fail_over();
    }

    fn fail_over(&mut self) {
        let records = self.harness.coordinator.take_output().records;
        let mut encoded = self.harness.coordinator.take_encoded();
        encoded.retain(|it| !(self.is_older_release && it.0.starts_with(&1020_i16.to_be_bytes())));
        self.is_older_release = false;
        for (key, value) in records.iter().map(Record::encode).chain(encoded) {
            self.compacted.retain(|it| it.0 != key);
            self.compacted.extend(value.is_some().then_some((key, value)));
        }
        self.harness.coordinator = self.harness.reloaded(0);
        for (key, value) in &self.compacted {
            match Record::decode(key, value.as_deref()) {
                Ok(record) => self.harness.coordinator.replay(record),
                Err(_) => self.harness.coordinator.replay_encoded(key, value.as_deref()).unwrap(),
            }
        }
        self.harness.coordinator.loaded(self.harness.now());
    }

    /// The number of days until the log has no record of the group.
    fn days_left(&mut self) -> Option<u32> {
        (0..100).find(|_| {
            self.harness.coordinator.expire_offsets(self.harness.now());
            self.harness.elapsed += DAY;
            self.fail_over();
            self.compacted.is_empty()
        })
    }
}

#[test]
fn the_retention_starts_each_time_the_group_becomes_empty() {
    for joiner in [classic, consumer, streams] {
        let mut subject = Subject::stopped(joiner);
        subject.run_for_a_month(joiner);
        subject.harness.elapsed += 2 * DAY;
        assert_eq!(subject.days_left(), Some(5));
    }
}

#[test]
fn an_offset_that_is_committed_to_an_empty_group_gets_the_full_retention() {
    for joiner in [classic, consumer, streams] {
        let mut subject = Subject::stopped(joiner);
        subject.harness.elapsed += 6 * DAY;
        subject.commit();
        assert_eq!(subject.days_left(), Some(7));
    }
}

#[test]
fn an_unfinished_change_to_the_classic_protocol_keeps_the_time() {
    for joiner in [consumer, streams] {
        let mut subject = Subject::stopped(joiner);
        let request = Join { member_id_required: true, ..join("", &[]) };
        subject.harness.coordinator.join(subject.harness.now(), Token(0), request);
        assert_eq!(subject.days_left(), Some(7));
    }
}

#[test]
fn a_group_that_became_empty_under_an_older_release_gets_the_full_retention() {
    for joiner in [consumer, streams] {
        let mut subject = Subject::stopped(joiner);
        subject.is_older_release = true;
        subject.run_for_a_month(joiner);
        assert_eq!(subject.days_left(), Some(7));
    }
}

#[test]
fn a_group_that_an_older_release_has_deleted_does_not_return() {
    let mut subject = Subject::stopped(consumer);
    subject.is_older_release = true;
    subject.harness.coordinator.delete_group(subject.harness.now(), "g").unwrap();
    subject.fail_over();
    assert!(subject.harness.coordinator.list().is_empty());
    assert_eq!(subject.days_left(), Some(0));
}
