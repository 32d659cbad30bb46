//! The scheduler on the models of devices, at their full speed. The loads move no bytes: each
//! operation only takes the time that the model gives it. Only virtual time is judged.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use chronik_rt::disk::{Class, Commit, Commits, Disk, Work};
use chronik_rt::sim::{CpuModel, DeviceModel, ModelledDevice, Operation, SimOptions, Simulation};
use chronik_rt::{FileOptions, Instant, Shard};

const BATCH_BYTES: u64 = 16 << 10;
const FRAME_MAX_BYTES: u64 = 2 << 20;
const BEHIND_MAX_BYTES: u64 = 16 << 20;
const MODELS: [(&str, DeviceModel); 4] = [
    ("datacentre NVMe", DeviceModel::DATACENTRE_NVME),
    ("consumer NVMe", DeviceModel::CONSUMER_NVME),
    ("cloud volume", DeviceModel::CLOUD_VOLUME),
    ("virtual disk", DeviceModel::VIRTUAL_DISK),
];

#[derive(Clone, Copy)]
struct Load {
    /// Of all shards together; `None` is as much as the disk takes.
    bytes_per_second: Option<f64>,
    has_housekeeping: bool,
    has_readers: bool,
}

/// What has happened after the warm-up.
#[derive(Default)]
struct Outcome {
    latencies: Vec<Duration>,
    /// In the order of [`Class::ALL`].
    bytes: [u64; 4],
    is_saturated: bool,
}

struct Bench {
    shard: Shard,
    disk: Disk,
    device: Rc<RefCell<ModelledDevice>>,
    outcome: Rc<RefCell<Outcome>>,
    warm_at: Instant,
    unflushed_bytes: Cell<u64>,
}

const WARM_UP: Duration = Duration::from_millis(1500);

impl Bench {
    async fn operate(&self, class: Class, bytes: u64) {
        let operation =
            Operation { bytes, is_durable: class == Class::Commit, is_unwritten: false };
        let end = self.device.borrow_mut().submit(self.shard.now(), operation);
        self.shard.sleep_until(end).await;
        if self.shard.now() >= self.warm_at {
            self.outcome.borrow_mut().bytes[class as usize] += bytes;
        }
    }

    async fn step(&self, class: Class, work: Work) -> u64 {
        let bytes = self.disk.step_bytes(work);
        let _turn = self.disk.turn(work, bytes).await;
        self.operate(class, bytes as u64).await;
        bytes as u64
    }

    /// Batches arrive at random times.
    async fn commit(&self, load: Load) {
        let Bench { shard, disk, .. } = self;
        let rate =
            load.bytes_per_second.map(|rate| rate / f64::from(shard.count()) / BATCH_BYTES as f64);
        let gap = || {
            let chance = (1 + shard.random() % 1000) as f64 / 1000.0;
            rate.map_or(Duration::ZERO, |rate| Duration::from_secs_f64(-chance.ln() / rate))
        };
        let mut commits = Commits::new(disk.clone());
        let mut next = shard.now() + gap();
        loop {
            shard.sleep_until(next).await;
            while let Some(until) = commits.wait(shard.now(), BATCH_BYTES) {
                shard.sleep_until(until).await;
            }
            let mut arrivals = Vec::new();
            while next <= shard.now() && (arrivals.len() as u64) < FRAME_MAX_BYTES / BATCH_BYTES {
                arrivals.push(next);
                next = next + gap();
            }
            let (began, bytes) = (shard.now(), arrivals.len() as u64 * BATCH_BYTES);
            self.operate(Class::Commit, bytes).await;
            let now = shard.now();
            commits.done(now, Commit { bytes, took: now - began, debt: 0.0 });
            self.unflushed_bytes.update(|unflushed| unflushed + bytes);
            let mut outcome = self.outcome.borrow_mut();
            outcome.is_saturated = disk.is_saturated();
            if now >= self.warm_at && rate.is_some() {
                outcome.latencies.extend(arrivals.iter().map(|arrival| now - *arrival));
            }
        }
    }

