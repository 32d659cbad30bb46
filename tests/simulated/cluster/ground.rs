//! A simulated cluster, and clients that find their way in it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use rt::sim::{CrashKind, Disk, DiskImage, Link, NodeId, SimOptions, Simulation};
use rt::{Shard, ShardId};
use shards::config::{
    ClusterOptions, DiscoveryOptions, FlushMode, Method, Options, PeerOptions, Settings, Timings,
};
use shards::{lifecycle, metadata};

use crate::cluster::client::ClusterClient;
use crate::job::Job;

pub const PORT: u16 = 9092;
const RAFT_PORT: u16 = 9093;
pub const SHARDS: u16 = 2;
pub const CLONE: usize = 0;
pub const LIMIT: Duration = Duration::from_secs(60);
/// So that some batches are staged, and most are not.
pub const STAGED_MIN_BYTES: u32 = 5_000;
/// How often a shard looks for a request to stop, or to change its memory.
const REQUEST_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// What a stop in order may take for its segments.
const STOP_LIMIT: Duration = Duration::from_secs(4);
/// The slowest disk takes five seconds for each operation, and a stop may wait for more than ten.
const SLOWEST_STOP: Duration = Duration::from_secs(300);

/// What brokers said that did not start.
type Refusals = Rc<RefCell<Vec<(i32, String)>>>;
/// How often each broker began to serve.
type Starts = Rc<RefCell<BTreeMap<i32, u32>>>;
/// Every cluster id that a broker served.
type Ids = Rc<RefCell<BTreeSet<String>>>;
type Edit = Box<dyn Fn(&mut [u8])>;
type Stops = Rc<RefCell<StopRequests>>;
/// A broker that goes on alone at its next start.
type Survivor = Rc<Cell<Option<i32>>>;

#[derive(Default)]
struct StopRequests {
    /// Brokers that are to stop in order.
    given: BTreeSet<i32>,
    /// Brokers that take no such request yet, because their first shard is starting.
    starting: BTreeSet<i32>,
    /// See [`Cluster::edit_memory`].
    edit: Option<MemoryEdit>,
}

struct MemoryEdit {
    node: usize,
    topic: &'static str,
    edit: Edit,
    /// The shards that have made it.
    done: BTreeSet<ShardId>,
}

impl MemoryEdit {
    fn make(&mut self, node: usize, broker: &shards::Broker) {
        if node != self.node || !self.done.insert(broker.shard().id()) {
            return;
        }
        for partition in broker.partition_table().partitions() {
            let partition = partition.borrow();
            if &*partition.identity().topic == self.topic {
                partition.log().edit_cached(&self.edit);
                broker.groups().edit_payloads(partition.identity().owner.group, &self.edit);
            }
        }
    }
}

/// The options of every shard that was started. A broker keeps them for as long as it is in memory.
#[derive(Default)]
struct Brokers(Rc<RefCell<Vec<Weak<Options>>>>);

impl Drop for Brokers {
    fn drop(&mut self) {
        let kept = self.0.borrow().iter().filter(|it| it.strong_count() > 0).count();
        assert!(kept == 0 || std::thread::panicking(), "KEPT: {kept} shards are still in memory");
    }
}

pub struct Cluster {
    pub sim: Simulation,
    /// Dropped after the simulation.
    _brokers: Brokers,
    /// Broker ids are 1, 2, ...
    nodes: Vec<NodeId>,
    refusals: Refusals,
    serving: Starts,
    ids: Ids,
    stops: Stops,
    survivor: Survivor,
    empty_disk: DiskImage,
    /// Brokers that never start again.
    dead: RefCell<BTreeSet<usize>>,
}

fn host(node: usize) -> String {
    format!("broker{node}")
}

