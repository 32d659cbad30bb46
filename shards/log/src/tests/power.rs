//! Power cuts and kills at any moment, also while the disk is full: what a checkpoint calls sealed is
//! always there, byte for byte, and everything committed can be read after a restart.

use std::time::Duration;

use rt::sim::{for_seeds, CrashKind, SimOptions, Simulation};
use rt::Mutation;

use super::*;

const PARTITIONS: i32 = 3;

/// A small generator of the test's own, so that its choices do not shift the simulation's.
pub(super) struct Dice(pub u64);

impl Dice {
    pub(crate) fn below(&mut self, most: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.0 >> 33) % most
    }
}

/// Each partition's log start, which its own control entries would bring back.
type Starts = Rc<RefCell<BTreeMap<i32, Offset>>>;

async fn broker(
    shard: Shard,
    durable: Rc<Durable>,
    starts: Starts,
    incarnations: Rc<Cell<u64>>,
    keeps: bool,
) {
    let incarnation = incarnations.get();
    incarnations.set(incarnation + 1);
    let mut dice = Dice(shard.random());
    let options = LogOptions {
        cache_bytes: 30_000 + dice.below(200_000),
        open_files_max: 3,
        dirty_bytes: 20_000,
        unflushed_max_bytes: 40_000,
        staged_waiting_max_bytes: u64::MAX,
        dirty_age: Duration::from_millis(20),
        writes_in_flight: 2,
        write_bytes: 8192,
        step_batches: 1 + dice.below(8) as usize,
        staged_min_bytes: 5_000,
    };
    let bench = Bench::start(shard.clone(), durable, options).await;
    let mut partitions = Vec::new();
    for number in 0..PARTITIONS {
        // Other settings in each incarnation: a segment that is begun keeps its straddling batch.
        let segment_bytes = 10_000 + dice.below([60_000, 600_000][incarnation as usize % 2]);
        let config = SegmentConfig { segment_bytes, ..small_segments() };
        let partition = bench.open(number, config).await;
        let start = starts.borrow().get(&number).copied().unwrap_or_default();
        partition.log.set_log_start(start);
        partition.election();
        partition.check_from(start, 5_000).await.expect("all of it is back after a restart");
        let sealed = (partition.log.entries_start().next(), partition.log.flushed());
        partition.check_entries(sealed.0, sealed.1, 50_000).await.expect("so are its entries");
        partitions.push(partition);
    }
    if keeps {
        let logs = partitions.iter().map(|it| it.log.clone()).collect();
        shard.spawn(kept::keep_and_fill(bench.context.clone(), logs)).detach();
    }
    let flusher = bench.flusher.clone();
    shard.spawn(async move { flusher.run().await.expect("no fault is injected") }).detach();
    loop {
        let number = dice.below(PARTITIONS as u64) as usize;
        let partition = &partitions[number];
        match dice.below(100) {
            0..=1 => partition.election(),
            2..=3 => {
                let (start, end) = (partition.log.log_start(), partition.log.log_end());
                let to = Offset(start.0 + dice.below((end.0 - start.0) as u64 + 1) as i64);
                starts.borrow_mut().insert(number as i32, to.max(start));
                partition.log.set_log_start(to);
            }
            4..=6 => {
                let start = partition.log.log_start();
                let end = partition.log.log_end();
                let from = Offset(start.0 + dice.below((end.0 - start.0) as u64 + 1) as i64);
                partition.check_from(from, dice.below(20_000)).await.expect("readable");
            }
            7..=8 => {
                partition.check_entries_start();
                let (start, end) = (partition.log.entries_start(), partition.log.flushed());
                let from = Index(start.0 + 1 + dice.below(end.0 - start.0 + 1));
                match partition.check_entries(from, end, dice.below(20_000)).await {
                    // A round gave them up meanwhile.
                    Err(EntriesError::OutOfRange { asked, start, .. }) if asked <= start => {}
                    read => read.expect("readable"),
                }
            }
            9..=10 => shard.sleep(Duration::from_millis(dice.below(8))).await,
            11..=34 => {
                let payloads: Vec<usize> = (0..1 + dice.below(6))
                    .map(|_| match dice.below(3) {
                        0 => dice.below(1_500) as usize,
                        _ => 4_900 + dice.below(10_000) as usize,
                    })
                    .collect();
                let kept = if dice.below(5) == 0 { dice.below(6) as usize } else { usize::MAX };
                let hasty = shard.is_mutated(Mutation::PointerBeforePayload);
                partition.pipeline(&payloads, dice.below(1000) as i64, kept, hasty).await;
            }
            35..=35 => {
                partition.batch(1 + dice.below(50) as u32, 30_000, dice.below(1000) as i64);
            }
            _ => {
                let bytes = dice.below(1_500) as usize;
                partition.batch(1 + dice.below(4) as u32, bytes, dice.below(1000) as i64);
            }
        }
        shard.yield_now().await;
    }
}

/// Every checkpoint's sealed bytes, straight from the disk, are those that were committed.
fn check_sealed(sim: &Simulation, node: rt::sim::NodeId, durable: &Rc<Durable>) {
    for checkpoint in durable.checkpoints.borrow().values() {
        let identity = checkpoint.identity;
        let log = LogCheckpoint::decode(&checkpoint.bytes, Some(&identity)).expect("valid");
        let Some(active) = log.active else { continue };
        let base = active.base_offset;
        let path = format!("/data/topics/{}/{:020}.log", identity.path(), base.0);
        let found = sim.disk(node).read_file(&path).expect("the active segment is there");
        let entries = durable.entries.borrow();
        let expected: Vec<u8> = entries[&identity.owner]
            .iter()
            .filter_map(|entry| match entry {
                LogEntry::Batch(batch) if batch.base_offset >= base => Some(bytes_of(batch)),
                _ => None,
            })
            .flatten()
            .take(active.written.0 as usize)
            .collect();
        let sealed = active.written.0 as usize;
        assert!(found[..sealed] == expected[..sealed], "sealed bytes of {path} changed");
    }
}

