//! Share groups, dead letters and streams groups on the real binary: crashes, ACLs, limits, commands and the console.
//!
//! `tests/differential` compares their responses with Kafka's, and `tests/clients/queues.sh` runs Kafka's own clients.

use kafka_protocol::messages::{
    FindCoordinatorRequest, ShareAcknowledgeRequest, ShareFetchResponse,
};
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use requests::share::{self, ACCEPT, REJECT, RELEASE};
use requests::{streams, text};
use serde_json::{json, Value};
use shards::coordinators::consumer_groups::streams_protocol::status;
use uuid::Uuid;

use crate::commands::{on_both, printed, Subject};
use crate::metrics::{scrape, value};
use crate::support::http::request_with;
use crate::support::memory::Memory;
use crate::support::wire::Wire;
use crate::support::{eventually, Broker};

const LOADING: [i16; 3] = [14, 15, 16];

fn say(subject: &Subject, line: &str) -> String {
    subject.run(&Vec::from_iter(line.split(' ')))
}

/// The topic `jobs` has the records 0 to 9, and the group `workers` starts at the first.
fn prepare(subject: &Subject) {
    say(subject, "topic create jobs --partitions 1");
    printed(subject.feed(&["produce", "jobs"], b"0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n"));
    say(subject, "group config workers share.auto.offset.reset=earliest");
}

fn connect(broker: &Broker) -> Wire {
    let (mut wire, find) =
        (Wire::connect(broker.port()), FindCoordinatorRequest::default().with_key(text("workers")));
    eventually("there is a coordinator", || wire.request(2, &find).error_code == 0);
    wire
}

pub fn streams_heartbeat(
    wire: &mut Wire,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let mut response = StreamsGroupHeartbeatResponse::default();
    eventually("the coordinator responds", || {
        response = wire.request(1, request);
        !LOADING.contains(&response.error_code)
    });
    response
}

/// A member of `workers` with a session for `jobs`.
pub struct Worker {
    wire: Wire,
    topic: Uuid,
    epoch: i32,
}

impl Worker {
    /// Also returns the code of its heartbeat.
    fn join(broker: &Broker) -> (Worker, i16) {
        let (mut wire, mut code) = (connect(broker), 0);
        eventually("the coordinator responds", || {
            code = wire.request(1, &share::heartbeat("workers", "a", 0, "jobs")).error_code;
            !LOADING.contains(&code)
        });
        (Worker::at(broker.port()), code)
    }

    /// Sends no heartbeat.
    pub fn at(port: u16) -> Worker {
        let mut wire = Wire::connect(port);
        let topic = wire.request(12, &requests::metadata(&["jobs"])).topics[0].topic_id;
        Worker { wire, topic, epoch: 0 }
    }

    fn fetch(&mut self, verdicts: &[(i64, i8)], max_records: i32) -> ShareFetchResponse {
        let request = share::fetch(("workers", "a", self.epoch), self.topic, &[(0, verdicts)]);
        self.epoch += 1;
        self.wire.request(1, &request.with_max_records(max_records).with_max_wait_ms(max_records))
    }

    pub fn acknowledge(&mut self, verdicts: &[(i64, i8)]) {
        assert_eq!(self.fetch(verdicts, 0).responses[0].partitions[0].acknowledge_error_code, 0);
    }

    /// The next offsets with their delivery counts.
    pub fn take(&mut self) -> Vec<(i64, i16)> {
        self.take_up_to(500)
    }

    fn take_up_to(&mut self, max_records: i32) -> Vec<(i64, i16)> {
        let mut taken = Vec::new();
        eventually("records are acquired", || {
            taken = self.poll(max_records);
            !taken.is_empty()
        });
        taken
    }

    fn poll(&mut self, max_records: i32) -> Vec<(i64, i16)> {
        let topics = self.fetch(&[], max_records).responses.into_iter();
        let ranges = topics.flat_map(|it| it.partitions).flat_map(|it| it.acquired_records);
        Vec::from_iter(ranges.flat_map(|it| {
            (it.first_offset..=it.last_offset).map(move |offset| (offset, it.delivery_count))
        }))
    }
}

