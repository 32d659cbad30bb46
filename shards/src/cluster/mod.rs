//! What keeps a cluster complete: changes of its membership, and the repair of damaged or lost replicas.

#[doc(hidden)]
pub mod balancer;
pub mod healing;
pub(crate) mod membership;
#[doc(hidden)]
pub mod node_tls;
pub(crate) mod placement;
pub(crate) mod profiles;
pub mod protection;
pub mod retention;
#[doc(hidden)]
pub mod stops;
pub(crate) mod throttle;
