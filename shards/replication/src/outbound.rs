//! Sends the Raft messages of this shard's groups to the other nodes.
//!
//! Appends go to the shard of the peer that has the group, or to a relay (`relays.rs`).
//! Their answers return on the
//! connection that brought the appends. Heartbeats, votes and their answers are collected, so that
//! all groups of a turn share one frame per peer. On each of these routes the messages of a group
//! stay in order.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use raft::driver::Outgoing;
use raft::eraftpb::{Message, MessageType};
use raft::{transport, Outbound};
use wal::{NodeId, ReplicaId};

use crate::hello::Purpose;
use crate::network::Network;
use crate::stats::Loss;

/// Collected messages are sent as soon as they have this many bytes.
const BEATS_TOGETHER_BYTES: usize = 1 << 20;

enum Route {
    Append,
    Answer,
    Heartbeat,
}

impl Route {
    fn of(message: &Message) -> Route {
        // raft-rs responds to a heartbeat of an earlier term with an empty append response. That leader
        // may have no connection for appends, and sends none until it gets a response.
        let is_empty = || message.index == 0 && !message.reject && message.context.is_empty();
        match MessageType::try_from(message.msg_type) {
            Ok(MessageType::MsgAppend | MessageType::MsgSnapshot) => Route::Append,
            Ok(MessageType::MsgAppendResponse) if !is_empty() => Route::Answer,
            _ => Route::Heartbeat,
        }
    }
}

impl Outbound for Network {
    fn send(&self, messages: Vec<Outgoing>) {
        let net = &self.inner;
        let Some(member) = net.member() else { return };
        let mut beats: BTreeMap<NodeId, BytesMut> = BTreeMap::new();
        for outgoing in messages {
            let (group, to) = (outgoing.from.group, ReplicaId(outgoing.message.to));
            let node = member.handlers.node_of(group, to);
            let Some(peer) = node.and_then(|node| net.peer(node)) else {
                net.stats.dropped(Loss::NoRoute);
                continue;
            };
            let whole = |message| transport::encode(group, message, &[]);
            match Route::of(&outgoing.message) {
                Route::Append => match peer.reached_now() {
                    Some(reached) => {
                        let shard = net.target_of_appends(group, reached.shards);
                        peer.link(net, Purpose::Raft, shard).append(net, outgoing);
                    }
                    None => net.lost_append(&outgoing, Loss::Disconnected),
                },
                Route::Answer => net.send_answer(peer.node(), group, whole(&outgoing.message)),
                Route::Heartbeat => {
                    let collected = beats.entry(peer.node()).or_default();
                    whole(&outgoing.message)
                        .iter()
                        .for_each(|part: &Bytes| collected.extend_from_slice(part));
                    if collected.len() >= BEATS_TOGETHER_BYTES {
                        net.send_beats(peer.node(), collected.split().freeze());
                    }
                }
            }
        }
        for (node, messages) in beats {
            if !messages.is_empty() {
                net.send_beats(node, messages.freeze());
            }
        }
    }
}
