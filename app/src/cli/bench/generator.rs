//! The one loop that writes load to a lane, for the phases of `bench` and the steps of its report.
//!
//! A [`Workload`] says what is due and counts the results. The loop sends to the lane's partitions
//! round-robin, keeps the requests in flight within a window, and waits for every response.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rt::{Instant, Shard};

use super::lane::Lane;
use crate::failure::Failure;

/// As for Kafka's producers.
const IN_FLIGHT_MAX: usize = 5;

/// The load of one lane. For each request, the calls are `next_due`, `request` and `count`.
pub(crate) trait Workload {
    /// When the request after the first `sent` ones is due, or None to end the load. It is called
    /// once the window has space for that request.
    fn next_due(&mut self, sent: usize) -> Option<Instant>;

    fn request(&mut self, lane: &Lane, partition: i32) -> Result<Bytes, Failure>;

    fn count(&mut self, response: &Response);

    /// The window after a response that took this long. The first window is 1.
    fn next_window(&self, window: usize, waited: Duration, round_trip: Duration) -> usize;

    /// Whether the requests are no Produce requests, so that their responses are not decoded.
    fn is_discarded(&self) -> bool {
        false
    }
}

/// The response to a request that has succeeded.
pub(crate) struct Response {
    pub partition: i32,
    /// The offset of the batch; -1 if the broker has discarded the request.
    pub base_offset: i64,
    pub due: Instant,
    pub sent_at: Instant,
    pub received_at: Instant,
}

impl Response {
    pub(crate) fn waited(&self) -> Duration {
        self.received_at.saturating_since(self.sent_at)
    }
}

struct InFlight {
    partition: i32,
    due: Instant,
    sent_at: Instant,
}

/// Writes until the workload ends and all its requests are acknowledged.
pub(crate) async fn run(
    shard: &Shard,
    lane: &mut Lane,
    mut workload: impl Workload,
) -> Result<(), Failure> {
    let mut in_flight = VecDeque::new();
    let mut window = 1;
    let mut sent = 0;
    let mut next_due = None;
    let mut has_ended = false;
    loop {
        let has_space = in_flight.len() < window;
        if has_space && next_due.is_none() && !has_ended {
            next_due = workload.next_due(sent);
            has_ended = next_due.is_none();
        }
        let sends_at = next_due.filter(|_| has_space);
        if let Some(due) = sends_at {
            let now = shard.now();
            if due <= now {
                let partition = lane.partitions[sent % lane.partitions.len()];
                in_flight.push_back(InFlight { partition, due, sent_at: now });
                let request = workload.request(lane, partition)?;
                lane.send(request).await?;
                sent += 1;
                next_due = None;
                continue;
            }
        }
        let Some(&InFlight { partition, due, sent_at }) = in_flight.front() else {
            let Some(due) = next_due else { return Ok(()) };
            shard.sleep_until(due).await;
            continue;
        };
        let receiving = receive(lane, partition, workload.is_discarded());
        let base_offset = match sends_at {
            None => receiving.await?,
            Some(sends_at) => match shard.timeout_at(sends_at, receiving).await {
                Ok(received) => received?,
                Err(_) => continue,
            },
        };
        in_flight.pop_front();
        let response = Response { partition, base_offset, due, sent_at, received_at: shard.now() };
        window = workload.next_window(window, response.waited(), lane.round_trip);
        window = window.clamp(1, IN_FLIGHT_MAX);
        workload.count(&response);
    }
}

async fn receive(lane: &mut Lane, partition: i32, is_discarded: bool) -> Result<i64, Failure> {
    match is_discarded {
        true => lane.skip_response().await.map(|()| -1),
        false => lane.acknowledged(partition).await,
    }
}

/// Encodes one request for each partition of the lanes, so that the load itself encodes nothing.
pub(crate) fn encode_all(
    lanes: &[Lane],
    encode: impl Fn(&Lane, i32) -> Result<Bytes, Failure>,
) -> Result<BTreeMap<i32, Bytes>, Failure> {
    let mut requests = BTreeMap::new();
    for lane in lanes {
        for partition in &lane.partitions {
            requests.insert(*partition, encode(lane, *partition)?);
        }
    }
    Ok(requests)
}
