//! Names the bottleneck at the peak.
//!
//! It is the resource that is nearest to its limit. If none is saturated, requests wait for a latency
//! and not for a capacity, and the place where they wait longest decides.

use std::collections::BTreeMap;
use std::path::Path;

use shards::metrics::hardware::Hardware;
use shards::metrics::usage::{ClusterUsage, NodeUsage};

use super::load::Outcome;
use super::results::{mib, percent, Bottleneck, Kind, Resource};
use crate::cli::bench::scratch::Layout;
use crate::host::cgroup::Limits;

/// The share of a limit from which a resource counts as saturated.
const SATURATED: f64 = 0.75;
/// One shard is the limit if the others get less than this part of its records.
const SKEWED: f64 = 0.5;
/// A client that is stopped for this part of the time is at a limit that the host has set.
const STALLED: f64 = 0.3;
/// Traffic above this multiple of a supposed limit of the network proves that it is none.
const NETWORK_SHARE_MAX: f64 = 1.15;
/// A longer wait for the disk is not explained by a shard that notices the end of a write late.
const SLOW_DISK_MS: f64 = 100.0;

const MORE_CLIENT: &str = "Give the client more CPU, run it on a host of its own, or raise --batch-size. The cluster may deliver more.";
const MORE_PARTITIONS: &str = "Spread the load over more partitions, since each belongs to one shard, or lower partitions_per_shard. Larger batches also cost less.";
const MORE_CORES: &str = "Add cores or nodes, and keep other programs off the brokers' CPUs. Larger batches also cost less.";
const MORE_DISKS: &str = "Use a faster disk or raise the volume's limits, add disks with more_data_dirs, or add nodes. Compression in the producers also helps.";
const MORE_NETWORK: &str =
    "Use a faster network, or add nodes. Compression in the producers also helps.";
const MORE_IN_FLIGHT: &str = "Raise --connections or --batch-size, so that more records share each wait, or use hardware with a lower latency.";

/// What is known of the peak.
pub(crate) struct Peak<'a> {
    pub outcome: &'a Outcome,
    /// The step in which the brokers have discarded the requests.
    pub path: &'a Outcome,
    pub layout: &'a Layout,
    /// Taken during the peak.
    pub usages: &'a [ClusterUsage],
    pub hardware: Option<&'a Hardware>,
}

/// The busiest resource of each kind, the waits of requests in milliseconds, and the bottleneck.
pub(crate) fn of(peak: &Peak<'_>) -> (Vec<Resource>, BTreeMap<String, f64>, Bottleneck) {
    let (shards, is_skewed) = peak.shards();
    let mut resources = vec![client(peak.outcome)];
    resources.extend(shards.into_iter().chain(busiest(peak.disks())).chain(busiest(peak.links())));
    // That step shows the limit of the network only if no CPU was the limit in it. Of a cluster
    // that reports nothing, that is unknown.
    if client(peak.path).share < SATURATED && !peak.usages.is_empty() {
        let [used, limit] = [peak.outcome, peak.path].map(Outcome::bytes_per_second);
        let path = flow(Kind::Network, "the network from the client".into(), used, limit);
        resources.extend(Some(path).filter(|path| path.share <= NETWORK_SHARE_MAX));
    }
    let waits_ms = peak.waits_ms();
    let bottleneck = match peak.outcome.is_throttled {
        true => Bottleneck {
            kind: Kind::Quota,
            evidence: "The brokers have throttled the client.".into(),
            advice: "Raise its quota, or use a user without one.",
        },
        false => saturated(&suspects(&resources, &waits_ms), is_skewed)
            .unwrap_or_else(|| peak.longest_wait(&waits_ms, is_skewed)),
    };
    (resources, waits_ms, bottleneck)
}

/// On a busy host, threads wait for a CPU after each wake-up, however little they have to do. So that
/// wait is no evidence if a device is at its limit.
fn suspects(resources: &[Resource], waits_ms: &BTreeMap<String, f64>) -> Vec<Resource> {
    let longest_ms = waits_ms.values().copied().fold(SLOW_DISK_MS, f64::max);
    let is_device_limit = waits_ms.get("disk").is_some_and(|ms| *ms >= longest_ms)
        || resources
            .iter()
            .any(|it| matches!(it.kind, Kind::Disk | Kind::Network) && it.share >= SATURATED);
    let is_suspect = |it: &&Resource| !is_device_limit || it.share - it.waiting >= SATURATED;
    resources.iter().filter(is_suspect).cloned().collect()
}

