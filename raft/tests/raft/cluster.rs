//! Three voters in the simulator: real logs on simulated disks, frames over a simulated network,
//! power cuts and kills at any point, and links that hold frames back.
//!
//! What must hold: a term has one leader, in one of its incarnations; an index has one committed entry, on
//! every node and after every crash; at the end every replica has all committed entries. Long
//! payloads are staged by a slow staging area: every recovered pointer must lead to its payload,
//! also after entries were truncated and their places were used again. Checkpoints pass all
//! committed entries, even if a follower lacks them. An archive keeps those entries, and at the end
//! all archives are equal. Deliberate faults that skip the durability of votes and payloads must be
//! revealed. Disks are slow and elections fast, so votes are often not durable yet.
//! `CHRONIK_SEED=n` runs one seed.

mod links;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use chronik_raft::driver::{Opened, Outgoing, OutgoingPayload};
use chronik_raft::{
    staged_entry, transport, Appending, Archive, ArchivedEntry, Committed, Descriptor, EntriesRead,
    EntryKind, Groups, GroupsOptions, Leadership, Machine, Outbound, Payload, PayloadRead,
    Proposal, Staged, Staging, Wanted, STAGED_HEAD_MIN_BYTES,
};
use rt::sim::{CrashKind, DiskFaults, NodeId, SimOptions, Simulation};
use rt::{Mutation, Shard, ShardId};
use wal::{
    Flush, GroupId, Identity, Index, Location, Owner, Pointer, RecoveredReplica, ReplicaId, Term,
    Wal, WalOptions,
};

use links::{connect, listen};

const NODES: u64 = 3;
const GROUP: GroupId = GroupId(1);
/// The checkpoint with which the group begins.
const START: (Index, Term) = (Index(5), Term(5));
const SEEDS: u64 = 20;
/// The number of elections in a run that cuts the power of the voters after each one.
const ELECTIONS: usize = 10;
/// Payloads from this length on are staged.
const LONG_BYTES: usize = 300;
/// Longer payloads do not fit into the log, so they must be staged.
const LOGGED_MAX_BYTES: usize = 400;

/// What the test knows of all nodes.
#[derive(Default)]
struct Model {
    /// The leader of each term, and its incarnation (how often it had started).
    leaders: BTreeMap<Term, (u64, u64)>,
    /// Committed entries. The payload is known once a node had it in memory or has read it.
    committed: BTreeMap<Index, (Term, Option<Bytes>)>,
    /// The index up to which a node has committed and compared all entries.
    applied: BTreeMap<u64, Index>,
    incarnations: BTreeMap<u64, u64>,
    /// Staged payloads by node and index. They survive crashes.
    shelves: BTreeMap<(u64, Index), Bytes>,
    /// The number of recovered pointers that led to their payloads.
    followed: usize,
    /// Entries below the checkpoint, by node. They are written before the checkpoint, so they
    /// survive crashes.
    archives: BTreeMap<u64, BTreeMap<Index, ArchivedEntry>>,
    /// How often an archive was read for a follower.
    archives_read: usize,
    violation: Option<String>,
}

