//! Bit rot and lost blocks anywhere in a log: whose live records were hit is fenced, and nobody else;
//! all others come back exactly as they were. Nor does a corrupt file header cost anybody anything.
//!
//! What lives, and where, is told by a naive reading of the intact log.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use chronik_wal::format::{FileHeader, Laxness, RecordKind};
use chronik_wal::{
    Corruption, HardState, Index, Owner, RecordRef, Recovered, RecoveredReplica, ReplicaId, Scan,
    Step, Term, Wal, WalError,
};
use rt::sim::{CrashKind, DiskImage, SimOptions, Simulation};
use rt::Shard;

use crate::common::{checkpoint, entry, finish, open, owner};

const GROUPS: u64 = 12;
const TURNS: u64 = 90;

/// What the author knows of a group.
#[derive(Clone, Copy)]
struct Group {
    term: u64,
    checkpoint: u64,
    last: u64,
}

/// Groups fall silent one after the other, so that the last word on each stands elsewhere.
async fn write(shard: &Shard, wal: &Wal) {
    let mut groups = [Group { term: 5, checkpoint: 5, last: 5 }; GROUPS as usize];
    for group in 1..=GROUPS {
        let (owner, index, term) = (owner(group), Index(5), Term(5));
        wal.append(RecordRef::First { owner, index, term, body: &[b"first"] }).expect("room");
    }
    for turn in 0..TURNS {
        for _ in 0..1 + shard.random() % 6 {
            let number = turn * GROUPS / TURNS + shard.random() % 4;
            let number = number.min(GROUPS - 1) as usize;
            one(shard, wal, number as u64 + 1, &mut groups[number]);
        }
        wal.wait_durable(wal.newest()).await.expect("the disk is well");
    }
    // Recycling must be over. If only the last frame said that a file is gone, its loss would make that
    // file count as missing, which fences more replicas than were hit.
    shard.sleep(Duration::from_millis(100)).await;
    wal.append(RecordRef::Tombstone { owner: owner(2) }).expect("room");
}

fn one(shard: &Shard, wal: &Wal, number: u64, group: &mut Group) {
    let owner = owner(number);
    let term = Term(group.term);
    let body: &[&[u8]] = &[&[number as u8; 70]];
    match shard.random() % 12 {
        0 => {
            group.term += 1;
            let (term, vote) = (Term(group.term), ReplicaId(1));
            let state = HardState { term, vote, commit: Index(group.checkpoint) };
            wal.append(RecordRef::HardState { owner, state }).expect("room");
        }
        1 => {
            let index = Index(group.last);
            wal.append(RecordRef::Membership { owner, index, term, body }).expect("room");
        }
        2 | 3 => {
            group.checkpoint += (group.last - group.checkpoint) / 2;
            let index = Index(group.checkpoint);
            let record = RecordRef::Checkpoint { owner, index, term: Term(5), body };
            wal.append(record).expect("room");
        }
        4 if group.last > group.checkpoint => {
            let from = Index(group.last);
            wal.append(RecordRef::Truncate { owner, from, term }).expect("room");
            group.last -= 1;
        }
        other => {
            group.last += 1;
            let length = if other == 5 { 6_000 } else { 40 + shard.random() % 500 };
            entry(wal, number, group.last, &vec![number as u8; length as usize]).expect("room");
        }
    }
}

/// Live records of an intact log: where they stand, header and body.
#[derive(Default)]
struct Live {
    marks: BTreeMap<RecordKind, Place>,
    entries: BTreeMap<Index, Place>,
}

type Place = (String, Range<u64>);

struct Ground {
    image: DiskImage,
    files: BTreeMap<String, Vec<u8>>,
    /// Where the frames of each file end.
    ends: BTreeMap<String, u64>,
    live: BTreeMap<Owner, Live>,
    intact: BTreeMap<Owner, RecoveredReplica>,
}

impl Ground {
    fn new(seed: u64) -> Ground {
        let sim = Simulation::new(seed, SimOptions::default());
        let node = sim.add_node("node", 1, |shard| async move {
            let (wal, _) = open(&shard).await;
            write(&shard, &wal).await;
            wal.stop().await;
        });
        finish(&sim, node);
        let disk = sim.disk(node);
        let logs =
            disk.files().into_iter().filter(|path| path.extension().is_some_and(|e| e == "wal"));
        let files: BTreeMap<String, Vec<u8>> = logs
            .map(|path| {
                let bytes = disk.read_file(&path).expect("it is there");
                (path.to_string_lossy().into_owned(), bytes)
            })
            .collect();
        let image = disk.after(CrashKind::Kill, 0);
        let (live, ends) = read(&files);
        let intact = start(&image, |_| {}).replicas;
        assert!(intact.values().all(|replica| replica.corrupt.is_none()));
        Ground { image, files, ends, live, intact }
    }

