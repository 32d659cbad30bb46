//! The start of a partition, and that of its log, if only the bucket has the first records.

use super::*;

/// With the offsets 0 to 99 in several segments.
async fn filled(bench: &Bench) -> Partition {
    let partition = bench.open(0, small_segments()).await;
    partition.election();
    for n in 0..50 {
        partition.batch(2, 3_000, n);
    }
    bench.flusher.round().await.expect("a round");
    partition
}

/// The remote start and the local one.
fn starts(partition: &Partition) -> (Option<i64>, i64) {
    (partition.log.remote_start().map(|it| it.0), partition.log.log_start().0)
}

#[test]
fn both_starts_only_rise_and_moves_can_be_applied_again() {
    rt::sim::run(41, |shard| async move {
        let bench = Bench::start(shard, Rc::default(), LogOptions::default()).await;
        let partition = filled(&bench).await;
        let log_start: fn(&PartitionLog, Offset) = PartitionLog::set_log_start;
        let local_log_start: fn(&PartitionLog, Offset) = PartitionLog::set_local_log_start;
        let moves = [
            (local_log_start, 0, (None, 0)),
            (log_start, 4, (None, 4)),
            (local_log_start, 4, (None, 4)),
            (local_log_start, 20, (Some(4), 20)),
            (local_log_start, 30, (Some(4), 30)),
            (local_log_start, 24, (Some(4), 30)),
            (log_start, 10, (Some(10), 30)),
            (log_start, 6, (Some(10), 30)),
            (log_start, 30, (None, 30)),
            (local_log_start, 40, (Some(30), 40)),
            (log_start, 50, (None, 50)),
            (local_log_start, 1000, (Some(50), 100)),
            (log_start, 1000, (None, 100)),
        ];
        for (nth, (apply, offset, expected)) in moves.into_iter().enumerate() {
            apply(&partition.log, Offset(offset));
            assert_eq!(starts(&partition), expected, "move {nth}");
            for (again, offset, _) in &moves[..=nth] {
                again(&partition.log, Offset(*offset));
                assert_eq!(starts(&partition), expected, "again after move {nth}");
            }
        }
    });
}

#[test]
fn both_starts_survive_a_restart_and_the_files_below_the_local_one_go() {
    rt::sim::run(42, |shard| async move {
        let options = LogOptions::default;
        let bench = Bench::start(shard.clone(), Rc::default(), options()).await;
        let partition = filled(&bench).await;
        let segments = partition.log.segments();
        partition.log.set_log_start(Offset(4));
        partition.log.set_local_log_start(Offset(80));
        bench.flusher.round().await.expect("a round");
        assert!(partition.log.segments() < segments, "it had {segments}");

        let again = Bench::start(shard.clone(), Rc::clone(&bench.durable), options()).await;
        let partition = again.open(0, small_segments()).await;
        assert_eq!(starts(&partition), (Some(4), 80));
        partition.check_from(Offset(80), 50_000).await.expect("readable");
        // A move reaches the checkpoint of the next round that writes something.
        partition.batch(2, 3_000, 50);
        partition.log.set_log_start(Offset(90));
        again.flusher.round().await.expect("a round");

        let last = Bench::start(shard, Rc::clone(&bench.durable), options()).await;
        assert_eq!(starts(&last.open(0, small_segments()).await), (None, 90));
    });
}
