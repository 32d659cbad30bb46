//! Checks, while the faults last, that partitions accept writes and that health tells the truth.
//!
//! The harness knows which nodes it has impaired. After five seconds without a new fault, a
//! partition with a majority of healthy replicas must acknowledge a write promptly. If a partition
//! acknowledges none, the health of each of its healthy nodes must show a problem.

use std::time::Duration;

use net::builder::BatchBuilder;

use super::commands::Placed;
use super::deletions::has_bytes;
use super::kinds::Kind;
use super::{Operator, PROBE};
use crate::cluster::client::produce_request;

const RECOVERY_MS: u64 = 5_000;
/// The longest latency that counts as normal. A write takes a few milliseconds without faults.
const LATENCY_MAX: Duration = Duration::from_millis(250);
/// A leader keeps leading on a disk whose operations take this long.
const TOLERATED_OPERATION: Duration = Duration::from_millis(20);
/// A simulated WAL file holds as little as two batches, so a write may wait for the creation of three files.
const WRITE_OPERATIONS_MAX: u32 = 3 * 10 + 4;
/// A write that takes longer counts as refused.
pub(super) const OUTAGE: Duration = Duration::from_secs(3);
/// A node checks its free space at least once a second.
const NOTICE_FULL: Duration = Duration::from_millis(1_500);

impl Operator {
    pub(super) fn check_service(&mut self) -> Result<(), String> {
        let (healthy, Some(before)) = (self.healthy(), self.view()) else { return Ok(()) };
        self.stage.run_for(RECOVERY_MS, RECOVERY_MS)?;
        let Some(view) = self.view().filter(|_| self.healthy() == healthy) else { return Ok(()) };
        let is_majority = |nodes: &[usize]| {
            2 * nodes.iter().filter(|node| healthy.contains(node)).count() > nodes.len()
        };
        let is_settled = |it: &&Placed| {
            let is_same =
                |old: &Placed| old.directory == it.directory && old.replicas == it.replicas;
            it.target.is_none()
                && before.partitions.iter().any(|old| is_same(old) && old.target.is_none())
        };
        for partition in view.partitions.iter().filter(|it| it.topic == PROBE).filter(is_settled) {
            // A new leader needs the metadata for its epoch.
            if is_majority(&partition.replicas) && is_majority(&view.voters) {
                // One write may meet a leadership transfer.
                let limit = self.normal_latency(partition);
                if !(0..2).any(|_| self.accepts(partition, limit)) {
                    return Err(format!(
                        "UNSERVED: nodes {healthy:?} are healthy, but {partition:?} acknowledges no \
                         write within {limit:?}; faults: {:?}",
                        self.impaired
                    ));
                }
            } else if !self.accepts(partition, OUTAGE) {
                self.check_health(partition, &healthy)?;
            }
        }
        for (node, _) in self.impaired.iter().filter(|(_, kind)| **kind == Kind::HangingDisk) {
            // An idle disk cannot be judged, and a second one may be idle.
            let is_written = |it: &Placed| {
                it.topic == PROBE && it.replicas.contains(node) && is_majority(&it.replicas)
            };
            if !self.settings.borrow().has_second_disk && view.partitions.iter().any(is_written) {
                self.stage.run_for(RECOVERY_MS, RECOVERY_MS)?;
                if self.is_ready(*node) {
                    return Err(format!(
                        "UNTRUE: node {node} reports no problem, but its disk hangs"
                    ));
                }
            }
        }
        self.note("writes and health are as they should be");
        Ok(())
    }

    fn normal_latency(&self, partition: &Placed) -> Duration {
        let leaders = self.nodes().into_iter().filter(|node| *node == partition.leader);
        let disks = leaders.flat_map(|node| self.stage.cluster.disks(node));
        let delays = disks.map(|disk| Duration::from_nanos(disk.faults().slow_by_ns));
        let tolerated = delays.filter(|delay| *delay <= TOLERATED_OPERATION).max();
        LATENCY_MAX + tolerated.unwrap_or_default() * WRITE_OPERATIONS_MAX
    }

    /// A node whose only disk is below the reserve must store no record that the others can commit without it.
    pub(super) fn check_reserve(&self, node: usize) -> Result<(), String> {
        let cluster = &self.stage.cluster;
        let reserve = self.settings.borrow().of(node).disk_reserve_bytes;
        let has_space = |_: &_| cluster.disk(node).space().available_bytes >= reserve;
        let stays_full = |time| !cluster.sim.run_until(has_space, time);
        let is_only_fault = self.healthy().len() + 1 == self.nodes().len();
        if self.settings.borrow().has_second_disk || !is_only_fault || !stays_full(NOTICE_FULL) {
            return Ok(());
        }
        let is_spared = |it: &Placed| {
            let mut others = it.replicas.iter().filter(|other| **other != node);
            it.topic == PROBE
                && it.target.is_none()
                && it.replicas.len() >= 3
                && it.replicas.contains(&node)
                && others.all(|other| it.in_sync.contains(other))
        };
        let partition = self.view().and_then(|view| view.partitions.into_iter().find(is_spared));
        let Some(partition) = partition else { return Ok(()) };
        let value = format!("probe at {}", cluster.sim.now().as_nanos());
        let is_stored = self.accepts_value(&partition, LATENCY_MAX, value.clone())
            && stays_full(LATENCY_MAX)
            && has_bytes(&cluster.sim, node, "wal", value.as_bytes());
        match is_stored {
            true => {
                Err(format!("RESERVE: node {node} is full, but stores a record of {partition:?}"))
            }
            false => Ok(()),
        }
    }

    fn check_health(&self, partition: &Placed, healthy: &[usize]) -> Result<(), String> {
        for node in partition.replicas.iter().filter(|node| healthy.contains(node)) {
            // Failures that only responses show count after five seconds.
            if (0..3).all(|_| self.is_ready(*node) && !self.accepts(partition, OUTAGE)) {
                return Err(format!(
                    "UNTRUE: node {node} reports no problem, but {partition:?} acknowledges no \
                     write; faults: {:?}",
                    self.impaired
                ));
            }
        }
        Ok(())
    }

    fn is_ready(&self, node: usize) -> bool {
        self.http_at(node, "GET", "/health".to_owned()).contains(r#""status":"ready""#)
    }

    /// Whether any replica acknowledges a write in time.
    pub(super) fn accepts(&self, partition: &Placed, limit: Duration) -> bool {
        self.accepts_value(partition, limit, "probe".to_owned())
    }

    pub(super) fn accepts_value(&self, partition: &Placed, limit: Duration, value: String) -> bool {
        let (number, replicas) = (partition.number, partition.replicas.clone());
        let accepted = self.ask(move |client, _| {
            let (replicas, value) = (replicas.clone(), value.clone());
            async move {
                let batch = BatchBuilder::new().record(
                    client.shard.wall_ms(),
                    None,
                    Some(value.as_bytes()),
                );
                let request = produce_request(PROBE, number, batch.build().ok()?.bytes);
                let write = async |node| {
                    let response = client.shard.timeout(limit, client.ask(node, &request, 9)).await;
                    let response = response.ok().and_then(Result::ok);
                    response
                        .is_some_and(|it| it.responses[0].partition_responses[0].error_code == 0)
                };
                let writes: Vec<_> = replicas.into_iter().map(write).collect();
                let is_accepted = rt::join_all(writes).await.contains(&true);
                if !is_accepted {
                    client.shard.sleep(LATENCY_MAX).await;
                }
                Some(is_accepted)
            }
        });
        accepted == Some(true)
    }
}
