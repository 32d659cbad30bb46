//! Runs a test of this program for several seeds.
//!
//! The command that repeats a failure is made from the name of the running test, so it cannot
//! become stale.

use crate::length::short_or_long;

/// As [`rt::sim::for_seeds`]. The short variant runs one seed, or two if `count` is at least four.
pub fn for_seeds<T: Send>(count: u64, body: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let count = short_or_long((count / 2).clamp(1, 2), count);
    let thread = std::thread::current();
    let test = thread.name().expect("the thread of a test has its name");
    rt::sim::for_seeds(
        &format!("--test simulated -- --include-ignored --exact {test}"),
        count,
        body,
    )
}
