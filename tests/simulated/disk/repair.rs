//! What an operator's repair makes of a corrupt disk: every partition is served again, with all records
//! that could be read, and clients pass over the others.
//!
//! `CHRONIK_REPAIRS` is how many of the corrupt disks are repaired (50).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::time::Duration;

use bytes::Bytes;
use net::batch::Batch;
use net::builder::BatchBuilder;
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::records::DecompressedRecords;
use rt::sim::{CrashKind, DiskImage, Simulation};
use rt::Shard;
use shards::metadata::NodeId;
use shards::repair::{CorruptPartition, Remedy, Site};
use wal::Flush;

use crate::connection::{Broken, Connection, PRODUCE_VERSION};
use crate::disk::author::{self, Refusal, Size, FIRST_MS, PORT, SHARDS};
use crate::disk::corruption::{Corruption, Ground, Kind};
use crate::disk::known::{Known, PARTITIONS, TOPIC};
use crate::disk::number;
use crate::disk::offline;
use crate::disk::said;
use crate::disk::wire;
use crate::job::Job;

const LIMIT: Duration = Duration::from_secs(600);
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// What the operator is told of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Told {
    topic: String,
    partition: i32,
    faults: Vec<String>,
    lost: Vec<Range<i64>>,
    reserved: Option<Range<i64>>,
    hopeless: Option<String>,
}

impl Told {
    fn new(corrupted: &CorruptPartition) -> Told {
        let hopeless = match &corrupted.remedy {
            Remedy::Repair(_) => None,
            Remedy::None(why) => Some(why.clone()),
        };
        Told {
            topic: corrupted.topic.to_string(),
            partition: corrupted.partition,
            faults: corrupted.faults.clone(),
            lost: corrupted.loss.lost.clone(),
            reserved: corrupted.loss.reserved.clone(),
            hopeless,
        }
    }

    /// The operator knows that the record at this offset may be gone.
    fn has_lost(&self, offset: i64) -> bool {
        let reserved = self.reserved.as_ref().is_some_and(|reserved| offset >= reserved.start);
        reserved || self.lost.iter().any(|lost| lost.contains(&offset))
    }
}

type Outcome = Result<Vec<Told>, String>;

async fn attempt(shard: &Shard) -> Outcome {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let data = shard.open_dir("/data").await.map_err(|error| text(&error))?;
    let site = Site::open(shard, (&data).into(), NodeId(1)).await.map_err(|error| text(&error))?;
    let Some(site) = site else { return Ok(Vec::new()) };
    let corrupted = site.inspect().await.map_err(|error| text(&error))?;
    let options = author::broker_options().wal_options(site.shards(), Flush::Fdatasync);
    site.repair(&corrupted, options).await.map_err(|error| text(&error))?;
    Ok(corrupted.iter().map(Told::new).collect())
}

/// Repairs a disk; what was said, and the disk after it. With `cut`, power is lost at that operation,
/// and what was said is `None` if the repair had not come to its end.
fn repair(image: &DiskImage, seed: u64, cut: Option<u64>) -> (Option<Outcome>, DiskImage, u64) {
    let sim = Simulation::new(seed, author::options());
    let job = Job::start(&sim, "repair", async |shard| {
        let outcome = attempt(&shard).await;
        shard.stop_node();
        outcome
    });
    let node = job.node;
    sim.disk(node).replace(image);
    let before = sim.disk(node).operations();
    if let Some(operation) = cut {
        sim.crash_at_disk_operation(node, before + operation, CrashKind::PowerCut);
    }
    let ended = sim.run_until(|sim| !sim.is_running(node), LIMIT);
    assert!(ended, "the repair does not come to an end");
    let operations = sim.disk(node).operations() - before;
    let left = sim.disk(node).after(CrashKind::Kill, seed);
    (job.take(), left, operations)
}

