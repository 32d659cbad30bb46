//! Consumer groups whose coordinator dies: whoever takes over says that it is not ready until it knows all
//! offsets. A client that is told "no offset" instead begins anew, or skips everything.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::protocol::StrBytes;
use rt::sim::{CrashKind, DiskFaults};

use crate::cluster::client::{
    commit_request, committed_request, coordinator_request, ClusterClient,
};
use crate::cluster::clients::Broken;
use crate::cluster::elections::with_records;
use crate::cluster::ground::{Cluster, LIMIT};
use crate::cluster::operators::OFFSETS;
use crate::cluster::PARTITIONS;
use crate::seeds::for_seeds;

const GROUPS: usize = 60;
const PAUSE: Duration = Duration::from_millis(50);
/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR.
const RETRIABLE: [i16; 3] = [14, 15, 16];
const FENCED_MEMBER_EPOCH: i16 = 110;
const STALE_MEMBER_EPOCH: i16 = 113;
/// Members of the consumer protocol.
const CONSUMERS: usize = 4;

fn group(number: usize) -> String {
    format!("readers {number}")
}

fn offset(number: usize) -> i64 {
    1_000 + number as i64
}

impl ClusterClient {
    /// Asks a node in this version of OffsetFetch; gives code and offset.
    async fn offset_in(
        &self,
        node: usize,
        group: &str,
        version: i16,
    ) -> Result<(i16, i64), Broken> {
        let request = requests::offset_fetch(group, "spread", 0, version);
        Ok(requests::committed(&self.ask(node, &request, version).await?, version))
    }
}

/// Polls a node for all groups in one version, until some node has given each offset.
async fn poll(
    client: ClusterClient,
    node: usize,
    version: i16,
    known: Rc<RefCell<BTreeSet<(i16, usize)>>>,
) {
    for number in (0..GROUPS).cycle() {
        if known.borrow().len() == 9 * GROUPS {
            return;
        }
        let Ok((code, found)) = client.offset_in(node, &group(number), version).await else {
            client.shard.sleep(Duration::from_millis(20)).await;
            continue;
        };
        if code == 0 {
            let (group, due) = (group(number), offset(number));
            assert_eq!(found, due, "node {node} on {group} in version {version}");
            known.borrow_mut().insert((version, number));
        } else {
            assert!(RETRIABLE.contains(&code), "node {node} answers {code} in version {version}");
        }
    }
}

#[test]
fn a_new_coordinator_does_not_deny_offsets_that_it_has_not_loaded() {
    for_seeds(2, |seed| {
        let cluster = Cluster::new(seed, 3);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(1, "spread", 1, 3).await, 0);
            for number in 0..GROUPS {
                let coordinator = client.coordinator(1, &group(number)).await;
                while client.commit(coordinator, &group(number), offset(number)).await != 0 {
                    client.shard.sleep(Duration::from_millis(10)).await;
                }
            }
        });
        // The records have left memory, and are read slowly.
        cluster.sim.run_for(Duration::from_secs(8));
        let dead = 1 + seed as usize % 3;
        let slow = DiskFaults { read_ns: (5_000_000, 50_000_000), ..DiskFaults::default() };
        (1..=3).for_each(|node| cluster.disk(node).set_faults(slow.clone()));
        cluster.crash(dead, CrashKind::Kill);
        let known = Rc::new(RefCell::new(BTreeSet::new()));
        let mut polls = Vec::new();
        for node in (1..=3).filter(|node| *node != dead) {
            for version in 1..=9 {
                let known = known.clone();
                let begun =
                    cluster.begin_client(move |client| poll(client, node, version, known.clone()));
                polls.push(begun);
            }
        }
        cluster.sim.run_for(Duration::from_secs(2));
        // It takes its groups back a few seconds after its return.
        cluster.restart(dead);
        let done = |_: &rt::sim::Simulation| polls.iter().all(|done| done.get());
        assert!(cluster.sim.run_until(done, Duration::from_secs(60)), "{}", known.borrow().len());
    });
}

