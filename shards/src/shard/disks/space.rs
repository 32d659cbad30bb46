//! Keeps `disk_reserve_bytes` free. Shard 0 checks the free space for all shards.
//!
//! Below the reserve, a node accepts no records from producers, and none as a follower. The exception is a
//! partition that has no majority without it. That partition's leader rejects producers, but the entries that it has
//! accepted must be committed: retention could free nothing while they wait. Reads and deletions always continue.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use raft::AcceptsRecords;
use rt::{Instant, Mutation, Task};
use wal::{GroupId, ReplicaId};

use super::headroom::Headroom;
use crate::shard::{disk_failure, Broker};

/// The next check comes before a disk that writes at this rate could reach the reserve, within these limits.
const FAST_DISK_BYTES_PER_SECOND: f64 = 2e9;
const CHECK_MIN: Duration = Duration::from_millis(50);
const CHECK_MAX: Duration = Duration::from_secs(1);
/// The other nodes are told when a figure of this node's headroom has changed by more than this part.
const HEADROOM_STEP_DIVISOR: u64 = 32;
/// The replicas are summed up when the free space has changed that much, and at this interval.
const SUM_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Space {
    Enough,
    /// A follower catches up only if its partition has no majority without it.
    BelowReserve,
    /// No follower catches up.
    BelowHalfOfReserve,
}

/// Runs on shard 0 for as long as it lives.
pub(crate) async fn watch(broker: Broker) {
    let (reserve, mut known) = (broker.options().disk_reserve_bytes, Space::Enough);
    let mut sum_at = broker.shard().now();
    let mut gauges = Vec::from_iter(broker.directories().iter().map(|_| Gauge::default()));
    loop {
        let by_directory = match spaces(&broker, &mut gauges).await {
            Ok(all) => all,
            Err(error) => {
                disk_failure::stop_if_additional_directory_is_gone(
                    &broker.options().more_data_dirs,
                    &error,
                );
                tracing::warn!("the free disk space cannot be determined: {error}");
                broker.shard().sleep(CHECK_MAX).await;
                continue;
            }
        };
        let ledgers = broker.partition_table().storage().context().ledgers();
        for (ledger, space) in ledgers.iter().zip(&by_directory) {
            ledger.note_headroom(space.available_bytes.saturating_sub(reserve));
        }
        let available = by_directory.iter().map(|it| it.available_bytes).min().unwrap_or(0);
        let space = match available {
            _ if available < reserve / 2 => Space::BelowHalfOfReserve,
            _ if available < reserve || cannot_flush(&broker).await => Space::BelowReserve,
            _ => Space::Enough,
        };
        if std::mem::replace(&mut known, space) != space {
            log_change(&broker, space, available);
            broker.call_all(move |broker| async move { apply(&broker, space) }).await;
        }
        if broker.nodes().network().is_some() {
            let cordoned = broker.directories().cordoned(&broker.image());
            let is_open =
                |place: &usize| !cordoned.contains(place) || cordoned.len() == by_directory.len();
            let open = (0..by_directory.len()).filter(is_open).map(|place| by_directory[place]);
            let (directories, least) = space_for_copies(&Vec::from_iter(open));
            let least = least.saturating_sub(reserve);
            note_headroom(&broker, directories * least, least, &mut sum_at).await;
        }
        let seconds = available.saturating_sub(reserve) as f64 / FAST_DISK_BYTES_PER_SECOND;
        let pause = if reserve == 0 { CHECK_MAX } else { Duration::from_secs_f64(seconds) };
        broker.shard().sleep(pause.clamp(CHECK_MIN, CHECK_MAX)).await;
    }
}

/// The last known space of a data directory, and a measurement that has not ended in time.
#[derive(Default)]
struct Gauge {
    known: Option<rt::Space>,
    pending: Option<Task<io::Result<rt::Space>>>,
}

/// A disk that does not respond keeps its last result, so that the others are still watched.
async fn spaces(broker: &Broker, gauges: &mut [Gauge]) -> io::Result<Vec<rt::Space>> {
    let (shard, mut all) = (broker.shard(), Vec::new());
    for (data, Gauge { known, pending }) in broker.directories().iter().cloned().zip(gauges) {
        let timeout = if pending.is_some() { CHECK_MIN } else { CHECK_MAX };
        let measure = || shard.spawn(async move { data.space().await });
        let mut task = pending.take().unwrap_or_else(measure);
        let space = match (shard.timeout(timeout, &mut task).await, *known) {
            (Ok(measured), _) => measured?,
            (Err(_), None) => task.await?,
            (Err(_), Some(known)) => {
                *pending = Some(task);
                known
            }
        };
        all.push(*known.insert(space));
    }
    Ok(all)
}

