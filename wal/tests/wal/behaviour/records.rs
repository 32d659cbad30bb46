//! Records on their way into the log and out of it again: group commit, confirmation, the budget,
//! relocation, and what no caller may ask for.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use chronik_wal::inspect::{inspect, InspectOptions};
use chronik_wal::{
    DiskError, FrameNumber, Index, Pointer, Pressure, RecordRef, Term, Wal, WalError, WalOptions,
};
use rt::sim::CrashKind;

use super::simulation;
use crate::common::{checkpoint, entry, identity, open, open_with, owner, vote, OPTIONS};

/// A pointer for an entry, whose payload is durable when the sender says so.
fn pointer(
    wal: &Wal,
    index: u64,
) -> (FrameNumber, rt::local::oneshot::Sender<Result<(), DiskError>>) {
    let (sender, payload) = rt::oneshot();
    let pointer = Pointer { segment: 1, position: 4096, length: 300_000, crc: 9 };
    let (owner, index, prefix): (_, _, &[&[u8]]) = (owner(1), Index(index), &[b"edges"]);
    let record = RecordRef::Pointer { owner, index, term: Term(5), pointer, prefix };
    (wal.append_pointer(record, payload).expect("there is room").frame, sender)
}

#[test]
fn a_frame_waits_for_the_payloads_it_points_to() {
    rt::sim::run(1, |shard| async move {
        let (wal, _) = open(&shard).await;
        let (frame, second) = pointer(&wal, 1);
        assert_eq!(entry(&wal, 2, 1, b"in the same frame").unwrap(), frame);
        shard.sleep(Duration::from_secs(1)).await;
        let later = entry(&wal, 3, 1, b"in the next frame").unwrap();
        assert!(later > frame, "the frame that waits takes no more records");
        shard.sleep(Duration::from_secs(1)).await;
        assert!(wal.durable() < frame);
        shard.sleep(Duration::from_secs(1)).await;
        assert!(wal.stalled().is_some(), "a payload that takes long is a slow disk");
        second.send(Ok(())).unwrap();
        wal.wait_durable(later).await.unwrap();
        let body = wal.read_entry(owner(1), Index(1)).await.unwrap().expect("it lives");
        assert_eq!(&body[24..], b"edges");
    });
}

#[test]
fn a_payload_that_fails_poisons_the_log() {
    rt::sim::run(1, |shard| async move {
        for given_up in [false, true] {
            let dir = shard.create_dir(format!("/data/{given_up}")).await.unwrap();
            let (wal, _) = Wal::open(&shard, dir, OPTIONS, identity()).await.unwrap();
            let (frame, sender) = pointer(&wal, 1);
            match given_up {
                true => drop(sender),
                false => sender.send(Err(std::io::Error::other("broken").into())).unwrap(),
            }
            assert!(matches!(wal.wait_durable(frame).await, Err(WalError::Poisoned(_))));
        }
    });
}

#[test]
fn records_of_one_turn_share_a_frame_and_come_back() {
    rt::sim::run(1, |shard| async move {
        let (wal, recovered) = open(&shard).await;
        assert!(recovered.report.fresh);
        let mut frames = Vec::new();
        for group in 1..=50 {
            frames.push(entry(&wal, group, 1, &[group as u8; 100]).unwrap());
        }
        assert_eq!(frames[0], frames[49], "one frame for all groups of a turn");
        let frame = wal.next_durable().await.unwrap();
        assert_eq!(frame.number, frames[0]);
        assert_eq!(wal.durable(), frames[0]);
        let placed = wal
            .append(RecordRef::Append {
                owner: owner(1),
                index: Index(2),
                term: Term(5),
                body: &[b"head", b"payload"],
                tail: None,
            })
            .unwrap();
        let frame = wal.next_durable().await.unwrap();
        let start = placed.offset as usize;
        assert_eq!(&frame.bytes[start..start + placed.length as usize], b"headpayload");
        assert_eq!(&wal.read(placed.location).await.unwrap()[..], b"headpayload");
        wal.stop().await;
        assert_eq!(entry(&wal, 1, 3, b"x"), Err(WalError::Stopped));
        let (wal, recovered) = open(&shard).await;
        assert!(recovered.report.stopped && !recovered.report.fresh);
        assert_eq!(recovered.replicas.len(), 50);
        let first = &recovered.replicas[&owner(1)];
        assert_eq!(first.entries.len(), 2);
        assert_eq!(&first.entries[1].prefix[..], b"headpayload");
        assert_eq!(&wal.read(first.entries[1].location).await.unwrap()[..], b"headpayload");
    });
}