    /// As a flush round does, it keeps the WAL's files instead while the disk is saturated.
    async fn flush(&self) {
        loop {
            let unflushed = self.unflushed_bytes.get();
            if self.disk.is_saturated() {
                self.unflushed_bytes.set(0);
            } else if unflushed >= 1 << 20 {
                let debt = unflushed as f64 / BEHIND_MAX_BYTES as f64;
                let written = self.step(Class::Flush, Work::flush(debt)).await;
                self.unflushed_bytes.update(|unflushed| unflushed.saturating_sub(written));
                continue;
            }
            self.shard.sleep(Duration::from_millis(5)).await;
        }
    }

    async fn repeat(&self, class: Class, work: Work) {
        loop {
            self.step(class, work).await;
        }
    }
}

/// Returns the outcome with rates in place of bytes.
fn run(model: DeviceModel, shards: u16, load: Load) -> Outcome {
    let time = Duration::from_secs_f64((1e9 / model.bytes_per_second as f64).clamp(0.5, 4.0));
    let sim = Simulation::new(1, SimOptions::default());
    let device = Rc::new(RefCell::new(ModelledDevice::new(model)));
    let outcome = Rc::<RefCell<Outcome>>::default();
    let shared = outcome.clone();
    sim.add_node("node", shards, move |shard| {
        let (device, outcome) = (device.clone(), shared.clone());
        async move {
            let warm_at = shard.now() + WARM_UP;
            let dir = shard.create_dir("/data").await.unwrap();
            let file = dir
                .create_file(&shard.id().to_string(), FileOptions::READ_WRITE_DIRECT)
                .await
                .unwrap();
            let disk = Disk::of(&shard, &file);
            let bench = Rc::new(Bench {
                shard: shard.clone(),
                disk,
                device,
                outcome,
                warm_at,
                unflushed_bytes: Cell::new(0),
            });
            let [flusher, scrubber, reader] = [(); 3].map(|()| bench.clone());
            if load.has_housekeeping {
                shard.spawn(async move { flusher.flush().await }).detach();
                shard
                    .spawn(async move {
                        scrubber.repeat(Class::Maintenance, Work::maintenance(0.0)).await
                    })
                    .detach();
            }
            if load.has_readers {
                shard.spawn(async move { reader.repeat(Class::Read, Work::READ).await }).detach();
            }
            bench.commit(load).await
        }
    });
    sim.run_for(WARM_UP + time);
    let mut outcome = outcome.take();
    outcome.latencies.sort();
    outcome.bytes = outcome.bytes.map(|bytes| (bytes as f64 / time.as_secs_f64()) as u64);
    outcome
}

impl Outcome {
    fn p99(&self) -> Duration {
        self.latencies[self.latencies.len() * 99 / 100]
    }

    fn rate(&self, class: Class) -> f64 {
        self.bytes[class as usize] as f64
    }
}

const PEAK: Load = Load { bytes_per_second: None, has_housekeeping: true, has_readers: false };

/// Each result is compared with the same commits on a device that does nothing else.
#[test]
fn housekeeping_costs_little_bandwidth_and_little_tail_latency() {
    let mut misses = Vec::new();
    for ((name, model), shards) in MODELS.into_iter().flat_map(|model| [(model, 1), (model, 32)]) {
        let with_and_without = |bytes_per_second| {
            [true, false].map(|has_housekeeping| {
                run(model, shards, Load { bytes_per_second, has_housekeeping, ..PEAK })
            })
        };
        let [peak, alone] = with_and_without(None).map(|outcome| outcome.rate(Class::Commit));
        let of_device = peak / model.bytes_per_second as f64;
        let mut line = format!("{name}, {shards} shards: the peak is {of_device:.2} of the device");
        let mut is_met = peak >= 0.9 * alone && (shards == 1 || of_device >= 0.9);
        // The p99 of a light load is so short that one step of a flush counts for more.
        for (part, ratio_max) in [(0.5, 4.0), (0.1, 5.0)] {
            let [busy, quiet] = with_and_without(Some(peak * part));
            let ratio = busy.p99().div_duration_f64(quiet.p99());
            line += &format!(
                "; at {part}, the p99 is {:.0?}, or {ratio:.1} times its own (keeps: {})",
                busy.p99(),
                busy.is_saturated
            );
            is_met &= ratio <= ratio_max;
        }
        println!("{line}");
        misses.extend((!is_met).then_some(line));
    }
    assert_eq!(misses, [""; 0]);
}

