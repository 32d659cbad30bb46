//! [`Broker`]: the handle to one shard of the broker.
//!
//! It holds the parts of the shard, and calls the other shards. Shard 0 also runs the controller of
//! `__meta`. Code takes the whole handle only to call other shards, `__meta` or features, or to hand
//! out parts. A method that needs one part belongs to that part (ARCHITECTURE.md lists them).
//!
//! The group of a partition determines its shard ([`wal::shard_of`]). `__meta` is group 0, so it
//! belongs to shard 0.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use coordinators::consumer_groups::runtime::Coordinators;
use coordinators::transactions::runtime::Transactions;
use metadata::{Command, Image, NodeId, Outcome, ProducerIdBlock, SubmitError};
use net::audit::Origin;
use net::state_limits::StateLimits;
use raft::Groups;
use rt::{Dir, Shard, ShardId};
use wal::{shard_of, GroupId, Term, Wal};

use crate::config::Profile;
use crate::config::{groups_config, BrokerConfig, ConnectionLimits, Options};
use crate::fetch::sessions::Sessions;
use crate::partition::backlog::Backlog;
use crate::partition::failed_batches::FailedBatches;
use crate::partition::validation::Workers;
use crate::partition::PartitionRef;
use crate::shard::budgets::Budgets;
use crate::shard::cluster_view::ClusterView;
use crate::shard::controller::submission;
use crate::shard::controller::Controller;
use crate::shard::coordination::coordinator_log::ImageCatalog;
use crate::shard::coordination::elections::AwaitedElections;
use crate::shard::coordination::verification::Queues;
use crate::shard::disks::directories::DataDirectories;
use crate::shard::feature::Features;
use crate::shard::key_refreshes::Refreshes;
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::nodes::Nodes;
use crate::shard::pools::Pools;
use crate::shard::replicas::follower_reads::FollowerReads;
use crate::shard::replicas::partition_table::PartitionTable;
use crate::shard::router::{CallFuture, Router};
use crate::shard::shutdown::Shutdown;
use crate::shard::stats::Stats;
use crate::shard::validators::Validators;

/// The shard of `__meta`.
pub const META_SHARD: ShardId = ShardId(0);

#[derive(Clone)]
pub struct Broker {
    pub(super) inner: Rc<Inner>,
}

/// The parts of a broker; [`crate::node::lifecycle`] creates them.
pub(crate) struct Parts {
    pub shard: Shard,
    pub options: Arc<Options>,
    pub metadata: Rc<MetadataCache>,
    pub router: Router<Broker>,
    pub groups: Groups,
    pub partition_table: PartitionTable,
    pub data: Dir,
    pub wal: Wal,
    /// On shard 0 only.
    pub controller: Option<Controller>,
    pub nodes: Nodes,
}

pub(super) struct Inner {
    parts: Parts,
    cluster: Rc<ClusterView>,
    directories: DataDirectories,
    shutdown: Rc<Shutdown>,
    pub(super) budgets: Budgets,
    sessions: RefCell<Sessions>,
    producer_ids: RefCell<ProducerIdBlock>,
    stats: Stats,
    network: net::Network,
    coordinators: Coordinators,
    transactions: Transactions,
    pub(super) verification_queues: Queues,
    backlog: Backlog,
    features: Features,
    follower_reads: FollowerReads,
    key_refreshes: Refreshes,
    awaited_elections: AwaitedElections,
    early_failures: RefCell<FailedBatches<u64>>,
    validation_workers: Workers,
    validators: Validators,
    /// The Kafka port, once it is bound.
    port: Cell<u16>,
    state_limits: StateLimits,
    pub(super) searches: super::lag::reader::Searches,
    pub(super) validation: Rc<std::cell::Cell<crate::partition::validated::Validation>>,
}

