//! Tests of the formation: every order of events in small, random ones in large, and single rules.

mod codec;
mod rules;
mod search;
mod simulation;

use uuid::Uuid;
use wal::NodeId;

use crate::formation::Rules;
use crate::{Address, Config, Gaps, InitialMembers, Message, Named, Peer, PeerSet, NAMED_MIN};

/// Periods of one tick: the shortest way to every situation.
const SHORTEST: Rules = Rules {
    poll: 1,
    silence: 2,
    settle: 1,
    turn: 1,
    hold: 1,
    ballot: 1,
    named_min: NAMED_MIN as u8,
    mutation: None,
};

/// The UUID of a node's data directory; a lost one is replaced by that of the next generation.
fn directory(node: NodeId, generation: u8) -> Uuid {
    Uuid::from_u128((node.0 as u128) << 8 | u128::from(generation))
}

/// Node `node` with these peers, at its `start`th start.
fn config(node: i32, list: &[i32], generation: u8, start: u8) -> Config {
    let node = NodeId(node);
    let peers = list.iter().map(|id| Peer {
        node: NodeId(*id),
        address: Address { host: format!("node{id}"), kafka_port: 9092, raft_port: 9093 },
    });
    Config {
        cluster_name: "chronik".into(),
        node,
        uuid: directory(node, generation),
        initial_members: InitialMembers::Listed,
        peers: peers.collect(),
        gaps: Gaps::default(),
        manual: false,
        cluster_id: Uuid::from_u128(
            1 << 64 | directory(node, generation).as_u128() << 8 | u128::from(start),
        ),
    }
}

/// A node that knows only addresses, and how many initial members there are to be.
fn guessing(node: i32, expected: u16, generation: u8, start: u8) -> Config {
    Config {
        initial_members: InitialMembers::Expected(expected),
        ..config(node, &[node], generation, start)
    }
}

/// A node that takes the initial members from a directory.
fn naming(node: i32, generation: u8, start: u8) -> Config {
    Config { initial_members: InitialMembers::Named, ..config(node, &[node], generation, start) }
}

/// A view of a directory in which all nodes have responded.
fn view(nodes: &[i32], is_steady: bool) -> Named {
    Named { nodes: set(nodes), count: nodes.len() as u16, is_steady }
}

/// A hello that a node sends to every address, as it arrives at each of the others.
fn to_all(hello: Option<Message>, nodes: usize) -> impl Iterator<Item = Message> {
    let own = hello.as_ref().map(|hello| hello.to);
    let others = (1..=nodes as i32).map(NodeId).filter(move |node| Some(*node) != own);
    hello.into_iter().flat_map(move |hello| {
        let arriving = move |to| Message { to, ..hello.clone() };
        others.clone().map(arriving)
    })
}

fn set(nodes: &[i32]) -> PeerSet {
    nodes.iter().copied().map(NodeId).collect()
}

/// How many states or runs are asked for by the environment variable `name`.
fn wanted(name: &str, usual: usize) -> usize {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(usual)
}
