//! The tests of replicated partitions over real logs, in one program.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod new_leader;
mod replicas;