pub fn options(node: usize, nodes: usize) -> Options {
    let id = metadata::NodeId(node as i32);
    let mut options = Options::new(id, PathBuf::from("/data"));
    options.settings =
        Settings::new(id).with("broker.rack", &format!("rack{node}")).expect("a known setting");
    options.settings =
        options.settings.with("offsets.topic.num.partitions", "3").expect("a known setting");
    options.settings =
        options.settings.with("offsets.topic.replication.factor", "3").expect("known");
    options.wal_flush = FlushMode::Fdatasync;
    options.wal_file_bytes = Some(128 << 10);
    options.wal_budget_bytes = 2 << 20;
    options.disk_reserve_bytes = 512 << 10;
    options.staged_min_bytes = STAGED_MIN_BYTES;
    options.advertised_addr = Some(host(node));
    options.advertised_port = Some(PORT);
    let peer = |node: usize| PeerOptions {
        node: metadata::NodeId(node as i32),
        host: host(node),
        kafka_port: PORT,
        raft_port: RAFT_PORT,
    };
    let peers = (1..=nodes).map(peer).collect();
    let name = "test".to_owned();
    options.cluster = Some(ClusterOptions { name, peers, ..ClusterOptions::default() });
    options
}

/// The first broker forms a cluster alone. The others join it through the one before them, and nobody lists
/// anybody.
pub fn joining(node: usize, nodes: usize) -> Options {
    let mut options = options(node, nodes);
    if let Some(cluster) = &mut options.cluster {
        cluster.peers.retain(|peer| peer.node.0 == node as i32);
        cluster.join.extend((node > 1).then(|| format!("{}:{RAFT_PORT}", host(node - 1))));
    }
    options
}

/// The brokers know how many of them form the cluster, and find each other in DNS.
pub fn discovering(node: usize, nodes: usize) -> Options {
    let mut options = options(node, nodes);
    if let Some(cluster) = &mut options.cluster {
        cluster.peers.retain(|peer| peer.node.0 == node as i32);
        let method = Method::Dns { srv: "Test.".to_owned(), server: None };
        cluster.discovery = Some(DiscoveryOptions { method, expected: 3, forms_cluster: true });
    }
    options
}

/// With `CHRONIK_ROUND_TRIP_MS`, all brokers of every test are so far apart, and know it.
fn distance() -> Option<Duration> {
    let ms = std::env::var("CHRONIK_ROUND_TRIP_MS").ok()?;
    Some(Duration::from_millis(ms.parse().expect("CHRONIK_ROUND_TRIP_MS is a number")))
}

fn at_distance(mut options: Options) -> Options {
    if let Some(timings) = distance().map(Timings::for_round_trip) {
        options.replication.timings = timings;
        options.replication.election_timeout = timings.election_timeout();
    }
    options
}

impl Cluster {
    /// So many brokers, started at once; none serves yet.
    pub fn new(seed: u64, nodes: usize) -> Cluster {
        Cluster::started_at(seed, &vec![Duration::ZERO; nodes])
    }

    /// A broker for each of these times, at which it is started first.
    pub fn started_at(seed: u64, times: &[Duration]) -> Cluster {
        Cluster::tuned(seed, times, |_| {})
    }

    /// The same with other options.
    pub fn tuned(seed: u64, times: &[Duration], tune: fn(&mut Options)) -> Cluster {
        Cluster::with_options(seed, times, move |node, nodes| {
            let mut options = options(node, nodes);
            tune(&mut options);
            options
        })
    }

    /// The same with options that follow from a broker's id and the number of brokers.
    pub fn with_options(
        seed: u64,
        times: &[Duration],
        options: impl Fn(usize, usize) -> Options + Clone + 'static,
    ) -> Cluster {
        Cluster::with_network(seed, times, true, options)
    }

