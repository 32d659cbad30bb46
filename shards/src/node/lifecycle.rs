//! How one shard of the broker starts and stops.
//!
//! A start opens the write-ahead log and the Raft groups, then the metadata (on shard 0), then the
//! partitions of this shard, then the port. A stop does the reverse: it gives the leaderships to other
//! nodes, lets clients find those, drops connections and requests in flight, awaits a last restore point, flushes data to segments,
//! and closes the log. A killed process loses no record either, but the backup then lacks its last ones.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use metadata::META_GROUP;
use net::LocalFuture;
use raft::driver::DriverOptions;
use raft::{Groups, GroupsOptions};
use rt::{Dir, Shard, ShardChannels};
use wal::{Corruption, Owner, RecoveredReplica, Wal};

use crate::api::share::create_dead_letter_topic;
use crate::api::topics::listings::Listings;
use crate::cluster::balancer::Balancer;
use crate::cluster::membership::{
    dead_nodes, decommissioning, growth, members, overflow, racks, reassignment_throttle,
    reassignments, standing_by,
};
use crate::cluster::replica_recovery::{failed_reads, rereplication};
use crate::cluster::stops;
use crate::cluster::throttle;
use crate::config::Options;
use crate::metrics::monitoring::Monitoring;
use crate::node::node_requests::{tell_leaders, NodeRequests};
use crate::queues::Queues;
use crate::shard::broker::Parts;
use crate::shard::controller::commit_index::catch_up;
use crate::shard::controller::{opening, rebuild, MetaArchive};
use crate::shard::disks::log_starts;
use crate::shard::feature::Feature;
use crate::shard::leaders::drain::drain;
use crate::shard::leaders::{
    announcements, failover, in_sync, leaderships, reach, relayed_leaders, watchdog,
};
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::nodes::{addresses, distances, stale_names, Membership, Nodes};
use crate::shard::pools::Pools;
use crate::shard::replicas::follower_reads;
use crate::shard::replicas::partition_table::PartitionTable;
use crate::shard::replicas::storage::Storage;
use crate::shard::replicas::{scrub, synced};
use crate::shard::router::{Message, Router};
use crate::shard::{disk_failure, expiries, Broker, META_SHARD};

pub use crate::shard::start_error::StartError;

/// The capacity of all channels from one shard together. Calls that wait for a channel travel as one message.
const CHANNELS_MESSAGES: usize = 4096;
/// A group in which nothing happens for so many ticks exchanges no heartbeats until something does.
const QUIESCE_TICKS: usize = 10;

/// The arguments of a start.
pub struct Start {
    pub shard: Shard,
    pub options: Arc<Options>,
    pub data: Dir,
    pub wal: Wal,
    pub recovered: BTreeMap<Owner, RecoveredReplica>,
    /// Records that the log has lost and that no earlier start has handled.
    pub lost: Option<Corruption>,
    /// `__meta` was created by an earlier start of this node.
    pub is_formed: bool,
    /// None for a node that stands alone.
    pub membership: Option<Membership>,
}

/// Starts this shard's log, groups and partitions; on shard 0 also the metadata. The features are plugged in
/// before any partition opens.
///
/// A future's code is compiled in the crate that boxes or spawns it. This box keeps the broker's
/// tasks in this crate instead of in each caller.
pub fn start(
    start: Start,
    features: Vec<Rc<dyn Feature>>,
) -> LocalFuture<Result<Broker, StartError>> {
    Box::pin(start_parts(start, features))
}

async fn start_parts(start: Start, features: Vec<Rc<dyn Feature>>) -> Result<Broker, StartError> {
    let Start { shard, options, data, wal, mut recovered, lost, is_formed, membership } = start;
    let nodes = Nodes::new(options.settings.node(), membership);
    let groups = Groups::new(&shard, wal.clone(), groups_options(&options, shard.count()));
    let capacity = CHANNELS_MESSAGES / usize::from(shard.count());
    let channels = shard.common(|| ShardChannels::<Message<Broker>>::new(shard.count(), capacity));
    let (router, port) = Router::join(&shard, &channels);
    let (controller, corruption) = match shard.id() {
        META_SHARD => {
            let replica = recovered.remove(&nodes.metadata_replicas().0);
            let opened =
                opening::open(&groups, (&data, &options), replica, &nodes, is_formed).await?;
            opened.0.set_snapshot_threshold(options.replication.snapshot_threshold);
            (Some(opened.0), opened.1)
        }
        _ => (None, None),
    };
    let storage = Storage::open(&shard, &data, &groups, &wal, &options)
        .await
        .map_err(|error| StartError::Log(error.to_string()))?;
    let metadata = Rc::new(MetadataCache::new(options.clone()));
    let partition_table = PartitionTable::new(
        &shard,
        nodes.own(),
        metadata.clone(),
        &groups,
        storage,
        recovered,
        lost,
    );
    let parts = Parts {
        shard: shard.clone(),
        options,
        metadata,
        router: router.clone(),
        groups: groups.clone(),
        partition_table,
        data: data.clone(),
        wal,
        controller: controller.clone(),
        nodes: nodes.clone(),
    };
    let broker = Broker::new(parts);
    plug_in_own_features(&broker);
    features.into_iter().for_each(|feature| broker.plug_in(feature));
    limit_caches(&broker);
    connect(&broker);
    groups.start();
    shard.spawn(router.serve(port, broker.clone())).detach();
    if let Some(controller) = controller {
        groups.set_archive(META_GROUP, Rc::new(MetaArchive(broker.clone())));
        let installer = broker.clone();
        let install = async move |image, known| installer.install_everywhere(image, known).await;
        let forgetful = broker.clone();
        let checkpointed = async move |version| forgetful.forget_buried_everywhere(version).await;
        if nodes.network().is_some() {
            start_node_tasks(&broker);
        }
        corruption.into_iter().for_each(|corruption| rebuild::begin(&broker, corruption));
        shard.spawn(controller.run(data, install, checkpointed)).detach();
    }
    start_tasks(&broker);
    Ok(broker)
}

