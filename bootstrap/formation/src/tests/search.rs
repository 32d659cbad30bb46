//! Every order of events at two and three nodes, breadth first, until so many states are known.
//!
//! An event is a start, a tick, a crash with its restart, a lost disk, another view of the directory that
//! names the nodes, or the arrival of any message that was ever sent:
//! a message may come late, again and again, out of order, or never. Equal
//! situations are met once. `CHRONIK_FORMATION_STATES` says how many states each search visits.
//!
//! A machine's step depends on the machine and the event only, so each is computed once, and a state
//! is a handful of numbers.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hash, Hasher};
use std::rc::Rc;

use wal::NodeId;

use super::{config, directory, guessing, naming, set, to_all, view, wanted, SHORTEST};
use crate::formation::{Formation, Mutation, Rules, Stage};
use crate::{Ballot, Body, Cluster, Config, Effects, Message, PeerSet, Stored};

/// Of each search in an ordinary run.
const STATES: usize = 60_000;
/// A healthy network forms a cluster within so many ticks from any state.
const HEALED_TICKS: usize = 40;

/// What happens to one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Event {
    Start,
    Tick,
    /// Ends the process and starts it again with what is on disk.
    Crash,
    /// The data directory is lost, and the process with it.
    Wipe,
    /// The node gets this one of its views of the directory.
    View(u8),
    Arrival(u32),
}

/// One node: its process, and its disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    index: usize,
    machine: Option<Formation>,
    disk: Option<Stored>,
    starts: u8,
    generation: u8,
    /// An earlier generation of the disk had votes on it.
    lost_votes: bool,
    /// Its latest vote changed its list to one that no steady view gave.
    hasty: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct State {
    nodes: [u32; 3],
    /// What each node ever sent: the numbers of sets.
    sent: [u32; 3],
    /// The cluster that somebody belongs to, or belonged to; 0 for none.
    formed: u32,
    ticks_left: [u8; 3],
    crashes_left: [u8; 3],
    wipes_left: u8,
}

impl Node {
    fn new(index: usize) -> Node {
        let (lost_votes, hasty) = (false, false);
        Node { index, machine: None, disk: None, starts: 0, generation: 0, lost_votes, hasty }
    }
}

/// What a step of one node leads to.
#[derive(Clone, Copy, Debug)]
struct Step {
    node: u32,
    sent: u32,
    cluster: u32,
}

/// Quick, and good enough for tables that nobody attacks.
#[derive(Default)]
struct Mixer(u64);

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        for part in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..part.len()].copy_from_slice(part);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, value: u8) {
        self.write_u64(value.into());
    }

    fn write_u32(&mut self, value: u32) {
        self.write_u64(value.into());
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = (self.0.rotate_left(25) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0 ^ self.0 >> 32
    }
}

type Table<K, V> = HashMap<K, V, BuildHasherDefault<Mixer>>;

/// Gives equal values the same number.
struct Numbers<T> {
    of: Table<Rc<T>, u32>,
    values: Vec<Rc<T>>,
}

impl<T: Eq + Hash> Numbers<T> {
    fn new(first: T) -> Numbers<T> {
        let mut numbers = Numbers { of: Table::default(), values: Vec::new() };
        numbers.number(first);
        numbers
    }

    fn number(&mut self, value: T) -> u32 {
        if let Some(number) = self.of.get(&value) {
            return *number;
        }
        let (number, value) = (self.values.len() as u32, Rc::new(value));
        self.values.push(value.clone());
        self.of.insert(value, number);
        number
    }

    fn value(&self, number: u32) -> Rc<T> {
        self.values[number as usize].clone()
    }
}