    /// The same. `net_fragment` says whether the network splits writes into segments of random size.
    pub fn with_network(
        seed: u64,
        times: &[Duration],
        net_fragment: bool,
        options: impl Fn(usize, usize) -> Options + Clone + 'static,
    ) -> Cluster {
        let machines = SimOptions {
            disk_bytes: 1 << 30,
            tasks_per_turn_max: 16,
            net_fragment,
            ..SimOptions::default()
        };
        let sim = Simulation::new(seed, machines);
        let (refusals, serving, ids) = (Refusals::default(), Starts::default(), Ids::default());
        let (stops, survivor) = (Stops::default(), Survivor::default());
        let _brokers = Brokers::default();
        let brokers = (1..).zip(times).map(|(node, time)| {
            let seen = (refusals.clone(), serving.clone(), ids.clone(), stops.clone());
            let survivor = survivor.clone();
            let (first, nodes) = (sim.now() + *time, times.len());
            let (options, started) = (options.clone(), _brokers.0.clone());
            sim.add_node(&host(node), SHARDS, move |shard| {
                let (seen, options) = (seen.clone(), Arc::new(at_distance(options(node, nodes))));
                started.borrow_mut().push(Arc::downgrade(&options));
                let survivor = survivor.clone();
                async move {
                    shard.sleep_until(first).await;
                    if survivor.get() == Some(node as i32) && shard.id() == ShardId(0) {
                        stand_alone(&shard, &options).await;
                    }
                    broker(shard, node, options, seen).await;
                }
            })
        });
        let nodes: Vec<NodeId> = brokers.collect();
        let empty_disk = sim.disk(nodes[0]).after(CrashKind::Kill, 0);
        let dead = RefCell::default();
        let cluster = Cluster {
            sim,
            _brokers,
            nodes,
            refusals,
            serving,
            ids,
            stops,
            survivor,
            empty_disk,
            dead,
        };
        cluster.link(|_, _| distance().map(Link::with_round_trip));
        cluster
    }

    /// Puts links between the brokers, as far as `link` has one from the first to the second.
    pub fn link(&self, link: impl Fn(usize, usize) -> Option<Link>) {
        let all = || 1..=self.nodes.len();
        for (from, to) in all().flat_map(|from| all().map(move |to| (from, to))) {
            if let Some(link) = link(from, to).filter(|_| from != to) {
                self.sim.set_link(self.node(from), self.node(to), link);
            }
        }
    }

    /// Kills a broker and takes its data directories away; it does not run afterwards. Gives the first disk.
    pub fn wipe(&self, node: usize) -> DiskImage {
        self.crash(node, CrashKind::Kill);
        let lost = self.disk(node).after(CrashKind::Kill, 0);
        self.wipe_machine(self.node(node));
        lost
    }

    /// The same for any machine, such as a clone.
    pub fn wipe_machine(&self, machine: NodeId) {
        self.sim.crash(machine, CrashKind::Kill);
        self.sim.disks(machine).iter().for_each(|disk| disk.replace(&self.empty_disk));
    }

    /// Takes a broker's machine away for good: [`Cluster::restart`] no longer starts it.
    pub fn destroy(&self, node: usize) {
        self.wipe(node);
        self.crash(node, CrashKind::PowerCut);
        self.dead.borrow_mut().insert(node);
    }

    pub fn is_dead(&self, node: usize) -> bool {
        self.dead.borrow().contains(&node)
    }

    /// Flips a bit in the first batch of each segment file of a broker that does not run. Gives their number.
    pub fn corrupt_segments(&self, node: usize) -> usize {
        let disk = self.disk(node);
        let is_segment = |file: &PathBuf| {
            file.starts_with("/data/topics") && file.extension().is_some_and(|it| it == "log")
        };
        disk.files()
            .into_iter()
            .filter(is_segment)
            .filter(|file| disk.flip_bits(file, 65, 4))
            .count()
    }

