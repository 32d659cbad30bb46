//! The shell around the coordinator, in simulated time, against a log in memory that takes its
//! time, is full, or is lost.

use std::cell::Cell;

use net::batch::Batches;
use net::records::DecompressedRecords;

use super::*;
use crate::consumer_groups::records::Record;
use crate::consumer_groups::tests::consumers::heartbeat;
use crate::consumer_groups::tests::Topics;
use crate::led::{LOAD_RETRY_MAX, LOAD_WAIT};
use bytes::Bytes;
use net::batch::Batch;
use net::LocalFuture;
use std::time::Duration;

const P: i32 = 7;

/// The log's fault model: each append takes `delay`; while `busy` it is put off; a batch longer than
/// `batch_max_bytes` is refused; once `lost` everything fails. Reads fail while `unreadable`, and are
/// right otherwise.
pub(crate) struct MemoryLog {
    shard: Shard,
    delay: Cell<Duration>,
    busy: Cell<bool>,
    pub lost: Cell<bool>,
    unreadable: Cell<bool>,
    batch_max_bytes: Cell<usize>,
    message_max_bytes: Cell<usize>,
    state: Rc<RefCell<State>>,
}

#[derive(Default)]
struct State {
    batches: Vec<Batch>,
    next_offset: i64,
    log_start: i64,
}

impl MemoryLog {
    pub(crate) fn new(shard: &Shard) -> Rc<MemoryLog> {
        Rc::new(MemoryLog {
            shard: shard.clone(),
            delay: Cell::new(Duration::from_millis(5)),
            busy: Cell::new(false),
            lost: Cell::new(false),
            unreadable: Cell::new(false),
            batch_max_bytes: Cell::new(1 << 20),
            message_max_bytes: Cell::new(1 << 20),
            state: Rc::default(),
        })
    }

    fn records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        for batch in &self.state.borrow().batches {
            let decompressed = DecompressedRecords::new(batch, 1 << 20).unwrap();
            for record in &decompressed {
                let record = record.unwrap();
                records.push(Record::decode(record.key.unwrap(), record.value).unwrap());
            }
        }
        records
    }

    fn batches(&self) -> usize {
        self.state.borrow().batches.len()
    }
}

impl CoordinatorLog for MemoryLog {
    fn append(&self, batch: Batch) -> Result<Committing, AppendError> {
        let (shard, delay, state) = (self.shard.clone(), self.delay.get(), self.state.clone());
        if self.busy.get() {
            return Err(AppendError::Busy("full".into()));
        }
        if batch.bytes.len() > self.batch_max_bytes.get() {
            return Err(AppendError::Refused("too large".into()));
        }
        let lost = self.lost.get();
        Ok(Box::pin(async move {
            shard.sleep(delay).await;
            if lost {
                return Err(AppendError::Lost("another leads".into()));
            }
            let mut state = state.borrow_mut();
            let base_offset = state.next_offset;
            let mut header = batch.header;
            header.place(base_offset, 3);
            let body = batch.body();
            let bytes = [&header.encode()[..], &body].concat().into();
            state.next_offset = header.next_offset();
            state.batches.push(Batch { header, bytes });
            Ok(())
        }))
    }

    fn read(&self, offset: i64, max_bytes: usize) -> LocalFuture<Result<Vec<Bytes>, String>> {
        if self.unreadable.get() {
            return Box::pin(async { Err("a damaged batch".to_owned()) });
        }
        let state = self.state.borrow();
        let mut size = 0;
        let from = state.batches.iter().filter(|batch| batch.header.next_offset() > offset);
        let chunk: Vec<Bytes> = from
            .map(|batch| batch.bytes.clone())
            .take_while(|bytes| {
                let fits = size == 0 || size < max_bytes;
                size += bytes.len();
                fits
            })
            .collect();
        assert!(chunk.iter().all(|bytes| Batches::new(bytes.clone()).all(|batch| batch.is_ok())));
        Box::pin(async move { Ok(chunk) })
    }

    fn is_leader(&self) -> LocalFuture<bool> {
        let leads = !self.lost.get();
        Box::pin(async move { leads })
    }

    fn log_start(&self) -> i64 {
        self.state.borrow().log_start
    }

    fn has_space(&self) -> bool {
        !self.busy.get()
    }

    fn batch_max_bytes(&self) -> usize {
        self.batch_max_bytes.get()
    }

    fn message_max_bytes(&self) -> usize {
        self.message_max_bytes.get()
    }
}

fn sim<F: std::future::Future<Output = ()> + 'static>(test: impl FnOnce(Shard) -> F + 'static) {
    rt::sim::run(1, test);
}

