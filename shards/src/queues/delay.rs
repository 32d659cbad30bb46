//! Decides up to which offset a queue's records have waited for `share.delivery.delay.ms`.
//!
//! Producers choose timestamps, so the leader notes when the high watermark has passed each offset,
//! in about a thousand steps for each delay. A few of those are stored with the window. Other
//! records from before the load count as new, unless a broker has stamped their batches. No
//! record is due early. On the queue's shard.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use net::batch::{BatchHeader, TimestampType as Stamp};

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
        if std::mem::replace(&mut seen, end) < end {
            queue.wake();
        }
        while let Some(&(_, end)) = arrivals.front().filter(|(time, _)| time + delay_ms <= now) {
            queue.note_due(end);
            arrivals.pop_front();
        }
        let due = sleep(arrivals.front().map_or(delay_ms.max(60_000), |it| it.0 + delay_ms - now));
        let arrival = async {
            let find = |group| queue.broker.partition_table().find(group);
            fetch::wait(&find, vec![reads::item(queue, seen, false)]).await;
            sleep(step).await;
        };
        rt::either(rt::either(due, arrival), rescheduled).await;
    }
}

/// What the window's notes and the timestamps say about the records that are in the log already.
async fn earlier_arrivals(queue: &Queue, delay_ms: i64) -> VecDeque<Arrival> {
    let now = now_ms(queue);
    let noted = queue.look(|it| it.notebook.arrivals(queue.broker.shard().now()));
    let mut arrivals =
        Vec::from_iter(noted.iter().flatten().map(|(age, end)| (now + 1 - age, *end)));
    if queue.partition.borrow().config().timestamp_type == TimestampType::LogAppendTime {
        arrivals.extend(stamped_arrivals(queue, delay_ms).await);
    }
    arrivals.sort_unstable();
    arrivals.into()
}

/// Any node may have stamped a batch, so its age is measured on the slowest clock.
async fn stamped_arrivals(queue: &Queue, delay_ms: i64) -> Vec<Arrival> {
    let wall_ms = queue.broker.nodes().slowest_clock_ms(queue.broker.shard());
    let (now, end) = (now_ms(queue), queue.partition.borrow().high_watermark());
    let (mut arrivals, mut known_end) = (Vec::new(), queue.settings().rules.due_end);
    for age in (1..=SEARCHES).rev().map(|it| it * delay_ms / SEARCHES) {
        if known_end >= end {
            break;
        }
        let Ok(hit) = search(&queue.partition, (wall_ms - age).max(0), end).await else { continue };
        let older_end = hit.map_or(end, |hit| hit.offset.0.min(end));
        if older_end > known_end {
            known_end = older_end;
            arrivals.extend(stamped_batch(queue, older_end - 1).await.map(|it| {
                let age = wall_ms.saturating_sub(it.max_timestamp).clamp(0, delay_ms + 1);
                (now + 1 - age, it.next_offset().min(end))
            }));
        }
    }
    arrivals
}

/// The batch at this offset, if a broker has stamped it. The topic may have had its producers' timestamps before.
async fn stamped_batch(queue: &Queue, offset: i64) -> Option<BatchHeader> {
    let (find, item) =
        (|group| queue.broker.partition_table().find(group), || reads::item(queue, offset, false));
    // It may be only in the bucket.
    fetch::wait(&find, vec![item()]).await;
    let header = BatchHeader::parse(reads::read(queue, item(), 1).await.records.first()?).ok()?;
    let is_stamped = header.timestamp_type() == Stamp::LogAppendTime || header.is_control();
    (is_stamped && header.max_timestamp > 0).then_some(header)
}

fn now_ms(queue: &Queue) -> i64 {
    (queue.broker.shard().now().as_nanos() / 1_000_000) as i64
}
