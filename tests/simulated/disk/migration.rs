//! The migration of a directory of release 444127c, with a crash, an error or a full disk at every step.
//!
//! Until the layout has switched, every file of the old release must be as it was, so that one opens the
//! directory. And today's code must always open it, with every batch that the old release has served.
//! `CHRONIK_POINTS` is how many of the steps are tried (40 in the long variant).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::sync::Arc;

use net::batch::Batches;
use net::client::Client;
use rt::sim::{CrashKind, DiskFaults, DiskImage, NodeId, SimOptions, Simulation};
use rt::{Shard, ShardId};
use shards::config::Options;

use super::number;
use crate::length::short_or_long;

const LIMIT: std::time::Duration = std::time::Duration::from_secs(600);
const LAYOUT: &str = "/data/layout";
const EIO: i32 = 5;

struct OldDirectory {
    files: BTreeMap<PathBuf, Vec<u8>>,
    image: DiskImage,
    /// Topic, partition, base offset and checksum of each batch.
    batches: Rc<Vec<(String, i32, i64, u32)>>,
}

/// A node on a disk. Each of its incarnations ends with the batches that it lacks, or with the error of its start.
struct Run {
    sim: Simulation,
    node: NodeId,
    outcome: Rc<RefCell<Option<Result<usize, bootstrap::StartError>>>>,
}

impl OldDirectory {
    fn load(name: &str) -> OldDirectory {
        let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("../releases/444127c");
        let directory = tempfile::tempdir().unwrap();
        let mut tar = Command::new("tar");
        tar.arg("--no-same-owner").arg("-xzf").arg(release.join(format!("{name}.tar.gz")));
        assert!(tar.arg("-C").arg(directory.path()).status().unwrap().success());
        let (mut files, mut directories, mut todo) =
            (BTreeMap::new(), Vec::new(), vec![directory.path().join("data")]);
        while let Some(path) = todo.pop() {
            let inside = Path::new("/").join(path.strip_prefix(directory.path()).unwrap());
            if path.is_dir() {
                todo.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
                directories.push(inside);
            } else {
                files.insert(inside, std::fs::read(path).unwrap());
            }
        }
        let sim = Simulation::new(0, SimOptions::default());
        let node = sim.add_node("old", 1, move |shard: Shard| {
            let directories = directories.clone();
            async move {
                for directory in directories {
                    shard.create_dir(directory).await.unwrap();
                }
            }
        });
        sim.run_for(LIMIT);
        files.iter().for_each(|(path, bytes)| assert!(sim.disk(node).write_file(path, bytes)));
        let served = std::fs::read_to_string(release.join(format!("{name}.txt"))).unwrap();
        let batch = |line: &str| {
            let ["batch", topic, partition, offset, crc] = line.split(' ').collect::<Vec<_>>()[..]
            else {
                return None;
            };
            Some((
                topic.to_owned(),
                partition.parse().ok()?,
                offset.parse().ok()?,
                u32::from_str_radix(crc, 16).ok()?,
            ))
        };
        let batches: Vec<_> = served.lines().filter_map(batch).collect();
        assert!(batches.len() > 300);
        OldDirectory {
            files,
            image: sim.disk(node).after(CrashKind::PowerCut, 0),
            batches: batches.into(),
        }
    }

    fn run(&self, image: &DiskImage, seed: u64, shards: u16) -> Run {
        let sim =
            Simulation::new(seed, SimOptions { net_fragment: false, ..SimOptions::default() });
        let (outcome, batches) = (Rc::<RefCell<_>>::default(), self.batches.clone());
        let mut options = Options::new(shards::metadata::NodeId(1), "/data".into());
        (options.wal_budget_bytes, options.disk_reserve_bytes) = (32 << 20, 0);
        let (told, options) = (outcome.clone(), Arc::new(options));
        let node = sim.add_node("node", shards, move |shard: Shard| {
            let (told, options, batches) = (told.clone(), options.clone(), batches.clone());
            async move {
                match bootstrap::start(&shard, &options, |_| {}).await {
                    Err(error) => drop(told.replace(Some(Err(error)))),
                    Ok(_) if shard.id() != ShardId(0) => {}
                    Ok(_) => {
                        let lacking = lacking(&shard, options.kafka_port, &batches).await;
                        told.replace(Some(Ok(lacking)));
                    }
                }
                std::future::pending().await
            }
        });
        sim.disk(node).replace(image);
        Run { sim, node, outcome }
    }

    /// Whether the old release would open the directory. If so, it finds all of its files unchanged.
    fn is_still_old(&self, run: &Run) -> bool {
        let is_same = |path: &Path| {
            run.sim.disk(run.node).read_file(path).as_ref() == Some(&self.files[path])
        };
        let is_old = is_same(Path::new(LAYOUT));
        let changed = self.files.keys().find(|path| is_old && !is_same(path));
        assert_eq!(changed, None);
        is_old
    }

