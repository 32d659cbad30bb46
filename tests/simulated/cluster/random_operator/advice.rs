//! How the operator follows the advice of the nodes, until the cluster is healthy again.

use super::commands::{Placed, View};
use super::kinds::Kind;
use super::{Operator, OTHER, PROBE};
use crate::cluster::client::{end_request, fetch_request};
use crate::cluster::clients::TOPIC;

/// How often the operator looks at a cluster without faults, a second apart, before it gives up.
const LOOKS_MAX: usize = 150;
/// In so many looks in a row the cluster must be healthy.
const CALM_LOOKS: usize = 4;

impl Operator {
    pub(super) fn follow_advice(&mut self) -> Result<(), String> {
        for (node, said) in self.stage.cluster.take_refusals() {
            let node = node as usize;
            let is_pod =
                self.settings.borrow().are_pods && said.contains("was removed from the cluster");
            self.note(format!("node {node} has ended: {said}"));
            if said.contains("with an empty data directory") {
                self.settings.borrow_mut().joins.insert(node);
                if !is_pod {
                    self.stage.cluster.wipe(node);
                    // It may have had the only replica of the other topic, and then waits for the operator.
                    if self.ledger.borrow().recovering == Some(node) && self.lost.is_none() {
                        self.lost = Some((node, self.stage.cluster.starts_of(node), true));
                    }
                }
            } else if said.contains("no room for a log file")
                && [Kind::FailedDisk, Kind::ChangeShards].iter().any(|it| self.kinds.contains(it))
            {
                // A disk that fails or returns needs new logs, and so do more shards. The operator makes space.
                self.heal();
            } else if !said.contains("is a member of the cluster already")
                && !said.contains("knows this node")
            {
                return Err(format!("ENDED: node {node}: {said}"));
            }
        }
        let recovering = self.ledger.borrow().recovering;
        if let Some(dead) = recovering.filter(|node| self.stage.cluster.is_dead(*node)) {
            let advice = self.remove(dead, "drain");
            let is_named = |node: &usize| advice.contains(&format!("remove {node} --cancel"));
            if let Some(decommissioning) = self.nodes().into_iter().find(is_named) {
                self.remove(decommissioning, "cancel");
            }
        }
        let cluster = &self.stage.cluster;
        self.lost = self.lost.filter(|(node, starts, _)| {
            cluster.starts_of(*node) == *starts && !cluster.is_dead(*node)
        });
        let Some((node, _, waits)) = self.lost else { return Ok(()) };
        let advice = match waits {
            true => self.http_at(node, "GET", "/health".to_owned()),
            false => self.remove(node, "replace"),
        };
        // Another replica has every record of the topics that are checked, so nothing may be lost.
        if advice.contains("--accept-loss") {
            self.remove(node, "replace&accept_loss=true");
        }
        Ok(())
    }

