//! Nodes that talk to each other: in the simulator, with every fault that it has, and over real
//! sockets on the loopback interface.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod appends;
mod asking;
mod fakes;
mod handshake;
mod liveness;
mod real_groups;
mod rpc;
mod sockets;
mod support;
mod tls_modes;
