//! What is on disk is not what was written: found, refused, never served; and failing disks.

use std::time::Duration;

use rt::sim::{NodeId, SimOptions, Simulation};

use super::*;
use crate::segment::index::{encode_block, IndexEntry};

/// A simulation whose node filled several segments; then the disk is tampered with, and after a
/// restart `check` looks at the partition.
fn tampered<F>(
    tamper: impl FnOnce(&Simulation, NodeId, &str),
    check: impl Fn(Bench, Partition) -> F + 'static,
) where
    F: std::future::Future<Output = ()> + 'static,
{
    tampered_in(small_segments(), 100, 1_500, tamper, check);
}

/// The same with other segments, and other batches.
fn tampered_in<F>(
    config: SegmentConfig,
    batches: i64,
    payload_bytes: usize,
    tamper: impl FnOnce(&Simulation, NodeId, &str),
    check: impl Fn(Bench, Partition) -> F + 'static,
) where
    F: std::future::Future<Output = ()> + 'static,
{
    let sim = Simulation::new(77, SimOptions::default());
    let durable: Rc<Durable> = Rc::default();
    let (incarnation, done) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    let check = Rc::new(check);
    let node = {
        let (durable, incarnation, done) =
            (Rc::clone(&durable), Rc::clone(&incarnation), Rc::clone(&done));
        sim.add_node("broker", 1, move |shard| {
            let (durable, done, check) = (Rc::clone(&durable), Rc::clone(&done), Rc::clone(&check));
            let config = config.clone();
            incarnation.set(incarnation.get() + 1);
            let incarnation = incarnation.get();
            async move {
                let options = LogOptions { cache_bytes: 0, ..LogOptions::default() };
                let bench = Bench::start(shard, durable, options).await;
                let partition = bench.open(0, config).await;
                if incarnation == 1 {
                    for n in 0..batches {
                        partition.batch(2, payload_bytes, 1_000 + n * 10);
                    }
                    bench.flusher.round().await.expect("a round");
                } else {
                    check(bench, partition).await;
                }
                done.set(incarnation);
            }
        })
    };
    assert!(sim.run_until(|_| done.get() == 1, Duration::from_secs(10)));
    sim.crash(node, rt::sim::CrashKind::PowerCut);
    let directory = format!("/data/topics/{}", identity(0).path());
    tamper(&sim, node, &directory);
    sim.restart(node);
    assert!(sim.run_until(|_| done.get() == 2, Duration::from_secs(10)));
}

pub(super) fn corruption_of(outcome: Result<(), ReadError>) -> (i64, Corruption) {
    match outcome {
        Err(ReadError::Corrupt { offset, fault, .. }) => (offset.0, fault),
        other => panic!("damage was not found: {other:?}"),
    }
}

const BATCH: u64 = 1_561;

#[test]
fn a_flipped_bit_in_a_batch_is_refused_and_its_neighbours_are_served() {
    // Byte 1000 is inside the payload; 0 to 7 the base offset, 12 to 15 the epoch: both outside
    // the checksum.
    for (at, fault) in [
        (1_000, Corruption::Batch(BatchFault::Checksum)),
        (7, Corruption::Batch(BatchFault::BaseOffset { found: 11, expected: 10 })),
        (15, Corruption::Batch(BatchFault::Epoch { found: 4, expected: 5 })),
        (16, Corruption::Batch(BatchFault::Magic(3))),
    ] {
        let flip = move |sim: &Simulation, node, directory: &str| {
            let file = format!("{directory}/00000000000000000000.log");
            assert!(sim.disk(node).flip_bits(&file, 5 * BATCH + at, 1));
        };
        tampered(flip, move |bench, partition| {
            let fault = fault.clone();
            async move {
                let (offset, found) = corruption_of(partition.check_from(Offset(0), 4_000).await);
                assert_eq!((offset, found), (10, fault));
                let (offset, _) = corruption_of(partition.check_from(Offset(11), 4_000).await);
                assert_eq!(offset, 10);
                partition.check_from(Offset(14), 4_000).await.expect("behind the damage");
                assert_eq!(bench.context.stats().corrupt_reads, 2);
            }
        });
    }
}