fn saturated(resources: &[Resource], is_skewed: bool) -> Option<Bottleneck> {
    let mut top = busiest(resources.to_vec()).filter(|top| top.share >= SATURATED)?;
    if top.kind == Kind::OneShard && !is_skewed {
        let all = resources
            .iter()
            .find(|all| all.kind == Kind::AllShards && all.share >= SATURATED * top.share);
        top = all.cloned().unwrap_or(top);
    }
    let advice = match top.kind {
        Kind::Client => MORE_CLIENT,
        Kind::OneShard => MORE_PARTITIONS,
        Kind::AllShards => MORE_CORES,
        Kind::Disk => MORE_DISKS,
        _ => MORE_NETWORK,
    };
    let evidence = format!(
        "At the peak, {} ran at {} of the limit ({}).",
        top.name,
        percent(top.share),
        top.usage
    );
    Some(Bottleneck { kind: top.kind, evidence, advice })
}

fn busiest(resources: Vec<Resource>) -> Option<Resource> {
    resources.into_iter().max_by(|left, right| left.share.total_cmp(&right.share))
}

fn flow(kind: Kind, name: String, used: f64, limit: f64) -> Resource {
    Resource {
        kind,
        name,
        share: used / limit.max(1.0),
        waiting: 0.0,
        usage: format!("{} of {} MiB/s", mib(used), mib(limit)),
    }
}

/// A thread that waits for a CPU can do no more than one that runs.
fn threads(kind: Kind, name: String, running: f64, waiting: f64) -> Resource {
    let usage = format!("{} running, {} waiting for a CPU", percent(running), percent(waiting));
    let share = (running + waiting).min(1.0);
    Resource { kind, name, share, waiting: share - running, usage }
}

fn client(outcome: &Outcome) -> Resource {
    let [running, busy, stalled] = [outcome.cpu, outcome.busy, outcome.stalled]
        .map(|time| time.as_secs_f64() / outcome.seconds() / outcome.threads as f64);
    let unlimited = threads(Kind::Client, "the client's CPUs".into(), running, busy - running);
    let cores = running * outcome.threads as f64;
    match Limits::read(Path::new("/")).cpu.map(|quota| quota.0 as f64 / 1e3) {
        Some(quota) if cores / quota > unlimited.share => Resource {
            share: cores / quota,
            waiting: 0.0,
            usage: format!("{cores:.2} of a quota of {quota} cores"),
            ..unlimited
        },
        _ if stalled > STALLED => Resource {
            share: 1.0,
            waiting: 1.0 - running,
            usage: format!("stopped for {} of the time", percent(stalled)),
            ..unlimited
        },
        _ => unlimited,
    }
}

