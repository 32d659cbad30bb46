//! The producer and the consumers of `net/client` under faults. Each value is its own offset.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use client::fetch::Fetcher;
use client::group::{Member, Process, Worker};
use client::metadata::{Metadata, Offsets};
use client::produce::{Batch, Batches, Producer, ACKS_ALL};
use client::{Error, Session};
use net::records::DecompressedRecords;
use net::ErrorCode;
use rt::sim::CrashKind;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{Cluster, LIMIT, PORT};
use crate::seeds::for_seeds;

const TOPIC: &str = "spread";
const SECOND: Duration = Duration::from_secs(1);
const GROUP_RESOURCE: i8 = 32;

fn cluster_with_topic(seed: u64, replicas: i16) -> Cluster {
    let cluster = Cluster::new(seed, 3);
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, TOPIC, 3, replicas).await, 0);
        client.leaders(1, TOPIC).await;
    });
    cluster
}

async fn metadata(client: &ClusterClient) -> Rc<Metadata> {
    let bootstrap = vec![("broker1".to_owned(), PORT)];
    let session = <Session>::open(client.shard.clone(), bootstrap, Default::default()).await;
    let metadata = Metadata::new(session.unwrap(), &[TOPIC.to_owned()], |_| {});
    metadata.refresh(false).await.unwrap();
    metadata
}

async fn write(producer: &mut Producer, partitions: &[i32], offset: i64) {
    let now_ms = producer.metadata.shard().wall_ms();
    let mut batches = Batches::from_iter(partitions.iter().map(|number| {
        let value = format!("{number} {offset}");
        let builder = producer.builders()(*number).record(now_ms, None, Some(value.as_bytes()));
        (*number, Batch::seal(builder).unwrap())
    }));
    producer.send(&mut batches).await.unwrap();
}

struct Consumer {
    fetcher: Fetcher,
    offsets: Offsets,
}

impl Consumer {
    fn new(metadata: Rc<Metadata>) -> Consumer {
        let offsets = metadata.partitions().into_iter().map(|it| (it, 0)).collect();
        Consumer { fetcher: Fetcher::new(metadata, false), offsets }
    }

    /// Reads and checks records until the sum of its offsets reaches `total`.
    async fn read(&mut self, total: i64) -> Result<(), Error> {
        while self.offsets.values().sum::<i64>() < total {
            for (partition, data) in self.fetcher.poll(&self.offsets).await? {
                assert_eq!(data.error_code, 0);
                let next = self.offsets.get_mut(&partition).unwrap();
                for batch in net::batch::Batches::new(data.records.unwrap()).flatten() {
                    for record in &DecompressedRecords::new(&batch, 1 << 20).unwrap() {
                        let value = format!("{} {next}", partition.1);
                        let record = record.unwrap();
                        assert_eq!((record.offset, record.value), (*next, Some(value.as_bytes())));
                        *next += 1;
                    }
                }
            }
        }
        Ok(())
    }
}

#[test]
fn each_record_arrives_once_while_leaders_change() {
    for_seeds(3, |seed| {
        let cluster = cluster_with_topic(seed, 3);
        let writing = cluster.job(async |client| {
            let mut producer = Producer::open(metadata(&client).await, ACKS_ALL).await.unwrap();
            for offset in 0..150 {
                write(&mut producer, &[0, 1, 2], offset).await;
                client.shard.sleep(SECOND / 10).await;
            }
        });
        let reading =
            cluster.job(async |client| Consumer::new(metadata(&client).await).read(450).await);
        for node in 1..=3 {
            cluster.sim.run_for(2 * SECOND);
            cluster.crash(node, [CrashKind::Kill, CrashKind::PowerCut][(seed as usize + node) % 2]);
            cluster.sim.run_for(2 * SECOND);
            cluster.revive(node);
        }
        assert!(!writing.is_done());
        writing.finish(&cluster.sim, 3 * LIMIT);
        reading.finish(&cluster.sim, LIMIT).unwrap();
    });
}

