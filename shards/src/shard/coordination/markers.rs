//! Carries the decision of a transaction from its coordinator to a partition.

use std::collections::BTreeSet;
use std::future::ready;
use std::rc::{Rc, Weak};

use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::journal::Committing;
use coordinators::transactions::outcomes::LogPosition;
use coordinators::transactions::runtime::{Cluster, Decision, MarkerError};
use coordinators::transactions::{TopicPartition, TRANSACTIONS_TOPIC};
use net::builder::Marker;
use net::LocalFuture;

use super::coordinator_log::committed;
use super::leader_rpc::LeaderRpc;
use crate::partition::{Outcome, PartitionRef};
use crate::shard::broker::Inner;
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Trailing, Wire};
use crate::shard::Broker;

pub(crate) const MARK: LeaderRpc<MarkRequest, MarkResponse> = Rpc::binary(RpcId::WriteMarker);

pub(crate) struct MarkRequest {
    decision: Decision,
    /// Any byte after the decision means yes. Releases before 0.8.0 neither send nor read it.
    wants_start: bool,
}

/// Where the transaction began, if that was requested.
pub(crate) type MarkResponse = Result<Option<LogPosition>, MarkerError>;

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
    // This shard has known every partition that has verified the producer, so this one is deleted.
    let Some(group) = broker.image().topic(topic).and_then(|it| Some(it.partition(*number)?.group))
    else {
        return Box::pin(ready(Ok(None)));
    };
    let sending = MARK.send(broker, group, &MarkRequest { decision, wants_start: true });
    Box::pin(async move { sending.await.unwrap_or(Err(MarkerError::Unavailable)) })
}

pub(crate) async fn respond(
    broker: &Broker,
    partition: &PartitionRef,
    request: MarkRequest,
) -> MarkResponse {
    let start = write(broker, partition, request.decision).await?;
    Ok(request.wants_start.then_some(start))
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

impl Wire for MarkRequest {
    fn encode(&self, out: &mut Vec<u8>) {
        let Decision { producer, marker, coordinator_epoch, serial } = self.decision;
        producer.encode(out);
        (marker == Marker::Commit).encode(out);
        coordinator_epoch.encode(out);
        serial.encode(out);
        Trailing(self.wants_start.then_some(1_u8)).encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let decision = Decision {
            producer: reader.read()?,
            marker: if reader.read()? { Marker::Commit } else { Marker::Abort },
            coordinator_epoch: reader.read()?,
            serial: reader.read()?,
        };
        Ok(MarkRequest { decision, wants_start: reader.read::<u8>().is_ok() })
    }
}

impl Wire for MarkResponse {
    fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Ok(start) => (0_u8, Trailing(start)).encode(out),
            Err(MarkerError::ProducerFenced) => out.push(1),
            Err(MarkerError::CoordinatorFenced(epoch)) => (2_u8, epoch).encode(out),
            Err(MarkerError::Unavailable) => out.push(3),
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.read::<u8>()? {
            0 => Ok(reader.read::<Trailing<LogPosition>>()?.0),
            1 if reader.rest().is_empty() => Err(MarkerError::ProducerFenced),
            2 => Err(MarkerError::CoordinatorFenced(reader.read()?)),
            _ => Err(MarkerError::Unavailable),
        })
    }
}

#[cfg(test)]
mod tests {
    use coordinators::transactions::Producer;

    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        let decision = Decision {
            producer: Producer { id: 5, epoch: 2 },
            marker: Marker::Commit,
            coordinator_epoch: 3,
            serial: 9,
        };
        MARK.request.assert_bytes(
            &MarkRequest { decision, wants_start: true },
            "0500000000000000 0200 01 03000000 0900000000000000 01",
        );
        MARK.request.assert_bytes(
            &MarkRequest { decision, wants_start: false },
            "0500000000000000 0200 01 03000000 0900000000000000",
        );
        MARK.response.assert_bytes(
            &Ok(Some(LogPosition { leader_epoch: 4, offset: 6 })),
            "00 04000000 0600000000000000",
        );
        MARK.response.assert_bytes(&Ok(None), "00");
        MARK.response.assert_bytes(&Err(MarkerError::ProducerFenced), "01");
        MARK.response.assert_bytes(&Err(MarkerError::CoordinatorFenced(8)), "02 08000000");
        MARK.response.assert_bytes(&Err(MarkerError::Unavailable), "03");
        assert_eq!(MARK.response.read("00 0400"), Ok(Ok(None)));
        assert_eq!(MARK.response.read("01 00"), Ok(Err(MarkerError::Unavailable)));
        assert_eq!(MARK.response.read("09"), Ok(Err(MarkerError::Unavailable)));
    }
}