    /// Starts a machine with a copy of a broker's disks, the second of which is at `mount_point`. It
    /// counts as broker [`CLONE`].
    pub fn start_clone(&self, node: usize, options: Options, mount_point: &str) -> NodeId {
        let seen =
            (self.refusals.clone(), self.serving.clone(), self.ids.clone(), self.stops.clone());
        let main = move |shard| broker(shard, CLONE, Arc::new(options.clone()), seen.clone());
        let clone = self.sim.add_node("clone", SHARDS, main);
        self.sim.set_name("clone", Some(clone));
        let copies = [self.sim.disk(clone), self.sim.disk_at(clone, mount_point)];
        for (disk, copy) in self.disks(node).iter().zip(copies) {
            copy.replace(&disk.after(CrashKind::Kill, 0));
        }
        clone
    }

    /// Starts a node of another cluster, of which nothing is recorded.
    pub fn start_foreign_node(&self, host: &str, options: Options) -> NodeId {
        self.sim.add_node(host, SHARDS, move |shard| {
            broker(shard, CLONE, Arc::new(options.clone()), Default::default())
        })
    }

    /// Gives a broker that does not run another disk.
    pub fn replace_disk(&self, node: usize, disk: &DiskImage) {
        self.sim.disk(self.nodes[node - 1]).replace(disk);
    }

    /// Puts a new disk in the place of a failed one, with the operator's permission in this data directory.
    pub fn replace_with_empty(&self, disk: &Disk<'_>, data_dir: &str) {
        disk.replace(&self.empty_disk);
        assert!(disk.write_file(PathBuf::from(data_dir).join(wal::offline::REPLACE_FILE), b""));
    }

    /// Waits until a broker refuses to start, and gives its reason.
    pub fn await_refusal_of(&self, node: i32) -> String {
        let before = self.refusals.borrow().len();
        let refused = |_: &Simulation| self.refusals.borrow().len() > before;
        assert!(self.sim.run_until(refused, LIMIT), "node {node} does not say anything");
        let refusals = self.refusals.borrow();
        let (who, reason) = refusals.last().expect("there is one more");
        assert_eq!(*who, node);
        reason.clone()
    }

    /// What brokers have said that have ended since this was asked last.
    pub fn take_refusals(&self) -> Vec<(i32, String)> {
        self.refusals.take()
    }

    pub fn forget_refusals_of(&self, node: usize) {
        self.refusals.borrow_mut().retain(|(who, _)| *who != node as i32);
    }

    /// How often a broker has begun to serve.
    pub fn starts_of(&self, node: usize) -> u32 {
        self.serving.borrow().get(&(node as i32)).copied().unwrap_or_default()
    }

    /// Waits until every broker has begun to serve so many times.
    pub fn await_starts(&self, starts: u32) {
        let serve = |_: &Simulation| {
            let serving = self.serving.borrow();
            serving.len() == self.nodes.len() && serving.values().all(|count| *count >= starts)
        };
        let served = self.sim.run_until(serve, LIMIT);
        assert!(
            served,
            "serving: {:?}, refused: {:?}",
            self.serving.borrow(),
            self.refusals.borrow()
        );
    }

    pub fn await_start_of(&self, node: i32, starts: u32) {
        let serves = |_: &Simulation| self.serving.borrow().get(&node) >= Some(&starts);
        assert!(self.sim.run_until(serves, LIMIT), "refused: {:?}", self.refusals.borrow());
    }

    /// Whether any broker has begun to serve.
    pub fn serves(&self) -> bool {
        !self.serving.borrow().is_empty()
    }

    /// The cluster's id, on which all nodes agree.
    pub fn id(&self) -> String {
        let ids = self.ids.borrow();
        assert_eq!(ids.len(), 1, "one cluster");
        ids.iter().next().cloned().expect("there is one")
    }

    pub fn forget_clusters_other_than(&self, id: &str) {
        self.ids.borrow_mut().retain(|it| it == id);
    }

    pub fn crash(&self, node: usize, kind: CrashKind) {
        self.sim.crash(self.nodes[node - 1], kind);
    }

