//! Loss that nothing in the files of a log shows: its end, its last files, all of them. What the
//! file `reached` says of it is true after any crash.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use chronik_wal::{Corruption, FileSequence, FrameNumber, Recovered, WalError};
use rt::sim::{CrashKind, NodeId, SimOptions, Simulation};

use crate::common::{checkpoint, entry, finish, open, open_with, owner, vote, OPTIONS};

const REACHED: &str = "/data/wal/reached";
/// Entries of the first incarnation, each in a frame of its own: three files, and one prepared.
const ENTRIES: u64 = 12;
static BODY: [u8; 20_000] = [7; 20_000];

type Opened = Result<Recovered, WalError>;

/// How the first incarnation of a log ends.
#[derive(Debug, Clone, Copy, PartialEq)]
enum End {
    Stopped,
    /// Killed, a while after its last frame.
    Killed,
}

/// A log that was written and has ended; its node tells how it opens, and ends, at each start.
struct Ground {
    sim: Simulation,
    node: NodeId,
    told: Rc<RefCell<Option<Opened>>>,
    /// Its later incarnations deal with what was lost.
    settles: Rc<Cell<bool>>,
}

impl Ground {
    fn new(end: End) -> Ground {
        let sim = Simulation::new(1, SimOptions::default());
        let told: Rc<RefCell<Option<Opened>>> = Rc::default();
        let settles: Rc<Cell<bool>> = Rc::default();
        let (slot, settling) = (Rc::clone(&told), Rc::clone(&settles));
        let node = sim.add_node("node", 1, move |shard| {
            let (slot, settling) = (Rc::clone(&slot), Rc::clone(&settling));
            async move {
                let (wal, recovered) = match open_with(&shard, OPTIONS).await {
                    Ok(opened) => opened,
                    Err(error) => return *slot.borrow_mut() = Some(Err(error)),
                };
                let fresh = recovered.report.fresh;
                *slot.borrow_mut() = Some(Ok(recovered));
                if fresh {
                    for index in 1..=ENTRIES {
                        entry(&wal, 1, index, &BODY).expect("there is room");
                        wal.wait_durable(wal.newest()).await.expect("durable");
                    }
                    shard.sleep(Duration::from_secs(3)).await;
                }
                if settling.get() {
                    wal.loss_is_settled().expect("a fence is never refused");
                }
                if !fresh || end == End::Stopped {
                    wal.stop().await;
                } else {
                    std::future::pending().await
                }
            }
        });
        sim.run_for(Duration::from_secs(10));
        if sim.is_running(node) {
            sim.crash(node, CrashKind::Kill);
        }
        Ground { sim, node, told, settles }
    }

    fn logs(&self) -> Vec<PathBuf> {
        let is_log = |path: &PathBuf| path.extension().is_some_and(|end| end == "wal");
        self.sim.disk(self.node).files().into_iter().filter(is_log).collect()
    }

    /// The file in which the log ends.
    fn last(&self) -> PathBuf {
        let disk = self.sim.disk(self.node);
        let written = |path: &&PathBuf| {
            disk.read_file(*path).is_some_and(|bytes| bytes[4096..].iter().any(|byte| *byte != 0))
        };
        self.logs().iter().rfind(written).cloned().expect("one has frames")
    }

    fn start(&self) -> Opened {
        self.sim.restart(self.node);
        finish(&self.sim, self.node);
        self.told.borrow_mut().take().expect("it was opened")
    }

    /// Everyone is fenced, for this reason. Starts are told of the loss until one has dealt with it,
    /// and there is no replica but those that were.
    fn is_lost(&self, corruption: Corruption) {
        for (settles, lost) in [(false, Some(corruption)), (true, Some(corruption)), (true, None)] {
            self.settles.set(settles);
            let opened = self.start().expect("it opens");
            assert_eq!(opened.report.lost, lost);
            let all: Vec<_> = opened.replicas.keys().collect();
            assert_eq!(all, [&owner(1)]);
            assert_eq!(opened.replicas[&owner(1)].corrupt, Some(corruption));
        }
    }

    fn is_intact(&self) {
        let recovered = self.start().expect("it opens");
        assert_eq!(recovered.report.corruption, []);
        assert_eq!(recovered.replicas[&owner(1)].entries.len() as u64, ENTRIES);
    }
}

