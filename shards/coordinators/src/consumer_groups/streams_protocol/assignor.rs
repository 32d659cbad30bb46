//! The assignor `sticky`. Pure.
//!
//! Members differ by at most one active task. Within that balance a task stays with its member, or else goes to one that
//! has its state. Tasks with a changelog get standbys in other processes.

use std::collections::{BTreeMap, BTreeSet};

use super::group::StreamsMember;
use super::{Role, Task, Tasks};

/// Each task comes with whether it has a changelog. Returns the target of each member.
pub(super) fn assign(
    tasks: &[(Task, bool)],
    members: &[&StreamsMember],
    standby_replicas: usize,
) -> Vec<Tasks> {
    let mut plan = Plan::new(members);
    // By partition first, so that a member keeps tasks of all subtopologies.
    let mut open = Vec::from_iter(tasks.iter().map(|(task, _)| *task));
    open.sort_by_key(|(subtopology, partition)| (*partition, *subtopology));
    let (share, mut extras) =
        (open.len() / members.len().max(1), open.len() % members.len().max(1));
    let [owners, copies] = previous_holders(members);
    for holders in [&owners, &copies] {
        open.retain(|task| {
            let fits = |at: &&usize| plan.targets[**at].len() < share + usize::from(extras > 0);
            let Some(at) = holders.get(task).into_iter().flatten().find(fits) else { return true };
            extras -= usize::from(plan.targets[*at].len() == share);
            plan.give(*at, *task, Role::Active);
            false
        });
    }
    open.sort_unstable();
    open.into_iter().for_each(|task| plan.give_to_least_loaded(task, Role::Active));

    let processes = BTreeSet::from_iter(plan.processes.iter()).len();
    let stateful = tasks.iter().filter(|(_, has_changelog)| *has_changelog);
    let replicas = standby_replicas.min(processes.saturating_sub(1));
    let mut open =
        Vec::from_iter(stateful.flat_map(|(task, _)| std::iter::repeat_n(*task, replicas)));
    let quota = (tasks.len() + open.len()).div_ceil(members.len().max(1));
    open.retain(|task| {
        let mut holders = [&copies, &owners].into_iter().filter_map(|it| it.get(task)).flatten();
        let found = holders.find(|at| plan.targets[**at].len() < quota && plan.allows(**at, *task));
        found.inspect(|at| plan.give(**at, *task, Role::Standby)).is_none()
    });
    open.into_iter().for_each(|task| plan.give_to_least_loaded(task, Role::Standby));
    plan.targets
}

/// For each task, the member that has it as active, and those that have its state: standbys first, then by offset.
fn previous_holders(members: &[&StreamsMember]) -> [BTreeMap<Task, Vec<usize>>; 2] {
    let [mut owners, mut copies] = [(); 2].map(|()| BTreeMap::<Task, Vec<usize>>::new());
    let mut reported = Vec::new();
    for (at, member) in members.iter().enumerate() {
        for (task, role) in &member.target {
            let holders = if *role == Role::Active { &mut owners } else { &mut copies };
            holders.entry(*task).or_default().push(at);
        }
        reported.extend(
            member.offsets[0].iter().map(|(task, offset)| (std::cmp::Reverse(*offset), *task, at)),
        );
    }
    reported.sort_unstable();
    reported.into_iter().for_each(|(_, task, at)| copies.entry(task).or_default().push(at));
    [owners, copies]
}

struct Plan<'a> {
    targets: Vec<Tasks>,
    processes: Vec<&'a str>,
    /// The place of each member in its process. Among equal loads it chooses the processes round-robin.
    ranks: Vec<usize>,
    /// The load, the rank and the index of each member.
    by_load: BTreeSet<(usize, usize, usize)>,
    placed: BTreeSet<(Task, &'a str)>,
}

impl<'a> Plan<'a> {
    fn new(members: &[&'a StreamsMember]) -> Plan<'a> {
        let processes = Vec::from_iter(members.iter().map(|it| it.profile.process_id.as_str()));
        let mut sizes = BTreeMap::new();
        let ranks = Vec::from_iter(
            processes.iter().map(|it| *sizes.entry(*it).and_modify(|size| *size += 1).or_insert(0)),
        );
        let by_load = ranks.iter().enumerate().map(|(at, rank)| (0, *rank, at)).collect();
        Plan {
            targets: vec![Tasks::new(); members.len()],
            processes,
            ranks,
            by_load,
            placed: BTreeSet::new(),
        }
    }

    fn allows(&self, at: usize, task: Task) -> bool {
        !self.placed.contains(&(task, self.processes[at]))
    }

    fn give(&mut self, at: usize, task: Task, role: Role) {
        let load = self.targets[at].len();
        self.by_load.remove(&(load, self.ranks[at], at));
        self.by_load.insert((load + 1, self.ranks[at], at));
        self.targets[at].insert(task, role);
        self.placed.insert((task, self.processes[at]));
    }

    fn give_to_least_loaded(&mut self, task: Task, role: Role) {
        if let Some(&(_, _, at)) = self.by_load.iter().find(|(_, _, at)| self.allows(*at, task)) {
            self.give(at, task, role);
        }
    }
}
