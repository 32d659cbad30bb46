//! Five drivers under random schedules: proposals, lost messages, crashes, elections, checkpoints and
//! membership changes at any step.
//!
//! At first three replicas vote; two more can be added without data. Old entries are forgotten, and
//! some logs have small frames. Checked at every step: no message promises something that is not
//! durable, a term has one leader, entries at equal indexes are equal, and no committed entry is
//! lost. Each deliberate fault must be found with the same seeds. `CHRONIK_SEED=n` runs one seed.

use std::collections::BTreeMap;

use super::harness::{Net, GROUP};
use chronik_raft::driver::{Broken, DriverOptions, MembershipStep, Opened};
use rt::sim::{assert_revealed, for_seeds};
use wal::{Index, ReplicaId, Term};

const NODES: u64 = 5;
const SEEDS: u64 = 100;
const STEPS: u32 = 2_000;

/// A random schedule, and the committed entries and leaders that it must respect.
struct Run {
    net: Net,
    state: u64,
    committed: BTreeMap<Index, (Term, String)>,
    leaders: BTreeMap<Term, u64>,
    proposed: u64,
    late_messages: bool,
}

impl Run {
    fn random(&mut self, below: u64) -> u64 {
        self.state = self.state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.state >> 33) % below
    }

    /// Does one random step, then all checks. `Err` contains the violation.
    fn step(&mut self) -> Result<(), String> {
        let node = 1 + self.random(NODES);
        match self.random(113) {
            0..=24 => self.net.iterate(node),
            25..=34 => {
                self.net.node(node).journal.seal();
            }
            35..=54 => {
                self.net.sync(node);
            }
            55..=79 => {
                let messages = 1 + self.random(5);
                (0..messages).for_each(|_| {
                    self.net.deliver();
                });
            }
            80..=88 => {
                self.proposed += 1;
                let payload = format!("entry {}", self.proposed);
                let _ = self.net.propose(node, &payload);
            }
            89..=93 => (0..=self.random(12)).for_each(|_| self.net.tick(node)),
            94..=95 => self.net.node(node).driver.campaign(GROUP),
            96 => {
                let lost = self.random(1 + self.net.links.len() as u64) as usize;
                self.net.links.drain(..lost);
            }
            97 => {
                let other = 1 + self.random(NODES);
                self.net.isolated = vec![node, other];
                self.interrupt();
            }
            98 => {
                self.net.isolated.clear();
                self.interrupt();
            }
            99 => self.checkpoint(node),
            100 => {
                self.checkpoint(node);
                let last = self.net.checkpoint_of(node);
                let back = self.random(8);
                self.net.forget_before(node, Index(last.0.saturating_sub(back)));
            }
            101..=102 => {
                self.net.respond(node);
            }
            103..=105 => self.change_membership(node),
            106..=111 if !self.late_messages => {}
            106..=108 => {
                // The message is delivered twice, the second time late.
                if let Some(frame) = self.net.links.front().cloned() {
                    self.net.links.push_back(frame);
                }
            }
            109..=111 => {
                if let Some(frame) = self.net.links.pop_front() {
                    self.net.links.push_back(frame);
                }
            }
            _ => {
                let opened = self.net.crash(node);
                self.interrupt();
                for opened in opened {
                    if !matches!(opened, Ok(Opened::Running)) {
                        return Err(format!("{node} does not start: {opened:?}"));
                    }
                }
            }
        }
        self.check()
    }

    /// Writes a checkpoint at an entry that the node's machine has received, usually the last one.
    fn checkpoint(&mut self, id: u64) {
        let back = [0, 0, self.random(4)][self.random(3) as usize];
        let machine = self.net.node(id).machine.clone();
        let last = machine.borrow().committed.last().map(|last| last.index);
        let index = last.map(|last| Index(last.0.saturating_sub(back)));
        let is_given = |index: &Index| {
            let machine = machine.borrow();
            machine.committed.iter().any(|entry| entry.index == *index)
        };
        let index = index.filter(is_given);
        if let Some(index) = index.filter(|index| *index > self.net.checkpoint_of(id)) {
            self.net.checkpoint(id, index);
        }
    }

    /// Proposes up to three steps. Most nodes refuse them because they do not lead.
    fn change_membership(&mut self, id: u64) {
        let steps: Vec<MembershipStep> = (0..=self.random(3))
            .map(|_| {
                let replica = ReplicaId(1 + self.random(NODES));
                match self.random(5) {
                    0 | 1 => MembershipStep::Learner(replica),
                    2 | 3 => MembershipStep::Voter(replica),
                    _ => MembershipStep::Remove(replica),
                }
            })
            .collect();
        if let Ok((index, _)) = self.net.node(id).driver.propose_membership(GROUP, &steps) {
            self.net.trace.push(format!("{id} proposes {steps:?} at {index}"));
        }
    }

    /// Connections between the nodes have ended.
    fn interrupt(&mut self) {
        (1..=NODES).for_each(|id| self.net.node(id).driver.wake_all());
    }

    fn check(&mut self) -> Result<(), String> {
        if let Some(violation) = self.net.violations.first() {
            return Err(violation.clone());
        }
        for id in 1..=NODES {
            let machine = self.net.node(id).machine.clone();
            let machine = machine.borrow();
            if let Some(leadership) = machine.leadership.filter(|leadership| leadership.is_leader) {
                let leader = *self.leaders.entry(leadership.term).or_insert(id);
                if leader != id {
                    return Err(format!("{id} and {leader} lead term {}", leadership.term));
                }
            }
            if let Some(last) = machine.committed.last() {
                let text = format!("{:?} {}", last.kind, last.descriptor.length);
                let known = (last.term, text);
                let first = self.committed.entry(last.index).or_insert_with(|| known.clone());
                if *first != known {
                    return Err(format!("{id} committed {known:?} at {}", last.index));
                }
            }
        }
        Ok(())
    }

    /// Heals all links and runs until nothing is left to do. Then all replicas must agree on all
    /// committed entries.
    fn finish(&mut self) -> Result<(), String> {
        self.net.isolated.clear();
        self.interrupt();
        for _ in 0..80 {
            for id in 1..=NODES {
                self.net.tick(id);
            }
            self.net.settle();
            self.check()?;
        }
        let Some(leader) = self.net.leader() else {
            return Err("there is no leader at the end".into());
        };
        // After a restart, a machine has received only the entries after its checkpoint.
        let mut texts: BTreeMap<Index, String> = BTreeMap::new();
        for id in 1..=NODES {
            for (index, text) in self.net.committed_texts(id) {
                let known = texts.entry(index).or_insert_with(|| text.clone());
                if *known != text {
                    return Err(format!(
                        "entry {index} is {text:?} on {id}, and {known:?} on another node"
                    ));
                }
            }
        }
        let last = self.committed.keys().last().copied().unwrap_or_default();
        let membership = self.net.node(leader).driver.membership(GROUP).cloned();
        let membership = membership.expect("it leads the group");
        if !membership.voters_outgoing.is_empty() {
            return Err(format!("the membership stays joint: {membership:?}"));
        }
        for id in membership.voters.into_iter().chain(membership.learners) {
            let reached = self.net.node(id).driver.status(GROUP).map(|status| status.applied);
            if reached < Some(last) {
                return Err(format!("entry {last} was committed, and {id} ends at {reached:?}"));
            }
        }
        Ok(())
    }
}

