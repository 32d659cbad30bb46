//! The kinds of health problems, each with its severity and remedy. Pure; any shard.
//!
//! To add a kind, add a row to the table below and to `docs/reference/problems.md`, and report
//! it in `node.rs`. `/health`, the metrics, `cluster status` and the console of every node then show
//! it, and a critical one fires the alert `ChronikCriticalProblem`.

use metadata::NodeId;
use serde_json::{json, Value};

macro_rules! kinds {
    ($($kind:ident = $name:literal, $severity:ident, $scope:ident, $remedy:literal;)*) => {
        /// A kind of problem. Causes are listed before their effects.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind {
            $($kind,)*
        }

        impl Kind {
            pub(crate) const ALL: &[Kind] = &[$(Kind::$kind,)*];

            fn row(self) -> (&'static str, Severity, Scope, &'static str) {
                match self {
                    $(Kind::$kind => ($name, Severity::$severity, Scope::$scope, $remedy),)*
                }
            }
        }
    };
}

// The names are an interface. `{node}` in a remedy stands for the id of the problem's node.
kinds! {
    SecondCluster = "second_cluster", Critical, Node,
        "Stop the nodes of the cluster that was created by mistake, and check that their disks are \
         mounted. Keep their data directories, which have the records that it accepted. Set \
         `cluster_id` to prevent this. Give unrelated clusters different values of `cluster_name`.";
    NodeCloned = "node_cloned", Critical, Node,
        "Stop the machine that is the copy. Keep both data directories, because each may have \
         records that the other lacks.";
    MetadataCorrupt = "metadata_corrupt", Critical, Node,
        "Check the disk, and do not delete any data. Node {node} fetches the metadata again once the \
         other nodes have elected a controller without it, so start those that are down.";
    NodeRejected = "node_rejected", Warning, Node,
        "Stop that machine. To add it to the cluster, give it an unused `node_id` and a new data \
         directory.";
    NoMajority = "no_majority", Critical, Cluster,
        "Start the missing nodes, or restore the network. Do not delete any data directory. If only \
         this node is cut off, the status of another node says so. If the others are permanently \
         lost, see the manual's page Recovery.";
    NodeUnreachable = "node_unreachable", Warning, Cluster,
        "Check its process, log and network, and start it again. Only if its disk is lost, start an \
         empty node {node} in its place.";
    ReassignmentBlocked = "reassignment_blocked", Warning, Cluster,
        "Start the missing nodes. A partition with one or two replicas cannot move without node \
         {node}; only if that is permanently lost, run `chronik-server partition recover`. For other \
         partitions, add disk space or a node in its rack, or run `chronik-server cluster remove \
         {node}` to move them whatever the racks.";
    ReplicasWithoutNode = "replicas_without_node", Warning, Cluster,
        "Start a node {node} with an empty data directory, or reassign its partitions. If only spare \
         replicas are left, they move by themselves when another node has room.";
    RetentionDiffers = "retention_differs", Warning, Cluster,
        "Give all nodes the same value, and restart those that differ. The cluster's value falls only \
         when most members set a lower one, and none sets a higher one.";
    InactiveDeny = "inactive_deny", Warning, Cluster,
        "Review the ACLs for groups with `chronik-server security group-acls on --dry-run`, and switch \
         them on. Or replace each such Deny with one for each member.";
    Maintenance = "maintenance", Warning, Cluster,
        "When the work is done, run `chronik-server cluster resume {node}`.";
    NodeUnresponsive = "node_unresponsive", Warning, Cluster,
        "Check the CPU and memory of its host, and read its own `/health`.";
    ShardUnresponsive = "shard_unresponsive", Critical, Node,
        "Check the host for swapping, CPU starvation and I/O errors. If it lasts, restart node {node}.";
    DiskSlow = "disk_slow", Critical, Node,
        "Check the disk with `iostat -x 1` and `dmesg`, and look for other programs that use it. \
         Replicas on healthy disks lead its partitions meanwhile.";
    DiskFull = "disk_full", Critical, Node,
        "Enlarge the disk, remove other programs' files from it, or reassign partitions to other \
         nodes. If none of that is possible, shorten the retention of large topics.";
    CompactionBlocked = "compaction_blocked", Warning, Node,
        "Look for an old transaction with `chronik-server transaction list`, and have its producer end \
         it, or abort it. Otherwise the log of node {node} names the error, or the replica that lags.";
    ProducersSlowed = "producers_slowed", Warning, Node,
        "Raise or remove `log.cleaner.io.max.bytes.per.second`, give node {node} a larger or faster \
         disk, or reassign compacted partitions to other nodes.";
    DirectoryOffline = "directory_offline", Warning, Node,
        "Repair and mount the disk, or create the empty file `replace` in the directory of a new \
         disk. Remove the directory from `offline_data_dirs` if it is there, and restart node \
         {node}. Replace the disk only if no partition has its only copy there, or if it is beyond repair.";
    MemorySuspect = "memory_suspect", Warning, Node,
        "Test the memory of its host, and look for memory errors in `dmesg`. A restart of node {node} \
         empties its caches, and ends this report.";
    BatchesRefused = "batches_refused", Warning, Node,
        "Restart the node that leads the partition, and test its memory. If that does not help, test \
         the memory of node {node}.";
    ReplicaCorrupt = "replica_damaged", Critical, Node,
        "Check the disk, and bring back any data directory that is offline. The cluster \
         re-replicates a damaged replica from intact ones. Only if there are none, stop node {node} and run `chronik-server repair`.";
    LeftoverReplica = "leftover_replica", Warning, Node,
        "Start the nodes that have the partition, and let them catch up. If the directory still stays, \
         check that the partition has the records that you need, and delete the directory.";
    AuditLog = "audit_log", Warning, Node,
        "Check the free space, the permissions and the disk of `audit_log_file` on node {node}, or the \
         program that reads its standard error. The node serves its clients meanwhile.";
    NoOauthKeys = "no_oauth_keys", Critical, Node,
        "The log of node {node} says why the keys cannot be fetched.";
    CertificateExpired = "certificate_expired", Critical, Node,
        "Renew the certificate, and check the clock of node {node}.";
    CertificateExpiring = "certificate_expiring", Warning, Node,
        "Renew it, or remove a trusted certificate that has a successor. `chronik-server doctor` on \
         node {node} names the files, and the node reloads them within a minute.";
    RevocationListDue = "revocation_list_due", Warning, Node,
        "Fetch the current list into `ssl_crl_location`. Until then, node {node} keeps the \
         revocations that it has, and admits all other certificates.";
    LimitReached = "limit_reached", Critical, Node,
        "Raise the setting, or look for a client that keeps creating connections, names or ids.";
    AwaitingRestore = "awaiting_restore", Critical, Cluster,
        "`chronik-server backup status` shows the cause, and `chronik-server backup restore` starts \
         a restore.";
    NoLeader = "no_leader", Critical, Cluster,
        "An election takes seconds. If this lasts, start the nodes that host the replicas. Only if \
         they are permanently lost, run `chronik-server partition recover`.";
    TooFewInSync = "too_few_in_sync", Critical, Cluster,
        "Start the missing nodes, or let them catch up. A majority of the replicas, and at least \
         `min.insync.replicas` of them, must be in sync.";
    ReplicaDisksFull = "replica_disks_full", Critical, Cluster,
        "Free disk space on these nodes, or reassign the partitions to other nodes.";
    TransactionBlocksProducers = "transaction_blocks_producers", Critical, Node,
        "Find the transaction with `chronik-server transaction list`, and have its producer end it, \
         or abort it.";
    WritesFail = "writes_fail", Critical, Node,
        "Check the disks and the network of the partition's replicas, and the log of node {node}.";
    ReadsFail = "reads_fail", Critical, Node,
        "The log of node {node} names the partition and the cause. Check its disks and the object \
         store.";
    TopicRestoring = "topic_restoring", Warning, Cluster,
        "Wait for the restore. `chronik-server backup status` shows its progress.";
    SharedAddress = "shared_address", Warning, Cluster,
        "Give each node its own host or port in `advertised_listeners`. A load balancer for all \
         nodes can only be the clients' bootstrap address.";
    TwoReplicas = "two_replicas", Warning, Cluster,
        "Run `chronik-server broker config set spare.replicas=all`, which adds a third replica and \
         needs a node with the disk space for it. To accept the risk, set spare.replica=false on a topic.";
    InternalTopicUnreplicated = "internal_topic_unreplicated", Warning, Cluster,
        "Run `chronik-server cluster rebalance --replication-factor 3`, which applies to all \
         topics. To repair only the internal topics, restart the nodes without \
         offsets_topic_replication_factor and transaction_state_log_replication_factor.";
    Backup = "backup", Warning, Node,
        "Run `chronik-server backup status`. Check the object store, the network to it, and the \
         credentials.";
    Link = "link", Warning, Node,
        "Run `chronik-server link status`. Mirrors keep their records and serve reads meanwhile.";
    SchemaRegistry = "schema_registry", Warning, Node,
        "Run `chronik-server topic describe _schemas`, and see the manual's page Schema registry. The \
         ids that node {node} knows are served meanwhile.";
}

