//! The JSON responses of `/backup/*`. The rules of [`crate::http::documents`] apply.
//!
//! Times are milliseconds since 1970. The id of a restore is a string, because it needs all 64 bits.

use crate::http::documents::documents;

documents! {
    /// `GET /backup/status`.
    struct BackupStatus {
        url: String,
        cluster_id: String,
        owner: Option<String>,
        is_owner: Option<bool>,
        problem: Option<String>,
        serves_clients: bool,
        now_ms: i64,
        interval_ms: u64,
        history_ms: u64,
        newest: Option<RestorePoint>,
        consistent: Option<ConsistentRestorePoint>,
        oldest: Option<u64>,
        topics: usize,
        bytes: u64,
        deleted_topics: Vec<DeletedTopic>,
        restore: Option<RunningRestore>,
    }

    struct RestorePoint {
        number: u64,
        time_ms: i64,
        cluster_id: String,
        consistent: bool,
        reason: String,
        behind_partitions: u32,
        behind_bytes: u64,
    }

    struct ConsistentRestorePoint {
        number: u64,
        time_ms: i64,
    }

    struct DeletedTopic {
        name: String,
        point: u64,
        time_ms: i64,
    }

    struct RunningRestore {
        id: String,
        point: u64,
        topic: Option<String>,
    }

    /// `GET /backup/points`.
    struct RestorePoints {
        points: Vec<RestorePoint>,
        oldest: Option<RestorePoint>,
    }

    /// `POST /backup/restore`.
    struct RestorePlan {
        id: String,
        topic: Option<String>,
        point: RestorePoint,
        topics: Vec<PlannedTopic>,
        users: usize,
        acls: usize,
        with_offsets: bool,
        was_running: bool,
        earlier_point: Option<u64>,
        losses: Vec<String>,
        warnings: Vec<String>,
    }

    /// The sizes estimate what is downloaded to the disks, and what stays in the bucket.
    struct PlannedTopic {
        name: String,
        partitions: usize,
        replicas: usize,
        offsets: i64,
        local_bytes: u64,
        remote_bytes: u64,
    }

    /// `GET /backup/restore`.
    struct RestoreProgress {
        running: bool,
        has_topic: Option<bool>,
        partitions: usize,
        filled_partitions: usize,
        bytes: u64,
        filled_bytes: u64,
        problem: Option<String>,
        notes: Vec<String>,
    }

    /// `POST /backup/reclaim`.
    struct Reclaimed {
        url: String,
        was_owner: bool,
        /// The restore point from which the backup continues. None if it begins anew.
        from_point: Option<u64>,
        /// The last restore point of the other writer, if there is one.
        displaced_point: Option<u64>,
    }
}
