//! Finds nodes by gossip.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv6Addr, SocketAddr};

use gossip::{Member, Options, Timing, View, NODES_MAX};
use rt::{DatagramSocket, Shard};
use shards::config::{GossipOptions, Timings};
use shards::nodes::raft_address;

use super::Own;
use crate::formation_driver::{FormationError, Inbox};
use crate::places::{Places, Search};

/// The method's names in messages: for the nodes that gossip has found, and for the configured addresses. Nodes that
/// this one does not know of may be behind those.
const GOSSIP: &str = "gossip";
const JOIN: &str = "gossip.join";
const LIMIT: &str = "the limit of gossip";
const TOO_MANY: &str =
    "gossip has named more nodes than a cluster can have: set the same gossip.key on every node, \
                        and start them again";

/// A node that has opened its port for gossip.
pub(crate) struct Talk {
    socket: DatagramSocket,
    options: Options,
}

impl Talk {
    pub(crate) fn open(
        shard: &Shard,
        gossip: &GossipOptions,
        own: &Own<'_>,
    ) -> Result<Talk, FormationError> {
        let unbound = |error| FormationError::GossipPort(gossip.bind, error);
        Ok(Talk::new(bind(shard, gossip.bind).map_err(unbound)?, options(shard, gossip, own)))
    }

    pub(crate) fn new(socket: DatagramSocket, mut options: Options) -> Talk {
        options.own.gossip_port = socket.local_addr().port();
        Talk { socket, options }
    }

    /// Who responds at the configured addresses names all nodes that it knows, before it counts as a response.
    pub(crate) fn announce(&self, places: &mut Places) {
        let join = &self.options.join;
        let silent: Vec<_> = join.iter().map(|(host, port)| raft_address(host, *port)).collect();
        if !silent.is_empty() {
            places.search(JOIN, Search { missing: Some(missing(&silent)), ..Search::default() });
        }
    }

    pub(crate) async fn watch(self, shard: Shard, inbox: Inbox) {
        let told = inbox.clone();
        let note_silent = move |silent: Vec<String>| match silent.is_empty() {
            true => told.look_at(JOIN, BTreeSet::new()),
            false => told.look_in_vain(JOIN, missing(&silent)),
        };
        self.run(shard, inbox, note_silent).await;
    }

    /// Reports the nodes that gossip finds. After them, `note_silent` gets the configured addresses at which nobody
    /// has responded.
    pub(crate) async fn run(
        self,
        shard: Shard,
        inbox: Inbox,
        note_silent: impl Fn(Vec<String>) + 'static,
    ) {
        let known = RefCell::new(BTreeMap::new());
        let report = move |View { members, silent }: View| {
            // A node that has moved is at its new address only.
            let there = members
                .iter()
                .map(|member| (member.uuid, raft_address(&member.host, member.raft_port)));
            let mut known = known.borrow_mut();
            if inbox.is_member() {
                *known = there.collect();
            } else if known.len() <= NODES_MAX {
                // Whoever is silent now may form a cluster with others.
                known.extend(there);
            }
            if !known.is_empty() {
                inbox.look_at(GOSSIP, known.values().cloned().collect());
            }
            if known.len() > NODES_MAX {
                inbox.look_in_vain(LIMIT, TOO_MANY.to_owned());
            }
            note_silent(silent);
        };
        gossip::run(shard, self.socket, self.options, report).await;
    }
}

/// The settings of this node's gossip.
pub(crate) fn options(shard: &Shard, gossip: &GossipOptions, own: &Own<'_>) -> Options {
    let GossipOptions { bind, join, key } = gossip;
    let generation = u64::try_from(shard.wall_ms()).unwrap_or_default();
    let ports = [bind.port(), own.peer.raft_port];
    let Timings { probe_wait, probe_period, response_wait, .. } = own.timings;
    Options {
        timing: Timing { probe_wait, probe_period, response_wait },
        own: Member::new(own.peer.node, own.uuid, generation, own.peer.host.clone(), ports),
        cluster_name: own.cluster_name.to_owned(),
        key: key.as_ref().map(|key| key.as_bytes().to_vec()),
        join: join.iter().filter_map(|address| host_and_port(address)).collect(),
    }
}

pub(crate) fn bind(shard: &Shard, address: SocketAddr) -> io::Result<DatagramSocket> {
    // 0.0.0.0 includes IPv6 where the machine has it.
    let any = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), address.port());
    let both = if address.ip().is_unspecified() { shard.datagrams(any).ok() } else { None };
    both.map_or_else(|| shard.datagrams(address), Ok)
}

/// Whether two texts are the same address. Gossip writes IPv6 addresses without brackets.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    host_and_port(one) == host_and_port(other)
}

fn missing(silent: &[String]) -> String {
    format!(
        "nobody has responded to gossip at {} yet: start the node there, let UDP through to it, or correct gossip.join",
        silent.join(", ")
    )
}

fn host_and_port(address: &str) -> Option<(String, u16)> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return Some((address.ip().to_string(), address.port()));
    }
    let (host, port) = address.rsplit_once(':')?;
    Some((host.to_owned(), port.parse().ok()?))
}
