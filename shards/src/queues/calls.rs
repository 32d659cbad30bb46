//! The calls between the leaders of partitions and the coordinators of share groups, from format level 7 on.
//!
//! ```text
//! call 17      load         a window with the leader's term       0 and the window | 1 missing | 2 fenced
//! call 18      store        windows                               for each: 0 stored | 1 missing | 2 fenced
//! call 19      bounds       the group's name, or nothing          log start offset i64, high watermark i64, term u64, and
//!                                                                 if its records can wait: waiting records i64, blocking
//!                                                                 offset i64 or -1, blocked records i64
//! call 20      open         the group's name                      empty
//! call 21      lease        takes u8, id u64, member and group    whether it is granted u8
//! call 0x8007  dead letters a record batch                        empty, once it is committed
//!
//! from format level 12 on:
//! call 22      load         as call 17                            0, the notes and the window | 1 | 2 | 3 too long
//! call 23      store        changes                               for each: 0 | 1 | 2 | 3 its base is not stored
//! call 24      open all     the group's name                      empty, once its leaders were asked to open it
//! call 25      busy         numbers of members, as JSON           null
//! call 0x8012, 0x8013  calls 22 and 23, if they are too long
//! ```
//! `leader_calls` adds the partition that is asked. A window has the form of its record (`share_protocol/records.rs`), and
//! the other numbers are little-endian. A call without a response may have had its effect, and can be repeated.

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
use wal::{Fields, GroupId};

use super::Queues;
use crate::partition::Outcome;
use crate::shard::coordination::leader_calls::{addressed, ask, home_of};
use crate::shard::feature::Call;
use crate::shard::Broker;

const LOAD: u16 = 17;
const STORE: u16 = 18;
const BOUNDS: u16 = 19;
const OPEN: u16 = 20;
pub(super) const LEASE: u16 = 21;
const LOAD_NOTES: u16 = 22;
const STORE_CHANGES: u16 = 23;
const OPEN_ALL: u16 = 24;
pub(super) const BUSY: u16 = 25;
const DEAD_LETTERS: u16 = replication::BULK_KINDS + 7;
const LOAD_LONG: u16 = replication::BULK_KINDS + 0x12;
const STORE_LONG: u16 = replication::BULK_KINDS + 0x13;

const TOO_LONG: u8 = 3;
const WITHOUT_BASE: u8 = 3;
const SHORT_MAX_BYTES: usize = replication::CALL_MAX_BYTES - 1024;
const OPENED_AT_ONCE: usize = 64;

/// The pause before a coordinator is asked again. It adds to the time of a failover.
pub(super) const RETRY: Duration = Duration::from_millis(25);
/// Each queue loads by itself, so a long outage must not keep them all busy.
const LOAD_RETRY_MAX: Duration = Duration::from_millis(200);

pub(super) enum Stored {
    Yes,
    /// The coordinator has lost the state to which the change applies.
    WithoutBase,
    Refused,
}

pub(super) fn table() -> &'static [Call] {
    crate::calls! { broker, body;
        LOAD, Any => respond_to_load(&broker, &body, LOAD).await;
        LOAD_NOTES, Any => respond_to_load(&broker, &body, LOAD_NOTES).await;
        LOAD_LONG, Any => respond_to_load(&broker, &body, LOAD_LONG).await;
        STORE, Any => respond_to_store(&broker, &body).await;
        STORE_CHANGES, Any => respond_to_changes(&broker, &body).await;
        STORE_LONG, Any => respond_to_changes(&broker, &body).await;
        BOUNDS, Any => respond_to_bounds(&broker, &body).await;
        OPEN, Any => respond_to_open(&broker, &body);
        OPEN_ALL, Any => respond_to_open_all(&broker, &body).await;
        BUSY, Any => super::busy_members::respond(&broker, &body).await;
        LEASE, Any => super::leases::respond(&broker, &body);
        DEAD_LETTERS, Any => append(&broker, &body).await;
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
    let (question, mut pause) = (asked.encode(), RETRY);
    let mut kind = if has_changes(broker) { LOAD_NOTES } else { LOAD };
    loop {
        let home = home(broker, &asked.group).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        match ask(broker, home, kind, &[&question]).await.as_deref() {
            Some([0, bytes @ ..]) => {
                let loaded = match kind {
                    LOAD => NamedWindow::decode_all(bytes)
                        .ok()
                        .and_then(|mut it| it.pop())
                        .zip(Some(Notes::default())),
                    _ => Notes::decode_with_window(bytes).ok(),
                };
                return loaded
                    .map(|(it, notes)| (it.fenced, notes))
                    .ok_or(ErrorCode::UnknownServerError);
            }
            Some([TOO_LONG]) => kind = LOAD_LONG,
            Some([code]) if *code == WindowError::Fenced as u8 => {
                return Err(ErrorCode::NotLeaderOrFollower)
            }
            Some(_) => return Err(ErrorCode::UnknownTopicOrPartition),
            None => broker.shard().sleep(pause).await,
        }
        pause = (2 * pause).min(LOAD_RETRY_MAX);
    }
}