    /// Has a broker stop as by SIGTERM and SIGCONT, and waits until it has. As in the binary, one
    /// that is still starting ends where it is.
    pub fn stop(&self, node: usize) {
        if self.stops.borrow().starting.contains(&(node as i32)) {
            return self.crash(node, CrashKind::Kill);
        }
        self.stops.borrow_mut().given.insert(node as i32);
        let id = self.nodes[node - 1];
        self.sim.resume(id);
        let stopped = self.sim.run_until(|sim| !sim.is_running(id), SLOWEST_STOP);
        self.stops.borrow_mut().given.remove(&(node as i32));
        assert!(stopped, "node {node} does not stop when it is told to");
    }

    /// The same for several serving brokers at once.
    pub fn stop_together(&self, nodes: &[usize]) {
        self.stops.borrow_mut().given.extend(nodes.iter().map(|node| *node as i32));
        let runs = || nodes.iter().any(|node| self.is_running(*node));
        let stopped = self.sim.run_until(|_| !runs(), SLOWEST_STOP);
        self.stops.borrow_mut().given.clear();
        assert!(stopped, "nodes {nodes:?} do not stop when they are told to");
    }

    /// Changes each batch and each chunk of a topic that a broker has in memory, unless it is paused.
    pub fn edit_memory(
        &self,
        node: usize,
        topic: &'static str,
        edit: impl Fn(&mut [u8]) + 'static,
    ) {
        let (edit, done) = (Box::new(edit), BTreeSet::new());
        self.stops.borrow_mut().edit = Some(MemoryEdit { node, topic, edit, done });
        self.sim.run_for(REQUEST_POLL_INTERVAL + Duration::from_millis(10));
        self.stops.borrow_mut().edit = None;
    }

    /// Loses everything that one node sends to another, until all links are healed.
    pub fn block(&self, from: usize, to: usize) {
        self.sim.block_link(self.nodes[from - 1], self.nodes[to - 1]);
    }

    /// Holds back everything between a node and the other nodes. Clients still reach it.
    pub fn isolate(&self, node: usize) {
        let alone = self.nodes[node - 1];
        for other in self.nodes.iter().filter(|other| **other != alone) {
            self.sim.block_link(alone, *other);
            self.sim.block_link(*other, alone);
        }
    }

    /// The simulator's name of a broker.
    pub fn node(&self, node: usize) -> NodeId {
        self.nodes[node - 1]
    }

    pub fn is_running(&self, node: usize) -> bool {
        self.sim.is_running(self.node(node))
    }