/// Creates the nodes. All have the group, whose members are 1 to 3.
fn begin(seed: u64, broken: Broken) -> Run {
    let mut net = Net::new(NODES, DriverOptions { quiesce_ticks: 3, ..DriverOptions::default() });
    for id in 1..=NODES {
        let voters: &[u64] = if id <= 3 { &[1, 2, 3] } else { &[] };
        net.create_on(id, voters);
        net.node(id).broken = broken;
        net.node(id).driver.set_broken(broken);
        assert!(net.sync(id), "the groups are created");
        if seed.is_multiple_of(3) {
            net.node(id).journal.frame_records_max = 1 + (seed % 5) as usize;
        }
    }
    let state = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (committed, leaders) = (BTreeMap::new(), BTreeMap::new());
    let late_messages = seed.is_multiple_of(2);
    Run { net, state, committed, leaders, proposed: 0, late_messages }
}

fn run(seed: u64, broken: Broken) -> (Result<(), String>, Vec<String>) {
    let mut run = begin(seed, broken);
    let result = (0..STEPS).try_for_each(|_| run.step()).and_then(|()| run.finish());
    (result, run.net.trace)
}

/// All committed entries survive, and the schedules contain all kinds of events.
#[test]
fn nothing_committed_is_lost() {
    let traces = for_seeds("-p chronik-raft --test raft nothing_committed", SEEDS, |seed| {
        let (result, trace) = run(seed, Broken::default());
        if let Err(broken) = result {
            let tail = &trace[trace.len().saturating_sub(60)..];
            panic!("seed {seed}: {broken}\n{}", tail.join("\n"));
        }
        trace
    });
    if std::env::var_os("CHRONIK_SEED").is_some() {
        return;
    }
    let lines = traces.concat();
    let steps = [
        "leads term",
        "truncated from",
        "truncate from",
        "persisted",
        "rejected",
        "writes checkpoint",
        "reads back",
        "writes membership",
        "installed",
    ];
    for what in steps {
        let count = lines.iter().filter(|line| line.contains(what)).count();
        println!("{what}: {count} times in {} lines", lines.len());
        assert!(count >= 30, "{what}: {count} times in {} lines", lines.len());
    }
}