#[test]
fn a_burst_is_split_and_what_arrives_meanwhile_goes_out_together() {
    rt::sim::run(2, |shard| async move {
        let (wal, _) = open(&shard).await;
        let first = entry(&wal, 1, 1, &[1; 10]).unwrap();
        shard.yield_now().await;
        shard.yield_now().await;
        let mut frames = Vec::new();
        for index in 2..40 {
            frames.push(entry(&wal, 1, index, &[2; 2_000]).unwrap());
        }
        assert!(frames[0] > first, "the first frame is on its way and takes nothing more");
        assert!(frames[0] < frames[37], "76 KB do not fit a frame of 32 KiB");
        wal.wait_durable(wal.newest()).await.unwrap();
        let before = wal.stats();
        for index in 40..60 {
            entry(&wal, 1, index, &[2; 100]).unwrap();
        }
        wal.wait_durable(wal.newest()).await.unwrap();
        assert_eq!(wal.stats().frames, before.frames + 1);
    });
}

#[test]
fn a_steady_trickle_confirms_itself_and_its_end_is_confirmed_soon() {
    rt::sim::run(3, |shard| async move {
        let (wal, _) = open(&shard).await;
        let mut empty_frames = Vec::new();
        for index in 1..=60 {
            wal.wait_durable(entry(&wal, index, 1, b"x").unwrap()).await.unwrap();
            shard.sleep(Duration::from_millis(16)).await;
            empty_frames.push(wal.stats().empty_frames);
        }
        // One may release a file.
        assert!(empty_frames[59] <= empty_frames[20] + 1, "{empty_frames:?}");
        shard.sleep(Duration::from_millis(90)).await;
        assert_eq!(wal.stats().empty_frames, empty_frames[59] + 1);
    });
}

#[test]
fn an_idle_log_is_confirmed_once_and_then_silent() {
    rt::sim::run(3, |shard| async move {
        let (wal, _) = open(&shard).await;
        let frame = entry(&wal, 1, 1, b"x").unwrap();
        wal.wait_durable(frame).await.unwrap();
        assert_eq!(wal.stats().empty_frames, 0);
        shard.sleep(Duration::from_millis(9)).await;
        assert_eq!(wal.stats().empty_frames, 0);
        shard.sleep(Duration::from_millis(5)).await;
        assert_eq!(wal.stats().empty_frames, 1);
        shard.sleep(Duration::from_secs(60)).await;
        assert_eq!(wal.stats().empty_frames, 1);
        assert_eq!(wal.stats().frames, 2);
    });
}

#[test]
fn too_large_is_refused_and_nothing_changes() {
    rt::sim::run(4, |shard| async move {
        let (wal, _) = open(&shard).await;
        let error = entry(&wal, 1, 1, &vec![0; 128 << 10]).unwrap_err();
        assert!(matches!(error, WalError::TooLarge { .. }), "{error}");
        // Larger than a frame, but not than a file.
        let frame = entry(&wal, 1, 1, &vec![3; 100 << 10]).unwrap();
        wal.wait_durable(frame).await.unwrap();
        let body = wal.read_entry(owner(1), Index(1)).await.unwrap().unwrap();
        assert_eq!(body, vec![3; 100 << 10]);
    });
}

#[test]
fn data_is_refused_votes_are_not_and_checkpoints_make_space() {
    rt::sim::run(5, |shard| async move {
        let (wal, _) = open(&shard).await;
        vote(&wal, 77, 6, 0).unwrap();
        let mut last = 0;
        let error = loop {
            match entry(&wal, 1, last + 1, &[7; 3_000]) {
                Ok(_) => last += 1,
                Err(error) => break error,
            }
            shard.yield_now().await;
        };
        assert_eq!(error, WalError::Exhausted);
        assert_eq!(wal.pressure(), Pressure::Refusing);
        assert_eq!(wal.oldest_live_owners(5), [owner(1)]);
        let mut term = 6;
        // Whole files are left for votes; then they go beyond the budget.
        let before = wal.stats().used_bytes;
        assert!(before <= OPTIONS.budget_bytes - 2 * OPTIONS.file_bytes);
        while wal.stats().used_bytes <= OPTIONS.budget_bytes {
            vote(&wal, 2, term, 0).unwrap();
            term += 1;
            wal.wait_durable(wal.newest()).await.unwrap();
        }
        assert!(term > 2 * OPTIONS.file_bytes / 4096, "each vote had a block of its own");
        let frame = checkpoint(&wal, 1, last).unwrap();
        wal.wait_durable(frame).await.unwrap();
        shard.sleep(Duration::from_secs(1)).await;
        assert!(wal.stats().recycled_files >= 4, "{:?}", wal.stats());
        assert!(wal.stats().relocated_records >= 1, "the idle vote moved");
        entry(&wal, 1, last + 1, &[7; 3_000]).unwrap();
        assert!(wal.stats().file_bytes <= OPTIONS.budget_bytes);
        wal.stop().await;
        let (_, recovered) = open(&shard).await;
        assert_eq!(recovered.replicas[&owner(77)].hard_state.term, Term(6));
        assert_eq!(recovered.replicas[&owner(2)].hard_state.term, Term(term - 1));
        assert_eq!(recovered.replicas[&owner(1)].entries.len(), 1);
    });
}