async fn ready(shard: &Shard, coordinators: &Coordinators) {
    while !coordinators.is_ready(P) {
        shard.sleep(Duration::from_millis(1)).await;
    }
}

/// Coordinators of a node where every topic exists.
fn coordinators(shard: &Shard) -> Coordinators {
    Coordinators::new(shard, GroupsConfig::default(), Rc::new(Topics::default()))
}

async fn led(shard: &Shard, log: &Rc<MemoryLog>) -> Coordinators {
    let coordinators = coordinators(shard);
    coordinators.lead(P, log.clone());
    ready(shard, &coordinators).await;
    coordinators
}

fn commit(group: &str, offset: i64) -> Commit {
    Commit {
        group: group.to_owned(),
        generation: -1,
        member_id: String::new(),
        instance_id: None,
        retention_ms: None,
        knows_group_id_not_found: true,
        offsets: vec![CommittedOffset {
            topic_id: None,
            topic: "t".to_owned(),
            partition: 0,
            offset,
            leader_epoch: -1,
            metadata: None,
        }],
    }
}

fn join(member_id: &str) -> Join {
    Join {
        group: "g".to_owned(),
        member_id: member_id.to_owned(),
        instance_id: None,
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::from_static(b"m"))],
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        member_id_required: false,
        can_skip_assignment: true,
    }
}

fn sync(member_id: &str, generation: i32) -> Sync {
    Sync {
        group: "g".to_owned(),
        generation,
        member_id: member_id.to_owned(),
        instance_id: None,
        protocol_type: None,
        protocol: None,
        assignments: vec![(member_id.to_owned(), Bytes::from_static(b"all"))],
    }
}

async fn fetched(coordinators: &Coordinators, group: &str) -> Option<i64> {
    let asked = Some(vec![("t".to_owned(), vec![0])]);
    let topics = coordinators.fetch(P, group.to_owned(), None, asked).await.unwrap();
    topics[0].partitions[0].1.as_ref().map(|value| value.offset)
}

#[test]
fn a_commit_and_what_it_changed_are_told_when_it_is_in_the_log() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        let (this, watched) = (coordinators.clone(), log.clone());
        let task = shard.spawn(async move {
            let outcome = this.commit(P, commit("g", 5)).await;
            (outcome, watched.records().len())
        });
        shard.yield_now().await;
        let read = fetched(&coordinators, "g").await;
        assert_eq!((read, log.records().len()), (Some(5), 1), "the reader waited as well");
        assert_eq!(task.await, (Ok(vec![Ok(())]), 1));
    });
}

#[test]
fn commits_that_arrive_together_share_a_batch() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        let one = |number: i64| {
            let this = coordinators.clone();
            async move { this.commit(P, commit(&format!("g{number}"), number)).await }
        };
        let outcomes = rt::join_all((0..20).map(one)).await;
        assert!(outcomes.iter().all(|outcome| *outcome == Ok(vec![Ok(())])));
        assert!(log.batches() <= 2, "{} batches", log.batches());
        assert_eq!(log.records().len(), 20);
    });
}

#[test]
fn another_leader_reads_what_the_first_one_wrote() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        let joined = coordinators.join(P, join("")).await;
        assert_eq!((joined.error, joined.generation), (None, 1));
        let member_id = joined.member_id;
        let synced = coordinators.sync(P, sync(&member_id, 1)).await;
        assert_eq!(synced.assignment, "all");
        coordinators.commit(P, commit("other", 9)).await.unwrap();
        coordinators.cease(P);
        assert_eq!(coordinators.join(P, join("")).await.error, Some(GroupError::NotCoordinator));

        let next = self::coordinators(&shard);
        next.lead(P, log.clone());
        let beat = Heartbeat {
            group: "g".to_owned(),
            generation: 1,
            member_id: member_id.clone(),
            instance_id: None,
        };
        let early = next.heartbeat(P, beat.clone()).await;
        assert_eq!(early, Err(GroupError::CoordinatorLoadInProgress));
        assert_eq!(next.list().await, Err(GroupError::CoordinatorLoadInProgress));
        ready(&shard, &next).await;
        assert_eq!(next.heartbeat(P, beat).await, Ok(()));
        assert_eq!(next.sync(P, sync(&member_id, 1)).await.assignment, "all");
        assert_eq!(fetched(&next, "other").await, Some(9));
        assert_eq!(next.list().await.unwrap().len(), 2);
    });
}

