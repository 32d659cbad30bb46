//! The tests of the write-ahead log, in one program.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod behaviour;
mod budget;
mod common;
mod layout;
mod loss;
mod power_cut;
mod real;
mod rot;
mod space;
