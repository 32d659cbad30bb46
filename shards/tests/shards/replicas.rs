//! Three replicas of one partition over real logs and segments, in the simulator.
//!
//! One of them is away while checkpoints pass all that it lacks. It must get that from its leader's
//! segments, entry by entry as it was committed: in the end all replicas have the same batches, the
//! same log start, which control entries have moved, the same epochs and the same producers. If the log start
//! has passed what it lacks, it begins anew where the others' entries begin. `CHRONIK_SEED=n` runs one seed.

#[path = "../../../raft/tests/raft/cluster/links.rs"]
mod links;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_shards::config::{BrokerView, Options, Settings, TopicConfig};
use chronik_shards::log::{
    EpochStart, Offset, PartitionIdentity, PartitionLog, ReadRequest, SegmentConfig,
};
use chronik_shards::metadata::{Image, NodeId as BrokerId, TopicId};
use chronik_shards::partition::control::Control;
use chronik_shards::partition::log_archive::{ChangesRead, Replicas};
use chronik_shards::partition::log_staging::staged_entries;
use chronik_shards::partition::producers::ProducerStates;
use chronik_shards::partition::{Identity, Partition, PartitionRef};
use chronik_shards::storage::Storage;
use net::builder::BatchBuilder;
use raft::driver::{Opened, Outgoing, OutgoingPayload};
use raft::{transport, Groups, GroupsOptions, Outbound};
use rt::sim::{for_seeds, CrashKind, NodeId, SimOptions, Simulation};
use rt::{Notify, Shard, ShardId};
use wal::{Flush, GroupId, Index, Owner, RecoveredReplica, ReplicaId, Term, Wal};

use links::{connect, listen};

const GROUP: GroupId = GroupId(7);
/// Where the group begins.
const START: (Index, Term) = (Index(5), Term(5));
const SEGMENT_BYTES: u64 = 1 << 20;
const TOPIC: uuid::Uuid = uuid::Uuid::from_u128(0x77);

/// What the world outside knows.
#[derive(Default)]
struct Model {
    addresses: Vec<IpAddr>,
    /// Nobody appends any more.
    is_over: bool,
    /// Who has led last.
    leader: u64,
    /// By node: the last entry that it has committed, and the offset behind it.
    committed: BTreeMap<u64, (Index, i64)>,
    /// By node: up to where its segments reach, and after which entry they begin.
    flushed: BTreeMap<u64, (Index, Index)>,
    /// By node: the term of the last entry that it has committed.
    terms: BTreeMap<u64, Term>,
    /// By node: which of its directories counts, so how often it began anew.
    generations: BTreeMap<u64, u32>,
    /// The log start moves close to the end of the log, whoever is away.
    forgets: bool,
    /// These two replicas are to lead in turn.
    taking_turns: Option<[u64; 2]>,
    /// For what one replica asks of another beside Raft.
    partitions: BTreeMap<u64, Weak<RefCell<Partition>>>,
    /// What each has in the end.
    contents: BTreeMap<u64, Contents>,
}

/// What must be the same on all replicas.
struct Contents {
    log_start: Offset,
    batches: Vec<Bytes>,
    epochs: Vec<EpochStart>,
    producers: Vec<u8>,
}

/// Asks the replicas of other nodes without a network between them, in small chunks.
struct Others {
    shard: Shard,
    model: Rc<RefCell<Model>>,
}

impl Replicas for Others {
    fn lack_space(&self, _: GroupId, _: &dyn Fn() -> Vec<u64>) -> bool {
        false
    }

    fn copy_limits(&self) -> log::CopyLimits {
        log::CopyLimits { bytes_per_s: u64::MAX, free_bytes_min: 0 }
    }

    fn old_batches(
        &self,
        of: Owner,
        segment_swaps: u64,
        from: log::Offset,
        skip: usize,
    ) -> log::Local<'static, Result<bytes::Bytes, String>> {
        let partition = self.model.borrow().partitions.get(&of.replica.0).and_then(Weak::upgrade);
        Box::pin(async move {
            let log = partition.ok_or("its node is down")?.borrow().log().clone();
            Ok(log
                .read_old(segment_swaps, from, skip, 1 << 20)
                .await
                .unwrap()
                .ok_or("its log has changed")?)
        })
    }

    fn producers(&self, of: Owner, after: Index) -> ChangesRead {
        let (shard, model) = (self.shard.clone(), self.model.clone());
        Box::pin(async move {
            shard.sleep(Duration::from_micros(shard.random() % 3_000)).await;
            let partition = model.borrow().partitions.get(&of.replica.0).and_then(Weak::upgrade);
            let partition = partition.ok_or("its node is down")?;
            let changes = partition.borrow().producers().changes(after, 10_000);
            Ok(changes)
        })
    }
}