#[test]
fn a_lost_or_corrupt_index_is_rebuilt() {
    let name = "00000000000000000000.index";
    let flip = move |sim: &Simulation, node, directory: &str| {
        assert!(sim.disk(node).flip_bits(format!("{directory}/{name}"), 60, 8));
    };
    tampered(flip, |bench, partition| async move {
        partition.check_from(Offset(30), 4_000).await.expect("rebuilt");
        assert_eq!(bench.context.stats().index_rebuilds, 1);
        partition.check_from(Offset(31), 4_000).await.expect("from the new index");
        assert_eq!(bench.context.stats().index_rebuilds, 1);
    });
    let lose = move |sim: &Simulation, node, directory: &str| {
        assert!(sim.disk(node).remove_file(format!("{directory}/{name}")));
    };
    tampered(lose, |_, partition| async move {
        partition.check_from(Offset(30), 4_000).await.expect("searched without");
    });
}

#[test]
fn a_bad_sector_is_corruption_of_its_batches_only() {
    let spoil = |sim: &Simulation, node, directory: &str| {
        let file = format!("{directory}/00000000000000000000.log");
        assert!(sim.disk(node).spoil_sectors(&file, 3 * 4096, 1));
    };
    tampered(spoil, |_, partition| async move {
        // Batches have two offsets and 1,561 bytes, so the eighth one reaches into that block.
        let (offset, fault) = corruption_of(partition.check_from(Offset(0), 40_000).await);
        assert!(offset == 14 && matches!(fault, Corruption::Unreadable(_)), "{offset}: {fault}");
        partition.check_from(Offset(60), 4_000).await.expect("the others are served");
    });
}

/// All index files have bad sectors. Those of the closed and the active segment are each rebuilt once.
#[test]
fn an_unreadable_index_is_rebuilt_once() {
    let spoil = |sim: &Simulation, node, directory: &str| {
        let names = (0..1200).map(|base| format!("{directory}/{base:020}.index"));
        assert_eq!(names.filter(|name| sim.disk(node).spoil_file(name)).count(), 2);
    };
    let config = SegmentConfig { segment_bytes: 2 << 20, ..SegmentConfig::default() };
    tampered_in(config, 600, 6_000, spoil, |bench, partition| async move {
        for from in [500, 501, 0, 1_190] {
            partition.check_from(Offset(from), 4_000).await.expect("readable");
            assert_eq!(bench.context.stats().index_rebuilds, 2);
        }
    });
}

#[test]
fn an_index_that_leads_astray_is_not_believed() {
    // A valid block of another history: its checksum holds, its promises do not.
    let replace = |sim: &Simulation, node, directory: &str| {
        let wrong = IndexEntry {
            offset: Offset(4),
            position: Position(100),
            max_timestamp_before: 0,
            ordinal: 1,
        };
        let block = encode_block(Offset(0), 0, &[wrong]);
        let path = format!("{directory}/00000000000000000000.index");
        assert!(sim.disk(node).overwrite(&path, 0, &block));
    };
    tampered(replace, |bench, partition| async move {
        partition.check_from(Offset(30), 4_000).await.expect("rebuilt");
        assert_eq!(bench.context.stats().index_rebuilds, 1);
        assert_eq!(bench.context.stats().corrupt_reads, 0);
    });
}

#[test]
fn a_missing_or_short_segment_is_corruption() {
    let remove = |sim: &Simulation, node, directory: &str| {
        assert!(sim.disk(node).remove_file(format!("{directory}/00000000000000000000.log")));
    };
    tampered(remove, |_, partition| async move {
        let (offset, fault) = corruption_of(partition.check_from(Offset(3), 4_000).await);
        assert_eq!((offset, fault), (3, Corruption::Missing));
        partition.check_from(Offset(60), 4_000).await.expect("the others are served");
    });
    let cut = |sim: &Simulation, node, directory: &str| {
        let file = format!("{directory}/00000000000000000000.log");
        assert!(sim.disk(node).truncate_file(&file, 10_000));
    };
    tampered(cut, |_, partition| async move {
        partition.check_from(Offset(0), 4_000).await.expect_err("cut");
        let policy = RetentionConfig { delete: true, retention_ms: 1, retention_bytes: -1 };
        let outcome = partition.log.retention(&policy).await.map(|_| ());
        assert!(matches!(corruption_of(outcome), (0, Corruption::Map(_))));
    });
}

