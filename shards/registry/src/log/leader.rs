//! Responds to reads and appends, on the shard that leads `_schemas`.
//!
//! A batch is appended only if its writer has read the whole log, so no two writers decide on the same state. The leader
//! does not look into the records, and its node need not serve the registry.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use net::batch::Batch;
use rt::Instant;
use shards::log::{Offset, ReadRequest};
use shards::partition::{confirm_leader, epoch_of, Outcome, Partition, PartitionRef};
use shards::shard::feature::Call;
use shards::shard::leader_calls;
use shards::Broker;
use wal::{Fields, Term};

use super::{Position, APPEND, DONE, MOVED, READ, REFUSED};
use crate::{Registry, TOPIC};

const READ_MAX_BYTES: u64 = 512 << 10;
const RESERVATION_MAX: Duration = Duration::from_secs(2);

pub(crate) const CALLS: &[Call] = shards::calls! { broker, body;
    READ, Any => read(&broker, &body).await;
    APPEND, Any => append(&broker, body).await;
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

fn addressed<'a>(
    broker: &Broker,
    request: &'a [u8],
) -> Option<(PartitionRef, Position, Fields<'a>)> {
    let (partition, rest) = leader_calls::addressed(broker, request)?;
    let mut fields = Fields::new(rest);
    let is_ours = &*partition.borrow().identity().topic == TOPIC;
    Some((partition, Position::decode(&mut fields).ok().filter(|_| is_ours)?, fields))
}

/// False if the log has lost records that were read, as after `partition recover`.
fn continues(partition: &Partition, position: Position) -> bool {
    position.next == 0
        || (position.term <= partition.term().0
            && position.next <= partition.end_of_epoch(epoch_of(Term(position.term))).1)
}

async fn read(broker: &Broker, request: &[u8]) -> Option<Bytes> {
    let (partition, position, _) = addressed(broker, request)?;
    let term = partition.borrow().term();
    let appended = partition.borrow_mut().wait_for_appended();
    // A writer that read less than is appended would only lose its race.
    appended.await;
    let is_confirmed = confirm_leader(&partition).await && partition.borrow().term() == term;
    let (log, from) = {
        let partition =
            Some(partition.borrow()).filter(|it| is_confirmed && !it.config().is_restoring)?;
        if !continues(&partition, position) {
            return Some(Bytes::from_static(&[MOVED]));
        }
        (partition.log().clone(), Offset(position.next.max(partition.log_start())))
    };
    let up_to = log.log_end();
    let mut response = [&[DONE][..], &term.0.to_le_bytes(), &up_to.0.to_le_bytes()].concat();
    if from < up_to {
        let read = log
            .read(ReadRequest { from, up_to, max_bytes: READ_MAX_BYTES, at_least_one: true })
            .await;
        let read = read.inspect_err(|error| partition.borrow_mut().note_unreadable(error)).ok()?;
        read.batches.iter().for_each(|bytes| response.extend_from_slice(bytes));
    }
    Some(response.into())
}

async fn append(broker: &Broker, request: Bytes) -> Option<Bytes> {
    let (partition, position, mut fields) = addressed(broker, &request)?;
    let (node, wish) = (fields.u32().ok()?, Duration::from_millis(fields.u32().ok()?.into()));
    let batch = Batch::split_from(&mut request.slice(request.len() - fields.remaining()..)).ok()?;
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
            return Some(Bytes::from_static(&[MOVED]));
        }
        match partition.append_of_client(&batch) {
            Ok(appended) => partition.wait_for_commit(appended.index),
            Err(error) => return Some([&[REFUSED], error.to_string().as_bytes()].concat().into()),
        }
    };
    matches!(committing.await, Outcome::Done).then(|| Bytes::from_static(&[DONE]))
}