    /// Owners that have something live there.
    fn hit(&self, path: &str, place: Range<u64>) -> BTreeSet<Owner> {
        let here =
            |(of, range): &Place| of == path && range.start < place.end && place.start < range.end;
        let hit = |live: &Live| live.marks.values().chain(live.entries.values()).any(here);
        self.live.iter().filter(|(_, live)| hit(live)).map(|(owner, _)| *owner).collect()
    }

    /// Only the owners that were hit are fenced, and the others are as they were.
    fn check(&self, what: &str, hit: &BTreeSet<Owner>, told: &Recovered) {
        let corrupt = told.replicas.iter().filter(|(_, replica)| replica.corrupt.is_some());
        let mut corrupt: BTreeSet<Owner> = corrupt.map(|(owner, _)| *owner).collect();
        // Of whom nothing at all is left, the log knows only that there was somebody.
        let gone = self.intact.keys().filter(|owner| !told.replicas.contains_key(owner));
        corrupt.extend(gone.filter(|_| told.report.lost.is_some()));
        let live = |owner: &Owner| self.live.get(owner).map(|live| (&live.marks, &live.entries));
        let first = corrupt.symmetric_difference(hit).next();
        let why = first.map(|owner| told.replicas.get(owner).and_then(|replica| replica.corrupt));
        assert_eq!(corrupt, *hit, "{what}: {why:?} {:?}", first.map(live));
        for (owner, intact) in self.intact.iter().filter(|(owner, _)| !hit.contains(owner)) {
            let replica = &told.replicas[owner];
            // Vote and membership may be known from the checkpoint only.
            let same = (&replica.checkpoint, &replica.entries, replica.tombstone)
                == (&intact.checkpoint, &intact.entries, intact.tombstone);
            assert!(same, "{what}: {owner} has changed");
        }
    }
}

/// Where everything stands that counts.
fn read(files: &BTreeMap<String, Vec<u8>>) -> (BTreeMap<Owner, Live>, BTreeMap<String, u64>) {
    let headers = files.values().map(|bytes| FileHeader::decode(bytes).expect("a header"));
    let headers: Vec<FileHeader> = headers.collect();
    let sequences = headers.iter().map(|header| header.sequence);
    let by_sequence: BTreeMap<_, _> = sequences.zip(files.keys()).collect();
    let mut scan = Scan::new(headers, Laxness::default());
    let paths: Vec<&String> = files.keys().collect();
    let (mut live, mut ends) = (BTreeMap::<Owner, Live>::new(), BTreeMap::new());
    loop {
        match scan.step() {
            Step::Read { file, position, length } => {
                let bytes = &files[paths[file]];
                let end = bytes.len().min((position + length) as usize);
                scan.supply(file, position, bytes[position as usize..end].to_vec().into());
            }
            Step::Frame(frame) => {
                let path = by_sequence[&frame.header.file];
                let end = frame.header.position + frame.header.whole_bytes();
                ends.insert(path.clone(), end.next_multiple_of(4096));
                for record in frame.records() {
                    let start = frame.header.position + record.start as u64;
                    let end = start + 48 + u64::from(record.header.body_length);
                    let of = live.entry(record.header.owner).or_default();
                    take(of, record.header.kind, record.header.index, (path.clone(), start..end));
                }
            }
            Step::Lost(lost) => panic!("{lost:?}"),
            Step::Finished(_) => return (live, ends),
        }
    }
}

fn take(live: &mut Live, kind: RecordKind, index: Index, place: Place) {
    match kind {
        RecordKind::Append => {
            live.entries.split_off(&index);
            live.entries.insert(index, place);
        }
        RecordKind::Relocated => drop(live.entries.insert(index, place)),
        RecordKind::Truncate => drop(live.entries.split_off(&index)),
        RecordKind::Tombstone => *live = Live::default(),
        kind => {
            if kind == RecordKind::Checkpoint {
                // It states vote and membership as well.
                live.marks.retain(|kind, _| *kind == RecordKind::Checkpoint);
                live.entries = live.entries.split_off(&index.next());
            }
            live.marks.insert(kind, place);
        }
    }
}

