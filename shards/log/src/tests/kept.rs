//! Segments with holes. `power.rs` and `cache_model.rs` also keep files in half of their seeds.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use rt::sim::{CrashKind, DiskFaults, Simulation};
use rt::Mutation;

use super::*;
use crate::repair::LogInspection;
use crate::store::holes::holes_name;

/// Gives the fake WAL a real file. Every seventh one has been recycled.
pub(super) async fn write_file(
    FakeWal(durable, shard): &FakeWal,
    file: FileSequence,
) -> io::Result<Option<wal::KeptFile>> {
    if file.0.is_multiple_of(7) {
        return Ok(None);
    }
    let mut content = Vec::new();
    for (owner, entries) in durable.entries.borrow().iter() {
        let first = entries.partition_point(|it| location(*owner, index_of(it), 0).file < file);
        for entry in entries[first..].iter().take(4) {
            let LogEntry::Batch(batch) = entry else { continue };
            let at = location(*owner, batch.index, batch.length);
            if at.file == file {
                content.resize(at.position as usize, 0);
                content.extend_from_slice(&bytes_of(batch));
            }
        }
    }
    let id = u64::from(file.0 as u32);
    let (dir, name) =
        (shard.create_dir("/data/wal").await?, format!("{}-{}", file.0 >> 32, id % 16));
    dir.replace(&name, &content).await?;
    Ok(Some(wal::KeptFile { dir, name, id, bytes: content.len() as u64 }))
}

/// Switches keeping on and off at random, and fills holes meanwhile.
pub(super) async fn keep_and_fill(context: Rc<LogContext>, logs: Vec<PartitionLog>) {
    let shard = &context.shard;
    loop {
        context.set_keeping((!shard.random().is_multiple_of(5)).then(Keeping::default));
        shard.sleep(Duration::from_millis(shard.random() % 20)).await;
        context.fill_holes(&logs, if shard.random().is_multiple_of(3) { 0.34 } else { 1.0 }).await;
    }
}

async fn with_holes(shard: &Shard) -> (Bench, Partition) {
    let options = LogOptions { cache_bytes: 0, ..LogOptions::default() };
    let bench = Bench::start(shard.clone(), Rc::default(), options).await;
    bench.context.set_keeping(Some(Keeping::default()));
    let partition = bench.open(0, small_segments()).await;
    for _ in 0..40 {
        partition.batch(1, 3_000, 1);
    }
    let copied = bench.flusher.round().await.unwrap().bytes;
    assert!(copied < 50_000 && copied + bench.context.kept().live_bytes > 118_000, "{copied}");
    (bench, partition)
}

#[test]
fn filling_and_retention_leave_ordinary_segments() {
    rt::sim::run(1, |shard| async move {
        let (bench, partition) = with_holes(&shard).await;
        partition.check_from(Offset(0), 10_000).await.unwrap();
        let before = bench.context.kept().live_bytes;
        partition.log.set_log_start(Offset(13));
        bench.flusher.round().await.unwrap();
        assert!(bench.context.kept().live_bytes < before);
        let logs = [partition.log.clone()];
        assert!(!bench.context.fill_holes(&logs, 0.4).await, "the disk is still saturated");
        while bench.context.fill_holes(&logs, 1.0).await {
            partition.check_from(Offset(13), 10_000).await.unwrap();
        }
        assert_eq!(bench.context.kept(), KeptStats::default());
        assert!(bench.context.files.list(&identity(0)).await.unwrap().iter().all(|it| !it.is_dir));
    });
}

/// Makes the scheduler of each disk see commits, until the task is dropped.
pub(super) fn commit_all_the_time(shard: &Shard) -> rt::Task<()> {
    let own = shard.clone();
    shard.spawn(async move {
        loop {
            rt::disk::Disk::all(&own).iter().for_each(|disk| disk.note_staged(1));
            own.sleep(Duration::from_millis(50)).await;
        }
    })
}