/// What a broker serves after a repair.
#[derive(Debug, Clone, Default)]
struct Served {
    /// Of each partition.
    partitions: Vec<Result<BTreeSet<i64>, String>>,
    /// The group's offset; -1 if it has none.
    committed: Option<i64>,
}

/// Starts a broker and reads all partitions; writes to them, too.
fn serve(image: &DiskImage, known: &Known, seed: u64) -> Result<Served, String> {
    let sim = Simulation::new(seed, author::options());
    let refusal = Refusal::default();
    let inside = refusal.clone();
    let node = sim.add_node("broker", SHARDS, move |shard| author::broker(shard, inside.clone()));
    sim.disk(node).replace(image);
    let address = SocketAddr::new(sim.address(node), PORT);
    let known = known.clone();
    let job = Job::start(&sim, "reader", async move |shard| {
        let mut client = wire::connect(&shard, address).await;
        let mut all = Served::default();
        for partition in 0..PARTITIONS {
            let read = read(&mut client, &known, partition as i32).await;
            all.partitions.push(read.map_err(|Broken(what)| what));
        }
        all.committed = commit(&mut client).await.ok();
        all
    });
    let over = |_: &Simulation| job.is_done() || refusal.borrow().is_some();
    assert!(sim.run_until(over, LIMIT), "the broker neither serves nor refuses to start");
    let refused = refusal.borrow_mut().take();
    refused.map_or(Ok(job.take().unwrap_or_default()), Err)
}

/// The group's offset, and whether it can commit another one.
async fn commit(client: &mut Connection) -> Result<i64, Broken> {
    const LATER: i64 = 1_000_000;
    let (mut code, mut committed) = (-1, -1);
    // A coordinator that loads is asked again; one that is offline stays so.
    for _ in 0..400 {
        client.find_coordinator(wire::GROUP).await?;
        (code, committed) = client.committed(wire::GROUP, TOPIC, 0).await?;
        if code == 0 {
            break;
        }
        client.shard.sleep(Duration::from_millis(20)).await;
    }
    if code != 0 {
        return Err(Broken(format!("code {code}")));
    }
    assert_eq!(client.commit_offset(TOPIC, LATER).await?, 0, "groups go on");
    assert_eq!(client.committed(wire::GROUP, TOPIC, 0).await?, (0, LATER));
    Ok(committed)
}

/// All offsets that are served, each with its own record, and one more that is written now.
async fn read(
    client: &mut Connection,
    known: &Known,
    partition: i32,
) -> Result<BTreeSet<i64>, Broken> {
    let (code, start) = client.list_offset(TOPIC, partition, -2).await?;
    let (_, end) = client.list_offset(TOPIC, partition, -1).await?;
    if code != 0 {
        return Err(Broken(format!("code {code}")));
    }
    let told = &known.partitions[partition as usize];
    assert!(start <= told.start_asked.max(told.start), "log start {start}");
    let (mut at, mut served) = (start, BTreeSet::new());
    while at < end {
        let (code, _, records) = client.fetch(TOPIC, partition, at).await?;
        if code != 0 {
            return Err(Broken(format!("code {code} at {at} of {end}")));
        }
        let before = at;
        take(records, partition, &mut at, &mut served);
        assert!(at > before, "nothing at {at} of {end}");
    }
    let batch = BatchBuilder::new().record(FIRST_MS, None, Some(b"new")).build().expect("a batch");
    assert_eq!(
        client.produce(TOPIC, partition, batch.bytes).await?,
        (0, end),
        "there are new records"
    );
    let batch = wire::batch(told.producer, partition as usize, told.next_sequence, 1, 0, FIRST_MS);
    assert_eq!(
        client.produce(TOPIC, partition, batch).await?,
        (0, end + 1),
        "idempotent producers go on"
    );
    Ok(served)
}

