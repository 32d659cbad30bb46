//! Deliberate faults of the broker are revealed, each by several seeds and by the rule that it breaks.
//!
//! One node with one voter cannot show every fault: votes need three (`raft/tests/raft/cluster.rs`).

use rt::sim::assert_revealed;
use rt::Mutation;

use crate::length::short_or_long;
use crate::simulation::scenario::{self, Faults};

/// Asserts that at least five of the first `seeds` seeds reveal a fault, and that every failure
/// contains one of the `signs`. The long run also checks that those seeds pass without the fault.
fn is_revealed(mutation: Mutation, faults: Faults, seeds: u64, signs: &[&str]) {
    assert_revealed(mutation, seeds, signs, |seed| {
        let outcome = scenario::run(seed, faults, Some(mutation));
        if outcome.is_err() && short_or_long(false, true) {
            assert!(scenario::run(seed, faults, None).is_ok(), "it fails without the mutation too");
        }
        outcome.map(drop).map_err(|violation| violation.to_string())
    });
}

#[test]
fn mutation_acknowledge_before_sync() {
    let signs = ["WENTBACK: the high watermark", "LOST"];
    is_revealed(Mutation::AcknowledgeBeforeSync, Faults::Acknowledgements, 20, &signs);
}

#[test]
fn mutation_empty_ready_reported_early() {
    let signs = ["WENTBACK: the high watermark", "LOST"];
    is_revealed(Mutation::EmptyReadyReportedEarly, Faults::Acknowledgements, 20, &signs);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_recover_without_sync() {
    // A partition whose first records are lost responds to every read with error 56.
    let signs = ["LOST", "(0, 56)"];
    is_revealed(Mutation::RecoverWithoutSync, Faults::Acknowledgements, 60, &signs);
}

#[test]
fn mutation_recycle_without_relocation() {
    is_revealed(
        Mutation::RecycleWithoutRelocation,
        Faults::Crashes,
        20,
        &["LOST", "no live record"],
    );
}

#[test]
fn mutation_accept_stale_block() {
    is_revealed(Mutation::AcceptStaleBlock, Faults::Crashes, 20, &["LOST", "no live record"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_ignore_checksum() {
    let signs = ["INVENTED", "LOST", "WENTBACK: the high watermark"];
    is_revealed(Mutation::IgnoreChecksum, Faults::Acknowledgements, 60, &signs);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_checkpoint_before_sync() {
    // If the offsets of groups are lost, their coordinator never serves again.
    let signs =
        ["LOST", "refused: coordinator 14", "refused: coordinator 15", "refused: coordinator 16"];
    is_revealed(Mutation::CheckpointBeforeSync, Faults::Crashes, 20, &signs);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_dedupe_window_of_one() {
    let signs = ["DIVERGED: producer"];
    is_revealed(Mutation::DedupeWindowOfOne, Faults::Crashes, 100, &signs);
}

/// It takes ten seconds; the log has a test of its own for this fault (`shards/log/src/tests/power.rs`).
#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_pointer_before_payload() {
    is_revealed(Mutation::PointerBeforePayload, Faults::Acknowledgements, 100, &["LOST"]);
}
