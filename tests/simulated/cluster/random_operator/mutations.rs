//! Deliberate bugs that the operator must find on three nodes, with only a few kinds of events.

use rt::sim::assert_revealed;
use rt::Mutation;

use super::bystander::{self, Trouble};
use super::kinds::Kind;
use super::{run, stops, HEAVY_EVERY};

fn reveal(mutation: Mutation, kinds: &[Kind], signs: &[&str]) {
    assert_revealed(mutation, 150, signs, |seed| violation(seed, mutation, kinds));
}

fn reveal_beside_bystander(mutation: Mutation, trouble: Trouble, sign: &str) {
    assert_revealed(mutation, 24, &[sign], |seed| {
        bystander::run(seed, &[trouble], Some(mutation)).map(drop)
    });
}

fn reveal_by_stops(mutation: Mutation) {
    assert_revealed(mutation, 60, &["UNSERVED"], |seed| {
        let outcome = stops::drill(seed, Some(mutation));
        outcome.map_err(|what| what.lines().next().unwrap_or_default().to_owned())
    });
}

/// Only the first line, because the log after it may contain any word.
fn violation(seed: u64, mutation: Mutation, kinds: &[Kind]) -> Result<(), String> {
    let outcome = run(seed, 3, kinds.to_vec(), Some(mutation)).map(drop);
    outcome.map_err(|what| what.lines().next().unwrap_or_default().to_owned())
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_rereplicate_without_copies() {
    reveal(
        Mutation::RereplicateWithoutCopies,
        &[Kind::FlippedBit, Kind::HangingDisk],
        &["UNPROVEN"],
    );
}

/// Only the heavy seeds keep their load while the operator waits for recovery.
#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_catch_up_starves() {
    let mutation = Mutation::CatchUpStarves;
    assert_revealed(mutation, 20, &["STUCK"], |seed| {
        violation((seed + 1) * HEAVY_EVERY - 1, mutation, &[Kind::Crash, Kind::Isolate])
    });
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_ignore_slow_disk() {
    reveal(Mutation::IgnoreSlowDisk, &[Kind::SlowDisk], &["UNSERVED", "UNTRUE"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_follower_ignores_reserve() {
    reveal(Mutation::FollowerIgnoresReserve, &[Kind::FullDisk], &["RESERVE"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_read_error_is_not_corruption() {
    reveal(Mutation::ReadErrorIsNotCorruption, &[Kind::BadSector], &["STUCK"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_corrupt_metadata_stops_node() {
    reveal(Mutation::CorruptMetadataStopsNode, &[Kind::CorruptNode], &["ENDED"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_admit_clone() {
    reveal(Mutation::AdmitClone, &[Kind::ClonedNode], &["ADMITTED"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_refused_node_replaces_member() {
    reveal(Mutation::RefusedNodeReplacesMember, &[Kind::DuplicateId], &["ADMITTED"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_second_cluster_unnoticed() {
    reveal(Mutation::SecondClusterUnnoticed, &[Kind::SecondCluster], &["UNTRUE"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_trust_cluster_id() {
    reveal(
        Mutation::TrustClusterId,
        &[Kind::Bucket, Kind::CopiedCluster],
        &["FOREIGN", "LOST", "BACKLOG"],
    );
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_tier_without_proof() {
    reveal(Mutation::TierWithoutProof, &[Kind::Bucket, Kind::LostObject], &["LOST"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_restore_hides_loss() {
    reveal(Mutation::RestoreHidesLoss, &[Kind::Bucket, Kind::LostObject], &["SILENT"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_failure_discards_uploads() {
    reveal(Mutation::FailureDiscardsUploads, &[Kind::Bucket, Kind::StoreTrouble], &["BACKLOG"]);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_throttled_reads_ahead() {
    reveal_beside_bystander(Mutation::ThrottledReadsAhead, Trouble::Throttled, "STALLED");
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_unbounded_backlog() {
    reveal_beside_bystander(Mutation::UnboundedBacklog, Trouble::HangingFollower, "STALLED");
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_compaction_ignores_backlog() {
    reveal_beside_bystander(Mutation::CompactionIgnoresBacklog, Trouble::Changelog, "OVERGROWN");
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_forget_moved_replica() {
    reveal_beside_bystander(Mutation::ForgetMovedReplica, Trouble::MovedReplica, "HELD");
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_scan_active_segment() {
    reveal_beside_bystander(Mutation::ScanActiveSegment, Trouble::Restart, "WASTED");
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_reread_wal_blocks() {
    reveal_beside_bystander(Mutation::RereadWalBlocks, Trouble::CatchUp, "WASTED");
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_keep_ended_ids() {
    reveal_beside_bystander(Mutation::KeepEndedIds, Trouble::Jobs, "REFUSED");
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_brief_silence_counts_as_down() {
    reveal_by_stops(Mutation::BriefSilenceCountsAsDown);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_reassignment_ignores_grant() {
    reveal_by_stops(Mutation::ReassignmentIgnoresGrant);
}