    /// The node serves all batches, and has left nothing of the old release.
    fn assert_opens(&self, run: &Run, what: &str) {
        let outcome = run.end();
        assert!(matches!(outcome, Ok(0)), "{what}: {outcome:?}");
        let files = run.sim.disk(run.node).files();
        let is_kept =
            |path: &PathBuf| ["layout", "node", "wal-probe"].iter().any(|it| path.ends_with(it));
        let is_left = |path: &&PathBuf| {
            (self.files.contains_key(*path) && !is_kept(path)) || path.ends_with("migration")
        };
        assert_eq!(files.iter().find(is_left), None, "{what}");
    }

    /// Some of the disk's operations until a migration has ended, in order.
    fn steps(&self) -> Vec<u64> {
        let run = self.run(&self.image, 1, 2);
        let has = |path| run.sim.disk(run.node).read_file(path).is_some();
        assert!(run.sim.run_until(|_| has("/data/wal/2/layout"), LIMIT));
        let switched = run.sim.disk(run.node).operations();
        assert!(run.sim.run_until(|_| !has("/data/migration"), LIMIT));
        let (all, points) = (
            run.sim.disk(run.node).operations() + 4,
            number("CHRONIK_POINTS").unwrap_or(short_or_long(6, 40)) as u64,
        );
        // Every step of the switch, and a share of the others.
        let mut steps: Vec<u64> =
            (0..points).map(|point| all * point / points).chain(switched - 18..switched).collect();
        steps.sort_unstable();
        steps.dedup();
        steps
    }
}

impl Run {
    fn reach(&self, step: u64) {
        let is_there = |sim: &Simulation| {
            sim.disk(self.node).operations() >= step || self.outcome.borrow().is_some()
        };
        assert!(self.sim.run_until(is_there, LIMIT));
    }

    fn end(&self) -> Result<usize, bootstrap::StartError> {
        assert!(self.sim.run_until(|_| self.outcome.borrow().is_some(), LIMIT), "the start hangs");
        self.outcome.take().unwrap()
    }

    fn image(&self, kind: CrashKind, seed: u64) -> DiskImage {
        self.sim.disk(self.node).after(kind, seed)
    }
}

async fn lacking(shard: &Shard, port: u16, batches: &[(String, i32, i64, u32)]) -> usize {
    let mut client =
        Client::connect(shard, SocketAddr::from(([127, 0, 0, 1], port)), "test").await.unwrap();
    let mut found = BTreeMap::new();
    for (topic, partition, offset, _) in batches {
        if found.contains_key(&(topic, *partition, *offset)) {
            continue;
        }
        // The log start may lie within the first batch.
        for within in [*offset, *offset + 1] {
            let request = requests::fetch(topic, *partition, within, 8 << 20);
            let mut response = client.call(&request, 12).await.unwrap();
            let records =
                response.responses.remove(0).partitions.remove(0).records.unwrap_or_default();
            let read = Batches::new(records.clone()).map_while(Result::ok);
            found.extend(
                read.map(|it| {
                    ((topic, *partition, it.header.base_offset), crc32c::crc32c(&it.bytes))
                }),
            );
            if !records.is_empty() {
                break;
            }
        }
    }
    batches
        .iter()
        .filter(|(topic, partition, offset, crc)| {
            found.get(&(topic, *partition, *offset)) != Some(crc)
        })
        .count()
}

