//! Topics that are deleted while the consumer groups that read them cannot be reached or written to,
//! by one node in a simulated world.
//!
//! A deletion waits for no coordinator, and what a group has committed for a deleted topic is never an
//! offset of a later topic of that name.

use std::cell::Cell;
use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    DeleteTopicsRequest, FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::StrBytes;
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::{CrashKind, DiskImage, NodeId, World, WorldOptions};
use rt::Shard;
use shards::config::Options;
use shards::lifecycle;
use shards::metadata;

use crate::node::talk::{connect, create, produce, topic, LIMIT, PORT};

const DISK_BYTES: u64 = 1 << 30;
/// More than the log keeps of a partition for want of a whole block.
const METADATA: usize = 4000;

/// A node with a small log, that stops in order when it is told to.
fn world(seed: u64) -> (World, NodeId, SocketAddr, Rc<Cell<bool>>) {
    let options = WorldOptions { disk_bytes: DISK_BYTES, ..WorldOptions::default() };
    let (world, stop) = (World::new(seed, options), Rc::new(Cell::new(false)));
    let asked = stop.clone();
    let node = world.add_node("broker", 1, move |shard| {
        let mut options = Options::new(metadata::NodeId(1), PathBuf::from("/data"));
        let settings = options.settings.with("offsets.topic.num.partitions", "1");
        options.settings = settings.expect("a known setting");
        options.wal_file_bytes = Some(128 << 10);
        options.wal_budget_bytes = 512 << 10;
        options.disk_reserve_bytes = 0;
        let stop = asked.clone();
        async move {
            let started = bootstrap::start(&shard, &Arc::new(options), |_| {}).await;
            let broker = started.expect("the node starts");
            while !stop.get() {
                shard.sleep(Duration::from_millis(10)).await;
            }
            lifecycle::stop(broker, Duration::from_secs(2)).await;
            stop.set(false);
            std::future::pending::<()>().await
        }
    });
    let address = SocketAddr::new(world.address(node), PORT);
    (world, node, address, stop)
}

/// A client that does this, and whether it has.
fn client<F: Future<Output = ()> + 'static>(
    world: &World,
    address: SocketAddr,
    talk: impl Fn(Shard, Client) -> F + Clone + 'static,
) -> Rc<Cell<bool>> {
    let done = Rc::new(Cell::new(false));
    let over = done.clone();
    world.add_node("client", 1, move |shard: Shard| {
        let (talk, over) = (talk.clone(), over.clone());
        async move {
            let client = connect(&shard, address).await;
            talk(shard, client).await;
            over.set(true);
        }
    });
    done
}

fn ends(world: &World, done: &Cell<bool>, what: &str) {
    assert!(world.run_until(|_| done.get(), LIMIT), "{what} hangs");
}

fn group() -> GroupId {
    GroupId(StrBytes::from_static_str("g"))
}

/// Commits an offset of partition 0, with so much metadata, once there is a coordinator.
async fn commit(shard: &Shard, client: &mut Client, offset: i64, metadata: usize) {
    let find = FindCoordinatorRequest::default().with_key(group().0);
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some("m".repeat(metadata).into()));
    let topic =
        OffsetCommitRequestTopic::default().with_name(topic()).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    loop {
        client.call(&find, 3).await.expect("an answer");
        let answer = client.call(&request, 8).await.expect("an answer");
        if answer.topics[0].partitions[0].error_code == 0 {
            return;
        }
        shard.sleep(Duration::from_millis(20)).await;
    }
}

/// The committed offset of partition 0, -1 for none, once the coordinator has loaded.
async fn committed(shard: &Shard, client: &mut Client) -> i64 {
    let topic =
        OffsetFetchRequestTopic::default().with_name(topic()).with_partition_indexes(vec![0]);
    let request =
        OffsetFetchRequest::default().with_group_id(group()).with_topics(Some(vec![topic]));
    loop {
        let answer = client.call(&request, 6).await.expect("an answer");
        if answer.error_code == 0 {
            return answer.topics[0].partitions[0].committed_offset;
        }
        shard.sleep(Duration::from_millis(20)).await;
    }
}

/// The error code.
async fn delete(client: &mut Client) -> i16 {
    let request =
        DeleteTopicsRequest::default().with_topic_names(vec![topic()]).with_timeout_ms(5000);
    client.call(&request, 5).await.expect("an answer").responses[0].error_code
}