#[test]
fn every_class_makes_progress_at_the_peak() {
    for ((name, model), shards) in MODELS.into_iter().flat_map(|model| [(model, 1), (model, 32)]) {
        let outcome = run(model, shards, Load { has_readers: true, ..PEAK });
        println!("{name}, {shards} shards: {:?}", outcome.bytes);
        let classes = [Class::Commit, Class::Read, Class::Maintenance];
        assert!(classes.iter().all(|class| outcome.rate(*class) > 0.0) && outcome.is_saturated);
        assert!(outcome.rate(Class::Read) > 0.04 * model.bytes_per_second as f64);
    }
}

/// Two shards each have 400 reads of 8 KiB waiting. After a second, each may commit a frame after
/// another, 100 ms apart. Returns the reads a second, and the times of the frames.
fn beside_short_reads(
    model: DeviceModel,
    has_commits: bool,
    time: Duration,
) -> (f64, Vec<Duration>) {
    let sim = Simulation::new(1, SimOptions::default());
    let device = Rc::new(RefCell::new(ModelledDevice::new(model)));
    let (reads, frames) = (Rc::new(Cell::new(0)), Rc::new(RefCell::new(Vec::new())));
    let seen = (reads.clone(), frames.clone());
    sim.add_node("node", 2, move |shard| {
        let (device, (reads, frames)) = (device.clone(), seen.clone());
        async move {
            let disk = any_disk(&shard).await;
            let operate = async |bytes| {
                let operation = Operation { bytes, ..Operation::default() };
                let end = device.borrow_mut().submit(shard.now(), operation);
                shard.sleep_until(end).await;
            };
            let read = async |_| loop {
                let _turn = disk.turn(Work::READ, 8192).await;
                operate(8192).await;
                reads.update(|count| count + 1);
            };
            let commit = async {
                let mut commits = Commits::new(disk.clone());
                shard.sleep(Duration::from_secs(if has_commits { 1 } else { 1000 })).await;
                loop {
                    let (began, committing) = (shard.now(), disk.begin_commit());
                    // A write, the journal, and a flush of the device's cache.
                    for bytes in [BATCH_BYTES, 4096, 0] {
                        operate(bytes).await;
                    }
                    drop(committing);
                    let took = shard.now() - began;
                    commits.done(shard.now(), Commit { bytes: BATCH_BYTES, took, debt: 0.0 });
                    frames.borrow_mut().push(took);
                    shard.sleep(Duration::from_millis(100)).await;
                }
            };
            chronik_rt::either(chronik_rt::join_all((0..400).map(read)), commit).await;
        }
    });
    sim.run_for(time);
    (f64::from(reads.get()) / time.as_secs_f64(), frames.take())
}

#[test]
fn short_reads_leave_operations_for_commits_and_fill_an_idle_disk() {
    let capped = DeviceModel { iops: 300, ..DeviceModel::CLOUD_VOLUME };
    let (reads_per_second, frames) = beside_short_reads(capped, true, Duration::from_secs(10));
    // Only the first frame of each shard finds the queue of an idle disk.
    let (first, later) = frames.split_at(2);
    assert!(first.iter().all(|took| took.as_millis() < 1200), "{frames:?}");
    assert!(later.iter().all(|took| took.as_millis() < 200), "{frames:?}");
    assert!(reads_per_second > 200.0, "{reads_per_second}");

    // A large volume, which needs 200 operations in flight to reach its limit.
    let deep = DeviceModel {
        iops: 200_000,
        parallelism: 256,
        bytes_per_second: 4_000_000_000,
        ..DeviceModel::CLOUD_VOLUME
    };
    let (reads_per_second, _) = beside_short_reads(deep, false, Duration::from_millis(30));
    assert!(reads_per_second > 180_000.0, "{reads_per_second}");
}

