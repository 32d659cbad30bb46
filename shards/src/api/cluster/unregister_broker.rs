//! UnregisterBroker (key 64), version 0. KIP-500.
//!
//! Departure: a broker cannot be unregistered while it is alive, or while a partition would have no majority
//! without it. The replicas that it had are filled anew on the next broker with its id.

use kafka_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use kafka_protocol::messages::unregister_broker_response::UnregisterBrokerResponse;
use metadata::{MetaError, NodeId, SubmitError};
use net::ErrorCode;

use crate::api::admin::Admin;
use crate::api::errors::Refusal;
use crate::cluster::replica_recovery::replacement::ReplaceError;

pub(crate) async fn handle<A: Admin>(
    admin: &A,
    request: &UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let response = UnregisterBrokerResponse::default().with_error_message(None);
    match unregister(admin, NodeId(request.broker_id.0)).await {
        Ok(()) => response,
        Err(refusal) => {
            response.with_error_code(refusal.code.code()).with_error_message(refusal.text())
        }
    }
}

async fn unregister<A: Admin>(admin: &A, node: NodeId) -> Result<(), Refusal> {
    let unknown = || {
        let message = format!("Broker ID {node} is not currently registered");
        Refusal::new(ErrorCode::BrokerIdNotRegistered, message)
    };
    if admin.image().broker(node).is_none() && admin.image().member(node).is_none() {
        return Err(unknown());
    }
    if admin.is_alive(node) {
        let message = format!("Broker {node} is alive; stop it before you unregister it.");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    match admin.replace_node(node).await {
        Ok(()) => Ok(()),
        Err(ReplaceError::Submit(SubmitError::Refused(MetaError::UnknownBroker(_)))) => {
            Err(unknown())
        }
        Err(ReplaceError::Submit(error)) => Err(error.into()),
        Err(error) => Err(Refusal::new(ErrorCode::InvalidRequest, error.to_string())),
    }
}
