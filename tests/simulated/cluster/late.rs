//! Nodes that start after the others have formed the cluster: they join it, at any time and whatever fails
//! meanwhile, and a node that has lost its disk is not taken for the one that it was.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::sim::{CrashKind, Simulation};

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{joining, options, Cluster};
use crate::cluster::{check, write};
use crate::seeds::for_seeds;

const NODES: usize = 3;
const PARTITIONS: usize = 3;
const TOPIC_ALREADY_EXISTS: i16 = 36;
const NOT_CONTROLLER: i16 = 41;

fn random_ms(sim: &Simulation, below: u64) -> Duration {
    Duration::from_millis(sim.random() % below)
}

/// Creates a topic, however often the leader of the metadata changes meanwhile.
async fn create(client: &ClusterClient, asked: usize, topic: &str, replicas: i16) {
    loop {
        match client.create(asked, topic, PARTITIONS, replicas).await {
            0 | TOPIC_ALREADY_EXISTS => return,
            NOT_CONTROLLER => client.shard.sleep(Duration::from_millis(100)).await,
            code => panic!("creating {topic} at node {asked}: error {code}"),
        }
    }
}

/// All nodes know each other, have replicas of a new topic, and take records.
async fn use_all(client: &ClusterClient, asked: usize) {
    client.acquainted(NODES).await;
    create(client, asked, "spread", 3).await;
    write(client, asked, 0..3).await;
    client.in_sync(asked, "spread", &[1, 2, 3]).await;
    client.voters(asked, NODES).await;
}

/// Any two nodes are a majority: both decide, whichever of them came late.
fn outlive_each(cluster: &Cluster) {
    for dead in 1..=NODES {
        cluster.crash(dead, CrashKind::Kill);
        let asked = dead % NODES + 1;
        cluster.client(move |client| async move {
            client.leaders_but(asked, "spread", dead).await;
            create(&client, asked, &format!("without-{dead}"), 2).await;
        });
        cluster.revive(dead);
    }
}

/// In whatever order and with whatever pauses three nodes start, they become one cluster in which each
/// of them has a vote.
#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn a_node_joins_whenever_it_starts() {
    for_seeds(6, |seed| {
        let plan = Simulation::new(seed, rt::sim::SimOptions::default());
        let longest = [1_000, 3_000, 30_000][seed as usize % 3];
        let times: Vec<Duration> = (0..NODES).map(|_| random_ms(&plan, longest)).collect();
        let cluster = Cluster::started_at(seed, &times);
        cluster.await_starts(1);
        let (id, asked) = (cluster.id(), 1 + seed as usize % NODES);
        cluster.client(move |client| async move { use_all(&client, asked).await });
        outlive_each(&cluster);
        for node in 1..=NODES {
            cluster.crash(node, CrashKind::PowerCut);
        }
        // Two are enough, whichever they are, and need nobody to tell them that they belong together.
        for other in 1..NODES {
            cluster.restart(1 + (asked + other) % NODES);
            cluster.sim.run_for(random_ms(&cluster.sim, 3_000));
        }
        let present = 1 + (asked + 1) % NODES;
        cluster.await_start_of(present as i32, 3);
        cluster.client(move |client| async move {
            while client.create(present, "two-of-three", 1, 2).await != 0 {
                client.shard.sleep(Duration::from_millis(100)).await;
            }
        });
        cluster.revive(1 + asked % NODES);
        assert_eq!(cluster.id(), id);
        cluster.client(|client| async move {
            client.settled(1).await;
            check(&client, 3).await;
        });
    });
}