impl Model {
    fn violate(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    /// Checks that entries in several archives are equal.
    fn check_archives(&self) -> Result<(), String> {
        let mut known: BTreeMap<Index, &ArchivedEntry> = BTreeMap::new();
        for (node, archive) in &self.archives {
            for (index, entry) in archive {
                let other = *known.entry(*index).or_insert(entry);
                if other != entry {
                    return Err(format!(
                        "DIVERGED: {node} has archived {entry:?}, another node {other:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks that a node has committed the same entry as every other node and incarnation. Without a
    /// payload only the terms are compared; the payload is compared when it was read.
    fn commit(&mut self, node: u64, index: Index, term: Term, payload: Option<Bytes>) {
        let known = self.committed.entry(index).or_insert((term, None));
        known.1 = known.1.take().or_else(|| payload.clone());
        let alike = payload.is_none() || payload == known.1;
        if known.0 != term || !alike {
            let what = format!("{payload:?} of {term} at {index}, others {known:?}");
            self.violate(format!("DIVERGED: {node} commits {what}"));
        }
    }
}

struct Recorder {
    node: u64,
    incarnation: u64,
    model: Rc<RefCell<Model>>,
    leads: Cell<bool>,
    /// Committed since the last checkpoint.
    unflushed: Vec<Committed>,
    /// Entries that were committed without a payload in memory. It is read and compared later.
    unread: BTreeMap<Index, Term>,
}

impl Machine for Recorder {
    fn leadership(&mut self, leadership: Leadership) {
        self.leads.set(leadership.is_leader);
        if leadership.is_leader {
            let (own, term) = ((self.node, self.incarnation), leadership.term);
            let mut model = self.model.borrow_mut();
            let leader = *model.leaders.entry(term).or_insert(own);
            if leader != own {
                model.violate(format!("DIVERGED: {leader:?} and {own:?} (node, life) lead {term}"));
            }
        }
    }

    fn truncated(&mut self, _: Index) {}

    fn committed(&mut self, entries: &mut Vec<Committed>) {
        self.unflushed.extend(entries.iter().cloned());
        let mut model = self.model.borrow_mut();
        for entry in entries.drain(..) {
            let payload = match entry.payload {
                Payload::Bytes(bytes) => Some(bytes),
                Payload::Wal { .. } => {
                    self.unread.insert(entry.index, entry.term);
                    None
                }
            };
            model.commit(self.node, entry.index, entry.term, payload);
            if self.unread.is_empty() {
                model.applied.insert(self.node, entry.index);
            }
        }
    }

    fn persisted(&mut self, _: Index) {}
}

/// The staging area of a node. It is slow, and has one place for each index, so a new payload
/// overwrites that of a truncated entry.
struct Shelf {
    node: u64,
    shard: Shard,
    model: Rc<RefCell<Model>>,
}

impl Staging for Shelf {
    fn min_bytes(&self) -> u32 {
        LONG_BYTES as u32
    }

    fn would_place(&self, entry: &Appending<'_>) -> bool {
        // Some payloads are refused as if there were no space.
        let now_ms = self.shard.now().saturating_since(rt::Instant::ZERO).as_millis();
        !entry.index.0.is_multiple_of(5) || now_ms % 64 < 16
    }

    fn place(&self, entry: &Appending<'_>, payload: &[Bytes]) -> Option<Staged> {
        if !self.would_place(entry) {
            return None;
        }
        let payload = Bytes::from(payload.concat());
        let pointer = pointer_to(entry.index, &payload);
        let edges = payload.slice(..STAGED_HEAD_MIN_BYTES);
        let bytes = Rc::new(RefCell::new(None));
        let (sender, durable) = rt::oneshot();
        let (shard, model, cell) = (self.shard.clone(), self.model.clone(), bytes.clone());
        let key = (self.node, entry.index);
        let write = async move {
            shard.sleep(Duration::from_micros(shard.random() % 20_000)).await;
            model.borrow_mut().shelves.insert(key, payload.clone());
            *cell.borrow_mut() = Some(payload);
            let _ = sender.send(Ok(()));
        };
        self.shard.spawn(write).detach();
        Some(Staged { pointer, edges, bytes, durable })
    }

    fn truncated(&self, _: Index) {}

    fn read(&self, index: Index, _: Location, pointer: Pointer) -> PayloadRead {
        let found = self.model.borrow().shelves.get(&(self.node, index)).cloned();
        let found = found.filter(|payload| pointer_to(index, payload) == pointer);
        Box::pin(async move { found.ok_or_else(|| "another payload".to_owned()) })
    }
}

fn pointer_to(index: Index, payload: &Bytes) -> Pointer {
    let mix = |crc: u32, byte: &u8| crc.wrapping_mul(31).wrapping_add(u32::from(*byte));
    let (length, crc) = (payload.len() as u32, payload.iter().fold(7, mix));
    Pointer { segment: 1, position: index.0 * 4096, length, crc }
}

/// Checks that every recovered pointer leads to its payload.
fn follow_pointers(node: u64, replica: &RecoveredReplica, model: &mut Model) {
    for entry in &replica.entries {
        let Some((pointer, _)) = staged_entry(entry) else { continue };
        let found = model.shelves.get(&(node, entry.index));
        if found.is_some_and(|payload| pointer_to(entry.index, payload) == pointer) {
            model.followed += 1;
        } else {
            model.violate(format!("LOST: {node} has no payload for its entry {}", entry.index));
        }
    }
}

/// The archive of a node, with a delay for each read.
struct Kept {
    node: u64,
    shard: Shard,
    model: Rc<RefCell<Model>>,
}

impl Archive for Kept {
    fn start(&self) -> Index {
        START.0
    }

    fn read(&self, wanted: Wanted) -> EntriesRead {
        let (node, shard, model) = (self.node, self.shard.clone(), self.model.clone());
        Box::pin(async move {
            shard.sleep(Duration::from_micros(shard.random() % 5_000)).await;
            let mut model = model.borrow_mut();
            model.archives_read += 1;
            let archive = model.archives.entry(node).or_default();
            let mut space_bytes = wanted.max_bytes;
            let fits = |entry: &&ArchivedEntry| {
                let fits = entry.index == wanted.from || entry.payload.len() as u64 <= space_bytes;
                space_bytes = space_bytes.saturating_sub(entry.payload.len() as u64);
                fits
            };
            let range = archive.range(wanted.from..=wanted.last);
            Ok(range.map(|(_, entry)| entry).take_while(fits).cloned().collect())
        })
    }
}

/// Moves all committed entries to the node's archive and writes a checkpoint.
async fn flush(groups: &Groups, owner: Owner, machine: &RefCell<Recorder>) {
    let (node, model) = (machine.borrow().node, machine.borrow().model.clone());
    let entries = std::mem::take(&mut machine.borrow_mut().unflushed);
    let Some((index, term)) = entries.last().map(|last| (last.index, last.term)) else { return };
    for Committed { index, term, kind, descriptor, payload, .. } in entries {
        let payload = match payload {
            Payload::Bytes(bytes) => bytes,
            Payload::Wal { .. } => {
                let payload =
                    groups.read_payload(owner, index).await.expect("the log is undamaged");
                let payload = payload.expect("no checkpoint has passed it");
                model.borrow_mut().commit(node, index, term, Some(payload.clone()));
                machine.borrow_mut().unread.remove(&index);
                payload
            }
        };
        let entry = ArchivedEntry { index, term, kind, descriptor, payload };
        model.borrow_mut().archives.entry(node).or_default().insert(index, entry);
    }
    groups.checkpoint(GROUP, index, term, b"").expect("the log works");
}

/// Reads the payloads of entries that were committed without one in memory, and compares them.
async fn compare_unread(groups: &Groups, owner: Owner, machine: &RefCell<Recorder>) {
    let (node, model) = (machine.borrow().node, machine.borrow().model.clone());
    loop {
        let next = machine.borrow().unread.first_key_value().map(|(index, term)| (*index, *term));
        let Some((index, term)) = next else { return };
        match groups.read_payload(owner, index).await {
            Ok(Some(payload)) => model.borrow_mut().commit(node, index, term, Some(payload)),
            lost => {
                let what = format!("LOST: {node} has committed {index} and reads {lost:?}");
                model.borrow_mut().violate(what);
            }
        }
        machine.borrow_mut().unread.remove(&index);
    }
}

fn options() -> WalOptions {
    WalOptions {
        file_bytes: 256 << 10,
        first_file_bytes: 64 << 10,
        budget_bytes: 16 * (256 << 10),
        frame_max_bytes: 32 << 10,
        flush: Flush::Fdatasync,
        fill_ahead: false,
    }
}

async fn node(
    shard: Shard,
    number: u64,
    peers: Rc<RefCell<Vec<IpAddr>>>,
    model: Rc<RefCell<Model>>,
) {
    let incarnation = {
        let mut model = model.borrow_mut();
        let incarnations = model.incarnations.entry(number).or_default();
        *incarnations += 1;
        *incarnations
    };
    let dir = shard.create_dir("/data/wal").await.expect("the folder");
    let identity = Identity { node: [number as u8; 16], shard: ShardId(0), generation: 1 };
    let (wal, recovered) = Wal::open(&shard, dir, options(), identity).await.expect("the log");
    let tick = Duration::from_millis(10);
    let mut options = GroupsOptions { tick, ..GroupsOptions::default() };
    options.driver.entry_max_bytes = LOGGED_MAX_BYTES as u64;
    let groups = Groups::new(&shard, wal, options);
    groups.limit_proposals(u64::MAX);
    let owner = Owner { group: GROUP, replica: ReplicaId(number) };
    let machine = Recorder {
        node: number,
        incarnation,
        model: model.clone(),
        leads: Cell::new(false),
        unflushed: Vec::new(),
        unread: BTreeMap::new(),
    };
    let machine = Rc::new(RefCell::new(machine));
    match recovered.replicas.get(&owner) {
        Some(replica) => {
            follow_pointers(number, replica, &mut model.borrow_mut());
            let opened = groups.open(owner, replica, machine.clone());
            if opened != Ok(Opened::Running) {
                return model.borrow_mut().violate(format!("LOST: {number} is {opened:?}"));
            }
        }
        None => {
            let voters: Vec<ReplicaId> = (1..=NODES).map(ReplicaId).collect();
            let created = groups.create(owner, &voters, START.0, START.1, machine.clone());
            created.expect("a new group");
        }
    }
    let shelf = Shelf { node: number, shard: shard.clone(), model: model.clone() };
    groups.set_staging(GROUP, Rc::new(shelf));
    let kept = Kept { node: number, shard: shard.clone(), model: model.clone() };
    groups.set_archive(GROUP, Rc::new(kept));
    groups.set_outbound(connect(&shard, number, &groups, &peers.borrow()));
    shard.spawn(listen(shard.clone(), groups.clone())).detach();
    groups.start();
    loop {
        compare_unread(&groups, owner, &machine).await;
        if machine.borrow().leads.get() {
            let padding = [LONG_BYTES, LOGGED_MAX_BYTES, 1, 1, 1][shard.random() as usize % 5];
            let text = format!("{number} {} {:padding$}.", shard.random() % 1000, "");
            let payload = [Bytes::from(text)];
            let descriptor = Descriptor { records: 1, ..Descriptor::default() };
            let proposal = Proposal { kind: EntryKind::Data, descriptor, payload: &payload };
            // Refused if it no longer leads.
            let _ = groups.propose(GROUP, proposal);
        }
        if shard.random().is_multiple_of(8) {
            flush(&groups, owner, &machine).await;
        }
        shard.sleep(Duration::from_millis(shard.random() % 20)).await;
    }
}

/// What a cluster did.
#[derive(Debug, PartialEq)]
struct Ran {
    elections: usize,
    commits: usize,
    followed: usize,
    archives_read: usize,
    trace_hash: u64,
}

/// Starts three nodes, and the model that checks them.
fn cluster(seed: u64, mutation: Option<Mutation>) -> (Simulation, Vec<NodeId>, Rc<RefCell<Model>>) {
    let disk = DiskFaults { sync_ns: (1_000_000, 60_000_000), ..DiskFaults::default() };
    let sim = Simulation::new(seed, SimOptions { disk, ..SimOptions::default() });
    if let Some(mutation) = mutation {
        sim.mutate(mutation);
    }
    let model = Rc::new(RefCell::new(Model::default()));
    let peers = Rc::new(RefCell::new(Vec::new()));
    let nodes: Vec<NodeId> = (1..=NODES)
        .map(|number| {
            let (peers, model) = (peers.clone(), model.clone());
            let name = format!("node {number}");
            sim.add_node(&name, 1, move |shard| node(shard, number, peers.clone(), model.clone()))
        })
        .collect();
    *peers.borrow_mut() = nodes.iter().map(|node| sim.address(*node)).collect();
    (sim, nodes, model)
}

/// Runs a cluster with one seed. Returns counters, or the violation.
fn run(seed: u64, mutation: Option<Mutation>) -> Result<Ran, String> {
    let (sim, nodes, model) = cluster(seed, mutation);
    let random = |below: u64| sim.random() % below;
    for _ in 0..40 {
        advance(&sim, &model, Duration::from_millis(random(250)))?;
        let node = nodes[random(NODES) as usize];
        let kind = if random(3) == 0 { CrashKind::Kill } else { CrashKind::PowerCut };
        match random(6) {
            0 => sim.block_link(node, nodes[random(NODES) as usize]),
            1 => sim.heal_all(),
            2 => sim.crash_after_polls(node, random(2000), kind),
            3 => {
                let operations = sim.disk(node).operations() + 1 + random(20);
                sim.crash_at_disk_operation(node, operations, kind);
            }
            _ => sim.crash(node, kind),
        }
        for node in &nodes {
            if !sim.is_running(*node) && random(4) > 0 {
                sim.restart(*node);
            }
        }
    }
    settle(&sim, &nodes, &model)
}

/// As soon as a leader is elected, its voters lose their power. They can no longer reach that
/// leader and elect another one, which must not lead the same term.
fn cut_power_of_voters(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let (sim, nodes, model) = cluster(seed, mutation);
    for elections in 0..ELECTIONS {
        let elected = |model: &Model| model.leaders.len() > elections;
        let done = |_: &Simulation| elected(&model.borrow()) || model.borrow().violation.is_some();
        sim.run_until(done, Duration::from_secs(60));
        let model = model.borrow();
        if let Some(violation) = &model.violation {
            return Err(violation.clone());
        }
        let newest = model.leaders.last_key_value().filter(|_| elected(&model));
        let (_, (leader, _)) = newest.ok_or(format!("STUCK: {elections} elections"))?;
        let leader = nodes[*leader as usize - 1];
        sim.heal_all();
        for voter in nodes.iter().copied().filter(|node| *node != leader) {
            sim.block_link(leader, voter);
            sim.block_link(voter, leader);
            sim.crash(voter, CrashKind::PowerCut);
            sim.restart(voter);
        }
    }
    Ok(())
}

fn advance(sim: &Simulation, model: &Rc<RefCell<Model>>, time: Duration) -> Result<(), String> {
    let end = sim.now() + time;
    sim.run_until(|sim| sim.now() >= end || model.borrow().violation.is_some(), time);
    model.borrow().violation.clone().map_or(Ok(()), Err)
}

/// Heals all links and nodes, then checks that every node receives all committed entries and that
/// new entries are committed.
fn settle(sim: &Simulation, nodes: &[NodeId], model: &Rc<RefCell<Model>>) -> Result<Ran, String> {
    sim.heal_all();
    for node in nodes {
        sim.crash_after_polls(*node, u64::MAX / 2, CrashKind::Kill);
        sim.crash_at_disk_operation(*node, u64::MAX, CrashKind::Kill);
        if !sim.is_running(*node) {
            sim.restart(*node);
        }
    }
    let last = model.borrow().committed.keys().next_back().copied().unwrap_or(Index(5));
    model.borrow_mut().applied.clear();
    let all_have = |model: &Model| {
        model.applied.len() == nodes.len() && model.applied.values().all(|index| *index > last)
    };
    sim.run_until(
        |_| model.borrow().violation.is_some() || all_have(&model.borrow()),
        Duration::from_secs(60),
    );
    let model = model.borrow();
    if let Some(violation) = &model.violation {
        return Err(violation.clone());
    }
    if !all_have(&model) {
        return Err(format!("STUCK: {last} was committed; applied: {:?}", model.applied));
    }
    model.check_archives()?;
    Ok(Ran {
        elections: model.leaders.len(),
        commits: model.committed.len(),
        followed: model.followed,
        archives_read: model.archives_read,
        trace_hash: sim.trace_hash(),
    })
}

#[test]
fn three_voters_agree_through_crashes() {
    let ran = rt::sim::for_seeds("-p chronik-raft --test raft three_voters", SEEDS, |seed| {
        run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))
    });
    let sum = |count: fn(&Ran) -> usize| ran.iter().map(count).sum::<usize>();
    let (elections, commits) = (sum(|ran| ran.elections), sum(|ran| ran.commits));
    let (followed, archives_read) = (sum(|ran| ran.followed), sum(|ran| ran.archives_read));
    println!("{elections} elections, {commits} commits, {followed} pointers followed");
    println!("archives were read {archives_read} times");
    if std::env::var_os("CHRONIK_SEED").is_none() {
        let seeds = SEEDS as usize;
        assert!(followed > 20 * seeds && archives_read > 5 * seeds);
        assert!(elections > 3 * seeds && commits > 100 * seeds);
    }
}

#[test]
fn a_seed_gives_one_trace() {
    for seed in 0..3 {
        assert_eq!(run(seed, None), run(seed, None), "seed {seed}");
    }
}

#[test]
fn voters_remember_their_votes_after_a_power_cut() {
    rt::sim::for_seeds("-p chronik-raft --test raft voters_remember", SEEDS, |seed| {
        assert_eq!(cut_power_of_voters(seed, None), Ok(()), "seed {seed}");
    });
}

#[test]
fn votes_that_are_not_durable_are_revealed() {
    let mutation = Mutation::SkipVoteSync;
    rt::sim::assert_revealed(mutation, SEEDS, &["DIVERGED"], |seed| {
        cut_power_of_voters(seed, Some(mutation))
    });
}

#[test]
fn pointers_before_their_payloads_are_revealed() {
    let mutation = Mutation::PointerBeforePayload;
    rt::sim::assert_revealed(mutation, SEEDS, &["LOST"], |seed| {
        run(seed, Some(mutation)).map(drop)
    });
}

#[test]
fn followers_that_acknowledge_early_are_revealed() {
    let mutation = Mutation::FollowerAcknowledgesEarly;
    rt::sim::assert_revealed(
        mutation,
        3 * SEEDS,
        &["DIVERGED", "Diverged", "committed", "Forgotten"],
        |seed| run(seed, Some(mutation)).map(drop),
    );
}
