//! Random histories of three to seven nodes with the shipped periods, from one seed each.
//!
//! For twenty seconds links are blocked in one direction or both, messages are lost, doubled and late,
//! processes crash anywhere and before and after any write, and disks are lost where that can be
//! survived. Then everything heals, but for a minority that may stay dead, and one cluster must have
//! taken in all who are there. Nodes without a list know all addresses, and notice where nobody
//! responds, as the driver does: if half of them can form a cluster, nothing else prevents a second one.
//!
//! `CHRONIK_FORMATION_SEED` replays a seed, `CHRONIK_FORMATION_RUNS` says how many there are.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use uuid::Uuid;
use wal::NodeId;

use super::{config, directory, guessing, to_all, wanted};
use crate::formation::{Formation, Mutation, Stage, StartError};
use crate::{Cluster, Config, Decision, Effects, Gaps, Message, Stored, TICK};

const RUNS: usize = 200;
const TROUBLED_MS: u64 = 20_000;
const HEALED_MS: u64 = 30_000;
/// As in the driver (`bootstrap/src/places.rs`).
const SILENCE_MS: u64 = 1_100;

/// When a crash comes in the way of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Crash {
    Before,
    After,
}

/// What is going to happen to a history.
#[derive(Clone, Debug)]
struct Plan {
    nodes: u8,
    /// When each starts first.
    start_ms: Vec<u64>,
    lost_percent: u64,
    doubled_percent: u64,
    delay_ms: u64,
    /// Blocked links, crashes and lost disks, at random.
    troubled: bool,
    /// A crash at this write of the whole history, counted from 0.
    crash: Option<(usize, Crash)>,
    /// Nodes that crash stay dead.
    for_good: bool,
    /// The nodes know only how many they are, and where to say hello.
    guess: bool,
    /// How many of them form the cluster then.
    expected: u16,
    /// This node begins with another list, and is corrected when everything heals.
    mistyped: Option<usize>,
    mutation: Option<Mutation>,
}

struct Node {
    list: Vec<i32>,
    machine: Option<Formation>,
    disk: Option<Stored>,
    starts: u8,
    generation: u8,
    /// When a node that is down starts again.
    start_ms: Option<u64>,
    tick_ms: u64,
    join_ms: Option<u64>,
    /// When this process has heard the others last.
    heard_ms: BTreeMap<usize, u64>,
}

struct Simulation {
    plan: Plan,
    random: Rng,
    now_ms: u64,
    nodes: Vec<Node>,
    /// By time of arrival and number.
    under_way: BTreeMap<(u64, u64), Message>,
    sent: u64,
    blocked: BTreeSet<(usize, usize)>,
    writes: usize,
    cluster: Option<Cluster>,
    /// A deliberate fault has led to a second one.
    is_split: bool,
    /// Disks that were lost with votes on them, by their generation.
    lost: Vec<(NodeId, u8)>,
}

impl Simulation {
    fn new(plan: Plan, seed: u64) -> Simulation {
        let list: Vec<i32> = (1..=plan.nodes.into()).collect();
        let node = |(index, start_ms): (usize, &u64)| {
            let mut list = list.clone();
            if plan.mistyped == Some(index) {
                list.push(99);
            }
            Node {
                list,
                machine: None,
                disk: None,
                starts: 0,
                generation: 0,
                start_ms: Some(*start_ms),
                tick_ms: 0,
                join_ms: None,
                heard_ms: BTreeMap::new(),
            }
        };
        Simulation {
            nodes: plan.start_ms.iter().enumerate().map(node).collect(),
            random: Rng::with_seed(seed),
            now_ms: 0,
            under_way: BTreeMap::new(),
            sent: 0,
            blocked: BTreeSet::new(),
            writes: 0,
            cluster: None,
            is_split: false,
            lost: Vec::new(),
            plan,
        }
    }

    fn run(mut self) -> Simulation {
        while self.now_ms < TROUBLED_MS {
            self.step();
            if self.plan.troubled && self.now_ms.is_multiple_of(100) {
                self.make_trouble();
            }
        }
        self.heal();
        while self.now_ms < TROUBLED_MS + HEALED_MS && !self.is_settled() {
            self.step();
        }
        self
    }

