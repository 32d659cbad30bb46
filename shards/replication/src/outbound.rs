//! Sends the Raft messages of this shard's groups to the other nodes.
//!
//! Appends go to the shard of the peer that has the group, or to a relay (`relays.rs`).
//! Their responses return on the
//! connection that brought the appends. Heartbeats, votes and their responses are collected, so that
//! all groups of an iteration share one frame per peer. On each of these routes the messages of a group
//! stay in order.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use raft::driver::Outgoing;
use raft::eraftpb::{Message, MessageType};
use raft::{transport, Outbound};
use wal::{GroupId, NodeId, ReplicaId};

use crate::hello::Purpose;
use crate::link::Link;
use crate::network::Network;
use crate::peers::PeerView;
use crate::raft_frame::RaftMessage;
use crate::stats::Loss;

/// Collected messages are sent as soon as they have this many bytes.
const BEATS_TOGETHER_BYTES: usize = 1 << 20;

enum Route {
    Append,
    Response,
    Heartbeat,
}

impl Route {
    fn of(message: &Message) -> Route {
        // raft-rs responds to a heartbeat of an earlier term with an empty append response. That leader
        // may have no connection for appends, and sends none until it gets a response.
        let is_empty = || message.index == 0 && !message.reject && message.context.is_empty();
        match MessageType::try_from(message.msg_type) {
            Ok(MessageType::MsgAppend | MessageType::MsgSnapshot) => Route::Append,
            Ok(MessageType::MsgAppendResponse) if !is_empty() => Route::Response,
            _ => Route::Heartbeat,
        }
    }
}

impl Outbound for Network {
    fn send(&self, messages: Vec<Outgoing>) {
        let net = &self.inner;
        let Some(member) = net.member() else { return };
        let mut beats: BTreeMap<NodeId, Vec<u8>> = BTreeMap::new();
        for outgoing in messages {
            let (group, to) = (outgoing.from.group, ReplicaId(outgoing.message.to));
            let node = member.handlers.node_of(group, to);
            let Some(peer) = node.and_then(|node| net.peer(node)) else {
                net.stats.dropped(Loss::NoRoute);
                continue;
            };
            match Route::of(&outgoing.message) {
                Route::Append => match self.link_of_appends(&peer, group) {
                    Some(link) => link.append(net, outgoing),
                    None => net.lost_append(&outgoing, Loss::Disconnected),
                },
                Route::Response => net.send_response(peer.node(), group, &outgoing.message),
                Route::Heartbeat => {
                    let collected = beats.entry(peer.node()).or_default();
                    transport::encode_head(group, &outgoing.message, 0, collected);
                    if collected.len() >= BEATS_TOGETHER_BYTES {
                        net.send_beats(peer.node(), std::mem::take(collected).into());
                    }
                }
            }
        }
        for (node, messages) in beats {
            if !messages.is_empty() {
                net.send_beats(node, messages.into());
            }
        }
    }

    fn send_at_once(&self, group: GroupId, message: &Message, payloads: &[&Bytes]) -> bool {
        let net = &self.inner;
        // The controller knows the nodes of group 0, and its own proposal may have caused this iteration.
        let Some(member) = net.member().filter(|_| group != GroupId(0)) else { return false };
        let node = member.handlers.node_of(group, ReplicaId(message.to));
        let Some(peer) = node.and_then(|node| net.peer(node)) else { return false };
        match Route::of(message) {
            Route::Append => self
                .link_of_appends(&peer, group)
                .is_some_and(|link| link.append_at_once(RaftMessage { group, message, payloads })),
            Route::Response => {
                net.send_response(peer.node(), group, message);
                true
            }
            Route::Heartbeat => false,
        }
    }
}

impl Network {
    fn link_of_appends(&self, peer: &Rc<PeerView>, group: GroupId) -> Option<Rc<Link>> {
        let shard = self.inner.target_of_appends(group, peer.reached_now()?.shards);
        Some(peer.link(&self.inner, Purpose::Raft, shard))
    }
}
