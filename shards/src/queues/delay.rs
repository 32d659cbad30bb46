//! Decides up to which offset a queue's records have waited for `share.delivery.delay.ms`.
//!
//! Producers choose timestamps, so the leader notes when the high watermark has passed each offset,
//! in about a thousand steps for each delay. A few of those are stored with the window. Other
//! records from before the load count as new, unless the topic has the broker's timestamps. No
//! record is due early. On the queue's shard.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use super::queue::Queue;
use super::reads;
use crate::config::topic::TimestampType;
use crate::fetch;
use crate::shard::replicas::time_search::search;

const STEPS: i64 = 1000;
const STEP_MIN_MS: i64 = 10;
/// The searches by timestamp, which are spread over the delay.
const SEARCHES: i64 = 16;

/// A time of the shard's monotonic clock in milliseconds, and an offset below which all records
/// had arrived by then.
type Arrival = (i64, i64);

/// Returns when the queue has closed.
pub(super) async fn follow(queue: &Rc<Queue>) {
    while queue.is_open() {
        let rescheduled = queue.rescheduled.notified();
        match queue.settings().delay_ms {
            0 => rescheduled.await,
            delay_ms => follow_arrivals(queue, earlier_arrivals(queue, delay_ms).await).await,
        }
    }
}

/// Returns when the queue has closed, or has no delay.
async fn follow_arrivals(queue: &Rc<Queue>, mut arrivals: VecDeque<Arrival>) {
    let (shard, mut seen) = (queue.broker.shard(), 0);
    let sleep = |ms: i64| shard.sleep(Duration::from_millis(ms as u64));
    while queue.is_open() && queue.settings().delay_ms > 0 {
        let (delay_ms, now) = (queue.settings().delay_ms, now_ms(queue));
        let rescheduled = queue.rescheduled.notified();
        let step = (delay_ms / STEPS).max(STEP_MIN_MS);
        let (time, end) = ((now / step + 1) * step, queue.partition.borrow().high_watermark());
        // A longer delay had longer steps.
        arrivals.iter_mut().rev().take_while(|it| it.0 > time).for_each(|it| it.0 = time);
        match arrivals.back_mut() {
            _ if end <= seen => {}
            Some(last) if last.0 == time => last.1 = end,
            _ => arrivals.push_back((time, end)),
        }
        seen = end;
        while let Some(&(_, end)) = arrivals.front().filter(|(time, _)| time + delay_ms <= now) {
            queue.note_due(end);
            arrivals.pop_front();
        }
        let due = sleep(arrivals.front().map_or(delay_ms.max(60_000), |it| it.0 + delay_ms - now));
        let arrival = async {
            let find = |group| queue.broker.find_partition(group);
            fetch::wait(&find, vec![reads::item(queue, seen, false)]).await;
            sleep(step).await;
        };
        rt::either(rt::either(due, arrival), rescheduled).await;
    }
}

/// What the window's notes and the timestamps say about the records that are in the log already.
async fn earlier_arrivals(queue: &Queue, delay_ms: i64) -> VecDeque<Arrival> {
    let (now, wall_ms) = (now_ms(queue), queue.broker.shard().wall_ms());
    let noted = queue.look(|it| it.notebook.arrivals(queue.broker.shard().now()));
    let mut arrivals =
        Vec::from_iter(noted.iter().flatten().map(|(age, end)| (now + 1 - age, *end)));
    if queue.partition.borrow().config().timestamp_type == TimestampType::LogAppendTime {
        let end = queue.partition.borrow().high_watermark();
        for age in (1..=SEARCHES).map(|it| it * delay_ms / SEARCHES) {
            if let Ok(hit) = search(&queue.partition, (wall_ms - age).max(0), end).await {
                arrivals.push((now - age, hit.map_or(end, |hit| hit.offset.0.min(end))));
            }
        }
    }
    arrivals.sort_unstable();
    arrivals.into()
}

fn now_ms(queue: &Queue) -> i64 {
    (queue.broker.shard().now().as_nanos() / 1_000_000) as i64
}
