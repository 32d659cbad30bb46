//! RPCs between nodes: how one is declared, sent and served. On any shard.
//!
//! An RPC has an entry in [`RpcId`], and a constant of type [`Rpc`] that ties the entry to the types
//! of its request and response. Its sender uses the methods of that constant, and a feature lists its
//! handler in [`crate::rpcs`]. Neither sees the number or the encoding.
//!
//! A node rejects an RPC that it does not know, and a request that it cannot decode. A later release
//! may add fields to a message, but never changes one. Rate limits and retries are the sender's job.

mod handler;
mod one_way;
mod table;
#[cfg(test)]
mod tests;
mod wire;

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use metadata::NodeId;
use replication::{Network, Place, RpcTransportError};
use rt::ShardId;
use serde::de::DeserializeOwned;
use serde::Serialize;

use super::{Broker, META_SHARD};
pub use handler::{Responder, RpcHandler, Serve};
pub(crate) use one_way::OneWay;
pub(crate) use table::OneWayId;
pub use table::RpcId;
pub use wire::{Chunks, Malformed, Reader, Wire};
pub(crate) use wire::{Trailing, Uncounted};

/// An RPC with requests of type `Q` and responses of type `R`. `To` says who receives it.
pub struct Rpc<Q, R, To = ToNode> {
    pub id: RpcId,
    pub(crate) request: Codec<Q>,
    pub(crate) response: Codec<R>,
    to: PhantomData<To>,
}

/// The sender names the node. See [`crate::shard::leader_rpc::LeaderRpc`] for the other choice.
pub struct ToNode;

/// Converts between a value and a whole message.
pub(crate) struct Codec<T> {
    pub encode: fn(&T) -> Result<Bytes, Malformed>,
    pub decode: fn(Bytes) -> Result<T, Malformed>,
}

/// Why an RPC has no response.
#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    #[error(transparent)]
    Transport(#[from] RpcTransportError),
    /// The request may have been executed.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

impl<Q, R, To> Rpc<Q, R, To> {
    /// Both messages have the layout of their [`Wire`]. Bytes after the last field are ignored.
    pub const fn binary(id: RpcId) -> Self
    where
        Q: Wire,
        R: Wire,
    {
        Rpc { id, request: Codec::binary(), response: Codec::binary(), to: PhantomData }
    }

    /// The same, but a response with bytes after its last field is malformed.
    pub(crate) const fn binary_with_exact_response(id: RpcId) -> Self
    where
        Q: Wire,
        R: Wire,
    {
        Rpc { id, request: Codec::binary(), response: Codec::exact(), to: PhantomData }
    }

    pub const fn json(id: RpcId) -> Self
    where
        Q: Serialize + DeserializeOwned,
        R: Serialize + DeserializeOwned,
    {
        Rpc { id, request: Codec::json(), response: Codec::json(), to: PhantomData }
    }

    pub(crate) const fn protobuf(id: RpcId) -> Self
    where
        Q: prost::Message + Default,
        R: prost::Message + Default,
    {
        Rpc { id, request: Codec::protobuf(), response: Codec::protobuf(), to: PhantomData }
    }
}

impl<Q, R> Rpc<Q, R> {
    /// Sends the request to a shard of another node.
    pub async fn send(
        &self,
        network: &Network,
        node: NodeId,
        place: Place,
        request: &Q,
        timeout: Duration,
    ) -> Result<R, RpcError> {
        let request = (self.request.encode)(request)?;
        let response = network.send_rpc(node, place, self.id as u16, request, timeout).await?;
        Ok((self.response.decode)(response)?)
    }

    /// Runs the handler on a shard of this node, without a timeout. None if it rejects the request.
    pub(crate) async fn send_to_self(
        &self,
        broker: &Broker,
        shard: ShardId,
        request: &Q,
    ) -> Option<R> {
        let request = (self.request.encode)(request).ok()?;
        (self.response.decode)(serve_here(broker, shard, self.id, request).await?).ok()
    }

    /// Sends the request to shard 0 of any node, which may be this one or stand alone. None if the
    /// node does not respond in time, or rejects the request as older releases do.
    pub async fn send_to_node(
        &self,
        broker: &Broker,
        node: NodeId,
        request: &Q,
        timeout: Duration,
    ) -> Option<R> {
        if node == broker.node_id() {
            let responding = self.send_to_self(broker, META_SHARD, request);
            return broker.shard().timeout(timeout, responding).await.ok()?;
        }
        let network = broker.nodes().network()?;
        self.send(network, node, Place::Shard(META_SHARD), request, timeout).await.ok()
    }

    /// The same, but it does not wait for a node that is down.
    pub(crate) async fn send_if_alive(
        &self,
        broker: &Broker,
        node: NodeId,
        request: &Q,
        timeout: Duration,
    ) -> Option<R> {
        if !broker.nodes().is_alive(node) {
            return None;
        }
        self.send_to_node(broker, node, request, timeout).await
    }

    /// The same with all registered nodes at once.
    pub(crate) async fn send_to_all(
        &self,
        broker: &Broker,
        request: &Q,
        timeout: Duration,
    ) -> Vec<(NodeId, Option<R>)> {
        let one = async |node| (node, self.send_if_alive(broker, node, request, timeout).await);
        rt::join_all(Vec::from_iter(broker.image().brokers().map(|node| one(node.id)))).await
    }
}

/// Runs the handler of an RPC on a shard of this node.
pub(crate) async fn serve_here(
    broker: &Broker,
    shard: ShardId,
    id: RpcId,
    request: Bytes,
) -> Option<Bytes> {
    let serve = async move |broker: Broker| {
        let handler = broker.features().handler(id as u16)?;
        (handler.respond)(broker, request).await
    };
    broker.call(shard, serve).await
}

/// Tells an operator why the part of a node is missing from a result.
pub(crate) fn silence(node: NodeId) -> String {
    format!("Node {node} has not responded, or runs an older release.")
}

impl<T> Codec<T> {
    const fn binary() -> Self
    where
        T: Wire,
    {
        Codec { encode: |value| Ok(value.to_bytes()), decode: |bytes| Reader::new(&bytes).read() }
    }

    const fn exact() -> Self
    where
        T: Wire,
    {
        Codec {
            encode: |value| Ok(value.to_bytes()),
            decode: |bytes| {
                let mut reader = Reader::new(&bytes);
                let value = reader.read()?;
                reader.fields().end()?;
                Ok(value)
            },
        }
    }

    const fn json() -> Self
    where
        T: Serialize + DeserializeOwned,
    {
        Codec {
            encode: |value| Ok(serde_json::to_vec(value).map_err(|_| Malformed::Value)?.into()),
            decode: |bytes| serde_json::from_slice(&bytes).map_err(|_| Malformed::Value),
        }
    }

    const fn protobuf() -> Self
    where
        T: prost::Message + Default,
    {
        Codec {
            encode: |value| Ok(value.encode_to_vec().into()),
            decode: |bytes| T::decode(bytes).map_err(|_| Malformed::Value),
        }
    }
}
