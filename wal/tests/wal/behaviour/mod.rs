//! What the log does, in the simulator, by subject.

mod damage;
mod disk_faults;
mod kept;
mod pacing;
mod reads;
mod records;

use std::cell::RefCell;
use std::rc::Rc;

use rt::sim::{NodeId, World, WorldOptions};
use rt::Shard;

type Shared<T> = Rc<RefCell<T>>;

/// A world with one node that runs `body` at each start.
fn world<F>(seed: u64, body: impl Fn(Shard) -> F + 'static) -> (World, NodeId)
where
    F: std::future::Future<Output = ()> + 'static,
{
    let world = World::new(seed, WorldOptions::default());
    let node = world.add_node("node", 1, body);
    (world, node)
}
