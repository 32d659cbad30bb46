//! The background tasks of a shard: retention, compaction, expiry of producers, the state of disks.

use std::time::Duration;

use log::{new_log_start, Offset, PartitionLog, ReadError, RetentionConfig};

use crate::config::retention_config;
use crate::partition::control::Control;
use crate::partition::{is_nearly_full, PartitionRef, Remote};
use crate::shard::coordination::lost_markers;
use crate::shard::disks::{cordons, moves, probe, slow, space};
use crate::shard::{Broker, META_SHARD};

/// How often producers are checked for expiry: many times within their expiration time, and within
/// these limits.
const PRODUCERS_CHECK_MIN_MS: i64 = 1_000;
const PRODUCERS_CHECK_MAX_MS: i64 = 60_000;
const PRODUCERS_CHECKS: i64 = 16;
/// While a node has nearly `producers_max` producers. Clients retry a batch for two to five minutes by default.
const NEARLY_FULL_EXPIRATION_MS: i64 = 600_000;
/// The number of partitions that are checked before other tasks run.
const PARTITIONS_AT_ONCE: usize = 256;
/// The other partitions of the shard wait meanwhile.
pub(crate) const MANIFEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the tasks; they end with the shard.
pub(crate) fn start(broker: &Broker) {
    broker.shard().spawn(retention(broker.clone())).detach();
    broker.shard().spawn(super::compaction::follow(broker.clone())).detach();
    broker.shard().spawn(producers(broker.clone())).detach();
    broker.shard().spawn(lost_markers::follow(broker.clone())).detach();
    // An offline directory may have a part of an earlier move.
    if broker.directories().count() > 1 && broker.options().offline_data_dirs.is_empty() {
        let moving = moves::follow(
            broker.shard().clone(),
            broker.options().clone(),
            broker.metadata().clone(),
            broker.partition_table().clone(),
            broker.shutdown().clone(),
        );
        broker.shard().spawn(moving).detach();
    }
    let of = broker.clone();
    let failures = async move { of.partition_table().watch_failures(&of).await };
    broker.shard().spawn(failures).detach();
    let of = broker.clone();
    let rot = async move { of.partition_table().watch_log(&of).await };
    broker.shard().spawn(rot).detach();
    broker.shard().spawn(slow::watch(broker.clone())).detach();
    if broker.shard().id() == META_SHARD {
        broker.shard().spawn(space::watch(broker.clone())).detach();
        for directory in broker.directories().iter().filter(|_| broker.nodes().network().is_some())
        {
            let probing =
                probe::follow(broker.shard().clone(), broker.nodes().clone(), directory.clone());
            broker.shard().spawn(probing).detach();
        }
        if broker.directories().count() > 1 {
            broker.shard().spawn(cordons::find_vacant(broker.clone())).detach();
        }
    }
}

async fn retention(broker: Broker) {
    let mut trusted = true;
    loop {
        let check_ms = broker.metadata().config().log_retention_check_interval_ms;
        let check = Duration::from_millis(u64::try_from(check_ms).unwrap_or(1).max(1));
        broker.shard().sleep(check).await;
        let ahead_ms = broker.nodes().clock_ahead_ms(broker.shard());
        let was_trusted = std::mem::replace(&mut trusted, ahead_ms.is_none());
        if let Some(ahead_ms) = ahead_ms.filter(|_| was_trusted) {
            tracing::warn!(
                "this node's clock is {} s ahead of those of other nodes: it deletes no records and offsets for \
                 their age until the clocks agree; set the wrong one right",
                ahead_ms / 1000
            );
        }
        let mut reaches_bucket = true;
        for some in broker.partition_table().partitions().chunks(PARTITIONS_AT_ONCE) {
            for partition in some {
                let files = *partition.borrow().log().identity();
                let (own, partition) = (broker.clone(), partition.clone());
                let expiry = async move {
                    expire_records(&own, &partition, trusted, &mut reaches_bucket).await;
                    reaches_bucket
                };
                let ended = slow::unless_hanging(&broker, &files, expiry).await;
                reaches_bucket = ended.unwrap_or(reaches_bucket);
            }
            broker.shard().yield_now().await;
        }
    }
}

