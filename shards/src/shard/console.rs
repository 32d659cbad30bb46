//! Where the console plugs in. It is a crate above this one, and sets its hooks on every shard.
//!
//! Without them, its paths are unknown, and the calls of other nodes' consoles are refused.

use std::any::Any;

use bytes::Bytes;
use net::http::site::Site;
use net::LocalFuture;

use super::Broker;

/// The kinds of its calls between nodes: with short bodies, and with long ones.
pub const CALL: u16 = 16;
pub const BULK_CALL: u16 = 0x8006;

pub trait Hooks: Any {
    /// None if the path is not one of the console's.
    fn site(&self, broker: &Broker, path: &str) -> Option<Site>;

    /// Answers a call of another node, on shard 0. None refuses it.
    fn call(&self, broker: Broker, question: Bytes) -> LocalFuture<Option<Bytes>>;
}
