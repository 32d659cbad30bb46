//! A closed-loop load that costs the client almost nothing, so that the broker is the limit.
//!
//! One thread serves all connections. Each producer sends the same prebuilt request to one partition again and again,
//! and each consumer follows the end of one partition. Any error code ends the load.

mod link;
mod requests;

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use net::compress::Codec;
use rustix::buffer::spare_capacity;
use rustix::event::{epoll, Timespec};
use rustix::fd::OwnedFd;
use rustix::time::{clock_gettime, ClockId};

use crate::error::PerfError;
use link::Link;
pub(crate) use requests::frame;

/// The load ends if no response arrives for this long.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const WAIT_MAX: Timespec = Timespec { tv_sec: 0, tv_nsec: 10_000_000 };

/// What is sent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub partitions: usize,
    /// Producer `n` writes to partition `n` modulo their number, with `acks=all`.
    pub producers: usize,
    pub in_flight: usize,
    /// Of each request, which has one batch.
    pub records: usize,
    pub record_bytes: usize,
    pub codec: Codec,
    pub has_consumers: bool,
}

/// What happened in a period.
pub(crate) struct Period {
    pub took: Duration,
    pub client_cpu: Duration,
    /// Acknowledged Produce requests, and their latencies.
    pub latency_us: Histogram<u64>,
    pub consumed_records: u64,
}

pub(crate) struct Load {
    links: Vec<Link>,
    poller: OwnedFd,
}

impl Load {
    /// The topic must exist and be empty, and this broker must lead all its partitions.
    pub(crate) fn open(broker: &str, topic: &str, shape: Shape) -> Result<Load, PerfError> {
        let (batch, mut links) = (requests::batch(&shape)?, Vec::new());
        for producer in 0..shape.producers {
            let request = requests::produce(topic, producer % shape.partitions, &batch)?;
            links.push(Link::producer(broker, request, shape.in_flight)?);
        }
        for partition in (0..shape.partitions).filter(|_| shape.has_consumers) {
            links.push(Link::consumer(broker, topic, partition)?);
        }
        let poller = epoll::create(epoll::CreateFlags::CLOEXEC).map_err(failed)?;
        let interest = epoll::EventFlags::IN | epoll::EventFlags::OUT | epoll::EventFlags::ET;
        for (number, link) in (0..).zip(&links) {
            epoll::add(&poller, &link.stream, epoll::EventData::new_u64(number), interest)
                .map_err(failed)?;
        }
        Ok(Load { links, poller })
    }

    /// Runs the load for this long. The requests in flight count in the next period.
    pub(crate) fn run_for(&mut self, time: Duration) -> Result<Period, PerfError> {
        let (began, cpu_before) = (Instant::now(), thread_cpu());
        let mut period = Period {
            took: Duration::ZERO,
            client_cpu: Duration::ZERO,
            latency_us: crate::load::histogram(),
            consumed_records: 0,
        };
        let mut events = Vec::with_capacity(self.links.len());
        while period.took < time || period.latency_us.is_empty() {
            events.clear();
            epoll::wait(&self.poller, spare_capacity(&mut events), Some(&WAIT_MAX))
                .map_err(failed)?;
            for event in &events {
                let (link, flags) = (&mut self.links[event.data.u64() as usize], event.flags);
                if flags != epoll::EventFlags::OUT {
                    link.receive(&mut period)?;
                }
                link.send()?;
            }
            period.took = began.elapsed();
            if period.latency_us.is_empty() && period.took > SILENCE_MAX {
                return Err(PerfError::Late(format!("no acknowledgement within {SILENCE_MAX:?}")));
            }
        }
        period.client_cpu = thread_cpu() - cpu_before;
        Ok(period)
    }
}

pub(crate) fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("a time that is not negative")
}

fn failed(error: rustix::io::Errno) -> PerfError {
    PerfError::io("epoll")(error.into())
}
