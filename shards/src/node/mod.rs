//! Puts a node together from the directories below: its start and stop, and what it serves to other nodes.

pub mod lifecycle;
mod node_requests;
mod rpcs;
