//! The tests of the runtime, in one program. Those that need a process to themselves have their own.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod conformance;
mod local;
mod scheduler;
mod shards;
mod simulator;
