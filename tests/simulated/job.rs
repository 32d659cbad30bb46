//! A node that runs one task and keeps its result: a client, an operator's command, a check.
//!
//! The node has one shard, and is never restarted.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use rt::sim::{NodeId, Simulation};
use rt::Shard;

pub struct Job<T> {
    pub node: NodeId,
    result: Rc<RefCell<Option<T>>>,
}

impl<T: 'static> Job<T> {
    /// The task begins when the simulation runs.
    pub fn start(
        sim: &Simulation,
        name: &str,
        task: impl AsyncFnOnce(Shard) -> T + 'static,
    ) -> Self {
        let (task, result) = (Cell::new(Some(task)), Rc::new(RefCell::new(None)));
        let slot = result.clone();
        let node = sim.add_node(name, 1, move |shard| {
            let (task, slot) = (task.take().expect("a job starts once"), slot.clone());
            async move { drop(slot.replace(Some(task(shard).await))) }
        });
        Job { node, result }
    }

    pub fn is_done(&self) -> bool {
        self.result.borrow().is_some()
    }

    /// The result, if the task has ended.
    pub fn take(self) -> Option<T> {
        self.result.take()
    }

    /// Runs the simulation until the task ends, which must be within the limit.
    #[track_caller]
    pub fn finish(self, sim: &Simulation, limit: Duration) -> T {
        sim.run_until(|_| self.is_done(), limit);
        self.take().expect("STUCK: a client waits for ever")
    }
}