fn options() -> Options {
    Options {
        wal_budget_bytes: 8 << 20,
        wal_file_bytes: Some(1 << 20),
        cache_bytes: 1 << 20,
        staged_min_bytes: 20_000,
        ..Options::new(BrokerId(1), "/data".into())
    }
}

/// One replica: what a broker does with it, in short.
async fn node(shard: Shard, number: u64, model: Rc<RefCell<Model>>) {
    let data = shard.create_dir("/data").await.expect("the folder");
    let dir = data.make_subdir("wal").await.expect("the folder");
    let identity = wal::Identity { node: [number as u8; 16], shard: ShardId(0), generation: 1 };
    let wal_options = options().wal_options(1, Flush::Fdatasync);
    let (wal, recovered) = Wal::open(&shard, dir, wal_options, identity).await.expect("the log");
    let tick = Duration::from_millis(20);
    let groups_options = GroupsOptions { tick, ..GroupsOptions::default() };
    let groups = Groups::new(&shard, wal.clone(), groups_options);
    let storage = Storage::open(&shard, &data, &groups, &wal, &options()).await.expect("segments");
    let owner = Owner { group: GROUP, replica: ReplicaId(number) };
    let found = recovered.replicas.get(&owner);
    let (log, producers) = open_log(&storage, owner, found).await;
    let settings = Settings::new(BrokerId(1));
    let image = Image::empty();
    let small = [("segment.bytes".to_owned(), SEGMENT_BYTES.to_string())].into();
    let config = TopicConfig::resolve(&small, &BrokerView::new(&settings, &image));
    let identity =
        Identity { topic_id: TopicId(TOPIC), topic: Arc::from("topic"), partition: 0, owner };
    let (config, alarm) = (Arc::new(config), Notify::new());
    let partition = Partition::new(&groups, identity, config, log, producers, alarm, None);
    let partition: PartitionRef = Rc::new(RefCell::new(partition));
    model.borrow_mut().partitions.insert(number, Rc::downgrade(&partition));
    storage.partitions().borrow_mut().insert(GROUP, partition.clone());
    match found {
        Some(replica) => {
            assert_eq!(groups.open(owner, replica, partition.clone()), Ok(Opened::Running));
        }
        None => {
            let voters = [1, 2, 3].map(ReplicaId);
            groups.create(owner, &voters, START.0, START.1, partition.clone()).expect("a group");
        }
    }
    let others = Others { shard: shard.clone(), model: model.clone() };
    partition.borrow_mut().serve_group(Rc::new(others));
    groups.set_outbound(connect(&shard, number, &groups, &model.borrow().addresses));
    shard.spawn(listen(shard.clone(), groups.clone())).detach();
    groups.start();
    loop {
        assert_eq!(partition.borrow().failure(), None);
        if partition.borrow().is_leader() && !model.borrow().is_over {
            append(&shard, &partition, &model);
            model.borrow_mut().leader = number;
            let next = model.borrow().taking_turns.map(|[one, other]| one + other - number);
            if let Some(next) = next {
                // It may have led for too short a time.
                let _ = groups.transfer_leader(GROUP, ReplicaId(next)).await;
            }
        }
        let log = partition.borrow().log().clone();
        let committed = (log.last_entry().0, log.log_end().0);
        model.borrow_mut().committed.insert(number, committed);
        model.borrow_mut().terms.insert(number, log.last_entry().1);
        model.borrow_mut().flushed.insert(number, (log.flushed(), log.entries_start()));
        model.borrow_mut().generations.insert(number, log.identity().generation);
        if model.borrow().is_over {
            let contents = read(&partition, &log).await;
            model.borrow_mut().contents.insert(number, contents);
        }
        shard.sleep(Duration::from_millis(1 + shard.random() % 20)).await;
    }
}

