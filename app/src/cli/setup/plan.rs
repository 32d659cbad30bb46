//! The nodes of a cluster that `setup` has prepared, and the configuration of each. Pure.
//!
//! The plan is stored, so that a later run knows the ids, and which nodes have bootstrapped the cluster.

use serde::{Deserialize, Serialize};
use shards::nodes::raft_address;

use crate::cli::client::target::{host_and_port, KAFKA_PORT};
use crate::config::{is_host, DIRECTORY_VARIABLE};

const METRICS_PORT: u16 = 9404;
/// The Kafka, Raft, admin and metrics ports.
const PORTS: u16 = 4;

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    pub discovery_srv: Option<String>,
    /// None: it follows each node's Kafka port.
    pub raft_port: Option<u16>,
    pub nodes: Vec<Node>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Node {
    pub id: u8,
    pub host: String,
    port: u16,
    /// Otherwise it joins.
    bootstraps: bool,
}

/// One entry of `--hosts`.
#[derive(Clone)]
pub(crate) struct Entry {
    id: Option<u8>,
    host: String,
    /// None: that of the first node.
    port: Option<u16>,
}

impl Entry {
    pub(crate) fn parse(text: &str) -> Result<Entry, &'static str> {
        let (id, place) =
            text.split_once('@').map_or((None, text), |(id, place)| (Some(id), place));
        let id = id
            .map(|id| id.trim().parse())
            .transpose()
            .map_err(|_| "a node id is a number from 0 to 255")?;
        let address = host_and_port(place.trim()).ok();
        let is_legal = |(host, port): &(String, u16)| {
            is_host(host) && !host.starts_with(['.', '-']) && (1..=u16::MAX - PORTS).contains(port)
        };
        let (host, port) =
            address.filter(is_legal).ok_or("write HOST, HOST:PORT or ID@HOST:PORT")?;
        match host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_unspecified()) {
            true => Err("name the address at which clients and other nodes reach the host"),
            false => {
                let has_port = place.trim().ends_with(&format!(":{port}")) && host != place.trim();
                Ok(Entry { id, host: host.to_ascii_lowercase(), port: has_port.then_some(port) })
            }
        }
    }
}

impl Plan {
    /// Adds the nodes that are new. Those of the first call bootstrap the cluster.
    pub(crate) fn add(&mut self, entries: &[&Entry]) -> Result<(), String> {
        let bootstraps = self.nodes.is_empty();
        for Entry { id, host, port } in entries {
            let known = self.nodes.iter().find(|it| it.host == *host).or(self.nodes.first());
            let port = &port.or(known.map(|it| it.port)).unwrap_or(KAFKA_PORT);
            let near =
                self.nodes.iter().find(|it| it.host == *host && it.port.abs_diff(*port) < PORTS);
            match near {
                Some(node) if node.port == *port && id.is_none_or(|id| id == node.id) => continue,
                Some(node) => {
                    let Node { id, port, .. } = node;
                    return Err(format!("node {id} is at {host}:{port} already, and uses {PORTS} ports; choose another host or port"));
                }
                None => {}
            }
            if self.raft_port.is_some() && self.nodes.iter().any(|it| it.host == *host) {
                return Err(format!("two nodes on {host} cannot share the port of --raft-port"));
            }
            let taken =
                self.nodes.iter().map(|it| it.id).chain(entries.iter().filter_map(|it| it.id));
            let id = id
                .or(taken.max().unwrap_or(0).checked_add(1))
                .ok_or("name a free id, as in 4@HOST")?;
            if let Some(node) = self.nodes.iter().find(|it| it.id == id) {
                return Err(format!("node {id} is at {} already; choose another id", node.host));
            }
            self.nodes.push(Node { id, host: host.clone(), port: *port, bootstraps });
        }
        Ok(())
    }

    /// The nodes that a list leaves out although it names others again, as after a misspelt host.
    pub(crate) fn left_out(&self, entries: &[&Entry]) -> Vec<&Node> {
        let (named, others): (Vec<_>, Vec<_>) =
            self.nodes.iter().partition(|node| entries.iter().any(|it| it.host == node.host));
        if named.is_empty() {
            named
        } else {
            others
        }
    }

    /// The name of a node's directory: its host, and its id too if an earlier node has that host.
    pub(crate) fn directory(&self, node: &Node) -> String {
        match self.nodes.iter().find(|it| it.host == node.host).is_some_and(|it| it.id == node.id) {
            true => node.host.clone(),
            false => format!("{}-{}", node.host, node.id),
        }
    }

    /// The listeners and the admin ports.
    pub(crate) fn bootstrap_servers(&self) -> String {
        let admin = |node: &Node| format!("https://{}", node.address(2));
        Vec::from_iter(
            self.nodes.iter().map(|it| it.address(0)).chain(self.nodes.iter().map(admin)),
        )
        .join(",")
    }

    /// The DNS records that the nodes need, as in a zone file.
    pub(crate) fn records(&self) -> String {
        let record = |node: &Node| {
            let domain = self.discovery_srv.as_ref()?.trim_end_matches('.');
            Some(format!(
                "_chronik-raft._tcp.{domain}. 30 IN SRV 0 0 {} {}.\n",
                self.raft_port_of(node),
                node.host.trim_end_matches('.')
            ))
        };
        self.nodes.iter().filter_map(record).collect()
    }

    pub(crate) fn configuration(&self, node: &Node) -> String {
        let (Node { id, host, port, .. }, membership) = (node, self.membership(node));
        let (raft, admin) = (self.raft_port_of(node), port + 2);
        let metrics = if *port == KAFKA_PORT { METRICS_PORT } else { port + 3 };
        let certs = format!("${{{DIRECTORY_VARIABLE}}}/certs");
        format!(
            r#"security_profile = "strict"
node_id = {id}
advertised_addr = "{host}"
{membership}
listeners = "SASL_SSL://:{port}"
admin_port = {admin}
metrics_port = {metrics}
super_users = "User:admin"
initial_password_file = "{certs}/admin.password"
admin_token_file = "{certs}/admin-token"
ssl_keystore_location = "{certs}/node.pem"
admin_ssl_keystore_location = "{certs}/node.pem"
raft.port = {raft}
raft.ssl_keystore_location = "{certs}/node.pem"
raft.ssl_truststore_location = "{certs}/ca.pem"
"#
        )
    }

    fn raft_port_of(&self, node: &Node) -> u16 {
        self.raft_port.unwrap_or(node.port.saturating_add(1))
    }

    /// The settings by which a node finds the others.
    fn membership(&self, node: &Node) -> String {
        let first = Vec::from_iter(self.nodes.iter().filter(|it| it.bootstraps));
        let list =
            |entry: &dyn Fn(&&Node) -> String| Vec::from_iter(first.iter().map(entry)).join(",");
        let raft = self.raft_port.map(|port| format!(":{port}")).unwrap_or_default();
        match &self.discovery_srv {
            Some(domain) => {
                format!("discovery_srv = \"{domain}\"\nbootstrap_expect = {}", first.len())
            }
            None if !node.bootstraps => {
                format!("join = \"{}\"", list(&|it| raft_address(&it.host, self.raft_port_of(it))))
            }
            None if first.len() == 1 => "bootstrap = true".to_owned(),
            None => {
                format!("peers = \"{}\"", list(&|it| format!("{}@{}{raft}", it.id, it.address(0))))
            }
        }
    }
}

impl Node {
    /// With the port that is so far above its Kafka port.
    fn address(&self, above: u16) -> String {
        raft_address(&self.host, self.port.saturating_add(above))
    }
}