/// No file says how long a segment was; that its neighbour begins further on does.
#[test]
fn a_segment_gone_from_among_others_is_corruption() {
    for remove in [true, false] {
        let gone = Rc::new(Cell::new(0));
        let told = Rc::clone(&gone);
        let spoil = move |sim: &Simulation, node, directory: &str| {
            let files = sim.disk(node).files();
            let logs = files.iter().filter(|path| {
                path.starts_with(directory) && path.extension().is_some_and(|end| end == "log")
            });
            let second = logs.min_by_key(|path| match base_of(path) {
                0 => i64::MAX,
                base => base,
            });
            let second = second.expect("several segments");
            told.set(base_of(second));
            assert!(match remove {
                true => sim.disk(node).remove_file(second),
                false => sim.disk(node).truncate_file(second, 0),
            });
        };
        tampered(spoil, move |_, partition| {
            let at = gone.get();
            async move {
                let (offset, fault) = corruption_of(partition.check_from(Offset(at), 4_000).await);
                let gone = match remove {
                    true => fault == Corruption::Truncated,
                    false => {
                        matches!(
                            fault,
                            Corruption::ForeignSegment(ForeignSegment { found: None, .. })
                        )
                    }
                };
                assert!(offset == at && gone, "at {offset}: {fault}");
                partition.check_from(Offset(150), 4_000).await.expect("the others are served");
            }
        });
    }
}

/// The last batch of a segment, whole but not of the length in offsets that its neighbour says, and
/// no map to tell that it is another's: readers would get what follows twice, or wait for ever.
#[test]
fn a_last_batch_that_ends_elsewhere_is_corruption() {
    for records in [1, 3] {
        let replace = move |sim: &Simulation, node, directory: &str| {
            let disk = sim.disk(node);
            let other = batch(48, records, FIRST_TERM.0 as i32, 1_000, &[7; 1_500]);
            assert_eq!(other.len() as u64, BATCH);
            let segment = format!("{directory}/00000000000000000000");
            assert!(disk.overwrite(format!("{segment}.log"), 24 * BATCH, &other));
            assert!(disk.remove_file(format!("{segment}.map")));
        };
        tampered(replace, move |_, partition| async move {
            let from = Offset(48 + i64::from(records == 1));
            let (offset, fault) = corruption_of(partition.check_from(from, 4_000).await);
            let beyond = BatchFault::Beyond { found: 51, end: 50 };
            match records {
                1 => assert_eq!((offset, fault), (from.0, Corruption::Truncated)),
                _ => assert_eq!((offset, fault), (from.0, Corruption::Batch(beyond))),
            }
        });
    }
}

fn base_of(path: &std::path::Path) -> i64 {
    let name = path.file_stem().and_then(|name| name.to_str()).expect("a name");
    name.parse().expect("a segment's base offset")
}

#[test]
fn a_full_disk_is_waited_out_and_nothing_is_lost() {
    let sim = Simulation::new(5, SimOptions { disk_bytes: 200_000, ..SimOptions::default() });
    let (durable, done): (Rc<Durable>, _) = (Rc::default(), Rc::new(Cell::new(false)));
    let seen_full = Rc::new(Cell::new(false));
    let node = {
        let (done, seen_full) = (Rc::clone(&done), Rc::clone(&seen_full));
        sim.add_node("broker", 1, move |shard| {
            let (durable, done, seen_full) =
                (Rc::clone(&durable), Rc::clone(&done), Rc::clone(&seen_full));
            async move {
                let options = LogOptions {
                    cache_bytes: 0,
                    dirty_age: Duration::from_millis(10),
                    ..LogOptions::default()
                };
                let bench = Bench::start(shard.clone(), durable, options).await;
                let partition = bench.open(0, small_segments()).await;
                let flusher = bench.flusher.clone();
                shard.spawn(async move { flusher.run().await.expect("no poison") }).detach();
                for _ in 0..300 {
                    partition.batch(1, 1_500, 1);
                    shard.sleep(Duration::from_millis(1)).await;
                }
                while bench.context.stats().full_disk_rounds == 0 {
                    shard.sleep(Duration::from_millis(10)).await;
                }
                assert!(bench.context.stats().disk_full);
                partition.check_from(Offset(0), 9_000).await.expect("reads go on");
                seen_full.set(true);
                while bench.context.stats().disk_full {
                    shard.sleep(Duration::from_millis(10)).await;
                }
                partition.check_from(Offset(0), 9_000).await.expect("all of it");
                assert!(partition.log.flushed() > Index(300));
                done.set(true);
            }
        })
    };
    assert!(sim.run_until(|_| seen_full.get(), Duration::from_secs(60)));
    sim.disk(node).set_capacity(16 << 20);
    assert!(sim.run_until(|_| done.get(), Duration::from_secs(60)));
}

