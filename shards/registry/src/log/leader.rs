//! Responds to reads and appends, on the shard that leads `_schemas`.
//!
//! A batch is appended only if its writer has read the whole log, so no two writers decide on the same state. The leader
//! does not look into the records, and its node need not serve the registry.

use std::cell::Cell;
use std::time::Duration;

use rt::Instant;
use shards::log::{Offset, ReadRequest};
use shards::partition::{confirm_leader, epoch_of, Outcome, Partition, PartitionRef};
use shards::shard::rpc::{Chunks, RpcHandler};
use shards::Broker;
use wal::Term;

use super::{Append, Appended, Position, Read, APPEND, READ};
use crate::{Registry, TOPIC};

const READ_MAX_BYTES: u64 = 512 << 10;
const RESERVATION_MAX: Duration = Duration::from_secs(2);

pub(crate) const HANDLERS: &[RpcHandler] = shards::rpcs! { broker;
    READ, Any, (partition, position) => read(ours(partition)?, position).await;
    APPEND, Any, (partition, request) => append(&broker, ours(partition)?, request).await;
};

/// The node that has lost a race and writes next, and until when. Without it, a busy node near the leader would always win.
#[derive(Default)]
pub(crate) struct Reservation(Cell<Option<(u32, Instant)>>);

impl Reservation {
    /// Whether a node may append now.
    fn admits(&self, node: u32, is_current: bool, wish: Duration, now: Instant) -> bool {
        let holder = self.0.get().filter(|(_, until)| now < *until).map(|(node, _)| node);
        match holder {
            Some(holder) if holder != node => return false,
            _ if is_current => self.0.set(None),
            Some(_) => {}
            None => self.0.set(Some((node, now + wish.min(RESERVATION_MAX)))),
        }
        is_current
    }
}

fn ours(partition: PartitionRef) -> Option<PartitionRef> {
    Some(partition).filter(|it| &*it.borrow().identity().topic == TOPIC)
}

/// False if the log has lost records that were read, as after `partition recover`.
fn continues(partition: &Partition, position: Position) -> bool {
    position.next == 0
        || (position.term <= partition.term().0
            && position.next <= partition.end_of_epoch(epoch_of(Term(position.term))).1)
}

async fn read(partition: PartitionRef, position: Position) -> Option<Read> {
    let term = partition.borrow().term();
    let appended = partition.borrow_mut().wait_for_appended();
    // A writer that read less than is appended would only lose its race.
    appended.await;
    let is_confirmed = confirm_leader(&partition).await && partition.borrow().term() == term;
    let (log, from) = {
        let partition =
            Some(partition.borrow()).filter(|it| is_confirmed && !it.config().is_restoring)?;
        if !continues(&partition, position) {
            return Some(Read::Moved);
        }
        (partition.log().clone(), Offset(position.next.max(partition.log_start())))
    };
    let up_to = log.log_end();
    let mut batches = Chunks::default();
    if from < up_to {
        let read = log
            .read(ReadRequest { from, up_to, max_bytes: READ_MAX_BYTES, at_least_one: true })
            .await;
        let read = read.inspect_err(|error| partition.borrow_mut().note_unreadable(error)).ok()?;
        batches.0.extend(read.batches);
    }
    Some(Read::Batches { term: term.0, end: up_to.0, batches })
}

async fn append(broker: &Broker, partition: PartitionRef, request: Append) -> Option<Appended> {
    let Append { position, node, turn_ms, batch } = request;
    let wish = Duration::from_millis(turn_ms.into());
    batch.check_crc().ok()?;
    let committing = {
        let mut partition = partition.borrow_mut();
        let is_current = position.next == partition.log_end() && continues(&partition, position);
        let is_current = is_current || broker.shard().is_mutated(rt::Mutation::StaleRegistryWrite);
        if !broker.feature::<Registry>()?.reservation.admits(
            node,
            is_current,
            wish,
            broker.shard().now(),
        ) {
            return Some(Appended::Overtaken);
        }
        match partition.append_of_client(&batch) {
            Ok(appended) => partition.wait_for_commit(appended.index),
            Err(error) => return Some(Appended::Refused(error.to_string())),
        }
    };
    matches!(committing.await, Outcome::Done).then_some(Appended::Committed)
}