/// Applies the retention of its topic to one partition, by moving its starts. All replicas delete what this node's
/// clock makes old.
async fn expire_records(
    broker: &Broker,
    partition: &PartitionRef,
    trusts_clock: bool,
    reaches_bucket: &mut bool,
) {
    let (log, remote, topic) = {
        let partition = partition.borrow();
        if !partition.is_leader() || partition.config().is_imported() {
            return;
        }
        (partition.log().clone(), partition.remote(), partition.config().clone())
    };
    let config = retention_config(&topic);
    let config = RetentionConfig {
        retention_ms: if trusts_clock { config.retention_ms } else { -1 },
        ..config
    };
    let disables_tiered_storage = partition.borrow().disables_tiered_storage();
    let wanted = match remote {
        None => log.retention(&config).await,
        Some(remote) if disables_tiered_storage => Ok(Some(Offset(remote.offsets.end))),
        Some(remote) => tiered_log_start(broker, (&log, remote), &config, reaches_bucket).await,
    };
    move_start(partition, "log", Control::LogStart, wanted);
}

/// The new log start of a partition with a remote part. `is_reachable` becomes false when the bucket does not respond.
async fn tiered_log_start(
    broker: &Broker,
    (log, remote): (&PartitionLog, Remote),
    config: &RetentionConfig,
    is_reachable: &mut bool,
) -> Result<Option<Offset>, ReadError> {
    if !config.delete || (config.retention_ms < 0 && config.retention_bytes < 0) {
        return Ok(None);
    }
    let mut views = None;
    if let Some(reader) = remote.reader().ok().filter(|_| *is_reachable) {
        let read = broker
            .shard()
            .timeout(MANIFEST_TIMEOUT, reader.views(remote.key, remote.offsets.clone()))
            .await;
        *is_reachable = read.is_ok();
        views = read.ok().and_then(Result::ok);
    }
    let Some(mut views) = views else {
        // The age of the remote part is unknown. But if the disk alone has too much, all of that part goes.
        return log.retention(&RetentionConfig { retention_ms: -1, ..*config }).await;
    };
    let now_ms = broker.shard().wall_ms();
    let mut local = log.checked_segment_views(config, now_ms).await?;
    // The first local segment may begin in the remote part, and no byte must count twice.
    if let Some(first) = local.first_mut().filter(|it| it.base_offset < log.log_start()) {
        let shared = views.iter().filter(|view| view.next_offset > first.base_offset);
        first.bytes = first.bytes.saturating_sub(shared.map(|view| view.bytes).sum()).max(1);
    }
    views.extend(local);
    let start = new_log_start(config, &views, Offset(remote.offsets.start), now_ms);
    Ok(start.map(|start| start.min(log.log_end())))
}

pub(crate) fn move_start(
    partition: &PartitionRef,
    which: &str,
    control: fn(i64) -> Control,
    wanted: Result<Option<Offset>, ReadError>,
) {
    let Some(wanted) = wanted.transpose() else { return };
    let mut partition = partition.borrow_mut();
    let identity = partition.identity().clone();
    let (topic, number) = (&identity.topic, identity.partition);
    match wanted {
        Ok(start) => match partition.propose_control(control(start.0)) {
            Ok(_) => {
                tracing::info!("retention: the {which} start of {topic}-{number} moves to {start}")
            }
            Err(error) => tracing::warn!("retention of {topic}-{number} is postponed: {error}"),
        },
        Err(error) if partition.log().is_deleted(&error) => {}
        Err(error) => {
            tracing::error!("cannot apply the retention of {topic}-{number}: {error}");
            partition.note_unreadable(&error);
        }
    }
}

/// Lets the partitions that this shard leads forget inactive producers, according to the current
/// configuration.
async fn producers(broker: Broker) {
    let shard = broker.shard();
    loop {
        let check_ms = broker.metadata().config().producer_id_expiration_ms / PRODUCERS_CHECKS;
        let check_ms = check_ms.clamp(PRODUCERS_CHECK_MIN_MS, PRODUCERS_CHECK_MAX_MS);
        let state_limit = &broker.state_limits().producers;
        for _ in 0..check_ms / PRODUCERS_CHECK_MIN_MS {
            shard.sleep(Duration::from_millis(PRODUCERS_CHECK_MIN_MS as u64)).await;
            if is_nearly_full(state_limit) {
                break;
            }
        }
        let (is_under_pressure, usual_ms) =
            (state_limit.is_nearly_full(), broker.metadata().config().producer_id_expiration_ms);
        let expiration_ms =
            if is_under_pressure { usual_ms.min(NEARLY_FULL_EXPIRATION_MS) } else { usual_ms };
        for some in broker.partition_table().partitions().chunks(PARTITIONS_AT_ONCE) {
            let (now, wall_ms) = (shard.now(), shard.wall_ms());
            for partition in some {
                let mut partition = partition.borrow_mut();
                // The next check tries it again.
                if let Err(error) = partition.expire_producers(now, wall_ms, expiration_ms) {
                    let partition = partition.identity();
                    tracing::debug!(?partition, "the expiry of producers is postponed: {error}");
                }
            }
            shard.yield_now().await;
        }
    }
}