#[test]
fn large_files_are_freed_in_steps_beside_producers_unless_they_have_another_name() {
    for (is_busy, is_linked) in [(true, false), (true, true), (false, false)] {
        rt::sim::run(1, move |shard| async move {
            let bench = Bench::start(shard.clone(), Rc::default(), LogOptions::default()).await;
            let partition = bench.open(0, SegmentConfig::default()).await;
            (0..80).for_each(|_| drop(partition.batch(1, 100_000, 1)));
            bench.flusher.round().await.unwrap();
            let data = shard.create_dir("/data").await.unwrap();
            if is_linked {
                let dir = bench.context.files.dir(&identity(0)).await.unwrap();
                dir.link_into("00000000000000000000.log", &data, "backup").await.unwrap();
            }
            let reader = bench.context.files.reader(&identity(0), Offset(0)).await.unwrap();
            let reader = is_busy.then_some(reader);
            let _producer = is_busy.then(|| commit_all_the_time(&shard));
            shard.yield_now().await;
            let before = bench.context.available_bytes().await;
            let freed = async || -> u64 { bench.context.available_bytes().await - before };
            partition.log.remove().await.unwrap();
            assert_eq!(freed().await > 7_000_000, !is_busy);
            shard.sleep(Duration::from_secs(1)).await;
            assert_eq!(freed().await > 7_000_000, !is_linked);
            if let Some(reader) = reader {
                let read = reader.read(0, 4096).await.map(drop).map_err(|error| error.kind());
                assert_eq!(
                    read,
                    if is_linked { Ok(()) } else { Err(std::io::ErrorKind::NotFound) }
                );
            }
            if is_linked {
                assert!(data.read("backup").await.unwrap().len() > 7_000_000);
            }
        });
    }
}

#[test]
fn filling_yields_to_producers_but_not_to_an_idle_node() {
    let duration = |debt, is_busy: bool| {
        rt::sim::run(1, move |shard| async move {
            let (Bench { context, .. }, partition) = with_holes(&shard).await;
            context.set_keeping(None);
            shard.sleep(Duration::from_secs(1)).await;
            let _producer = is_busy.then(|| commit_all_the_time(&shard));
            let logs = [partition.log];
            let began = shard.now();
            while context.kept().links > 0 {
                assert!(context.fill_holes(&logs, debt).await);
            }
            shard.now().saturating_since(began)
        })
    };
    assert_eq!(duration(0.09, false), duration(0.4, false));
    assert!(duration(0.09, true) > 3 * duration(0.4, true));
}

#[test]
fn a_lost_link_or_table_is_corruption_and_a_repair_saves_the_other_batches() {
    for loses_table in [false, true] {
        rt::sim::run(1, move |shard| async move {
            let (Bench { context, durable, .. }, partition) = with_holes(&shard).await;
            let holes = context.files.holes(&identity(0), Offset(13)).await.unwrap().unwrap();
            let mut lost = holes.spans(0, |_| true);
            if !loses_table {
                lost = vec![lost.remove(1)];
            }
            let name = if loses_table { "table".to_owned() } else { lost[0].name() };
            holes.dir.unlink(&name).await.unwrap();
            while context.fill_holes(std::slice::from_ref(&partition.log), 1.0).await {}
            let read = partition.check_from(Offset(0), 10_000).await;
            assert!(matches!(read, Err(ReadError::Corrupt { .. })), "{read:?}");

            let checkpoint = durable.checkpoints.borrow()[&identity(0).owner].bytes.clone();
            let stopped =
                async || Bench::start(shard.clone(), durable.clone(), LogOptions::default()).await;
            let inspect = async || {
                LogInspection::take(&stopped().await.context, &identity(0), &checkpoint)
                    .await
                    .unwrap()
            };
            let found = inspect().await;
            let offsets = |it: &crate::store::spans::Span| {
                13 + it.positions.start as i64 / 3_061..=13 + (it.positions.end as i64 - 1) / 3_061
            };
            let mut expected: Vec<i64> = lost.iter().flat_map(offsets).collect();
            expected.dedup();
            assert_eq!(
                Vec::from_iter(found.lost().iter().flat_map(|it| it.start.0..it.end.0)),
                expected
            );
            let aside = shard.create_dir("/data/damaged").await.unwrap();
            found.repair(Some(&aside), false).await.unwrap();
            assert!(aside.exists(&holes_name(Offset(13))).await.unwrap());
            assert_eq!(inspect().await.faults(), [""; 0]);
            let repaired = stopped().await.open(0, small_segments()).await;
            repaired.check_from(Offset(expected.last().unwrap() + 1), 10_000).await.unwrap();
        });
    }
}

