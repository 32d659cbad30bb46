//! Nodes run without their second data directory, and get it back or get a new one.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use rt::sim::{CrashKind, Disk, DiskState};

use crate::cluster::ground::{options, Cluster};
use crate::seeds::for_seeds;

const SECOND: &str = "/second";
const PARTITIONS: usize = 8;
const NOT_LEADER: i16 = 6;
const STORAGE_ERROR: i16 = 56;

struct Nodes {
    cluster: Cluster,
    offline: Rc<RefCell<BTreeSet<usize>>>,
}

impl Nodes {
    fn start(seed: u64, count: usize) -> Nodes {
        let offline = Rc::<RefCell<BTreeSet<usize>>>::default();
        let (told, times) = (offline.clone(), vec![Duration::ZERO; count]);
        let cluster = Cluster::with_network(seed, &times, false, move |node, nodes| {
            let mut options = options(node, nodes);
            options.cluster = options.cluster.filter(|_| nodes > 1);
            options.replication.snapshot_threshold = [3, 1_000][seed as usize % 2];
            match told.borrow().contains(&node) {
                true => options.offline_data_dirs.push(SECOND.into()),
                false => options.more_data_dirs.push(SECOND.into()),
            }
            options
        });
        let nodes = Nodes { cluster, offline };
        for node in 1..=count {
            nodes.second(node);
        }
        nodes.cluster.await_starts(1);
        nodes.cluster.ask(async move |client| client.acquainted(count).await);
        nodes.create("old", count);
        nodes
    }

    fn second(&self, node: usize) -> Disk<'_> {
        self.cluster.sim.disk_at(self.cluster.node(node), SECOND)
    }

    fn create(&self, topic: &'static str, replicas: usize) {
        self.cluster.ask(async move |client| {
            assert_eq!(client.create(1, topic, PARTITIONS, replicas as i16).await, 0);
        });
    }

    fn pause(&self, millis_max: u64) {
        let sim = &self.cluster.sim;
        sim.run_for(Duration::from_millis(sim.random() % millis_max));
    }

    fn fail(&self, node: usize) {
        self.cluster.crash(node, CrashKind::PowerCut);
        self.second(node).set_state(DiskState::Failed);
        self.offline.borrow_mut().insert(node);
    }

    fn mend(&self, node: usize) {
        self.cluster.crash(node, CrashKind::Kill);
        self.second(node).set_state(DiskState::Working);
        self.offline.borrow_mut().remove(&node);
    }

    /// The node starts after some attempts that end at random disk operations.
    fn start_with_interruptions(&self, node: usize) {
        let sim = &self.cluster.sim;
        for attempt in 0..8 {
            let kind = [CrashKind::Kill, CrashKind::PowerCut][sim.random() as usize % 2];
            self.cluster.restart_until(node, 1 + attempt * 40 + sim.random() % 40, kind);
        }
        self.cluster.revive(node);
    }

    /// Writes one record to each partition of a single node. Counts those that are acknowledged.
    fn write_alone(&self, topic: &'static str, counts: &mut [i64; PARTITIONS]) {
        for (partition, count) in counts.iter_mut().enumerate() {
            let value = "x".repeat([100, 4_500, 9_000][self.cluster.sim.random() as usize % 3]);
            let (code, offset) = self
                .cluster
                .ask(async move |client| client.produce(1, topic, partition, &value).await);
            assert!(code == STORAGE_ERROR || (code, offset) == (0, *count), "{code} {offset}");
            *count += i64::from(code == 0);
        }
    }

    /// Writes one record to each partition of a cluster, at this offset.
    fn write(&self, offset: i64) {
        self.cluster.ask(async move |client| {
            client.in_sync(1, "old", &[1, 2, 3]).await;
            for partition in 0..PARTITIONS {
                let written = loop {
                    let leader = client.leaders(1, "old").await[partition];
                    let written =
                        client.produce(leader, "old", partition, &"x".repeat(4_500)).await;
                    if written.0 != NOT_LEADER {
                        break written;
                    }
                };
                assert_eq!(written, (0, offset));
            }
        });
    }

    fn assert_has(&self, node: usize, topic: &'static str, counts: [i64; PARTITIONS]) {
        self.cluster.sim.run_for(Duration::from_secs(1));
        self.cluster.ask(async move |client| {
            for (partition, count) in counts.into_iter().enumerate() {
                for offset in 0..count {
                    let fetched = client.fetch(node, topic, partition, offset, 11).await;
                    assert!(
                        fetched.code == 0 && fetched.records > 0,
                        "{topic}-{partition} at {offset}"
                    );
                }
            }
        });
    }

    fn health(&self, node: usize) -> String {
        self.cluster.ask(async move |client| client.request(node, "GET", "/health").await)
    }
}

