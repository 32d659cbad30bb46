//! Writes a record to the group's dead-letter topic for each rejected or exhausted one (KIP-1191).
//!
//! A letter is written after the rejection is stored, and its offset is archived after the letter is committed. So a
//! failover can repeat a letter, but never loses one. Unlike in Kafka, letters wait for a topic that is missing or
//! unsuitable. An offset is archived without its letter only if the group no longer has a dead-letter topic.

use std::rc::Rc;
use std::time::Duration;

use log::{Offset, ReadRequest};
use net::batch::Batches;
use net::ErrorCode;
use wal::GroupId;

use super::letter_batches::{copy, Copies, Letter, Letters, ROUND_BYTES};
use super::queue::Queue;
use super::{reads, rpcs};
use crate::config::group_settings::{DeadLetterTarget, GroupSettings};
use crate::fetch;

/// In one round.
const LETTERS_MAX: usize = 500;
const BATCH_MAX_BYTES: usize = replication::BULK_MAX_BYTES - 1024;
const RETRY: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);

enum Obstacle {
    Temporary,
    /// What the operator must change.
    Configuration(String),
    /// The group no longer has a dead-letter topic.
    Unwanted,
}

struct Destination {
    partition: GroupId,
    batch_max_bytes: usize,
}

/// Returns when the queue has closed.
pub(super) async fn write_all(queue: &Rc<Queue>) {
    let mut pause = RETRY;
    while queue.is_open() {
        let letters = queue
            .look(|it| Vec::from_iter(it.dead_letters().take(LETTERS_MAX)))
            .unwrap_or_default();
        if letters.is_empty() {
            queue.changed.notified().await;
            continue;
        }
        if !queue.stored(queue.version()).await {
            return;
        }
        let done = match write(queue, &letters).await {
            Ok(count) => {
                queue.queues.counts.wrote_dead_letters(count);
                count
            }
            Err(Obstacle::Unwanted) => {
                // This shard's metadata may be older than those under which the records were rejected.
                queue.broker.await_committed_metadata().await;
                if queue.with_config(|config| config.dead_letter_topic().is_some()) {
                    continue;
                }
                queue.queues.counts.dropped_dead_letters(queue, letters.len());
                letters.len()
            }
            Err(obstacle) => {
                if pause == RETRY_MAX {
                    queue.are_letters_stalled.set(true);
                    let why = match &obstacle {
                        Obstacle::Configuration(why) => why,
                        _ => "check that the dead-letter topic can be created, and that its partitions accept writes",
                    };
                    let message = format!("dead letters of a share group wait: {why}");
                    queue.queues.counts.warn(queue, &message);
                }
                queue.broker.shard().sleep(pause).await;
                pause = (2 * pause).min(RETRY_MAX);
                continue;
            }
        };
        pause = RETRY;
        queue.are_letters_stalled.set(false);
        queue.change(|window, _| window.archive(letters[..done].iter().map(|letter| letter.0)));
    }
}

/// Writes the first letters, at least one, and returns their number.
async fn write(queue: &Queue, mut letters: &[Letter]) -> Result<usize, Obstacle> {
    let destination = destination(queue).await?;
    let mut copies = None;
    if queue.with_config(|config| config.copies_dead_letters()) {
        let (found, end) = read_copies(queue, letters).await?;
        copies = Some(found);
        letters = &letters[..letters.partition_point(|letter| letter.0 < end).max(1)];
    }
    let source = queue.partition.borrow().identity().clone();
    let letters = Letters {
        group: queue.group.clone(),
        topic: source.topic.to_string(),
        partition: source.partition,
        now_ms: queue.broker.shard().wall_ms(),
        letters: letters.to_vec(),
        copies,
    };
    let building =
        queue.broker.shard().blocking(move || letters.build(destination.batch_max_bytes));
    let Some((batch, omissions)) = building.await.or(Err(Obstacle::Temporary))? else {
        return Err(Obstacle::Configuration(
            "raise max.message.bytes of the dead-letter topic".to_owned(),
        ));
    };
    let is_written = rpcs::write_dead_letters(&queue.broker, destination.partition, &batch).await;
    is_written.then_some(()).ok_or(Obstacle::Temporary)?;
    omissions.iter().for_each(|reason| queue.queues.counts.shortened_dead_letter(queue, reason));
    Ok(batch.header.record_count as usize)
}

async fn destination(queue: &Queue) -> Result<Destination, Obstacle> {
    let source = queue.partition.borrow().identity().clone();
    let image = queue.broker.image();
    let settings = GroupSettings::of(&queue.broker.options().settings, &image, &queue.group);
    match settings.dead_letter_target(&queue.group, &source.topic) {
        DeadLetterTarget::Unset => Err(Obstacle::Unwanted),
        DeadLetterTarget::Unsuitable(remedy) => Err(Obstacle::Configuration(remedy)),
        DeadLetterTarget::Missing(name) => Err(create(queue, name).await),
        DeadLetterTarget::Ready { topic, max_message_bytes } => Ok(Destination {
            partition: topic.partitions[source.partition as usize % topic.partitions.len()].group,
            batch_max_bytes: max_message_bytes.min(BATCH_MAX_BYTES),
        }),
    }
}

/// After a success, the next attempt finds the topic in the metadata.
async fn create(queue: &Queue, name: &str) -> Obstacle {
    match (queue.queues.create_topic)(queue.broker.clone(), name.to_owned()).await {
        Ok(()) | Err((ErrorCode::TopicAlreadyExists, _)) => Obstacle::Temporary,
        Err((code, _)) if code.is_retriable() => Obstacle::Temporary,
        Err((_, why)) => Obstacle::Configuration(format!("cannot create {name:.255}: {why}")),
    }
}

/// The records of the letters below the returned offset, as far as the log still has them.
async fn read_copies(queue: &Queue, letters: &[Letter]) -> Result<(Copies, i64), Obstacle> {
    let (item, log_start) =
        (reads::item(queue, letters[0].0, false), queue.partition.borrow().log_start());
    if item.ask.fetch_offset < log_start {
        return Ok((Copies::new(), log_start));
    }
    let found = reads::read(queue, item, ROUND_BYTES).await;
    if found.is_loading {
        fetch::wait(&|group| queue.broker.partition_table().find(group), vec![item]).await;
    }
    if found.error != ErrorCode::None || found.records.is_empty() {
        return Err(Obstacle::Temporary);
    }
    let offsets = Vec::from_iter(letters.iter().map(|letter| letter.0));
    let batches = found.records.into_iter().flat_map(Batches::new);
    let batches = batches.map(|batch| batch.ok().filter(|it| it.check_crc().is_ok()));
    let Some(batches) = batches.collect::<Option<Vec<_>>>() else {
        // A letter gets a new checksum. This read replaces the corrupt batches in the cache.
        let log = queue.partition.borrow().log().clone();
        let (from, up_to) = (Offset(letters[0].0), log.log_end());
        let request =
            ReadRequest { from, up_to, max_bytes: ROUND_BYTES as u64, at_least_one: true };
        drop(log.read(request).await);
        return Err(Obstacle::Temporary);
    };
    queue
        .broker
        .shard()
        .blocking(move || copy(batches.into_iter(), &offsets))
        .await
        .or(Err(Obstacle::Temporary))
}
