//! What one replica cannot go on with ends that replica, and neither the node nor its neighbours; and
//! what is left of a deleted one does not outlive its purpose.

use std::time::Duration;

use bytes::Bytes;
use raft::{Descriptor, EntryKind, Proposal};
use rt::sim::CrashKind;
use shards::metadata::META_GROUP;
use shards::Broker;
use wal::{GroupId, Owner};

use crate::disk::offline::{produce, Ground, LIMIT, RECORDS, TOPICS};

/// The kind of control entry that carries a metadata command.
const METADATA_COMMAND: u8 = 1;

/// An entry that no version before knows, as a newer one could write it.
fn propose_unknown(broker: &Broker, group: GroupId, kind: u8) {
    let payload = [Bytes::from_static(b"\xfesomething new")];
    let (kind, descriptor) = (EntryKind::Control(kind), Descriptor::default());
    let proposal = Proposal { kind, descriptor, payload: &payload };
    broker.groups().propose(group, proposal).expect("it leads");
}

fn owner_of(broker: &Broker, topic: &str) -> Option<Owner> {
    let partitions = broker.partition_table().partitions().into_iter();
    let identities = partitions.map(|partition| partition.borrow().identity().clone());
    identities.filter(|identity| &*identity.topic == topic).map(|identity| identity.owner).next()
}

#[test]
fn an_unknown_control_entry_costs_its_partition() {
    let ground = Ground::new();
    let disk = ground.sim.disk(ground.node);
    let path = ground.segment(1).expect("it was flushed");
    ground.ask(|broker| async move {
        let propose = |broker: Broker| async move {
            let owner = owner_of(&broker, TOPICS[1]);
            owner.into_iter().for_each(|owner| propose_unknown(&broker, owner.group, 0xfe));
        };
        broker.call_all(propose).await;
    });
    ground.sim.run_for(Duration::from_secs(1));
    let left = disk.read_file(&path);
    for _ in 0..3 {
        ground.is_offline();
        ground.sim.run_for(Duration::from_secs(12));
        assert!(disk.read_file(&path) == left, "its file has changed");
        ground.restart();
    }
    // It can be deleted like any other.
    ground.client(async |client| {
        assert_eq!(client.delete_topic(TOPICS[1]).await?, 0);
        assert_eq!(client.create_topic(TOPICS[1], 1, &[]).await?, 0);
        produce(client, (1, 0), 0..3).await
    });
}

#[test]
fn an_unknown_metadata_command_refuses_the_start() {
    let ground = Ground::new();
    let refusal = || ground.refusal.borrow().clone();
    // Killed when the entry is written and nobody has applied it: the second boundary or the next.
    for boundary in 1..6 {
        ground.ask(|broker| async move { propose_unknown(&broker, META_GROUP, METADATA_COMMAND) });
        let next = ground.sim.disk(ground.node).operations() + boundary;
        ground.sim.crash_at_disk_operation(ground.node, next, CrashKind::Kill);
        assert!(ground.sim.run_until(|sim| !sim.is_running(ground.node), LIMIT));
        ground.sim.restart(ground.node);
        if ground.sim.run_until(|_| refusal().is_some(), Duration::from_secs(5)) {
            break;
        }
    }
    let text = refusal().expect("it starts");
    assert!(text.contains("metadata log: entry") && text.contains("newer release"), "{text}");
}

/// A record that is restated when its log file is used again, and that has rotted meanwhile.
#[test]
fn a_record_that_rots_in_the_log_costs_its_partition() {
    let ground = Ground::new();
    ground.client(async |client| {
        assert_eq!(client.create_partitions(TOPICS[0], 3).await?, 0);
        Ok(())
    });
    let disk = ground.sim.disk(ground.node);
    let last = format!("{} 1 ", RECORDS - 1);
    let mut hits = 0;
    for path in disk.files() {
        let bytes = disk.read_file(&path).unwrap_or_default();
        let found = bytes.windows(last.len()).position(|bytes| bytes == last.as_bytes());
        let in_log = path.to_string_lossy().contains("wal");
        if let Some(at) = found.filter(|_| in_log) {
            assert!(disk.flip_bits(&path, at as u64, 1));
            hits += 1;
        }
    }
    assert_eq!(hits, 1, "its last record stands in the log");
    ground.client(async |client| {
        // One of the two is on its shard.
        for records in (0..1_500).step_by(50) {
            for partition in 1..3 {
                let more = records..records + 50;
                produce(client, (0, partition), more).await?;
            }
            let (end, _) = client.list_offset(TOPICS[1], 0, -1).await?;
            if end != 0 {
                return Ok(());
            }
        }
        panic!("nobody finds out");
    });
    let kept = |path: &std::path::PathBuf| path.extension().is_some_and(|end| end == "damaged");
    assert!(ground.sim.run_until(|_| disk.files().iter().any(kept), LIMIT), "it is put aside");
}

#[test]
fn tombstones_go_with_the_metadata_that_needed_them() {
    let ground = Ground::new();
    for snapshot in [false, true] {
        let topic = ["first", "second"][usize::from(snapshot)];
        ground.client(async move |client| {
            assert_eq!(client.create_topic(topic, 4, &[]).await?, 0);
            Ok(())
        });
        ground.ask(move |broker| async move {
            let find = move |broker: Broker| async move { owner_of(&broker, topic) };
            let owners: Vec<Owner> = broker.call_all(find).await.into_iter().flatten().collect();
            assert!(!owners.is_empty());
            let id = broker.image().topic(topic).expect("it is there").id;
            let delete = shards::metadata::Command::DeleteTopics { topics: vec![id] };
            broker.submit(delete).await.expect("it is deleted");
            broker.shard().sleep(Duration::from_secs(1)).await;
            if snapshot {
                let forget = async |version| broker.forget_buried_everywhere(version).await;
                let written =
                    broker.controller().snapshot(broker.directories().first(), &forget).await;
                written.expect("it is written");
            }
            for owner in owners {
                let left = move |broker: Broker| async move { broker.wal().forget(owner) };
                let left = broker.call_all(left).await.contains(&true);
                assert_eq!(left, !snapshot, "its tombstone");
            }
        });
    }
}
