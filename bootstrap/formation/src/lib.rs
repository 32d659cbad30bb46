//! Forms a cluster from a list of peers: exactly once, whatever the order of starts and crashes.
//!
//! A pure state machine, [`Formation`]: messages and ticks go in, [`Effects`] come out. It reads no
//! clock, draws no random number and does no I/O, so that tests can try every order of events.
//!
//! The steps: a new node sends a hello to its peers. If one of them belongs to the cluster already,
//! the node joins it. Otherwise the *gate* opens when a majority of the list is reachable and has
//! the same list of peers; the remaining nodes get one more second. If there is no list but only
//! addresses, all nodes must have found each other, because each of them may have found a part. Then the nodes agree by
//! single-decree Paxos on a cluster id and on the initial members with their UUIDs, and every
//! member starts with this result. `FORMAT.md` specifies the messages and the file with a node's
//! promises.

mod cluster;
mod codec;
mod config;
mod effects;
mod formation;
mod gate;
mod message;
mod named;
mod peers;
mod reports;
mod status;
mod stored;
mod voting;

#[cfg(test)]
mod tests;

pub use cluster::{Cluster, ClusterRef, Member};
pub use codec::DecodeError;
pub use config::{check_peers, Config, ConfigError, InitialMembers};
pub use effects::{Decision, Effects, Level, Line};
pub use formation::{Formation, Gaps, StartError, MEMORY_MS, TICK};
pub use gate::PeerState;
pub use message::{Body, Message, Replaces, Sender};
pub use named::{Named, NAMED_MIN};
pub use peers::{Address, Peer, PeerSet};
pub use status::{Phase, Status};
pub use stored::{Ballot, Stored};