async fn open_log(
    storage: &Storage,
    owner: Owner,
    found: Option<&RecoveredReplica>,
) -> (PartitionLog, ProducerStates) {
    let config = SegmentConfig { segment_bytes: SEGMENT_BYTES, ..SegmentConfig::default() };
    let identity = PartitionIdentity::new(*TOPIC.as_bytes(), 0, owner);
    let staged = found.map(staged_entries).unwrap_or_default();
    let checkpoint = found.and_then(|replica| replica.checkpoint.as_ref()).map(|(_, _, body)| {
        let (_, bytes) = raft::decode_checkpoint(body).expect("our own");
        bytes
    });
    let context = storage.context();
    let Some(checkpoint) = checkpoint.filter(|bytes| !bytes.is_empty()) else {
        let log = PartitionLog::create(context, identity, config, START.0, START.1, &staged);
        log.verify_staged(&staged).await.expect("every pointer leads to its batch");
        return (log, ProducerStates::new(START.0));
    };
    let opened = PartitionLog::open(context, identity, config, &checkpoint, &staged).await;
    let opened = opened.expect("what the checkpoint names is there");
    opened.log.verify_staged(&staged).await.expect("every pointer leads to its batch");
    (opened.log, ProducerStates::restore(&opened.producers).expect("our own"))
}

/// A batch of any length, and now and then another log start: no further than all replicas have come.
fn append(shard: &Shard, partition: &PartitionRef, model: &Rc<RefCell<Model>>) {
    let mut partition = partition.borrow_mut();
    if model.borrow().forgets {
        if shard.random().is_multiple_of(20) {
            let start = partition.high_watermark() - 30 - (shard.random() % 100) as i64;
            let _ = partition.propose_control(Control::LogStart(start.max(0)));
        }
    } else if shard.random().is_multiple_of(50) {
        let behind = model.borrow().committed.values().map(|(_, end)| *end).min().unwrap_or(0);
        let start = partition.log_start() + (shard.random() % 20) as i64;
        if start <= behind {
            // Refused unless it leads still, and has space.
            let _ = partition.propose_control(Control::LogStart(start));
        }
        return;
    }
    let bytes = match shard.random() % 10 {
        0 => 20_000 + shard.random() % 60_000,
        _ => shard.random() % 5_000,
    };
    let value: Vec<u8> = (0..bytes).map(|at| (at * 31 + bytes) as u8).collect();
    let time = shard.wall_ms();
    // Nearly always one that was never seen.
    let producer = shard.random() % 1_000_000;
    let batch = BatchBuilder::new().producer(producer as i64, 0, 0);
    let batch = batch.record(time, None, Some(&value)).build().expect("a batch");
    let _ = partition.append(&batch);
}

async fn read(partition: &PartitionRef, log: &PartitionLog) -> Contents {
    let (log_start, batches) = loop {
        let (from, up_to) = (log.log_start(), log.log_end());
        match log.read(ReadRequest { from, up_to, max_bytes: u64::MAX, at_least_one: true }).await {
            // The log start has advanced during the read.
            Err(chronik_shards::log::ReadError::OutOfRange { .. }) => {}
            read => break (from, read.expect("readable").batches),
        }
    };
    let producers = partition.borrow().producers().changes(Index(0), usize::MAX).bytes;
    Contents { log_start, batches, epochs: log.epochs(), producers }
}

/// Three nodes, one after the other of which is away for a while.
struct Run {
    sim: Simulation,
    model: Rc<RefCell<Model>>,
    nodes: Vec<NodeId>,
}

const TIMEOUT: Duration = Duration::from_secs(60);

impl Run {
    fn new(seed: u64, forgets: bool) -> Run {
        let sim = Simulation::new(seed, SimOptions::default());
        let model = Rc::new(RefCell::new(Model { forgets, ..Model::default() }));
        let nodes: Vec<_> = (1..=3)
            .map(|number| {
                let model = model.clone();
                let main = move |shard| node(shard, number, model.clone());
                sim.add_node(&format!("node {number}"), 1, main)
            })
            .collect();
        model.borrow_mut().addresses = nodes.iter().map(|node| sim.address(*node)).collect();
        sim.run_for(Duration::from_secs(4));
        Run { sim, model, nodes }
    }

