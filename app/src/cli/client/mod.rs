//! How commands talk to a running broker: connections, credentials and HTTP.

pub(super) mod connect;
pub(super) mod credentials;
pub(super) mod http;
pub(super) mod profiles;
pub(super) mod target;
