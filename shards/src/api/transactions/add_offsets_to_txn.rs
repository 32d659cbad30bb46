//! AddOffsetsToTxn (key 25), versions 0 to 4. KIP-98, KIP-588 (PRODUCER_FENCED, 2).
//!
//! It adds the group's partition of `__consumer_offsets`, and creates that topic if it is missing.

use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::transactions::{Producer, TransactionError};
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::{add, code};
use crate::api::groups::find_coordinator::ensure_topic;
use crate::shard::coordination::leader_rpc::home_of;
use crate::shard::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    version: i16,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    ensure_topic(broker, OFFSETS_TOPIC).await;
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let outcome = match home_of(&broker.image(), OFFSETS_TOPIC, &request.group_id) {
        Some((_, number)) => {
            add(
                broker,
                (&request.transactional_id, producer),
                vec![(OFFSETS_TOPIC.to_owned(), number)],
                false,
            )
            .await
        }
        None => Err(TransactionError::Unavailable),
    };
    AddOffsetsToTxnResponse::default()
        .with_error_code(outcome.err().map_or(0, |error| code(error, version >= 2).code()))
}