    /// Recovers the partitions that have no majority, if all members respond.
    fn recover(&mut self) {
        let reassignments = self.http("GET", "/cluster/moves".to_owned());
        if !reassignments.contains("partition recover") {
            return;
        }
        for topic in [TOPIC, OTHER, PROBE, "__consumer_offsets"] {
            let path = format!("/admin/recover-partition?topic={topic}");
            let plan = self.post(path.clone());
            let token = plan.split_once(r#""confirm":""#).map(|(_, rest)| &rest[..8]);
            if let Some(token) =
                token.filter(|_| plan.contains("outcome") && !plan.contains("silent"))
            {
                self.post(format!("{path}&confirm={token}"));
            }
        }
    }

    /// Ends the faults, and waits until all nodes are members, nothing moves, and all replicas are in sync.
    pub(super) fn calm(&mut self) -> Result<View, String> {
        let (mut calm_looks, mut seen, mut ends) = (0, String::new(), Vec::new());
        self.stage.begin_lull();
        for look in 0..LOOKS_MAX {
            self.heal();
            self.follow_advice()?;
            self.stage.restart_stopped();
            self.stage.run_for(1_000, 1_000)?;
            let status = self.http("GET", "/cluster/status".to_owned());
            if status.contains(r#""stands_by":true"#) {
                self.post("/admin/rebalance".to_owned());
            } else if status.contains("has no other node to go to") {
                self.nodes().into_iter().for_each(|node| drop(self.remove(node, "cancel")));
            }
            if status.contains(r#""maintenance":true"#)
                || status.contains(r#""allowed_to_stop":true"#)
            {
                (1..=self.stage.nodes)
                    .for_each(|node| drop(self.post(format!("/cluster/resume?node={node}"))));
                calm_looks = 0;
            }
            if look % 10 == 9 {
                self.recover();
            }
            // The other topic may have had too few replicas for an accident that the rest survive.
            let is_hit = self.nodes().len() < self.stage.nodes
                || status.contains("of topic other is offline");
            if look % 20 == 19 && is_hit {
                self.create_or_delete();
            }
            let Some(view) = self.view() else { continue };
            self.note_recovery(&view);
            let is_healthy =
                |it: &Placed| it.target.is_none() && it.in_sync.len() == it.replicas.len();
            let is_calm = view.partitions.iter().all(is_healthy)
                && status.contains(&format!(r#""reachable":{}"#, self.nodes().len()))
                && !status.contains("blocked_by")
                && !status.contains(r#""stands_by":true"#)
                && self.ledger.borrow().recovering.is_none();
            calm_looks = if is_calm { calm_looks + 1 } else { 0 };
            match calm_looks {
                1 => ends = self.ends(&view),
                CALM_LOOKS => {
                    self.stage.end_lull();
                    return self.check_in_sync(&view, ends).map(|()| view);
                }
                _ => {}
            }
            let lines = view.partitions.iter().map(|it| format!("\n{it:?}"));
            seen = format!("{status}{}", lines.collect::<String>());
        }
        let reassignments = self.http("GET", "/cluster/moves".to_owned());
        let health = |node| {
            self.http_at(node, "GET", "/health".to_owned())
                .lines()
                .last()
                .unwrap_or_default()
                .to_owned()
        };
        let health: Vec<String> = self.nodes().into_iter().map(health).collect();
        Err(format!(
            "STUCK: the cluster does not become whole: {seen}\n{reassignments}\n{}",
            health.join("\n")
        ))
    }

    /// Where the leaders say that the partitions of the topic end.
    fn ends(&self, view: &View) -> Vec<i64> {
        let of_topic = view.partitions.iter().filter(|it| it.topic == TOPIC);
        let end = |(number, leader): (usize, usize)| {
            self.ask(move |client, _| async move {
                let response = client.ask(leader, &end_request(TOPIC, number), 5).await.ok()?;
                Some(response.topics[0].partitions[0].offset)
            })
        };
        of_topic.map(|it| it.leader).enumerate().map(|it| end(it).unwrap_or(0)).collect()
    }

    /// A replica that has been shown in sync for seconds has what its leader had before.
    fn check_in_sync(&self, view: &View, ends: Vec<i64>) -> Result<(), String> {
        let of_topic = view.partitions.iter().filter(|it| it.topic == TOPIC);
        for (number, (partition, end)) in of_topic.zip(ends).enumerate() {
            for node in partition.in_sync.iter().copied() {
                let has = self.ask(move |client, _| async move {
                    let response = client
                        .ask(node, &fetch_request(TOPIC, number, (end - 1).max(0)), 11)
                        .await
                        .ok()?;
                    let told = &response.responses[0].partitions[0];
                    (told.error_code == 0).then_some(told.high_watermark)
                });
                if has.is_some_and(|has| has < end) {
                    return Err(format!("BEHIND: node {node} is in sync with {has:?} of {end} in partition {number}"));
                }
            }
        }
        Ok(())
    }
}