    /// Nothing will happen any more.
    fn is_settled(&self) -> bool {
        let settled = |node: &Node| match &node.machine {
            Some(machine) => matches!(machine.stage, Stage::Member { .. }),
            None => node.start_ms.is_none(),
        };
        self.nodes.iter().all(settled)
    }

    /// One millisecond.
    fn step(&mut self) {
        self.now_ms += 1;
        while let Some(entry) = self.under_way.first_entry() {
            if entry.key().0 > self.now_ms {
                break;
            }
            let message = entry.remove();
            let (from, index) = (message.from.node.0 as usize - 1, message.to.0 as usize - 1);
            let Some(node) = self.nodes.get_mut(index) else { continue };
            if let Some(machine) = &mut node.machine {
                node.heard_ms.insert(from, self.now_ms);
                let effects = machine.receive(message);
                self.carry_out(index, effects);
            }
        }
        for index in 0..self.nodes.len() {
            let (node, now) = (&mut self.nodes[index], self.now_ms);
            if node.start_ms.is_some_and(|start| start <= now) {
                self.start(index);
            } else if node.join_ms.is_some_and(|join| join <= now) {
                node.join_ms = None;
                let joined = node.machine.as_mut().map(Formation::joined);
                self.carry_out(index, joined.unwrap_or_default());
            } else if node.tick_ms <= now {
                node.tick_ms = now + TICK.as_millis() as u64;
                let gaps = self.gaps(index);
                let effects = self.nodes[index].machine.as_mut().map(|machine| {
                    machine.set_gaps(gaps);
                    machine.tick()
                });
                self.carry_out(index, effects.unwrap_or_default());
            }
        }
    }

    /// The addresses at which nobody has responded lately.
    fn gaps(&self, index: usize) -> Gaps {
        let heard = &self.nodes[index].heard_ms;
        let is_silent = |other: &usize| {
            let at = heard.get(other);
            *other != index && at.is_none_or(|at| self.now_ms - at >= SILENCE_MS)
        };
        let silent = (0..self.nodes.len()).filter(|other| self.plan.guess && is_silent(other));
        let unknown = silent.map(|other| format!("no node answers at node{}", other + 1));
        Gaps { unknown: unknown.collect(), ..Gaps::default() }
    }

    fn start(&mut self, index: usize) {
        self.nodes[index].heard_ms.clear();
        let gaps = self.gaps(index);
        let node = &mut self.nodes[index];
        node.start_ms = None;
        node.starts += 1;
        node.tick_ms = self.now_ms + TICK.as_millis() as u64;
        let id = index as i32 + 1;
        let own = match self.plan.guess {
            true => {
                let mistyped = (node.list.len() - usize::from(self.plan.nodes)) as u16;
                guessing(id, self.plan.expected + mistyped, node.generation, node.starts)
            }
            false => config(id, &node.list, node.generation, node.starts),
        };
        let own = Config { gaps, ..own };
        let (mut machine, effects) =
            Formation::start(own, node.disk.clone()).expect("a sound configuration");
        machine.rules.mutation = self.plan.mutation;
        node.machine = Some(machine);
        self.carry_out(index, effects);
    }

    fn carry_out(&mut self, index: usize, effects: Effects) {
        if let Some(stored) = effects.persist {
            let number = self.writes;
            self.writes += 1;
            let planned = self.plan.crash.filter(|(at, _)| *at == number).map(|(_, crash)| crash);
            let random =
                self.plan.troubled && self.now_ms < TROUBLED_MS && self.random.u64(..100) < 10;
            let crash = planned
                .or_else(|| random.then(|| [Crash::Before, Crash::After][self.random.usize(..2)]));
            if crash != Some(Crash::Before) {
                self.nodes[index].disk = Some(stored);
            }
            if crash.is_some() {
                return self.crash(index);
            }
        }
        let hellos = to_all(effects.hello, self.nodes.len());
        let messages = effects.send.into_iter().map(|(_, message)| message);
        for message in effects.reply.into_iter().chain(messages).chain(hellos) {
            self.send(index, message);
        }
        match effects.decision {
            Some(Decision::Form(cluster)) => self.check(index, cluster),
            Some(Decision::Join { cluster, .. }) => {
                self.nodes[index].join_ms = Some(self.now_ms + 200);
                self.check(index, cluster);
            }
            None => {}
        }
        self.check_votes(index);
    }