#[test]
fn a_request_for_offsets_waits_a_moment_for_the_groups() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        led(&shard, &log).await.commit(P, commit("g", 1)).await.unwrap();
        let next = coordinators(&shard);
        next.lead(P, log.clone());
        assert_eq!(fetched(&next, "g").await, Some(1));

        log.unreadable.set(true);
        let stuck = coordinators(&shard);
        stuck.lead(P, log.clone());
        let since = shard.now();
        let early = stuck.fetch(P, "g".to_owned(), None, None).await;
        assert_eq!(early.map(drop), Err(GroupError::CoordinatorLoadInProgress));
        assert!(shard.now() - since <= LOAD_WAIT + Duration::from_millis(1));
    });
}

#[test]
fn sessions_end_without_any_request() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        let first = coordinators.join(P, join("")).await;
        coordinators.sync(P, sync(&first.member_id, 1)).await;
        let start = shard.now();
        // The second waits for the first, whose session ends.
        let second = coordinators.join(P, join("")).await;
        assert_eq!((second.error, second.generation), (None, 2));
        assert_eq!(second.members.len(), 1);
        let waited = shard.now() - start;
        assert!(waited >= Duration::from_secs(9) && waited < Duration::from_secs(11), "{waited:?}");
    });
}

#[test]
fn a_lost_log_sends_everybody_away() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        let first = coordinators.join(P, join("")).await;
        coordinators.sync(P, sync(&first.member_id, 1)).await;
        let this = coordinators.clone();
        let waiting = shard.spawn(async move { this.join(P, join("")).await });
        shard.yield_now().await;
        log.lost.set(true);
        let outcome = coordinators.commit(P, commit("h", 1)).await;
        assert_eq!(outcome, Err(GroupError::NotCoordinator));
        assert_eq!(waiting.await.error, Some(GroupError::NotCoordinator));
        let after = coordinators.describe(P, "g".to_owned()).await;
        assert_eq!(after, Err(GroupError::NotCoordinator));
        // Leading again, it begins with what the log holds.
        log.lost.set(false);
        coordinators.lead(P, log.clone());
        ready(&shard, &coordinators).await;
        assert_eq!(fetched(&coordinators, "h").await, None);
    });
}

#[test]
fn a_busy_log_is_tried_again() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        log.busy.set(true);
        let this = coordinators.clone();
        let waiting = shard.spawn(async move { this.commit(P, commit("g", 1)).await });
        shard.sleep(Duration::from_secs(3)).await;
        assert_eq!(log.batches(), 0);
        log.busy.set(false);
        assert_eq!(waiting.await, Ok(vec![Ok(())]));
    });
}

#[test]
fn members_that_send_heartbeats_stay_while_the_log_is_behind() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        let beat = async |id, epoch| coordinators.consumer_heartbeat(P, heartbeat(id, epoch)).await;
        let alive = beat("alive", 0).await.unwrap().epoch;
        let silent = beat("silent", 0).await.unwrap().epoch;
        // The second commit waits behind the first one for longer than a session lasts.
        log.delay.set(Duration::from_secs(70));
        for count in [1, 65_537] {
            let (this, mut request) = (coordinators.clone(), commit("other", 1));
            request.offsets = vec![request.offsets[0].clone(); count];
            shard.spawn(async move { this.commit(P, request).await }).detach();
            shard.sleep(Duration::from_millis(1)).await;
        }
        log.delay.set(Duration::from_millis(5));
        for _ in 0..15 {
            assert_eq!(beat("alive", alive).await, Err(GroupError::CoordinatorNotAvailable));
            shard.sleep(Duration::from_millis(4_900)).await;
        }
        assert_eq!(beat("alive", alive).await.map(drop), Ok(()));
        assert_eq!(beat("silent", silent).await, Err(GroupError::UnknownMemberId));
    });
}

#[test]
fn offsets_expire_in_the_background() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = self::coordinators(&shard);
        coordinators.set_config(GroupsConfig {
            offsets_retention_ms: 60_000,
            retention_check_interval: Duration::from_secs(10),
            ..GroupsConfig::default()
        });
        coordinators.lead(P, log.clone());
        ready(&shard, &coordinators).await;
        coordinators.commit(P, commit("g", 1)).await.unwrap();
        shard.sleep(Duration::from_secs(45)).await;
        assert_eq!(fetched(&coordinators, "g").await, Some(1));
        shard.sleep(Duration::from_secs(30)).await;
        assert_eq!(coordinators.list().await, Ok(Vec::new()));
        assert_eq!(log.records().len(), 2, "the commit and its tombstone");
    });
}

