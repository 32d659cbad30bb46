//! Nodes that find each other by gossip: SWIM over UDP, by foca. On shard 0.
//!
//! The settings of each node name at least one other, and the nodes tell each other of the rest. They also notice
//! when one of them is gone, in one datacentre within two seconds: a node that does not respond is asked through others
//! before it counts as lost.
//!
//! [`Gossip`] is a state machine without I/O: datagrams, calls and the time go in, [`Effects`] come out. [`run`]
//! drives it. Gossip only *finds* nodes. Who belongs to a cluster, and who forms it, is decided elsewhere, so a
//! datagram that is forged or repeated can delay a formation at most. `FORMAT.md` specifies the datagrams.

mod codec;
mod driver;
mod envelope;
mod gossip;
mod member;

#[cfg(test)]
mod tests;

pub use driver::{run, Options, View};
pub use gossip::{Effects, Gossip, Target, Timing, NODES_MAX};
pub use member::Member;
