//! Keeps the long loops of monitoring from delaying the clients of their shard.

use std::pin::pin;

use rt::Shard;

/// The number of steps after which a loop lets other tasks run.
const STEPS_AT_ONCE: usize = 96;

/// Counts the steps of a loop.
pub struct Pace<'a> {
    shard: &'a Shard,
    steps: usize,
}

impl Pace<'_> {
    pub fn on(shard: &Shard) -> Pace<'_> {
        Pace { shard, steps: 0 }
    }

    pub async fn step(&mut self) {
        self.steps(1).await;
    }

    /// Lets all other tasks of the shard go first, if it is time for that.
    pub async fn steps(&mut self, count: usize) {
        self.steps += count;
        if self.steps >= STEPS_AT_ONCE {
            self.steps = 0;
            self.shard.in_background(|| true, pin!(std::future::ready(()))).await;
        }
    }
}
