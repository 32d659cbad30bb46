//! Files that are not what was written: which corruption is found, whom it costs what, and what is refused.
//! (`loss.rs` is about corruption that only `reached` tells of.)

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;

use chronik_wal::format::{HeaderError, FILE_HEADER_BYTES, FORMAT_VERSION};
use chronik_wal::{Corruption, FileSequence, FrameNumber, Index, Recovered, Term, WalError};
use rt::sim::{CrashKind, NodeId, Simulation};

use super::{simulation, Shared};
use crate::common::{checkpoint, entry, finish, open, open_with, owner, vote, OPTIONS};

/// Writes five frames of three groups, stops, and opens again after `spoil` has been at the disk.
fn after_spoiling(
    seed: u64,
    spoil: impl Fn(&Simulation, NodeId, &[PathBuf]),
) -> (Simulation, NodeId, Shared<Option<Result<Recovered, WalError>>>) {
    let told: Shared<Option<Result<Recovered, WalError>>> = Rc::default();
    let slot = Rc::clone(&told);
    let first = RefCell::new(true);
    let (sim, node) = simulation(seed, move |shard| {
        let slot = Rc::clone(&slot);
        let first = first.replace(false);
        async move {
            match open_with(&shard, OPTIONS).await {
                Ok((wal, recovered)) => {
                    if first {
                        for index in 1..=5 {
                            for group in 1..=3 {
                                entry(&wal, group, index, &[group as u8; 300]).unwrap();
                            }
                            wal.wait_durable(wal.newest()).await.unwrap();
                        }
                    } else {
                        *slot.borrow_mut() = Some(Ok(recovered));
                    }
                    wal.stop().await;
                }
                Err(error) => *slot.borrow_mut() = Some(Err(error)),
            }
        }
    });
    finish(&sim, node);
    let files: Vec<PathBuf> = sim.disk(node).files();
    let logs: Vec<PathBuf> =
        files.into_iter().filter(|path| path.extension().is_some_and(|end| end == "wal")).collect();
    spoil(&sim, node, &logs);
    sim.restart(node);
    finish(&sim, node);
    (sim, node, told)
}

fn recovered(told: &Shared<Option<Result<Recovered, WalError>>>) -> Recovered {
    told.borrow_mut().take().expect("it was opened").expect("it opens in spite of damage")
}

#[test]
fn a_record_that_rots_fences_its_replica_for_good() {
    let (sim, node, told) = after_spoiling(20, |sim, node, logs| {
        // Frame 2 stands in the third block, and begins with the entry of the first group.
        assert!(sim.disk(node).flip_bits(&logs[0], 2 * 4096 + 200, 4));
    });
    let first = recovered(&told);
    let corruption = Corruption::CorruptFrame {
        frame: FrameNumber(2),
        file: FileSequence(1),
        position: 2 * 4096,
    };
    assert_eq!(first.report.corruption, [corruption]);
    let fenced = |told: &Recovered| {
        let replicas = told.replicas.values().map(|replica| replica.corrupt);
        replicas.collect::<Vec<_>>()
    };
    assert_eq!(fenced(&first), [Some(corruption), None, None]);
    assert_eq!((first.report.lost, first.replicas[&owner(2)].entries.len()), (None, 5));
    // The rot is still there, and the fence is not forgotten.
    sim.restart(node);
    finish(&sim, node);
    let second = recovered(&told);
    assert_eq!(fenced(&second), fenced(&first));
    assert_eq!(second.report.last_frame.0, first.report.last_frame.0 + 2, "fences, then a stop");
}

#[test]
fn a_fence_is_not_lost_when_the_recovery_that_found_corruption_is_interrupted() {
    for operation in 1..24 {
        let told: Shared<Option<Recovered>> = Rc::default();
        let slot = Rc::clone(&told);
        let (sim, node) = simulation(40 + operation, move |shard| {
            let slot = Rc::clone(&slot);
            async move {
                let (wal, recovered) = open(&shard).await;
                if recovered.report.fresh {
                    for index in 1..=5 {
                        entry(&wal, 1, index, &[1; 300]).unwrap();
                        wal.wait_durable(wal.newest()).await.unwrap();
                    }
                }
                *slot.borrow_mut() = Some(recovered);
                wal.stop().await;
            }
        });
        finish(&sim, node);
        let log = "/data/wal/00000000000000000001.wal";
        assert!(sim.disk(node).flip_bits(log, 2 * 4096 + 200, 4));
        let at = sim.disk(node).operations() + operation;
        sim.crash_at_disk_operation(node, at, CrashKind::PowerCut);
        for _ in 0..3 {
            sim.restart(node);
            finish(&sim, node);
        }
        let recovered = told.borrow_mut().take().expect("it was opened");
        let corrupt = recovered.replicas[&owner(1)].corrupt;
        let is_rot =
            matches!(corrupt, Some(Corruption::CorruptFrame { frame: FrameNumber(2), .. }));
        assert!(is_rot, "cut off at operation {operation}: {corrupt:?}");
    }
}

#[test]
fn a_last_frame_that_nothing_confirms_is_a_torn_tail() {
    let (_, _, told) = after_spoiling(21, |sim, node, logs| {
        // Frames 1 to 5 have records, 6 is the stop frame.
        assert!(sim.disk(node).flip_bits(&logs[0], 6 * 4096 + 20, 4));
    });
    let recovered = recovered(&told);
    assert_eq!(recovered.report.corruption, []);
    assert_eq!(recovered.report.last_frame, FrameNumber(5));
    assert!(recovered.replicas.values().all(|replica| replica.entries.len() == 5));
}

