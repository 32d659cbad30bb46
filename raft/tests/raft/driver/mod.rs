//! Tests of the group driver as a state machine: drivers over logs and links in memory.

mod catch_up;
mod harness;
mod leaders;
mod limits;
mod membership;
mod quiescence;
mod random;
mod scenarios;
mod snapshots;
mod traps;