#[test]
fn a_location_stays_good_while_its_record_lives() {
    rt::sim::run(6, |shard| async move {
        let (wal, _) = open(&shard).await;
        entry(&wal, 2, 1, b"stays").unwrap();
        let old = wal.locate(owner(2), Index(1)).unwrap();
        for index in 1..400 {
            entry(&wal, 1, index, &[7; 3_000]).unwrap();
            if index % 20 == 0 {
                let frame = checkpoint(&wal, 1, index).unwrap();
                wal.wait_durable(frame).await.unwrap();
            }
        }
        let new = wal.locate(owner(2), Index(1)).unwrap();
        assert_ne!(old, new);
        assert_eq!(&wal.read(old).await.unwrap()[..], b"stays");
        assert_eq!(&wal.read(new).await.unwrap()[..], b"stays");
        assert_eq!(wal.read_entry(owner(2), Index(2)).await, Ok(None));
        checkpoint(&wal, 2, 1).unwrap();
        for index in 400..900 {
            entry(&wal, 1, index, &[7; 3_000]).unwrap();
            if index % 20 == 0 {
                let frame = checkpoint(&wal, 1, index).unwrap();
                wal.wait_durable(frame).await.unwrap();
            }
        }
        assert_eq!(wal.read(old).await, Err(WalError::Gone(old)));
    });
}

#[test]
fn removed_replicas_take_nothing_and_are_forgotten_when_told() {
    rt::sim::run(7, |shard| async move {
        let (wal, _) = open(&shard).await;
        entry(&wal, 1, 1, b"x").unwrap();
        assert!(!wal.forget(owner(1)), "only the removed can be forgotten");
        wal.append(RecordRef::Tombstone { owner: owner(1) }).unwrap();
        assert_eq!(entry(&wal, 1, 2, b"x"), Err(WalError::Tombstoned(owner(1))));
        wal.stop().await;
        let (wal, recovered) = open(&shard).await;
        assert!(recovered.replicas[&owner(1)].tombstone);
        assert!(recovered.replicas[&owner(1)].entries.is_empty());
        assert!(wal.forget(owner(1)));
        // Nothing lives in the old file, so it goes.
        entry(&wal, 2, 1, b"x").unwrap();
        shard.sleep(Duration::from_millis(100)).await;
        wal.stop().await;
        let (_, recovered) = open(&shard).await;
        assert_eq!(recovered.replicas.keys().copied().collect::<Vec<_>>(), [owner(2)]);
    });
}

#[test]
#[should_panic(expected = "appended after")]
fn a_gap_is_a_bug_of_the_caller() {
    rt::sim::run(8, |shard| async move {
        let (wal, _) = open(&shard).await;
        entry(&wal, 1, 1, b"x").unwrap();
        let _ = entry(&wal, 1, 3, b"x");
    });
}

#[test]
#[should_panic(expected = "a checkpoint at 6 after a later one")]
fn a_checkpoint_that_goes_back_is_a_bug_of_the_caller() {
    rt::sim::run(8, |shard| async move {
        let (wal, _) = open(&shard).await;
        checkpoint(&wal, 1, 7).unwrap();
        let _ = checkpoint(&wal, 1, 6);
    });
}

#[test]
#[should_panic(expected = "term 6 after a later one")]
fn a_term_that_goes_back_is_a_bug_of_the_caller() {
    rt::sim::run(8, |shard| async move {
        let (wal, _) = open(&shard).await;
        vote(&wal, 1, 7, 0).unwrap();
        let _ = vote(&wal, 1, 6, 0);
    });
}