/// A third of the next starts lose their power too, and another third have another number of shards.
#[test]
fn a_crash_at_any_step_leaves_a_directory_that_one_release_opens_intact() {
    let old = OldDirectory::load("node-killed");
    let (first, mut switched) = (old.run(&old.image, 1, 2), Vec::new());
    for (number, step) in (0..).zip(old.steps()) {
        first.reach(step);
        let kind = if number % 2 == 0 { CrashKind::Kill } else { CrashKind::PowerCut };
        let mut run = old.run(&first.image(kind, step), step, if number % 3 == 2 { 3 } else { 2 });
        switched.push(!old.is_still_old(&run));
        if number % 3 == 0 {
            run.reach(1 + step % 40);
            run = old.run(&run.image(CrashKind::PowerCut, step), step, 2);
            old.is_still_old(&run);
        }
        old.assert_opens(&run, &format!("{kind:?} at step {step}"));
    }
    assert!(switched.contains(&false) && switched.contains(&true));
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn an_error_of_the_disk_at_any_step_loses_nothing() {
    let old = OldDirectory::load("node-stopped");
    let mut failed = 0;
    for (number, step) in old.steps().into_iter().enumerate().step_by(3) {
        let run = old.run(&old.image, 1, 2);
        run.reach(step);
        let (fail_next_write, fail_next_sync) =
            if number % 2 == 0 { (Some(EIO), None) } else { (None, Some(EIO)) };
        run.sim.disk(run.node).set_faults(DiskFaults {
            fail_next_write,
            fail_next_sync,
            ..DiskFaults::default()
        });
        failed += usize::from(run.end().is_err());
        old.is_still_old(&run);
        let next = old.run(&run.image(CrashKind::PowerCut, step), step, 2);
        old.is_still_old(&next);
        old.assert_opens(&next, &format!("an error at step {step}"));
    }
    assert!(failed > 10, "{failed} starts have failed");
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn a_full_disk_leaves_the_directory_to_the_old_release_and_little_space_is_enough() {
    let old = OldDirectory::load("node-killed");
    let mut is_migrated = Vec::new();
    for free_kib in [0, 4, 16, 40, 100, 2_000, 5_000, 9_000, 13_000, 17_000] {
        let run = old.run(&old.image, free_kib, 2);
        let (disk, space) = (run.sim.disk(run.node), run.sim.disk(run.node).space());
        disk.set_capacity(space.total_bytes - space.available_bytes + (free_kib << 10));
        let outcome = run.end();
        assert!(
            outcome.as_ref().map_or_else(|error| error.is_no_space(), |lacking| *lacking == 0),
            "{outcome:?}"
        );
        is_migrated.push(!old.is_still_old(&run));
        if old.is_still_old(&run) {
            assert!(
                disk.space().available_bytes + (16 << 10) >= free_kib << 10,
                "the space is free again"
            );
        }
        let next = old.run(&run.image(CrashKind::PowerCut, free_kib), free_kib, 2);
        next.sim.disk(next.node).set_capacity(space.total_bytes);
        old.assert_opens(&next, &format!("{free_kib} KiB free"));
    }
    assert_eq!((is_migrated.first(), is_migrated.last()), (Some(&false), Some(&true)));
}

#[test]
fn a_corrupt_or_mixed_directory_is_refused_and_stays_as_it_is() {
    let old = OldDirectory::load("node-stopped");
    let of_log = |path: &&PathBuf| {
        path.starts_with("/data/wal/1/1") && path.extension().is_some_and(|it| it == "wal")
    };
    let logs: Vec<&PathBuf> = old.files.keys().filter(of_log).collect();
    let snapshot = old.files.keys().find(|path| path.starts_with("/data/meta")).unwrap();
    let with_frames = logs
        .iter()
        .rfind(|path| {
            old.files[**path][4096..4100] == *b"CFRM"
                && old.files[**path][4096 + 32..][..8] == old.files[**path][40..48]
        })
        .unwrap();
    for (path, position) in [(*with_frames, 4096 + 70), (*with_frames, 50), (snapshot, 100)] {
        let run = old.run(&old.image, 1, 2);
        let disk = run.sim.disk(run.node);
        assert!(disk.flip_bits(path, position, 1));
        let said = run.end().unwrap_err().to_string();
        assert!(said.contains("is damaged") && said.contains("backup"), "{said}");
        assert!(disk.flip_bits(path, position, 1) && old.is_still_old(&run));
    }
    // Somebody has put the old logs back beside the directories of the new release.
    let run = old.run(&old.image, 1, 2);
    assert!(run
        .sim
        .run_until(|sim| sim.disk(run.node).read_file("/data/wal/2/0/reached").is_some(), LIMIT));
    let mixed = old.run(&run.image(CrashKind::Kill, 1), 1, 2);
    assert!(mixed.sim.disk(mixed.node).remove_file("/data/migration"));
    let before = mixed.sim.disk(mixed.node).files();
    let said = mixed.end().unwrap_err().to_string();
    assert!(said.contains("belongs to another release"), "{said}");
    let after = mixed.sim.disk(mixed.node).files();
    assert!(before
        .iter()
        .filter(|path| path.starts_with("/data/topics"))
        .all(|path| after.contains(path)));
}

/// As a copy has it that was made file by file during a migration.
#[test]
fn segments_that_have_one_name_only_are_never_removed() {
    let old = OldDirectory::load("node-stopped");
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
    for (moment, is_switched) in [("/data/wal/2/0/reached", false), ("/data/wal/2/layout", true)] {
        let run = old.run(&old.image, 1, 2);
        assert!(run.sim.run_until(|sim| sim.disk(run.node).read_file(moment).is_some(), LIMIT));
        let torn = old.run(&run.image(CrashKind::Kill, 1), 1, 2);
        let disk = torn.sim.disk(torn.node);
        let segments = disk.files().into_iter().filter(is_segment);
        let (gone, kept): (Vec<_>, Vec<_>) =
            segments.partition(|path| old.files.contains_key(path) != is_switched);
        assert!(!kept.is_empty() && gone.iter().all(|path| disk.remove_file(path)));
        torn.sim.run_for(std::time::Duration::from_secs(1));
        let after = disk.files();
        assert!(kept.iter().all(|path| after.contains(path)), "{moment}");
    }
}
