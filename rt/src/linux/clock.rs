//! Time on the io_uring backend: the monotonic clock, the wall clock, and a fast cycle counter for
//! time slices.

use std::sync::OnceLock;
use std::time::{Duration, Instant as StdInstant};

use crate::Instant;

static ORIGIN_NS: OnceLock<i64> = OnceLock::new();
static TICKS_PER_MICRO: OnceLock<u64> = OnceLock::new();

/// Nanoseconds since the first call in this process, plus one second, so that no time is zero.
pub(crate) fn now() -> Instant {
    let origin = *ORIGIN_NS.get_or_init(|| nanos(libc::CLOCK_MONOTONIC));
    Instant::from_nanos((nanos(libc::CLOCK_MONOTONIC) - origin) as u64 + 1_000_000_000)
}

pub(crate) fn wall_ms() -> i64 {
    nanos(libc::CLOCK_REALTIME) / 1_000_000
}

/// The CPU time of this thread so far.
pub(crate) fn thread_time() -> Duration {
    Duration::from_nanos(nanos(libc::CLOCK_THREAD_CPUTIME_ID) as u64)
}

/// Reads a clock of the kernel, which keeps all of them within 63 bits of nanoseconds.
fn nanos(clock: libc::clockid_t) -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for the call.
    let status = unsafe { libc::clock_gettime(clock, &mut time) };
    assert_eq!(status, 0, "every Linux has clock {clock}");
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

/// Measures the cycle counter against the clock, once per process; takes about 200 us.
pub(crate) fn calibrate() {
    TICKS_PER_MICRO.get_or_init(|| {
        let (clock, start) = (StdInstant::now(), ticks());
        while clock.elapsed() < Duration::from_micros(200) {
            std::hint::spin_loop();
        }
        let micros = clock.elapsed().as_micros().max(1) as u64;
        (ticks().saturating_sub(start) / micros).max(1)
    });
}

/// The number of ticks in a duration.
pub(crate) fn ticks_in(duration: Duration) -> u64 {
    let per_micro = TICKS_PER_MICRO.get().copied().unwrap_or(1000);
    per_micro * duration.as_micros() as u64
}

/// A counter with a constant rate that takes a few nanoseconds to read.
#[cfg(target_arch = "x86_64")]
pub(crate) fn ticks() -> u64 {
    // SAFETY: every x86-64 CPU has the instruction; it touches no memory.
    unsafe { core::arch::x86_64::_rdtsc() }
}

/// A counter with a constant rate.
#[cfg(not(target_arch = "x86_64"))]
pub(crate) fn ticks() -> u64 {
    now().as_nanos()
}
