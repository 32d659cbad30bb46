//! Microbenchmarks: one file, one question about one part. `cargo bench` measures, and CI
//! runs each once, so that none rots. A name behind `--` picks: `cargo bench --bench parts -- batch`.
//!
//! What runs on a shard is timed inside it. Whole brokers are measured from outside, by `perf`.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod batch;
mod codec;
mod fetch;
mod group_iteration;
#[path = "../tests/broker/support/ports.rs"]
mod ports;
mod ring_hop;
mod wal_append;

use std::time::Duration;

use criterion::{criterion_group, criterion_main, Criterion};

#[global_allocator]
static ALLOCATOR: rt::Allocator = rt::Allocator;

/// Short: every figure in about three seconds.
fn settings() -> Criterion {
    Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
}

criterion_group! {
    name = parts;
    config = settings();
    targets = batch::bench, codec::bench, group_iteration::bench, ring_hop::bench, wal_append::bench,
        fetch::bench
}
criterion_main!(parts);
