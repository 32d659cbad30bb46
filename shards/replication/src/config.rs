//! Limits of the connections between nodes: times, sizes, counts.
//!
//! There is a limit for everything that another node may send and for everything that waits for
//! one. The defaults suit nodes within one datacentre, and leave room for longer round trips.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use security::tls::NodeTls;
use security::Reloadable;

use crate::ids::Identity;

/// The longest body of an RPC, and of its response.
pub const RPC_MAX_BYTES: usize = 1 << 20;
/// The same for kinds of [`BULK_KINDS`] and above.
pub const BULK_MAX_BYTES: usize = 16 << 20;
/// RPCs of this kind and above may transfer much data, and so use a separate connection.
pub const BULK_KINDS: u16 = 0x8000;
/// The longest request or response during the formation of a cluster.
pub(crate) const FORMATION_MAX_BYTES: usize = 64 << 10;
/// The longest one-way message.
pub const ONE_WAY_MAX_BYTES: usize = 256 << 10;

/// The identity of this node, and where and how it accepts connections.
#[derive(Debug, Clone)]
pub struct Config {
    pub identity: Identity,
    /// The Raft port. Every shard listens on it with SO_REUSEPORT, so it cannot be 0, and the
    /// caller must make sure that no other process uses it.
    pub bind: SocketAddr,
    /// Further addresses of that port.
    pub more_addrs: Vec<IpAddr>,
    pub limits: Limits,
    /// None: connections are neither encrypted nor authenticated. Otherwise its mode says which are.
    pub tls: Option<Reloadable<NodeTls>>,
}

impl Config {
    pub fn new(identity: Identity, bind: SocketAddr) -> Config {
        Config { identity, bind, more_addrs: Vec::new(), limits: Limits::default(), tls: None }
    }
}

/// Limits of the connections of one shard.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The time for a handshake, from the TCP connection to the response.
    pub handshake: Duration,
    /// Unfinished handshakes. One more closes the oldest.
    pub handshakes_max: usize,
    /// Connections that peers have opened to this shard.
    pub connections_max: usize,
    /// The time to connect to one address.
    pub connect: Duration,
    /// The shortest and the longest pause before another attempt to connect.
    pub redial_min: Duration,
    pub redial_max: Duration,
    /// The longest pause between two frames on a heartbeat connection.
    pub beat_every: Duration,
    /// A peer is declared silent if nothing arrives from it for this time.
    pub silent_after: Duration,
    /// The same for all other connections. Silence closes only the connection, and says nothing
    /// about the peer.
    pub ping_every: Duration,
    pub idle_max: Duration,
    /// A frame with messages between replicas. The longest batch must fit.
    pub raft_frame_max_bytes: usize,
    /// Messages that wait for one connection. A longer message is accepted if nothing else waits.
    pub queue_max_bytes: usize,
    /// The size of one write.
    pub write_max_bytes: usize,
    /// Appends whose payloads are read back from the log at the same time, for all peers of the shard.
    pub payload_reads_max: u64,
    /// Concurrent requests of one connection.
    pub rpcs_max: u64,
    pub bulk_rpcs_max: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            handshake: Duration::from_secs(5),
            handshakes_max: 64,
            connections_max: 1024,
            connect: Duration::from_secs(2),
            redial_min: Duration::from_millis(10),
            redial_max: Duration::from_millis(500),
            beat_every: Duration::from_millis(100),
            silent_after: Duration::from_millis(1200),
            ping_every: Duration::from_secs(5),
            idle_max: Duration::from_secs(20),
            raft_frame_max_bytes: 128 << 20,
            queue_max_bytes: 32 << 20,
            write_max_bytes: 1 << 20,
            payload_reads_max: 8,
            rpcs_max: 256,
            bulk_rpcs_max: 8,
        }
    }
}
