//! The tests of Raft groups, their driver and their frames, in one program.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod cluster;
mod driver;
mod groups;
mod transport;
