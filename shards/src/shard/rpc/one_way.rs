//! Messages to all other nodes that get no response, and can be lost.
//!
//! Every shard of a peer receives each one, in `node/node_requests.rs`. A node ignores messages and
//! trailing fields that it does not know.

use std::marker::PhantomData;

use bytes::Bytes;
use replication::Network;

use super::{Malformed, OneWayId, Reader, Wire};

/// A one-way message with content of type `T`.
pub(crate) struct OneWay<T> {
    id: OneWayId,
    content: PhantomData<fn(T) -> T>,
}

impl<T: Wire> OneWay<T> {
    pub(crate) const fn new(id: OneWayId) -> Self {
        OneWay { id, content: PhantomData }
    }

    /// # Panics
    /// If the content takes more than [`replication::ONE_WAY_MAX_BYTES`].
    pub(crate) fn broadcast(&self, network: &Network, content: &T) {
        let body = content.to_bytes();
        for node in network.peers() {
            network.send_one_way(node, self.id as u16, body.clone());
        }
    }

    /// The content of a message that has arrived. None if it is another message than this one.
    pub(crate) fn accept(&self, number: u16, body: &Bytes) -> Result<Option<T>, Malformed> {
        (number == self.id as u16).then(|| Reader::new(body).read()).transpose()
    }
}