fn console(broker: &Broker, path: &str) -> Value {
    let host = format!("Host: localhost:{}\r\n", broker.port());
    request_with(broker.port(), "GET", &format!("/api/v1{path}"), &host).body.parse().unwrap()
}

#[test]
fn confirmed_acknowledgements_survive_a_crash_and_all_views_agree_on_the_lag() {
    let mut subject = Subject::open(&[]);
    prepare(&subject);
    say(&subject, "topic create dlq.jobs --config errors.deadletterqueue.group.enable=true");
    say(&subject, "group config workers errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true");
    let (mut worker, _) = Worker::join(&subject.broker);
    assert_eq!(worker.take().len(), 10);
    worker.acknowledge(&[
        (0, ACCEPT),
        (1, RELEASE),
        (2, REJECT),
        (3, ACCEPT),
        (5, ACCEPT),
        (6, ACCEPT),
        (7, ACCEPT),
        (9, ACCEPT),
    ]);
    subject.broker.kill();
    subject.broker.restart();
    let (mut worker, _) = Worker::join(&subject.broker);
    assert_eq!(worker.take(), [(1, 2), (4, 1), (8, 1)]);

    let lag =
        || value(&scrape(&subject.broker), "chronik_consumer_lag_records", &["group=\"workers\""]);
    eventually("the dead letter is written", || lag() == Some(3.0));
    let letters =
        subject.run(&["consume", "dlq.jobs", "--from-beginning", "-n", "1", "-f", "%s %h"]);
    assert!(letters.starts_with("2 ") && letters.contains("__dlq.errors.offset=2"), "{letters}");
    let group = subject.json(&["group", "describe", "workers"]);
    assert_eq!(
        json!([group["type"], group["partitions"][0]["offset"], group["partitions"][0]["lag"]]),
        json!(["share", 1, 3])
    );
    let row = &console(&subject.broker, "/groups/workers/offsets")["items"][0];
    assert_eq!(json!([row["offset"], row["lag_records"]]), json!([1, 3]));
    eventually("the list has it", || {
        let group = &console(&subject.broker, "/groups")["items"][0];
        group["protocol"] == "share" && group["lag_records"] == 3
    });
}

#[test]
fn a_stuck_key_lets_other_keys_pass_and_all_views_name_its_record() {
    let mut subject = Subject::open(&[]);
    say(&subject, "topic create jobs --partitions 1");
    // Every second record has the stuck key.
    let lines = String::from_iter((0..100_000).map(|it| format!("stuck:\n{}:\n", it % 5000)));
    printed(subject.feed(&["produce", "jobs", "-k", ":"], lines.as_bytes()));
    say(&subject, "group config workers share.auto.offset.reset=earliest share.key.ordering.enable=true share.record.lock.duration.ms=60000");
    let (mut worker, mut done) = (Worker::join(&subject.broker).0, 0);
    while done < 100_000 {
        let taken = worker.take_up_to(2000).into_iter().filter(|it| it.0 > 0);
        let verdicts = Vec::from_iter(taken.map(|(offset, _)| (offset, ACCEPT)));
        assert!(verdicts.iter().all(|(offset, _)| offset % 2 == 1), "{verdicts:?}");
        done += verdicts.len();
        worker.acknowledge(&verdicts);
    }
    let waits =
        |it: &Value| json!([it["waiting_records"], it["blocking_offset"], it["blocked_records"]]);
    let row = &subject.json(&["group", "describe", "workers"])["partitions"][0];
    assert_eq!((&row["lag"], waits(row)), (&json!(100_000), json!([0, 0, 99_999])));
    assert_eq!(waits(&console(&subject.broker, "/groups/workers/offsets")["items"][0]), waits(row));
    assert!(say(&subject, "group describe workers").contains("BLOCKING-OFFSET"));
    let gauge =
        |subject: &Subject, name| value(&scrape(&subject.broker), name, &["group=\"workers\""]);
    assert_eq!(gauge(&subject, "chronik_share_blocked_records"), Some(99_999.0));

    subject.broker.kill();
    subject.broker.restart();
    say(&subject, "group config workers share.retry.backoff.ms=600000");
    let (mut worker, _) = Worker::join(&subject.broker);
    assert_eq!(worker.take(), [(0, 1)]);
    worker.acknowledge(&[(0, ACCEPT)]);
    assert_eq!(worker.take(), [(2, 1)]);
    worker.acknowledge(&[(2, RELEASE)]);
    eventually("the whole key waits for the retry", || {
        assert_eq!(worker.poll(500), []);
        gauge(&subject, "chronik_share_waiting_records") == Some(99_999.0)
    });
    assert_eq!(gauge(&subject, "chronik_share_blocking_offset"), None);
    let row = &subject.json(&["group", "describe", "workers"])["partitions"][0];
    assert_eq!(waits(row), json!([99_999, 2, 99_998]));

    say(&subject, "group config workers share.key.ordering.enable=false share.retry.backoff.ms=0");
    assert_eq!(worker.take()[..3], [(2, 2), (4, 1), (6, 1)]);
}