const ENDS: [End; 2] = [End::Stopped, End::Killed];

#[test]
fn an_end_that_turned_to_zeros_is_corruption() {
    for end in ENDS {
        for block in [1, 6, 7] {
            let ground = Ground::new(end);
            let (disk, last) = (ground.sim.disk(ground.node), ground.last());
            let bytes = disk.read_file(&last).expect("it is there");
            assert!(disk.overwrite(
                &last,
                block * 4096,
                &vec![0; bytes.len() - block as usize * 4096]
            ));
            let recovered = ground.start().expect("it opens");
            let Some(Corruption::LostEnd { last, reached }) = recovered.report.lost else {
                panic!("{end:?}, from block {block}: {:?}", recovered.report);
            };
            assert!(last < FrameNumber(ENTRIES) && reached == FrameNumber(ENTRIES));
            assert!(recovered.replicas[&owner(1)].corrupt.is_some());
        }
    }
}

#[test]
fn what_was_lost_is_found_once_and_remembered() {
    let ground = Ground::new(End::Killed);
    let (disk, last) = (ground.sim.disk(ground.node), ground.last());
    let bytes = disk.read_file(&last).expect("it is there");
    assert!(disk.overwrite(&last, 4096, &vec![0; bytes.len() - 4096]));
    // Three entries find space in the first file, six in the second.
    let last = FrameNumber(3 + 6);
    ground.is_lost(Corruption::LostEnd { last, reached: FrameNumber(ENTRIES) });
}

#[test]
fn a_last_file_that_is_gone_is_missed() {
    for end in ENDS {
        // With a prepared one behind it: there is a gap.
        let ground = Ground::new(end);
        let (disk, last) = (ground.sim.disk(ground.node), ground.last());
        assert!(ground.logs().last() > Some(&last), "one is prepared");
        assert!(disk.remove_file(&last));
        let recovered = ground.start().expect("it opens");
        let missing = Corruption::MissingFile { file: FileSequence(3) };
        assert_eq!(recovered.report.lost, Some(missing), "{end:?}");
        // Without: nothing but `reached` tells.
        let ground = Ground::new(end);
        let disk = ground.sim.disk(ground.node);
        let last = ground.last();
        for gone in ground.logs().into_iter().filter(|path| *path >= last) {
            assert!(disk.remove_file(gone));
        }
        let recovered = ground.start().expect("it opens");
        assert!(matches!(recovered.report.lost, Some(Corruption::LostEnd { .. })), "{end:?}");
    }
}

/// Nothing is written: they can be put back.
#[test]
fn a_log_without_its_files_is_not_a_new_one() {
    let ground = Ground::new(End::Stopped);
    let disk = ground.sim.disk(ground.node);
    let kept: Vec<_> =
        ground.logs().into_iter().map(|path| (disk.read_file(&path), path)).collect();
    for (_, path) in &kept {
        assert!(disk.remove_file(path));
    }
    let left = disk.files();
    let refused = ground.start();
    assert!(matches!(refused, Err(WalError::Lost { reached, .. }) if reached.0 == ENTRIES));
    assert_eq!(disk.files(), left, "nothing was made");
    for (bytes, path) in kept {
        assert!(disk.write_file(path, &bytes.expect("it was read")));
    }
    ground.is_intact();
}

#[test]
fn emptied_files_are_missed_although_the_mark_is_emptied_too() {
    // The bytes that stay, and whether zeros replace the others.
    for (kept, is_zeroed) in [(0, false), (0, true), (4096, false), (4096, true)] {
        for end in ENDS {
            let ground = Ground::new(end);
            let disk = ground.sim.disk(ground.node);
            for log in ground.logs() {
                let bytes = disk.read_file(&log).expect("it is there").len();
                assert!(match is_zeroed {
                    true => disk.overwrite(&log, kept as u64, &vec![0; bytes - kept]),
                    false => disk.truncate_file(&log, kept as u64),
                });
            }
            assert!(disk.truncate_file(REACHED, 0));
            for (settles, is_lost) in [(false, true), (true, true), (true, false)] {
                ground.settles.set(settles);
                let report = ground.start().expect("it opens").report;
                assert_eq!(report.lost.is_some(), is_lost, "{kept} {is_zeroed} {end:?}");
            }
        }
    }
}