#[test]
fn reads_yield_to_a_long_commit_and_to_an_urgent_flush() {
    chronik_rt::sim::run(1, |shard| async move {
        let (disk, second) = (any_disk(&shard).await, Duration::from_secs(1));
        let idle_bytes = disk.step_bytes(Work::READ);
        let committing = disk.begin_commit();
        shard.sleep(second).await;
        assert!(disk.step_bytes(Work::READ) < idle_bytes);
        drop(committing);
        for (debt, yields) in [(0.2, false), (1.0, true)] {
            let _turn = disk.turn(Work::flush(debt), 0).await;
            shard.sleep(second).await;
            assert_eq!(disk.step_bytes(Work::READ) < idle_bytes, yields);
        }
    });
}

#[test]
fn a_light_load_is_flushed_and_not_kept() {
    let load = Load { bytes_per_second: Some(30e6), ..PEAK };
    for model in [DeviceModel::DATACENTRE_NVME, DeviceModel::VIRTUAL_DISK] {
        let outcome = run(model, 1, load);
        assert!(!outcome.is_saturated && outcome.rate(Class::Flush) > 25e6, "{:?}", outcome.bytes);
    }
}

/// The disk has written 1 MB in a millisecond, and a block in 25 microseconds.
#[test]
fn a_disk_is_saturated_only_if_it_lacks_bandwidth() {
    // The size, time and distance of frames, and whether the shard uses its whole core.
    for (name, bytes, took_us, pause_us, is_busy, saturates) in [
        ("one producer", 40_000, 60, 100, false, false),
        ("one producer without a break, behind the journal", 40_000, 300, 0, false, false),
        ("half of the bandwidth", 400_000, 500, 300, false, true),
        ("a cap below the speed of bursts", 400_000, 4000, 0, false, true),
        ("the same, with long requests one by one", 400_000, 4000, 4000, false, true),
        ("rare slow frames", 400_000, 4000, 20_000, false, false),
        ("a shard that lacks CPU time", 400_000, 4000, 0, true, false),
    ] {
        let sim = Simulation::new(1, SimOptions::default());
        let is_saturated = Rc::new(Cell::new(None));
        let seen = is_saturated.clone();
        let node = sim.add_node("node", 1, move |shard| {
            let seen = seen.clone();
            async move {
                let disk = any_disk(&shard).await;
                let _work = is_busy.then(|| shard.spawn(spin(shard.clone())));
                let mut commits = Commits::new(disk.clone());
                let first = [(4096, 25), (1_000_000, 1000)];
                for (bytes, took_us) in first.into_iter().chain(std::iter::repeat((bytes, took_us)))
                {
                    let took = Duration::from_micros(took_us);
                    shard.sleep(took + Duration::from_micros(pause_us)).await;
                    commits.done(shard.now(), Commit { bytes, took, debt: 0.0 });
                    seen.set(Some(disk.is_saturated()));
                }
            }
        });
        sim.set_cpu(node, SLOW_POLLS, |_| Duration::ZERO);
        sim.run_for(Duration::from_secs(2));
        assert_eq!(is_saturated.get(), Some(saturates), "{name}");
    }
}

/// A write has found 1 MB/s, and commits take 0.4 MB/s. Nothing is flushed after that.
#[test]
fn short_commits_show_that_a_disk_has_become_faster() {
    chronik_rt::sim::run(1, |shard| async move {
        let disk = any_disk(&shard).await;
        let mut commits = Commits::new(disk.clone());
        let phases = [(100_000, 100, 1, false), (40_000, 40, 30, true), (40_000, 1, 30, false)];
        for (bytes, took_ms, frames, is_saturated) in phases {
            for _ in 0..frames {
                shard.sleep(Duration::from_millis(100)).await;
                let took = Duration::from_millis(took_ms);
                commits.done(shard.now(), Commit { bytes, took, debt: 0.0 });
            }
            assert_eq!(disk.is_saturated(), is_saturated, "{took_ms} ms");
        }
    });
}