#[test]
fn the_delay_of_an_idle_group_runs_after_a_crash_without_a_worker() {
    let mut subject = Subject::open(&[]);
    prepare(&subject);
    say(&subject, "group config workers share.delivery.delay.ms=2000");
    say(&subject, "group reset-offsets workers --share-group --topic jobs --to-latest");
    subject.broker.kill();
    subject.broker.restart();
    let waiting =
        || value(&scrape(&subject.broker), "chronik_share_waiting_records", &["group=\"workers\""]);
    eventually("the leader follows the delay", || waiting() == Some(0.0));
    let began = std::time::Instant::now();
    printed(subject.feed(&["produce", "jobs"], b"10\n"));
    eventually("the record is due", || waiting() == Some(0.0));
    assert!(began.elapsed().as_millis() >= 2000);
    assert_eq!(Worker::join(&subject.broker).0.take(), [(10, 1)]);
}

#[test]
fn dead_letters_are_written_after_a_crash_without_a_worker() {
    let mut subject = Subject::open(&[]);
    say(&subject, "topic create jobs --partitions 1");
    printed(subject.feed(&["produce", "jobs"], &b"job\n".repeat(2000)));
    say(&subject, "topic create dlq.jobs --config errors.deadletterqueue.group.enable=true");
    say(&subject, "group config workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs");
    let (mut worker, mut verdicts) = (Worker::join(&subject.broker).0, Vec::new());
    while verdicts.len() < 2000 {
        verdicts.extend(worker.take().into_iter().map(|(offset, _)| (offset, REJECT)));
    }
    // Their letters take four rounds.
    worker.acknowledge(&verdicts);
    subject.broker.kill();
    subject.broker.restart();
    eventually("none is left", || {
        subject.json(&["group", "describe", "workers"])["partitions"][0]["lag"] == 0
    });
    assert!(say(&subject, "consume dlq.jobs --from-beginning -e").lines().count() >= 2000);
}

#[test]
fn dead_letters_wait_while_a_rule_refuses_their_topic() {
    let subject = Subject::open(&["--errors-deadletterqueue-auto-create-topics-enable", "true"]);
    prepare(&subject);
    say(&subject, "group config workers errors.deadletterqueue.topic.name=dlq.jobs");
    let (mut worker, _) = Worker::join(&subject.broker);
    worker.take();
    say(&subject, "broker config set topic.min.replication.factor=2");
    worker.acknowledge(&[(0, REJECT)]);
    subject.broker.wait_for_line("dead letters of a share group wait: cannot create dlq.jobs");
    say(&subject, "broker config set topic.min.replication.factor=1");
    eventually("the dead letter is written", || {
        subject.json(&["group", "describe", "workers"])["partitions"][0]["offset"] == 1
    });
    assert_eq!(say(&subject, "consume dlq.jobs --from-beginning -e").lines().count(), 1);
}

