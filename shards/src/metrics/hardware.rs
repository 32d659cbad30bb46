//! Measures the disks of the nodes and the network between them, when an administrator asks.
//!
//! All disks are measured at once, so directories and nodes that share one each show their part of
//! it. The test file loses its name before it gets any data, so the kernel frees it however the
//! process ends. No stored file is opened. The test bypasses the I/O scheduler, because it measures
//! the device. In each round of the network test, every node sends to one other node. On shard 0.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use metadata::{GroupId, NodeId};
use replication::Place;
use rt::{Dir, FileOptions, Shard, ShardId};
use serde::{Deserialize, Serialize};

use super::monitoring::Monitoring;
use crate::shard::broker::absolute;
use crate::shard::rpc::{silence, Rpc, RpcId};
use crate::shard::{Broker, META_SHARD};

pub(super) const TEST: Rpc<Test, Hardware> = Rpc::json(RpcId::HardwareTest);
/// The request is any bytes, which are discarded.
pub(super) const DISCARD: Rpc<Bytes, ()> = Rpc::binary(RpcId::Discard);
/// For the disks, and again for the network.
pub const SECONDS_MAX: u64 = 20;
const ROUND_MIN: Duration = Duration::from_millis(300);
/// How long the last operations of a test may take.
const GRACE: Duration = Duration::from_secs(5);
const FILE: &str = "hardware-test";
/// The file takes at most a quarter of the free space above the reserve.
const FILE_MAX_BYTES: u64 = 64 << 20;
const BLOCK_BYTES: usize = 4096;
/// Operations grow between these sizes while they take less than [`SHORT`]. So the queue of a slow
/// device stays short enough for the node's own writes and heartbeats.
const CHUNK_MIN_BYTES: usize = 32 << 10;
const CHUNK_MAX_BYTES: usize = 1 << 20;
const SHORT: Duration = Duration::from_millis(40);
const IN_FLIGHT: usize = 4;
const SENDING_SHARDS_MAX: u16 = 8;
const LATENCIES_MAX: usize = 20_000;