/// raft-rs draws election timeouts from its own generator, which must not influence a run.
#[test]
fn a_seed_gives_one_trace() {
    for seed in 0..5 {
        assert_eq!(run(seed, Broken::default()).1, run(seed, Broken::default()).1);
    }
}

#[test]
fn mutations_are_found() {
    let early = Broken { empty_ready_reported_early: true, ..Broken::default() };
    let votes = Broken { skip_vote_sync: true, ..Broken::default() };
    let acknowledgements = Broken { acknowledge_early: true, ..Broken::default() };
    let signs = ["before it was durable", "the entry is not durable"];
    assert_revealed(early, SEEDS, &signs, |seed| run(seed, early).0);
    assert_revealed(votes, SEEDS, &["is not durable"], |seed| run(seed, votes).0);
    let signs = ["the entry is not durable"];
    assert_revealed(acknowledgements, SEEDS, &signs, |seed| run(seed, acknowledgements).0);
}

/// Replaces all voters but one. The power of node 2 fails during the change; with even seeds, right
/// after it has acknowledged the end of the change. Then it can reach only node 3, which has not
/// received the change. These two were a majority before.
fn replace(seed: u64, broken: Broken) -> Result<(), String> {
    let mut run = begin(seed, broken);
    let net = &mut run.net;
    for id in 1..=NODES {
        net.node(id).journal.frame_records_max = 1;
    }
    net.node(1).driver.campaign(GROUP);
    net.settle();
    let [two, three, four, five] = [2, 3, 4, 5].map(ReplicaId);
    use MembershipStep::{Learner, Remove, Voter};
    let change = |net: &mut Net, steps: &[MembershipStep]| {
        net.node(1).driver.propose_membership(GROUP, steps).expect("1 leads").0
    };
    let _ = change(net, &[Learner(four), Learner(five)]);
    for _ in 0..8 {
        (1..=NODES).for_each(|id| net.tick(id));
        net.settle();
    }
    net.isolated = vec![3];
    let first = change(net, &[Voter(four), Voter(five), Remove(two), Remove(three)]);
    let acknowledged = format!("2->1 AppendResponse term 6 index {}", first.next());
    let steps = if seed.is_multiple_of(2) { 1_000 } else { 40 + run.random(160) };
    for _ in 0..steps {
        if seed.is_multiple_of(2) && run.net.trace.contains(&acknowledged) {
            break;
        }
        let node = 1 + run.random(NODES);
        match run.random(8) {
            0..=2 => run.net.iterate(node),
            3..=4 => {
                run.net.sync(node);
            }
            // With odd seeds, an extra entry may separate the two entries of the change.
            5 if node == 1 && !seed.is_multiple_of(2) => drop(run.net.propose(1, "early")),
            _ => {
                run.net.deliver();
            }
        }
    }
    run.net.crash(2);
    run.net.isolated = vec![2, 3];
    for round in 0..60 {
        let _ = run.net.propose(1, &format!("late {round}"));
        (1..=NODES).for_each(|id| run.net.tick(id));
        run.net.settle();
        run.check()?;
    }
    run.finish().map_err(|broken| format!("{broken}\n{}", run.net.trace.join("\n")))
}

#[test]
fn a_membership_change_is_not_forgotten() {
    let test = "-p chronik-raft --test raft a_membership_change_is_not_forgotten";
    for_seeds(test, SEEDS, |seed| {
        replace(seed, Broken::default()).unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
    });
    let forgetful = Broken { skip_commit_index: true, ..Broken::default() };
    // Two different entries are committed at one index. Sometimes raft-rs sees that first and
    // panics.
    let signs = ["conflict with committed entry", " committed "];
    assert_revealed(forgetful, SEEDS, &signs, |seed| replace(seed, forgetful));
}
