//! What is too long for a checkpoint: written once, found again, given up when it is short again,
//! and refused when it is not what was written. The entries of these logs are their producers'
//! state; `power.rs` cuts the power at every step of the same.

use std::time::Duration;

use rt::sim::{CrashKind, NodeId, SimOptions, Simulation};

use super::*;

/// The checkpoint that a restart would find.
fn last_checkpoint(bench: &Bench, partition: i32) -> LogCheckpoint {
    let identity = identity(partition);
    let checkpoints = bench.durable.checkpoints.borrow();
    let bytes = &checkpoints[&identity.owner].bytes;
    assert!(bytes.len() <= CHECKPOINT_MAX_BYTES, "{} bytes", bytes.len());
    LogCheckpoint::decode(bytes, Some(&identity)).expect("our own")
}

async fn state_files(bench: &Bench, partition: i32) -> Vec<String> {
    let listed = bench.context.files.list(&identity(partition)).await.expect("a folder");
    listed.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(".state")).collect()
}

/// Commits batches, and flushes; returns the state file that the checkpoint names.
async fn round(bench: &Bench, partition: &Partition, batches: u64) -> Option<StateFile> {
    for _ in 0..batches {
        partition.batch(1, 10, 1);
    }
    // So that there is a whole block to write.
    partition.batch(1, 5_000, 1);
    bench.flusher.round().await.expect("a round");
    last_checkpoint(bench, 0).state_file
}