#[test]
fn a_file_whose_header_nobody_knows_is_lost_and_put_aside() {
    let (sim, node, told) = after_spoiling(22, |sim, node, logs| {
        // The next file, which was only prepared, would know what it said, and so would `reached`.
        assert!(sim.disk(node).overwrite("/data/wal/reached", 0, &[0; 4096]));
        for log in logs {
            assert!(sim.disk(node).overwrite(log, 0, &[0; 4096]));
        }
    });
    let first = recovered(&told);
    let corruption = Corruption::UnreadableHeader { file: FileSequence(1) };
    assert_eq!((first.report.lost, first.replicas.len()), (Some(corruption), 0));
    let files = sim.disk(node).files();
    let corrupt = |path: &&PathBuf| path.extension().is_some_and(|end| end == "damaged");
    assert_eq!(files.iter().filter(corrupt).count(), 2);
}

/// The frames behind the cut were confirmed by frames behind the cut: only the length tells.
#[test]
fn a_file_cut_where_the_log_ends_is_corruption() {
    let cut_at = |block: u64| {
        let (_, _, told) = after_spoiling(25, |sim, node, logs| {
            assert!(sim.disk(node).truncate_file(&logs[0], block * 4096));
        });
        recovered(&told)
    };
    let cut = cut_at(4);
    assert_eq!(cut.report.lost, Some(Corruption::TruncatedFile { file: FileSequence(1) }));
    assert!(cut.replicas.values().all(|replica| replica.corrupt.is_some()));
    // Behind the frame with which the log was stopped there is nothing to lose.
    let whole = cut_at(7);
    assert_eq!(whole.report.corruption, []);
    assert!(whole.replicas.values().all(|replica| replica.entries.len() == 5));
}

#[test]
fn a_missing_file_is_corruption() {
    let (_, _, told) = after_spoiling(23, |sim, node, logs| {
        assert!(sim.disk(node).remove_file(&logs[0]));
    });
    let recovered = recovered(&told);
    assert!(recovered
        .report
        .corruption
        .contains(&Corruption::MissingFile { file: FileSequence(1) }));
}

#[test]
fn a_foreign_file_and_a_newer_format_are_refused() {
    let (_, _, told) = after_spoiling(24, |sim, node, logs| {
        let header = sim.disk(node).read_file(&logs[0]).unwrap();
        let mut header = chronik_wal::format::FileHeader::decode(&header).unwrap();
        header.identity.node = [8; 16];
        assert!(sim.disk(node).overwrite(&logs[0], 0, &header.encode()));
    });
    let error = told.borrow_mut().take().unwrap().map(|_| ()).unwrap_err();
    assert!(matches!(error, WalError::Foreign { .. }), "{error}");
    let (_, _, told) = after_spoiling(24, |sim, node, logs| {
        let mut header = sim.disk(node).read_file(&logs[0]).unwrap();
        header.truncate(FILE_HEADER_BYTES);
        header[8..12].copy_from_slice(&(FORMAT_VERSION + 1).to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&header[..12]), &header[16..]);
        header[12..16].copy_from_slice(&crc.to_le_bytes());
        assert!(sim.disk(node).overwrite(&logs[0], 0, &header));
    });
    let error = told.borrow_mut().take().unwrap().map(|_| ()).unwrap_err();
    let reason = HeaderError::OtherFormat(FORMAT_VERSION + 1);
    assert!(
        matches!(&error, WalError::Header { reason: found, .. } if *found == reason),
        "{error}"
    );
}

#[test]
fn a_read_error_is_never_a_torn_tail() {
    let (_, _, told) = after_spoiling(25, |sim, node, _| {
        let mut faults = sim.disk(node).faults();
        faults.read_error_per_million = 1_000_000;
        sim.disk(node).set_faults(faults);
    });
    let error = told.borrow_mut().take().unwrap().map(|_| ()).unwrap_err();
    assert!(matches!(error, WalError::Disk(_)), "{error}");
}

/// The error may end, and a fence would not.
#[test]
fn an_unreadable_frame_fences_nothing() {
    let (_, _, told) = after_spoiling(27, |sim, node, logs| {
        assert!(sim.disk(node).spoil_sectors(&logs[0], 2 * 4096, 1));
    });
    let error = told.borrow_mut().take().unwrap().map(|_| ()).unwrap_err();
    assert!(matches!(error, WalError::Disk(_)), "{error}");
}

#[test]
fn an_operator_accepts_corruption_and_it_stays_accepted() {
    let told: Shared<Vec<Recovered>> = Rc::default();
    let slot = Rc::clone(&told);
    let (sim, node) = simulation(26, move |shard| {
        let slot = Rc::clone(&slot);
        async move {
            let (wal, recovered) = open(&shard).await;
            let round = slot.borrow().len();
            slot.borrow_mut().push(recovered);
            match round {
                // A commit that the log does not reach.
                0 => {
                    checkpoint(&wal, 1, 5).unwrap();
                    entry(&wal, 1, 6, b"x").unwrap();
                    vote(&wal, 1, 7, 9).unwrap();
                }
                1 => {
                    wal.accept_corruption(owner(1), Term(8)).unwrap();
                }
                _ => {}
            }
            wal.stop().await;
        }
    });
    for _ in 0..4 {
        finish(&sim, node);
        sim.restart(node);
    }
    finish(&sim, node);
    let told = told.borrow();
    let corruption = Corruption::CommitBeyondLog { commit: Index(9), last: Index(6) };
    assert_eq!(told[1].replicas[&owner(1)].corrupt, Some(corruption));
    for later in &told[2..] {
        let replica = &later.replicas[&owner(1)];
        assert_eq!(replica.corrupt, None);
        assert_eq!(replica.hard_state.commit, Index(6));
        assert_eq!((replica.hard_state.term, replica.entries.len()), (Term(8), 1));
    }
}
