//! A drill in which the balancer evens out the cluster, while nodes and controllers fail in its steps.
//!
//! It must converge, begin nothing while a node is down, return no replica to a node, keep the racks,
//! leave a manual topic and a cordoned node alone, and keep the partitions writable.

use std::collections::{BTreeMap, BTreeSet};

use super::commands::View;
use super::kinds::Kind;
use super::{Operator, PROBE};
use crate::cluster::clients::{self, TOPIC};
use crate::cluster::faults::PARTITIONS;
use crate::seeds::for_seeds;

const UNEVEN: &str = "uneven";
const MANUAL: &str = "manual";
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const LOOKS_MAX: usize = 500;

/// Where the partitions are to be, and which nodes they have left.
#[derive(Default)]
struct Watch {
    nodes: BTreeMap<(String, usize), BTreeSet<usize>>,
    left: BTreeSet<((String, usize), usize)>,
    racks: usize,
    cordoned: Option<usize>,
}

impl Watch {
    /// Returns whether a replica has moved since the last view.
    fn follow(&mut self, view: &View) -> Result<bool, String> {
        let reassignments = self.left.len();
        for partition in &view.partitions {
            // A view can fall between the two requests from which it is made.
            let now =
                BTreeSet::from_iter(partition.target.clone().unwrap_or(partition.replicas.clone()));
            let name = (partition.topic.clone(), partition.number);
            let before = self.nodes.entry(name.clone()).or_insert(now.clone());
            let Some(&new) = now.difference(before).next().filter(|_| now.len() == before.len())
            else {
                continue;
            };
            let racks = |nodes: &BTreeSet<usize>| {
                BTreeSet::from_iter(nodes.iter().map(|node| node % self.racks)).len()
            };
            let faults = [
                (partition.topic == MANUAL, "was placed by hand"),
                (self.cordoned == Some(new), "has moved to a cordoned node"),
                (self.left.contains(&(name.clone(), new)), "has returned to a node"),
                (racks(&now) < racks(before), "has lost a rack"),
            ];
            if let Some((_, fault)) = faults.iter().find(|(applies, _)| *applies) {
                return Err(format!("MISPLACED: {partition:?} {fault}; it was on {before:?}"));
            }
            self.left.extend(before.difference(&now).map(|node| (name.clone(), *node)));
            *before = now;
        }
        Ok(self.left.len() > reassignments)
    }
}