    pub fn disk(&self, node: usize) -> Disk<'_> {
        self.sim.disk(self.nodes[node - 1])
    }

    pub fn disks(&self, node: usize) -> Vec<Disk<'_>> {
        self.sim.disks(self.node(node))
    }

    pub fn restart(&self, node: usize) {
        if !self.is_dead(node) {
            self.sim.restart(self.nodes[node - 1]);
        }
    }

    /// Starts a broker that goes on without the others; it does not run yet. At first it is interrupted after so many
    /// operations of its disk, if any.
    pub fn force(&self, node: usize, interrupted: u64) {
        self.survivor.set(Some(node as i32));
        if interrupted > 0 {
            self.restart_until(node, interrupted, CrashKind::PowerCut);
        }
        self.revive(node);
        self.survivor.set(None);
    }

    /// Starts a broker again, and waits until it serves.
    pub fn revive(&self, node: usize) {
        let node_id = node as i32;
        let before = self.serving.borrow().get(&node_id).copied().unwrap_or_default();
        self.restart(node);
        self.await_start_of(node_id, before + 1);
    }

    /// Starts a node, and takes it down when its disk has begun or finished so many operations; at the
    /// latest after a few seconds.
    pub fn restart_until(&self, node: usize, operations: u64, kind: CrashKind) {
        let id = self.nodes[node - 1];
        let until = self.sim.disk(id).operations() + operations;
        self.sim.crash_at_disk_operation(id, until, kind);
        self.restart(node);
        if !self.sim.run_until(|sim| !sim.is_running(id), Duration::from_secs(3)) {
            self.sim.crash_at_disk_operation(id, u64::MAX, kind);
            self.sim.crash(id, kind);
        }
    }

    /// Runs a client to its end.
    #[track_caller]
    pub fn client<F>(&self, body: impl FnOnce(ClusterClient) -> F + 'static)
    where
        F: Future<Output = ()> + 'static,
    {
        self.ask(async move |client| body(client).await);
    }

    /// The same for a client with a result.
    #[track_caller]
    pub fn ask<T: 'static>(&self, body: impl AsyncFnOnce(ClusterClient) -> T + 'static) -> T {
        self.job(body).finish(&self.sim, LIMIT)
    }

    /// Starts a client that runs beside everything else; the flag says when it has finished.
    pub fn begin_client<F>(&self, body: impl FnOnce(ClusterClient) -> F + 'static) -> Rc<Cell<bool>>
    where
        F: Future<Output = ()> + 'static,
    {
        let done = Rc::new(Cell::new(false));
        let flag = done.clone();
        self.job(async move |client| {
            body(client).await;
            flag.set(true);
        });
        done
    }

    /// The same for a client with a result.
    pub fn job<T: 'static>(&self, body: impl AsyncFnOnce(ClusterClient) -> T + 'static) -> Job<T> {
        let addresses = self.nodes.iter().map(|node| self.sim.address(*node)).collect();
        let task = async move |shard| body(ClusterClient { shard, addresses }).await;
        Job::start(&self.sim, "client", task)
    }
}

async fn stand_alone(shard: &Shard, options: &Options) {
    let data = shard.open_dir(&options.data_dir).await.expect("a folder");
    let remains =
        bootstrap::Remains::read(shard, &(&data).into()).await.expect("the data of a member");
    if remains.inspection.others.is_empty() {
        return;
    }
    let own = options.cluster.as_ref().map(|cluster| &cluster.peers).expect("a member");
    let own = own.iter().find(|peer| peer.node == options.settings.node()).expect("this node");
    let log_options = |shards| options.wal_options(shards, wal::Flush::Fdatasync);
    let done = remains.stand_alone(shard, &data, own, log_options).await;
    done.expect("it can go on alone");
}

async fn broker(
    shard: Shard,
    node: usize,
    options: Arc<Options>,
    (refusals, serving, ids, stops): (Refusals, Starts, Ids, Stops),
) {
    if shard.id() == ShardId(0) {
        stops.borrow_mut().starting.insert(node as i32);
    }
    // Most starts have space for whole logs, so that a stale chunk would stay.
    if options.cache_bytes > 0 && !shard.wall_ms().unsigned_abs().is_multiple_of(3) {
        shard.common(|| shards::log::CacheBudget::new(32 << 20));
    }
    match bootstrap::start(&shard, &options, |_| {}).await {
        Ok(broker) => {
            if shard.id() == ShardId(0) {
                stops.borrow_mut().starting.remove(&(node as i32));
                ids.borrow_mut().insert(broker.image().cluster_id());
                *serving.borrow_mut().entry(node as i32).or_default() += 1;
            }
            while !stops.borrow().given.contains(&(node as i32)) {
                stops.borrow_mut().edit.iter_mut().for_each(|edit| edit.make(node, &broker));
                let pause = shard.sleep(REQUEST_POLL_INTERVAL);
                if shard.id() != ShardId(0) {
                    pause.await;
                } else if let rt::Either::Left(reason) =
                    rt::either(broker.controller().ended(), pause).await
                {
                    refusals.borrow_mut().push((node as i32, reason.to_string()));
                    return shard.stop_node();
                }
            }
            lifecycle::stop(broker, STOP_LIMIT).await;
        }
        Err(error) => {
            refusals.borrow_mut().push((node as i32, error.to_string()));
            shard.stop_node();
        }
    }
}
