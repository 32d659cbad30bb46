//! The RPCs between the leaders of partitions and the coordinators of share groups, from format level 7 on.
//!
//! `messages.rs` has their types. A request without a response may have had its effect, and can be repeated.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use coordinators::consumer_groups::consumer_protocol::PartitionId;
use coordinators::consumer_groups::share_protocol::changes::NamedChange;
use coordinators::consumer_groups::share_protocol::notes::Notes;
use coordinators::consumer_groups::share_protocol::{FencedWindow, NamedWindow, WindowError};
use coordinators::consumer_groups::OFFSETS_TOPIC;
use metadata::{Image, Topic, TopicId, WINDOW_CHANGES_LEVEL};
use net::batch::Batch;
use net::ErrorCode;
use wal::GroupId;

use super::messages::{
    Bounds, GroupName, IfShort, Loaded, StoreRpc, Stored, Waiting, WithNotes, BOUNDS, DEAD_LETTERS,
    LOAD, LOAD_LONG, LOAD_NOTES, OPEN, OPEN_ALL, SHORT_MAX_BYTES, STORE, STORE_CHANGES, STORE_LONG,
};
use super::{busy_members, leases, Queues};
use crate::partition::{Outcome, PartitionRef};
use crate::shard::coordination::leader_rpc::home_of;
use crate::shard::rpc::{Chunks, RpcHandler, Trailing, Uncounted, Wire};
use crate::shard::Broker;

const OPENED_AT_ONCE: usize = 64;

/// The pause before a coordinator is asked again. It adds to the time of a failover.
pub(super) const RETRY: Duration = Duration::from_millis(25);
/// Each queue loads by itself, so a long outage must not keep them all busy.
const LOAD_RETRY_MAX: Duration = Duration::from_millis(200);

pub(super) fn table() -> &'static [RpcHandler] {
    crate::rpcs! { broker;
        LOAD, Any, (home, asked) => Some(respond_to_load(&broker, &home, asked).await?.map(|it| it.window));
        LOAD_NOTES, Any, (home, asked) => respond_to_load(&broker, &home, asked).await.map(IfShort);
        LOAD_LONG, Any, (home, asked) => respond_to_load(&broker, &home, asked).await;
        STORE, Any, (home, windows) => respond_to_store(&broker, &home, windows).await;
        STORE_CHANGES, Any, (home, changes) => respond_to_changes(&broker, &home, changes).await;
        STORE_LONG, Any, (home, changes) => respond_to_changes(&broker, &home, changes).await;
        BOUNDS, Any, (partition, GroupName(group)) => Some(respond_to_bounds(&broker, &partition, &group).await);
        OPEN, Any, (partition, GroupName(group)) => respond_to_open(&broker, &partition, &group);
        OPEN_ALL, Any, (home, GroupName(group)) => respond_to_open_all(&broker, &home, group).await;
        busy_members::BUSY_MEMBERS, Any, members => busy_members::respond(&broker, members);
        leases::LEASE, Any, (_, request) => Some(leases::respond(&broker, request));
        DEAD_LETTERS, Any, (partition, batch) => append(&broker, &partition, batch).await;
    }
}

/// The partition of `__consumer_offsets` that has a group.
pub(super) fn home(broker: &Broker, group: &str) -> Option<GroupId> {
    broker.metadata().with_image(|image| home_of(image, OFFSETS_TOPIC, group)).map(|(home, _)| home)
}