#[test]
fn a_bad_read_of_a_kept_file_does_not_become_permanent() {
    filling_resumes_after_a_flipped_bit(false);
}

#[test]
fn a_corrupt_batch_below_the_log_start_does_not_block_filling() {
    filling_resumes_after_a_flipped_bit(true);
}

fn filling_resumes_after_a_flipped_bit(is_deleted: bool) {
    rt::sim::run(1, move |shard| async move {
        let (Bench { context, .. }, partition) = with_holes(&shard).await;
        let holes = context.files.all_holes(&identity(0)).remove(0);
        let options = rt::FileOptions { write: true, ..rt::FileOptions::READ };
        let kept = holes.dir.open_file(&holes.first().unwrap().name(), options).await.unwrap();
        let flip = async || {
            let at = kept.size().await.unwrap() - 100;
            let mut buf = shard.buffer(1);
            buf.extend_from_slice(&[kept.read_at(at, 1).await.unwrap()[0] ^ 1]);
            kept.write_at(buf, at).await.unwrap();
        };
        let logs = [partition.log.clone()];
        for is_flipped in [true, false] {
            match is_flipped || !is_deleted {
                true => flip().await,
                false => partition.log.set_log_start(Offset(12)),
            }
            while context.fill_holes(&logs, 1.0).await {}
            assert_eq!(context.kept().links > 0, is_flipped);
            shard.sleep(Duration::from_secs(11)).await;
        }
        partition.check_from(partition.log.log_start(), 10_000).await.unwrap();
    });
}

#[test]
fn after_a_full_disk_the_oldest_file_is_still_filled_first() {
    let sim = Simulation::new(1, Default::default());
    let node = sim.add_node("node", 1, |shard| async move {
        let (Bench { context, .. }, partition) = with_holes(&shard).await;
        let data = shard.create_dir("/data").await.unwrap();
        let ballast =
            data.create_file("ballast", rt::FileOptions::READ_WRITE_DIRECT).await.unwrap();
        ballast.allocate(context.available_bytes().await).await.unwrap();
        let holes = context.files.all_holes(&identity(0)).remove(0);
        let (logs, oldest) = ([partition.log], holes.first());
        assert!(!context.fill_holes(&logs, 1.0).await);
        ballast.set_len(0).await.unwrap();
        assert!(context.fill_holes(&logs, 1.0).await);
        assert_ne!(holes.first(), oldest);
    });
    sim.disk(node).set_capacity(2 << 20);
    assert!(sim.run_until(|it| !it.is_running(node), Duration::from_secs(60)));
}

#[test]
fn every_failed_write_or_sync_of_keeping_and_filling_stops_the_broker() {
    let is_met = |step: u64, fault: DiskFaults| {
        let sim = Simulation::new(1, Default::default());
        let (has_begun, stops) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(true)));
        let flags = (has_begun.clone(), stops.clone());
        let node = sim.add_node("node", 1, move |shard| {
            let (has_begun, stops) = flags.clone();
            async move {
                let bench = Bench::start(shard, Rc::default(), LogOptions::default()).await;
                bench.context.set_keeping(Some(Keeping::default()));
                let partition = bench.open(0, small_segments()).await;
                for _ in 0..8 {
                    partition.batch(1, 3_000, 1);
                }
                has_begun.set(true);
                if bench.flusher.round().await.is_ok() {
                    let logs = [partition.log];
                    while bench.context.fill_holes(&logs, 1.0).await {}
                    stops.set(bench.context.take_fault().is_some());
                }
            }
        });
        let (disk, limit) = (sim.disk(node), Duration::from_secs(60));
        sim.run_until(|_| has_begun.get() && disk.operations() >= step, limit);
        disk.set_faults(fault);
        assert!(sim.run_until(|it| !it.is_running(node), limit));
        let is_met = disk.faults().fail_next_write.or(disk.faults().fail_next_sync).is_none();
        assert_eq!(stops.get(), is_met, "after {step} operations");
        is_met
    };
    for (fail_next_write, fail_next_sync) in [(Some(5), None), (None, Some(5))] {
        let fault = || DiskFaults { fail_next_write, fail_next_sync, ..DiskFaults::default() };
        assert!((0..).take_while(|step| is_met(*step, fault())).count() > 20);
    }
}

