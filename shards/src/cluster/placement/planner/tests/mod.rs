//! The planner's goals, and its rules on random clusters.

mod balancer;
mod rebalance;