/// Asks until the coordinator responds.
pub(super) async fn load(
    broker: &Broker,
    asked: NamedWindow,
) -> Result<(FencedWindow, Notes), ErrorCode> {
    let mut pause = RETRY;
    let has_notes = has_changes(broker);
    let mut is_long = false;
    loop {
        let home = home(broker, &asked.group).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let loaded = if is_long {
            LOAD_LONG.send(broker, home, &asked).await
        } else if has_notes {
            LOAD_NOTES.send(broker, home, &asked).await.map(|IfShort(loaded)| loaded)
        } else {
            let without_notes = |window| WithNotes { window, notes: Notes::default() };
            LOAD.send(broker, home, &asked).await.map(|loaded| loaded.map(without_notes))
        };
        match loaded {
            Some(Loaded::Found(WithNotes { window, notes })) => return Ok((window.fenced, notes)),
            Some(Loaded::Unreadable) => return Err(ErrorCode::UnknownServerError),
            Some(Loaded::TooLong) => is_long = true,
            Some(Loaded::Refused(WindowError::Fenced)) => {
                return Err(ErrorCode::NotLeaderOrFollower)
            }
            Some(Loaded::Refused(WindowError::Missing)) => {
                return Err(ErrorCode::UnknownTopicOrPartition)
            }
            None => broker.shard().sleep(pause).await,
        }
        pause = (2 * pause).min(LOAD_RETRY_MAX);
    }
}

pub(super) fn has_changes(broker: &Broker) -> bool {
    broker.metadata().with_image(|image| image.format_level() >= WINDOW_CHANGES_LEVEL)
}

async fn respond_to_load(
    broker: &Broker,
    home: &PartitionRef,
    asked: NamedWindow,
) -> Option<Loaded<WithNotes>> {
    let number = home.borrow().identity().partition;
    Some(match broker.coordinators().load_with_notes(number, asked).await.ok()? {
        Ok((window, notes)) => Loaded::Found(WithNotes { window, notes }),
        Err(error) => Loaded::Refused(error),
    })
}

/// The outcome for each window, which has the form of this format level.
pub(super) async fn store(
    broker: &Broker,
    home: GroupId,
    windows: Vec<Bytes>,
    level: u16,
) -> Option<Vec<Stored>> {
    let rpc: StoreRpc = match windows.iter().map(Bytes::len).sum() {
        _ if level < WINDOW_CHANGES_LEVEL => STORE,
        0..=SHORT_MAX_BYTES => STORE_CHANGES,
        _ => STORE_LONG,
    };
    let count = windows.len();
    let Uncounted(outcomes) = rpc.send(broker, home, &Chunks(windows)).await?;
    (outcomes.len() == count).then_some(outcomes)
}

async fn respond_to_changes(
    broker: &Broker,
    home: &PartitionRef,
    changes: Chunks,
) -> Option<Uncounted<Stored>> {
    let number = home.borrow().identity().partition;
    let changes = NamedChange::decode_all(&changes.to_bytes()).ok()?;
    let stored = |outcome| match outcome {
        Ok(true) => Stored::Yes,
        Ok(false) => Stored::WithoutBase,
        Err(error) => Stored::Refused(error),
    };
    let outcomes = broker.coordinators().store_changes(number, changes).await.ok()?;
    Some(Uncounted(outcomes.into_iter().map(stored).collect()))
}

async fn respond_to_store(
    broker: &Broker,
    home: &PartitionRef,
    windows: Chunks,
) -> Option<Uncounted<Stored>> {
    let number = home.borrow().identity().partition;
    let windows = NamedWindow::decode_all(&windows.to_bytes()).ok()?;
    let outcomes = broker.coordinators().store_windows(number, windows).await.ok()?;
    let outcomes = outcomes.into_iter().map(|it| it.map_or_else(Stored::Refused, |()| Stored::Yes));
    Some(Uncounted(outcomes.collect()))
}

/// The offsets of a partition's log if its leader responds, and the three numbers about the group's waiting records.
pub(crate) async fn bounds(
    broker: &Broker,
    partition: GroupId,
    group: &str,
) -> Option<(Range<i64>, Option<[i64; 3]>)> {
    let bounds = BOUNDS.send(broker, partition, &GroupName(group.to_owned())).await?;
    let waiting = bounds.waiting.0.map(|it| [it.records, it.blocking_offset, it.blocked_records]);
    Some((bounds.log_start..bounds.high_watermark, waiting))
}

