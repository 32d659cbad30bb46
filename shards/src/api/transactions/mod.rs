//! APIs of transactions, one file each.
//!
//! A transactional id belongs to a partition of `__transaction_state`. Handlers send the request to
//! the shard that owns that partition, and map its errors. They run on the shard of the connection.

pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod describe_transactions;
pub(crate) mod end_txn;
pub(crate) mod init_producer_id;
pub(crate) mod list_transactions;
pub(crate) mod txn_offset_commit;
pub(crate) mod write_txn_markers;

use std::sync::Arc;

use coordinators::transactions::runtime::Addition;
use coordinators::transactions::{Producer, TopicPartition, TransactionError, TRANSACTIONS_TOPIC};
use net::state_limits::Claimant;
use net::ErrorCode;

use crate::partition::AppendError;
use crate::shard::coordination::leader_rpc::home_of;
use crate::shard::coordination::verification::VerificationError;
use crate::shard::Broker;

/// Ends a transaction as its timeout would. The caller has checked the ACLs.
///
/// No request of Kafka can do this: none names a transaction, so a late one would hit the next.
pub async fn abort(broker: &Broker, id: &str, started_ms: Option<i64>) -> Result<(), ErrorCode> {
    let aborting = async move |broker: Broker, home, id: String| {
        broker.transactions().abort(home, &id, started_ms).await
    };
    on_coordinator(broker, id, aborting).await.map_err(|error| match error {
        TransactionError::UnknownProducer => ErrorCode::TransactionalIdNotFound,
        error => code(error, true),
    })
}

/// Runs `call` on the shard of a transactional id, with the number of its partition and the id.
async fn on_coordinator<T: Send + 'static>(
    broker: &Broker,
    id: &str,
    call: impl AsyncFnOnce(Broker, i32, String) -> Result<T, TransactionError> + Send + 'static,
) -> Result<T, TransactionError> {
    if id.is_empty() {
        return Err(TransactionError::InvalidId);
    }
    // Without the topic there are no transactions; FindCoordinator creates it.
    let (group, number) =
        home_of(&broker.image(), TRANSACTIONS_TOPIC, id).ok_or(TransactionError::NotCoordinator)?;
    let id = id.to_owned();
    broker.call(broker.shard_of(group), async move |broker| call(broker, number, id).await).await
}

async fn add(
    broker: &Broker,
    (id, producer): (&str, Producer),
    partitions: Vec<TopicPartition>,
    verify_only: bool,
) -> Result<(), TransactionError> {
    if !verify_only && !has_space_for(broker, producer, &partitions).await {
        // The client tries again until producers have expired.
        return Err(TransactionError::Unavailable);
    }
    let adding = async move |broker: Broker, home, id| {
        broker.transactions().add(home, Addition { id, producer, partitions, verify_only }).await
    };
    on_coordinator(broker, id, adding).await
}

/// Each partition remembers the producer of a marker, also without any records. Near `producers_max`, only
/// the replicas on this node that do not know the producer yet count.
async fn has_space_for(broker: &Broker, producer: Producer, partitions: &[TopicPartition]) -> bool {
    let (state_limit, image) = (&broker.state_limits().producers, broker.image());
    if state_limit.used() + partitions.len() as u64 <= state_limit.max() {
        return true;
    }
    let group =
        |(topic, number): &TopicPartition| Some(image.topic(topic)?.partition(*number)?.group);
    let groups: Arc<[_]> = partitions.iter().filter_map(group).collect();
    let unaware = broker.call_all(move |broker| {
        let replicas = groups.iter().filter_map(|group| broker.partition(*group));
        std::future::ready(
            replicas.filter(|it| it.borrow().producers().status(producer.id).is_none()).count(),
        )
    });
    let holder = state_limit.holders().of_producer(producer.id);
    state_limit.admits_for(unaware.await.into_iter().sum(), Claimant::Known, holder.as_ref())
}

/// `knows_fenced`: the version of the request has PRODUCER_FENCED (KIP-588).
fn code(error: TransactionError, knows_fenced: bool) -> ErrorCode {
    use TransactionError as E;
    match error {
        E::NotCoordinator => ErrorCode::NotCoordinator,
        E::Loading => ErrorCode::CoordinatorLoadInProgress,
        E::Unavailable => ErrorCode::CoordinatorNotAvailable,
        E::InvalidId => ErrorCode::InvalidRequest,
        E::UnknownProducer => ErrorCode::InvalidProducerIdMapping,
        E::Fenced if knows_fenced => ErrorCode::ProducerFenced,
        E::Fenced => ErrorCode::InvalidProducerEpoch,
        E::Concurrent => ErrorCode::ConcurrentTransactions,
        E::InvalidState => ErrorCode::InvalidTxnState,
        E::NotAdded => ErrorCode::TransactionAbortable,
        E::TooLarge => ErrorCode::UnknownServerError,
        E::NodeIsFull => ErrorCode::PolicyViolation,
    }
}

/// The code of a write that was not verified. `knows_abortable`: its version has TRANSACTION_ABORTABLE.
pub(super) fn verification_error_code(
    error: &VerificationError,
    knows_abortable: bool,
) -> ErrorCode {
    match error {
        VerificationError::Partition(AppendError::FencedProducer) => {
            ErrorCode::InvalidProducerEpoch
        }
        VerificationError::Partition(_) => ErrorCode::NotCoordinator,
        VerificationError::Coordinator(TransactionError::NotAdded) if !knows_abortable => {
            ErrorCode::InvalidTxnState
        }
        VerificationError::Coordinator(error) => code(*error, false),
    }
}
