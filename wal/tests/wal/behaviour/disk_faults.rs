//! Disks that fail, fill up or do not respond.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use chronik_wal::{Flush, WalError, WalOptions};
use rt::sim::{CrashKind, NodeId, Simulation};

use super::{simulation, Shared};
use crate::common::{checkpoint, entry, finish, open, open_with, owner, vote, OPTIONS};

#[test]
fn a_write_error_poisons_for_good() {
    for sync in [false, true] {
        let (sim, node) = simulation(27, move |shard| async move {
            let flush = if sync { Flush::Fdatasync } else { Flush::Dsync };
            let options = WalOptions { flush, fill_ahead: false, ..OPTIONS };
            let (wal, _) = open_with(&shard, options).await.unwrap();
            entry(&wal, 1, 1, b"x").unwrap();
            wal.wait_durable(wal.newest()).await.unwrap();
            wal.next_durable().await.unwrap();
            // The fault is switched on from outside meanwhile, when nothing else is written.
            shard.sleep(Duration::from_secs(4)).await;
            let frame = entry(&wal, 1, 2, b"x").unwrap();
            let error = wal.wait_durable(frame).await.unwrap_err();
            assert!(matches!(error, WalError::Poisoned(_)), "{error}");
            assert_eq!(entry(&wal, 1, 3, b"x"), Err(error.clone()));
            assert_eq!(wal.next_durable().await.map(|_| ()), Err(error.clone()));
            assert_eq!(wal.poisoned(), Some(error));
            assert_eq!(wal.durable().next().0, frame.0);
            wal.stop().await;
        });
        sim.run_for(Duration::from_secs(3));
        let mut faults = sim.disk(node).faults();
        match sync {
            true => faults.fail_next_sync = Some(5),
            false => faults.fail_next_write = Some(5),
        }
        sim.disk(node).set_faults(faults);
        finish(&sim, node);
    }
}

/// What a process reads after a failed sync need not be on the disk, and the next sync says nothing
/// of it: a frame that a start has found and built on must be there when power is lost later.
#[test]
fn a_frame_whose_sync_failed_is_durable_once_it_was_recovered() {
    for (seed, flush) in (0..20).flat_map(|seed| [(seed, Flush::Dsync), (seed, Flush::Fdatasync)]) {
        let found = Rc::new(RefCell::new(Vec::new()));
        let told = found.clone();
        let (sim, node) = simulation(seed, move |shard| {
            let told = told.clone();
            async move {
                let options = WalOptions { flush, fill_ahead: false, ..OPTIONS };
                let (wal, recovered) = open_with(&shard, options).await.unwrap();
                assert_eq!(recovered.report.corruption, []);
                let replica = recovered.replicas.get(&owner(1));
                told.borrow_mut().push(replica.map_or(0, |replica| replica.entries.len()));
                if recovered.report.fresh {
                    entry(&wal, 1, 1, b"x").unwrap();
                    wal.wait_durable(wal.newest()).await.unwrap();
                    // The frame is named in `reached`, and the fault switched on from outside.
                    shard.sleep(Duration::from_secs(3)).await;
                    let frame = entry(&wal, 1, 2, &[7; 9_000]).unwrap();
                    wal.wait_durable(frame).await.unwrap_err();
                }
                std::future::pending::<()>().await;
            }
        });
        sim.run_for(Duration::from_millis(2_500));
        let mut faults = sim.disk(node).faults();
        faults.fail_next_sync = Some(5);
        sim.disk(node).set_faults(faults);
        sim.run_for(Duration::from_secs(2));
        for (kind, starts) in [(CrashKind::Kill, 2), (CrashKind::PowerCut, 3)] {
            sim.crash(node, kind);
            sim.restart(node);
            // Before the frame's records are relocated.
            let started = || found.borrow().len() == starts;
            assert!(sim.run_until(|_| started(), Duration::from_secs(2)));
        }
        assert_eq!(*found.borrow(), [0, 2, 2], "seed {seed}, {flush:?}");
    }
}

#[test]
fn a_write_without_a_response_is_reported() {
    let (sim, node) = simulation(29, move |shard| async move {
        let options = WalOptions { fill_ahead: false, ..OPTIONS };
        let (wal, _) = open_with(&shard, options).await.unwrap();
        shard.sleep(Duration::from_secs(1)).await;
        entry(&wal, 1, 1, b"x").unwrap();
        assert_eq!(wal.stalled(), None);
        shard.sleep(Duration::from_millis(700)).await;
        assert_eq!(wal.stalled(), None);
        shard.sleep(Duration::from_millis(700)).await;
        assert!(wal.stalled().is_some_and(|since| since >= Duration::from_secs(1)));
        wal.wait_durable(wal.newest()).await.unwrap();
        assert_eq!(wal.stalled(), None);
    });
    sim.run_for(Duration::from_millis(500));
    let mut faults = sim.disk(node).faults();
    faults.slow_by_ns = 5_000_000_000;
    sim.disk(node).set_faults(faults);
    finish(&sim, node);
}

#[test]
fn a_full_disk_is_not_an_error_of_the_log() {
    let (sim, node) = simulation(28, move |shard| async move {
        let (wal, _) = open(&shard).await;
        shard.sleep(Duration::from_secs(1)).await;
        let mut last = 0;
        while entry(&wal, 1, last + 1, &[7; 3_000]).is_ok() {
            last += 1;
            wal.wait_durable(wal.newest()).await.unwrap();
        }
        assert_eq!(wal.poisoned(), None);
        assert!(wal.stats().file_bytes < OPTIONS.budget_bytes);
        checkpoint(&wal, 1, last).unwrap();
        shard.sleep(Duration::from_secs(1)).await;
        entry(&wal, 1, last + 1, &[7; 3_000]).unwrap();
        wal.wait_durable(wal.newest()).await.unwrap();
        wal.stop().await;
    });
    sim.disk(node).set_capacity(4 * OPTIONS.file_bytes);
    finish(&sim, node);
}