/// Each start continues to keep and fill the same batches, and first checks them.
async fn keep_then_fill(shard: Shard, durable: Rc<Durable>) {
    let options = LogOptions { cache_bytes: 0, ..LogOptions::default() };
    let bench = Bench::start(shard, durable, options).await;
    bench.context.set_keeping(Some(Keeping::default()));
    let partition = bench.open(0, small_segments()).await;
    while partition.log.log_end() < Offset(16) {
        partition.batch(1, 3_000, 1);
    }
    partition.check_from(Offset(0), 50_000).await.unwrap();
    bench.flusher.round().await.unwrap();
    while bench.context.fill_holes(std::slice::from_ref(&partition.log), 1.0).await {}
    partition.check_from(Offset(0), 50_000).await.unwrap();
    assert_eq!(bench.context.kept().links, 0, "a hole cannot be filled");
}

fn crash_at_every_step(seed: u64, mutation: Option<Mutation>) {
    let run = |step: u64| {
        let sim = Simulation::new(seed << 32 | step, Default::default());
        mutation.inspect(|it| sim.mutate(*it));
        let durable = Rc::<Durable>::default();
        let node = sim.add_node("node", 1, move |shard| keep_then_fill(shard, durable.clone()));
        let finish = || assert!(sim.run_until(|it| !it.is_running(node), Duration::from_secs(60)));
        let kind = if seed % 4 == 3 { CrashKind::Kill } else { CrashKind::PowerCut };
        sim.crash_at_disk_operation(node, step, kind);
        finish();
        let steps = sim.disk(node).operations();
        sim.restart(node);
        finish();
        steps
    };
    let steps = run(u64::MAX);
    assert!(steps > 50, "{steps}");
    for step in (1..steps).rev() {
        run(step);
    }
}

#[test]
fn a_crash_at_any_step_of_keeping_and_filling_loses_nothing() {
    rt::sim::for_seeds("-p chronik-log a_crash_at_any_step_of_keeping", 4, |seed| {
        crash_at_every_step(seed, None)
    });
}

#[test]
fn holes_without_their_bytes_are_revealed() {
    use Mutation::*;
    for mutation in [ReleaseBeforeSync, TableNotSynced, ServeHoles] {
        let signs = ["Corrupt", "what a checkpoint names is there", "cannot be filled"];
        rt::sim::assert_revealed(mutation, 8, &signs, |seed| {
            crash_at_every_step(4 * seed, Some(mutation));
            Ok(())
        });
    }
}

#[test]
fn a_round_copies_the_batches_of_its_holes_to_the_cache() {
    rt::sim::run(1, |shard| async move {
        let options = LogOptions { write_bytes: 4096, ..LogOptions::default() };
        let bench = Bench::start(shard.clone(), Rc::default(), options).await;
        bench.context.set_keeping(Some(Keeping::default()));
        let partition = bench.open(0, SegmentConfig::default()).await;
        for _ in 0..40 {
            partition.batch(1, 3_000, 1);
        }
        let Bench { context, flusher, .. } = bench;
        flusher.round().await.unwrap();
        assert!(context.kept().live_bytes > 30_000 && context.files.cache.bytes() > 110_000);
    });
}
