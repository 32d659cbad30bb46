//! Tests over many seeds: those that must pass under every seed, and those that must reveal a
//! deliberate fault.
//!
//! A test proves that it can find a fault only if it checks the expected failure, because a broken
//! test harness fails as well. Any change of the code changes what each seed does, so a fault that
//! only few seeds reveal may be missed after the next change.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;
use std::panic::{catch_unwind, resume_unwind, AssertUnwindSafe};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::pool::panic_text;

/// At least this many seeds must reveal a deliberate fault.
const REVEALED_MIN: usize = 5;

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|error| panic!("{name}={text}: {error}")))
}

/// Appends the hash of a finished simulation to the file that `CHRONIK_HISTORIES` names, if any.
pub(super) fn record_history(trace_hash: u64) {
    let Some(path) = std::env::var_os("CHRONIK_HISTORIES") else { return };
    let line = format!("{trace_hash:016x}\n");
    let file = std::fs::File::options().create(true).append(true).open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
        panic!("CHRONIK_HISTORIES={}: {error}", path.display());
    }
}

/// Which seeds a run has, from the environment.
struct Seeds {
    range: std::ops::Range<u64>,
    /// No seed is started after this time.
    until: Option<Instant>,
    /// Somebody wants to know all seeds that fail.
    goes_on: bool,
}

impl Seeds {
    fn chosen(count: u64) -> Seeds {
        let (first, many) = (number("CHRONIK_SEED"), number("CHRONIK_SEEDS"));
        let range = match (first, many) {
            (None, None) => 0..count,
            (first, many) => {
                let first = first.unwrap_or(0);
                first..first + many.unwrap_or(1)
            }
        };
        let seconds = number("CHRONIK_SECONDS").map(Duration::from_secs);
        let until = seconds.map(|limit| Instant::now() + limit);
        Seeds { range, until, goes_on: many.is_some() }
    }
}

/// Runs `body` on all cores, for seeds `0..count`. Returns its outputs, ordered by seed. A failing
/// seed prints the command that repeats it. `test` contains the arguments of `cargo test` that
/// select the test, such as `-p chronik-wal power_cut`.
///
/// The environment variable `CHRONIK_SEED` selects another first seed, and then only that one runs
/// unless `CHRONIK_SEEDS` says how many. `CHRONIK_SECONDS` limits the time in which seeds are
/// started. `tests/simulate.sh` sets all three.
///
/// # Panics
/// If `body` panics. No further seed is started then, except with `CHRONIK_SEEDS`.
pub fn for_seeds<T: Send>(test: &str, count: u64, body: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let Seeds { range, until, goes_on } = Seeds::chosen(count);
    let (next, failures) = (AtomicU64::new(range.start), Mutex::new(Vec::new()));
    let outputs = Mutex::new(BTreeMap::new());
    on_all_cores(|| loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        let is_over = seed >= range.end || until.is_some_and(|until| Instant::now() >= until);
        if is_over || (!goes_on && !locked(&failures).is_empty()) {
            break;
        }
        match catch_unwind(AssertUnwindSafe(|| body(seed))) {
            Ok(output) => drop(locked(&outputs).insert(seed, output)),
            Err(panic) => {
                eprintln!("replay with: CHRONIK_SEED={seed} cargo test {test}");
                locked(&failures).push(panic);
            }
        }
    });
    let mut failures = failures.into_inner().unwrap_or_else(PoisonError::into_inner);
    let outputs = outputs.into_inner().unwrap_or_else(PoisonError::into_inner);
    if goes_on {
        println!("\n{:>12} seeds, {} failed", outputs.len() + failures.len(), failures.len());
    }
    if let Some(panic) = failures.pop() {
        resume_unwind(panic);
    }
    outputs.into_values().collect()
}

fn on_all_cores(work: impl Fn() + Sync) {
    std::thread::scope(|scope| {
        let cores = || std::thread::available_parallelism().map_or(1, usize::from) as u64;
        for _ in 0..number("CHRONIK_THREADS").unwrap_or_else(cores).max(1) {
            scope.spawn(&work);
        }
    });
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Asserts that at least five of the seeds `0..count` reveal a deliberate fault, and that no seed
/// fails in another way. `body` runs one seed with the fault. Its failure, an error or a panic,
/// must contain one of the `signs`. The caller tests separately that the same seeds pass without
/// the fault. Seeds run on all cores until enough of them have revealed the fault. With
/// `CHRONIK_MARGIN=n` all seeds below `n` run, and the output says how many reveal it.
///
/// If fewer seeds reveal the fault, or if one fails in another way.
pub fn assert_revealed(
    fault: impl fmt::Debug,
    count: u64,
    signs: &[&str],
    body: impl Fn(u64) -> Result<(), String> + Sync,
) {
    let margin = number("CHRONIK_MARGIN");
    let (count, enough) = margin.map_or((count, REVEALED_MIN), |count| (count, usize::MAX));
    let (next, failures) = (AtomicU64::new(0), Mutex::new(BTreeMap::new()));
    on_all_cores(|| loop {
        if locked(&failures).len() >= enough {
            break;
        }
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= count {
            break;
        }
        let failure = match catch_unwind(AssertUnwindSafe(|| body(seed))) {
            Ok(Ok(())) => continue,
            Ok(Err(failure)) => failure,
            Err(panic) => panic_text(&*panic),
        };
        locked(&failures).insert(seed, failure);
    });
    // Each core ends its last seed, so every run has the first failures, and some runs have more.
    let failures = failures.into_inner().unwrap_or_else(PoisonError::into_inner);
    let failures: Vec<(u64, String)> = failures.into_iter().take(enough).collect();
    let last = failures.last().filter(|_| failures.len() == enough);
    let tried = last.map_or(count, |(seed, _)| seed + 1);
    println!("{fault:?}: revealed by {} of {tried} seeds", failures.len());
    for (seed, failure) in &failures {
        println!("  seed {seed}: {}", failure.lines().next().unwrap_or_default());
    }
    let other = failures.iter().find(|(_, text)| !signs.iter().any(|sign| text.contains(sign)));
    assert_eq!(other, None, "{fault:?}: a failure without any of {signs:?}");
    let revealed = failures.len();
    assert!(revealed >= REVEALED_MIN, "{fault:?}: only {revealed} of {tried} seeds reveal it");
}
