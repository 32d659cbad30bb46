//! EndTxn (key 26), versions 0 to 5. KIP-98, KIP-588 (PRODUCER_FENCED, 2), KIP-890 (a new epoch after
//! each transaction, 5).
//!
//! It gets a response when the decision is committed. Consumers see the records when the markers are.

use coordinators::transactions::Producer;
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};
use net::builder::Marker;

use super::{code, on_coordinator};
use crate::shard::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    version: i16,
    request: EndTxnRequest,
) -> EndTxnResponse {
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let (marker, bumps) =
        (if request.committed { Marker::Commit } else { Marker::Abort }, version >= 5);
    let end = async move |broker: Broker, home, id: String| {
        broker.transactions().end(home, (&id, producer), marker, bumps).await
    };
    let response = EndTxnResponse::default();
    match on_coordinator(broker, &request.transactional_id, end).await {
        Ok(next) if bumps => {
            response.with_producer_id(next.id.into()).with_producer_epoch(next.epoch)
        }
        Ok(_) => response,
        Err(error) => response.with_error_code(code(error, version >= 2).code()),
    }
}