impl Broker {
    pub(crate) fn new(parts: Parts) -> Broker {
        let config = parts.metadata.config();
        let request_bytes = parts.options.request_memory_bytes as usize;
        let budgets = Budgets::of(&parts.shard, request_bytes, config.fetch_sessions_max as usize);
        let Budgets { requests, lingering, fetch_sessions, .. } = budgets.clone();
        let network = net::Network::new(limits(&config, &parts.options), requests.own)
            .with_lingering(lingering);
        network.memory.borrow_from(requests.pool);
        let served = parts.metadata.clone();
        let topics = ImageCatalog {
            image: Box::new(move || served.image()),
            settings: parts.options.settings.clone(),
        };
        let state_limits = StateLimits::of(&parts.shard);
        parts.options.kept.apply_to(&state_limits);
        let cluster = ClusterView::new(
            parts.shard.clone(),
            parts.nodes.clone(),
            parts.metadata.clone(),
            parts.controller.clone(),
        );
        let more_directories = parts.partition_table.storage().more_directories();
        let inner = Inner {
            cluster: Rc::new(cluster),
            directories: DataDirectories::new(parts.options.clone(), &parts.data, more_directories),
            shutdown: Rc::new(Shutdown::new()),
            state_limits,
            sessions: RefCell::new(Sessions::with_pool(fetch_sessions.own, fetch_sessions.pool)),
            budgets,
            producer_ids: RefCell::new(0..0),
            stats: Stats::default(),
            network,
            coordinators: Coordinators::new(&parts.shard, groups_config(&config), Rc::new(topics)),
            transactions: Transactions::new(&parts.shard, config.transactions)
                .with_markers_wait(parts.options.replication.timings.markers_wait),
            verification_queues: Queues::default(),
            // A waiting batch counts in the memory of its connection's shard, which stops reading when
            // that is used up. A limit here would fail the producers instead of slowing them down.
            // Only the batches of a stalled partition give way (`produce/batch_wait.rs`).
            backlog: Backlog::new(u64::MAX),
            features: Features::default(),
            follower_reads: FollowerReads::default(),
            early_failures: RefCell::default(),
            validation_workers: Workers::default(),
            validators: Validators::default(),
            key_refreshes: Refreshes::default(),
            awaited_elections: AwaitedElections::default(),
            port: Cell::new(0),
            searches: Default::default(),
            validation: Rc::default(),
            parts,
        };
        Broker { inner: Rc::new(inner) }
    }

    pub(crate) fn features(&self) -> &Features {
        &self.inner.features
    }

    pub fn shard(&self) -> &Shard {
        &self.inner.parts.shard
    }

    pub fn options(&self) -> &Arc<Options> {
        &self.inner.parts.options
    }

    pub fn profile(&self) -> &Profile {
        &self.options().security.profile
    }

    pub(crate) fn timings(&self) -> &crate::config::Timings {
        &self.options().replication.timings
    }

    pub fn node_id(&self) -> NodeId {
        self.options().settings.node()
    }

    pub fn groups(&self) -> &Groups {
        &self.inner.parts.groups
    }

    pub fn partition_table(&self) -> &PartitionTable {
        &self.inner.parts.partition_table
    }

    pub fn stats(&self) -> &Stats {
        &self.inner.stats
    }

    pub fn metadata(&self) -> &Rc<MetadataCache> {
        &self.inner.parts.metadata
    }

    pub(crate) fn cluster(&self) -> &Rc<ClusterView> {
        &self.inner.cluster
    }

    pub fn directories(&self) -> &DataDirectories {
        &self.inner.directories
    }

    pub fn shutdown(&self) -> &Rc<Shutdown> {
        &self.inner.shutdown
    }

    pub fn pools(&self) -> Pools {
        Pools::of(self.options(), self.shard().count())
    }

    /// The current metadata of this shard.
    pub fn image(&self) -> Arc<Image> {
        self.metadata().image()
    }