#[test]
fn an_emptied_last_file_is_missed_without_the_mark() {
    for end in ENDS {
        let ground = Ground::new(end);
        let (disk, last) = (ground.sim.disk(ground.node), ground.last());
        for log in ground.logs().into_iter().filter(|path| *path >= last) {
            let bytes = disk.read_file(&log).expect("it is there").len();
            assert!(disk.overwrite(&log, 0, &vec![0; bytes]));
        }
        assert!(disk.remove_file(REACHED));
        ground.is_lost(Corruption::UnreadableHeader { file: FileSequence(3) });
    }
}

#[test]
fn an_emptied_mark_without_files_is_not_a_new_log() {
    let ground = Ground::new(End::Stopped);
    let disk = ground.sim.disk(ground.node);
    assert!(ground.logs().into_iter().all(|log| disk.remove_file(log)));
    assert!(disk.truncate_file(REACHED, 0));
    let refused = ground.start();
    assert!(matches!(refused, Err(WalError::Emptied { .. })), "{refused:?}");
}

#[test]
fn a_corrupt_mark_is_made_anew_and_a_foreign_one_refused() {
    for length in [4096, 100, 0] {
        let ground = Ground::new(End::Killed);
        let disk = ground.sim.disk(ground.node);
        let whole = disk.read_file(REACHED).expect("it is there");
        assert!(disk.flip_bits(REACHED, 40, 1) && disk.truncate_file(REACHED, length));
        ground.is_intact();
        assert_ne!(disk.read_file(REACHED), None);
        // It guards again.
        assert!(disk.write_file(REACHED, &whole));
        ground.is_intact();
    }
    let ground = Ground::new(End::Killed);
    let disk = ground.sim.disk(ground.node);
    let other = Simulation::new(2, SimOptions::default());
    let elsewhere = other.add_node("node", 1, |shard| async move {
        let dir = shard.create_dir("/data/wal").await.expect("a folder");
        let identity = chronik_wal::Identity { generation: 2, ..crate::common::identity() };
        let (wal, _) = chronik_wal::Wal::open(&shard, dir, OPTIONS, identity).await.expect("opens");
        wal.stop().await;
    });
    finish(&other, elsewhere);
    let foreign = other.disk(elsewhere).read_file(REACHED).expect("it is there");
    assert!(disk.write_file(REACHED, &foreign));
    let refused = ground.start();
    assert!(matches!(refused, Err(WalError::Foreign { .. })), "{refused:?}");
}

/// Files that come and go, and a crash at every operation of the disk: nothing is missed.
#[test]
fn no_crash_looks_like_a_loss() {
    for operation in 1..120 {
        for kind in [CrashKind::Kill, CrashKind::PowerCut] {
            let sim = Simulation::new(operation, SimOptions::default());
            let node = sim.add_node("node", 1, move |shard| async move {
                let (wal, recovered) = open(&shard).await;
                assert_eq!(recovered.report.corruption, [], "{kind:?} at operation {operation}");
                let known = recovered.replicas.get(&owner(1));
                let last = known.map_or(0, |replica| {
                    let checkpoint = replica.checkpoint.as_ref().map_or(0, |mark| mark.0 .0);
                    replica.entries.last().map_or(checkpoint, |entry| entry.index.0)
                });
                vote(&wal, 2, 6, 0).expect("a vote is never refused");
                for index in last + 1..last + 40 {
                    // Each batch of work is longer than the time in which a frame is named.
                    shard.sleep(Duration::from_millis(40)).await;
                    if entry(&wal, 1, index, &BODY).is_err() {
                        checkpoint(&wal, 1, index - 1).expect("a checkpoint");
                        break;
                    }
                    wal.wait_durable(wal.newest()).await.expect("durable");
                    checkpoint(&wal, 1, index).expect("a checkpoint");
                }
                wal.stop().await;
            });
            for _ in 0..4 {
                let at = sim.disk(node).operations() + operation;
                sim.crash_at_disk_operation(node, at, kind);
                finish(&sim, node);
                sim.restart(node);
            }
        }
    }
}