#[test]
fn a_replica_that_the_log_knows_does_not_begin_anew() {
    rt::sim::run(8, |shard| async move {
        let begin = |wal: &Wal| {
            let (owner, index, term) = (owner(1), Index(5), Term(5));
            wal.append(RecordRef::First { owner, index, term, body: &[b"new"] }).map(|_| ())
        };
        let (wal, _) = open(&shard).await;
        begin(&wal).unwrap();
        entry(&wal, 1, 6, b"kept").unwrap();
        assert_eq!(begin(&wal), Err(WalError::Known(owner(1))));
        wal.stop().await;
        let (wal, _) = open(&shard).await;
        assert_eq!(begin(&wal), Err(WalError::Known(owner(1))));
        assert_eq!(&wal.read_entry(owner(1), Index(6)).await.unwrap().unwrap()[..], b"kept");
        wal.append(RecordRef::Tombstone { owner: owner(1) }).unwrap();
        assert_eq!(begin(&wal), Err(WalError::Tombstoned(owner(1))));
        assert!(wal.forget(owner(1)));
        begin(&wal).unwrap();
    });
}

#[test]
fn options_that_contradict_each_other_are_refused() {
    rt::sim::run(9, |shard| async move {
        let options = WalOptions { budget_bytes: 3 * OPTIONS.file_bytes, ..OPTIONS };
        let error = open_with(&shard, options).await.map(|_| ()).unwrap_err();
        assert_eq!(error.to_string(), "log options: the budget must hold at least four files");
        let shares = WalOptions::for_shards(1 << 30, 16);
        assert!(shares.budget_bytes * 16 <= 1 << 30);
    });
}

#[test]
fn starts_without_traffic_do_not_use_up_the_budget() {
    let starts = Rc::new(Cell::new(0));
    let count = Rc::clone(&starts);
    let (sim, node) = simulation(30, move |shard| {
        let count = Rc::clone(&count);
        async move {
            let (wal, _) = open(&shard).await;
            assert!(wal.stats().file_bytes <= OPTIONS.budget_bytes, "{:?}", wal.stats());
            count.set(count.get() + 1);
            shard.sleep(Duration::from_secs(3600)).await;
        }
    });
    for round in 0..60 {
        sim.run_for(Duration::from_millis(10 + round));
        sim.crash(node, if round % 2 == 0 { CrashKind::Kill } else { CrashKind::PowerCut });
        sim.restart(node);
    }
    assert!(starts.get() > 30, "{} starts came to their end", starts.get());
}

#[test]
fn the_offline_reader_tells_what_is_there() {
    let lines = rt::sim::run(31, |shard| async move {
        let (wal, _) = open(&shard).await;
        checkpoint(&wal, 4, 5).unwrap();
        entry(&wal, 4, 6, b"hello").unwrap();
        vote(&wal, 4, 8, 6).unwrap();
        wal.append(RecordRef::Tombstone { owner: owner(5) }).unwrap();
        wal.stop().await;
        let dir = shard.open_dir("/data/wal").await.unwrap();
        let options = InspectOptions { frames: true, records: true, group: None };
        let mut lines = Vec::new();
        inspect(&shard, &dir, options, |line| lines.push(line.to_owned())).await.unwrap();
        lines
    });
    let text = lines.join("\n");
    for expected in [
        "file 1 of node 07070707-0707-0707-0707-070707070707 shard 0 generation 1",
        "frame 1 file 1 position 4096 length",
        "group 4 replica 1 append 6 term 5, 5 bytes at ",
        "group 4 replica 1 hard state term 8 vote 9 commit 6",
        "group 5 replica 1: removed",
        "group 4 replica 1: term 8 vote 9 commit 6, checkpoint 5 term 5, entries 6 to 6",
        "last frame 2, 4 records, stopped in order",
    ] {
        assert!(text.contains(expected), "{expected} is not in\n{text}");
    }
}

/// Under pressure, flush rounds run at full speed.
#[test]
fn a_few_idle_records_put_the_log_under_no_pressure() {
    rt::sim::run(1, |shard| async move {
        let options = WalOptions { budget_bytes: 16 * OPTIONS.file_bytes, ..OPTIONS };
        let (wal, _) = open_with(&shard, options).await.unwrap();
        vote(&wal, 2, 5, 0).unwrap();
        for index in 1..400 {
            entry(&wal, 1, index, &[7; 16_000]).unwrap();
            wal.wait_durable(checkpoint(&wal, 1, index).unwrap()).await.unwrap();
            shard.sleep(Duration::from_millis(20)).await;
            assert_eq!(wal.pressure(), Pressure::None, "at entry {index}");
        }
        assert!(wal.stats().relocated_records > 0);
    });
}