/// The node went down between the deletion of a topic and the removal of its offsets.
#[test]
fn offsets_of_a_topic_that_was_deleted_meanwhile_are_gone() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        led(&shard, &log).await.commit(P, commit("g", 1)).await.unwrap();
        let topics = Topics::default();
        topics.create("t");
        let next = Coordinators::new(&shard, GroupsConfig::default(), Rc::new(topics.clone()));
        next.lead(P, log.clone());
        ready(&shard, &next).await;
        assert_eq!(fetched(&next, "g").await, None);
        shard.sleep(Duration::from_secs(1)).await;
        assert_eq!(log.records().len(), 2, "its tombstone is written");
        next.commit(P, commit("g", 3)).await.unwrap();
        assert_eq!(fetched(&next, "g").await, Some(3), "of the new topic");
    });
}

/// A deletion must get through although the log takes nothing: it may be what frees the disk.
#[test]
fn a_topic_is_deleted_while_the_log_is_full_and_cleaned_up_later() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let topics = Topics::default();
        let coordinators =
            Coordinators::new(&shard, GroupsConfig::default(), Rc::new(topics.clone()));
        coordinators.lead(P, log.clone());
        ready(&shard, &coordinators).await;
        coordinators.commit(P, commit("g", 1)).await.unwrap();
        log.busy.set(true);
        topics.delete("t");
        coordinators.named_topics_deleted(&["t"]);
        shard.sleep(Duration::from_secs(3)).await;
        let asked = shard.timeout(Duration::from_secs(1), fetched(&coordinators, "g")).await;
        assert_eq!(asked.expect("nobody waits for the log"), None);
        assert_eq!(log.records().len(), 1);
        log.busy.set(false);
        shard.sleep(Duration::from_secs(1)).await;
        assert_eq!(log.records().len(), 2);
        assert_eq!(coordinators.list().await, Ok(Vec::new()));
    });
}

#[test]
fn groups_are_back_when_their_log_can_be_read_again() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        led(&shard, &log).await.commit(P, commit("g", 1)).await.unwrap();
        log.unreadable.set(true);
        let next = coordinators(&shard);
        next.lead(P, log.clone());
        next.topics_deleted();
        shard.sleep(Duration::from_secs(10)).await;
        let early = next.describe(P, "g".to_owned()).await;
        assert_eq!(early, Err(GroupError::CoordinatorLoadInProgress));
        log.unreadable.set(false);
        shard.sleep(LOAD_RETRY_MAX).await;
        assert_eq!(fetched(&next, "g").await, Some(1));
    });
}

#[test]
fn a_group_that_is_too_large_is_refused_alone() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        coordinators.commit(P, commit("other", 1)).await.unwrap();
        let joined = coordinators.join(P, join("")).await;
        let mut large = sync(&joined.member_id, 1);
        large.assignments[0].1 = vec![b'a'; 1 << 20].into();
        let synced = coordinators.sync(P, large).await;
        assert_eq!(synced.error, Some(GroupError::GroupTooLarge));
        assert_eq!(fetched(&coordinators, "other").await, Some(1));
        // What the operator allows decides, below what the log can take.
        let joined = coordinators.join(P, join(&joined.member_id)).await;
        log.message_max_bytes.set(100);
        let synced = coordinators.sync(P, sync(&joined.member_id, joined.generation)).await;
        assert_eq!(synced.error, Some(GroupError::GroupTooLarge));
        log.message_max_bytes.set(1 << 20);
        let joined = coordinators.join(P, join(&joined.member_id)).await;
        let synced = coordinators.sync(P, sync(&joined.member_id, joined.generation)).await;
        assert_eq!((synced.error, synced.assignment), (None, Bytes::from_static(b"all")));
    });
}

/// Whatever the log refuses is in the state of the coordinator and must not be served from there.
#[test]
fn a_coordinator_whose_batch_is_refused_begins_again_with_what_the_log_holds() {
    sim(|shard| async move {
        let log = MemoryLog::new(&shard);
        let coordinators = led(&shard, &log).await;
        coordinators.commit(P, commit("g", 1)).await.unwrap();
        log.batch_max_bytes.set(10);
        let outcome = coordinators.commit(P, commit("g", 2)).await;
        assert_eq!(outcome, Err(GroupError::NotCoordinator));
        log.batch_max_bytes.set(1 << 20);
        let early = coordinators.describe(P, "g".to_owned()).await;
        assert_eq!(early, Err(GroupError::CoordinatorLoadInProgress));
        ready(&shard, &coordinators).await;
        assert_eq!(fetched(&coordinators, "g").await, Some(1));
        coordinators.commit(P, commit("g", 3)).await.unwrap();
        coordinators.cease(P);
        shard.sleep(Duration::from_secs(5)).await;
        assert!(!coordinators.is_ready(P), "it does not come back by itself");
    });
}
