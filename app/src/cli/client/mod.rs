//! How commands talk to a running broker: connections, credentials and HTTP.

pub mod connect;
pub mod credentials;
pub mod http;
pub mod profiles;
pub mod target;