    fn send(&mut self, from: usize, message: Message) {
        let healed = self.now_ms >= TROUBLED_MS;
        let copies = 1 + u64::from(!healed && self.random.u64(..100) < self.plan.doubled_percent);
        for _ in 0..copies {
            let blocked = self.blocked.contains(&(from, message.to.0 as usize - 1));
            if blocked || (!healed && self.random.u64(..100) < self.plan.lost_percent) {
                continue;
            }
            let delay = if healed { 1 } else { 1 + self.random.u64(..self.plan.delay_ms) };
            self.sent += 1;
            self.under_way.insert((self.now_ms + delay, self.sent), message.clone());
        }
    }

    fn crash(&mut self, index: usize) {
        let later = self.now_ms + 50 + self.random.u64(..4_000);
        let node = &mut self.nodes[index];
        (node.machine, node.join_ms) = (None, None);
        node.start_ms = (!self.plan.for_good).then_some(later);
    }

    fn make_trouble(&mut self) {
        let index = self.random.usize(..self.nodes.len());
        let other = self.random.usize(..self.nodes.len());
        match self.random.u64(..40) {
            0 => self.crash(index),
            1 if self.may_lose_disk(index) => {
                let node = &mut self.nodes[index];
                if node.disk.take().is_some() {
                    self.lost.push((NodeId(index as i32 + 1), node.generation));
                }
                node.generation += 1;
                self.crash(index);
            }
            2..=5 => drop(self.blocked.insert((index, other))),
            6 => {
                // Two halves.
                let half = self.random.u64(..);
                let side = |node: usize| half >> node & 1;
                let all =
                    (0..self.nodes.len()).flat_map(|a| (0..self.nodes.len()).map(move |b| (a, b)));
                self.blocked.extend(all.filter(|(a, b)| side(*a) != side(*b)));
            }
            7 => self.blocked.clear(),
            _ => {}
        }
    }

    /// Every majority with a new generation of a disk must contain a node that remembers the old one, and a
    /// majority of nodes must never lose theirs.
    fn may_lose_disk(&self, index: usize) -> bool {
        if self.plan.guess && self.plan.expected < self.plan.nodes.into() {
            // The others may not know it at all.
            return false;
        }
        let count = self.nodes.len();
        let (majority, node) = (count / 2 + 1, &self.nodes[index]);
        let others = || self.nodes.iter().enumerate().filter(|(other, _)| *other != index);
        let survivable = |(id, generation): (NodeId, u8)| {
            let known =
                |node: &Node| node.disk.as_ref().and_then(|disk| disk.known.get(&id)).copied();
            let remembers = |node: &Node| known(node) == Some(directory(id, generation));
            let remembering =
                others().filter(|(other, node)| *other != id.0 as usize - 1 && remembers(node));
            remembering.count() > count - majority
        };
        let this = node.disk.is_some().then_some((NodeId(index as i32 + 1), node.generation));
        others().filter(|(_, node)| node.generation == 0).count() >= majority
            && self.lost.iter().copied().chain(this).all(survivable)
    }

    fn heal(&mut self) {
        self.blocked.clear();
        if let Some(index) = self.plan.mistyped {
            // The operator corrects the list, which needs a restart.
            let node = &mut self.nodes[index];
            node.list.retain(|id| *id != 99);
            node.machine = None;
            node.start_ms = Some(self.now_ms + 100);
        }
        let now = self.now_ms;
        for node in &mut self.nodes {
            if node.machine.is_none() && !self.plan.for_good {
                node.start_ms = Some(node.start_ms.unwrap_or(now).min(now + 1_000));
            }
        }
    }

