//! Messages between the shards of this node that concern its peers.
//!
//! Each shard accepts connections for all shards and has groups with replicas on every node, but
//! the heartbeats between two nodes share one connection on one shard. Messages for another shard
//! are sent over the channels between the shards, in order. A task that receives never waits for a
//! full channel: messages that do not fit are queued here, and beyond a limit those that may be lost
//! are dropped.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use rt::{Notify, Port, Shard, ShardChannels, ShardId};
use wal::{GroupId, NodeId};

use crate::frame::OneWayMessage;
use crate::handlers::PeerEvent;
use crate::hello::Hello;
use crate::network::Inner;
use crate::peers::Peer;
use crate::wire::Parked;

/// The capacity of all channels from one shard together.
const CHANNELS_MESSAGES: usize = 512;
/// If this many messages wait for a channel, further ones that may be lost are dropped.
const WAITING_MAX: usize = 4096;

type StartRpc = Box<dyn FnOnce(&Rc<Inner>) + Send>;

pub(crate) enum ShardMessage {
    /// An RPC, for the shard that sends it.
    Rpc(StartRpc),
    /// The response to an append, for the shard that has relayed the append.
    Response {
        node: NodeId,
        group: GroupId,
        message: Box<raft::eraftpb::Message>,
    },
    /// A connection whose hello has been read, for the shard that will serve it.
    Connection(Box<(Parked, Hello)>),
    /// Heartbeats and votes, for the shard that has the heartbeat connection to the node.
    Beats {
        node: NodeId,
        messages: Bytes,
    },
    /// A one-way message, for the same shard.
    SendOneWay {
        node: NodeId,
        one_way: OneWayMessage,
    },
    /// Raft messages from a peer, for the shard that has their groups.
    Raft {
        from: NodeId,
        messages: Vec<Bytes>,
    },
    /// A one-way message from a peer, for every shard.
    OneWayReceived {
        from: NodeId,
        one_way: OneWayMessage,
    },
    /// The list of peers has changed.
    Peers(Arc<Vec<Peer>>),
    /// A peer has responded at this address; `shards` is how many it has.
    Reached {
        node: NodeId,
        at: SocketAddr,
        shards: u16,
    },
    Changed(PeerEvent),
}

impl ShardMessage {
    /// About the number of groups that it concerns.
    pub(crate) fn cost(&self) -> usize {
        match self {
            ShardMessage::Raft { messages, .. } => messages.len(),
            ShardMessage::OneWayReceived { one_way, .. } => 1 + one_way.body.len() / 32,
            _ => 1,
        }
    }

    /// Whether it may be dropped: the network between nodes might lose it too.
    const fn is_lossy(&self) -> bool {
        matches!(
            self,
            ShardMessage::Beats { .. }
                | ShardMessage::Response { .. }
                | ShardMessage::SendOneWay { .. }
                | ShardMessage::Raft { .. }
                | ShardMessage::OneWayReceived { .. }
        )
    }
}

/// The queues to all shards of this node, this one included.
pub(crate) struct ShardQueues {
    queues: Vec<ShardQueue>,
}

struct ShardQueue {
    sender: rt::Sender<ShardMessage>,
    waiting: RefCell<VecDeque<ShardMessage>>,
    /// The pump waits until the channel has space for a message.
    is_sending: Cell<bool>,
    filled: Notify,
}

impl ShardQueues {
    /// Joins the channels between the shards. [`ShardQueues::pump`] must run for each shard.
    pub(crate) fn join(shard: &Shard) -> (ShardQueues, Port<ShardMessage>) {
        let capacity = CHANNELS_MESSAGES / usize::from(shard.count());
        let channels = shard.common(|| ShardChannels::<ShardMessage>::new(shard.count(), capacity));
        let port = channels.join(shard);
        let queue = |id| ShardQueue {
            sender: port.sender(ShardId(id)),
            waiting: RefCell::default(),
            is_sending: Cell::new(false),
            filled: Notify::new(),
        };
        (ShardQueues { queues: (0..shard.count()).map(queue).collect() }, port)
    }

    /// Sends without waiting. False if the message was dropped.
    pub(crate) fn send(&self, to: ShardId, message: ShardMessage) -> bool {
        let queue = &self.queues[usize::from(to.0)];
        let in_order = queue.waiting.borrow().is_empty() && !queue.is_sending.get();
        let message = match in_order {
            true => match queue.sender.try_send(message) {
                Ok(()) => return true,
                Err(message) => message,
            },
            false => message,
        };
        let mut waiting = queue.waiting.borrow_mut();
        if message.is_lossy() && waiting.len() >= WAITING_MAX {
            return false;
        }
        waiting.push_back(message);
        drop(waiting);
        queue.filled.notify_one();
        true
    }

    pub(crate) fn to_all(&self, message: impl Fn() -> ShardMessage) {
        for shard in 0..self.queues.len() {
            self.send(ShardId(shard as u16), message());
        }
    }

    /// Sends the messages for which a channel had no space, as long as the shard runs.
    pub(crate) async fn pump(all: Rc<ShardQueues>, to: ShardId) {
        let queue = &all.queues[usize::from(to.0)];
        loop {
            let next = queue.waiting.borrow_mut().pop_front();
            match next {
                Some(message) => {
                    queue.is_sending.set(true);
                    queue.sender.send(message).await;
                    queue.is_sending.set(false);
                }
                None => queue.filled.notified().await,
            }
        }
    }
}
