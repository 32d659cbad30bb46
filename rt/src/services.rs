//! Service records of DNS (SRV): at which hosts and ports a service is found.

use std::time::Duration;

/// One place of a service. The host is a name, in lower case and without a dot at its end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Service {
    pub host: String,
    pub port: u16,
}

/// The response to a query for a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Services {
    /// In order; empty if there is no such record.
    pub found: Vec<Service>,
    /// For how long the response holds.
    pub ttl: Duration,
}

impl Services {
    pub(crate) fn new(found: impl IntoIterator<Item = (String, u16)>, ttl: Duration) -> Services {
        let service = |(host, port): (String, u16)| Service {
            host: host.trim_end_matches('.').to_ascii_lowercase(),
            port,
        };
        let mut found: Vec<Service> = found.into_iter().map(service).collect();
        found.sort();
        found.dedup();
        Services { found, ttl }
    }
}
