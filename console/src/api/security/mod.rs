//! Users, ACLs and quotas.
//!
//! Kafka's requests do all the work, and any node answers them.

pub mod acls;
pub mod quotas;
pub mod users;