fn take(mut records: Bytes, partition: i32, at: &mut i64, served: &mut BTreeSet<i64>) {
    while let Ok(batch) = Batch::split_from(&mut records) {
        batch.check_crc().expect("what is served is intact");
        assert!(batch.header.base_offset <= *at, "a gap before {}", batch.header.base_offset);
        *at = batch.header.next_offset();
        if batch.header.is_control() {
            continue;
        }
        let records = DecompressedRecords::new(&batch, DECOMPRESSED_MAX_BYTES).expect("records");
        for record in &records {
            let record = record.expect("a record");
            let expected = format!("{} {partition} ", record.offset);
            let value = record.value.unwrap_or_default();
            assert!(value.starts_with(expected.as_bytes()), "another record at {expected}");
            served.insert(record.offset);
        }
    }
}

/// Every record is served that the operator was not told to be lost, and every partition that was not
/// given up.
fn check(known: &Known, told: &[Told], served: &Served) -> Result<(), String> {
    let offsets = || told.iter().filter(|told| told.topic == OFFSETS_TOPIC);
    let lost = offsets().any(|told| !told.lost.is_empty() || told.reserved.is_some());
    match served.committed {
        Some(offset) if (known.committed..=known.commit_sent).contains(&offset) => {}
        // An older one may be left.
        Some(offset) if lost && offset <= known.commit_sent => {}
        None if offsets().any(|told| told.hopeless.is_some()) => {}
        other => return Err(format!("committed: {other:?} of {}", known.committed)),
    }
    for (partition, served) in served.partitions.iter().enumerate() {
        let of = |told: &&Told| told.topic == TOPIC && told.partition == partition as i32;
        let told = told.iter().find(of);
        let served = match (served, told.and_then(|told| told.hopeless.as_ref())) {
            (Ok(served), _) => served,
            (Err(_), Some(_)) => continue,
            (Err(what), None) => return Err(format!("partition {partition}: {what}")),
        };
        let known = &known.partitions[partition];
        for offset in known.start_asked.max(known.start)..i64::from(known.acknowledged) {
            if !served.contains(&offset) && !told.is_some_and(|told| told.has_lost(offset)) {
                return Err(format!("partition {partition}: offset {offset} is gone: {told:?}"));
            }
        }
    }
    Ok(())
}

fn run(ground: &Ground, path: &str, corruption: &Corruption, seed: u64) -> Result<String, String> {
    let corrupted = ground.corrupted(path, corruption);
    let (told, repaired, _) = repair(&corrupted, seed, None);
    let told = match told.expect("it ended") {
        Ok(told) => told,
        // Without a log, or the metadata, there is nothing to go by.
        Err(_) => return Ok("no repair".to_owned()),
    };
    let lines = said::Lines::default();
    // With the same seed, the broker would draw the names of the spare files that the repair has made.
    let served = said::heard(&lines, || serve(&repaired, ground.known(), !seed));
    let served = served.map_err(|refusal| format!("no start: {refusal}"))?;
    let is_old = |line: &&String| line.contains("the write-ahead log of shard");
    if let Some(line) = lines.take().iter().find(is_old)
        && told.iter().all(|told| told.hopeless.is_none())
    {
        return Err(format!("the repaired damage is logged again: {line}"));
    }
    check(ground.known(), &told, &served).map_err(|what| format!("{what}\n{told:#?}"))?;
    let (again, _, _) = repair(&repaired, seed, None);
    let left = again.expect("it ended").map_err(|error| format!("the second repair: {error}"))?;
    if let Some(left) = left.iter().find(|left| left.hopeless.is_none()) {
        return Err(format!("the second repair finds {left:?} after {told:#?}"));
    }
    Ok(match (told.is_empty(), left.is_empty()) {
        (true, _) => "whole",
        (false, true) => "repaired",
        (false, false) => "given up",
    }
    .to_owned())
}

const SIZE: Size = Size { records: 150, producers: 250, commits: 20, topics: 4, alterations: 0 };

