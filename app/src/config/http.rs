//! What the settings of the HTTP ports and of the console mean together.
//!
//! `access.rs` says who can use these ports.

use std::net::IpAddr;

use shards::config::ConsoleUrl;

use super::Config;

impl Config {
    /// Where the admin port listens.
    pub(crate) fn admin_ip(&self) -> IpAddr {
        self.broker.admin_addr.unwrap_or(self.broker.bind_addr)
    }

    /// Where the metrics port listens.
    pub(crate) fn metrics_ip(&self) -> IpAddr {
        self.broker.metrics_addr.unwrap_or(self.broker.bind_addr)
    }

    /// Where the schema registry listens.
    pub(crate) fn schema_registry_ip(&self) -> IpAddr {
        self.schema_registry_addr.unwrap_or(self.admin_ip())
    }

    /// Whoever reaches the Kafka port can write `_schemas` without the token. At another address, others may reach this port.
    pub(crate) fn schema_registry_needs_token(&self) -> bool {
        let ip = self.schema_registry_ip();
        self.security.admin_token_file.is_some() && ip != self.broker.bind_addr && !ip.is_loopback()
    }

    /// Says why monitors without a user get nothing from the admin port, unless they have the metrics port.
    pub(super) fn closed_admin_port(&self) -> Option<String> {
        let set = &self.security;
        let has_only_admin_port =
            self.broker.admin_port.is_some() && self.broker.metrics_port.is_none();
        (has_only_admin_port && set.http_needs_user() && !set.profile.http_needs_user).then(|| {
            "the admin port shows metrics and status only to users with Describe on the cluster: give \
             monitors a user or a metrics_port, or set http_anonymous_reads"
                .to_owned()
        })
    }

    pub(crate) fn console_url(&self) -> Option<ConsoleUrl> {
        ConsoleUrl::parse(self.console_url.as_ref()?)
    }

    /// The host names under which the settings publish this node.
    pub(crate) fn published_hosts(&self) -> Vec<String> {
        let listeners = self.security.listeners.iter().filter_map(|it| it.advertised.clone());
        let mut hosts = Vec::from_iter(listeners.map(|(host, _)| host));
        hosts.extend(self.broker.advertised_addr.clone());
        hosts.extend(self.own_peer().map(|peer| peer.host.clone()));
        hosts.extend(self.console_url().map(|url| url.host));
        hosts.extend(self.http_hosts.clone());
        hosts
    }
}

pub(super) fn contradictions(config: &Config) -> Vec<String> {
    let listeners = config.security.listeners.iter().map(|it| ("a listener", Some(it.bind.port())));
    let own = [
        ("metrics_port", config.broker.metrics_port),
        ("schema_registry_port", config.schema_registry_port),
    ];
    let others = listeners.chain([
        ("kafka_port", Some(config.broker.kafka_port)),
        ("admin_port", config.broker.admin_port),
        ("this node's raft_port", config.own_peer().map(|peer| peer.raft_port)),
        own[0],
    ]);
    let clashes = own.into_iter().filter_map(|(key, port)| {
        let port = port.filter(|port| *port != 0)?;
        let (name, _) =
            others.clone().find(|(name, other)| *name != key && *other == Some(port))?;
        Some(format!("{key} is {port}, and so is {name}\n  hint: change one of them"))
    });
    let is_missing = config.schema_registry_port.is_some() && !cfg!(feature = "schema-registry");
    let missing = is_missing.then_some(
        "this binary was built without the schema registry\n  hint: unset schema_registry_port, or build with the \
         Cargo feature schema-registry",
    );
    let url = match config.console_url() {
        None if config.console_url.is_some() => Some(
            "console_url must be an http or https URL whose path has only letters, digits and \
             -._~ between its slashes\n  hint: write it like https://ops.example.com/kafka/",
        ),
        Some(url) if shards::http::is_monitored(&url.path) => Some(
            "console_url has the path of the metrics or of a health check\n  hint: choose another path",
        ),
        _ => None,
    };
    clashes.chain(missing.into_iter().chain(url).map(str::to_owned)).collect()
}
