//! Connections between the nodes of a cluster.
//!
//! Owns: the Raft port, the handshake, the frames (FORMAT.md), and one [`Network`] per shard that
//! connects to the peers and reports whether they are up. Assumes: the broker knows the peers and
//! the node of each replica. Never does: decide about membership, or interpret the messages beyond
//! what it needs to deliver them.
//!
//! ```text
//! Network::start(&shard, config, formation)   every shard; `ask` works from here on
//! network.serve(cluster, groups, handlers)   every shard, once the cluster exists
//! groups.set_outbound(Rc::new(network))
//! network.set_peers(peers)                   one shard, whenever the members change
//! network.send_rpc(node, place, kind, body, timeout)
//! ```
//!
//! Between two nodes there are these connections, in each direction:
//!
//! | purpose   | connections | what for |
//! |---|---|---|
//! | formation | one per request | before the cluster exists |
//! | heartbeat | one, always | heartbeats, votes, one-way messages; shows whether the peer is up |
//! | raft      | one per pair of shards with common groups, but see `relays.rs` | appends, and their responses in the other direction |
//! | rpc, bulk | the same | requests; those that transfer much data have a separate connection |
//!
//! Every queue has a limit, and a connection that is too slow loses messages: Raft sends them
//! again, and a caller gets an error. Everything runs in the simulator of `rt`.

mod admission;
mod ask;
mod config;
mod conflicts;
mod connection;
mod dial;
mod foreign;
pub mod frame;
mod groups;
mod handlers;
mod handshakes;
mod heartbeat;
pub mod hello;
mod ids;
mod inbound;
mod incarnations;
mod link;
mod liveness;
mod network;
mod outbound;
mod outbox;
mod peers;
mod raft_frame;
mod refusal;
mod relays;
mod round_trips;
mod rpc;
mod shard_messages;
mod stats;
mod wire;

pub use ask::{AskError, Reply};
pub use config::{Config, Limits, BULK_KINDS, BULK_MAX_BYTES, ONE_WAY_MAX_BYTES, RPC_MAX_BYTES};
pub use conflicts::{Conflict, ConflictKind};
pub use dial::ConnectError;
pub use foreign::Foreign;
pub use handlers::{
    Formation, Handlers, Handshake, LocalFuture, PeerChange, PeerEvent, RaftGroups,
};
pub use ids::{ClusterId, Identity, NodeUuid};
pub use network::Network;
pub use peers::Peer;
pub use refusal::{InvalidHandshake, Refusal};
pub use round_trips::RoundTrip;
pub use rpc::{Place, RpcTransportError};
pub use stats::{Snapshot, Traffic};
