//! Asks the coordinator before a producer's first write to a partition in a transaction (KIP-890).
//!
//! Later batches of the producer wait behind the first one, so that they keep their order. Runs on
//! the partition's shard; `partition/transactions.rs` has the rules.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use coordinators::transactions::runtime::Addition;
use coordinators::transactions::{Producer, TransactionError, TRANSACTIONS_TOPIC};
use net::batch::{Batch, BatchHeader};
use rt::local::oneshot;
use wal::GroupId;

use super::leader_rpc::{home_of, LeaderRpc};
use super::lost_markers;
use crate::partition::backlog::Begun;
use crate::partition::failed_batches::Boundary;
use crate::partition::{AppendError, PartitionRef};
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::Broker;

/// To the coordinator of the transactional id.
pub(crate) const VERIFY_TRANSACTION: LeaderRpc<VerifyRequest, Result<(), TransactionError>> =
    Rpc::binary_with_exact_response(RpcId::VerifyTransaction);

pub(crate) struct VerifyRequest {
    /// The partition that is written to.
    group: GroupId,
    producer: Producer,
    adds: bool,
    transactional_id: String,
}

crate::wire_struct!(VerifyRequest { group, producer, adds, transactional_id });

impl Wire for Result<(), TransactionError> {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.map_or_else(|error| error as u8, |()| 0));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.read::<u8>()? {
            0 => Ok(()),
            number => Err(TransactionError::from_number(number)),
        })
    }
}

/// The transaction to which a request says that it belongs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    pub transactional_id: Arc<str>,
    /// The request adds the partition to the transaction. Older clients must have done that before.
    pub adds: bool,
}