/// Opens the log on that disk, after `spoil` has been at it, twice: the second start must tell the same.
fn start(image: &DiskImage, spoil: impl Fn(&rt::sim::Disk<'_>)) -> Recovered {
    let sim = Simulation::new(1, SimOptions::default());
    let told: Rc<RefCell<Vec<Recovered>>> = Rc::default();
    let slot = told.clone();
    let ready = Rc::new(Cell::new(false));
    let go = ready.clone();
    let node = sim.add_node("node", 1, move |shard| {
        let (slot, go) = (slot.clone(), go.clone());
        async move {
            if go.get() {
                let (wal, recovered) = open(&shard).await;
                slot.borrow_mut().push(recovered);
                wal.stop().await;
            }
        }
    });
    sim.disk(node).replace(image);
    finish(&sim, node);
    spoil(&sim.disk(node));
    ready.set(true);
    for _ in 0..2 {
        sim.restart(node);
        finish(&sim, node);
    }
    let mut told = told.borrow_mut();
    let fenced = |recovered: &Recovered| -> Vec<(Owner, Option<Corruption>)> {
        recovered.replicas.iter().map(|(owner, replica)| (*owner, replica.corrupt)).collect()
    };
    assert_eq!(fenced(&told[0]), fenced(&told[1]), "another start tells another story");
    told.swap_remove(0)
}

#[test]
fn a_flipped_bit_costs_only_whose_live_record_it_hits() {
    for seed in 1..3 {
        let ground = Ground::new(seed);
        let mut fenced = 0;
        for (path, end) in &ground.ends {
            for position in (4096 + seed * 7..*end).step_by(1_931) {
                let told = start(&ground.image, |disk| {
                    assert!(disk.flip_bits(path, position, 1 << (position % 8)));
                });
                let hit = ground.hit(path, position..position + 1);
                fenced += hit.len();
                ground.check(&format!("seed {seed} {path} byte {position}"), &hit, &told);
            }
        }
        assert!(fenced > 5, "live records were hit {fenced} times");
    }
}

#[test]
fn a_lost_block_costs_only_whose_live_records_stood_in_it() {
    for seed in 1..4 {
        let ground = Ground::new(seed);
        for (path, end) in &ground.ends {
            for position in (4096..*end).step_by(4096) {
                let filler = if position % 8192 == 0 { 0 } else { 0xa5 };
                let told = start(&ground.image, |disk| {
                    assert!(disk.overwrite(path, position, &[filler; 4096]));
                });
                let hit = ground.hit(path, position..position + 4096);
                let what = format!("seed {seed} {path} block {}", position / 4096);
                ground.check(&what, &hit, &told);
            }
        }
    }
}

#[test]
fn a_corrupt_file_header_costs_nobody_anything() {
    let ground = Ground::new(1);
    assert!(ground.files.len() > 1);
    for path in ground.files.keys() {
        for filler in [0, 0xa5] {
            let told =
                start(&ground.image, |disk| assert!(disk.overwrite(path, 0, &[filler; 4096])));
            ground.check(&format!("header of {path}"), &BTreeSet::new(), &told);
        }
    }
}

/// It cannot be moved then: its replica is fenced, and whoever asks for the record is told at once.
#[test]
fn a_record_that_rots_before_its_file_is_recycled_fences_its_replica() {
    let sim = Simulation::new(9, SimOptions::default());
    let (place, spoiled) = (Rc::new(Cell::new(None)), Rc::new(Cell::new(false)));
    let (written, rotten) = (place.clone(), spoiled.clone());
    let node = sim.add_node("log", 1, move |shard| {
        let (written, rotten) = (written.clone(), rotten.clone());
        async move {
            let (wal, _) = open(&shard).await;
            let frame = entry(&wal, 2, 1, b"rots").expect("room");
            wal.wait_durable(frame).await.expect("a healthy log");
            written.set(wal.locate(owner(2), Index(1)));
            while !rotten.get() {
                shard.sleep(Duration::from_millis(1)).await;
            }
            for index in 1..400 {
                entry(&wal, 1, index, &[7; 3_000]).expect("room");
                if index % 20 == 0 {
                    let frame = checkpoint(&wal, 1, index).expect("room");
                    wal.wait_durable(frame).await.expect("a healthy log");
                }
            }
            let (fenced, corruption) = wal.next_fenced().await;
            assert_eq!(fenced, owner(2));
            assert!(matches!(corruption, Corruption::CorruptRecord { .. }), "{corruption}");
            let read = wal.read_entry(owner(2), Index(1)).await;
            assert!(matches!(read, Err(WalError::Gone(_))), "{read:?}");
        }
    });
    assert!(sim.run_until(|_| place.get().is_some(), Duration::from_secs(60)));
    let place = place.get().expect("looked at");
    let name = |path: &PathBuf| path.file_stem()?.to_str()?.parse::<u64>().ok();
    let files = sim.disk(node).files();
    let file = files.iter().find(|path| name(path) == Some(place.file.0)).expect("the log's file");
    assert!(sim.disk(node).flip_bits(file, place.position, 1));
    spoiled.set(true);
    finish(&sim, node);
}
