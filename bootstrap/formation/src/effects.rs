//! The effects that the caller must carry out, in the order of the fields. Plain values.

use std::fmt;
use wal::NodeId;

use crate::cluster::Cluster;
use crate::message::Message;
use crate::stored::Stored;

/// The effects of one event. Until `persist` is durable, the caller must not carry out the others
/// or pass further events: if a response is sent and its promise is lost, a second cluster could be
/// formed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Effects {
    /// Replaces the stored state. If that fails, the process must stop.
    pub persist: Option<Stored>,
    /// The response, to be sent on the connection of the received message.
    pub reply: Option<Message>,
    /// Messages to peers. They may be lost, duplicated, delayed and reordered.
    pub send: Vec<(NodeId, Message)>,
    /// A hello to every address at which a node may be. Only if the peers are not listed.
    pub hello: Option<Message>,
    pub log: Vec<Line>,
    pub decision: Option<Decision>,
}

/// How this node comes to belong to a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Create `__meta` with these voters. This is repeated at each start: ignore it if `__meta`
    /// exists.
    Form(Cluster),
    /// The cluster exists without this node: have this peer or any other member admit it
    /// ([`crate::Body::Admit`]), then call [`crate::Formation::joined`].
    Join { cluster: Cluster, through: NodeId },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    Info,
    Warn,
    Error,
}

/// A log message. Scripts wait for the exact text of some of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    pub level: Level,
    pub text: String,
}

impl Effects {
    pub(crate) fn say(&mut self, level: Level, text: impl fmt::Display) {
        self.log.push(Line { level, text: text.to_string() });
    }
}