/// Leadership of the groups' partition is to go to a node that does not respond. The leader refuses records for a
/// while, then it leads on, without an election.
#[test]
fn groups_outlive_a_transfer_that_fails() {
    let cluster = with_records(11, 1);
    let home = cluster.ask(async |client| {
        let home = client.coordinator(1, "readers").await;
        while client.commit(home, "readers", 1).await != 0 {
            client.shard.sleep(Duration::from_millis(10)).await;
        }
        home
    });
    let heir = home % 3 + 1;
    cluster.sim.run_for(Duration::from_secs(1));
    cluster.sim.pause(cluster.node(heir));
    // Only one of these partitions has the group; the node may not lead the others.
    for partition in 0..3 {
        cluster.begin_client(move |client| async move {
            let path = "/admin/transfer-leader?topic=__consumer_offsets";
            client.post(home, &format!("{path}&partition={partition}&to={heir}")).await;
        });
    }
    cluster.sim.run_for(Duration::from_millis(100));
    cluster.client(move |client| async move {
        let until = client.shard.now() + Duration::from_secs(6);
        let mut offset = 1;
        while client.shard.now() < until {
            let commit = commit_request("readers", "spread", offset + 1);
            let response = client.ask(home, &commit, 7).await;
            if response.is_ok_and(|it| it.topics[0].partitions[0].error_code == 0) {
                offset += 1;
            }
            client.shard.sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(client.committed(home, "readers").await, Some(offset));
        assert_eq!(
            client.commit(home, "readers", offset + 1).await,
            0,
            "it commits nothing any more"
        );
    });
}

/// The offset was committed at another node, for a topic of which the next coordinator does not know yet. It is not
/// that of a deleted topic.
#[test]
fn a_coordinator_with_old_metadata_forgets_no_offset() {
    let cluster = Cluster::new(2, 3);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        client.coordinator(1, "readers").await;
        client.in_sync(1, OFFSETS, &[1, 2, 3]).await;
        for path in ["topic=__meta&to=1", "topic=__consumer_offsets&to=2"] {
            let path = format!("/admin/transfer-leader?{path}");
            while !client.post(1, &path).await.starts_with("HTTP/1.1 200") {
                client.shard.sleep(PAUSE).await;
            }
        }
    });
    cluster.block(1, 3);
    cluster.block(3, 1);
    cluster.client(|client| async move {
        assert_eq!(client.create(2, "spread", 1, 1).await, 0);
        while client.commit(2, "readers", 500).await != 0 {
            client.shard.sleep(PAUSE).await;
        }
        let path = "/admin/transfer-leader?topic=__consumer_offsets&to=3";
        let moved = client.post(2, path).await;
        assert!(moved.starts_with("HTTP/1.1 200"), "{moved}");
        client.shard.sleep(Duration::from_secs(1)).await;
    });
    cluster.sim.heal_all();
    cluster.client(|client| async move {
        let found = loop {
            match client.committed(3, "readers").await {
                Some(offset) => break offset,
                None => client.shard.sleep(PAUSE).await,
            }
        };
        assert_eq!(found, 500);
    });
}

/// What the members of a group of the consumer protocol have been told.
#[derive(Default)]
struct Told {
    /// The member that reads each partition.
    owners: BTreeMap<i32, usize>,
    /// The highest offset of each partition that was acknowledged or shown.
    offsets: [i64; PARTITIONS],
    /// The node that has responded to a heartbeat last.
    coordinator: usize,
    /// Members do not leave any more.
    is_calm: bool,
}

/// A member of "readers" that uses the consumer protocol (KIP-848), and now and then leaves and joins again.
struct Consumer {
    client: ClusterClient,
    told: Rc<RefCell<Told>>,
    number: usize,
    epoch: i32,
    owned: Vec<TopicPartitions>,
}

impl Consumer {
    async fn run(mut self) {
        loop {
            // After an error it looks for the coordinator again, and stays a member.
            self.step().await.unwrap_or_default();
            self.client.shard.sleep(2 * PAUSE).await;
        }
    }

    async fn step(&mut self) -> Result<(), Broken> {
        let asked = self.client.any_node();
        let found = self.client.ask(asked, &coordinator_request("readers"), 4).await?;
        let node = usize::try_from(found.coordinators[0].node_id.0).map_err(|_| Broken)?;
        self.heartbeat(node).await?;
        self.commit(node).await?;
        let leaves = self.client.shard.random().is_multiple_of(8) && !self.told.borrow().is_calm;
        if leaves && self.epoch > 0 {
            self.own(-1, Vec::new());
        }
        Ok(())
    }