/// Returns how many batches were staged.
fn power_cuts(seed: u64, mutation: Option<Mutation>) -> u64 {
    let sim = Simulation::new(seed, SimOptions::default());
    if let Some(mutation) = mutation {
        sim.mutate(mutation);
    }
    let keeps = seed % 2 == 1;
    let mut dice = Dice(seed ^ 0x5eed);
    let durable: Rc<Durable> = Rc::default();
    let (starts, incarnations): (Starts, _) = (Rc::default(), Rc::new(Cell::new(0)));
    let main = {
        let (durable, starts, incarnations) =
            (Rc::clone(&durable), Rc::clone(&starts), Rc::clone(&incarnations));
        move |shard| {
            broker(shard, Rc::clone(&durable), Rc::clone(&starts), Rc::clone(&incarnations), keeps)
        }
    };
    let node = sim.add_node("broker", 1, main);
    let with_space = sim.disk(node).space().total_bytes;
    for incarnation in 0..12 {
        let mut limit = Duration::from_secs(3);
        if incarnation % 4 == 2 {
            let space = sim.disk(node).space();
            let used = space.total_bytes - space.available_bytes;
            sim.disk(node).set_capacity(used + 10_000 * seed.min(9));
            // It writes little, and everything that is committed stays in memory.
            limit = Duration::from_millis(60);
        }
        let kind = if dice.below(3) == 0 { CrashKind::Kill } else { CrashKind::PowerCut };
        let operation = sim.disk(node).operations() + 1 + dice.below(300);
        sim.crash_at_disk_operation(node, operation, kind);
        if !sim.run_until(|w| !w.is_running(node), limit) {
            sim.crash(node, kind);
        }
        if !keeps {
            check_sealed(&sim, node, &durable);
        }
        sim.disk(node).set_capacity(with_space);
        sim.restart(node);
    }
    sim.run_for(Duration::from_millis(if keeps { 50 } else { 300 }));
    assert!(sim.is_running(node));
    assert_eq!(incarnations.get(), 13);
    // Nothing stands in the way of a round, though it may have to wait until all is read again.
    let flushed = || durable.checkpoints.borrow().len() == PARTITIONS as usize;
    assert!(sim.run_until(|_| flushed(), Duration::from_secs(30)), "rounds take place");
    assert!(sim.is_running(node));
    durable.staged.get()
}

#[test]
fn what_a_checkpoint_seals_survives_power_cuts() {
    let seeds = std::env::var("CHRONIK_LOG_SEEDS").ok().and_then(|seeds| seeds.parse().ok());
    let test = "-p chronik-log what_a_checkpoint_seals";
    let staged = for_seeds(test, seeds.unwrap_or(14), |seed| power_cuts(seed, None));
    let staged: u64 = staged.into_iter().sum();
    println!("{staged} batches staged");
    if std::env::var_os("CHRONIK_SEED").is_none() {
        assert!(staged > 400, "{staged} batches staged");
    }
}

/// Writes one batch to the first segment, in the first incarnation or the next.
async fn first_flush(shard: Shard, durable: Rc<Durable>, done: Rc<Cell<bool>>) {
    let bench = Bench::start(shard, durable, LogOptions::default()).await;
    let partition = bench.open(0, small_segments()).await;
    if partition.log.log_end() == Offset(0) {
        partition.batch(1, 9_000, 1);
    }
    bench.flusher.round().await.expect("no fault is injected");
    done.set(true);
    std::future::pending().await
}

#[test]
fn a_directory_that_a_killed_process_made_is_there_after_a_power_cut() {
    let mut incarnations = 1;
    for seed in 0..200 {
        let sim = Simulation::new(seed, SimOptions::default());
        let (durable, done): (Rc<Durable>, Rc<Cell<bool>>) = Default::default();
        let (known, switch) = (Rc::clone(&durable), Rc::clone(&done));
        let main = move |shard| first_flush(shard, Rc::clone(&known), Rc::clone(&switch));
        let node = sim.add_node("broker", 1, main);
        let operation = sim.disk(node).operations() + 1 + seed % 20;
        sim.crash_at_disk_operation(node, operation, CrashKind::Kill);
        sim.run_until(|w| !w.is_running(node) || done.get(), Duration::from_secs(3));
        if !sim.is_running(node) {
            incarnations += 1;
            sim.restart(node);
            sim.run_until(|_| done.get(), Duration::from_secs(3));
        }
        assert!(done.get(), "seed {seed}: the batch is flushed");
        sim.crash(node, CrashKind::PowerCut);
        check_sealed(&sim, node, &durable);
    }
    assert!(incarnations > 50, "{incarnations} were killed before they had flushed");
}

#[test]
fn pointers_before_their_batches_are_revealed() {
    let mutation = Mutation::PointerBeforePayload;
    rt::sim::assert_revealed(mutation, 15, &["its checksum is wrong"], |seed| {
        power_cuts(2 * seed, Some(mutation));
        Ok(())
    });
}