/// Loads a window that was reset to `start` in the name of the present leader. If an unclean
/// election comes before the first fetch, the window is then truncated like any other.
pub(crate) async fn bind_to_term(
    broker: &Broker,
    group: &str,
    topic: &Topic,
    (number, start): (i32, i64),
) -> Option<()> {
    // With the group's name, a leader that still shows the old window notices the reset.
    let partition = topic.partition(number)?.group;
    let bounds = BOUNDS.send(broker, partition, &GroupName(group.to_owned())).await?;
    (0..=bounds.high_watermark).contains(&start).then_some(())?;
    let Trailing(term) = bounds.term;
    let fenced = FencedWindow { term: term?.0, ..FencedWindow::default() };
    let window = NamedWindow { group: group.to_owned(), partition: (topic.id.0, number), fenced };
    load(broker, window).await.ok().map(drop)
}

async fn respond_to_bounds(broker: &Broker, partition: &PartitionRef, group: &str) -> Bounds {
    let log_start = partition.borrow().log_start();
    let high_watermark = partition.borrow().high_watermark();
    let term = Trailing(Some(partition.borrow().term()));
    let partition = partition.borrow().identity().owner.group;
    let queue = Queues::of(broker).find(&group.into(), partition);
    let waiting = async { queue?.confirmed_waits().await }.await.map(|waits| {
        let (blocking_offset, blocked_records) = waits.blocker.unwrap_or((-1, 0));
        Waiting { records: waits.records, blocking_offset, blocked_records }
    });
    Bounds { log_start, high_watermark, term, waiting: Trailing(waiting) }
}

/// Makes the leaders of a group note which records are due, before the group gets a delay.
pub(crate) async fn note_backlog(broker: &Broker, group: &str) {
    if let Some(home) = home(broker, group).filter(|_| has_changes(broker)) {
        OPEN_ALL.send(broker, home, &GroupName(group.to_owned())).await;
    }
}

async fn respond_to_open_all(broker: &Broker, home: &PartitionRef, group: String) -> Option<()> {
    let number = home.borrow().identity().partition;
    let started = broker.coordinators().started_windows(number, group.clone()).await;
    let started = started.into_iter().flatten().map(|partition| (group.clone(), partition));
    open(broker, &Vec::from_iter(started)).await;
    Some(())
}

/// Asks the leaders of these partitions to load the queues of these groups.
pub(super) async fn open(broker: &Broker, windows: &[(String, PartitionId)]) {
    for some in windows.chunks(OPENED_AT_ONCE) {
        let image = broker.image();
        let rpcs = some.iter().filter_map(|(group, partition)| {
            Some(OPEN.send(broker, raft_group(&image, *partition)?, &GroupName(group.clone())))
        });
        rt::join_all(rpcs).await;
    }
}

pub(super) fn raft_group(image: &Image, (topic, number): PartitionId) -> Option<GroupId> {
    Some(image.topic_by_id(TopicId(topic))?.partition(number)?.group)
}

fn respond_to_open(broker: &Broker, partition: &PartitionRef, group: &str) -> Option<()> {
    let partition = partition.borrow().identity().owner.group;
    Queues::of(broker).open(broker, &group.into(), partition).ok()?.note_wanted();
    Some(())
}

/// Whether the batch is committed.
pub(super) async fn write_dead_letters(broker: &Broker, partition: GroupId, batch: &Batch) -> bool {
    DEAD_LETTERS.send(broker, partition, batch).await.is_some()
}

/// As a produce with `acks=all`.
async fn append(broker: &Broker, partition: &PartitionRef, batch: Batch) -> Option<()> {
    batch.check_crc().ok()?;
    let commit = {
        let mut partition = partition.borrow_mut();
        partition.has_min_in_sync().then_some(())?;
        let appended = partition.append_of_client(&batch).ok()?;
        let (bytes, records) = (batch.bytes.len() as u64, batch.header.record_count as u64);
        partition.traffic().appended(bytes, records);
        broker.stats().appended(bytes, records);
        partition.wait_for_commit(appended.index)
    };
    (commit.await == Outcome::Done).then_some(())
}
