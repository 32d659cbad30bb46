//! Whole brokers in the simulator: virtual time, disks and networks, and one seed for each run.
//!
//! One program for all of them, so that the broker's generic code is compiled and linked once.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod cluster;
mod connection;
mod disk;
mod job;
#[path = "../broker/support/length.rs"]
mod length;
mod node;
mod seeds;
mod simulation;

#[global_allocator]
static ALLOCATOR: rt::Allocator = rt::Allocator;
