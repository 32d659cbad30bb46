//! Raft groups over real logs, connected by this crate, through every fault of the simulator.
//!
//! Three nodes with different numbers of shards; each group has a replica on each. An index has one
//! committed entry, on every node and after every crash, and in the end everybody has everything.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use chronik_replication::{Config, Handlers, LocalFuture, Network};
use raft::driver::Opened;
use raft::{
    Committed, Descriptor, EntryKind, Groups, GroupsOptions, Leadership, Machine, Payload, Proposal,
};
use rt::sim::{CrashKind, DiskFaults, SimOptions, Simulation};
use rt::{Shard, ShardId};
use wal::{
    shard_of, Flush, GroupId, Identity, Index, NodeId, Owner, ReplicaId, Term, Wal, WalOptions,
};

use crate::support::{bind, identity, node_of, peer, replica, InitialMember, CLUSTER};

const GROUPS: u64 = 3;
const SHARDS: [u16; 3] = [2, 2, 3];

#[derive(Default)]
struct Model {
    /// By group, with the payload once somebody had it in memory or has read it.
    committed: BTreeMap<(u64, Index), (Term, Option<Bytes>)>,
    /// By node and group.
    applied: BTreeMap<(i32, u64), Index>,
    leaders: BTreeMap<(u64, Term), i32>,
}

impl Model {
    /// A replica has committed an entry: the same one as every other replica.
    fn commit(&mut self, group: u64, index: Index, term: Term, payload: Option<Bytes>) {
        let known = self.committed.entry((group, index)).or_insert((term, None));
        known.1 = known.1.take().or_else(|| payload.clone());
        let is_same = known.0 == term && (payload.is_none() || payload == known.1);
        assert!(is_same, "group {group} has committed two entries {index}");
    }
}

struct Recorder {
    node: i32,
    group: u64,
    leads: Rc<Cell<bool>>,
    /// Committed without a payload in memory: to be read and compared.
    unread: BTreeMap<Index, Term>,
    model: Rc<RefCell<Model>>,
}

impl Machine for Recorder {
    fn leadership(&mut self, leadership: Leadership) {
        self.leads.set(leadership.is_leader);
        if leadership.is_leader {
            let mut model = self.model.borrow_mut();
            let leader = *model.leaders.entry((self.group, leadership.term)).or_insert(self.node);
            assert_eq!(leader, self.node, "a term has one leader");
        }
    }

    fn truncated(&mut self, _: Index) {}

    fn committed(&mut self, entries: &mut Vec<Committed>) {
        let mut model = self.model.borrow_mut();
        for entry in entries.drain(..) {
            let payload = match entry.payload {
                Payload::Bytes(bytes) => Some(bytes),
                Payload::Wal { .. } => {
                    self.unread.insert(entry.index, entry.term);
                    None
                }
            };
            model.commit(self.group, entry.index, entry.term, payload);
            if self.unread.is_empty() {
                model.applied.insert((self.node, self.group), entry.index);
            }
        }
    }

    fn persisted(&mut self, _: Index) {}
}

async fn compare_unread(groups: &Groups, owner: Owner, machine: &RefCell<Recorder>) {
    let model = Rc::clone(&machine.borrow().model);
    loop {
        let next = machine.borrow().unread.first_key_value().map(|(index, term)| (*index, *term));
        let Some((index, term)) = next else { return };
        let payload = groups.read_payload(owner, index).await.expect("the log is whole");
        let payload = payload.expect("there are no checkpoints");
        model.borrow_mut().commit(owner.group.0, index, term, Some(payload));
        machine.borrow_mut().unread.remove(&index);
    }
}

struct Placement;

impl Handlers for Placement {
    fn node_of(&self, _: GroupId, replica: ReplicaId) -> Option<NodeId> {
        Some(node_of(replica))
    }

    fn handle_rpc(&self, _: NodeId, _: u16, _: Bytes) -> LocalFuture<Option<Bytes>> {
        Box::pin(std::future::ready(None))
    }
}

fn log_options() -> WalOptions {
    WalOptions {
        file_bytes: 256 << 10,
        first_file_bytes: 64 << 10,
        budget_bytes: 16 * (256 << 10),
        frame_max_bytes: 32 << 10,
        flush: Flush::Fdatasync,
        fill_ahead: false,
    }
}