/// Rejects all ten records, while the group's dead-letter topic `dlq.jobs` does not exist.
fn reject_without_topic(subject: &Subject) {
    let (mut worker, _) = Worker::join(&subject.broker);
    let verdicts = Vec::from_iter(worker.take().into_iter().map(|(offset, _)| (offset, REJECT)));
    assert_eq!(verdicts.len(), 10);
    worker.acknowledge(&verdicts);
    assert_eq!(worker.wire.request(1, &share::heartbeat("workers", "a", -1, "jobs")).error_code, 0);
}

fn lag(subject: &Subject) -> Value {
    subject.json(&["group", "describe", "workers"])["partitions"][0]["lag"].clone()
}

#[test]
fn dead_letters_wait_for_a_suitable_topic_and_hold_no_lock() {
    let mut subject = Subject::open(&[]);
    say(&subject, "topic create jobs --partitions 1");
    say(&subject, "group config workers share.auto.offset.reset=earliest share.partition.max.record.locks=100 errors.deadletterqueue.topic.name=dlq.jobs");
    let (mut worker, _) = Worker::join(&subject.broker);
    for _ in 0..3 {
        printed(subject.feed(&["produce", "jobs"], &b"job\n".repeat(200)));
        let mut count = 0;
        while count < 200 {
            let verdict = |(offset, _)| (offset, if offset % 2 == 0 { REJECT } else { ACCEPT });
            let verdicts = Vec::from_iter(worker.take().into_iter().map(verdict));
            worker.acknowledge(&verdicts);
            count += verdicts.len();
        }
    }
    subject.broker.kill();
    subject.broker.restart();
    subject.broker.wait_for_line("dead letters of a share group wait: create the topic dlq.jobs");
    say(&subject, "topic create dlq.jobs --config errors.deadletterqueue.group.enable=true --config cleanup.policy=compact");
    subject.broker.wait_for_line("dead letters of a share group wait: remove compact");
    assert_eq!(lag(&subject), 300);
    say(&subject, "topic alter dlq.jobs --set cleanup.policy=delete");
    eventually("none is left", || lag(&subject) == 0);
    assert_eq!(say(&subject, "consume dlq.jobs --from-beginning -e").lines().count(), 300);
}

#[test]
fn waiting_dead_letters_end_with_a_reset_a_cleared_topic_or_a_deletion() {
    let subject = Subject::open(&[]);
    prepare(&subject);
    let configure = "group config workers errors.deadletterqueue.topic.name=dlq.jobs";
    let metric = |name: &str| value(&scrape(&subject.broker), name, &[]);
    say(&subject, configure);
    reject_without_topic(&subject);
    eventually("they are counted", || metric("chronik_share_dead_letters_waiting") == Some(10.0));
    say(&subject, "group config workers --unset errors.deadletterqueue.topic.name");
    eventually("they are finished", || lag(&subject) == 0);
    assert_eq!(metric("chronik_share_dead_letters_dropped_total"), Some(10.0));
    assert_eq!(metric("chronik_share_dead_letters_waiting"), Some(0.0));

    say(&subject, configure);
    for _ in 0..2 {
        say(&subject, "group reset-offsets workers --to-earliest");
        reject_without_topic(&subject);
    }
    say(&subject, "group delete workers");
    subject.broker.wait_for_line("drops the waiting dead letters");
}

#[test]
fn a_dead_letter_keeps_the_headers_of_its_record() {
    let subject = Subject::open(&[]);
    say(&subject, "topic create jobs --partitions 1");
    say(&subject, "topic create dlq.jobs --config errors.deadletterqueue.group.enable=true");
    say(&subject, "group config workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true");
    printed(subject.feed(&["produce", "jobs", "-H", "trace=1", "-H", "trace=2"], b"job\n"));
    let (mut worker, _) = Worker::join(&subject.broker);
    worker.take();
    worker.acknowledge(&[(0, REJECT)]);
    let letter =
        subject.run(&["consume", "dlq.jobs", "--from-beginning", "-n", "1", "-f", "%s %h"]);
    assert!(letter.starts_with("job trace=1,trace=2,__dlq.errors.topic=jobs,"), "{letter}");
}

