//! The model test: a log under random work is crashed at any await point and at any boundary of a
//! write, sync or directory change, by a kill or a power cut, and again while it recovers. It must
//! come back exactly as a naive model says. The budget changes at some of the starts.
//!
//! The check is exact, not a set of rules: recovery reports the last frame, and everything that it
//! returns must equal the model after the records up to that frame, which must not be older than
//! the last acknowledged one. So a lost acknowledged record, an invented record, a forgotten vote
//! and a truncated entry that returns are all found in the same way. Some entries have their
//! payloads in another file, whose writes are torn and lost like all others: every recovered
//! pointer must lead to its payload. Deliberate faults show that the test finds errors. More seeds:
//! CHRONIK_WAL_SEEDS; one seed: CHRONIK_SEED.

mod model;
mod node;
mod staging;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use chronik_wal::{Flush, WalOptions};
use rt::sim::{CrashKind, NodeId, SimOptions, Simulation};
use rt::Mutation;

use model::Model;
use node::{node, Job};

/// The result of a run that hangs. It is not a finding of the model.
const STUCK: &str = "the last recovery did not end";

/// A random budget with matching file sizes. The longest entries do not fit into the smallest
/// files.
fn settings(sim: &Simulation) -> WalOptions {
    let file_bytes = [32 << 10, 96 << 10, 96 << 10, 240 << 10][sim.random() as usize % 4];
    WalOptions {
        file_bytes,
        first_file_bytes: file_bytes.min(32 << 10),
        budget_bytes: (5 + sim.random() % 3) * file_bytes,
        frame_max_bytes: file_bytes / 4,
        flush: if sim.random().is_multiple_of(2) { Flush::Dsync } else { Flush::Fdatasync },
        fill_ahead: sim.random().is_multiple_of(2),
    }
}

/// Restarts the node and cuts its power as soon as recovery has reported what is durable, or later:
/// after `promises` further reports of durable frames, and sometimes while the next frame is being
/// written.
fn cut_power_after(sim: &Simulation, node: NodeId, model: &RefCell<Model>, promises: u64) {
    sim.restart(node);
    let enough = model.borrow().promises + 1 + promises;
    let over = |sim: &Simulation| {
        let model = model.borrow();
        !sim.is_running(node) || model.promises >= enough || model.violation.is_some()
    };
    sim.run_until(over, Duration::from_secs(20));
    if promises > 0 && !sim.random().is_multiple_of(3) {
        let next = sim.disk(node).operations() + 1 + sim.random() % 3;
        sim.crash_at_disk_operation(node, next, CrashKind::PowerCut);
        sim.run_until(|sim| !sim.is_running(node), Duration::from_secs(20));
    }
    if sim.is_running(node) {
        sim.crash(node, CrashKind::PowerCut);
    }
}