/// One shard of a node: what the broker does, in short.
async fn run(shard: Shard, node: i32, model: Rc<RefCell<Model>>) {
    let initial_member = Rc::new(InitialMember(identity(node)));
    let network = Network::start(&shard, Config::new(identity(node), bind()), initial_member);
    let network = network.expect("a port");
    let dir = shard.create_dir(format!("/data/{}", shard.id())).await.expect("the folder");
    let log = Identity { node: [node as u8; 16], shard: shard.id(), generation: 1 };
    let (wal, recovered) = Wal::open(&shard, dir, log_options(), log).await.expect("the log");
    let tick = Duration::from_millis(10);
    let groups = Groups::new(&shard, wal, GroupsOptions { tick, ..GroupsOptions::default() });
    let mut own = Vec::new();
    for group in (0..GROUPS).filter(|group| shard_of(GroupId(*group), shard.count()) == shard.id())
    {
        let owner = Owner { group: GroupId(group), replica: replica(group, node) };
        let leads = Rc::new(Cell::new(false));
        let (model, unread) = (Rc::clone(&model), BTreeMap::new());
        let machine = Recorder { node, group, leads: Rc::clone(&leads), unread, model };
        let machine = Rc::new(RefCell::new(machine));
        own.push((owner, leads, Rc::clone(&machine)));
        match recovered.replicas.get(&owner) {
            Some(replica) => {
                assert_eq!(groups.open(owner, replica, machine), Ok(Opened::Running));
            }
            None => {
                let voters = [1, 2, 3].map(|node| replica(group, node));
                groups.create(owner, &voters, Index(5), Term(5), machine).expect("a new group");
            }
        }
    }
    network.serve(CLUSTER, Rc::new(groups.clone()), Rc::new(Placement));
    groups.set_outbound(Rc::new(network.clone()));
    if shard.id() == ShardId(0) {
        network.set_peers([1, 2, 3].map(peer).into());
    }
    groups.start();
    loop {
        for (owner, _, machine) in &own {
            compare_unread(&groups, *owner, machine).await;
        }
        for (owner, ..) in own.iter().filter(|(_, leads, _)| leads.get()) {
            let text =
                format!("{node} {} {:2$}", shard.random(), "", shard.random() as usize % 2000);
            let descriptor = Descriptor { records: 1, ..Descriptor::default() };
            let payload = [Bytes::from(text)];
            let proposal = Proposal { kind: EntryKind::Data, descriptor, payload: &payload };
            // Refused unless it leads still.
            let _ = groups.propose(owner.group, proposal);
        }
        shard.sleep(Duration::from_millis(shard.random() % 40)).await;
    }
}

#[test]
fn groups_agree_through_every_fault() {
    rt::sim::for_seeds("-p chronik-replication groups_agree", 4, |seed| {
        let disk = DiskFaults { sync_ns: (1_000_000, 20_000_000), ..DiskFaults::default() };
        let options = SimOptions { disk, net_reset_per_million: 200, ..SimOptions::default() };
        let (sim, model) =
            (Simulation::new(seed, options), Rc::new(RefCell::new(Model::default())));
        let nodes: Vec<_> = (1..)
            .zip(SHARDS)
            .map(|(node, shards)| {
                let model = Rc::clone(&model);
                let name = format!("node{node}");
                sim.add_node(&name, shards, move |shard| run(shard, node, Rc::clone(&model)))
            })
            .collect();
        let any = || nodes[sim.random() as usize % nodes.len()];
        for _ in 0..12 {
            sim.run_for(Duration::from_millis(100 + sim.random() % 600));
            match sim.random() % 6 {
                0 => sim.block_link(any(), any()),
                1 => sim.pause(any()),
                2 => sim.reset_connections(any(), any()),
                3 => sim.heal_all(),
                4 => sim.crash(any(), CrashKind::PowerCut),
                _ => sim.crash(any(), CrashKind::Kill),
            }
            for node in &nodes {
                if sim.random() % 3 > 0 {
                    sim.resume(*node);
                    if !sim.is_running(*node) {
                        sim.restart(*node);
                    }
                }
            }
        }
        sim.heal_all();
        for node in &nodes {
            sim.resume(*node);
            if !sim.is_running(*node) {
                sim.restart(*node);
            }
        }
        let before = model.borrow().committed.clone();
        let last = |group| before.keys().filter(|key| key.0 == group).map(|key| key.1).max();
        let is_settled = |_: &Simulation| {
            let applied = &model.borrow().applied;
            (1..=3).all(|node| {
                let has = |group| applied.get(&(node, group)).copied() > last(group);
                (0..GROUPS).all(has)
            })
        };
        let settled = sim.run_until(is_settled, Duration::from_secs(60));
        assert!(settled, "STUCK: {:?}", model.borrow().applied);
        assert!(before.len() > 50, "{} commits", before.len());
    });
}
