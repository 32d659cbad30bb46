//! Entries read back from segments are those that were committed, and no others. `power.rs` asks the
//! same between crashes.

use super::*;

/// Segments with batches, elections and control entries between them, and staged batches.
async fn mixed(bench: &Bench) -> Partition {
    let partition = bench.open(0, small_segments()).await;
    // There is no space for staging before the first one was asked for.
    partition.pipeline(&[6_000], 1, 1, false).await;
    bench.context.shard.sleep(std::time::Duration::from_secs(1)).await;
    for n in 0..40 {
        match n % 5 {
            0 => partition.election(),
            1 => partition.control(&[n as u8; 17]),
            _ => {}
        }
        partition.batch(2, 1_500, n);
        // So that there is space for them.
        bench.context.shard.sleep(std::time::Duration::from_millis(100)).await;
        partition.pipeline(&[6_000, 100, 6_000], n, 1 + n as usize % 3, false).await;
    }
    assert!(bench.durable.staged.get() > 20, "{} were staged", bench.durable.staged.get());
    bench.flusher.round().await.expect("a round");
    partition
}

fn options() -> LogOptions {
    LogOptions { cache_bytes: 0, staged_min_bytes: 5_000, ..LogOptions::default() }
}

#[test]
fn all_that_is_sealed_comes_back_and_nothing_else() {
    rt::sim::run(31, |shard| async move {
        let bench = Bench::start(shard.clone(), Rc::default(), options()).await;
        let partition = mixed(&bench).await;
        partition.election();
        let (start, end) = (partition.log.entries_start(), partition.log.flushed());
        assert_eq!(start, FIRST);
        assert!(partition.log.segments() > 3 && end < partition.log.last_entry().0);
        for max_bytes in [0, 7_000, 1 << 20] {
            for from in (start.0 + 1..=end.0).step_by(7) {
                partition.check_entries(Index(from), end, max_bytes).await.expect("readable");
            }
        }
        let last = Index(start.0 + 9);
        let read = partition.log.read_entries(start.next(), last, u64::MAX).await.unwrap();
        assert_eq!(read.len(), 9, "no more than was asked for");
        let read = partition.log.read_entries(end, Index(u64::MAX), u64::MAX).await.unwrap();
        assert_eq!(read.len(), 1, "no more than is sealed");
        for (from, last) in [(start, end), (end.next(), end.next()), (end, end.previous())] {
            let refused = partition.log.read_entries(from, last, 1).await;
            assert!(matches!(refused, Err(EntriesError::OutOfRange { .. })), "{from} to {last}");
        }
        // After a restart nothing is known of the closed segments.
        let again = Bench::start(shard, Rc::clone(&bench.durable), options()).await;
        let partition = again.open(0, small_segments()).await;
        partition.check_entries(start.next(), end, 9_000).await.expect("readable");
    });
}

#[test]
fn the_first_entry_moves_with_the_segments_that_are_given_up() {
    rt::sim::run(32, |shard| async move {
        let bench = Bench::start(shard.clone(), Rc::default(), options()).await;
        let partition = mixed(&bench).await;
        let mut start = partition.log.entries_start();
        let bases: Vec<Offset> = {
            let state = partition.log.inner.state.borrow();
            state.closed.iter().map(|segment| segment.base_offset).collect()
        };
        // An incarnation each: nothing is known of the segment that is given up.
        for base in &bases[1..] {
            let again = Bench::start(shard.clone(), Rc::clone(&bench.durable), options()).await;
            let partition = again.open(0, small_segments()).await;
            assert_eq!(partition.log.entries_start(), start, "as the checkpoint says");
            partition.log.set_log_start(*base);
            again.flusher.round().await.expect("a round");
            assert!(partition.log.entries_start() > start);
            start = partition.log.entries_start();
            partition.check_entries_start();
            let end = partition.log.flushed();
            partition.check_entries(start.next(), end, 50_000).await.expect("readable");
        }
        let partition = bench.open(0, small_segments()).await;
        partition.log.set_log_start(partition.log.log_end());
        bench.flusher.round().await.expect("a round");
        assert_eq!(partition.log.entries_start(), partition.log.flushed(), "nothing is left");
    });
}

/// What its map says of a segment cannot be guessed; the other segments are served.
#[test]
fn without_its_map_the_entries_of_a_segment_are_refused() {
    rt::sim::run(33, |shard| async move {
        let bench = Bench::start(shard.clone(), Rc::default(), options()).await;
        let partition = mixed(&bench).await;
        let (first, last) = {
            let state = partition.log.inner.state.borrow();
            let facts = |at: usize| state.closed[at].facts.expect("just closed").last_index;
            (facts(0).next(), facts(1))
        };
        let second = partition.log.inner.state.borrow().closed[1].base_offset;
        let directory = format!("/data/topics/{}", identity(0).path());
        let dir = shard.open_dir(&directory).await.unwrap();
        dir.unlink(&format!("{:020}.map", second.0)).await.unwrap();
        let again = Bench::start(shard, Rc::clone(&bench.durable), options()).await;
        let partition = again.open(0, small_segments()).await;
        for from in [first, last] {
            let refused = partition.log.read_entries(from, last, 1).await;
            let Err(EntriesError::Read(ReadError::Corrupt { base_offset, .. })) = refused else {
                panic!("entry {from}: {refused:?}");
            };
            assert_eq!(base_offset, second);
        }
        let (start, end) = (partition.log.entries_start(), partition.log.flushed());
        partition.check_entries(start.next(), first.previous(), 9_000).await.expect("before it");
        partition.check_entries(last.next(), end, 9_000).await.expect("behind it");
    });
}
