//! The serving side of an RPC: the table in which a feature lists its handlers.
//!
//! A handler gets the decoded request, and returns the response, or `None` to reject the request.
//! Its future is dropped when the sender's timeout expires or the connection closes.

use bytes::Bytes;
use net::LocalFuture;

use super::{Rpc, RpcId};
use crate::shard::Broker;

/// A handler with the decoding and the encoding around it. [`crate::rpcs`] makes these.
#[derive(Clone, Copy)]
pub struct RpcHandler {
    pub id: RpcId,
    pub shard: Responder,
    pub respond: fn(Broker, Bytes) -> LocalFuture<Option<Bytes>>,
}

/// The shards that respond to an RPC.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Responder {
    Any,
    Meta,
}

/// What [`crate::rpcs`] does before and after a handler. `None` rejects the request.
pub trait Serve {
    /// What the handler gets.
    type Request;
    type Response;

    fn decode_request(&self, broker: &Broker, request: Bytes) -> Option<Self::Request>;

    fn encode_response(&self, response: &Self::Response) -> Option<Bytes>;
}

impl<Q, R> Serve for Rpc<Q, R> {
    type Request = Q;
    type Response = R;

    fn decode_request(&self, _: &Broker, request: Bytes) -> Option<Q> {
        (self.request.decode)(request).ok()
    }

    fn encode_response(&self, response: &R) -> Option<Bytes> {
        (self.response.encode)(response).ok()
    }
}

/// A table of [`RpcHandler`]s. Each row has an [`Rpc`], its [`Responder`] and a pattern for its request:
/// `rpcs! { broker; REPLICA_STATES, Any, groups => respond(&broker, groups).await; }`.
#[macro_export]
macro_rules! rpcs {
    ($broker:ident; $($rpc:path, $shard:ident, $request:pat => $response:expr;)*) => {
        const { &[$($crate::shard::rpc::RpcHandler {
            id: $rpc.id,
            shard: $crate::shard::rpc::Responder::$shard,
            respond: |$broker, request| Box::pin(async move {
                let $request = $crate::shard::rpc::Serve::decode_request(&$rpc, &$broker, request)?;
                let response: Option<_> = $response;
                $crate::shard::rpc::Serve::encode_response(&$rpc, &response?)
            }),
        }),*] }
    };
}
