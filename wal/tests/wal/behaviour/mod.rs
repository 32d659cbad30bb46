//! What the log does, in the simulator, by subject.

mod corruption;
mod disk_faults;
mod kept;
mod reads;
mod records;
mod throttling;

use std::cell::RefCell;
use std::rc::Rc;

use rt::sim::{NodeId, SimOptions, Simulation};
use rt::Shard;

type Shared<T> = Rc<RefCell<T>>;

/// A simulation with one node that runs `body` at each start.
fn simulation<F>(seed: u64, body: impl Fn(Shard) -> F + 'static) -> (Simulation, NodeId)
where
    F: std::future::Future<Output = ()> + 'static,
{
    let sim = Simulation::new(seed, SimOptions::default());
    let node = sim.add_node("node", 1, body);
    (sim, node)
}