/// Somebody else takes the rest of the disk. Gives its size of before.
fn fill_up(sim: &Simulation, node: NodeId) -> u64 {
    let disk = sim.disk(node);
    let space = disk.space();
    disk.set_capacity(space.total_bytes - space.available_bytes);
    space.total_bytes
}

/// Data leaves two whole files, and a start takes one: a log that takes no more can be opened twice,
/// whoever took the rest of the disk. Then it says how much it needs.
#[test]
fn a_log_begins_in_its_prepared_files_on_a_full_disk() {
    let starts = Rc::new(RefCell::new(Vec::new()));
    let seen = starts.clone();
    let (sim, node) = simulation(33, move |shard| {
        let seen = seen.clone();
        async move {
            let opened = open_with(&shard, OPTIONS).await;
            let started = opened.as_ref().map(|(_, recovered)| recovered.replicas.len());
            seen.borrow_mut().push(started.map_err(|error| error.clone()));
            let Ok((wal, recovered)) = opened else { return };
            if recovered.report.fresh {
                shard.sleep(Duration::from_secs(5)).await;
                for index in 1.. {
                    let Ok(frame) = entry(&wal, 1, index, &[7; 3_000]) else { break };
                    wal.wait_durable(frame).await.unwrap();
                }
            } else {
                wal.wait_durable(vote(&wal, 2, 5, 0).unwrap()).await.unwrap();
            }
            shard.sleep(Duration::from_secs(3600)).await;
        }
    });
    for _ in 0..4 {
        sim.run_for(Duration::from_secs(30));
        sim.crash(node, CrashKind::Kill);
        fill_up(&sim, node);
        sim.restart(node);
    }
    let starts = starts.borrow();
    assert_eq!(starts[..3], [Ok(0), Ok(1), Ok(2)]);
    let refused = starts[3].as_ref().unwrap_err();
    assert!(matches!(refused, WalError::NoSpace { bytes: 65_536, .. }), "{refused}");
}

/// Others may fill the disk once the power is back: what was made ahead is to be there then.
#[test]
fn files_made_ahead_are_there_after_a_power_cut() {
    let made: Shared<u64> = Rc::default();
    let told = Rc::clone(&made);
    let (sim, node) = simulation(1, move |shard| {
        let told = Rc::clone(&told);
        async move {
            let (wal, _) = open(&shard).await;
            loop {
                *told.borrow_mut() = wal.stats().file_bytes;
                shard.sleep(Duration::from_millis(100)).await;
            }
        }
    });
    sim.run_for(Duration::from_secs(5));
    let before = *made.borrow();
    assert!(before + OPTIONS.file_bytes > OPTIONS.budget_bytes, "it is filled: {before}");
    sim.crash(node, CrashKind::PowerCut);
    fill_up(&sim, node);
    let done = sim.disk(node).operations();
    sim.restart(node);
    sim.run_for(Duration::from_secs(5));
    let done = sim.disk(node).operations() - done;
    assert!(done < 200, "{done} operations: more is asked of the full disk than once a second");
    // The first file had no frame and another size: a whole one is begun instead.
    assert_eq!(*made.borrow(), before - OPTIONS.first_file_bytes);
}

/// A spare may need space to become a log file, as on file systems that write elsewhere what is
/// overwritten. Without it the spare stays one; that it is there is no reason to try at once again.
#[test]
fn a_spare_that_the_full_disk_cannot_take_is_tried_once_a_second() {
    let appended: Shared<u64> = Rc::default();
    let count = Rc::clone(&appended);
    let (sim, node) = simulation(1, move |shard| {
        let count = Rc::clone(&count);
        async move {
            let (wal, _) = open(&shard).await;
            shard.sleep(Duration::from_secs(5)).await;
            let mut next = 1;
            loop {
                if let Ok(frame) = entry(&wal, 1, next, &[7; 8_000]) {
                    wal.wait_durable(frame).await.expect("durable");
                    *count.borrow_mut() = next;
                    next += 1;
                }
                shard.sleep(Duration::from_millis(10)).await;
            }
        }
    });
    sim.run_for(Duration::from_secs(4));
    let disk = sim.disk(node);
    let spares: Vec<_> = disk.files().into_iter().filter(|path| is_spare(path)).collect();
    assert!(spares.len() >= 3, "{spares:?}");
    for spare in &spares {
        assert!(disk.truncate_file(spare, 0));
    }
    let whole = fill_up(&sim, node);
    // The first files are filled; then the next one is wanted.
    sim.run_for(Duration::from_secs(5));
    let (before, reached) = (disk.operations(), *appended.borrow());
    assert!(reached > 10);
    sim.run_for(Duration::from_secs(10));
    let done = disk.operations() - before;
    assert!(done > 0 && done < 200, "{done} operations in ten seconds");
    assert_eq!(*appended.borrow(), reached);
    disk.set_capacity(whole);
    sim.run_for(Duration::from_secs(3));
    assert!(*appended.borrow() > reached, "it goes on when there is room");
}

fn is_spare(path: &std::path::Path) -> bool {
    path.extension().is_some_and(|extension| extension == "spare")
}
