//! The tests of the wire protocol, in one program. Those that count allocations have their own.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod common;
mod conformance;
mod connection;
mod windows;