#[test]
fn corrupt_partitions_are_served_again() {
    let ground = Ground::new(1, SIZE);
    let mut cases = ground.cases(1);
    cases.retain(|(_, kind, _)| {
        !matches!(kind, Kind::Spare | Kind::Snapshot | Kind::Layout | Kind::Node)
    });
    let step = (cases.len() / number("CHRONIK_REPAIRS").unwrap_or(50)).max(1);
    let (mut outcomes, mut wrong) = (BTreeMap::new(), Vec::new());
    for (seed, (path, kind, corruption)) in cases.into_iter().enumerate().step_by(step) {
        let run = || run(&ground, &path, &corruption, seed as u64);
        let outcome = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            Err(format!("panic: {}", text.unwrap_or_default()))
        });
        match outcome {
            Ok(outcome) => *outcomes.entry((kind, outcome)).or_insert(0) += 1,
            Err(what) => {
                println!("{path}, {corruption:?}: {what}");
                wrong.push(format!("{path}, {corruption:?}: {what}"));
            }
        }
    }
    println!("{outcomes:#?}");
    assert!(wrong.is_empty(), "{} cases: {}", wrong.len(), wrong[0]);
}

/// Wherever power is lost during a repair: the next one goes on, and no record is lost by that.
#[test]
fn an_interrupted_repair_loses_nothing() {
    let ground = Ground::new(1, SIZE);
    let cut = Corruption::Truncate { length: 8192 };
    let zeros = Corruption::ZeroFrom { position: 8192 };
    for (kind, corruption) in [(Kind::Segment, &cut), (Kind::Log, &zeros)] {
        let (path, corrupted, repaired, operations) = costly(&ground, kind, corruption);
        let kept = serve(&repaired, ground.known(), 1).expect("it starts");
        let points = crate::disk::number("CHRONIK_POINTS").unwrap_or(12) as u64;
        for point in 0..points.min(operations) {
            let cut = 1 + operations * point / points.min(operations);
            let (_, left, _) = repair(&corrupted, point, Some(cut));
            // With the same seed, it would draw the names of the spare files that the first one has left.
            let (again, left, _) = repair(&left, points + point, None);
            let Some(Ok(again)) = again else { panic!("{path}, cut at {cut}: {again:?}") };
            let served = serve(&left, ground.known(), point).expect("it starts");
            for (kept, served) in kept.partitions.iter().zip(&served.partitions) {
                let (Ok(kept), Ok(served)) = (kept, served) else {
                    panic!("{path}, cut at {cut}: {served:?} after {again:#?}");
                };
                let lost: Vec<_> = kept.difference(served).collect();
                assert!(lost.is_empty(), "{path}, cut at {cut}: {lost:?} after {again:#?}");
            }
        }
    }
}

/// A corrupt disk whose repair replaces something, and how it ends if nothing interrupts it.
fn costly(
    ground: &Ground,
    kind: Kind,
    corruption: &Corruption,
) -> (String, DiskImage, DiskImage, u64) {
    for path in ground.of(kind).into_iter().rev() {
        let corrupted = ground.corrupted(path, corruption);
        if let (Some(Ok(told)), repaired, operations) = repair(&corrupted, 1, None) {
            let costs = |told: &Told| !told.lost.is_empty() || told.reserved.is_some();
            if told.iter().any(|told| told.topic == TOPIC && costs(told)) {
                return (path.clone(), corrupted, repaired, operations);
            }
        }
    }
    panic!("no {kind:?} costs anything when there is {corruption:?}");
}