#[test]
fn a_backlog_neither_starves_other_partitions_nor_delays_their_start() {
    let subject = Subject::open(&[]);
    say(&subject, "topic create jobs --partitions 2");
    say(&subject, "group reset-offsets workers --share-group --topic jobs:0 --to-earliest");
    let produce =
        |partition| printed(subject.feed(&["produce", "jobs", "--partition", partition], b"job\n"));
    (0..8).for_each(|_| drop(produce("0")));
    let (mut worker, _) = Worker::join(&subject.broker);
    let mut fetch = |partitions: &[(i32, &[(i64, i8)])]| {
        let request = share::fetch(("workers", "a", worker.epoch), worker.topic, partitions);
        let response = worker.wire.request(1, &request.with_max_records(1));
        // As after `commitSync`.
        let names = (Some(text("workers")), Some(text("a")));
        let commit =
            ShareAcknowledgeRequest::default().with_group_id(names.0).with_member_id(names.1);
        worker.wire.request(1, &commit.with_share_session_epoch(worker.epoch + 1));
        worker.epoch += 2;
        let partitions = response.responses.into_iter().flat_map(|it| it.partitions);
        Vec::from_iter(
            partitions.filter(|it| !it.acquired_records.is_empty()).map(|it| it.partition_index),
        )
    };
    eventually("the backlog is delivered", || fetch(&[(0, &[])]) == [0]);
    fetch(&[(1, &[])]);
    eventually("the start is stored", || {
        subject.json(&["group", "describe", "workers"])["partitions"][1]["offset"] == 0
    });
    produce("1");
    assert!([fetch(&[]), fetch(&[])].contains(&vec![1]));
}

#[test]
fn the_command_line_works_resets_and_deletes_a_queue() {
    on_both(|subject| {
        prepare(subject);
        assert_eq!(say(subject, "consume jobs --share-group workers -n 3"), "0\n1\n2\n");
        assert_eq!(say(subject, "consume jobs --share-group workers -n 2"), "3\n4\n");
        say(subject, "group reset-offsets workers --to-offset 1");
        assert_eq!(say(subject, "consume jobs --share-group workers -n 2"), "1\n2\n");
        assert_ne!(subject.refused(&["consume", "jobs", "--group", "workers", "-n", "1"]).0, 0);
        say(subject, "group delete workers");
        let warned = subject
            .feed(&["group", "config", "other", "errors.deadletterqueue.topic.name=dlq.x"], b"");
        assert!(String::from_utf8(warned.stderr)
            .unwrap()
            .contains("until you create the topic dlq.x"));
        say(subject, "group reset-offsets workers --share-group --topic jobs --to-offset 9");
        assert_eq!(say(subject, "consume jobs --share-group workers -n 1"), "9\n");
    });
}

#[test]
fn members_need_permissions_on_their_group_and_their_topics() {
    let flags = "--acls-enabled true --super-users User:ANONYMOUS --group-streams-initial-rebalance-delay-ms 0";
    let mut subject = Subject::open(&Vec::from_iter(flags.split(' ')));
    prepare(&subject);
    say(
        &subject,
        "acl create --principal ANONYMOUS --operation alter --operation describe --cluster",
    );
    subject.broker.terminate();
    subject.broker.restart_with(&[
        "--shards",
        "2",
        "--acls-enabled",
        "true",
        "--super-users",
        "User:other",
    ]);
    let allow =
        |what: &str| say(&subject, &format!("acl create --principal ANONYMOUS --operation {what}"));
    allow("describe --group workers");
    let mut wire = connect(&subject.broker);
    let mut join = || streams_heartbeat(&mut wire, &streams::join("app", "a", "jobs"));
    assert_eq!((Worker::join(&subject.broker).1, join().error_code), (30, 30));
    allow("read --group workers --group app");
    assert_eq!((Worker::join(&subject.broker).1, join().error_code), (29, 29));
    allow("describe --topic jobs --topic app-changelog");
    let (mut worker, code) = Worker::join(&subject.broker);
    assert_eq!((code, worker.fetch(&[], 500).responses[0].partitions[0].error_code), (0, 29));
    assert!(join()
        .status
        .unwrap()
        .iter()
        .any(|it| it.status_detail.contains("TOPIC_AUTHORIZATION_FAILED")));
    allow("read --topic jobs");
    assert_eq!(Worker::join(&subject.broker).0.take().len(), 10);
    allow("create --topic app-changelog");
    eventually("the changelog is created", || {
        join().status.unwrap().iter().all(|it| it.status_code != status::MISSING_INTERNAL_TOPICS)
    });
}

