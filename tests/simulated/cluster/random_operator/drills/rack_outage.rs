//! A drill in which a topic gets partitions while a rack is down. Once the rack is back, each must
//! reach it, although nodes and controllers fail meanwhile, and balancing is off.

use std::collections::BTreeSet;

use rt::sim::CrashKind;

use super::{Kind, Operator, Placed};
use crate::cluster::clients;
use crate::cluster::faults::PARTITIONS;
use crate::seeds::for_seeds;

const GROWN: &str = "grown";
const RACKS: usize = 3;
/// Node 1, which gets the requests, is in another one.
const LOST_RACK: usize = 2;
const LOOKS_MAX: usize = 300;

impl Operator {
    /// Returns whether any partition was badly spread.
    pub(super) fn rack_outage(&mut self) -> Result<bool, String> {
        let nodes = self.stage.nodes;
        let has_racks = self.settings.borrow().racks == Some(RACKS) && nodes > RACKS;
        // A corrupt replica makes the balancer wait.
        let is_sound = self.nodes().len() == nodes && self.ledger.borrow().flaws.is_empty();
        if !has_racks || !is_sound || self.mutation.is_some() || self.calm()?.members.len() < nodes
        {
            return Ok(false);
        }
        self.stage.begin_lull();
        self.stage.cluster.ask(async |client| client.create(1, GROWN, 1, RACKS as i16).await);
        for node in (1..=nodes).filter(|node| node % RACKS == LOST_RACK) {
            self.stage.cluster.crash(node, CrashKind::Kill);
        }
        self.stage.run_for(1_000, 8_000)?;
        let code = self.stage.cluster.ask(async |client| {
            let request = requests::create_partitions(GROWN, 5, 5_000);
            client.call(1, &request, 3).await.results[0].error_code
        });
        self.note(format!("a topic gets partitions while rack {LOST_RACK} is down: {code}"));
        let was_concentrated = self.calm()?.partitions.iter().any(is_concentrated);
        self.await_spread()?;
        self.calm().map(|_| was_concentrated)
    }

    fn await_spread(&mut self) -> Result<(), String> {
        let mut faults = 2;
        self.stage.begin_lull();
        for _ in 0..LOOKS_MAX {
            self.stage.run_for(500, 1_500)?;
            let Some(view) = self.view() else { continue };
            let is_reassigning = view.partitions.iter().any(|it| it.target.is_some());
            if !is_reassigning && !view.partitions.iter().any(is_concentrated) {
                return Ok(());
            }
            if faults > 0 && (is_reassigning || self.stage.below(0, 30) == 0) {
                faults -= 1;
                let node = self.any_node();
                self.note(format!("node {node} fails while partitions are to be spread"));
                self.stage.cluster.crash(node, self.stage.kind());
                self.calm()?;
                self.stage.begin_lull();
            }
        }
        let status = self.http("GET", "/cluster/balancer".to_owned());
        Err(format!("CONCENTRATED: partitions do not reach the rack that was down: {status}"))
    }
}

fn is_concentrated(partition: &Placed) -> bool {
    let racks = BTreeSet::from_iter(partition.replicas.iter().map(|node| node % RACKS));
    partition.topic == GROWN && partition.number > 0 && racks.len() < RACKS
}

#[test]
fn partitions_reach_a_rack_that_returns_under_faults() {
    for_seeds(1, |seed| {
        let mut operator = Operator::new(seed, 4 + seed as usize % 2, vec![Kind::Racks], None);
        let mut run = || {
            operator.stage.run_for(3_000, 3_000)?;
            assert!(operator.rack_outage()?, "seed {seed}: no partition was badly spread");
            operator.stage.settle()?;
            operator
                .stage
                .audit(async |client, history| clients::audit(client, history, PARTITIONS).await)
        };
        run().unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    });
}
