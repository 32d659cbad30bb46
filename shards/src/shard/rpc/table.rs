//! The number and the name of every RPC and of every one-way message between nodes.
//!
//! The compiler rejects a number that occurs twice. A number never changes and is never used again,
//! because a cluster is upgraded node by node. The constant that has an entry's types is in the
//! module that serves it.

/// Names an RPC on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum RpcId {
    Propose = 1,
    CommitIndex = 2,
    TransferLeadership = 3,
    KeepLeadership = 4,
    Reach = 5,
    VerifyTransaction = 6,
    WriteMarker = 7,
    CompactionProgress = 8,
    Release = 9,
    ReplicaStates = 10,
    VerifyReplica = 11,
    DescribeQuorum = 12,
    BackupStep = 13,
    BackupFollow = 14,
    RelayLeaders = 15,
    Console = 16,
    LoadWindow = 17,
    StoreWindows = 18,
    QueueBounds = 19,
    OpenQueue = 20,
    Lease = 21,
    LoadWindowWithNotes = 22,
    StoreWindowChanges = 23,
    OpenAllQueues = 24,
    BusyMembers = 25,
    LastRestorePoint = 34,
    BackupHold = 35,
    LogStarts = 40,
    FollowerReads = 41,
    MetadataBarrier = 45,
    HealthProblems = 50,
    Addresses = 55,
    AllowStop = 60,
    Positions = 61,
    Usage = 62,
    HardwareTest = 63,
    BalancerStatus = 64,
    Profile = 65,
    Holdings = 66,
    Violations = 67,
    NodeTls = 68,
    ViolationTotals = 69,
    TelemetryMoved = 70,
    TransactionOutcomes = 71,
    DescribeCommittedLog = 72,
    LearnCommittedLog = 73,
    Enforcement = 74,
    ConfirmLeadership = 75,

    // These use the connections for bulk data, which allow longer messages.
    SnapshotChunk = 0x8000,
    ProducerStates = 0x8001,
    CompactedBatches = 0x8002,
    BackupStandings = 0x8003,
    BackupUpload = 0x8004,
    RestoreProgress = 0x8005,
    ConsoleBulk = 0x8006,
    DeadLetters = 0x8007,
    LinkChange = 0x8008,
    LinkReport = 0x8009,
    LinkOffsets = 0x800a,
    LinkProbe = 0x800b,
    ReadSchemas = 0x800c,
    AppendSchemas = 0x800d,
    LinkSpace = 0x800e,
    GroupOffsets = 0x800f,
    ClientLoads = 0x8010,
    Discard = 0x8011,
    LoadWindowBulk = 0x8012,
    StoreWindowChangesBulk = 0x8013,
    BugReport = 0x8014,
    TelemetrySummaries = 0x8015,
    Diagnosis = 0x8016,
}

const _: () = assert!(RpcId::SnapshotChunk as u16 == replication::BULK_KINDS);

/// Names a one-way message on the wire. These numbers are independent of those of RPCs.
#[derive(Clone, Copy, Debug)]
#[repr(u16)]
pub(crate) enum OneWayId {
    Leaders = 1,
    Health = 2,
    ShardHangs = 3,
    OfflineReplicas = 4,
    Draining = 5,
    UnplacedReplicas = 10,
    StaleName = 11,
    Overloaded = 12,
}