/// Something that an operator must look after.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The name of its kind. A node with a newer release may report a kind that this one lacks.
    pub kind: String,
    pub severity: Severity,
    /// The node that causes it, if that is exactly one.
    pub node: Option<NodeId>,
    /// One sentence without a capital or a full stop. Other nodes show it, so it names the node.
    pub text: String,
    /// Full sentences, with commands and settings between backticks.
    pub remedy: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Client requests fail, or data is at risk now.
    Critical,
    Warning,
}

/// Who can detect a problem.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// Each node detects it from its own view of the cluster.
    Cluster,
    /// Only one node detects it, and the others ask that node.
    Node,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        self.row().0
    }

    pub(crate) fn severity(self) -> Severity {
        self.row().1
    }
}

impl Problem {
    pub(crate) fn new(kind: Kind, node: Option<NodeId>, text: String) -> Problem {
        let (name, severity, _, remedy) = kind.row();
        let remedy = remedy.replace("{node}", &node.map_or(String::new(), |it| it.to_string()));
        Problem { kind: name.to_owned(), severity, node, text, remedy }
    }

    /// What is wrong with a link, as the controller on this node sees it.
    pub fn of_link(node: NodeId, text: String) -> Problem {
        Problem::new(Kind::Link, Some(node), text)
    }