    /// The limits of client connections, from the configuration and the limit of open files.
    pub(crate) fn connection_limits(&self) -> ConnectionLimits {
        let (config, ceiling) = (self.metadata().config(), self.options().connections_ceiling);
        let unlimited = i32::MAX as u32;
        ConnectionLimits {
            total_max: config.connections_max.min(ceiling),
            per_address_max: match config.connections_per_address_max {
                // Unless the operator sets it, one address cannot use all connections.
                max if max == unlimited => (ceiling / 2).max(1),
                max => max,
            },
            overrides: config.connections_per_address_overrides.clone(),
            rate_max: config.connection_rate_max,
        }
    }

    pub(crate) fn sessions(&self) -> &RefCell<Sessions> {
        &self.inner.sessions
    }

    /// A producer id from a block that `__meta` has reserved for this node, so each is assigned only
    /// once. `None` if no block can be reserved at the moment.
    pub(crate) async fn new_producer_id(&self) -> Option<i64> {
        loop {
            if let Some(id) = self.inner.producer_ids.borrow_mut().next() {
                return Some(id);
            }
            let reserved = self.submit(Command::AllocateProducerIds { node: self.node_id() }).await;
            let reserved = reserved
                .inspect_err(|error| tracing::warn!("cannot reserve producer ids: {error}"));
            let Ok(Outcome::ProducerIds { first, count }) = reserved else { return None };
            // Requests that arrived meanwhile may have reserved a block as well; the one
            // that is replaced here is lost, which costs numbers and nothing else.
            self.inner.producer_ids.replace(first..first + i64::from(count));
        }
    }

    /// The shard that owns a group.
    pub fn shard_of(&self, group: GroupId) -> ShardId {
        shard_of(group, self.shard().count())
    }

    /// A partition that this shard owns.
    pub fn partition(&self, group: GroupId) -> Option<PartitionRef> {
        self.partition_table().partition(group)
    }

    /// See [`Router::messages_sent`].
    pub fn messages_to_shards(&self) -> u64 {
        self.inner.parts.router.messages_sent()
    }

    /// Runs `call` on another shard (or this one); see [`Router::call`].
    pub fn call<T, F, Fut>(&self, to: ShardId, call: F) -> CallFuture<Broker, T>
    where
        T: Send + 'static,
        F: FnOnce(Broker) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
    {
        self.inner.parts.router.call(to, self, call)
    }

    /// Runs `call` on every shard at once; the results in order of shards.
    pub async fn call_all<T, F, Fut>(&self, call: F) -> Vec<T>
    where
        T: Send + 'static,
        F: Fn(Broker) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = T> + 'static,
    {
        let calls: Vec<_> = (0..self.shard().count())
            .map(|shard| {
                let call = call.clone();
                self.call(ShardId(shard), call)
            })
            .collect();
        rt::join_all(calls).await
    }

    /// Executes a command of `__meta`; resolves when its outcome is visible on every shard. The audit log
    /// shows it as the cluster's own decision. It is not async, so that the crates that submit commands do not each
    /// compile the submission.
    pub fn submit(&self, command: Command) -> CallFuture<Broker, Result<Outcome, SubmitError>> {
        self.submit_for(Origin::Cluster, command)
    }

    /// As [`Self::submit`], with another origin. The handler of a request audits it itself.
    pub fn submit_for(
        &self,
        origin: Origin,
        command: Command,
    ) -> CallFuture<Broker, Result<Outcome, SubmitError>> {
        let now_ms = self.shard().wall_ms();
        self.call(META_SHARD, move |broker| async move {
            submission::submit(&broker, origin, command.encode(now_ms)).await
        })
    }

    /// The controller; on shard 0 only.
    pub fn controller(&self) -> Controller {
        let controller = self.inner.parts.controller.clone();
        controller.expect("the controller lives on shard 0")
    }

    /// Reserves the terms in which this node leads its groups, before clients see them as leader
    /// epochs. To be called at the start, before the ports open. After that, only new groups elect
    /// leaders here, and their terms are reserved when their topics are created.
    pub async fn reserve_epochs(&self) -> Result<(), SubmitError> {
        self.recall_epochs().await;
        let newest = self.cluster().newest_led_term();
        self.reserve_epochs_up_to(newest).await
    }