/// Which situations are searched.
#[derive(Clone, Copy)]
struct Scene {
    /// Each node's list of peers.
    lists: &'static [&'static [i32]],
    /// The nodes know only how many they are, and where to say hello.
    guess: bool,
    /// If there are any, a directory gives the initial members. Each node starts with the first of its views, and
    /// may get any of them at any time.
    views: &'static [&'static [View]],
    /// The fewest nodes that a view must name.
    named_min: u8,
    /// How many of each node there are at most.
    ticks: [u8; 3],
    crashes: [u8; 3],
    /// Lost disks, of all nodes together.
    wipes: u8,
    /// All nodes run and have heard each other, and go on hearing each other: the search is about
    /// ballots only, and gets deeper into them.
    acquainted: bool,
    mutation: Option<Mutation>,
}

/// The nodes that a directory names, and whether that is steady.
type View = (&'static [i32], bool);

const TWO: &[&[i32]] = &[&[1, 2], &[1, 2]];
const THREE: &[&[i32]] = &[&[1, 2, 3], &[1, 2, 3], &[1, 2, 3]];
const SOUND: Scene = Scene {
    lists: THREE,
    guess: false,
    views: &[],
    named_min: SHORTEST.named_min,
    ticks: [100; 3],
    crashes: [1; 3],
    wipes: 0,
    acquainted: false,
    mutation: None,
};

impl Scene {
    fn config(&self, index: usize, generation: u8, start: u8) -> Config {
        let (node, count) = (id(index).0, self.lists.len() as u16);
        match self.guess {
            _ if self.is_named() => naming(node, generation, start),
            true => guessing(node, count, generation, start),
            false => config(node, self.lists[index], generation, start),
        }
    }

    fn is_named(&self) -> bool {
        !self.views.is_empty()
    }

    fn start(&self, node: &Node) -> (Formation, Effects) {
        let rules = Rules { mutation: self.mutation, named_min: self.named_min, ..SHORTEST };
        let own = self.config(node.index, node.generation, node.starts);
        let (mut machine, effects) =
            Formation::start_with(own, node.disk.clone(), rules).expect("a sound configuration");
        if let Some([(nodes, is_steady), ..]) = self.views.get(node.index) {
            machine.set_named(view(nodes, *is_steady));
        }
        (machine, effects)
    }
}

struct Search {
    scene: Scene,
    nodes: Numbers<Node>,
    messages: Numbers<Option<Message>>,
    /// Sets of messages, ascending.
    sets: Numbers<Vec<u32>>,
    clusters: Numbers<Option<Cluster>>,
    steps: Table<(u32, Event), Step>,
    /// Two sets, and the set of both.
    unions: Table<(u32, u32), u32>,
    /// A set and a node, and what of the one goes to the other.
    mail: Table<(u32, usize), Rc<[u32]>>,
}

struct Outcome {
    states: usize,
    /// Every order of so many events was tried.
    depth: usize,
    /// What went wrong, and the events that led there.
    violation: Option<(&'static str, Vec<(usize, Event)>)>,
}

impl Search {
    fn new(scene: Scene) -> Search {
        let unused = Node::new(usize::MAX);
        Search {
            scene,
            nodes: Numbers::new(unused),
            messages: Numbers::new(None),
            sets: Numbers::new(Vec::new()),
            clusters: Numbers::new(None),
            steps: Table::default(),
            unions: Table::default(),
            mail: Table::default(),
        }
    }

    fn first(&mut self) -> State {
        let mut state = State {
            nodes: [0; 3],
            sent: [0; 3],
            formed: 0,
            ticks_left: self.scene.ticks,
            crashes_left: self.scene.crashes,
            wipes_left: self.scene.wipes,
        };
        for index in 0..self.scene.lists.len() {
            state.nodes[index] = self.nodes.number(Node::new(index));
            if self.scene.acquainted {
                state = self.apply(state, index, Event::Start);
            }
        }
        state
    }

    /// The events that can happen to a node.
    fn events(&mut self, state: &State, index: usize, events: &mut Vec<Event>) {
        events.clear();
        let node = self.nodes.value(state.nodes[index]);
        if node.machine.is_none() {
            return events.push(Event::Start);
        }
        if state.ticks_left[index] > 0 {
            events.push(Event::Tick);
        }
        if state.crashes_left[index] > 0 {
            events.push(Event::Crash);
        }
        if state.wipes_left > 0 && self.may_lose_disk(state, &node) {
            events.push(Event::Wipe);
        }
        let views = self.scene.views.get(index).map_or(0, |views| views.len());
        events.extend((0..views as u8).map(Event::View));
        for set in state.sent {
            let (sets, messages) = (&self.sets.values, &self.messages.values);
            let mail = self.mail.entry((set, index)).or_insert_with(|| {
                let goes_here = |number: &u32| {
                    let message = messages[*number as usize].as_ref().as_ref();
                    message.is_some_and(|message| message.to == id(index))
                };
                sets[set as usize].iter().copied().filter(goes_here).collect()
            });
            events.extend(mail.iter().copied().map(Event::Arrival));
        }
    }

    fn union(&mut self, one: u32, other: u32) -> u32 {
        if let Some(union) = self.unions.get(&(one, other)) {
            return *union;
        }
        let mut all = [&**self.sets.value(one), &**self.sets.value(other)].concat();
        all.sort_unstable();
        all.dedup();
        let union = self.sets.number(all);
        self.unions.insert((one, other), union);
        union
    }

    /// Every majority with the new generation contains a node that remembers the old one. Without that, no
    /// algorithm could tell it from a first start.
    fn may_lose_disk(&self, state: &State, node: &Node) -> bool {
        let count = self.scene.lists.len();
        let majority = count / 2 + 1;
        let remembers = |other: &u32| {
            let other = self.nodes.value(*other);
            let known =
                other.disk.as_ref().and_then(|disk| disk.known.get(&id(node.index)).copied());
            other.index != node.index && known == Some(directory(id(node.index), node.generation))
        };
        let remembering = state.nodes[..count].iter().filter(|other| remembers(other)).count();
        node.disk.is_none() || remembering > count - majority
    }

    fn apply(&mut self, mut state: State, index: usize, event: Event) -> State {
        let key = (state.nodes[index], event);
        let step = match self.steps.get(&key) {
            Some(step) => *step,
            None => {
                let step = self.step(&self.nodes.value(key.0), event);
                self.steps.insert(key, step);
                step
            }
        };
        let sent = self.union(state.sent[index], step.sent);
        if (step.node, sent) == (state.nodes[index], state.sent[index]) {
            return state;
        }
        state.sent[index] = sent;
        state.nodes[index] = step.node;
        state.ticks_left[index] -= u8::from(event == Event::Tick);
        state.crashes_left[index] -= u8::from(event == Event::Crash);
        state.wipes_left -= u8::from(event == Event::Wipe);
        if state.formed == 0 {
            state.formed = step.cluster;
        }
        state
    }

    fn step(&mut self, node: &Node, event: Event) -> Step {
        let mut node = node.clone();
        let effects = match event {
            Event::Start | Event::Crash => self.start(&mut node),
            Event::Wipe => {
                node.lost_votes |= node.disk.is_some();
                (node.machine, node.disk) = (None, None);
                node.generation += 1;
                Effects::default()
            }
            Event::View(number) => {
                let (nodes, is_steady) = self.scene.views[node.index][usize::from(number)];
                let machine = node.machine.as_mut().expect("it runs");
                machine.set_named(view(nodes, is_steady));
                machine.look_again()
            }
            Event::Tick => node.machine.as_mut().expect("it runs").tick(),
            Event::Arrival(number) => {
                let message = self.messages.value(number).as_ref().clone().expect("a message");
                node.machine.as_mut().expect("it runs").receive(message)
            }
        };
        let sent = self.carry_out(&mut node, effects);
        let cluster = match node.machine.as_ref().map(|machine| &machine.stage) {
            Some(Stage::Member { cluster, .. } | Stage::Joining(cluster)) => {
                self.clusters.number(Some(cluster.clone()))
            }
            _ => 0,
        };
        Step { node: self.nodes.number(node), sent, cluster }
    }

    fn start(&mut self, node: &mut Node) -> Effects {
        node.starts += 1;
        let (mut machine, mut effects) = self.scene.start(node);
        if self.scene.acquainted {
            let others = |one: usize| (0..self.scene.lists.len()).filter(move |it| *it != one);
            let fresh = |index: usize| self.scene.start(&Node { starts: 1, ..Node::new(index) }).0;
            for index in others(node.index) {
                let mut peer = fresh(index);
                for other in others(index).filter(|_| self.scene.guess) {
                    let _ = peer.receive(fresh(other).message(id(index), Body::Hello));
                }
                let more = machine.receive(peer.message(id(node.index), Body::Hello));
                effects.persist = more.persist.or(effects.persist);
                effects.send.extend(more.send);
            }
        }
        node.machine = Some(machine);
        effects
    }

    /// Stores and sends; gives the set of what was sent.
    fn carry_out(&mut self, node: &mut Node, effects: Effects) -> u32 {
        if let Some(stored) = effects.persist {
            let named = node.machine.as_ref().expect("it runs").named;
            let voted = |disk: &Stored| (disk.promised != Ballot::default()).then_some(disk.list);
            let is_new = voted(&stored) != node.disk.as_ref().and_then(voted);
            let is_given = named.is_steady && named.nodes == stored.list;
            node.hasty = self.scene.is_named() && is_new && !is_given;
            node.disk = Some(stored);
        }
        // A node whose view has changed must say so in hellos, and may lose touch with the others.
        let has_other_view = |machine: &Formation| {
            let first = self.scene.views.get(node.index).map(|views| views[0]);
            first.is_some_and(|(nodes, is_steady)| machine.named != view(nodes, is_steady))
        };
        let is_changed = node.machine.as_ref().is_some_and(has_other_view);
        if let Some(machine) = &mut node.machine {
            // What has no influence must not tell states apart.
            machine.reports = Default::default();
            machine.failed = 0;
            if self.scene.acquainted && !is_changed {
                machine.seen.values_mut().for_each(|seen| seen.silent = 0);
            }
        }
        let known = self.scene.acquainted && node.generation == 0 && !is_changed;
        let hellos = to_all(effects.hello, self.scene.lists.len());
        let messages = effects.reply.into_iter().chain(effects.send.into_iter().map(|(_, m)| m));
        let messages = messages.chain(hellos);
        let counts =
            |message: &Message| !known || !matches!(message.body, Body::Hello | Body::Here { .. });
        let news = messages.filter(counts);
        let mut sent: Vec<u32> = news.map(|message| self.messages.number(Some(message))).collect();
        sent.sort_unstable();
        self.sets.number(sent)
    }

    fn violation(&self, before: &State, state: &State, index: usize) -> Option<&'static str> {
        let node = self.nodes.value(state.nodes[index]);
        let machine = node.machine.as_ref()?;
        let voted = node.disk.as_ref().filter(|disk| disk.promised != Ballot::default());
        if self.scene.guess && voted.is_some_and(|disk| disk.list.len() < self.scene.lists.len()) {
            return Some("a vote with a part of the nodes");
        }
        let is_few = |disk: &Stored| disk.list.len() < self.scene.named_min.into();
        if self.scene.is_named() && voted.is_some_and(is_few) {
            return Some("a vote with too few nodes");
        }
        if node.hasty {
            return Some("a vote without a steady view");
        }
        if let Stage::Member { cluster, .. } | Stage::Joining(cluster) = &machine.stage {
            let formed = self.clusters.value(before.formed);
            if formed.as_ref().as_ref().is_some_and(|formed| formed != cluster) {
                return Some("two clusters");
            }
            let list = |node: NodeId| set(self.scene.lists[node.0 as usize - 1]);
            let lists: Vec<PeerSet> = cluster.nodes().iter().map(list).collect();
            if lists.windows(2).any(|pair| pair[0] != pair[1]) {
                return Some("members with different lists");
            }
        }
        if let Stage::Proposing(proposal) = &machine.stage {
            let lost = |other: &u32| {
                let other = self.nodes.value(*other);
                let (id, uuid) = (id(other.index), directory(id(other.index), other.generation));
                other.lost_votes && proposal.electorate.get(&id) == Some(&uuid)
            };
            let nodes = &state.nodes[..self.scene.lists.len()];
            if proposal.cluster.is_some() && nodes.iter().any(lost) {
                return Some("a vote on lost state");
            }
        }
        None
    }

    /// Tries every event in every state, nearest states first.
    fn run(&mut self, states_max: usize) -> Outcome {
        let first = self.first();
        // By their hashes of 64 bits: two of a million states share one with a chance of 1 to 10^7.
        let hash = |state: &State| BuildHasherDefault::<Mixer>::default().hash_one(state);
        let mut known = Table::from_iter([(hash(&first), ())]);
        let mut events = Vec::new();
        let mut met = vec![(first, 0u32, (0, Event::Start))];
        let (mut depth, mut layer) = (0, 0..1);
        while !layer.is_empty() {
            for at in layer.clone() {
                let before = met[at].0;
                for index in 0..self.scene.lists.len() {
                    self.events(&before, index, &mut events);
                    for event in events.iter().copied() {
                        let state = self.apply(before, index, event);
                        if known.insert(hash(&state), ()).is_some() {
                            continue;
                        }
                        met.push((state, at as u32, (index, event)));
                        if let Some(what) = self.violation(&before, &state, index) {
                            let events = path(&met);
                            let violation = Some((what, events));
                            return Outcome { states: met.len(), depth, violation };
                        }
                    }
                }
                if met.len() >= states_max {
                    self.check_healing(&met);
                    return Outcome { states: met.len(), depth, violation: None };
                }
            }
            depth += 1;
            layer = layer.end..met.len();
        }
        self.check_healing(&met);
        Outcome { states: met.len(), depth: usize::MAX, violation: None }
    }

    /// From states everywhere in the search, a network that works leads to one cluster with all.
    fn check_healing(&self, met: &[(State, u32, (usize, Event))]) {
        let differ = self.scene.lists.windows(2).any(|pair| pair[0] != pair[1]);
        if self.scene.mutation.is_some() || self.scene.wipes > 0 || differ {
            return;
        }
        for (state, ..) in met.iter().step_by(met.len().div_ceil(2000)) {
            if let Err(machines) = self.heal(state) {
                panic!("no cluster of all comes of {machines:#?}");
            }
        }
    }

    fn heal(&self, state: &State) -> Result<(), Vec<Formation>> {
        let mut machines: Vec<Formation> = Vec::new();
        let mut under_way = Vec::new();
        let count = self.scene.lists.len();
        for (index, node) in state.nodes[..count].iter().enumerate() {
            let node = self.nodes.value(*node);
            machines.push(node.machine.clone().unwrap_or_else(|| {
                let (machine, effects) = self.scene.start(&Node { starts: 1, ..Node::new(index) });
                under_way.extend(effects.send.into_iter().map(|(_, message)| message));
                under_way.extend(to_all(effects.hello, count));
                machine
            }));
        }
        for machine in machines.iter_mut().filter(|_| self.scene.is_named()) {
            // At last the directory names all nodes.
            machine.set_named(view(self.scene.lists[0], true));
        }
        for _ in 0..HEALED_TICKS {
            while let Some(message) = under_way.pop() {
                let effects = machines[message.to.0 as usize - 1].receive(message);
                under_way.extend(effects.reply);
                under_way.extend(effects.send.into_iter().map(|(_, message)| message));
                under_way.extend(to_all(effects.hello, count));
            }
            let cluster = |machine: &Formation| match &machine.stage {
                Stage::Member { cluster, .. } | Stage::Joining(cluster) => Some(cluster.clone()),
                _ => None,
            };
            let clusters: Vec<_> = machines.iter().map(cluster).collect();
            if clusters[0].is_some() && clusters.iter().all(|cluster| *cluster == clusters[0]) {
                return Ok(());
            }
            for machine in &mut machines {
                let effects = machine.tick();
                under_way.extend(effects.send.into_iter().map(|(_, message)| message));
                under_way.extend(to_all(effects.hello, count));
            }
        }
        Err(machines)
    }
}

fn id(index: usize) -> NodeId {
    NodeId(index as i32 + 1)
}

/// The events that led to the last state.
fn path(met: &[(State, u32, (usize, Event))]) -> Vec<(usize, Event)> {
    let (mut events, mut at) = (Vec::new(), met.len() - 1);
    while at > 0 {
        let (_, before, event) = met[at];
        events.push(event);
        at = before as usize;
    }
    events.reverse();
    events
}

/// Searches a sound scene: nothing may go wrong, and every order of `depth` events must be tried.
fn holds(what: &str, scene: Scene, depth: usize) {
    let mut search = Search::new(scene);
    let found = search.run(wanted("CHRONIK_FORMATION_STATES", STATES));
    if let Some((violation, events)) = found.violation {
        let text = events.iter().map(|(index, event)| match event {
            Event::Arrival(number) => {
                format!("{}: {:?}\n", index + 1, search.messages.value(*number))
            }
            event => format!("{}: {event:?}\n", index + 1),
        });
        panic!("{what}: {violation} after\n{}", text.collect::<String>());
    }
    let depth_text = match found.depth {
        usize::MAX => "all there are".to_owned(),
        depth => format!("every order of {depth} events"),
    };
    println!("{what}: {} states, {depth_text}", found.states);
    assert!(found.depth >= depth, "{what}: only {} events deep", found.depth);
}

fn finds(scene: Scene, expected: &str) {
    let found = Search::new(scene).run(3_000_000);
    let (violation, events) = found.violation.expect("the search must find the fault");
    println!("{:?}: {violation} after {} events", scene.mutation, events.len());
    assert_eq!(violation, expected);
}

#[test]
fn two_nodes_form_one_cluster_in_every_order_of_events() {
    holds("two nodes", Scene { lists: TWO, ..SOUND }, 10);
}

#[test]
fn three_nodes_form_one_cluster_in_every_order_of_events() {
    holds("three nodes", SOUND, 9);
}

#[test]
fn three_acquainted_nodes_agree_in_every_order_of_events() {
    // The first node's ballot, and those of the last node against it.
    let rivals = Scene { acquainted: true, ticks: [0, 0, 2], crashes: [0; 3], ..SOUND };
    holds("two ballots", rivals, 15);
    holds("ballots and crashes", Scene { acquainted: true, ..SOUND }, 3);
}

#[test]
fn a_lost_disk_never_votes_again() {
    holds("a lost disk", Scene { acquainted: true, crashes: [0; 3], wipes: 1, ..SOUND }, 6);
}

#[test]
fn nodes_that_are_not_listed_form_one_cluster_in_every_order_of_events() {
    holds("two nodes without a list", Scene { lists: TWO, guess: true, ..SOUND }, 8);
    holds("three nodes without a list", Scene { guess: true, ..SOUND }, 6);
    let rivals = Scene { guess: true, ticks: [0, 0, 2], crashes: [0; 3], ..SOUND };
    holds("ballots without a list", Scene { acquainted: true, ..rivals }, 15);
}

const ALL_STEADY: View = (&[1, 2, 3], true);
const STEADY: &[View] = &[ALL_STEADY];
/// Records appear, and each node sees that at another time.
const APPEARING: &[View] = &[(&[1, 2], true), (&[1, 2, 3], false), ALL_STEADY];
/// Three nodes can be two clusters only if two are enough. Node 2 is in both parts, one after the other.
const OVERLAPPING: Scene = Scene {
    views: &[&[(&[1, 2], true)], &[(&[1, 2], true), (&[2, 3], true)], &[(&[2, 3], true)]],
    named_min: 2,
    ticks: [0; 3],
    crashes: [0; 3],
    ..SOUND
};

/// The others can form a cluster with the promise of node 3, which then sees only itself.
const SHRINKING: Scene = Scene {
    views: &[STEADY, STEADY, &[ALL_STEADY, (&[3], true)]],
    named_min: 1,
    acquainted: true,
    ticks: [0, 0, 2],
    crashes: [0; 3],
    ..SOUND
};

#[test]
fn nodes_that_a_directory_names_form_one_cluster_in_every_order_of_events() {
    holds("a directory", Scene { views: &[STEADY; 3], ..SOUND }, 7);
    holds("records that appear", Scene { views: &[APPEARING; 3], acquainted: true, ..SOUND }, 5);
    const VANISHING: &[View] = &[ALL_STEADY, (&[1, 2], true)];
    holds("records that vanish", Scene { views: &[VANISHING; 3], acquainted: true, ..SOUND }, 4);
}

#[test]
fn views_that_change_during_a_ballot_lead_to_one_cluster() {
    const GROWING: &[View] = &[(&[1, 2], true), ALL_STEADY];
    let growing = Scene { views: &[GROWING; 3], named_min: 2, acquainted: true, ..SOUND };
    holds("records that grow", growing, 5);
    holds("views that overlap", OVERLAPPING, 9);
    holds("records that shrink", SHRINKING, 9);
}

#[test]
fn a_directory_with_too_few_nodes_is_found() {
    let mutation = Some(Mutation::FewNamed);
    let scene = Scene { views: &[APPEARING; 3], acquainted: true, mutation, ..SOUND };
    finds(scene, "a vote with too few nodes");
}

#[test]
fn a_view_that_is_not_steady_is_found() {
    const CHANGING: &[View] = &[(&[1, 2, 3], false)];
    let mutation = Some(Mutation::UnsteadyView);
    finds(Scene { views: &[CHANGING; 3], mutation, ..SOUND }, "a vote without a steady view");
}

#[test]
fn a_list_that_shrinks_after_a_vote_is_found() {
    finds(Scene { mutation: Some(Mutation::ListShrinks), ..SHRINKING }, "two clusters");
}

#[test]
fn a_gate_that_is_content_with_a_part_of_the_nodes_is_found() {
    let mutation = Some(Mutation::PartialList);
    finds(Scene { guess: true, mutation, ..SOUND }, "a vote with a part of the nodes");
}

#[test]
fn a_promise_that_is_not_stored_is_found() {
    let mutation = Some(Mutation::PromiseInMemory);
    let (ticks, crashes) = ([0, 0, 2], [0, 1, 0]);
    finds(Scene { acquainted: true, ticks, crashes, mutation, ..SOUND }, "two clusters");
}

#[test]
fn a_quorum_of_those_that_were_heard_is_found() {
    finds(Scene { mutation: Some(Mutation::QuorumOfReachable), ..SOUND }, "two clusters");
}

#[test]
fn votes_that_a_proposer_ignores_are_found() {
    let mutation = Some(Mutation::VotesIgnored);
    let (ticks, crashes) = ([0, 0, 2], [0; 3]);
    finds(Scene { acquainted: true, ticks, crashes, mutation, ..SOUND }, "two clusters");
}

#[test]
fn a_gate_that_ignores_lists_is_found() {
    let sound = Scene { lists: &[&[1, 2, 3], &[1, 2, 3], &[1, 2, 3, 4]], ..SOUND };
    holds("another list", sound, 8);
    let mutation = Some(Mutation::AnyList);
    finds(Scene { mutation, ..sound }, "members with different lists");
}

#[test]
fn a_lost_disk_that_votes_again_is_found() {
    let mutation = Some(Mutation::AnyUuid);
    let scene = Scene { acquainted: true, crashes: [0; 3], wipes: 1, mutation, ..SOUND };
    finds(scene, "a vote on lost state");
}
