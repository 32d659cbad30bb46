//! Lists, describes and aborts transactions. Each function takes the broker that coordinates them.

use client::{checked, text, with_retries, Cluster};
pub use kafka_protocol::messages::describe_transactions_response::TransactionState as Described;
use kafka_protocol::messages::list_transactions_response::TransactionState as Listed;
use kafka_protocol::messages::{
    DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
};

use crate::only;

pub const ONGOING: &str = "Ongoing";

/// Those in one of these states, or all if none is named.
pub async fn list<C: Cluster>(
    cluster: &C,
    broker: i32,
    states: &[&str],
) -> Result<Vec<Listed>, C::Error> {
    let attempt = async || {
        let request = ListTransactionsRequest::default()
            .with_state_filters(states.iter().copied().map(text).collect());
        let response = cluster.request(Some(broker), request).await?;
        checked(&format!("transactions of broker {broker}"), response.error_code, None)?;
        Ok(response.transaction_states)
    };
    with_retries(cluster, attempt).await
}

/// Each has its own error code.
pub async fn describe_all<C: Cluster>(
    cluster: &C,
    broker: i32,
    ids: &[&str],
) -> Result<Vec<Described>, C::Error> {
    let request = DescribeTransactionsRequest::default()
        .with_transactional_ids(ids.iter().copied().map(text).collect());
    Ok(cluster.request(Some(broker), request).await?.transaction_states)
}

pub async fn describe<C: Cluster>(
    cluster: &C,
    broker: i32,
    id: &str,
) -> Result<Described, C::Error> {
    let what = format!("transactional id `{id}`");
    let found = only(&what, describe_all(cluster, broker, &[id]).await?)?;
    Ok(checked(&what, found.error_code, None).map(|()| found)?)
}

/// Takes the id over as a new instance of its producer would, which aborts its transaction.
pub async fn fence<C: Cluster>(
    cluster: &C,
    broker: i32,
    found: &Described,
) -> Result<(), C::Error> {
    let attempt = async || {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(found.transactional_id.clone()))
            .with_transaction_timeout_ms(found.transaction_timeout_ms);
        let code = cluster.request(Some(broker), request).await?.error_code;
        Ok(checked(&format!("transactional id `{}`", found.transactional_id.0), code, None)?)
    };
    with_retries(cluster, attempt).await
}
