//! The load generator: `driver` does the I/O for the clients of all workloads.
//!
//! The workloads are `light`, `keyed`, `failover`, and that of `loadgen`, which [`run`] starts with
//! a thread for each `producer` and `consumer`. In a paced load, every record has a time at which
//! it is due, whatever the broker does, and its latency counts from there ("coordinated omission"
//! is what happens otherwise). All threads share one clock; what comes before the warm-up is over
//! is sent and not counted.

mod clock;
mod consumer;
mod driver;
mod encode;
pub(crate) mod failover;
pub(crate) mod keyed;
pub mod leaders;
pub(crate) mod light;
mod link;
mod options;
mod period;
mod producer;
mod replay;
mod report;
pub mod topics;
mod window;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use hdrhistogram::Histogram;

use crate::error::PerfError;
use crate::process::{self, Usage};
use clock::Clock;
use consumer::{Consumed, Consumer};
use producer::Produced;

pub use clock::Schedule;
pub use driver::{Client, Next};
pub use encode::check_produced;
pub use options::{command, Options};
pub use period::Period;
pub use replay::{Check, Replay};
pub use report::{Latency, Report};

/// Time for all threads to be ready before the first record is due.
const START_DELAY: Duration = Duration::from_millis(50);
/// How often the broker's memory is looked at.
const SAMPLE_EVERY: Duration = Duration::from_millis(50);
/// Latencies above this many microseconds count as this many.
const LATENCY_MAX_US: u64 = 600_000_000;

/// Microseconds with three digits.
pub(crate) fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_MAX_US, 3).expect("constant bounds")
}

/// Runs a load to its end.
pub fn run(options: &Options) -> Result<Report, PerfError> {
    let leaders = topics::prepare(options)?;
    let led = leaders.by_address();
    if led.len() > 1 && (options.keys > 0 || options.consumers > 0) {
        let text = "keys and consumers need a broker that leads all partitions of the load";
        return Err(PerfError::Unfit(text.to_owned()));
    }
    let topics = options.topic_names();
    let clock = Clock::start();
    let stop = AtomicBool::new(false);
    // Consumers look up where they start before the first record is sent.
    let start_ns = clock.now_ns() + Duration::as_nanos(&START_DELAY) as u64;
    let reading = options.consumers * options.groups;
    let start_ns = start_ns + reading as u64 * 1_000_000;
    let measure_from_ns = start_ns + options.warm_up.as_nanos() as u64;
    let end_ns = measure_from_ns + options.duration.as_nanos() as u64;
    let (topics, stop) = (&topics[..], &stop);
    let consuming =
        consumer::Plan { options, topics, clock, start_ns, measure_from_ns, end_ns, stop };
    let producing = producer::Plan { options, topics, clock, measure_from_ns, end_ns };
    let mut consumers = Vec::new();
    for nth in 0..reading {
        consumers.push(Consumer::open(&consuming, nth % options.consumers)?);
    }
    thread::scope(|scope| {
        let consumers: Vec<_> =
            consumers.into_iter().map(|consumer| scope.spawn(move || consumer.run())).collect();
        let count = options.producers * led.len();
        let producers: Vec<_> = (0..options.producers)
            .flat_map(|nth| led.iter().map(move |led| (nth, led)))
            .enumerate()
            .map(|(place, (nth, led))| {
                let schedule =
                    Schedule::share(start_ns, options.rate, options.records, place, count);
                scope.spawn(move || producer::run(&producing, schedule, nth, led))
            })
            .collect();
        let busy = || match producers.is_empty() {
            true => consumers.iter().any(|consumer| !consumer.is_finished()),
            false => producers.iter().any(|producer| !producer.is_finished()),
        };
        clock.sleep_until(measure_from_ns);
        let watched = Watched::until(options.broker_pid, &clock, end_ns, busy);
        let mut produced = Produced::nothing();
        let mut failed = None;
        for producer in producers {
            match producer.join().expect("a producer does not panic") {
                Ok(one) => produced.add(&one),
                Err(error) => failed = Some(error),
            }
        }
        stop.store(true, Ordering::Release);
        let mut consumed = Consumed::nothing();
        for consumer in consumers {
            match consumer.join().expect("a consumer does not panic") {
                Ok(one) => consumed.add(&one),
                Err(error) => failed = Some(error),
            }
        }
        failed.map_or(Ok(()), Err)?;
        let window = (measure_from_ns, end_ns);
        Ok(Report::new(options, window, &produced, &consumed, watched?))
    })
}

/// What the broker used in the measured time.
#[derive(Debug, Clone, Copy)]
struct Watched {
    before: Usage,
    after: Usage,
    /// The most that was seen resident meanwhile.
    rss_max_bytes: u64,
}

impl Watched {
    /// Watches until the end, or until nobody is busy any more.
    fn until(
        pid: Option<u32>,
        clock: &Clock,
        end_ns: u64,
        busy: impl Fn() -> bool,
    ) -> Result<Option<Watched>, PerfError> {
        let before = pid.map(process::usage).transpose()?;
        let mut rss_max_bytes = 0;
        while clock.now_ns() < end_ns && busy() {
            if let Some(pid) = pid {
                rss_max_bytes = rss_max_bytes.max(process::usage(pid)?.rss_bytes);
            }
            clock.sleep_until(end_ns.min(clock.now_ns() + SAMPLE_EVERY.as_nanos() as u64));
        }
        let after = pid.map(process::usage).transpose()?;
        Ok(before.zip(after).map(|(before, after)| Watched {
            before,
            after,
            rss_max_bytes: rss_max_bytes.max(after.rss_bytes),
        }))
    }
}
