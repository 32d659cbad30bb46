//! The real broker under the simulator. `docs/internals/testing.md` explains it.

mod admin;
mod audit;
mod faults;
mod history;
mod members;
mod mutations;
mod offsets;
mod producers;
mod readers;
mod scenario;
mod wire;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::length::short_or_long;
use scenario::{Faults, Report};

/// Seeds of the long variant.
const SEEDS: u64 = 14;
/// The first so many of them run twice, with equal traces.
const TWICE: u64 = 2;
/// So many seeds together must come to everything that can happen.
const ALL_HAPPENS: u64 = 100;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// What a number of seeds came to.
#[derive(Default)]
struct Tally {
    sum: Report,
    seeds: u64,
    failed: u64,
}

fn run_seed(seed: u64, twice: bool, tally: &Mutex<Tally>) {
    let outcome = scenario::run(seed, Faults::All, None);
    let again = twice.then(|| scenario::run(seed, Faults::All, None));
    let mut tally = tally.lock().expect("no panic while it is held");
    tally.seeds += 1;
    let differs = again.is_some_and(|again| again != outcome);
    match outcome {
        Ok(report) if !differs => tally.sum.add(&report),
        outcome => {
            tally.failed += 1;
            match outcome {
                Ok(_) => println!("seed {seed}: a second run has another trace"),
                Err(violation) => println!("seed {seed}: {violation}"),
            }
            println!(
                "replay with: CHRONIK_SEED={seed} cargo test --test simulated \
                 simulation::acknowledged -- --nocapture"
            );
        }
    }
}

/// `CHRONIK_SEED` is the first seed and `CHRONIK_SEEDS` how many to run; `CHRONIK_THREADS` how
/// many run at once, by default one per core. After `CHRONIK_SECONDS` no further seed begins.
#[test]
fn acknowledged_records_survive_every_fault() {
    let asked = number("CHRONIK_SEED").is_some() || number("CHRONIK_SEEDS").is_some();
    let first = number("CHRONIK_SEED").unwrap_or(0);
    let count = number("CHRONIK_SEEDS").unwrap_or(if asked { 1 } else { short_or_long(3, SEEDS) });
    let end = number("CHRONIK_SECONDS").map(|limit| Instant::now() + Duration::from_secs(limit));
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let threads = number("CHRONIK_THREADS").unwrap_or(cores).max(1);
    let twice = if asked { 0 } else { TWICE };
    let (next, tally) = (AtomicU64::new(0), Mutex::new(Tally::default()));
    let work = || loop {
        let at = next.fetch_add(1, Ordering::Relaxed);
        if at >= count || end.is_some_and(|end| Instant::now() >= end) {
            break;
        }
        run_seed(first + at, at < twice, &tally);
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    let tally = tally.into_inner().expect("every thread has ended");
    for (name, count) in tally.sum.counts() {
        println!("{count:>12} {name}");
        assert!(tally.seeds < ALL_HAPPENS || count > 0, "no seed came to {name}");
    }
    println!("{:>12} seeds", tally.seeds);
    assert_eq!(tally.failed, 0, "of {} seeds failed", tally.seeds);
}