    fn crash(&self, node: u64) {
        let kind = [CrashKind::Kill, CrashKind::PowerCut][(self.sim.random() % 2) as usize];
        self.sim.crash(self.nodes[node as usize - 1], kind);
    }

    fn restart(&self, node: u64) {
        self.sim.restart(self.nodes[node as usize - 1]);
    }

    /// Takes a node down until the others have forgotten in memory, or altogether, what it lacks.
    fn send_away(&self, node: u64) {
        self.crash(node);
        let (last, _) = self.model.borrow().committed[&node];
        let passed = |_: &Simulation| {
            let model = self.model.borrow();
            let far = |(flushed, start): &(Index, Index)| match model.forgets {
                true => *start > last,
                false => flushed.0 > last.0 + 100,
            };
            model.flushed.iter().all(|(other, reach)| *other == node || far(reach))
        };
        let has_passed = self.sim.run_until(passed, TIMEOUT);
        let (flushed, committed) = (&self.model.borrow().flushed, &self.model.borrow().committed);
        assert!(has_passed, "{node} is at {last}, others at {committed:?}, {flushed:?}");
    }

    fn await_all(&self, node: u64) {
        let target = self.model.borrow().committed.values().map(|(index, _)| *index).max();
        let has_all = |_: &Simulation| Some(self.model.borrow().committed[&node].0) >= target;
        assert!(self.sim.run_until(has_all, TIMEOUT), "it stays behind {target:?}");
    }

    /// Corrupts the segments of a node that begin behind an offset, each in so many places. Returns those.
    fn corrupt_after(&self, node: u64, end: i64, places: u64) -> Vec<(PathBuf, u64)> {
        let disk = self.sim.disk(self.nodes[node as usize - 1]);
        let files = disk.files().into_iter();
        let base = |path: &PathBuf| path.file_stem()?.to_str()?.parse::<i64>().ok();
        let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
        let segments = files.filter(|path| is_segment(path) && base(path) > Some(end));
        let places =
            segments.flat_map(|path| (0..places).map(move |at| (path.clone(), 80 + at * 1_000)));
        let corrupt: Vec<_> = places.filter(|(path, at)| disk.flip_bits(path, *at, 1)).collect();
        assert!(!corrupt.is_empty(), "no segment of {node} begins after {end}");
        corrupt
    }

    fn mend(&self, node: u64, corrupt: &[(PathBuf, u64)]) {
        let disk = self.sim.disk(self.nodes[node as usize - 1]);
        corrupt.iter().for_each(|(path, at)| assert!(disk.flip_bits(path, *at, 1)));
    }

    /// Compares what all have in the end.
    fn check(&self, batches_min: usize) {
        self.model.borrow_mut().is_over = true;
        // The last change of leaders may have begun.
        self.sim.run_for(Duration::from_secs(1));
        let are_equal = |_: &Simulation| {
            let model = self.model.borrow();
            let mut committed = model.committed.values();
            let first = committed.next();
            committed.all(|other| Some(other) == first)
        };
        assert!(self.sim.run_until(are_equal, TIMEOUT), "a replica stays behind");
        self.sim.run_for(Duration::from_secs(2));
        let model = self.model.borrow();
        let [first, second, third] = [1, 2, 3].map(|number| &model.contents[&number]);
        let (log_start, count) = (first.log_start, first.batches.len());
        assert!(log_start > Offset(0) && count > batches_min, "{count} batches from {log_start}");
        for (number, other) in [(2, second), (3, third)] {
            assert_eq!(first.log_start, other.log_start, "log start of 1 and {number}");
            assert!(first.batches == other.batches, "batches of 1 and {number}");
            assert_eq!(first.epochs, other.epochs, "epochs of 1 and {number}");
            assert!(first.producers == other.producers, "producers of 1 and {number}");
        }
    }
}

#[test]
fn a_replica_that_missed_checkpoints_gets_the_very_same_entries() {
    for_seeds("-p chronik-shards --test shards a_replica_that_missed", 1, |seed| {
        let run = Run::new(seed, false);
        for _ in 0..3 {
            let away = 1 + run.sim.random() % 3;
            run.send_away(away);
            run.restart(away);
            run.await_all(away);
        }
        run.check(500);
    });
}

