//! InitProducerId (key 22), versions 0 to 5. KIP-98, KIP-360 (the expected epoch, 3), KIP-588
//! (PRODUCER_FENCED, 4).
//!
//! Without a transactional id any broker responds, with a new producer id.

use coordinators::transactions::{Producer, TransactionError};
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use net::state_limits::Claimant;
use net::ErrorCode;

use super::{code, on_coordinator};
use crate::shard::Broker;

/// The transactional id counts for this principal when ids must give way.
pub(crate) async fn handle(
    broker: &Broker,
    principal: &str,
    version: i16,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let outcome = init(broker, principal, version, request).await;
    let Producer { id, epoch } = outcome.unwrap_or(Producer { id: -1, epoch: -1 });
    InitProducerIdResponse::default()
        .with_error_code(outcome.err().map_or(0, ErrorCode::code))
        .with_producer_id(id.into())
        .with_producer_epoch(epoch)
}

async fn init(
    broker: &Broker,
    principal: &str,
    version: i16,
    request: InitProducerIdRequest,
) -> Result<Producer, ErrorCode> {
    let expected = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::InvalidRequest),
        (id, epoch) => Some(Producer { id, epoch }),
    };
    let Some(id) = &request.transactional_id else {
        let id = broker.new_producer_id().await.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
        return Ok(Producer { id, epoch: 0 });
    };
    let timeout_ms = request.transaction_timeout_ms;
    if !id.is_empty()
        && !(1..=broker.metadata().config().transaction_max_timeout_ms).contains(&timeout_ms)
    {
        return Err(ErrorCode::InvalidTransactionTimeout);
    }
    let principal = principal.to_owned();
    let init = async move |broker: Broker, home, id: String| {
        // The reserve beyond `producers_max` is for the ids that exist.
        let producers = &broker.state_limits().producers;
        let user = principal.strip_prefix("User:").filter(|user| *user != "ANONYMOUS");
        let holder = user.map(|user| producers.holders().named(user));
        let is_full = producers.used() >= producers.max();
        if is_full
            && broker.transactions().describe(home, &id).await?.is_none()
            && !producers.admits_for(1, Claimant::New, holder.as_ref())
        {
            return Err(TransactionError::Unavailable);
        }
        let producer =
            broker.transactions().init(home, (&id, &principal), timeout_ms, expected).await?;
        holder.iter().for_each(|holder| producers.holders().note_producer(producer.id, holder));
        Ok(producer)
    };
    on_coordinator(broker, id, init).await.map_err(|error| code(error, version >= 4))
}
