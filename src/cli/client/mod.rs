//! How commands talk to a running broker: connections, credentials, coordinators and HTTP.

pub mod connect;
pub mod coordinator;
pub mod credentials;
pub mod http;
pub mod profiles;
pub mod target;
