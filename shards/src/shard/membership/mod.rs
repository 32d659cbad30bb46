//! Changes of membership: nodes join and leave `__meta`, and replicas move between nodes.

pub mod draining;
pub(crate) mod growth;
pub(crate) mod members;
pub(crate) mod reassignments;
pub mod removal;
pub(crate) mod spread;