pub(super) fn has_changes(broker: &Broker) -> bool {
    broker.metadata().with_image(|image| image.format_level() >= WINDOW_CHANGES_LEVEL)
}

async fn respond_to_load(broker: &Broker, question: &[u8], kind: u16) -> Option<Bytes> {
    let (partition, window) = addressed(broker, question)?;
    let (number, asked) =
        (partition.borrow().identity().partition, NamedWindow::decode_all(window).ok()?.pop()?);
    let loaded = match broker.coordinators().load_with_notes(number, asked).await.ok()? {
        Ok((loaded, _)) if kind == LOAD => loaded.encode(),
        Ok((loaded, notes)) => notes.encode_with(&loaded),
        Err(error) => return Some(vec![error as u8].into()),
    };
    let is_too_long = kind == LOAD_NOTES && loaded.len() > SHORT_MAX_BYTES;
    Some(if is_too_long { vec![TOO_LONG] } else { [&[0][..], &loaded].concat() }.into())
}

/// The outcome for each window, which has the form of this format level.
pub(super) async fn store(
    broker: &Broker,
    home: GroupId,
    windows: &[Bytes],
    level: u16,
) -> Option<Vec<Stored>> {
    let kind = match windows.iter().map(Bytes::len).sum() {
        _ if level < WINDOW_CHANGES_LEVEL => STORE,
        0..=SHORT_MAX_BYTES => STORE_CHANGES,
        _ => STORE_LONG,
    };
    let fields = Vec::from_iter(windows.iter().map(|window| &window[..]));
    let codes = ask(broker, home, kind, &fields).await.filter(|it| it.len() == windows.len())?;
    let outcome = |code: &u8| match *code {
        0 => Stored::Yes,
        WITHOUT_BASE => Stored::WithoutBase,
        _ => Stored::Refused,
    };
    Some(codes.iter().map(outcome).collect())
}

async fn respond_to_changes(broker: &Broker, question: &[u8]) -> Option<Bytes> {
    let (partition, changes) = addressed(broker, question)?;
    let (number, changes) =
        (partition.borrow().identity().partition, NamedChange::decode_all(changes).ok()?);
    let code = |outcome: Result<bool, WindowError>| match outcome {
        Ok(true) => 0,
        Ok(false) => WITHOUT_BASE,
        Err(error) => error as u8,
    };
    let outcomes = broker.coordinators().store_changes(number, changes).await.ok()?;
    Some(outcomes.into_iter().map(code).collect())
}

async fn respond_to_store(broker: &Broker, question: &[u8]) -> Option<Bytes> {
    let (partition, windows) = addressed(broker, question)?;
    let (number, windows) =
        (partition.borrow().identity().partition, NamedWindow::decode_all(windows).ok()?);
    let outcomes = broker.coordinators().store_windows(number, windows).await.ok()?;
    Some(outcomes.into_iter().map(|it| it.err().map_or(0, |error| error as u8)).collect())
}

