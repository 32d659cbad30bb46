//! What the settings of the HTTP ports and of the console mean together.
//!
//! `access.rs` says who can use these ports.

use std::net::IpAddr;

use shards::config::ConsoleUrl;

use super::Config;

impl Config {
    /// Where the admin port listens.
    pub fn admin_ip(&self) -> IpAddr {
        self.admin_addr.unwrap_or(self.bind_addr)
    }

    /// Where the metrics port listens.
    pub fn metrics_ip(&self) -> IpAddr {
        self.metrics_addr.unwrap_or(self.bind_addr)
    }

    pub fn console_url(&self) -> Option<ConsoleUrl> {
        ConsoleUrl::parse(self.console_url.as_ref()?)
    }

    /// The host names under which the settings publish this node.
    pub fn published_hosts(&self) -> Vec<String> {
        let listeners = self.security.listeners.iter().filter_map(|it| it.advertised.clone());
        let mut hosts = Vec::from_iter(listeners.map(|(host, _)| host));
        hosts.extend(self.advertised_addr.clone());
        hosts.extend(self.own_peer().map(|peer| peer.host.clone()));
        hosts.extend(self.console_url().map(|url| url.host));
        hosts.extend(self.http_hosts.clone());
        hosts
    }
}

pub(super) fn contradictions(config: &Config) -> Vec<String> {
    let listeners = config.security.listeners.iter().map(|it| ("a listener", Some(it.bind.port())));
    let mut others = listeners.chain([
        ("kafka_port", Some(config.kafka_port)),
        ("admin_port", config.admin_port),
        ("this node's raft_port", config.own_peer().map(|peer| peer.raft_port)),
    ]);
    let clash = config.metrics_port.filter(|port| *port != 0).and_then(|port| {
        let (name, _) = others.find(|(_, other)| *other == Some(port))?;
        Some(format!("metrics_port is {port}, and so is {name}\n  hint: change one of them"))
    });
    let url = match config.console_url() {
        None if config.console_url.is_some() => Some(
            "console_url must be an http or https URL whose path has only letters, digits and \
             -._~ between its slashes\n  hint: write it like https://ops.example.com/kafka/",
        ),
        Some(url) if shards::http::MONITORED.contains(&url.path.as_str()) => Some(
            "console_url has the path of the metrics or of a health check\n  hint: choose another path",
        ),
        _ => None,
    };
    clash.into_iter().chain(url.map(str::to_owned)).collect()
}
