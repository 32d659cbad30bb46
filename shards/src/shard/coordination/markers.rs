//! Carries the decision of a transaction from its coordinator to a partition.
//!
//! ```text
//! question: producer id i64, epoch i16, commits u8, coordinator epoch i32, serial u64, 1
//! answer:   0 written, with leader epoch i32 and offset i64 of the transaction's start | 1 producer fenced | 2 coordinator fenced, its epoch i32 | 3 try again
//! ```
//! Numbers are little-endian; `leader_calls` adds the partition. Releases before 0.8.0 neither send nor read
//! the final 1, and the start is reported only with it.

use std::collections::BTreeSet;
use std::future::ready;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::journal::Committing;
use coordinators::transactions::outcomes::LogPosition;
use coordinators::transactions::runtime::{Cluster, Decision, MarkerError};
use coordinators::transactions::{Producer, TopicPartition, TRANSACTIONS_TOPIC};
use net::builder::Marker;
use net::LocalFuture;
use wal::{FieldError, Fields};

use super::coordinator_log::committed;
use super::leader_calls::{ask, MARK};
use crate::partition::{Outcome, PartitionRef};
use crate::shard::broker::Inner;
use crate::shard::Broker;

/// The broker, for the transaction coordinators that it owns.
pub(super) struct Markers(Weak<Inner>);

impl Markers {
    pub(crate) fn new(broker: &Broker) -> Markers {
        Markers(Rc::downgrade(&broker.inner))
    }

    fn broker(&self) -> Option<Broker> {
        self.0.upgrade().map(|inner| Broker { inner })
    }
}

impl Cluster for Markers {
    fn producer_id(&self) -> LocalFuture<Option<i64>> {
        let broker = self.broker();
        Box::pin(async move { broker?.new_producer_id().await })
    }

    fn may_commit(&self, coordinator: i32, partitions: &BTreeSet<TopicPartition>) -> bool {
        let Some(broker) = self.broker() else { return false };
        let Some(archive) = broker.archive().filter(|it| it.knows_stops()) else { return true };
        let image = broker.image();
        let names = partitions.iter().map(|(topic, number)| (topic.as_str(), *number));
        let mut all = names
            .chain([(TRANSACTIONS_TOPIC, coordinator)])
            .filter_map(|(topic, number)| image.topic(topic)?.partition(number));
        !all.any(|partition| archive.is_held_for_stop(&broker, partition))
    }

    fn write_marker(
        &self,
        partition: &TopicPartition,
        decision: Decision,
    ) -> LocalFuture<Result<Option<LogPosition>, MarkerError>> {
        match self.broker() {
            Some(broker) => send(&broker, partition, decision),
            None => Box::pin(ready(Err(MarkerError::Unavailable))),
        }
    }
}

fn send(
    broker: &Broker,
    (topic, number): &TopicPartition,
    decision: Decision,
) -> LocalFuture<Result<Option<LogPosition>, MarkerError>> {
    // This shard has known every partition that has admitted the producer, so this one is deleted.
    let Some(group) = broker.image().topic(topic).and_then(|it| Some(it.partition(*number)?.group))
    else {
        return Box::pin(ready(Ok(None)));
    };
    let Decision { producer, marker, coordinator_epoch, serial } = decision;
    let fields: [&[u8]; 6] = [
        &producer.id.to_le_bytes(),
        &producer.epoch.to_le_bytes(),
        &[marker as u8],
        &coordinator_epoch.to_le_bytes(),
        &serial.to_le_bytes(),
        &[1],
    ];
    let asking = ask(broker, group, MARK, &fields);
    Box::pin(async move {
        match asking.await.as_deref() {
            Some([0, start @ ..]) => Ok(read_start(Fields::new(start)).ok()),
            Some([1]) => Err(MarkerError::ProducerFenced),
            Some([2, epoch @ ..]) => Err(Fields::new(epoch)
                .i32()
                .map_or(MarkerError::Unavailable, MarkerError::CoordinatorFenced)),
            _ => Err(MarkerError::Unavailable),
        }
    })
}

fn read_start(mut fields: Fields<'_>) -> Result<LogPosition, FieldError> {
    Ok(LogPosition { leader_epoch: fields.i32()?, offset: fields.i64()? })
}

pub(crate) async fn answer(
    broker: &Broker,
    partition: &PartitionRef,
    mut fields: Fields<'_>,
) -> Result<Bytes, FieldError> {
    let decision = Decision {
        producer: Producer { id: fields.i64()?, epoch: fields.i16()? },
        marker: if fields.bool()? { Marker::Commit } else { Marker::Abort },
        coordinator_epoch: fields.i32()?,
        serial: fields.u64()?,
    };
    Ok(Bytes::from(match write(broker, partition, decision).await {
        Ok(LogPosition { leader_epoch, offset }) if fields.remaining() > 0 => {
            [&[0][..], &leader_epoch.to_le_bytes(), &offset.to_le_bytes()].concat()
        }
        Ok(_) => vec![0],
        Err(MarkerError::ProducerFenced) => vec![1],
        Err(MarkerError::CoordinatorFenced(epoch)) => [&[2][..], &epoch.to_le_bytes()].concat(),
        Err(MarkerError::Unavailable) => vec![3],
    }))
}

/// Appends a marker to a partition of this shard, and waits until it is committed. Returns where its
/// transaction began, or the last offset of the log if none was open.
pub async fn write(
    broker: &Broker,
    partition: &PartitionRef,
    decision: Decision,
) -> Result<LogPosition, MarkerError> {
    let (identity, mut outcome) = (partition.borrow().identity().clone(), None);
    let is_commit = decision.marker == Marker::Commit;
    let mut append = || {
        let mut partition = partition.borrow_mut();
        let start = partition.start_of_transaction(decision.producer.id);
        let appended = partition.append_marker(decision, broker.shard().wall_ms());
        let last =
            LogPosition { leader_epoch: partition.leader_epoch(), offset: partition.log_end() - 1 };
        if let Some(archive) = broker.archive().filter(|_| appended == Ok(true) && is_commit) {
            archive.note_commit_marker(&partition);
        }
        outcome = (appended != Err(MarkerError::Unavailable))
            .then(|| (appended.map(|_| start.unwrap_or(last)), partition.wait_for_producers()));
        appended == Ok(true)
    };
    if &*identity.topic == OFFSETS_TOPIC {
        // The groups must see the marker in the same order as the log.
        let append = || {
            append().then(|| {
                Box::pin(committed(partition.borrow_mut().wait_for_producers())) as Committing
            })
        };
        let ending = broker.coordinators().end_transaction(
            identity.partition,
            (decision.producer.id, decision.marker),
            append,
        );
        ending.await.map_err(|_| MarkerError::Unavailable)?;
    } else {
        append();
    }
    let (start, commit) = outcome.ok_or(MarkerError::Unavailable)?;
    if commit.await == Outcome::Done {
        start
    } else {
        Err(MarkerError::Unavailable)
    }
}