/// The offsets of a partition's log if its leader responds, and the three numbers about the group's waiting records.
pub(crate) async fn bounds(
    broker: &Broker,
    partition: GroupId,
    group: &str,
) -> Option<(Range<i64>, Option<[i64; 3]>)> {
    let response = ask(broker, partition, BOUNDS, &[group.as_bytes()]).await?;
    let mut fields = Fields::new(&response);
    let mut next = || fields.i64().ok();
    let (offsets, _term) = (next()?..next()?, next());
    Some((offsets, next().and_then(|waiting| Some([waiting, next()?, next()?]))))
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
    let response = ask(broker, topic.partition(number)?.group, BOUNDS, &[group.as_bytes()]).await?;
    let mut fields = Fields::new(response.get(8..)?);
    (0..=fields.i64().ok()?).contains(&start).then_some(())?;
    let fenced = FencedWindow { term: fields.u64().ok()?, ..FencedWindow::default() };
    let window = NamedWindow { group: group.to_owned(), partition: (topic.id.0, number), fenced };
    load(broker, window).await.ok().map(drop)
}

async fn respond_to_bounds(broker: &Broker, question: &[u8]) -> Option<Bytes> {
    let (partition, group) = addressed(broker, question)?;
    let mut numbers = vec![
        partition.borrow().log_start(),
        partition.borrow().high_watermark(),
        partition.borrow().term().0 as i64,
    ];
    let (group, partition) =
        (std::str::from_utf8(group).ok()?, partition.borrow().identity().owner.group);
    let queue = Queues::of(broker).find(&group.into(), partition);
    if let Some(waits) = async { queue?.confirmed_waits().await }.await {
        let (offset, blocked) = waits.blocker.unwrap_or((-1, 0));
        numbers.extend([waits.records, offset, blocked]);
    }
    Some(numbers.into_iter().flat_map(i64::to_le_bytes).collect())
}

/// Makes the leaders of a group note which records are due, before the group gets a delay.
pub(crate) async fn note_backlog(broker: &Broker, group: &str) {
    if let Some(home) = home(broker, group).filter(|_| has_changes(broker)) {
        ask(broker, home, OPEN_ALL, &[group.as_bytes()]).await;
    }
}

async fn respond_to_open_all(broker: &Broker, question: &[u8]) -> Option<Bytes> {
    let (partition, group) = addressed(broker, question)?;
    let (number, group) =
        (partition.borrow().identity().partition, std::str::from_utf8(group).ok()?);
    let started = broker.coordinators().started_windows(number, group.to_owned()).await;
    let started = started.into_iter().flatten().map(|partition| (group.to_owned(), partition));
    open(broker, &Vec::from_iter(started)).await;
    Some(Bytes::new())
}

/// Asks the leaders of these partitions to load the queues of these groups.
pub(super) async fn open(broker: &Broker, windows: &[(String, PartitionId)]) {
    for some in windows.chunks(OPENED_AT_ONCE) {
        let image = broker.image();
        let calls = some.iter().filter_map(|(group, partition)| {
            Some(ask(broker, raft_group(&image, *partition)?, OPEN, &[group.as_bytes()]))
        });
        rt::join_all(calls).await;
    }
}

pub(super) fn raft_group(image: &Image, (topic, number): PartitionId) -> Option<GroupId> {
    Some(image.topic_by_id(TopicId(topic))?.partition(number)?.group)
}

fn respond_to_open(broker: &Broker, question: &[u8]) -> Option<Bytes> {
    let (partition, group) = addressed(broker, question)?;
    let (partition, group) =
        (partition.borrow().identity().owner.group, std::str::from_utf8(group).ok()?);
    Queues::of(broker).open(broker, &group.into(), partition).ok()?.note_wanted();
    Some(Bytes::new())
}

/// Whether the batch is committed.
pub(super) async fn write_dead_letters(broker: &Broker, partition: GroupId, batch: &Batch) -> bool {
    ask(broker, partition, DEAD_LETTERS, &[&batch.bytes]).await.is_some()
}

/// As a produce with `acks=all`.
async fn append(broker: &Broker, question: &Bytes) -> Option<Bytes> {
    let (partition, batch) = addressed(broker, question)?;
    let batch = Batch::split_from(&mut question.slice_ref(batch)).ok()?;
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
    (commit.await == Outcome::Done).then(Bytes::new)
}
