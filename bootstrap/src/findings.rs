//! Whom a waiting node has found, how, and who is missing, in parts for the console.
//!
//! It only reads what the formation and the broker know. On shard 0.

use formation::{PeerState, Status};
use rt::Instant;
use shards::connections::waiting::{Findings, Method, Sought};
use shards::nodes::raft_address;
use shards::Broker;
use wal::NodeId;

use crate::places::Places;

/// Before the node belongs to a cluster. `signs` says why it forms none, if it has such a reason.
pub(crate) fn of_formation(
    status: &Status,
    places: &Places,
    is_listed: impl Fn(NodeId) -> bool,
    signs: &str,
    now: Instant,
) -> Findings {
    let found_by = |address: &String| {
        let naming = places.searches().filter(|(_, search)| search.addresses.contains(address));
        Vec::from_iter(naming.map(|(method, _)| method))
    };
    let (mut unknown, mut faults, mut peers) = (places.others(), places.faults.texts(), Vec::new());
    for (node, address, state) in status.peers.iter().filter(|(node, ..)| *node != status.node) {
        let told = raft_address(&address.host, address.raft_port);
        let address = places.address_of(*node).cloned().unwrap_or(told);
        let mut found_by = found_by(&address);
        found_by.extend(is_listed(*node).then_some("the list of peers"));
        unknown.remove(&address);
        let fault = faults.remove(&address).unwrap_or_else(|| state.text().to_owned());
        let detail = (*state != PeerState::Reachable).then_some(fault);
        let responses = *state != PeerState::Missing;
        peers.push(Sought { node: Some(*node), address, found_by, answers: responses, detail });
    }
    for address in unknown.into_iter().filter(|address| places.is_silent(address, now)) {
        let detail = faults.remove(&address).or_else(|| Some(PeerState::Missing.text().to_owned()));
        let found_by = found_by(&address);
        peers.push(Sought { node: None, address, found_by, answers: false, detail });
    }
    let methods = places.searches().map(|(name, search)| Method {
        name,
        addresses: search.addresses.len(),
        problem: search.missing.clone(),
    });
    let text = status.to_string();
    let lines = text.lines().take(1).chain(status.troubles.iter().map(String::as_str));
    Findings {
        headline: Some(Vec::from_iter(lines).join("\n") + signs),
        expected: Some(status.expected).filter(|expected| *expected > 0 && !status.joins),
        peers,
        methods: methods.collect(),
    }
}

/// While a member waits for a majority.
pub(crate) fn of_member(broker: &Broker) -> Findings {
    let members = broker.nodes().peers(&broker.controller().image());
    let others = members.into_iter().filter(|peer| peer.node != broker.node_id());
    let peers = Vec::from_iter(others.map(|peer| {
        let responses = broker.nodes().is_alive(peer.node);
        Sought {
            node: Some(peer.node),
            address: peer.address,
            found_by: vec!["the members of its cluster"],
            answers: responses,
            detail: (!responses).then(|| PeerState::Missing.text().to_owned()),
        }
    }));
    Findings { expected: Some(peers.len() + 1), peers, ..Findings::default() }
}