#[test]
fn idle_and_offline_partitions_delay_no_other() {
    let cluster = cluster_with_topic(1, 1);
    let is_warm = Rc::new(Cell::new(false));
    let warm = is_warm.clone();
    let job = cluster.job(async move |client| {
        let group = (GROUP_RESOURCE, "workers");
        assert_eq!(client.alter(1, group, "share.auto.offset.reset", "earliest").await, 0);
        let busy = client.leaders(1, TOPIC).await.iter().position(|it| *it == 1).unwrap();
        let mut producer = Producer::open(metadata(&client).await, ACKS_ALL).await.unwrap();
        let mut consumer = Consumer::new(metadata(&client).await);
        let processed = Rc::new(RefCell::new(Vec::new()));
        let seen = processed.clone();
        let process: Process = Box::new(move |_, _, offsets, _| {
            seen.borrow_mut().extend(offsets.clone());
            offsets.end
        });
        let worker = Worker::new(metadata(&client).await, "workers", u64::MAX, process);
        let _working = client.shard.spawn(worker.run(|| false));
        // This outlasts the time after which a consumer of the offline partition alone gives up.
        for offset in 0..80 {
            write(&mut producer, &[busy as i32], offset).await;
            let written_at = client.shard.now();
            consumer.read(offset + 1).await.unwrap();
            while !processed.borrow().contains(&offset) {
                client.shard.sleep(SECOND / 100).await;
            }
            let delay = client.shard.now().saturating_since(written_at);
            assert!(!warm.replace(true) || delay < SECOND / 10, "{offset} took {delay:?}");
            client.shard.sleep(SECOND).await;
        }
        assert_eq!(processed.take(), Vec::from_iter(0..80));
    });
    for _ in (0..60).take_while(|_| !is_warm.get()) {
        cluster.sim.run_for(SECOND);
    }
    cluster.sim.run_for(5 * SECOND);
    cluster.crash(3, CrashKind::PowerCut);
    job.finish(&cluster.sim, 2 * LIMIT);
}

/// Each node is paused in one run, so each coordinator is too.
#[test]
fn clients_keep_reading_and_can_exit_beside_a_paused_broker() {
    for paused in 1..=3 {
        let cluster = cluster_with_topic(1, 3);
        let is_warm = Rc::new(Cell::new(false));
        let warm = is_warm.clone();
        let job = cluster.job(async move |client| {
            let shard = &client.shard;
            let group = (GROUP_RESOURCE, "workers");
            assert_eq!(client.alter(1, group, "share.auto.offset.reset", "earliest").await, 0);
            let leaders = client.leaders(1, TOPIC).await;
            let busy = leaders.iter().position(|it| *it != paused).unwrap() as i32;
            let mut producer = Producer::open(metadata(&client).await, ACKS_ALL).await.unwrap();
            let mut consumer = Consumer::new(metadata(&client).await);
            let mut member = Member::new(metadata(&client).await, "readers");
            let mut successor = Member::new(metadata(&client).await, "readers");
            member.join().await.unwrap();
            let processed = Rc::new(Cell::new(0));
            let seen = processed.clone();
            let process: Process = Box::new(move |_, _, offsets, _| {
                seen.set(offsets.end);
                offsets.end
            });
            let worker = Worker::new(metadata(&client).await, "workers", u64::MAX, process);
            let seen = processed.clone();
            let working = shard.spawn(worker.run(move || seen.get() == 12));
            for offset in 0..12 {
                let began = shard.now();
                producer.next_partition().await;
                write(&mut producer, &[busy], offset).await;
                member.beside(consumer.read(offset + 1)).await.unwrap();
                member.advance((TOPIC.to_owned(), busy), offset + 1);
                while processed.get() <= offset {
                    shard.sleep(SECOND / 100).await;
                }
                let delay = shard.now().saturating_since(began);
                assert!(!warm.replace(true) || delay < 5 * SECOND, "{offset} took {delay:?}");
                shard.sleep(SECOND).await;
            }
            // A paused bootstrap broker is known twice, so two Metadata requests can time out.
            let limit = if paused == 1 { 22 * SECOND } else { 15 * SECOND };
            shard.timeout(limit, working).await.unwrap().unwrap();
            shard.timeout(15 * SECOND, member.leave()).await.unwrap().unwrap();
            assert_eq!(successor.join().await.unwrap()[busy as usize].1, Some(12));
        });
        for _ in (0..600).take_while(|_| !is_warm.get()) {
            cluster.sim.run_for(SECOND / 10);
        }
        cluster.sim.pause(cluster.node(paused));
        job.finish(&cluster.sim, 2 * LIMIT);
    }
}

