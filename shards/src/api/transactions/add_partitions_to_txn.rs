//! AddPartitionsToTxn (key 24), versions 0 to 5. KIP-98, KIP-588 (PRODUCER_FENCED, 2), KIP-890 (several
//! transactions, and `verify_only`, 4).
//!
//! Either all partitions are added or none. Our own brokers do not use this API (`shard/coordination/verification.rs`).

use coordinators::transactions::{Producer, TransactionError};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use net::ErrorCode;

use super::{add, code};
use crate::api::groups::exists;
use crate::shard::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    version: i16,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let mut response = AddPartitionsToTxnResponse::default();
    if version < 4 {
        let only = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(request.v3_and_below_transactional_id)
            .with_producer_id(request.v3_and_below_producer_id)
            .with_producer_epoch(request.v3_and_below_producer_epoch)
            .with_topics(request.v3_and_below_topics);
        response.results_by_topic_v3_and_below = one(broker, version, &only).await;
    }
    // Each addition writes the whole transaction again, so an id that is named many times has one response.
    let mut known = std::collections::BTreeSet::new();
    for transaction in request.transactions {
        if !known.insert(transaction.transactional_id.clone()) {
            continue;
        }
        let result = AddPartitionsToTxnResult::default()
            .with_topic_results(one(broker, version, &transaction).await);
        response
            .results_by_transaction
            .push(result.with_transactional_id(transaction.transactional_id));
    }
    response
}

async fn one(
    broker: &Broker,
    version: i16,
    request: &AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let (image, holder) = (broker.image(), (request.transactional_id.as_str(), producer));
    let all = || {
        request
            .topics
            .iter()
            .flat_map(|it| it.partitions.iter().map(|number| (it.name.to_string(), *number)))
    };
    let outcome = match all().all(|(topic, number)| exists(&image, &topic, number)) {
        true => Some(add(broker, holder, all().collect(), request.verify_only).await),
        false => None,
    };
    let mut results = Vec::new();
    for topic in &request.topics {
        let mut result = AddPartitionsToTxnTopicResult::default().with_name(topic.name.clone());
        for &number in &topic.partitions {
            let own = match outcome {
                Some(Err(TransactionError::NotAdded)) => {
                    Some(add(broker, holder, vec![(topic.name.to_string(), number)], true).await)
                }
                outcome => outcome,
            };
            let error = match own {
                Some(own) => own.err().map_or(ErrorCode::None, |error| code(error, version >= 2)),
                None if exists(&image, &topic.name, number) => ErrorCode::OperationNotAttempted,
                None => ErrorCode::UnknownTopicOrPartition,
            };
            result.results_by_partition.push(
                AddPartitionsToTxnPartitionResult::default()
                    .with_partition_index(number)
                    .with_partition_error_code(error.code()),
            );
        }
        results.push(result);
    }
    results
}