    /// Gives every shard the term of the last entry in each replica of this node, which is the epoch to show until a
    /// leader is known.
    async fn recall_epochs(&self) {
        let of_shard = |broker: Broker| {
            let last = |it: &PartitionRef| {
                let partition = it.borrow();
                (partition.identity().owner.group, partition.log().last_entry().1)
            };
            std::future::ready(Vec::from_iter(
                broker.partition_table().partitions().iter().map(last),
            ))
        };
        let terms: Arc<[(GroupId, Term)]> = self.call_all(of_shard).await.concat().into();
        let note = move |broker: Broker| {
            terms
                .iter()
                .for_each(|(group, term)| broker.nodes().last_leaders().note(*group, *term));
            std::future::ready(())
        };
        self.call_all(note).await;
    }

    /// Reserves the terms of leaders that were elected after the start.
    pub(super) async fn reserve_epochs_up_to(
        &self,
        newest: Option<Term>,
    ) -> Result<(), SubmitError> {
        if let Some(term) = newest.filter(|term| *term > self.image().epochs_max()) {
            self.submit(Command::ReserveEpochs { term }).await?;
        }
        Ok(())
    }

    /// The nodes of the cluster, this one included.
    pub fn nodes(&self) -> &Nodes {
        &self.inner.parts.nodes
    }

    pub fn port(&self) -> u16 {
        self.inner.port.get()
    }

    pub(crate) fn set_port(&self, port: u16) {
        self.inner.port.set(port);
    }

    pub fn wal(&self) -> &Wal {
        &self.inner.parts.wal
    }

    /// The group coordinators of this shard.
    pub fn coordinators(&self) -> &Coordinators {
        &self.inner.coordinators
    }

    /// The transaction coordinators of this shard.
    pub fn transactions(&self) -> &Transactions {
        &self.inner.transactions
    }

    pub fn state_limits(&self) -> &StateLimits {
        &self.inner.state_limits
    }

    pub(crate) fn follower_reads(&self) -> &FollowerReads {
        &self.inner.follower_reads
    }

    pub(crate) fn awaited_elections(&self) -> &AwaitedElections {
        &self.inner.awaited_elections
    }

    pub(crate) fn key_refreshes(&self) -> &Refreshes {
        &self.inner.key_refreshes
    }

    /// Appends that wait for space in the log.
    pub fn backlog(&self) -> &Backlog {
        &self.inner.backlog
    }

    /// The batches of this shard's connections that have failed before they reached the backlog of
    /// their partition. The topic may be unknown, so a hash of the partition's name is the key.
    pub(crate) fn early_failures(&self) -> &RefCell<FailedBatches<u64>> {
        &self.inner.early_failures
    }

    pub(crate) fn validation_workers(&self) -> &Workers {
        &self.inner.validation_workers
    }

    pub fn validators(&self) -> &Validators {
        &self.inner.validators
    }

    /// The limits, counters and memory that the connections of this shard share.
    pub fn network(&self) -> &net::Network {
        &self.inner.network
    }

    /// The producer ids that this shard assigns next.
    pub fn reserved_producer_ids(&self) -> &RefCell<ProducerIdBlock> {
        &self.inner.producer_ids
    }
}

pub(crate) fn absolute(path: &std::path::Path) -> String {
    std::path::absolute(path).as_deref().unwrap_or(path).display().to_string()
}

fn limits(config: &BrokerConfig, options: &Options) -> net::Limits {
    let idle_ms = u64::try_from(config.connections_max_idle_ms).unwrap_or(u64::MAX);
    net::Limits {
        frame_max_bytes: config.socket_request_max_bytes,
        idle: Duration::from_millis(idle_ms),
        http_sniffing: options.http_on_kafka_port,
        ..net::Limits::default()
    }
}
