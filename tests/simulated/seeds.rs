//! Runs a test of this program for several seeds.
//!
//! The command that repeats a failure is made from the name of the running test, so it cannot
//! become stale.

/// As [`rt::sim::for_seeds`].
pub fn for_seeds<T: Send>(count: u64, body: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let thread = std::thread::current();
    let test = thread.name().expect("the thread of a test has its name");
    rt::sim::for_seeds(&format!("--test simulated -- --exact {test}"), count, body)
}