    /// One cluster, of a majority of one list.
    fn check(&mut self, index: usize, cluster: Cluster) {
        let first = self.cluster.get_or_insert_with(|| cluster.clone());
        if self.plan.mutation.is_some() && *first != cluster {
            self.is_split = true;
            return;
        }
        assert_eq!(*first, cluster, "node {} is in another cluster", index + 1);
        let initial_members = match self.plan.guess {
            true => self.plan.expected.into(),
            false => self.nodes.len(),
        };
        assert!(cluster.members.len() > initial_members / 2, "{cluster:?}");
        if self.now_ms < TROUBLED_MS {
            let mistyped = self.plan.mistyped.map(|index| NodeId(index as i32 + 1));
            let strange = mistyped.is_some_and(|node| cluster.nodes().contains(node));
            assert!(!strange, "a founder with another list: {cluster:?}");
        }
    }

    fn check_votes(&self, index: usize) {
        let Some(machine) = &self.nodes[index].machine else { return };
        if let Stage::Proposing(proposal) = &machine.stage {
            let generation = |uuid: &Uuid| uuid.as_bytes()[15];
            let lost = |(node, uuid): (&NodeId, &Uuid)| {
                self.lost.iter().any(|(id, lost)| id == node && *lost < generation(uuid))
            };
            let counted = proposal.cluster.is_some() && proposal.electorate.iter().any(lost);
            assert!(!counted, "a vote on lost state: {proposal:?}");
        }
    }

    /// Everybody who is there and has the disk it started with belongs to the cluster.
    fn check_end(&self) {
        let Some(cluster) = &self.cluster else {
            return assert!(self.plan.guess && self.is_stuck(), "no cluster");
        };
        for (index, node) in self.nodes.iter().enumerate() {
            let Some(machine) = &node.machine else { continue };
            match &machine.stage {
                Stage::Member { cluster: theirs, .. } => assert_eq!(theirs, cluster),
                _ if node.generation > 0 => {}
                stage => panic!("node {} is left alone: {stage:?}", index + 1),
            }
        }
    }
}

impl Simulation {
    /// A node that is gone for good, or its disk, had taken part without a list, or nodes that are not listed have voted with
    /// different lists. Only an operator can know that there is no cluster.
    fn is_stuck(&self) -> bool {
        let running: Vec<&Formation> =
            self.nodes.iter().filter_map(|it| it.machine.as_ref()).collect();
        let voted = running.iter().filter(|machine| !machine.is_guess());
        let lists: BTreeSet<_> = voted.map(|machine| machine.list).collect();
        let says = |machine: &&Formation| {
            let troubles = machine.status().troubles;
            troubles.iter().any(|trouble| trouble.contains("start it again"))
        };
        let is_lost = self.plan.for_good || self.nodes.iter().any(|node| node.generation > 0);
        let waits = |machine: &&Formation| self.plan.for_good && machine.may_be_incomplete();
        lists.len() > 1 || (is_lost && running.iter().any(|it| says(it) || waits(it)))
    }
}

fn random_plan(random: &mut Rng) -> Plan {
    let nodes: u8 = [3, 5, 6, 7][random.usize(..4)];
    let expected = u16::from([nodes, nodes / 2 + 1, 3][random.usize(..3)]);
    let spread_ms = [1, 500, 5_000, 40_000][random.usize(..4)];
    Plan {
        nodes,
        start_ms: (0..nodes).map(|_| random.u64(..spread_ms)).collect(),
        lost_percent: [0, 5, 30][random.usize(..3)],
        doubled_percent: [0, 10, 50][random.usize(..3)],
        delay_ms: [2, 50, 2_000][random.usize(..3)],
        troubled: random.u64(..100) < 80,
        crash: None,
        for_good: false,
        mistyped: (random.u64(..100) < 20).then(|| random.usize(..usize::from(nodes))),
        guess: random.u64(..100) < 40,
        expected,
        mutation: None,
    }
}

/// Three nodes on a good network, started within half a second.
fn calm() -> Plan {
    Plan {
        nodes: 3,
        start_ms: vec![0, 200, 500],
        lost_percent: 0,
        doubled_percent: 0,
        delay_ms: 2,
        troubled: false,
        crash: None,
        for_good: false,
        guess: false,
        expected: 3,
        mistyped: None,
        mutation: None,
    }
}

