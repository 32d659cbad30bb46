//! Drills in which the operator takes nodes down on purpose, in our way and in Kafka's.
//!
//! Neither may stop the writes to a partition with three replicas, of which one may be a spare.

use rt::sim::CrashKind;

use super::commands::{Placed, View};
use super::service::OUTAGE;
use super::{Operator, PROBE};

impl Operator {
    /// Stops every node for which the controller allows it, while others are down or return.
    pub(super) fn allowed_stops(&mut self) -> Result<(), String> {
        let view = self.calm()?;
        let failed = self.any_node();
        self.note(format!("node {failed} fails"));
        self.stage.cluster.crash(failed, CrashKind::PowerCut);
        for _ in 0..8 {
            if self.stage.below(0, 2) == 0 {
                self.stage.restart_stopped();
            }
            self.stage.run_for(1, 3_000)?;
            let node = self.any_node();
            let response = self.post(format!("/cluster/allow-stop?node={node}"));
            // Without a grant, the node counted as down, and it may have returned since.
            if response.contains(r#""expires_in_ms":6"#) && self.stage.cluster.is_running(node) {
                self.stage.cluster.stop(node);
                self.check_writes(&view, &format!("node {node} was allowed to stop"))?;
            }
        }
        Ok(())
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
        for partition in
            view.partitions.iter().filter(|partition| partition.replicas.contains(&node))
        {
            let shown =
                &partition.replicas[..partition.replicas.len() - usize::from(partition.has_spare)];
            let free = Vec::from_iter(others.iter().filter(|other| !shown.contains(other)));
            let new = self.pick(&free).expect("there are enough nodes");
            let nodes = shown.iter().map(|old| if *old == node { *new } else { *old } as i32);
            self.assign(&partition.topic, partition.number as i32, nodes.collect());
        }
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
        let rejects = |partition: &&Placed| !(0..20).any(|_| self.accepts(partition, OUTAGE));
        match view.partitions.iter().filter(is_tolerant).find(rejects) {
            Some(partition) => Err(format!("UNSERVED: {partition:?} rejects writes after {event}")),
            None => Ok(()),
        }
    }
}
