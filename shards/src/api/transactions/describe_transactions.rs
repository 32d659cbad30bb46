//! DescribeTransactions (key 65), version 0. KIP-664.
//!
//! Departure: a transactional id that is named twice has one response.

use coordinators::by_topic;
use coordinators::transactions::Transaction;
use indexmap::IndexSet;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use net::ErrorCode;

use super::{code, on_coordinator};
use crate::api::names::{text, topic_name};
use crate::shard::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut response = DescribeTransactionsResponse::default();
    for id in request.transactional_ids.into_iter().collect::<IndexSet<_>>() {
        let describe = async |broker: Broker, home, id: String| {
            broker.transactions().describe(home, &id).await
        };
        let refused = |error: ErrorCode| TransactionState::default().with_error_code(error.code());
        let state = match on_coordinator(broker, &id, describe).await {
            Ok(Some(transaction)) => shown(transaction),
            Ok(None) => refused(ErrorCode::TransactionalIdNotFound),
            Err(error) => refused(code(error, true)),
        };
        response.transaction_states.push(state.with_transactional_id(id));
    }
    response
}

fn shown(transaction: Transaction) -> TransactionState {
    let topics = by_topic(transaction.partitions).into_iter().map(|(topic, numbers)| {
        TopicData::default().with_topic(topic_name(&topic)).with_partitions(numbers)
    });
    TransactionState::default()
        .with_transaction_state(text(&transaction.state.name()))
        .with_transaction_timeout_ms(transaction.timeout_ms)
        .with_transaction_start_time_ms(transaction.started_ms)
        .with_producer_id(transaction.producer.id.into())
        .with_producer_epoch(transaction.producer.epoch)
        .with_topics(topics.collect())
}
