//! The kinds of actions and faults, of which each seed uses a random subset.
//!
//! With all kinds in every seed, each would be rare, and some would always hide others: a crash
//! ends what a hanging disk has begun. `CHRONIK_KINDS=Crash,BadSector` selects them by name,
//! and `CHRONIK_KINDS=-Crash,BadSector` takes them out of the subset.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Reassign,
    Decommission,
    Rebalance,
    RecreateTopic,
    ChangeShards,
    ChangeAddress,
    ForceBootstrap,
    /// Every node has two disks, and a fault of a disk hits one of them.
    SecondDisk,
    /// Faults rarely end before the end of the run.
    LongFaults,
    Crash,
    CrashAll,
    CrashAtAnyStep,
    Pause,
    Isolate,
    BlockLinks,
    FlappingLink,
    SlowNetwork,
    ClockJump,
    SlowDisk,
    HangingDisk,
    FullDisk,
    UnmountedDisk,
    FlippedBit,
    BadSector,
    /// A bit flips in a file that belongs to no partition, such as the write-ahead log.
    CorruptNode,
    LostDisk,
    RestoredDisk,
    DeadNode,
    ClonedNode,
    DuplicateId,
    SecondCluster,
    /// Needs `SecondDisk`.
    FailedDisk,
    /// The cluster has a bucket and a tiered topic. The following kinds need that.
    Bucket,
    StoreTrouble,
    LostObject,
    CopiedCluster,
    Takeover,
    MovedPrefix,
    UnmountedBucket,
    /// With three nodes or more, a topic moves to a second cluster and back.
    Link,
    /// Clients register and delete schemas on all nodes, and write to a topic that validates them.
    Schemas,
    TightDisks,
    BusyDisks,
    PauseAll,
    ChangeAllAddresses,
    /// The topic of the probes has two replicas and a spare.
    Spares,
    /// The nodes share three racks.
    Racks,
    Maintenance,
    AllowedStops,
    /// A node is emptied and unregistered with Kafka's APIs.
    Unregister,
    /// The balancer evens out a topic while nodes fail.
    Balance,
    /// Bits flip in the batches that a node has in memory.
    FlippedMemory,
    /// Nodes have differing and missing settings for retention.
    ChangeSettings,
}

use Kind::*;

/// What the operator does, and what changes disks for good.
pub(super) const ACTIONS: [Kind; 20] = [
    Reassign,
    Decommission,
    Rebalance,
    RecreateTopic,
    ChangeShards,
    ChangeAddress,
    UnmountedDisk,
    FlippedBit,
    BadSector,
    CorruptNode,
    LostDisk,
    RestoredDisk,
    DeadNode,
    ClonedNode,
    DuplicateId,
    SecondCluster,
    FailedDisk,
    Maintenance,
    FlippedMemory,
    ChangeSettings,
];

/// The faults that end.
pub(super) const FAULTS: [Kind; 12] = [
    Crash,
    CrashAll,
    CrashAtAnyStep,
    Pause,
    Isolate,
    BlockLinks,
    FlappingLink,
    SlowNetwork,
    ClockJump,
    SlowDisk,
    HangingDisk,
    FullDisk,
];

pub(super) const BUCKET_EVENTS: [Kind; 6] =
    [StoreTrouble, LostObject, CopiedCluster, Takeover, MovedPrefix, UnmountedBucket];

/// One of them may follow the other events (`drills.rs`).
pub(super) const DRILLS: [Kind; 7] =
    [TightDisks, BusyDisks, PauseAll, ChangeAllAddresses, AllowedStops, Unregister, Balance];

/// About half of all kinds.
pub(super) fn of_seed(seed: u64) -> Vec<Kind> {
    let all = ACTIONS.into_iter().chain(FAULTS).chain(BUCKET_EVENTS).chain(DRILLS).chain([
        ForceBootstrap,
        SecondDisk,
        LongFaults,
        Bucket,
        Link,
        Schemas,
        Spares,
        Racks,
    ]);
    let drawn = all.clone().filter(|kind| draw(seed, 100 + *kind as u64, 2) == 0);
    let Ok(names) = std::env::var("CHRONIK_KINDS") else { return drawn.collect() };
    let named = |name| all.clone().find(|kind| format!("{kind:?}") == name).expect("a kind");
    let named: Vec<Kind> = names.trim_start_matches('-').split(',').map(named).collect();
    match names.starts_with('-') {
        true => drawn.filter(|kind| !named.contains(kind)).collect(),
        false => named,
    }
}

/// A number below `count` for one property of a seed, which does not depend on its other properties.
pub(super) fn draw(seed: u64, property: u64, count: u64) -> u64 {
    // The finalizer of SplitMix64.
    let mut bits = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(property << 32);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (bits ^ (bits >> 31)) % count
}