#[test]
fn a_single_node_serves_the_rest_and_loses_nothing_when_the_directory_returns() {
    for_seeds(12, |seed| {
        let nodes = Nodes::start(seed, 1);
        let (mut old, mut new) = ([0; PARTITIONS], [0; PARTITIONS]);
        for round in 0..2 {
            nodes.write_alone("old", &mut old);
            nodes.pause(12_000);
            nodes.fail(1);
            nodes.start_with_interruptions(1);
            assert!(nodes.health(1).contains("directory /second is offline"));
            let before = old;
            nodes.write_alone("old", &mut old);
            assert!(old != before, "the partitions of the first disk accept writes");
            assert!(old.iter().zip(before).any(|(now, before)| *now == before), "and no others");
            if round == 0 {
                nodes.create("new", 1);
                nodes.write_alone("new", &mut new);
                assert_eq!(new, [1; PARTITIONS]);
            }
            nodes.pause(12_000);
            nodes.mend(1);
            nodes.start_with_interruptions(1);
            nodes.assert_has(1, "old", old);
            nodes.assert_has(1, "new", new);
            assert!(nodes.health(1).contains(r#""problems":[]"#), "{}", nodes.health(1));
        }
        assert_eq!(nodes.cluster.take_refusals(), []);
    });
}

#[test]
fn a_cluster_replicates_to_the_other_disk_and_uses_the_old_or_a_new_one_later() {
    for_seeds(4, |seed| {
        let nodes = Nodes::start(seed, 3);
        nodes.write(0);
        nodes.pause(12_000);
        nodes.fail(2);
        nodes.start_with_interruptions(2);
        nodes.cluster.sim.run_for(Duration::from_secs(20));
        nodes.write(1);
        nodes.assert_has(2, "old", [2; PARTITIONS]);
        nodes.mend(2);
        if seed % 4 >= 2 {
            nodes.cluster.replace_with_empty(&nodes.second(2), SECOND);
        }
        nodes.start_with_interruptions(2);
        nodes.write(2);
        nodes.assert_has(2, "old", [3; PARTITIONS]);
        nodes.cluster.sim.run_for(Duration::from_secs(20));
        assert!(nodes.health(2).contains(r#""problems":[]"#), "{}", nodes.health(2));
        let files = nodes.cluster.disks(2).into_iter().flat_map(|disk| disk.files());
        let segments = files.filter(|it| it.extension().is_some_and(|it| it == "log"));
        let replicas: BTreeSet<_> = segments.map(|it| it.parent().unwrap().to_owned()).collect();
        assert_eq!(replicas.len(), PARTITIONS, "old replicas remain: {replicas:?}");
    });
}

#[test]
fn a_failure_on_all_nodes_at_once_loses_nothing_if_the_disks_return() {
    for_seeds(2, |seed| {
        let nodes = Nodes::start(seed, 3);
        nodes.write(0);
        nodes.pause(12_000);
        for change in [Nodes::fail, Nodes::mend] {
            let starts = nodes.cluster.starts_of(1);
            (1..=3).for_each(|node| change(&nodes, node));
            (1..=3).for_each(|node| nodes.cluster.restart(node));
            nodes.cluster.await_starts(starts + 1);
            nodes.cluster.sim.run_for(Duration::from_secs(20));
        }
        nodes.write(1);
        (1..=3).for_each(|node| nodes.assert_has(node, "old", [2; PARTITIONS]));
    });
}