/// The disk has no space for what a partition has yet to write. What retention gives up goes all the
/// same, also segments that a round has only begun, and a power cut then finds a valid log.
#[test]
fn retention_frees_a_disk_without_any_space() {
    for (spare_bytes, start, left) in [(0, 90, vec![75]), (45_000, 140, vec![])] {
        let sim = Simulation::new(5, SimOptions::default());
        let (durable, step): (Rc<Durable>, Rc<Cell<u32>>) = Default::default();
        let told = Rc::clone(&step);
        let node = sim.add_node("broker", 1, move |shard| {
            let (durable, step) = (Rc::clone(&durable), Rc::clone(&told));
            async move {
                let bench = Bench::start(shard.clone(), durable, LogOptions::default()).await;
                let partition = bench.open(0, small_segments()).await;
                let write = |count| (0..count).for_each(|_| drop(partition.batch(1, 1_500, 1)));
                let round = || async { bench.flusher.round().await.expect("no fault").full };
                if step.get() == 0 {
                    write(100);
                    assert_eq!(round().await, 0);
                    step.set(1);
                    while step.get() == 1 {
                        shard.sleep(Duration::from_millis(1)).await;
                    }
                    write(40);
                    assert_eq!(round().await, 1);
                    partition.log.set_log_start(Offset(start));
                    assert_eq!(round().await, usize::from(start < 140), "the rest finds no space");
                    step.set(3);
                    std::future::pending::<()>().await;
                }
                assert_eq!(partition.log.log_start(), Offset(start));
                partition.check_from(Offset(start), 9_000).await.expect("from the log");
                assert_eq!(round().await, 0, "there is space again");
                partition.check_from(Offset(start), 9_000).await.expect("from segments");
                step.set(4);
            }
        });
        assert!(sim.run_until(|_| step.get() == 1, Duration::from_secs(10)));
        let space = sim.disk(node).space();
        sim.disk(node).set_capacity(space.total_bytes - space.available_bytes + spare_bytes);
        step.set(2);
        assert!(sim.run_until(|_| step.get() == 3, Duration::from_secs(10)));
        let files = sim.disk(node).files();
        let logs = files.iter().filter(|path| path.extension().is_some_and(|end| end == "log"));
        assert_eq!(logs.map(|path| base_of(path)).collect::<Vec<_>>(), left);
        sim.crash(node, rt::sim::CrashKind::PowerCut);
        sim.restart(node);
        assert!(sim.run_until(|_| step.get() == 4, Duration::from_secs(10)));
    }
}

/// What was written when a sync met a full disk may be gone, whoever wrote it: rounds and staged
/// batches write it again, and a power cut finds all of it.
#[test]
fn what_a_full_disk_has_not_synced_is_written_again() {
    const ENOSPC: i32 = 28;
    for (seed, stages) in (0..6).map(|seed| (seed, seed % 2 == 0)) {
        let sim = Simulation::new(seed, SimOptions::default());
        let (durable, incarnations, done): (Rc<Durable>, Rc<Cell<u64>>, Rc<Cell<u64>>) =
            Default::default();
        let (kept, ended) = (Rc::clone(&durable), Rc::clone(&done));
        let node = sim.add_node("broker", 1, move |shard| {
            let (durable, done) = (Rc::clone(&kept), Rc::clone(&ended));
            let incarnation = incarnations.replace(incarnations.get() + 1);
            async move {
                let options = LogOptions {
                    dirty_age: Duration::from_millis(3),
                    staged_min_bytes: if stages { 5_000 } else { u32::MAX },
                    ..LogOptions::default()
                };
                let bench = Bench::start(shard.clone(), durable, options).await;
                let config = SegmentConfig { segment_bytes: 200_000, ..small_segments() };
                let partition = bench.open(0, config).await;
                if incarnation == 0 {
                    let flusher = bench.flusher.clone();
                    let rounds =
                        async move { flusher.run().await.expect("a full disk is no fault") };
                    shard.spawn(rounds).detach();
                    for _ in 0..80 {
                        let payloads = [300, 20_000, 9_000, 700, 30_000, 6_000];
                        partition.pipeline(&payloads, 1, 6, false).await;
                        shard.sleep(Duration::from_millis(2)).await;
                    }
                    shard.sleep(Duration::from_secs(5)).await;
                    assert!(stages || bench.context.stats().full_disk_rounds > 0);
                }
                partition.check_from(Offset(0), 9_000).await.expect("all of it");
                done.set(incarnation + 1);
            }
        });
        for round in 0..40 {
            sim.run_for(Duration::from_millis(10 + 37 * round));
            let faults = sim.disk(node).faults();
            let fail_next_sync = Some(ENOSPC);
            sim.disk(node).set_faults(rt::sim::DiskFaults { fail_next_sync, ..faults });
        }
        assert!(sim.run_until(|_| done.get() == 1, Duration::from_secs(120)), "seed {seed}");
        assert_eq!(durable.staged.get() > 20, stages, "{} staged", durable.staged.get());
        sim.crash(node, rt::sim::CrashKind::PowerCut);
        sim.restart(node);
        assert!(sim.run_until(|_| done.get() == 2, Duration::from_secs(60)), "seed {seed}");
    }
}