const SLOW_POLLS: CpuModel =
    CpuModel { poll: Duration::from_micros(10), wake_up: Duration::ZERO, mebibyte: Duration::ZERO };

async fn any_disk(shard: &Shard) -> Disk {
    let (dir, name) = (shard.create_dir("/data").await.unwrap(), shard.id().to_string());
    Disk::of(shard, &dir.create_file(&name, FileOptions::READ_WRITE_DIRECT).await.unwrap())
}

async fn spin(shard: Shard) {
    loop {
        shard.yield_now().await;
    }
}

#[test]
fn busy_shards_can_flush_at_the_speed_of_their_disk() {
    const BYTES: u64 = 128 << 10;
    let (sim, model) = (Simulation::new(1, SimOptions::default()), DeviceModel::DATACENTRE_NVME);
    let device = Rc::new(RefCell::new(ModelledDevice::new(model)));
    let written = Rc::new(Cell::new(0));
    let count = written.clone();
    let node = sim.add_node("node", 32, move |shard| {
        let (device, count) = (device.clone(), count.clone());
        async move {
            let disk = any_disk(&shard).await;
            let flush = async || loop {
                let _turn = disk.turn(Work::flush(1.0), BYTES as usize).await;
                let write = Operation { bytes: BYTES, ..Operation::default() };
                let end = device.borrow_mut().submit(shard.now(), write);
                shard.sleep_until(end).await;
                count.update(|count| count + BYTES);
            };
            let _work = shard.spawn(spin(shard.clone()));
            chronik_rt::join_all([flush(), flush()]).await;
        }
    });
    sim.set_cpu(node, SLOW_POLLS, |_| Duration::ZERO);
    sim.run_for(Duration::from_millis(100));
    let part = 10.0 * written.get() as f64 / model.bytes_per_second as f64;
    assert!(part > 0.9, "{part} of the bandwidth");
}

#[test]
fn the_maintenance_of_several_shards_overlaps_only_at_a_high_debt() {
    chronik_rt::sim::run(1, |shard| async move {
        let dir = shard.create_dir("/data").await.unwrap();
        let file = dir.create_file("a", FileOptions::READ_WRITE_DIRECT).await.unwrap();
        let disk = Disk::of(&shard, &file);
        for (debt, overlaps) in [(0.5, false), (1.0, true)] {
            disk.note_staged(1);
            let work = Work::maintenance(debt);
            let _first = disk.turn(work, disk.step_bytes(work)).await;
            let second = disk.turn(work, disk.step_bytes(work));
            assert_eq!(shard.timeout(Duration::from_millis(50), second).await.is_ok(), overlaps);
        }
    });
}

#[test]
fn urgent_flushes_do_not_starve_maintenance_and_a_stuck_operation_stops_nobody() {
    chronik_rt::sim::run(1, |shard| async move {
        let dir = shard.create_dir("/data").await.unwrap();
        let disk =
            Disk::of(&shard, &dir.create_file("a", FileOptions::READ_WRITE_DIRECT).await.unwrap());
        let flush = async |shard: Shard, disk: Disk| loop {
            let _turn = disk.turn(Work::flush(1.0), 1 << 20).await;
            shard.sleep(Duration::from_millis(1)).await;
        };
        let flushes =
            Vec::from_iter((0..50).map(|_| shard.spawn(flush(shard.clone(), disk.clone()))));
        shard.sleep(Duration::from_millis(10)).await;
        let began = shard.now();
        let stuck = disk.turn(Work::maintenance(0.0), 1 << 20).await;
        assert!(shard.now() - began < Duration::from_millis(5));
        drop(flushes);
        drop(disk.turn(Work::maintenance(0.0), 0).await);
        assert!((1000..1010).contains(&(shard.now() - began).as_millis()));
        drop(stuck);
    });
}