fn plug_in_own_features(broker: &Broker) {
    broker.plug_in(Rc::new(super::rpcs::Core));
    broker.plug_in(Rc::new(Queues::new(create_dead_letter_topic)));
    broker.plug_in(Rc::new(Listings::new()));
    broker.plug_in(Rc::new(Balancer::new()));
    broker.plug_in(Rc::new(stops::Stops::new()));
    broker.plug_in(Rc::new(crate::cluster::profiles::Profiles));
    broker.plug_in(Rc::new(crate::cluster::retention::RetentionDefaults));
    broker.plug_in(Rc::new(crate::http::sign_in::SignIns::new(crate::connections::users::sasl)));
    Monitoring::plug_into(broker);
}

fn limit_caches(broker: &Broker) {
    let bytes = broker.pools().cache_bytes();
    broker.wal().limit_read_cache(bytes);
    broker.sessions().borrow_mut().limit_memory(bytes);
}

/// What every shard does.
fn start_tasks(broker: &Broker) {
    let shard = broker.shard();
    let backlog = broker.backlog().clone();
    shard.spawn(backlog.run(broker.wal().clone(), broker.groups().clone())).detach();
    shard.spawn(stop_on_failure(broker.groups().clone(), broker.wal().clone())).detach();
    if broker.nodes().network().is_some() {
        start_shard_tasks(broker);
    }
    if broker.options().replica_recovery.scan_bytes_per_second > 0 {
        shard.spawn(scrub::follow(broker.clone())).detach();
    }
    if shard.id().0 == 0 {
        shard.spawn(crate::shard::replicas::set_aside::follow_kept_files(broker.clone())).detach();
        let options = broker.options().clone();
        let reading = expiries::follow_links(shard.clone(), options, broker.metadata().clone());
        shard.spawn(reading).detach();
    }
    crate::shard::replicas::upkeep::start(broker);
}

/// What every shard does for a member of a cluster.
fn start_shard_tasks(broker: &Broker) {
    let shard = broker.shard();
    let groups = || broker.groups().clone();
    let table = || broker.partition_table().clone();
    shard.spawn(leaderships::follow(broker.clone())).detach();
    let cluster = broker.cluster().clone();
    shard.spawn(failover::sweep(shard.clone(), groups(), table(), cluster)).detach();
    shard.spawn(in_sync::follow(broker.clone())).detach();
    let limits = Rc::default();
    shard.spawn(throttle::follow(broker.clone(), Rc::clone(&limits))).detach();
    shard.spawn(reassignments::follow(broker.clone(), limits)).detach();
    let nodes = broker.nodes().clone();
    shard
        .spawn(watchdog::watch(shard.clone(), groups(), nodes, broker.metadata().clone()))
        .detach();
    shard.spawn(follower_reads::run(broker.clone())).detach();
    shard.spawn(log_starts::follow(broker.clone())).detach();
    let wal = broker.wal().clone();
    shard.spawn(failed_reads::follow(shard.clone(), wal, groups(), table())).detach();
    shard.spawn(rereplication::follow(broker.clone())).detach();
}

/// What shard 0 does for a member of a cluster.
fn start_node_tasks(broker: &Broker) {
    let shard = broker.shard();
    shard.spawn(catch_up(broker.clone())).detach();
    shard.spawn(tell_leaders(broker.clone())).detach();
    shard.spawn(announcements::follow(shard.clone(), broker.cluster().clone())).detach();
    shard.spawn(members::follow(broker.clone())).detach();
    shard.spawn(growth::follow(broker.clone())).detach();
    shard.spawn(decommissioning::follow(broker.clone())).detach();
    shard.spawn(dead_nodes::follow(broker.clone())).detach();
    shard.spawn(overflow::follow(broker.clone())).detach();
    shard.spawn(addresses::follow(broker.clone())).detach();
    shard.spawn(stale_names::follow(broker.clone())).detach();
    shard.spawn(stops::expiry::follow(broker.clone())).detach();
    shard.spawn(reach::follow(broker.clone())).detach();
    shard.spawn(relayed_leaders::follow(broker.clone())).detach();
    shard.spawn(distances::watch(broker.clone())).detach();
    shard.spawn(synced::watch(broker.clone())).detach();
    shard.spawn(standing_by::follow(broker.clone())).detach();
    shard.spawn(reassignment_throttle::lift_when_done(broker.clone())).detach();
    if broker.options().replica_recovery.repair_racks {
        shard.spawn(racks::follow(broker.clone())).detach();
    }
}