impl Operator {
    /// Returns the number of replicas that have moved.
    pub(super) fn balance(&mut self) -> Result<usize, String> {
        // A corrupt replica makes the balancer wait, and the cluster moves it by itself.
        if !self.ledger.borrow().flaws.is_empty() {
            return Ok(0);
        }
        let mut watch = self.unbalance()?;
        let mut faults = 2;
        for _ in 0..LOOKS_MAX {
            self.stage.run_for(500, 1_500)?;
            let Some(view) = self.view() else { continue };
            if watch.follow(&view)? {
                self.check_writes(&view, "a step of the balancer")?;
                if faults > 0 && self.stage.below(0, 1) == 0 {
                    faults -= 1;
                    self.fail_while_balancing(&mut watch)?;
                }
            }
            let status = self.http("GET", "/cluster/balancer".to_owned());
            if ["balanced", "limited"]
                .iter()
                .any(|state| status.contains(&format!(r#""state":"{state}""#)))
            {
                self.configure(
                    self.any_node(),
                    (BROKER_RESOURCE, String::new()),
                    "auto.balance.enable",
                    "false",
                );
                watch.cordoned.inspect(|node| self.cordon(*node, ""));
                return self.check_even(&watch).map(|()| watch.left.len());
            }
        }
        Err(format!(
            "UNBALANCED: it does not converge: {}",
            self.http("GET", "/cluster/balancer".to_owned())
        ))
    }

    fn unbalance(&mut self) -> Result<Watch, String> {
        let nodes = self.nodes();
        let first = Vec::from_iter(nodes[..3].iter().map(|node| *node as i32));
        let asked = nodes[0];
        self.stage.cluster.ask(async move |client| {
            let topics = [(UNEVEN, 8), (MANUAL, 1)]
                .map(|(name, count)| requests::placed_topic(name, count, &first));
            let created = client.call(asked, &requests::create_topics(topics, 30_000), 7).await;
            assert!(created.topics.iter().all(|topic| topic.error_code == 0), "{created:?}");
        });
        for topic in [UNEVEN, TOPIC, PROBE] {
            self.configure(asked, (TOPIC_RESOURCE, topic.into()), "auto.balance", "true");
        }
        let cordoned = nodes.get(4).copied().inspect(|node| self.cordon(*node, "*"));
        let racks = self.settings.borrow().racks.unwrap_or(usize::MAX);
        let mut watch = Watch { racks, cordoned, ..Watch::default() };
        watch.follow(&self.calm()?)?;
        self.stage.begin_lull();
        // Copies then last long enough for faults to meet them.
        self.configure(
            asked,
            (BROKER_RESOURCE, String::new()),
            "auto.balance.bytes.per.second",
            "100000",
        );
        self.configure(asked, (BROKER_RESOURCE, String::new()), "auto.balance.enable", "true");
        Ok(watch)
    }

    fn cordon(&self, node: usize, directories: &'static str) {
        self.configure(node, (BROKER_RESOURCE, node.to_string()), "cordoned.log.dirs", directories);
    }

    fn configure(
        &self,
        asked: usize,
        (kind, name): (i8, String),
        key: &'static str,
        value: &'static str,
    ) {
        let code = self
            .stage
            .cluster
            .ask(async move |client| client.alter(asked, (kind, &name), key, value).await);
        assert_eq!(code, 0, "{key}={value}");
    }

    fn fail_while_balancing(&mut self, watch: &mut Watch) -> Result<(), String> {
        if self.stage.below(0, 3) == 0 {
            self.note("all nodes fail while the cluster balances");
            self.stage.crash_all()?;
        } else {
            let node = self.any_node();
            self.note(format!("node {node} fails while the cluster balances"));
            self.stage.cluster.crash(node, self.stage.kind());
            self.stage.run_for(5_000, 5_000)?;
            let before = self.view().map(|view| watch.follow(&view)).transpose()?;
            self.stage.run_for(8_000, 8_000)?;
            if let Some(view) = self.view() {
                if watch.follow(&view)? && before.is_some() {
                    return Err(format!("RESTLESS: a replica has moved while node {node} is down"));
                }
                self.check_writes(
                    &view,
                    &format!("node {node} failed while the cluster balanced"),
                )?;
            }
        }
        self.calm().map(|_| self.stage.begin_lull())
    }

    /// Shared racks can prevent even counts.
    fn check_even(&self, watch: &Watch) -> Result<(), String> {
        let of_clients = watch.nodes.iter().filter(|((topic, _), _)| !topic.starts_with("__"));
        let open = self.nodes().into_iter().filter(|node| Some(*node) != watch.cordoned);
        let counts = BTreeSet::from_iter(
            open.map(|node| of_clients.clone().filter(|(_, nodes)| nodes.contains(&node)).count()),
        );
        match counts
            .last()
            .zip(counts.first())
            .is_some_and(|(most, least)| most - least > 1.max(most / 5))
            && watch.racks == usize::MAX
        {
            true => Err(format!("UNBALANCED: it has ended with {:?}", watch.nodes)),
            false => Ok(()),
        }
    }
}

#[test]
fn the_balancer_converges_under_faults() {
    for_seeds(1, |seed| {
        let kinds = [vec![Kind::Spares], vec![Kind::Racks], vec![]][seed as usize % 3].clone();
        let mut operator = Operator::new(seed, 5, kinds, None);
        let mut run = || {
            operator.stage.run_for(3_000, 3_000)?;
            operator.calm()?;
            assert!(operator.balance()? > 0, "seed {seed}: nothing has moved");
            operator.calm()?;
            operator.stage.settle()?;
            operator
                .stage
                .audit(async |client, history| clients::audit(client, history, PARTITIONS).await)
        };
        run().unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    });
}