/// Space that is taken ahead is a convenience: what must be written comes first.
#[test]
fn nothing_is_preallocated_for_staging_on_a_disk_that_is_short() {
    for (disk_bytes, is_short) in [(64 << 20, true), (256 << 20, false)] {
        let sim = Simulation::new(5, SimOptions { disk_bytes, ..SimOptions::default() });
        let staged = Rc::new(Cell::new(None));
        let told = Rc::clone(&staged);
        let node = sim.add_node("broker", 1, move |shard| {
            let staged = Rc::clone(&told);
            async move {
                let options = LogOptions { staged_min_bytes: 5_000, ..LogOptions::default() };
                let bench = Bench::start(shard.clone(), Rc::default(), options).await;
                let config = SegmentConfig { segment_bytes: 1 << 20, ..small_segments() };
                let partition = bench.open(0, config).await;
                let mut count = 0;
                for _ in 0..10 {
                    count += partition.pipeline(&[20_000], 1, 1, false).await;
                    shard.sleep(Duration::from_millis(10)).await;
                }
                staged.set(Some(count));
            }
        });
        assert!(sim.run_until(|_| staged.get().is_some(), Duration::from_secs(60)));
        assert_eq!(staged.get() == Some(0), is_short, "{:?} of 10 batches", staged.get());
        let space = sim.disk(node).space();
        let used = space.total_bytes - space.available_bytes;
        assert!(!is_short || used < 1 << 20, "{used} bytes of a disk that is short");
    }
}

#[test]
fn a_failed_write_or_sync_poisons() {
    for (write, sync) in [(Some(libc_eio()), None), (None, Some(libc_eio()))] {
        let sim = Simulation::new(6, SimOptions::default());
        let durable: Rc<Durable> = Rc::default();
        let kept = Rc::clone(&durable);
        let (ready, outcome) = (Rc::new(Cell::new(false)), Rc::new(RefCell::new(None)));
        let node = {
            let (ready, outcome) = (Rc::clone(&ready), Rc::clone(&outcome));
            sim.add_node("broker", 1, move |shard| {
                let (durable, ready, outcome) =
                    (Rc::clone(&durable), Rc::clone(&ready), Rc::clone(&outcome));
                async move {
                    let bench = Bench::start(shard.clone(), durable, LogOptions::default()).await;
                    let partition = bench.open(0, small_segments()).await;
                    partition.batch(1, 9_000, 1);
                    ready.set(true);
                    shard.sleep(Duration::from_millis(50)).await;
                    *outcome.borrow_mut() = Some(bench.flusher.round().await);
                }
            })
        };
        assert!(sim.run_until(|_| ready.get(), Duration::from_secs(1)));
        let faults = sim.disk(node).faults();
        sim.disk(node).set_faults(rt::sim::DiskFaults {
            fail_next_write: write,
            fail_next_sync: sync,
            ..faults
        });
        assert!(sim.run_until(|_| outcome.borrow().is_some(), Duration::from_secs(5)));
        let outcome = outcome.borrow_mut().take();
        assert!(matches!(outcome, Some(Err(FlushError::Poisoned(_)))), "{outcome:?}");
        assert!(kept.checkpoints.borrow().is_empty(), "no checkpoint after a failure");
    }
}

fn libc_eio() -> i32 {
    5
}
