//! What the cluster does about replicas that are corrupt or lost: by itself, or when an operator accepts the loss.
//!
//! The metadata do not know which replicas are healthy, so every decision begins with a query of their states.

pub(crate) mod failed_reads;
pub(crate) mod outcomes;
pub mod replacement;
pub(crate) mod rereplication;
pub(crate) mod unclean_recovery;