/// A checkpoint remembers how far the log was committed. If the last of these entries are lost, a repair
/// must not leave a log that is shorter than that: no start would take it.
#[test]
fn committed_entries_may_be_lost_behind_a_checkpoint() {
    let ground = offline::Ground::new();
    // So short that most of them stay in the log when the others go to their segment.
    ground.client(async |client| {
        for number in 0..30 {
            let value = format!("short {number:02}");
            let batch = BatchBuilder::new().record(FIRST_MS, None, Some(value.as_bytes())).build();
            assert_eq!(
                client.produce(offline::TOPICS[1], 0, batch.expect("a batch").bytes).await?.0,
                0
            );
        }
        Ok(())
    });
    ground.sim.run_for(Duration::from_secs(7));
    let disk = ground.sim.disk(ground.node);
    ground.sim.crash(ground.node, CrashKind::Kill);
    for number in 20..30 {
        let text = format!("short {number:02}");
        for path in disk.files().iter().filter(|path| path.to_string_lossy().contains("wal")) {
            let bytes = disk.read_file(path).unwrap_or_default();
            if let Some(at) = bytes.windows(text.len()).position(|part| part == text.as_bytes()) {
                // The whole frame, so that nothing tells which entries it had.
                assert!(disk.overwrite(path, at as u64 / 4096 * 4096, &[0; 4096]));
            }
        }
    }
    let (told, left, _) = repair(&disk.after(CrashKind::Kill, 1), 1, None);
    let told = told.expect("it ends").expect("it can be repaired");
    assert_eq!(told.len(), 1, "{told:?}");
    assert_eq!((told[0].topic.as_str(), &told[0].hopeless), (offline::TOPICS[1], &None));
    disk.replace(&left);
    ground.sim.restart(ground.node);
    ground.client(async |client| {
        let (code, end) = client.list_offset(offline::TOPICS[1], 0, -1).await?;
        assert_eq!(code, 0, "it is served");
        assert!(end >= i64::from(offline::RECORDS));
        Ok(())
    });
}

/// The end of the log of shard 0 is lost, and nobody knows whether the metadata was changed there: no
/// broker starts. After a repair it has all topics, and gives out no number a second time.
#[test]
fn metadata_in_doubt_is_kept() {
    let ground = offline::Ground::new();
    // Files that are used again still have their old frames.
    let disk = ground.sim.disk(ground.node);
    let before = Vec::from_iter(disk.files().into_iter().map(|it| (disk.read_file(&it), it)));
    let given = ground.client(async |client| client.init_producer().await);
    // The file `reached` names the last frames by then.
    ground.sim.run_for(Duration::from_secs(2));
    ground.sim.crash(ground.node, CrashKind::Kill);
    let logs = disk.files().into_iter().map(|path| path.to_string_lossy().into_owned());
    let logs = logs.filter(|path| path.contains("/wal/1/0/") && path.ends_with(".wal"));
    let written = |path: &String| {
        let bytes = disk.read_file(path).unwrap_or_default();
        let old = before.iter().find(|it| it.1.as_os_str() == &**path)?.0.as_ref()?;
        let last = bytes.iter().zip(&old[..]).rposition(|(new, old)| new != old)? / 4096 * 4096;
        (last > 0).then(|| (path.clone(), last as u64))
    };
    let (path, last) = logs.filter_map(|path| written(&path)).max().expect("a log with frames");
    // Several frames, so that no later one tells what was in them.
    assert!(disk.overwrite(&path, last - 4096, &[0; 2 * 4096]));
    ground.sim.restart(ground.node);
    let refused = |_: &Simulation| ground.refusal.borrow().is_some();
    assert!(ground.sim.run_until(refused, LIMIT), "it starts without its metadata");
    let refusal = ground.refusal.borrow_mut().take().unwrap_or_default();
    assert!(refusal.contains("metadata log is damaged"), "{refusal}");
    let (told, left, _) = repair(&disk.after(CrashKind::Kill, 1), 1, None);
    let told = told.expect("it ends").expect("it can be repaired");
    assert!(told.iter().all(|told| told.hopeless.is_none()), "{told:?}");
    disk.replace(&left);
    let lines = said::Lines::default();
    said::heard(&lines, || go_on(&ground, given));
    let said = lines.take();
    assert!(!said.iter().any(|line| line.contains("the write-ahead log of shard")), "{said:#?}");
}

