//! Deliberate faults of the broker, which the checks in the simulator must find.
//!
//! A mutation is a switch of the simulation. On io_uring `Shard::is_mutated` is always false, so
//! the shipped code contains the test's hooks but never uses them.

macro_rules! mutations {
    ($($(#[$about:meta])* $name:ident,)*) => {
        /// One deliberate fault in the broker's logic.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Mutation {
            $($(#[$about])* $name,)*
        }

        impl Mutation {
            pub const ALL: &[Mutation] = &[$(Mutation::$name,)*];
        }
    };
}

mutations! {
    /// Producers get their responses when a frame is submitted, before it is durable.
    AcknowledgeBeforeSync,
    /// An iteration without writes reports a group as persisted while an earlier frame is still in flight.
    EmptyReadyReportedEarly,
    /// Votes and terms are used before they are durable.
    SkipVoteSync,
    /// Recovery does not sync the replayed records before it continues the log after them.
    RecoverWithoutSync,
    /// A log file is recycled without relocating its live records.
    RecycleWithoutRelocation,
    /// Replay accepts a stale block from the file's previous use.
    AcceptStaleBlock,
    /// Replay and reads ignore checksums.
    IgnoreChecksum,
    /// A group checkpoint is written before its segments are synced.
    CheckpointBeforeSync,
    /// Idempotent produce remembers only the last batch of a producer.
    DedupeWindowOfOne,
    /// A frame with a pointer is durable before the payload it points to.
    PointerBeforePayload,
    /// A follower acknowledges entries before they are durable.
    FollowerAcknowledgesEarly,
    /// A partition keeps what it knows of entries that were truncated.
    SkipTruncation,
    /// A leader serves clients before it has committed an entry of its own term.
    ServeBeforeCommit,
    /// The place of a staged batch is used again while the log still points to it.
    ReusePlaceEarly,
    /// The markers of a transaction are written before its decision is committed.
    MarkerBeforeDecision,
    /// A producer whose epoch was replaced can still write and commit.
    AcceptFencedEpoch,
    /// The last stable offset passes open transactions.
    StableOffsetAhead,
    /// A compacted segment replaces the old ones before it is synced.
    SegmentSwapBeforeSync,
    /// Transactions commit while the ends of partitions are noted for a restore point.
    CommitDuringSnapshot,
    /// A tombstone gets its delete horizon before a remote segment has it.
    TombstoneBeforeBackup,
    /// Local retention deletes records that no remote segment has.
    LocalLogStartAhead,
    /// A garbage collection overlooks the objects that a restore has brought back into use.
    GcDeletesAdopted,
    /// A block from the bucket is served without its check.
    IgnoreBlockChecksum,
    /// A corrupt replica is deleted although too few other replicas have its records.
    RereplicateWithoutCopies,
    /// A returning follower receives fewer bytes than clients write.
    CatchUpStarves,
    /// A node keeps its leaderships, and reports no problem, while one of its disks is slow or hangs.
    IgnoreSlowDisk,
    /// A follower accepts records although its disk has reached the reserve.
    FollowerIgnoresReserve,
    /// A follower learns the log start offset only after all the records before that entry.
    LogStartBehindRecords,
    /// A read error in a segment does not count as corruption.
    ReadErrorIsNotCorruption,
    /// A node with a corrupt metadata replica exits instead of re-replicating it.
    CorruptMetadataStopsNode,
    /// A copy of a node takes the place of the node while that one is running.
    AdmitClone,
    /// A node that was rejected for a duplicate id replaces the member once that one is down.
    RefusedNodeReplacesMember,
    /// A node ignores that its peers belong to another cluster.
    SecondClusterUnnoticed,
    /// A cluster takes every restore point with its cluster id for its own.
    TrustClusterId,
    /// Local retention relies on the catalog, and does not read the remote segments.
    TierWithoutProof,
    /// A restore begins although it will lose records.
    RestoreHidesLoss,
    /// One failed request discards all uploads of a backup cycle, and is hardly retried.
    FailureDiscardsUploads,
    /// The leader of `_schemas` appends a batch whose writer has not read the whole log.
    StaleRegistryWrite,
    /// The schema registry continues its ids without a gap after a restore or a promotion.
    LostIdsReused,
    /// The cache keeps bytes beyond a segment's sealed position, which a truncation can replace.
    CacheUnsealed,
    /// The cache keeps the chunks of a segment that compaction has replaced.
    CacheOutlivesSegment,
    /// A log that replaces another one gets the chunks of its predecessor.
    CacheIgnoresGeneration,
    /// A recreated topic gets the chunks of its predecessor.
    CacheIgnoresTopic,
    /// Records below the log start offset are served while they are still there.
    ServeExpired,
    /// The same for records that have moved to tiered storage.
    ServeTiered,
    /// With write caching, acks=all is acknowledged when only the leader has the batch.
    SkipReceipts,
    /// A leader returns end offsets without asking whether it still leads.
    SkipWitnesses,
    /// The write-ahead log recycles a file that segments still need.
    RecycleKept,
    /// The link to a kept file is deleted before the filled hole is durable.
    ReleaseBeforeSync,
    /// A checkpoint relies on a table of holes that is not durable.
    TableNotSynced,
    /// Readers get the zeros of a hole.
    ServeHoles,
    /// Maintenance gets the disk only while nothing is committed.
    StarveMaintenance,
    /// A throttled connection reads its next request, and holds that memory while it waits.
    ThrottledReadsAhead,
    /// A partition that commits nothing accepts batches until the request memory is used up.
    UnboundedBacklog,
    /// Compaction gets no more of the disk as it falls behind, and slows no producer down.
    CompactionIgnoresBacklog,
    /// A restart forgets the files of a replica that was being deleted.
    ForgetMovedReplica,
    /// After a clean restart, the index of an active segment is rebuilt from its first byte.
    ScanActiveSegment,
    /// A catch-up reads a block of the write-ahead log for each entry.
    RereadWalBlocks,
    /// Transactional ids that have ended stay until their expiry, even at the limit.
    KeepEndedIds,
    /// A node counts as down as soon as it does not respond, which releases a waiting stop.
    BriefSilenceCountsAsDown,
    /// A reassignment changes the voters of a partition whatever grants there are.
    ReassignmentIgnoresGrant,
    /// An ordered queue delivers a key's next record before the end of the earlier one is stored.
    KeyFreedBeforeStore,
}