/// The number of disks that get new replicas, and the least free space among them. The log chooses round-robin among
/// those with at least half of the most free space. Directories with identical results share a file system.
fn space_for_copies(spaces: &[rt::Space]) -> (u64, u64) {
    let mut disks =
        BTreeSet::from_iter(spaces.iter().map(|it| (it.available_bytes, it.total_bytes)));
    let most = disks.last().map_or(0, |it| it.0);
    disks.retain(|it| it.0 >= most / 2);
    (disks.len() as u64, disks.first().map_or(0, |it| it.0))
}

async fn note_headroom(
    broker: &Broker,
    spare_bytes: u64,
    least_spare_bytes: u64,
    sum_at: &mut Instant,
) {
    let is_near = |old: u64, new: u64| old.abs_diff(new) <= old / HEADROOM_STEP_DIVISOR;
    let is_current = |old: &Headroom| {
        is_near(old.spare_bytes, spare_bytes) && is_near(old.least_spare_bytes, least_spare_bytes)
    };
    let (nodes, now) = (broker.nodes(), broker.shard().now());
    let told = nodes.headrooms().of(broker.node_id()).filter(is_current);
    // A node that is starting has not opened all its replicas yet.
    if told.is_some() && now < *sum_at && nodes.has_synced() {
        return;
    }
    *sum_at = now + SUM_INTERVAL;
    let held = async |broker: Broker| {
        let sizes = broker
            .partition_table()
            .walk(Duration::ZERO, |partition| Some(partition.borrow().log().size_bytes()));
        sizes.await.into_iter().sum::<u64>()
    };
    let held_bytes = broker.call_all(held).await.into_iter().sum();
    if told.is_some_and(|told| is_near(told.held_bytes, held_bytes)) {
        return;
    }
    let headroom = Headroom { spare_bytes, least_spare_bytes, held_bytes };
    let note = move |broker: Broker| {
        broker.nodes().headrooms().note(broker.node_id(), Some(headroom));
        std::future::ready(())
    };
    broker.call_all(note).await;
}

/// Whether segments cannot be written, because of a quota or because there is no reserve. A node without peers
/// accepts writes until its write-ahead log is full, since no other node could take over.
async fn cannot_flush(broker: &Broker) -> bool {
    let of_shard = |broker: Broker| async move {
        broker.partition_table().storage().context().stats().disk_full
    };
    broker.nodes().network().is_some() && broker.call_all(of_shard).await.contains(&true)
}

fn log_change(broker: &Broker, space: Space, available: u64) {
    let reserve = broker.options().disk_reserve_bytes;
    match space {
        Space::Enough => {
            tracing::info!("the disk has space again ({available} bytes); records are accepted")
        }
        _ if broker.directories().is_full() => {}
        _ if available < reserve => tracing::error!(
            "the disk has {available} bytes left, less than disk_reserve_bytes = {reserve}; \
             records are refused until there is space: enlarge the disk, move replicas to other nodes, or \
             shorten the retention of topics"
        ),
        _ => tracing::error!("segments cannot be written; records are refused until there is space"),
    }
}

fn apply(broker: &Broker, space: Space) {
    let is_full = space != Space::Enough;
    broker.directories().set_full(is_full);
    broker.nodes().note_full(broker.node_id(), is_full);
    let of = broker.clone();
    let accepts: AcceptsRecords = Box::new(move |group, is_committed| {
        (!is_committed || space == Space::BelowReserve) && is_needed(&of, group)
    });
    let restricts = is_full && !broker.shard().is_mutated(Mutation::FollowerIgnoresReserve);
    broker.groups().restrict_records(restricts.then_some(accepts));
}

/// Whether a group cannot commit entries without this node, which follows it.
fn is_needed(broker: &Broker, group: GroupId) -> bool {
    let (Some(status), Some(members)) =
        (broker.groups().status(group), broker.groups().membership(group))
    else {
        return false;
    };
    let is_voter = |voters: &[u64]| voters.contains(&status.replica.0);
    // A new leader announces itself after its first commit, and accepts no records before that.
    let Some(leader) = broker.nodes().leader_of(group).filter(|it| it.term >= status.term) else {
        return is_voter(&members.voters) || is_voter(&members.voters_outgoing);
    };
    let lacks_space = |voters: &[u64]| {
        let nodes =
            voters.iter().filter_map(|voter| broker.cluster().node_of(group, ReplicaId(*voter)));
        broker.nodes().lack_space_among(&nodes.collect::<Vec<_>>(), Some(&leader.in_sync))
    };
    [&members.voters, &members.voters_outgoing].iter().any(|it| is_voter(it) && lacks_space(it))
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_disks_that_get_new_replicas_count() {
        let headroom = |free: &[u64]| {
            let space = |bytes: &u64| rt::Space { total_bytes: 1000, available_bytes: *bytes };
            super::space_for_copies(&Vec::from_iter(free.iter().map(space)))
        };
        assert_eq!(
            [headroom(&[66, 999]), headroom(&[100, 56]), headroom(&[70, 70])],
            [(1, 999), (2, 56), (1, 70)]
        );
    }
}