#[test]
fn random_histories_end_in_one_cluster() {
    let only = std::env::var("CHRONIK_FORMATION_SEED").ok().and_then(|seed| seed.parse().ok());
    let seeds = match only {
        Some(seed) => seed..seed + 1,
        None => 0..wanted("CHRONIK_FORMATION_RUNS", RUNS) as u64,
    };
    let (mut formed_in_trouble, runs) = (0, seeds.end - seeds.start);
    for seed in seeds {
        let plan = random_plan(&mut Rng::with_seed(seed));
        let replay = format!("CHRONIK_FORMATION_SEED={seed} replays this: {plan:?}");
        let run = std::panic::AssertUnwindSafe(|| {
            let sim = Simulation::new(plan, seed).run();
            sim.check_end();
            sim.cluster.is_some_and(|cluster| cluster.members.len() < sim.nodes.len())
        });
        match std::panic::catch_unwind(run) {
            Ok(partial) => formed_in_trouble += u64::from(partial),
            Err(panic) => {
                eprintln!("{replay}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    println!("{runs} histories, {formed_in_trouble} clusters founded without everybody");
    assert!(only.is_some() || formed_in_trouble > runs / 20, "everybody is always there");
}

/// Of six nodes, three are to form a cluster.
#[test]
fn two_clusters_appear_if_silent_addresses_are_ignored() {
    let start_ms = vec![0, 0, 0, 2_000, 2_000, 2_000];
    let sound = Plan { nodes: 6, start_ms, troubled: true, guess: true, ..calm() };
    let broken = Plan { mutation: Some(Mutation::GapsIgnored), ..sound.clone() };
    let seeds = 0..RUNS as u64;
    let splits = |seed: &u64| Simulation::new(broken.clone(), *seed).run().is_split;
    let seed = seeds.into_iter().find(splits).expect("a second cluster");
    Simulation::new(sound, seed).run().check_end();
}

/// Before and after each write of the whole formation, with a restart and without, with a list of peers and
/// without.
#[test]
fn a_crash_at_any_write_leaves_one_cluster() {
    for calm in [calm(), Plan { guess: true, ..calm() }] {
        let writes = Simulation::new(calm.clone(), 1).run().writes;
        assert!((6..20).contains(&writes), "{writes} writes");
        let crashes = (0..writes).flat_map(|at| [(at, Crash::Before), (at, Crash::After)]);
        for (crash, for_good) in crashes.flat_map(|crash| [(crash, false), (crash, true)]) {
            let plan = Plan { crash: Some(crash), for_good, ..calm.clone() };
            let sim = Simulation::new(plan, 1).run();
            let there = sim.nodes.iter().filter(|node| node.machine.is_some()).count();
            assert_eq!(there, if for_good { 2 } else { 3 });
            sim.check_end();
        }
    }
}

#[test]
fn a_calm_formation_takes_a_few_milliseconds_after_the_last_start() {
    let mut sim = Simulation::new(calm(), 1);
    while sim.cluster.is_none() {
        sim.step();
    }
    assert!(sim.now_ms < 520, "{} ms", sim.now_ms);
    assert_eq!(sim.cluster.map(|cluster| cluster.members.len()), Some(3));
}

/// After a vote, majorities of the former and the new list need not meet.
#[test]
fn a_list_cannot_change_between_votes() {
    let crash = Some((1, Crash::After));
    let sim = Simulation::new(Plan { crash, for_good: true, ..calm() }, 1).run();
    let voter = sim.nodes.iter().position(|node| node.machine.is_none()).expect("it crashed");
    let stored = sim.nodes[voter].disk.clone();
    let id = voter as i32 + 1;
    let changed = Formation::start(config(id, &[1, 2, 3, 4], 0, 9), stored.clone());
    assert!(matches!(changed, Err(StartError::OtherList { .. })), "{changed:?}");
    let renamed = Formation::start(config(id + 1, &[1, 2, 3, 4], 0, 9), stored);
    assert!(matches!(renamed, Err(StartError::OtherDirectory)), "{renamed:?}");
}