/// The power goes at each boundary of a write between the request for a deletion and its answer, and
/// for a while after it. Then there is another topic of that name, and its group begins anew.
#[test]
fn a_group_begins_anew_wherever_the_deletion_of_its_topic_was_cut_off() {
    let (world, node, address, _) = world(1);
    let committed_once = client(&world, address, |shard, mut client| async move {
        create(&mut client).await;
        commit(&shard, &mut client, 5, 0).await;
        assert_eq!(committed(&shard, &mut client).await, 5);
    });
    ends(&world, &committed_once, "a commit");
    let deleted = client(&world, address, |_, mut client| async move {
        assert_eq!(delete(&mut client).await, 0);
    });
    let mut cuts: Vec<DiskImage> = vec![world.disk(node).after(CrashKind::PowerCut, 0)];
    let (mut operations, mut later) = (world.disk(node).operations(), 0);
    while later < 20 {
        assert!(world.step(), "nothing happens any more");
        if world.disk(node).operations() != operations {
            operations = world.disk(node).operations();
            cuts.push(world.disk(node).after(CrashKind::PowerCut, operations));
            later += u32::from(deleted.get());
        }
    }
    let deletions = Rc::new(Cell::new(0));
    for (number, cut) in cuts.iter().enumerate() {
        let (world, node, address, _) = self::world(100 + number as u64);
        world.disk(node).replace(cut);
        let deletions = deletions.clone();
        let read = client(&world, address, move |shard, mut client| {
            let deletions = deletions.clone();
            async move {
                // 3: the deletion had taken place.
                let code = delete(&mut client).await;
                assert!(code == 0 || code == 3, "{code}");
                deletions.set(deletions.get() + u32::from(code == 3));
                create(&mut client).await;
                assert_eq!(committed(&shard, &mut client).await, -1, "cut {number}");
            }
        });
        ends(&world, &read, "the group");
    }
    let deletions = deletions.get() as usize;
    assert!(0 < deletions && deletions < cuts.len(), "{deletions} of {}", cuts.len());
}

#[test]
fn a_topic_is_deleted_while_the_groups_cannot_be_read() {
    let (world, node, address, stop) = world(2);
    let committed_all = client(&world, address, |shard, mut client| async move {
        create(&mut client).await;
        for offset in 0..5 {
            commit(&shard, &mut client, offset, METADATA).await;
        }
    });
    ends(&world, &committed_all, "a commit");
    stop.set(true);
    assert!(world.run_until(|_| !stop.get(), LIMIT), "the node does not stop");
    world.crash(node, CrashKind::Kill);
    let segments = world.disk(node).files().into_iter().filter(|path| {
        path.starts_with("/data/topics") && path.extension().is_some_and(|suffix| suffix == "log")
    });
    let segments: Vec<PathBuf> = segments.collect();
    assert_eq!(segments.len(), 1, "only the groups have written anything: {segments:?}");
    assert!(world.disk(node).flip_bits(&segments[0], METADATA as u64 + 1000, 1));
    world.restart(node);
    let changed = client(&world, address, |_, mut client| async move {
        assert_eq!(delete(&mut client).await, 0);
        create(&mut client).await;
    });
    ends(&world, &changed, "the metadata");
    // It is the damage that this is about.
    let request = OffsetFetchRequest::default().with_group_id(group()).with_topics(None);
    let asked = client(&world, address, move |_, mut client| {
        let request = request.clone();
        async move {
            let answer = client.call(&request, 6).await.expect("an answer");
            assert_eq!(answer.error_code, 14, "COORDINATOR_LOAD_IN_PROGRESS");
        }
    });
    ends(&world, &asked, "the group");
}

/// Nothing leaves the log while the disk is full, so it takes no data, of groups neither. The deletion of
/// a topic is what makes room.
#[test]
fn a_full_disk_is_freed_by_the_deletion_of_a_topic() {
    let (world, node, address, _) = world(3);
    let produce_one = |bytes: usize| {
        let value = vec![7; bytes];
        BatchBuilder::new().record(1_000, None, Some(&value)).build().expect("a batch").bytes
    };
    let filled = client(&world, address, move |shard, mut client| async move {
        create(&mut client).await;
        for _ in 0..60 {
            assert_eq!(produce(&mut client, produce_one(32_000)).await.error_code, 0);
        }
        commit(&shard, &mut client, 5, 0).await;
    });
    ends(&world, &filled, "a produce");
    let space = world.disk(node).space();
    world.disk(node).set_capacity(space.total_bytes - space.available_bytes);
    let refused = client(&world, address, move |_, mut client| async move {
        // Down to less than what removes an offset.
        for bytes in [32_000, 1_000, 1] {
            let refused = loop {
                match produce(&mut client, produce_one(bytes)).await.error_code {
                    0 => {}
                    code => break code,
                }
            };
            assert_eq!(refused, 19, "NOT_ENOUGH_REPLICAS");
        }
    });
    ends(&world, &refused, "a produce on a full disk");
    let before = world.disk(node).space().available_bytes;
    let deleted = client(&world, address, |_, mut client| async move {
        assert_eq!(delete(&mut client).await, 0);
    });
    ends(&world, &deleted, "the deletion");
    let freed = |world: &World| world.disk(node).space().available_bytes > before + 1_000_000;
    assert!(world.run_until(freed, LIMIT), "the files stay");
    let used_again = client(&world, address, move |shard, mut client| async move {
        create(&mut client).await;
        while produce(&mut client, produce_one(32_000)).await.error_code != 0 {}
        commit(&shard, &mut client, 1, 0).await;
        assert_eq!(committed(&shard, &mut client).await, 1);
    });
    ends(&world, &used_again, "the new topic");
}
