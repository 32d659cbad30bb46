//! How a long task lets the other tasks of its shard run, since nothing can interrupt it.
//!
//! [`Shard::yield_now`] goes to the end of the run queue, and [`Shard::yield_until_idle`] also waits
//! in the background queue. A [`Yielder`] decides when, for a loop whose steps are too short to yield
//! after each. It counts work and reads no clock, so the simulator yields at the same points.

use std::future::Future;
use std::pin::pin;
use std::task::Poll;

use crate::Shard;

/// The steps after which a loop in the background yields.
const BACKGROUND_STEPS_MAX: usize = 96;

/// Counts the steps of a loop, in a unit that the loop chooses, such as partitions or bytes.
pub struct Yielder<'a> {
    shard: &'a Shard,
    is_background: bool,
    steps_max: usize,
    /// Since the last yield.
    steps: usize,
}

impl Yielder<'_> {
    /// For work that somebody waits for. It goes to the end of the run queue after `steps_max` steps.
    pub fn new(shard: &Shard, steps_max: usize) -> Yielder<'_> {
        Yielder { shard, is_background: false, steps_max, steps: 0 }
    }

    /// For monitoring, which must not delay clients. A step is about the work for one partition.
    /// It waits in the background queue, and so never in the simulator, which has none.
    pub fn in_background(shard: &Shard) -> Yielder<'_> {
        Yielder { shard, is_background: true, steps_max: BACKGROUND_STEPS_MAX, steps: 0 }
    }

    /// Counts one step, and yields if it is time.
    pub fn step(&mut self) -> impl Future<Output = ()> {
        self.steps(1)
    }

    /// Counts these steps, and yields if it is time.
    #[inline]
    pub async fn steps(&mut self, count: usize) {
        self.steps += count;
        if self.steps >= self.steps_max {
            self.steps = 0;
            match self.is_background {
                true => self.shard.in_background(|| true, pin!(std::future::ready(()))).await,
                false => self.shard.yield_now().await,
            }
        }
    }
}

impl Shard {
    /// Lets all other runnable tasks of the shard run first.
    pub async fn yield_now(&self) {
        let mut yielded = false;
        std::future::poll_fn(|context| {
            if std::mem::replace(&mut yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// Yields, and then waits as [`Shard::in_background`] does, so a busy shard still resumes it. For
    /// housekeeping: after a mere yield, each step of a request would wait for another step of the caller.
    pub async fn yield_until_idle(&self) {
        self.yield_now().await;
        self.in_background(|| true, pin!(std::future::ready(()))).await;
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    fn yields(future: impl Future) -> usize {
        let mut future = pin!(future);
        let mut context = Context::from_waker(Waker::noop());
        (0..100).take_while(|_| future.as_mut().poll(&mut context).is_pending()).count()
    }

    #[test]
    fn a_loop_yields_once_when_it_reaches_its_limit() {
        crate::sim::run(1, |shard| async move {
            let mut yielder = Yielder::new(&shard, 3);
            assert_eq!([(); 6].map(|()| yields(yielder.step())), [0, 0, 1, 0, 0, 1]);
            let yielded = [10, 2, 0, 1].map(|count| yields(yielder.steps(count)));
            assert_eq!(yielded, [1, 0, 0, 1], "an excess is not carried over");
        });
    }

    #[test]
    fn the_simulator_has_no_background_queue() {
        crate::sim::run(1, |shard| async move {
            assert_eq!(yields(Yielder::in_background(&shard).steps(BACKGROUND_STEPS_MAX)), 0);
            assert_eq!(yields(shard.yield_until_idle()), 1);
        });
    }
}
