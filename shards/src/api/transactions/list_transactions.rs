//! ListTransactions (key 66), versions 0 to 2. KIP-664, KIP-994 (duration, 1), KIP-1152 (pattern, 2).
//!
//! A broker lists the transactional ids that it coordinates.

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinators::pattern::Pattern;
use coordinators::transactions::{State, Transaction};
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use net::ErrorCode;

use super::code;
use crate::api::names::text;
use crate::shard::Broker;

/// States that Kafka has in memory only. A filter may name them.
const PASSING_STATES: [&str; 2] = ["PrepareEpochFence", "Dead"];

pub(crate) async fn handle(
    broker: &Broker,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let (names, filters) = (State::ALL.map(State::name), &request.state_filters);
    let states = names
        .each_ref()
        .map(|name| filters.is_empty() || filters.iter().any(|it| it.as_str() == name));
    let is_known =
        |filter: &str| names.iter().any(|name| name == filter) || PASSING_STATES.contains(&filter);
    let mut response = ListTransactionsResponse::default()
        .with_unknown_state_filters(filters.iter().filter(|it| !is_known(it)).cloned().collect());
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let (now_ms, duration_ms) = (broker.shard().wall_ms(), request.duration_filter);
    let expression = request.transactional_id_pattern.filter(|it| !it.is_empty());
    // Each shard compiles the pattern, so that a request that waits for a shard holds only its text.
    let list = Arc::new(move |broker: Broker| {
        let compile = |text| Pattern::new(text).ok_or(ErrorCode::InvalidRegularExpression);
        let pattern = expression.as_deref().map(compile).transpose()?;
        let select = |id: &str, known: &Transaction| {
            let is_wanted = states[known.state as usize]
                && (producers.is_empty() || producers.contains(&known.producer.id))
                && (duration_ms < 0 || now_ms - known.started_ms > duration_ms)
                && pattern.as_ref().is_none_or(|pattern| pattern.matches(id));
            is_wanted.then(|| {
                TransactionState::default()
                    .with_transactional_id(text(id).into())
                    .with_producer_id(known.producer.id.into())
                    .with_transaction_state(text(&known.state.name()))
            })
        };
        broker.transactions().list(select).map_err(|error| code(error, true))
    });
    for listed in broker.call_all(move |broker| std::future::ready(list(broker))).await {
        match listed {
            Ok(listed) => response.transaction_states.extend(listed),
            Err(error) => return ListTransactionsResponse::default().with_error_code(error.code()),
        }
    }
    response
}