/// Each node restarts in one run, so each coordinator does too.
#[test]
fn members_leave_through_a_coordinator_that_has_just_moved() {
    for restarted in 1..=3 {
        let cluster = cluster_with_topic(1, 3);
        let (have_joined, has_restarted) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(false)));
        let (joined, must_stop) = (have_joined.clone(), has_restarted.clone());
        let job = cluster.job(async move |client| {
            let shard = &client.shard;
            let group = (GROUP_RESOURCE, "workers");
            assert_eq!(client.alter(1, group, "share.auto.offset.reset", "earliest").await, 0);
            let mut producer = Producer::open(metadata(&client).await, ACKS_ALL).await.unwrap();
            let worker = async |records| {
                let process: Process = Box::new(|_, _, offsets, left| {
                    left.update(|it| it - 1);
                    offsets.end
                });
                Worker::new(metadata(&client).await, "workers", records, process)
            };
            let mut member = Member::new(metadata(&client).await, "readers");
            member.join().await.unwrap();
            let stops = must_stop.clone();
            let working = shard.spawn(worker(u64::MAX).await.run(move || stops.get()));
            shard.sleep(SECOND).await;
            joined.set(true);
            while !must_stop.get() {
                shard.sleep(SECOND / 100).await;
            }
            working.await.unwrap();
            member.leave().await.unwrap();

            write(&mut producer, &[0, 1, 2], 0).await;
            shard.timeout(15 * SECOND, worker(3).await.run(|| false)).await.unwrap().unwrap();
            let mut successor = Member::new(metadata(&client).await, "readers");
            let assigned = shard.timeout(15 * SECOND, successor.join()).await.unwrap().unwrap();
            assert_eq!(assigned.len(), 3);
        });
        for _ in (0..600).take_while(|_| !have_joined.get()) {
            cluster.sim.run_for(SECOND / 10);
        }
        cluster.crash(restarted, CrashKind::Kill);
        cluster.sim.run_for(SECOND);
        cluster.revive(restarted);
        cluster.sim.run_for(SECOND);
        has_restarted.set(true);
        job.finish(&cluster.sim, 2 * LIMIT);
    }
}

#[test]
fn no_offset_reaches_a_new_topic_of_the_same_name() {
    cluster_with_topic(1, 3).client(|client| async move {
        let shared = metadata(&client).await;
        let mut member = Member::new(shared.clone(), "readers");
        let mut consumer = Consumer::new(shared);
        assert_eq!(member.join().await.unwrap().len(), 3);
        member.advance((TOPIC.to_owned(), 0), 1);
        client.delete(1, TOPIC).await;
        assert_eq!(client.create(1, TOPIC, 3, 3).await, 0);
        let mut producer = Producer::open(metadata(&client).await, ACKS_ALL).await.unwrap();
        write(&mut producer, &[0, 1, 2], 0).await;
        member.leave().await.unwrap();
        let error = consumer.read(1).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::InconsistentTopicId), "{error}");
        let assigned = Member::new(metadata(&client).await, "readers").join().await.unwrap();
        assert_eq!(Vec::from_iter(assigned.iter().map(|it| it.1)), [None; 3]);
    });
}

#[test]
fn producers_start_anywhere_and_all_clients_notice_added_partitions() {
    cluster_with_topic(1, 1).client(|client| async move {
        let open = async || Producer::open(metadata(&client).await, 1).await.unwrap();
        let mut firsts = BTreeSet::new();
        for _ in 0..20 {
            firsts.insert(open().await.next_partition().await.1);
        }
        assert_eq!(firsts.len(), 3);
        let mut producer = open().await;
        let watched = metadata(&client).await;
        admin::topics::grow(&watched.session, TOPIC, 5, false).await.unwrap();
        let mut consumer = Consumer::new(watched.clone());
        client.shard.timeout(15 * SECOND, consumer.read(1)).await.unwrap_err();
        assert_eq!((watched.partitions().len(), producer.next_partition().await.0), (5, 5));
    });
}
