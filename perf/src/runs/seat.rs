//! Where a broker stands among the nodes of its cluster, and the ports of all of them.
//!
//! A node has two ports in a row: the first for clients, the next for the other nodes. They lie below
//! those that the kernel gives to outgoing connections, so that a node that was killed finds its
//! own ones free when it starts again. A node in a site has a network namespace and an address of
//! its own.

use std::net::TcpListener;
use std::ops::Range;

use crate::error::PerfError;

/// Linux takes the ports of outgoing connections from 32768 on, unless it is told otherwise.
const PORTS: Range<u16> = 20_000..32_000;

/// The sites of nodes 1, 2 and 3.
pub(crate) const SITES: [Site; 3] = [
    Site { rack: "fra", host: "10.77.0.1" },
    Site { rack: "ams", host: "10.77.0.2" },
    Site { rack: "lon", host: "10.77.0.3" },
];

#[derive(Debug, Clone, Copy)]
pub(crate) struct Site {
    pub rack: &'static str,
    pub host: &'static str,
}

#[derive(Debug, Clone)]
pub(crate) struct Seat {
    /// From 1.
    node: usize,
    /// The ports for clients, of nodes 1, 2, …
    ports: Vec<u16>,
    /// The path of the network namespace of its site. Without one, all nodes are on loopback.
    namespace: Option<String>,
}

impl Seat {
    /// The place of a broker that stands alone.
    pub(crate) fn alone() -> Result<Seat, PerfError> {
        Ok(Seat::all(1)?.remove(0))
    }

    /// The places of all nodes of a new cluster. Somebody else may take a port before its node
    /// does; that run then fails, and says so.
    pub(crate) fn all(nodes: usize) -> Result<Vec<Seat>, PerfError> {
        // Two calls at the same time begin at different ports.
        let begin = (std::process::id() as usize * 64 % PORTS.len()) & !1;
        let places = (0..PORTS.len()).step_by(2).map(|step| (begin + step) % PORTS.len());
        let pairs = places.map(|place| PORTS.start + place as u16);
        let ports: Vec<u16> = pairs.filter(|port| are_free(*port)).take(nodes).collect();
        if ports.len() < nodes {
            return Err(PerfError::Unfit(format!("no free ports from {PORTS:?}")));
        }
        Ok((1..=nodes).map(|node| Seat { node, ports: ports.clone(), namespace: None }).collect())
    }

    /// The places of the nodes in [`SITES`], which have these namespaces.
    pub(crate) fn in_sites(namespaces: &[String]) -> Vec<Seat> {
        let seat = |(node, namespace): (usize, &String)| Seat {
            node,
            ports: vec![9092; SITES.len()],
            namespace: Some(namespace.clone()),
        };
        (1..).zip(namespaces).map(seat).collect()
    }

    pub(crate) fn site(&self) -> Option<Site> {
        self.namespace.as_ref().map(|_| SITES[self.node - 1])
    }

    pub(crate) fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    pub(crate) fn host(&self) -> &'static str {
        self.host_of(self.node)
    }

    pub(crate) fn node(&self) -> usize {
        self.node
    }

    pub(crate) fn nodes(&self) -> usize {
        self.ports.len()
    }

    /// For clients.
    pub(crate) fn port(&self) -> u16 {
        self.ports[self.node - 1]
    }

    /// For the other nodes.
    pub(crate) fn peer_port(&self) -> u16 {
        self.port() + 1
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host(), self.port())
    }

    /// All nodes, as `--peers` takes them.
    pub(crate) fn peers(&self) -> String {
        self.listed(0)
    }

    /// All nodes, as `controller.quorum.voters` takes them.
    pub(crate) fn voters(&self) -> String {
        self.listed(1)
    }

    fn listed(&self, beside: u16) -> String {
        let nodes = (1..).zip(&self.ports);
        let nodes =
            nodes.map(|(node, port)| format!("{node}@{}:{}", self.host_of(node), port + beside));
        nodes.collect::<Vec<_>>().join(",")
    }

    fn host_of(&self, node: usize) -> &'static str {
        self.namespace.as_ref().map_or("127.0.0.1", |_| SITES[node - 1].host)
    }
}

fn are_free(port: u16) -> bool {
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    is_free(port) && is_free(port + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_have_different_ports_and_the_same_lists() {
        let seats = Seat::all(3).unwrap();
        let [one, two, three] = &seats[..] else { panic!("{seats:?}") };
        let ports = [one, two, three].map(Seat::port);
        assert!(ports[0] != ports[1] && ports[1] != ports[2] && ports[0] != ports[2]);
        let [a, b, c] = ports;
        assert_eq!(two.peers(), format!("1@127.0.0.1:{a},2@127.0.0.1:{b},3@127.0.0.1:{c}"));
        assert_eq!(three.voters(), one.voters());
        assert_eq!(two.peer_port(), b + 1);
    }
}