/// The third node starts four seconds after the others; while it joins, it or another one fails, in whatever
/// way and moment, and comes back.
#[test]
fn a_join_survives_every_crash() {
    for_seeds(12, |seed| {
        let late = 1 + seed as usize % NODES;
        let mut times = [Duration::ZERO; NODES];
        times[late - 1] = Duration::from_secs(4);
        let cluster = Cluster::started_at(seed, &times);
        cluster.sim.run_for(times[late - 1]);
        for _ in 0..1 + cluster.sim.random() % 3 {
            cluster.sim.run_for(random_ms(&cluster.sim, 400));
            let victim = 1 + cluster.sim.random() as usize % NODES;
            let kind = [CrashKind::Kill, CrashKind::PowerCut][cluster.sim.random() as usize % 2];
            cluster.crash(victim, kind);
            cluster.sim.run_for(random_ms(&cluster.sim, 2_500));
            cluster.restart(victim);
        }
        cluster.await_starts(1);
        cluster.sim.run_for(Duration::from_secs(3));
        cluster.id();
        cluster.client(move |client| async move { use_all(&client, late).await });
        outlive_each(&cluster);
        cluster.client(|client| async move { check(&client, 3).await });
    });
}

/// A node without its data directory is another node: it has lost votes and records. Unless nodes are replaced, it is refused, whether the
/// old one was an initial member or came late, and the cluster goes on; the old one is welcome.
#[test]
fn a_node_that_has_lost_its_disk_is_refused() {
    for_seeds(3, |seed| {
        let late = 1 + seed as usize % NODES;
        let mut times = [Duration::ZERO; NODES];
        times[late - 1] = Duration::from_secs(4);
        let cluster =
            Cluster::tuned(seed, &times, |options| options.replica_recovery.replace_nodes = false);
        cluster.await_starts(1);
        cluster.client(move |client| async move { use_all(&client, late).await });
        for wiped in [late, late % NODES + 1] {
            let disk = cluster.wipe(wiped);
            cluster.restart(wiped);
            let reason = cluster.await_refusal_of(wiped as i32);
            let advice = format!("remove the old node {wiped} from the cluster first");
            assert!(reason.contains(&advice), "{reason}");
            let asked = wiped % NODES + 1;
            cluster.client(move |client| async move {
                client.leaders_but(asked, "spread", wiped).await;
                create(&client, asked, &format!("without-{wiped}"), 2).await;
            });
            cluster.replace_disk(wiped, &disk);
            cluster.revive(wiped);
        }
        cluster.client(|client| async move {
            client.in_sync(1, "spread", &[1, 2, 3]).await;
            check(&client, 3).await;
        });
    });
}

/// A machine is set back to a snapshot, or a data directory comes from a backup: the node has forgotten what it has
/// acknowledged. It says so and takes no part in anything, now and after its next start.
#[test]
fn a_node_that_was_set_back_is_refused() {
    let cluster = Cluster::new(1, NODES);
    cluster.await_starts(1);
    cluster.client(|client| async move { use_all(&client, 3).await });
    let leader = cluster.ask(async |client| client.metadata(1).await.controller_id.0 as usize);
    let victim = leader % NODES + 1;
    let old = cluster.disk(victim).after(CrashKind::PowerCut, 0);
    cluster.client(move |client| async move {
        create(&client, 1, "new", 3).await;
        client.in_sync(1, "new", &[1, 2, 3]).await;
    });
    cluster.crash(victim, CrashKind::Kill);
    cluster.replace_disk(victim, &old);
    for _ in 0..2 {
        cluster.restart(victim);
        let reason = cluster.await_refusal_of(victim as i32);
        assert!(reason.contains("was set back to a snapshot"), "{reason}");
        assert!(reason.contains(&format!("cluster remove {victim} --replace")), "{reason}");
    }
}

/// The same with the only node that has a vote: nobody else could elect a leader that knows more.
#[test]
fn a_first_node_that_was_set_back_ends() {
    let cluster = Cluster::with_options(3, &[Duration::ZERO; 2], joining);
    cluster.await_starts(1);
    cluster.client(|client| async move { client.acquainted(2).await });
    cluster.sim.run_for(Duration::from_secs(3));
    let old = cluster.disk(1).after(CrashKind::PowerCut, 0);
    cluster.client(|client| async move { create(&client, 1, "new", 2).await });
    cluster.sim.run_for(Duration::from_secs(1));
    cluster.crash(1, CrashKind::Kill);
    cluster.replace_disk(1, &old);
    cluster.restart(1);
    let reason = cluster.await_refusal_of(1);
    assert!(reason.contains("was set back to a snapshot"), "{reason}");
    assert!(reason.contains("--force-bootstrap"), "{reason}");
}