/// The response of `/admin/hardware-test`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Hardware {
    pub disks: Vec<DiskResult>,
    pub links: Vec<LinkResult>,
    /// What could not be measured, and why.
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DiskResult {
    pub node: i32,
    pub directory: String,
    /// Of one durable write of 4 KiB at a time.
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub bytes_per_second: f64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LinkResult {
    pub from: i32,
    pub to: i32,
    pub round_trip_ms: f64,
    pub bytes_per_second: f64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Test {
    time: Duration,
    /// The node to send to. Without one, the disks are measured.
    peer: Option<i32>,
}

/// Any shard.
pub(crate) async fn of_cluster(broker: &Broker, time: Duration) -> Hardware {
    let image = broker.image();
    let (nodes, down): (Vec<_>, Vec<_>) =
        image.brokers().map(|node| node.id).partition(|node| broker.nodes().is_alive(*node));
    let mut all =
        Hardware { notes: down.into_iter().map(silence).collect(), ..Hardware::default() };
    let of_round = (time / (nodes.len().max(2) as u32 - 1)).max(ROUND_MIN);
    for round in 0..nodes.len() {
        let tests = nodes.iter().enumerate().map(|(place, node)| {
            let peer = (round > 0).then(|| nodes[(place + round) % nodes.len()].0);
            ask(broker, *node, Test { time: if round > 0 { of_round } else { time }, peer })
        });
        for Hardware { disks, links, notes } in rt::join_all(tests).await {
            all.disks.extend(disks);
            all.links.extend(links);
            all.notes.extend(notes);
        }
    }
    all.links.sort_by_key(|link| (link.from, link.to));
    all.notes.sort();
    all.notes.dedup();
    all
}

async fn ask(broker: &Broker, node: NodeId, test: Test) -> Hardware {
    if node == broker.node_id() {
        return broker.call(META_SHARD, async move |broker| run(&broker, test).await).await;
    }
    let response = TEST.send_if_alive(broker, node, &test, test.time + 2 * GRACE).await;
    response.unwrap_or_else(|| noted(silence(node)))
}

/// For a caller that has not authenticated.
pub(super) fn refusal(broker: &Broker) -> Hardware {
    noted(format!(
        "Node {} runs no test for another node, because its Raft port is not protected. Set \
         raft.ssl_keystore_location, or raft.trusted_network behind a firewall.",
        broker.node_id()
    ))
}

fn noted(note: String) -> Hardware {
    Hardware { notes: vec![note], ..Hardware::default() }
}

pub(super) async fn run(broker: &Broker, test: Test) -> Hardware {
    let node = broker.node_id();
    let Some(_only) = Monitoring::of(broker).hardware_test.try_acquire(1) else {
        return noted(format!("Node {node} is running another hardware test."));
    };
    let time = test.time.clamp(ROUND_MIN, Duration::from_secs(SECONDS_MAX));
    let mut found = Hardware::default();
    let measuring = async {
        if let Some(peer) = test.peer {
            return link(broker, NodeId(peer), time).await.map(|link| found.links.push(link));
        }
        let results =
            rt::join_all(broker.directories().iter().map(|data| disk(broker, data, time))).await;
        found.disks.extend(results.iter().flatten().cloned());
        results.into_iter().try_for_each(|result| result.map(drop))
    };
    let outcome = broker.shard().timeout(time + GRACE, measuring).await;
    if let Err(error) = outcome.unwrap_or_else(|elapsed| Err(io::Error::other(elapsed.to_string())))
    {
        let subject =
            test.peer.map_or("a disk".to_owned(), |peer| format!("its link to node {peer}"));
        found.notes.push(format!("Node {node} could not measure {subject}: {error}."));
    }
    found
}

/// A crash can leave the test file behind, if its removal was not durable yet.
pub(super) async fn remove_leftovers(broker: Broker) {
    for data in broker.directories().iter() {
        if let Err(error) = remove_file(data).await {
            tracing::warn!("cannot remove the file of a hardware test: {error}");
        }
    }
}

async fn remove_file(data: &Dir) -> io::Result<()> {
    if data.exists(FILE).await? {
        data.unlink(FILE).await?;
        data.sync().await?;
    }
    Ok(())
}

async fn disk(broker: &Broker, data: &Dir, time: Duration) -> io::Result<DiskResult> {
    let shard = broker.shard();
    let directory = absolute(data.path());
    let spare_bytes =
        data.space().await?.available_bytes.saturating_sub(broker.options().disk_reserve_bytes);
    // All directories may be on one file system.
    let file_bytes = FILE_MAX_BYTES.min(spare_bytes / 4 / broker.directories().count() as u64);
    if file_bytes < (IN_FLIGHT * CHUNK_MAX_BYTES) as u64 {
        return Err(io::Error::other(format!("{directory} has too little free space")));
    }
    remove_file(data).await?;
    let file = data
        .create_file(FILE, FileOptions { dsync: true, ..FileOptions::READ_WRITE_DIRECT })
        .await?;
    remove_file(data).await?;
    file.allocate(file_bytes).await?;
    let noise = noise(shard);
    let end = Cell::new(0);
    let write = async |bytes: usize, wraps_at: u64| {
        let position = if end.get() + bytes as u64 > wraps_at { 0 } else { end.get() };
        end.set(position + bytes as u64);
        let mut buffer = shard.buffer(bytes);
        buffer.extend_from_slice(&noise[..bytes]);
        file.write_at(buffer, position).await.map(drop)
    };
    // The WAL overwrites its files, which is faster than a first write.
    write(CHUNK_MAX_BYTES, file_bytes).await?;
    let until = shard.now() + time / 4;
    let [p50, p99] =
        latency(shard, time / 4, async || write(BLOCK_BYTES, CHUNK_MAX_BYTES as u64).await).await?;
    // Other nodes may still measure the latency of the same disk.
    shard.sleep_until(until).await;
    let queued =
        queued_latency(shard, time / 8, async || write(BLOCK_BYTES, file_bytes).await).await?;
    let bytes_per_second =
        bandwidth(shard, time * 5 / 8, queued, async |bytes| write(bytes, file_bytes).await)
            .await?;
    Ok(DiskResult {
        node: broker.node_id().0,
        directory,
        p50_ms: ms(p50),
        p99_ms: ms(p99),
        bytes_per_second,
    })
}

async fn link(broker: &Broker, peer: NodeId, time: Duration) -> io::Result<LinkResult> {
    let [round_trip, _] =
        latency(broker.shard(), time / 8, async || send(broker, peer, Bytes::new()).await).await?;
    let senders = (0..broker.shard().count().min(SENDING_SHARDS_MAX)).map(|shard| {
        broker.call(ShardId(shard), async move |broker| {
            let noise = noise(broker.shard());
            let sending = async |bytes| send(&broker, peer, noise.slice(..bytes)).await;
            bandwidth(broker.shard(), time * 7 / 8, round_trip, sending).await
        })
    });
    let bytes_per_second = rt::join_all(senders).await.into_iter().sum::<io::Result<f64>>()?;
    Ok(LinkResult {
        from: broker.node_id().0,
        to: peer.0,
        round_trip_ms: ms(round_trip),
        bytes_per_second,
    })
}

async fn send(broker: &Broker, peer: NodeId, body: Bytes) -> io::Result<()> {
    let network = broker.nodes().network().ok_or(io::ErrorKind::NotConnected)?;
    // This selects a shard of the peer, however many it has.
    let place = Place::Group(GroupId(broker.shard().id().0.into()));
    DISCARD.send(network, peer, place, &body, GRACE).await.map_err(io::Error::other)
}

/// The median and the p99 of one operation at a time.
async fn latency(
    shard: &Shard,
    time: Duration,
    operation: impl AsyncFn() -> io::Result<()>,
) -> io::Result<[Duration; 2]> {
    let until = shard.now() + time;
    let mut times = Vec::new();
    while times.len() < 3 || shard.now() < until && times.len() < LATENCIES_MAX {
        let began = shard.now();
        operation().await?;
        times.push(shard.now().saturating_since(began));
    }
    times.sort();
    Ok([50, 99].map(|percent| times[times.len() * percent / 100]))
}

/// The mean time of an operation with [`IN_FLIGHT`] at once. Under a limit of IOPS, even the smallest
/// take that long, so it is no reason to keep them small.
async fn queued_latency(
    shard: &Shard,
    time: Duration,
    operation: impl AsyncFn() -> io::Result<()>,
) -> io::Result<Duration> {
    let began = shard.now();
    let one_at_a_time = async || {
        let mut count = 0;
        while count == 0 || shard.now() < began + time {
            operation().await?;
            count += 1;
        }
        io::Result::Ok(count)
    };
    let counts = rt::join_all((0..IN_FLIGHT).map(|_| one_at_a_time())).await;
    let count = counts.into_iter().sum::<io::Result<u32>>()?;
    Ok(shard.now().saturating_since(began) * IN_FLIGHT as u32 / count)
}

/// Bytes per second. The first quarter of the time does not count, because it fills buffers.
async fn bandwidth(
    shard: &Shard,
    time: Duration,
    latency: Duration,
    operation: impl AsyncFn(usize) -> io::Result<()>,
) -> io::Result<f64> {
    let began = shard.now();
    let size = Cell::new(CHUNK_MIN_BYTES);
    let counted = Cell::new((began, 0));
    let one_at_a_time = async || {
        // A device that limits its rate in time slices is fast within each, so sizes shrink too.
        while shard.now() < began + time {
            let bytes = size.get();
            let sent = shard.now();
            operation(bytes).await?;
            let now = shard.now();
            let next = match now.saturating_since(sent).saturating_sub(2 * latency) {
                took if took < SHORT => 2 * bytes,
                took if took < 4 * SHORT => bytes,
                _ => bytes / 2,
            };
            size.set(next.clamp(CHUNK_MIN_BYTES, CHUNK_MAX_BYTES));
            counted.update(
                |(since, sum)| if now < began + time / 4 { (now, 0) } else { (since, sum + bytes) },
            );
        }
        io::Result::Ok(())
    };
    rt::join_all((0..IN_FLIGHT).map(|_| one_at_a_time()))
        .await
        .into_iter()
        .collect::<io::Result<()>>()?;
    let (since, bytes) = counted.get();
    Ok(bytes as f64 / shard.now().saturating_since(since).as_secs_f64())
}

/// Bytes that no device can compress.
fn noise(shard: &Shard) -> Bytes {
    (0..CHUNK_MAX_BYTES / 8).flat_map(|_| shard.random().to_le_bytes()).collect()
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