fn groups_options(all: &Options, shards: u16) -> GroupsOptions {
    let options = &all.replication;
    let wal_bytes = all.shard_wal_bytes(shards);
    let usual = DriverOptions::default();
    let tick = options.heartbeat_interval / usual.heartbeat_ticks as u32;
    let election_ticks = options.election_timeout.as_millis().div_ceil(tick.as_millis().max(1));
    let driver = DriverOptions {
        election_ticks: election_ticks as usize,
        quiesce_ticks: QUIESCE_TICKS,
        // The log cannot recycle uncommitted entries, so groups without a majority could fill it.
        uncommitted_max_bytes: usual.uncommitted_max_bytes.min(wal_bytes / 4),
        shard_uncommitted_max_bytes: usual.shard_uncommitted_max_bytes.min(wal_bytes / 2),
        crc_from_bytes: Some(net::batch::CRC_START),
        messages_in_flight_max: options.timings.messages_in_flight_max,
        catch_up_window_bytes: options.timings.catch_up_window_bytes,
        catch_up_bytes_per_second: options.catch_up_bytes_per_second,
        ..usual
    };
    GroupsOptions { driver: Pools::of(all, shards).fit_driver(driver), tick }
}

/// Lets this shard's groups talk to their replicas on other nodes.
fn connect(broker: &Broker) {
    let Some(membership) = broker.nodes().membership() else { return };
    let Membership { network, cluster, .. } = membership;
    let requests = NodeRequests { broker: broker.clone() };
    network.serve(*cluster, Rc::new(broker.groups().clone()), Rc::new(requests));
    broker.groups().set_outbound(Rc::new(network.clone()));
    let cluster = broker.cluster().clone();
    broker.groups().note_absences(move |group, replica| {
        cluster.node_of(group, replica).is_some_and(|node| !cluster.nodes.is_alive(node))
    });
    let cluster = broker.cluster().clone();
    broker.groups().note_full_disks(move |group, replica| {
        cluster.node_of(group, replica).is_some_and(|node| cluster.nodes.is_full(node))
    });
    if broker.shard().id() == META_SHARD {
        network.set_peers(broker.nodes().peers(&broker.controller().image()));
    }
}

/// A log that failed cannot make anything durable any more: fail-stop. A log that was stopped in
/// order takes no more either, and that is no failure: nobody was promised what still came.
async fn stop_on_failure(groups: Groups, wal: Wal) {
    let reason = groups.failure().await;
    if wal.is_stopped() && wal.poisoned().is_none() {
        tracing::warn!("requests that arrived after the log had stopped were dropped: {reason}");
        return;
    }
    fail_stop(&reason, &wal)
}

fn fail_stop(reason: &dyn std::fmt::Display, wal: &Wal) -> ! {
    let message = format!("the write-ahead log has failed and the broker stops: {reason}");
    disk_failure::stop_with_log(&message, wal)
}

/// Stops this shard. Data that is not flushed within `limit` is replayed from the log at the next
/// start.
///
/// # Panics
/// If the log fails during the stop.
pub fn stop(broker: Broker, limit: Duration) -> LocalFuture<()> {
    Box::pin(stop_parts(broker, limit))
}

async fn stop_parts(broker: Broker, limit: Duration) {
    let started = broker.shard().now();
    drain(broker.shard(), broker.groups(), broker.partition_table(), broker.cluster()).await;
    broker.shutdown().begin();
    // The flush comes second, because it only saves time at the next start.
    crate::backup::last_restore_point::await_restore_point(&broker, started + limit * 3 / 4).await;
    let limit = limit.saturating_sub(broker.shard().now().saturating_since(started));
    let flush = broker.partition_table().storage().flush_all();
    match broker.shard().timeout(limit, flush).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!("cannot flush segments: {error}"),
        Err(_) => tracing::warn!(
            "segments were not flushed in time; the next start replays them \
                                  from the log"
        ),
    }
    // With `flush = relaxed`, acknowledged entries may not be written yet: the log writes them now.
    broker.groups().close();
    if let Some(network) = broker.nodes().network() {
        network.stop();
    }
    broker.wal().stop().await;
    // When the stop is reported, everything must be durable.
    if let Some(error) = broker.wal().poisoned() {
        fail_stop(&error, broker.wal());
    }
    broker.partition_table().storage().raise_ages().await;
}
