//! How long flush rounds take, and what makes them hurry.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use super::*;

/// The time at which a round is due by age.
const AGE: Duration = Duration::from_secs(2);

/// Begins a round of 2 MB, lets `disturb` happen a moment later, and returns how long the round takes.
fn round_time<F>(disturb: impl FnOnce(Rc<Bench>, Partition) -> F + 'static) -> Duration
where
    F: Future<Output = ()> + 'static,
{
    rt::sim::run(1, |shard| async move {
        let options = LogOptions {
            dirty_bytes: 6 << 20,
            dirty_age: AGE,
            write_bytes: 32 << 10,
            ..LogOptions::default()
        };
        let bench = Rc::new(Bench::start(shard.clone(), Rc::default(), options).await);
        let (partition, other) = (
            bench.open(0, SegmentConfig::default()).await,
            bench.open(1, SegmentConfig::default()).await,
        );
        for _ in 0..20 {
            partition.batch(1, 100_000, 1);
        }
        let _producer = super::kept::commit_all_the_time(&shard);
        let flusher = bench.flusher.clone();
        shard.spawn(async move { flusher.run().await }).detach();
        shard.sleep(AGE + Duration::from_millis(20)).await;
        assert_eq!(bench.context.stats().rounds, 0, "the round is under way");
        shard.spawn(disturb(Rc::clone(&bench), other)).detach();
        let began = shard.now();
        while bench.context.stats().rounds == 0 {
            shard.sleep(Duration::from_millis(5)).await;
        }
        shard.now().saturating_since(began)
    })
}

/// Frames of the write-ahead log wait behind the writes that the disk was given before.
#[test]
fn a_round_for_which_nobody_waits_spreads_its_writes() {
    let alone = round_time(|_, _| async {});
    assert!((AGE / 16..AGE).contains(&alone), "{alone:?}");
}

#[test]
fn a_round_hurries_when_somebody_waits_for_it() {
    let soon = round_time(|_, _| async {}) / 3;
    let pressed = round_time(|bench, _| async move { bench.flusher.wal_pressure() });
    assert!(pressed < soon, "the log is short of space: {pressed:?}");
    let stopped = round_time(|bench, _| async move { bench.flusher.stop() });
    assert!(stopped < soon, "the broker stops: {stopped:?}");
    let removed = round_time(|_, other| async move { other.log.remove().await.expect("removed") });
    assert!(removed < soon, "a partition is removed: {removed:?}");
    let busy = round_time(|_, other| async move {
        for _ in 0..70 {
            other.batch(1, 100_000, 1);
        }
    });
    assert!(busy < soon, "more data arrives: {busy:?}");
}