    /// Why the schema registry of this node refuses requests.
    pub fn of_schema_registry(node: NodeId, text: String) -> Problem {
        Problem::new(Kind::SchemaRegistry, Some(node), text)
    }

    pub(crate) fn is(&self, kind: Kind) -> bool {
        self.kind == kind.name()
    }

    /// Whether other nodes learn of it only by asking this one.
    pub(super) fn is_local(&self) -> bool {
        Kind::ALL.iter().any(|kind| self.is(*kind) && kind.row().2 == Scope::Node)
    }

    /// The sort key: critical problems first, and causes before their effects.
    pub(super) fn rank(&self) -> (Severity, Option<usize>) {
        (self.severity, Kind::ALL.iter().position(|kind| self.is(*kind)))
    }

    /// The form between nodes.
    pub(super) fn to_json(&self) -> Value {
        json!({
            "kind": self.kind,
            "severity": self.severity.name(),
            "node_id": self.node.map(|node| node.0),
            "text": self.text,
            "remedy": self.remedy,
        })
    }

    pub(super) fn from_json(value: &Value) -> Option<Problem> {
        let text = |name: &str| value[name].as_str().map(str::to_owned);
        let is_warning = value["severity"] == Severity::Warning.name();
        Some(Problem {
            kind: text("kind")?,
            severity: if is_warning { Severity::Warning } else { Severity::Critical },
            node: value["node_id"].as_i64().and_then(|id| id.try_into().ok()).map(NodeId),
            text: text("text")?,
            remedy: text("remedy")?,
        })
    }
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Critical => "critical",
            Severity::Warning => "warning",
        }
    }
}