/// Runs `main` in one incarnation after another, killed or with the power cut between them.
fn run_incarnations<F>(count: usize, main: impl Fn(Bench, usize) -> F + 'static)
where
    F: std::future::Future<Output = ()> + 'static,
{
    let sim = Simulation::new(3, SimOptions::default());
    let (durable, incarnation, done): (Rc<Durable>, Rc<Cell<usize>>, Rc<Cell<usize>>) =
        Default::default();
    let main = Rc::new(main);
    let (told, now) = (Rc::clone(&done), Rc::clone(&incarnation));
    let node = sim.add_node("broker", 1, move |shard| {
        let (durable, done, main) = (Rc::clone(&durable), Rc::clone(&told), Rc::clone(&main));
        let incarnation = now.get();
        async move {
            main(Bench::start(shard, durable, LogOptions::default()).await, incarnation).await;
            done.set(incarnation + 1);
        }
    });
    for next in 1..=count {
        assert!(sim.run_until(|_| done.get() == next, Duration::from_secs(60)), "life {next}");
        sim.crash(node, [CrashKind::Kill, CrashKind::PowerCut][next % 2]);
        incarnation.set(next);
        sim.restart(node);
    }
}

#[test]
fn a_round_writes_what_has_changed_and_leaves_an_outdated_file() {
    run_incarnations(2, |bench, incarnation| async move {
        let partition = bench.open(0, small_segments()).await;
        if incarnation == 1 {
            // The entries that were replayed are in the state already: `open` has checked it.
            assert_eq!(state_files(&bench, 0).await.len(), 1);
            return;
        }
        assert_eq!(round(&bench, &partition, 25).await, None, "it fits");
        let first = round(&bench, &partition, 50).await.expect("it does not fit");
        assert_eq!(round(&bench, &partition, 25).await, Some(first), "the rest fits");
        let second = round(&bench, &partition, 50).await.expect("a file");
        assert!(second.number == first.number && second.length > first.length);
        let mut last = second;
        for _ in 0..20 {
            last = round(&bench, &partition, 62).await.expect("a file");
            let kept = REMEMBERED * REMEMBERED_BYTES as u64;
            assert!(last.length < (64 << 10) + 2 * kept, "{} bytes of {kept}", last.length);
        }
        assert!(last.number > first.number);
        let name = format!("{:020}.state", last.number);
        assert_eq!(state_files(&bench, 0).await, std::slice::from_ref(&name));
        let dir = bench.context.files.dir(&identity(0)).await.expect("a folder");
        let seen = inspect_state_files(&dir, Some(&identity(0))).await.expect("readable");
        let whole = seen.iter().all(|seen| seen.stop.is_none() && seen.end == last.length);
        assert!(whole && seen.len() == 1 && seen[0].name == name, "{seen:?}");
    });
}

#[test]
fn a_state_that_is_short_again_needs_no_file() {
    run_incarnations(2, |bench, incarnation| async move {
        let partition = bench.open(0, small_segments()).await;
        if incarnation == 1 {
            return;
        }
        round(&bench, &partition, 75).await.expect("it does not fit");
        let (last, _) = partition.log.last_entry();
        bench.durable.forgotten.set(last.0 - 38);
        assert!(round(&bench, &partition, 0).await.is_some(), "more than half of the room");
        bench.durable.forgotten.set(last.0 - 5);
        assert_eq!(round(&bench, &partition, 0).await, None);
        assert!(state_files(&bench, 0).await.is_empty());
        let next = round(&bench, &partition, 75).await.expect("it does not fit");
        assert_eq!(next.number, 2, "no name is used twice");
    });
}

/// A partition that was led by many, each for a batch.
#[test]
fn a_long_history_of_epochs_is_kept() {
    run_incarnations(3, |bench, incarnation| async move {
        let partition = bench.open(0, small_segments()).await;
        for _ in 0..100 {
            partition.election();
            partition.batch(1, 100, 1);
        }
        let file = round(&bench, &partition, 0).await.expect("a file");
        assert_eq!(file.last_epoch, partition.log.last_epoch().expect("there are batches"));
        assert_eq!(partition.log.epochs().len(), 100 * (incarnation + 1));
        partition.check_from(Offset(0), 9_000).await.expect("each batch has its epoch");
    });
}

#[test]
fn files_that_no_checkpoint_names_are_removed() {
    run_incarnations(2, |bench, incarnation| async move {
        let partition = bench.open(0, small_segments()).await;
        if incarnation == 0 {
            round(&bench, &partition, 75).await.expect("it does not fit");
            let dir = bench.context.files.dir(&identity(0)).await.expect("a folder");
            dir.replace("00000000000000000007.state", b"of a crash").await.expect("written");
            return;
        }
        assert_eq!(state_files(&bench, 0).await.len(), 2);
        bench.flusher.round().await.expect("a round without new batches");
        assert_eq!(state_files(&bench, 0).await, ["00000000000000000001.state"]);
    });
}

/// Appended to, left for new ones, removed: a crash at any operation of the disk finds the file that
/// the last checkpoint names. What is in it is checked by `open`.
#[test]
fn a_crash_between_two_files_finds_one_of_them() {
    let (mut crashed, mut replaced) = (0, 0);
    for at in 0..150 {
        let sim = Simulation::new(at, SimOptions::default());
        let (durable, done): (Rc<Durable>, Rc<Cell<u64>>) = Default::default();
        let (known, told) = (Rc::clone(&durable), Rc::clone(&done));
        let node = sim.add_node("broker", 1, move |shard| {
            let (durable, done) = (Rc::clone(&known), Rc::clone(&told));
            async move {
                let bench = Bench::start(shard, durable, LogOptions::default()).await;
                let partition = bench.open(0, small_segments()).await;
                let mut last = None;
                for _ in 0..16 {
                    last = round(&bench, &partition, 62).await;
                }
                done.set(last.map_or(0, |file| file.number));
            }
        });
        let kind = [CrashKind::Kill, CrashKind::PowerCut][at as usize % 2];
        sim.crash_at_disk_operation(node, 20 + at * 4, kind);
        sim.run_until(|sim| !sim.is_running(node) || done.get() > 0, Duration::from_secs(60));
        if done.get() == 0 {
            crashed += 1;
            sim.restart(node);
            assert!(sim.run_until(|_| done.get() > 0, Duration::from_secs(60)), "crash {at}");
        }
        replaced += done.get() - 1;
    }
    assert!(crashed > 50 && replaced > 150, "{crashed} crashes, {replaced} files replaced");
}

/// Its producers are not known yet: a checkpoint would forget them.
#[test]
fn no_round_visits_a_partition_before_its_group_runs() {
    run_incarnations(2, |bench, incarnation| async move {
        if incarnation == 0 {
            let partition = bench.open(0, small_segments()).await;
            round(&bench, &partition, 75).await.expect("it does not fit");
            let dir = bench.context.files.dir(&identity(0)).await.expect("a folder");
            dir.replace("00000000000000000007.state", b"of a crash").await.expect("written");
            return;
        }
        let checkpoint = bench.durable.checkpoints.borrow()[&identity(0).owner].bytes.clone();
        let (context, config) = (&bench.context, small_segments());
        let opened = PartitionLog::open(context, identity(0), config, &checkpoint, &[]).await;
        let log = opened.expect("it is whole").log;
        let visited = |report: RoundReport| report.checkpoints;
        assert_eq!(bench.flusher.round().await.map(visited).expect("a round"), 0);
        log.resume();
        assert_eq!(bench.flusher.round().await.map(visited).expect("a round"), 1);
    });
}

/// Fills a partition, changes its files, and gives what an opening says of the partition.
fn opened_after(tamper: impl FnOnce(&Simulation, NodeId)) -> Option<String> {
    let sim = Simulation::new(9, SimOptions::default());
    let (durable, incarnation): (Rc<Durable>, Rc<Cell<u32>>) = Default::default();
    let outcome: Rc<RefCell<Option<Option<String>>>> = Rc::default();
    let (told, now) = (Rc::clone(&outcome), Rc::clone(&incarnation));
    let node = sim.add_node("broker", 1, move |shard| {
        let (durable, outcome, incarnation) =
            (Rc::clone(&durable), Rc::clone(&told), Rc::clone(&now));
        async move {
            let bench = Bench::start(shard, durable, LogOptions::default()).await;
            if incarnation.get() == 0 {
                let own = bench.open(0, small_segments()).await;
                let other = bench.open(1, small_segments()).await;
                for partition in [&own, &other] {
                    (0..75).for_each(|_| drop(partition.batch(1, 50, 1)));
                }
                bench.flusher.round().await.expect("a round");
            } else {
                let opened = bench.try_open(0, small_segments()).await;
                *outcome.borrow_mut() = Some(opened.err().map(|error| error.to_string()));
            }
            incarnation.set(incarnation.get() + 1);
        }
    });
    assert!(sim.run_until(|_| incarnation.get() == 1, Duration::from_secs(10)));
    sim.crash(node, CrashKind::PowerCut);
    tamper(&sim, node);
    sim.restart(node);
    assert!(sim.run_until(|_| incarnation.get() == 2, Duration::from_secs(10)));
    let outcome = outcome.borrow_mut().take();
    outcome.expect("it was opened")
}

#[test]
fn a_state_file_that_is_not_what_was_written_is_refused() {
    const NAME: &str = "00000000000000000001.state";
    let path = |number| format!("/data/topics/{}/{NAME}", identity(number).path());
    assert_eq!(opened_after(|_, _| {}), None);
    let refused = |what: &str, tamper: &dyn Fn(&Simulation, NodeId, &str, &str)| {
        let said = opened_after(|sim, node| tamper(sim, node, &path(0), &path(1)));
        let said = said.unwrap_or_else(|| panic!("{what}: it was opened"));
        let whose = format!("file {NAME} of the log, with its epochs and producers: ");
        assert_eq!(said.strip_prefix(&whose), Some(what));
    };
    refused("it is missing", &|sim, node, own, _| {
        assert!(sim.disk(node).remove_file(own));
    });
    refused("it has 4096 bytes, but 12288 were written", &|sim, node, own, _| {
        assert!(sim.disk(node).truncate_file(own, 4096));
    });
    for position in [0, 40, 9_000] {
        let said = opened_after(|sim, node| {
            assert!(sim.disk(node).flip_bits(path(0), position, 1));
        });
        assert!(said.is_some_and(|said| said.contains("checksum mismatch")), "byte {position}");
    }
    refused("it belongs to another partition", &|sim, node, own, other| {
        let other = sim.disk(node).read_file(other).expect("it is there");
        assert!(sim.disk(node).overwrite(own, 0, &other));
    });
    // A chunk of this partition, as long as the one that was written.
    refused("it is whole, and not the one that was written last", &|sim, node, own, _| {
        let bytes = Bytes::from(sim.disk(node).read_file(own).expect("it is there"));
        let mut chunks = StateChunks::decode(&bytes, None).expect("it is whole");
        chunks.producers[0] = vec![1; chunks.producers[0].len()].into();
        assert!(sim.disk(node).overwrite(own, 0, &chunks.encode(&identity(0))));
    });
}

/// A round collects the epochs before it waits for the disk, and reads the log start afterwards. The log
/// start may also lie among batches that are only in the WAL, and are committed again after a restart.
#[test]
fn the_epochs_begin_at_the_log_start_after_a_restart() {
    for (log_start, epoch, is_flushed) in [(3, 7, true), (6, 8, false)] {
        run_incarnations(2, move |bench, incarnation| async move {
            let (partition, start) = (bench.open(0, small_segments()).await, Offset(log_start));
            if incarnation == 1 {
                return assert_eq!(partition.log.epochs()[0], EpochStart { epoch, start });
            }
            for _ in 0..2 {
                partition.election();
                partition.batch(2, 5_000, 1);
            }
            round(&bench, &partition, 0).await;
            partition.election();
            partition.batch(2, 10, 1);

            let checkpoint = LogCheckpoint { log_start: start, ..last_checkpoint(&bench, 0) };
            assert_eq!(start <= checkpoint.next_offset, is_flushed);
            let mut stored = bench.durable.checkpoints.borrow_mut();
            let stored = stored.get_mut(&identity(0).owner).expect("a checkpoint");
            stored.bytes = checkpoint.encode(&identity(0)).into();
        });
    }
}