impl Peak<'_> {
    /// The first and the last counters of each node, and the seconds between them.
    fn nodes(&self) -> impl Iterator<Item = (&NodeUsage, &NodeUsage, f64)> {
        self.usages.first().into_iter().flat_map(|first| &first.nodes).filter_map(|before| {
            let after = self
                .usages
                .iter()
                .flat_map(|usage| &usage.nodes)
                .rfind(|after| after.node == before.node)?;
            Some((before, after, after.clock_seconds - before.clock_seconds))
                .filter(|(.., seconds)| *seconds > 0.0)
        })
    }

    /// The busiest shard and the mean of all, and whether one gets far more records than the others.
    fn shards(&self) -> (Vec<Resource>, bool) {
        let mut each = Vec::new();
        let mut sums = [0.0; 2];
        let mut produced = Vec::new();
        for (before, after, seconds) in self.nodes() {
            for (number, (old, new)) in before.shards.iter().zip(&after.shards).enumerate() {
                let running = (new.cpu_seconds - old.cpu_seconds) / seconds;
                let waiting = (new.cpu_wait_seconds - old.cpu_wait_seconds) / seconds;
                each.push(threads(
                    Kind::OneShard,
                    format!("shard {number} of node {}", after.node),
                    running,
                    waiting,
                ));
                sums = [sums[0] + running, sums[1] + waiting];
                produced.push(new.produced_bytes.saturating_sub(old.produced_bytes) as f64);
            }
        }
        let count = each.len() as f64;
        let Some(top) = busiest(each) else { return (Vec::new(), false) };
        let most = produced.iter().copied().fold(0.0, f64::max);
        let is_skewed = produced.iter().sum::<f64>() - most < SKEWED * most * (count - 1.0);
        (
            vec![
                top,
                threads(Kind::AllShards, "all shards".into(), sums[0] / count, sums[1] / count),
            ],
            is_skewed,
        )
    }

    fn disks(&self) -> Vec<Resource> {
        let mut all = Vec::new();
        for (before, after, seconds) in self.nodes() {
            let tested = self
                .hardware
                .iter()
                .flat_map(|hardware| &hardware.disks)
                .filter(|disk| disk.node == after.node);
            for (directory, bytes) in &after.disk_bytes {
                // Directories on one disk have divided its bandwidth in the test.
                let own = tested
                    .clone()
                    .filter(|disk| disk.directory == *directory || after.disk_bytes.len() == 1);
                let limit = own.map(|disk| disk.bytes_per_second).reduce(|sum, rate| sum + rate);
                let used = bytes
                    .saturating_sub(before.disk_bytes.get(directory).copied().unwrap_or(0))
                    as f64
                    / seconds;
                let name = format!("the disk of node {} at {directory}", after.node);
                all.extend(limit.map(|limit| (name, used, limit)));
            }
        }
        // The bandwidth of an idle node's disk is available too: either the nodes share one device,
        // or more partitions would use it.
        if self.nodes().any(|(node, ..)| !self.layout.hosts.contains_key(&node.node)) {
            let together = all.into_iter().reduce(|sum, (_, used, limit)| {
                ("the disks of all nodes".into(), sum.1 + used, sum.2 + limit)
            });
            all = Vec::from_iter(together);
        }
        all.into_iter().map(|(name, used, limit)| flow(Kind::Disk, name, used, limit)).collect()
    }

    /// The links between the nodes, and all links from and to each node.
    fn links(&self) -> Vec<Resource> {
        // By sender and receiver. The client has no id.
        let mut flows = BTreeMap::<(Option<i32>, i32), f64>::new();
        for (leader, partitions) in &self.layout.leaders {
            for partition in partitions {
                let rate = self.outcome.bytes.get(partition).map_or(0.0, |bytes| *bytes as f64)
                    / self.outcome.seconds();
                for node in self.layout.replicas.get(partition).into_iter().flatten() {
                    *flows.entry(((node != leader).then_some(*leader), *node)).or_default() += rate;
                }
            }
        }
        let tested = self.hardware.map_or(&[][..], |hardware| &hardware.links);
        let used = |name: String, includes: &dyn Fn(Option<i32>, i32) -> bool| {
            let rate = flows
                .iter()
                .filter(|((from, to), _)| includes(*from, *to))
                .map(|(_, rate)| rate)
                .sum::<f64>();
            let limits = tested
                .iter()
                .filter(|link| includes(Some(link.from), link.to))
                .map(|link| link.bytes_per_second);
            Some(flow(Kind::Network, name, rate, limits.reduce(f64::max).filter(|_| rate > 0.0)?))
        };
        let single = tested.iter().filter_map(|link| {
            used(format!("the link from node {} to node {}", link.from, link.to), &|from, to| {
                (from, to) == (Some(link.from), link.to)
            })
        });
        let shared = self.layout.hosts.keys().flat_map(|node| {
            [
                used(format!("the network from node {node}"), &|from, _| from == Some(*node)),
                used(format!("the network to node {node}"), &|_, to| to == *node),
            ]
        });
        // With one replica, only the client sends, and it may use another network than the nodes.
        let is_replicated = self.layout.replication_factor > 1;
        let is_plausible = |resource: &Resource| {
            resource.share <= NETWORK_SHARE_MAX && (is_replicated || !self.outcome.is_local)
        };
        single.chain(shared.flatten().filter(is_plausible)).collect()
    }

    fn waits_ms(&self) -> BTreeMap<String, f64> {
        let mut sums = BTreeMap::<String, [f64; 2]>::new();
        for (usage, sign) in
            self.nodes().flat_map(|(before, after, _)| [(before, -1.0), (after, 1.0)])
        {
            for (phase, (count, seconds)) in
                usage.shards.iter().flat_map(|shard| &shard.produce_phases)
            {
                let sum = sums.entry(phase.clone()).or_default();
                *sum = [sum[0] + sign * *count as f64, sum[1] + sign * seconds];
            }
        }
        let timed = sums.into_iter().filter(|(_, [count, _])| *count > 0.0);
        timed.map(|(phase, [count, seconds])| (phase, (1e3 * seconds / count).max(0.0))).collect()
    }

    fn longest_wait(&self, waits_ms: &BTreeMap<String, f64>, is_skewed: bool) -> Bottleneck {
        let longest = waits_ms.iter().max_by(|left, right| left.1.total_cmp(right.1));
        let is_distant =
            2.0 * self.outcome.round_trip.as_micros() as f64 > self.outcome.latency_us.mean();
        let (kind, cause, advice) = match longest.map(|(phase, _)| phase.as_str()) {
            _ if is_distant => (
                Kind::Client,
                "The client has too few requests in flight for its distance.",
                MORE_IN_FLIGHT,
            ),
            None => (
                Kind::Unknown,
                "The cluster has not reported its own use.",
                "Watch the CPUs and disks of the brokers during the peak.",
            ),
            Some("disk" | "shard") if is_skewed => (
                Kind::OneShard,
                "One shard gets far more records than the others, and writes them in order.",
                MORE_PARTITIONS,
            ),
            Some("disk") => (
                Kind::Disk,
                "Requests wait longest for the disk, so its latency or IOPS limit them.",
                MORE_IN_FLIGHT,
            ),
            Some("shard") => {
                (Kind::AllShards, "Requests wait longest for their shards.", MORE_CORES)
            }
            Some("replicas") => (
                Kind::Network,
                "Requests wait longest for the round trip to the followers and their disks.",
                MORE_IN_FLIGHT,
            ),
            Some(_) => {
                (Kind::Network, "Requests wait longest for the client's connection.", MORE_NETWORK)
            }
        };
        Bottleneck {
            kind,
            evidence: format!("No measured resource was saturated. {cause}"),
            advice,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_that_wait_for_a_cpu_are_not_blamed_for_a_capped_disk() {
        let named = |running, disk_share, disk_ms| {
            let shards = threads(Kind::AllShards, String::new(), running, 1.0 - running);
            let resources = [shards, flow(Kind::Disk, String::new(), disk_share, 1.0)];
            let waits_ms = BTreeMap::from([("disk".to_owned(), disk_ms)]);
            saturated(&suspects(&resources, &waits_ms), false).map(|bottleneck| bottleneck.kind)
        };
        assert_eq!(named(0.2, 0.85, 20.0), Some(Kind::Disk));
        assert_eq!(named(0.2, 0.3, 400.0), None);
        assert_eq!(named(0.2, 0.3, 20.0), Some(Kind::AllShards));
        assert_eq!(named(0.95, 0.85, 20.0), Some(Kind::AllShards));
    }

    #[test]
    fn the_busiest_shard_stands_for_all_unless_the_load_is_uneven() {
        let named = |shares: [f64; 3], is_skewed| {
            let kinds = [Kind::OneShard, Kind::AllShards, Kind::Disk].into_iter().zip(shares);
            let resources =
                Vec::from_iter(kinds.map(|(kind, share)| threads(kind, String::new(), share, 0.0)));
            saturated(&resources, is_skewed).map(|bottleneck| bottleneck.kind)
        };
        assert_eq!(named([0.95, 0.9, 0.3], false), Some(Kind::AllShards));
        assert_eq!(named([0.95, 0.9, 0.3], true), Some(Kind::OneShard));
        assert_eq!(named([0.95, 0.3, 0.3], false), Some(Kind::OneShard));
        assert_eq!(named([0.8, 0.3, 0.97], true), Some(Kind::Disk));
        assert_eq!(named([0.5, 0.5, 0.5], false), None);
    }
}