/// The leader has been restarted, and its checkpoint does not name all the terms that the replica
/// has missed.
#[test]
fn a_replica_that_missed_hundreds_of_terms_gets_the_very_same_entries() {
    for_seeds("-p chronik-shards --test shards hundreds_of_terms", 1, |seed| {
        let run = Run::new(seed, false);
        run.crash(3);
        run.model.borrow_mut().taking_turns = Some([1, 2]);
        let term = |run: &Run| run.model.borrow().terms.values().copied().max();
        let many = Some(Term(term(&run).map_or(0, |term| term.0) + 300));
        assert!(run.sim.run_until(|_| term(&run) > many, TIMEOUT), "{:?}", term(&run));
        run.model.borrow_mut().taking_turns = None;
        let (last, _) = run.model.borrow().committed[&1];
        let passed =
            |_: &Simulation| [1, 2].iter().all(|id| run.model.borrow().flushed[id].0 > last);
        assert!(run.sim.run_until(passed, TIMEOUT), "no checkpoint passes {last}");
        for id in [1, 2] {
            run.crash(id);
            run.restart(id);
        }
        run.restart(3);
        run.await_all(3);
        run.check(300);
        assert_eq!(run.model.borrow().generations[&3], 0, "it begins anew without need");
    });
}

/// What it lacks is corrupt on the leader's disk: it gets it from the other replica, and nothing else. The leader
/// may still have it in memory, but not with most seeds.
#[test]
fn a_replica_gets_what_its_leader_cannot_read() {
    let replaced = AtomicUsize::new(0);
    for_seeds("-p chronik-shards --test shards leader_cannot_read", 2, |seed| {
        let run = Run::new(seed, false);
        run.send_away(3);
        let (_, end) = run.model.borrow().committed[&3];
        let leader = run.model.borrow().leader;
        let corrupt = run.corrupt_after(leader, end, 1);
        let term = || run.model.borrow().terms.values().max().copied();
        let before = term();
        run.restart(3);
        run.await_all(3);
        replaced.fetch_add(usize::from(term() > before), Ordering::Relaxed);
        run.mend(leader, &corrupt);
        run.check(300);
    });
    let replaced = replaced.into_inner();
    assert!(replaced > 0 || std::env::var_os("CHRONIK_SEED").is_some(), "no leader was replaced");
}

/// Neither of the others can read what it lacks. They do not pass the leadership to and fro all the time.
#[test]
fn a_leader_stays_if_nobody_can_read_what_a_replica_lacks() {
    for_seeds("-p chronik-shards --test shards a_leader_stays", 1, |seed| {
        let run = Run::new(seed, false);
        run.send_away(3);
        let (_, end) = run.model.borrow().committed[&3];
        [1, 2].into_iter().for_each(|id| drop(run.corrupt_after(id, end, 50)));
        run.restart(3);
        let term = || run.model.borrow().terms.values().max().map_or(0, |term| term.0);
        let before = term();
        run.sim.run_for(Duration::from_secs(3));
        assert!(term() - before <= 8, "{} leaders in three seconds", term() - before);
    });
}

/// It is taken down again and again while it begins anew, and so is who helps it.
#[test]
fn a_replica_that_lacks_deleted_entries_begins_anew() {
    for_seeds("-p chronik-shards --test shards that_lacks_deleted", 1, |seed| {
        let run = Run::new(seed, true);
        for away in 1..=3 {
            run.send_away(away);
            for _ in 0..8 {
                let id = run.nodes[away as usize - 1];
                let kind = [CrashKind::Kill, CrashKind::PowerCut][(run.sim.random() % 2) as usize];
                let until = run.sim.disk(id).operations() + 1 + run.sim.random() % 60;
                run.sim.crash_at_disk_operation(id, until, kind);
                run.restart(away);
                let down = |sim: &Simulation| !sim.is_running(id);
                assert!(run.sim.run_until(down, TIMEOUT), "its disk stands still");
            }
            run.restart(away);
            run.sim.run_for(Duration::from_millis(run.sim.random() % 300));
            let other = away % 3 + 1;
            run.crash(other);
            run.sim.run_for(Duration::from_millis(run.sim.random() % 1_000));
            run.restart(other);
            run.await_all(away);
            run.await_all(other);
        }
        run.check(30);
        // One that had more than it knew to be committed may not need to.
        let generations = run.model.borrow().generations.clone();
        assert!(generations.values().any(|generation| *generation > 0), "nobody began anew");
    });
}