#[test]
fn a_streams_group_keeps_its_members_and_tasks_in_a_crash() {
    let mut subject = Subject::open(&["--group-streams-initial-rebalance-delay-ms", "0"]);
    prepare(&subject);
    say(&subject, "group reset-offsets app --topic jobs --to-offset 4");
    let mut wire = connect(&subject.broker);
    let mut response = streams_heartbeat(&mut wire, &streams::join("app", "a", "jobs"));
    eventually("it has the task", || {
        response = streams_heartbeat(&mut wire, &streams::stay("app", "a", response.member_epoch));
        response.active_tasks.as_ref().is_some_and(|it| !it.is_empty())
    });
    subject.broker.kill();
    subject.broker.restart();
    let mut wire = connect(&subject.broker);
    assert_eq!(
        streams_heartbeat(&mut wire, &streams::join("app", "b", "jobs")).active_tasks,
        Some(Vec::new())
    );
    assert_eq!(
        streams_heartbeat(&mut wire, &streams::stay("app", "a", response.member_epoch)).error_code,
        0
    );
    let group = subject.json(&["group", "describe", "app"]);
    let row = &group["partitions"][0];
    assert_eq!(json!([group["type"], row["member_id"], row["lag"]]), json!(["streams", "a", 6]));
    assert_eq!(
        console(&subject.broker, "/groups/app/members")["items"][0]["assignment"][0]["topic"],
        "jobs"
    );
}

#[test]
fn new_groups_are_refused_at_the_memory_limit_while_members_go_on() {
    let subject = Subject::open(&["--groups-max-bytes", "1MiB"]);
    prepare(&subject);
    let (mut worker, _) = Worker::join(&subject.broker);
    assert_eq!(worker.take().len(), 10);
    let mut wire = connect(&subject.broker);
    let mut codes = (0..2000)
        .map(|it| wire.request(1, &share::heartbeat(&it.to_string(), "a", 0, "jobs")).error_code);
    assert!(codes.any(|code| code == 44));
    assert_eq!(streams_heartbeat(&mut wire, &streams::join("app", "a", "jobs")).error_code, 44);
    worker.acknowledge(&[(0, ACCEPT), (1, RELEASE)]);
    assert_eq!(worker.take(), [(1, 2)]);
}

#[test]
fn the_largest_topologies_cost_little_memory() {
    let broker = Broker::start();
    let (mut wire, mut request) = (connect(&broker), streams::join("app", "a", "jobs"));
    Memory::forget_peak(broker.process());
    let before = Memory::of(broker.process()).peak_resident_bytes;
    for (subtopologies, topics, code) in [(100_000, 0, 130), (1, 140_000, 130), (1000, 10, 0)] {
        let subtopology = |id: usize| {
            let name = if topics == 0 { String::new() } else { id.to_string() };
            let sources = (0..topics).map(|it| text(&(id * topics + it).to_string()));
            streams::subtopology(&name).with_source_topics(sources.collect())
        };
        request.topology.as_mut().unwrap().subtopologies =
            (0..subtopologies).map(subtopology).collect();
        assert_eq!(streams_heartbeat(&mut wire, &request).error_code, code);
    }
    assert!(Memory::of(broker.process()).peak_resident_bytes - before < 128 << 20);
    request.unknown_tagged_fields.insert(99, vec![0; 1 << 20].into());
    let response = wire.call(net::ApiKey::StreamsGroupHeartbeat, 1, &request);
    assert_eq!(response, None, "a request above the limit closes its connection");
}