    async fn heartbeat(&mut self, node: usize) -> Result<(), Broken> {
        let request = requests::subscribe("readers", &self.id(), "spread")
            .with_member_epoch(self.epoch)
            .with_topic_partitions(Some(self.owned.clone()));
        let response = self.client.ask(node, &request, 1).await?;
        match response.error_code {
            code if RETRIABLE.contains(&code) => return Err(Broken),
            _ if self.epoch < 0 => self.own(0, Vec::new()),
            // It has missed two responses.
            FENCED_MEMBER_EPOCH => self.own(0, Vec::new()),
            code => {
                assert_eq!(code, 0, "member {} with epoch {}", self.number, self.epoch);
                assert!(response.member_epoch >= self.epoch, "the epoch goes back");
                let assigned = response.assignment.expect("a full request").topic_partitions;
                let owned = assigned.into_iter().map(|it| {
                    TopicPartitions::default()
                        .with_topic_id(it.topic_id)
                        .with_partitions(it.partitions)
                });
                self.own(response.member_epoch, owned.collect());
                self.told.borrow_mut().coordinator = node;
            }
        }
        Ok(())
    }

    fn own(&mut self, epoch: i32, owned: Vec<TopicPartitions>) {
        (self.epoch, self.owned) = (epoch, owned);
        let owners = &mut self.told.borrow_mut().owners;
        owners.retain(|_, owner| *owner != self.number);
        for partition in self.owned.iter().flat_map(|it| &it.partitions) {
            let other = owners.insert(*partition, self.number);
            assert_eq!(other, None, "member {} also gets partition {partition}", self.number);
        }
    }

    /// Asks for the offsets of its partitions, and commits the next ones.
    async fn commit(&self, node: usize) -> Result<(), Broken> {
        let Some(owned) = self.owned.first() else { return Ok(()) };
        let mut request = committed_request("readers", "spread");
        let topics = request.topics.iter_mut().flatten();
        topics.for_each(|topic| topic.partition_indexes.clone_from(&owned.partitions));
        let response = self.client.ask(node, &request, 7).await?;
        if RETRIABLE.contains(&response.error_code) {
            return Err(Broken);
        }
        let next = response.topics[0].partitions.iter().map(|found| {
            let offset = found.committed_offset.max(0);
            self.note(found.partition_index, offset);
            (found.partition_index, offset + 1)
        });
        let request = requests::commit("readers", "spread", next, "")
            .with_member_id(self.id())
            .with_generation_id_or_member_epoch(self.epoch);
        let response = self.client.ask(node, &request, 9).await?;
        for (sent, told) in request.topics[0].partitions.iter().zip(&response.topics[0].partitions)
        {
            match told.error_code {
                0 => self.note(sent.partition_index, sent.committed_offset),
                code => assert!(RETRIABLE.contains(&code) || code == STALE_MEMBER_EPOCH, "{code}"),
            }
        }
        Ok(())
    }

    fn note(&self, partition: i32, offset: i64) {
        let before =
            std::mem::replace(&mut self.told.borrow_mut().offsets[partition as usize], offset);
        assert!(offset >= before, "partition {partition} goes back from {before} to {offset}");
    }

    fn id(&self) -> StrBytes {
        StrBytes::from_string(format!("member {}", self.number))
    }
}

/// The coordinator dies three times while partitions move between members. No partition has two owners, no offset
/// goes back, and no member is forgotten.
#[test]
fn a_group_of_the_consumer_protocol_outlives_its_coordinators() {
    for_seeds(2, |seed| {
        let cluster = Cluster::new(seed, 3);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(1, "spread", PARTITIONS, 3).await, 0);
            client.coordinator(1, "readers").await;
            client.in_sync(1, OFFSETS, &[1, 2, 3]).await;
        });
        let told = Rc::new(RefCell::new(Told::default()));
        for number in 0..CONSUMERS {
            let told = told.clone();
            cluster.begin_client(move |client| {
                Consumer { client, told: told.clone(), number, epoch: 0, owned: Vec::new() }.run()
            });
        }
        let all_advance = || {
            let before = told.borrow().offsets;
            let have =
                || told.borrow().offsets.iter().zip(before).all(|(now, then)| *now > then + 2);
            assert!(cluster.sim.run_until(|_| have(), LIMIT), "{:?}", told.borrow().offsets);
        };
        for kind in [CrashKind::Kill, CrashKind::PowerCut, CrashKind::Kill] {
            all_advance();
            let dead = told.borrow().coordinator;
            cluster.crash(dead, kind);
            all_advance();
            cluster.revive(dead);
        }
        told.borrow_mut().is_calm = true;
        let is_shared = |_: &rt::sim::Simulation| {
            let owners = &told.borrow().owners;
            owners.len() == PARTITIONS
                && owners.values().collect::<BTreeSet<_>>().len() == CONSUMERS
        };
        assert!(cluster.sim.run_until(is_shared, LIMIT), "{:?}", told.borrow().owners);
        all_advance();
    });
}