/// Runs a log with one seed. `Err` contains the violation that the model has found.
fn run_seed(seed: u64, mutation: Option<Mutation>) -> Result<[u64; 6], String> {
    let sim = Simulation::new(seed, SimOptions::default());
    if let Some(mutation) = mutation {
        sim.mutate(mutation);
    }
    let model = Rc::new(RefCell::new(Model::default()));
    let faulty = sim.random().is_multiple_of(4);
    let options = Cell::new(settings(&sim));
    let job = Rc::new(Job {
        model: Rc::clone(&model),
        options,
        faulty: Cell::new(faulty),
        waits_for_each: sim.random().is_multiple_of(2),
        staging: None.into(),
    });
    let inside = Rc::clone(&job);
    let node = sim.add_node("node", 1, move |shard| node(shard, Rc::clone(&inside)));
    let violated = |model: &Rc<RefCell<Model>>| model.borrow().violation.clone();
    for _ in 0..10 {
        if faulty {
            let mut faults = sim.disk(node).faults();
            faults.write_error_per_million = 3_000;
            faults.sync_error_per_million = 3_000;
            sim.disk(node).set_faults(faults);
        }
        let kills = if job.waits_for_each { 1 } else { 4 };
        let is_killed = sim.random() % 6 < kills;
        let kind = if is_killed { CrashKind::Kill } else { CrashKind::PowerCut };
        match sim.random() % 4 {
            0 => sim.crash_after_polls(node, 1 + sim.random() % 3_000, kind),
            // Early, during the recovery from the previous crash.
            1 => sim.crash_after_polls(node, 1 + sim.random() % 60, kind),
            2 => {
                let next = sim.disk(node).operations() + 1 + sim.random() % 40;
                sim.crash_at_disk_operation(node, next, kind);
            }
            _ => {
                let next = sim.disk(node).operations() + 1 + sim.random() % 600;
                sim.crash_at_disk_operation(node, next, kind);
            }
        }
        sim.run_until(|sim| !sim.is_running(node), Duration::from_secs(20));
        if let Some(violation) = violated(&model) {
            return Err(violation);
        }
        if sim.is_running(node) {
            sim.crash(node, kind);
        }
        if is_killed {
            // The next start may have made nothing durable yet.
            cut_power_after(&sim, node, &model, 0);
        } else if job.waits_for_each {
            cut_power_after(&sim, node, &model, 1 + sim.random() % 4);
        }
        if sim.random().is_multiple_of(3) {
            job.options.set(settings(&sim));
        }
        sim.restart(node);
    }
    sim.disk(node).set_faults(Default::default());
    job.faulty.set(false);
    model.borrow_mut().finish = true;
    // The last start checks everything. A crash that was planned earlier may still happen first.
    for _ in 0..3 {
        if sim.is_running(node) {
            sim.crash(node, CrashKind::PowerCut);
        }
        sim.restart(node);
        sim.run_until(|sim| !sim.is_running(node), Duration::from_secs(20));
        if model.borrow().finished {
            break;
        }
    }
    if let Some(violation) = violated(&model) {
        return Err(violation);
    }
    let model = model.borrow();
    if !model.finished {
        return Err(STUCK.to_owned());
    }
    let hash = sim.trace_hash();
    let Model { recoveries, recycled, relocated, poisoned, followed, .. } = *model;
    Ok([recoveries, recycled, relocated, poisoned, followed, hash])
}

fn seeds() -> u64 {
    std::env::var("CHRONIK_WAL_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(60)
}

#[test]
fn nothing_acknowledged_is_lost_and_nothing_is_invented() {
    let counts = rt::sim::for_seeds("-p chronik-wal --test wal power_cut::", seeds(), |seed| {
        run_seed(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))
    });
    let [recoveries, recycled, relocated, poisoned, followed] =
        std::array::from_fn(|which| counts.iter().map(|counts| counts[which]).sum::<u64>());
    println!(
        "{recoveries} recoveries, {recycled} files recycled, {relocated} records relocated, \
         {poisoned} times poisoned, {followed} pointers followed"
    );
    if std::env::var_os("CHRONIK_SEED").is_none() {
        assert!(recycled > 10 && relocated > 10, "the work must reach recycling");
        assert!(poisoned > 0, "some faults of the disk must occur");
        assert!(followed > 100, "recovery must return pointers");
    }
}

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in 0..3 {
        assert_eq!(run_seed(seed, None), run_seed(seed, None), "seed {seed}");
    }
}

/// Acknowledged records are missing at the end of the log, or in its middle.
const LOST: &str = "was acknowledged, the log ends with";
const CORRUPTION: &str = "damage without a fault";
/// Recovery returns something else.
const OTHER: &str = ": expected ";

/// Uses only seeds that must pass without the fault.
fn is_revealed(mutation: Mutation, signs: &[&str]) {
    rt::sim::assert_revealed(mutation, 40, signs, |seed| run_seed(seed, Some(mutation)).map(drop));
}

#[test]
fn frames_that_are_acknowledged_before_their_sync_are_revealed() {
    is_revealed(Mutation::AcknowledgeBeforeSync, &[LOST, CORRUPTION]);
}

#[test]
fn pointers_before_their_payloads_are_revealed() {
    is_revealed(Mutation::PointerBeforePayload, &["points to nothing"]);
}

#[test]
fn stale_blocks_that_are_accepted_are_revealed() {
    is_revealed(Mutation::AcceptStaleBlock, &[LOST, CORRUPTION]);
}

#[test]
fn files_that_are_recycled_with_live_records_are_revealed() {
    is_revealed(
        Mutation::RecycleWithoutRelocation,
        &[OTHER, "is missing", "is gone", "no live record"],
    );
}

#[test]
fn a_start_that_makes_nothing_durable_is_revealed() {
    is_revealed(Mutation::RecoverWithoutSync, &[LOST, CORRUPTION]);
}

#[test]
fn checksums_that_are_ignored_are_revealed() {
    is_revealed(Mutation::IgnoreChecksum, &[OTHER, "has another body"]);
}