/// The broker has all topics, and gives out new numbers.
fn go_on(ground: &offline::Ground, given: i64) {
    ground.sim.restart(ground.node);
    ground.client(async move |client| {
        for topic in offline::TOPICS {
            let (code, end) = client.list_offset(topic, 0, -1).await?;
            assert!(code == 0 && end >= i64::from(offline::RECORDS), "{topic}: {code}, {end}");
        }
        assert!(client.init_producer().await? > given + 1000);
        assert_eq!(client.create_topic("new", 2, &[]).await?, 0);
        Ok(())
    });
}

/// The checkpoint before the lost one names an active segment, which compaction has merged into the first.
/// What only the log has must stay too: a deletion, and records before the space for staged batches.
#[test]
fn compacted_segments_outlive_their_checkpoint() {
    const TABLE: &str = "table";
    let ground = offline::Ground::new();
    let disk = ground.sim.disk(ground.node);
    // Three records with one time fill a segment. Record 9 is staged, and longer than a file of the log.
    let write = |offsets: Range<i64>, wait_ms| {
        ground.client(async move |client| {
            let configs = [
                ("cleanup.policy", "compact,delete"),
                ("retention.ms", "-1"),
                ("min.cleanable.dirty.ratio", "0"),
                ("segment.ms", "1000"),
            ];
            client.create_topic(TABLE, 1, &configs).await?;
            for offset in offsets {
                let length = if offset == 9 { 200_000 } else { 2500 };
                let (key, value) =
                    (offset.to_string(), format!("{offset} 0 {}", " ".repeat(length)));
                let (key, time) = (Some(key.as_bytes()), FIRST_MS + offset / 3 * 2000);
                let batch = BatchBuilder::new().record(time, key, Some(value.as_bytes()));
                let request = wire::produce(TABLE, 0, batch.build().expect("a batch").bytes);
                client.call(&request, PRODUCE_VERSION).await?;
            }
            Ok(())
        });
        ground.sim.run_for(Duration::from_millis(wait_ms));
    };
    let checkpoints = || {
        let mut found = BTreeSet::new();
        for path in disk.files().into_iter().filter(|it| it.to_string_lossy().ends_with(".wal")) {
            let bytes = disk.read_file(&path).unwrap_or_default();
            let places = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"CKLC"));
            found.extend(places.map(|at| (path.clone(), at as u64)));
        }
        found
    };
    // A new file of the log has space for both checkpoints.
    ground.restart();
    write(0..5, 16_000);
    let earlier = checkpoints();
    write(5..8, 16_000);
    write(8..10, 200);
    ground.client(async |client| {
        assert_eq!(client.delete_records((TABLE, 0), 1, 1).await?, (0, 1));
        Ok(())
    });
    ground.sim.crash(ground.node, CrashKind::Kill);
    for (path, at) in checkpoints().difference(&earlier) {
        assert!(disk.flip_bits(path, *at, 1));
    }
    let (told, left, _) = repair(&disk.after(CrashKind::Kill, 1), 1, None);
    let told = told.expect("it ends").expect("it can be repaired");
    let told = told.iter().find(|told| told.topic == TABLE).expect("it is damaged");
    assert!(told.lost.is_empty() && told.hopeless.is_none(), "{told:?}");
    assert!(told.faults.iter().any(|fault| fault.contains("compacted segments")), "{told:?}");
    disk.replace(&left);
    ground.sim.restart(ground.node);
    ground.client(async |client| {
        assert_eq!(client.list_offset(TABLE, 0, -2).await?, (0, 1));
        let (mut at, mut served) = (1, BTreeSet::new());
        while at < 10 {
            let (code, _, records) = client.fetch(TABLE, 0, at).await?;
            assert_eq!(code, 0);
            take(records, 0, &mut at, &mut served);
        }
        assert_eq!(served, (1..10).collect());
        Ok(())
    });
}