/// The same when only the records of a partition are missing: the node keeps running, and gets them back without a write.
#[test]
fn a_partition_that_was_set_back_is_rereplicated() {
    let cluster = Cluster::new(2, NODES);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        use_all(&client, 3).await;
        client.in_sync(1, "spread", &[1, 2, 3]).await;
    });
    let old = cluster.disk(3).after(CrashKind::PowerCut, 0);
    cluster.client(|client| async move {
        assert_eq!(client.produce(1, "spread", 0, "forgotten").await, (0, 3));
        client.in_sync(1, "spread", &[1, 2, 3]).await;
    });
    cluster.crash(3, CrashKind::Kill);
    cluster.replace_disk(3, &old);
    cluster.revive(3);
    cluster.client(|client| async move {
        client.acquainted(NODES).await;
        while client.fetch(3, "spread", 0, 0, 11).await.records != 4 {
            client.shard.sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(client.produce(1, "spread", 0, "new").await, (0, 4));
    });
}

/// The id of a node that is gone for good is free when it is removed: another node takes its place, and its
/// vote.
#[test]
fn a_node_that_is_removed_can_be_replaced() {
    for_seeds(6, |seed| {
        let cluster = Cluster::started_at(seed, &[Duration::ZERO; NODES]);
        cluster.await_starts(1);
        cluster.client(|client| async move { client.acquainted(NODES).await });
        let lost = 1 + seed as usize % NODES;
        let asked = lost % NODES + 1;
        cluster.wipe(lost);
        cluster.client(move |client| async move { client.unregister(asked, lost).await });
        cluster.revive(lost);
        cluster.sim.run_for(Duration::from_secs(1));
        cluster.client(move |client| async move { use_all(&client, lost).await });
        outlive_each(&cluster);
    });
}

/// Node 3 is started as node 2 at first, which is there already. When that is corrected, the same data directory
/// serves, and node 2 has noticed nothing.
#[test]
fn a_wrong_node_id_is_refused_and_can_be_corrected() {
    let corrected = Rc::new(Cell::new(false));
    let is_right = corrected.clone();
    let late = Duration::from_secs(5);
    let mistyped = move |node, nodes| match node {
        3 if !is_right.get() => options(2, nodes),
        _ => options(node, nodes),
    };
    let cluster = Cluster::with_options(4, &[Duration::ZERO, Duration::ZERO, late], mistyped);
    let reason = cluster.await_refusal_of(3);
    assert!(reason.contains("node 2 is a member of the cluster already"), "{reason}");
    corrected.set(true);
    cluster.restart(3);
    cluster.await_starts(1);
    cluster.client(|client| async move { use_all(&client, 3).await });
}

/// The entries with which the metadata began are gone when the third node comes: it gets their outcome.
#[test]
fn a_node_joins_when_the_metadata_have_long_been_checkpointed() {
    let start = Duration::from_secs(120);
    let cluster = Cluster::started_at(3, &[Duration::ZERO, Duration::ZERO, start]);
    cluster.await_start_of(2, 1);
    cluster.client(|client| async move {
        client.acquainted(2).await;
        assert_eq!(client.create(1, "old", 1, 2).await, 0);
        // A checkpoint follows 512 changes.
        for change in 0..550 {
            client.set(1, "old", "retention.ms", &(1_000_000 + change).to_string()).await;
        }
    });
    cluster.sim.run_for(start);
    cluster.await_starts(1);
    cluster.client(|client| async move { use_all(&client, 3).await });
    outlive_each(&cluster);
}
