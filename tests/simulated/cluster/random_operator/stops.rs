//! Drills in which the operator takes nodes down on purpose, in our way and in Kafka's.
//!
//! Neither may stop the writes to a partition with three replicas, of which one may be a spare.

use std::collections::BTreeSet;

use rt::sim::{CrashKind, DiskState};
use rt::Mutation;

use super::commands::{Placed, View};
use super::service::OUTAGE;
use super::{with_log, Operator, PROBE};
use crate::seeds::for_seeds;

impl Operator {
    /// Stops every node for which the controller allows it, under one lasting fault after another.
    pub(super) fn allowed_stops(&mut self) -> Result<(), String> {
        for _ in 0..3 {
            let view = self.calm()?;
            let faulty = self.any_node();
            // Beside a faulty node with many partitions, hardly any stop would be allowed. It gets the
            // probes first, because a reassignment onto it would not advance.
            self.reassign_off(faulty, view.partitions.iter().filter(|it| it.topic != PROBE));
            self.reassign_onto(faulty, faulty);
            let mut view = self.calm()?;
            view.partitions.retain(|it| it.topic == PROBE && it.replicas.len() >= 3);
            // They may move to any node.
            view.partitions.iter_mut().for_each(|partition| partition.replicas = self.nodes());
            self.stage.begin_lull();
            self.lasting_fault(faulty);
            for _ in 0..3 {
                self.stage.run_for(1, 3_000)?;
                self.follow_decision(&view, faulty)?;
            }
        }
        Ok(())
    }

    fn lasting_fault(&mut self, node: usize) {
        let (other, cluster) = (self.any_node(), &self.stage.cluster);
        match self.stage.below(0, 3) {
            0 => {
                self.note(format!("the first disk of node {node} hangs"));
                cluster.disk(node).set_state(DiskState::WritesHang);
            }
            1 if other != node => {
                self.note(format!("the link between nodes {node} and {other} is cut"));
                cluster.block(node, other);
                cluster.block(other, node);
            }
            _ => {
                self.note(format!("node {node} fails"));
                cluster.crash(node, CrashKind::PowerCut);
            }
        }
    }

    /// Asks for the stop of a node, and carries it out a little later if the response allows it.
    fn follow_decision(&mut self, view: &View, faulty: usize) -> Result<(), String> {
        let node = self.any_node();
        let reassigns_at = self.stage.below(0, 4);
        if reassigns_at == 0 {
            self.reassign_onto(node, faulty);
        }
        let stalled = [None, Some(node), Some(self.any_node())][self.stage.below(0, 2) as usize];
        let (sim, stalled) =
            (&self.stage.cluster.sim, stalled.map(|it| (it, self.stage.cluster.node(it))));
        if let Some((stalled, machine)) = stalled {
            self.note(format!("node {stalled} stalls"));
            sim.pause(machine);
            self.stage.run_for(1, 4_000)?;
        }
        let mut asked = self.healthy();
        asked.retain(|other| stalled.is_none_or(|(stalled, _)| stalled != *other));
        let path = format!("/cluster/allow-stop?node={node}");
        let response = self.pick(&asked).map(|asked| self.http_at(asked, "POST", path));
        stalled.inspect(|(_, machine)| sim.resume(*machine));
        let decision =
            response.as_ref().and_then(|it| it.split_once("\r\n\r\n")).unwrap_or_default().1;
        self.note(format!("may node {node} stop? {decision:.300}"));
        if !decision.contains(r#""allowed":true"#) || !self.stage.cluster.is_running(node) {
            return Ok(());
        }
        if reassigns_at > 1 {
            self.reassign_onto(node, faulty);
        }
        self.stage.run_for(1, 5_000)?;
        let served = Vec::from_iter(view.partitions.iter().filter(|it| self.accepts(it, OUTAGE)));
        match self.can_stop(node) {
            true => self.stage.cluster.stop(node),
            false => self.stage.cluster.crash(node, CrashKind::Kill),
        }
        self.check_served(served.into_iter(), &format!("node {node} was allowed to stop"))
    }

    /// Reassigns the probes to three nodes, among which are the two that they must not both rely on.
    fn reassign_onto(&mut self, stopping: usize, faulty: usize) {
        for partition in 0..2 {
            let mut nodes = BTreeSet::from([stopping as i32, faulty as i32]);
            while nodes.len() < 3 {
                nodes.insert(self.any_node() as i32);
            }
            self.assign(PROBE, partition, nodes.into_iter().collect());
        }
    }

    /// Reassigns the visible replicas of a node, as far as there are other nodes for them.
    fn reassign_off<'a>(&mut self, node: usize, partitions: impl Iterator<Item = &'a Placed>) {
        for partition in partitions.filter(|partition| partition.replicas.contains(&node)) {
            let shown =
                &partition.replicas[..partition.replicas.len() - usize::from(partition.has_spare)];
            let mut free = self.nodes();
            free.retain(|other| *other != node && !shown.contains(other));
            let Some(new) = self.pick(&free) else { continue };
            let nodes = shown.iter().map(|old| if *old == node { new } else { *old } as i32);
            self.assign(&partition.topic, partition.number as i32, nodes.collect());
        }
    }

    /// Reassigns the visible replicas of a node, unregisters it, and then stops another one.
    pub(super) fn unregister(&mut self) -> Result<(), String> {
        let view = self.calm()?;
        let node = self.any_node();
        let mut others = self.nodes();
        others.retain(|other| *other != node);
        let has_flaws = !self.ledger.borrow().flaws.is_empty();
        if others.len() < 3
            || has_flaws
            || view.partitions.iter().any(|partition| partition.replicas.len() > others.len())
        {
            return Ok(());
        }
        self.reassign_off(node, view.partitions.iter());
        self.calm()?;
        self.stage.cluster.stop(node);
        let asked = others[0];
        self.stage.cluster.ask(async move |client| client.unregister(asked, node).await);
        self.note(format!("node {node} is unregistered"));
        self.stage.cluster.destroy(node);
        let view = self.calm()?;
        let next = self.any_node();
        self.stage.cluster.stop(next);
        self.check_writes(&view, &format!("node {node} was unregistered and node {next} stopped"))
    }

    pub(super) fn check_writes(&self, view: &View, event: &str) -> Result<(), String> {
        let is_tolerant =
            |partition: &&Placed| partition.topic == PROBE && partition.replicas.len() >= 3;
        self.check_served(view.partitions.iter().filter(is_tolerant), event)
    }

    fn check_served<'a>(
        &self,
        mut partitions: impl Iterator<Item = &'a Placed>,
        event: &str,
    ) -> Result<(), String> {
        match partitions.find(|partition| !(0..20).any(|_| self.accepts(partition, OUTAGE))) {
            Some(partition) => Err(format!("UNSERVED: {partition:?} rejects writes after {event}")),
            None => Ok(()),
        }
    }
}

/// The drill alone, on five nodes, whose metadata quorum tolerates a stop beside a fault.
pub(super) fn drill(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    with_log(|| {
        let mut operator = Operator::new(seed, 5, Vec::new(), None);
        mutation.into_iter().for_each(|it| operator.stage.cluster.sim.mutate(it));
        operator.stage.run_for(3_000, 3_000)?;
        operator.allowed_stops()?;
        operator.calm().map(drop)
    })
}

#[test]
fn an_allowed_stop_takes_no_service() {
    for_seeds(1, |seed| drill(seed, None).unwrap_or_else(|what| panic!("seed {seed}: {what}")));
}