/// Why a transactional write is refused.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum VerificationError {
    #[error(transparent)]
    Partition(#[from] AppendError),
    #[error(transparent)]
    Coordinator(#[from] TransactionError),
}

pub(crate) type VerifiedAppend = Result<Begun, VerificationError>;

/// The batches that wait for a coordinator, by group, producer id, epoch and claim. The memory for
/// requests limits them.
pub(crate) type Queues =
    RefCell<BTreeMap<(GroupId, i64, i16, Claim), Vec<(Batch, oneshot::Sender<VerifiedAppend>)>>>;

/// Appends a transactional batch as soon as its producer is verified. Its order among the batches of
/// that producer is fixed when this returns. Dropping the receiver withdraws it.
pub(crate) fn append(
    broker: &Broker,
    partition: &PartitionRef,
    claim: &Claim,
    batch: &Batch,
) -> oneshot::Receiver<VerifiedAppend> {
    let producer = Producer { id: batch.header.producer_id, epoch: batch.header.producer_epoch };
    let key =
        (partition.borrow().identity().owner.group, producer.id, producer.epoch, claim.clone());
    let (sender, receiver) = rt::oneshot();
    let mut queues = broker.inner.verification_queues.borrow_mut();
    if let Some(queue) = queues.get_mut(&key) {
        queue.push((batch.clone(), sender));
    } else if matches!(partition.borrow().ticket(producer), Ok(None)) {
        drop(sender.send(append_verified(broker, partition, claim, batch)));
    } else {
        queues.insert(key.clone(), vec![(batch.clone(), sender)]);
        let (shard, broker, partition) = (broker.shard(), broker.clone(), partition.clone());
        let verifying =
            async move {
                let verified = verify(&broker, &partition, &key.3, producer).await;
                let waiting =
                    broker.inner.verification_queues.borrow_mut().remove(&key).unwrap_or_default();
                for (batch, sender) in waiting {
                    if sender.is_closed()
                        || verified.as_ref().is_err_and(VerificationError::is_retriable)
                    {
                        broker.backlog().note_failure(key.0, Boundary::after(&batch.header));
                    }
                    if !sender.is_closed() {
                        drop(sender.send(
                            verified.clone().and_then(|()| {
                                append_verified(&broker, &partition, &key.3, &batch)
                            }),
                        ));
                    }
                }
            };
        shard.spawn(verifying).detach();
    }
    receiver
}

fn append_verified(
    broker: &Broker,
    partition: &PartitionRef,
    claim: &Claim,
    batch: &Batch,
) -> VerifiedAppend {
    let BatchHeader { producer_id: id, producer_epoch: epoch, .. } = batch.header;
    if claim.adds && partition.borrow().producers().status(id).is_none() {
        // With an epoch for each transaction, the first batch has sequence 0.
        partition.borrow_mut().expect_sequence_zero(Producer { id, epoch });
    }
    Ok(broker.backlog().append(partition, batch)?)
}

/// Succeeds when the producer may write to this partition in its transaction.
pub(crate) async fn verify(
    broker: &Broker,
    partition: &PartitionRef,
    claim: &Claim,
    producer: Producer,
) -> Result<(), VerificationError> {
    let (id, group) = (&*claim.transactional_id, partition.borrow().identity().owner.group);
    // The marker of the previous transaction often arrives after the first ticket was taken.
    loop {
        if partition.borrow().may_lack_marker_of(producer.id) {
            lost_markers::settle(broker, std::slice::from_ref(partition)).await;
            if partition.borrow().may_lack_marker_of(producer.id) {
                return Err(TransactionError::Unavailable.into());
            }
        }
        let Some(ticket) = partition.borrow().ticket(producer)? else { return Ok(()) };
        if id.is_empty() {
            return Err(TransactionError::InvalidId.into());
        }
        let (home, _) = home_of(&broker.image(), TRANSACTIONS_TOPIC, id)
            .ok_or(TransactionError::Unavailable)?;
        let request =
            VerifyRequest { group, producer, adds: claim.adds, transactional_id: id.to_owned() };
        VERIFY_TRANSACTION
            .send(broker, home, &request)
            .await
            .unwrap_or(Err(TransactionError::Unavailable))?;
        partition.borrow_mut().mark_verified(producer, ticket);
    }
}

/// Runs on the shard of the coordinator, whose partition is `home`.
pub(crate) async fn respond(
    broker: &Broker,
    home: &PartitionRef,
    request: VerifyRequest,
) -> Result<(), TransactionError> {
    let VerifyRequest { group, producer, adds, transactional_id: id } = request;
    let number = home.borrow().identity().partition;
    // This shard must know the partition, or it would later take it for deleted and write no marker.
    let named =
        broker.image().partition_by_group(group).map(|it| (it.topic.name.to_string(), it.number));
    let partitions = vec![named.ok_or(TransactionError::Unavailable)?];
    broker
        .transactions()
        .add_or_verify(number, Addition { id, producer, partitions, verify_only: !adds })
        .await
}

impl VerificationError {
    /// Whether the producer will send the same batch again.
    fn is_retriable(&self) -> bool {
        match self {
            VerificationError::Partition(error) => error.code().is_retriable(),
            VerificationError::Coordinator(_) => self.is_undecided(),
        }
    }

    /// Whether the coordinator could not decide, so that the client will try again.
    pub(crate) fn is_undecided(&self) -> bool {
        use TransactionError::*;
        matches!(
            self,
            VerificationError::Coordinator(NotCoordinator | Loading | Unavailable | Concurrent)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        let request = VerifyRequest {
            group: GroupId(7),
            producer: Producer { id: 5, epoch: 2 },
            adds: true,
            transactional_id: "tx".to_owned(),
        };
        VERIFY_TRANSACTION
            .request
            .assert_bytes(&request, "0700000000000000 0500000000000000 0200 01 02000000 7478");
        VERIFY_TRANSACTION.response.assert_bytes(&Ok(()), "00");
        VERIFY_TRANSACTION.response.assert_bytes(&Err(TransactionError::Loading), "02");
        assert!(matches!(
            VERIFY_TRANSACTION.response.read("ff"),
            Ok(Err(TransactionError::Unavailable))
        ));
        assert!(
            VERIFY_TRANSACTION.response.read("").is_err()
                && VERIFY_TRANSACTION.response.read("00 00").is_err()
        );
    }
}
