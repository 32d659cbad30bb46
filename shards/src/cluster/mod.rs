//! What keeps a cluster complete: changes of its membership, and the repair of corrupt or lost replicas.

pub mod balancer;
pub(crate) mod membership;
pub mod node_tls;
pub(crate) mod placement;
pub(crate) mod profiles;
pub mod protection;
pub(crate) mod replica_recovery;
pub mod retention;
pub mod stops;
pub(crate) mod throttle;
